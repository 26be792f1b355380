import t from 'tap'
import { parseMac } from '../../../src/core/netboot/hardware.ts'
import { recordAndCount } from '../../../src/node/boot/boot-metrics.ts'
import { BootTimeline } from '../../../src/node/boot/boot-timeline.ts'
import { openMetrics } from '../../../src/platform/metrics.ts'

t.test('a boot is timed once, from its first packet, and its failures are counted', async (t) => {
  const { metrics, render, close } = await openMetrics()
  t.teardown(close)
  const record = recordAndCount(new BootTimeline(), metrics)
  const mac = parseMac('52:54:00:00:00:01')!
  record(mac, { kind: 'discover', client: 'pxe' }, 1000)
  record(mac, { kind: 'file-begin', file: 'vmlinuz' }, 2000)
  record(mac, { kind: 'file-end', file: 'vmlinuz', complete: false }, 3000)
  record(mac, { kind: 'file-end', file: 'vmlinuz', complete: true }, 4000)
  record(mac, { kind: 'report', word: 'system-starts' }, 26_000)
  record(mac, { kind: 'report', word: 'system-starts' }, 27_000)
  t.same((await render()).match(/^jangada_boot_\w+(_total|_sum|_count)\b.*/gm), [
    'jangada_boot_failures_total{reason="incomplete-file"} 1',
    'jangada_boot_duration_seconds_sum 25',
    'jangada_boot_duration_seconds_count 1',
  ])
})
