import t from 'tap'
import { countUnits, reportOf } from '../../../src/node/metrics/reports.ts'

/**
 * The usage in a container's first report, at wall time 60,000. The previous measurement, at 50,000, did not include
 * the container.
 */
function firstRates(startedAtMs: number) {
  const usage = {
    cpuMs: 5000,
    memoryBytes: 7,
    network: { receivedBytes: 900, transmittedBytes: 900 },
    disk: { readBytes: 100, writtenBytes: 200 },
  }
  const container = { id: 'a', unit: 'job.service', startedAtMs, memoryLimitBytes: 9, usage }
  const shared = { machine: undefined, unitCounts: countUnits([]) }
  const before = { ...shared, atMs: 0, wallMs: 50_000, containers: [] }
  const now = { ...shared, atMs: 10_000, wallMs: 60_000, containers: [container] }
  return reportOf(before, now).containers[0]?.usage
}

t.test('the first report of a new container covers all usage since it started', async (t) => {
  t.strictSame(firstRates(55_000), [0.5, 7, null, null, 10, 20])
})

t.test('the past usage of an older container does not count as recent', async (t) => {
  t.strictSame(firstRates(1000), [null, 7, null, null, null, null])
})
