import t from 'tap'
import {
  findRebootObstacle,
  hasTargetBinary,
  nextUpgradeStep,
  type UpgradeMachine,
  sortForUpgrade,
} from '../../../src/core/upgrade/next-step.ts'

const machine = (name: string, changes: Partial<UpgradeMachine> = {}): UpgradeMachine => ({
  id: name,
  name,
  status: 'ready',
  role: 'worker',
  architecture: 'amd64',
  isBehind: false,
  isEngineReachable: true,
  isUpgraded: false,
  ...changes,
})
const leader = machine('n1', { role: 'leader' })
const second = machine('n2', { role: 'voter' })
const third = machine('n3', { role: 'voter' })
const standby = machine('n4', { role: 'standby' })
const worker = machine('n5')
const last = machine('n10')
const all = [last, worker, standby, third, second, leader]

const running = { state: 'running', absent: [] } as const
const upgraded = (...machines: readonly UpgradeMachine[]): UpgradeMachine[] =>
  all.map((each) => (machines.includes(each) ? { ...each, isUpgraded: true } : each))
const changed = (changedMachine: UpgradeMachine, changes: Partial<UpgradeMachine>) =>
  all.map((each) => (each === changedMachine ? { ...each, ...changes } : each))

t.test('voters come first, the leader after the other voters, and workers last', async (t) => {
  const names = sortForUpgrade(all, {}).map(({ name }) => name)
  t.same(names, ['n2', 'n3', 'n1', 'n4', 'n5', 'n10'])
  const rollbackOrder = sortForUpgrade(all, { isBack: true }).map(({ name }) => name)
  t.same(rollbackOrder, ['n5', 'n10', 'n4', 'n2', 'n3', 'n1'], 'in a rollback, voters come last')
})

t.test(
  'the current machine of the upgrade comes before all others, whatever its status',
  async (t) => {
    const machines = changed(worker, { status: 'lost' })
    const step = nextUpgradeStep({ ...running, machine: worker.id }, machines)
    t.match(step, { kind: 'upgrade', machine: { name: 'n5' } })
  },
)

t.test(
  'the current machine of the upgrade does not restart if that would leave no majority',
  async (t) => {
    const upgrade = { ...running, machine: second.id, absent: [third.id] }
    const step = nextUpgradeStep(upgrade, changed(third, { status: 'lost' }))
    t.match(step, { kind: 'wait', why: /without n2.* no majority/ })
  },
)

t.test('the upgrade does not wait for a machine that is off', async (t) => {
  const machines = [{ ...leader, isUpgraded: true }, machine('n7', { status: 'off' })]
  t.same(nextUpgradeStep(running, machines), { kind: 'finish' })
})

t.test('the upgrade waits while any machine is unhealthy', async (t) => {
  const step = (machines: readonly UpgradeMachine[]) => nextUpgradeStep(running, machines)
  t.match(step(changed(last, { status: 'lost' })), { kind: 'wait', why: 'n10 is lost' })
  t.match(step(changed(third, { isBehind: true })), { kind: 'wait', why: /n3 does not have/ })
  const withoutEngine = { isUpgraded: true, isEngineReachable: false }
  t.match(step(changed(second, withoutEngine)), { kind: 'wait', why: /engine of n2/ })
  t.match(
    step(changed(second, { isEngineReachable: false })),
    { kind: 'upgrade' },
    'the upgrade does not wait for an engine that was already down',
  )
  // The operator has continued without n3, but n3 still counts as a voter.
  const withoutThird = { ...running, absent: [third.id] }
  const machines = changed(third, { status: 'lost', isBehind: true })
  t.match(nextUpgradeStep(withoutThird, machines), { kind: 'wait', why: /no majority/ })
})

t.test('the leader is upgraded even if it is the only voter', async (t) => {
  const machines = [machine('n1', { role: 'leader' }), machine('n2', { role: 'standby' })]
  t.match(nextUpgradeStep(running, machines), { kind: 'upgrade', machine: { name: 'n1' } })
})

t.test(
  'an upgrade completes without lost machines, and upgrades them when they return',
  async (t) => {
    const withAbsentLast = { ...running, absent: [last.id] }
    const others = upgraded(leader, second, third, standby, worker)
    const withoutLast = others.map((each) =>
      each.name === last.name ? { ...each, status: 'lost' as const } : each,
    )
    t.same(nextUpgradeStep(withAbsentLast, withoutLast), { kind: 'finish' })
    const done = { ...withAbsentLast, state: 'done' } as const
    t.same(nextUpgradeStep(done, withoutLast), { kind: 'none' })
    t.match(nextUpgradeStep(done, others), { kind: 'upgrade', machine: { name: 'n10' } })
    const joinedLater = [...withoutLast, machine('n11')]
    t.same(nextUpgradeStep(done, joinedLater), { kind: 'none' }, 'a new machine keeps its binary')
  },
)

t.test('nothing happens while an upgrade is paused or has failed', async (t) => {
  for (const state of ['paused', 'failed'] as const)
    t.same(nextUpgradeStep({ ...running, state, machine: worker.id }, all), { kind: 'none' })
})

t.test('a machine that does not boot the image is not rebooted, but must be healthy', async (t) => {
  t.match(nextUpgradeStep(running, changed(second, { isSkipped: true })), {
    machine: { name: 'n3' },
  })
  const machines = changed(second, { isSkipped: true, status: 'lost' })
  t.equal(findRebootObstacle(running, third, machines), 'n2 is lost')
})

t.test(
  'after a complete upgrade, only a machine listed as absent is upgraded again when it reboots',
  async (t) => {
    const to = { sha256: 'a'.repeat(64) }
    const record = { v: 1, machine: 'n1', ...to, bootId: 'first', atMs: 1 } as const
    const rebooted = { id: 'n1', bootId: 'second', architecture: 'amd64' } as const
    t.ok(hasTargetBinary({ to, state: 'done', absent: [] }, rebooted, record))
    t.notOk(hasTargetBinary({ to, state: 'done', absent: ['n1'] }, rebooted, record))
  },
)

t.test('a member that is too old to run comes first, and is no part of a majority', async (t) => {
  const machines = [leader, second, { ...third, isBehind: true, isTooOld: true }]
  t.match(nextUpgradeStep(running, machines), { machine: { id: third.id } })
  t.match(nextUpgradeStep({ ...running, machine: second.id }, machines), { kind: 'wait' })
})
