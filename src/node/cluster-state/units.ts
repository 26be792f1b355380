/** Reads units together with the files of the revisions that they point to. */
import { JangadaError } from '../../base/errors.ts'
import type { Revision } from '../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import { pointerOn, serviceOf } from '../../base/units/services.ts'
import { revisions, revisionsAndUnits, units } from '../../core/records/keyspace.ts'
import { prefixEnd, type RecordKind, type Stored } from '../../core/records/record.ts'
import type { StoredUnit, UnitRecord } from '../../core/records/schemas/unit.ts'
import { pointerOf, withPointer } from '../../core/rollout/pointer.ts'
import type { KeyValue } from '../../core/store/types.ts'
import type { Consistency } from '../replica/store-access.ts'
import { type KeyRange, listRecords, type RangeCopy } from './follow.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'
import type { PinnedImage } from '../../base/units/image-digests.ts'
import { withoutInstance } from '../../base/text/prefixes.ts'

export type UnitKind = RecordKind<UnitRecord, [name: string]>

/** Undefined if the unit points to a revision for which `fileOf` has no file. */
export function withFile(
  stored: Stored<StoredUnit> | undefined,
  fileOf: (revisionKey: string) => string | undefined,
): Stored<UnitRecord> | undefined {
  if (stored === undefined) return undefined
  const { name, revision, file: ownFile } = stored.value
  const file = revision === undefined ? ownFile : fileOf(revisions.key(serviceOf(name), revision))
  return file === undefined ? undefined : { ...stored, value: { ...stored.value, file } }
}

export interface ReadOptions {
  /** The default is `local`. */
  readonly consistency?: Consistency
  /** A local copy of the store that is older than this is not used. */
  readonly minRevision?: Revision
  /** Returns the unit with the pointer that applies on this machine: see `pointerOn`. */
  readonly machine?: string
}

/** Resolves with undefined if the unit does not exist. Rejects as `StoreAccess.range` does. */
export async function readUnit(
  store: RecordReader,
  name: string,
  options: ReadOptions = {},
): Promise<Stored<UnitRecord> | undefined> {
  const { consistency = 'local', minRevision = 0, machine } = options
  // The unit may move on between the two reads, and its revision may then be deleted.
  for (const each of [consistency, 'linearizable', 'linearizable'] as const) {
    const { items, revision: at } = await store.range({ key: units.key(name) }, each)
    if (at < minRevision) continue
    const found = items[0] && units.read(items[0])
    if (found === undefined) return undefined
    const stored = machine === undefined ? found : { ...found, value: unitOn(found.value, machine) }
    const file = await readFile(store, name, stored.value.revision)
    const unit = withFile(stored, () => file)
    if (unit !== undefined) return unit
  }
  throw new JangadaError('JGD_OVERLOADED', `${name} has changed during every attempt to read it`, {
    hint: 'try again in a moment',
  })
}

/** The unit with the pointer that applies on `machine`. */
export function unitOn(unit: StoredUnit, machine: string): StoredUnit {
  const pointer = pointerOn(unit, machine)
  return pointer === unit ? unit : withPointer(unit, pointerOf(pointer))
}

/** The file of a revision of the service that `unit` belongs to. */
export const readFile = async (
  store: RecordReader,
  unit: string,
  revision: string | undefined,
): Promise<string | undefined> =>
  revision === undefined
    ? undefined
    : (await readLocalRecord(store, revisions, serviceOf(unit), revision))?.value.file

/** The image that a revision of the service of `name` has recorded. */
export const readPinnedImage = async (
  store: RecordReader,
  { name, revision }: Pick<StoredUnit, 'name' | 'revision'>,
): Promise<PinnedImage | undefined> =>
  revision === undefined
    ? undefined
    : (await readLocalRecord(store, revisions, serviceOf(name), revision))?.value.image

/**
 * Returns the units, and each of them again with every other file that it needs: the one that waits for its turn, and those
 * that a global unit still runs on some machines.
 */
export async function withAllFiles(
  store: RecordReader,
  all: Iterable<UnitRecord>,
): Promise<UnitRecord[]> {
  const found: UnitRecord[] = []
  for (const unit of all) {
    found.push(unit)
    for (const { revision } of [unit.next ?? [], unit.behind ?? []].flat()) {
      const file = await readFile(store, unit.name, revision)
      if (file !== undefined) found.push({ ...unit, revision, file })
    }
  }
  return found
}

/** The keys of a service's units. For a template, the range also has units of other types, such as timers. */
export function rangeOfService(service: string): KeyRange {
  if (!service.includes('@'))
    return { key: units.key(service), rangeEnd: `${units.key(service)}\0` }
  const key = units.prefix + service.slice(0, service.indexOf('@') + 1)
  return { key, rangeEnd: prefixEnd(key) }
}

export interface UnitQuery {
  /** Only the units of this service, including its template. */
  readonly service?: string
  /** Only the units whose names begin with this text. Not together with `service`. */
  readonly prefix?: string
  /** Not the instances of these templates, such as `shop-web@`. Each begins with `prefix`. */
  readonly except?: readonly string[] | undefined
  /** Only the units with these names. */
  readonly only?: ((unit: string) => boolean) | undefined
  readonly at?: Revision
}

/** Lists units from this node's copy of the store. */
export async function listUnits(
  store: RecordReader,
  { service, prefix = '', except, only, at }: UnitQuery = {},
): Promise<readonly Stored<UnitRecord>[]> {
  const options = { prefix, at: at ?? (await store.range({ key: units.prefix }, 'local')).revision }
  const under = service === undefined ? [] : [service]
  const stored = await listRecords(store, revisions, 'local', {
    ...options,
    under,
    prefix: withoutInstance(prefix),
  })
  const files = new Map(stored.map(({ key, value }) => [key, value.file]))
  const range = service === undefined ? units.range : rangeOfService(service)
  const read: UnitKind['read'] = (item) => {
    const unit = units.read(item)
    if (
      unit === undefined ||
      (service ?? serviceOf(unit.value.name)) !== serviceOf(unit.value.name)
    )
      return undefined
    return withFile(unit, (key) => files.get(key))
  }
  return listRecords(store, { range, read, under: () => range }, 'local', {
    ...options,
    except,
    only,
  })
}

/**
 * Prepares a copy of all units for `follow`. `createCopy` gets a record kind that reads units with their files, and its
 * copy gets only the keys of units.
 */
export function followedUnits<Copy extends RangeCopy>(
  createCopy: (kind: UnitKind) => Copy,
): { readonly units: Copy; readonly range: KeyRange; readonly copy: RangeCopy } {
  const files = new Map<string, string>()
  const copyOfUnits = createCopy({
    ...units,
    read: (item) => withFile(units.read(item), (key) => files.get(key)),
  })
  const isUnit = ({ key }: { readonly key: string }): boolean => key.startsWith(units.prefix)
  const remember = (item: KeyValue): void => {
    const file = revisions.read(item)?.value.file
    if (file !== undefined) files.set(item.key, file)
  }
  function* resetYielding(items: readonly KeyValue[], at: Revision): Generator<undefined> {
    files.clear()
    yield* forEachYielding(items, remember)
    if (copyOfUnits.resetYielding === undefined) copyOfUnits.reset(items.filter(isUnit), at)
    else yield* copyOfUnits.resetYielding(items.filter(isUnit), at)
  }
  const copy: RangeCopy = {
    resetYielding,
    reset: (items, at) => runWithoutYielding(resetYielding(items, at)),
    change(events, at) {
      for (const event of events) {
        if (event.kind === 'put') remember(event.item)
        else files.delete(event.key)
      }
      const ofUnits = events.filter((event) => isUnit(event.kind === 'put' ? event.item : event))
      if (ofUnits.length > 0) copyOfUnits.change(ofUnits, at)
    },
  }
  return { units: copyOfUnits, range: revisionsAndUnits, copy }
}
