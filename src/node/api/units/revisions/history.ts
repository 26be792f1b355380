/**
 * The revisions of a template or a single unit: its current file, and a few earlier ones. An instance has no revisions
 * of its own. It counts as being at the template revision whose file has the same content.
 */
import { unitRevisions, units } from '../../../../core/records/keyspace.ts'
import { prefixEnd, type Stored } from '../../../../core/records/record.ts'
import { revisionsKept } from '../../../../core/records/schemas/project.ts'
import type {
  DesiredState,
  UnitRecord,
  UnitRevisionRecord,
} from '../../../../core/records/schemas/unit.ts'
import { parseOptions, unitHash } from '../../../../core/units/syntax/options.ts'
import type { ParsedUnitName } from '../../../../core/units/types.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { timeSlicedReader } from '../../../cluster-state/cluster-records.ts'
import { listAll, listRecords } from '../../../cluster-state/follow.ts'
import type { Decision } from '../../../cluster-state/record-access.ts'
import type { StoreContext } from '../../context.ts'
import { hasAccess, type Permissions } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import { decideNew, parseNewFile, type UnitFileSource } from '../decisions.ts'

export interface Revision extends UnitRevisionRecord {
  readonly fileHash: string
}

export interface Instance {
  readonly found: Stored<UnitRecord>
  readonly fileHash: string
}

export const revisionOf = ({ revision = 1 }: UnitRecord): number => revision

/** Unlike the hash in a unit's record, this hash stays the same when a secret changes. */
export const fileHashOf = (file: string): string => unitHash(parseOptions(file).options)

function toRevisionRecord(unit: UnitRecord): UnitRevisionRecord {
  const { file, submittedMs, submitter, rollbackCause } = unit
  return {
    v: 1,
    number: revisionOf(unit),
    file,
    submittedMs,
    ...(submitter && { submitter }),
    ...(rollbackCause && { rollbackCause }),
  }
}

/** Like `decideNew` for an existing unit. The same transaction saves the replaced file as a revision. */
export async function decideNextRevision(
  context: StoreContext,
  permissions: Permissions,
  parsedName: ParsedUnitName,
  found: Stored<UnitRecord>,
  source: UnitFileSource,
  desired: DesiredState,
): Promise<Decision<UnitChangeResponse>> {
  const { name, kind } = parsedName
  if (kind === 'instance')
    return decideNew(context, permissions, parsedName, found, source, desired)
  const replaced = toRevisionRecord(found.value)
  const revision = replaced.number + 1
  const baseRevision = rollsBack(name, source)
    ? await findBaseRevision(context, permissions, parsedName, found.value)
    : undefined
  const history = { ...source.history, revision, ...(baseRevision && { baseRevision }) }
  const next = { ...source, history }
  const decision = await decideNew(context, permissions, parsedName, found, next, desired)
  const then = [...decision.then, unitRevisions.put(replaced, name, String(replaced.number))]
  if (revision > revisionsKept)
    then.push({ kind: 'delete', key: unitRevisions.key(name, String(revision - revisionsKept)) })
  return { ...decision, then }
}

function rollsBack(name: string, source: UnitFileSource): boolean {
  const { spec } = parseNewFile(name, source)
  return spec.runsAs === 'container' && spec.update?.rollsBack === true
}

/** The revision that most launched instances have. Undefined for a single unit. */
async function findBaseRevision(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  template: UnitRecord,
): Promise<number | undefined> {
  const revisions = await readRevisions(context, permissions, template)
  const instances = await readInstances(context, permissions, name)
  return mostCommonRevision(
    instances
      .filter(({ found }) => found.value.desired === 'launched')
      .flatMap(
        ({ fileHash }) => revisions.findLast((each) => each.fileHash === fileHash)?.number ?? [],
      ),
  )
}

/** In a tie, the older revision wins, because the newer one may be an abandoned canary. */
export function mostCommonRevision(numbers: readonly number[]): number | undefined {
  const groups = [...Map.groupBy(numbers, (number) => number)]
  return groups.toSorted(([a, ofA], [b, ofB]) => ofB.length - ofA.length || a - b)[0]?.[0]
}

/**
 * The revisions that the caller may see, oldest first. A caller who is limited to some machines does not see a file
 * for other machines.
 */
export async function readRevisions(
  { store }: StoreContext,
  permissions: Permissions,
  unit: UnitRecord,
): Promise<readonly Revision[]> {
  const stored = await listRecords(store, unitRevisions, 'local', { under: [unit.name] })
  // A Compose project that replaces the file resets the revision number. Housekeeping deletes the stale records later.
  const earlier = stored.flatMap(({ value }) => (value.number < revisionOf(unit) ? value : []))
  return [...earlier.toSorted((a, b) => a.number - b.number), toRevisionRecord(unit)]
    .map((each) => ({ ...each, fileHash: fileHashOf(each.file) }))
    .filter(({ file, fileHash: hash }) =>
      hasAccess(permissions, unit.name, { ...unit, file, hash }),
    )
}

/** The instances of a template that the caller may see. Empty for any other unit. */
export async function readInstances(
  context: StoreContext,
  permissions: Permissions,
  { name, kind, prefix }: ParsedUnitName,
): Promise<readonly Instance[]> {
  if (kind !== 'template') return []
  const key = `${units.prefix}${prefix}@`
  const range = { key, rangeEnd: prefixEnd(key) }
  const { items } = await listAll(timeSlicedReader(context), range, 'local')
  const suffix = name.slice(name.lastIndexOf('.'))
  const slices = new TimeSlices(context.clock)
  const hashes = new Map<string, string>()
  const instances: Instance[] = []
  for (const item of items) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const found = units.read(item)
    if (found === undefined || found.value.name === name || !item.key.endsWith(suffix)) continue
    if (!hasAccess(permissions, found.value.name, found.value)) continue
    const fileHash = hashes.get(found.value.file) ?? fileHashOf(found.value.file)
    hashes.set(found.value.file, fileHash)
    instances.push({ found, fileHash })
  }
  return instances
}
