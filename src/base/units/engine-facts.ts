/** What a container engine reports. */

export interface ContainerFacts {
  readonly id: string
  readonly name: string
  readonly image: string
  /** The image's id: the digest of its configuration, which is the same on every machine. */
  readonly imageDigest: string
  readonly labels: Readonly<Record<string, string>>
  readonly state: 'created' | 'running' | 'paused' | 'restarting' | 'removing' | 'exited' | 'dead'
  /** Present once the container has exited. */
  readonly exitCode: number | undefined
  readonly startedAtMs: number | undefined
  readonly finishedAtMs: number | undefined
  /**
   * The id of the engine run that reported the exit, in the format of `instance`. It helps to tell whether an engine
   * shutdown caused the exit. An engine reports no exits while it is shutting down, so only the shutdown of an earlier
   * run can be the cause. Present once the container has exited. It is set even with live-restore, because live-restore
   * may have been off when the container was created.
   */
  readonly reportedBy?: string
  /** Present when the container is running and has a health check. A paused container is always `starting`. */
  readonly health?: ContainerHealth
  /** The kernel killed a process of the container for lack of memory during the run that has ended. */
  readonly isOutOfMemory?: true
  /** The stop signal that the container or its image names. */
  readonly stopSignal?: string
  /** In bytes. Undefined without a limit. */
  readonly memoryLimitBytes?: number
  /** Names of the container's volumes, except those that the engine removes with it. Absent when it has none. */
  readonly volumes?: readonly string[]
  /** Paths of the machine that are mounted in the container. Absent when there are none. */
  readonly hostPaths?: readonly string[]
  /**
   * Paths in the container that have anonymous volumes, including those of `KeepAnonymousVolumes=`. Absent when
   * there are none.
   */
  readonly anonymousVolumePaths?: readonly string[]
  /** The TCP ports that the image or the container exposes, in ascending order. Absent when there are none. */
  readonly exposedPorts?: readonly number[]
  /** The container has name servers of its own (`--dns`). */
  readonly hasNameServers?: true
}

export interface ContainerHealth {
  readonly status: 'starting' | 'healthy' | 'unhealthy'
  /** The output of the health check when `status` changed, at most 4,096 characters. */
  readonly output: string
}

export interface ImageFacts {
  readonly id: string
  /** Each is `name:tag`, in the engine's format. Empty when all names have moved to other images. */
  readonly names: readonly string[]
  /** Includes the layers that the image shares with others. */
  readonly sizeBytes: number
  /** Some container uses the image, running or not, even if Jangada did not create that container. */
  readonly isInUse: boolean
}

/** A record has at most this many of `ContainerFacts.anonymousVolumePaths`. */
export const anonymousVolumePathsMax = 16
