/** The check used the ports that the scheduler reserves. Those leave out ranges, and addresses from variables. */
import t from 'tap'
import {
  clientFor,
  deploy,
  emptyCluster,
  scheduled,
  service,
  spread,
} from '../../node/api/projects/two-projects.ts'
import { makeNode, unitFile } from '../../node/api/fixture.ts'

const blog = (...lines: string[]) => [service('web', spread('', 'OverlayNetwork=blog', ...lines))]
const publishing = (flags: string) => [service('web', spread(flags))]
const formsOf = (port: number): string[] => [
  `-p ${port}-${port + 1}:80`,
  `-p ${port - 5}-${port + 5}:80`,
  `-p \${COREOS_PRIVATE_IPV4}:${port}:80`,
  `-p 10.77.0.1:${port}:80`,
  `-p [::]:${port}:80`,
]

t.test("a token for a project gets neither a service port nor the proxy's", async (t) => {
  const { node, ci } = await emptyCluster(t)
  await deploy(node, 'blog', blog('ServicePort=8002:80', 'ServiceHost=blog.test:80'))
  for (const flags of [...formsOf(8002), ...formsOf(443)])
    t.equal((await deploy(ci, 'shop', publishing(flags))).status, 409, flags)
  for (const flags of [...formsOf(9000), '-p 8002:80/udp', '-p 80', '-P'])
    t.equal((await deploy(ci, 'shop', publishing(flags))).status, 200, flags)
})

t.test('it gets no port that another unit publishes in such a form', async (t) => {
  const { node, ci } = await emptyCluster(t)
  const taker = [service('web', spread('', 'OverlayNetwork=shop_default', 'ServicePort=8002:80'))]
  for (const flags of formsOf(8002)) {
    await node.ask('PUT', '/v1/units/mail.service', { file: spread(flags), replace: true })
    t.equal((await deploy(ci, 'shop', taker)).status, 409, flags)
  }
})

t.test('the engine may not choose a port that is taken', async (t) => {
  const { node, ci } = await emptyCluster(t)
  await deploy(node, 'blog', blog('ServicePort=40000:80'))
  for (const flags of ['-p 80', '-p 0:80', '-P'])
    t.equal((await deploy(ci, 'shop', publishing(flags))).status, 409, flags)
})

t.test('a project that comes later is told that the token has its port', async (t) => {
  for (const [port, line] of [
    [8002, 'ServicePort=8002:80'],
    [443, 'ServiceHost=blog.test:80'],
  ] as const) {
    const { node, ci } = await emptyCluster(t)
    for (const flags of formsOf(port)) {
      await ci.ask('DELETE', '/v1/projects/shop')
      t.equal((await deploy(ci, 'shop', publishing(flags))).status, 200, flags)
      t.equal((await deploy(node, 'blog', blog(line))).status, 409, flags)
    }
  }
})

t.test("an administrator's rollback gives the token's file no port of others", async (t) => {
  for (const [port, line] of [
    [8002, 'ServicePort=8002:80'],
    [443, 'ServiceHost=blog.test:80'],
  ] as const) {
    const { node, ci } = await emptyCluster(t)
    await deploy(ci, 'shop', [service('web', spread(`-p 10.77.0.1:${port}:80`), 0)])
    await deploy(ci, 'shop', [service('web', spread(''), 0)])
    t.equal((await deploy(node, 'blog', blog(line))).status, 200)
    t.equal((await node.ask('POST', '/v1/projects/shop/rollback', { to: 1 })).status, 409, line)
  }
})

t.test("the proxy's port counts as taken while the service has no unit with it", async (t) => {
  const { node, ci } = await emptyCluster(t)
  t.equal((await deploy(ci, 'shop', [service('web', spread('-p 443:80'), 0)])).status, 200)
  const later = await deploy(node, 'blog', blog('ServiceHost=blog.test:80'))
  t.equal(later.status, 409, 'an autoscaler would create the unit')
})

t.test("the proxy's port counts as taken while a new file waits for its turn", async (t) => {
  // Without a rollout controller, the turn never comes.
  const node = await makeNode()
  const team = await clientFor(node, { units: ['team*'] })
  for (const flags of ['', '-p 443:80']) {
    const file = unitFile(`${flags} busybox true`, '[X-Fleet]\nUpdateParallelism=1\n')
    await team.ask('PUT', '/v1/units/team@1.service', { file, desired: 'launched', replace: true })
  }
  const file = spread('', 'OverlayNetwork=blog', 'ServiceHost=blog.test:80')
  t.equal((await node.ask('PUT', '/v1/units/blog.service', { file })).status, 409)
})

t.test('replicas and runs that come later get no port that was not checked', async (t) => {
  const { ci } = await emptyCluster(t)
  for (const spec of [
    service('web', spread('-p 800%i:80')),
    service('web', spread('-p %i:80')),
    service('web', spread('', 'OverlayNetwork=shop_default', 'ServiceHost=a%i.test:80')),
    scheduled('dump', spread('-p 800${JANGADA_ATTEMPT}:80')),
  ])
    t.equal((await deploy(ci, 'shop', [spec])).status, 403, spec.file)
})

t.test("a token for some units does not get the proxy's ports, not even in a job", async (t) => {
  const { node } = await emptyCluster(t)
  await deploy(node, 'blog', blog('ServiceHost=blog.test:80'))
  const team = await clientFor(node, { units: ['team*'] })
  for (const flags of formsOf(443)) {
    const file = unitFile(`${flags} busybox true`)
    t.equal((await team.ask('PUT', '/v1/units/team.service', { file })).status, 409, flags)
    t.equal((await team.ask('PUT', '/v1/jobs/team', { file })).status, 403, flags)
  }
})
