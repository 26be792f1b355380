/**
 * `npm run test:long -- compose-cases` runs Compose files on three machines with real engines. The user has a `deploy`
 * token and works on n4, which is outside the cluster and runs no engine.
 */
import path from 'node:path'
import t from 'tap'
import { jangadaPath, waitForNode } from '../../../rack/cluster.ts'
import { readyMachines, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { requestNode } from '../../../rack/demo/view.ts'
import { until } from '../../../rack/until.ts'
import { debianPrograms } from '../../bench/debian-programs.ts'
import {
  machinesOf,
  pageAt,
  type Project,
  projectOn,
  serviceDefaults,
  underLoad,
  waitOptions,
} from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(900_000)

// Debian 12 has only Compose v1.
const dockerCompose = path.join(
  await debianPrograms(['docker-compose'], 'trixie'),
  'usr/libexec/docker/cli-plugins/docker-compose',
)
const hosts = ['n1', 'n2', 'n3']
const laptop = 'n4'
const metadata = { n1: { zone: 'a' }, n2: { zone: 'a' } }
const rack = await startRack(t, { hosts: 4, cluster: { clusterHosts: hosts, metadata } })

const admin = (...words: string[]): Promise<string> => rack.sh('n1', [jangadaPath, ...words])
const project = (name: string): Project => projectOn(rack, name, laptop)
const urlOf = (host: string, port: number): string => `http://${rack.host(host).address}:${port}/`
const waitForReady = (count: number) =>
  waitForStatus(rack, 'n1', `${count} machines`, (status) => readyMachines(status).length === count)

async function powerOn(host: string): Promise<void> {
  await rack.powerOn(host)
  await waitForNode(rack, host)
  await waitForReady(3)
}

/** Repeats the command until its output matches `pattern`, and resolves with that output. */
const waitForOutput = ({ shell }: Project, command: string, pattern: RegExp): Promise<string> => {
  let output = ''
  const errorDetails = async () => output
  const options = { ...waitOptions(`${command} prints ${pattern}`), pollMs: 1000, errorDetails }
  return until(rack.clock, options, async () => {
    output = (await shell(`${command} 2>&1`)).stdout
    return pattern.test(output) ? output : undefined
  })
}

/** The output of `docker inspect` for each running container of the project, except those on lost machines. */
const inspect = async ({ containers }: Project, format: string): Promise<readonly string[]> =>
  Promise.all(
    (await containers())
      .filter(({ active, sub }) => active === 'active' && sub !== 'lost')
      .map(async ({ machineName, containerId = '' }) =>
        (await rack.sh(machineName ?? '', ['docker', 'inspect', '-f', format, containerId])).trim(),
      ),
  )

await waitForReady(3)
await rack.stopService(laptop, 'docker')
// Builds need the permission `privileged`.
const token = await admin('token', 'add', '--scope', 'deploy', '--privileged')
for (const host of ['n1', 'n2']) {
  const endpoint = `https://${rack.host(host).address}:7381`
  const add = ['context', 'add', host, '--endpoint', endpoint, '--token-file', '-']
  await rack.sh(laptop, [jangadaPath, ...add], { input: token })
}
await rack.sh(laptop, [jangadaPath, 'context', 'use', 'n1'])

await t.test('a computer without Docker builds an image and uploads a directory', async (t) => {
  const site = project('site')
  t.match(await site.shell('docker version'), { code: 1, stderr: /Cannot connect/ })
  t.not((await site.shell('jangada --context local machines')).code, 0, 'no node runs here')
  await site.write('conf/greeting', 'uploaded\n')
  await site.write('app/word', 'built\n')
  await site.write('app/Dockerfile', 'FROM busybox:jangada\nCOPY word /word\n')
  await site.write(
    'compose.yaml',
    `services:
  web: {build: ./app, stop_grace_period: 0s, volumes: ["./conf:/conf:ro"], ports: ["8080:80"],
    command: "sh -c 'cat /word /conf/greeting >/www/index.html; exec httpd -fp 80 -h /www'"}`,
  )
  t.match(await site.run('jangada compose up'), /Uploading \.\/conf[^]*Building web/)
  for (const host of hosts)
    t.equal(await pageAt(rack, laptop, urlOf(host, 8080), /\w/), 'built\nuploaded\n')
  t.equal((await site.shell('jangada compose exec web cat /conf/greeting')).stdout, 'uploaded\n')
  await site.run('jangada compose down')
})

await t.test('a migration runs once, after its database is healthy', async (t) => {
  const shop = project('shop')
  const on = (constraint: string) =>
    `deploy: {placement: {constraints: [node.hostname ${constraint}]}}`
  await shop.write(
    'compose.yaml',
    `services:
  db: {${serviceDefaults}, command: "sh -c 'touch /migration; exec httpd -fvvp 5432 -h /'", ${on('== n1')},
    healthcheck: {test: test -e /ready, interval: 1s, retries: 2}}
  migrate: {${serviceDefaults}, command: "wget -qO /dev/null http://db:5432/migration", ${on('!= n1')},
    depends_on: {db: {condition: service_healthy}}}
  app: {${serviceDefaults}, command: sleep 99999, ${on('!= n1')},
    depends_on: {migrate: {condition: service_completed_successfully}}}`,
  )
  const migrations = async () =>
    (await shop.run('jangada compose logs db')).match(/url:\/migration/g)?.length ?? 0
  t.match(await shop.shell('jangada compose up'), {
    code: 1,
    stderr: /db-1 has failed.*health check/,
  })
  t.match(
    await shop.run('jangada compose ps'),
    /app-1 .*waiting until \S*migrate[^]*migrate-1 .*waiting until \S*db\S* is healthy/,
  )
  t.equal(await migrations(), 0)

  await shop.run('jangada compose exec db touch /ready')
  // A container that runs counts as ready only a second later, and `up` starts a service that is not ready.
  await until(rack.clock, waitOptions('all services are ready'), async () => {
    const text = await requestNode(rack, 'n1', 'GET', '/v1/services?project=shop')
    const { services } = JSON.parse(text) as { services: { phase: string }[] }
    return services.every(({ phase }) => phase === 'ready') || undefined
  })
  t.notMatch(await shop.run('jangada compose up'), /created|updated|scaled|started/)
  t.equal(await migrations(), 1)

  const [home = ''] = await machinesOf(shop, 'migrate')
  await rack.powerOff(home)
  await waitForReady(2)
  t.match(await shop.run('jangada compose up'), /app-1 .* running[^]*migrate-1 .* completed/)
  await powerOn(home)
  await shop.run('jangada compose up')
  t.equal(await migrations(), 1, 'the migration has not run again after its machine was lost')
  await shop.run('jangada compose down')
})

await t.test(
  'three replicas share one build, which survives the loss of the builder',
  async (t) => {
    const app = project('app')
    await app.write(
      'app/Dockerfile',
      `FROM busybox:jangada
ARG WORD
RUN --mount=type=cache,target=/c echo $WORD $(cat /proc/sys/kernel/random/uuid) >/word
CMD cat /word; exec sleep 99999`,
    )
    await app.write(
      'compose.yaml',
      `services:
  app: {build: {context: ./app, args: {WORD: "\${WORD:-first}"}}, stop_grace_period: 0s, deploy: {replicas: 3}}`,
    )
    /** Each build writes a random id, so two builds never give the same image. */
    const expectOneImage = async (word: string): Promise<string> => {
      const [image = '', ...others] = await inspect(app, '{{.Image}}')
      t.same(others, [image, image], `three replicas run the ${word} image`)
      const printed = new RegExp(`(app-\\d +\\| ${word} \\S+\\n[^]*){3}`)
      await waitForOutput(app, 'jangada compose logs', printed)
      return image
    }
    // The node that receives the command is the builder.
    const output = await app.run('JANGADA_CONTEXT=n2 jangada compose up')
    t.equal(output.match(/^Building app/gm)?.length, 1)
    t.same(await machinesOf(app, 'app'), hosts)
    const first = await expectOneImage('first')
    await app.run('WORD=second JANGADA_CONTEXT=n2 jangada compose up')
    const second = await expectOneImage('second')
    t.not(second, first)

    await rack.powerOff('n2')
    await waitForReady(2)
    t.notMatch(await app.run('WORD=second jangada compose up'), 'Building')
    t.equal(await expectOneImage('second'), second)
    t.notMatch((await machinesOf(app, 'app')).join(), 'n2')
    await powerOn('n2')
    await app.run('jangada compose down')
  },
)

// The remaining tests run in parallel: they change no machine, and mostly wait.
t.jobs = 3

t.test('a missing ./data becomes a volume that survives "up" and "down"', async (t) => {
  const diary = project('diary')
  await diary.write(
    'compose.yaml',
    `services:
  diary: {${serviceDefaults}, restart: unless-stopped, volumes: ["./data:/data"],
    command: "sh -c 'echo \${ENTRY} >>/data/log; exec sleep 99999'"}`,
  )
  await diary.run('mkdir data && head -c 20000000 /dev/zero >data/old')
  t.match(await diary.shell('ENTRY=none jangada compose up'), {
    code: 1,
    stderr: /--upload \.\/data.*--volume \.\/data/,
  })
  await diary.run('rm -r data')
  await diary.run('ENTRY=first jangada compose up')
  await diary.run('ENTRY=updated jangada compose up')
  await diary.run('jangada compose down')
  await diary.run('ENTRY=again jangada compose up')
  t.equal(
    (await diary.shell('jangada compose -p diary exec diary cat /data/log')).stdout,
    'first\nupdated\nagain\n',
  )
  t.equal(await diary.run('ls'), 'compose.yaml\n')
  await diary.run('jangada compose down')
})

t.test('include, extends, profiles and variables work as in Docker Compose', async (t) => {
  const merged = project('merged')
  await merged.write(
    'compose.yaml',
    `include: [more/compose.yaml]
x-env: &env {TZ: UTC, LEVEL: "\${LEVEL:-info}"}
services:
  base: {image: "busybox:\${TAG:-jangada}", command: env, environment: {<<: *env, PRICE: 5$$}}
  job: {extends: {service: base}, environment: [LEVEL=debug, FROM_SHELL]}
  debug: {extends: {service: base}, profiles: [dev]}
  must: {image: "busybox:jangada", command: "echo \${TOKEN:?set TOKEN first}", restart: no}`,
  )
  await merged.write(
    'more/compose.yaml',
    `services:
  extra: {image: "busybox:jangada", command: "sh -c 'echo $$WHERE $$(cat /note)'", depends_on: [last],
    env_file: extra.env, volumes: ["./note:/note:ro"]}
  last: {image: "busybox:jangada", command: "true"}`,
  )
  await merged.write('more/extra.env', 'WHERE=beside\n')
  await merged.write('more/note', 'the included file\n')
  t.match(await merged.shell('jangada compose up'), {
    code: 1,
    stderr: /compose\.yaml:7: the variable TOKEN must be set.*set TOKEN first/,
  })
  t.notMatch((await admin('compose', 'ls')) + (await admin('unit', 'files')), 'merged')

  await merged.write('.env', 'TOKEN=from-dotenv\n')
  await merged.run('FROM_SHELL=yes jangada compose up')
  const logs = await waitForOutput(merged, 'jangada compose logs', /extra-1 +\|/)
  for (const variable of ['TZ=UTC', 'LEVEL=debug', 'PRICE=5\\$', 'FROM_SHELL=yes'])
    t.match(logs, new RegExp(`^\\w+-job-1 +\\| ${variable}$`, 'm'))
  t.match(logs, /must-1 +\| from-dotenv/)
  t.match(logs, /extra-1 +\| beside the included file/)
  t.same(await machinesOf(merged, 'debug'), [])
  await merged.run('FROM_SHELL=yes jangada compose --profile dev up')
  t.ok(await waitForOutput(merged, 'jangada compose logs debug', /LEVEL=info/))

  // Docker Compose expands short forms and adds defaults. So pass Jangada's output through it too, without variables.
  t.comment((await merged.run(`${dockerCompose} version`)).trim())
  for (const profile of ['', '--profile dev']) {
    const config = `${profile} config`
    await merged.run(`{ FROM_SHELL=yes jangada compose ${config} >printed.yaml; }`)
    t.equal(
      await merged.run(`${dockerCompose} --env-file /dev/null -f printed.yaml ${config}`),
      await merged.run(`FROM_SHELL=yes ${dockerCompose} ${config}`),
      `"${config.trim()}" prints the same project as Docker Compose`,
    )
  }
  await merged.run('jangada compose down')
})

t.test('a confined service waits for an external secret, and reads it', async (t) => {
  const vault = project('vault')
  await vault.write('pin.txt', 'canary-4711\n')
  await vault.run('chmod 600 pin.txt && chown 1000 pin.txt')
  await vault.write(
    'compose.yaml',
    `services:
  vault: {image: "busybox:jangada", user: "1000", read_only: true, tmpfs: ["/tmp:uid=1000"], cap_drop: [ALL],
    init: true, security_opt: ["no-new-privileges:true"], ulimits: {nofile: 2048}, stop_grace_period: 3s,
    logging: {driver: json-file, options: {max-size: 1m}}, ports: ["127.0.0.1:8200:8200"], secrets: [pin, key],
    command: "sh -c 'id -u; ulimit -n; touch /x; cat /run/secrets/pin /run/secrets/key; echo open >/tmp/index.html; exec httpd -fp 8200 -h /tmp'"}
secrets: {pin: {file: ./pin.txt}, key: {external: true}}`,
  )
  await vault.run('jangada compose up --spread --no-wait')
  t.match(await waitForOutput(vault, 'jangada compose ps', /waits/), 'jangada secret set key')
  await rack.sh('n1', [jangadaPath, 'secret', 'set', 'key'], { input: 'canary-key\n' })
  const logs = await waitForOutput(vault, 'jangada compose logs', /canary-key/)
  for (const line of ['1000', '2048', 'touch: /x: Read-only file system', 'canary-4711'])
    t.match(logs, `| ${line}\n`)
  t.match(
    await vault.run('jangada compose exec vault cat /proc/1/status'),
    /Name:\s+docker-init[^]*CapBnd:\s+0+\n[^]*NoNewPrivs:\s+1/,
  )
  t.same(await inspect(vault, '{{.HostConfig.LogConfig}}'), ['{json-file map[max-size:1m]}'])
  for (const host of hosts) {
    t.equal(await pageAt(rack, host, 'http://127.0.0.1:8200/', /\w/), 'open\n')
    const { code } = await rack.exec(laptop, ['curl', '-s', '-m', '5', urlOf(host, 8200)])
    t.equal(code, 7, `${host} refuses connections from outside`)
  }
  for (const command of ['cat vault-vault@1', 'status --json', 'events', 'compose config'])
    t.notMatch(await vault.run(`jangada ${command}`), 'canary', `"${command}" shows no secret`)
  t.notMatch((await inspect(vault, '{{json .}}')).join(), 'canary', '"inspect" shows no secret')
  await vault.run('jangada compose down')
})

t.test('a project waits for a device, and starts on the machine that gets it', async (t) => {
  const home = projectOn(rack, 'home', 'n1')
  await home.write(
    'compose.yaml',
    `services:
  radio: {${serviceDefaults}, command: sleep 99999, devices: ["/dev/ttyUSB7:/dev/radio"]}
  ui: {${serviceDefaults}, command: sleep 99999}`,
  )
  t.equal((await home.shell('jangada compose up')).code, 3)
  const { stdout } = await home.shell('jangada why home-radio@1')
  t.equal(stdout.match(/refused +the machine has no device \/dev\/ttyUSB7/g)?.length, 3)

  // 1 and 3 are the major and minor device numbers of /dev/null.
  await rack.sh('n3', ['mknod', '/dev/ttyUSB7', 'c', '1', '3'])
  await home.waitUntilReported('radio', 'ui')
  for (const service of ['radio', 'ui']) t.same(await machinesOf(home, service), ['n3'])
  t.equal((await home.shell('jangada compose exec radio test -c /dev/radio')).code, 0)
  await home.run('jangada compose down')
})

t.test('a new secret causes a rolling restart, and a wrong one causes no outage', async (t) => {
  const bank = project('bank')
  await bank.write(
    'compose.yaml',
    `services:
  web: {${serviceDefaults}, restart: always, ports: ["8084:80"], secrets: [word],
    command: "sh -c 'grep good /run/secrets/word >/tmp/index.html && exec httpd -fp 80 -h /tmp'",
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 1s, retries: 60},
    deploy: {replicas: 3, update_config: {order: start-first, monitor: 2s}}}
secrets: {word: {external: true}}`,
  )
  const setSecret = (input: string) =>
    rack.sh('n1', [jangadaPath, 'secret', 'set', 'word'], { input })
  const waitForPs = (pattern: RegExp) => waitForOutput(bank, 'jangada compose ps', pattern)
  const ids = async () => (await bank.containers()).map((row) => row.containerId)
  const restartWith = async (secret: string): Promise<void> => {
    const before = await ids()
    await setSecret(secret)
    await until(rack.clock, waitOptions('three new containers are healthy'), async () => {
      const rows = await bank.containers()
      const isNew = ({ containerId, health }: (typeof rows)[number]): boolean =>
        health === 'healthy' && !before.includes(containerId)
      return rows.every(isNew) || undefined
    })
    // This waits until the last turn is over.
    await bank.run('jangada compose start')
  }
  await setSecret('good-1')
  await bank.run('jangada compose up')
  const urls = hosts.map((host) => urlOf(host, 8084))
  for (const url of urls) await pageAt(rack, laptop, url, /good-1/)

  const load = { client: laptop, urls, rate: 5, answersFirst: 1 }
  const { responses, failures } = await underLoad(rack, load, async () => {
    await restartWith('good-2')
    const before = await ids()
    await setSecret('wrong')
    await waitForPs(/web-1 .*exit code 1/)
    await waitForOutput(bank, 'jangada events', /bank-web has paused at bank-web-1/)
    t.same((await ids()).slice(1), before.slice(1), 'the other replicas keep their containers')
    await restartWith('good-3')
  })
  t.same(failures, [], 'no request has failed')
  t.same(Object.keys(responses).toSorted(), ['good-1', 'good-2', 'good-3'])
  t.notMatch(await bank.run('jangada compose up'), /created|updated|scaled|started/)
  await bank.run('jangada compose down')
})

for (const mode of ['no-spread', 'spread']) {
  t.test(`a service waits for the HEALTHCHECK of an image, with --${mode}`, async (t) => {
    const shop = project(`health-${mode}`)
    await shop.write(
      'Dockerfile',
      'FROM busybox:jangada\nHEALTHCHECK --interval=1s --retries=300 CMD test -e /ready\n',
    )
    await shop.write(
      'compose.yaml',
      `services:
  db: {build: ., stop_grace_period: 0s, command: sleep 99999}
  app: {${serviceDefaults}, command: sleep 99999, depends_on: {db: {condition: service_healthy}}}`,
    )
    await shop.run(`jangada compose up --${mode} --no-wait`)
    const waits = /app-1 .*waiting until \S*db\S* is healthy[^]*db-1 .*health: starting/
    t.ok(await waitForOutput(shop, 'jangada compose ps', waits))
    await shop.run('jangada compose exec db touch /ready')
    const runs = /app-1 .* running[^]*db-1 .*\(healthy\)/
    t.ok(await waitForOutput(shop, 'jangada compose ps', runs))
    await shop.run('jangada compose down')
  })
}

t.test('four replicas share two machines, and an event explains a rollback', async (t) => {
  const api = project('api')
  await api.write(
    'compose.yaml',
    `version: "3.8"
services:
  api: {${serviceDefaults}, ports: ["8083:80"], networks: [back],
    command: "sh -c 'hostname >/tmp/index.html; \${RUN:-exec} httpd -fp 80 -h /tmp'",
    healthcheck: {test: "wget -qO- http://127.0.0.1/", interval: 1s, retries: 60},
    deploy: {replicas: 4, placement: {constraints: [node.labels.zone == a], max_replicas_per_node: 2},
      restart_policy: {condition: on-failure}, resources: {limits: {memory: 32M}},
      update_config: {parallelism: 1, order: start-first, failure_action: rollback}}}
networks: {back: {driver: overlay}}`,
  )
  await api.run('jangada compose up')
  t.same(await machinesOf(api, 'api'), ['n1', 'n1', 'n2', 'n2'])
  t.same(new Set(await inspect(api, '{{.HostConfig.Memory}}')), new Set([String(32 * 2 ** 20)]))
  for (const host of hosts) {
    const requests = `for n in $(seq 60); do curl -s -m 2 ${urlOf(host, 8083)}; done | sort -u | wc -l`
    t.ok(await waitForOutput(api, requests, /^4$/m), `four replicas answer through ${host}`)
  }
  const before = await inspect(api, '{{.Id}} {{.State.StartedAt}}')
  t.equal((await api.shell('RUN=false jangada compose up')).code, 1)
  t.match(await admin('events'), /project api was rolled back to revision 1, because .* has failed/)
  t.same(await inspect(api, '{{.Id}} {{.State.StartedAt}}'), before, 'the old containers stay')
  await api.run('jangada compose down')
})

t.test('"run -d --rm" cleans up, and --timeout replaces the grace period', async (t) => {
  const ci = project('ci')
  await ci.write(
    'compose.yaml',
    `services:
  stuck: {image: "busybox:jangada", stop_grace_period: 1h, command: sleep 99999}
  slow: {${serviceDefaults}, volumes: ["log:/log"],
    command: [sh, -c, "trap 'sleep 2; echo flushed >>/log/stops; exit' TERM; sleep 99999 & wait"]}
  tool: {${serviceDefaults}, profiles: [tools], volumes: ["log:/log"], command: httpd -fp 80 -h /log}
volumes: {log: }`,
  )
  await ci.run('jangada compose up --no-spread')
  await ci.run('jangada compose restart -t 1 stuck')
  await ci.run('jangada compose restart -t 60 slow')
  await ci.run('jangada compose run -d --use-aliases --label a=b --name server tool')
  t.equal(
    await pageOfTool(),
    'flushed\n',
    'the service had more time than its grace period, and the alias resolves',
  )
  await ci.run(`jangada compose run -d --rm --name once tool sh -c 'echo ran >>/log/stops; exit 3'`)
  await waitForOutput(ci, 'jangada events', /ci-once-1 was destroyed.*exit code 3/)
  t.notMatch(await admin('unit', 'files'), 'ci-once')
  t.equal(await pageOfTool(), 'flushed\nran\n')
  await ci.run('jangada compose stop --no-wait stuck')
  const host = await ci.host()
  await ci.run('jangada compose down -t 0 --remove-orphans')
  t.equal(await rack.sh(host, ['docker', 'ps', '-aq', '--filter', 'name=ci-']), '')

  async function pageOfTool(): Promise<string> {
    const request = 'until wget -qO- http://tool/stops 2>/dev/null; do sleep 1; done'
    return (await ci.shell(`jangada compose exec -T slow sh -c '${request}'`)).stdout
  }
})
