/** All that a node needs from its machine. The daemon passes real ports, and the simulation its own. */
import type { Inspection } from '../core/conditions/checks/inspection.ts'
import type { NewSha256 } from '../ports/digest.ts'
import type { ImageArchives } from '../ports/files/blobs.ts'
import type { OpenRepository } from '../ports/files/repository.ts'
import type { Host } from '../ports/host/host.ts'
import type { Power } from '../ports/host/power.ts'
import type { ProgramManager } from '../ports/host/program.ts'
import type { BmcClient } from '../ports/network/bmc.ts'
import type { NameServer } from '../ports/network/overlay.ts'
import type { Syslog } from '../ports/network/syslog.ts'
import type { UrlReader } from '../ports/network/url-reader.ts'
import type { AgentOptions, EnginePorts } from './agent/agent-options.ts'
import type { AgentBlobs } from './agent/resources/blobs.ts'
import type { Api } from './api/api.ts'
import type { ApiContext } from './api/context.ts'
import type { BootPorts } from './boot/network-boot.ts'
import type { WakeRequest } from './boot/wake.ts'
import type { ClusterCoreOptions } from './cluster-core.ts'
import type { IdentityFiles } from './enrol/identity-files.ts'
import type { NodeMetricsOptions } from './metrics/node-metrics.ts'
import type { MachineRebootOptions } from './upgrade/machine-reboot.ts'

type CorePorts = Omit<
  ClusterCoreOptions,
  'clusterId' | 'machineId' | 'roleCeiling' | 'onAddressChange'
>

/** The ports and facts that only the agent uses. */
export type AgentPorts = Pick<
  AgentOptions,
  | 'facts'
  | 'fencer'
  | 'floatingDevice'
  | 'kernelNetwork'
  | 'secretFiles'
  | 'proxyFiles'
  | 'accessLogFiles'
  | 'stateDiskSpace'
  | 'hasBootSlot'
  | 'dhcpSubnets'
  | 'foreignDhcpServer'
  | 'proposedBmc'
>

export interface Engine extends EnginePorts {
  readonly archives: ImageArchives
  readonly blobDirectories: AgentBlobs['directories']
}

export interface NodePorts extends CorePorts {
  /** As it is at the start. */
  readonly identity: IdentityFiles
  /** Called with each renewed certificate, and each new CA. */
  readonly onIdentityChange: (identity: IdentityFiles) => void
  readonly host: Host
  readonly engine: Engine
  readonly agentPorts: AgentPorts
  readonly newSha256: NewSha256
  readonly syslog: Syslog
  readonly power: Power
  readonly bmcClient: BmcClient
  readonly urlReader: UrlReader
  readonly openRepository: OpenRepository
  readonly renderMetrics: NodeMetricsOptions['render']
  /** Undefined if the node runs from a checkout. */
  readonly program: ProgramManager | undefined
  /** Undefined if the node cannot reboot its machine. */
  readonly system: MachineRebootOptions['system'] | undefined
  readonly inspect: () => Promise<Inspection>
  readonly nameServer: NameServer
  /** Undefined on a machine that can neither store system images nor boot others. */
  readonly boot: BootPorts | undefined
  /** If false, the node neither reports its usage nor keeps a history. */
  readonly recordsMetrics: boolean
  /** Asked when the node stops. False if only its process ends. */
  readonly isMachineShuttingDown: () => boolean | Promise<boolean>
  readonly onStopStep?: (step: string) => void
  /** Sends Wake-on-LAN packets from this machine, and resolves with the names of their links. */
  readonly wake: (request: WakeRequest) => Promise<readonly string[]>
  /** Creates the API, and resolves when clients can reach it. */
  readonly openApi: (context: ApiContext) => Promise<Api>
}
