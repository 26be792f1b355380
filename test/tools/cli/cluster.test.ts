import { readFileSync } from 'node:fs'
import t from 'tap'
import { remainingUnits } from '../../../src/tools/cli/machines/drain-machine.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import {
  admissions,
  bootFiles,
  members,
  placements,
  states,
  systemImages,
  units as unitRecords,
} from '../../../src/core/records/keyspace.ts'
import type { AdmissionRecord } from '../../../src/core/records/schemas/trust.ts'
import { parseToken } from '../../../src/core/trust/token-text.ts'
import {
  defaultSocketPath,
  type InitConfig,
  type JoinConfig,
  plainUpConfig,
  type UpConfig,
} from '../../../src/daemon/config.ts'
import { usageCall } from '../../../src/node/agent/status/usage.ts'
import { firstAttempt, unitOf } from '../../../src/node/workloads/jobs/instance-units.ts'
import { targetOf } from '../../../src/tools/cli/connection.ts'
import { fakeSystemImage } from '../../sim/system-images.ts'
import {
  answering,
  ids,
  machine,
  placement,
  putUnitState,
  unitFile,
} from '../../node/api/fixture.ts'
import { putInstance, putJob } from '../../node/api/sample-jobs.ts'
import { runs } from '../../support/unit-state.ts'
import { makeTestCluster } from './fixture.ts'

t.test('machines, labels and the leader are shown', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  t.same((await jangada('machines')).out.split('\n'), [
    'MACHINE      IP         METADATA  NAME  STATUS',
    '11111111...  10.77.0.1  -         n1    ready',
    '22222222...  10.77.0.2  disk=ssd  n2    ready',
    '',
  ])
  t.match(await jangada('machine label n1 zone=a disk='), { code: 0, out: 'n1: zone=a\n' })
  t.match(await jangada('machine label n1 zone'), { code: 2, err: /use KEY=VALUE/ })
  t.match(await jangada(['machine', 'label', 'n1', 'bad key=x']), {
    code: 2,
    err: /JGD_BAD_REQUEST/,
  })
  t.notMatch((await jangada('machines --full')).out, /bad key/)
  t.match(JSON.parse((await jangada('machines --json')).out), {
    machines: [{ name: 'n1', metadata: { zone: 'a' } }, { name: 'n2' }],
  })
  t.match((await jangada('machines --fields=name,status,role')).out, /n2 +ready +worker/)
  t.match(await jangada('machines --pending'), { code: 0, err: 'no machine waits for admission\n' })
  t.match(await jangada('machines --fields=colour'), { code: 2, err: /unknown column "colour"/ })
  const address = '10.77.0.1:7382'
  const member = { v: 1, memberId: 1, machineId: ids.n1, address, incarnation: 'i' } as const
  node.store.put(members.put({ ...member, addedMs: 1 }, '1'))
  t.match(await jangada('cluster leader transfer n1'), {
    code: 0,
    out: 'n1 (member 1) is the leader\n',
  })
  t.match(await jangada('cluster leader transfer n2'), { code: 1, err: /n2 is not a voter/ })
})

t.test(
  'the disks of a pending machine are listed, and an operator can have a disk erased',
  async (t) => {
    const { node, jangada } = await makeTestCluster(t)
    const diskId = '7750fc98'.repeat(4)
    const reason = 'has the data of machine 4c4c4544 in another cluster, b2b2b2b2'
    const disk = { name: 'sda', bytes: 8 * 2 ** 30, status: 'labelled', reason, diskId } as const
    const waiting: AdmissionRecord = {
      v: 1,
      machineId: ids.n3,
      state: 'pending',
      keyHash: 'a'.repeat(64),
      publicKey: '',
      name: 'b1',
      macs: [],
      uuid: '',
      address: '10.77.0.99',
      by: 'nonce',
      tokenId: '',
      roleCeiling: 'worker',
      sticky: false,
      disks: [disk],
      requestedMs: 1,
      decidedMs: 0,
    }
    node.store.put(admissions.put(waiting, ids.n3))
    t.match((await jangada('machines --pending')).out, `sda (8.0 GiB, ${reason}, 7750fc98)`)
    const admit = `machine admit ${ids.n3}`
    const refused = await jangada(`${admit} --disk`)
    t.match(refused, { code: 1, err: /b1 cannot use a disk: sda has the data .*JGD_NO_DISK/ })
    t.match(refused.err, `jangada machine admit ${ids.n3} --erase-disk 7750fc98`)
    const unknownDisk = await jangada(`${admit} --erase-disk 12345678`)
    t.match(unknownDisk, { code: 1, err: /no disk with the id/ })
    const erase = `${admit} --erase-disk 7750fc98`
    const withoutConfirmation = await jangada(erase)
    t.match(withoutConfirmation, {
      code: 1,
      err: /deletes everything on sda of b1, which has the data of machine/,
    })
    t.match(withoutConfirmation.err, `--erase-disk 7750fc98 --yes`)
    const readState = async () => {
      const { items } = await node.store.range({ key: admissions.key(ids.n3) }, 'local')
      return admissions.read(items[0]!)?.value
    }
    t.match(await readState(), { state: 'pending' }, 'nothing has changed')

    // After a power cut, the machine cannot use its own disk until the disk is repaired.
    const damaged = { ...disk, reason: 'has the data of this machine, but …', isOwn: true } as const
    node.store.put(admissions.put({ ...waiting, disks: [damaged] }, ids.n3))
    const kept = await jangada(`${admit} --disk`)
    t.match(kept, { code: 1, err: /keep sda: .*e2fsck -f/ })
    t.notMatch(kept.err, /erase/)
    t.match(await jangada(erase), { code: 1, err: /has the data of this machine.*\n.*keep sda/ })

    t.match(await jangada(`${erase} --yes`), { code: 0 })
    t.match(await readState(), {
      state: 'approved',
      roleCeiling: 'voter',
      diskPermission: { eraseDiskId: diskId },
    })
  },
)

t.test('a ready machine with a problem is shown with that problem', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const condition = { type: 'EngineReady', status: false, reason: 'EngineUnresponsive' } as const
  const conditions = [{ ...condition, message: 'restart docker', sinceMs: 1 }]
  node.store.put(machine(ids.n2, 'n2', { conditions }))
  t.match((await jangada('machines')).out, /n2 +ready, EngineReady=false\n/)
  t.match(JSON.parse((await jangada('machines --json')).out).machines[1], { conditions })
  t.match((await jangada('status')).out, /n2: EngineReady=false \(EngineUnresponsive\)/)
  await node.ask('PUT', '/v1/units/a.service', { file: unitFile(), desired: 'launched' })
  t.match((await jangada('why a')).out, /n2 .*container engine of the machine does not answer/)
  node.store.put(placement('a.service', ids.n2))
  t.match((await jangada('units --full')).out, /container engine of its machine does not answer/)
})

t.test('invalid machine names and addresses are refused', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada(['init', '--name', 'a b/c']), {
    code: 2,
    err: /"a b\/c" is not a valid machine name/,
  })
  t.match(await jangada('init --address 999.1.1.1'), { code: 2, err: /is not an IPv4 address/ })
  t.match(await jangada('cluster snapshot'), {
    code: 2,
    err: /needs a subcommand.*\nnext: .*snapshot --help/,
  })
})

t.test('an interrupted command reports the interruption, not a missing node', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const stop = new AbortController()
  node.store.range = () => {
    stop.abort()
    return new Promise(() => undefined)
  }
  const { code, err } = await jangada('machines', { signal: stop.signal })
  t.equal(code, 130)
  t.match(err, /^jangada: interrupted/)
})

t.test('"status" shows how many machines are ready, and lists the problems', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  const { code, out } = await jangada('status')
  t.equal(code, 0)
  t.match(out, /machines +1 of 2 ready/)
  t.match(out, 'problems:\n  n2 is lost')
  t.match(JSON.parse((await jangada('status --json')).out), { cluster: node.init.clusterId })
})

t.test('job instances are not reported as problems, and are listed only with --all', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const job = putJob(node, 'load', { total: 9 })
  const failed = putInstance(node, job, 1)
  const finished = 'load@3.service'
  putInstance(node, job, 2)
  node.store.put(placement(failed, ids.n1), placement(finished, ids.n1))
  node.store.put(putUnitState(node, failed, ids.n1, { run: runs.failed, image: 'value-of-a-row' }))
  const { out } = await jangada('status')
  t.match(out, /units +0 of 0 ready\njobs +load: 1 of 2 instances placed\n/)
  t.notMatch(out, 'problems:')
  t.match(await jangada('units --no-legend'), {
    out: /^$/,
    err: /^3 instances of jobs are not listed/,
  })
  t.notMatch((await jangada('unit files')).out, 'load@')
  t.match((await jangada('units --all')).out, /load@1\.service.*failed/)
  t.notMatch(
    (await node.ask('GET', '/status', undefined, { listener: 'plain' })).text,
    'value-of-a-row',
  )
})

t.test('stale data comes with a single warning about its age', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.leadership = { ...node.store.leadership, hasQuorum: false, staleForMs: 4200 }
  const { code, out, err } = await jangada('machines')
  t.match({ code, out }, { code: 0, out: /10\.77\.0\.1/ })
  t.equal(err, 'jangada: this node has no contact with a quorum; its data is at least 4.2 s old\n')
  t.match(await jangada('token add'), { code: 1, err: /JGD_NO_QUORUM/ })
})

t.test('a script gets only the token, and a user at a terminal also gets a hint', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const script = await jangada('token add --voter --uses 2')
  t.equal(script.err, '')
  t.equal(parseToken(script.out)?.use, 'join')
  t.match(await jangada('token add', { isOutputTty: true }), {
    err: /^ {2}echo J1\.\S+ \| jangada join 10\.77\.0\.1$/m,
  })
  const both = await jangada('token add --scope read --voter')
  t.match(both, { code: 2, out: '', err: /only with --scope machine/ })
  const read = await jangada('token add --scope read --ttl 30m')
  t.equal(parseToken(read.out)?.use, 'api')
  const rows = (await jangada('token ls --no-legend')).out.split('\n')
  t.ok(rows.some((row) => /machine +voter +2 /.test(row)))
  const id = parseToken(read.out)?.id ?? ''
  t.match(await jangada(`token rm ${id}`), { code: 0 })
  t.match(await jangada(`token rm ${id}`), { code: 1, err: /JGD_NOT_FOUND/ })
  t.match(await jangada('token add --ttl soon'), { code: 2 })
  t.match(await jangada('token add --uses 0'), {
    code: 2,
    err: /\nnext: jangada token add --help\n$/,
  })
})

t.test(
  'a token gets the permissions given on the command line, and the list shows them',
  async (t) => {
    const { jangada } = await makeTestCluster(t)
    const limits = '--units web-* --units db --machines disk=ssd --machines disk=nvme'
    t.match(await jangada(`token add --scope deploy --privileged ${limits}`), { code: 0 })
    t.match(await jangada('token ls'), {
      out: /deploy .* privileged; units web-\*, db\.service and machines disk=ssd\|nvme\n/,
    })
    t.match(await jangada('token add --scope read --machines ssd'), {
      code: 2,
      err: /use KEY=VALUE/,
    })
    t.match(await jangada('token add --scope read --privileged'), {
      code: 2,
      err: /cannot be privileged/,
    })
  },
)

t.test('arguments that yargs would let through are refused', async (t) => {
  const { jangada } = await makeTestCluster(t)
  for (const [line, err] of [
    ['token add -- ls', /takes no arguments after "--": ls/],
    ['units --no-endpoint', /cannot begin with --no-/],
    ['units --endpoint.host a', /unknown argument/],
    ['units --endpoint https://10.0.0.1:99999', /is not an endpoint/],
    ['init --address 0.0.0.0', /cannot connect to 0.0.0.0/],
    ['init --address 224.0.0.1', /cannot connect to 224.0.0.1/],
    ['events --since=-3600', /neither a time nor a duration/],
    ['events --since 5', /neither a time nor a duration/],
    ['events --since 1000000s', /neither a time nor a duration/],
    ['kv cas key value --revision=', /is not a whole number/],
    ['kv put key --base64 --file value', /only for a value on the command line/],
  ] as const) {
    t.match(await jangada(line), { code: 2, err }, line)
  }
})

t.test('relative paths become absolute, and an empty path is refused', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const configs: UpConfig[] = []
  const env = { up: async (config: UpConfig) => void configs.push(config) }
  await jangada('daemon --state-dir state --socket node.sock --docker-socket docker.sock', env)
  t.match(await jangada('daemon --state-dir=', env), { code: 2, err: /--state-dir is empty/ })
  t.equal(configs.length, 1)
  t.match(configs[0], {
    stateDirectory: '/home/user/state',
    socketPath: '/home/user/node.sock',
    dockerSocket: '/home/user/docker.sock',
  })
})

t.test('init and join get the options of the command line', async (t) => {
  const { jangada, files } = await makeTestCluster(t)
  let init: InitConfig | undefined
  const newCluster = { clusterId: 'c', machineId: 'm', address: '10.0.0.1', adminToken: 'A1.x' }
  const first = await jangada('init --name n1 --state-dir /s --admission auto --voters 5', {
    init: async (config) => {
      init = config
      return newCluster
    },
  })
  t.match(first, { code: 0, out: /admin token \(not shown again\): A1\.x/ })
  t.match(init, { name: 'n1', stateDirectory: '/s', admission: 'auto', voters: 5 })
  t.match(init, { address: undefined, ports: { plain: 7380, api: 7381, peer: 7382 } })

  let join: JoinConfig | undefined
  const token = (await jangada('token add')).out.trim()
  files.set('join-token', `${token}\n`)
  const joined = await jangada('join 10.0.0.1 --token-file join-token', {
    join: async (config, { onPending, onRetry }) => {
      join = config
      onRetry(new JangadaError('JGD_UNREACHABLE', 'cannot reach h:7381', { hint: 'check it' }))
      onPending('abc')
      return newCluster
    },
  })
  t.match(joined, { code: 0, err: /cannot reach h:7381; retrying.*\nnext: check it\n/ })
  t.match(joined, { err: /jangada machine admit abc/ })
  t.match(join, { host: '10.0.0.1', token, stateDirectory: '/var/lib/jangada' })
  files.set('half', token.slice(0, -9))
  const incomplete = await jangada('join 10.0.0.1 --token-file half')
  t.match(incomplete, { code: 2, err: /not a complete join token/ })
  t.match(await jangada('join 10.0.0.1'), { code: 2, err: /the join token is missing/ })
})

t.test('daemon gets the options of the command line', async (t) => {
  const { jangada, files } = await makeTestCluster(t)
  const token = (await jangada('token add')).out.trim()
  files.set('join-token', `${token}\n`)
  let up: UpConfig | undefined
  const env = {
    up: async (config: UpConfig) => {
      up = config
    },
  }
  t.equal((await jangada('daemon', env)).code, 0)
  t.match(up, { bootLinks: [], metadata: {}, logLevel: 'info', join: undefined })
  t.equal(up?.allowsEngineRestart, true)
  t.same(up?.dockerSocket, '/var/run/docker.sock')
  const line =
    'daemon --link eth0 --link eth1.5 --link eth0 --metadata disk=ssd --metadata a=b=c --join h --token-file join-token ' +
    '--docker-socket /d --socket /x --log-level debug --no-engine-restart --volume-pool /p --volume-pool-room 2G'
  t.equal((await jangada('daemon --volume-pool-room 20', env)).code, 2)
  t.equal((await jangada(line, env)).code, 0)
  t.match(up, {
    bootLinks: ['eth0', 'eth1.5'],
    metadata: { disk: 'ssd', a: 'b=c' },
    join: { host: 'h' },
    dockerSocket: '/d',
    volumePool: '/p',
    volumePoolRoomBytes: 2 ** 31,
    socketPath: '/x',
    logLevel: 'debug',
    allowsEngineRestart: false,
    ports: { plain: 7380, api: 7381 },
  })
  t.equal(await up?.join?.readToken(), token)
  const linkOptions = (count: number) =>
    Array.from({ length: count }, (_, link) => ` --link eth${link}`).join('')
  t.equal((await jangada(`daemon${linkOptions(16)}`, env)).code, 0)
  const tooMany = await jangada(`daemon${linkOptions(17)}`, env)
  t.match(
    tooMany,
    { code: 2, err: /at most 16/ },
    'a 17th link is refused before the node registers',
  )
  const restricted = await jangada('daemon --metadata restricted.zone=secure', env)
  t.match(restricted, { code: 2, err: /jangada machine label MACHINE restricted\.zone=secure/ })
})

t.test('"image import" streams a system image and shows its progress', async (t) => {
  const sha256 = 'a'.repeat(64)
  const { manifest } = fakeSystemImage({
    vmlinuz: new Uint8Array(100),
    'initrd.img': new Uint8Array(200),
    'root.squashfs': new Uint8Array(300),
  })
  let bytes = 0
  const { jangada, node } = await makeTestCluster(t, {
    importImage: async (archive) => {
      for await (const part of archive) bytes += part.length
      return { sha256, manifest }
    },
  })
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let n = 0; n < 64; n += 1) yield new Uint8Array(16_384)
  }
  const openFile = async () => ({ bytes: 1_048_576, chunks: chunks() })
  const { code, out, err } = await jangada(`boot image import f --sha256 ${sha256}`, { openFile })
  t.same(
    { code, bytes, out },
    { code: 0, bytes: 1_048_576, out: 'Image jangada imported (version version-0, kernel 6.1)\n' },
  )
  t.match(err, 'sent 1.0 MiB of 1.0 MiB')
  t.match((await jangada('boot image ls')).err, 'no system image')
  const [kernel = '', , root = ''] = manifest.files.map((file) => file.sha256)
  const record = { v: 1, sha256, manifest: JSON.stringify(manifest), importedMs: 0 } as const
  node.store.put(
    systemImages.put(record, 'jangada'),
    bootFiles.put(
      { v: 1, machine: ids.n1, files: manifest.files.map((file) => file.sha256) },
      ids.n1,
    ),
    bootFiles.put(
      { v: 1, machine: ids.n2, files: [kernel], copying: { sha256: root, bytes: 50 } },
      ids.n2,
    ),
  )
  t.match(
    (await jangada('boot image ls')).out,
    /jangada +amd64 +version-0 +6\.1 +600 B +n1, n2 \(25 %\)/,
  )
  t.match(await jangada('boot image rm other'), { code: 1, err: /JGD_NOT_FOUND/ })
  t.match(await jangada('boot image rm jangada'), { code: 0 })
  t.match((await jangada('boot image ls')).err, 'no system image')
})

t.test('an unreachable local node results in a hint; a remote node needs a token', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const unreachable = await jangada('units --endpoint unix:///nowhere.sock')
  t.match(unreachable, { code: 1, err: /JGD_UNREACHABLE\)\nnext: .*systemctl start jangada/ })
  t.match(await jangada('units --endpoint https://h:7381'), {
    code: 2,
    err: /needs an API token/,
  })
  const token = node.init.adminToken
  t.match(targetOf('https://10.0.0.1', token, '/s', 7381), {
    kind: 'tls',
    host: '10.0.0.1',
    port: 7381,
    pin: parseToken(token)?.pin,
  })
  t.match(targetOf('h:99', token, '/s', 7381), { host: 'h', port: 99 })
  t.match(await jangada('version'), { code: 0, out: 'client 0.1.0\nnode   0.1.0\n' })
  t.match(await jangada('version --endpoint unix:///nowhere.sock'), {
    code: 0,
    out: /node +does not answer/,
  })
})

/** The fixture has no voters. */
const withoutN2 = `Without n2:
  a.service starts on another machine
  all.service stays down: it is global
  b.service starts on another machine
  The quorum is lost.\n`

t.test('drain prints how many units remain to be moved, until there are none', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2'), machine(ids.n3, 'n3'))
  for (const name of ['a.service', 'b.service', 'all.service']) {
    const rest = name === 'all.service' ? '[X-Fleet]\nGlobal=true\n' : ''
    await node.ask('PUT', `/v1/units/${name}`, {
      file: unitFile('busybox', rest),
      desired: 'launched',
    })
    node.store.put(placement(name, ids.n2))
  }
  const removePlacement = (name: string): void =>
    node.store.put({ kind: 'delete', key: placements.key(ids.n2, name) })
  const remaining = ['a.service', 'b.service']
  const sleep = async (): Promise<void> => {
    const next = remaining.shift()
    if (next !== undefined) removePlacement(next)
  }
  const drained = await jangada('machine drain n2', { sleep })
  t.same(drained, {
    code: 0,
    out: 'n2: 2 units to move\nn2: 1 unit to move\nn2 is drained\n',
    err: withoutN2,
  })
  t.match((await jangada('machines --full')).out, /n2 +ready, draining/)
  t.match((await jangada('events')).out, /n2 is being drained: its units move to other machines/)
  t.match(await jangada('machine drain n2 --no-block --deadline 10m'), {
    code: 0,
    out: 'n2 is draining\n',
  })
  const { value } = await node.ask('GET', '/v1/machines')
  const { drain } = value.machines.find(({ name }: { name: string }) => name === 'n2')
  t.equal(drain.deadlineMs - drain.sinceMs, 600_000)
  t.match(await jangada('machine drain n2 --deadline soon'), {
    code: 2,
    err: /is not a duration such as 30s/,
  })
  t.match(await jangada('machine drain n9'), { code: 1, err: /JGD_NOT_FOUND/ })

  node.store.put(putUnitState(node, 'b.service', ids.n2, { run: runs.stopping }))
  const stopping = (await node.ask('GET', '/v1/machines')).value.machines
  t.equal(stopping[1].unitsToMove, 1, 'a unit that is still stopping remains in unitsToMove')
  node.store.put({ kind: 'delete', key: states.key(ids.n2, 'b.service') })

  node.store.put(placement('a.service', ids.n2))
  const undrain = async (): Promise<void> => {
    await node.ask('POST', '/v1/machines/n2/undrain')
  }
  t.match(await jangada('machine drain n2', { sleep: undrain }), {
    code: 1,
    err: /the drain of n2 was cancelled/,
  })
  t.match(await jangada('machine undrain n2'), { code: 0, out: 'n2 accepts units again\n' })
  const stop = new AbortController()
  const interrupt = async (): Promise<void> => stop.abort()
  const interrupted = await jangada('machine drain n2', { sleep: interrupt, signal: stop.signal })
  t.equal(interrupted.code, 130, 'Ctrl-C ends the wait')
  t.not((await node.ask('GET', '/v1/machines')).value.machines[1].drain, null, 'the drain goes on')
})

t.test('a drain names the machine that has the replacement, not the first choice', async (t) => {
  const machines = ['placed', 'possible', 'placed'].map((verdict, n) => ({
    id: `n${n}`,
    name: `n${n}`,
    verdict,
  }))
  const node = {
    listUnits: async () => ({ units: [{ name: 'web.service', machine: 'n0', run: {} }] }),
    getUnit: async () => ({}),
    explainUnit: async () => ({ machines }),
  }
  t.match(await remainingUnits(node as never, 'n0'), [/n2/])
})

t.test('a drain that makes no progress shows what each remaining unit waits for', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const files = {
    'ssd.service': 'MachineMetadata=disk=ssd',
    'free.service': '',
    'all.service': 'Global=true',
  }
  for (const [name, rule] of Object.entries(files)) {
    const file = unitFile('busybox', `[X-Fleet]\n${rule}\n`)
    await node.ask('PUT', `/v1/units/${name}`, { file, desired: 'launched' })
    node.store.put(placement(name, ids.n2))
  }
  for (const name of ['slow.service', 'gone.service']) {
    await node.ask('PUT', `/v1/units/${name}`, { file: unitFile('busybox'), desired: 'launched' })
    node.store.put(putUnitState(node, name, ids.n2))
  }
  node.store.put(placement('slow.service', ids.n1))
  await node.ask('DELETE', '/v1/units/gone.service')
  let nowMs = 0
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms
    if (nowMs > 30_000) {
      for (const name of Object.keys(files))
        node.store.put({ kind: 'delete', key: placements.key(ids.n2, name) })
      for (const name of ['slow.service', 'gone.service'])
        node.store.put({ kind: 'delete', key: states.key(ids.n2, name) })
    }
  }
  const drained = await jangada('machine drain n2', { sleep, monotonicMs: () => nowMs })
  t.same(drained.out.split('\n'), [
    'n2: 4 units to move',
    '  free.service: it waits until its replacement is placed',
    '  slow.service: it is stopping',
    '  ssd.service: n1: MachineMetadata requires disk=ssd; disk is not set; next: jangada machine label n1 disk=ssd',
    '  gone.service: it is stopping',
    'waiting for these units; --deadline limits the time. Ctrl-C stops waiting; the drain continues',
    'n2 is drained',
    '',
  ])
})

t.test('a drain reports that it is waiting for a job instance', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const spec = { file: unitFile('busybox'), attempts: 1, retentionMs: 1000 }
  const instance = firstAttempt({ name: 'load', spec }, '1.1', [{ row: 1, values: {} }])
  const record = unitOf({ spec, permissions: { isPrivileged: true } }, 'load@1.service', instance, {
    desired: 'launched',
    submittedMs: 0,
  })
  node.store.put(unitRecords.put(record, record.name))
  node.store.put(placement(record.name, ids.n2))
  let nowMs = 0
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms
    if (nowMs > 12_000) node.store.put({ kind: 'delete', key: placements.key(ids.n2, record.name) })
  }
  const drained = await jangada('machine drain n2', { sleep, monotonicMs: () => nowMs })
  t.match(drained.out.split('\n'), [
    'n2: 1 job instance to finish',
    '  load@1.service: it stays here until it has finished',
    '--deadline limits the time',
    'n2 is drained',
  ])
})

t.test('the drain of a lost machine fails at its deadline', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const file = unitFile('busybox', '[X-Fleet]\nMachineMetadata=disk=ssd\n')
  await node.ask('PUT', '/v1/units/ssd.service', { file, desired: 'launched' })
  node.store.put(placement('ssd.service', ids.n2))
  let nowMs = 0
  const sleep = async (ms: number): Promise<void> => {
    nowMs += ms
    const n2 = (await node.ask('GET', '/v1/machines')).value.machines[1]
    if (nowMs === 5000) {
      node.store.put(machine(ids.n2, 'n2', { status: 'lost', drain: n2.drain }))
    }
  }
  const drained = await jangada('machine drain n2 --deadline 8s', {
    sleep,
    monotonicMs: () => nowMs,
  })
  t.equal(drained.code, 1)
  t.equal(nowMs, 8000)
  t.match(
    drained.err,
    /^Without n2:\n(?: .*\n)+n2 is lost and still has 1 unit\nnext: .*jangada machine rm n2 --force/,
  )
})

t.test(
  'rebalance lists units that fit better elsewhere, and moves them only with --apply',
  async (t) => {
    const { node, jangada } = await makeTestCluster(t)
    node.store.put(machine(ids.n2, 'n2'))
    t.match(await jangada('unit rebalance'), {
      code: 0,
      out: /no unit fits better on another machine/,
    })
    for (const name of ['a.service', 'b.service']) {
      await node.ask('PUT', `/v1/units/${name}`, { file: unitFile('busybox'), desired: 'launched' })
      node.store.put(placement(name, ids.n2))
    }
    t.match(await jangada('unit rebalance'), {
      code: 0,
      out: /a\.service +n2 +n1 +new machine: 0 units; current machine: 1 unit[^]*1 unit would move\nnext: jangada unit rebalance --apply/,
    })
    t.equal(JSON.parse((await jangada('unit rebalance --json')).out).moves[0].to.name, 'n1')
    t.match((await jangada('events')).out, /^(?![^]*moves from)/, 'nothing was written')
    const steps = [
      () => node.store.put(placement('a.service', ids.n1)),
      () => node.store.put(putUnitState(node, 'a.service', ids.n1)),
      () => node.store.put({ kind: 'delete', key: placements.key(ids.n2, 'a.service') }),
    ]
    const sleep = async (): Promise<void> => steps.shift()?.()
    const aheadClock = { sleep, wallMs: () => Date.now() + 3_600_000 }
    t.match(
      await jangada('unit rebalance --apply', aheadClock),
      { code: 0, out: 'a.service moved from n2 to n1\n' },
      'the clock of the client does not matter',
    )
    t.match(
      (await jangada('events')).out,
      /a\.service moves away from n2: it stops there when its replacement runs/,
    )
    t.match(await jangada('unit rebalance --max 0'), {
      code: 2,
      err: /"0" is not a whole number from 1 to 1000/,
    })
    for (const [name, why] of [
      ['nowhere.service', /JGD_UNIT_UNKNOWN/],
      ['c.service', /is not placed/],
      ['all.service', /runs on every machine/],
    ] as const) {
      const rest = name === 'all.service' ? '[X-Fleet]\nGlobal=true\n' : ''
      if (name !== 'nowhere.service') {
        await node.ask('PUT', `/v1/units/${name}`, { file: unitFile('busybox', rest) })
      }
      t.match((await node.ask('POST', `/v1/units/${name}/move`)).text, why)
    }
  },
)

t.test('"leave" refuses a lost machine without starting a drain', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  t.match(await jangada('machine rm n2'), {
    code: 1,
    err: /n2 is lost.*\nnext: .*machine rm n2 --force/,
  })
  t.match(JSON.parse((await jangada('machines --json')).out), { machines: [{}, { drain: null }] })
  t.match((await jangada('machines')).out, /n2 +lost/)
  t.match(await jangada('machine top'), { code: 1, err: 'no response from n2\n' })
})

t.test('a unit that cannot be moved does not block the rest of a rebalance', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2'))
  for (const name of ['a.service', 'b.service', 'c.service', 'd.service']) {
    await node.ask('PUT', `/v1/units/${name}`, { file: unitFile('busybox'), desired: 'launched' })
    node.store.put(placement(name, ids.n2))
  }
  const units = JSON.parse((await jangada('unit rebalance --json')).out).moves.map(
    (move: { unit: string }) => move.unit,
  )
  t.same(units, ['a.service', 'b.service'])
  const moving = { untilMs: Date.now() + 300_000 }
  node.store.put(placement('a.service', ids.n2, { moving }))
  const sleep = async (): Promise<void> => {
    node.store.put(placement('b.service', ids.n1), putUnitState(node, 'b.service', ids.n1))
    node.store.put({ kind: 'delete', key: placements.key(ids.n2, 'b.service') })
  }
  t.match(await jangada('unit rebalance --apply', { sleep }), {
    code: 1,
    out: 'b.service moved from n2 to n1\n',
    err: /a\.service did not move: a\.service is already moving/,
  })
})

t.test('Ctrl-C stops a rebalance, but not the move that has begun', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2'))
  for (const name of ['a.service', 'b.service']) {
    await node.ask('PUT', `/v1/units/${name}`, { file: unitFile('busybox'), desired: 'launched' })
    node.store.put(placement(name, ids.n2))
  }
  const stop = new AbortController()
  const interrupt = async (): Promise<void> => stop.abort()
  t.match(await jangada('unit rebalance --apply', { sleep: interrupt, signal: stop.signal }), {
    code: 130,
    err: /^interrupted; the move of a\.service continues\nnext: jangada status a\.service\n$/,
  })
})

t.test('"top" shows usage beside reservations, and lists unreachable machines', async (t) => {
  const { node, jangada } = await makeTestCluster(t, {
    answers: [
      answering(usageCall, async (id) => {
        if (id === ids.n2) throw new JangadaError('JGD_MACHINE_UNREACHABLE', 'n2 does not answer')
        return [
          { unit: 'small.service', memoryBytes: 5 * 2 ** 20, cpus: 0.25 },
          { unit: 'big.service', memoryBytes: 300 * 2 ** 20, cpus: 1.5 },
        ]
      }),
    ],
  })
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
  const file = unitFile('--memory 512m busybox')
  await node.ask('PUT', '/v1/units/big.service', { file, desired: 'launched' })
  t.match(await jangada('machine top n1'), {
    code: 0,
    out: /big +n1 +1\.50 +300[^]* +512[^]*small +n1 +0\.25 +5/,
    err: '',
  })
  t.match(await jangada('machine top'), { code: 1, out: /big/, err: 'no response from n2\n' })
  t.equal(JSON.parse((await jangada('machine top n1 --json')).out).units[0].used.cpus, 0.25)
  t.match(await jangada('machine top n9'), { code: 1, err: /JGD_NOT_FOUND/ })
})

t.test(
  'the command line of jangada.service gives the same node with and without the CLI',
  async (t) => {
    const { jangada } = await makeTestCluster(t)
    const unit = readFileSync(new URL('../../../systemd/jangada.service', import.meta.url), 'utf8')
    const line = /^ExecStart=\S+ (.*) \$JANGADA_OPTIONS$/m.exec(unit)?.[1] ?? ''
    let parsed: UpConfig | undefined
    await jangada(line, {
      up: async (config: UpConfig) => {
        parsed = config
      },
    })
    t.ok(parsed)
    // The fixture has a socket of its own.
    t.strictSame(plainUpConfig(line.split(' ')), { ...parsed, socketPath: defaultSocketPath })
    for (const other of [
      `${line} --link eth0`,
      'daemon --state-dir state',
      'daemon --state-dir /a/../b',
    ])
      t.equal(plainUpConfig(other.split(' ')), undefined, `the CLI reads "${other}"`)
  },
)

t.test('machine show finds a machine by its name or by the start of its id', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.match(await jangada('machine show n2'), { code: 0, out: new RegExp(`machine: +${ids.n2}`) })
  t.match(JSON.parse((await jangada(`machine show ${ids.n2.slice(0, 8)} --json`)).out), {
    name: 'n2',
  })
  t.match(await jangada('machine show n9'), { code: 1, err: /JGD_NOT_FOUND/ })
})
