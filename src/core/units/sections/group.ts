/** The keys of `[X-Fleet]` for units that run together: their group, and the order of starts and updates. */
import {
  defaultUpdateRule,
  type OrderScope,
  type StartCondition,
  startConditionKinds,
  type PlacementRules,
} from '../../../base/units/placement-rules.ts'
import type { Report } from '../syntax/diagnostics.ts'
import { parseUnitName } from '../names.ts'
import { type FleetRules, valuesOf } from './placement.ts'
import { valuesOfKey } from './service.ts'
import { parseTimeSpan } from '../syntax/time-span.ts'
import type { LocatedOption, ParsedUnitName, ContainerUnitSpec } from '../types.ts'
import { keyFault, valueFault } from '../syntax/faults.ts'

export const groupKeys: readonly string[] = [
  'Group',
  'DependsOn',
  'UpdateParallelism',
  'UpdateDelay',
  'UpdateMonitor',
  'UpdateOrder',
  'UpdateFailureAction',
  'UpdateCheckErrorRate',
  'OrderScope',
  'KeepAnonymousVolumes',
  'RestartUnhealthy',
  'WaitForAttach',
  'AutoRemove',
]

/**
 * The maximum number of `DependsOn=` conditions. The agent checks every condition at every reconciliation while the
 * unit waits.
 */
const conditionsMax = 256
const updateDelayMsMax = 3_600_000

export function readGroup(
  options: readonly LocatedOption[],
  name: ParsedUnitName,
  { global, machineOf, replaces }: FleetRules,
  report: Report,
): Pick<PlacementRules, 'group'> {
  const option = valuesOfKey(options, 'X-Fleet', 'Group').at(-1)
  const group = option && valuesOf(option, name, report)?.at(-1)
  if (option === undefined || group === undefined) return { group: undefined }
  const hasUnexpandedSpecifier = name.kind === 'template' && group.includes('%')
  if (!hasUnexpandedSpecifier && !/^[a-zA-Z0-9][\w.-]{0,127}$/.test(group)) {
    report(
      option.line,
      valueFault('Group', `${group}: use up to 128 letters, digits, "_", "." and "-"`),
    )
  }
  const others = { Global: global, MachineOf: machineOf.length > 0, Replaces: replaces.length > 0 }
  for (const [key, isUsed] of Object.entries(others)) {
    if (isUsed) report(option.line, `Group= cannot be used with ${key}=`)
  }
  return { group }
}

/**
 * Reads `DependsOn=UNIT[:started|healthy|completed]`. If `UNIT` is a template, the condition applies to its instances.
 */
export function readStartConditions(
  options: readonly LocatedOption[],
  name: ParsedUnitName,
  report: Report,
): readonly StartCondition[] {
  const given = valuesOfKey(options, 'X-Fleet', 'DependsOn')
  const conditions = given.flatMap((option) =>
    (valuesOf(option, name, report) ?? []).flatMap((value) => {
      // All instances have the same file, so the instance that the others wait for has this line too.
      if (name.kind === 'instance' && value.replace(/:\w+$/, '') === name.name) return []
      const condition = parseCondition(value, name)
      if (typeof condition !== 'string') return [condition]
      report(option.line, valueFault('DependsOn', `${value}: ${condition}`))
      return []
    }),
  )
  if (conditions.length > conditionsMax) {
    report(
      given[0]?.line ?? 0,
      keyFault('DependsOn', `a unit can have at most ${conditionsMax} values`),
    )
  }
  return conditions
}

export function readUpdateRule(
  options: readonly LocatedOption[],
  report: Report,
): ContainerUnitSpec['update'] {
  const [count, delay, monitor] = ['UpdateParallelism', 'UpdateDelay', 'UpdateMonitor'].map((key) =>
    valuesOfKey(options, 'X-Fleet', key).at(-1),
  )
  const order = readChoice(options, 'UpdateOrder', ['stop-first', 'start-first'], report)
  const action = readChoice(options, 'UpdateFailureAction', ['pause', 'rollback'], report)
  const check = readChoice(options, 'UpdateCheckErrorRate', ['true', 'false'], report)
  if ((count ?? delay ?? monitor ?? order ?? action ?? check) === undefined) return undefined
  if (count !== undefined && !/^[1-9]\d{0,5}$/.test(count.value)) {
    report(
      count.line,
      valueFault('UpdateParallelism', `${count.value}: expected a number of instances, at least 1`),
    )
  }
  const [givenDelayMs, givenMonitorMs] = [delay, monitor].map((option) => {
    if (option === undefined) return undefined
    const ms = parseTimeSpan(option.value) ?? Infinity
    if (ms > updateDelayMsMax)
      report(
        option.line,
        valueFault(option.name, `${option.value}: expected a time of at most 1 h`),
      )
    return ms
  })
  const monitorMs = givenMonitorMs ?? givenDelayMs ?? defaultUpdateRule.monitorMs
  const delayMs = Math.max(givenDelayMs ?? 0, monitorMs)
  const parallelism = Number(count?.value ?? defaultUpdateRule.parallelism)
  const startsFirst = order === 'start-first'
  const rollsBack = action === 'rollback' && ({ rollsBack: true } as const)
  const defaults = (delay ?? monitor) === undefined && ({ hasDefaultTimes: true } as const)
  const unchecked = check === 'false' && ({ ignoresErrorRate: true } as const)
  return { parallelism, delayMs, monitorMs, startsFirst, ...unchecked, ...rollsBack, ...defaults }
}

export const readOrderScope = (options: readonly LocatedOption[], report: Report): OrderScope =>
  readChoice(options, 'OrderScope', ['machine', 'cluster'], report) ?? 'machine'

/** Reads a boolean key that defaults to `false`. */
export const readSwitch = (
  options: readonly LocatedOption[],
  key: string,
  report: Report,
): boolean => readChoice(options, key, ['true', 'false'], report) === 'true'

export function readChoice<const T extends string>(
  options: readonly LocatedOption[],
  key: string,
  choices: readonly T[],
  report: Report,
): T | undefined {
  const option = valuesOfKey(options, 'X-Fleet', key).at(-1)
  const choice = choices.find((each) => each === option?.value)
  if (option !== undefined && choice === undefined)
    report(option.line, valueFault(key, `${option.value}: expected ${choices.join(' or ')}`))
  return choice
}

/**
 * Reports the settings that conflict with `UpdateOrder=start-first`. With that order, the unit's old and new containers
 * run on the same machine for a while.
 */
export function checkStartFirst(
  spec: Pick<ContainerUnitSpec, 'update' | 'placement' | 'needs' | 'keepsAnonymousVolumes'>,
  options: readonly LocatedOption[],
  report: Report,
): void {
  const { update, placement, needs, keepsAnonymousVolumes } = spec
  if (update?.startsFirst !== true) return
  const line = valuesOfKey(options, 'X-Fleet', 'UpdateOrder').at(-1)?.line ?? 0
  if (placement.fencing === 'stop')
    report(
      line,
      valueFault(
        'UpdateOrder',
        'start-first cannot be used with Fencing=stop, which never runs a unit twice',
      ),
    )
  if (keepsAnonymousVolumes)
    report(
      line,
      valueFault(
        'UpdateOrder',
        'start-first cannot be used with KeepAnonymousVolumes=true: two containers would write to the same volumes',
      ),
    )
  if (needs.ports.length > 0)
    report(
      line,
      valueFault(
        'UpdateOrder',
        'start-first: two containers cannot publish the same port. Use ServicePort=',
      ),
    )
}

function parseCondition(value: string, name: ParsedUnitName): StartCondition | string {
  const [, unit = value, written = 'started'] = /^(.*\.service):(.*)$/.exec(value) ?? []
  const kind = startConditionKinds.find((each) => each === written)
  if (kind === undefined) return `the conditions are ${startConditionKinds.join(', ')}`
  if (unit === name.name || unit === name.templateName) return 'this is the unit itself'
  const parsed = name.kind === 'template' && unit.includes('%') ? undefined : parseUnitName(unit)
  return parsed?.ok === false ? parsed.reason : { unit, kind }
}
