/**
 * Limits a token to some units and machines, as a namespace does in Kubernetes.
 *
 * A token with unit name patterns has access to units whose names match. A token with labels has access to machines
 * with these labels. It also has access to units whose files require the labels (`MachineMetadata=`), because those
 * units can run only on those machines. A token for a project has access to that project, and to the units of its
 * services.
 */
import { assertNever } from '../../base/assert.ts'
import { isLegoUnit } from '../../base/network/lego.ts'
import type { HostOwner } from '../../base/network/proxy.ts'
import { globMatcher } from '../../base/text/glob.ts'
import { defaultPlacementRules, type PlacementRules } from '../../base/units/placement-rules.ts'
import { rowsOf, type Restriction, type SettingRow, settingRows } from '../units/limits/settings.ts'
import type { UnitUses } from '../units/limits/uses.ts'
import type { TokenRecord } from '../records/schemas/trust.ts'
import { memoize } from '../../base/collections/memoize.ts'

export interface TokenLimits {
  readonly units?: readonly string[]
  readonly machines?: Readonly<Record<string, readonly string[]>>
  /**
   * `units` then has the project's services, which the API looks up for each request. No fixed pattern would do:
   * `shop-*` also matches the units of the project `shop-admin`.
   */
  readonly project?: string
}

/** Undefined if the token has access to all units and machines. */
export function limitsOf({ units, machines, project }: TokenLimits): TokenLimits | undefined {
  if (project !== undefined) return { project, units: units ?? [] }
  if (units === undefined && machines === undefined) return undefined
  return { ...(units && { units }), ...(machines && { machines }) }
}

/** The patterns that match the units of these services. */
export const patternsOfServices = (services: Iterable<string>): string[] =>
  [...services].map((service) => service.replace('@', '@*'))

/**
 * Returns the pattern in the form that token records store: `web` means `web.service`. Undefined when it is not
 * valid. `*` is the only wildcard, because `coversUnitPattern` relies on that.
 */
export function parseUnitPattern(text: string): string | undefined {
  if (!/^[A-Za-z0-9:_.@*-]{1,256}$/.test(text)) return undefined
  return /(?:\*|\.(?:service|timer|socket|path|mount|automount))$/.test(text)
    ? text
    : `${text}.service`
}

const matchersOf = memoize((patterns: readonly string[]) =>
  patterns.flatMap((pattern) => globMatcher(pattern) ?? []),
)

/** No pattern covers the job that has the credentials of the DNS provider. */
export const allowsUnit = ({ units }: TokenLimits, name: string): boolean =>
  !isLegoUnit(name) && (units === undefined || matchersOf(units).some((matches) => matches(name)))

export const coversMachine = (
  { machines = {} }: TokenLimits,
  labels: Readonly<Record<string, string>>,
): boolean =>
  Object.entries(machines).every(
    ([label, values]) => Object.hasOwn(labels, label) && values.includes(labels[label] ?? ''),
  )

/** Whether a unit with these rules can run only on machines that the token covers. */
export const staysOnMachines = (
  { machines = {} }: TokenLimits,
  { metadata }: Pick<PlacementRules, 'metadata'>,
): boolean =>
  Object.entries(machines).every(([label, values]) => {
    const required = Object.hasOwn(metadata, label) ? (metadata[label] ?? []) : []
    return required.length > 0 && required.every((value) => values.includes(value))
  })

/** Why a limited token is not allowed to submit a unit, and what to write instead. */
export interface LimitProblem {
  readonly message: string
  readonly hint: string
}

/** Applies the table in `core/units/limits/settings.ts`, except for what needs the cluster's records. */
export function findLimitProblem(limits: TokenLimits, unit: UnitUses): LimitProblem | undefined {
  const { name, rules } = unit
  if (!allowsUnit(limits, name)) return noAccessProblem(limits, name)
  if (!staysOnMachines(limits, rules)) {
    return {
      message: `${name} could run on machines that you have no access to`,
      hint: `add to [X-Fleet]: MachineMetadata=${requiredLabels(limits)}`,
    }
  }
  const problems = [
    ...unit.keys.map((key) => findSettingProblem(limits, keyText(key), rowsOf('keys').get(key))),
    ...unit.flags.map((flag) => findSettingProblem(limits, `--${flag}`, rowsOf('flags').get(flag))),
    ...settingRows.flatMap(({ only = [], why }) =>
      only.map((restriction) => findValueProblem(limits, unit, restriction, why)),
    ),
  ]
  const problem = problems.find((each) => each !== undefined)
  return problem && { ...problem, message: `${name}: ${problem.message}` }
}

/** `Priority=` for `X-Fleet.Priority`. */
const keyText = (key: string): string => `${key.slice(key.indexOf('.') + 1)}=`

function findSettingProblem(
  limits: TokenLimits,
  setting: string,
  row: SettingRow | undefined,
): LimitProblem | undefined {
  if (row === undefined || row.who === 'nobody') {
    return {
      message: `a limited token may not use ${setting}`,
      hint: 'remove it, or use a token without --units, --machines and --project',
    }
  }
  if (row.who !== 'project' || limits.project !== undefined) return undefined
  return {
    message: `${setting} is for projects, but your permissions are limited to ${limitsText(limits)}`,
    hint: 'remove it, use a token without --units and --machines, or deploy a project with a token that has --project',
  }
}

function findValueProblem(
  limits: TokenLimits,
  unit: UnitUses,
  restriction: Restriction,
  why: string,
): LimitProblem | undefined {
  switch (restriction.kind) {
    case 'unit':
    case 'volume':
    case 'network':
    case 'group':
    case 'project': {
      const { covers, describe } = ownership[restriction.kind]
      const other = restriction.namesIn(unit).find((each) => !covers(limits, each))
      if (other === undefined) return undefined
      return { message: describe(other, why), hint: ownNamesHint(limits) }
    }
    case 'read-only-blobs':
      return findBlobProblem(limits, unit)
    case 'default-priority': {
      const { priority } = defaultPlacementRules
      if (unit.rules.priority <= priority) return undefined
      return {
        message: `with Priority=${unit.rules.priority} it could displace other units`,
        hint: `write at most ${priority}, which is the default`,
      }
    }
    // The leader creates the instances of a job, and does not compare their ports with those of others.
    case 'no-ports-in-jobs':
      if (!unit.isJob || unit.hostPorts.length + unit.servicePorts.length === 0) return undefined
      return { message: 'a job of a limited token may publish no port', hint: 'remove the port' }
    case 'records':
      return undefined
    default:
      return assertNever(restriction)
  }
}

interface Ownership {
  readonly covers: (limits: TokenLimits, name: string) => boolean
  readonly describe: (name: string, why: string) => string
}

/** The patterns of unit names apply to groups and networks as they do to volumes. */
const ownership: Record<Extract<Restriction, { namesIn: unknown }>['kind'], Ownership> = {
  unit: {
    covers: (limits, name) => coversUnitPattern(limits, name),
    describe: (name, why) => `the setting that names ${name} affects other units: ${why}`,
  },
  volume: {
    covers: (limits, name) => coversResourceName(limits, name),
    describe: (name) => `the volume ${name} may hold the data of other units`,
  },
  network: {
    covers: (limits, name) => coversResourceName(limits, name),
    describe: (name) => `the network ${name} may be shared with other units`,
  },
  group: {
    covers: (limits, name) => coversGroup(limits, name),
    describe: (name) => `the group ${name} may be shared with other units`,
  },
  project: {
    covers: (limits, name) => name === limits.project,
    describe: (name) => `you have no access to the project ${name}`,
  },
}

/** The units of a machine share one copy of each blob. */
function findBlobProblem(limits: TokenLimits, { blobAccess }: UnitUses): LimitProblem | undefined {
  if (blobAccess !== 'none' && limits.project === undefined) {
    return {
      message: 'a blob may hold the files of other units',
      hint: 'use an image of a registry, and no mount of type blob',
    }
  }
  if (blobAccess !== 'write') return undefined
  return {
    message: 'other projects may use the same uploaded files, so you may only read them',
    hint: 'add ":ro" to the mount, or use a volume',
  }
}

/** The names and patterns of the other units that a unit affects. */
export const namedUnitsOf = (unit: UnitUses): readonly string[] =>
  settingRows
    .flatMap(({ only = [] }) => only)
    .flatMap((restriction) => (restriction.kind === 'unit' ? restriction.namesIn(unit) : []))

/** Compose names a group after the project, or after one of its services. */
const coversGroup = (limits: TokenLimits, group: string): boolean =>
  limits.project === undefined
    ? coversResourceName(limits, group)
    : `${group}-`.startsWith(`${limits.project}-`)

/** The problem to report when the token does not cover the requested unit's name. */
export const noAccessProblem = (limits: TokenLimits, name: string): LimitProblem => ({
  message: `you have no access to ${name}`,
  hint: `your access is limited to ${limitsText(limits)}`,
})

/**
 * Whether the token covers every unit name that `pattern` matches. The text of `pattern` is checked as if it
 * were a name: the token's `web-*` matches the text `web-?`, and so it also matches every name that `web-?`
 * matches. This check is correct because `*` is the only wildcard in the token's patterns, and a `pattern` with
 * brackets or backslashes is rejected.
 */
const coversUnitPattern = (limits: TokenLimits, pattern: string): boolean =>
  limits.units !== undefined && !/[[\]\\]/.test(pattern) && allowsUnit(limits, pattern)

/**
 * Whether the token covers every possible instance of a template such as `web@.service`. Always false for a token that
 * is limited to some machines, because an instance may have a file of its own and run anywhere.
 */
export const coversInstances = (limits: TokenLimits, template: string): boolean =>
  limits.machines === undefined && allowsUnit(limits, template.replace('@', '@*'))

/** Whether a caller may see all requests for the owner's host names. The services of a project share theirs. */
export function coversHostOwner(
  limits: TokenLimits | undefined,
  { project, service }: HostOwner,
): boolean {
  if (limits === undefined) return true
  return limits.project === project && (project !== undefined || coversInstances(limits, service))
}

/**
 * The patterns of unit names apply to volumes too: `web-*` covers the volume `web-data`, and `db.service`
 * covers the volume `db`. A token without such patterns covers no volume. The project `shop` covers `shop_data`.
 */
export const coversResourceName = (limits: TokenLimits, volume: string): boolean =>
  limits.project === undefined
    ? limits.units !== undefined &&
      (allowsUnit(limits, volume) || allowsUnit(limits, `${volume}.service`))
    : volume.startsWith(`${limits.project}_`)

/** The volumes of the project `shop_eu` also begin with `shop_`, but so do the units that have created them. */
export const coversVolume = (
  limits: TokenLimits,
  volume: { name: string; unit: string },
): boolean =>
  coversResourceName(limits, volume.name) &&
  !(limits.project !== undefined && volume.unit.startsWith(`${limits.project}_`))

const ownNamesHint = ({ units, project }: TokenLimits): string => {
  if (project !== undefined)
    return `use only what belongs to the project ${project}: remove "name" and "external"`
  if (units === undefined)
    return 'create a token that is also limited to unit names: jangada token add --scope deploy --units PATTERN'
  return `use only names that match ${units.join(' or ')}`
}

const requiredLabels = ({ machines = {} }: TokenLimits): string =>
  Object.entries(machines)
    .flatMap(([label, values]) => values.map((value) => `"${label}=${value}"`))
    .join(' ')

/** For example `units web-*, db.service and machines disk=ssd`. */
export function limitsText({ units, machines, project }: TokenLimits): string {
  if (project !== undefined) return `project ${project}`
  const labels = Object.entries(machines ?? {}).map(
    ([label, values]) => `${label}=${values.join('|')}`,
  )
  return [
    ...(units === undefined ? [] : [`units ${units.join(', ')}`]),
    ...(machines === undefined ? [] : [`machines ${labels.join(', ')}`]),
  ].join(' and ')
}

/** Describes a token's permissions other than its scope, for lists and events. */
export function permissionsText(
  token: TokenLimits & Pick<TokenRecord, 'privileged' | 'hostUnits'>,
): string {
  const limits = limitsText(token)
  return [
    ...(token.privileged ? ['privileged'] : []),
    ...(token.hostUnits ? ['host-units'] : []),
    ...(limits === '' ? [] : [limits]),
  ].join('; ')
}
