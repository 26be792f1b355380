/** An active condition, and the thresholds at which a measured level activates a condition. */
import type { ConditionType } from '../records/schemas/machine.ts'

/** A condition that currently indicates a problem on a machine. */
export interface ActiveCondition {
  readonly type: ConditionType
  readonly reason: string
  /**
   * Describes the condition. While the condition lasts, the text changes only if the remedy
   * changes, so that a new measurement alone causes no write to the store.
   */
  readonly message: string
  readonly remedy?: string
  readonly clockAheadMs?: number
  readonly isAnswering?: true
}

/**
 * When a condition begins and ends. The two limits usually differ (hysteresis), and a new state must last for a while
 * before it takes effect, because each change moves units or alerts an operator.
 */
export interface Threshold {
  /** The condition begins at or above this level. */
  readonly beginsAt: number
  /** The condition ends below this level. Invariant: at most `beginsAt`. */
  readonly endsBelow: number
  readonly beginsAfterMs: number
  readonly endsAfterMs: number
}

export interface LevelState {
  readonly isHigh: boolean
  /**
   * The time at which the level crossed a limit. `isHigh` flips if the level stays beyond that limit for long enough.
   * Undefined while no change is pending.
   */
  readonly changingSinceMs: number | undefined
}

/** The level with which a node begins: high if the machine already has the condition. */
export const levelOf = (condition: ActiveCondition | undefined): LevelState => ({
  isHigh: condition !== undefined,
  changingSinceMs: undefined,
})

export const findCondition = (
  conditions: readonly ActiveCondition[],
  ...types: readonly ConditionType[]
): ActiveCondition | undefined => conditions.find(({ type }) => types.includes(type))

/** `nowMs` is monotonic. */
export function updateLevel(
  state: LevelState,
  level: number,
  threshold: Threshold,
  nowMs: number,
): LevelState {
  const { isHigh } = state
  const isChanging = isHigh ? level < threshold.endsBelow : level >= threshold.beginsAt
  if (!isChanging)
    return state.changingSinceMs === undefined ? state : { isHigh, changingSinceMs: undefined }
  const sinceMs = state.changingSinceMs ?? nowMs
  const neededMs = isHigh ? threshold.endsAfterMs : threshold.beginsAfterMs
  return nowMs - sinceMs >= neededMs
    ? { isHigh: !isHigh, changingSinceMs: undefined }
    : { isHigh, changingSinceMs: sinceMs }
}
