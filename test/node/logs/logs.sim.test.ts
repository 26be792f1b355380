/** `GET /v1/logs` in simulated clusters: restarts, moves, machines that fail, and workers that send forged logs. */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { isJangadaError } from '../../../src/base/errors.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import { encodeCopy } from '../../../src/node/logs/copy-store.ts'
import type { LogRecord } from '../../../src/node/logs/log-records.ts'
import { replaceFile } from '../../../src/ports/files/disk.ts'
import { callApi } from '../../support/call-api.ts'
import { anyCall, anyStreamingCall } from '../../support/calls.ts'
import { linesOf } from '../../support/fixed-logs.ts'
import { startCluster, timeoutMs, votersOf } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import {
  interruptionsOf,
  jobFile,
  range,
  startJob,
  waitForJob,
} from '../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import {
  destroyUnit,
  machinesRunning,
  nonLeaders,
  request,
  setDesiredState,
  setMetadata,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'

t.setTimeout(300_000)

/** Sends one log request, and reads the response as fast as it arrives unless `pause` is set. */
class Reader {
  readonly records: LogRecord[] = []
  isDone = false
  /** While set, the reader takes no more chunks until this promise resolves. */
  pause: Promise<void> | undefined
  readonly #cluster: SimulatedCluster

  constructor(cluster: SimulatedCluster, machine: SimulatedMachine, query: string) {
    this.#cluster = cluster
    const read = async (): Promise<void> => {
      const call = { method: 'GET', url: `/v1/logs?${query}`, client: cluster.rootOn(machine) }
      const { chunks, value } = await callApi(machine.process!.server!.api, call)
      if (chunks === undefined) throw new Error(JSON.stringify(value))
      for await (const chunk of chunks) {
        const lines = fromUtf8(chunk as Uint8Array)
          .trimEnd()
          .split('\n')
        this.records.push(...lines.map((line) => JSON.parse(line) as LogRecord))
        await this.pause
      }
      this.isDone = true
    }
    read().catch((error: unknown) => cluster.failWith(error))
  }

  get texts(): string[] {
    return this.records.flatMap((record) => (record.kind === 'line' ? record.text : []))
  }

  get notices(): string[] {
    return this.records.flatMap((record) => (record.kind === 'notice' ? record.message : []))
  }

  async until(condition: () => boolean): Promise<this> {
    if (await this.#cluster.runUntil(condition, timeoutMs)) return this
    throw new Error(`waited in vain, after ${JSON.stringify(this.records.slice(-5))}`)
  }

  untilDone(): Promise<this> {
    return this.until(() => this.isDone)
  }

  untilText(text: string): Promise<this> {
    return this.#untilRecord((record) => record.kind === 'line' && record.text === text)
  }

  untilNotice(pattern: RegExp): Promise<this> {
    return this.#untilRecord((record) => record.kind === 'notice' && pattern.test(record.message))
  }

  /** Reads each record once, because the condition runs after every event. */
  #untilRecord(matches: (record: LogRecord) => boolean): Promise<this> {
    let next = 0
    return this.until(() => {
      while (next < this.records.length && !matches(this.records[next]!)) next += 1
      return next < this.records.length
    })
  }
}

const read = (...args: ConstructorParameters<typeof Reader>): Promise<Reader> =>
  new Reader(...args).untilDone()

/** Starts a request that follows the logs. Resolves when the existing lines have been read. */
async function follow(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  query: string,
): Promise<Reader> {
  const reader = new Reader(cluster, machine, `${query}&follow`)
  await cluster.runFor(1000)
  return reader
}

const containerOf = ({ engine }: SimulatedMachine, unit: string): string =>
  engine.running.find(({ labels }) => readLabels(labels)?.unit === unit)?.id ?? ''

function print(machine: SimulatedMachine, unit: string, ...texts: readonly string[]): void {
  const id = containerOf(machine, unit)
  for (const text of texts) machine.engine.print(id, text)
}

const engineReads = ({ counters }: SimulatedMachine): number | undefined =>
  counters.countsOf('jangada_engine_calls_total').get('logs')

const numbered = (first: number, last: number): string[] =>
  Array.from({ length: last - first + 1 }, (_, at) => `line ${first + at}`)

const machineRunning = (cluster: SimulatedCluster, unit: string): SimulatedMachine =>
  cluster.machineNamed(machinesRunning(cluster, unit)[0] ?? '')!

/** Starts a unit on `machine`. The unit requires its own label, such as `web=yes`, so `machine` gets that label. */
async function startOn(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  unit: string,
): Promise<void> {
  await allow(cluster, machine, unit)
  await startUnit(cluster, unit, unitFile(`MachineMetadata=${labelOf(unit)}=yes`))
  await waitUntilUnitsRunExactlyOnce(cluster, unit)
  await cluster.runFor(200)
}

const labelOf = (unit: string): string => unit.replace('.service', '')

const allow = (cluster: SimulatedCluster, machine: SimulatedMachine, unit: string, value = 'yes') =>
  setMetadata(cluster, machine, { [labelOf(unit)]: value })

/** The machines that have a copy of the unit's output. */
function holdersOf(cluster: SimulatedCluster, unit: string): Promise<SimulatedMachine[]> {
  const ask = async (machine: SimulatedMachine): Promise<SimulatedMachine[]> =>
    (await machine.process?.logs.listCopies(machine.id, [unit]))?.length ? [machine] : []
  return Promise.all(cluster.machines.map(ask)).then((found) => found.flat())
}

async function restartNode(cluster: SimulatedCluster, machine: SimulatedMachine): Promise<void> {
  await cluster.time.runUntilSettled(machine.stop(), timeoutMs)
  machine.startIfStopped()
  await cluster.runFor(4000)
}

const filesIn = (cluster: SimulatedCluster, { process }: SimulatedMachine, directory: string) =>
  cluster.time.runUntilSettled(process!.disk.list(directory), timeoutMs)

const web = 'web.service'
const db = 'db.service'

t.test('lines are merged by time, and each container keeps its order', async (t) => {
  const cluster = await startCluster(3)
  const [n1, n2, n3] = cluster.machines as [SimulatedMachine, SimulatedMachine, SimulatedMachine]
  await startOn(cluster, n1, web)
  await startOn(cluster, n2, db)
  const printInTurns = async (...turns: readonly string[]): Promise<void> => {
    for (const text of turns) {
      if (text.startsWith('web')) print(n1, web, text)
      else print(n2, db, text)
      await cluster.runFor(100)
    }
  }
  await printInTurns('web 1', 'db 1', 'web 2')
  const sinceMs = n1.process!.clock.wallMs() - 50
  await printInTurns('db 2', 'web 3')
  const all = 'unit=web.service&unit=d*'
  const first = await read(cluster, n3, all)
  t.same(first.texts, ['web 1', 'db 1', 'web 2', 'db 2', 'web 3'])
  t.same(first.notices, [])
  t.same((await read(cluster, n3, `${all}&tail=1`)).texts, ['db 2', 'web 3'], 'tail is per unit')
  t.same((await read(cluster, n3, `${all}&since=${sinceMs}`)).texts, ['db 2', 'web 3'])
  t.same((await read(cluster, n3, `${all}&until=${sinceMs}&tail=1`)).texts, ['db 1', 'web 2'])
  t.same((await read(cluster, n3, `${all}&grep=1&tail=1`)).texts, ['web 1', 'db 1'])
  t.same((await read(cluster, n3, `${all}&machine=${n2.name}`)).texts, ['db 1', 'db 2'])

  n2.stepWallClock(-3_600_000)
  await printInTurns('db 3', 'web 4')
  const { texts } = await read(cluster, n3, all)
  t.same(
    texts.filter((text) => text.startsWith('db')),
    ['db 1', 'db 2', 'db 3'],
    'the lines stay in order after the clock was set back',
  )
  t.equal(texts.length, 7)
})

type Follower = Awaited<ReturnType<typeof follow>>

async function restartWeb(reader: Follower, machine: SimulatedMachine): Promise<void> {
  const old = containerOf(machine, web)
  machine.engine.killContainer(old)
  await reader.until(() => !['', old].includes(containerOf(machine, web)))
}

async function moveWeb(
  cluster: SimulatedCluster,
  reader: Follower,
  from: SimulatedMachine,
  to: SimulatedMachine,
): Promise<void> {
  await allow(cluster, to, web)
  await allow(cluster, from, web, 'no')
  await reader.until(() => machinesRunning(cluster, web).join() === to.name)
}

async function stopWebBriefly(cluster: SimulatedCluster): Promise<void> {
  await setDesiredState(cluster, web, 'loaded')
  await cluster.runFor(5000)
  await setDesiredState(cluster, web, 'launched')
  await waitUntilUnitsRunExactlyOnce(cluster, web)
}

t.test('a client that follows logs gets every line once, across restarts and moves', async (t) => {
  const cluster = await startCluster(5)
  const viewer = cluster.leader!.machine
  const [first, second] = nonLeaders(cluster) as [SimulatedMachine, SimulatedMachine]
  second.stepWallClock(-20_000)
  await startOn(cluster, first, web)
  let count = 0
  const printMore = (machine: SimulatedMachine, lines: number): string => {
    print(machine, web, ...numbered(count + 1, count + lines))
    count += lines
    return `line ${count}`
  }
  printMore(first, 3)
  const reader = await follow(cluster, viewer, 'unit=web.service')
  await reader.untilText(printMore(first, 5))

  printMore(first, 5)
  await restartWeb(reader, first)
  await reader.untilText(printMore(first, 5))

  first.crash()
  printMore(first, 2500)
  first.startIfStopped()
  await reader.untilText(printMore(first, 1))

  first.engine.crash()
  printMore(first, 5)
  await reader.untilNotice(/container engine of .* does not answer/)
  first.engine.restart()
  await reader.untilText(printMore(first, 1))

  cluster.network.cut(viewer.spec.host, first.spec.host)
  printMore(first, 300)
  await restartWeb(reader, first)
  printMore(first, 300)
  await cluster.runFor(3000)
  cluster.network.healAll()
  await reader.untilText(printMore(first, 1))

  for (const to of [second, first]) {
    const from = to === second ? first : second
    await cluster.runFor(3000)
    printMore(from, 5)
    await moveWeb(cluster, reader, from, to)
    await reader.untilText(printMore(to, 5))
  }
  t.same(reader.texts, numbered(1, count))
  t.notMatch(reader.notices.join('\n'), /deleted/)
  t.ok(reader.notices.includes(`web.service started on ${second.name}`))
  const tail = await read(cluster, viewer, 'unit=web.service&tail=8')
  t.same(tail.texts.slice(-5), numbered(count - 4, count))

  await stopWebBriefly(cluster)
  await reader.untilText(printMore(first, 1))
  await setDesiredState(cluster, web, 'loaded')
  await reader.untilDone()
  t.equal(reader.notices.at(-1), 'web.service is stopped', 'only a long stop ends the request')
  t.same(reader.texts, numbered(1, count))
})

t.test('a pattern matches units that appear later, from their first line on', async (t) => {
  const cluster = await startCluster(3)
  const reader = await follow(cluster, cluster.machines[0]!, 'unit=job-*&tail=0')
  t.same(reader.notices, ['no unit matches job-* yet'])
  const job = (text: string): string =>
    unitFile('', {
      service: 'Restart=no',
      command: `sh -c 'echo ${text} begins; echo ${text} ends'`,
    })
  for (const name of ['job-a', 'other', 'job-b'])
    await startUnit(cluster, `${name}.service`, job(name))
  await reader.until(() => reader.texts.length >= 4)
  await cluster.runFor(3000)
  t.same(reader.texts.toSorted(), ['job-a begins', 'job-a ends', 'job-b begins', 'job-b ends'])
  t.notOk(reader.isDone)

  const named = await new Reader(
    cluster,
    cluster.machines[1]!,
    'unit=job-a.service&follow',
  ).untilDone()
  t.same(named.texts, ['job-a begins', 'job-a ends'])
  t.same(named.notices, ['job-a.service has ended: exit code 0'])

  await destroyUnit(cluster, 'job-a.service')
  await cluster.runFor(3000)
  await startUnit(cluster, 'job-a.service', job('successor'))
  await reader.untilText('successor ends')
  const successor = await read(cluster, cluster.machines[1]!, 'unit=job-a.service')
  t.same(
    successor.texts,
    ['successor begins', 'successor ends'],
    'a new unit has only its own output',
  )
})

t.test('a slow client misses no lines, unless the engine deletes lines', async (t) => {
  const cluster = await startCluster(3)
  const [viewer, runner] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  await startOn(cluster, runner, web)
  const reader = await follow(cluster, viewer, 'unit=web.service')
  const resume = Promise.withResolvers<void>()
  reader.pause = resume.promise
  print(runner, web, ...numbered(1, 30_000))
  await cluster.runFor(3000)
  t.ok(reader.texts.length < 1000)
  resume.resolve()
  await reader.until(() => reader.records.length > 30_000)
  t.equal(reader.texts.join(), numbered(1, 30_000).join())

  runner.crash()
  await cluster.runFor(100)
  print(runner, web, 'deleted', 'kept')
  runner.engine.outputOf(containerOf(runner, web)).rotate(1)
  runner.startIfStopped()
  await reader.untilNotice(/some lines of web.service on .* were deleted/)
  await reader.untilText('kept')
  t.equal(reader.texts.at(-1), 'kept')
})

for (const role of ['leader', 'follower'] as const) {
  t.test(`the last 100 lines survive if the ${role} loses power 5 s later`, async (t) => {
    const cluster = await startCluster(5)
    const victim = role === 'leader' ? cluster.leader!.machine : nonLeaders(cluster)[0]!
    const others = cluster.machines.filter((machine) => machine !== victim)
    await startOn(cluster, victim, web)
    await startOn(cluster, others[0]!, db)
    await allow(cluster, others[1]!, web)
    // The leader writes that the services are ready a moment after their start.
    await cluster.runFor(2000)
    const revision = cluster.leader!.store.member.store.revision
    // Print just after a copy was sent to other machines. This is the worst case: the next copy is furthest away.
    const readsBefore = engineReads(victim)
    print(victim, web, ...numbered(1, 50))
    await cluster.runUntil(() => engineReads(victim) !== readsBefore, timeoutMs)
    await cluster.runFor(50)
    print(victim, web, ...numbered(51, 250))
    print(others[0]!, db, 'db is up')
    await cluster.runFor(5000)
    t.equal(
      cluster.leader!.store.member.store.revision,
      revision,
      'nothing was written to the store',
    )
    const voter = votersOf(cluster).find((machine) => machine !== victim)!
    victim.losePower()

    const atOnce = new Reader(cluster, voter, 'unit=web.service&unit=db.service&tail=200')
    await cluster.runFor(600)
    t.same(atOnce.texts, ['db is up'], 'a silent machine does not hold back the others')
    await atOnce.untilDone()
    t.same(atOnce.texts.slice(1), numbered(151, 250))
    t.match(atOnce.notices, [
      / does not answer: only a copy of the last lines of web.service on .* up to 20/,
    ])

    await atOnce.until(() => containerOf(others[1]!, web) !== '')
    await cluster.runFor(500)
    print(others[1]!, web, 'replacement')
    for (const viewer of others) {
      const reader = new Reader(cluster, viewer, 'unit=web.service&tail=200')
      await cluster.runFor(200)
      t.same(reader.texts, [...numbered(151, 250), 'replacement'], `at once through ${viewer.name}`)
      t.match(reader.notices, [new RegExp(`^${victim.name} is lost: only a copy`)])
    }
    const short = await read(cluster, others[2]!, 'unit=web.service&tail=1')
    t.same(
      [short.texts, short.notices],
      [['replacement'], []],
      'nothing that was asked for is missing',
    )
  })
}

t.test(
  'the logs of an idle container are not read again, but a restarted member still gets a copy',
  async (t) => {
    const cluster = await startCluster(3)
    const [runner, ...holders] = cluster.machines as [SimulatedMachine, ...SimulatedMachine[]]
    await startOn(cluster, runner, web)
    print(runner, web, 'the only line')
    await cluster.runFor(5000)
    const before = engineReads(runner)
    for (const holder of holders) {
      holder.crash()
      holder.startIfStopped()
      await cluster.runFor(8000)
    }
    t.equal(engineReads(runner), before)
    runner.losePower()
    await cluster.runFor(3000)
    t.same((await read(cluster, holders[0]!, 'unit=web.service')).texts, ['the only line'])
  },
)

t.test('output is reported as missing only for units that ran on the lost machine', async (t) => {
  const cluster = await startCluster(3)
  const [n1, n2] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  await startOn(cluster, n1, web)
  await startOn(cluster, n2, db)
  print(n2, db, 'db is up')
  await cluster.runFor(5000)
  n2.losePower()
  await cluster.runFor(3000)
  const ofWeb = await read(cluster, n1, `unit=${web}&machine=${n2.name}`)
  t.same(ofWeb.notices, [`${web} is not on that machine now; see "jangada why ${web}"`])
  const ofDb = await read(cluster, n1, `unit=${db}&machine=${n2.name}`)
  t.same(ofDb.texts, ['db is up'])
  t.match(ofDb.notices.at(-1), /is lost: only a copy of the last lines of db.service/)
})

t.test('a hanging engine delays no other logs, and its log copy is shown instead', async (t) => {
  const cluster = await startCluster(3)
  const [n1, n2] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  await startOn(cluster, n1, web)
  await startOn(cluster, n2, db)
  print(n1, web, 'web is up')
  print(n2, db, 'db is up')
  await cluster.runFor(5000)
  n2.engine.hang()
  const reader = await follow(cluster, n1, 'unit=*')
  print(n1, web, 'web goes on')
  await cluster.runFor(200)
  t.same(reader.texts, ['web is up', 'web goes on'])
  await reader.untilNotice(/does not answer: only a copy of the last lines of db.service/)
  print(n2, db, 'db goes on')
  n2.engine.resume()
  await reader.untilText('db goes on')
  t.same(reader.texts, ['web is up', 'web goes on', 'db is up', 'db goes on'])
})

t.test('the previous run is found on the machine that the unit has left', async (t) => {
  const cluster = await startCluster(3)
  const [n1, n2, n3] = cluster.machines as [SimulatedMachine, SimulatedMachine, SimulatedMachine]
  await startOn(cluster, n1, web)
  print(n1, web, 'first run')
  await allow(cluster, n2, web)
  await allow(cluster, n1, web, 'no')
  await cluster.runFor(5000)
  print(machineRunning(cluster, web), web, 'second run')
  t.same((await read(cluster, n3, 'unit=web.service')).texts, ['first run', 'second run'])
  t.same((await read(cluster, n3, 'unit=web.service&previous')).texts, ['first run'])
})

t.test('an older run is not shown as the previous one, if that was removed by hand', async (t) => {
  const cluster = await startCluster(3)
  const machine = cluster.machines[0]!
  await startOn(cluster, machine, web)
  print(machine, web, 'first run')
  await setDesiredState(cluster, web, 'loaded')
  await cluster.runFor(5000)
  await setDesiredState(cluster, web, 'launched')
  await waitUntilUnitsRunExactlyOnce(cluster, web)
  await cluster.runFor(1000)
  t.has(await read(cluster, machine, 'unit=web.service&previous'), { texts: ['first run'] })
  print(machine, web, 'second run')
  machine.engine.removeContainer(containerOf(machine, web))
  await cluster.runFor(5000)
  const { texts, notices } = await read(cluster, machine, 'unit=web.service&previous')
  t.notOk(texts.includes('first run'))
  t.equal(notices.length, 1)
  t.ok((await read(cluster, machine, 'unit=web.service')).texts.includes('first run'))
})

t.test('the journal of a systemd unit can be followed, and survives a power cut', async (t) => {
  const cluster = await startCluster(3)
  await request(cluster, 'PATCH', '/v1/settings', { settings: { 'host-units': 'on' } })
  const [runner, viewer] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  await startUnit(
    cluster,
    web,
    `[Service]\nExecStart=/opt/web\n[X-Fleet]\nMachineID=${runner.id}\n`,
  )
  await cluster.runUntil(() => runner.systemd.isActive(web), timeoutMs)
  const write = (text: string): void =>
    runner.systemd.journalOf(web).print(text, runner.process!.clock.wallMs())
  write('one')
  const reader = await follow(cluster, viewer, 'unit=web.service')
  write('two')
  await cluster.runFor(5000)
  t.same(reader.texts, ['one', 'two'])
  runner.losePower()
  await reader.untilNotice(/later output of web.service on .* is missing/)
  t.same((await read(cluster, viewer, 'unit=web.service')).texts, ['one', 'two'])
  t.same(reader.texts, ['one', 'two'])
})

t.test(
  'a restricted worker copies its own lines, but cannot read or forge the lines of other machines',
  async (t) => {
    const shape = { machines: 5, voters: 3, workers: 2 } as const
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    const [thief, honest] = cluster.machines.filter(({ spec }) => spec.roleCeiling === 'worker')
    await startOn(cluster, honest!, db)
    print(honest!, db, 'a secret')
    await cluster.runFor(5000)
    const run = containerOf(honest!, db)
    const call = (to: SimulatedMachine, method: string, body: unknown): Promise<unknown> => {
      const send = async (): Promise<unknown> => {
        const calls = await thief!.process!.core!.connections.callStreamTo(to.id)
        return /^logs.(read|follow)$/.test(method)
          ? calls.streamingCall(anyStreamingCall(method), body, new AbortController().signal).next()
          : calls.call(anyCall(method), body, 1000)
      }
      const response = send().catch((error: unknown) =>
        isJangadaError(error) ? error.code : error,
      )
      return cluster.time.runUntilSettled(response, timeoutMs)
    }
    const forged = {
      machine: honest!.id,
      unit: db,
      run,
      lastUs: 2 ** 52,
      bytes: encodeCopy(linesOf(['forged'])),
    }
    for (const voter of votersOf(cluster)) {
      t.same(await call(voter, 'logs.keep', [forged]), [db], 'refused')
      t.equal(await call(voter, 'logs.list-copies', [db]), 'JGD_FORBIDDEN')
      t.equal(await call(voter, 'logs.read-copy', forged), 'JGD_FORBIDDEN')
    }
    t.equal(await call(honest!, 'logs.read', {}), 'JGD_FORBIDDEN')
    t.equal(await call(honest!, 'logs.follow', {}), 'JGD_FORBIDDEN')
    honest!.losePower()
    await cluster.runFor(3000)
    t.same(
      (await read(cluster, thief!, 'unit=db.service')).texts,
      ['a secret'],
      'a token may read through a worker',
    )
  },
)

t.test('a pattern follows job instances, and short instances get no log copy', async (t) => {
  const cluster = await startCluster(3)
  const reader = await follow(cluster, cluster.machines[0]!, 'unit=load@*')
  const file = jobFile('echo line ${N};sleep 1')
  await startJob(cluster, 'load', { file, table: range(40), parallel: 10 })
  await waitForJob(cluster, 'load')
  await cluster.runFor(3000)
  t.same(reader.texts.toSorted(), numbered(1, 40).toSorted())
  t.match(reader.notices, { length: 1, 0: /^no unit matches load@\S+ yet$/ })
  for (const { counters } of cluster.machines) {
    t.equal(counters.countsOf('jangada_engine_calls_total').get('watchLogs'), undefined)
  }
})

t.test(
  'the logs of a job row survive a power cut, and a finished row leaves no copy',
  async (t) => {
    const cluster = await startCluster(3)
    const [victim, viewer] = nonLeaders(cluster) as [SimulatedMachine, SimulatedMachine]
    const row = 'load@1.service'
    await allow(cluster, victim, 'load')
    const file = jobFile('echo begins;sleep 8', '', 'MachineMetadata=load=yes')
    await startJob(cluster, 'load', { file, table: range(1) })
    await cluster.runUntil(() => containerOf(victim, row) !== '', timeoutMs)
    print(victim, row, 'out of memory')
    await cluster.runFor(1900)
    t.equal(
      engineReads(victim),
      undefined,
      'the logs of a row are not read in its first two seconds',
    )
    await cluster.runFor(600)
    victim.losePower()
    await allow(cluster, viewer, 'load')
    await cluster.runUntil(() => containerOf(viewer, row) !== '', timeoutMs)
    await cluster.runFor(3000)
    const lost = ['begins', 'out of memory']
    const during = await read(cluster, viewer, `unit=${row}`)
    t.same(during.texts.toSorted(), ['begins', ...lost], 'while the row runs again')

    await waitForJob(cluster, 'load')
    await cluster.runFor(6000)
    t.match(await interruptionsOf(cluster, 'load'), [{ unit: row, cause: 'lost' }])
    for (const word of [row, 'load@*']) {
      const after = await read(cluster, viewer, `unit=${word}`)
      t.same(after.texts.toSorted(), lost, `${word} after the job`)
      t.match(after.notices, [/jangada job results load --logs/, /is lost: only a copy/])
    }
    for (const { id, process } of [viewer, cluster.leader!.machine]) {
      const copies = await process!.logs.listCopies(id, [row])
      t.same(
        copies.map(({ machine }) => machine),
        [victim.id],
      )
    }
  },
)

t.test('a limited token reads ended rows only if it may access the whole job', async (t) => {
  const cluster = await startCluster(3)
  const [victim, viewer] = nonLeaders(cluster) as [SimulatedMachine, SimulatedMachine]
  const row = 'load@1.service'
  await allow(cluster, victim, 'load')
  const file = jobFile('echo begins;sleep 4', '', 'MachineMetadata=load=yes')
  await startJob(cluster, 'load', { file, table: range(1) })
  await cluster.runUntil(() => containerOf(victim, row) !== '', timeoutMs)
  await cluster.runFor(2500)
  victim.losePower()
  await allow(cluster, viewer, 'load')
  await waitForJob(cluster, 'load')
  await cluster.runFor(6000)

  const statusesWith = async (limits: object): Promise<number[]> => {
    const body = { role: 'read', ...limits }
    const { token } = await request<{ token: string }>(cluster, 'POST', '/v1/tokens', body)
    const client = { listener: 'tls', bearer: token } as const
    const responses = [row, 'load@*'].map(async (word) => {
      const url = `/v1/logs?unit=${word}`
      const { api } = cluster.leader!.machine.process!.server!
      return (await callApi(api, { method: 'GET', url, client })).status
    })
    return cluster.time.runUntilSettled(Promise.all(responses), timeoutMs)
  }
  t.same(await statusesWith({ units: ['load@*'] }), [200, 200])
  t.same(await statusesWith({ units: ['web*'] }), [403, 404], 'a token for other units')
  t.same(await statusesWith({ units: ['load@1*'] }), [404, 404], 'a token for only some rows')
  const machines = { load: ['yes'] }
  t.same(await statusesWith({ machines }), [404, 404], 'a token for only some machines')
})

t.test('the log copy of a running row is kept while its engine is down', async (t) => {
  const cluster = await startCluster(3)
  const row = 'load@1.service'
  await startJob(cluster, 'load', { file: jobFile('echo begins;sleep 60'), table: range(1) })
  await cluster.runFor(4000)
  machineRunning(cluster, row).engine.crash()
  await cluster.runFor(6000)
  t.equal((await holdersOf(cluster, row)).length, 2)
})

t.test('a log copy is kept in another failure domain, even after domains change', async (t) => {
  const cluster = await startCluster(5, 5)
  const [runner, ...others] = cluster.machines as [SimulatedMachine, ...SimulatedMachine[]]
  await startOn(cluster, runner, web)
  const holders = await holdersOf(cluster, web)
  t.equal(holders.length, 2)
  const rack = [runner, ...holders]
  for (const machine of rack) await setMetadata(cluster, machine, { 'failure-domain': 'a' })
  print(runner, web, 'the rack is hot')
  await cluster.runFor(5000)
  for (const machine of rack) machine.losePower()
  const viewer = others.find((machine) => !rack.includes(machine))!
  t.same((await read(cluster, viewer, 'unit=web.service')).texts, ['the rack is hot'])
})

t.test('log copies of a lost machine last a week, even if all members restart', async (t) => {
  const cluster = await startCluster(3)
  const [runner, ...holders] = cluster.machines as [SimulatedMachine, ...SimulatedMachine[]]
  const saved = () => Promise.all(holders.map((each) => filesIn(cluster, each, 'log-copies')))
  await startOn(cluster, runner, web)
  print(runner, web, 'last words')
  await cluster.runFor(5000)
  t.same(await saved(), [[], []], 'nothing is written while the machine is up')
  runner.losePower()
  await cluster.runFor(10_000)
  const { disk } = holders[0]!.process!
  const path = `log-copies/${runner.id}`
  const leaveTemporaryFile = async () => replaceFile(disk, `${path}.new`, await disk.readFile(path))
  await cluster.time.runUntilSettled(leaveTemporaryFile(), timeoutMs)
  for (const holder of holders) await restartNode(cluster, holder)
  t.same(await saved(), [[runner.id], [runner.id]], 'the temporary file is removed')
  t.same((await read(cluster, holders[0]!, 'unit=web.service')).texts, ['last words'])

  holders[0]!.stepWallClock(8 * 86_400_000)
  await cluster.runFor(6000)
  t.same(await saved(), [[], [runner.id]], 'the file expires')
  holders[0]!.stepWallClock(-8 * 86_400_000)
  runner.restorePower()
  await cluster.runFor(10_000)
  t.same(await saved(), [[], []], 'the file is removed when the machine is back')
})

t.test('syslog gets the lines that were printed or queued while the node restarted', async (t) => {
  const cluster = await startCluster(3)
  const runner = nonLeaders(cluster)[0]!
  const { syslog } = runner
  const set = async (value: string): Promise<void> => {
    await request(cluster, 'PATCH', '/v1/settings', { settings: { syslog: value } })
    await cluster.runFor(500)
  }
  const printWhileDown = async (text: string): Promise<void> => {
    print(runner, web, text)
    await cluster.runFor(2000)
    runner.startIfStopped()
    await cluster.runFor(3000)
  }
  const stop = () => cluster.time.runUntilSettled(runner.stop(), timeoutMs)
  await startOn(cluster, runner, web)
  print(runner, web, 'too early')
  await cluster.runFor(2000)
  await set('tcp://logs')
  runner.crash()
  await printWhileDown('first')

  syslog.isUp = false
  print(runner, web, 'queued')
  await cluster.runFor(500)
  await stop()
  syslog.isUp = true
  await printWhileDown('after a stop')
  t.same(syslog.texts, ['first', 'queued', 'after a stop'])

  await cluster.runFor(10_000)
  runner.crash()
  await printWhileDown('after a crash')
  t.same(syslog.texts.slice(3), ['after a crash'])

  await stop()
  await set('off')
  await printWhileDown('while it is off')
  await set('tcp://logs')
  await restartNode(cluster, runner)
  t.same(syslog.texts.slice(4), [])
})
