import t from 'tap'
import { type Index, type MemberId, memberId } from '../../../../src/base/ids.ts'
import { configOfVoters } from '../../../../src/core/raft/config.ts'
import type { ProgressStatus } from '../../../../src/core/raft/types.ts'
import {
  transferLeadership,
  transferMs,
  chooseSuccessor,
} from '../../../../src/node/replica/member/leadership-transfer.ts'
import type { Leadership } from '../../../../src/node/replica/member/options.ts'
import { SeededRandom } from '../../../support/random.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { logTo } from '../../../sim/ports/logs-and-metrics.ts'

const follower = (id: number, match: number, recentlyActive = true): ProgressStatus => ({
  id: memberId(id),
  state: 'replicate',
  match: match as Index,
  next: (match + 1) as Index,
  learner: false,
  paused: false,
  recentlyActive,
  pendingSnapshot: 0 as Index,
  inflightMessages: 0,
  inflightBytes: 0,
  inflightFull: false,
})

const status = (...progress: readonly ProgressStatus[]) => ({
  id: memberId(1),
  config: configOfVoters(memberId(1), memberId(2), memberId(3)),
  // The leader itself is in this list too.
  progress: [follower(1, 100), ...progress],
})

t.test('leadership goes to the most up-to-date voter that is responsive', (t) => {
  t.equal(chooseSuccessor(status(follower(2, 90), follower(3, 95))), memberId(3))
  t.equal(
    chooseSuccessor(status(follower(2, 95), follower(3, 95))),
    memberId(2),
    'with equal logs, the older voter is chosen',
  )
  t.equal(chooseSuccessor(status(follower(2, 90), follower(3, 100, false))), memberId(2))
  t.equal(
    chooseSuccessor(status(follower(2, 90), follower(4, 100))),
    memberId(2),
    'a learner is not chosen',
  )
  t.equal(chooseSuccessor(status()), undefined, 'there is no other voter')
  const alreadyTried: ReadonlySet<MemberId> = new Set([memberId(3)])
  t.equal(
    chooseSuccessor(status(follower(2, 90), follower(3, 95)), alreadyTried),
    memberId(2),
    'a voter that was already tried is skipped',
  )
  t.end()
})

/**
 * A fake leader. If `accepts` returns true for the voter that it asks, that voter becomes the leader 10 ms later.
 * `outgoing` returns the former voters while a membership change is in progress.
 */
function newLeader(
  progress: () => readonly ProgressStatus[],
  accepts: (id: MemberId) => boolean,
  outgoing: () => readonly MemberId[] = () => [],
) {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const clock = new SimulatedClock(time, random.fork())
  const transferTargets: MemberId[] = []
  let leadership = { role: 'leader', leader: memberId(1) } as Leadership
  const member = {
    id: memberId(1),
    get leadership(): Leadership {
      return leadership
    },
    status: () => {
      const shown = status(...progress())
      return { ...shown, config: { ...shown.config, outgoing: outgoing() } }
    },
    transferTo: (to: MemberId) => {
      transferTargets.push(to)
      if (!accepts(to)) return
      clock.after(10, () => {
        leadership = { ...leadership, role: 'follower', leader: to }
      })
    },
  }
  const transfer = (): Promise<MemberId | undefined> =>
    time.runUntilSettled(
      transferLeadership({ member, clock, log: logTo(() => undefined) }),
      2 * transferMs,
    )
  return { transfer, transferTargets, clock }
}

t.test('a voter that does not take over leadership is skipped', async (t) => {
  const both = [follower(2, 95), follower(3, 90)]
  const { transfer, transferTargets } = newLeader(
    () => both,
    (id) => id === 3,
  )
  t.equal(await transfer(), 3)
  t.same(transferTargets, [2, 3])
})

t.test('the leader waits briefly if no voter answers', async (t) => {
  const { transfer, clock } = newLeader(
    () => [follower(2, 95, clock.monotonicMs() > 40), follower(3, 90, false)],
    () => true,
  )
  t.equal(await transfer(), 2)
})

t.test('if no other voter answers, the leader stops without a successor', async (t) => {
  const { transfer, transferTargets, clock } = newLeader(
    () => [follower(2, 95, false), follower(3, 90, false)],
    () => true,
  )
  const fromMs = clock.monotonicMs()
  t.equal(await transfer(), undefined)
  t.same(transferTargets, [])
  t.ok(clock.monotonicMs() - fromMs < transferMs + 100)
})

t.test('the transfer waits for a membership change, but not forever', async (t) => {
  for (const [changesMs, atLeastMs, atMostMs] of [
    [0, 0, 20],
    [60, 60, 100],
    [60_000, 150, 250],
  ] as const) {
    const { transfer, clock } = newLeader(
      () => [follower(2, 95)],
      () => true,
      () => (clock.monotonicMs() - fromMs < changesMs ? [memberId(2)] : []),
    )
    const fromMs = clock.monotonicMs()
    t.equal(await transfer(), 2)
    const tookMs = clock.monotonicMs() - fromMs
    t.ok(tookMs >= atLeastMs && tookMs <= atMostMs, `${changesMs} ms change: took ${tookMs} ms`)
  }
})
