/**
 * Compose projects that keep all their services on one machine. The rack has three hosts with real engines. For
 * projects whose services run on different machines, see `stack.rack.test.ts`.
 */
import t from 'tap'
import type { ProjectRow } from '../../src/node/api/projects/response-schemas.ts'
import { jangadaPath, waitForNode } from '../../rack/cluster.ts'
import { readyMachines, waitForStatus } from '../../rack/demo/expected-state.ts'
import { until } from '../../rack/until.ts'
import { serviceDefaults, pageAt, type Project, projectOn, waitOptions } from './compose-fixture.ts'
import { startRack } from './rack-fixture.ts'

t.setTimeout(900_000)

// n3 is admitted as a worker: it has no copy of the blobs (uploaded files and built images), and may read only the
// blobs that its units use.
const rack = await startRack(t, { hosts: 3, cluster: { workers: ['n3'] } })
const project = (name: string): Project => projectOn(rack, name)

const jangada = (...words: string[]): Promise<string> =>
  rack.sh('n1', [jangadaPath, ...words], { timeoutMs: 120_000 })

/** Resolves with the page once it matches. */
const page = (host: string, port: number, pattern: RegExp): Promise<string> =>
  pageAt(rack, 'n1', `http://${rack.host(host).address}:${port}/`, pattern)

/**
 * Resolves with the logs of the service once they contain `text`. Output may appear some time after a container
 * starts.
 */
const logsWith = ({ run }: Project, service: string, text: string): Promise<string> =>
  until(rack.clock, { ...waitOptions(`${service} prints ${text}`), pollMs: 1000 }, async () => {
    const logs = await run(`jangada compose logs ${service}`)
    return logs.includes(text) ? logs : undefined
  })

// A node answers before its machine has registered. Until then, the cluster does not know the machine's name.
await waitForStatus(rack, 'n1', 'three machines', (status) => readyMachines(status).length === 3)
await jangada('machine', 'label', 'n2', 'zone=far')
await jangada('machine', 'label', 'n3', 'zone=far')
/** Keeps a service off n1, which runs the commands. */
const notOnN1 = 'deploy: {placement: {constraints: [node.labels.zone == far]}}'

const shopFile = `services:
  store: {${serviceDefaults}, container_name: one-store, networks: [back], volumes: ["./data:/d"], ${notOnN1},
    command: "sh -c 'echo x >>/d/index.html; sleep 1; exec httpd -fp 9000 -h /d'",
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:9000/"], interval: 500ms, retries: 60}}
  migrate: {${serviceDefaults}, networks: [back], volumes: ["log:/log"], depends_on: {store: {condition: service_healthy}},
    command: "sh -c 'wget -qO- http://one-store:9000/ >>/log/migrations'"}
  web: {${serviceDefaults}, restart: always, networks: [front, back], ports: ["8080:80"], volumes: ["log:/log:ro"],
    depends_on: {migrate: {condition: service_completed_successfully}},
    command: "sh -c 'while :; do wget -qO /tmp/index.html http://store:9000/; sleep 1; done & exec httpd -fp 80 -h /tmp'"}
networks: {front: , back: {internal: true}}
volumes: {log: }`

await t.test('services start in order, find each other by name, and keep their data', async (t) => {
  const shop = project('shop')
  await shop.write('compose.yaml', shopFile)
  const output = await shop.run('jangada compose up --no-spread -d')
  t.match(output, /store-1: running \(healthy\)[^]*web-1: running/)
  const { units } = JSON.parse(await shop.run('jangada compose ps --json')) as ProjectRow
  const host = units[0]?.machineName ?? ''
  t.match(output, new RegExp(`web-1 +${host} +${rack.host(host).address}:8080->80/tcp +running`))
  t.equal(await page(host, 8080, /x/), 'x\n')
  t.equal(await shop.run('ls'), 'compose.yaml\n', 'no directory appears beside the file')
  t.notMatch(
    await shop.run('jangada compose up --no-spread'),
    /created|updated|scaled|started/,
    'a second "up" changes nothing',
  )

  await rack.powerOff(host)
  await until(rack.clock, waitOptions('the machine is lost'), async () =>
    (await shop.containers()).some(({ sub }) => sub === 'lost') ? true : undefined,
  )
  t.match(await jangada('why', 'shop-store@1'), /its volume shop_data-\w+ is on/)
  await rack.powerOn(host)
  await waitForNode(rack, host)
  t.equal(await page(host, 8080, /x\nx/), 'x\nx\n', 'the data has survived')
  await shop.waitUntilReported('store', 'web')
  t.equal(
    await shop.run('jangada compose exec web cat /log/migrations'),
    'x\n',
    'the migration has run once',
  )
  const job = `sh -c 'wget -qO- http://store:9000/; echo $WORD; cat /log/migrations; exit 3'`
  t.match(await shop.shell(`jangada compose run --rm -e WORD=once web ${job}`), {
    code: 3,
    stdout: /^x\nx\nonce\nx\n$/,
  })
  const piped = `head -c 300000 /dev/urandom >/run/in; jangada compose run --no-deps --entrypoint 'sh -c' web cat </run/in | cmp - /run/in`
  t.equal(
    await shop.run(piped),
    '',
    'binary data passes through a one-off container, in both directions',
  )
  t.match(await shop.shell('jangada compose run --no-deps web no-such-program'), {
    code: 1,
    stderr: /"no-such-program": executable file not found/,
  })
  t.equal(await shop.run('jangada compose run --no-deps web yes | head -1'), 'y\n')
  t.match(await shop.shell('jangada compose run --no-deps web echo dump >/dev/full'), {
    code: 1,
    stderr: 'ENOSPC',
  })
  t.notMatch(await jangada('unit', 'files'), 'web-run', 'the one-off container is removed')
  await shop.run('jangada compose down')
  t.match(await jangada('volumes'), /shop_log/, 'the volumes stay')
})

await t.test('files, variables, secrets and a built image move with the project', async (t) => {
  const site = project('site')
  await site.write('www/index.html', 'first page\n')
  await site.write('site.env', 'GREETING="hello $(there)"\n')
  await site.write('pin.txt', 'canary-4711')
  await site.write(
    'compose.yaml',
    `services:
  site: {${serviceDefaults}, command: httpd -fp 80 -h /www, ports: ["8081:80"], env_file: site.env, ${notOnN1},
    volumes: ["./www:/www:ro"], configs: [{source: robots, target: /etc/robots.txt, mode: 0440}], secrets: [pin]}
  app: {build: {context: ./app, args: {WORD: "\${WORD:-first}"}}, stop_grace_period: 0s, command: "sh -c 'cat /word; sleep 99999'"}
configs: {robots: {content: "Disallow: \${HIDE:-/}"}}
secrets: {pin: {file: ./pin.txt}}`,
  )
  await site.write(
    'app/Dockerfile',
    'FROM busybox:jangada\nARG WORD\nRUN --mount=type=cache,target=/c echo $WORD >/word\n',
  )
  t.match(await site.run('jangada compose up --no-spread'), /Building app\n[^]*RUN --mount/)
  const originalHost = await site.host()
  await jangada('machine', 'drain', originalHost)
  const host = await site.host()
  t.same(new Set((await site.containers()).map(({ machineName }) => machineName)), new Set([host]))
  t.not(host, originalHost)
  t.equal(await page(host, 8081, /page/), 'first page\n')
  await site.waitUntilReported('site', 'app')
  const inside = 'echo $GREETING; stat -c %A /etc/robots.txt; cat /etc/robots.txt /run/secrets/pin'
  t.equal(
    await site.run(`jangada compose exec site sh -c '${inside}'`),
    'hello $(there)\n-r--r-----\nDisallow: /canary-4711',
  )
  t.notMatch(await jangada('cat', 'site-site@1'), /canary|hello/)
  t.match(await logsWith(site, 'app', 'app-1 |'), 'app-1 | first\n')
  await jangada('machine', 'undrain', originalHost)

  await site.write('www/index.html', 'second page\n')
  const update = await site.run('jangada compose up --no-spread')
  t.match(update, 'site: updated')
  t.notMatch(update, /Building|app: updated/, 'only the service with the changed file restarts')
  t.equal(await page(host, 8081, /page/), 'second page\n')
  t.match(await site.run('WORD=second jangada compose up --no-spread'), 'app: updated')
  t.match(await logsWith(site, 'app', 'app-1 |'), 'app-1 | second\n')

  await site.run('jangada compose rollback --to 1')
  await rack.powerOff(host)
  t.equal(
    await page(originalHost, 8081, /page/),
    'first page\n',
    'the first revision runs on the other machine',
  )
  await rack.powerOn(host)
  await waitForNode(rack, host)
  await site.run('jangada compose down')
  t.notMatch(await jangada('secret', 'ls'), 'site_', 'the secrets are removed with the project')
})

// The remaining tests run in parallel: they change no machine, and mostly wait for timers.
t.jobs = 2

t.test('a service shares the network of another, and restarts with it', async (t) => {
  const vpn = project('vpn')
  await vpn.write(
    'compose.yaml',
    `services:
  tunnel: {${serviceDefaults}, restart: always, command: sleep 99999, ports: ["8090:80"]}
  site: {${serviceDefaults}, command: "sh -c 'echo up >/tmp/index.html; exec httpd -fp 80 -h /tmp'", network_mode: "service:tunnel"}
  worker: {${serviceDefaults}, command: "sh -c 'wget -qO- http://tunnel/ && sleep 99999'", restart: on-failure, depends_on: [site]}`,
  )
  await vpn.run('jangada compose up --no-spread')
  const host = await vpn.host()
  await page(host, 8090, /up/)
  const idsOf = async (service: string): Promise<(string | undefined)[]> =>
    (await vpn.containers())
      .filter((row) => row.service === service)
      .map(({ containerId }) => containerId)
  const [tunnel = ''] = await idsOf('tunnel')
  const [site] = await idsOf('site')
  await rack.sh(host, ['docker', 'kill', tunnel])
  await until(rack.clock, waitOptions('site has a new container'), async () => {
    const [id] = await idsOf('site')
    return id !== undefined && id !== site ? true : undefined
  })
  await page(host, 8090, /up/)
  await vpn.run('jangada compose scale worker=2')
  t.equal((await idsOf('worker')).length, 2)
  await logsWith(vpn, 'worker', 'worker-2 | up')
  await vpn.run('jangada compose stop worker')
  t.match(await vpn.run('jangada compose logs worker'), 'worker-2 | up')
  t.match(await vpn.shell('jangada compose exec worker ls'), {
    stderr: /worker-1 does not run \(stopped/,
  })
  await vpn.run('jangada compose restart worker')
  await vpn.run('jangada compose down')
  await until(rack.clock, waitOptions('the unused network is removed'), async () =>
    (await rack.sh(host, ['docker', 'network', 'ls'])).includes('vpn_default') ? undefined : true,
  )
})

t.test('replicas are updated one by one, and a failed update is rolled back', async (t) => {
  const api = project('api')
  await api.write(
    'compose.yaml',
    `services:
  api: {${serviceDefaults}, command: "sh -c 'echo $$V >/tmp/index.html; test $$V != bad && exec httpd -fp 80 -h /tmp'",
    environment: [V], healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 500ms, retries: 60},
    deploy: {replicas: 3, update_config: {monitor: 1s, failure_action: rollback}}}`,
  )
  await api.run('V=1 jangada compose up --no-spread')
  await api.run('V=2 jangada compose up --no-spread')
  const host = await api.host()
  const containers = await api.containers()
  const ids = containers.map(({ containerId = '' }) => containerId)
  const starts = await rack.sh(host, ['docker', 'inspect', '-f', '{{.State.StartedAt}}', ...ids])
  const [first = 0, second = 0, third = 0] = starts
    .split('\n', 3)
    .map(Date.parse)
    .toSorted((a, b) => a - b)
  t.ok(
    second - first >= 1000 && third - second >= 1000,
    'each new replica ran for the monitor time of 1 s before the next replica was replaced',
  )

  t.match(await api.shell('V=bad jangada compose up --no-spread'), {
    code: 1,
    stderr: /has failed[^]*The cluster goes back from revision 3 to the services of revision 2/,
  })
  const kept = (await api.containers()).filter(({ containerId = '' }) => ids.includes(containerId))
  t.equal(kept.length, 2, 'the other replicas have not restarted')
  t.equal(await api.run('jangada compose exec api cat /tmp/index.html'), '2\n')

  const network = '\nnetworks: {default: {internal: true}}\n'
  await api.shell('cat >>compose.yaml', network)
  await t.resolves(
    api.run('V=2 jangada compose up --no-spread'),
    'a changed network does not block the update',
  )
  await api.run('jangada compose down')
})

t.test('hooks prepare a volume, and run after the start and before the stop', async (t) => {
  const app = project('hooks')
  const note = (text: string): string => `command: "sh -c 'echo ${text} >>/d/log'"`
  await app.write('app.env', 'A=file\nB=file\n')
  await app.write(
    'compose.yaml',
    `services:
  app: {image: "busybox:jangada", init: true, user: "7", cap_drop: [ALL], volumes: ["data:/d"], env_file: app.env,
    command: sleep 99999, environment: [CODE],
    pre_start: [{command: "sh -c 'echo migrating; echo pre $$A $$B >>/d/log; chown -R 7 /d'", environment: {B: hook}}],
    post_start: [{${note('post $$(id -u) $$PWD')}, working_dir: /d}, {command: "sh -c 'echo no cache; exit $$CODE'"}],
    pre_stop: [{${note('stop')}}]}
volumes: {data: }`,
  )
  await app.run('CODE=0 jangada compose up --no-spread')
  await logsWith(app, 'app', 'migrating')
  t.match(await app.shell('CODE=4 jangada compose up --no-spread'), {
    code: 1,
    stderr: /post-start hook 2 has failed: exit code 4: "no cache"/,
  })
  const start = 'pre file hook\npost 7 /d\n'
  const log = await app.shell('jangada compose run --rm -T app cat /d/log')
  t.equal(log.stdout, `${start}stop\n${start}`)
  await app.run('jangada compose down')
})

t.test('"compose restart" goes on if the command gets SIGHUP', async (t) => {
  const slow = project('slow')
  const service = '{image: "busybox:jangada", command: sleep 99999, stop_grace_period: 1h}'
  await slow.write('compose.yaml', `services: {web: ${service}}`)
  await slow.run('jangada compose up --no-spread')
  const host = await slow.host()
  const [old] = await slow.containers()
  const { stdout } = await slow.shell(`{ jangada compose restart & }
    until jangada compose ps | grep -q stopping || ! kill -0 $!; do sleep 0.2; done
    kill -HUP $! && echo signalled; wait $!; echo code $?`)
  t.match(stdout, /signalled[^]*code [1-9]/, 'the signal came while the container stopped')
  await rack.sh(host, ['docker', 'kill', old?.containerId ?? ''])
  await until(rack.clock, waitOptions('a new container runs'), async () => {
    const [row] = await slow.containers()
    return (row?.active === 'active' && row.containerId !== old?.containerId) || undefined
  })
  await slow.run('jangada compose down -t 0')
})

t.test('"up" says what has failed', async (t) => {
  const broken = project('broken')
  // Without a health check, "up" succeeds once a container has run for a second, so it could miss an exit that is
  // reported late. The health check below never passes, so "up" waits for the exit.
  await broken.write(
    'compose.yaml',
    `services:
  job: {${serviceDefaults}, command: "sh -c 'echo no database; exit 3'", healthcheck: {test: "false", interval: 1h}}`,
  )
  t.match(await broken.shell('jangada compose up --no-spread'), {
    code: 1,
    stderr: /job-1 has failed: exit code 3/,
  })
  await broken.write('Dockerfile', 'FROM busybox:jangada\nRUN echo no compiler; exit 7\n')
  await broken.write('compose.yaml', 'services: {job: {build: .}}')
  t.match(await broken.shell('jangada compose up --no-spread'), {
    code: 1,
    stderr: /no compiler[^]*cannot build job: .*7/,
  })
})
