/** If many machines were lost before an election, the new leader continues to rate-limit replacements. */
import t from 'tap'
import { term } from '../../../../src/base/ids.ts'
import { events } from '../../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../../src/core/records/schemas/machine.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import { ReplacementRateLimiter } from '../../../../src/node/leader/placement/replacement-rate-limiter.ts'
import { clock, makeNode, silentLog } from '../../api/fixture.ts'

const lostMachine = (agoMs: number): MachineRecord =>
  ({ status: 'lost', statusSinceMs: clock.wallMs() - agoMs }) as MachineRecord
const ready = { status: 'ready' } as MachineRecord

t.test('a new leader rate-limits replacements for machines lost before its election', async (t) => {
  const node = await makeNode()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const context = { ...node.context, log: silentLog } as unknown as ControllerContext
  const leaderTerm = { signal: stop.signal, term: term(1), electedMs: 0 }
  const eventCount = async (): Promise<number> =>
    (await node.store.range(events.range, 'local')).items.length
  const before = await eventCount()

  const limiter = new ReplacementRateLimiter(context, leaderTerm)
  limiter.start()
  const machines = [ready, ready, ...[120_000, 119_000, 118_000].map(lostMachine)]
  t.equal(limiter.allowance(machines), 25, 'the default rate: 25 units per second')
  limiter.afterPlan({ isLimiting: true })
  t.equal(limiter.allowance(machines), 25)
  limiter.afterPlan({ isLimiting: true })
  t.equal(await eventCount(), before + 1, 'the limit is reported once')
  limiter.afterPlan({ isLimiting: false })
  t.equal(limiter.allowance(machines), undefined, 'no unit of the lost machines waits any more')

  const other = new ReplacementRateLimiter(context, leaderTerm)
  other.start()
  const overDays = [ready, ready, ...[86_400_000, 43_200_000, 1000].map(lostMachine)]
  t.equal(other.allowance(overDays), undefined, 'no limit: the losses were hours apart')
  const unused = new ReplacementRateLimiter(context, leaderTerm)
  unused.start()
  unused.allowance(machines)
  unused.afterPlan({ isLimiting: false })
  t.equal(await eventCount(), before + 1, 'nothing is reported if no unit is waiting')
})
