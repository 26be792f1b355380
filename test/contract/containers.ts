/**
 * Tests that every implementation of `ports/Containers` must pass. The containers run busybox programs.
 */
import type { Test } from 'tap'
import type { ContainerFacts } from '../../src/base/units/engine-facts.ts'
import type { ContainerSpec } from '../../src/base/units/container-spec.ts'
import { allLines } from '../support/fixed-logs.ts'
import { type Clock, sleep } from '../../src/ports/clock.ts'
import type { ContainerEvent, Containers, ExecProcess } from '../../src/ports/engine/containers.ts'
import { pullOptions } from '../support/pull-options.ts'

export interface ContainersFixture {
  readonly engine: Containers
  /** The clock that `engine` uses to measure grace periods. */
  readonly clock: Clock
  /** Lets time pass until `promise` settles. With a real engine, this just waits. */
  readonly run: <T>(promise: Promise<T>) => Promise<T>
  /** Kills the process of the engine. Its containers keep running. */
  readonly crash: () => Promise<void>
  readonly restart: () => Promise<void>
  /** Creates an image with its own layers, and tags it as `name`, even if another image already has that name. */
  readonly makeImage: (name: string) => Promise<void>
}

const image = 'busybox:jangada'
/** Each test uses its own `labelValue` for this label, so that it lists only its own containers. */
const label = 'jangada.test'

type Run = ContainersFixture['run']

/** The implementation under test, with the steps that most tests need. */
class EngineTester {
  readonly engine: Containers
  readonly run: Run
  readonly fixture: ContainersFixture
  nameCount = 0

  constructor(fixture: ContainersFixture) {
    this.fixture = fixture
    this.engine = fixture.engine
    this.run = fixture.run
  }

  specOf(labelValue: string, cmd: readonly string[]): ContainerSpec {
    return { Image: image, Cmd: cmd, Labels: { [label]: labelValue } }
  }

  create(labelValue: string, cmd: readonly string[]): Promise<string> {
    this.nameCount += 1
    return this.run(this.engine.create(`contract-${this.nameCount}`, this.specOf(labelValue, cmd)))
  }

  async startContainer(labelValue: string, cmd: readonly string[]): Promise<string> {
    const id = await this.create(labelValue, cmd)
    await this.run(this.engine.start(id))
    return id
  }

  async facts(labelValue: string, id: string): Promise<ContainerFacts | undefined> {
    return (await this.run(this.engine.list(label, labelValue))).find((each) => each.id === id)
  }

  pause(ms: number): Promise<void> {
    return this.run(sleep(this.fixture.clock, ms))
  }

  listen(labelValue: string): Listener {
    return new Listener(this.engine, labelValue)
  }
}

export function containersContract(t: Test, fixture: ContainersFixture): void {
  const tester = new EngineTester(fixture)
  reportsInfo(t, tester)
  reportsLifecycle(t, tester)
  filtersByLabel(t, tester)
  stops(t, tester)
  runsCommands(t, tester)
  refusesInvalidRequests(t, tester)
  readsLogs(t, tester)
  reportsUsage(t, tester)
  stopsFollowingLogs(t, tester)
  watchesLogs(t, tester)
  reportsVolumes(t, tester)
  reportsDiskSpace(t, tester)
  removesImages(t, tester)
  survivesCrash(t, tester)
  t.end()
}

function reportsInfo(t: Test, tester: EngineTester): void {
  t.test('an engine reports its identity and resources', async (t) => {
    const info = await tester.run(tester.engine.info())
    t.ok(info.id !== '' && info.name !== '')
    t.ok(info.cpus > 0 && info.memoryBytes > 0)
    t.match(info.dataPath, /^\//)
  })
}

async function readText({ output }: ExecProcess): Promise<string> {
  let text = ''
  for await (const { bytes } of output) text += Buffer.from(bytes).toString()
  return text
}

function runsCommands(t: Test, tester: EngineTester): void {
  const { engine, run } = tester
  const begin = (id: string, command: readonly string[]) =>
    run(engine.exec(id, { command, terminal: undefined }, new AbortController().signal))
  const finish = async (command: ExecProcess): Promise<[string, number]> => {
    command.end()
    return [await run(readText(command)), await run(command.exitCode())]
  }
  t.test('a command in a container has output and an exit code, and ends with it', async (t) => {
    const id = await tester.create('exec', ['sleep', '1000'])
    await t.rejects(begin(id, ['true']), { code: 'JGD_CONFLICT' })
    await run(engine.start(id))
    const script = 'echo one; sleep 0.1; echo two; exit 3'
    t.same(await finish(await begin(id, ['sh', '-c', script])), ['one\ntwo\n', 3])
    t.ok([126, 127].includes((await finish(await begin(id, ['missing'])))[1]))
    await run(engine.rename(id, 'contract-renamed'))
    t.match(await tester.facts('exec', id), { name: 'contract-renamed', state: 'running' })
    const sleeping = await begin(id, ['sleep', '1000'])
    await run(engine.sendSignal(id, 'SIGKILL'))
    t.not((await finish(sleeping).catch(() => ['', 1]))[1], 0)
    await run(engine.remove(id))
    await t.rejects(begin(id, ['true']), { code: 'JGD_NOT_FOUND' })
  })
}

function reportsLifecycle(t: Test, tester: EngineTester): void {
  t.test(
    'a container is created, runs, ends and is removed, and its start and end times are reported',
    async (t) => {
      const id = await tester.create('life', ['sleep', '1000'])
      t.match(await tester.facts('life', id), { state: 'created', exitCode: undefined })
      const listener = tester.listen('life')
      t.equal(await tester.run(listener.next()), 'subscribed')
      await tester.run(tester.engine.start(id))
      t.equal(await tester.run(listener.until(id, 'start')), 'start')
      const running = await tester.facts('life', id)
      t.match(running, {
        state: 'running',
        image,
        exitCode: undefined,
        labels: { [label]: 'life' },
      })
      t.equal(running?.imageDigest, await tester.run(tester.engine.imageId(image)))
      await tester.pause(300)
      await tester.run(tester.engine.sendSignal(id, 'SIGKILL'))
      t.equal(await tester.run(listener.until(id, 'die')), 'die')
      const { startedAtMs = Infinity, finishedAtMs = 0 } = (await tester.facts('life', id)) ?? {}
      t.ok(finishedAtMs - startedAtMs >= 250, 'the container ran during the pause')
      await tester.run(tester.engine.remove(id))
      t.equal(await tester.run(listener.until(id, 'destroy')), 'destroy')
      t.equal(await tester.facts('life', id), undefined)
      listener.close()
    },
  )

  t.test('a container ends by itself, and its exit code is known', async (t) => {
    const listener = tester.listen('end')
    await tester.run(listener.next())
    const id = await tester.startContainer('end', ['sh', '-c', 'exit 3'])
    t.equal(await tester.run(listener.until(id, 'die')), 'die')
    t.match(await tester.facts('end', id), { state: 'exited', exitCode: 3 })
    await tester.run(tester.engine.remove(id))
    listener.close()
  })
}

function reportsUsage(t: Test, tester: EngineTester): void {
  t.test(
    'a running container uses memory and processor time; an ended container uses nothing',
    async (t) => {
      const listener = tester.listen('use')
      await tester.run(listener.next())
      const running = await tester.startContainer('use', ['sh', '-c', 'sleep 1000'])
      const ended = await tester.startContainer('use', ['true'])
      await tester.run(listener.until(ended, 'die'))
      t.match(await tester.facts('use', ended), { state: 'exited' })
      const first = await tester.run(tester.engine.usage([running, ended, 'f'.repeat(64)]))
      t.same([...first.keys()], [running])
      const { memoryBytes = 0, cpuMs = -1 } = first.get(running) ?? {}
      t.ok(memoryBytes > 0 && memoryBytes < 2 ** 30, `${memoryBytes} bytes`)
      t.ok(cpuMs >= 0)
      const laterUsage = (await tester.run(tester.engine.usage([running]))).get(running)
      t.ok((laterUsage?.cpuMs ?? 0) >= cpuMs)
      t.same(await tester.run(tester.engine.usage([])), new Map())
      listener.close()
      await tester.run(Promise.all([tester.engine.remove(running), tester.engine.remove(ended)]))
    },
  )
}

function filtersByLabel(t: Test, tester: EngineTester): void {
  t.test('only containers with the label are listed and reported', async (t) => {
    const listener = tester.listen('mine')
    t.equal(await tester.run(listener.next()), 'subscribed')
    const other = await tester.startContainer('other', ['sleep', '1000'])
    const first = await tester.startContainer('mine', ['sleep', '1000'])
    t.same(
      (await tester.run(tester.engine.list(label, 'mine'))).map(({ id }) => id),
      [first],
    )
    await tester.run(listener.until(first, 'start'))
    t.notOk(listener.events.some(({ id }) => id === other))
    listener.close()
    await tester.run(Promise.all([tester.engine.remove(other), tester.engine.remove(first)]))
  })
}

function stops(t: Test, tester: EngineTester): void {
  t.test('a container that ignores SIGTERM is killed after the grace period', async (t) => {
    const id = await tester.startContainer('stop', ['sleep', '1000'])
    await tester.run(tester.engine.stop(id, undefined, 200))
    t.match(await tester.facts('stop', id), { state: 'exited', exitCode: 137 })
    await tester.run(tester.engine.stop(id, undefined, 200))
    t.ok(await tester.run(tester.engine.removeStopped(id)))
    t.ok(await tester.run(tester.engine.removeStopped(id)), 'a missing container is not an error')
    const running = await tester.startContainer('stop', ['sleep', '1000'])
    t.notOk(
      await tester.run(tester.engine.removeStopped(running)),
      'a running container is left alone',
    )
    t.match(await tester.facts('stop', running), { state: 'running' })
    await tester.run(tester.engine.stop(running, 'SIGKILL', undefined))
    t.match(await tester.facts('stop', running), { state: 'exited', exitCode: 137 })
    await tester.run(tester.engine.remove(running))
    await tester.run(tester.engine.remove(running))
    await tester.run(tester.engine.stop(running, 'SIGTERM', 1000))
  })

  t.test('a cancelled stop kills nothing, and can be repeated', async (t) => {
    const id = await tester.startContainer('grace', ['sleep', '1000'])
    const cancel = new AbortController()
    const stopping = tester.engine.stop(id, undefined, 300, cancel.signal)
    stopping.catch(() => undefined)
    // The grace period is a timer in this process, so the shorter pause always ends first.
    await tester.pause(200)
    cancel.abort()
    await t.rejects(tester.run(stopping))
    // Stop another container, to wait until the cancelled grace period would have expired.
    const other = await tester.startContainer('grace', ['sleep', '1000'])
    await tester.run(tester.engine.stop(other, undefined, 600))
    t.match(await tester.facts('grace', id), { state: 'running' })
    await tester.run(tester.engine.stop(id, undefined, 100))
    t.match(await tester.facts('grace', id), { state: 'exited', exitCode: 137 })
    await tester.run(Promise.all([tester.engine.remove(id), tester.engine.remove(other)]))
  })

  t.test('a signal is sent without waiting for its effect', async (t) => {
    const id = await tester.startContainer('signal', ['sleep', '1000'])
    await tester.run(tester.engine.sendSignal(id, 'SIGHUP'))
    t.match(await tester.facts('signal', id), { state: 'running' }, 'PID 1 ignores SIGHUP')
    const listener = tester.listen('signal')
    await tester.run(listener.next())
    await tester.run(tester.engine.sendSignal(id, 'SIGKILL'))
    await tester.run(listener.until(id, 'die'))
    t.match(await tester.facts('signal', id), { state: 'exited', exitCode: 137 })
    await tester.run(tester.engine.sendSignal(id, 'SIGHUP'))
    await tester.run(tester.engine.remove(id))
    await tester.run(tester.engine.sendSignal(id, 'SIGHUP'))
    listener.close()
  })
}

function refusesInvalidRequests(t: Test, tester: EngineTester): void {
  t.test('invalid requests are refused with an error code', async (t) => {
    const withoutImage = tester.engine.create('contract-none', { Image: 'missing/image:1' })
    await t.rejects(tester.run(withoutImage), { code: 'JGD_IMAGE_MISSING' })
    t.equal(await tester.run(tester.engine.imageId('missing/image:1')), undefined)
    const id = await tester.create('twice', ['sleep', '1'])
    const withTakenName = tester.engine.create(
      `contract-${tester.nameCount}`,
      tester.specOf('twice', ['sleep', '1']),
    )
    await t.rejects(tester.run(withTakenName), { code: 'JGD_CONFLICT' })
    await tester.run(tester.engine.remove(id))
    const withoutProgram = await tester.create('no-program', ['no-such-program'])
    await t.rejects(tester.run(tester.engine.start(withoutProgram)), { code: 'JGD_BAD_REQUEST' })
    await tester.run(tester.engine.remove(withoutProgram))
    const pull = tester.engine.pull('registry.invalid/image:1', pullOptions({ totalMs: 1_000 }))
    await t.rejects(tester.run(pull), { code: 'JGD_IMAGE_PULL' })
    const resolving = tester.engine.resolveImage('registry.invalid/image:1', 1_000)
    await t.rejects(tester.run(resolving), { code: 'JGD_IMAGE_PULL' })
  })
}

function readsLogs(t: Test, tester: EngineTester): void {
  t.test('logs can be read from the start or the last lines, and can be followed', async (t) => {
    const id = await tester.startContainer('logs', [
      'sh',
      '-c',
      'echo one; echo two; sleep 0.5; echo three',
    ])
    const read = async (tail: number, follow: boolean): Promise<string> => {
      const { signal } = new AbortController()
      const lines = await allLines(tester.engine.logs(id, { tail, follow }, signal))
      return lines.map(({ text }) => `${text}\n`).join('')
    }
    t.equal(
      await tester.run(read(100, true)),
      'one\ntwo\nthree\n',
      'the log is followed until the container ends',
    )
    t.equal(await tester.run(read(1, false)), 'three\n')
    const readSince = async (sinceUs: number) => {
      const output = tester.engine.logs(
        id,
        { sinceUs, follow: false },
        new AbortController().signal,
      )
      return tester.run(allLines(output))
    }
    const [, , third] = await readSince(0)
    t.same(
      await readSince((third?.timeUs ?? 0) - 1),
      [third],
      'a line has the same time and serial number in each read',
    )
    await tester.run(tester.engine.remove(id))
  })
}

function watchesLogs(t: Test, tester: EngineTester): void {
  t.test('a log watch reports new output of a container', async (t) => {
    const lines = Array.from({ length: 100 }, () => 'sleep 0.2; echo line').join('; ')
    const id = await tester.startContainer('watched', ['sh', '-c', lines])
    const printed = Promise.withResolvers<void>()
    const watch = new AbortController()
    await tester.run(tester.engine.watchLogs(id, printed.resolve, watch.signal))
    // A watch alone does not keep a process alive.
    const keepAlive = setInterval(() => undefined, 1000)
    await t.resolves(tester.run(printed.promise))
    clearInterval(keepAlive)
    await tester.run(tester.engine.remove(id))
    const late = tester.engine.logs(id, { follow: false }, watch.signal)
    await t.rejects(tester.run(allLines(late)), { code: 'JGD_NOT_FOUND' }, 'the log is gone')
  })
}

function stopsFollowingLogs(t: Test, tester: EngineTester): void {
  t.test('following the logs ends when the reader stops', async (t) => {
    const id = await tester.startContainer('long', ['sh', '-c', 'echo one; sleep 1000'])
    const reader = new AbortController()
    const reading = (async (): Promise<number> => {
      let parts = 0
      for await (const part of tester.engine.logs(id, { tail: 10, follow: true }, reader.signal)) {
        parts += part.length > 0 ? 1 : 0
        reader.abort()
      }
      return parts
    })()
    t.equal(await tester.run(reading), 1)
    await tester.run(tester.engine.remove(id))
  })
}

function removesImages(t: Test, tester: EngineTester): void {
  const { engine, run } = tester
  const find = async (id: string) => (await run(engine.images())).find((each) => each.id === id)
  t.test('an image is removed only when no container uses it', async (t) => {
    await run(tester.fixture.makeImage('contract:1'))
    const imageId = (await run(engine.imageId('contract:1'))) ?? ''
    t.match(await find(imageId), { names: ['contract:1'], isInUse: false })
    t.match(await run(engine.imageNames(imageId)), ['contract:1'])
    t.equal(await run(engine.imageNames('missing/image:1')), undefined)
    t.ok(((await find(imageId))?.sizeBytes ?? 0) > 0)
    const spec = { ...tester.specOf('image', ['sh', '-c', 'sleep 1000']), Image: 'contract:1' }
    const id = await run(engine.create('contract-image', spec))
    t.match(await find(imageId), { isInUse: true }, 'an unstarted container counts as a use')
    const refused = { code: 'JGD_CONFLICT' }
    await t.rejects(run(engine.removeImage(imageId, ['contract:1'])), refused)
    await run(engine.start(id))
    await t.rejects(run(engine.removeImage(imageId, ['contract:1'])), refused)
    await run(engine.remove(id))
    await t.rejects(
      run(engine.removeImage(imageId, ['another:1'])),
      refused,
      'removal is refused if the image has a name that was not passed',
    )
    t.match(await find(imageId), { names: ['contract:1'], isInUse: false }, 'nothing has changed')
    await run(engine.removeImage(imageId, ['contract:1']))
    t.equal(await find(imageId), undefined)
    t.equal(await run(engine.imageId('contract:1')), undefined)
    await run(engine.removeImage(imageId, ['contract:1']))
  })
  t.test(
    'when a name moves to a new image, the old image is kept and can be removed by its id',
    async (t) => {
      await run(tester.fixture.makeImage('contract:moving'))
      const oldId = (await run(engine.imageId('contract:moving'))) ?? ''
      await run(tester.fixture.makeImage('contract:moving'))
      const newId = (await run(engine.imageId('contract:moving'))) ?? ''
      t.not(newId, oldId)
      t.match(await find(oldId), { names: [], isInUse: false })
      await run(engine.removeImage(oldId, []))
      t.equal(await find(oldId), undefined)
      t.match(await find(newId), { names: ['contract:moving'] })
      await run(engine.removeImage(newId, ['contract:moving']))
    },
  )
}

function reportsDiskSpace(t: Test, tester: EngineTester): void {
  t.test('an engine reports the free space of its disk', async (t) => {
    const disk = await tester.run(tester.engine.diskSpace())
    const { path, totalBytes, freeBytes, totalInodes, freeInodes } = disk
    t.ok(freeInodes >= 0 && freeInodes <= totalInodes, `${freeInodes} of ${totalInodes} inodes`)
    t.match(path, /^\//)
    t.ok(freeBytes > 0 && freeBytes <= totalBytes, `${freeBytes} of ${totalBytes} bytes`)
  })
}

function survivesCrash(t: Test, tester: EngineTester): void {
  t.test(
    'when the engine crashes, it reports no container exits, and the containers keep running',
    async (t) => {
      const id = await tester.startContainer('crash', ['sleep', '1000'])
      const before = await tester.facts('crash', id)
      const listener = tester.listen('crash')
      t.equal(await tester.run(listener.next()), 'subscribed')
      const ended = listener.ended
      await tester.run(tester.fixture.crash())
      await tester.run(ended)
      t.notOk(listener.events.some(({ kind }) => kind === 'die'))
      t.same(await tester.run(tester.engine.probeEngine()), {
        command: 'docker version',
        looksDeadlocked: false,
      })
      await t.rejects(tester.run(tester.engine.info()), { code: 'JGD_ENGINE_DOWN' })
      await t.rejects(tester.run(tester.engine.list(label, 'crash')), { code: 'JGD_ENGINE_DOWN' })
      await tester.run(tester.fixture.restart())
      t.equal(await tester.run(tester.engine.probeEngine()), undefined)
      t.match(await tester.facts('crash', id), {
        state: 'running',
        startedAtMs: before?.startedAtMs,
      })
      await tester.run(tester.engine.remove(id))
    },
  )
}

function reportsVolumes(t: Test, tester: EngineTester): void {
  t.test(
    'a named volume is created with its first container; anonymous volumes and host paths are listed',
    async (t) => {
      const name = 'contract-data'
      const before = await tester.run(tester.engine.volume(name))
      t.notOk(before.exists)
      const spec = {
        ...tester.specOf('volumes', ['true']),
        Volumes: { '/cache': {} },
        HostConfig: { Binds: [`${name}:/data`, '/tmp:/host:ro'] },
      }
      const id = await tester.run(tester.engine.create('contract-volumes', spec))
      t.same(await tester.run(tester.engine.volume(name)), { exists: true })
      const facts = await tester.facts('volumes', id)
      t.match(facts, { volumes: [name], anonymousVolumePaths: ['/cache'], hostPaths: ['/tmp'] })
      await tester.run(tester.engine.remove(id))
      t.ok((await tester.run(tester.engine.volume(name))).exists, 'the volume stays')
    },
  )
}

/** One stream of events, read in order. */
class Listener {
  readonly events: ContainerEvent[] = []
  /** Resolves when the stream ends by itself. */
  readonly ended: Promise<void>
  readonly #stop = new AbortController()
  readonly #waiting = new Set<() => void>()
  #read = 0

  constructor(engine: Containers, labelValue: string) {
    this.ended = (async () => {
      for await (const event of engine.events(label, labelValue, this.#stop.signal)) {
        this.events.push(event)
        for (const wake of this.#waiting) wake()
      }
    })()
  }

  async next(): Promise<string | undefined> {
    while (this.events.length <= this.#read) await this.#nextEvent()
    this.#read += 1
    return this.events[this.#read - 1]?.kind
  }

  async until(id: string, kind: string): Promise<string> {
    const hasEvent = (): boolean => this.events.some((each) => each.id === id && each.kind === kind)
    while (!hasEvent()) await this.#nextEvent()
    return kind
  }

  close(): void {
    this.#stop.abort()
  }

  #nextEvent(): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        this.#waiting.delete(wake)
        resolve()
      }
      this.#waiting.add(wake)
    })
  }
}
