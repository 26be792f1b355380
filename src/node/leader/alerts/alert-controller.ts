/**
 * The leader's alert controller. It evaluates the rules of `core/alerts` every few seconds. One transaction changes
 * a group of alerts and writes their notification and their event. So a new leader finds both the change and its
 * notification, or neither. `deliveries.ts` sends the notifications.
 */
import { describeError } from '../../../base/errors.ts'
import { evaluate, type RuleTimers, titleOf } from '../../../core/alerts/evaluate.ts'
import type { ClusterFacts, AlertRule } from '../../../core/alerts/rule.ts'
import { rules } from '../../../core/alerts/rules.ts'
import { countDown, type Countdown, silenceFinder } from '../../../core/alerts/silences.ts'
import { restoreTimers, saveTimers } from '../../../core/alerts/timers.ts'
import {
  type AlertRecord,
  alertsPerRuleMax,
  type NotificationRecord,
} from '../../../core/records/schemas/alert.ts'
import { alerts, alertTimers, notifications, silences } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'
import { type AlertSources, FactSource } from './facts.ts'
import { newNotification } from '../../alerts/send.ts'
import { shownText } from '../../../base/units/shown-names.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { projectOfCopy } from '../../../core/units/name-meanings.ts'

const evaluateEveryMs = 5000
/** A large drain has more silences than fit into one transaction. The others are written in later passes. */
const silenceWritesMax = 200

type Status = NotificationRecord['status']
/** The stored alerts of a rule, by subject. */
type StoredAlerts = ReadonlyMap<string, Stored<AlertRecord>>

interface RuleState {
  readonly rule: AlertRule
  /** Undefined before the first evaluation in this leader term. */
  timers: RuleTimers | undefined
  readonly lastGroupMs: Record<Status, number>
}

export class AlertController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #sources: AlertSources
  #facts: FactSource | undefined
  #silences: Pick<Countdown, 'endsMs' | 'active'> = { endsMs: new Map(), active: [] }
  readonly #states: readonly RuleState[] = rules.map((rule) => ({
    rule,
    timers: undefined,
    lastGroupMs: { firing: -Infinity, resolved: -Infinity },
  }))

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, sources: AlertSources) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#sources = sources
  }

  /** Waits first: reading the facts must not slow down a new leader's first plans. */
  start(): void {
    const options = { pass: () => this.#evaluateAll(), everyMs: evaluateEveryMs }
    new Runner(this.#context, this.#leaderTerm, options).wakeAfter(evaluateEveryMs)
    this.#leaderTerm.signal.addEventListener('abort', () => {
      for (const { name } of rules)
        this.#context.metrics.gauge('jangada_alerts_firing', 0, { rule: name })
    })
  }

  forecast = (withLosses: boolean) => this.#facts?.forecast(withLosses)

  async #evaluateAll(): Promise<void> {
    const { signal } = this.#leaderTerm
    if (this.#facts === undefined) {
      this.#facts = new FactSource(this.#context, this.#leaderTerm, this.#sources)
      this.#facts.start()
    }
    const facts = await this.#facts.read()
    if (facts === undefined) return
    // A write that fails must not hold up the others.
    const warn = (rule?: string) => (error: unknown) => {
      const fields = { rule, cause: describeError(error) }
      if (!signal.aborted) this.#context.log.warn('cannot update alerts', fields)
    }
    await this.#countDownSilences(facts).catch(warn())
    for (const state of this.#states)
      await this.#evaluate(state, facts).catch(warn(state.rule.name))
  }

  async #countDownSilences({ machines, wallMs }: ClusterFacts): Promise<void> {
    const { store, clock } = this.#context
    const stored = await listRecords(store, silences, 'local')
    const { writes, ...state } = countDown({
      stored: stored.map(({ value }) => value),
      machines,
      endsMs: this.#silences.endsMs,
      electedMs: this.#leaderTerm.electedMs,
      nowMs: clock.monotonicMs(),
      wallMs,
    })
    this.#silences = state
    if (writes.size === 0) return
    const byId = new Map(stored.map((each) => [each.value.id, each]))
    const batch = [...writes].slice(0, silenceWritesMax)
    await this.#transact(
      batch.map(([id]) => unchanged(silences.key(id), byId.get(id))),
      batch.map(([id, silence]) =>
        silence === undefined
          ? { kind: 'delete', key: silences.key(id) }
          : silences.put(silence, id),
      ),
    )
  }

  async #evaluate(state: RuleState, facts: ClusterFacts): Promise<void> {
    const { store, clock, metrics } = this.#context
    const { rule } = state
    const stored = await listRecords(store, alerts, 'local', { under: [rule.name] })
    if (this.#leaderTerm.signal.aborted) return
    metrics.gauge('jangada_alerts_firing', stored.length, { rule: rule.name })
    if (rule.hasFacts?.(facts) === false) return
    const firing = new Map(stored.map(({ value }) => [value.subject, value]))
    const saved = await readLocalRecord(store, alertTimers, rule.name)
    const nowMs = clock.monotonicMs()
    const { timers, fired, firedProblems, resolved, updated } = await new TimeSlices(
      clock,
      this.#leaderTerm.signal,
    ).runToEnd(
      evaluate({
        ...state,
        problems: rule.problems(facts),
        findSilence: silenceFinder(this.#silences.active, rule.name, facts.projectOf),
        firing,
        timers: state.timers ?? restoreTimers(saved?.value, nowMs),
        alertsMax: alertsPerRuleMax,
        nowMs,
        wallMs: facts.wallMs,
      }),
    )
    state.timers = timers
    const before = new Map(stored.map((each) => [each.value.subject, each]))
    await this.#commitGroup(state, facts, before, 'firing', fired, firedProblems)
    await this.#commitGroup(state, facts, before, 'resolved', resolved)
    if (updated.length > 0) await this.#commit(updated, before, updated.map(put))
    const running = saveTimers(timers, firing, alertsPerRuleMax, nowMs)
    if (running !== undefined) await this.#transact([], [alertTimers.put(running, rule.name)])
    else if (saved !== undefined) await this.#transact([], [{ kind: 'delete', key: saved.key }])
  }

  async #commitGroup(
    state: RuleState,
    facts: ClusterFacts,
    before: StoredAlerts,
    status: Status,
    group: readonly AlertRecord[],
    problems?: number,
  ): Promise<void> {
    if (group.length === 0) return
    const { rule } = state
    const then = group.map(status === 'firing' ? put : remove)
    const sent = group.filter(({ isUnsent }) => isUnsent === undefined)
    if (sent.length > 0) {
      const title = titleOf(rule, sent, problems ?? sent.length)
      const content = { rule: rule.name, status, title, alerts: sent }
      const notification = newNotification(this.#context, content)
      then.push(notifications.put(withShownNames(notification, facts), notification.id))
      then.push(putEvent(this.#context, eventOf(notification)))
    }
    const isCommitted = await this.#commit(group, before, then)
    if (isCommitted && sent.length > 0)
      state.lastGroupMs[status] = this.#context.clock.monotonicMs()
  }

  /**
   * Commits `then` if all alerts of `group` are still as they were `before`. This check fails if an earlier
   * transaction with an unknown outcome was in fact committed.
   */
  #commit(
    group: readonly AlertRecord[],
    before: StoredAlerts,
    then: readonly Operation[],
  ): Promise<boolean> {
    const compare = group.map((alert) => unchanged(keyOf(alert), before.get(alert.subject)))
    return this.#transact(compare, then)
  }

  async #transact(compare: readonly Compare[], then: readonly Operation[]): Promise<boolean> {
    const { term } = this.#leaderTerm
    return (await this.#context.store.transact({ compare, then, otherwise: [], term })).succeeded
  }
}

const keyOf = ({ rule, subject }: AlertRecord): string => alerts.key(rule, subject)
const put = (alert: AlertRecord): Operation => alerts.put(alert, alert.rule, alert.subject)
const remove = (alert: AlertRecord): Operation => ({ kind: 'delete', key: keyOf(alert) })

/** Only for receivers. Alerts and events keep the names of units, and so do the labels. */
function withShownNames(
  notification: NotificationRecord,
  { projectOf }: ClusterFacts,
): NotificationRecord {
  const isInProject = (unit: string): boolean =>
    (projectOf(serviceOf(unit)) ?? projectOfCopy(serviceOf(unit), projectOf)) !== undefined
  const shown = (text: string) => shownText(text, isInProject)
  return {
    ...notification,
    title: shown(notification.title),
    alerts: notification.alerts.map((alert) => ({
      ...alert,
      summary: shown(alert.summary),
      description: shown(alert.description),
    })),
  }
}

function eventOf({ rule, status, title, alerts: group }: NotificationRecord): NewEvent {
  const [first] = group
  const about =
    first !== undefined && group.length === 1 ? { machine: first.machine, unit: first.unit } : {}
  if (status === 'resolved') {
    const message = `the alert ${rule} is resolved; it was: ${title}`
    return { kind: 'alert.resolved', severity: 'info', message, ...about }
  }
  const severity = first?.severity === 'critical' ? 'alarm' : 'warning'
  return { kind: 'alert.firing', severity, message: `the alert ${rule} fires: ${title}`, ...about }
}
