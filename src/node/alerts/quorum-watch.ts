/**
 * Sends an alert when the quorum is lost. The leader cannot do that, because there is no leader without a quorum. Each
 * voter watches its own contact with a quorum, and sends the notifications itself, to the receivers in its own copy of
 * the store. The store accepts no writes without a quorum. So every voter that survives sends its own alert, and keeps
 * the alert in its state directory.
 */
import { toHex } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { quorumLost, quorumLostOn } from '../../core/alerts/cluster-rules.ts'
import { alertOf, keepFiringMs } from '../../core/alerts/evaluate.ts'
import { retryPauseMs } from '../../core/alerts/retry.ts'
import type { NotificationRecord } from '../../core/records/schemas/alert.ts'
import { receivers } from '../../core/records/keyspace.ts'
import { sleep } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { SendResult } from '../../ports/network/notifier.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { type Incident, IncidentFile, type IncidentFileOptions } from './quorum-incident.ts'
import type { Send } from './send.ts'

const checkEveryMs = 5000

export interface QuorumWatchOptions extends IncidentFileOptions {
  /** The store of this machine's member; undefined while it has none. */
  readonly memberStore: () => Pick<StoreAccess, 'range' | 'view'> | undefined
  /** Access to the store. Unlike `memberStore`, it also works after this machine's member was removed. */
  readonly store: Pick<StoreAccess, 'range' | 'view' | 'transact'>
  readonly machine: () => { readonly id: string; readonly name: string }
  readonly send: Send
  readonly entropy: Entropy
  /** Resolves when this process first runs a member. Until then, it cannot lose the quorum. */
  readonly memberStarted: Promise<void>
  readonly signal: AbortSignal
}

interface Watch extends QuorumWatchOptions {
  readonly file: IncidentFile
}

/** Works until `signal` aborts. Never rejects. */
export async function watchQuorum(options: QuorumWatchOptions): Promise<void> {
  const { log, signal, memberStarted } = options
  const watch = { ...options, file: new IncidentFile(options) }
  let incident = await watch.file.read()
  while (!signal.aborted) {
    try {
      if (incident !== undefined && incident.resolvedMs === undefined)
        await fireUntilResolved(watch, incident)
      const nextLoss = memberStarted.then(() => waitUntil(watch, isCutOffVoter, quorumLost.forMs))
      // Stop retrying the resolution at the next quorum loss. The new alert has the same fingerprint, so a late
      // resolution would clear the new alert.
      if (incident !== undefined) await deliverUntil(watch, incident, 'resolved', nextLoss)
      await nextLoss
      if (!signal.aborted) incident = await beginIncident(watch)
    } catch (error) {
      log.warn('cannot watch the quorum', { cause: describeError(error) })
    }
  }
}

/**
 * Creates an incident and stores it. The resolution is queued for every receiver, even one that never acknowledges the
 * alert. That receiver may have got the alert without answering, or may be unreachable until the incident is over.
 */
async function beginIncident(watch: Watch): Promise<Incident> {
  const { store, clusterId, clock, entropy, log, file } = watch
  const names = (await listRecords(store, receivers, 'local')).map(({ value }) => value.name)
  const sinceMs = Math.max(0, clock.wallMs() - quorumLost.forMs)
  const alert = alertOf(quorumLost, quorumLostOn(watch.machine()), sinceMs)
  log.error(alert.description)
  const waiting = { firing: names, resolved: names }
  const id = toHex(entropy.bytes(16))
  const incident = { v: 1, clusterId, id, alert, cutOffMs: sinceMs, waiting } as const
  await file.write(incident)
  return incident
}

/** Sends the alert until the quorum is back, and then marks the incident as resolved. */
async function fireUntilResolved(watch: Watch, incident: Incident): Promise<void> {
  const steady = waitUntil(watch, () => followContact(watch, incident), keepFiringMs)
  await deliverUntil(watch, incident, 'firing', steady)
  if (watch.signal.aborted) return
  incident.resolvedMs = watch.clock.wallMs()
  await watch.file.write(incident)
}

/** Resolves when `isTrue` has returned true continuously for `forMs`, or when `signal` aborts. Never rejects. */
async function waitUntil(
  options: QuorumWatchOptions,
  isTrue: (options: QuorumWatchOptions) => Promise<boolean>,
  forMs: number,
): Promise<void> {
  const { clock, signal } = options
  // Count checks instead of elapsed time. Otherwise a pause of this process would count towards `forMs`.
  for (let checks = 0; checks * checkEveryMs <= forMs && !signal.aborted;) {
    await sleep(clock, checkEveryMs, signal)
    checks = (await isTrue(options)) ? checks + 1 : 0
  }
}

async function isCutOffVoter({ memberStore }: QuorumWatchOptions): Promise<boolean> {
  const view = await memberStore()
    ?.view()
    .catch(() => undefined)
  return view?.memberId !== undefined && view.voters.includes(view.memberId) && !view.hasQuorum
}

/** Resolves with whether this node has a quorum, and records each return at once. Never rejects. */
async function followContact(watch: Watch, incident: Incident): Promise<boolean> {
  const view = await watch.store.view().catch(() => undefined)
  if (view?.hasQuorum !== true) {
    if (await isCutOffVoter(watch)) incident.cutOffMs ??= watch.clock.wallMs()
    return false
  }
  if (incident.cutOffMs === undefined) return true
  try {
    await writeEvent(watch, incident, incident.cutOffMs)
    delete incident.cutOffMs
    await watch.file.write(incident)
  } catch (error) {
    watch.log.warn('cannot record the return of the quorum', { cause: describeError(error) })
  }
  return true
}

/** The event is the only record of the incident in the store, because no leader has seen the incident. */
async function writeEvent(watch: Watch, { alert }: Incident, cutOffMs: number): Promise<void> {
  const { machine, machineName } = alert
  const event = putEvent(watch, {
    kind: 'quorum.regained',
    severity: 'warning',
    message: `${machineName} has contact with a quorum again; it lost contact at ${new Date(cutOffMs).toISOString()}`,
    machine,
    author: { kind: 'node', name: machineName },
  })
  await watch.store.transact({ compare: [], then: [event], otherwise: [] })
}

/** Sends one notification to the receivers that still need it. Resolves once `end` and all attempts have finished. */
async function deliverUntil(
  watch: Watch,
  incident: Incident,
  status: NotificationRecord['status'],
  end: Promise<void>,
): Promise<void> {
  const { id, alert, resolvedMs: atMs = alert.sinceMs, waiting } = incident
  const content = { rule: alert.rule, status, title: alert.summary, alerts: [alert] }
  const notification = { v: 1, id: `${id}-${status}`, atMs, ...content } as const
  const ended = new AbortController()
  const signal = AbortSignal.any([ended.signal, watch.signal])
  const deliveries = waiting[status].map(async (name) => {
    if (!(await deliver(watch, name, notification, signal))) return
    waiting[status] = waiting[status].filter((each) => each !== name)
    await watch.file.write(incident)
  })
  await Promise.all([end.then(() => ended.abort()), ...deliveries])
}

/**
 * Sends the notification with retries. Resolves with true once the receiver accepts it or the retries run out, and with
 * false if `signal` aborts first.
 */
async function deliver(
  watch: Watch,
  name: string,
  notification: NotificationRecord,
  signal: AbortSignal,
): Promise<boolean> {
  const { clock, log } = watch
  for (let attempts = 1; !signal.aborted; attempts += 1) {
    const result = await attempt(watch, name, notification).catch((error: unknown): SendResult => ({
      kind: 'unavailable',
      reason: describeError(error),
    }))
    if (result?.kind === 'accepted') return true
    if (result)
      log.warn('cannot send a notification', { receiver: name, reason: result.reason, attempts })
    const pauseMs = retryPauseMs(attempts, result?.kind ?? 'unavailable')
    if (pauseMs === undefined) return true
    await sleep(clock, pauseMs, signal)
  }
  return false
}

/**
 * Sends the notification once. Sends nothing and resolves with undefined in two cases:
 * - The notification is `firing`, but the voter is not cut off from the quorum at the moment.
 * - The receiver is not in the voter's copy of the store. This can happen just after a restart.
 */
async function attempt(
  watch: Watch,
  name: string,
  notification: NotificationRecord,
): Promise<SendResult | undefined> {
  if (notification.status === 'firing' && !(await isCutOffVoter(watch))) return undefined
  const receiver = await readLocalRecord(watch.store, receivers, name)
  return receiver && watch.send(receiver.value, notification)
}
