/**
 * Decides which code sees the time that `SimulatedTime.skip` leaves out.
 *
 * No heartbeat is sent in skipped time. If the monotonic clock jumped, Raft, liveness and fencing would see hours of
 * silence. If it did not, nothing that is kept for an hour or a day would ever expire. So it jumps only for the modules below,
 * which measure ages: they are loaded with `uptimeMs` in place of `monotonicMs`.
 */
import { registerHooks } from 'node:module'

const modulesThatMeasureAges = [
  'agent/images/',
  'agent/overlay/local-networks.ts',
  'agent/overlay/unit-addresses.ts',
  'agent/status/report-loop.ts',
  'agent/status/unit-reporter.ts',
  'agent/volumes/',
  'api/dashboard/',
  'blobs/',
  'enrol/',
  'leader/alerts/alert-controller.ts',
  'leader/backups.ts',
  'leader/housekeeping.ts',
  'leader/jobs/',
  'leader/leases.ts',
  'leader/member-clocks.ts',
  'leader/volumes/standby-review.ts',
  'logs/',
  'metrics/',
].map((path) => new URL(`../../../src/node/${path}`, import.meta.url).href)

/** Call it before anything of `src/node` is imported. */
export function showSkippedTime(): void {
  registerHooks({
    load(url, context, next) {
      const loaded = next(url, context)
      if (!modulesThatMeasureAges.some((prefix) => url.startsWith(prefix))) return loaded
      const source = Buffer.from(loaded.source as string).toString()
      return { ...loaded, source: source.replaceAll('.monotonicMs()', '.uptimeMs()') }
    },
  })
}
