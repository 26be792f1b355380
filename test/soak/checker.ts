/** Judges the history of a soak. Each assertion is a pure function that lists its violations. */
import {
  entriesOf,
  type Entry,
  type History,
  outagesOf,
  type Period,
  type Resource,
  writersOf,
} from './history.ts'

export interface Violation extends Period {
  readonly text: string
}

const violation = ({ sinceMs, atMs }: Period, text: string): Violation => ({ sinceMs, atMs, text })
const overlap = (a: Period, b: Period): boolean => a.sinceMs <= b.atMs && b.sinceMs <= a.atMs

// Rows

/** The writes that an event gives up: those that a failover names, or for a restore those since the last backup began. */
function announcedLoss(history: History, { name, text, atMs }: Entry<'event'>): Period[] {
  const [, time, seconds] = /the writes after (\S+): at most (\d+) s/.exec(text) ?? []
  if (name === 'volume.failed-over' && time !== undefined) {
    const sinceMs = Date.parse(time)
    return [{ sinceMs, atMs: sinceMs + Number(seconds) * 1000 }]
  }
  if (name !== 'volume.finished' || !text.startsWith('the import ')) return []
  const backup = entriesOf(history, 'command').findLast(
    (command) => command.name === 'backup' && command.code === 0 && command.atMs < atMs,
  )
  return backup === undefined ? [] : [{ sinceMs: backup.sinceMs, atMs }]
}

/** Only earlier events excuse a read, so that a later restore hides no loss. */
function* lostRows(history: History): Iterable<Violation> {
  const kept = new Set(entriesOf(history, 'write').filter(({ error }) => error === undefined))
  const losses: Period[] = []
  for (const entry of history) {
    if (entry.kind === 'event') losses.push(...announcedLoss(history, entry))
    if (entry.kind !== 'read') continue
    const missing = [...kept].filter(
      ({ row, atMs }) =>
        atMs < entry.sinceMs && !entry.ranges.some(([first, last]) => first <= row && row <= last),
    )
    for (const write of missing) kept.delete(write)
    const lost = missing.filter((write) => !losses.some((loss) => overlap(loss, write)))
    if (lost.length === 0) continue
    const text = `acknowledged rows are missing: ${lost.map(({ row }) => row).join(' ')}`
    yield { sinceMs: lost[0]!.sinceMs, atMs: entry.atMs, text }
  }
}

// Writers

function* secondWriters(history: History): Iterable<Violation> {
  const writers = writersOf(history)
  for (const [at, later] of writers.entries())
    for (const earlier of writers.slice(0, at).filter((each) => overlap(each, later))) {
      const text = `${earlier.server} and ${later.server} both committed`
      yield { sinceMs: later.sinceMs, atMs: Math.min(earlier.atMs, later.atMs), text }
    }
}

// Alerts

const outageMsMax = 60_000
/** The cluster may need this long to notice a problem, or to deliver its alert. */
const alertDelayMs = 30_000
export const blackout = 'power cut of all'

const siteRules = new Set(['JangadaHostDown', 'JangadaHostErrors', 'JangadaAddressUnassigned'])

/** What any fault may lead to. No fault of the soak fills a disk or changes a clock, for example. */
const consequences = new Set([
  'JangadaBackupFailed',
  'JangadaMaintenanceStopped',
  'JangadaOverlayFailing',
  'JangadaQuorumAtRisk',
  'JangadaQuorumLost',
  'JangadaUnitFailing',
  'JangadaUnitNotPlaced',
  'JangadaVolumeCopyStale',
  'JangadaVolumeFailoverRefused',
  'JangadaVolumeOperationFailing',
  'JangadaWouldNotSurvive',
])

/** The alerts that the webhook has got, each with the time of its resolution, or Infinity. */
export function alertsOf(history: History): (Entry<'alert'> & { resolvedMs: number })[] {
  const all = entriesOf(history, 'alert')
  return all.flatMap((alert, at) => {
    const resolution = all.slice(at).find(({ id, isFiring }) => id === alert.id && !isFiring)
    return alert.isFiring ? { ...alert, resolvedMs: resolution?.atMs ?? Infinity } : []
  })
}

function* silentOutages(history: History): Iterable<Violation> {
  const alerts = alertsOf(history).filter(({ isCritical }) => isCritical)
  const blackouts = entriesOf(history, 'fault').filter(({ name }) => name === blackout)
  for (const outage of outagesOf(history)) {
    // Machines without power send nothing.
    const sinceMs = blackouts.findLast((each) => overlap(each, outage))?.atMs ?? outage.sinceMs
    if (outage.atMs - sinceMs <= outageMsMax) continue
    const isReported = alerts.some(({ rule, atMs, resolvedMs }) => {
      if (resolvedMs < sinceMs + outageMsMax) return false
      // An earlier alert that still fires counts only if it says as much as a new one would.
      const isSevere = siteRules.has(rule) || rule === 'JangadaQuorumLost'
      return overlap(outage, { sinceMs: atMs - alertDelayMs, atMs: isSevere ? resolvedMs : atMs })
    })
    if (!isReported) yield violation(outage, 'the shop was down without a critical alert')
  }
}

const copyTimeIn = (text: string): string | undefined => /the writes after (\S+Z)/.exec(text)?.[1]

function possibleCauses(history: History, { rule, text, machine = '' }: Entry<'alert'>): Period[] {
  const faults = entriesOf(history, 'fault')
  if (siteRules.has(rule)) return outagesOf(history)
  if (rule === 'JangadaMachineLost' || rule === 'JangadaEngineFailing')
    return faults.filter(({ hosts }) => hosts.includes(machine))
  // Each election delays an alert, so this one is matched by the loss that it names.
  if (rule === 'JangadaVolumeFailedOver')
    return entriesOf(history, 'event')
      .filter(({ name }) => name === 'volume.failed-over')
      .filter((event) => copyTimeIn(event.text) === copyTimeIn(text))
      .map(({ atMs }) => ({ sinceMs: atMs, atMs: Infinity }))
  return consequences.has(rule) ? entriesOf(history, 'round') : []
}

function* falseAlerts(history: History): Iterable<Violation> {
  // The client has not seen the set-up, in which the shop is down.
  const startMs = entriesOf(history, 'round')[0]?.sinceMs ?? 0
  for (const alert of alertsOf(history).filter(({ sinceMs }) => sinceMs >= startMs)) {
    const period = { sinceMs: alert.sinceMs - alertDelayMs, atMs: alert.atMs }
    if (!possibleCauses(history, alert).some((cause) => overlap(cause, period)))
      yield violation(alert, `${alert.rule} had no cause: ${alert.text}`)
  }
}

// Recovery

const failedRecoveries = (history: History): Violation[] =>
  entriesOf(history, 'round')
    .filter(({ problems }) => problems.length > 0)
    .map((round) => violation(round, round.problems.join('; ')))

// Leftovers

/** How many more a machine may have than any machine had before the rounds. */
const allowances: Partial<Record<Resource, number>> = {
  // The rounds of copies go on, and their old snapshots are deleted together.
  snapshots: 4,
  // Connections come and go.
  'open files': 25,
}
const memoryGrowthMax = 2
/** A restart hides a leak of these, so they are also judged between the rounds. */
const alwaysJudged = new Set<Resource>(['open files', 'loop devices'])

export function* leftoversIn(history: History, inventory: Entry<'inventory'>): Iterable<Violation> {
  const before = entriesOf(history, 'inventory').filter(({ stage }) => stage === 'before')
  const { host, stage, atMs, memoryMiB } = inventory
  const period = { sinceMs: atMs, atMs }
  for (const [resource, items] of Object.entries(inventory.items) as [Resource, string[]][]) {
    if (stage === 'between' && !alwaysJudged.has(resource)) continue
    const earlier = before.map((each) => each.items[resource] ?? [])
    const limit = Math.max(...earlier.map(({ length }) => length)) + (allowances[resource] ?? 0)
    if (items.length <= limit) continue
    const added = items.filter((item) => !earlier.flat().includes(item)).join(', ')
    yield violation(period, `${host} has ${items.length} ${resource}, over ${limit}. New: ${added}`)
  }
  const limitMiB = memoryGrowthMax * Math.max(...before.map((each) => each.memoryMiB))
  if (memoryMiB > limitMiB)
    yield violation(period, `the node of ${host} uses ${memoryMiB} MiB, over ${limitMiB}`)
}

export const assertions = {
  rows: 'an acknowledged row is lost only as a failover has announced, or by a restore',
  writers: 'there are never two writers',
  alerts: 'every outage of over a minute had an alert, and every alert had a cause',
  recovery: 'after the faults, all gets ready by itself, or by a command that `status` names',
  leftovers: 'nothing is left',
}
export type Assertion = keyof typeof assertions

export const check = (history: History): Record<Assertion, Violation[]> => ({
  rows: [...lostRows(history)],
  writers: [...secondWriters(history)],
  alerts: [...silentOutages(history), ...falseAlerts(history)],
  recovery: failedRecoveries(history),
  leftovers: entriesOf(history, 'inventory').flatMap((each) => [...leftoversIn(history, each)]),
})
