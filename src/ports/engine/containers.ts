/** A container engine: Docker on a machine, a simulated engine in the simulation. */
import { isJangadaError } from '../../base/errors.ts'
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import type { ContainerSpec } from '../../base/units/container-spec.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import type { StartFault } from '../../base/units/run.ts'
import type { Images, RegistryImage } from './images.ts'
import type { TerminalSize } from '../terminal.ts'
import type { ResourceUsage } from '../usage.ts'

export interface FailedProbe {
  /** The request, written as the command that an operator would run on the machine. */
  readonly command: string
  /** The engine's runtime and storage have responded, so the hang is in the daemon itself. */
  readonly looksDeadlocked: boolean
}

export interface Containers extends Images {
  /**
   * Rejects with `JGD_ENGINE_DOWN` when the engine does not respond. So do the other methods, except
   * `probeEngine`, `restartEngine` and `usage`.
   */
  info(): Promise<EngineInfo>
  /**
   * Identifies the current run of the engine's daemon. The id changes when an engine restart has ended all containers.
   * Undefined when containers outlive the engine (live-restore), or when the run has no identifier.
   */
  instance(): Promise<string | undefined>
  /**
   * Sends cheap requests that exercise the engine's runtime, containers and networks. Each request has a deadline. A
   * ping is not enough, because a hung engine may still answer pings. Resolves with the first request that got no
   * response. Undefined when all requests got a response. Never rejects.
   */
  probeEngine(): Promise<FailedProbe | undefined>
  /**
   * Ends the engine's daemon, and has it started again. Resolves before the new daemon responds. Rejects with
   * `JGD_CONFLICT`, and changes nothing, if the containers would not survive, the engine is not the machine's own, or
   * the operator has forbidden restarts. Rejects with `JGD_COMMAND_FAILED` if the service manager refuses.
   */
  restartEngine(): Promise<void>
  /**
   * All containers whose `label` has `value`, running or not. Also rejects with `JGD_ENGINE_DOWN` while the
   * engine is shutting down: containers may then have exited only because of the shutdown.
   */
  list(label: string, value: string): Promise<readonly ContainerFacts[]>
  /**
   * Changes of the containers that carry the label, as they happen. Ends without an error when the connection
   * is lost. The caller then lists all containers again, because the engine does not report containers that
   * died while it was down. The first item is `subscribed`. A caller that lists the containers after
   * receiving this item cannot miss a change.
   */
  events(label: string, value: string, signal: AbortSignal): AsyncIterable<ContainerEvent>
  /**
   * Resolves with the container's id. Rejects with `JGD_IMAGE_MISSING`, with `JGD_CONFLICT` when the name is
   * taken, or with `JGD_BAD_REQUEST` when the engine refuses the spec.
   */
  create(name: string, spec: ContainerSpec): Promise<string>
  /**
   * Rejects with `JGD_BAD_REQUEST` when the engine cannot start the container, for example because a port is
   * taken or the program does not exist.
   */
  start(id: string): Promise<void>
  /** Sends one signal and does not wait. Does nothing when the container is absent or not running. */
  sendSignal(id: string, signal: string): Promise<void>
  /**
   * Sends `signal` (undefined: the container's own stop signal), then SIGKILL after `graceMs` (undefined:
   * never). Resolves once the container is stopped, or if it is absent. Rejects when `abort` aborts, and then does not
   * kill a container that is still running. After the agent has restarted, it stops that container again with the
   * full grace period.
   */
  stop(
    id: string,
    signal: string | undefined,
    graceMs: number | undefined,
    abort?: AbortSignal,
  ): Promise<void>
  /**
   * Removes the container and its anonymous volumes. Kills it first if it is running. Does nothing when it is
   * absent.
   */
  remove(id: string): Promise<void>
  /** As `remove`, but leaves a running container alone and resolves with false. */
  removeStopped(id: string): Promise<boolean>
  /** Rejects with `JGD_CONFLICT` when the name is taken. */
  rename(id: string, name: string): Promise<void>
  /**
   * All names of the image that the engine finds for `reference`, as `name:tag` and `name@digest`. The engine also finds
   * an image by its id, or by the start of its id. Undefined when the image is absent.
   */
  imageNames(reference: string): Promise<readonly string[] | undefined>
  /**
   * Asks the registry for the image that `reference` names now, with the credentials of a pull. Downloads no image. Rejects
   * with `JGD_IMAGE_PULL`.
   */
  resolveImage(reference: string, limitMs: number): Promise<RegistryImage>
  /** Inspects a volume of any driver. Resolves even if the volume does not exist. */
  volume(name: string): Promise<VolumeFacts>
  /** The resource usage of these containers. Containers that are not running are left out. Does not need the engine. */
  usage(ids: readonly string[]): Promise<ReadonlyMap<string, ResourceUsage>>
  /**
   * Runs a command in a running container. Rejects with `JGD_NOT_FOUND` when the container is absent, and
   * with `JGD_CONFLICT` when it is not running. When `signal` aborts before the command has ended, the command
   * gets SIGHUP, as when a terminal is closed.
   */
  exec(id: string, options: ExecOptions, signal: AbortSignal): Promise<ExecProcess>
  /** Like `exec`, but the command has no input, and its output is discarded. Resolves when the engine has started it. */
  execDetached(id: string, options: Omit<ExecOptions, 'terminal'>): Promise<void>
  /**
   * Connects to the standard streams of a container that has not started yet. `terminal` is defined if the container
   * has a TTY. When `signal` aborts, the connection ends, and the container keeps running.
   */
  attach(id: string, terminal: TerminalSize | undefined, signal: AbortSignal): Promise<ExecProcess>
  /**
   * The container's output lines, oldest first, in non-empty batches. With `follow`, the stream ends when the container
   * exits, perhaps without the last lines. Otherwise it ends after the current output. Rejects with `JGD_NOT_FOUND`
   * when the container is absent, and with `JGD_BAD_REQUEST` when its log driver cannot be read.
   */
  logs(id: string, options: LogOptions, signal: AbortSignal): AsyncIterable<readonly OutputLine[]>
  /**
   * Starts watching the container's output. After the promise has resolved, `listener` is called once, as soon as there
   * may be a new line, unless `signal` aborts first. Waiting costs the engine nothing. May reject with `JGD_NOT_FOUND`
   * when the container is absent.
   */
  watchLogs(id: string, listener: () => void, signal: AbortSignal): Promise<void>
}

export interface VolumeFacts {
  readonly exists: boolean
  /** The options of the driver. Absent if there are none, as is `labels`. */
  readonly options?: Readonly<Record<string, string>>
  readonly labels?: Readonly<Record<string, string>>
  /**
   * The setting by which the volume may be more than a directory of the engine, such as `the option device`. It may then
   * be any path or device of the machine.
   */
  readonly customSetting?: string
  /** The volume is in the pool (`VolumeStore`). The options that point there count as no `options` or `customSetting`. */
  readonly isPooled?: true
}

export interface ExecOptions {
  readonly command: readonly string[]
  /** The size of the command's terminal. If undefined, the command gets pipes instead of a terminal. */
  readonly terminal: TerminalSize | undefined
  /** Each as `NAME=VALUE`. The command gets them in addition to the variables of the container. */
  readonly variables?: readonly string[] | undefined
  /** `USER[:GROUP]`. Undefined means the user of the container. */
  readonly user?: string | undefined
  /** An absolute path. Undefined means the working directory of the container. */
  readonly directory?: string | undefined
  /** The command gets all capabilities. */
  readonly isPrivileged?: boolean
}

export interface ExecProcess {
  /** Ends when the command ends. The caller must read this output, or the command blocks. */
  readonly output: AsyncIterable<ExecOutput>
  /** Resolves when more bytes can be written. */
  write(bytes: Uint8Array): Promise<void>
  /** Closes standard input. */
  end(): void
  resize(size: TerminalSize): Promise<void>
  /**
   * The exit code of a command that has ended, as Docker reports it: 126 or 127 when the command could not
   * start.
   */
  exitCode(): Promise<number>
}

export interface ExecOutput {
  readonly stream: 'stdout' | 'stderr'
  readonly bytes: Uint8Array
}

/** At most one of `tail` and `sinceUs` may be given. With neither, all lines are read. */
export interface LogOptions {
  /** The number of lines from the end. */
  readonly tail?: number
  /** Leaves out the lines with an earlier `timeUs`. */
  readonly sinceUs?: number
  readonly follow: boolean
}

export interface EngineInfo {
  readonly id: string
  readonly name: string
  readonly version: string
  readonly liveRestore: boolean
  readonly cpus: number
  readonly memoryBytes: number
  /** The directory in which the engine keeps images, containers and volumes. */
  readonly dataPath: string
  /** The name servers that the engine is configured with. If there are none, containers use those of the machine. */
  readonly nameServers: readonly string[]
  /** Why Jangada does not support this engine. Absent if it does. */
  readonly unsupported?: 'Podman' | 'NftablesBackend'
}

export interface ContainerEvent {
  /** Empty for `subscribed`. */
  readonly id: string
  readonly kind: 'subscribed' | 'create' | 'start' | 'die' | 'destroy' | 'out-of-memory' | 'other'
}

const diskErrorCodes = new Set(['ENOSPC', 'EROFS', 'EIO', 'JGD_DISK_FULL'])

/** Whose fault a failed start is. `pull`, `create` and `start` say so in `details.fault`. The node's own disk errors are the machine's. */
export function faultOf(error: unknown): StartFault {
  // A `DiskError` has its code in `reason`.
  const { code, reason } = (error ?? {}) as { code?: string; reason?: string }
  if (diskErrorCodes.has(code ?? reason ?? '')) return 'machine'
  const { fault } = ((isJangadaError(error) && error.details) || {}) as { fault?: StartFault }
  return fault ?? 'unknown'
}
