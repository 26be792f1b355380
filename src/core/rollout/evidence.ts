/** What speaks for or against a replica's new version, besides the state of its own container. */
import type { Turn } from '../records/schemas/unit.ts'
import type { DependencyWaitOf } from './dependencies.ts'
import { compareErrorRates, hasOldRequests, intervalsMin } from './error-rates.ts'
import { isLaunched, type Replica } from './replicas.ts'
import type { Stopwatch } from './stopwatch.ts'
import type { ServiceSituation } from './types.ts'

/** How often the responses of a replica in its turn are judged. */
export const intervalMs = 1000
/** A turn waits this long at most for the requests that would settle a suspicion. */
export const doubtMsMax = 60_000

/** What one replica is judged from. It has nothing about the service's other replicas. */
export interface JudgeInput {
  readonly service: ServiceSituation
  readonly dependencyWaitOf: DependencyWaitOf
  /** The stopwatch of the replica's unit. */
  readonly watch: Stopwatch
}

export interface Evidence {
  /** The turn must not end yet, whatever the container does. */
  readonly isInDoubt: boolean
  /** What the turn must record, because a later step or leader could not find it out again. */
  readonly findings: Pick<Turn, 'failure' | 'hasOtherCause'>
}

export function evidenceOf(replica: Replica, input: JudgeInput): Evidence {
  // While a dependency is down, responses say nothing about the version.
  if (watchesDependencies(replica) && input.dependencyWaitOf(replica.rules, 'serve') !== undefined)
    return { isInDoubt: false, findings: { hasOtherCause: true } }
  if (!isCompared(replica, input)) return { isInDoubt: false, findings: {} }
  const { service, watch } = input
  const { pointer, turn, rules, machine = '' } = replica
  const { intervals, areErrorsConfirmed } = service.responsesOf(pointer.hash, pointer.revision)
  const comparison = compareErrorRates(intervals, pointer.revision)
  if (comparison.kind === 'worse' && areErrorsConfirmed)
    return { isInDoubt: true, findings: { failure: comparison.reason } }
  watch.wakeAfter(intervalMs)
  // The turn neither fails nor passes until the engines answer. Its time under traffic then begins again.
  if (comparison.kind === 'worse') return { isInDoubt: true, findings: {} }
  // A new leader has no responses yet.
  const isUnmeasured = intervals.length < intervalsMin && (turn?.delayMs ?? 0) > 0
  const hasServedFor = (ms: number): boolean =>
    watch.hasLasted(`compared ${pointer.hash} ${machine}`, ms)
  // With start-first, a container gets its first request only after the delay. So its time under traffic begins now.
  const needsTime =
    rules.update?.startsFirst === true &&
    turn?.skipsDelay !== true &&
    hasOldRequests(intervals, pointer.revision)
  const isTooEarly = needsTime && !hasServedFor(turn?.monitorMs ?? 0)
  const isUnsettled = !hasServedFor(doubtMsMax) && (isUnmeasured || comparison.kind === 'suspect')
  return { isInDoubt: isTooEarly || isUnsettled, findings: {} }
}

/** The replica replaces a container that served, so its dependencies were met when its turn began. */
export const watchesDependencies = ({ turn, change }: Replica): boolean =>
  turn?.mustRun === true && turn.failure === undefined && change === undefined

/** The replica serves a new revision in its turn. The way back to the last one that worked is not compared. */
function isCompared(replica: Replica, { service }: JudgeInput): boolean {
  const { turn, change, rules, pointer, condition } = replica
  if (rules.comparesErrorRates !== true || change !== undefined) return false
  if (turn?.from === undefined || turn.from === pointer.revision) return false
  if (pointer.revision === service.status?.stable) return false
  return condition.kind === 'ready' && isLaunched(replica)
}
