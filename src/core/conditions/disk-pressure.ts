/**
 * `DiskPressure` and `InodePressure`: the file system with the engine's images has almost no free bytes, or
 * almost no free inodes. The removal of unused images (`core/image-gc`) starts at a much lower level, so these
 * conditions mean that removing images did not free enough.
 */
import {
  type ActiveCondition,
  updateLevel,
  type LevelState,
  findCondition,
  levelOf,
  type Threshold,
} from './active-condition.ts'

/** In percent, for bytes and for inodes. Above this level, image pulls and writes by containers begin to fail. */
export const diskThreshold: Threshold = {
  beginsAt: 95,
  endsBelow: 90,
  // The agent checks the disk only once a minute and after each pull, so one measurement is enough.
  beginsAfterMs: 0,
  endsAfterMs: 0,
}

export interface DiskUse {
  /** The path on the machine. */
  readonly path: string
  readonly bytesPercent: number
  /** 0 on file systems that create inodes on demand. */
  readonly inodesPercent: number
}

export interface DiskState {
  readonly bytes: LevelState
  readonly inodes: LevelState
  readonly conditions: readonly ActiveCondition[]
}

export function initialDiskState(known: readonly ActiveCondition[]): DiskState {
  // `kernel-resources.ts` has another reason for `DiskPressure`.
  const conditions = known.filter(
    ({ reason }) => reason === 'DiskFull' || reason === 'InodesUsedUp',
  )
  return {
    bytes: levelOf(findCondition(conditions, 'DiskPressure')),
    inodes: levelOf(findCondition(conditions, 'InodePressure')),
    conditions,
  }
}

/** `name`: the machine's name in the message. */
export function updateDiskPressure(
  previous: DiskState,
  use: DiskUse,
  nowMs: number,
  name: string,
): DiskState {
  const bytes = updateLevel(previous.bytes, use.bytesPercent, diskThreshold, nowMs)
  const inodes = updateLevel(previous.inodes, use.inodesPercent, diskThreshold, nowMs)
  const previousCondition = (type: ActiveCondition['type']): ActiveCondition | undefined =>
    findCondition(previous.conditions, type)
  const conditions = [
    ...(bytes.isHigh ? [previousCondition('DiskPressure') ?? diskFull(use, name)] : []),
    ...(inodes.isHigh ? [previousCondition('InodePressure') ?? inodesUsedUp(use, name)] : []),
  ]
  return { bytes, inodes, conditions }
}

const diskFull = ({ path, bytesPercent }: DiskUse, name: string): ActiveCondition => ({
  type: 'DiskPressure',
  reason: 'DiskFull',
  message: `${Math.floor(bytesPercent)} % of the disk at ${path} on ${name} is in use, after images that no unit needs were removed`,
  remedy: `run "docker system df" and "du -xsh ${path}/*" on that machine to find what uses the space`,
})

const inodesUsedUp = ({ path, inodesPercent }: DiskUse, name: string): ActiveCondition => ({
  type: 'InodePressure',
  reason: 'InodesUsedUp',
  message:
    `${Math.floor(inodesPercent)} % of the inodes at ${path} on ${name} are in use, after images that no unit needs ` +
    'were removed: new files cannot be created although there is free space',
  remedy: `run "du --inodes -xs ${path}/*" on that machine to find the files`,
})
