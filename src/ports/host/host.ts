import type { KernelResource, HostMemory, HostPressure } from '../../base/machines/usage.ts'
import type { MachineUsage } from '../usage.ts'

/** The machine that this process runs on. */
export interface Host {
  hostname(): string
  facts(): Promise<HostFacts>
  /** How much memory is available now. Undefined if the system does not report it. */
  memory(): Promise<HostMemory | undefined>
  /** Undefined if the system does not report it. */
  pressure(): Promise<HostPressure | undefined>
  /** Undefined if the system does not report it. */
  usage(): Promise<MachineUsage | undefined>
  /**
   * The mount points of file systems whose data survives a restart of the machine. Undefined if the system
   * does not report them. Rejects if they cannot be read at the moment.
   */
  mountPoints(): Promise<readonly string[] | undefined>
  /** `durable`: the path exists, on a file system whose data survives a restart. Undefined if neither is known. */
  pathState(path: string): Promise<'durable' | 'missing' | undefined>
  /**
   * The sorted paths under `/dev` that `isReportedDevice` accepts, including directories and links. Undefined if the
   * system never lists them. Rejects if they cannot be read now.
   */
  devices(): Promise<readonly string[] | undefined>
  /**
   * The system's error name, such as `EROFS` or `EIO`, when the file system of `directory` has failed and
   * accepts no writes. Otherwise undefined, even when a write fails for another reason, such as missing permissions.
   * With `shouldTestWrite`, the check writes to the disk: this finds more faults and costs a little disk
   * time.
   */
  detectFileSystemFailure(directory: string, shouldTestWrite: boolean): Promise<string | undefined>
  /** The kernel resources that a machine can run out of, with their usage. */
  kernelResources(): Promise<readonly KernelResource[]>
  /**
   * Whether the container engine's firewall rules are in place. Undefined if the engine creates no rules, or
   * where this cannot be determined.
   */
  hasEngineFirewallRules(): Promise<boolean | undefined>
  /**
   * Excludes these ports from the ephemeral port range. Resolves with false if some were not reserved because too
   * few ephemeral ports would remain. Rejects when the kernel refuses.
   */
  reservePorts(ports: readonly number[]): Promise<boolean>
  /** The containers among `ids` that have a process. Asks the kernel, because the engine may be unresponsive. */
  containersWithProcesses(ids: readonly string[]): Promise<ReadonlySet<string>>
  /**
   * Reads a file that a unit file refers to. `path` is absolute. Null when the file is absent. Rejects with
   * `JGD_TOO_LARGE`, or with `JGD_NOT_FOUND` when the file exists and cannot be read.
   */
  readTextFile(path: string, bytesMax: number): Promise<string | null>
  /** Ends the process immediately. In the simulation it crashes the simulated node. */
  exit(code: number, reason: string): never
}

export interface HostFacts {
  /** The SMBIOS UUID that the firmware reports. Undefined when there is none. */
  readonly uuid: string | undefined
  /** The SMBIOS serial number. Absent when there is none. */
  readonly serial?: string
  /** Permanent MAC addresses, lower-case with colons, in the order of `rankCards`. */
  readonly macs: readonly string[]
  readonly bootId: string
  readonly cpus: number
  readonly memoryBytes: number
  readonly kernel: string
}
