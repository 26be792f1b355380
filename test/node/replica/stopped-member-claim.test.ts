/**
 * The machine keeps reporting a stopped member whose log is intact, so that the leader does not create a new member
 * on that machine.
 */
import t from 'tap'
import { memberId, noMember } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../../src/base/random.ts'
import { StoppedMemberClaim, claimMs } from '../../../src/node/replica/stopped-member-claim.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'

t.test('a stopped member is reported for ten minutes, and no longer', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const claim = new StoppedMemberClaim(new SimulatedClock(time, random))
  // A machine reports a member by claiming its id.
  const [first, other] = [memberId(7), memberId(9)]
  claim.begin(first)
  await time.runFor(claimMs - 1000)
  claim.begin(first)
  t.equal(claim.member, first)
  await time.runFor(2000)
  t.equal(claim.member, noMember, 'further attempts to open its log do not extend the claim')
  claim.begin(first)
  t.equal(claim.member, noMember, 'nor do they start a new one')
  claim.begin(other)
  t.equal(claim.member, other)
  claim.end()
  t.equal(claim.member, noMember)
  claim.begin(first)
  await time.runFor(claimMs - 1000)
  t.equal(claim.member, first, 'a member that has run again gets a new ten minutes')
})
