import t from 'tap'
import { memberId } from '../../../src/base/ids.ts'
import { decideVoters } from '../../../src/core/voters/decide.ts'
import {
  learnerReplaceAfterMs,
  voterReplaceAfterMs,
  type VotersStep,
} from '../../../src/core/voters/view.ts'
import { ids, machine, member, settle, viewOf } from './fixture.ts'

const three = viewOf(
  [1, 2, 3],
  [1, 2, 3].map((n) => machine(n)),
)
const kindOf = ({ kind }: VotersStep): string => kind
const addLearner = (n: number) => ({ kind: 'addLearner', machine: machine(n).id })
const change = (add: readonly number[], remove: readonly number[]) => ({
  kind: 'change',
  add: ids(...add),
  demote: [],
  remove: ids(...remove),
})

t.test('the number of eligible machines decides how many voters and standbys exist', (t) => {
  const table = [
    { machines: 1, target: 3, voters: 1, standbys: 0 },
    { machines: 2, target: 3, voters: 1, standbys: 1 },
    { machines: 3, target: 3, voters: 3, standbys: 0 },
    { machines: 4, target: 3, voters: 3, standbys: 1 },
    { machines: 5, target: 3, voters: 3, standbys: 2 },
    { machines: 7, target: 3, voters: 3, standbys: 2 },
    { machines: 3, target: 1, voters: 1, standbys: 2 },
    { machines: 4, target: 5, voters: 3, standbys: 1 },
    { machines: 5, target: 5, voters: 5, standbys: 0 },
    { machines: 6, target: 5, voters: 5, standbys: 1 },
    { machines: 7, target: 5, voters: 5, standbys: 2 },
    { machines: 6, target: 7, voters: 5, standbys: 1 },
    { machines: 7, target: 7, voters: 7, standbys: 0 },
    { machines: 9, target: 7, voters: 7, standbys: 2 },
  ]
  for (const row of table) {
    const machines = Array.from({ length: row.machines }, (_, at) => machine(at + 1))
    const settled = settle(viewOf([1], machines, { desiredVoterCount: row.target }))
    const counts = { voters: settled.voters.length, standbys: settled.learners.length }
    t.same(counts, { voters: row.voters, standbys: row.standbys }, JSON.stringify(row))
  }
  t.end()
})

t.test('from one voter to three: two learners are added, then one change promotes both', (t) => {
  const machines = [machine(1), machine(2), machine(3)]
  t.match(decideVoters(viewOf([1], machines)), addLearner(2))
  const members = [member(1, 1), member(5, 2)]
  const second = viewOf([1], machines, { learners: ids(5), members })
  t.match(decideVoters(second), addLearner(3))
  const newMember = member(9, 3, { caughtUp: false })
  const whileCatchingUp = { ...second, learners: ids(5, 9), members: [...members, newMember] }
  t.match(decideVoters(whileCatchingUp), { kind: 'none', why: 'n3 is still catching up' })
  const onceCaughtUp = { ...whileCatchingUp, members: [...members, member(9, 3)] }
  t.match(decideVoters(onceCaughtUp), change([5, 9], []))
  t.match(
    decideVoters({ ...onceCaughtUp, outgoing: ids(1) }),
    { kind: 'none' },
    'one change at a time',
  )
  t.end()
})

t.test('a machine that is not allowed to vote is never added as a learner', (t) => {
  const machines = [machine(1), machine(2, { mayVote: false }), machine(3, { mayVote: false })]
  t.match(decideVoters(viewOf([1], machines)), {
    kind: 'none',
    why: /too few machines may vote.*admit MACHINE --disk/,
  })
  t.end()
})

t.test('a silent voter is replaced after ten minutes, if a machine is free', (t) => {
  const lost = [machine(1), machine(2), machine(3, { status: 'lost' })]
  const nowMs = voterReplaceAfterMs
  t.same(decideVoters({ ...three, machines: lost, nowMs }), { kind: 'none', why: '' })
  const standby = { learners: ids(12), members: [...three.members, member(12, 4)] }
  const withStandby = { ...three, ...standby, machines: [...lost, machine(4)] }
  t.equal(
    kindOf(decideVoters(withStandby)),
    'none',
    'the voter may only be slow, so it is not replaced yet',
  )
  t.match(decideVoters({ ...withStandby, nowMs }), {
    ...change([12], [3]),
    why: 'n3 has been lost for ten minutes; n4 replaces it as voter',
  })
  t.end()
})

t.test('one free machine replaces one of two silent voters, and the other stays a voter', (t) => {
  const lost = { status: 'lost' } as const
  const machines = [1, 2, 3, 6].map((n) => machine(n)).concat(machine(4, lost), machine(5, lost))
  const five = viewOf([1, 2, 3, 4, 5], machines, {
    desiredVoterCount: 5,
    nowMs: voterReplaceAfterMs,
  })
  const { voters } = settle(five)
  t.equal(voters.length, 5)
  t.ok(
    voters.some((id) => id === 4 || id === 5),
    'the other silent machine stays a voter',
  )
  t.end()
})

t.test('a wiped machine becomes a new member immediately', (t) => {
  const wiped = [machine(1), machine(2), machine(3, { reportedMemberId: 0 })]
  t.match(decideVoters({ ...three, machines: wiped }), addLearner(3))
  const members = [...three.members, member(12, 3)]
  const machines = [machine(1), machine(2), machine(3, { reportedMemberId: 12 })]
  const ready = { ...three, machines, members, learners: ids(12) }
  t.match(decideVoters(ready), change([12], [3]))
  t.end()
})

t.test(
  'no voter is removed while its replacement restarts or has just been asked to become a learner',
  (t) => {
    const members = [...three.members, member(12, 4)]
    const withoutN3 = [machine(1), machine(2), machine(3, { status: 'left' })]
    const view = { ...three, machines: [...withoutN3, machine(4, { inBackoff: true })] }
    t.equal(kindOf(decideVoters(view)), 'none', 'n4 was asked a moment ago')
    const restarting = {
      ...three,
      machines: [...withoutN3, machine(4, { status: 'lost', sinceMs: 900 })],
    }
    t.equal(kindOf(decideVoters(restarting)), 'none', 'n4 restarts')
    const viewAfterReplacement = {
      ...three,
      learners: ids(12),
      members,
      machines: [...withoutN3, machine(4)],
    }
    t.match(decideVoters(viewAfterReplacement), change([12], [3]))
    t.end()
  },
)

t.test('the leader does not wait for a learner that dies while catching up', (t) => {
  const lost = machine(4, { status: 'lost', sinceMs: 1000 })
  const wiped = [machine(1), machine(2), machine(3, { reportedMemberId: 0, mayVote: false })]
  const members = [...three.members, member(12, 4, { caughtUp: false })]
  const view = { ...three, learners: ids(12), members, machines: [...wiped, lost, machine(5)] }
  t.match(decideVoters(view), addLearner(5), 'another machine is asked immediately')
  const laterView = { ...view, nowMs: 1000 + learnerReplaceAfterMs }
  t.match(decideVoters(laterView), change([], [12]), 'the dead learner is removed soon after')
  t.end()
})

t.test('a learner that does not catch up is removed, although its machine is ready', (t) => {
  const members = [...three.members, member(12, 4, { caughtUp: false, stalled: true })]
  const view = { ...three, learners: ids(12), members, machines: [...three.machines, machine(4)] }
  t.match(decideVoters(view), { ...change([], [12]), why: /cannot catch up/ })
  t.end()
})

t.test('a member record is deleted if the member is not in the configuration', (t) => {
  const members = [...three.members, member(12, 3)]
  t.same(decideVoters({ ...three, members }), { kind: 'deleteRecord', member: memberId(12) })
  t.end()
})

t.test('a lower target demotes the newest voters to standbys, and the leader stays', (t) => {
  const fewer = decideVoters({ ...three, desiredVoterCount: 1 })
  t.match(fewer, { kind: 'change', add: [], demote: ids(3, 2), remove: [] })
  t.end()
})

t.test('voters are chosen by durable disk, then by failure domain, then by id', (t) => {
  const at = (n: number, domain: string, durable = true) => machine(n, { domain, durable })
  const machines = [at(1, 'a'), at(2, 'a'), at(3, 'b', false), at(4, 'b'), at(5, 'c')]
  const settled = settle(viewOf([1], machines))
  const voting = settled.voters.map((id) => settled.members.find((each) => each.id === id)?.machine)
  t.same(
    voting,
    [1, 4, 5].map((n) => machine(n).id),
  )
  t.end()
})

t.test('a new machine replaces one of the voters that share a failure domain', (t) => {
  const machines = [1, 2].map((n) => machine(n, { domain: 'a' })).concat(machine(3), machine(4))
  const view = viewOf([1, 2, 3], machines)
  const steps: VotersStep[] = []
  const settled = settle(view, (_before, step) => steps.push(step))
  t.match(steps[0], addLearner(4))
  t.match(steps[1], { kind: 'change', demote: ids(2), remove: [] })
  t.equal(steps.length, 2)
  t.same(settled.learners, ids(2), 'the demoted voter becomes a standby')
  t.end()
})

t.test('a machine excluded from voting is replaced and not asked again', (t) => {
  const demoted = [machine(1), machine(2), machine(3, { preference: 'worker' }), machine(4)]
  t.match(decideVoters({ ...three, machines: demoted }), addLearner(4))
  const settled = settle({ ...three, machines: demoted })
  t.equal(settled.voters.length, 3)
  t.notOk(settled.voters.includes(memberId(3)) || settled.learners.includes(memberId(3)))
  t.end()
})

t.test('a leader excluded from voting first transfers its leadership', (t) => {
  const machines = [machine(1, { preference: 'worker' }), machine(2), machine(3), machine(4)]
  const members = [member(1, 1), member(2, 2, { match: 90 }), member(3, 3), member(4, 4)]
  const view = { ...three, machines, members, learners: ids(4) }
  t.match(
    decideVoters(view),
    { kind: 'transfer', to: memberId(3) },
    'leadership goes to the member that has caught up furthest',
  )
  t.match(decideVoters({ ...view, self: memberId(3) }), change([4], [1]))
  t.end()
})

t.test(
  'a standby replaces a leader without a disk, and no other machine becomes a learner',
  (t) => {
    const machines = [machine(1, { durable: false }), ...[2, 3, 4, 5, 6].map((n) => machine(n))]
    const view = viewOf([1, 2, 3], machines, {
      learners: ids(4),
      members: [1, 2, 3, 4].map((n) => member(n, n)),
    })
    t.match(decideVoters(view), { kind: 'transfer', to: 2 })
    t.end()
  },
)

t.test('when an operator excludes the only voter, another machine first becomes a voter', (t) => {
  const machines = [machine(1, { preference: 'worker' }), machine(2)]
  const kinds: string[] = []
  const settled = settle(viewOf([1], machines), (_before, step) => kinds.push(step.kind))
  t.same(kinds, ['addLearner', 'change', 'transfer', 'change', 'deleteRecord'])
  t.equal(settled.voters.length, 1)
  t.notOk(settled.voters.includes(memberId(1)))
  const onlyWorker = viewOf([1], [machine(1, { preference: 'worker' })])
  t.match(decideVoters(onlyWorker), { kind: 'none', why: /no other machine may vote/ })
  t.end()
})

t.test('an excluded lost voter leaves immediately, and the number of voters stays odd', (t) => {
  const dead = [machine(1), machine(2), machine(3, { status: 'lost', preference: 'worker' })]
  const settled = settle({ ...three, machines: dead })
  t.same([settled.voters.length, settled.learners.length], [1, 1])
  const spare = settle({ ...three, machines: [...dead, machine(4)] })
  t.equal(spare.voters.length, 3)
  t.end()
})

t.test('a preferred voter replaces a voter without a preference', (t) => {
  const machines = [1, 2, 3, 4].map((n) => machine(n, n === 4 ? { preference: 'voter' } : {}))
  const settled = settle({ ...three, machines })
  const voting = settled.members.filter(({ id }) => settled.voters.includes(id))
  t.same(
    voting.map((each) => each.machine),
    [1, 2, 4].map((n) => machine(n).id),
  )
  t.end()
})

t.test('no change leaves the cluster without a quorum', (t) => {
  // Voter 3 must leave. Of the two others, voter 2 is lost, so the same change demotes voter 2.
  const machines = [
    machine(1),
    machine(2, { status: 'lost', sinceMs: 900 }),
    machine(3, { preference: 'worker' }),
  ]
  t.match(decideVoters({ ...three, machines, desiredVoterCount: 3 }), {
    kind: 'change',
    demote: ids(2),
  })
  // Voter 5 must leave. Of the four others, two are lost, so the same change demotes one of these two.
  const five = viewOf(
    [1, 2, 3, 4, 5],
    [
      machine(1),
      machine(2, { status: 'lost', sinceMs: 900 }),
      machine(3, { status: 'lost', sinceMs: 900 }),
      machine(4),
      machine(5, { preference: 'worker' }),
      machine(6, { mayVote: false }),
      machine(7, { mayVote: false }),
    ],
    { desiredVoterCount: 5 },
  )
  const step = decideVoters(five)
  t.match(step, { kind: 'change', remove: ids(5) })
  t.equal(step.kind === 'change' && step.demote.length, 1, 'the same change demotes a lost voter')
  t.end()
})

/**
 * Five of seven voters must leave, including the leader. The other two voters are lost. One machine
 * can be added.
 */
t.test('when too many voters must leave, as many are removed as the quorum allows', (t) => {
  const demoted = { preference: 'worker' } as const
  const machines = [
    ...[1, 2, 4, 5].map((n) => machine(n, { ...demoted, reportedMemberId: memberId(n) })),
    machine(3, { mayVote: false, reportedMemberId: memberId(0) }),
    ...[6, 7].map((n) => machine(n, { status: 'lost', sinceMs: 1000 })),
    machine(8),
  ]
  const from = {
    ...viewOf([1, 2, 3, 4, 5, 6, 7], machines, { desiredVoterCount: 5 }),
    learners: ids(8),
    members: [1, 2, 3, 4, 5, 6, 7, 8].map((n) => member(n, n)),
  }
  t.match(
    decideVoters(from),
    change([8], [3, 2, 4]),
    'the leader remains a voter until it has transferred its leadership',
  )
  const settled = settle(from)
  t.same(settled.voters, ids(1, 5, 6, 7, 8), 'three of five are alive')
  t.end()
})

t.test('each removed voter gets its own reason', (t) => {
  const machines = [
    machine(1),
    machine(2, { status: 'left' }),
    machine(3, { preference: 'worker' }),
  ]
  const why = 'n2 has left, n3 was demoted by an operator; the cluster now has 1 voter'
  t.match(decideVoters(viewOf([1, 2, 3], machines)), { why })
  t.end()
})

t.test('a voter that flaps keeps its vote only if no steady machine with a disk is free', (t) => {
  const machines = [machine(1), machine(2), machine(3, { flaps: true })]
  const keepsVote = (...others: typeof machines): boolean =>
    settle(viewOf([1, 2, 3], [...machines, ...others])).voters.includes(memberId(3))
  t.ok(keepsVote())
  t.ok(keepsVote(machine(4, { flaps: true })))
  t.ok(keepsVote(machine(4, { durable: false })))
  t.notOk(keepsVote(machine(4, { domain: machine(1).domain })))
  t.same(settle(viewOf([1, 2, 4], [...machines, machine(4)])).learners, [], 'nor is it a standby')
  t.end()
})

t.test('a voter that may no longer vote stays only until a machine can replace it', (t) => {
  const machines = [machine(1), machine(2), machine(3, { mayVote: false, preference: 'voter' })]
  t.equal(kindOf(decideVoters({ ...three, machines })), 'none', 'the cluster keeps three voters')
  const settled = settle({ ...three, machines: [...machines, machine(4)] })
  t.equal(settled.voters.length, 3)
  t.notOk([...settled.voters, ...settled.learners].includes(memberId(3)), 'it is no standby either')
  t.end()
})
