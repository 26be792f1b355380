/** Turns two measurements of this machine and its containers into a report of rates. */
import { systemdWordsOf } from '../../base/units/run-text.ts'
import type { Runs } from '../../base/units/run.ts'
import { RowsBuilder } from '../../core/metrics/frame.ts'
import { countsSince, noRequests, rowNameOf } from '../../base/network/requests.ts'
import { type UsageSeries, usageSeries } from '../../core/metrics/series.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { MachineUsage, ResourceUsage } from '../../ports/usage.ts'
import type { MeasuredContainer } from '../agent/status/usage.ts'
import { type Report, reportSpanMsMax, type UnitCounts } from './messages.ts'
import { rowKeyOf } from './recorder.ts'
import type { CountedRequests } from './requests/counters.ts'

export interface Measurement {
  /** On the monotonic clock. */
  readonly atMs: number
  /** The same moment on the wall clock. */
  readonly wallMs: number
  readonly machine: MachineUsage | undefined
  readonly containers: readonly MeasuredContainer[]
  readonly unitCounts: UnitCounts
}

export function countUnits(states: readonly Runs[]): UnitCounts {
  const counts = { active: 0, activating: 0, deactivating: 0, inactive: 0, failed: 0, unknown: 0 }
  for (const state of states) counts[systemdWordsOf(state).active] += 1
  const { unknown: _unknown, ...known } = counts
  return known
}

/**
 * The counters of a container at its start. Network counters are omitted: they need not start at 0, because the
 * container may share its network with an older container.
 */
const usageAtStart: ResourceUsage = {
  cpuMs: 0,
  memoryBytes: 0,
  disk: { readBytes: 0, writtenBytes: 0 },
  network: undefined,
}

export function reportOf(before: Measurement, now: Measurement): Report {
  const seconds = Math.max(1, now.atMs - before.atMs) / 1000
  const earlier = new Map(before.containers.map(({ id, usage }) => [id, usage]))
  return {
    spanMs: Math.min(now.atMs - before.atMs, reportSpanMsMax),
    usage: now.machine === undefined ? [] : ratesOf(before.machine, now.machine, seconds),
    containers: now.containers.map(({ id, unit, startedAtMs = 0, usage }) => ({
      unit,
      usage: ratesOf(
        earlier.get(id) ?? (startedAtMs >= before.wallMs ? usageAtStart : undefined),
        usage,
        seconds,
      ),
    })),
    unitCounts: now.unitCounts,
  }
}

/** The rates of the host names and services that have had requests between two counts. */
export function* requestRatesOf(
  before: CountedRequests,
  { counters, atMs }: CountedRequests,
  newSha256: NewSha256,
): Generator<undefined, Uint8Array> {
  const seconds = Math.max(1, atMs - before.atMs) / 1000
  const rows = new RowsBuilder('requests', 'sum')
  for (const [key, { subject, revision, counts }] of counters) {
    const earlier = before.counters.get(key)?.counts ?? noRequests
    if (revision !== undefined || counts === earlier) continue
    const rates = countsSince(earlier, counts).map((count) => count / seconds)
    rows.add(rowKeyOf(rowNameOf(subject), newSha256), rates)
    yield undefined
  }
  return yield* rows.build()
}

/** Computes rates per second. A rate is null without an earlier counter, and after a counter reset. */
function ratesOf(
  before: ResourceUsage | undefined,
  now: ResourceUsage,
  seconds: number,
): (number | null)[] {
  const rate = (counterOf: (usage: ResourceUsage) => number | undefined): number | null => {
    const first = before && counterOf(before)
    const last = counterOf(now)
    if (first === undefined || last === undefined || last < first) return null
    return (last - first) / seconds
  }
  const values: Record<UsageSeries, number | null> = {
    cpuCores: rate(({ cpuMs }) => cpuMs / 1000),
    memoryBytes: now.memoryBytes,
    networkReceiveBytesPerSecond: rate(({ network }) => network?.receivedBytes),
    networkTransmitBytesPerSecond: rate(({ network }) => network?.transmittedBytes),
    diskReadBytesPerSecond: rate(({ disk }) => disk?.readBytes),
    diskWriteBytesPerSecond: rate(({ disk }) => disk?.writtenBytes),
  }
  return usageSeries.map((name) => values[name])
}
