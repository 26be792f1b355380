/** How much of its resources a machine uses. */

export interface KernelResource {
  /**
   * `tcp-memory`: the memory of all TCP sockets, in pages. `process-fds`: the file descriptors of this process.
   * `run-directory`: the blocks or the inodes of the tmpfs at `/run`, whichever are scarcer.
   */
  readonly kind:
    'processes' | 'open-files' | 'conntrack' | 'tcp-memory' | 'process-fds' | 'run-directory'
  readonly used: number
  /** Above 0. */
  readonly max: number
}

export interface HostMemory {
  /**
   * The memory of the machine. If the machine is itself a container, this may be the limit of the container.
   */
  readonly totalBytes: number
  /** The memory that programs can get without swapping. Invariant: at most `totalBytes`. */
  readonly availableBytes: number
  /**
   * The percentage of the last minute in which all non-idle processes were stalled waiting for memory.
   * Undefined if the kernel has no pressure stall information.
   */
  readonly stalledPercent: number | undefined
}

/** How much the processes of a machine have waited in the last minute. */
export interface HostPressure {
  /** The load average: the processes that run, or wait for a processor or the disk. */
  readonly load: number
  /** Above 0. */
  readonly cpus: number
  /**
   * The share of the time in which any process waited for a processor, and in which all non-idle processes waited for
   * memory or the disk. Undefined if the kernel has no pressure stall information.
   */
  readonly stalledPercent: Readonly<Record<'processor' | 'memory' | 'disk', number>> | undefined
}

export interface FileSystemSpace {
  /** Excludes the space that the file system reserves for itself, as `df` does. Above 0. */
  readonly totalBytes: number
  /** Invariant: 0 <= `freeBytes` <= `totalBytes`. */
  readonly freeBytes: number
  /** 0 on file systems that create inodes on demand. */
  readonly totalInodes: number
  /** Invariant: 0 <= `freeInodes` <= `totalInodes`. */
  readonly freeInodes: number
}
