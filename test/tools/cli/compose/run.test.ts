/** `compose run`, `exec` and `job`. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import { jobs, units } from '../../../../src/core/records/keyspace.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { firstAttempt, unitOf } from '../../../../src/node/workloads/jobs/instance-units.ts'
import { openHttpClient } from '../../../../src/platform/http/client.ts'
import { ids, putUnitState } from '../../../node/api/fixture.ts'
import { memoryBlobs } from '../../../node/workloads/jobs/memory-blobs.ts'
import { runs } from '../../../support/unit-state.ts'
import { pipedTerminal } from '../fixture.ts'
import { db, setUpShop, web } from './shop.ts'

t.test('"exec" passes on the variables, the user and the directory', async (t) => {
  const { write, compose, commands } = await setUpShop(t)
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

t.test('"exec -d" starts the command, and reads no input', async (t) => {
  const { write, compose, commands } = await setUpShop(t)
  write(db)
  await compose('up')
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
  const { write, compose, jangada, commands } = await setUpShop(t, (name) =>
    name.includes('-db-') ? 'fails' : 'waits',
  )
  write(web, db)
  const { code, out } = await compose('run -d web sleep 9')
  t.match({ code, out }, { code: 0, out: /^shop-web-run-\w+-1\n$/ })
  t.same(commands, [{ isDetached: true }])
  t.match((await jangada(`cat ${out.trim()}`)).out, 'WaitForAttach=true', 'it runs only once')
  t.match(await compose('run -d db'), { code: 1, out: /^$/ })
  t.notMatch((await jangada('unit files')).out, 'db-run')
  t.notMatch((await jangada(`cat ${out.trim()}`)).out, 'AutoRemove')
  await compose('run -d --rm --name once web')
  t.match((await jangada('cat shop-once@1')).out, 'AutoRemove=true')
})

t.test('"run" adds labels, changes capabilities, and may use the aliases', async (t) => {
  let file = ''
  const { write, compose, jangada } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      file = (await jangada(`cat ${unit}`)).out
      yield { kind: 'exit', code: 0 }
    },
  })
  const keys = 'image: "db:1", labels: [a=file], cap_add: [NET_ADMIN, SYS_TIME], cap_drop: [ALL]'
  write(`db: {${keys}}`)
  const flags = '-l a=1 --label b=2 --cap-add SYS_PTRACE --cap-drop cap_net_admin --use-aliases'
  t.has(await compose(`run ${flags} db ls -l`), { code: 0 })
  t.match(file, /a=file[^]*--label a=1[^]*--label b=2[^]*db:1 ls -l/)
  t.same(file.match(/(?<=--cap-add )\S+/g), ['SYS_TIME', 'SYS_PTRACE'])
  t.same(file.match(/(?<=--cap-drop )\S+/g), ['ALL', 'cap_net_admin'])
  t.match(file, 'alias=db')
  t.match(await compose('run -l jangada.unit=other.service db'), { code: 1, err: /are reserved/ })
  t.match(await compose('run -l com.docker.compose.project=b db'), { code: 2, err: /are reserved/ })
  write(`db: {${keys}, deploy: {replicas: 2}}`)
  await compose('run --use-aliases db')
  t.match(file, /^OverlayNetwork=shop_default:db,shop_db,shop-db$/m)
  t.notMatch(file, 'EndpointMode')
})

t.test('"run -d --json" names its unit, even if the response to the start is lost', async (t) => {
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      node.store.put(putUnitState(node, unit, ids.n1, { run: runs.running, hash }))
      yield await Promise.reject(new JangadaError('JGD_UNREACHABLE', 'the node restarts'))
    },
  })
  write(db)
  t.match(await compose('run --json -d --name debug db'), { code: 0, out: 'shop-debug@1.service' })
})

t.test('"run --name" never takes over or removes a unit that it did not create', async (t) => {
  const { write, compose, jangada } = await setUpShop(t, () => 'waits')
  write(web, 'db: {image: "db:1", profiles: [other]}')
  t.match(await compose('run --name db web'), { code: 2, err: /db is the name of a service/ })
  t.match(await compose('run --name a@b web'), { code: 2, err: /only letters/ })
  t.has(await compose('run --name debug web'), { code: 0 })
  t.has(await compose('run -d --name debug web'), { code: 0, out: 'shop-debug-1\n' })
  t.match(await compose('run --name debug web'), { code: 1, err: /exists[^]*jangada destroy/ })

  let other: Promise<unknown> | undefined
  const racing = await compose('run --name race web', {
    wallMs: () => 1,
    openNode: (target) => ({
      request: async (request) => {
        if (request.method === 'PUT') {
          other ??= compose('run -d --name race web')
          await other
        }
        return openHttpClient(target).request(request)
      },
    }),
  })
  t.has(racing, { code: 1 })
  t.match((await jangada('unit files')).out, /shop-debug@1[^]*shop-race@1/)
})

t.test('"run -v" mounts extra paths and volumes only into its own container', async (t) => {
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

  for (const mount of ['/tmp/x:/y', '/tmp:/y', '/var/log:/y', '/etc/app.conf:/y:ro'])
    t.match(
      (await compose(`run -v ${mount} web`)).err,
      /^warning: --volume: \/\S+ is a path of the machine .*, not of this computer.*standard output/,
      mount,
    )
  for (const mount of ['/var/run/docker.sock:/s', '/etc/localtime:/l:ro', '/dev/shm:/m'])
    t.notMatch((await compose(`run -v ${mount} web`)).err, 'is a path of the machine', mount)
  for (const source of ['./out', directory])
    t.match(await compose(`run -v ${source}:/out web`), { code: 1, err: /add :ro/ })
  t.match(await compose('run -v a::b web'), { code: 1, err: /--volume: .*expected SOURCE:TARGET/ })
  t.notMatch((await compose('run -v a::b web')).err, 'services.web')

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
  t.notMatch((await jangada('unit files')).out, 'web-run')
})

t.test('"run" lets a command finish after the connection has broken, and then fails', async (t) => {
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      yield { kind: 'stdout', bytes: utf8('half of a dump') }
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      node.store.put(putUnitState(node, unit, ids.n1, { run: runs.completed, hash }))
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
    t.match(
      (await compose('ps')).out,
      /^.*\nshop-db-1 .*\n$/,
      'the project has only the dependency',
    )
    const spec = { file, attempts: 1, retentionMs: 1000 }
    const instance = firstAttempt({ name: 'shop-load-job', spec }, '1.1', [{ row: 1, values: {} }])
    const unit = 'shop-load-job@1.service'
    const record = unitOf({ spec, permissions: { isPrivileged: true } }, unit, instance, {
      desired: 'launched',
      submittedMs: 0,
    })
    node.store.put(units.put(record, unit))
    t.match(await compose('down'), { code: 0, err: 'the job shop-load-job keeps running' })
    node.store.put({ kind: 'delete', key: units.key(unit) })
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
  t.notMatch((await compose('ps')).out, 'db-1', 'a job whose name is taken starts no dependency')
  write('none: {image: "load:1", deploy: {mode: replicated-job, replicas: 0}}')
  t.match(await compose('job none -d'), { code: 2, err: 'has 0 replicas' })
  write(db)
  await compose('job db -d')
  t.notMatch((await node.ask('GET', '/v1/jobs/shop-db-job')).value.file, 'Group=')
})

t.test('"run" does not attach again after its machine has restarted', async (t) => {
  let attempts = 0
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      if (++attempts > 1) return yield { kind: 'exit', code: 0 }
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      const waiting = { run: runs.waitingForClient } as const
      node.store.put(putUnitState(node, unit, ids.n1, { ...waiting, hash, sinceMs: 2 }))
      throw new JangadaError('JGD_UNREACHABLE', 'the machine has lost power')
    },
  })
  write(db)
  t.match(await compose('run db migrate'), { code: 1, err: /may have run only in part/ })
})

t.test('"run" says that its command was interrupted if the exit code is lost', async (t) => {
  const { node, write, compose } = await setUpShop(t, () => 'waits', {
    async *unitExec({ unit }) {
      yield { kind: 'stdout', bytes: Buffer.from('migrating') }
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value.states[0]
      const waiting = { run: runs.waitingForClient } as const
      node.store.put(putUnitState(node, unit, ids.n1, { ...waiting, hash, sinceMs: 2 }))
      throw new JangadaError('JGD_UNREACHABLE', 'the node has restarted')
    },
  })
  write(db)
  const err = /Waiting for the end[^]*may have run only in part/
  t.match(await compose('run db migrate'), { code: 1, err })
})

t.test('a refused "job" starts no dependency, and a refused "run" says why', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  write(db, 'load: {image: "load:1", depends_on: [db]}')
  t.match(await compose('job load --table typo.csv'), { code: 2, err: /typo.csv/ })
  t.notMatch((await jangada('unit files')).out, 'shop-db')
  const { code, err } = await compose('run --no-deps --env= load id')
  t.not(code, 0)
  t.notMatch(err, 'does not exist')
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
