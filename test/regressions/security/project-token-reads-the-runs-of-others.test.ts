/** A token for a project had access to every unit that was named like one of its services. So are a job's instances. */
import t from 'tap'
import { services } from '../../../src/core/records/keyspace.ts'
import { readRecord } from '../../../src/node/cluster-state/record-access.ts'
import { unitFile } from '../../node/api/fixture.ts'
import {
  deploy,
  emptyCluster,
  runSuffix,
  scheduled,
  service,
  spread,
  startRun,
} from '../../node/api/projects/two-projects.ts'

const file = unitFile()

t.test('a service cannot have the name of a future run', async (t) => {
  const { node, ci } = await emptyCluster(t)
  await node.ask('PUT', '/v1/schedules/shop-report', { cron: '@daily', job: { file } })
  t.equal((await deploy(ci, 'shop', [service(`report${runSuffix}`, file, 0)])).status, 409)
  const run = await startRun(node, 'shop-report')
  t.equal((await ci.ask('GET', `/v1/units/${run}`)).status, 403)
})

t.test('a service and a job cannot have the same name, whichever comes first', async (t) => {
  const { node, ci } = await emptyCluster(t)
  t.equal((await node.ask('PUT', '/v1/jobs/shop-import', { file })).status, 201)
  t.equal((await deploy(ci, 'shop', [service('import', file, 0)])).status, 409)
  t.equal((await deploy(ci, 'shop', [service('export', file, 0)])).status, 200)
  t.equal((await node.ask('PUT', '/v1/jobs/shop-export', { file })).status, 409)
})

t.test("even with a service of its name, a run is not the token's", async (t) => {
  const { node, ci } = await emptyCluster(t)
  await deploy(node, 'shop-admin', [scheduled('dump', file)])
  await deploy(ci, 'shop', [service('web', file, 0)])
  const run = await startRun(node, 'shop-admin-dump')
  const own = await readRecord(node.store, services, 'shop-web@.service')
  const name = run.replace('@1', '@')
  node.store.put(services.put({ ...own!.value, name }, name))
  t.notMatch((await ci.ask('GET', '/v1/unit-files')).text, run)
  t.not((await ci.ask('GET', `/v1/units/${run}`)).status, 200)
})

t.test('a schedule does not get the jobs that a schedule of others has left', async (t) => {
  const { node, ci } = await emptyCluster(t)
  await node.ask('PUT', '/v1/schedules/shop-report', { cron: '@daily', job: { file } })
  await startRun(node, 'shop-report')
  await node.ask('DELETE', '/v1/schedules/shop-report')
  t.equal((await deploy(ci, 'shop', [scheduled('report', file)])).status, 409)
})

t.test("the project's own run does not keep the token from deploying", async (t) => {
  const { node, ci } = await emptyCluster(t)
  const inGroup = spread('-v shop_data:/d', 'Group=shop')
  await deploy(ci, 'shop', [scheduled('dump', inGroup)])
  await startRun(node, 'shop-dump')
  const both = [scheduled('dump', inGroup), service('web', inGroup)]
  t.equal((await deploy(ci, 'shop', both)).status, 200)
})
