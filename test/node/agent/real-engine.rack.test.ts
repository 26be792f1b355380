/** The agent with a real Docker engine: behaviour that the simulated engine cannot show. */
import path from 'node:path'
import { randomBytes } from 'node:crypto'
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { isJangadaError } from '../../../src/base/errors.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { unknownSecretError } from '../../../src/core/trust/secret-access.ts'
import type { Agent } from '../../../src/node/agent/agent.ts'
import { execCall, execInputCall } from '../../../src/node/agent/exec/exec.ts'
import { type ExecInput, relayExec } from '../../../src/node/agent/exec/relay.ts'
import { handle, handleStreaming } from '../../../src/node/wire/handlers.ts'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { dockerVolumes } from '../../../src/platform/docker/volumes.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { until } from '../../../rack/until.ts'
import { callsTo } from '../../support/calls.ts'
import { allLines } from '../../support/fixed-logs.ts'
import { LocalStore } from '../../support/local-store.ts'
import { rackDependencies } from '../../rack/dependencies.ts'
import { healthOfState, systemdText } from '../../support/unit-state.ts'
import { ownId } from './fixture.ts'
import { realAgent } from './real-agent.ts'

t.setTimeout(600_000)
/** The timeout for each wait. No test here is about speed. */
const timeoutMs = 60_000
const deps = rackDependencies()
const name = `a${process.pid}`
t.teardown(() => rackDown(deps, { name }))
const rack = await rackUp(deps, { name, hosts: 1 })
const { initPid } = await rack.status('n1')
const store = new LocalStore()
const secrets = new Map<string, string>()

const makeAgent = (): Agent =>
  realAgent(deps, initPid ?? 0, {
    store,
    fetchSecret: async (request) => {
      const value = secrets.get(request.name)
      if (value === undefined) throw unknownSecretError(request.name)
      return utf8(value)
    },
  })

function place(unit: string, command: string, lines: readonly string[] = []): void {
  placeFile(unit, ['[Service]', `ExecStart=/usr/bin/docker run --name=main ${command}`, ...lines])
}

function placeFile(unit: string, lines: readonly string[]): void {
  const file = lines.join('\n')
  const shared = { v: 1, hash: file.length.toString(), desired: 'launched' } as const
  store.put(
    keyspace.units.put({ ...shared, name: unit, file, submittedMs: 0 }, unit),
    keyspace.placements.put({ ...shared, unit, machine: ownId, placedMs: 0 }, ownId, unit),
  )
}

let agent = makeAgent()
t.teardown(() => agent.stop())
agent.start()

const stateText = (unit: string): string => {
  const state = agent.unitStates().find((each) => each.unit === unit)
  return state === undefined ? '' : systemdText(state)
}
const untilState = (unit: string, expected: string): Promise<true> =>
  until(
    deps.clock,
    {
      what: `${unit} is ${expected}`,
      timeoutMs,
      errorDetails: () => Promise.resolve(JSON.stringify(agent.unitStates())),
    },
    async () => (stateText(unit) === expected ? true : undefined),
  )

await t.test('placed units run, as `docker ps` confirms', async (t) => {
  const startedMs = deps.clock.monotonicMs()
  for (const unit of ['a.service', 'b.service', 'c.service']) {
    place(unit, 'busybox:jangada sleep 1000', ['ExecStop=/usr/bin/docker stop -t 1 main'])
  }
  for (const unit of ['a.service', 'b.service', 'c.service']) {
    await untilState(unit, 'active/running')
  }
  t.comment(`three units ran after ${Math.round(deps.clock.monotonicMs() - startedMs)} ms`)
  const format = '{{.Label "jangada.unit"}} {{.State}}'
  const output = await rack.sh('n1', ['docker', 'ps', '--format', format])
  t.same(output.trim().split('\n').toSorted(), [
    'a.service running',
    'b.service running',
    'c.service running',
  ])
  const policy = ['docker', 'inspect', '-f', '{{.HostConfig.RestartPolicy.Name}}']
  const ids = agent.unitStates().map(({ containerId }) => containerId)
  t.notMatch(await rack.sh('n1', [...policy, ...ids]), /always|unless|failure/)
})

await t.test('a container gets the JANGADA_ variables, and its output can be read', async (t) => {
  place('say.service', "busybox:jangada sh -c 'env; echo printed; sleep 1000'")
  await untilState('say.service', 'active/running')
  const { generation } = agent.unitStates().find(({ unit }) => unit === 'say.service') ?? {}
  const wait = { what: 'the container has printed its variables', timeoutMs }
  const text = await until(deps.clock, wait, async () => {
    const output = await outputOf('say.service')
    return output.endsWith('printed\n') ? output : undefined
  })
  t.match(text, /JANGADA_UNIT=say.service\n/)
  t.match(text, new RegExp(`JANGADA_GENERATION=${generation}\n`))
  t.match(text, new RegExp(`JANGADA_MACHINE=${ownId}\n`))
})

await t.test('a failure is reported with the last output of the unit', async (t) => {
  // Both lines go to stderr, because an engine does not keep the order between stdout and stderr.
  place('dying.service', "busybox:jangada sh -c 'echo well >&2; echo the disk is gone >&2; exit 3'")
  const message = (): string | undefined =>
    agent.unitStates().find(({ unit }) => unit === 'dying.service')?.message
  const errorDetails = (): Promise<string> => Promise.resolve(message() ?? '')
  const wait = { what: 'the message contains the output', timeoutMs, errorDetails }
  const output = 'exit code 3: "the disk is gone"'
  t.ok(await until(deps.clock, wait, async () => message() === output || undefined))
})

await t.test('a command runs in the container of a unit', async (t) => {
  place('shell.service', '--user 1001 -e A=unit -e B=unit busybox:jangada sleep 1000')
  await untilState('shell.service', 'active/running')
  const peer = callsTo([
    handle(execInputCall, (request) => agent.exec.input(request)),
    handleStreaming(execCall, (request, _context, signal) => agent.exec.run(request, signal)),
  ])
  const run = async (
    command: readonly string[],
    inputs: readonly Uint8Array[] = [],
    settings = {},
  ): Promise<{ out: string; err: string; code: number | undefined }> => {
    const output = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] }
    let code: number | undefined
    const { signal } = new AbortController()
    const session = randomBytes(16).toString('hex')
    const request = { unit: 'shell.service', session, command: [...command], ...settings }
    async function* input(): AsyncGenerator<ExecInput> {
      for (const bytes of inputs) yield { kind: 'bytes', bytes }
      yield { kind: 'end' }
    }
    for await (const item of relayExec(peer, request, input(), signal)) {
      if (item.kind === 'exit') code = item.code
      else output[item.kind].push(item.bytes)
    }
    const [out, err] = [output.stdout, output.stderr].map((all) => Buffer.concat(all).toString())
    return { out: out ?? '', err: err ?? '', code }
  }
  t.same(await run(['sh', '-c', 'echo out; echo err >&2; exit 7']), {
    out: 'out\n',
    err: 'err\n',
    code: 7,
  })
  const describe = ['sh', '-c', 'echo $(id -u) $(pwd) $A $B']
  t.equal((await run(describe)).out, '1001 / unit unit\n')
  const settings = { user: '0', directory: '/bin', variables: ['B=command'] }
  t.equal((await run(describe, [], settings)).out, '0 /bin unit command\n')
  const inputs = Array.from({ length: 40 }, () => Buffer.alloc(50_000, 'x'))
  const slowReader = await run(['sh', '-c', 'sleep 1; wc -c'], inputs)
  t.equal(
    slowReader.out.trim(),
    '2000000',
    'a slow command gets all its input, even if the input exceeds the flow control window',
  )
})

const unitEvents = async (): Promise<readonly string[]> =>
  (await store.range(keyspace.events.range, 'local')).items.flatMap((item) => {
    const event = keyspace.events.read(item)?.value
    return event === undefined ? [] : [`${event.kind} ${event.unit}`]
  })

await t.test('the unit state shows a failing health check and a lack of memory', async (t) => {
  const check = "--health-cmd 'echo no response; exit 1' --health-interval 1s --health-retries 1"
  place('sick.service', `${check} --stop-timeout 0 busybox:jangada sleep 1000`)
  // If a container is OOM-killed right after it starts, the engine might not report the cause. So the next two units
  // wait before they allocate memory.
  const whenReleased = (script: string): string =>
    `--memory 32m -v /run/gate:/gate busybox:jangada sh -c 'until [ -e /gate/open ]; do sleep 0.1; done; sleep 1; ${script}'`
  // The engine also omits the cause if it learns of the exit first. So this container exits a second after the kill.
  place('greedy.service', whenReleased('tail /dev/zero || { sleep 1; exit 137; }'))
  place('parent.service', whenReleased('tail /dev/zero; echo went on; sleep 1000'))
  const flags = "--init --health-cmd 'false || kill 1' --health-interval 1s"
  place('exits.service', `${flags} busybox:jangada sleep 1000`, ['Restart=always'])
  for (const unit of ['greedy.service', 'parent.service']) await untilState(unit, 'active/running')
  await rack.sh('n1', ['touch', '/run/gate/open'])
  await untilState('greedy.service', 'failed/failed')
  const find = (unit: string): UnitStateRecord | undefined =>
    agent.unitStates().find((each) => each.unit === unit)
  const errorDetails = (): Promise<string> => Promise.resolve(JSON.stringify(agent.unitStates()))
  const wait = { what: 'both are reported', timeoutMs, errorDetails }
  await until(
    deps.clock,
    wait,
    async () =>
      (healthOfState(find('sick.service')) === 'unhealthy' &&
        find('greedy.service')?.outOfMemory) ||
      undefined,
  )
  t.match(find('sick.service'), {
    run: { state: 'running', health: 'unhealthy' },
    message: 'its health check fails: "no response"',
  })
  t.match(find('greedy.service'), {
    run: { state: 'exited', next: 'end', isFailure: true, code: 137, signal: 9 },
    message: 'killed at its memory limit of 32 MiB (raise --memory if it needs more)',
  })
  const expected = [
    'unit.out-of-memory greedy.service',
    'unit.out-of-memory parent.service',
    'unit.unhealthy sick.service',
  ]
  const allRecorded = async (): Promise<true | undefined> => {
    const recorded = await unitEvents()
    return expected.every((event) => recorded.includes(event)) || undefined
  }
  const what = 'all events are recorded, including an OOM kill of a child process'
  await until(deps.clock, { what, timeoutMs, errorDetails }, allRecorded)
  t.equal(stateText('parent.service'), 'active/running')
  const restarted = {
    what: 'a container killed by its health check is restarted',
    timeoutMs,
  }
  const restarts = (): number => find('exits.service')?.restarts ?? 0
  await until(deps.clock, restarted, async () => restarts() > 0 || undefined)
  store.put({ kind: 'delete', key: keyspace.placements.key(ownId, 'exits.service') })
  // Wait for the removal, because the agent may be in the middle of restarting the container.
  const removed = { what: 'the restarting unit is removed', timeoutMs, errorDetails }
  await until(deps.clock, removed, async () => find('exits.service') === undefined || undefined)
})

await t.test('a new agent adopts all containers, and restarts those that die', async (t) => {
  const ids = (): Promise<string> => rack.sh('n1', ['docker', 'ps', '-q', '--no-trunc'])
  const idsBeforeRestart = await ids()
  await agent.stop()
  agent = makeAgent()
  agent.start()
  await untilState('a.service', 'active/running')
  t.equal(await ids(), idsBeforeRestart)
  // Its health check would start a process every second during all later tests.
  store.put({ kind: 'delete', key: keyspace.placements.key(ownId, 'sick.service') })

  place('again.service', 'busybox:jangada sleep 1000', ['Restart=always'])
  await untilState('again.service', 'active/running')
  const oldId = agent.unitStates().find(({ unit }) => unit === 'again.service')?.containerId ?? ''
  await rack.sh('n1', ['docker', 'kill', oldId])
  const wait = { what: 'it runs again', timeoutMs }
  await until(deps.clock, wait, async () => {
    const state = agent.unitStates().find(({ unit }) => unit === 'again.service')
    return state?.run.state === 'running' && state.containerId !== oldId ? true : undefined
  })
})

await t.test(
  'a container is not removed if it only inherits a unit label from its image',
  async (t) => {
    place('committed.service', 'busybox:jangada sleep 1000', [
      'ExecStop=/usr/bin/docker stop -t 1 main',
    ])
    await untilState('committed.service', 'active/running')
    const unitContainer =
      agent.unitStates().find(({ unit }) => unit === 'committed.service')?.containerId ?? ''
    await rack.sh('n1', ['docker', 'commit', unitContainer, 'debug:1'])
    const run = ['docker', 'run', '--detach', 'debug:1', 'sleep', '1000']
    const userContainer = (await rack.sh('n1', run)).trim()
    const label = '{{index .Config.Labels "jangada.unit"}}'
    const inherited = await rack.sh('n1', ['docker', 'inspect', '-f', label, userContainer])
    t.equal(inherited.trim(), 'committed.service')
    await agent.stop()
    agent = makeAgent()
    agent.start()
    await untilState('committed.service', 'active/running')
    store.put({ kind: 'delete', key: keyspace.placements.key(ownId, 'committed.service') })
    const wait = { what: 'the unit is gone', timeoutMs }
    await until(deps.clock, wait, async () =>
      stateText('committed.service') === '' ? true : undefined,
    )
    const running = await rack.sh('n1', ['docker', 'ps', '--quiet', '--no-trunc'])
    t.ok(running.includes(userContainer))
    t.notOk(running.includes(unitContainer))
    await rack.sh('n1', ['docker', 'rm', '--force', userContainer])
  },
)

const stateOf = (unit: string) => agent.unitStates().find((each) => each.unit === unit)
const unplace = (unit: string): void =>
  store.put({ kind: 'delete', key: keyspace.placements.key(ownId, unit) })

await t.test('a read-only container can write only to its tmpfs', async (t) => {
  place('flags.service', '--read-only --tmpfs /cache:size=1m busybox:jangada sleep 1000')
  placeFile('keys.service', [
    '[Container]',
    'Image=busybox:jangada',
    'Exec=sleep 1000',
    'ReadOnly=true',
    'Tmpfs=/cache:size=1m',
  ])
  const runInContainer = async (unit: string, ...command: readonly string[]) => {
    await untilState(unit, 'active/running')
    return rack.exec('n1', ['docker', 'exec', stateOf(unit)?.containerId ?? '', ...command])
  }
  for (const [unit, writable] of [
    ['flags.service', ['/cache']],
    // As in Podman, ReadOnly=true leaves /run, /tmp and /var/tmp writable.
    ['keys.service', ['/cache', '/run', '/tmp', '/var/tmp']],
  ] as const) {
    const found: string[] = []
    for (const directory of ['', '/cache', '/run', '/tmp', '/var/tmp']) {
      if ((await runInContainer(unit, 'touch', `${directory}/written`)).code === 0)
        found.push(directory)
    }
    t.same(found, writable, unit)
    const mounts = await runInContainer(unit, 'cat', '/proc/mounts')
    t.match(mounts.stdout, /^tmpfs \/cache tmpfs \S*size=1024k/m, unit)
    unplace(unit)
  }
})

await t.test(
  '--volumes-from shares the volumes of another unit, and named volumes are kept',
  async (t) => {
    const run = (flags: string): string[] => [
      '[Service]',
      `ExecStart=/usr/bin/docker run --init ${flags} busybox:jangada sleep 1000`,
    ]
    placeFile('reader.service', run('--volumes-from owner:ro'))
    placeFile('owner.service', run('--name owner --volume shared:/named --volume /unnamed'))
    await untilState('reader.service', 'active/running')
    const shell = (unit: string, script: string) =>
      rack.exec('n1', ['docker', 'exec', stateOf(unit)?.containerId ?? '', 'sh', '-c', script])
    await shell('owner.service', 'echo a >/named/file; echo b >/unnamed/file')
    t.match(await shell('reader.service', 'cat /named/file /unnamed/file; touch /named/other'), {
      stdout: 'a\nb\n',
      stderr: /Read-only file system/,
    })
    for (const unit of ['owner.service', 'reader.service']) {
      const id = stateOf(unit)?.containerId ?? ''
      unplace(unit)
      await until(deps.clock, { what: `${unit} is gone`, timeoutMs }, async () =>
        (await rack.exec('n1', ['docker', 'inspect', id])).code === 0 ? undefined : true,
      )
    }
    // The engine removes the volumes of a container after the container itself.
    const volumes = () => rack.sh('n1', ['docker', 'volume', 'ls', '--quiet'])
    const wait = { what: 'only the named volume is left', timeoutMs, errorDetails: volumes }
    t.ok(
      await until(deps.clock, wait, async () => (await volumes()).trim() === 'shared' || undefined),
    )
  },
)

// This test hides a directory of the engine, so no other may run beside it.
await t.test('the text of the engine shows whose fault a failed start is', async (t) => {
  const faultOfStart = async (unit: string, command: string) => {
    place(unit, command)
    await untilState(unit, 'failed/failed')
    const { run, message } = stateOf(unit)!
    unplace(unit)
    // A mount must not hide the directory of a container that is being removed.
    await untilState(unit, '')
    return { fault: run.state === 'failed-to-start' ? run.fault : run.state, message }
  }
  t.has(await faultOfStart('no-command.service', 'busybox:jangada /missing'), { fault: 'file' })
  const nested = '-v /usr/share:/a:ro -v /etc:/a/missing busybox:jangada true'
  t.has(
    await faultOfStart('nested.service', nested),
    { fault: 'unknown' },
    'the file made this read-only',
  )
  const root = await rack.sh('n1', ['docker', 'info', '--format', '{{.DockerRootDir}}'])
  const directory = `${root.trim()}/containers`
  for (const [unit, options] of Object.entries({
    'read-only.service': 'ro',
    'full.service': 'nr_inodes=1',
  })) {
    await rack.sh('n1', ['mount', '-t', 'tmpfs', '-o', options, 'none', directory])
    const { fault, message } = await faultOfStart(unit, 'busybox:jangada true')
    await rack.sh('n1', ['umount', directory])
    t.equal(fault, 'machine', `${unit}: ${message}`)
  }
})

// All further tests mostly wait, so they run at the same time.
t.jobs = 4

/** Empty while the agent has no list of the containers, which happens when a busy engine answers late. */
async function outputOf(unit: string): Promise<string> {
  try {
    return await readOutput(unit)
  } catch (error) {
    if (isJangadaError(error, 'JGD_ENGINE_DOWN')) return ''
    throw error
  }
}

async function readOutput(unit: string): Promise<string> {
  const run = agent.runs.currentRunsOf(unit).at(-1)
  const lines = run ? await allLines(run.read({ follow: false }, new AbortController().signal)) : []
  return lines.map(({ text }) => `${text}\n`).join('')
}

t.test('the VOLUME of an image survives a crash and an update, but not a destroy', async (t) => {
  const unit = 'store.service'
  const docker = async (...words: string[]) => (await rack.sh('n1', ['docker', ...words])).trim()
  const base = await docker('create', 'busybox:jangada')
  await docker('commit', '--change', 'VOLUME /data /cache/', base, 'database')
  const deploy = (version: string): void =>
    placeFile(unit, [
      '[Service]\nRestart=always\nRestartSec=0',
      `ExecStart=/usr/bin/docker run --init --tmpfs /cache -e V=${version} database sleep 1000`,
      '[X-Fleet]\nKeepAnonymousVolumes=true',
    ])
  let id = ''
  /** Waits for the next container, and adds a line to its file. Resolves with the whole file. */
  const append = async (line: string): Promise<string> => {
    id = await until(deps.clock, { what: 'another container runs', timeoutMs }, async () => {
      const { containerId, run } = stateOf(unit) ?? {}
      return run?.state === 'running' && containerId !== id ? containerId : undefined
    })
    return docker('exec', id, 'sh', '-c', `echo ${line} >>/data/file; cat /data/file`)
  }
  deploy('1')
  await append('first')
  await docker('kill', id)
  t.equal(await append('crashed'), 'first\ncrashed')
  deploy('1.1')
  t.equal(await append('updated'), 'first\ncrashed\nupdated')
  const listVolumes = () => docker('volume', 'ls', '--quiet', '--filter', 'name=jangada-anonymous')
  const old = await listVolumes()
  t.match(old, /^\S+$/, '/cache gets no volume, because it is already a tmpfs')

  unplace(unit)
  deploy('1.1')
  t.match(await append('returned'), /updated\nreturned$/, 'the data survives a new placement')
  unplace(unit)
  store.put({ kind: 'delete', key: keyspace.units.key(unit) })
  deploy('1.1')
  t.equal(await append('new'), 'new')
  const socketPath = engineSocket(initPid ?? 0)
  const volumes = dockerVolumes(new DockerConnection({ socketPath, readTimeoutMs: timeoutMs }))
  const removeAll = async () => {
    const listed = await volumes.list('jangada.cluster', 'c'.repeat(32))
    return Promise.all(listed.map((each) => volumes.remove(each.name)))
  }
  await volumes.release(old)
  t.same((await removeAll()).filter(Boolean), [true], 'only the old volume can be removed')
  t.notMatch(await listVolumes(), old)
  unplace(unit)
})

t.test('a cancelled pull releases the download slots of the engine', async (t) => {
  const registry = path.join(import.meta.dirname, '../../support/registry.ts')
  await rack.startService('n1', 'registry', [process.execPath, registry, '5000'])
  await until(deps.clock, { what: 'the registry listens', timeoutMs }, () =>
    rack.sh('n1', ['grep', ' 0100007F:1388 ', '/proc/net/tcp']),
  )
  // The image has four layers, whose downloads stall midway. Docker downloads three at a time.
  place('stalled.service', '127.0.0.1:5000/stalled/app', ['Restart=always'])
  const firstPull = { what: 'the pull has begun', timeoutMs }
  await until(deps.clock, firstPull, async () => {
    return /0 of 4 layers/.test(stateOf('stalled.service')?.message ?? '') || undefined
  })
  place('whole.service', '127.0.0.1:5000/whole/app', ['Restart=always'])
  const secondPull = { what: 'the other pull has begun', timeoutMs }
  await until(deps.clock, secondPull, async () => {
    return /0 of 1 layers/.test(stateOf('whole.service')?.message ?? '') || undefined
  })
  const images = ['docker', 'images', '--quiet', '127.0.0.1:5000/whole/app']
  t.equal(await rack.sh('n1', images), '', 'the second pull gets no download slot')
  unplace('stalled.service')
  await untilState('whole.service', 'active/running')
})

t.test('a container is stopped as ExecStop= in its unit file says', async (t) => {
  const program = (flags: string, flushSeconds: number): string => {
    const traps = [
      'trap "echo reloads >>/output/log" HUP',
      `trap "sleep ${flushSeconds}; echo ends >>/output/log; exit 0" TERM`,
    ]
    return `${flags} busybox:jangada sh -c '${traps.join('; ')}; touch /output/ready; while :; do sleep 0.1; done'`
  }
  const outputAtStop = async (unit: string): Promise<string> => {
    await untilState(unit, 'active/running')
    // Process 1 ignores signals until it has set its traps.
    await until(deps.clock, { what: `${unit} has set its traps`, timeoutMs }, () =>
      rack.sh('n1', ['ls', `/run/${unit}/ready`]),
    )
    store.put({ kind: 'delete', key: keyspace.placements.key(ownId, unit) })
    await untilState(unit, '')
    return rack.sh('n1', ['cat', `/run/${unit}/log`])
  }
  // The flush takes 11 s, longer than the default `docker stop` timeout of 10 s.
  place('flushes.service', program('--stop-timeout 60 -v /run/flushes.service:/output', 11), [
    'ExecStop=docker stop main',
  ])
  place('reloads.service', program('-v /run/reloads.service:/output', 0), [
    'ExecStop=docker kill -s HUP main',
  ])
  const output = await Promise.all(['flushes.service', 'reloads.service'].map(outputAtStop))
  t.same(output, ['ends\n', 'reloads\nends\n'])
})

t.test('a unit runs again even if its old container cannot be removed', async (t) => {
  const driver = await rack.sh('n1', ['docker', 'info', '--format', '{{.Driver}}'])
  if (driver.trim() === 'overlayfs') {
    t.pass("containerd's image store has no UpperDir", { skip: true })
    return
  }
  const command = "busybox:jangada sh -c 'echo > /busy; sleep 1000'"
  place('volume.service', `--volume db:/data ${command}`, ['Restart=always'])
  await untilState('volume.service', 'active/running')
  const old = stateOf('volume.service')?.containerId ?? ''
  const layer = '{{.GraphDriver.Data.UpperDir}}/busy'
  const file = (await rack.sh('n1', ['docker', 'inspect', '--format', layer, old])).trim()
  const fileExists = { what: 'the file is there', timeoutMs }
  await until(deps.clock, fileExists, async () => {
    return (await rack.exec('n1', ['chattr', '+i', file])).code === 0 || undefined
  })
  try {
    await rack.sh('n1', ['docker', 'kill', old])
    const wait = { what: 'another container runs', timeoutMs }
    await until(deps.clock, wait, async () => {
      const { run, containerId = '' } = stateOf('volume.service') ?? {}
      return (run?.state === 'running' && containerId !== old && containerId !== '') || undefined
    })
    const format = ['--format', '{{.Names}}', '--filter', `id=${old}`]
    t.match(await rack.sh('n1', ['docker', 'ps', '--all', ...format]), /^volume\.\w+-left-/)
  } finally {
    await rack.sh('n1', ['chattr', '-i', file])
  }
  const laterRemoval = { what: 'it is removed later', timeoutMs }
  await until(deps.clock, laterRemoval, async () => {
    const remaining = await rack.sh('n1', [
      'docker',
      'ps',
      '--all',
      '--quiet',
      '--filter',
      `id=${old}`,
    ])
    return remaining === '' || undefined
  })
})

t.test('containers of units that are no longer placed here are removed', async (t) => {
  const placed = agent.unitStates().map(({ unit }) => unit)
  const [kept = '', ...removedUnits] = placed.filter((unit) => /^[abc]\./.test(unit))
  for (const unit of removedUnits)
    store.put({ kind: 'delete', key: keyspace.placements.key(ownId, unit) })
  const wait = { what: 'they are gone', timeoutMs }
  await until(deps.clock, wait, async () => {
    const units = agent.unitStates().map(({ unit }) => unit)
    return removedUnits.every((unit) => !units.includes(unit)) ? true : undefined
  })
  const format = '{{.Label "jangada.unit"}}'
  const output = await rack.sh('n1', ['docker', 'ps', '-a', '--format', format])
  t.ok(output.includes(kept))
  for (const unit of removedUnits) t.notOk(output.includes(unit))
})

t.test('a container has its secrets before its first process starts', async (t) => {
  secrets.set('password', 'hunter2')
  const uses = [
    'password',
    'password,target=/etc/own/key,uid=1001,mode=0400',
    'password,target=root,mode=0400',
    'password,type=env,target=PASSWORD',
  ]
  // Process 1 reads the secrets immediately, as a user without privileges.
  const script = [
    'cd /run/secrets; cat password; echo " file"; cat /etc/own/key; echo " own"',
    'cat root || echo "not for this user"; echo x >password || echo "read-only"',
    'echo "$$PASSWORD variable"; sleep 1000',
  ]
  const command = `busybox:jangada sh -c '${script.join('; ')}'`
  const flags = uses.map((use) => `--secret ${use}`).join(' ')
  place('secret.service', `--init --user 1001 --read-only ${flags} ${command}`)
  // With these settings, the container has a tmpfs at /run.
  placeFile('secret-keys.service', [
    '[Container]',
    'Image=busybox:jangada',
    'User=1001',
    'ReadOnly=true',
    'RunInit=true',
    ...uses.map((use) => `Secret=${use}`),
    `Exec=${command.replace('busybox:jangada ', '')}`,
  ])
  for (const unit of ['secret.service', 'secret-keys.service']) {
    await untilState(unit, 'active/running')
    const wait = { what: 'it has read them', timeoutMs, errorDetails: () => outputOf(unit) }
    const read = (times: number) => async (): Promise<string | undefined> => {
      const text = await outputOf(unit)
      return text.split('variable').length > times ? text : undefined
    }
    const text = await until(deps.clock, wait, read(1))
    for (const line of ['hunter2 file', 'hunter2 own', 'hunter2 variable']) t.match(text, line)
    t.match(text, 'not for this user')
    t.match(text, 'read-only')
    await rack.sh('n1', ['docker', 'restart', '-t', '0', stateOf(unit)?.containerId ?? ''])
    await until(deps.clock, wait, read(2))
  }
  const directory = '/run/jangada/secrets'
  const asOther = ['chroot', '--userspec=1001', '/', 'ls', directory]
  t.not((await rack.exec('n1', asOther)).code, 0, 'other users of the machine see nothing')
  t.match(await rack.sh('n1', ['ls', directory]), 'secret.d')
  unplace('secret.service')
  unplace('secret-keys.service')
  const removed = { what: 'the secrets directory is empty', timeoutMs }
  await until(deps.clock, removed, async () =>
    (await rack.sh('n1', ['ls', directory])) === '' ? true : undefined,
  )
})
