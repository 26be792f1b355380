/** `compose up`, `scale` and `rollback`. */
import { mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { machineId } from '../../../../src/base/ids.ts'
import { members } from '../../../../src/core/records/keyspace.ts'
import { readScaleTarget } from '../../../../src/node/workloads/scale-target.ts'
import { permissionsOf } from '../../../../src/node/api/route.ts'
import { decideAndCommit } from '../../../../src/node/cluster-state/record-access.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { fixedLogs, linesOf } from '../../../support/fixed-logs.ts'
import { ids, machine, type Node, putUnitState } from '../../../node/api/fixture.ts'
import { memoryBlobs } from '../../../node/workloads/jobs/memory-blobs.ts'
import { runs } from '../../../support/unit-state.ts'
import { pipedTerminal, testEnvironment } from '../fixture.ts'
import { db, setUpShop, web } from './shop.ts'

t.test(
  '"up" prints the addresses of the ports, and "ls" counts a rollback as a revision',
  async (t) => {
    const { write, compose, jangada } = await setUpShop(t)
    write(web, db)
    t.match(await compose('up -d'), {
      code: 0,
      out: /web-1 +n1 +10\.77\.0\.1:8080->80\/tcp +running/,
    })
    write(web.replace('web:1', 'web:2'), db)
    await compose('up')
    await compose('rollback')
    t.match((await jangada('cat shop-web@1')).out, 'web:1')
    t.match((await compose('ls')).out, /shop +3 .* n1 +running\(2\)/)
  },
)

t.test('"up" asks again soon after a request that has waited for a dead machine', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web)
  let nowMs = 0
  const pauses: number[] = []
  const { code } = await compose('up', {
    monotonicMs: () => (nowMs += 25_000),
    sleep: async (ms) => void pauses.push(ms),
  })
  t.same([code, Math.max(...pauses)], [0, 5000])
})

t.test('"up" waits through a loss of the quorum, up to --wait-timeout', async (t) => {
  const { node, socket, write, compose, jangada } = await setUpShop(t)
  // Unlike other credentials, a token for a project needs a quorum to read.
  const token = (await jangada('token add --scope deploy --project shop')).out.trim()
  const defaults = { ...testEnvironment(socket, new Map()).defaults, token }
  /** The quorum is lost at the command's first pause, and is back after `pauses` more. */
  const withOutage = (line: string, pauses: number) => {
    let count = 0
    let nowMs = 0
    return compose(line, {
      defaults,
      monotonicMs: () => nowMs,
      sleep: async (ms) => {
        nowMs += ms
        node.store.leadership = { ...node.store.leadership, hasQuorum: count++ >= pauses }
      },
    })
  }
  write(web)
  const { code, err } = await withOutage('up', 3)
  t.same([code, err.match(/JGD_NO_QUORUM.*Still waiting/g)?.length], [0, 1])
  write(web, db)
  t.match(await withOutage('up --wait-timeout 5', 100), { code: 1, err: /\(JGD_NO_QUORUM\)/ })
})

t.test('"up --canary" updates the first containers; the next "up" updates the rest', async (t) => {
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
  await jangada('service autoscale set shop/db --max 9 --memory 1G')
  await autoscaleDb(node, 3)
  t.match(await compose('scale db=1'), { code: 2, err: /an autoscaler sets the number/ })
  write(db.replace('db:1', 'db:2'))
  t.match((await compose('up --canary 1')).err, /db: 1 of 3 containers run the new version/)
  await autoscaleDb(node, 4)
  await compose('rollback')
  t.match((await compose('ls')).out, /shop +3 .*running\(4\)/)
  await jangada('service autoscale rm shop/db')
  await compose('up')
  t.match((await compose('ls')).out, /running\(1\)/, 'the file sets the replica count again')
})

t.test('"stop" pauses the autoscaler of a service without containers', async (t) => {
  const { write, compose, jangada, node } = await setUpShop(t)
  write(db)
  await compose('up')
  await jangada('service autoscale set shop/db --max 9 --memory 1G')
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
  await jangada('service autoscale set shop/db --max 9 --memory 1G')
  isUpdating = true
  write('db: {image: "db:2"}')
  const [up] = await Promise.all([compose('up'), replaced.promise.then(() => autoscaleDb(node, 1))])
  t.match(up, { code: 0, err: /db: updated/ })
})

t.test('a later "up" keeps --spread; a conflict with another project is refused', async (t) => {
  const { write, compose } = await setUpShop(t)
  write(web)
  t.match(await compose('up --spread'), { code: 0, out: /\*:8080->80/ })
  t.notMatch((await compose('up')).err, /updated|restarted/)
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

t.test('a renamed service does not write to a volume beside its old name', async (t) => {
  const { write, compose } = await setUpShop(t)
  const mounting = (name: string) => `${name}: {image: "db:1", volumes: ["data:/data"]}`
  const volumes = '\nvolumes: {data: {}}'
  write(mounting('db'), volumes)
  await compose('up')
  write(mounting('pg'), volumes)
  t.match(await compose('up'), { code: 2, err: /shop_data[^]*next: .*--remove-orphans/ })
  t.notMatch((await compose('ps')).out, 'pg-1')
  const reader = 'reader: {image: "db:1", volumes: ["data:/data:ro", "out:/out"]}'
  write(reader, '\nvolumes: {data: {}, out: {}}')
  t.has(await compose('up'), { code: 0 }, 'a reader does no harm')
  write(mounting('pg'), volumes)
  t.has(await compose('up --remove-orphans'), { code: 0 })
})

t.test('a renamed service does not write to a host path beside its old name', async (t) => {
  const { write, compose } = await setUpShop(t)
  const mounting = (name: string, mount: string) =>
    `${name}: {image: "db:1", volumes: ["${mount}"]}`
  write(mounting('db', '/srv/db:/data'))
  await compose('up')
  write(mounting('pg', '/srv/db:/data'))
  t.match(await compose('up'), { code: 2, err: /\/srv\/db[^]*next: .*--remove-orphans/ })
  write(mounting('reader', '/srv/db:/data:ro'), mounting('other', '/srv/other:/data'))
  t.has(await compose('up'), { code: 0 })
})

t.test('a renamed project does not write to a volume beside its old name', async (t) => {
  const { write, compose } = await setUpShop(t)
  const mounting = (name: string, keys = '') =>
    write(
      `${name}: {image: "db:1", volumes: ["data:/d"]}`,
      `\nvolumes: {data: {name: fixed${keys}}}`,
    )
  mounting('db')
  await compose('up')
  t.match(await compose('-p store up'), { code: 1, err: /fixed[^]*next: .*-p shop down/ })
  t.notMatch((await compose('ls')).out, 'store')
  mounting('db', ', external: true')
  t.match(await compose('-p blog up'), { code: 0, err: /warning: .*shop.*fixed/ })
  t.notMatch(
    (await compose('-p blog up')).err,
    /warning: .*shop/,
    'only a new service gets the warning',
  )
  mounting('other')
  t.has(await compose('-p wiki up'), { code: 0 }, 'different services may share a volume')
})

t.test('a project that only borrows a volume does not keep its owner from it', async (t) => {
  const { write, compose } = await setUpShop(t)
  const writer = 'db: {image: "db:1", volumes: ["data:/d"]}'
  write(writer, '\nvolumes: {data: {name: shop_data, external: true}}')
  await compose('-p staging up')
  write(writer, '\nvolumes: {data: {}}')
  t.match(await compose('up'), { code: 0, err: /warning: .*staging/ })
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
  t.notMatch((await compose('up')).err, /updated|restarted/)
  t.match(await compose('up --force-recreate'), { code: 0, err: /db: restarted/ })
})

const withLabel = (value: string): string => `\nnetworks: {default: {labels: {a: ${value}}}}`

t.test('"secret set" restarts only the services with that external secret or config', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  const set = async (name: string, value: string) =>
    (await jangada(`secret set ${name}`, { terminal: pipedTerminal(value) })).out
  const replaced = async () =>
    (await compose('up')).err.match(/\S+(?=: (?:updated|restarted))/g) ?? []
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

  t.match(await set('api-key', 'two'), /restarts .*: shop-web-1\n/)
  t.match(await set('rules', 'two'), /restarts .*: shop-proxy-1\n/)
  t.same(await replaced(), [], '"up" does not restart them again')
  await compose('up --force-recreate')
  t.same(await replaced(), [])

  await jangada('secret rm api-key --force')
  t.same(await replaced(), [], 'no container is replaced while the secret is missing')
  t.match(await set('api-key', 'three'), /restarts .*: shop-web-1\n/)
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

t.test('"up" warns once if only one member stores its files', async (t) => {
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
  const built = 'a'.repeat(64)
  const foreign = 'b'.repeat(64)
  const { node, write, compose, jangada, directory } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async () => ({ digest: built, architecture: 'amd64' }) },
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

  await changeRevision((text) => text.replaceAll('NET_ADMIN', 'CHOWN').replaceAll(built, foreign))
  write('app: {build: ./app}')
  t.notOk(await upBuilds(), 'an unprivileged service reuses the image that the token recorded')
  write('app: {build: ./app, cap_add: [NET_ADMIN]}')
  t.ok(await upBuilds())
  t.match((await jangada('cat shop-app@1')).out, built)
})

t.test('"up" builds again with another Dockerfile of the same context', async (t) => {
  const contexts: string[] = []
  const { write, compose, directory } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: {
      run: async ({ context }) => {
        contexts.push(context)
        return { digest: 'a'.repeat(64), architecture: 'amd64' }
      },
    },
  })
  mkdirSync(path.join(directory, 'app'))
  for (const name of ['Dockerfile', 'Production'])
    writeFileSync(path.join(directory, 'app', name), `FROM busybox\nENV KIND=${name}`)
  for (const build of ['./app', './app', '{context: app, dockerfile: ./Production}']) {
    write(`app: {build: ${build}}`)
    await compose('up --no-wait')
  }
  t.equal(contexts.length, 2)
  t.not(contexts[0], contexts[1])
})

t.test('"up --no-build" keeps a built image until the file names another one', async (t) => {
  const built = 'a'.repeat(64)
  const { write, compose, jangada } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async () => ({ digest: built, architecture: 'amd64' }) },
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

t.test('a project that joins the network of a --spread project is spread too', async (t) => {
  const { write, compose, jangada } = await setUpShop(t)
  const network = '\nnetworks: {default: {name: edge, external: true}}'
  write(`db: {image: "db:1"}${network}`)
  await compose('-p first up --spread')
  await compose('-p second up')
  t.match((await jangada('cat second-db@1')).out, 'OverlayNetwork=edge:')
})

t.test('"up --no-deps" leaves the dependencies as they are', async (t) => {
  const { write, compose } = await setUpShop(t)
  const both = [web.replace('}', ', depends_on: [db]}'), db]
  write(...both)
  await compose('up')
  write(...both.map((service) => service.replace(':1', ':2')))
  t.same((await compose('up --no-deps web')).err.match(/\S+: updated/g), ['web: updated'])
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
    { code: 1, err: /tests-1 exited with code 1\n[^]*db: stopped/ },
    'an earlier success does not count',
  )
  t.equal((await compose('ps --services')).out, '')
  outcome = 'ends'
  t.match(await compose('up --abort-on-container-exit'), { code: 0, err: 'db: stopped' })
  t.match(await compose('up --exit-code-from db'), { code: 1, err: 'db has not finished' })
})

t.test('"up --exit-code-from" ignores a migration that exits, and stops on Ctrl-C', async (t) => {
  const { write, compose } = await setUpShop(t, (name) => (name.includes('db') ? 'ends' : 'runs'))
  write(db, 'tests: {image: "t:1", depends_on: {db: {condition: service_completed_successfully}}}')
  const interrupt = new AbortController()
  let nowMs = 0
  const result = await compose('up --exit-code-from tests', {
    signal: interrupt.signal,
    monotonicMs: () => nowMs,
    sleep: async (ms) => {
      nowMs += ms
      if (nowMs > 5000) interrupt.abort()
      await new Promise(setImmediate)
    },
  })
  t.match(result, { code: 130, err: 'tests: stopped' })
  t.notMatch(result.err, 'exited with')
})

t.test('"up --exit-code-from" leaves the dependencies of named services running', async (t) => {
  const { node, write, compose } = await setUpShop(t, (name) =>
    name.includes('tests') ? 'ends' : 'runs',
  )
  write(
    'db: {image: "db:1", restart: always, scale: 2}',
    'tests: {image: "t:1", depends_on: [db], profiles: [test]}',
  )
  await compose('up')
  const command = 'up --exit-code-from tests tests'
  t.match(await compose(command), { code: 0, err: 'tests: stopped' })
  t.equal((await compose('ps --services')).out, 'db\n')
  const restarting = { run: runs.restarting } as const
  node.store.put(putUnitState(node, 'shop-db@1.service', ids.n1, restarting))
  const { err } = await compose(`${command} --wait-timeout 1`)
  t.notMatch(err, 'db: restarted', 'a restart of another replica is not an exit')
})

t.test('"up --exit-code-from" reports an unplaced container only in its progress', async (t) => {
  const { write, compose } = await setUpShop(t, () => 'unplaced', { logs: fixedLogs({}) })
  write(db)
  const { err } = await compose('up --exit-code-from db')
  t.match(err, 'db-1: waiting for a machine')
  t.notMatch(err, 'is on no machine now')
  t.match((await compose('logs')).err, 'is on no machine now', '"logs" itself reports it')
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
  t.match((await compose('up --no-recreate')).err, /db: started\nweb: created/)
  await compose('up --pull always')
  t.notMatch(
    (await compose('up --pull always db')).err,
    /updated|restarted/,
    'the image is the same',
  )
  t.notMatch((await jangada('cat shop-db@1')).out, '--pull')
  await compose('up --pull never')
  t.match((await jangada('cat shop-db@1')).out, '--pull never')
  write('app: {image: "app:7", build: ./missing}')
  t.match(await compose('up --no-build'), { code: 0 })
  t.match((await jangada('cat shop-app@1')).out, 'app:7')
  write('app: {build: {dockerfile_inline: "FROM x"}}')
  t.match(await compose('up --no-build'), { code: 2, err: 'no image for app' })
})

t.test('"up" reports a crash loop even if every poll finds the container starting', async (t) => {
  const { node, write, compose } = await setUpShop(t, () => 'waits')
  write(db)
  const unit = 'shop-db@1.service'
  let restarts = 0
  const { code, err } = await compose('up', {
    sleep: async () => {
      const { hash } = (await node.ask('GET', `/v1/units/${unit}`)).value
      const state = { run: runs.starting, hash, restarts: restarts++ } as const
      node.store.put(putUnitState(node, unit, ids.n1, state))
    },
    monotonicMs: () => restarts * 250,
  })
  t.equal(code, 1)
  t.match(err, /db-1: restarting.*\nshop-db-1 has failed: it keeps restarting .*logs --previous/)
  t.match((await compose('ps --status restarting')).out, /db-1 .* restarting\n/)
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
    ['up --scale app=5000', /at most 5000 containers/],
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
  'the history shows a rollback or a scaling as succeeded only when it has finished',
  async (t) => {
    let outcome: 'runs' | 'waits' = 'runs'
    const { write, compose } = await setUpShop(t, () => outcome)
    const current = async () => JSON.parse((await compose('history --json')).out).revisions.at(-1)
    write(db)
    await compose('up')
    outcome = 'waits'
    write(db.replace('db:1', 'db:2'))
    await compose('up --no-wait')
    await compose('rollback --no-wait')
    t.has(await current(), { cause: 'rollback', outcome: { kind: 'unfinished' } })
    outcome = 'runs'
    await compose('restart')
    t.has(await current(), { cause: 'rollback', outcome: { kind: 'succeeded' } })
    outcome = 'waits'
    await compose('restart --no-wait')
    t.has(await current(), { outcome: { kind: 'succeeded' } }, 'a success is final')
    await compose('scale --no-wait db=2')
    t.has(await current(), { cause: 'scale', outcome: { kind: 'unfinished' } })
  },
)

t.test('a built image has its architecture, and another platform builds it again', async (t) => {
  const digest = 'a'.repeat(64)
  const { write, compose, jangada } = await setUpShop(t, undefined, {
    blobs: { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 },
    builds: { run: async ({ architecture = 'amd64' }) => ({ digest, architecture }) },
  })
  write('app: {build: {dockerfile_inline: "FROM x"}}')
  await compose('up --no-wait')
  t.match((await jangada('cat shop-app@1')).out, '/amd64/shop-app:')
  write('app: {build: {dockerfile_inline: "FROM x"}, platform: linux/arm64}')
  const refusal = { code: 1, err: /Building app[^]*arm64.*JGD_CONFLICT/ }
  t.match(await compose('up --no-wait'), refusal, 'no machine could run the new image')
})

t.test('"up" lists all containers of a large service, also when it gives up', async (t) => {
  const large = 'web: {image: "web:1", deploy: {replicas: 101}}'
  const ready = await setUpShop(t)
  ready.write(large)
  t.match(await ready.compose('up'), { code: 0, out: /web-101 / })
  const slow = await setUpShop(t, () => 'waits')
  slow.write(large)
  t.match(await slow.compose('up --wait-timeout 5'), { code: 1, out: /web-101 / })
})

t.test('"up" does not print the failed start that it retries', async (t) => {
  const { node, write, compose } = await setUpShop(t)
  write(web)
  const [{ name, hash }] = JSON.parse((await compose('up --json')).out).units
  const run = { state: 'failed-to-start', step: 'pull', fault: 'unknown', next: 'restart' } as const
  node.store.put(putUnitState(node, name, ids.n1, { hash, run, retries: 0, message: 'no blob' }))
  t.match((await compose('ps')).out, 'no blob')
  let pauses = 0
  const { code, err } = await compose('up', {
    sleep: async () => {
      pauses += 1
      if (pauses === 3) node.store.put(putUnitState(node, name, ids.n1, { hash }))
    },
  })
  t.equal(code, 0)
  t.notMatch(err, 'no blob')
})
