/**
 * Bug: `docker commit` copies a container's labels into the image, so a container that a user runs from that image
 * inherits them. The agent mistook the user's container for the unit's container. It either removed the user's
 * container, or kept it and stopped the real one. The fencer, which kills units with `Fencing=stop` on a partitioned
 * machine, killed the user's container too.
 */
import t from 'tap'
import { AgentFixture, sleepUnitLines } from '../../node/agent/fixture.ts'

/**
 * Starts a container with the labels that it would inherit from an image made by `docker commit` of the
 * unit's container.
 */
async function runContainerFromDockerCommit(
  { engine, time }: AgentFixture,
  unitContainerId: string,
  name: string,
  extraLabels: Record<string, string> = {},
): Promise<string> {
  const labels = engine.all.find(({ id }) => id === unitContainerId)?.labels
  const spec = {
    Image: 'busybox:jangada',
    Cmd: ['sleep', '100000'],
    Labels: { ...labels, ...extraLabels },
  }
  const id = await time.runUntilSettled(engine.create(name, spec), 1000)
  await time.runUntilSettled(engine.start(id), 1000)
  return id
}

const runningIds = (fixture: AgentFixture): string[] =>
  fixture.engine.running.map(({ id }) => id).toSorted()

t.test('the agent ignores a user container that inherited the labels of a unit', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  const { containerId = '' } = fixture.state('web.service') ?? {}
  const userContainers: string[] = []
  for (const name of ['debug', 'brave_curie', 'web', 'web.0', 'zealous_hopper']) {
    userContainers.push(await runContainerFromDockerCommit(fixture, containerId, name))
  }
  await fixture.restartAgent()
  await fixture.untilState('web.service', 'active/running')
  await fixture.time.runFor(30_000)
  t.equal(fixture.state('web.service')?.containerId, containerId)
  t.same(runningIds(fixture), [containerId, ...userContainers].toSorted())

  fixture.unplace('web.service')
  const isGone = (): boolean => fixture.state('web.service') === undefined
  await fixture.until('the unit is gone', isGone, 200_000)
  t.same(runningIds(fixture), userContainers.toSorted())
})

t.test(
  'the fencer does not kill a user container that inherited the labels of a unit',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.place('web.service', sleepUnitLines)
    fixture.agent.start()
    await fixture.untilState('web.service', 'active/running')
    const { containerId = '' } = fixture.state('web.service') ?? {}
    const fenced = { 'jangada.fence-grace-ms': '0' }
    const id = await runContainerFromDockerCommit(fixture, containerId, 'debug', fenced)
    await fixture.time.runFor(1000)
    fixture.respondToHeartbeat = () => Promise.reject(new Error('no voter answers'))
    await fixture.time.runFor(30_000)
    t.ok(runningIds(fixture).includes(id))
  },
)

t.test('a container that a user renames still belongs to its unit', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  const before = runningIds(fixture)
  fixture.engine.renameContainer(before[0] ?? '', 'look-at-this')
  await fixture.time.runFor(30_000)
  t.same(runningIds(fixture), before)
  t.equal(fixture.stateText('web.service'), 'active/running')
})
