import t from 'tap'
import { cycleAfterMs, cyclePausesMs, LostMachines } from '../../../src/core/power/lost-machines.ts'
import type { PowerFacts } from '../../../src/core/power/stays-on.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'

const minuteMs = 60_000
/** The first `lost` machines, `m0` and up, are lost. */
const cluster = (size: number, lost: number, statusSinceMs = 1) =>
  Array.from({ length: size }, (_, at) => ({
    id: `m${at}`,
    statusSinceMs,
    status: at < lost ? ('lost' as const) : ('ready' as const),
  }))

t.test(
  'a machine is cycled when it has been lost long enough, and then not for an hour',
  async (t) => {
    const lost = new LostMachines()
    lost.observe(cluster(10, 2), 0)
    t.notOk(lost.takeCycle('m0', minuteMs, minuteMs - 1))
    t.notOk(lost.takeCycle('m5', minuteMs, minuteMs), 'it is ready')
    t.notOk(lost.takeCycle('m0', Infinity, minuteMs))
    t.ok(lost.takeCycle('m0', minuteMs, minuteMs))
    const nextMs = minuteMs + cyclePausesMs.cluster
    t.notOk(lost.takeCycle('m1', minuteMs, nextMs - 1))
    t.ok(lost.takeCycle('m1', minuteMs, nextMs))
    t.notOk(lost.takeCycle('m0', minuteMs, cyclePausesMs.machine))
    t.ok(lost.takeCycle('m0', minuteMs, cyclePausesMs.machine + minuteMs))
  },
)

t.test('the time begins again after a return, and after many were lost', async (t) => {
  const lost = new LostMachines()
  lost.observe(cluster(10, 1), 0)
  lost.observe(cluster(10, 1, 2), minuteMs)
  t.notOk(lost.takeCycle('m0', minuteMs, minuteMs))
  lost.observe(cluster(10, 3, 2), 9 * minuteMs)
  t.notOk(lost.takeCycle('m0', minuteMs, 9 * minuteMs))
  lost.observe(cluster(10, 1, 2), 9 * minuteMs + 1)
  t.notOk(lost.takeCycle('m0', minuteMs, 9 * minuteMs + 1))
  t.ok(lost.takeCycle('m0', minuteMs, 10 * minuteMs))
})

t.test('machines that are off do not hide that many are lost', async (t) => {
  const power = { state: 'off', cause: 'idle', sinceMs: 1 } as const
  const off = cluster(30, 30).map((each) => ({ ...each, id: `off-${each.id}`, power }))
  const lost = new LostMachines()
  for (const nowMs of [0, minuteMs]) lost.observe([...cluster(5, 2), ...off], nowMs)
  t.notOk(lost.takeCycle('m0', minuteMs, minuteMs))
})

t.test('few BMCs are asked at a time, all in turn, and rarely after a failure', async (t) => {
  const lost = new LostMachines()
  const all = cluster(6, 6)
  t.same(lost.observe(all, 0), ['m0', 'm1', 'm2', 'm3'])
  t.same([lost.backOff('m0', 0), lost.backOff('m0', 0)], [true, false])
  t.same(lost.observe(all, 6000), ['m4', 'm5', 'm1', 'm2'])
  t.same(lost.observe([{ ...all[0]!, seenOff: true }], 2 * minuteMs), [])
})

t.test('some lost machines are never cycled', async (t) => {
  const machine = { id: 'a', metadata: {}, durable: true }
  const afterMs = (changes: Partial<MachineRecord>, facts = {}, stage?: 'drain' | 'reboot') =>
    cycleAfterMs(
      { machine: { ...machine, ...changes }, ...facts } as PowerFacts,
      stage === 'reboot' ? { machine: 'a', bootId: 'boot', isRunning: true } : undefined,
      { lostMs: 1, bootMs: 2 },
    )
  t.equal(afterMs({}), 1)
  t.equal(afterMs({ metadata: { 'power-off': 'never' } }), Infinity)
  t.equal(afterMs({ wakeFailed: true }), Infinity)
  t.equal(afterMs({ durable: false }, { volume: 'data' }), Infinity)
  t.equal(afterMs({}, { needsApproval: true }), Infinity)
  const drain = { sinceMs: 1, byUpgrade: true } as const
  t.equal(afterMs({ drain }, {}, 'drain'), Infinity)
  t.equal(afterMs({ drain }, {}, 'reboot'), 2)
})
