/** Decides how a unit's record changes and which events are written, for both Jangada's API and fleet's API. */
import { memoize } from '../../../base/collections/memoize.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { CallerPermissions } from '../../../core/records/schemas/autoscale.ts'
import {
  clusterSettings,
  crashes,
  secrets,
  services,
  serviceStatuses,
  units,
  hosts,
} from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  DesiredState,
  Pointer,
  StoredUnit,
  UnitRecord,
  Version,
} from '../../../core/records/schemas/unit.ts'
import type { Operation } from '../../../core/store/types.ts'
import {
  checkUnitMayUseSecret,
  checkLimitedTokenMayUseSecret,
  findLoginFault,
} from '../../../core/trust/secret-access.ts'
import { InstanceParser } from '../../../core/units/instances.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { jobSection, jobSectionRefusal } from '../../../core/units/sections/job-instance.ts'
import { unitHash } from '../../../core/units/syntax/options.ts'
import type {
  ContainerUnitSpec,
  ParsedUnitName,
  ParseResult,
  UnitProblem,
  UnitSpec,
} from '../../../core/units/types.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import { destroyOperations } from '../../cluster-state/destroy-unit.ts'
import { putEvent, putUnitEvent } from '../../cluster-state/events.ts'
import {
  type Decision,
  readLocalRecord,
  unchanged,
  type StoreContext,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitChangeResponse } from '../types.ts'
import {
  describeHostUnit,
  requireAccess,
  authorizeSubmit,
  requireFileSubmitterMaySubmit,
  restorePermissions,
  type Permissions,
  storablePermissions,
} from '../permissions.ts'
import { readUnit } from '../../cluster-state/units.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { type NamedService, type RevisionRecord } from '../../../core/records/schemas/service.ts'
import { pointerTo, withPointer } from '../../../core/rollout/pointer.ts'
import { firstTurn } from '../../../core/rollout/turns.ts'
import { type RolloutRules } from '../../../core/rollout/types.ts'
import { putEntry, type Restoration } from '../history.ts'
import { requireStartFirstHolds } from './update-check.ts'
import { fileHashOf } from '../../../base/units/image-digests.ts'
import { chooseRevision, keepRevision, type RevisionRequest } from '../revisions.ts'
import { listNames } from '../../../base/text/text.ts'
import { eventUnitsMax } from '../../../core/records/schemas/event.ts'
import { claimHosts, type HostClaims } from '../hosts.ts'
import { requireUnambiguous, shortMachineIdsOf } from './short-machine-ids.ts'
import { loginsOf, secretsAndLoginsOf } from '../../../base/network/logins.ts'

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
  const found = await readUnit(context.store, name, { consistency: 'linearizable' })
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
async function readTemplate(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
): Promise<UnitRecord> {
  if (name.templateName === undefined) throw unknownUnitError(name.name)
  requireAccess(permissions, name.templateName)
  const template = await readUnit(context.store, name.templateName)
  if (template !== undefined) return template.value
  throw missingTemplateError(name)
}

export const unknownUnitError = (name: string): JangadaError =>
  new JangadaError('JGD_UNIT_UNKNOWN', `unit ${name} does not exist`, {
    hint: 'to list the names: jangada ps --all; to submit its file: jangada submit FILE',
  })

export const templateCannotRunError = (name: string): JangadaError =>
  new JangadaError('JGD_UNIT_IS_TEMPLATE', `${name} is a template, and a template cannot run`, {
    hint: `name instances: jangada start ${name.replace(/@\.(\w+)$/, '@{1..3}.$1').replace(/\.service$/, '')}`,
  })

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
  /** Set if the file belongs to a service of this project. */
  readonly project?: string
  /** Set if the file comes from the service's history. */
  readonly restores?: Restoration | undefined
  /** Set if the caller has chosen the revision of `text`. */
  readonly revision?: RevisionRecord
  /** For a template: what becomes of its instances. */
  readonly instances?: NamedService['rollback']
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

const newFiles = new InstanceParser({ isNew: true })
const hashOfOptions = memoize(unitHash)

/** Throws an error that lists every problem of the file. */
export const hashOf = (name: string, source: UnitFileSource): string =>
  hashOfOptions(parseNewFile(name, source).options)

/** Throws an error that lists every problem of the file. */
export function parseNewFile(
  name: string,
  { text, fileName }: UnitFileSource,
): Extract<ParseResult, { ok: true }> {
  const parsed = newFiles.parse(name, text, fileName)
  if (!parsed.ok) throw unitFileError(name, parsed.problems)
  const line = parsed.options.find(({ section }) => section === jobSection)?.line
  if (line === undefined) return parsed
  const problem = { file: fileName, line, reason: jobSectionRefusal }
  throw unitFileError(name, [{ ...problem, code: 'JGD_UNIT_UNSUPPORTED' }])
}

/** Whether the unit has the file with this hash, or waits for its turn to get it. */
export const hasContent = (unit: StoredUnit, hash: string): boolean =>
  fileHashOf((unit.next ?? unit).revision ?? '') === hash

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

export interface CheckedFile {
  readonly version: Version
  readonly spec: UnitSpec
}

/**
 * Every new or changed unit file passes through this function, once for each unit that gets it: `%i` expands to a part
 * of the unit's name, which can change the file's settings. Rejects with JGD_FORBIDDEN when the caller may not submit the
 * file.
 */
export async function checkFile(
  context: StoreContext,
  permissions: Permissions,
  { name, kind, templateName }: ParsedUnitName,
  source: UnitFileSource,
): Promise<CheckedFile> {
  const parsed = parseNewFile(name, source)
  authorizeSubmit(permissions, parsed, source.fileName)
  const { spec, options } = parsed
  const revision = hashOfOptions(options)
  const submitter = source.record
    ? source.record.submitter
    : await readSubmitterOfCopy(context, templateName, revision)
  requireFileSubmitterMaySubmit(submitter, parsed, source.fileName)
  // A machine that has joined since a file was stored must not block a rollback or an autoscaler.
  const newIds = shortMachineIdsOf(spec).filter(
    (id) => !(source.record && source.text.includes(id)),
  )
  if (source.restores === undefined)
    await requireUnambiguous(context, permissions, newIds, source.fileName)
  const areHostUnitsAllowed = await areHostUnitsOn(context)
  if (!areHostUnitsAllowed) refuseHostUnit(spec, source.fileName)
  if (kind !== 'template' && spec.runsAs === 'container') {
    const unit = { ...spec, project: source.project ?? spec.project }
    await requireSecretAccess(context, permissions, unit)
    if (submitter !== undefined)
      await requireSecretAccess(context, restorePermissions(submitter), unit)
  }
  const mayRunOnHost =
    permissions.mayUseHostUnits && submitter?.mayUseHostUnits !== false && areHostUnitsAllowed
  const isUnprivileged = !permissions.isPrivileged || submitter?.isPrivileged === false
  const isRestricted = !permissions.mayUseHostUnits || permissions.limits !== undefined
  // A stored file keeps its submitter, for example when an administrator rolls it back.
  const recorded = submitter ?? (isRestricted ? storablePermissions(permissions) : undefined)
  const version = {
    revision,
    ...(mayRunOnHost && { mayRunOnHost }),
    ...(isUnprivileged && { isUnprivileged }),
    ...(kind !== 'instance' && recorded && { submitter: recorded }),
  }
  return { version, spec }
}

/**
 * Like `checkFile`, but the version has the revision that the unit gets, which depends on its image too. Also rejects
 * like `claimHosts`.
 */
export async function checkRevision(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  source: UnitFileSource,
  earlier: Pick<RevisionRequest, 'bases' | 'older'> = { bases: [] },
): Promise<CheckedFile & { readonly revision: RevisionRecord; readonly claims: HostClaims }> {
  const { version, spec } = await checkFile(context, permissions, name, source)
  const request = {
    service: serviceOf(name.name),
    file: source.text,
    hash: version.revision,
    ...earlier,
  }
  const revision = source.revision ?? (await chooseRevision(context, request))
  const isUnprivileged = version.isUnprivileged === true
  const files =
    name.kind === 'template' ? [] : [{ service: request.service, file: spec, isUnprivileged }]
  const claims = await claimHosts(context, permissions, files)
  return { version: { ...version, revision: revision.id }, spec, revision, claims }
}

/** Reads the record of the unit's service. Rejects with JGD_CONFLICT if the service belongs to a project. */
export async function readNamedService(
  { store }: StoreContext,
  unit: string,
): Promise<Stored<NamedService> | undefined> {
  const found = await readLocalRecord(store, services, serviceOf(unit))
  if (found === undefined) return undefined
  const { value } = found
  if (value.kind === 'named') return { ...found, value }
  throw new JangadaError('JGD_CONFLICT', `${unit} belongs to the project ${value.project}`, {
    hint: `change the project instead: jangada compose -p ${value.project} up, scale, rollback or down`,
  })
}

/** The pointer that the rollout controller gives `unit` for `version`, unless a secret changes before its turn. */
export async function readPointer(
  { store }: StoreContext,
  { version, spec }: CheckedFile,
  unit: StoredUnit | undefined,
): Promise<Pointer> {
  const versions: [string, number | undefined][] = []
  for (const name of spec.runsAs === 'container' && !spec.name.includes('@.') ? spec.secrets : []) {
    const { restartVersion } = (await readLocalRecord(store, secrets, name))?.value ?? {}
    versions.push([name, restartVersion ?? unit?.secrets?.[name]])
  }
  return pointerTo(version, unit?.restartRequests ?? 0, versions)
}

/**
 * Creates a unit or gives it a new file. If a running unit must wait for its turn, the file goes into `next`, and the
 * rollout controller moves the pointer. Rejects like `checkFile`, `readNamedService` and `requireStartFirstHolds`.
 */
export async function decideNew(
  context: StoreContext,
  permissions: Permissions,
  parsedName: ParsedUnitName,
  found: Stored<UnitRecord> | undefined,
  source: UnitFileSource,
  desired: DesiredState,
): Promise<UnitDecision> {
  const { name, kind } = parsedName
  const service = await readNamedService(context, name)
  const older = service?.value.history.map(({ version }) => version.revision).toReversed() ?? []
  const bases = [older[0], found?.value.next?.revision, found?.value.revision]
  const checked = await checkRevision(context, permissions, parsedName, source, { bases, older })
  if (kind === 'template' && desired !== 'inactive') throw templateCannotRunError(name)
  const pointer = await readPointer(context, checked, found?.value)
  const unit = { ...found?.value, name, desired, submittedMs: context.clock.wallMs() }
  const moved = { ...withPointer(unit, pointer), file: source.text }
  const { rollout: rules } = unitFileOf(moved)
  const isUpdate = found?.value.desired === 'launched' && desired === 'launched'
  // A refusal of an automatic rollback would leave the failed revision in place.
  if (isUpdate && source.restores?.failure === undefined)
    await requireStartFirstHolds(context, permissions, name, [
      { current: found.value, next: moved },
    ])
  if (!source.restores?.failure && kind !== 'template' && checked.spec.runsAs === 'container')
    await requireUsableLogins(context, permissions, checked.spec)
  const waits = isUpdate && (rules.update !== undefined || isOrdered(rules))
  const turn = desired === 'launched' ? firstTurn(rules) : undefined
  const record = waits
    ? { ...found.value, submittedMs: unit.submittedMs, next: checked.version }
    : { ...withHold(moved), ...(turn && { turn }) }
  const isKept = older.includes(pointer.revision)
  const revision = isKept
    ? { compare: [], then: [] }
    : await keepRevision(context, checked.revision)
  const verb = found === undefined ? 'submitted' : 'replaced'
  const { restores, instances } = source
  const entry = { version: checked.version, rules, restores, instances }
  return {
    value: toResponse(moved, kind, found === undefined ? 'created' : 'replaced'),
    compare: [
      unchanged(units.key(name), found),
      unchanged(services.key(serviceOf(name)), service),
      ...checked.claims.compare,
      ...revision.compare,
    ],
    then: [
      ...checked.claims.then,
      ...revision.then,
      units.put(record, name),
      ...(kind === 'instance' ? [] : [await putEntry(context, permissions, name, service, entry)]),
      ...(waits ? [] : [forgetCrashes(name)]),
      putUnitEvent(context, `unit.${verb}`, name, `${verb}${stateAfterSubmit[desired]}`),
    ],
  }
}

export async function decideSubmit(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  submit: {
    readonly file?: string
    readonly desired?: DesiredState
    readonly replace?: boolean
    readonly replaceUpTo?: DesiredState
    readonly restart?: boolean
  },
): Promise<UnitDecision> {
  const found = await findUnit(context, permissions, name)
  const desired = submit.desired ?? found?.value.desired ?? 'inactive'
  const keepFile = async (kept: Stored<UnitRecord>): Promise<UnitDecision> => {
    const staysLaunched = desired === 'launched' && kept.value.desired === 'launched'
    if (submit.restart !== true || !staysLaunched || unitFileOf(kept.value).isGlobal)
      return decideDesired(context, name, kept, desired)
    const decision = await decideRestart(context, permissions, name)
    return { ...decision, then: [...decision.then, restartEvent(context, [name.name])] }
  }
  if (submit.file === undefined && found !== undefined && submit.replace !== true)
    return keepFile(found)
  const source = await sourceOf(context, permissions, name, submit.file, found !== undefined)
  if (found === undefined) {
    await refuseFailedFile(context, name, source)
    return decideNew(context, permissions, name, undefined, source, desired)
  }
  const hash = hashOf(name.name, source)
  if (hasContent(found.value, hash)) return keepFile(found)
  if (submit.replace !== true) throw otherContentError(name.name, found.value.hash, hash)
  requireReplaceable(found.value, submit.replaceUpTo ?? 'launched')
  return decideNew(context, permissions, name, found, source, desired)
}

/** Rejects with JGD_CONFLICT if a new instance would get the file of a paused update. The failed unit may try again. */
export async function refuseFailedFile(
  { store }: StoreContext,
  { name, templateName }: ParsedUnitName,
  source: UnitFileSource,
): Promise<void> {
  if (templateName === undefined) return
  const { failed } = (await readLocalRecord(store, serviceStatuses, templateName))?.value ?? {}
  if (failed === undefined || failed.unit === name) return
  if (fileHashOf(failed.revision) !== hashOf(name, source)) return
  const message = `${name} would get the file with which ${failed.unit} has failed`
  throw new JangadaError('JGD_CONFLICT', message, {
    hint: `submit a corrected file, or first: jangada service rollback ${templateName}`,
  })
}

/** As in fleetctl, `submit` replaces only inactive units, and `load` only those that are not launched. Throws JGD_CONFLICT. */
function requireReplaceable({ name, desired }: UnitRecord, highest: DesiredState): void {
  const order = ['inactive', 'loaded', 'launched']
  if (order.indexOf(desired) <= order.indexOf(highest)) return
  const rule =
    highest === 'inactive'
      ? '"submit --replace" replaces only inactive units'
      : '"load --replace" replaces only units that are not launched'
  const verb = desired === 'launched' ? 'start' : 'load'
  throw new JangadaError('JGD_CONFLICT', `${name} is ${desired}, and ${rule}`, {
    hint: `jangada ${verb} --replace ${name}, or first: jangada unload ${name}`,
  })
}

/** The given file, or the template's file. Throws when there is neither. */
async function sourceOf(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  text: string | undefined,
  exists: boolean,
): Promise<UnitFileSource> {
  if (text !== undefined) return { text, fileName: name.name }
  try {
    return sourceOfTemplate(await readTemplate(context, permissions, name))
  } catch (error) {
    const isMissing = exists && isJangadaError(error, 'JGD_UNIT_UNKNOWN')
    throw isMissing ? missingReplacementError(name) : error
  }
}

const isOrdered = ({ isOrderedAcrossMachines, startConditions }: RolloutRules): boolean =>
  isOrderedAcrossMachines && startConditions.length > 0

/** For a unit that is about to start. The rollout controller ends the hold when the unit's dependencies are met. */
const withHold = (unit: UnitRecord): UnitRecord =>
  unit.desired === 'launched' && isOrdered(unitFileOf(unit).rollout)
    ? { ...unit, hold: { message: 'waits for the leader to allow its start' } }
    : unit

const stateAfterSubmit = { inactive: '', loaded: ' and loaded', launched: ' and started' } as const

const areHostUnitsOn = async ({ store }: StoreContext): Promise<boolean> =>
  (await readLocalRecord(store, clusterSettings, 'cluster'))?.value.hostUnits === true

/** Throws JGD_FORBIDDEN for a host unit. Call it only if the setting `host-units` is off. */
export function refuseHostUnit(spec: UnitSpec, fileName: string): void {
  if (spec.runsAs === 'container') return
  throw new JangadaError(
    'JGD_FORBIDDEN',
    `host units are off, and ${describeHostUnit(spec, fileName)}`,
    {
      hint: 'to let units run as root on the machines: jangada cluster set host-units=on',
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
  unit: Pick<ContainerUnitSpec, 'name' | 'project' | 'secrets' | 'overlay'>,
): Promise<void> {
  for (const name of secretsAndLoginsOf(unit)) {
    const record = (await readLocalRecord(store, secrets, name))?.value
    const refusal =
      limits === undefined
        ? checkUnitMayUseSecret(unit, record ?? { name })
        : checkLimitedTokenMayUseSecret(limits, unit.name, name, record)
    if (refusal !== undefined) throw refusal
  }
}

/**
 * Throws JGD_CONFLICT if a new login would close its route. A login that the host name already has passes, so that its
 * fault blocks no other change.
 */
export async function requireUsableLogins(
  context: StoreContext,
  permissions: Permissions,
  unit: Pick<ContainerUnitSpec, 'name' | 'project' | 'secrets' | 'overlay'>,
): Promise<void> {
  const { store } = context
  const owner = { service: serviceOf(unit.name), ...(unit.project && { project: unit.project }) }
  for (const { host, login } of unit.overlay?.hosts ?? []) {
    if (login === undefined) continue
    const fault = findLoginFault(
      owner,
      login,
      (await readLocalRecord(store, secrets, login))?.value,
    )
    if (fault === undefined) continue
    const record = (await readLocalRecord(store, hosts, host))?.value
    if (loginsOf(record?.routes).includes(login)) continue
    // A limited token must learn nothing about the secrets of others.
    await requireSecretAccess(context, permissions, unit)
    const message = `the secret ${login}, which is the login of ${host}, ${fault.text}`
    throw new JangadaError('JGD_CONFLICT', message, { hint: fault.next })
  }
}

async function readSubmitterOfCopy(
  { store }: StoreContext,
  templateName: string | undefined,
  hash: string,
): Promise<CallerPermissions | undefined> {
  if (templateName === undefined) return undefined
  return submitterOfCopy((await readUnit(store, templateName))?.value, hash)
}

/**
 * Setting the desired state, even to its current value, deletes the unit's crash record, so that the cluster retries
 * the unit. A unit whose container has exited for good (`ended`) runs again only if its desired state changes. That is
 * why `jangada start` restarts such a unit. `stopGraceMs` may also change a stop that has begun.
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
  const { ended: _ended, hold: _hold, stopGraceMs: earlierGraceMs, ...lasting } = found.value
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
  return {
    value: toResponse(record, kind),
    compare,
    then: [
      units.put(withHold(record), name),
      ...crashDeletion,
      putUnitEvent(context, `unit.${desired}`, name, describeChange(found.value.desired, desired)),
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
  await readNamedService(context, name)
  return {
    value: toResponse({ ...found.value, desired: 'inactive' }, kind),
    compare: [unchanged(found.key, found)],
    then: destroyOperations(context, found.value, `${name} was destroyed`),
  }
}

/** Asks the rollout controller for a new container. Rejects with JGD_CONFLICT unless the unit is launched. */
export async function decideRestart(
  context: StoreContext,
  permissions: Permissions,
  parsedName: ParsedUnitName,
): Promise<UnitDecision> {
  const { name, kind } = parsedName
  const found = await findUnit(context, permissions, parsedName)
  if (found === undefined) throw unknownUnitError(name)
  if (kind === 'template') {
    throw new JangadaError('JGD_UNIT_IS_TEMPLATE', `${name} is a template, which does not run`, {
      hint: `restart its instances: jangada restart '${name.replace('@.service', '@*')}'`,
    })
  }
  const { desired, restartRequests = 0 } = found.value
  if (desired !== 'launched') {
    throw new JangadaError('JGD_CONFLICT', `${name} is ${desired} and cannot be restarted`, {
      hint: `jangada start ${name}`,
    })
  }
  return {
    value: toResponse(found.value, kind),
    compare: [unchanged(found.key, found)],
    then: [units.put({ ...found.value, restartRequests: restartRequests + 1 }, name)],
  }
}

export function restartEvent(context: StoreContext, names: readonly string[]): Operation {
  const about = { unit: names[0] ?? '', units: names.slice(0, eventUnitsMax) }
  const more = names.length > eventUnitsMax ? 'at least ' : ''
  const message = `a restart was requested for ${more}${listNames(about.units)}`
  return putEvent(context, { kind: 'unit.restarted', severity: 'info', message, ...about })
}

const forgetCrashes = (name: string): Operation => ({ kind: 'delete', key: crashes.key(name) })

/** `fileChange` is absent when the request neither creates nor replaces the unit's file. */
export const toResponse = (
  record: UnitRecord,
  kind: ParsedUnitName['kind'],
  fileChange?: 'created' | 'replaced',
): UnitChangeResponse => ({
  name: record.name,
  desired: record.desired,
  hash: record.hash,
  revision: (record.next ?? record).revision ?? record.hash,
  created: fileChange === 'created',
  replaced: fileChange === 'replaced',
  isTemplate: kind === 'template',
  isGlobal: kind !== 'template' && unitFileOf(record).isGlobal,
})
