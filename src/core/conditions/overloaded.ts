/**
 * `Overloaded`: for minutes, the machine's processes have mostly waited for a processor, memory or the disk. The
 * condition only explains other symptoms. Nothing acts on it, because moving work would add to the load.
 *
 * The node's own delays would not show this: it runs at a higher priority than the engine and the containers.
 */
import type { HostPressure } from '../../base/machines/usage.ts'
import {
  type ActiveCondition,
  findCondition,
  levelOf,
  type LevelState,
  type Threshold,
  updateLevel,
} from './active-condition.ts'
import { stallThreshold } from './memory-pressure.ts'

/**
 * The load decides about processors, because their stall time is near 100 % on any machine that is well used. At this
 * load, a request that takes the engine a third of a second misses its time limit.
 */
const loadPerCpuMax = 16
const diskStalledPercentMax = 60
const namedUnitsMax = 3

/** For `overloadOf`. A deployment or a build may keep a machine busy for a minute. */
export const overloadThreshold: Threshold = {
  beginsAt: 1,
  endsBelow: 0.5,
  beginsAfterMs: 120_000,
  endsAfterMs: 60_000,
}

/** The highest of the three measurements, as a fraction of its limit. */
export const overloadOf = ({ load, cpus, stalledPercent }: HostPressure): number =>
  Math.max(
    load / cpus / loadPerCpuMax,
    (stalledPercent?.memory ?? 0) / stallThreshold.beginsAt,
    (stalledPercent?.disk ?? 0) / diskStalledPercentMax,
  )

export interface UnitLoad {
  readonly unit: string
  readonly cpus: number
  readonly memoryBytes: number
  readonly diskBytesPerSecond: number
}

export interface OverloadState {
  readonly level: LevelState
  readonly condition: ActiveCondition | undefined
}

export function initialOverloadState(known: readonly ActiveCondition[]): OverloadState {
  const condition = findCondition(known, 'Overloaded')
  return { level: levelOf(condition), condition }
}

/** `name`: the machine's name in the message. */
export function updateOverload(
  previous: OverloadState,
  { pressure, units }: { readonly pressure: HostPressure; readonly units: readonly UnitLoad[] },
  nowMs: number,
  name: string,
): OverloadState {
  const level = updateLevel(previous.level, overloadOf(pressure), overloadThreshold, nowMs)
  if (!level.isHigh) return { level, condition: undefined }
  return { level, condition: previous.condition ?? overloaded(pressure, units, name) }
}

const resources = {
  processor: {
    reason: 'WaitsForProcessor',
    text: 'a processor',
    amountOf: ({ cpus }: UnitLoad) => cpus,
    measure: 'cores',
  },
  memory: {
    reason: 'WaitsForMemory',
    text: 'memory',
    amountOf: ({ memoryBytes }: UnitLoad) => memoryBytes / 2 ** 20,
    measure: 'MiB',
  },
  disk: {
    reason: 'WaitsForDisk',
    text: 'the disk',
    amountOf: ({ diskBytesPerSecond }: UnitLoad) => diskBytesPerSecond / 2 ** 20,
    measure: 'MiB/s',
  },
}

/** A lack of memory also keeps the disk busy, and a slow disk also raises the load. */
function scarceResource({ stalledPercent: stalled }: HostPressure): keyof typeof resources {
  if (stalled === undefined) return 'processor'
  if (stalled.memory >= stallThreshold.beginsAt) return 'memory'
  return stalled.disk > stalled.processor ? 'disk' : 'processor'
}

function overloaded(
  pressure: HostPressure,
  units: readonly UnitLoad[],
  name: string,
): ActiveCondition {
  const { reason, text, amountOf, measure } = resources[scarceResource(pressure)]
  const largest = units
    .filter((each) => amountOf(each) >= 0.1)
    .toSorted((a, b) => amountOf(b) - amountOf(a))
    .slice(0, namedUnitsMax)
    .map((each) => `${each.unit} (${amountOf(each).toFixed(1)} ${measure})`)
  const users = largest.length === 0 ? '' : `. These units used the most: ${largest.join(', ')}`
  return {
    type: 'Overloaded',
    reason,
    message: `${name} is overloaded: its processes wait for ${text}, at a load of ${Math.round(pressure.load)}${users}`,
    remedy:
      'run "jangada machine top", and "top" on that machine for other programs; then limit or move the largest',
  }
}
