/**
 * The dependencies of the API's handlers. On a real machine, the daemon supplies them. In a simulation, `test/sim`
 * does.
 */
import type { Author } from '../../base/author.ts'
import type { ClusterId, MachineId } from '../../base/ids.ts'
import type { BlobMountPlan } from '../../core/compose/plan.ts'
import type { StandaloneFile, StandalonePlan } from '../../core/compose/standalone.ts'
import type { WakeReport } from '../../core/power/stays-on.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Crypto } from '../../ports/crypto.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import type { Acme } from '../../ports/network/acme.ts'
import type { SendResult } from '../../ports/network/notifier.ts'
import type { ProgramManager } from '../../ports/host/program.ts'
import type { StaticFiles } from '../../ports/files/static-files.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import type { ExecCommand } from '../agent/exec/exec.ts'
import type { ExecInput, ExecRequest, relayExec } from '../agent/exec/relay.ts'
import type { StoredImage } from '../assets/assets.ts'
import type { AuditLog } from '../audit/audit-log.ts'
import type { Blobs } from '../blobs/blobs.ts'
import type { Builds } from '../blobs/builds.ts'
import type { ForecastSummary } from '../leader/alerts/forecast.ts'
import type { Explanation } from '../leader/placement/explanation.ts'
import type { QuorumReport } from '../leader/voters/quorum-report.ts'
import type { MetricsHistory } from '../metrics/history-keeper.ts'
import type { BootRoutes } from '../boot/http.ts'
import type { AskBmc } from '../power/bmc-calls.ts'
import type { SendWakeOnLanFrom } from '../power/send-wake.ts'
import type { RotationOutcome, RotationRequest } from '../enrol/rotate-ca.ts'
import type { EnrolResponse, EnrolRequest, RenewRequest } from '../enrol/messages.ts'
import type { LogAccess } from '../logs/messages.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { SecretComparison } from '../secrets/secrets.ts'
import type { LeaderAutoscalers } from '../leader/autoscalers/leader-calls.ts'
import type { BootFileStore } from '../upgrade/binary-upload.ts'
import type { Call, Sent } from '../wire/calls.ts'
import type { Renderer } from './dashboard/views.ts'
import type { Forwarder } from './route.ts'
import type { Containers } from '../../ports/engine/containers.ts'
import type { VolumeClient } from '../volumes/client.ts'
import type { BackupList, ListRequest } from '../backups/worker.ts'

export interface ComposeFileResult extends StandalonePlan {
  /** The blob of each config whose content is in the file. */
  readonly archives: ReadonlyMap<BlobMountPlan, Uint8Array>
}

export interface ApiContext {
  readonly clusterId: ClusterId
  /** This node's machine. */
  readonly machineId: MachineId
  /** This machine's name. */
  readonly machineName: string
  /** The id of this machine's current boot. Absent only in tests. */
  readonly bootId?: string
  /** The port of the TLS listener. Absent only in tests. */
  readonly apiPort?: number
  /** The version of the program, for example `0.1.0`. */
  readonly version: string
  readonly store: StoreAccess
  readonly crypto: Crypto
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  /** The caller of the current request, whom `putEvent` records as the author. `createApi` sets this field. */
  readonly author?: () => Author | undefined
  /** The audit log of this node. */
  readonly audit: AuditLog
  /** Makes a call to any machine. Rejects with JGD_MACHINE_UNREACHABLE, JGD_NOT_FOUND, or the machine's own error. */
  readonly askMachine: <Request, Response>(
    machine: MachineId,
    call: Call<Request, Response>,
    request: Sent<Request>,
  ) => Promise<Response>
  /** Handles `POST /v1/ca/rotation`. A machine without the CA's key forwards the request, as `enrol` does. */
  readonly rotateCa: (request: RotationRequest) => Promise<RotationOutcome>
  /**
   * On a restricted worker, returns the object that forwards API requests to a voter. Undefined on all other machines,
   * which answer the requests themselves.
   */
  readonly apiForwarder?: () => Forwarder | undefined
  /** The public metrics of this node in Prometheus' text format. */
  readonly metricsText: () => Promise<string>
  /** All metrics of any machine in the same format. Rejects with JGD_MACHINE_UNREACHABLE. */
  readonly machineMetrics: (machine: Pick<MachineRecord, 'id' | 'name'>) => Promise<string>
  readonly metricsHistory: MetricsHistory
  readonly autoscalers: LeaderAutoscalers
  /** `POST /v1/enrol`. A machine without the CA's key forwards the request to a machine that has it. */
  readonly enrol: (request: EnrolRequest, remoteAddress: string) => Promise<EnrolResponse>
  /** `POST /v1/renew`, forwarded in the same way. */
  readonly renew: (
    peer: PeerIdentity,
    request: RenewRequest,
  ) => Promise<{ readonly certificatePem: string }>
  /**
   * Connects to the cluster machine at `address`, even if the machine's record has a different address. Resolves with
   * the machine's id. Rejects with JGD_UNREACHABLE.
   */
  readonly connect: (address: string) => Promise<string>
  /**
   * Makes the machine `to` the leader, and resolves once it has become the leader. Rejects with JGD_NO_QUORUM or
   * JGD_CONFLICT.
   */
  readonly transferLeader: (to: MachineId) => Promise<void>
  /**
   * The members as the leader sees them. Rejects with JGD_NO_QUORUM, or when the leader does not answer.
   */
  readonly quorum: () => Promise<QuorumReport>
  /** Calls `PlacementController.explain` on the leader. Rejects as `quorum` does. */
  readonly askScheduler: (unit: string) => Promise<Explanation | null>
  /** Calls `Forecast.summary` on the leader. Rejects as `quorum` does. Absent only in tests. */
  readonly askForecast?: (withLosses: boolean) => Promise<ForecastSummary | null>
  /** The output of units on any machine. */
  readonly logs: LogAccess
  /**
   * Runs a command in the unit's container on `machine`. The first item is empty and signals that the command has
   * started. Rejects with JGD_MACHINE_UNREACHABLE, JGD_ENGINE_DOWN, JGD_NOT_FOUND (no container), or JGD_CONFLICT when
   * the container does not run.
   */
  readonly unitExec: (
    target: Pick<ExecRequest, 'unit' | 'hash'> & { readonly machine: MachineId },
    command: ExecCommand,
    input: AsyncIterable<ExecInput>,
    signal: AbortSignal,
  ) => ReturnType<typeof relayExec>
  /** Measures, reads and writes the data of volumes on any machine. */
  readonly volumeClient: Pick<VolumeClient, 'measure' | 'read' | 'upload'>
  /** Asks a voter for the backups in a repository, or with `creates` to create it. Rejects like `Repository`. */
  readonly listBackups: (machine: string, request: ListRequest) => Promise<BackupList>
  /** The cluster's state as a file; see `SnapshotSaver`. Absent on a node that cannot make a snapshot. */
  readonly saveSnapshot?: (signal: AbortSignal) => AsyncIterable<Uint8Array>
  readonly sendWakeOnLanFrom: SendWakeOnLanFrom
  readonly askBmc: AskBmc
  /** Enables Wake-on-LAN on a machine. Rejects when the machine does not answer. */
  readonly preparePowerOff: (machine: MachineId) => Promise<WakeReport>
  readonly acme: Pick<Acme, 'checkDirectory'>
  /** Asks the leader to send a test alert to a receiver. Rejects with JGD_NOT_FOUND or JGD_NO_QUORUM. */
  readonly sendTestAlert: (name: string) => Promise<SendResult>
  /**
   * Whether a secret has this value, as in `compareSecret`. Only a voter can decrypt the secret, so the call may
   * reject with JGD_UNREACHABLE.
   */
  readonly secretMatches: (request: SecretComparison) => Promise<boolean>
  /** The files and images of projects, and the tables and results of jobs. Absent only in tests. */
  readonly blobs?: Pick<Blobs, 'exists' | 'findOnlyOn' | 'receive' | 'replicate' | 'read'>
  /** Plans a Compose file off the event loop. Rejects with JGD_TOO_LARGE or JGD_OVERLOADED, and when `signal` aborts. Absent only in tests. */
  readonly readComposeFile?: (
    file: StandaloneFile,
    signal: AbortSignal,
  ) => Promise<ComposeFileResult>
  /** Asks a registry through this machine's engine. */
  readonly resolveImage: Containers['resolveImage']
  readonly builds?: Pick<Builds, 'run'>
  /** The binary of this machine; absent when the node runs from a checkout. */
  readonly program?: ProgramManager
  /** Stores the files of an upgrade for the boot nodes. Absent only in tests. */
  readonly bootFiles?: BootFileStore
  /** The static files served to browsers. Absent only in tests. */
  readonly staticFiles?: StaticFiles
  /** Absent in the simulation. `stopSignal` aborts when the node stops. */
  readonly dashboard?: {
    readonly loadRenderer: () => Promise<Renderer>
    readonly stopSignal: AbortSignal
  }
  /** Present only on a node that serves network boots. */
  readonly bootRoutes?: BootRoutes
  /**
   * Imports a system image into the cluster, and stores it on this machine. Rejects like `ImageCopies.import`,
   * or with JGD_FORBIDDEN.
   */
  readonly importImage?: (
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    name: string | undefined,
  ) => Promise<StoredImage>
}
