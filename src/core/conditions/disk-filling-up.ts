/**
 * `DiskFillingUp`: the file system of the engine or of the state directory will soon be full. It is an early warning,
 * and has no effect on placement. If the disk fills up further, `DiskPressure` or `InodePressure` becomes active.
 */
import type { DiskUse } from './disk-pressure.ts'
import {
  type ActiveCondition,
  findCondition,
  levelOf,
  type LevelState,
  type Threshold,
  updateLevel,
} from './active-condition.ts'

/** In percent of bytes or inodes. By default, the agent starts to remove unused images at a lower level. */
export const fillingThreshold: Threshold = {
  beginsAt: 90,
  endsBelow: 87,
  beginsAfterMs: 0,
  endsAfterMs: 0,
}

export interface FillingState {
  readonly level: LevelState
  readonly condition: ActiveCondition | undefined
}

/** A disk under pressure is filling up too, but its machine does not report that. */
export const initialFillingState = (known: readonly ActiveCondition[]): FillingState => ({
  level: levelOf(findCondition(known, 'DiskFillingUp', 'DiskPressure', 'InodePressure')),
  condition: findCondition(known, 'DiskFillingUp'),
})

/** `name`: the machine's name in the message. */
export function updateDiskFilling(
  previous: FillingState,
  { path, bytesPercent, inodesPercent }: DiskUse,
  nowMs: number,
  name: string,
): FillingState {
  const percent = Math.max(bytesPercent, inodesPercent)
  const level = updateLevel(previous.level, percent, fillingThreshold, nowMs)
  if (!level.isHigh) return { level, condition: undefined }
  const [resource, options] =
    inodesPercent > bytesPercent ? ['inodes', '--inodes -xs'] : ['space', '-xsh']
  const message = `${Math.floor(percent)} % of the ${resource} of the file system with ${path} on ${name} is in use`
  const remedy = `run "df ${path}" and "du ${options} ${path}/*" on that machine, and delete files or enlarge the disk`
  return {
    level,
    condition: previous.condition ?? {
      type: 'DiskFillingUp',
      reason: 'LittleSpaceLeft',
      message,
      remedy,
    },
  }
}
