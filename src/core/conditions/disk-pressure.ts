/**
 * `DiskPressure` and `InodePressure`: the file system with the engine's images, or with the state directory, has almost
 * no free bytes, or almost no free inodes. The removal of unused images (`core/image-gc`) starts at a much lower level,
 * so these conditions mean that removing images did not free enough.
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
  // The agent checks the engine's disk only once a minute and after each pull, so one measurement is enough.
  beginsAfterMs: 0,
  endsAfterMs: 0,
}

/** The engine writes a few dozen small files for each container. */
const containerNeeds = { bytes: 2 ** 20, inodes: 64 }

/** The engine may use what is reserved for root. `totalInodes` is 0 on file systems that create inodes on demand. */
export const hasRoomForContainer = (
  disk: Readonly<Record<'freeBytes' | 'totalInodes' | 'freeInodes', number>> & {
    readonly reservedBytes?: number
  },
): boolean =>
  disk.freeBytes + (disk.reservedBytes ?? 0) >= containerNeeds.bytes &&
  (disk.totalInodes === 0 || disk.freeInodes >= containerNeeds.inodes)

export interface DiskUse {
  /** The path on the machine. */
  readonly path: string
  readonly bytesPercent: number
  /** 0 on file systems that create inodes on demand. */
  readonly inodesPercent: number
}

/** `engine` has the container engine's data. `state` has the state directory, with the files of units and the results of rows. */
export type DiskName = 'engine' | 'state'

export interface DiskState {
  readonly disk: DiskName
  readonly bytes: LevelState
  readonly inodes: LevelState
  readonly conditions: readonly ActiveCondition[]
}

/** A restarted node tells the disks apart by these. `kernel-resources.ts` has another reason for `DiskPressure`. */
const reasons = {
  engine: { bytes: 'DiskFull', inodes: 'InodesUsedUp' },
  state: { bytes: 'StateDiskFull', inodes: 'StateInodesUsedUp' },
} as const

export const isPressureOn = (disk: DiskName, { reason }: { readonly reason: string }): boolean =>
  reason === reasons[disk].bytes || reason === reasons[disk].inodes

export function initialDiskState(disk: DiskName, known: readonly ActiveCondition[]): DiskState {
  const conditions = known.filter((each) => isPressureOn(disk, each))
  return {
    disk,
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
  const { disk } = previous
  const bytes = updateLevel(previous.bytes, use.bytesPercent, diskThreshold, nowMs)
  const inodes = updateLevel(previous.inodes, use.inodesPercent, diskThreshold, nowMs)
  const previousCondition = (type: ActiveCondition['type']): ActiveCondition | undefined =>
    findCondition(previous.conditions, type)
  const conditions = [
    ...(bytes.isHigh ? [previousCondition('DiskPressure') ?? diskFull(disk, use, name)] : []),
    ...(inodes.isHigh ? [previousCondition('InodePressure') ?? inodesUsedUp(disk, use, name)] : []),
  ]
  return { disk, bytes, inodes, conditions }
}

function diskFull(disk: DiskName, { path, bytesPercent }: DiskUse, name: string): ActiveCondition {
  const engineCommand = disk === 'engine' ? '"docker system df" and ' : ''
  return {
    type: 'DiskPressure',
    reason: reasons[disk].bytes,
    message: `${Math.floor(bytesPercent)} % of the disk at ${path} on ${name} is in use${removalText(disk)}`,
    remedy: `run ${engineCommand}"du -xsh ${path}/*" on that machine to find what uses the space`,
  }
}

const inodesUsedUp = (
  disk: DiskName,
  { path, inodesPercent }: DiskUse,
  name: string,
): ActiveCondition => ({
  type: 'InodePressure',
  reason: reasons[disk].inodes,
  message:
    `${Math.floor(inodesPercent)} % of the inodes at ${path} on ${name} are in use${removalText(disk)}: ` +
    'new files cannot be created although there is free space',
  remedy: `run "du --inodes -xs ${path}/*" on that machine to find the files`,
})

const removalText = (disk: DiskName): string =>
  disk === 'engine' ? ', after images that no unit needs were removed' : ''
