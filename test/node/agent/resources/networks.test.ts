import t from 'tap'
import type { ContainerUnitSpec } from '../../../../src/core/units/types.ts'
import { StartNotAllowed } from '../../../../src/node/agent/fence.ts'
import { UnitNetworks } from '../../../../src/node/agent/resources/networks.ts'
import { specOf as parse } from '../../../core/units/helpers.ts'
import { SimulatedNetworks } from '../../../sim/ports/engine/networks.ts'
import { silentLog, unitFile } from '../../api/fixture.ts'

const specOf = (text: string): ContainerUnitSpec => parse(text, 'a.service')
const specWithNetwork = (words: string): ContainerUnitSpec =>
  specOf(unitFile('busybox', `ExecStartPre=/usr/bin/docker network create ${words}\n`))

function setUp(networks = new SimulatedNetworks(), clusterId = 'ours') {
  const placed: { specs: readonly ContainerUnitSpec[] | undefined } = { specs: undefined }
  const agent = new UnitNetworks({ clusterId, networks, specs: () => placed.specs, log: silentLog })
  return { agent, networks, placed, names: () => [...networks.specs.keys()] }
}

t.test('a network is created once, and removed when no unit or container uses it', async (t) => {
  const { agent, networks, placed, names } = setUp()
  const spec = specWithNetwork('shop')
  await Promise.all([agent.create(spec), agent.create(spec)])
  t.notOk(await agent.removeUnused(), 'the cleanup waits until the units are known')
  placed.specs = [spec]
  t.ok(await agent.removeUnused())
  placed.specs = []
  networks.inUse.add('shop')
  t.notOk(await agent.removeUnused())
  t.same(names(), ['shop'])
  networks.inUse.clear()
  t.ok(await agent.removeUnused())
  t.same(names(), [])
})

t.test('a network is kept for a stopped unit that joins it without creating it', async (t) => {
  const { agent, placed, names } = setUp()
  await agent.create(specWithNetwork('shop'))
  placed.specs = [specOf(unitFile('--network shop busybox'))]
  t.notOk(await agent.removeUnused(), 'the agent will check again')
  t.same(names(), ['shop'])
})

t.test('a network with new settings is replaced when no container uses it', async (t) => {
  const { agent, networks } = setUp()
  await agent.create(specWithNetwork('shop'))
  networks.inUse.add('shop')
  await t.rejects(agent.create(specWithNetwork('--internal shop')), StartNotAllowed)
  networks.inUse.clear()
  await agent.create(specWithNetwork('--internal shop'))
  t.ok(networks.specs.get('shop')?.Internal)
})

t.test('a network of another cluster is neither changed nor removed', async (t) => {
  const { agent, networks, placed } = setUp()
  await setUp(networks, 'theirs').agent.create(specWithNetwork('shop'))
  placed.specs = []
  await agent.create(specWithNetwork('--internal shop'))
  await agent.removeUnused()
  t.equal(networks.specs.get('shop')?.Internal, false)
})
