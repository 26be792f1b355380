/** `jangada compose` against a node whose agents are simulated. `scenarios/compose` has real engines. */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { machineId } from '../../../src/base/ids.ts'
import { blobImageName } from '../../../src/base/units/blobs.ts'
import { oneOffDescription } from '../../../src/core/compose/unit-file.ts'
import { binaryFeatureLevel } from '../../../src/core/records/features.ts'
import { jobs, members } from '../../../src/core/records/keyspace.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import { readScaleTarget } from '../../../src/node/api/autoscalers/target.ts'
import { permissionsOf } from '../../../src/node/api/permissions.ts'
import { decideAndCommit } from '../../../src/node/cluster-state/record-access.ts'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import { openFile } from '../../../src/platform/files/file-tree.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { normalizeComposeArguments } from '../../../src/tools/cli/compose/compose.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { startWithRetries } from '../../../src/tools/cli/unit-changes/restart-units.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { ids, machine, type Node, putUnitState } from '../../node/api/fixture.ts'
import { memoryBlobs } from '../../node/jobs/memory-blobs.ts'
import { makeTestCluster, pipedTerminal, simulateAgents } from './fixture.ts'

/** Sets up a cluster and a directory for the Compose project `setUpShop`. Time passes only while a command sleeps. */
async function setUpShop(
  t: Test,
  outcome?: Parameters<typeof simulateAgents>[2],
  api: Partial<ApiContext> = {},
) {
  const commands: unknown[] = []
  const { node, jangada } = await makeTestCluster(t, {
    async *unitExec(_target, command) {
      commands.push(command)
      yield { kind: 'exit', code: 0 }
    },
    ...api,
  })
  simulateAgents(t, node, outcome)
  const directory = t.testdir()
  let nowMs = 0
  return {
    node,
    commands,
    jangada,
    directory,
    write: (...services: readonly string[]): void => {
      const lines = ['name: shop', 'services:', ...services.map((each) => `  ${each}`)]
      writeFileSync(path.join(directory, 'compose.yaml'), lines.join('\n'))
    },
    compose: (line: string, changes: Partial<CliEnvironment> = {}) =>
      jangada(`compose ${line}`, {
        projectFiles: async () => ({
          ...projectFiles(directory),
          variables: { FROM_SHELL: 'yes' },
        }),
        openFile,
        terminal: pipedTerminal(''),
        monotonicMs: () => nowMs,
        sleep: async (ms) => {
          nowMs += ms
          await new Promise(setImmediate)
        },
        ...changes,
      }),
  }
}

const web = 'web: {image: "web:1", ports: ["8080:80"]}'
const db = 'db: {image: "db:1"}'

t.test('"up" replaces only what has changed, and "rollback" undoes the change', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(web, db)
  t.match(await compose('up -d'), {
    code: 0,
    out: /web-1 +n1 +10\.77\.0\.1:8080->80\/tcp +running/,
  })
  write(web.replace('web:1', 'web:2'), db)
  const { err } = await compose('up')
  t.match(err, 'web-1: replaced')
  t.notMatch(err, 'db-1')
  t.match(await compose('rollback'), {
    code: 0,
    err: /revision 2 to .* revision 1\nweb-1: replaced/,
  })
  t.match((await jangada('cat shop-web@1')).out, 'web:1')
  t.match((await compose('ls')).out, /shop +3 .* n1 +running\(2\)/)
})

t.test('"up --canary" updates the first containers, and the next "up" the others', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  const images = () =>
    Promise.all(
      [1, 2, 3].map(async (n) => /db:\d/.exec((await jangada(`cat shop-db@${n}`)).out)?.[0]),
    )
  write('db: {image: "db:1", scale: 3}')
  await compose('up')
  write('db: {image: "db:2", scale: 3}')
  t.match(await compose('up --canary 1'), {
    code: 0,
    err: /db: 1 of 3 containers run the new version/,
  })
  t.same(await images(), ['db:2', 'db:1', 'db:1'])
  await compose('up')
  t.same(await images(), ['db:2', 'db:2', 'db:2'])
})

/** Sets the number of containers of `db`, as its autoscaler does. */
async function autoscaleDb({ context, store }: Node, count: number): Promise<void> {
  const target = await readScaleTarget(context, 'shop-db@.service')
  await decideAndCommit(store, () => target.decideCount(permissionsOf({ kind: 'root' }), count))
}

t.test('"up", canaries and "rollback" keep the replica count of an autoscaler', async (t) => {
  const { write, compose, jangada, node } = await setUpShop(t)
  write(db)
  await compose('up')
  await jangada('autoscale set shop/db --max 9 --memory 1G')
  await autoscaleDb(node, 3)
  t.match(await compose('scale db=1'), { code: 2, err: /an autoscaler sets the number/ })
  write(db.replace('db:1', 'db:2'))
  t.match((await compose('up --canary 1')).err, /db: 1 of 3 containers run the new version/)
  await autoscaleDb(node, 4)
  await compose('rollback')
  t.match((await compose('ls')).out, /shop +3 .*running\(4\)/)
  await jangada('autoscale rm shop/db')
  await compose('up')
  t.match((await compose('ls')).out, /running\(1\)/, 'the file sets the replica count again')
})

t.test('"stop" pauses the autoscaler of a service without containers', async (t) => {
  const { write, compose, jangada, node } = await setUpShop(t)
  write(db)
  await compose('up')
  await jangada('autoscale set shop/db --max 9 --memory 1G')
  await autoscaleDb(node, 0)
  const whyPaused = async () => (await readScaleTarget(node.context, 'shop-db@.service')).whyPaused
  t.equal((await compose('stop db')).code, 0)
  t.match(await whyPaused(), 'the service is stopped')
  t.equal((await compose('start db')).code, 0)
  t.equal(await whyPaused(), undefined)
})

t.test('"up" does not wait for a container that an autoscaler has removed', async (t) => {
  const replaced = Promise.withResolvers<void>()
  let isUpdating = false
  const { write, compose, jangada, node } = await setUpShop(t, (name) => {
    if (name !== 'shop-db@2.service') return 'runs'
    if (isUpdating) replaced.resolve()
    return 'waits'
  })
  write('db: {image: "db:1", scale: 2}')
  await compose('up --no-wait')
  await jangada('autoscale set shop/db --max 9 --memory 1G')
  isUpdating = true
  write('db: {image: "db:2"}')
  const [up] = await Promise.all([compose('up'), replaced.promise.then(() => autoscaleDb(node, 1))])
  t.match(up, { code: 0, err: /db-2: replaced/ })
})

t.test('a later "up" keeps --spread, and conflicts with another project are refused', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web)
  t.match(await compose('up --spread'), { code: 0, out: /\*:8080->80/ })
  t.notMatch((await compose('up')).err, 'replaced')
  t.match(await compose('-p other up --spread'), {
    code: 1,
    err: /shop already publishes 8080\/tcp/,
  })
  write('db: {image: "db:1", network_mode: shop_default}')
  t.match(await compose('-p other up'), { code: 1, err: /could not reach each other[^]*--spread/ })
})

t.test('a service that is no longer in the file runs until the user removes it', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web, db)
  await compose('up')
  write(web)
  t.match(await compose('up'), { err: /db is no longer in the file/, out: /db-1 .*running/ })
  t.notMatch((await compose('up --remove-orphans')).out, 'db-1')
})

t.test('a file with a mistake changes nothing, and the error names its line', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(db, 'web: {image: "web:1", prots: ["80:80"]}')
  t.match(await compose('up'), { code: 1, err: /compose\.yaml:4: .*prots/ })
  t.match((await compose('ls --json')).out, /"projects": ?\[\]/)
})

t.test('a constraint with != excludes every machine of that name', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t)
  const twin = machineId('e'.repeat(32))
  node.store.put(machine(twin, 'n2'))
  const awayFrom = (name: string): string =>
    `db: {image: "db:1", deploy: {placement: {constraints: [node.hostname != ${name}]}}}`
  write(awayFrom('n9'))
  t.match(await compose('up'), { code: 1, err: /services.db: the cluster has no machine n9/ })
  write(awayFrom('n2'))
  await compose('up')
  const { out } = await jangada('cat shop-db@1')
  t.same(new Set(out.match(/(?<=^ExcludeMachineID=).*/gm)), new Set([ids.n2, twin]))
})

t.test('"scale" refuses containers that would need the same port', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web, db)
  await compose('up')
  t.match(await compose('scale web=2'), { code: 2, err: /cannot publish the same port/ })
  t.match(await compose('scale cache=2'), { code: 1, err: /no service cache[^]*db, web/ })
  t.match(await compose('scale db=2'), { code: 0, out: /db-2 .*running/ })
})

t.test('"up" fails when a service fails, and says what to do next', async (t) => {
  const { write, compose } = await setUpShop(t, (name) => (name.includes('db') ? 'fails' : 'runs'))
  write(web, db)
  t.match(await compose('up'), { code: 1, err: /db-1 has failed.*\nnext: jangada compose logs db/ })
})

t.test('"up --force-recreate" replaces a service that has not changed', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(db)
  await compose('up')
  t.notMatch((await compose('up')).err, 'replaced')
  t.match(await compose('up --force-recreate'), { code: 0, err: /db-1: replaced/ })
})

const withLabel = (value: string): string => `\nnetworks: {default: {labels: {a: ${value}}}}`

t.test('"secret set" restarts only the services with that external secret or config', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  const set = async (name: string, value: string) =>
    (await jangada(`secret set ${name}`, { terminal: pipedTerminal(value) })).out
  const replaced = async () => (await compose('up')).err.match(/\S+(?=: replaced)/g) ?? []
  write(
    'web: {image: "web:1", secrets: [key]}',
    'proxy: {image: "proxy:1", configs: [rules]}',
    `${db}\nsecrets: {key: {external: true, name: api-key}}\nconfigs: {rules: {external: true}}`,
  )
  for (const name of ['api-key', 'rules']) await set(name, 'one')
  await compose('up')
  await jangada('secret allow api-key shop-*')
  t.equal(await set('rules', 'one'), 'Secret rules already has this value\n')
  t.same(await replaced(), [])

  t.match(await set('api-key', 'two'), /restarts .*: shop-web@1\.service\n/)
  t.match(await set('rules', 'two'), /restarts .*: shop-proxy@1\.service\n/)
  t.same(await replaced(), [], '"up" does not restart them again')
  await compose('up --force-recreate')
  t.same(await replaced(), [])

  await jangada('secret rm api-key --force')
  t.same(await replaced(), [], 'a new container could not start without the secret')
  t.match(await set('api-key', 'three'), /restarts .*: shop-web@1\.service\n/)
})

t.test('"up SERVICE" refuses to change a network that another service uses', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(web, db, withLabel('one'))
  await compose('up')
  write(web, db, withLabel('two'))
  t.match(await compose('up web'), { code: 2, err: /db is not part .* settings change/ })
  t.match((await jangada('cat shop-web@1')).out, 'a=one')
  write(web, withLabel('two'))
  t.match(await compose('up'), { code: 2, err: /next: .*--remove-orphans/ })
  t.equal((await compose('up --remove-orphans')).code, 0)
})

t.test('"up" warns once if no second member has taken its files', async (t) => {
  const blobs = { ...memoryBlobs(), exists: async () => true, replicate: async () => copies }
  let copies = 1
  const { node, write, compose, directory } = await setUpShop(t, undefined, { blobs })
  for (const name of ['a', 'b']) writeFileSync(path.join(directory, name), name)
  write('db: {image: "db:1"}', 'web: {image: "web:1", volumes: ["./a:/a:ro", "./b:/b:ro"]}')
  const warnings = async () => (await compose('up --no-wait')).err.match(/^warning: .*/gm) ?? []
  t.same(await warnings(), [], 'a cluster with one member has only one copy of everything')
  for (const [at, id] of ['1'.repeat(32), '2'.repeat(32)].entries()) {
    const member = { memberId: at + 1, machineId: id, address: '', incarnation: '', addedMs: 0 }
    node.store.put(members.put({ v: 1, ...member }, String(at + 1)))
  }
  t.match(
    (await warnings()).join('\n'),
    /^warning: compose.yaml:4: only one member has .* web\b.*$/,
  )
  copies = 2
  t.same(await warnings(), [])
})

t.test('a privileged service reuses no image that an unprivileged token recorded', async (t) => {
  const [built, foreign] = ['a'.repeat(64), 'b'.repeat(64)]
  const { node, write, compose, jangada, directory } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async () => built },
  })
  const { text: bearer } = await createToken(node.context, node.init.files.caCertificatePem, {
    scope: 'deploy',
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
  })
  const changeRevision = async (change: (services: string) => string): Promise<void> => {
    const { number, services } = (await node.ask('GET', '/v1/projects/shop/revision')).value
    const changed = JSON.parse(change(JSON.stringify(services)))
    const body = { services: changed, start: [], basedOn: number }
    const response = await node.ask('PUT', '/v1/projects/shop', body, { listener: 'tls', bearer })
    t.equal(response.status, 200)
  }
  const upBuilds = async () => (await compose('up --no-wait')).err.includes('Building')
  mkdirSync(path.join(directory, 'app'))
  writeFileSync(path.join(directory, 'app/Dockerfile'), 'FROM busybox')
  write('app: {build: ./app, cap_add: [NET_ADMIN]}')
  await upBuilds()
  await changeRevision((text) => text)
  t.notOk(await upBuilds(), 'the image is reused, because the token did not change its record')

  await changeRevision((text) => text.replace(`${built}"}`, `${foreign}"}`))
  await compose('scale app=2 --no-wait')
  t.ok(await upBuilds(), 'the image is rebuilt, although "scale" resent the forged record as root')
  t.match((await jangada('cat shop-app@1')).out, built)

  await changeRevision((text) => text.replace('NET_ADMIN', 'CHOWN').replaceAll(built, foreign))
  write('app: {build: ./app}')
  t.notOk(await upBuilds(), 'an unprivileged service reuses the image that the token recorded')
  write('app: {build: ./app, cap_add: [NET_ADMIN]}')
  t.ok(await upBuilds())
  t.match((await jangada('cat shop-app@1')).out, built)
})

t.test('"up --no-build" keeps a built image until the file names another one', async (t) => {
  const built = 'a'.repeat(64)
  const { write, compose, jangada } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async () => built },
  })
  write('app: {image: "app:7", build: {dockerfile_inline: "FROM x"}}')
  await compose('up')
  await compose('up --no-build')
  t.match((await jangada('cat shop-app@1')).out, built, 'no registry has app:7')
  write('app: {image: "app:8", build: {dockerfile_inline: "FROM x"}}')
  await compose('up --no-build')
  t.match((await jangada('cat shop-app@1')).out, 'app:8')
})

t.test('a large path is not uploaded until the user chooses --upload or --volume', async (t) => {
  const { write, compose, directory } = await setUpShop(t)
  write('db: {image: "db:1", volumes: ["./dump:/dump:ro"]}')
  writeFileSync(path.join(directory, 'dump'), Buffer.alloc(17 * 2 ** 20))
  t.match(await compose('up'), { code: 1, err: /--upload \.\/dump.*--volume \.\/dump/ })
  t.match(await compose('up --volume ./dump'), { code: 0, out: /db-1 .*running/ })
})

t.test('the advice for a large path works from another directory', async (t) => {
  const { compose, directory } = await setUpShop(t)
  mkdirSync(path.join(directory, 'app'))
  const file = 'services: {db: {image: "db:1", volumes: ["./dump:/dump:ro"]}}'
  writeFileSync(path.join(directory, 'app/compose.yaml'), file)
  writeFileSync(path.join(directory, 'app/dump'), Buffer.alloc(17 * 2 ** 20))
  const [advice] = /--volume \S+/.exec((await compose('-f app/compose.yaml up')).err) ?? []
  t.match(await compose(`-f app/compose.yaml up ${advice}`), { code: 0, out: /db-1 .*running/ })
})

t.test('"exec" passes on the variables, the user and the directory', async (t) => {
  const { node, write, compose, commands } = await setUpShop(t)
  node.store.put(machine(ids.n1, 'n1', { featureLevel: binaryFeatureLevel }))
  write(db)
  await compose('up')
  await compose('exec -e A=1=2 --env FROM_SHELL -e UNSET -u 0:0 -w /tmp db env -u A')
  await compose('exec -e A= db env')
  await compose('exec db env')
  t.same(commands, [
    {
      command: ['env', '-u', 'A'],
      variables: ['A=1=2', 'FROM_SHELL=yes'],
      user: '0:0',
      directory: '/tmp',
    },
    { command: ['env'], variables: ['A='] },
    { command: ['env'] },
  ])
  t.match(await compose('exec -w tmp db ls'), { code: 2, err: /expected an absolute path/ })
  t.match(await compose('exec -u a:b:c db ls'), { code: 2, err: /expected USER/ })
  t.match(await compose('exec -e =1 db ls'), { code: 2, err: /name of the variable is missing/ })
})

t.test('"stop" stops the other containers if one was destroyed by hand', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(web, db)
  await compose('up')
  await jangada('destroy shop-db@1')
  t.match(await compose('stop'), { code: 0, err: 'web-1: stopped' })
})

t.test('"down" does not stop a dependent unit that was replaced by hand', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t)
  write('web: {image: "web:1", depends_on: [db]}', db)
  await compose('up')
  const file = (await jangada('cat shop-web@1')).out.replace('web:1', 'web:patched')
  await node.ask('PUT', '/v1/units/shop-web@1.service', { file, replace: true })
  t.match(await compose('down'), { code: 0 })
  t.match((await jangada('unit-files --fields unit,dstate')).out, /shop-web@1\S* +launched/)
})

t.test(
  '"stop" leaves the dependencies of a service that another command has started',
  async (t) => {
    const { write, compose } = await setUpShop(t)
    write('web: {image: "web:1", depends_on: [db]}', db)
    await compose('up')
    const start = beforeRequest('GET', '/v1/units', () => compose('start'))
    t.match(await compose('stop', start), { code: 1, err: 'were not stopped: db' })
    t.match((await compose('ps')).out, /db-1 .*running/)
  },
)

t.test('"down" never deletes data', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(db)
  await compose('up')
  t.match(await compose('down -v'), { code: 2, err: /never deletes data/ })
  t.match((await compose('ps')).out, /db-1 .*running/)
})

t.test('command lines mean the same as in Docker Compose', async (t) => {
  const cases = {
    'compose -f a.yaml logs -f web': 'compose -f a.yaml logs --follow web',
    'compose -p logs up -f a.yaml': 'compose -p logs up -f a.yaml',
    'compose exec -T --index 2 db psql -U app': 'compose exec -T --index 2 db -- psql -U app',
    'compose exec db -- ls -l': 'compose exec db -- ls -l',
    'compose run --rm -e A=1 web ls -l': 'compose run --rm -e A=1 web -- ls -l',
    'compose -f - logs -f': 'compose --file=- logs --follow',
    'compose -f - exec db tar -x -f -': 'compose --file=- exec db -- tar -x -f -',
    'compose run -p 53/udp web': 'compose run --publish 53/udp web',
    'compose logs -tf': 'compose logs --follow -t',
    'logs -f compose': 'logs -f compose',
  }
  for (const [typed, parsed] of Object.entries(cases)) {
    t.equal(normalizeComposeArguments(typed.split(' ')).join(' '), parsed)
  }
})

t.test('"exec -d" starts the command, and reads no input', async (t) => {
  const { node, write, compose, commands } = await setUpShop(t)
  write(db)
  await compose('up')
  t.match(await compose('exec -d db sleep 9'), { code: 1, err: /release on n1 cannot/ })
  node.store.put(machine(ids.n1, 'n1', { featureLevel: binaryFeatureLevel }))
  const read = () => t.fail('the input is read') as never
  const terminal = { ...pipedTerminal(''), isInputTty: true, read }
  t.has(await compose('exec -d db sleep 9', { terminal, isOutputTty: true }), { code: 0, out: '' })
  t.same(commands, [{ command: ['sleep', '9'], isDetached: true }])
})

t.test('"run -e NAME" copies the variable from the shell', async (t) => {
  let file = ''
  const { write, compose, jangada } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      file = (await jangada(`cat ${unit}`)).out
      yield { kind: 'exit', code: 0 }
    },
  })
  write(db)
  await compose('run -e FROM_SHELL -e UNSET -e A=1 db env')
  t.same(file.match(/(?<=--env )\S+/g), ['FROM_SHELL=yes', 'A=1'])
})

t.test('"run -d" leaves its container running, unless the start fails', async (t) => {
  const { node, write, compose, jangada, commands } = await setUpShop(t, (name) =>
    name.includes('-db-') ? 'fails' : 'waits',
  )
  node.store.put(machine(ids.n1, 'n1', { featureLevel: binaryFeatureLevel }))
  write(web, db)
  const { code, out } = await compose('run -d web sleep 9')
  t.match({ code, out }, { code: 0, out: /^shop-web-run-\w+@1\.service\n$/ })
  t.same(commands, [{ isDetached: true }])
  t.match((await jangada(`cat ${out.trim()}`)).out, 'WaitForAttach=true', 'it cannot run twice')
  t.match(await compose('run -d db'), { code: 1, out: /^$/ })
  t.notMatch((await jangada('unit-files')).out, 'db-run')
  t.match((await compose('run -d --rm web')).err, /warning: --rm has no effect/)
})

t.test('"run --name" never takes or removes the unit of someone else', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t, () => 'waits')
  node.store.put(machine(ids.n1, 'n1', { featureLevel: binaryFeatureLevel }))
  write(web, 'db: {image: "db:1", profiles: [other]}')
  t.match(await compose('run --name db web'), { code: 2, err: /db is the name of a service/ })
  t.match(await compose('run --name a@b web'), { code: 2, err: /only letters/ })
  t.has(await compose('run --name debug web'), { code: 0 })
  t.has(await compose('run -d --name debug web'), { code: 0, out: 'shop-debug@1.service\n' })
  t.match(await compose('run --name debug web'), { code: 1, err: /exists[^]*jangada destroy/ })

  let other: Promise<unknown> | undefined
  const racing = await compose('run --name race web', {
    wallMs: () => 1,
    openNode: (target) => ({
      request: async (request) => {
        if (request.method === 'PUT') await (other ??= compose('run -d --name race web'))
        return openHttpClient(target).request(request)
      },
    }),
  })
  t.has(racing, { code: 1 })
  t.match((await jangada('unit-files')).out, /shop-debug@1[^]*shop-race@1/)
})

t.test('"run -v" mounts more paths and volumes, only into its own container', async (t) => {
  let file = ''
  const { node, write, compose, jangada, directory } = await setUpShop(
    t,
    (name) => (name.includes('-run-') ? 'waits' : 'runs'),
    {
      blobs: { ...memoryBlobs(), exists: async () => true },
      async *unitExec({ unit }) {
        file = (await jangada(`cat ${unit}`)).out
        yield { kind: 'exit', code: 0 }
      },
    },
  )
  writeFileSync(path.join(directory, 'seed.sql'), 'select 1')
  write(
    'web: {image: "web:1", scale: 2, depends_on: [db], volumes: ["old:/a"]}',
    'db: {image: "db:1", volumes: ["data:/d"]}\nvolumes: {data: {}, old: {}}',
  )
  const flags = '-v data:/a --volume other:/b:ro -v /c -v /srv:/d -v ./seed.sql:/e:ro'
  t.match(await compose(`run ${flags} web ls -v`), {
    code: 0,
    err: /\/srv is a path of the machine/,
  })
  t.same(file.match(/(?<=--volume )\S+/g), ['shop_data:/a', '/c', '/srv:/d', 'other:/b:ro'])
  t.match(file, /type=blob,source=\w+,target=\/e,readonly[^]*web:1 ls -v/)
  t.notMatch((await compose('up db')).err, 'replaced', 'the dependency has its usual file')

  for (const source of ['./out', directory])
    t.match(await compose(`run -v ${source}:/out web`), { code: 1, err: /add :ro/ })
  t.match(await compose('run -v a::b web'), { code: 1, err: /--volume: .*expected SOURCE:TARGET/ })

  const { text: bearer } = await createToken(node.context, node.init.files.caCertificatePem, {
    scope: 'deploy',
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
  })
  for (const [source, status] of [
    ['/etc', 403],
    ['data', 201],
  ] as const) {
    await compose(`run --no-deps -v ${source}:/a web`)
    const response = await node.ask(
      'PUT',
      '/v1/units/a@1.service',
      { file },
      { listener: 'tls', bearer },
    )
    t.equal(response.status, status, `a token without privileges mounts ${source}`)
  }
})

t.test('"run" attaches again if its node restarts during the start', async (t) => {
  let attempts = 0
  const { write, compose, jangada } = await setUpShop(t, () => 'waits', {
    async *unitExec() {
      if (++attempts === 1) throw new JangadaError('JGD_UNREACHABLE', 'the node restarts')
      yield { kind: 'stdout', bytes: utf8('done') }
      yield { kind: 'exit', code: 3 }
    },
  })
  write(web)
  t.match(await compose('run web'), { code: 3, out: 'done' })
  t.notMatch((await jangada('unit-files')).out, 'web-run')
})

t.test('"run" lets a command finish after the connection has broken, and then fails', async (t) => {
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      yield { kind: 'stdout', bytes: utf8('half of a dump') }
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      node.store.put(putUnitState(node, unit, ids.n1, { active: 'inactive', sub: 'dead', hash }))
    },
  })
  write(db)
  t.match(await compose('run db'), {
    code: 1,
    out: 'half of a dump',
    err: /ended with 0, but its input and output were cut off/,
  })
})

t.test(
  '"job" runs a service on the machine of its project; "down" keeps its secrets',
  async (t) => {
    const { node, write, compose, jangada, directory } = await setUpShop(t, undefined, {
      blobs: { ...memoryBlobs(), exists: async () => true },
    })
    writeFileSync(path.join(directory, 'job.env'), 'KEY=secret')
    const load = 'load: {image: "load:1", ports: ["81:80"], volumes: [/tmp], env_file: job.env'
    write(db, `${load}, restart: always, depends_on: [db], profiles: [test]}`)
    t.match(await compose('job load --range 1..9 --attempts 2 -d -- visit $N'), {
      code: 0,
      out: 'shop-load-job is running: 0 running, 0 of 9 done',
    })
    const { file } = (await node.ask('GET', '/v1/jobs/shop-load-job')).value
    for (const line of [
      '--volume /tmp',
      'load:1 visit "$$N"',
      'Group=shop',
      'DependsOn=shop-db@',
    ]) {
      t.match(file, line)
    }
    t.notMatch(file, /--publish|alias=|WaitForAttach|KeepAnonymousVolumes/)
    t.match((await compose('ps')).out, /^.*\ndb-1 .*\n$/, 'the project has only the dependency')
    await node.ask('PUT', '/v1/units/shop-load-job@1.service', { file, desired: 'launched' })
    t.match(await compose('down'), { code: 0, err: 'the job shop-load-job keeps running' })
    await jangada('destroy shop-load-job@1')
    await compose('down')
    t.match((await jangada('secret ls')).out, 'shop_')
    await node.ask('PUT', '/v1/schedules/shop-nightly', { cron: '@daily', job: { file } })
    node.store.put({ kind: 'delete', key: jobs.key('shop-load-job') })
    await compose('down')
    t.match((await jangada('secret ls')).out, 'shop_', '"down" keeps secrets that a schedule uses')
  },
)

t.test('"job" runs a replicated-job service once for each replica, on any machine', async (t) => {
  const { node, write, compose } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true },
  })
  write('load: {image: "load:1", deploy: {mode: replicated-job, replicas: 4, restart_policy: {}}}')
  t.match((await compose('config --units')).out, 'Restart=on-failure')
  t.match((await compose('job load -d')).out, '0 of 4 done')
  write(db, 'load: {image: "load:1", depends_on: [db]}')
  t.match(await compose('job load -d'), { code: 1, err: 'the job shop-load-job exists already' })
  t.notMatch((await compose('ps')).out, 'db-1', 'a job with a taken name starts no dependency')
  write('none: {image: "load:1", deploy: {mode: replicated-job, replicas: 0}}')
  t.match(await compose('job none -d'), { code: 2, err: 'has 0 replicas' })
  write(db)
  await compose('job db -d')
  t.notMatch((await node.ask('GET', '/v1/jobs/shop-db-job')).value.file, 'Group=')
})

t.test('a project that joins the network of a --spread project is spread too', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  const network = '\nnetworks: {default: {name: edge, external: true}}'
  write(`db: {image: "db:1"}${network}`)
  await compose('-p first up --spread')
  await compose('-p second up')
  t.match((await jangada('cat second-db@1')).out, 'OverlayNetwork=edge:')
})

t.test('"run" does not attach again after its machine has restarted', async (t) => {
  let attempts = 0
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      if (++attempts > 1) return yield { kind: 'exit', code: 0 }
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      const waiting = { active: 'activating', sub: 'waiting-for-client' } as const
      node.store.put(putUnitState(node, unit, ids.n1, { ...waiting, hash, sinceMs: 2 }))
      throw new JangadaError('JGD_UNREACHABLE', 'the machine has lost power')
    },
  })
  write(db)
  t.match(await compose('run db migrate'), { code: 1, err: /may have run only in part/ })
})

t.test('"down" removes the container of a killed "run" only with --remove-orphans', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t)
  write(web)
  await compose('up')
  const { out: file } = await jangada('cat shop-web@1')
  const orphan = file.replace(/(?<=Description=).*/, oneOffDescription('shop'))
  await node.ask('PUT', '/v1/units/shop-orphan.service', { file: orphan })
  t.match((await compose('down')).err, 'orphan: this container of "compose run" stays')
  t.match(await compose('down --remove-orphans'), { code: 0, err: 'orphan: removed' })
  t.notMatch((await jangada('unit-files')).out, 'orphan')
})

t.test('"down" removes nothing if an error makes the name of the project uncertain', async (t) => {
  const { write, compose, directory } = await setUpShop(t)
  write(web)
  await compose('up')
  writeFileSync(path.join(directory, 'broken.yaml'), 'name: test\nservices: {')
  writeFileSync(path.join(directory, 'unset.yaml'), 'name: ${STAGE:?}\nservices: {}')
  writeFileSync(path.join(directory, 'suffix.yaml'), 'name: shop${SUFFIX}\nservices: {}')
  for (const [options, err] of [
    ['-f suffix.yaml', /SUFFIX is not set/],
    ['-f compose.yaml -f typo.yaml', /typo.yaml: the file does not exist/],
    ['-f compose.yaml -f .', /this is not a regular file/],
    ['-f compose.yaml -f broken.yaml', /broken.yaml:2/],
    ['-f compose.yaml -f unset.yaml', /unset.yaml:1/],
    ['--env-file typo.env', /typo.env: the file does not exist/],
  ] as const) {
    t.match(await compose(`${options} down`), { code: 1, err }, options)
  }
  write('web: {image: "${IMAGE:?}"}')
  writeFileSync(path.join(directory, '.env'), 'PASSWORD=${SECRET:?}')
  const down = await compose('-f unset.yaml -f compose.yaml down')
  t.match(
    down,
    { code: 0, err: /shop is removed/ },
    'errors that do not affect the name are ignored',
  )
})

t.test('an interrupted restart still pauses between its attempts to start', async (t) => {
  const pauses: unknown[] = []
  const sleep: CliEnvironment['sleep'] = async (_, options) => void pauses.push(options)
  const failing = () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'the node restarts'))
  await t.rejects(startWithRetries({ sleep }, { what: 'shop', command: 'start' }, failing), {
    message: /shop may be stopped/,
  })
  t.match(pauses, [{ ignoresInterrupt: true }])
})

t.test('"restart" starts the services again even if the node is briefly down', async (t) => {
  const { node, write, compose, jangada } = await setUpShop(t)
  write(web)
  await compose('up')
  const transact = node.store.transact.bind(node.store)
  let writes = 0
  node.store.transact = (transaction) =>
    ++writes === 2
      ? Promise.reject(new JangadaError('JGD_NO_QUORUM', 'no leader'))
      : transact(transaction)
  t.match(await compose('restart'), { code: 0 })
  t.ok(writes > 2, 'the start was repeated')
  t.match((await jangada('unit-files --fields dstate')).out, 'launched')
})

t.test('"restart" stops nothing if the cluster would refuse the start', async (t) => {
  let hasBlobs = true
  const replicate = async (): Promise<number> => {
    if (hasBlobs) return 2
    throw new JangadaError('JGD_NOT_FOUND', 'no member has the blob')
  }
  const { node, write, compose, jangada } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate },
  })
  const desiredStates = async () => (await jangada('unit-files --fields dstate')).out
  write(web, 'db: {image: "db:1", configs: [a]}', '\nconfigs: {a: {content: text}}')
  await compose('up')
  hasBlobs = false
  t.match(await compose('restart'), { code: 1, err: /no member has the blob/ })
  t.notMatch(await desiredStates(), 'loaded')

  hasBlobs = true
  const file = (await jangada('cat shop-db@1')).out.replace('db:1', 'db:patched')
  await node.ask('PUT', '/v1/units/shop-db@1.service', { file, replace: true })
  t.match(await compose('restart web'), { code: 1, err: /shop has not deployed its file/ })
  t.notMatch(await desiredStates(), 'loaded')
})

/** Runs `other` once, just before the command's first request to `method` and `url` after its stop. */
function beforeRequest(
  method: string,
  url: string,
  other: () => Promise<unknown>,
): Partial<CliEnvironment> {
  let running: Promise<unknown> | undefined
  let hasStopped = false
  return {
    openNode: (target) => ({
      request: async (request) => {
        if (hasStopped && request.method === method && request.path === url)
          await (running ??= other())
        hasStopped ||= request.path.endsWith('/state')
        return openHttpClient(target).request(request)
      },
    }),
  }
}

t.test('"restart" does not undo an "up" that comes between its stop and its start', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(db)
  await compose('up')
  write(db.replace('db:1', 'db:2'))
  const up = beforeRequest('PUT', '/v1/projects/shop', () => compose('up'))
  t.match(await compose('restart', up), { code: 0, out: /db-1 .*running/ })
  t.match((await jangada('cat shop-db@1')).out, 'db:2')
})

t.test(
  '"restart" does not wait for the stop of a service that another command has started',
  async (t) => {
    const { write, compose } = await setUpShop(t)
    write(db)
    await compose('up')
    const start = beforeRequest('GET', '/v1/units', () => compose('start'))
    const { code, out, err } = await compose('restart', start)
    t.match({ code, out }, { code: 1, out: /db-1 .*running/ })
    t.match(err, 'db-1: another command has started it again')
    t.notMatch(err, 'have not stopped yet')
  },
)

t.test('"restart" does not bring back a project that "down" has removed meanwhile', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(db)
  await compose('up')
  const down = beforeRequest('PUT', '/v1/projects/shop', () => compose('down'))
  const { code, err } = await compose('restart', down)
  t.match({ code, err }, { code: 1, err: /the project shop does not exist/ })
  t.notMatch(err, 'when the cluster answers again')
  t.notMatch((await jangada('unit-files')).out, 'shop-db')
})

t.test('a refused "job" starts no dependency, and a refused "run" says why', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(db, 'load: {image: "load:1", depends_on: [db]}')
  t.match(await compose('job load --table typo.csv'), { code: 2, err: /typo.csv/ })
  t.notMatch((await jangada('unit-files')).out, 'shop-db')
  const { code, err } = await compose('run --no-deps --env= load id')
  t.not(code, 0)
  t.notMatch(err, 'does not exist')
})

t.test('"up --no-deps" leaves the dependencies as they are', async (t) => {
  const { write, compose } = await setUpShop(t)
  const both = [web.replace('}', ', depends_on: [db]}'), db]
  write(...both)
  await compose('up')
  write(...both.map((service) => service.replace(':1', ':2')))
  t.same((await compose('up --no-deps web')).err.match(/\S+: replaced/g), ['web-1: replaced'])
})

t.test('commands and options that only Docker Compose has say what to do instead', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web)
  for (const [line, message] of [
    ['run -Tq web true', /does not support -q[^]*redirect the output/],
    ['run --cap-add=x web true', /does not support --cap-add/],
    ['run --label a=b web true', /does not support --label[^]*next: set this in the file/],
    ['exec --interactive=false web true', /dev.null/],
    ['up --no-start', /does not support --no-start/],
    ['--parallel 2 up', /"compose" does not support --parallel/],
    ['down web', /"compose down" does not take services[^]*compose stop web/],
    ['down --rmi all', /does not support --rmi/],
    ['ps --format {{.Name}}', /--fields/],
    ['ps --filter name=x', /unknown status/],
    ['logs -f --until 1h', /exclude each other/],
    ['up --no-recreate --force-recreate', /exclude each other/],
    ['up -d --exit-code-from web', /cannot wait for an exit/],
    ['up --exit-code-from nobody', /does not start nobody/],
  ] as const)
    t.match(await compose(line), { code: 2, err: message }, line)
  t.match(await compose('--ansi never up -y --quiet-pull --no-color'), { code: 0 })
  t.match(await compose('exec --no-TTY web ls -d'), { code: 0 }, 'the command keeps its flags')
  t.match(await compose('pull web'), { code: 2, err: /pull_policy: always/ })
})

t.test('"logs" takes the times, lines and prefixes of Docker Compose', async (t) => {
  const requests: unknown[] = []
  const logs = fixedLogs({ past: () => linesOf(['ready'], 2000) })
  const { write, compose } = await setUpShop(t, undefined, {
    logs: { ...logs, read: (...all) => (requests.push(all[1]), logs.read(...all)) },
  })
  write(db)
  await compose('up')
  t.equal((await compose('logs -t --tail all')).out, 'db-1 | 1970-01-01T00:00:00.002Z ready\n')
  t.equal((await compose('logs --no-log-prefix --no-color --index 1')).out, 'ready\n')
  await compose('logs --since 1700000000 --until 2024-01-01T00:00:00Z')
  t.match(JSON.stringify(requests.at(-1)), /1700000000000000.*1704067200000999/)
})

t.test('"up --exit-code-from" returns the code of the service, and stops the others', async (t) => {
  let outcome: 'ends' | 'fails' = 'ends'
  const { write, compose } = await setUpShop(
    t,
    (name) => (name.includes('tests') ? outcome : 'runs'),
    { logs: fixedLogs({ past: () => linesOf(['output'], Date.now() * 1000) }) },
  )
  write(db, 'tests: {image: "tests:1", depends_on: [db]}')
  await compose('up --no-wait')
  outcome = 'fails'
  t.match(
    await compose('up --exit-code-from tests'),
    { code: 1, err: /tests-1 exited with code 1\n[^]*db-1: stopped/ },
    'an earlier success does not count',
  )
  t.equal((await compose('ps --services')).out, '')
  outcome = 'ends'
  t.match(await compose('up --abort-on-container-exit'), { code: 0, err: 'db-1: stopped' })
  t.match(await compose('up --exit-code-from db'), { code: 1, err: 'db has not finished' })
})

t.test('"up --exit-code-from" outlasts a migration, and stops all after Ctrl-C', async (t) => {
  const { write, compose } = await setUpShop(t, (name) => (name.includes('db') ? 'ends' : 'runs'))
  write(db, 'tests: {image: "t:1", depends_on: {db: {condition: service_completed_successfully}}}')
  const interrupt = new AbortController()
  let nowMs = 0
  const result = await compose('up --exit-code-from tests', {
    signal: interrupt.signal,
    monotonicMs: () => nowMs,
    sleep: async (ms) => {
      if ((nowMs += ms) > 5000) interrupt.abort()
      await new Promise(setImmediate)
    },
  })
  t.match(result, { code: 130, err: 'tests-1: stopped' })
  t.notMatch(result.err, 'exited with')
})

t.test('"up --exit-code-from" with names leaves their dependencies running', async (t) => {
  const { node, write, compose } = await setUpShop(t, (name) =>
    name.includes('tests') ? 'ends' : 'runs',
  )
  write(
    'db: {image: "db:1", restart: always, scale: 2}',
    'tests: {image: "t:1", depends_on: [db], profiles: [test]}',
  )
  await compose('up')
  const command = 'up --exit-code-from tests tests'
  t.match(await compose(command), { code: 0, err: 'tests-1: stopped' })
  t.equal((await compose('ps --services')).out, 'db\n')
  const restarting = { active: 'activating', sub: 'auto-restart' } as const
  node.store.put(putUnitState(node, 'shop-db@1.service', ids.n1, restarting))
  const { err } = await compose(`${command} --wait-timeout 1`)
  t.notMatch(err, 'db-2: replaced', 'a restart of another replica is not an exit')
})

t.test('"up --exit-code-from" reports an unplaced container only in its progress', async (t) => {
  const { write, compose } = await setUpShop(t, () => 'unplaced', { logs: fixedLogs({}) })
  write(db)
  const { err } = await compose('up --exit-code-from db')
  t.match(err, 'db-1: waiting for a machine')
  t.notMatch(err, 'is on no machine now')
  t.match((await compose('logs')).err, 'is on no machine now', '"logs" has no progress lines')
})

t.test('"up --exit-code-from" treats a closed output like Ctrl-C', async (t) => {
  const { write, compose } = await setUpShop(t, () => 'ends')
  write(db)
  const actions: string[] = []
  await compose('up --exit-code-from db', { whenOutputCloses: (each) => void actions.push(each) })
  t.equal(actions[0], 'interrupt')
})

t.test('"up" obeys --no-recreate, --pull and --no-build', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(db)
  await compose('up')
  await compose('stop')
  write(web, db.replace('db:1', 'db:2'))
  t.match((await compose('up --no-recreate')).err, /db-1: started\nweb-1: created/)
  await compose('up --pull always')
  t.match((await compose('up --pull always db')).err, 'db-1: replaced', 'every "up" pulls')
  t.match((await jangada('cat shop-db@1')).out, '--pull always')
  write('app: {image: "app:7", build: ./missing}')
  t.match(await compose('up --no-build'), { code: 0 })
  t.match((await jangada('cat shop-app@1')).out, 'app:7')
  write('app: {build: {dockerfile_inline: "FROM x"}}')
  t.match(await compose('up --no-build'), { code: 2, err: 'no image for app' })
})

t.test('"ps" filters by status, and prints services or the JSON of Docker Compose', async (t) => {
  const { node, write, compose } = await setUpShop(t)
  write(web, db)
  await compose('up')
  const failed = { active: 'failed', sub: 'failed', message: 'ended by signal 15' } as const
  node.store.put(putUnitState(node, 'shop-db@1.service', ids.n1, failed))
  t.match((await compose('ps')).out, /^NAME +SERVICE .*\ndb-1 +db +n1/)
  t.equal((await compose('ps --services')).out, 'web\n')
  t.equal((await compose('ps --services --filter status=exited')).out, 'db\n')
  t.notMatch((await compose('ps --status running')).out, 'db-1')
  const { out } = await compose('ps -a --format json')
  t.match(
    out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as unknown),
    [
      { Name: 'shop-db-1', Service: 'db', State: 'exited', ExitCode: 143 },
      { Name: 'shop-web-1', State: 'running', Ports: '10.77.0.1:8080->80/tcp' },
    ],
  )
})

t.test('"ps" shows a built image by its name, and says "waiting" once', async (t) => {
  const built = 'a'.repeat(64)
  const { node, write, compose } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async () => built },
  })
  const build = 'build: {dockerfile_inline: "FROM x"}'
  write(`api: {image: "api:7", ${build}}`, `app: {${build}}`, db)
  await compose('up')
  for (const name of ['api', 'app']) {
    const image = blobImageName(`shop-${name}`, built)
    node.store.put(putUnitState(node, `shop-${name}@1.service`, ids.n1, { image }))
  }
  const { out } = await compose('ps --format json api app')
  t.same(out.match(/(?<="Image":")[^"]*/g), ['api:7', 'shop-app'])
  t.notMatch((await compose('ps --full')).out, 'jangada.invalid')

  const waiting = {
    active: 'activating',
    sub: 'waiting',
    message: 'waits until a is healthy',
  } as const
  node.store.put(putUnitState(node, 'shop-db@1.service', ids.n1, waiting))
  t.match((await compose('ps db')).out, / waiting until a is healthy\n/)
})

t.test(
  '"up" reports a crash loop even if it sees the container only while it starts',
  async (t) => {
    const { node, write, compose } = await setUpShop(t, () => 'waits')
    write(db)
    const unit = 'shop-db@1.service'
    let restarts = 0
    const { code, err } = await compose('up', {
      sleep: async () => {
        const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value
        const state = { active: 'activating', sub: 'start', hash, restarts: restarts++ } as const
        node.store.put(putUnitState(node, unit, ids.n1, state))
      },
      monotonicMs: () => restarts * 250,
    })
    t.equal(code, 1)
    t.match(
      err,
      /db-1: starting\ndb-1: restarting: .*\ndb-1 has failed: restarting: .*logs --previous/,
    )
  },
)

t.test('"config" lists images, volumes, networks and profiles', async (t) => {
  const { directory, compose } = await setUpShop(t)
  const services = {
    app: { build: { dockerfile_inline: 'FROM x' }, volumes: ['data:/d'], networks: ['front'] },
    db: { image: 'db:1' },
    debug: { image: 'debug:1', profiles: ['z', 'a'], volumes: ['dumps:/d'] },
  }
  const file = { name: 'shop', services, volumes: { data: {}, dumps: {} }, networks: { front: {} } }
  writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify(file))
  for (const [flags, out] of Object.entries({
    '--images': 'shop-app\ndb:1\n',
    '--images db': 'db:1\n',
    '--volumes': 'data\n',
    '--networks': 'front\ndefault\n',
    '--profiles': 'a\nz\n',
  }))
    t.equal((await compose(`config ${flags}`)).out, out, flags)
  t.match(JSON.parse((await compose('config --format json')).out), { name: 'shop' })
})

t.test('no container gets less time to stop than --timeout asks for', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(db)
  await compose('up')
  for (const command of ['down', 'stop', 'restart', 'up'])
    t.match(await compose(`${command} -t 60`), { code: 2, err: 'stop_grace_period: 60s' })
  t.equal((await compose('ps --services')).out, 'db\n')
  t.notMatch((await compose('restart -t 10')).err, 'warning')
  t.match(await compose('down -t 0'), { code: 0, err: /warning: .* db, which is 10 s/ })
})

t.test('"run" publishes ports only on request', async (t) => {
  let file = ''
  const { write, compose, jangada } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      file = (await jangada(`cat ${unit}`)).out
      yield { kind: 'exit', code: 0 }
    },
  })
  for (const service of [web, web.replace('}', ', scale: 2}')]) {
    write(service)
    await compose('run --service-ports -p 90:81 web')
    t.same(file.match(/(?<=--publish )\S+/g), ['8080:80', '90:81'])
    await compose('run web')
    t.notMatch(file, '--publish')
  }
})

t.test('"ps -q" prints only the ids of running containers', async (t) => {
  const { node, write, compose } = await setUpShop(t)
  write(web, db)
  await compose('up -d')
  node.store.put(
    putUnitState(node, 'shop-web@1.service', ids.n1, { containerId: 'web-id' }),
    putUnitState(node, 'shop-db@1.service', ids.n1, { containerId: 'db-id', active: 'failed' }),
  )
  t.same(await compose('ps -q'), { code: 0, out: 'web-id\n', err: '' })
  t.same(await compose('ps -q db'), { code: 0, out: '', err: '' })
  t.equal((await compose('ps -aq')).out, 'db-id\nweb-id\n')
})

t.test('a command with a mistake in its options stores no secret', async (t) => {
  const { write, compose, jangada, directory } = await setUpShop(t)
  const secrets = async () => (await jangada('secret ls')).out.match(/shop_\S+/g) ?? []
  const setKey = (value: string) => writeFileSync(path.join(directory, 'app.env'), `KEY=${value}`)
  const app = 'app: {image: "app:1", env_file: app.env}'
  write(web, app)
  setKey('first')
  for (const [line, err] of [
    ['up --scale app', /expected SERVICE=NUMBER/],
    ['up --scale cache=2', /no service cache/],
    ['up --scale web=2', /cannot publish the same port/],
    ['up --scale app=200', /at most 200 containers/],
    ['job app --table - --range 1..2', /exclude each other/],
  ] as const) {
    t.match((await compose(line)).err, err, line)
    t.strictSame(await secrets(), [], line)
  }

  await compose('up --scale app=2')
  const deployed = await secrets()
  t.equal(deployed.length, 1)
  setKey('second')
  t.match((await compose('up --spread --scale app=2 --canary 1')).err, /leave out --canary/)
  t.match((await compose('up --spread app')).err, /web is not part of this deployment/)
  t.strictSame(await secrets(), deployed, 'the new value is not stored')
})

t.test(
  '"-f -" reads standard input, and uses the working directory as the project directory',
  async (t) => {
    const { write, compose, jangada, directory } = await setUpShop(t)
    const piped = (text: string) => ({ terminal: pipedTerminal(text) })
    writeFileSync(path.join(directory, '.env'), 'TAG=7')
    const file = piped('name: shop\nservices:\n  db: {image: "db:${TAG}"}')
    t.match(await compose('-f - up', file), { code: 0, out: /db-1 .*running/ })
    t.match((await jangada('cat shop-db@1')).out, 'db:7')
    write(web)
    const override = piped('services: {web: {image: "web:2"}}')
    t.match((await compose('-f compose.yaml --file - config', override)).out, /web:2[^]*8080/)
    const mistake = piped('name: shop\nservices:\n  db: {image: "db:1", prots: []}')
    t.match(await compose('config -f -', mistake), { code: 1, err: /standard input:3: .*prots/ })
  },
)

t.test('"-f -" refuses input that is missing, cut off or needed for something else', async (t) => {
  const { compose } = await setUpShop(t)
  const file = () => pipedTerminal(`services: {${db}}`)
  for (const [line, changes, err] of [
    ['down', {}, /standard input is empty/],
    ['up', { terminal: pipedTerminal('', { isInputTty: true }) }, /is a terminal/],
    ['config', { terminal: file(), signal: AbortSignal.abort() }, /interrupted/],
    ['up --token-file -', { terminal: file() }, /--file and --token-file cannot both/],
    ['job db --table -', { terminal: file() }, /--file and --table cannot both/],
  ] as const)
    t.match(await compose(`-f - ${line}`, changes), { code: 2, out: '', err }, line)
})

t.test(
  '"config" prints the paths and variables of an included file as "up" uses them',
  async (t) => {
    const { write, compose, directory } = await setUpShop(t)
    const job = 'job: {build: ., volumes: ["./conf:/conf:ro"], environment: [FROM_SHELL]}'
    mkdirSync(path.join(directory, 'more'))
    for (const [file, text] of [
      ['compose.yaml', `services: {${job}}`],
      ['Dockerfile', 'FROM busybox'],
      ['conf', 'text'],
    ] as const)
      writeFileSync(path.join(directory, 'more', file), text)
    write(db, '\ninclude: [more/compose.yaml]')
    t.same(JSON.parse((await compose('config --json')).out).services.job, {
      build: { context: './more' },
      volumes: ['./more/conf:/conf:ro'],
      environment: { FROM_SHELL: 'yes' },
    })
  },
)
