/**
 * The simulated container engine of one machine. It keeps running when the agent stops, and its containers
 * keep running when the engine stops, as with dockerd and live-restore.
 */
import type {
  ContainerFacts,
  ContainerHealth,
  ImageFacts,
} from '../../../../src/base/units/engine-facts.ts'
import { clusterLabel, type ContainerSpec } from '../../../../src/base/units/container-spec.ts'
import { EngineRefusal, isJangadaError, JangadaError } from '../../../../src/base/errors.ts'
import type { OutputLine } from '../../../../src/base/logs/output-lines.ts'
import type { SeededRandom } from '../../../support/random.ts'
import type {
  ContainerEvent,
  Containers,
  EngineInfo,
  ExecOptions,
  ExecOutput,
  ExecProcess,
  FailedProbe,
  LogOptions,
  VolumeFacts,
} from '../../../../src/ports/engine/containers.ts'
import type { VolumeDescription } from '../../../../src/ports/engine/volume-store.ts'
import type { ResourceUsage } from '../../../../src/ports/usage.ts'
import type { DiskSpace, PullOptions, RegistryImage } from '../../../../src/ports/engine/images.ts'
import { dataPathsOf } from '../../../../src/core/units/data-paths.ts'
import { localVolumesOf } from '../../../../src/core/units/docker/volumes.ts'
import type { Timer } from '../../../../src/ports/clock.ts'
import { type SimulatedTime, wallMsAtZero } from '../clock.ts'
import { SimulatedImages } from './engine-images.ts'
import { SimulatedResultDirectories } from './result-directories.ts'
import { SimulatedOutput } from './output.ts'
import type { SimulatedProxy } from './proxy.ts'
import { requireFreePorts } from './published-ports.ts'
import { isProxy, readProgram, type ProgramStep } from './engine-programs.ts'
import { VolumeTools } from './volume-store.ts'
import { type Directories, VolumeDisk } from './volumes.ts'

/**
 * - `always` acts like SIGSTOP to dockerd: the engine answers no request.
 * - `changes` acts like SIGSTOP to containerd: the engine still answers queries, but creates, starts and removes nothing.
 * - `deadlock` is like `always`, but the probe shows that the hang is in the daemon itself.
 * - `inspections` is like `always`, but the probe succeeds.
 */
type HangMode = 'always' | 'changes' | 'deadlock' | 'inspections'

export interface SimulatedEngineOptions {
  readonly time: SimulatedTime
  readonly random: SeededRandom
  readonly name?: string
  readonly liveRestore?: boolean
  readonly unsupported?: EngineInfo['unsupported']
  /** Images that the machine has from the start. */
  readonly images?: readonly string[]
  /** Images that the registry has. */
  readonly registry?: readonly string[]
}

/** Change a container's facts only through `#update`, which clears the cached list `SimulatedEngine.running`. */
interface SimulatedContainer {
  readonly id: string
  readonly name: string
  readonly spec: ContainerSpec
  readonly image: string
  readonly output: SimulatedOutput
  readonly state: ContainerFacts['state']
  readonly exitCode: number | undefined
  readonly startedAtMs: number | undefined
  readonly finishedAtMs: number | undefined
  timer: Timer | undefined
  /** The data of its volumes, as mounted at its last start. */
  mounts?: Directories
  readonly health?: ContainerHealth
  isOutOfMemory?: true
}

interface Subscriber {
  readonly matches: (container: SimulatedContainer) => boolean
  readonly queue: ContainerEvent[]
  wake: () => void
  ended: boolean
}

const sigkillExitCode = 137
const signalNumbers: Readonly<Record<string, number>> = { SIGHUP: 1, SIGINT: 2, SIGKILL: 9 }
/** The time after which a real client stops waiting for a response. */
const responseTimeoutMs = 5000
/** Docker reports this exit code if a container was running at a power loss, or if its real code was not saved. */
const lostExitCode = 255
/** Same as Docker's `max-concurrent-downloads`. */
const downloadsMax = 3
const neverAborted = new AbortController().signal

export class SimulatedEngine implements Containers {
  readonly #time: SimulatedTime
  readonly #random: SeededRandom
  readonly #info: EngineInfo
  /** The images of the engine, and the disk that holds them. */
  readonly imageStore: SimulatedImages
  readonly resultDirectories = new SimulatedResultDirectories()
  readonly volumeTools = new VolumeTools()
  /** Called when the program `append` starts, and after each of its writes. */
  onAppend: (step: 'start' | 'write', mounts: Directories, id: string) => void = () => undefined
  /** If this function returns a program, the container runs it instead of its usual one. */
  programOf: (spec: ContainerSpec) => readonly ProgramStep[] | undefined = () => undefined
  onStart: (spec: ContainerSpec, imageId: string) => void = () => undefined
  /** Called when a command starts in a container. */
  onExec: (container: ContainerFacts, options: ExecOptions) => void = () => undefined
  readonly #containers = new Map<string, SimulatedContainer>()
  /** Running containers that the engine does not list, because they belong to another storage driver. */
  readonly #hiddenContainers = new Map<string, SimulatedContainer>()
  readonly #subscribers = new Set<Subscriber>()
  readonly #waiters = new Set<() => void>()
  #isUp = true
  /** The number of downloads in progress. Invariant: at most `downloadsMax`. */
  #downloads = 0
  /** Containers that exited while the engine was deadlocked. The engine has not saved their exit codes. */
  readonly #exitedInDeadlock: SimulatedContainer[] = []
  #hangMode: HangMode | 'never' = 'never'
  /** Increases whenever the engine goes down. A call that began in an earlier epoch fails. */
  #epoch = 0
  /** Increases whenever the engine goes down together with its containers. */
  #instance = 1
  /** Containers whose removal fails. Docker gives them the state `dead`. */
  readonly unremovable = new Set<string>()
  /** The named volumes on each disk. */
  readonly #volumes = new Map<string, VolumeDisk>()
  /** The disk that currently holds the engine's data directory. */
  #volumesDisk = 'first'
  /** Caches `running`, because tests read that list after every event. Undefined after a container has changed. */
  #running: readonly ContainerFacts[] | undefined
  /** The number of container starts so far, for tests. */
  starts = 0
  /** How far the machine's wall clock was stepped. This offset is added to the timestamps of output lines. */
  wallStepMs = 0
  /**
   * The longest delay between reading the container list and returning it. The list can be stale by this much. Docker
   * has such delays while its inspections wait for a lock.
   */
  listDelayMsMax = 0

  constructor(options: SimulatedEngineOptions) {
    this.#time = options.time
    this.#random = options.random
    this.imageStore = new SimulatedImages(this.#random, options.registry ?? [])
    for (const image of options.images ?? ['busybox:jangada']) this.imageStore.add(image)
    this.#info = {
      id: options.random.fork().uint32().toString(16),
      name: options.name ?? 'simulated',
      version: 'simulated',
      liveRestore: options.liveRestore ?? true,
      cpus: 2,
      memoryBytes: 2 ** 31,
      dataPath: '/var/lib/docker',
      nameServers: [],
      ...(options.unsupported && { unsupported: options.unsupported }),
    }
  }

  // Faults, and changes that users make

  /** The engine's process ends. Its containers keep running. */
  crash(): void {
    this.#isUp = false
    this.#epoch += 1
    for (const subscriber of this.#subscribers) {
      subscriber.ended = true
      subscriber.wake()
    }
    for (const wake of this.#waiters) wake()
  }

  /** Same as `systemctl stop docker` without live-restore: the engine stops, and its containers end. */
  shutDown(exitCode = 0): void {
    this.crash()
    this.#instance += 1
    for (const container of this.#containers.values()) {
      if (container.state === 'running') this.#end(container, exitCode, false)
    }
  }

  restart(): void {
    this.#isUp = true
    this.resume()
  }

  get isWorking(): boolean {
    return this.#isUp && this.#hangMode === 'never'
  }

  /** Makes the engine hang. The containers keep running in all modes. */
  hang(mode: HangMode = 'always'): void {
    this.#hangMode = mode
  }

  /** Same as SIGCONT. The engine now executes the pending requests, although their callers no longer wait. */
  resume(): void {
    this.#hangMode = 'never'
    this.#exitedInDeadlock.length = 0
    for (const wake of this.#waiters) wake()
  }

  /** The engine and its containers end at the same moment, without any event. */
  powerOff(): void {
    for (const container of this.#containers.values()) {
      if (container.state === 'running') this.#end(container, lostExitCode, false)
    }
    this.crash()
    this.#instance += 1
    if (this.volumes.pool === 'mounted') this.volumes.pool = 'unmounted'
  }

  /**
   * Restarts the engine with its data directory on `disk`. A different disk has its own volumes and no containers.
   */
  restartOnDisk(disk: string): void {
    if (disk !== this.#volumesDisk) this.#containers.clear()
    this.#running = undefined
    this.#volumesDisk = disk
    this.crash()
    this.restart()
  }

  /**
   * Same as a restart with another storage driver: the containers keep running, but the engine does not list
   * them.
   */
  changeStorageDriver(): void {
    const visible = new Map(this.#containers)
    const hidden = new Map(this.#hiddenContainers)
    this.#containers.clear()
    this.#hiddenContainers.clear()
    for (const [id, container] of hidden) this.#containers.set(id, container)
    for (const [id, container] of visible) this.#hiddenContainers.set(id, container)
    this.#running = undefined
    this.crash()
    this.restart()
  }

  /** Same as `cp -a` while the engine is down. */
  copyVolumesTo(disk: string): void {
    this.#volumes.set(disk, this.volumes.copy())
  }

  /** Same as `docker volume rm`. */
  removeVolume(name: string): void {
    this.volumes.remove(name)
  }

  /** The disk loses all volumes, and the pool. */
  wipeVolumes(): void {
    this.#volumes.delete(this.#volumesDisk)
  }

  /** The containers that mount the volume. Throws while the engine is down. */
  usersOf(volume: string): VolumeDescription['containers'] {
    if (!this.#reportsEvents) throw engineDownError()
    return [...this.#containers.values()]
      .filter(({ spec }) => localVolumesOf(spec.HostConfig ?? {}).includes(volume))
      .map(({ name, state, spec }) => ({
        name,
        isRunning: state === 'running',
        clusterId: spec.Labels?.[clusterLabel],
      }))
  }

  get volumes(): VolumeDisk {
    const volumes = this.#volumes.get(this.#volumesDisk) ?? new VolumeDisk()
    this.#volumes.set(this.#volumesDisk, volumes)
    return volumes
  }

  /** Publishes an image in the registry, so that it can be pulled. */
  publish(reference: string, sizeBytes?: number): void {
    this.imageStore.publish(reference, sizeBytes)
  }

  /** From now on, every pull of a new image with this name stalls in the middle of a layer. */
  stallPulls(reference: string): void {
    this.imageStore.stalled.add(reference)
  }

  /** Lets all stalled pulls continue. */
  resumePulls(): void {
    this.imageStore.stalled.clear()
    for (const wake of this.#waiters) wake()
  }

  /** Same as `docker kill` by a user, or a kill by the kernel's OOM killer. */
  killContainer(id: string, exitCode = sigkillExitCode): void {
    const container = this.#containers.get(id)
    if (container?.state === 'running') this.#end(container, exitCode, this.#reportsEvents)
  }

  /** The kernel's OOM killer kills a process of the container: the main process or another one. */
  runOutOfMemory(id: string, process: 'main' | 'other'): void {
    const container = this.#containers.get(id)
    if (container?.state !== 'running') return
    container.isOutOfMemory = true
    if (this.#isUp) this.#sendEvent(container, 'out-of-memory')
    if (process === 'main') this.killContainer(id)
  }

  setHealth(id: string, health: ContainerHealth): void {
    const container = this.#containers.get(id)
    if (container?.state !== 'running') return
    this.#update(container, { health })
    if (this.#isUp) this.#sendEvent(container, 'other')
  }

  /** Same as `docker rename` by a user. */
  renameContainer(id: string, name: string): void {
    const container = this.#containers.get(id)
    if (container === undefined) return
    this.#update(container, { name })
    this.#sendEvent(container, 'other')
  }

  /** Same as `docker rm -f` by a user. */
  removeContainer(id: string): void {
    this.#remove(id)
  }

  /**
   * The running containers, for the simulation's invariant checks. Unlike `list`, this works while the engine is down.
   */
  get running(): readonly ContainerFacts[] {
    this.#running ??= [...this.#containers.values(), ...this.#hiddenContainers.values()]
      .filter(({ state }) => state === 'running')
      .map((container) => this.#facts(container))
    return this.#running
  }

  /** Whether a running container is attached to the network. */
  usesNetwork(name: string): boolean {
    return this.#containers
      .values()
      .some(
        ({ state, spec: { HostConfig, NetworkingConfig } }) =>
          state === 'running' &&
          (HostConfig?.NetworkMode === name || name in (NetworkingConfig?.EndpointsConfig ?? {})),
      )
  }

  #update(container: SimulatedContainer, changes: Partial<SimulatedContainer>): void {
    Object.assign(container, changes)
    this.#running = undefined
  }

  /** The body of the request that created the container. */
  specOf(id: string): ContainerSpec | undefined {
    return this.#containers.get(id)?.spec
  }

  get all(): readonly ContainerFacts[] {
    return [...this.#containers.values()].map((container) => this.#facts(container))
  }

  // The methods of the `Containers` port

  info(): Promise<EngineInfo> {
    return this.#execute(1, 3, () => this.#info)
  }

  async instance(): Promise<string | undefined> {
    if (this.#info.liveRestore) return undefined
    return this.#execute(1, 3, () => String(this.#instance))
  }

  async probeEngine(): Promise<FailedProbe | undefined> {
    if (this.#isUp && this.#hangMode === 'inspections') return undefined
    return this.#executeChange(1, 6, () => undefined).catch(() => {
      const looksDeadlocked = this.#isUp && this.#hangMode === 'deadlock'
      return { command: looksDeadlocked ? 'docker network ls' : 'docker version', looksDeadlocked }
    })
  }

  async restartEngine(): Promise<void> {
    if (!this.#info.liveRestore) {
      throw new JangadaError('JGD_CONFLICT', 'without live-restore, a restart ends its containers')
    }
    this.crash()
    for (const container of this.#exitedInDeadlock.splice(0)) {
      this.#update(container, { exitCode: lostExitCode })
    }
    await this.#wait(100)
    this.restart()
  }

  async list(label: string, value: string): Promise<readonly ContainerFacts[]> {
    const listed = await this.#execute(1, 6, () =>
      [...this.#containers.values()]
        .filter(({ spec }) => spec.Labels?.[label] === value)
        .map((container) => this.#facts(container)),
    )
    if (this.listDelayMsMax > 0) await this.#wait(this.#random.fraction() * this.listDelayMsMax)
    return listed
  }

  async *events(label: string, value: string, signal: AbortSignal): AsyncGenerator<ContainerEvent> {
    const subscriber: Subscriber = {
      matches: ({ spec }) => spec.Labels?.[label] === value,
      queue: [],
      wake: () => undefined,
      ended: false,
    }
    await this.#execute(1, 3, () => this.#subscribers.add(subscriber))
    const stop = (): void => subscriber.wake()
    signal.addEventListener('abort', stop, { once: true })
    try {
      yield { id: '', kind: 'subscribed' }
      while (!signal.aborted) {
        const next = subscriber.queue.shift()
        if (next !== undefined) yield next
        else if (subscriber.ended) return
        else await new Promise<void>((resolve) => (subscriber.wake = resolve))
      }
    } finally {
      signal.removeEventListener('abort', stop)
      this.#subscribers.delete(subscriber)
    }
  }

  create(name: string, spec: ContainerSpec): Promise<string> {
    return this.#executeChange(20, 80, () => {
      const image = this.imageStore.find(spec.Image)
      if (image === undefined) {
        throw new JangadaError('JGD_IMAGE_MISSING', `${spec.Image} is not on this machine`)
      }
      if (this.imageStore.isReadOnly) {
        throw new EngineRefusal('JGD_BAD_REQUEST', 'mkdir /var/lib/docker: read-only file system')
      }
      if ([...this.#containers.values()].some((each) => each.name === name)) {
        throw new EngineRefusal('JGD_CONFLICT', `the name ${name} is taken`)
      }
      for (const volume of localVolumesOf(spec.HostConfig ?? {})) this.volumes.create(volume)
      const id = Buffer.from(this.#random.bytes(32)).toString('hex')
      const container: SimulatedContainer = {
        id,
        name,
        spec,
        image,
        output: new SimulatedOutput(),
        state: 'created',
        exitCode: undefined,
        startedAtMs: undefined,
        finishedAtMs: undefined,
        timer: undefined,
      }
      this.#containers.set(id, container)
      this.#sendEvent(container, 'create')
      return id
    })
  }

  start(id: string): Promise<void> {
    return this.#executeChange(40, 180, () => {
      const container = this.#find(id)
      if (container.state === 'running') return
      const { Entrypoint = [], Cmd = [] } = container.spec
      const program = this.programOf(container.spec) ?? readProgram([...Entrypoint, ...Cmd])
      if (program === undefined) {
        throw new EngineRefusal('JGD_BAD_REQUEST', `no such program: ${Cmd[0] ?? ''}`)
      }
      const others = [...this.#containers.values()].filter(({ state }) => state === 'running')
      requireFreePorts(
        container.spec,
        others.map((each) => each.spec),
      )
      const names = localVolumesOf(container.spec.HostConfig ?? {})
      container.mounts = new Map(names.map((name) => [name, this.volumes.mount(name)]))
      this.starts += 1
      this.onStart(container.spec, container.image)
      this.#update(container, {
        state: 'running',
        exitCode: undefined,
        startedAtMs: this.#wallMs(),
      })
      this.#startHealthCheck(container)
      this.#sendEvent(container, 'start')
      this.#run(container, program)
    })
  }

  /** Runs the health check once. Only `sleep SECONDS; true` and `sleep SECONDS; false` are supported. */
  #startHealthCheck(container: SimulatedContainer): void {
    const [pause, end] =
      readProgram(['sh', '-c', container.spec.Healthcheck?.Test?.[1] ?? '']) ?? []
    if (pause?.kind !== 'sleep' || end?.kind !== 'exit') return
    this.#update(container, { health: { status: 'starting', output: '' } })
    const status = end.code === 0 ? 'healthy' : 'unhealthy'
    this.#time.after(pause.ms, () => this.setHealth(container.id, { status, output: '' }))
  }

  sendSignal(id: string, signal: string): Promise<void> {
    return this.#executeChange(5, 20, () => {
      const container = this.#containers.get(id)
      if (container?.state !== 'running' || !this.#diesFrom(container, signal)) return
      this.#end(container, 128 + (signalNumbers[signal] ?? 15), true)
    })
  }

  async stop(
    id: string,
    signal: string | undefined,
    graceMs: number | undefined,
    abort: AbortSignal = neverAborted,
  ): Promise<void> {
    const container = this.#containers.get(id)
    await this.#executeChange(5, 20, () => undefined)
    if (container?.state !== 'running') return
    const epoch = this.#epoch
    if (this.#diesFrom(container, signal ?? container.spec.StopSignal ?? 'SIGTERM')) {
      this.#end(container, signal === 'SIGKILL' ? sigkillExitCode : 143, true)
      return
    }
    await this.#waitUntil(() => !this.#isRunning(container), graceMs, abort)
    if (epoch !== this.#epoch) throw engineDownError()
    if (!this.#isRunning(container)) return
    abort.throwIfAborted()
    this.#end(container, sigkillExitCode, true)
  }

  remove(id: string): Promise<void> {
    return this.#executeChange(5, 30, () => this.#remove(id))
  }

  removeStopped(id: string): Promise<boolean> {
    return this.#executeChange(5, 30, () => {
      const container = this.#containers.get(id)
      if (container !== undefined && this.#isRunning(container)) return false
      this.#remove(id)
      return true
    })
  }

  rename(id: string, name: string): Promise<void> {
    return this.#execute(5, 20, () => {
      if ([...this.#containers.values()].some((each) => each.name === name)) {
        throw new EngineRefusal('JGD_CONFLICT', `the name ${name} is taken`)
      }
      this.#update(this.#find(id), { name })
    })
  }

  imageId(reference: string): Promise<string | undefined> {
    return this.#execute(1, 3, () => this.imageStore.find(reference))
  }

  imageNames(reference: string): Promise<readonly string[] | undefined> {
    return this.#execute(1, 3, () => this.imageStore.namesOf(reference))
  }

  resolveImage(reference: string): Promise<RegistryImage> {
    return this.#execute(20, 200, () => {
      const image = this.imageStore.resolve(reference)
      if (image !== undefined) return image
      throw new JangadaError('JGD_IMAGE_PULL', `cannot pull ${reference}: the registry refuses`)
    })
  }

  volume(name: string): Promise<VolumeFacts> {
    return this.#execute(1, 3, () => {
      const volume = this.volumes.volumes.get(name)
      return { exists: volume !== undefined, ...(volume?.tree !== undefined && { isPooled: true }) }
    })
  }

  /** Returns the memory and CPU usage of a running container. A test replaces this function to simulate load. */
  usageSince: (startedAtMs: number, nowMs: number, id: string) => ResourceUsage = usageSince

  async usage(ids: readonly string[]): Promise<ReadonlyMap<string, ResourceUsage>> {
    const running = ids.flatMap((id) => this.#containers.get(id) ?? [])
    return new Map(
      running
        .filter((each) => this.#isRunning(each))
        .map(({ id, startedAtMs = 0 }) => [id, this.usageSince(startedAtMs, this.#wallMs(), id)]),
    )
  }

  async pull(reference: string, { limits, signal, onProgress }: PullOptions): Promise<void> {
    const defaultTimes = { firstProgressMs: 0, totalMs: this.#random.integer(200, 3000) }
    const times = this.imageStore.registryTimes ?? defaultTimes
    const epoch = this.#epoch
    const endMs = this.#time.nowMs + limits.totalMs
    const pullError = new JangadaError('JGD_IMAGE_PULL', `${reference} cannot be pulled`)
    /** Waits `ms`. Throws if the wait exceeds `limitMs` or the time limit of the whole pull. */
    const waitWithin = async (ms: number, limitMs: number): Promise<void> => {
      const leftMs = Math.min(limitMs, endMs - this.#time.nowMs)
      await this.#waitUntil(() => false, Math.min(ms, leftMs), signal)
      if (epoch !== this.#epoch || !this.#isUp) throw engineDownError()
      if (signal.aborted || ms > leftMs) throw pullError
    }
    await waitWithin(times.firstProgressMs, limits.registryResponseMs)
    onProgress('0 of 1 layers')
    if (!this.imageStore.isUpToDate(reference)) {
      const slotDeadlineMs = this.#time.nowMs + limits.downloadQueueMs
      while (this.#downloads >= downloadsMax) {
        const leftMs = Math.min(slotDeadlineMs, endMs) - this.#time.nowMs
        await this.#waitUntil(() => this.#downloads < downloadsMax, leftMs, signal)
        if (epoch !== this.#epoch || !this.#isUp) throw engineDownError()
        if (signal.aborted || this.#time.nowMs >= slotDeadlineMs) throw pullError
      }
      this.#downloads += 1
      try {
        const stallMs = Math.min(limits.stallMs, endMs - this.#time.nowMs)
        await this.#waitUntil(() => !this.imageStore.stalled.has(reference), stallMs, signal)
        if (this.imageStore.stalled.has(reference)) throw pullError
        await waitWithin(times.totalMs - times.firstProgressMs, Infinity)
      } finally {
        this.#downloads -= 1
        for (const wake of this.#waiters) wake()
      }
    }
    if (!this.imageStore.pull(reference, this.#time.nowMs)) throw pullError
  }

  images(): Promise<readonly ImageFacts[]> {
    return this.#execute(1, 6, () => this.imageStore.list(this.#usedImages))
  }

  tagImage(id: string, name: string): Promise<void> {
    return this.#executeChange(1, 5, () => this.imageStore.tag(id, name))
  }

  removeImage(id: string, names: readonly string[]): Promise<void> {
    return this.#executeChange(20, 500, () => this.imageStore.remove(id, names, this.#usedImages))
  }

  diskSpace(): Promise<DiskSpace> {
    return this.#execute(1, 3, () => this.imageStore.disk)
  }

  proxy: SimulatedProxy | undefined

  /** The command can only sleep, print and exit. It ignores its input, and advances while its output is read. */
  async exec(id: string, options: ExecOptions, signal: AbortSignal): Promise<ExecProcess> {
    const container = await this.#executeChange(10, 60, () => this.#find(id))
    if (!this.#isRunning(container)) throw new EngineRefusal('JGD_CONFLICT', `${id} is not running`)
    const request = this.proxy?.exec(id, options.command)
    if (request !== undefined) return request
    this.onExec(this.#facts(container), options)
    const result = { exitCode: 0 }
    const program = readProgram(options.command) ?? [{ kind: 'exit', code: 126 }]
    return {
      output: this.#runCommand(container, program, result, signal),
      write: async () => undefined,
      end: () => undefined,
      resize: async () => undefined,
      exitCode: () => this.#execute(1, 3, () => result.exitCode),
    }
  }

  async *#runCommand(
    container: SimulatedContainer,
    program: readonly ProgramStep[],
    result: { exitCode: number },
    signal: AbortSignal,
  ): AsyncGenerator<ExecOutput> {
    const epoch = this.#epoch
    const isKilled = (): boolean => !this.#isRunning(container)
    for (const step of program) {
      if (step.kind === 'echo') yield { stream: 'stdout', bytes: Buffer.from(`${step.text}\n`) }
      if (step.kind === 'sleep') await this.#waitUntil(isKilled, step.ms, signal)
      if (epoch !== this.#epoch) throw engineDownError()
      if (step.kind === 'exit') result.exitCode = step.code
      if (isKilled()) result.exitCode = sigkillExitCode
      if (step.kind === 'exit' || isKilled() || signal.aborted) return
    }
  }

  execDetached(): Promise<never> {
    return Promise.reject(new JangadaError('JGD_BAD_REQUEST', 'a simulation does not support this'))
  }

  /** A client can attach only to start a container. It gets no output, and cannot send input. */
  async attach(): Promise<ExecProcess> {
    const refuse = () => this.execDetached()
    return {
      output: { [Symbol.asyncIterator]: () => ({ next: refuse }) },
      write: refuse,
      end: () => undefined,
      resize: refuse,
      exitCode: refuse,
    }
  }

  async *logs(
    id: string,
    options: LogOptions,
    signal: AbortSignal,
  ): ReturnType<Containers['logs']> {
    const container = await this.#execute(1, 3, () => this.#find(id))
    const epoch = this.#epoch
    const wake = (): void => {
      if (!mayContinue()) container.output.wakeReaders()
    }
    const mayContinue = (): boolean => epoch === this.#epoch && container.state === 'running'
    this.#waiters.add(wake)
    try {
      for await (const lines of container.output.read(options, signal, mayContinue)) {
        if (epoch === this.#epoch) yield lines
      }
    } finally {
      this.#waiters.delete(wake)
    }
    if (epoch !== this.#epoch) throw new JangadaError('JGD_ENGINE_DOWN', 'the connection broke')
  }

  async watchLogs(id: string, listener: () => void, signal: AbortSignal): Promise<void> {
    const { output } = await this.#execute(1, 3, () => this.#find(id))
    output.watch(listener, signal)
  }

  /** Makes the container print a line. */
  print(id: string, text: string, stream?: OutputLine['stream']): void {
    const { nowMs, skippedMs } = this.#time
    this.outputOf(id).print(text, wallMsAtZero + skippedMs + nowMs + this.wallStepMs, stream)
  }

  outputOf(id: string): SimulatedOutput {
    return this.#find(id).output
  }

  // Internals

  /** Same as `#execute`, for requests that fail while the engine's `hang` mode is `changes`. */
  #executeChange<T>(minMs: number, maxMs: number, effect: () => T): Promise<T> {
    return this.#execute(minMs, maxMs, effect, true)
  }

  /** Executes a request after a random time, unless the engine goes down first. */
  async #execute<T>(minMs: number, maxMs: number, effect: () => T, isChange = false): Promise<T> {
    const epoch = this.#epoch
    if (!this.#isUp) {
      await this.#wait(0.1)
      throw engineDownError()
    }
    await this.#wait(minMs + this.#random.fraction() * (maxMs - minMs))
    const canAnswer = (): boolean =>
      this.#hangMode === 'never' || (this.#hangMode === 'changes' && !isChange)
    await this.#waitUntil(canAnswer, responseTimeoutMs, neverAborted)
    if (epoch !== this.#epoch || !this.#isUp) throw engineDownError()
    if (canAnswer()) return effect()
    void this.#waitUntil(canAnswer, undefined, neverAborted).then(() => {
      if (epoch === this.#epoch && this.#isUp) runIgnoringErrors(effect)
    })
    throw engineDownError()
  }

  #wait(ms: number): Promise<void> {
    return new Promise((resolve) => this.#time.after(ms, resolve))
  }

  /** Resolves when `condition` holds, the engine is down, `limitMs` have passed, or `abort` is aborted. */
  #waitUntil(
    condition: () => boolean,
    limitMs: number | undefined,
    abort: AbortSignal,
  ): Promise<void> {
    return new Promise((resolve) => {
      const timer =
        limitMs === undefined || limitMs === Infinity
          ? undefined
          : this.#time.after(limitMs, () => settleWait())
      const check = (): void => {
        if (condition() || !this.#isUp || abort.aborted) settleWait()
      }
      const settleWait = (): void => {
        timer?.cancel()
        this.#waiters.delete(check)
        abort.removeEventListener('abort', check)
        resolve()
      }
      this.#waiters.add(check)
      abort.addEventListener('abort', check)
      check()
    })
  }

  #isRunning(container: SimulatedContainer): boolean {
    return this.#containers.get(container.id)?.state === 'running'
  }

  #find(id: string): SimulatedContainer {
    const container = this.#containers.get(id)
    if (container === undefined)
      throw new EngineRefusal('JGD_NOT_FOUND', `no such container: ${id}`)
    return container
  }

  #run(container: SimulatedContainer, [step, ...rest]: readonly ProgramStep[]): void {
    if (container.state !== 'running') return
    if (step === undefined) this.#end(container, 0, this.#reportsEvents)
    else if (step.kind === 'exit') this.#end(container, step.code, this.#reportsEvents)
    else if (step.kind === 'echo') {
      this.print(container.id, step.text)
      this.#run(container, rest)
    } else if (step.kind === 'write') {
      this.resultDirectories.write(container.spec, step.path, step.text)
      this.#run(container, rest)
    } else if (step.kind === 'append') {
      this.onAppend('start', container.mounts ?? new Map(), container.id)
      this.#append(container, step.everyMs)
    } else {
      container.timer = this.#time.after(step.ms, () => this.#run(container, rest))
    }
  }

  /** A line has its number, the simulated time and the writer. On a full disk, nothing is written. */
  #append(container: SimulatedContainer, everyMs: number): void {
    const { id, mounts = new Map() as Directories } = container
    const isReadOnly = mounts.keys().some((name) => this.volumes.isReadOnly(name))
    if (this.volumes.freeBytes > 0 && !isReadOnly) {
      const suffix = `${Math.floor(this.#time.nowMs)} ${id.slice(0, 6)}`
      for (const { lines } of mounts.values()) lines.push(`${lines.length + 1} ${suffix}`)
      this.onAppend('write', mounts, id)
    }
    container.timer = this.#time.after(everyMs, () => this.#append(container, everyMs))
  }

  /**
   * A program is PID 1 of its container, so it ignores unhandled signals, except SIGKILL. With `docker run --init` it
   * is not PID 1, so any signal kills it. The proxy handles signals.
   */
  #diesFrom(container: SimulatedContainer, signal: string): boolean {
    const { HostConfig, Cmd = [] } = container.spec
    return (
      signal === 'SIGKILL' || HostConfig?.Init === true || (isProxy(Cmd) && signal !== 'SIGUSR1')
    )
  }

  #end(container: SimulatedContainer, exitCode: number, reportsEvent: boolean): void {
    container.timer?.cancel()
    this.#update(container, { state: 'exited', exitCode, finishedAtMs: this.#wallMs() })
    if (this.#hangMode === 'deadlock') this.#exitedInDeadlock.push(container)
    if (reportsEvent) this.#sendEvent(container, 'die')
    for (const wake of this.#waiters) wake()
  }

  #remove(id: string): void {
    const container = this.#containers.get(id)
    if (container === undefined) return
    if (container.state === 'running') this.#end(container, sigkillExitCode, this.#reportsEvents)
    if (this.unremovable.has(id)) {
      this.#update(container, { state: 'dead' })
      throw new EngineRefusal('JGD_BAD_REQUEST', 'the root filesystem cannot be removed')
    }
    this.#containers.delete(id)
    this.#sendEvent(container, 'destroy')
  }

  #sendEvent(container: SimulatedContainer, kind: ContainerEvent['kind']): void {
    for (const subscriber of this.#subscribers) {
      if (subscriber.ended || !subscriber.matches(container)) continue
      subscriber.queue.push({ id: container.id, kind })
      subscriber.wake()
    }
  }

  /** True when the engine can report events of its containers. */
  get #reportsEvents(): boolean {
    return this.#isUp && (this.#hangMode === 'never' || this.#hangMode === 'changes')
  }

  /** The ids of the images that containers use. */
  get #usedImages(): ReadonlySet<string> {
    return new Set([...this.#containers.values()].map(({ image }) => image))
  }

  #facts({ id, name, spec, image: imageDigest, ...rest }: SimulatedContainer): ContainerFacts {
    const { state, exitCode, startedAtMs, finishedAtMs } = rest
    const labels = spec.Labels ?? {}
    const common = { id, name, image: spec.Image, imageDigest, labels, state, exitCode }
    const memoryLimitBytes = spec.HostConfig?.Memory
    const volumes = localVolumesOf(spec.HostConfig ?? {})
    const hostPaths = dataPathsOf(spec.HostConfig ?? {})
    return {
      ...common,
      startedAtMs,
      finishedAtMs,
      ...(state === 'running' && rest.health && { health: rest.health }),
      ...(state === 'exited' && { reportedBy: String(this.#instance) }),
      ...(state === 'exited' && rest.isOutOfMemory && { isOutOfMemory: true }),
      ...(memoryLimitBytes !== undefined && { memoryLimitBytes }),
      ...(volumes.length > 0 && { volumes }),
      ...(hostPaths.length > 0 && { hostPaths }),
      ...(spec.Volumes !== undefined && { anonymousVolumePaths: Object.keys(spec.Volumes) }),
      ...(spec.HostConfig?.Dns !== undefined && { hasNameServers: true }),
    }
  }

  #wallMs(): number {
    return this.#time.wallMs
  }
}

/** Runs `effect` and ignores its Jangada errors, because the caller no longer waits for the result. */
function runIgnoringErrors(effect: () => unknown): void {
  try {
    effect()
  } catch (error) {
    if (!isJangadaError(error)) throw error
  }
}

const engineDownError = (): JangadaError =>
  new JangadaError('JGD_ENGINE_DOWN', 'the container engine does not answer')

/** Each simulated container uses one mebibyte of memory and one hundredth of a processor. */
const usageSince = (startedAtMs: number, nowMs: number): ResourceUsage => ({
  memoryBytes: 2 ** 20,
  cpuMs: (nowMs - startedAtMs) / 100,
})
