/**
 * Decides when a rule's alerts fire, and when they are resolved. Firing alerts are in the store. The timers are in the
 * leader's memory, and `timers.ts` passes them on to the next leader.
 *
 * A rule's alerts fire and resolve in groups, with one notification per group. The terminology comes from Prometheus
 * and Alertmanager.
 *
 * A silence changes only what is sent: an alert that fires during a silence is stored as unsent. If its problem outlasts
 * the silence, it fires a second time, now with a notification.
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
  /** The id of a silence that covers the problem. */
  readonly findSilence: (problem: Problem) => string | undefined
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

/** Invariant: no subject is in two of the lists. Notifications leave out the alerts with `isUnsent`. */
export interface Evaluation {
  readonly timers: RuleTimers
  readonly fired: readonly AlertRecord[]
  readonly resolved: readonly AlertRecord[]
  /** Alerts that keep firing, but whose text or silence has changed. They cause no notification. */
  readonly updated: readonly AlertRecord[]
  /**
   * The number of problems that the notification about `fired` stands for. It exceeds the number of alerts if some
   * problems are covered only by the overflow alert.
   */
  readonly firedProblems: number
}

type CheckedProblem = Problem & { readonly silencedBy: string | undefined }

/** Yields often, because a rule may have 50,000 problems. */
export function* evaluate(input: EvaluationInput): Generator<undefined, Evaluation> {
  const { rule, firing, timers, nowMs, wallMs } = input
  const { presentSinceMs, ongoing, due, longestDueMs, waitingSilence } = yield* sortProblems(input)
  const waiting = presentSinceMs.size - ongoing.size
  const { admitted, overflow: rest } = selectProblemsToAlert(input, due, waiting)
  // `due` begins with the problems that are not silenced.
  const unsilenced = due.findLastIndex(({ silencedBy }) => silencedBy === undefined) + 1
  const silencedBy = unsilenced > admitted.length ? undefined : waitingSilence
  const overflow = rest && { ...rest, silencedBy }
  const isOverflowing = firing.has(overflowSubject)
  if (isOverflowing && overflow !== undefined) ongoing.set(overflowSubject, overflow)
  const group = overflow === undefined || isOverflowing ? admitted : [...admitted, overflow]
  const mayNotify = nowMs - input.lastGroupMs.firing >= (rule.groupIntervalMs ?? groupIntervalMs)
  const begun = (mayNotify && longestDueMs >= groupWaitMs ? group : []).map((problem) => {
    const ageMs = nowMs - (presentSinceMs.get(problem.subject) ?? nowMs)
    const alert = alertOf(rule, problem, Math.max(0, Math.round(wallMs - ageMs)))
    const { silencedBy: id } = problem
    return id === undefined ? alert : { ...alert, silencedBy: id, isUnsent: true as const }
  })
  const updated = updatedAlerts(input, ongoing)
  const released = mayNotify ? releasedAlerts(input, ongoing) : []
  const absent = [...firing.keys()].filter((subject) => !ongoing.has(subject))
  const absentSinceMs = new Map(
    absent.map((each) => [each, timers.absentSinceMs.get(each) ?? nowMs]),
  )
  return {
    timers: { presentSinceMs, absentSinceMs },
    fired: [...begun, ...released],
    resolved: resolvedAlerts(input, absentSinceMs),
    updated: updated.filter(({ subject }) => released.every((each) => each.subject !== subject)),
    firedProblems: (begun.length === 0 ? 0 : unsilenced) + released.length,
  }
}

/** `ongoing` problems have an alert. `due` ones have none, but have lasted for `forMs`; the silenced ones come last. */
function* sortProblems({ rule, problems, findSilence, firing, timers, nowMs }: EvaluationInput) {
  const presentSinceMs = new Map<string, number>()
  const ongoing = new Map<string, CheckedProblem>()
  const due: CheckedProblem[] = []
  const silenced: CheckedProblem[] = []
  let longestDueMs = -Infinity
  /** A silence of some problem that has no alert. */
  let waitingSilence: string | undefined
  yield* forEachYielding(problems, (problem) => {
    if (problem === undefined || presentSinceMs.has(problem.subject)) return
    if (problem.isOutdated === true && !firing.has(problem.subject)) return
    const sinceMs = timers.presentSinceMs.get(problem.subject) ?? nowMs
    presentSinceMs.set(problem.subject, sinceMs)
    const checked = { ...problem, silencedBy: findSilence(problem) }
    if (firing.has(problem.subject)) {
      ongoing.set(problem.subject, checked)
      return
    }
    waitingSilence ??= checked.silencedBy
    const dueForMs = nowMs - sinceMs - rule.forMs
    if (dueForMs < 0) return
    const list = checked.silencedBy === undefined ? due : silenced
    list.push(checked)
    longestDueMs = Math.max(longestDueMs, dueForMs)
  })
  return { presentSinceMs, ongoing, due: due.concat(silenced), longestDueMs, waitingSilence }
}

/**
 * The unsent alerts whose problems have outlasted their silences. An earlier evaluation must have seen the silence end,
 * because the end of a drain ends both its silence and, a moment later, the problems of its units.
 */
const releasedAlerts = (
  { rule, firing }: EvaluationInput,
  ongoing: ReadonlyMap<string, CheckedProblem>,
): readonly AlertRecord[] =>
  [...firing.values()].flatMap(({ isUnsent, subject, silencedBy, sinceMs }) => {
    const problem = isUnsent && ongoing.get(subject)
    if (problem === undefined || problem.isOutdated === true) return []
    return (silencedBy ?? problem.silencedBy) === undefined ? [alertOf(rule, problem, sinceMs)] : []
  })

/**
 * Chooses the problems that get alerts of their own. While the overflow alert fires, no further problem gets its own
 * alert until all problems fit within `alertsMax`. Without this rule, 50,000 problems that end one by one would each
 * free a slot for the next problem, and cause a notification. `waiting` is the number of problems without an alert,
 * including those that have not yet lasted for `forMs`.
 */
function selectProblemsToAlert(
  { rule, firing, alertsMax }: EvaluationInput,
  due: readonly CheckedProblem[],
  waiting: number,
): { readonly admitted: readonly CheckedProblem[]; readonly overflow?: Problem } {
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
  ongoing: ReadonlyMap<string, CheckedProblem>,
): readonly AlertRecord[] =>
  [...firing.values()].flatMap(({ silencedBy: previousSilence, ...before }) => {
    const problem = ongoing.get(before.subject)
    if (problem === undefined) return []
    const { silencedBy } = problem
    const { summary, description } = alertOf(rule, problem, before.sinceMs)
    const isSame = summary === before.summary && description === before.description
    if (isSame && silencedBy === previousSilence) return []
    // The other fields must not change. They are labels, by which a receiver matches the resolution to the alert.
    return [{ ...before, summary, description, ...(silencedBy !== undefined && { silencedBy }) }]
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
