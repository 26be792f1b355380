/** What an idle worker does. The loops of `daemon` and `platform` do not run in the simulation. */
import t from 'tap'
import { SimulatedCluster } from '../sim/cluster.ts'
import { clusterInvariants } from '../sim/invariants/all.ts'

const minuteMs = 60_000
const heartbeatsPerMinute = 240

t.test('the timers of an idle worker share the wake-ups of its heartbeats', async (t) => {
  const shape = { machines: 4, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  const { clock } = cluster.machines.at(-1)!.process!
  const after = clock.after.bind(clock)
  const firedMs: number[] = []
  clock.after = (delayMs, fire) =>
    after(delayMs, () => {
      firedMs.push(Math.round(clock.monotonicMs()))
      fire()
    })
  // Unused connections close within this time.
  await cluster.runFor(minuteMs)
  firedMs.length = 0
  await cluster.runFor(minuteMs)
  const wakeUps = new Set(firedMs).size
  // The machine's conditions keep their own pace.
  t.ok(
    wakeUps >= heartbeatsPerMinute * 0.99 && wakeUps <= heartbeatsPerMinute + 10,
    `${wakeUps} wake-ups`,
  )
  // One more loop with a period of 5 s exceeds this.
  t.ok(firedMs.length <= 1075, `${firedMs.length} timers`)
})
