import t from 'tap'
import { MemberClocks } from '../../../src/node/leader/member-clocks.ts'
import type { RelayedHeartbeat } from '../../../src/node/replica/heartbeat-messages.ts'

t.test('a new leader waits until most members agree on the time, but not forever', async (t) => {
  let nowMs = 0
  const clock = { monotonicMs: () => nowMs, wallMs: () => 900_000 + nowMs }
  const clocks = new MemberClocks(
    { clock, machineId: 'a', memberMachines: () => ['a', 'b', 'c'] },
    0,
  )
  const receiveHeartbeat = (machine: string): void =>
    clocks.receive({
      machine,
      ageMs: 0,
      heartbeat: { wallMs: 100_000 + nowMs },
    } as RelayedHeartbeat)
  t.equal(clocks.wallMs(), undefined)
  for (const machine of ['b', 'worker-1', 'worker-2']) receiveHeartbeat(machine)
  t.equal(clocks.wallMs(), undefined, 'the clocks of workers are ignored')
  nowMs = 5000
  t.equal(clocks.wallMs(), 905_000, 'without a majority, the leader uses its own clock')
  receiveHeartbeat('c')
  t.equal(clocks.wallMs(), 105_000)
})
