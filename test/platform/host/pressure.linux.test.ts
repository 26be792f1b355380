import t from 'tap'
import { readHostPressure } from '../../../src/platform/host/pressure.ts'

const proc = { loadavg: '50.20 9.18 3.12 51/800 11206\n', stat: 'cpu  2 0\ncpu0 1 0\ncpu1 1 0\n' }
const stalls = (some: number, full: number): string =>
  `some avg10=1.00 avg60=${some} avg300=1.00 total=1\nfull avg10=1.00 avg60=${full} avg300=1.00 total=1\n`

t.test('the load and the stalls of the last minute are read', async (t) => {
  const pressure = { cpu: stalls(99.5, 0), memory: stalls(4, 3), io: stalls(8, 7) }
  t.same(await readHostPressure(t.testdir({ proc: { ...proc, pressure } })), {
    load: 50.2,
    cpus: 2,
    stalledPercent: { processor: 99.5, memory: 3, disk: 7 },
  })
  t.ok(await readHostPressure('/'), 'also from this kernel')
})

t.test('a kernel without pressure stall information still has a load', async (t) => {
  t.strictSame(await readHostPressure(t.testdir({ proc })), {
    load: 50.2,
    cpus: 2,
    stalledPercent: undefined,
  })
})
