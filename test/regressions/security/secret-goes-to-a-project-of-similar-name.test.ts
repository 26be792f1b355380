/** A secret was allowed for a project with the pattern `shop-*`, which also matches the units of `shop-staging`. */
import t from 'tap'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { openSecret } from '../../../src/node/secrets/secrets.ts'
import { crypto, ids, type Node, placement } from '../../node/api/fixture.ts'
import {
  type Client,
  clientFor,
  deploy,
  emptyCluster,
  scheduled,
  service,
  spread,
  startRun,
  storeSecret,
} from '../../node/api/projects/two-projects.ts'

const use = async (client: Client, project: string, secret: string): Promise<number> =>
  (await deploy(client, project, [service('web', spread(`--secret ${secret}`))])).status

/** Whether a voter gives the secret to the machine of the unit. */
async function isGiven({ store, init }: Node, unit: string, name: string): Promise<boolean> {
  const key = await crypto.importKey(init.files.privateKeyPem)
  const clusterKeys = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
  store.put(placement(unit, ids.n1))
  return openSecret({ store, clusterKeys }, ids.n1, { unit, name }).then(Boolean, () => false)
}

t.test('a token for a project gets a secret only if it is allowed for that project', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const staging = await clientFor(node, { project: 'shop-staging' })
  await node.ask('PUT', '/v1/secrets/key', { value: 'x', allowed: ['shop-*'] })
  t.equal(await use(staging, 'shop-staging', 'key'), 403)
  const { hint } = (await deploy(ci, 'shop', [service('web', spread('--secret key'))])).value.error
  await node.ask('PUT', '/v1/secrets/key', { allowed: [hint.split(' ').at(-1)] })
  t.equal(await use(ci, 'shop', 'key'), 200, 'the hint helps')
  t.ok(await isGiven(node, 'shop-web@1.service', 'key'))
  t.equal(await use(staging, 'shop-staging', 'key'), 403)
  await node.ask('PUT', '/v1/secrets/key', { allowed: ['*'] })
  t.equal(await use(staging, 'shop-staging', 'key'), 200)
  await node.ask('PUT', '/v1/secrets/key', { allowed: ['project/shop'] })
  t.notOk(await isGiven(node, 'shop-staging-web@1.service', 'key'))
})

t.test('the secrets of a project go to its services and runs, not to similar names', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const secret = await storeSecret(ci, 'shop')
  const file = spread(`--secret ${secret}`)
  t.equal((await deploy(ci, 'shop', [scheduled('dump', file)])).status, 200)
  t.ok(await isGiven(node, await startRun(node, 'shop-dump'), secret))
  t.equal(await use(node, 'shop-staging', secret), 403)
  t.equal((await node.ask('PUT', '/v1/units/shop-x.service', { file })).status, 403)
})

t.test('a limited token cannot declare that its unit belongs to a project', async (t) => {
  const { node } = await emptyCluster(t)
  const staging = await clientFor(node, { project: 'shop-staging' })
  const file = spread('', '[X-Compose]', 'Project=shop').replace('OrderScope=cluster', '')
  t.equal((await deploy(staging, 'shop-staging', [service('web', file)])).status, 403)
  const team = await clientFor(node, { units: ['shop-*'] })
  t.equal((await team.ask('PUT', '/v1/units/shop-x.service', { file })).status, 403)
})
