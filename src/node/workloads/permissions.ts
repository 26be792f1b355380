/**
 * Each route requires a scope. This file has the other checks of a caller's permissions: whether the caller may
 * submit privileged settings, and to which units and machines it is limited.
 */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { isLegoUnit, legoJob } from '../../base/network/lego.ts'
import type { CallerPermissions } from '../../core/records/schemas/autoscale.ts'
import type { JobRecord } from '../../core/records/schemas/job.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import {
  coversMachine,
  allowsUnit,
  coversVolume,
  findLimitProblem,
  type LimitProblem,
  noAccessProblem,
  staysOnMachines,
  type TokenLimits,
} from '../../core/trust/token-limits.ts'
import { parseUnitName } from '../../core/units/names.ts'
import { usesOfContainer, usesOfHostUnit } from '../../core/units/limits/uses.ts'
import {
  type ParsedFile,
  type PrivilegedSetting,
  privilegedSettings,
} from '../../core/units/privileged-settings.ts'
import { parseContainerUnit } from '../../core/units/container-unit.ts'
import type { HostUnitSpec, UnitSpec } from '../../core/units/types.ts'
import { parseUnit } from '../../core/units/unit.ts'
import {
  type ClusterRecords,
  readClusterWithFiles,
  type Selection,
} from '../cluster-state/cluster-records.ts'
import { type RecordReader, type StoreContext } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { readUnit } from '../cluster-state/units.ts'
import { isProxyUnit, proxyPrefix } from '../../base/network/proxy.ts'
import { onceForInstances } from '../../core/units/instances.ts'
import { type EventSubjects, unitsOfEvent } from '../../core/records/event-filter.ts'
import {
  filterValuesYielding,
  filterYielding,
  runWithoutYielding,
} from '../../base/concurrency/parts.ts'
import { prefixOfPattern } from '../../base/text/prefixes.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { listNames } from '../../base/text/text.ts'

export interface Permissions {
  /** The caller may submit units with privileged settings: see `core/units/privileged-settings.ts`. */
  readonly isPrivileged: boolean
  /**
   * The caller may submit host units, which systemd runs outside a container. Invariant: true only if `isPrivileged` is
   * true.
   */
  readonly mayUseHostUnits: boolean
  /** The units and machines to which the caller is limited. Undefined means no limits. */
  readonly limits: TokenLimits | undefined
  /**
   * The caller has only the scope `monitor`, as a dashboard does. Responses to it omit any text that may quote a unit
   * file or the output of a container.
   */
  readonly hasOnlyMonitorScope: boolean
  /** Only the leader has this permission, and it is never stored. */
  readonly mayDeployProxy?: true
}

export function storablePermissions({
  isPrivileged,
  mayUseHostUnits,
  limits,
}: Permissions): CallerPermissions {
  const copy = limits && {
    limits: structuredClone(limits) as NonNullable<CallerPermissions['limits']>,
  }
  return { isPrivileged, mayUseHostUnits, ...copy }
}

export const restorePermissions = (stored: CallerPermissions): Permissions => ({
  ...stored,
  limits: stored.limits,
  hasOnlyMonitorScope: false,
})

const forbiddenError = ({ message, hint }: LimitProblem, details?: unknown): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', message, { hint, details })

export const cannotCheckError = (fileName: string): JangadaError =>
  forbiddenError({
    message: `${fileName} depends on its instance or its machine in a way that cannot be checked against your limits`,
    hint: 'write ports, host names, addresses and the image without %i and without the variables of files and jobs',
  })

export const reservedNameError = (name: string): JangadaError =>
  forbiddenError({
    message: `the name ${name} is reserved for the cluster's proxy`,
    hint: 'choose another name (in Compose, with -p). To change the proxy, see "jangada cluster settings"',
  })

/**
 * Throws JGD_FORBIDDEN when the caller has no access to the unit. `record` is the unit's current record, if
 * it exists.
 */
export function requireAccess(permissions: Permissions, name: string, record?: UnitRecord): void {
  if (permissions.limits === undefined || hasAccess(permissions, name, record)) return
  throw forbiddenError(noAccessProblem(permissions.limits, name))
}

/** Throws JGD_FORBIDDEN when the caller's limits are not those for this project. */
export function requireAccessToProject({ limits }: Permissions, project: string): void {
  if (limits !== undefined && limits.project !== project)
    throw forbiddenError(noAccessProblem(limits, `the project ${project}`))
}

/** Without `record`, only the name is checked. */
export const hasAccess = ({ limits }: Permissions, name: string, record?: UnitRecord): boolean =>
  limits === undefined ||
  (allowsUnit(limits, name) && (record === undefined || coversUnit(limits, record)))

export const hasMachineAccess = ({ limits }: Permissions, { metadata }: MachineRecord): boolean =>
  limits === undefined || coversMachine(limits, metadata)

/**
 * Whether the permissions cover every instance that the job can have. Without `job`, only the name is checked.
 * The caller's machine limits are compared with the job owner's limits, not with the unit file. The file is not enough,
 * because an instance's placement rules may depend on its row in the job's table.
 */
export const hasJobAccess = (
  { limits }: Permissions,
  name: string,
  job?: Pick<JobRecord, 'permissions'>,
): boolean =>
  limits === undefined ||
  (limits.project === undefined &&
    allowsUnit(limits, `${name}@*.service`) &&
    (job === undefined ||
      staysOnMachines(limits, { metadata: job.permissions.limits?.machines ?? {} })))

/**
 * If this node cannot read a unit's file, the unit might run on any machine. So a token with machine limits does not
 * cover the unit. The instance of a job belongs to no service, whatever its name is.
 */
function coversUnit(limits: TokenLimits, record: UnitRecord): boolean {
  if (!allowsUnit(limits, record.name)) return false
  if (limits.project !== undefined) return unitFileOf(record).job === undefined
  if (limits.machines === undefined) return true
  const { rules } = unitFileOf(record)
  return rules !== undefined && staysOnMachines(limits, rules)
}

/** Throws JGD_FORBIDDEN when the caller may not submit this unit file. `fileName` is used in messages. */
export function authorizeSubmit(
  permissions: Permissions,
  { spec, options }: { readonly spec: UnitSpec; readonly options: ParsedFile['options'] },
  fileName: string,
): void {
  // A unit without `@` would have the same short name as the proxy's service.
  const isReserved = isProxyUnit(spec.name) || spec.name === `${proxyPrefix}.service`
  if (isReserved && !permissions.mayDeployProxy) throw reservedNameError(spec.name)
  if (isLegoUnit(spec.name) || spec.name === `${legoJob}.service`) {
    throw forbiddenError({
      message: `the name ${legoJob} is reserved for the DNS challenge`,
      hint: 'choose another name',
    })
  }
  if (spec.runsAs === 'host') requireMaySubmitHostUnit(permissions, spec, fileName)
  else requireMaySubmitContainer(permissions, { spec, options }, fileName)
}

/**
 * Runs `authorizeSubmit` on a unit made from a stored file, using the permissions that the file's `submitter` had.
 * Expanding `%i` and variables can produce settings that were not visible when the stored file was checked.
 */
export function requireFileSubmitterMaySubmit(
  submitter: CallerPermissions | undefined,
  parsed: Parameters<typeof authorizeSubmit>[1],
  fileName: string,
): void {
  if (submitter === undefined) return
  try {
    authorizeSubmit(restorePermissions(submitter), parsed, fileName)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_FORBIDDEN')) throw error
    throw forbiddenError({
      message: `the submitter of ${fileName} would be refused ${parsed.spec.name}, with "${error.message}"`,
      hint: 'read the file. If you trust it, submit a changed copy yourself',
    })
  }
}

function requireMaySubmitHostUnit(
  permissions: Permissions,
  spec: HostUnitSpec,
  fileName: string,
): void {
  if (!permissions.mayUseHostUnits) {
    throw forbiddenError({
      message: `you may not submit host units, and ${describeHostUnit(spec, fileName)}`,
      hint: 'make the unit a container, or use a token that may: jangada token add --scope deploy --host-units',
    })
  }
  const problem = permissions.limits && findLimitProblem(permissions.limits, usesOfHostUnit(spec))
  if (problem !== undefined) throw forbiddenError(problem)
}

/** Says that the file is a host unit, and why. */
export const describeHostUnit = (
  { whyNotContainer: { line, reason } }: HostUnitSpec,
  fileName: string,
): string => `${fileName} is a host unit (${line === 0 ? '' : `line ${line}: `}${reason})`

const privilegedSettingsOf = onceForInstances(privilegedSettings)

function requireMaySubmitContainer(
  permissions: Permissions,
  parsed: ParsedFile,
  fileName: string,
): void {
  const [first, ...more] = permissions.isPrivileged ? [] : privilegedSettingsOf(parsed)
  if (first !== undefined) {
    const others = more.length === 0 ? '' : ` (and ${more.length} more)`
    const message = `${describeSetting(fileName, first)}${others}: you may not submit privileged units`
    const hint = `${first.instead}, or use a token that may: jangada token add --scope deploy --privileged`
    throw forbiddenError({ message, hint }, { settings: [first, ...more] })
  }
  if (permissions.limits === undefined) return
  const uses = usesOfContainer(parsed)
  if (uses === undefined) throw cannotCheckError(fileName)
  const problem = findLimitProblem(permissions.limits, uses)
  if (problem !== undefined) throw forbiddenError(problem)
}

/**
 * Throws JGD_FORBIDDEN when a command in the unit's container could do more than a unit that the caller may
 * submit. A command has the mounts, devices and namespaces of its container.
 */
export function requireMayExec(permissions: Permissions, { name, file }: UnitRecord): void {
  const parsed = parseContainerUnit(name, file)
  if (!parsed.ok && parseUnit(name, file).ok) {
    throw new JangadaError('JGD_CONFLICT', `${name} is a host unit, so it has no container`, {
      hint: `log in to its machine: jangada status ${name}`,
    })
  }
  if (permissions.limits !== undefined && parsed.ok && parsed.spec.clusterSocket !== undefined) {
    throw forbiddenError({
      message: `${name} can read the labels of other units through ClusterSocket=, but your permissions are limited`,
      hint: 'use a token without --units, --machines and --project',
    })
  }
  if (isProxyUnit(name) && (!permissions.isPrivileged || permissions.limits !== undefined)) {
    throw forbiddenError({
      message: `${name} can read the keys of all certificates`,
      hint: 'use a privileged token without --units, --machines and --project',
    })
  }
  if (isLegoUnit(name)) {
    throw forbiddenError({
      message: `${name} has the credentials of the DNS provider, so it runs no other command`,
      hint: `read its output: jangada logs ${name}`,
    })
  }
  if (permissions.isPrivileged) return
  const [first] = parsed.ok ? privilegedSettings(parsed) : []
  if (parsed.ok && first === undefined) return
  const why = first === undefined ? `this node cannot read ${name}` : describeSetting(name, first)
  throw forbiddenError({
    message: `${why}: you may not run commands in privileged units`,
    hint: 'use a token that may: jangada token add --scope deploy --privileged',
  })
}

const describeSetting = (fileName: string, { line, setting, effect }: PrivilegedSetting): string =>
  `${fileName}${line === 0 ? '' : `:${line}`}: ${setting} ${effect}`

interface EventText extends EventSubjects {
  readonly message: string
}

/** The records of the cluster as the caller of a request may see them. */
export interface VisibleRecords {
  /** Responses are built from these records. */
  readonly visible: ClusterRecords
  /** For the scheduler, whose decisions depend on all units. Pass the scheduler's messages through `redactOthers`. */
  readonly all: ClusterRecords
  readonly isVisible: (unit: string) => boolean
  /** Replaces the names of units that the caller may not see. */
  readonly redactOthers: (text: string) => string
  /** Returns the events that the caller may see. */
  readonly visibleEvents: <E extends EventText>(events: readonly E[]) => readonly E[]
}

type UnitVisibility = Pick<VisibleRecords, 'isVisible' | 'redactOthers' | 'visibleEvents'>

const fullVisibility: UnitVisibility = {
  isVisible: () => true,
  redactOthers: (text) => text,
  visibleEvents: (events) => events,
}

/** The units of `wanted` whose names the caller's limits allow. */
export function selectionFor({ limits }: Permissions, wanted: Selection = {}): Selection {
  if (limits?.units === undefined) return wanted
  const allowed = limits.units.map(prefixOfPattern)
  const { prefixes = [''], only = () => true } = wanted
  const within = (some: readonly string[], others: readonly string[]) =>
    some.filter((each) => others.some((other) => each.startsWith(other)))
  return {
    prefixes: [...within(prefixes, allowed), ...within(allowed, prefixes)],
    only: (unit) => only(unit) && allowsUnit(limits, unit),
  }
}

/** Works in time slices. Even `all` has only the units of `selection`, by default those that the caller's limits allow. */
export async function readVisibleRecords(
  context: Pick<StoreContext, 'store' | 'clock'>,
  permissions: Permissions,
  selection = selectionFor(permissions),
): Promise<VisibleRecords> {
  const records = await readClusterWithFiles(context, 'local', selection)
  return new TimeSlices(context.clock).runToEnd(visibleToYielding(permissions, records))
}

export const visibleTo = (permissions: Permissions, all: ClusterRecords): VisibleRecords =>
  runWithoutYielding(visibleToYielding(permissions, all))

export function* visibleToYielding(
  { limits }: Permissions,
  all: ClusterRecords,
): Generator<undefined, VisibleRecords> {
  if (limits === undefined) return { visible: all, all, ...fullVisibility }
  const units = yield* filterValuesYielding(all.units, (unit) => coversUnit(limits, unit))
  const { isVisible, redactOthers, visibleEvents } = visibilityOf(limits, all.units)
  const machines = new Map(
    [...all.machines].filter(([, { metadata }]) => coversMachine(limits, metadata)),
  )
  const hasVisibleUnit = ({ unit }: { readonly unit: string }): boolean => isVisible(unit)
  const visible: ClusterRecords = {
    ...all,
    units,
    machines,
    members: all.members.filter(({ machineId }) => machines.has(machineId)),
    placements: yield* filterYielding(all.placements, ({ value }) => hasVisibleUnit(value)),
    crashes: yield* filterValuesYielding(all.crashes, hasVisibleUnit),
    leaving: yield* filterYielding(all.leaving, hasVisibleUnit),
    states: yield* filterValuesYielding(all.states, hasVisibleUnit),
    volumes: yield* filterYielding(all.volumes, (volume) => coversVolume(limits, volume)),
  }
  return { visible, all, isVisible, redactOthers, visibleEvents }
}

const unitNamePattern = /[\w:.\\@-]+\.(?:service|timer|socket|path|mount|automount)\b/g

export const unitNamesIn = (text: string): readonly string[] => text.match(unitNamePattern) ?? []

/** A list of `all` would tell how many units the caller may not see. */
const withOwnList = (text: string, all: readonly string[], own: readonly string[]): string =>
  own.length === all.length ? text : text.replace(listNames(all), `${listNames(own)} and others`)

/** The returned functions look up unit names in `units`. If a named unit exists, `units` must have its record. */
function visibilityOf(limits: TokenLimits, units: ReadonlyMap<string, UnitRecord>): UnitVisibility {
  const isVisible = (name: string): boolean => {
    const record = units.get(name)
    if (record !== undefined) return coversUnit(limits, record)
    // Without a record, only the name can be checked against the limits.
    return limits.machines === undefined && allowsUnit(limits, name)
  }
  const redactOthers = (text: string): string =>
    text.replace(unitNamePattern, (name) => (isVisible(name) ? name : 'another unit'))
  const visibleEvents = <E extends EventText>(events: readonly E[]): readonly E[] =>
    events.flatMap((event) => {
      const all = [...new Set(unitsOfEvent(event))]
      const own = all.filter(isVisible)
      const [unit] = own
      if (unit === undefined) return []
      const message = redactOthers(withOwnList(event.message, all, own))
      return [{ ...event, unit, units: own, message }]
    })
  return { isVisible, redactOthers, visibleEvents }
}

/** Like `visibleTo`, but reads only the units in `names`. The result is valid only for these units. */
export async function readUnitVisibility(
  store: RecordReader,
  { limits }: Permissions,
  names: readonly string[],
): Promise<UnitVisibility> {
  if (limits === undefined) return fullVisibility
  const units = new Map<string, UnitRecord>()
  for (const name of new Set(names)) {
    if (!parseUnitName(name).ok || !allowsUnit(limits, name)) continue
    const found = await readUnit(store, name)
    if (found !== undefined) units.set(name, found.value)
  }
  return visibilityOf(limits, units)
}

/** The events that the caller may see, without the names of units that the caller may not see. */
export async function readVisibleEvents<E extends EventText>(
  store: RecordReader,
  permissions: Permissions,
  events: readonly E[],
): Promise<readonly E[]> {
  const { limits } = permissions
  if (limits === undefined) return events
  const names = events.flatMap((event) => {
    const allowed = unitsOfEvent(event).filter((name) => allowsUnit(limits, name))
    // Only a limit to machines can hide some of these units and not the others.
    return [...(limits.machines ? allowed : allowed.slice(0, 1)), ...unitNamesIn(event.message)]
  })
  return (await readUnitVisibility(store, permissions, names)).visibleEvents(events)
}
