/**
 * Rolling updates whose new file forces instances onto other machines. The fixture `Stack` deploys a service and checks
 * after every simulation event that enough instances are healthy. The machines m2 and m4 have the label `disk=hdd`, and the
 * others have `disk=ssd`.
 */
import t from 'tap'
import { drain, runStory, Stack, versionsThatMove } from '../../../sim/helpers/stack-story.ts'
import { request, setMetadata, unitRows } from '../../../sim/helpers/unit-helpers.ts'
import { shapeWithOneVoter } from '../../../sim/shape.ts'
import { readLabels } from '../../../../src/core/reconcile/labels.ts'

t.setTimeout(300_000)

const shape = shapeWithOneVoter(4)

const displacedUnits = ({ cluster }: Stack): string[] =>
  cluster.records.placements.values.flatMap(({ unit, displaced }) => (displaced ? unit : []))

const runningCount = ({ cluster }: Stack): number =>
  cluster.machines.flatMap(({ engine }) => engine.running).length

async function startOnSsd(options: Parameters<typeof Stack.start>[1] = {}): Promise<Stack> {
  const stack = await Stack.start(3, { shape, ...options })
  await stack.deploy('v1-on-ssd')
  await stack.waitUntilRuns('v1-on-ssd')
  return stack
}

/** The node refuses a file that no machine can run. So m2 has the label `disk=tape` until the update has begun. */
async function deployWithoutMachine(stack: Stack): Promise<void> {
  const { cluster } = stack
  await setMetadata(cluster, cluster.machines[1]!, { disk: 'tape' })
  await stack.deploy('v2-on-tape', { rollsBack: false })
  await setMetadata(cluster, cluster.machines[1]!, { disk: null })
  await cluster.runFor(4000)
}

t.test('all instances stay healthy under faults while updates move them', async (t) => {
  await t.resolves(runStory(9, versionsThatMove))
})

t.test('instances move one at a time, and no request reaches a stopping container', async (t) => {
  const stack = await startOnSsd()
  stack.checksBackendsHealthy = true
  await stack.deploy('v2-on-hdd')
  let mostPlacements = 0
  await stack.cluster.runUntil(() => {
    mostPlacements = Math.max(mostPlacements, stack.cluster.records.placements.values.length)
    return stack.healthyVersions().every((version) => version === 'v2-on-hdd')
  }, 60_000)
  t.equal(mostPlacements, 4)
  await t.resolves(stack.waitUntilRuns('v2-on-hdd'))
})

t.test('a stop-first update that fails on the new machine stops only one instance', async (t) => {
  const stack = await startOnSsd({ order: 'stop-first' })
  await stack.deploy('unhealthy-on-hdd', { rollsBack: false })
  await stack.cluster.runFor(10_000)
  t.same(stack.healthyVersions(), ['v1-on-ssd', 'v1-on-ssd'])
})

t.test('the old container keeps running if its replacement exits with 0', async (t) => {
  const stack = await startOnSsd({ restart: 'no' })
  await stack.deploy('exiting-on-hdd', { rollsBack: false })
  await stack.cluster.runFor(10_000)
  t.same(stack.healthyVersions(), ['v1-on-ssd', 'v1-on-ssd', 'v1-on-ssd'])
})

t.test('old containers survive node restarts while no machine may run the new file', async (t) => {
  const stack = await startOnSsd({ shape: { machines: 4, voters: 3 } })
  const ids = () =>
    stack.cluster.machines.flatMap(({ engine }) => engine.running.map(({ id }) => id))
  const before = ids()
  await deployWithoutMachine(stack)
  t.match(await unitRows(stack.cluster, 'shop-web@1.service'), [
    { isDisplaced: true, message: /keeps running until another machine runs the unit/ },
  ])
  for (const machine of stack.cluster.machines) {
    machine.crash()
    machine.startIfStopped()
    await stack.cluster.runFor(2000)
  }
  await stack.deploy('v1-on-ssd')
  await stack.waitUntilRuns('v1-on-ssd')
  t.same([ids(), displacedUnits(stack)], [before, []])
})

t.test('an instance whose old container has died leaves its machine', async (t) => {
  const stack = await startOnSsd()
  await deployWithoutMachine(stack)
  const machine = stack.machineOf('shop-web@1.service')
  stack.killContainer(
    machine,
    machine.engine.running.find(({ labels }) => readLabels(labels)?.unit === 'shop-web@1.service')!
      .id,
  )
  await stack.cluster.runFor(3000)
  t.same([displacedUnits(stack).length, runningCount(stack)], [0, 2])
})

t.test('an instance is updated in place if its machine gets the label meanwhile', async (t) => {
  const stack = await startOnSsd()
  await deployWithoutMachine(stack)
  const machine = stack.machineOf('shop-web@1.service')
  machine.crash()
  Object.assign(machine.spec.metadata, { disk: 'tape' })
  machine.startIfStopped()
  await t.resolves(stack.waitUntilRuns('v2-on-tape'))
})

t.test('an instance serves until it is replaced if its machine loses a label', async (t) => {
  const stack = await startOnSsd()
  const machine = stack.machineOf('shop-web@1.service')
  await setMetadata(stack.cluster, machine, { disk: null })
  t.ok(await stack.cluster.runUntil(() => machine.engine.running.length === 0, 60_000))
  t.equal(stack.healthyVersions().length, 3)
})

t.test('a displaced container on an engine that hangs stays until it is replaced', async (t) => {
  const stack = await Stack.start(1, { shape })
  const { cluster } = stack
  const old = cluster.machines[1]!
  const next = cluster.machines[3]!
  await setMetadata(cluster, next, { disk: null })
  await stack.deploy('v1-on-hdd')
  await stack.waitUntilRuns('v1-on-hdd')
  await setMetadata(cluster, old, { disk: null })
  await cluster.runFor(2000)
  old.engine.hang()
  await cluster.runFor(30_000)
  t.equal(displacedUnits(stack).length, 3)
  await setMetadata(cluster, next, { disk: 'hdd' })
  t.ok(await cluster.runUntil(() => displacedUnits(stack).length === 0, 60_000))
  t.equal(next.engine.running.filter(({ health }) => health?.status === 'healthy').length, 3)
})

t.test('a drain moves an instance that waits for its turn in a paused update', async (t) => {
  for (const order of ['start-first', 'stop-first'] as const) {
    const stack = await startOnSsd({ order })
    await stack.deploy('unhealthy-on-hdd', { rollsBack: false })
    await stack.cluster.runFor(3000)
    const drained = stack.machineOf('shop-web@3.service')
    await drain(stack.cluster, drained)
    await stack.cluster.runFor(6000)
    t.not(
      stack.machineOf('shop-web@3.service').name,
      drained.name,
      'it has moved with its own revision',
    )
    t.equal(stack.healthyVersions().length, order === 'start-first' ? 3 : 2)
  }
})

t.test('a second update completes if it starts while instances are moving', async (t) => {
  for (const next of ['v3-on-hdd', 'v3-on-ssd']) {
    const stack = await startOnSsd()
    await stack.deploy('v2-on-hdd', { rollsBack: false })
    await stack.cluster.runUntil(() => stack.healthyVersions().includes('v2-on-hdd'), 30_000)
    await stack.deploy(next)
    await t.resolves(stack.waitUntilRuns(next))
  }
})

t.test(
  'outside the overlay, a second update keeps the healthy container if an instance has two',
  async (t) => {
    const stack = await Stack.start(3, { isInOverlay: false })
    await stack.deploy('v1-on-hdd')
    await stack.waitUntilRuns('v1-on-hdd')
    await stack.deploy('unhealthy-on-ssd', { rollsBack: false })
    await stack.cluster.runFor(4000)
    await stack.deploy('v3')
    await t.resolves(stack.waitUntilRuns('v3'))
  },
)

t.test('outside the overlay, a drain waits until a start-first unit is healthy', async (t) => {
  const stack = await startOnSsd({ isInOverlay: false })
  await drain(stack.cluster, stack.machineOf('shop-web@1.service'))
  await t.resolves(stack.waitUntilRuns('v1-on-ssd'))
})

t.test('a request to move a displaced instance is refused', async (t) => {
  const stack = await startOnSsd()
  await deployWithoutMachine(stack)
  const move = request(stack.cluster, 'POST', '/v1/units/shop-web@1.service/move', {})
  await t.rejects(move, /is already moving/)
})

t.test('a stop-first update first restores the instance that has no machine', async (t) => {
  const stack = await startOnSsd({ order: 'stop-first' })
  await stack.deploy('unhealthy-on-hdd', { rollsBack: false })
  await stack.cluster.runFor(3000)
  await deployWithoutMachine(stack)
  t.equal(stack.cluster.records.placements.values.length, 2)
  await stack.deploy('unhealthy', { rollsBack: false })
  await stack.cluster.runFor(5000)
  t.same(stack.healthyVersions(), ['v1-on-ssd', 'v1-on-ssd'])
})

/** All instances run on m2, and the other machines are empty. */
async function startPiledUp(options: Parameters<typeof Stack.start>[1] = {}): Promise<Stack> {
  const stack = await Stack.start(3, { shape, ...options })
  const { cluster } = stack
  const others = cluster.machines.filter(({ name }) => name !== 'm2')
  for (const machine of others) await drain(cluster, machine)
  await cluster.runUntil(() => others.every(({ engine }) => engine.running.length === 0), 60_000)
  for (const { id } of others) await request(cluster, 'POST', `/v1/machines/${id}/undrain`, {})
  await stack.waitUntilRuns('v1')
  t.same(countsOf(stack), [0, 3, 0, 0])
  return stack
}

const countsOf = ({ cluster }: Stack): number[] =>
  cluster.machines.map(({ engine }) => engine.running.length)

for (const order of ['start-first', 'stop-first'] as const) {
  t.test(`instances that have piled up spread at the next update (${order})`, async (t) => {
    const stack = await startPiledUp({ order })
    await stack.deploy('v2')
    await stack.waitUntilRuns('v2')
    t.same(countsOf(stack).filter(Boolean), [1, 1, 1])
    const before = stack.cluster.records.placements.values.map(
      ({ unit }) => stack.machineOf(unit).name,
    )
    await stack.deploy('v3')
    await stack.waitUntilRuns('v3')
    const after = stack.cluster.records.placements.values.map(
      ({ unit }) => stack.machineOf(unit).name,
    )
    t.same(after, before, 'an even spread stays as it is')
  })
}

t.test('instances that have piled up spread at a restart', async (t) => {
  const stack = await startPiledUp()
  await request(stack.cluster, 'POST', '/v1/projects/shop/restart', {})
  await stack.waitUntilRuns('v1')
  await stack.cluster.runFor(10_000)
  t.same(countsOf(stack).filter(Boolean), [1, 1, 1])
})

t.test('a rollback keeps the old container of an instance that was about to spread', async (t) => {
  const stack = await startPiledUp()
  const ids = () => stack.cluster.machines[1]!.engine.running.map(({ id }) => id)
  const before = ids()
  await stack.deploy('unhealthy')
  await stack.waitUntilRuns('v1')
  t.same(ids(), before)
})

t.test('an instance with a volume that its file does not name stays on its machine', async (t) => {
  const stack = await startPiledUp({ flags: '--volume /data' })
  await stack.deploy('v2')
  await stack.waitUntilRuns('v2')
  t.same(countsOf(stack), [0, 3, 0, 0])
})
