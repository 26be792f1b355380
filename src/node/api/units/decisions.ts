/** Decides how a unit's record changes and which events are written, for both Jangada's API and fleet's API. */
import { JangadaError } from '../../../base/errors.ts'
import type { CallerPermissions } from '../../../core/records/schemas/autoscale.ts'
import { clusterSettings, crashes, secrets, units } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { DesiredState, UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { Operation } from '../../../core/store/types.ts'
import {
  checkUnitMayUseSecret,
  checkLimitedTokenMayUseSecret,
} from '../../../core/trust/secret-access.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { jobSection, jobSectionRefusal } from '../../../core/units/sections/job-instance.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import type {
  ContainerUnitSpec,
  ParsedUnitName,
  ParseResult,
  UnitProblem,
  UnitSpec,
} from '../../../core/units/types.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import { destroyOperations } from '../../cluster-state/destroy-unit.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  type Decision,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { hashWithSecrets } from '../../cluster-state/secret-consumers.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitChangeResponse } from '../response-schemas.ts'
import type { StoreContext } from '../context.ts'
import {
  describeHostUnit,
  requireAccess,
  authorizeSubmit,
  requireFileSubmitterMaySubmit,
  restorePermissions,
  type Permissions,
  storablePermissions,
} from '../permissions.ts'
import { templateCannotRunError, unknownUnitError } from './units.ts'

type UnitDecision = Decision<UnitChangeResponse>

/** Throws JGD_UNIT_NAME. */
export function requireName(text: string): ParsedUnitName {
  const parsed = parseUnitName(text)
  if (parsed.ok) return parsed.name
  throw new JangadaError('JGD_UNIT_NAME', `${text}: ${parsed.reason}`)
}

/**
 * Reads a unit before it is changed. Throws JGD_FORBIDDEN when the caller has no access to it, and JGD_CONFLICT for the
 * instance of a job.
 */
export async function findUnit(
  context: StoreContext,
  permissions: Permissions,
  { name }: ParsedUnitName,
): Promise<Stored<UnitRecord> | undefined> {
  requireAccess(permissions, name)
  const found = await readRecord(context.store, units, name)
  if (found === undefined) return undefined
  requireAccess(permissions, name, found.value)
  const { job } = unitFileOf(found.value)
  if (job === undefined) return found
  throw new JangadaError('JGD_CONFLICT', `${name} is an instance of the job ${job}`, {
    hint: `change the job instead, for example: jangada job stop ${job}`,
  })
}

/**
 * Throws JGD_UNIT_UNKNOWN when `name` has no template, and JGD_FORBIDDEN when the caller has no access to the
 * template.
 */
export async function readTemplate(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
): Promise<UnitRecord> {
  if (name.templateName === undefined) throw unknownUnitError(name.name)
  requireAccess(permissions, name.templateName)
  const template = await readLocalRecord(context.store, units, name.templateName)
  if (template !== undefined) return template.value
  throw missingTemplateError(name)
}

/** The error for when neither the unit nor its template exists. */
export const missingTemplateError = ({ name, templateName }: ParsedUnitName): JangadaError =>
  templateName === undefined
    ? unknownUnitError(name)
    : new JangadaError(
        'JGD_UNIT_UNKNOWN',
        `neither ${name} nor its template ${templateName} exists`,
        { hint: `submit one of them: jangada submit ${templateName}` },
      )

export const otherContentError = (name: string, hash: string, given: string): JangadaError =>
  new JangadaError('JGD_UNIT_EXISTS', `${name} already exists with another content`, {
    hint: 'use --replace, or destroy the unit first',
    details: { hash, given },
  })

/**
 * The error for a request to replace an existing unit when there is neither a new file nor a template.
 */
export const missingReplacementError = ({ name, templateName }: ParsedUnitName): JangadaError =>
  new JangadaError(
    'JGD_CONFLICT',
    templateName === undefined
      ? `cannot replace ${name}: no file was given`
      : `cannot replace ${name}: its template ${templateName} does not exist`,
    { hint: `give a file, or omit --replace to keep ${name} as it is` },
  )

export interface UnitFileSource {
  readonly text: string
  /** The name of the file in reported problems. */
  readonly fileName: string
  /**
   * Set if the text is already stored in the cluster, for example as a template. `submitter` has the permissions of the
   * caller that originally submitted it, and is undefined if that caller had all permissions.
   */
  readonly record?: { readonly submitter: CallerPermissions | undefined }
  /** The fields of the new record that `revisions/` manages. */
  readonly history?: Pick<
    UnitRecord,
    'revision' | 'baseRevision' | 'rollbackCause' | 'pendingRollback'
  >
}

export const sourceOfTemplate = ({ name, file, submitter }: UnitRecord): UnitFileSource => ({
  text: file,
  fileName: name,
  record: { submitter },
})

/**
 * Returns the submitter of `template` if `hash` matches the template's file. fleetctl creates an instance by submitting
 * a copy of that file.
 */
export const submitterOfCopy = (
  template: UnitRecord | undefined,
  hash: string,
): CallerPermissions | undefined =>
  template?.submitter !== undefined && hasContent(template, hash) ? template.submitter : undefined

/** Throws an error that lists every problem of the file. */
export const hashOf = (name: string, source: UnitFileSource): string =>
  unitHash(parseNewFile(name, source).options)

/** Throws an error that lists every problem of the file. */
export function parseNewFile(
  name: string,
  { text, fileName }: UnitFileSource,
): Extract<ParseResult, { ok: true }> {
  const parsed = parseUnit(name, text, { file: fileName, isNew: true })
  if (!parsed.ok) throw unitFileError(name, parsed.problems)
  const line = parsed.options.find(({ section }) => section === jobSection)?.line
  if (line === undefined) return parsed
  const problem = { file: fileName, line, reason: jobSectionRefusal }
  throw unitFileError(name, [{ ...problem, code: 'JGD_UNIT_UNSUPPORTED' }])
}

/**
 * Whether the unit's content hashes to `otherHash`. The stored hash may differ even then: it may include changed
 * secrets. The record keeps its stored hash, so that this difference does not cause containers to be replaced.
 */
export function hasContent({ hash, file }: UnitRecord, otherHash: string): boolean {
  if (hash === otherHash) return true
  const parsed = parseOptions(file)
  return parsed.ok && unitHash(parsed.options) === otherHash
}

export function unitFileError(name: string, problems: readonly UnitProblem[]): JangadaError {
  const [first] = problems
  const more = problems.length > 1 ? ` (and ${problems.length - 1} more)` : ''
  const lineSuffix = first === undefined || first.line === 0 ? '' : `:${first.line}`
  const what =
    first === undefined ? `${name} is not valid` : `${first.file}${lineSuffix}: ${first.reason}`
  return new JangadaError(first?.code ?? 'JGD_UNIT_SYNTAX', `${what}${more}`, {
    hint: 'jangada docs units lists the supported settings',
    details: { problems },
  })
}

/**
 * Creates a unit or replaces its file: every new or changed unit file passes through this function. Rejects
 * with JGD_FORBIDDEN when the caller may not submit the file. An instance counts as a new file, because `%i` expands to
 * a part of its name, which can change the template's settings.
 */
export async function decideNew(
  context: StoreContext,
  permissions: Permissions,
  { name, kind, templateName }: ParsedUnitName,
  found: Stored<UnitRecord> | undefined,
  source: UnitFileSource,
  desired: DesiredState,
): Promise<UnitDecision> {
  const parsed = parseNewFile(name, source)
  authorizeSubmit(permissions, parsed, source.fileName)
  const { spec, options } = parsed
  const hash = unitHash(options)
  const submitter = source.record
    ? source.record.submitter
    : await readSubmitterOfCopy(context, templateName, hash)
  requireFileSubmitterMaySubmit(submitter, parsed, source.fileName)
  const areHostUnitsAllowed = await areHostUnitsOn(context)
  if (!areHostUnitsAllowed) refuseHostUnit(spec, source.fileName)
  if (kind !== 'template' && spec.runsAs === 'container') {
    await requireSecretAccess(context, permissions, spec)
    if (submitter !== undefined)
      await requireSecretAccess(context, restorePermissions(submitter), spec)
  }
  const mayRunOnHost =
    permissions.mayUseHostUnits && submitter?.mayUseHostUnits !== false && areHostUnitsAllowed
  const isUnprivileged = !permissions.isPrivileged || submitter?.isPrivileged === false
  if (kind === 'template' && desired !== 'inactive') throw templateCannotRunError(name)
  const usedSecrets = kind !== 'template' && spec.runsAs === 'container' ? spec.secrets : []
  const submittedMs = context.clock.wallMs()
  const isRestricted = !permissions.mayUseHostUnits || permissions.limits !== undefined
  // A stored file keeps its submitter, for example when an administrator rolls a global service back.
  const recorded = submitter ?? (isRestricted ? storablePermissions(permissions) : undefined)
  const record: UnitRecord = {
    v: 1,
    name,
    file: source.text,
    hash: await hashWithSecrets(context.store, hash, usedSecrets),
    desired,
    submittedMs,
    ...(mayRunOnHost && { mayRunOnHost }),
    ...(isUnprivileged && { isUnprivileged }),
    ...(kind !== 'instance' && recorded && { submitter: recorded }),
    ...source.history,
  }
  const verb = found === undefined ? 'submitted' : 'replaced'
  const message = `${name} was ${verb}${stateAfterSubmit[desired]}`
  return {
    value: toResponse(record, kind, found === undefined ? 'created' : 'replaced'),
    compare: [unchanged(units.key(name), found)],
    then: [
      units.put(record, name),
      forgetCrashes(name),
      putEvent(context, { kind: `unit.${verb}`, severity: 'info', message, unit: name }),
    ],
  }
}

const stateAfterSubmit = { inactive: '', loaded: ' and loaded', launched: ' and started' } as const

const areHostUnitsOn = async ({ store }: StoreContext): Promise<boolean> =>
  (await readLocalRecord(store, clusterSettings, 'cluster'))?.value.hostUnits === true

/**
 * Throws JGD_FORBIDDEN for a host unit (one that systemd runs outside a container). Call it only if the setting
 * `host-units` is off.
 */
export function refuseHostUnit(spec: UnitSpec, fileName: string): void {
  if (spec.runsAs === 'container') return
  throw new JangadaError(
    'JGD_FORBIDDEN',
    `host units are off, and ${describeHostUnit(spec, fileName)}`,
    {
      hint: 'to let units run as root on the machines: jangada settings host-units=on',
    },
  )
}

/**
 * Like `refuseHostUnit`, for starting an existing unit. Only an inactive unit is refused. A placed unit may be started
 * even when host units are off, because `restart` would otherwise leave it stopped.
 */
export function refuseInactiveHostUnit(record: UnitRecord): void {
  if (record.desired !== 'inactive' || unitFileOf(record).rules?.needsSystemd !== true) return
  const parsed = parseUnit(record.name, record.file)
  if (parsed.ok) refuseHostUnit(parsed.spec, record.name)
}

/**
 * Throws JGD_FORBIDDEN when the unit is not allowed to use one of the secrets. A secret that does not exist yet is not
 * an error: the unit waits for it.
 */
export async function requireSecretAccess(
  { store }: StoreContext,
  { limits }: Permissions,
  { name: unit, secrets: names }: Pick<ContainerUnitSpec, 'name' | 'secrets'>,
): Promise<void> {
  for (const name of names) {
    const record = (await readLocalRecord(store, secrets, name))?.value
    const refusal =
      limits === undefined
        ? record && checkUnitMayUseSecret(unit, record)
        : checkLimitedTokenMayUseSecret(limits, unit, name, record)
    if (refusal !== undefined) throw refusal
  }
}

async function readSubmitterOfCopy(
  { store }: StoreContext,
  templateName: string | undefined,
  hash: string,
): Promise<CallerPermissions | undefined> {
  if (templateName === undefined) return undefined
  return submitterOfCopy((await readLocalRecord(store, units, templateName))?.value, hash)
}

/**
 * Setting the desired state, even to its current value, deletes the unit's crash record, so that the cluster retries
 * the unit. A unit whose container has exited for good (`ended`) runs again only if its desired state changes. That is
 * why `jangada start` first stops such a unit, and then starts it. `stopGraceMs` may also change a stop that has begun.
 */
export async function decideDesired(
  context: StoreContext,
  { name, kind }: ParsedUnitName,
  found: Stored<UnitRecord>,
  desired: DesiredState,
  stopGraceMs?: number,
): Promise<UnitDecision> {
  if (kind === 'template' && desired !== 'inactive') throw templateCannotRunError(name)
  // A unit that has ended runs again after a user stops and starts it.
  const { ended: _ended, stopGraceMs: earlierGraceMs, ...lasting } = found.value
  const record: UnitRecord = {
    ...(desired === found.value.desired ? found.value : lasting),
    desired,
    ...(stopGraceMs !== undefined && { stopGraceMs }),
  }
  const compare = [unchanged(found.key, found)]
  const crash = await readLocalRecord(context.store, crashes, name)
  const crashDeletion: Operation[] = crash === undefined ? [] : [forgetCrashes(name)]
  if (desired === found.value.desired) {
    const update = record.stopGraceMs === earlierGraceMs ? [] : [units.put(record, name)]
    return { value: toResponse(record, kind), compare, then: [...update, ...crashDeletion] }
  }
  if (!(await areHostUnitsOn(context))) refuseInactiveHostUnit(found.value)
  const message = `${name} was ${describeChange(found.value.desired, desired)}`
  return {
    value: toResponse(record, kind),
    compare,
    then: [
      units.put(record, name),
      ...crashDeletion,
      putEvent(context, { kind: `unit.${desired}`, severity: 'info', message, unit: name }),
    ],
  }
}

/** The verb of the command that makes this change of the desired state. */
function describeChange(before: DesiredState, after: DesiredState): string {
  if (after === 'launched') return 'started'
  if (after === 'loaded') return before === 'launched' ? 'stopped' : 'loaded'
  return before === 'launched' ? 'stopped and unloaded' : 'unloaded'
}

/** The leader's next plan removes the unit's placements, and its containers are removed after that. */
export async function decideDestroy(
  context: StoreContext,
  permissions: Permissions,
  parsedName: ParsedUnitName,
): Promise<UnitDecision> {
  const { name, kind } = parsedName
  const found = await findUnit(context, permissions, parsedName)
  if (found === undefined) throw unknownUnitError(name)
  return {
    value: toResponse({ ...found.value, desired: 'inactive' }, kind),
    compare: [unchanged(found.key, found)],
    then: destroyOperations(context, found.value, `${name} was destroyed`),
  }
}

const forgetCrashes = (name: string): Operation => ({ kind: 'delete', key: crashes.key(name) })

/** `fileChange` is absent when the request neither creates nor replaces the unit's file. */
const toResponse = (
  record: UnitRecord,
  kind: ParsedUnitName['kind'],
  fileChange?: 'created' | 'replaced',
): UnitChangeResponse => ({
  name: record.name,
  desired: record.desired,
  hash: record.hash,
  created: fileChange === 'created',
  replaced: fileChange === 'replaced',
  isTemplate: kind === 'template',
  isGlobal: kind !== 'template' && unitFileOf(record).isGlobal,
})
