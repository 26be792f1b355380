/**
 * `npm run test:long -- deadlocked-engine`: the engine of one host stops responding during a job, and the node restarts
 * the engine. The job ends, and a service on that host keeps its container.
 *
 * A real deadlock cannot be produced at will. So a proxy replaces the engine's socket. Like a deadlocked dockerd, it
 * responds only to `docker version` and `docker ps`, until dockerd has been restarted.
 */
import t from 'tap'
import { containerStarts } from '../../../rack/demo/cluster-steps.ts'
import { jangada, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { statusOf } from '../../../rack/demo/view.ts'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { startRack, waitFor } from '../../scenarios/rack-fixture.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'
import { withoutLoadConditions } from '../../support/host-conditions.ts'

t.setTimeout(600_000)

const proxy = `
const fs = require('node:fs'), http = require('node:http')
const [socket, moved] = ['/run/docker.sock', '/run/moved.sock']
const enginePid = fs.readFileSync('/run/docker.pid', 'utf8')
fs.renameSync(socket, moved)
http.createServer((request, response) => {
  if (!/\\/(version|containers\\/json)/.test(request.url)) return
  http.get({ socketPath: moved, path: request.url }, (answer) => {
    answer.pipe(response.writeHead(answer.statusCode, answer.headers))
  })
}).listen(socket)
setInterval(() => {
  if (fs.existsSync('/proc/' + enginePid)) return
  fs.renameSync(moved, socket)
  process.kill(process.pid, 'SIGKILL')
}, 20)`

const rack = await startRack(t, { hosts: 3, cluster: { metadata: { n2: { name: 'n2' } } } })

await t.test('a job ends although an engine deadlocks, and a service keeps running', async (t) => {
  const client = new UnitClient(rack, 'n1')
  await client.start('web.service', unitFile('MachineMetadata=name=n2'))
  await client.waitUntilActive('web.service')
  const before = await containerStarts(rack, ['n2'])

  const input = `[Container]\nImage=${busyboxImage}\nExec=sleep 20\n`
  await rack.sh('n1', ['sh', '-c', 'cat > /run/load.service'], { input })
  await jangada(rack, 'n1', 'job', 'start', '/run/load.service', '--range', '1..6', '--detach')
  await waitFor(
    rack,
    'a row runs on n2',
    async () => /^load@.* active +running +n2$/m.test(await jangada(rack, 'n1', 'units', '--all')),
    500,
  )
  await rack.sh('n2', ['sh', '-c', 'cat > /run/proxy.cjs'], { input: proxy })
  await rack.sh('n2', ['systemd-run', process.execPath, '/run/proxy.cjs'])
  // Restart the node, because its open connections would bypass the proxy.
  await rack.signalService('n2', 'jangada', 'TERM')

  await waitForStatus(rack, 'n1', 'n2 has the condition EngineReady=false', ({ machines }) =>
    machines.some(({ conditions }) => conditions.some(({ type }) => type === 'EngineReady')),
  )
  t.match(await jangada(rack, 'n1', 'events'), /n2 has not answered "docker network ls"/)
  await until(
    rack.clock,
    { what: 'the job has ended', timeoutMs: 240_000, pollMs: 2000 },
    async () =>
      /succeeded +0 +6\/6/.test(await jangada(rack, 'n1', 'job', 'ls')) ? true : undefined,
  )
  t.match(await jangada(rack, 'n1', 'events'), /n2 has deadlocked, and was restarted/)
  await waitFor(rack, 'n2 is healthy again', async () => {
    const { machines } = await statusOf(rack, 'n1')
    return machines.every(({ conditions }) => withoutLoadConditions(conditions).length === 0)
  })
  t.same(await containerStarts(rack, ['n2']), before, 'the service has kept its container')
})
