/**
 * Implements `ports/Containers` with a Docker engine, through its HTTP API on a unix socket.
 */
import { setMaxListeners } from 'node:events'
import type Docker from 'dockerode'
import type { ContainerFacts, ImageFacts } from '../../base/units/engine-facts.ts'
import { EngineRefusal, isJangadaError, JangadaError } from '../../base/errors.ts'
import { type ContainerSpec, keptVolumePrefix } from '../../base/units/container-spec.ts'
import type {
  ContainerEvent,
  Containers,
  EngineInfo,
  ExecOptions,
  ExecProcess,
  FailedProbe,
  LogOptions,
  VolumeFacts,
} from '../../ports/engine/containers.ts'
import type { ResourceUsage } from '../../ports/usage.ts'
import type { DiskSpace, PullOptions, RegistryImage } from '../../ports/engine/images.ts'
import type { RegistryCredentials } from '../../ports/engine/registry-auth.ts'
import { abortAfter, DockerConnection } from './connection.ts'
import { configuresLogging, outputLimit } from '../engine/container-output.ts'
import { type ContainerdFacts, readContainerdFacts } from '../engine/containerd.ts'
import { withOpenFilesLimit } from '../engine/open-files.ts'
import { restartDocker } from '../engine/restart.ts'
import {
  configuredNameServers,
  type EngineSettings,
  readEngineSettings,
} from '../engine/settings.ts'
import type { TerminalSize } from '../../ports/terminal.ts'
import { dockerAttach, dockerExec, dockerExecDetached } from './exec.ts'
import { AnnouncedExits, type EngineEvent } from './exits.ts'
import { HealthResults, StalledHealthChecks } from './health.ts'
import { DockerImages, tagImage } from './images.ts'
import { DockerLogs } from './logs.ts'
import { bodyOf, jsonLines } from './streams.ts'
import { ContainerUsageReader } from '../host/kernel-usage.ts'
import { engineError, isNotFoundError, isRuntimeUnavailable, statusOf } from './errors.ts'
import { factsOf } from './volumes.ts'

export interface DockerOptions {
  readonly socketPath?: string
  /**
   * The path at which this process sees the engine's `/` directory. The engine's data directories are resolved
   * against it.
   */
  readonly root?: string
  /** When it aborts, open requests end and later requests are refused. */
  readonly signal?: AbortSignal
  /** An engine that does not answer a read request in this time counts as down. The default is 5 s. */
  readonly readTimeoutMs?: number
  /** Called before each pull. */
  readonly credentials?: RegistryCredentials
  /** If false, `restartEngine` always rejects. The default is true. */
  readonly allowsRestart?: boolean
}

export const defaultDockerSocket = '/var/run/docker.sock'

/** The maximum number of simultaneous `docker inspect` requests. */
const parallelRequestsMax = 8
/** A listing fails when the inspection of one container has timed out this often. */
const inspectionTriesMax = 3
/** The time limit from SIGKILL until the engine reports the container's exit. */
const killTimeoutMs = 30_000
/**
 * containerd is briefly down whenever its package is upgraded. So a container start that cannot reach containerd counts
 * as an engine outage and is retried, up to this many times in a row. After that, starts fail, because no probe detects
 * that containerd stays down.
 */
const runtimeFailuresMax = 40

/**
 * Requests that show whether parts of the engine hang. Observed with Docker 20.10:
 * - While dockerd is frozen, it answers no request.
 * - While containerd is frozen, dockerd does not answer `docker version`, but answers `docker ps`.
 * - When the storage hangs and a client has tried to create a container, dockerd does not answer `docker
 *   ps`, but answers `docker version`.
 * - After a deadlock in its network code, dockerd answers both, but not `docker network ls`.
 *
 * A ping is answered in all but the first case, so it is not used.
 */
const probes: readonly (FailedProbe & {
  readonly request: (docker: Docker, abortSignal: AbortSignal) => Promise<unknown>
})[] = [
  {
    command: 'docker version',
    looksDeadlocked: false,
    request: (docker, abortSignal) => {
      // dockerode accepts options here, but its types do not declare them.
      const version = docker.version.bind(docker) as (options: object) => Promise<unknown>
      return version({ abortSignal })
    },
  },
  {
    command: 'docker ps',
    looksDeadlocked: false,
    request: (docker, abortSignal) => docker.listContainers({ all: true, limit: 1, abortSignal }),
  },
  {
    command: 'docker network ls',
    looksDeadlocked: true,
    // The filter keeps the response short.
    request: (docker, abortSignal) =>
      docker.listNetworks({ filters: { type: ['builtin'] }, abortSignal }),
  },
]

export function dockerContainers(options: DockerOptions = {}): Containers {
  const { socketPath = defaultDockerSocket, root = '/', signal, readTimeoutMs } = options
  const credentials = options.credentials ?? (() => Promise.resolve(undefined))
  const connection = new DockerConnection({ socketPath, signal, readTimeoutMs })
  const newConnections = new DockerConnection({
    socketPath,
    signal,
    readTimeoutMs,
    keepAlive: false,
  })
  const images = new DockerImages(connection, root, credentials)
  return new DockerEngine(connection, newConnections, images, root, options.allowsRestart ?? true)
}

class DockerEngine implements Containers {
  readonly #connection: DockerConnection
  readonly #usageReader = new ContainerUsageReader()
  /**
   * Opens a new connection for each request, so a response proves that dockerd is not shutting down. During shutdown,
   * dockerd accepts no new connections, but it still answers on open connections while it stops its
   * containers (Docker 20.10).
   */
  readonly #unpooledConnection: DockerConnection
  readonly #images: DockerImages
  readonly #logs: DockerLogs
  readonly #stalledChecks: StalledHealthChecks
  readonly #allowsRestart: boolean
  /** Set by `info`. */
  #version = ''
  #liveRestore = false
  /** The number of successful container starts. */
  #startCount = 0
  /** The number of starts that could not reach containerd since the last successful one. */
  #runtimeFailuresInARow = 0
  /** Set by `info`, which the agent calls whenever dockerd has started. The settings last until dockerd restarts. */
  #settings: EngineSettings | undefined
  /** Read by `info`, and again after a failed start: containerd may have restarted with a lower limit of open files. */
  #containerd: ContainerdFacts | undefined
  /** The path at which this process sees the engine's `/` directory. */
  readonly #root: string
  /**
   * The facts from each container's last inspection, kept while the container stays in the same state. Inspections
   * are needed because a container list has neither exit codes nor times.
   */
  readonly #inspected = new Map<string, ContainerFacts>()
  /**
   * Keyed by container: a token for the latest inspection in flight. An event for the container removes the token,
   * which marks the inspection as stale.
   */
  readonly #pendingInspections = new Map<string, symbol>()
  readonly #announcedExits = new AnnouncedExits()
  readonly #healthResults = new HealthResults()

  constructor(
    connection: DockerConnection,
    unpooledConnection: DockerConnection,
    images: DockerImages,
    root: string,
    allowsRestart: boolean,
  ) {
    this.#connection = connection
    this.#unpooledConnection = unpooledConnection
    this.#images = images
    this.#logs = new DockerLogs(connection, root)
    this.#stalledChecks = new StalledHealthChecks(connection)
    this.#root = root
    this.#allowsRestart = allowsRestart
  }

  async info(): Promise<EngineInfo> {
    const info = await this.#unpooledConnection.info()
    this.#containerd = await readContainerdFacts(this.#root)
    this.#images.setDataDirectories(info, this.#containerd)
    this.#version = String(info.ServerVersion)
    this.#liveRestore = info.LiveRestoreEnabled === true
    this.#settings = await readEngineSettings(this.#root)
    const firewall = info.FirewallBackend as { Driver?: string } | undefined
    return {
      id: String(info.ID),
      name: String(info.Name),
      version: this.#version,
      liveRestore: this.#liveRestore,
      cpus: Number(info.NCPU),
      memoryBytes: Number(info.MemTotal),
      dataPath: String(info.DockerRootDir),
      nameServers: configuredNameServers(this.#settings),
      ...(firewall?.Driver?.startsWith('nftables') === true && { unsupported: 'NftablesBackend' }),
      // Only Podman has this field. Its `/version` names it too, but can take seconds.
      ...('BuildahVersion' in info && { unsupported: 'Podman' }),
    }
  }

  async instance(): Promise<string | undefined> {
    return this.#liveRestore ? undefined : this.#bridgeId()
  }

  /**
   * The id of the network `bridge`, which identifies one run of dockerd: dockerd creates this network again
   * when it starts, unless a container has outlived the previous dockerd (moby, `daemon/daemon_unix.go`,
   * "Clear stale bridge network"). Undefined with `"bridge": "none"`.
   */
  async #bridgeId(): Promise<string | undefined> {
    try {
      const inspect = (docker: Docker): Promise<{ Id: string }> =>
        docker.getNetwork('bridge').inspect()
      return (await this.#unpooledConnection.read(inspect)).Id
    } catch (error) {
      if (!isNotFoundError(error)) throw error
      return undefined
    }
  }

  async probeEngine(): Promise<FailedProbe | undefined> {
    const startsBefore = this.#startCount
    for (const { request, command, looksDeadlocked } of probes) {
      try {
        await this.#connection.read(request)
      } catch (error) {
        // An error with an HTTP status shows that the engine has answered, so it does not count as a hang.
        if (statusOf(error) !== undefined) continue
        // An engine that still starts containers is merely slow.
        if (looksDeadlocked && this.#startCount !== startsBefore) continue
        return { command, looksDeadlocked }
      }
    }
    return undefined
  }

  async restartEngine(): Promise<void> {
    if (!this.#allowsRestart)
      throw new JangadaError('JGD_CONFLICT', 'the node runs with --no-engine-restart')
    await restartDocker(this.#connection.socketPath)
  }

  async list(label: string, value: string): Promise<readonly ContainerFacts[]> {
    const filters = { label: [`${label}=${value}`] }
    const rows = await this.#connection.readPatiently((docker, abortSignal) =>
      docker.listContainers({ all: true, filters, abortSignal }),
    )
    const ids = new Set(rows.map(({ Id }) => Id))
    for (const id of this.#inspected.keys()) if (!ids.has(id)) this.#inspected.delete(id)
    this.#announcedExits.keepOnly(ids)
    // A copy, because an event may remove facts from `#inspected` during the inspections below. The caller
    // lists the containers again after each event, and then the removed facts are read again.
    const known = new Map(this.#inspected)
    const unknown = rows.filter((row) => !matchesListEntry(row, known.get(row.Id)))
    for (let at = 0; at < unknown.length; at += parallelRequestsMax) {
      const batch = unknown.slice(at, at + parallelRequestsMax)
      await Promise.all(
        batch.map(async ({ Id, State }) => {
          const exit = State === 'running' ? this.#announcedExits.get(Id) : undefined
          const facts = await (exit === undefined
            ? this.#inspectPatiently(Id)
            : this.#addReportedBy(exit))
          if (facts === undefined) known.delete(Id)
          else known.set(Id, facts)
        }),
      )
    }
    return rows.flatMap(({ Id }) => known.get(Id) ?? [])
  }

  async *events(label: string, value: string, signal: AbortSignal): AsyncGenerator<ContainerEvent> {
    const filters = { type: ['container'], label: [`${label}=${value}`] }
    const options = { filters, abortSignal: signal } as Docker.GetEventsOptions
    const stream = await this.#connection.call((docker) => docker.getEvents(options))
    yield { id: '', kind: 'subscribed' }
    const ended = new AbortController()
    // Each running container has a timer that listens to this signal.
    setMaxListeners(0, ended.signal)
    if (StalledHealthChecks.occurIn(this.#version))
      void this.#stalledChecks.resume(`${label}=${value}`, ended.signal)
    try {
      for await (const item of jsonLines(bodyOf(stream))) {
        const { Actor: actor, Action: action } = item as EngineEvent
        const id = actor?.ID
        if (id === undefined || action === undefined) continue
        // Every run of a health check is an exec, with three events that change nothing.
        if (action.startsWith('exec_')) continue
        this.#announcedExits.noteEvent(id, item as EngineEvent, this.#inspected.get(id))
        this.#inspected.delete(id)
        this.#pendingInspections.delete(id)
        yield { id, kind: eventKind(action) }
      }
    } catch {
      // The connection broke or `signal` aborted: either way this stream is over.
    } finally {
      ended.abort()
      this.#announcedExits.forgetExits()
    }
  }

  /** Engines before Docker 25 create a container with one network only. Further networks are connected later. */
  async create(name: string, spec: ContainerSpec): Promise<string> {
    const endpoints = Object.entries(spec.NetworkingConfig?.EndpointsConfig ?? {})
    // `list` reports an exit before the engine has released the container's addresses. An inspection waits for that.
    const holders = endpoints.flatMap(([, each]) => this.#announcedExits.holdersOf(each))
    for (const holder of holders) await this.#inspect(holder)
    if (endpoints.length <= 1) return this.#create(name, spec)
    const isFirst = ([network]: (typeof endpoints)[number]): boolean =>
      network === spec.HostConfig?.NetworkMode
    const EndpointsConfig = Object.fromEntries(endpoints.filter(isFirst))
    const id = await this.#create(name, { ...spec, NetworkingConfig: { EndpointsConfig } })
    try {
      for (const [network, settings] of endpoints.filter((each) => !isFirst(each))) {
        const body = structuredClone({
          Container: id,
          EndpointConfig: settings,
        }) as Docker.NetworkConnectOptions
        await this.#connection.change((docker) => docker.getNetwork(network).connect(body))
      }
      return id
    } catch (error) {
      await this.remove(id).catch(() => undefined)
      throw error
    }
  }

  async #create(name: string, spec: ContainerSpec): Promise<string> {
    try {
      const settings = this.#settings ?? (await readEngineSettings(this.#root))
      const isLoggingConfigured =
        spec.HostConfig?.LogConfig !== undefined || configuresLogging(settings)
      this.#containerd ??= await readContainerdFacts(this.#root)
      const HostConfig = {
        ...spec.HostConfig,
        Ulimits: withOpenFilesLimit(spec.HostConfig?.Ulimits ?? [], this.#containerd.openFilesMax),
        ...(!isLoggingConfigured && { LogConfig: outputLimit }),
      }
      // With plain options, dockerode repeats the whole body in the URL, including variables that hold secrets.
      const request = { _query: { name }, _body: { ...spec, HostConfig } }
      const container = await this.#connection.change((docker, abortSignal) =>
        docker.createContainer({ ...request, abortSignal }),
      )
      return container.id
    } catch (error) {
      if (statusOf(error) !== 404) throw error
      // The engine also answers 404 for a missing plugin, such as the driver of a volume.
      const { message } = engineError(error)
      if (/\bplugin\b.* not found/.test(message))
        throw new EngineRefusal('JGD_BAD_REQUEST', message)
      // The engine's error is not attached as the cause. It adds nothing, and users read this message in the state of
      // the unit.
      throw new JangadaError('JGD_IMAGE_MISSING', `image ${spec.Image} is not on this machine`)
    }
  }

  async start(id: string): Promise<void> {
    this.#inspected.delete(id)
    try {
      await this.#connection.change((docker, abortSignal) =>
        docker.getContainer(id).start({ abortSignal }),
      )
      this.#startCount += 1
      this.#runtimeFailuresInARow = 0
    } catch (error) {
      // 304: the container is already running.
      if (statusOf(error) === 304) return
      this.#containerd = undefined
      if (!isRuntimeUnavailable(error)) throw error
      this.#runtimeFailuresInARow += 1
      if (this.#runtimeFailuresInARow > runtimeFailuresMax) throw error
      throw new JangadaError('JGD_ENGINE_DOWN', 'containerd does not answer', { cause: error })
    }
  }

  async sendSignal(id: string, signal: string): Promise<void> {
    try {
      await this.#kill(id, signal)
    } catch (error) {
      if (!isNotFoundError(error)) throw error
    }
  }

  async stop(
    id: string,
    signal: string | undefined,
    graceMs: number | undefined,
    abort?: AbortSignal,
  ): Promise<void> {
    try {
      const signalToSend = signal ?? (await this.#stopSignal(id))
      if (await this.#stopWithSignal(id, signalToSend, graceMs, abort)) return
      if (!(await this.#stopWithSignal(id, 'SIGKILL', killTimeoutMs, abort))) {
        throw new JangadaError(
          'JGD_ENGINE_DOWN',
          `container ${id.slice(0, 12)} still runs after it was killed`,
        )
      }
    } catch (error) {
      if (!isNotFoundError(error)) throw error
    } finally {
      this.#inspected.delete(id)
    }
  }

  async remove(id: string): Promise<void> {
    try {
      await this.#connection.change((docker, abortSignal) =>
        docker.getContainer(id).remove({ force: true, v: true, abortSignal }),
      )
    } catch (error) {
      // 409: another client is removing the container at this moment.
      if (!isNotFoundError(error) && statusOf(error) !== 409) throw error
    } finally {
      this.#inspected.delete(id)
    }
  }

  async removeStopped(id: string): Promise<boolean> {
    try {
      await this.#connection.change((docker, abortSignal) =>
        docker.getContainer(id).remove({ v: true, abortSignal }),
      )
    } catch (error) {
      // 409: the container is running, or another client is removing it at this moment.
      if (statusOf(error) === 409) return false
      if (!isNotFoundError(error)) throw error
    }
    this.#inspected.delete(id)
    return true
  }

  async rename(id: string, name: string): Promise<void> {
    await this.#connection.change((docker, abortSignal) =>
      docker.getContainer(id).rename({ name, abortSignal }),
    )
    this.#inspected.delete(id)
  }

  async volume(name: string): Promise<VolumeFacts> {
    try {
      return factsOf(
        await this.#connection.read((docker, abortSignal) =>
          docker.getVolume(name).inspect({ abortSignal }),
        ),
      )
    } catch (error) {
      if (!isNotFoundError(error)) throw error
      return { exists: false }
    }
  }

  imageId(reference: string): Promise<string | undefined> {
    return this.#images.imageId(reference)
  }

  imageNames(reference: string): Promise<readonly string[] | undefined> {
    return this.#images.imageNames(reference)
  }

  resolveImage(reference: string, limitMs: number): Promise<RegistryImage> {
    return this.#images.resolve(reference, limitMs)
  }

  pull(reference: string, options: PullOptions): Promise<void> {
    return this.#images.pull(reference, options)
  }

  tagImage(id: string, name: string): Promise<void> {
    return tagImage(this.#connection, id, name)
  }

  images(): Promise<readonly ImageFacts[]> {
    return this.#images.list()
  }

  removeImage(id: string, names: readonly string[]): Promise<void> {
    return this.#images.remove(id, names)
  }

  diskSpace(): Promise<DiskSpace> {
    return this.#images.diskSpace()
  }

  exec(id: string, options: ExecOptions, signal: AbortSignal): Promise<ExecProcess> {
    return dockerExec(this.#connection, id, options, signal)
  }

  execDetached(id: string, options: Omit<ExecOptions, 'terminal'>): Promise<void> {
    return dockerExecDetached(this.#connection, id, options)
  }

  attach(
    id: string,
    terminal: TerminalSize | undefined,
    signal: AbortSignal,
  ): Promise<ExecProcess> {
    return dockerAttach(this.#connection, id, terminal !== undefined, signal)
  }

  logs(id: string, options: LogOptions, signal: AbortSignal): ReturnType<Containers['logs']> {
    return this.#logs.read(id, options, signal)
  }

  watchLogs(id: string, listener: () => void, signal: AbortSignal): Promise<void> {
    return this.#logs.watch(id, listener, signal)
  }

  /** The result leaves out containers that have ended or were removed. */
  usage(ids: readonly string[]): Promise<ReadonlyMap<string, ResourceUsage>> {
    return this.#usageReader.read(ids)
  }

  /**
   * An inspection waits while the engine starts the container or cleans up after it, which takes seconds on a busy machine.
   * That says nothing about the other containers, as long as the engine answers its probes.
   */
  async #inspectPatiently(id: string): Promise<ContainerFacts | undefined> {
    for (let tries = 1; ; tries += 1) {
      try {
        return await this.#inspect(id)
      } catch (error) {
        if (!isJangadaError(error, 'JGD_ENGINE_DOWN')) throw error
        const failed = await this.probeEngine()
        if (failed === undefined && tries < inspectionTriesMax) continue
        const others =
          failed === undefined ? 'but answers other requests' : `or "${failed.command}"`
        const message = `the container engine does not answer "docker inspect ${id.slice(0, 12)}" ${others}`
        throw new JangadaError('JGD_ENGINE_DOWN', message, { cause: error })
      }
    }
  }

  async #inspect(id: string): Promise<ContainerFacts | undefined> {
    const token = Symbol(id)
    this.#pendingInspections.set(id, token)
    try {
      const inspection = this.#stalledChecks.hidePause(
        await this.#connection.read((docker, abortSignal) =>
          docker.getContainer(id).inspect({ abortSignal }),
        ),
      )
      this.#logs.rememberSettings(inspection)
      this.#announcedExits.noteInspection(inspection)
      const health = this.#healthResults.read(inspection)
      const facts = await this.#addReportedBy({ ...toFacts(inspection), ...health })
      // The result is not cached if an event has arrived since the request.
      if (this.#pendingInspections.get(id) === token) this.#inspected.set(id, facts)
      return facts
    } catch (error) {
      if (!isNotFoundError(error)) throw error
      this.#inspected.delete(id)
      return undefined
    } finally {
      if (this.#pendingInspections.get(id) === token) this.#pendingInspections.delete(id)
    }
  }

  /**
   * Adds the id of the dockerd run that reported the container's exit. During shutdown, dockerd stops its
   * containers and accepts no new connections. So if dockerd answers on a new connection after the exit, a shutdown did
   * not cause the exit.
   */
  async #addReportedBy(facts: ContainerFacts): Promise<ContainerFacts> {
    if (facts.state !== 'exited' && facts.state !== 'dead') return facts
    const reportedBy = await this.#bridgeId()
    return reportedBy === undefined ? facts : { ...facts, reportedBy }
  }

  async #stopSignal(id: string): Promise<string> {
    const { Config } = await this.#connection.read((docker, abortSignal) =>
      docker.getContainer(id).inspect({ abortSignal }),
    )
    return stopSignalOf(Config).stopSignal ?? 'SIGTERM'
  }

  async #kill(id: string, signal: string): Promise<void> {
    try {
      await this.#connection.change((docker, abortSignal) =>
        docker.getContainer(id).kill({ signal, abortSignal }),
      )
    } catch (error) {
      // 409: the container is not running.
      if (statusOf(error) !== 409) throw error
    }
  }

  /**
   * Sends `signal` and waits for the container's exit. Returns false when the container still runs after
   * `graceMs`. The grace period begins when the engine has sent the signal, because a busy engine needs seconds to
   * send it. Without `graceMs`, only the exit or `abort` ends the wait.
   */
  async #stopWithSignal(
    id: string,
    signal: string,
    graceMs: number | undefined,
    abort?: AbortSignal,
  ): Promise<boolean> {
    const deadline = new AbortController()
    const expire = (): void => deadline.abort()
    // The wait starts before the signal is sent, so that the container's exit cannot be missed.
    const exited = this.#waitForExit(id, deadline.signal, abort)
    const sent = this.#kill(id, signal).then(
      () => {
        if (graceMs === undefined) return
        abortAfter(graceMs).addEventListener('abort', expire, { once: true })
      },
      (error: unknown) => {
        expire()
        throw error
      },
    )
    await Promise.all([sent, exited])
    return exited
  }

  /** Returns false when the container still runs at the time that `deadline` aborts. */
  async #waitForExit(
    id: string,
    deadline: AbortSignal,
    abort: AbortSignal = new AbortController().signal,
  ): Promise<boolean> {
    abort.throwIfAborted()
    const stopWaiting = new AbortController()
    const end = (): void => stopWaiting.abort()
    deadline.addEventListener('abort', end, { once: true })
    abort.addEventListener('abort', end, { once: true })
    try {
      await this.#connection.call((docker) =>
        docker.getContainer(id).wait({ condition: 'not-running', abortSignal: stopWaiting.signal }),
      )
      return true
    } catch (error) {
      if (abort.aborted) throw error
      if (deadline.aborted) return false
      if (isNotFoundError(error)) return true
      throw error
    } finally {
      abort.removeEventListener('abort', end)
    }
  }
}

function eventKind(action: string): ContainerEvent['kind'] {
  if (action === 'oom') return 'out-of-memory'
  return action === 'create' || action === 'start' || action === 'die' || action === 'destroy'
    ? action
    : 'other'
}

function toFacts(inspection: Docker.ContainerInspectInfo): ContainerFacts {
  const state = inspection.State.Status as ContainerFacts['state']
  const hasEnded = state === 'exited' || state === 'dead'
  const memoryLimitBytes = inspection.HostConfig.Memory ?? 0
  return {
    id: inspection.Id,
    name: inspection.Name.replace(/^\//, ''),
    image: inspection.Config.Image,
    imageDigest: inspection.Image,
    labels: inspection.Config.Labels,
    state,
    exitCode: hasEnded ? inspection.State.ExitCode : undefined,
    startedAtMs: readTime(inspection.State.StartedAt),
    finishedAtMs: hasEnded ? readTime(inspection.State.FinishedAt) : undefined,
    ...(hasEnded && inspection.State.OOMKilled ? { isOutOfMemory: true } : {}),
    ...stopSignalOf(inspection.Config),
    ...(memoryLimitBytes > 0 ? { memoryLimitBytes } : {}),
    ...((inspection.HostConfig.Dns ?? []).length > 0 ? { hasNameServers: true } : {}),
    ...exposedPortsOf(inspection.Config.ExposedPorts),
    ...volumesOf(inspection.Mounts),
    ...hostPathsOf(inspection.Mounts),
  }
}

function exposedPortsOf(exposed: object | null = {}): Pick<ContainerFacts, 'exposedPorts'> {
  const ports = Object.keys(exposed ?? {}).flatMap(
    (key) => /^(\d+)(?:\/tcp)?$/.exec(key)?.[1] ?? [],
  )
  const valid = ports.map(Number).filter((port) => port >= 1 && port <= 65_535)
  return valid.length > 0 ? { exposedPorts: valid.toSorted((a, b) => a - b) } : {}
}

function hostPathsOf(
  mounts: Docker.ContainerInspectInfo['Mounts'] = [],
): Pick<ContainerFacts, 'hostPaths'> {
  const hostPaths = mounts.flatMap(({ Type, Source }) => (Type === 'bind' ? [Source] : []))
  return hostPaths.length > 0 ? { hostPaths } : {}
}

/**
 * Separates named from anonymous volumes. The engine gives an anonymous volume a name of 64 hexadecimal digits.
 */
function volumesOf(
  mounts: Docker.ContainerInspectInfo['Mounts'] = [],
): Pick<ContainerFacts, 'volumes' | 'anonymousVolumePaths'> {
  const all = mounts.filter(({ Type }) => Type === 'volume')
  const isUnnamed = (name: string): boolean => /^(?:[0-9a-f]{64})?$/.test(name)
  const isAnonymous = ({ Name = '' }: { Name?: string | undefined }): boolean =>
    isUnnamed(Name) || Name.startsWith(keptVolumePrefix)
  const volumes = all.flatMap(({ Name = '' }) => (isUnnamed(Name) ? [] : Name))
  // /run holds no data that should outlast a container. `ReadOnly=true` mounts a volume there.
  const anonymousVolumes = all
    .filter((mount) => isAnonymous(mount) && mount.Destination !== '/run')
    .map(({ Destination }) => Destination)
  return {
    ...(volumes.length > 0 ? { volumes: volumes.toSorted() } : {}),
    ...(anonymousVolumes.length > 0 ? { anonymousVolumePaths: anonymousVolumes.toSorted() } : {}),
  }
}

/**
 * Events are lost while the agent reconnects to a busy engine, so outdated facts must be detected from the container
 * list. The list reports health only as human-readable text, such as `Up 2 seconds (health: starting)`. While
 * `HealthResults` overrules the engine, each listing inspects the container, because no event would announce a change.
 */
function matchesListEntry(
  { State, Status }: Docker.ContainerInfo,
  facts?: ContainerFacts,
): boolean {
  const health = /(starting|healthy|unhealthy)\)$/.exec(Status)?.[1]
  return facts?.state === State && (health === undefined || facts.health?.status === health)
}

/** Undefined for "never", which the engine writes as the year 1. */
function readTime(text: string): number | undefined {
  const ms = Date.parse(text)
  return Number.isNaN(ms) || ms <= 0 ? undefined : ms
}

function stopSignalOf(config: object): Pick<ContainerFacts, 'stopSignal'> {
  const { StopSignal: stopSignal = '' } = config as { StopSignal?: string }
  return stopSignal === '' ? {} : { stopSignal }
}
