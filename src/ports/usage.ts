/** The resources that a container or a machine uses. The counters start at 0 when the container or machine starts. */
export interface ResourceUsage {
  /** Processor time. */
  readonly cpuMs: number
  /** The memory in use now, without the cached files that the kernel would drop first. */
  readonly memoryBytes: number
  /** Absent for a container with host networking, because its traffic cannot be separated from the machine's. */
  readonly network?: NetworkUsage | undefined
  /** Absent if the kernel does not count it. */
  readonly disk?: DiskUsage | undefined
}

export interface NetworkUsage {
  readonly receivedBytes: number
  readonly transmittedBytes: number
}

export interface DiskUsage {
  readonly readBytes: number
  readonly writtenBytes: number
}

export interface MachineUsage extends ResourceUsage {
  readonly cpus: number
  readonly totalMemoryBytes: number
}
