/** The form of an alert rule, and the facts about the cluster that rules read. */
import type { RequestCounts } from '../../base/network/requests.ts'
import type { AlertRecord } from '../records/schemas/alert.ts'
import type { BackupTarget } from '../records/schemas/backup.ts'
import type { SubnetRecord } from '../records/schemas/boot.ts'
import type { FloatingAddressRecord } from '../records/schemas/floating-address.ts'
import type { AcmeAttemptsRecord, CertificateRecord } from '../records/schemas/certificate.ts'
import type { JobStatusRecord } from '../records/schemas/job.ts'
import type { ScheduleStatusRecord } from '../records/schemas/schedule.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { TokenRecord } from '../records/schemas/trust.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import type { UpgradeRecord } from '../records/schemas/upgrade.ts'
import type { VolumeFacts } from '../volumes/copies.ts'
import type { JudgedRoute } from '../../base/network/route-health.ts'

export interface JobFacts extends JobStatusRecord {
  /** The schedule that has created the job. */
  readonly schedule: string | undefined
  /** The store revision that created the job. It orders jobs by age without relying on clocks. */
  readonly createRevision: number
  /** The job failed, and was started by an attached client such as `jangada run`. That client reports the failure. */
  readonly wasAttached: boolean
}

interface ScheduleFacts extends Pick<ScheduleStatusRecord, 'jobs' | 'lastRun' | 'skips'> {
  readonly name: string
}

/** The last rolling reboot, or an upgrade. */
interface MaintenanceFacts extends Pick<UpgradeRecord, 'state' | 'reason' | 'machine'> {
  readonly kind: string
  readonly commands: string
}

/** A drain, a move or a backup that is in progress. */
export interface RunningOperation extends Pick<Problem, 'machine'> {
  /** Identifies the operation, and changes whenever it advances. */
  readonly stage: string
  /** Public, such as `the drain of n2`. */
  readonly title: string
  readonly sinceMs: number
  /** The command that tells more. */
  readonly next: string
}

interface UnplacedUnit {
  readonly unit: string
  /** A text such as `no machine fits: …`. */
  readonly reason: string
  /** The ids of the machines to which the unit is bound by its placement, its volumes or `MachineID=`. */
  readonly boundTo: readonly string[]
}

/** A service or a floating address that is meant to survive the loss of `machine`, and would not. */
export interface BrokenPromise {
  readonly subject: string
  readonly promise: 'failover' | 'replicas' | 'host-name' | 'address'
  readonly machine: Pick<MachineRecord, 'id' | 'name'>
  readonly keepsQuorum: boolean
  /** Two predictions in a row agree. A single one may have met an update, and stays for long in a large cluster. */
  readonly isConfirmed: boolean
}

/**
 * The cluster as the leader sees it. A rule iterates over each `Iterable` at most once. The facts about units leave out
 * the instances of jobs.
 */
export interface ClusterFacts {
  /** The leader's wall clock. */
  readonly wallMs: number
  /**
   * The wall time on which most machines agree. It differs from `wallMs` while the leader's clock is known to be wrong.
   */
  readonly commonWallMs: number
  readonly machines: readonly MachineRecord[]
  readonly voters: readonly (Pick<MachineRecord, 'id' | 'name'> & {
    readonly isReachable: boolean
  })[]
  readonly tokens: readonly TokenRecord[]
  readonly hosts: readonly {
    readonly host: string
    readonly challenge?: 'http' | 'dns'
    readonly certificate: Pick<CertificateRecord, 'name' | 'notBeforeMs' | 'notAfterMs'> | undefined
    readonly attempts: Pick<AcmeAttemptsRecord, 'failures'> | undefined
  }[]
  readonly subnets: readonly SubnetRecord[]
  readonly addresses: readonly FloatingAddressRecord[]
  /** `key` does not reveal the target's URL. */
  readonly backupTargets: readonly (Pick<
    BackupTarget,
    'dueMs' | 'success' | 'failure' | 'retentionFailure' | 'verification'
  > & {
    readonly key: string
  })[]
  readonly maintenance: readonly MaintenanceFacts[]
  readonly isStoreFull: boolean
  readonly systemImageMaxAgeDays: number
  readonly jobs: readonly JobFacts[]
  /** The schedules that are not paused. */
  readonly schedules: readonly ScheduleFacts[]
  /** The units that should run, but for which the scheduler finds no machine. */
  readonly unplacedUnits: Iterable<UnplacedUnit>
  readonly unplacedInstances: Iterable<UnplacedUnit & { readonly job: string }>
  readonly services: readonly ServiceStatus[]
  readonly statusOf: (service: string) => ServiceStatus | undefined
  /** Both are undefined if they could not be read. */
  readonly routes?: readonly JudgedRoute[] | undefined
  readonly operations?: readonly RunningOperation[] | undefined
  /** A service's requests in each 10 s of the last minute, the newest last. Empty if no proxy has been measured. */
  readonly requestsOf: (service: string) => readonly RequestCounts[]
  readonly volumes: VolumeFacts
  /** Undefined until this leader has made its first prediction. */
  readonly brokenPromises?: readonly BrokenPromise[] | undefined
  readonly projectOf: (service: string) => string | undefined
}

/**
 * A problem that exists at the moment. Its texts must stay the same while nothing changes, because every change is
 * written to the store. So the texts do not say how long the problem has lasted.
 */
export interface Problem extends Pick<AlertRecord, 'subject' | 'summary' | 'description'> {
  readonly machine?: Pick<MachineRecord, 'id' | 'name'>
  readonly unit?: string
  /** The ids of the machines whose silences cover the problem. By default, the id of `machine`. */
  readonly causedBy?: readonly string[]
  /**
   * The problem is uncertain, for example because its machine is now lost. It keeps an existing alert firing, but does not
   * fire a new one.
   */
  readonly isOutdated?: boolean
}

export interface AlertRule {
  /**
   * The label `alertname`. If `docs/monitoring` has a Prometheus rule for the same problem, that rule has the same
   * name.
   */
  readonly name: string
  readonly severity: AlertRecord['severity']
  /** A problem must last this long without interruption before its alert fires, as with `for` in Prometheus. */
  readonly forMs: number
  /** Replaces the usual minimum time between two notifications about new alerts. */
  readonly groupIntervalMs?: number
  /** The text after the count in the title of a notification about several problems, such as `machines are lost`. */
  readonly plural: string
  /** The command that lists all problems of the rule. */
  readonly command: string
  /** While this returns false, the rule's alerts and timers stay as they are. */
  readonly hasFacts?: (facts: ClusterFacts) => boolean
  /**
   * Yields the problems. If several have the same subject, only the first is used. In a long list, yields undefined for
   * each item without a problem, so that the caller can let the event loop run.
   */
  problems(facts: ClusterFacts): Iterable<Problem | undefined>
}
