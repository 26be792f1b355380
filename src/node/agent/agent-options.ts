/** The options of an agent: the interfaces that it depends on, and facts about its machine. */
import type { KnownMachines } from '../cluster-state/known-machines.ts'
import type { ClusterId, MachineId } from '../../base/ids.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Containers } from '../../ports/engine/containers.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Fencer } from '../../ports/host/fencer.ts'
import type { Host } from '../../ports/host/host.ts'
import type { HostUnits } from '../../ports/host/host-units.ts'
import type { CopyImage } from '../../ports/engine/images.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { SocketServer } from '../../ports/engine/cluster-socket.ts'
import type { Networks } from '../../ports/engine/networks.ts'
import type { Volumes } from '../../ports/engine/volumes.ts'
import type { FloatingDevice } from '../../ports/network/floating-addresses.ts'
import type { KernelNetwork } from '../../ports/network/kernel-network.ts'
import type { OverlayDevice } from '../../ports/network/overlay.ts'
import type { ResultDirectories } from '../../ports/files/result-directories.ts'
import type { AccessLogFiles } from '../../ports/files/access-log-files.ts'
import type { SecretFiles } from '../../ports/files/secret-files.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { HeartbeatTransport } from './status/heartbeat.ts'
import type { ProposeImage } from './images/pinned-images.ts'
import type { JobReports } from './job-instances.ts'
import type { DhcpSubnetRecord } from '../../core/records/schemas/machine.ts'
import type { MachineConditionsOptions } from './status/machine-conditions.ts'
import type { MachineFacts } from './status/register.ts'
import type { AgentBlobs } from './resources/blobs.ts'
import type { UnitSecretsOptions } from './resources/secrets.ts'
import type { NameService } from './overlay/name-service.ts'
import type { ProxyRoutesOptions } from './overlay/proxy-routes.ts'
import type { WithdrawalsOptions } from './overlay/withdrawals.ts'
import type { VolumeStore } from '../../ports/engine/volume-store.ts'
import type { VolumeAgent } from '../volumes/volume-agent.ts'
import type { ReportLoopOptions } from './status/report-loop.ts'

/**
 * Facts about this machine that the caller passes in. The agent reads the other facts from the host and the
 * engine.
 */
export type OwnFacts = Pick<
  MachineFacts,
  | 'name'
  | 'keyHash'
  | 'metadata'
  | 'durable'
  | 'rootImage'
  | 'imageId'
  | 'imageDate'
  | 'architecture'
  | 'version'
  | 'featureLevel'
  | 'hasSystemd'
>

/** The parts of a machine that run units. */
export interface EnginePorts {
  readonly containers: Containers
  readonly hostUnits: HostUnits
  readonly networks: Networks
  readonly volumes: Volumes
  readonly volumeStore: VolumeStore
  readonly socketServer: SocketServer
  readonly overlay: OverlayDevice
  readonly resultDirectories: ResultDirectories
}

export interface AgentOptions
  extends
    EnginePorts,
    Pick<MachineConditionsOptions, 'stateDiskSpace' | 'foreignDhcpServer' | 'leadershipLossesMs'> {
  readonly machineId: MachineId
  readonly clusterId: ClusterId
  readonly store: StoreAccess
  readonly volumeAgent?: Pick<
    VolumeAgent,
    | 'reinstall'
    | 'releaseLost'
    | 'poolFailureOf'
    | 'failoverVolumes'
    | 'sendLastRounds'
    | 'withdrawLastRounds'
  >
  readonly floatingDevice: FloatingDevice
  readonly kernelNetwork: KernelNetwork
  readonly names: NameService
  readonly blobs: AgentBlobs
  readonly copyImage: CopyImage
  readonly proposeImage: ProposeImage
  /** The state directory. */
  readonly disk: Disk
  readonly clock: Clock
  readonly entropy: Entropy
  readonly host: Host
  readonly log: Log
  readonly metrics: Metrics
  readonly facts: OwnFacts
  /** The address at which other machines reach this one at the moment. */
  readonly address: () => string
  /** The current IPv4 addresses of the interfaces on which this machine serves network boot. */
  readonly bootAddresses?: () => readonly string[]
  /** The subnets on which this machine serves DHCP. */
  readonly dhcpSubnets?: () => readonly DhcpSubnetRecord[]
  /** The address of this machine's BMC, once it is known. */
  readonly proposedBmc?: () => string | undefined
  /**
   * Whether the machine can boot from its own disk: this process has stored a system image there, or found a complete
   * image there.
   */
  readonly hasBootSlot?: () => boolean
  /** The public key hash of the CA that signed this machine's certificate. */
  readonly caKeyHash?: () => string | undefined
  readonly certificateExpiresMs?: () => number
  readonly heartbeats: HeartbeatTransport
  readonly sendReports: ReportLoopOptions['sendReports']
  readonly askUnconfirmed: WithdrawalsOptions['askUnconfirmed']
  /** Asks the voters for a secret of a unit. */
  readonly fetchSecret: UnitSecretsOptions['fetchSecret']
  readonly secretFiles: SecretFiles
  readonly fetchCertificate: ProxyRoutesOptions['fetchCertificate']
  readonly fetchLogin: ProxyRoutesOptions['fetchLogin']
  /** The file of the managed proxy, which mounts its whole directory. */
  readonly proxyFiles: SecretFiles
  readonly accessLogFiles: AccessLogFiles
  /** This node's port for plain HTTP. */
  readonly plainPort: number
  readonly jobReports: JobReports
  /** Called when another machine runs with this machine's identity. This process must then exit. */
  readonly onDuplicateIdentity: () => void
  readonly fencer: Fencer
  /** The id of the Raft member on this machine; 0 when there is none. */
  readonly memberId: () => number
  readonly machines: KnownMachines
}
