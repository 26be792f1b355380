/**
 * The body of the engine's `POST /containers/create` (Docker Engine API v1.41), with the engine's own field
 * names. It has the fields that `docker run` of Docker 20.10 can set. For an absent field the engine uses its
 * default. This file is in `base` because `core/units` writes the body and the engine interface in
 * `src/ports` takes it.
 */

export interface ContainerSpec {
  readonly Image: string
  /** Replaces the image's command. */
  readonly Cmd?: readonly string[]
  /** Replaces the image's entry point. `['']` removes it. */
  readonly Entrypoint?: readonly string[]
  /** `NAME=value` sets a variable. `NAME` alone removes the image's variable. */
  readonly Env?: readonly string[]
  readonly Labels?: Readonly<Record<string, string>>
  readonly Hostname?: string
  readonly Domainname?: string
  readonly User?: string
  readonly WorkingDir?: string
  readonly MacAddress?: string
  readonly Tty?: boolean
  readonly OpenStdin?: boolean
  /** Standard input is closed when the first attached client closes it or disconnects. */
  readonly StdinOnce?: boolean
  readonly StopSignal?: string
  /** In seconds. */
  readonly StopTimeout?: number
  readonly Healthcheck?: HealthConfig
  /** The keys have the form `80/tcp`. */
  readonly ExposedPorts?: Readonly<Record<string, EmptyObject>>
  /** Anonymous volumes. The keys are paths in the container. */
  readonly Volumes?: Readonly<Record<string, EmptyObject>>
  readonly HostConfig?: HostConfig
  readonly NetworkingConfig?: NetworkingConfig
}

export type EmptyObject = Readonly<Record<string, never>>

/** Times are in nanoseconds. 0 or absent: the image's value. */
export interface HealthConfig {
  /** `['NONE']`, or `['CMD-SHELL', command]`. */
  readonly Test?: readonly string[]
  readonly Interval?: number
  readonly Timeout?: number
  readonly StartPeriod?: number
  readonly Retries?: number
}

export interface HostConfig {
  /** `host-path-or-volume:container-path[:options]` */
  readonly Binds?: readonly string[]
  readonly Mounts?: readonly Mount[]
  /** `container[:ro|rw]` */
  readonly VolumesFrom?: readonly string[]
  /** Maps a path in the container to mount options. */
  readonly Tmpfs?: Readonly<Record<string, string>>
  readonly VolumeDriver?: string
  readonly LogConfig?: { readonly Type: string; readonly Config: Readonly<Record<string, string>> }

  readonly NetworkMode?: string
  /** `container:alias` */
  readonly Links?: readonly string[]
  readonly PortBindings?: Readonly<Record<string, readonly PortBinding[]>>
  readonly PublishAllPorts?: boolean
  readonly Dns?: readonly string[]
  readonly DnsOptions?: readonly string[]
  readonly DnsSearch?: readonly string[]
  /** `host:address` */
  readonly ExtraHosts?: readonly string[]

  readonly CapAdd?: readonly string[]
  readonly CapDrop?: readonly string[]
  readonly GroupAdd?: readonly string[]
  readonly Privileged?: boolean
  readonly ReadonlyRootfs?: boolean
  readonly SecurityOpt?: readonly string[]
  /** `[]` with `--security-opt systempaths=unconfined`. If absent, the engine uses its own list. */
  readonly MaskedPaths?: readonly string[]
  readonly ReadonlyPaths?: readonly string[]
  readonly CgroupnsMode?: string
  readonly IpcMode?: string
  readonly PidMode?: string
  readonly UTSMode?: string
  readonly UsernsMode?: string
  readonly CgroupParent?: string
  readonly Runtime?: string
  readonly Init?: boolean
  readonly StorageOpt?: Readonly<Record<string, string>>
  readonly Sysctls?: Readonly<Record<string, string>>
  /** In bytes. */
  readonly ShmSize?: number
  readonly OomScoreAdj?: number

  readonly CpuShares?: number
  /** Billionths of a processor. */
  readonly NanoCpus?: number
  /** In microseconds, as are the next three fields. */
  readonly CpuPeriod?: number
  readonly CpuQuota?: number
  readonly CpuRealtimePeriod?: number
  readonly CpuRealtimeRuntime?: number
  readonly CpusetCpus?: string
  readonly CpusetMems?: string
  /** In bytes, as are the next three fields. `MemorySwap` -1 means no limit. */
  readonly Memory?: number
  readonly MemoryReservation?: number
  readonly MemorySwap?: number
  readonly KernelMemory?: number
  /** 0 to 100, or -1 for the kernel's default. */
  readonly MemorySwappiness?: number
  readonly OomKillDisable?: boolean
  readonly PidsLimit?: number
  readonly Ulimits?: readonly Ulimit[]
  readonly Devices?: readonly DeviceMapping[]
  readonly DeviceCgroupRules?: readonly string[]
  readonly DeviceRequests?: readonly DeviceRequest[]
  readonly BlkioWeight?: number
  readonly BlkioWeightDevice?: readonly WeightDevice[]
  readonly BlkioDeviceReadBps?: readonly ThrottleDevice[]
  readonly BlkioDeviceWriteBps?: readonly ThrottleDevice[]
  readonly BlkioDeviceReadIOps?: readonly ThrottleDevice[]
  readonly BlkioDeviceWriteIOps?: readonly ThrottleDevice[]
}

export interface PortBinding {
  /** Empty means all addresses of the host. */
  readonly HostIp: string
  /** If empty, the engine picks a port. With a range such as `8000-8010`, it picks one from the range. */
  readonly HostPort: string
}

/** The name prefix of the volumes that the agent creates for `KeepAnonymousVolumes=`. */
export const keptVolumePrefix = 'jangada-anonymous-'

export interface Mount {
  readonly Type: 'bind' | 'volume' | 'tmpfs'
  readonly Source?: string
  readonly Target: string
  readonly ReadOnly?: boolean
  readonly Consistency?: string
  readonly BindOptions?: { readonly Propagation?: string; readonly NonRecursive?: boolean }
  readonly VolumeOptions?: {
    readonly NoCopy?: boolean
    readonly Labels?: Readonly<Record<string, string>>
    readonly DriverConfig?: {
      readonly Name?: string
      readonly Options?: Readonly<Record<string, string>>
    }
  }
  readonly TmpfsOptions?: { readonly SizeBytes?: number; readonly Mode?: number }
}

export interface Ulimit {
  readonly Name: string
  readonly Soft: number
  readonly Hard: number
}

export interface DeviceMapping {
  readonly PathOnHost: string
  readonly PathInContainer: string
  readonly CgroupPermissions: string
}

export interface DeviceRequest {
  readonly Driver: string
  /** -1 means all devices. 0 with `DeviceIDs` means the devices in that list. */
  readonly Count: number
  readonly DeviceIDs?: readonly string[]
  /** A device matches when it has all capabilities of at least one of these lists. */
  readonly Capabilities: readonly (readonly string[])[]
  readonly Options: Readonly<Record<string, string>>
}

export interface WeightDevice {
  readonly Path: string
  readonly Weight: number
}

export interface ThrottleDevice {
  readonly Path: string
  readonly Rate: number
}

export interface NetworkingConfig {
  /** Keyed by network name. There may be several entries, although the engine accepts that only since API v1.44. */
  readonly EndpointsConfig: Readonly<Record<string, EndpointSettings>>
}

export interface EndpointSettings {
  readonly Aliases?: readonly string[]
  readonly DriverOpts?: Readonly<Record<string, string>>
  readonly IPAMConfig?: {
    readonly IPv4Address?: string
    readonly IPv6Address?: string
    readonly LinkLocalIPs?: readonly string[]
  }
}

/** The body of the engine's `POST /networks/create`. */
export interface NetworkSpec {
  readonly Name: string
  readonly Driver: string
  /** The containers of the network reach only each other. */
  readonly Internal: boolean
  readonly EnableIPv6: boolean
  readonly Options: Readonly<Record<string, string>>
  readonly Labels: Readonly<Record<string, string>>
  /** Without a range, the engine picks a subnet. */
  readonly IPAM: { readonly Config: readonly IpamRange[] }
}

export interface IpamRange {
  readonly Subnet: string
  readonly IPRange?: string
  readonly Gateway?: string
  /** Reserved addresses, which the engine never assigns to a container. The keys are only descriptions. */
  readonly AuxiliaryAddresses?: Readonly<Record<string, string>>
}

/** Docker Compose's label for what belongs to a project. */
export const projectLabel = 'com.docker.compose.project'

/** The id of the cluster that has created the container. */
export const clusterLabel = 'jangada.cluster'

/** A container's label for each volume that its project declares as `external`, and so takes as it is. */
export const externalVolumeLabel = (volume: string): string => `compose.external-volume.${volume}`

/** The labels that volumes get when they are created, by the volume's name. */
export type VolumeLabels = Readonly<Record<string, Readonly<Record<string, string>>>>
