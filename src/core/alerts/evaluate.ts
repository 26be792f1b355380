/**
 * Decides when a rule's alerts fire, and when they are resolved. Firing alerts are in the store. The timers are in the
 * leader's memory, and `timers.ts` passes them on to the next leader.
 *
 * A rule's alerts fire and resolve in groups, with one notification per group. The terminology comes from Prometheus
 * and Alertmanager.
 */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { cutText } from '../../base/text/text.ts'
import type { AlertRecord } from '../records/schemas/alert.ts'
import type { Problem, AlertRule } from './rule.ts'

/** `keep_firing_for`: a problem must be gone for this long before its alert is resolved. */
export const keepFiringMs = 60_000
/** `group_wait`: the first alert that is ready to fire waits this long for others with the same cause. */
export const groupWaitMs = 10_000
/**
 * `group_interval`: the minimum time between two firing notifications of a rule, and likewise between two resolved
 * notifications.
 */
export const groupIntervalMs = 60_000
/**
 * The subject of the overflow alert: a single alert that covers all problems beyond `alertsMax`. No unit or machine has
 * this name.
 */
export const overflowSubject = '+more'
/**
 * Length limits in characters. Workers supply some of the texts, and one transaction must have space for two copies of
 * the largest group.
 */
const summaryMax = 320
const descriptionMax = 1024

/** All times are on the leader's monotonic clock. */
export interface RuleTimers {
  /** The time when each current problem began, by subject. */
  readonly presentSinceMs: ReadonlyMap<string, number>
  /** The time when the problem ended, by subject. Contains only alerts that still fire. */
  readonly absentSinceMs: ReadonlyMap<string, number>
}

export interface EvaluationInput {
  readonly rule: AlertRule
  readonly problems: Iterable<Problem | undefined>
  /** The rule's firing alerts, by subject. */
  readonly firing: ReadonlyMap<string, AlertRecord>
  readonly timers: RuleTimers
  /** When the last group of the rule fired, and when the last one was resolved; -Infinity if never. Monotonic. */
  readonly lastGroupMs: { readonly firing: number; readonly resolved: number }
  /** The maximum number of firing alerts, including the one with `overflowSubject`. At least 2. */
  readonly alertsMax: number
  readonly nowMs: number
  readonly wallMs: number
}

/** Invariant: no subject is in two of the lists. */
export interface Evaluation {
  readonly timers: RuleTimers
  readonly fired: readonly AlertRecord[]
  readonly resolved: readonly AlertRecord[]
  /** Alerts that keep firing, but whose text has changed. They cause no notification. */
  readonly updated: readonly AlertRecord[]
  /**
   * The number of problems that `fired` stands for. It exceeds the length of `fired` if some of them are covered only
   * by the overflow alert.
   */
  readonly firedProblems: number
}

/** Yields often, because a rule may have 50,000 problems. */
export function* evaluate(input: EvaluationInput): Generator<undefined, Evaluation> {
  const { rule, firing, timers, nowMs, wallMs } = input
  const presentSinceMs = new Map<string, number>()
  const ongoing = new Map<string, Problem>()
  const due: Problem[] = []
  let longestDueMs = -Infinity
  yield* forEachYielding(input.problems, (problem) => {
    if (problem === undefined || presentSinceMs.has(problem.subject)) return
    if (problem.isOutdated === true && !firing.has(problem.subject)) return
    const sinceMs = timers.presentSinceMs.get(problem.subject) ?? nowMs
    presentSinceMs.set(problem.subject, sinceMs)
    const dueForMs = nowMs - sinceMs - (problem.forMs ?? rule.forMs)
    if (firing.has(problem.subject)) ongoing.set(problem.subject, problem)
    else if (dueForMs >= 0) {
      due.push(problem)
      longestDueMs = Math.max(longestDueMs, dueForMs)
    }
  })
  const { admitted, overflow } = selectProblemsToAlert(
    input,
    due,
    presentSinceMs.size - ongoing.size,
  )
  const isOverflowing = firing.has(overflowSubject)
  if (isOverflowing && overflow !== undefined) ongoing.set(overflowSubject, overflow)
  const group = overflow === undefined || isOverflowing ? admitted : [...admitted, overflow]
  const mayFire = longestDueMs >= groupWaitMs && nowMs - input.lastGroupMs.firing >= groupIntervalMs
  const fired = (mayFire ? group : []).map((problem) => {
    const ageMs = nowMs - (presentSinceMs.get(problem.subject) ?? nowMs)
    return alertOf(rule, problem, Math.max(0, Math.round(wallMs - ageMs)))
  })
  const absent = [...firing.keys()].filter((subject) => !ongoing.has(subject))
  const absentSinceMs = new Map(
    absent.map((each) => [each, timers.absentSinceMs.get(each) ?? nowMs]),
  )
  return {
    timers: { presentSinceMs, absentSinceMs },
    fired,
    resolved: resolvedAlerts(input, absentSinceMs),
    updated: updatedAlerts(input, ongoing),
    firedProblems: fired.length === 0 ? 0 : due.length,
  }
}

/**
 * Chooses the problems that get alerts of their own. While the overflow alert fires, no further problem gets its own
 * alert until all problems fit within `alertsMax`. Without this rule, 50,000 problems that end one by one would each
 * free a slot for the next problem, and cause a notification. `waiting` is the number of problems without an alert,
 * including those that have not yet lasted for `forMs`.
 */
function selectProblemsToAlert(
  { rule, firing, alertsMax }: EvaluationInput,
  due: readonly Problem[],
  waiting: number,
): { readonly admitted: readonly Problem[]; readonly overflow?: Problem } {
  const isOverflowing = firing.has(overflowSubject)
  const free = alertsMax - 1 - (firing.size - (isOverflowing ? 1 : 0))
  // During an overflow, use all waiting problems: a leader change restarts their timers, so `due` can be empty although
  // there are still too many problems.
  const candidates = isOverflowing ? waiting : due.length
  if (candidates <= free) return { admitted: due }
  const admitted = isOverflowing ? [] : due.slice(0, free)
  const count = candidates - admitted.length
  const overflow = {
    subject: overflowSubject,
    // The resolved notification repeats this summary. "more than" avoids claiming that all problems are over.
    summary: `more than ${alertsMax - 1} ${rule.plural}`,
    description: `${count} more ${rule.plural}, too many for an alert each. Next: ${rule.command}`,
  }
  return { admitted, overflow }
}

function resolvedAlerts(
  { firing, lastGroupMs, nowMs }: EvaluationInput,
  absentSinceMs: RuleTimers['absentSinceMs'],
): readonly AlertRecord[] {
  const absentFor = (ms: number): AlertRecord[] =>
    [...firing.values()].filter(
      ({ subject }) => nowMs - (absentSinceMs.get(subject) ?? nowMs) >= ms,
    )
  const mayResolve =
    absentFor(keepFiringMs + groupWaitMs).length > 0 &&
    nowMs - lastGroupMs.resolved >= groupIntervalMs
  return mayResolve ? absentFor(keepFiringMs) : []
}

const updatedAlerts = (
  { rule, firing }: EvaluationInput,
  ongoing: ReadonlyMap<string, Problem>,
): readonly AlertRecord[] =>
  [...firing.values()].flatMap((before) => {
    const problem = ongoing.get(before.subject)
    if (problem === undefined) return []
    const { summary, description } = alertOf(rule, problem, before.sinceMs)
    const isSame = summary === before.summary && description === before.description
    // Only the texts may change. The other fields are labels, by which a receiver matches the resolution to the alert.
    return isSame ? [] : [{ ...before, summary, description }]
  })

export const alertOf = (
  { name, severity }: Pick<AlertRule, 'name' | 'severity'>,
  { subject, summary, description, machine, unit = '' }: Problem,
  sinceMs: number,
): AlertRecord => ({
  v: 1,
  rule: name,
  subject,
  severity,
  summary: cutText(summary, summaryMax),
  description: cutText(description, descriptionMax),
  machine: machine?.id ?? '',
  machineName: cutText(machine?.name ?? '', summaryMax),
  unit,
  sinceMs,
})

/** The title of a notification about these alerts. `problems`: the number of problems that they stand for. */
export function titleOf(rule: AlertRule, alerts: readonly AlertRecord[], problems: number): string {
  const [first] = alerts
  const overflow = alerts.find(({ subject }) => subject === overflowSubject)
  // For a resolved overflow alert, the number of problems is no longer known.
  if (overflow !== undefined && problems === alerts.length) return overflow.summary
  return first !== undefined && alerts.length === 1 ? first.summary : `${problems} ${rule.plural}`
}
