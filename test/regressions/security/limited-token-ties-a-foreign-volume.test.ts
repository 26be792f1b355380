/** `MachineOf=` and `Group=` join the volumes of units, which are then stopped, copied and moved together. */
import t from 'tap'
import { volumes } from '../../../src/core/records/keyspace.ts'
import { ids, unitFile } from '../../node/api/fixture.ts'
import {
  clientFor,
  deploy,
  emptyCluster,
  service,
  spread,
} from '../../node/api/projects/two-projects.ts'

const follower = (other: string): string =>
  unitFile('-v shop_own:/d busybox true', `[X-Fleet]\nMachineOf=${other}\nVolumeCopies=4\n`)

t.test('a limited token follows only its own units', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const team = await clientFor(node, { units: ['shop_*'] })
  const submit = (other: string) =>
    team.ask('PUT', '/v1/units/shop_a.service', { file: follower(other) })
  t.equal((await submit('blog-db@1.service')).status, 403)
  t.equal((await submit('shop_db.service')).status, 201)
  await node.ask('DELETE', '/v1/units/shop_a.service')
  const up = (other: string) =>
    deploy(ci, 'shop', [service('db', unitFile()), service('web', follower(other))])
  t.equal((await up('blog-db@1.service')).status, 403)
  t.equal((await up('shop-db@1.service')).status, 200)
})

t.test('it cannot keep following a name that it gives up', async (t) => {
  const { ci } = await emptyCluster(t)
  const web = service('web', follower('shop-admin-db@1.service'))
  t.equal((await deploy(ci, 'shop', [web, service('admin-db', unitFile(), 0)])).status, 200)
  t.equal((await deploy(ci, 'shop', [web])).status, 409)
})

t.test('a project that comes later shares no group, container or volume with it', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const file = spread('--name shop-admin-db-%i -v shop_eu_db-2:/d', 'Group=shop-admin')
  t.equal((await deploy(ci, 'shop', [service('web', file)])).status, 200)
  for (const [project, later] of [
    ['shop-admin', spread('', 'Group=shop-admin')],
    ['shop-admin', spread('--network container:shop-admin-db-1')],
    ['shop_eu', spread('-v shop_eu_db-%i:/d')],
  ] as const)
    t.equal((await deploy(node, project, [service('db', later)])).status, 409, later)
})

t.test('it mounts no volume that others have made, whatever its name is', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const created = (name: string, unit: string) =>
    volumes.put({ v: 1, name, unit, machine: ids.n1, driver: 'local', sinceMs: 0 }, ids.n1, name)
  node.store.put(created('shop_old_data', 'shop_old-db@1.service'))
  node.store.put(created('shop_data', 'shop-db@1.service'))
  await node.ask('PUT', '/v1/units/backup.service', {
    file: spread('-v shop_data:/a -v shop_dumps:/b'),
  })
  const mount = (name: string) => deploy(ci, 'shop', [service('db', spread(`-v ${name}:/d`))])
  t.equal((await mount('shop_old_data')).status, 409, 'of a removed project')
  t.equal((await mount('shop_dumps')).status, 409, 'of a unit')
  t.equal((await mount('shop_data')).status, 200, 'its own, although a unit mounts it too')
  t.notMatch((await ci.ask('GET', '/v1/projects/shop/inputs')).text, 'shop_old')
})

t.test('a variable in the target of a mount does not hide its blob', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const mount = `--mount type=blob,source=${'a'.repeat(64)},target=/\${COREOS_PRIVATE_IPV4}`
  t.equal((await deploy(ci, 'shop', [service('web', spread(mount))])).status, 403)
  const team = await clientFor(node, { units: ['team'] })
  const file = unitFile(`${mount},readonly busybox true`)
  t.equal((await team.ask('PUT', '/v1/units/team.service', { file })).status, 403)
})
