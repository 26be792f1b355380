/** `npm run generate` writes this file from the OpenAPI document. Do not edit it. */

export type VolumeStatus = 'ready' | 'missing' | 'unwritable' | 'off' | 'lost' | 'left'

/** The role that an operator prefers; `auto` leaves the choice to the cluster. */
export type RolePreference = 'auto' | 'voter' | 'worker'

/** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
export type MachineStatus = 'ready' | 'off' | 'lost' | 'left'

/** How a value is written in JSON: as text, or as standard base64 of its bytes. */
export type KvEncoding = 'utf8' | 'base64'

/** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
export type DesiredState = 'inactive' | 'loaded' | 'launched'

export interface AddBackupTargetRequest {
  /** A target of this cluster needs only `url`. */
  source: BackupSource
  settings: {
    /** @maxLength 256 */
    cron: string
    /** @maxLength 64 */
    timeZone: string
    keep: {
      /**
       * @min 0
       * @max 1000
       */
      last: number
      /**
       * @min 0
       * @max 1000
       */
      daily: number
      /**
       * @min 0
       * @max 1000
       */
      weekly: number
      /**
       * @min 0
       * @max 1000
       */
      monthly: number
    }
    /** @maxItems 64 */
    volumes: readonly string[]
    /** @maxItems 64 */
    excluded: readonly string[]
  }
}

export interface AddBmcRequest {
  /**
   * Such as `redfish://root@10.0.9.4`.
   * @maxLength 512
   */
  url: string
  /**
   * @minLength 1
   * @maxLength 256
   */
  password: string
  /** The machine of the BMC, if the UUID does not show it. */
  machine?: string
  /** Refuses the BMC unless it is verified for this machine id. */
  proposedBy?: string
}

export interface AddCertificateRequest {
  /**
   * The certificate, followed by its intermediate certificates.
   * @maxLength 16384
   */
  certificatePem: string
  /**
   * Its private key, without a password.
   * @maxLength 16384
   */
  keyPem: string
}

export interface AddProjectSecretsRequest {
  /** @maxItems 200 */
  secrets: readonly {
    /** @pattern ^[\w.-]{1,48}$ */
    name: string
    /**
     * In base64.
     * @maxLength 87384
     */
    value: string
  }[]
}

export interface AddSilenceRequest {
  /**
   * The name of a rule, such as `JangadaMachineLost`.
   * @minLength 1
   * @maxLength 256
   */
  rule?: string
  /**
   * The name or the id of a machine.
   * @minLength 1
   * @maxLength 256
   */
  machine?: string
  /**
   * The name of a Compose project.
   * @minLength 1
   * @maxLength 256
   */
  project?: string
  /**
   * The name of a unit, or of a template for all of its instances.
   * @minLength 1
   * @maxLength 256
   */
  unit?: string
  /** From one second to 30 days. */
  durationMs: number
  /**
   * @maxLength 256
   * @pattern \S
   */
  reason: string
}

/** What a backup to the target will do. */
export interface AddedBackupTarget {
  /** A repository to which the cluster writes. */
  target: BackupTarget
  /** The volumes that a backup has now. */
  volumes: readonly string[]
  /** All other data that the units keep. */
  leftOut: readonly {
    /** `VOLUME`, or `SERVICE:PATH`. */
    name: string
    reason:
      | 'removed-machine'
      | 'anonymous'
      | 'host-path'
      | 'uploaded'
      | 'driver'
      | 'per-machine'
      | 'disposable'
      | 'excluded'
  }[]
  /** These units have no pool, and stop while their machine copies `bytes`. */
  stops: readonly {
    units: readonly string[]
    bytes?: number
  }[]
}

/** An admitted machine. */
export interface AdmissionResponse {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** `joined`: it has its certificate. */
  state: 'pending' | 'approved' | 'joined'
  /** The approval stays valid when the machine reboots. */
  sticky: boolean
  /** The machine may become a voter. */
  mayVote: boolean
}

export interface AdmitMachineRequest {
  /**
   * Admit the machine only if it has this key.
   * @pattern ^[0-9a-f]{64}$
   */
  keyHash?: string
  /** The highest role that the machine may have. */
  roleCeiling?: 'worker' | 'voter'
  /** Allows the machine to store its state on an empty disk, or to erase and use the disk whose id begins with `eraseId`. Erasing also needs `isConfirmed`. Without it, the request fails with an error that says whose data is on the disk. */
  disk?: {
    /** @pattern ^[0-9a-f]{8,32}$ */
    eraseId?: string
    isConfirmed?: boolean
  }
}

/** A firing alert. */
export interface AlertRow {
  /** The name of the rule, such as `JangadaMachineLost`. */
  rule: string
  severity: 'warning' | 'critical'
  /** The problem in a few words. */
  summary: string
  /** The cause, and how to fix it. Empty for the scope `monitor`. */
  description: string
  /** The id of the machine; empty if the alert is not about a specific machine. */
  machine: string
  /** The name of the unit; empty if the alert is not about a specific unit. */
  unit: string
  /** When the leader first saw the problem. In Unix milliseconds. */
  sinceMs: number
  /** A silence covers the alert. */
  isSilenced?: true
  /** The problem has ended. The alert is resolved if it stays away for about a minute. */
  isOver?: true
}

/** The firing alerts. */
export interface AlertsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The critical alerts come first, then the newest. */
  alerts: readonly AlertRow[]
}

/** Memory and processors. */
export interface Amounts {
  memoryBytes: number
  /** CPU cores; may be a fraction. */
  cpus: number
}

/** The audit logs of all machines. */
export interface AuditResponse {
  /** The newest comes last. */
  entries: readonly AuditRow[]
  /** The names of the machines that did not answer. */
  silentMachines: readonly string[]
}

/** An entry of the audit log. */
export interface AuditRow {
  /** When the request ended. In Unix milliseconds. */
  atMs: number
  /** `root`: the request came over the machine's Unix socket. `anonymous`: it was not authenticated. */
  caller: 'root' | 'token' | 'machine' | 'anonymous'
  /**
   * The id of the token or machine.
   * @maxLength 64
   */
  id?: string
  /**
   * The name of the token.
   * @maxLength 64
   */
  name?: string
  /**
   * The client's address; empty for the Unix socket.
   * @maxLength 64
   */
  address: string
  /**
   * The HTTP method.
   * @maxLength 16
   */
  method: string
  /**
   * The path and the query string. Bodies are never recorded.
   * @maxLength 512
   */
  url: string
  /**
   * The unit that the request changed.
   * @maxLength 512
   */
  unit?: string
  /**
   * The project that the request changed.
   * @maxLength 512
   */
  project?: string
  /**
   * The revision of the store that the request wrote; absent if it wrote nothing.
   * @min 0
   */
  revision?: number
  /**
   * `ok`, or the code of the error. `started`: a later entry has the result.
   * @maxLength 64
   */
  result: string
  /**
   * The number of similar requests that have no entry of their own.
   * @min 1
   */
  repeated?: number
  /** The name of the machine that answered the request. */
  node: string
}

/** A preview of an autoscaler. */
export interface AutoscalerDryRun {
  /** The number of instances that exist now. */
  instances: number
  /** A replay of the recorded metrics. Null if none is recorded. */
  replay: {
    /** The time of the first measurement within the last hour. In Unix milliseconds. */
    startMs: number
    /** The number of instances required at the first measurement. */
    startCount: number
    changes: readonly {
      /** The time of the round. In Unix milliseconds. */
      atMs: number
      /** The number of instances before the round. */
      from: number
      /** The number of instances after the round. */
      to: number
      /** The cause of the decision. */
      reason: string
    }[]
  } | null
  url: MetricReading | null
  /** The time from which the replay includes the URL. Null if the URL has no history. In Unix milliseconds. */
  urlHistoryStartMs: number | null
  /** An estimate of the autoscaler's first decision. Null if the autoscaler would be paused. */
  firstRound: {
    /** The number of instances before the round. */
    from: number
    /** The number of instances after the round. */
    to: number
    /** The cause of the decision. */
    reason: string
  } | null
}

/** The changed autoscaler. */
export interface AutoscalerName {
  /** The template of the instances, such as `web@.service`. */
  name: string
}

/** The last round (evaluation of the metrics) of an autoscaler. */
export interface AutoscalerRound {
  /** The time since the round. */
  ageMs: number
  /** `no-data`: a metric has no data. `paused`: an instance is stopped. `blocked`: the instances cannot be changed. */
  state: 'active' | 'no-data' | 'paused' | 'blocked'
  /** The number of instances before the round. */
  from: number
  /** The number of instances after the round. */
  to: number
  /** The cause of the decision. */
  reason: string
  readings: readonly MetricReading[]
}

/** An autoscaler. */
export interface AutoscalerRow {
  /** The template of the instances, such as `web@.service`. */
  name: string
  /**
   * The minimum number of instances. It may be 0 if a URL is the only metric.
   * @min 0
   * @max 1000
   */
  min: number
  /**
   * The maximum number of instances.
   * @min 1
   * @max 1000
   */
  max: number
  /**
   * Instances are removed only when they have not been needed for this long.
   * @min 0
   * @max 3600000
   */
  downWindowMs: number
  /** The target for the mean usage per instance. */
  cpu?: UsageTarget
  /** The target for the mean usage per instance. */
  memory?: UsageTarget
  /**
   * The target per instance for the requests a second to its host names.
   * @min 0.001
   * @max 9007199254740992
   */
  requests?: number
  url?: {
    /**
     * The scheme, host and port of the URL.
     * @maxLength 1024
     */
    origin: string
    /**
     * The path to the number in a JSON response, such as `queue.length`.
     * @minLength 1
     * @maxLength 256
     */
    field?: string
    /**
     * The target per instance: how much of the value one instance can handle.
     * @min 0.001
     * @max 9007199254740992
     */
    perInstance: number
  }
  /** When the autoscaler was set. In Unix milliseconds. */
  changedMs: number
  lastRound: AutoscalerRound | null
}

/** At least one metric is required. */
export interface AutoscalerSettings {
  /**
   * The minimum number of instances. It may be 0 if a URL is the only metric.
   * @min 0
   * @max 1000
   */
  min: number
  /**
   * The maximum number of instances.
   * @min 1
   * @max 1000
   */
  max: number
  /**
   * The wait before scaling down; 300,000 by default.
   * @min 0
   * @max 3600000
   */
  downWindowMs?: number
  /** The target for the mean usage per instance. */
  cpu?: UsageTarget
  /** The target for the mean usage per instance. */
  memory?: UsageTarget
  /**
   * The target per instance for the requests a second to its host names.
   * @min 0.001
   * @max 9007199254740992
   */
  requests?: number
  url?: {
    /**
     * An http or https URL. It may contain a user and a password.
     * @maxLength 4096
     */
    address: string
    /**
     * The path to the number in a JSON response, such as `queue.length`.
     * @minLength 1
     * @maxLength 256
     */
    field?: string
    /**
     * The target per instance: how much of the value one instance can handle.
     * @min 0.001
     * @max 9007199254740992
     */
    perInstance: number
  }
}

/** The autoscalers. */
export interface AutoscalersResponse {
  /** `lastRound` is null until the current leader has run a round, and while no leader is reachable. */
  autoscalers: readonly AutoscalerRow[]
}

export interface Backup {
  id: string
  clusterId: string
  startedMs: number
  /** Orders the backups of one cluster. */
  revision: number
  /** `limited`: units keep data that no backup can have, and that is not excluded. `partial`: something could not be read. */
  state: 'complete' | 'limited' | 'partial'
  volumes: number
  /** Before compression and deduplication. */
  bytes: number
  /** What it lacks, up to 256 of each. Only for the newest backup of a cluster. */
  gaps?: {
    missing: readonly string[]
    leftOut: readonly {
      /** `VOLUME`, or `SERVICE:PATH`. */
      name: string
      reason:
        | 'removed-machine'
        | 'anonymous'
        | 'host-path'
        | 'uploaded'
        | 'driver'
        | 'per-machine'
        | 'disposable'
        | 'excluded'
    }[]
  }
}

/** A target of this cluster needs only `url`. */
export interface BackupSource {
  /**
   * `/DIRECTORY`, `s3://BUCKET[/PATH]` or `sftp://USER@HOST[:PORT]/DIRECTORY`.
   * @maxLength 512
   */
  url: string
  /** The voter with the directory, or `*`. By default, this node. */
  machine?: string
  /**
   * @minLength 1
   * @maxLength 8192
   * @pattern ^[^\0]*$
   */
  passphrase?: string
  s3?: {
    /**
     * @maxLength 256
     * @pattern ^https?://[\w.:-]+$
     */
    endpoint: string
    /** @pattern ^[\w-]{0,64}$ */
    region: string
    /**
     * @minLength 1
     * @maxLength 8192
     * @pattern ^[^\0]*$
     */
    keyId: string
    /**
     * @minLength 1
     * @maxLength 8192
     * @pattern ^[^\0]*$
     */
    secretKey: string
  }
  ssh?: {
    /**
     * @minLength 1
     * @maxLength 8192
     * @pattern ^[^\0]*$
     */
    privateKey: string
    /**
     * @maxItems 8
     * @minItems 1
     */
    hostKeys: readonly string[]
  }
}

/** The targets, and the running or last task. */
export interface BackupStatus {
  targets: readonly BackupTarget[]
  /** It has ended when it has `endedMs`. */
  task?: BackupTask
}

/** The backups to one target. */
export interface BackupSummary {
  /** When the last successful backup began. In Unix milliseconds. */
  startedMs: number | null
  /** When a verification last succeeded. In Unix milliseconds. */
  verifiedMs: number | null
  /** The last backup, verification or removal of old backups has failed. */
  hasFailed: boolean
}

/** A repository to which the cluster writes. */
export interface BackupTarget {
  /** @maxLength 1024 */
  url: string
  /** @pattern ^[0-9a-f]{32}$ */
  machine?: string
  settings: {
    /** @maxLength 256 */
    cron: string
    /** @maxLength 64 */
    timeZone: string
    keep: {
      /**
       * @min 0
       * @max 1000
       */
      last: number
      /**
       * @min 0
       * @max 1000
       */
      daily: number
      /**
       * @min 0
       * @max 1000
       */
      weekly: number
      /**
       * @min 0
       * @max 1000
       */
      monthly: number
    }
    /** @maxItems 64 */
    volumes: readonly string[]
    /** @maxItems 64 */
    excluded: readonly string[]
  }
  /** @min 0 */
  dueMs: number
  success?: {
    /** @min 0 */
    startedMs: number
    /** @min 0 */
    endedMs: number
    /** @min 0 */
    revision: number
    /** @maxItems 1000 */
    volumes?: readonly string[]
  }
  failure?: {
    /** @maxLength 1024 */
    code: string
    /** @maxLength 1024 */
    message: string
    /** @maxLength 1024 */
    hint?: string
    /** The move is no longer needed. */
    hasDrainEnded?: true
  }
  retentionFailure?: {
    /** @maxLength 1024 */
    code: string
    /** @maxLength 1024 */
    message: string
    /** @maxLength 1024 */
    hint?: string
    /** The move is no longer needed. */
    hasDrainEnded?: true
  }
  verification?: {
    /** @min 0 */
    dueMs: number
    /** @min 0 */
    succeededMs?: number
    failure?: {
      /** @maxLength 1024 */
      code: string
      /** @maxLength 1024 */
      message: string
      /** @maxLength 1024 */
      hint?: string
      /** The move is no longer needed. */
      hasDrainEnded?: true
    }
  }
}

/** It has ended when it has `endedMs`. */
export interface BackupTask {
  /** @maxLength 1024 */
  id: string
  kind: 'backup' | 'verify' | 'restore'
  /**
   * By default the newest one for the request.
   * @maxLength 64
   */
  backup?: string
  /**
   * Restores only this.
   * @maxLength 64
   */
  project?: string
  /**
   * Restores only this.
   * @pattern ^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$
   */
  volume?: string
  /**
   * The volume that gets the data of `volume`.
   * @pattern ^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$
   */
  as?: string
  /** A restore only chooses its backup and checks the request. */
  isDryRun?: boolean
  /** Without it, a restore that meets existing volumes changes nothing. */
  existing?: 'keep' | 'replace'
  /** The lost machines with existing volumes are switched off. */
  isOwnerOff?: boolean
  /** @maxLength 1024 */
  url: string
  /** @pattern ^[0-9a-f]{32}$ */
  machine?: string
  isPinned: boolean
  isRoutine?: boolean
  /** @min 0 */
  attempts: number
  /** @min 0 */
  startedMs: number
  /** @maxLength 1024 */
  step: string
  /** @min 0 */
  bytes: number
  restored: readonly string[]
  /** @maxItems 32 */
  notes: readonly string[]
  /** @maxItems 32 */
  warnings?: readonly string[]
  retention?: {
    error?: {
      /** @maxLength 1024 */
      code: string
      /** @maxLength 1024 */
      message: string
      /** @maxLength 1024 */
      hint?: string
      /** The move is no longer needed. */
      hasDrainEnded?: true
    }
  }
  /** @min 0 */
  endedMs?: number
  error?: {
    /** @maxLength 1024 */
    code: string
    /** @maxLength 1024 */
    message: string
    /** @maxLength 1024 */
    hint?: string
    /** The move is no longer needed. */
    hasDrainEnded?: true
  }
}

export interface Backups {
  /** Of any cluster. */
  backups: readonly Backup[]
  /** Snapshots that cannot be read. Each may be a backup, or a part of one. */
  unreadable: readonly string[]
}

/** Whether the cluster has a blob. */
export interface BlobExists {
  exists: boolean
}

/** The blob was stored. */
export interface BlobStored {
  /** Its SHA-256, in hex. */
  digest: string
}

/** A baseboard management controller. */
export interface Bmc {
  /** The host of the BMC. It can stand for the machine in the routes for power. */
  name: string
  protocol: 'ipmi' | 'redfish'
  /** The SHA-256 of the pinned certificate. */
  certificate: string | null
  machine: {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    status: 'pending' | 'admitted' | 'ready' | 'off' | 'lost' | 'left'
  } | null
  /** Only this BMC and this admitted machine have the system UUID. */
  isVerified: boolean
}

/** A BMC, and what it has just said. */
export interface BmcState {
  /** The host of the BMC. It can stand for the machine in the routes for power. */
  name: string
  protocol: 'ipmi' | 'redfish'
  /** The SHA-256 of the pinned certificate. */
  certificate: string | null
  machine: {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    status: 'pending' | 'admitted' | 'ready' | 'off' | 'lost' | 'left'
  } | null
  /** Only this BMC and this admitted machine have the system UUID. */
  isVerified: boolean
  /** The power was on, before any command. */
  isOn: boolean
}

/** The BMCs of the cluster. */
export interface BmcsResponse {
  bmcs: readonly Bmc[]
  /** The machines without a BMC that report the address of one. Nobody has checked it. */
  proposals: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    address: string
  }[]
}

/** The latest network boot of one machine. */
export interface BootRow {
  /** The MAC address of the network card that boots. */
  mac: string
  /** Its firmware and processor architecture, such as `bios`, `uefi-x64` or `uefi-arm64`. */
  platform: string | null
  /** The id of the machine; null until the machine has asked to join. */
  machine: string | null
  /** The name of the machine. */
  name: string | null
  /** The IPv4 address of the machine. */
  address: string | null
  /** The current stage as a phrase, such as `requests its boot script`. */
  stage: string
  /** The boot has ended with a ready machine. */
  isReady: boolean
  /** When the current stage began. In Unix milliseconds. */
  sinceMs: number
  /** Why the machine is stuck, and what to do; null while it makes progress. */
  problem: {
    cause: string
    remedy: string
  } | null
  /** The number of earlier boots that did not end with a ready machine. */
  failedBoots: number
  /** The stages since the first DHCP packet. */
  stages: readonly {
    /** The stage, in the same wording as the field `stage`. */
    text: string
    state: 'running' | 'done' | 'failed'
    /** When the stage began. In Unix milliseconds. */
    beganMs: number
    /** When the stage ended. In Unix milliseconds. */
    endedMs: number | null
  }[]
}

/** The network boots of machines. */
export interface BootsResponse {
  /** The newest boot comes last. */
  boots: readonly BootRow[]
  /** The names of the boot nodes that did not answer. */
  silentNodes: readonly string[]
}

export interface BuildImageRequest {
  /**
   * The blob with a tar archive: the Dockerfile as .jangada.Dockerfile, then the files, directories and symbolic links of the context, in the order of tar --sort=name, and without ./ before their names.
   * @pattern ^[0-9a-f]{64}$
   */
  context: string
  args: Record<string, string>
  labels: Record<string, string>
  /** @maxLength 1024 */
  target: string
  /** @maxItems 64 */
  baseImages: readonly string[]
  usesCache: boolean
  pullsAlways: boolean
  /** A node of another architecture refuses the build. */
  architecture?: 'amd64' | 'arm64'
}

/** The last line of a build has `digest` or `error`. */
export type BuildLine =
  | {
      /** A line of the builder's output. */
      output: string
    }
  | {
      /** The blob with the image. */
      digest: string
      /** The architecture of the image. */
      architecture: 'amd64' | 'arm64'
    }
  | {
      /** An error, with a hint on how to fix it. */
      error: ErrorBody
    }

/** The CA of the cluster. */
export interface CaResponse {
  /** The certificate of the CA. */
  certificatePem: string
  /** The hash of the CA's key. New tokens contain it as their pin. */
  keyHash: string
  /** When the CA was created. In Unix milliseconds. */
  createdMs: number
  /** The key hashes of earlier CAs that tokens or certificates may still use, newest first. */
  earlierKeyHashes: readonly string[]
  /** A rotation is in progress: a ready machine lacks a certificate from the new CA, or a secret is not yet re-encrypted. */
  isRotating: boolean
  machines: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    /** The machine sends heartbeats. */
    isReady: boolean
    /** This CA has signed the machine's certificate. */
    hasNewCertificate: boolean
  }[]
}

/** The CA after a request to rotate it. */
export interface CaRotated {
  /** The certificate of the CA. */
  certificatePem: string
  /** The hash of the CA's key. New tokens contain it as their pin. */
  keyHash: string
  /** When the CA was created. In Unix milliseconds. */
  createdMs: number
  /** The key hashes of earlier CAs that tokens or certificates may still use, newest first. */
  earlierKeyHashes: readonly string[]
  /** A rotation is in progress: a ready machine lacks a certificate from the new CA, or a secret is not yet re-encrypted. */
  isRotating: boolean
  machines: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    /** The machine sends heartbeats. */
    isReady: boolean
    /** This CA has signed the machine's certificate. */
    hasNewCertificate: boolean
  }[]
  /** False when a previous rotation is still in progress. */
  isNewRotation: boolean
}

export interface CertificateList {
  hosts: readonly {
    host: string
    /** The name of its certificate. */
    certificate?: string
    /** `none`: the cluster does not order one. `waiting`: it will, when a proxy is ready or its turn comes. `valid` also holds during a renewal. */
    state: 'none' | 'waiting' | 'ordering' | 'failed' | 'valid' | 'expired'
    /** The state in words, with the cause of a failure. */
    message: string
    notAfterMs?: number
  }[]
  certificates: readonly CertificateRow[]
}

export interface CertificateName {
  name: string
}

export interface CertificateRow {
  /** The first of `names`. */
  name: string
  names: readonly string[]
  /** The ACME directory that has issued it. Absent if it was uploaded. */
  directory?: string
  issuer: string
  notAfterMs: number
  /** Set if it is not served: the better certificate that has some of its names. */
  supersededBy?: string
}

export interface CertificateState {
  /** `none`: the cluster does not order one. `waiting`: it will, when a proxy is ready or its turn comes. `valid` also holds during a renewal. */
  state: 'none' | 'waiting' | 'ordering' | 'failed' | 'valid' | 'expired'
  /** The state in words, with the cause of a failure. */
  message: string
  notAfterMs?: number
}

export interface ChangeMachineLabelsRequest {
  metadata: Partial<Record<string, string | null>>
}

export interface ChangeProfileRequest {
  /** @maxLength 64 */
  name: string
  /** The new values, by setting name. An empty string removes the setting. */
  settings: Record<string, string>
  /**
   * Stored encrypted, and never shown.
   * @minLength 1
   * @maxLength 32768
   */
  cloudConfig?: string
}

export interface ChangeQuorumRequest {
  voters?: 1 | 3 | 5 | 7
  /** Whether machines that keep their state in memory may vote. */
  diskless?: boolean
}

export interface ChangeSettingsRequest {
  /** The new values, by setting name. An empty string restores the default. */
  settings: Record<string, string>
}

export interface ChangeSubnetRequest {
  /**
   * Any address of the subnet, with its prefix length.
   * @maxLength 64
   */
  subnet: string
  /** The new values, by setting name. An empty string restores the default. */
  settings: Record<string, string>
}

export interface ChangeUnitsRequest {
  /**
   * @maxItems 20000
   * @minItems 1
   */
  units: readonly {
    /** @maxLength 1024 */
    name: string
    /**
     * Absent when the unit exists already, or when it is an instance and its template exists.
     * @maxLength 262144
     */
    file?: string
    /** If absent, the desired state does not change, and a new unit is `inactive`. */
    desired?: 'inactive' | 'loaded' | 'launched'
    /** With `replace`: refuse to replace a unit whose desired state is beyond this one. */
    replaceUpTo?: 'inactive' | 'loaded' | 'launched'
    /** Replaces the unit if its content differs. For an instance without `file`, its template's file is used. */
    replace?: boolean
    /** Restarts a launched unit that is not global, if nothing else about it changes. */
    restart?: boolean
  }[]
}

/** The results of the checks. */
export interface ChecksResponse {
  /** Errors come first. */
  findings: readonly Finding[]
  /** The machines that have answered. */
  checked: readonly {
    /** The name of the machine. */
    name: string
    /** The release of its kernel. */
    kernel: string
    /** The version of its engine; null if that does not answer. */
    engine: string | null
  }[]
}

export interface CommandBmcRequest {
  /** `netboot` applies to the next start. */
  command: 'off' | 'cycle' | 'netboot'
  /** Cut the power of a machine that is ready, or would lose data. */
  force?: boolean
}

export interface CompactHistoryRequest {
  /**
   * @min 1
   * @max 9007199254740991
   */
  revision: number
}

export interface CompareAndSwapKeyRequest {
  key: string
  /** The value that the key must have; null if it must not exist. */
  expected?: string | null
  /** How values are encoded. The default is text where possible. */
  expectedEncoding?: KvEncoding
  /** An alternative to `expected`: the revision of the key's last write, or 0 if the key must not exist. */
  modRevision?: 0 | number
  value: string | null
  /** How values are encoded. The default is text where possible. */
  encoding?: KvEncoding
  /** The id of a lease. The key is deleted when the lease ends. */
  lease?: string
}

/** The machine that answered. */
export interface ConnectResponse {
  /** The id of the machine: 32 hex digits. */
  machine: string
}

export interface ConnectToMachineRequest {
  /**
   * The address of another machine of the cluster.
   * @maxLength 256
   */
  address: string
}

export interface CreateTokenRequest {
  /** Who holds the API token. No other token may have this name. */
  name?: string
  /** The scope of the token. */
  role: 'machine' | 'monitor' | 'read' | 'deploy' | 'admin'
  privileged?: boolean
  hostUnits?: boolean
  /**
   * Patterns of unit names. If set, access is limited to matching units.
   * @maxItems 64
   * @minItems 1
   */
  units?: readonly string[]
  /** The allowed values of each label. If set, access is limited to matching machines. */
  machines?: Record<string, readonly string[]>
  /** If set, access is limited to this project. */
  project?: string
  /** The highest role of the machines that join with the token. */
  roleCeiling?: 'worker' | 'voter'
  /**
   * The number of machines that may join with the token. The default is 1.
   * @min 1
   */
  uses?: number
  /**
   * The lifetime of the token. The default is one day, or 90 days with a name.
   * @min 1
   */
  ttlMs?: number
}

export type DeployComposeFileRequest = string

export interface DeployProjectRequest {
  /** @maxItems 200 */
  services: readonly ServiceSpec[]
  /**
   * The services that must run afterwards.
   * @maxItems 200
   */
  start: readonly string[]
  /**
   * The services that get new containers even if they have not changed.
   * @maxItems 200
   */
  restart?: readonly string[]
  /**
   * The services that get the image that their tag has in the registry now. Others keep the image that they have run.
   * @maxItems 200
   */
  pull?: readonly string[]
  /**
   * Only this many instances of each changed service get its new file.
   * @min 1
   */
  canary?: number
  /**
   * The revision that the client last read; 0 for a new project. The request fails if the project has changed since.
   * @min 0
   */
  basedOn: number
}

/** A changed project. */
export interface DeploymentResponse {
  /** The number of the current revision; 0 after the project was removed. */
  number: number
  /** The cluster carries the changes out without a further request. */
  services: readonly ServiceChange[]
  /** For a rollback: the number of the revision that was restored. */
  restored?: number
  /** Absent if there are none. */
  warnings?: readonly DeploymentWarning[]
  /** How far the services of a project are. */
  status?: ProjectStatus
}

/** Healthy containers of a service stop outside the order of its rolling update, only one member has its files, or a key of a Compose file means something else in a cluster. */
export interface DeploymentWarning {
  /** The name of the service. Empty for a warning about a key. */
  service: string
  /** The Compose file if the request had one, or else a unit of the service. */
  file: string
  /** The line in that file, or 0. */
  line: number
  /** What happens, and why. */
  reason: string
}

/** A disk of a machine that booted over the network. */
export interface Disk {
  /**
   * The kernel's name, such as `sda`.
   * @maxLength 1024
   */
  name: string
  /**
   * The size of the disk.
   * @min 0
   */
  bytes: number
  /** `labelled`: the disk has a Jangada disk label and holds Jangada data, but is not in use. `reason` says why. */
  status: 'used' | 'empty' | 'labelled' | 'unusable'
  /**
   * Why the disk is not used; empty for `used` and `empty`.
   * @maxLength 1024
   */
  reason: string
  /**
   * Only for `labelled`: identifies what is on the disk.
   * @maxLength 1024
   */
  diskId?: string
  /** Only for `labelled`: the unused data is this machine's own state. */
  isOwn?: true
}

/** The units of a draining machine move to other machines. */
export interface Drain {
  /** When the drain began. In Unix milliseconds. */
  sinceMs: number
  /** Units wait for their replacements until this time. In Unix milliseconds. */
  deadlineMs?: number
  /** After this time, unfinished job instances move too. In Unix milliseconds. */
  jobsDeadlineMs?: number
  /** By default, only volumes with a copy move. */
  volumes?: 'all' | 'none'
  /** An upgrade or a rolling reboot started the drain, and will undrain the machine. */
  byUpgrade?: true
}

export interface DrainMachineRequest {
  /**
   * The time limit of the drain, from now. By default there is no limit.
   * @min 0
   * @max 604800000
   */
  deadlineMs?: number
  /** Which volumes move. Their units stop for that. By default, only those with a standby copy move. */
  volumes?: 'all' | 'none'
  /** The client will remove the machine from the cluster after the drain. If the machine would not be allowed to leave, the drain is refused. */
  leaves?: boolean
}

/** A machine, and its drain. */
export interface DrainResponse {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** Null if the machine is not draining. */
  drain: Drain | null
}

export interface EnrolMachineRequest {
  proof:
    | {
        kind: 'token'
        /** @pattern ^[0-9a-f]{16}$ */
        id: string
        /** @pattern ^[0-9a-f]{64}$ */
        secret: string
      }
    | {
        kind: 'nonce'
        /**
         * @maxLength 256
         * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
         */
        nonce: string
        isMember?: boolean
      }
  /** @maxLength 16384 */
  csrPem: string
  facts: {
    /**
     * @maxLength 256
     * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
     */
    name: string
    /**
     * @maxLength 64
     * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
     */
    uuid: string
    /**
     * @minLength 1
     * @maxLength 64
     * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
     */
    serial?: string
    /** @maxItems 64 */
    macs: readonly string[]
    /**
     * @maxLength 64
     * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
     */
    address: string
    /** @maxItems 16 */
    disks?: readonly {
      /** @maxLength 1024 */
      name: string
      /** @min 0 */
      bytes: number
      status: 'used' | 'empty' | 'labelled' | 'unusable'
      /** @maxLength 1024 */
      reason: string
      /** @maxLength 1024 */
      diskId?: string
      isOwn?: true
    }[]
  }
}

/** An error, with a hint on how to fix it. */
export interface ErrorBody {
  /**
   * For example `JGD_NOT_FOUND`. The meaning of a code never changes.
   * @pattern ^JGD_[A-Z_]+$
   */
  code: string
  /** A human-readable description of the cause. */
  message: string
  /** How to fix the error. */
  hint?: string
  /** Additional data, depending on the code. */
  details?: unknown
}

/** The request has failed. */
export interface ErrorResponse {
  /** An error, with a hint on how to fix it. */
  error: ErrorBody
}

/** New events. */
export interface EventBatch {
  /** All events up to this revision have been sent. */
  revision: number
  /** The oldest comes first. May be empty. */
  events: readonly PublicEvent[]
}

/** The latest events. */
export interface EventsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The oldest comes first. */
  events: readonly PublicEvent[]
}

/** A problem, on one machine or on many. */
export interface Finding {
  /** The name of the problem, such as `EngineReady` or `Package:nftables`. */
  check: string
  severity: 'error' | 'warning'
  /** What is wrong. A measurement in it is that of one of the machines. */
  problem: string
  /** How to fix it. */
  next: string
  /** The names of the machines; empty for a problem of the whole cluster. */
  machines: readonly string[]
}

/** @maxItems 1000 */
export type FleetChangeMachineLabelsRequest = readonly {
  op?: string
  path?: string
  value?:
    | (
        | string
        | {
            value: string
          }
      )
    | null
}[]

/** The request has failed. */
export interface FleetErrorResponse {
  error: {
    /** The HTTP status. */
    code: number
    /** May be empty. */
    message: string
  }
}

/** A machine that is ready. */
export interface FleetMachine {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The labels of the machine. */
  metadata?: Record<string, string>
  /** The IPv4 address of the machine. */
  primaryIP?: string
}

/** A page of the machines. */
export interface FleetMachinePage {
  /** Pass this token as `nextPageToken` to get the next page. That page may be empty. */
  nextPageToken?: string
  machines?: readonly FleetMachine[]
}

export interface FleetSetUnitRequest {
  name?: string | null
  desiredState?: string | null
  options?:
    | readonly {
        section?: string | null
        name?: string | null
        value?: string | null
      }[]
    | null
}

/** A unit with the options of its file. */
export interface FleetUnit {
  /** The current state of the unit. */
  currentState?: DesiredState
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desiredState: DesiredState
  /** The id of the machine: 32 hex digits. */
  machineID?: string
  /** The name of the unit, such as `web@1.service`. */
  name: string
  options: readonly {
    name: string
    section: string
    value?: string
  }[]
}

/** A page of the units. */
export interface FleetUnitPage {
  /** Pass this token as `nextPageToken` to get the next page. That page may be empty. */
  nextPageToken?: string
  units?: readonly FleetUnit[]
}

/** The state of a unit on a machine. */
export interface FleetUnitState {
  /** The SHA-1 of the options of the unit file. */
  hash: string
  /** The id of the machine: 32 hex digits. */
  machineID: string
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** For example `active`. */
  systemdActiveState: string
  /** For example `loaded`. */
  systemdLoadState: string
  /** For example `running`. */
  systemdSubState: string
}

/** A page of the states. */
export interface FleetUnitStatePage {
  /** Pass this token as `nextPageToken` to get the next page. That page may be empty. */
  nextPageToken?: string
  states?: readonly FleetUnitState[]
}

/** An address that moves between machines. */
export interface FloatingAddress {
  /** An IPv4 address. */
  address: string
  /** The machine that answers at the address. Null while no machine can. */
  holder: {
    machineId: string
    name: string | null
  } | null
  /** When the holder last changed. In Unix milliseconds. */
  sinceMs: number
}

export interface GrantKvLeaseRequest {
  /**
   * The lease ends this long after its last renewal.
   * @min 1000
   * @max 316224000000
   */
  ttlMs: number
}

/** Whether this node has a quorum. */
export interface HealthResponse {
  /** The same as `hasQuorum`. */
  ok: boolean
  /** The role of this node in the Raft group, or `worker`. */
  role: string
  /** The member id of the leader; null when no leader is known. */
  leader: number | null
  /** This node is in contact with a majority of the voters. */
  hasQuorum: boolean
}

/** A revision in a history. */
export interface HistoryRow {
  /**
   * The number of the revision. The first one is 1.
   * @min 0
   */
  number: number
  /**
   * When the revision was added, in Unix milliseconds.
   * @min 0
   */
  createdMs: number
  /** Who added it. */
  author?: {
    kind: 'token' | 'root' | 'leader' | 'node'
    /** @maxLength 1024 */
    name: string
  }
  /** `scale`: only the numbers of replicas have changed. */
  cause: 'submit' | 'scale' | 'rollback' | 'automatic-rollback'
  /**
   * For a rollback: the number of the revision that it restores.
   * @min 0
   */
  restores?: number
  /** For an automatic rollback: the failure that caused it. */
  rollbackCause?: string
  /** How its rollout has ended. `unfinished`: it has neither succeeded nor failed. */
  outcome: {
    kind: 'succeeded' | 'failed' | 'unfinished'
    /** @maxLength 1024 */
    reason?: string
  }
}

/** One route of a host name. */
export interface HostRow {
  /** The host name. */
  host: string
  /** The prefix of the paths; `/` for the whole name. */
  path: string
  /** Where clients reach it. */
  url: string
  /** The project that owns the name. */
  project?: string
  /** The services whose files have the route. */
  services: readonly string[]
  /** Where the proxy sends clients. Such a route needs no container. */
  redirect?: string
  /** The number of containers that get its requests. */
  ready: number
  /** `down`: no container or no proxy is ready, or its login is unusable. `starting`: not ready during a first deployment that has neither failed nor stalled. `stopped`: a user has stopped its services. `failing`: it is served, but `JangadaHostErrors` fires for one of them. */
  state: 'up' | 'starting' | 'stopped' | 'failing' | 'down'
  /** Why it is `down`, `failing` or `starting`: the first cause, such as a database. */
  cause?: string
  /** The command that tells more about the cause. */
  next?: string
  certificate: CertificateState
}

/** The host names of the cluster. */
export interface HostsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  hosts: readonly HostRow[]
}

/** A machine that stores a system image. */
export interface ImageNodeRow {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
  status: MachineStatus
  /** How many bytes of the image the machine has. */
  bytes: number
}

/** The plan of an image upgrade. */
export interface ImagePlanResponse {
  /** The machines that boot the image, in the order in which they are upgraded. */
  machines: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    role: 'leader' | 'voter' | 'standby' | 'worker'
    status: 'ready' | 'off' | 'lost'
    /** The architecture of its processor. */
    architecture: 'amd64' | 'arm64'
    /** The version that the machine runs now. */
    version: string
    /** The machine runs the new release. */
    isUpgraded: boolean
    /** The upgrade is currently at this machine. */
    isCurrent: boolean
    /** Why the reboot of this machine is left to an operator. */
    skipReason?: string
    /** Units that no other machine may run. The reboot stops them. */
    unmovableUnits: readonly string[]
  }[]
}

/** A system image that machines can boot. */
export interface ImageRow {
  /** The name by which profiles refer to the image. */
  name: string
  /** The version of the image. */
  version: string
  /** The version of its kernel. */
  kernel: string
  /** The architecture of the machines that boot it. */
  architecture: 'amd64' | 'arm64'
  /** The digest of the archive that it was imported from. */
  sha256: string
  /** The size of its files. */
  bytes: number
  /** The machines that have the image or are downloading it, sorted by name. */
  nodes: readonly ImageNodeRow[]
}

/** All system images. */
export interface ImagesResponse {
  images: readonly ImageRow[]
}

/** An attempt that has failed while its row had further attempts left. */
export interface JobAttempt {
  /**
   * The number of the row, from 1. For a batch, the first row that has failed.
   * @min 1
   * @max 1000000
   */
  row: number
  /**
   * The number of the attempt, from 1.
   * @min 0
   */
  attempt: number
  /** Null if no container has exited. */
  exitCode: number | null
  /**
   * Why the attempt has failed.
   * @maxLength 1024
   */
  message: string
  /**
   * The id of the machine.
   * @maxLength 1024
   */
  machine: string
  /**
   * The name of the machine.
   * @maxLength 1024
   */
  machineName: string
  /**
   * When the container exited. In Unix milliseconds.
   * @min 0
   */
  finishedMs: number
  /**
   * The last 512 characters of the output.
   * @maxLength 1024
   */
  output: string
}

/** The failed attempts of the rows that have no result in the current round. */
export interface JobAttempts {
  /** The last 3 attempts of up to 20 rows, by row and attempt. */
  attempts: readonly JobAttempt[]
}

/** The job after a change. */
export interface JobChange {
  /** A job and its progress. */
  job: JobSummary
}

/** An instance has lost its machine or its container before it had a result. */
export interface JobInterruption {
  /**
   * The name of the instance.
   * @maxLength 1024
   */
  unit: string
  /**
   * The id of the machine.
   * @pattern ^[0-9a-f]{32}$
   */
  machine: string
  /**
   * The name of the machine.
   * @maxLength 1024
   */
  machineName: string
  /**
   * When the leader noticed it. In Unix milliseconds.
   * @min 0
   */
  atMs: number
  /** The machine was lost or drained, it restarted the instance, or the instance was moved for another reason. */
  cause: 'lost' | 'drained' | 'restarted' | 'moved'
  /** The rows of the instance, as ranges: `[[FIRST, LAST]]`. */
  rows: readonly (readonly number[])[]
}

/** The interruptions of a job. */
export interface JobInterruptions {
  /** The first 10,000, oldest first. */
  interruptions: readonly JobInterruption[]
}

/** A job with its settings and its history. */
export interface JobResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** A job and its progress. */
  job: JobSummary
  /** How a job runs its rows. */
  settings: JobSettings
  /** The unit file. Empty for the scope `monitor`. */
  file: string
  /** The columns of the table. Empty for the scope `monitor`. */
  columns: readonly string[]
  /**
   * The row counts over time in the current round, oldest first.
   * @maxItems 120
   */
  history: readonly {
    /** @min 0 */
    atMs: number
    /** @min 0 */
    running: number
    /** @min 0 */
    done: number
    /** @min 0 */
    failed: number
  }[]
  /** The machines that get no rows for now, because rows fail there. Empty for the scope `monitor`. */
  excludedMachines: readonly {
    /** The id of the machine. */
    machine: string
    machineName: string
    /** The error of the row that caused the exclusion. */
    failure: string
    /** When the job tries the machine again. In Unix milliseconds. */
    untilMs: number
  }[]
}

/** The result of the last attempt at a row. */
export interface JobResult {
  /** The number of the row, from 1. */
  row: number
  /** The values of the row, by column. */
  values: Record<string, string>
  status: 'done' | 'failed'
  /** Null if no container has exited. */
  exitCode: number | null
  /** Why the row has failed. Empty if it is done. */
  message: string
  /** Only if the row has failed. `start`: no container could start. `exit-code`: `message` says no more than `exitCode`. */
  failureKind?: 'start' | 'exit-code' | 'other'
  /** The number of the attempt, from 1. */
  attempt: number
  /** The id of the machine. Empty if the row never got one. */
  machine: string
  /** The name of the machine. */
  machineName: string
  /** When the container started. In Unix milliseconds. */
  startedMs: number
  /** When the container exited. In Unix milliseconds. */
  finishedMs: number
  /** How many times the row ran again because its machine was lost. */
  interruptions: number
  /** The end of the output. In a batch, only one row has it. */
  output: string
  /** The files in the results directory, by path. The container chooses the paths, so validate them before use. */
  files: Record<
    string,
    | {
        text: string
      }
    | {
        base64: string
      }
  >
}

/** The last line has `count` or `error`. Without such a line, the response was cut off. */
export type JobResultLine =
  | {
      /** The result of the last attempt at a row. */
      result: JobResult
    }
  | {
      /** The number of results in this response. */
      count: number
    }
  | {
      /** An error, with a hint on how to fix it. */
      error: ErrorBody
    }

/** How a job runs its rows. */
export interface JobSettings {
  /**
   * The maximum number of rows that one instance runs. If absent, each instance gets one row, as environment variables.
   * @min 1
   * @max 1000
   */
  batch?: number
  /**
   * The maximum number of concurrent instances. The default is one per CPU core in the cluster.
   * @min 1
   * @max 100000
   */
  parallel?: number
  /**
   * The maximum number of instances started per second.
   * @min 0.000011574074074074073
   * @max 100000
   */
  ratePerSecond?: number
  /**
   * The number of attempts before a row counts as failed. The default is 1.
   * @min 1
   * @max 100
   */
  attempts: number
  /**
   * The number of failed rows to tolerate. Beyond that, the job starts no new instances and fails. If absent, all rows run, and the job fails if any row fails.
   * @min 0
   * @max 1000000
   */
  failuresAllowed?: number
  /**
   * The time limit of each attempt.
   * @min 1
   * @max 31622400000
   */
  timeoutMs?: number
  /**
   * The time limit of the whole job, or of a rerun.
   * @min 1
   * @max 31622400000
   */
  deadlineMs?: number
  /**
   * The job and its results are removed this long after its end. The default is 7 days.
   * @min 1000
   * @max 3162240000000
   */
  retentionMs: number
}

/** A job and its progress. */
export interface JobSummary {
  /** The name of the job. Its instances are the units `NAME@ROW.service`. */
  name: string
  state: 'running' | 'succeeded' | 'failed' | 'stopped'
  /** Why the job has failed, was stopped or is blocked. Otherwise empty. */
  message: string
  /** The job starts no new instances until the problem in `message` is solved. */
  isBlocked: boolean
  /** A user has stopped the job, and it has not ended yet. */
  isStopping: boolean
  /** The number of the run: 1 at first, and one more for each rerun. */
  round: number
  /** The schedule that has started the job. */
  schedule: string | null
  /** When the job was created. In Unix milliseconds. */
  createdMs: number
  /** When the current round began. In Unix milliseconds. */
  startedMs: number
  /** When the job ended. In Unix milliseconds. */
  endedMs: number | null
  /** The number of rows. */
  total: number
  /** The rows that have succeeded, and whose results are stored. */
  done: number
  /** The rows that have failed their last attempt in the current round. */
  failed: number
  /** The rows whose instances are on a machine, and have not ended. */
  running: number
  /** The rows whose instances wait for a machine, or for their next attempt. */
  waiting: number
  /** The number of instances that got another attempt. */
  retries: number
  /** The number of times that an instance lost its machine and ran again. */
  interruptions: number
  /** The size of the stored results. */
  resultBytes: number
  /** Finished rows per second: the recent rate of a running job, or the average of an ended job. */
  rowsPerSecond: number | null
  /** An estimate of the time until the job ends. */
  leftMs: number | null
}

/** An uploaded table of job parameters. Pass it as `table` when you start a job. */
export interface JobTable {
  kind: 'blocks'
  /** @maxItems 256 */
  columns: readonly string[]
  /**
   * @maxItems 2048
   * @minItems 1
   */
  blocks: readonly {
    /** @pattern ^[0-9a-f]{64}$ */
    digest: string
    /**
     * @min 1
     * @max 1000
     */
    rows: number
  }[]
}

/** The jobs of the cluster. */
export interface JobsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The newest job comes first. */
  jobs: readonly JobSummary[]
}

/** Empty while no leader has an answer. */
export interface KeptLosses {
  /** The last prediction. */
  last?: {
    /** The names of the machines whose loss the cluster would not survive. */
    critical: readonly string[]
    /** How long ago the leader began this prediction. */
    ageMs: number
    /** False if the cluster has changed since, or a copy has grown too old. */
    isCurrent: boolean
    /** How many machines were checked. */
    machines: number
    /** The worst losses of a single machine, the worst first. */
    losses: readonly {
      /** The name of the machine. */
      machine: string
      /** The cluster survives its loss. */
      survives: boolean
      /** What happens to the quorum and the floating addresses. */
      text: string
      /** How many services the loss affects. */
      affected: number
      /** The worst first. All losses together name at most 48 services. */
      services: readonly {
        /** The name of its template, or of its only unit. */
        service: string
        /** `fails`: it stays down, does not fail over, or lacks a dependency. `pauses`: it starts elsewhere, or a dependency does. */
        effect: 'fails' | 'pauses' | 'serves'
        /** The outcome and its reason. */
        text: string
      }[]
    }[]
  }
}

/** The result of a compare-and-swap. */
export interface KvCasResponse {
  /** The key was as expected, and was written. */
  succeeded: boolean
  /** The revision of the store after the request. */
  revision: number
  /** After a failure: the key, if it exists. */
  item: KvItem | null
}

/** All changes of one revision in a watch. */
export interface KvChange {
  revision: number
  /** Ordered by key. */
  events: readonly KvEvent[]
}

/** The history was deleted. */
export interface KvCompactResponse {
  /** The oldest revision that the caller asked to keep. */
  revision: number
}

/** The keys were deleted. */
export interface KvDeleteResponse {
  /** The revision of the store after the request. */
  revision: number
  /** The number of keys that were deleted. */
  deleted: number
}

/** The change of one key. */
export type KvEvent =
  | {
      kind: 'put'
      /** A key with its value. */
      item: KvItem
    }
  | {
      kind: 'delete'
      key: string
    }

/** The response for `key`. */
export interface KvGetResponse {
  /** The revision at which the keys were read. */
  revision: number
  consistency: 'linearizable' | 'local'
  /** The time since the node heard from its leader; 0 for a linearizable read. */
  staleForMs: number
  /** Null when the key does not exist. */
  item: KvItem | null
}

/** A key with its value. */
export interface KvItem {
  /** A key that is not plain text has escapes such as `\xff`, which requests accept too. */
  key: string
  /** Absent when the request asked for keys only. */
  value?: string
  /** How a value is written in JSON: as text, or as standard base64 of its bytes. */
  encoding?: KvEncoding
  /** The revision that created the key. */
  createRevision: number
  /** The revision that last wrote the key. */
  modRevision: number
  /** The number of writes since the key was created; 1 for a new key. */
  version: number
  /** The id of the lease that the key is attached to. */
  lease: string | null
}

/** A lease. Its keys are deleted when it ends. */
export interface KvLease {
  /** The id of the lease. */
  id: string
  /** The lease ends this long after its last renewal. */
  ttlMs: number
}

/** The lease in the request. */
export interface KvLeaseId {
  /** The id of the lease. */
  id: string
}

/** A page of the leases. */
export interface KvLeasesResponse {
  /** Sorted by id. */
  leases: readonly {
    /** The id of the lease. */
    id: string
    /** The lease ends this long after its last renewal. */
    ttlMs: number
    /** The number of its keys. */
    keys: number
  }[]
  /** There are more leases: repeat the request with `after` set to the last id. */
  more: boolean
}

/** The response for a prefix or a range. */
export interface KvListResponse {
  /** The revision at which the keys were read. */
  revision: number
  consistency: 'linearizable' | 'local'
  /** The time since the node heard from its leader; 0 for a linearizable read. */
  staleForMs: number
  /** Ordered by key. */
  items: readonly KvItem[]
  /** There are more keys: repeat the request with `after` set to the last key, and the same `revision`. */
  more: boolean
}

/** The progress of a watch. */
export interface KvProgress {
  /** The watch has sent every change up to this revision. */
  revision: number
}

/** The value was written. */
export interface KvPutResponse {
  /** The revision of the store after the request. */
  revision: number
}

/** The quota of the store. */
export interface KvQuotaResponse {
  /** The size of live keys and values, plus about 256 bytes for each key. */
  usedBytes: number
  /** The limit for `usedBytes`. */
  quotaBytes: number
  /** The part of the quota that only the system's own keys may use. */
  reserveBytes: number
  /** When the quota alarm was raised; null when there is no alarm. In Unix milliseconds. */
  fullSinceMs: number | null
}

/** The result of a transaction. */
export interface KvTxnResponse {
  /** True when every compare held and `then` ran; false when `else` ran. */
  succeeded: boolean
  /** The revision of the store after the request. */
  revision: number
  /** A result for each operation that ran, in the same order. */
  results: readonly KvTxnResult[]
}

/** The result of one operation of a transaction. */
export type KvTxnResult =
  | {
      op: 'put'
    }
  | {
      op: 'delete'
      /** The number of keys that were deleted. */
      deleted: number
    }
  | {
      op: 'get'
      items: readonly KvItem[]
      more: boolean
    }

/** A machine with its new labels. */
export interface LabelsResponse {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The labels of the machine. */
  metadata: Record<string, string>
}

/** The new leader. */
export interface LeaderResponse {
  /** The id of the machine: 32 hex digits. */
  machine: string
  /** The name of the machine. */
  name: string
  /** The member id. */
  memberId: number
}

/** An address that DHCP has given out or reserved. */
export interface LeaseRow {
  /** The IPv4 address. */
  address: string
  /** The MAC address of the network card. */
  mac: string
  /** For example `10.77.0.0/24`. */
  subnet: string
  /** `expired`: another machine may get the address. `declined`: another host uses it. */
  state: 'leased' | 'expired' | 'declined'
  /** An operator has reserved the address for this network card. */
  isReserved: boolean
  /** The network card belongs to an admitted machine. */
  isAdmitted: boolean
  /** The machine that asked to join with this network card; null for others. */
  machineId: string | null
  /** The name of the machine. */
  machineName: string | null
  /** When the network card got the address. In Unix milliseconds. */
  boundMs: number
  /** The last recorded use; null if the address was never used. In Unix milliseconds. */
  seenMs: number | null
}

/** The leases have ended. */
export interface LeasesFreed {
  /** Their addresses. */
  freed: readonly string[]
}

/** DHCP leases, ordered by address. */
export interface LeasesResponse {
  leases: readonly LeaseRow[]
  /** Why reservations among these leases have no effect. */
  warnings: readonly string[]
}

/** The progress of a leaving machine. */
export interface LeaveResponse {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
  status: MachineStatus
  /** The number of units that are still placed there or known to its engine. Once `isDone` is true, this counts the units with Fencing=stop that cannot start elsewhere until a request sets `isOff`. */
  units: number
  /** The number of results, tables, files and images that no other member has yet. Unless `force` is set, the machine leaves only after they are copied. */
  blobs?: number
  /** The number of volumes whose standby copy another machine has to take over first. */
  copies?: number
  /** The machine is still a member of the Raft group. */
  isMember: boolean
  /** The machine has left, and its key is revoked. */
  isDone: boolean
}

export interface ListBackupsRequest {
  /** A target of this cluster needs only `url`. */
  source: BackupSource
}

export interface LogLine {
  kind: 'line'
  /** When the line was printed: ms since 1970 on its machine, with a fraction. */
  atMs: number
  /** The name of the unit, or the URL of an access log. */
  unit: string
  /** The id of the machine. */
  machine: string
  /** The name of the machine. */
  machineName: string
  stream: 'stdout' | 'stderr'
  /** Without the newline. It may contain control characters. */
  text: string
}

/** Consecutive lines. Sent instead of `line` items when the request has `packed=true`. */
export interface LogLines {
  kind: 'lines'
  origins: readonly {
    /** The name of the unit, or the URL of an access log. */
    unit: string
    /** The id of the machine. */
    machine: string
    /** The name of the machine. */
    machineName: string
  }[]
  /** For each line, its index in `origins`. */
  originIndexes: readonly number[]
  /** When the first line was printed, in µs since 1970. */
  firstUs: number
  /** For each line, its time minus `firstUs`. */
  afterUs: readonly number[]
  isStderr: readonly boolean[]
  texts: readonly string[]
}

export interface LogNotice {
  kind: 'notice'
  code: 'missing' | 'resumed' | 'started' | 'ended' | 'waiting'
  /** A sentence for people. */
  message: string
  /** The name of the unit, or the URL of an access log. */
  unit?: string
}

export type LogRecord = LogStart | LogLine | LogLines | LogNotice

/** The first item. */
export interface LogStart {
  kind: 'start'
  /** Where the units are placed now. A unit that moves is listed with its new machine. Lines may also come from other machines. */
  placements: readonly {
    /** The name of the unit, or the URL of an access log. */
    unit: string
    /** The name of the machine. */
    machineName: string
  }[]
}

/** Empty for a limited token, and while no leader has an answer. */
export interface LossSummary {
  /** The last prediction. */
  last?: {
    /** The names of the machines whose loss the cluster would not survive. */
    critical: readonly string[]
    /** How long ago the leader began this prediction. */
    ageMs: number
    /** False if the cluster has changed since, or a copy has grown too old. */
    isCurrent: boolean
  }
}

/** The machine has joined. */
export interface MachineAdmitted {
  /** Distinguishes an admitted machine from a pending one. */
  state: 'admitted'
  /**
   * The id of the machine.
   * @pattern ^[0-9a-f]{32}$
   */
  machineId: string
  /**
   * The id of the cluster.
   * @pattern ^[0-9a-f]{32}$
   */
  clusterId: string
  /**
   * The certificate of the machine.
   * @maxLength 16384
   */
  certificatePem: string
  /**
   * The certificate of the CA.
   * @maxLength 16384
   */
  caCertificatePem: string
  /** The highest role that the machine may have. */
  roleCeiling: 'worker' | 'voter'
  /**
   * The members, and the addresses of their peer ports.
   * @maxItems 64
   */
  peers: readonly {
    /** @pattern ^[0-9a-f]{32}$ */
    machineId: string
    /**
     * @maxLength 256
     * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
     */
    address: string
  }[]
  /** Absent when the machine is not allowed to use a disk. */
  disk?: {
    /** @maxLength 1024 */
    eraseDiskId?: string
    ownDiskOnly?: true
  }
  /** The cloud-config of a machine that booted over the network. */
  cloudConfig?: string
  /**
   * The cluster's time, in Unix milliseconds.
   * @min 0
   */
  wallMs: number
}

/** A problem of a machine. */
export interface MachineConditionRow {
  /** For example `EngineReady` or `DiskPressure`. */
  type: string
  /** As in Kubernetes. Only problems are listed, so it is false for `EngineReady` and `ClockInSync`, and true for all other types. */
  status: boolean
  /** A machine-readable reason, such as `EngineUnresponsive`. */
  reason: string
  /** When the condition began. In Unix milliseconds. */
  sinceMs: number
}

/** A machine of the cluster. */
export interface MachineDetails {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The IPv4 address of the machine. */
  address: string
  /** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
  status: MachineStatus
  /** The labels of the machine. */
  metadata: Record<string, string>
  /** The number of units that are placed on the machine. */
  units: number
  /** Empty when nothing is wrong. */
  conditions: readonly {
    /** For example `EngineReady` or `DiskPressure`. */
    type: string
    /** As in Kubernetes. Only problems are listed, so it is false for `EngineReady` and `ClockInSync`, and true for all other types. */
    status: boolean
    /** A machine-readable reason, such as `EngineUnresponsive`. */
    reason: string
    /** When the condition began. In Unix milliseconds. */
    sinceMs: number
    /** The measured value, and how to fix the problem. */
    message: string
  }[]
  /** Absent if the machine is not in the overlay network. */
  overlay?: OverlayRow
  /** When the status last changed. In Unix milliseconds. */
  statusSinceMs: number
  /** The status is `lost` because the machine reboots in its turn. */
  isRebooting?: true
  /** The release of Jangada. */
  version: string
  /** The architecture of its processors. */
  architecture: 'amd64' | 'arm64'
  /** The number of processors. */
  cpus: number
  /** The size of the memory. */
  memoryBytes: number
  /** The machine's state survives a restart. */
  durable: boolean
  /** Empty unless the machine booted over the network. */
  disks: readonly Disk[]
  /** Containers keep running while the engine restarts. */
  liveRestore: boolean
  /** The highest role that the machine may have. */
  roleCeiling: 'worker' | 'voter'
  /** The current role of the machine. */
  role: 'voter' | 'learner' | 'worker'
  /** The resources that units can reserve. `capacity.…` labels override them. */
  capacity: Amounts
  /** The resources reserved by the units on the machine. */
  reserved: Amounts
  /** Null if the machine is not draining. */
  drain: Drain | null
  /** The machine is being switched off, is off, or is being woken. */
  power?: Power
  /** The number of units that a drain would move: all except global units. */
  unitsToMove: number
  /** The job instances among `unitsToMove`. A drain lets them finish. */
  jobInstances: number
}

/** The usage of one machine. */
export interface MachineLoad {
  /** The id of the machine. */
  machine: string
  /** The number of CPU cores in use. */
  cpuCores: number
  /** The memory in use, without caches. */
  memoryBytes: number
}

/** The latest usage of the machines. */
export interface MachineLoadsResponse {
  /** When the values were recorded; null without recent values. In Unix milliseconds. */
  atMs: number | null
  /** The ready machines that have reported. */
  machines: readonly MachineLoad[]
}

/** An operator must admit the machine. Repeat the request. */
export interface MachinePending {
  /** Distinguishes an admitted machine from a pending one. */
  state: 'pending'
  /**
   * The id of the machine.
   * @pattern ^[0-9a-f]{32}$
   */
  machineId: string
  /**
   * The minimum time to wait before the next request.
   * @min 0
   * @max 3600000
   */
  retryAfterMs: number
  /**
   * The cluster's time, in Unix milliseconds.
   * @min 0
   */
  wallMs: number
}

/** The boot profile of a machine. */
export interface MachineProfileResponse {
  /** The name of the machine. */
  machine: string
  /** The name of the profile that applies. */
  profile: string
  /** The selectors of the profile that match the machine; empty for `default`. */
  matches: readonly string[]
  /** Less specific profiles that match too. */
  others: readonly string[]
  /** The machine's serial number is not known yet. Once it is, a different profile may apply. */
  needsSerial: boolean
  /** The effective settings. */
  settings: readonly {
    /** The name of the setting. */
    name: string
    /** Its value, as text. */
    value: string
    /** The profile that has the setting; null for a built-in default. */
    from: string | null
  }[]
}

/** The id and the name of a machine. */
export interface MachineReference {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
}

/** A machine, as the status shows it. */
export interface MachineRow {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The IPv4 address of the machine. */
  address: string
  /** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
  status: MachineStatus
  /** The labels of the machine. */
  metadata: Record<string, string>
  /** The number of units that are placed on the machine. */
  units: number
  /** Empty when nothing is wrong. */
  conditions: readonly MachineConditionRow[]
  /** Absent if the machine is not in the overlay network. */
  overlay?: OverlayRow
}

/** The machines of the cluster. */
export interface MachinesResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  machines: readonly MachineDetails[]
}

/** Planned work on machines. */
export interface MaintenanceStatus {
  /** The last rolling reboot. */
  reboot?: 'running' | 'failed' | 'done'
  /** The last upgrade. */
  upgrade?: 'running' | 'paused' | 'failed' | 'done'
  /** The ids of the lost machines that reboot in their turn. */
  rebooting: readonly string[]
  /** The ids of the machines that an operator has drained, and that do not reboot. */
  drained: readonly string[]
}

/** A member, and its machine's status. */
export interface MemberDetails {
  /** The member id. */
  id: number
  /** The id of the machine: 32 hex digits. */
  machineId: string
  /** The name of the machine. */
  name: string
  /** The address at which the other members reach this one. */
  address: string
  /** A learner has the log, but does not vote. */
  role: 'voter' | 'learner'
  /** The member is the leader. */
  isLeader: boolean
  /** `off`: the machine was switched off on purpose. `lost`: its heartbeats have stopped unexpectedly. `left`: it was removed, or is leaving. */
  status: MachineStatus
  /** The role that an operator prefers; `auto` leaves the choice to the cluster. */
  preference: RolePreference
}

/** A member of the Raft group. */
export interface MemberRow {
  /** The member id. */
  id: number
  /** The id of the machine: 32 hex digits. */
  machineId: string
  /** The name of the machine. */
  name: string
  /** The address at which the other members reach this one. */
  address: string
  /** A learner has the log, but does not vote. */
  role: 'voter' | 'learner'
  /** The member is the leader. */
  isLeader: boolean
}

/** The members of the Raft group. */
export interface MembersResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  members: readonly MemberDetails[]
}

/** The result of one metric. */
export interface MetricReading {
  metric: 'cpu' | 'memory' | 'requests' | 'url'
  /** The target per instance: CPU cores, bytes, or an amount of the URL metric. */
  target: number
  /** Null without data. */
  result: {
    /** The mean of the measured instances, or the value read from the URL. */
    value: number
    /** The number of instances that this metric requires. */
    needed: number
  } | null
  /** Says which data is missing. Empty if none is. */
  note: string
}

/** Time series, all with the same number of points. */
export interface MetricsHistoryResponse {
  /** The time of the first point. It is later than requested if the history is shorter than the range. In Unix milliseconds. */
  startMs: number
  /** The time between two points. A point is the mean of its step. */
  stepMs: number
  /** The points by name, with null where nothing was measured: cpuCores, memoryBytes, networkReceiveBytesPerSecond, networkTransmitBytesPerSecond, diskReadBytesPerSecond, diskWriteBytesPerSecond. The cluster also has machinesReady, machinesLost, unitsActive, unitsActivating, unitsDeactivating, unitsInactive, unitsFailed, unitsUnplaced, storeWritesPerSecond, storeUsedBytes. A history of requests has only requestsPerSecond, status2xxPerSecond, status3xxPerSecond, status4xxPerSecond, status5xxPerSecond, latencyP50Ms, latencyP95Ms, and unmeasuredProxies, whose requests those may lack. */
  series: Record<string, readonly (number | null)[]>
}

/** A move that has begun. */
export interface MoveResponse {
  /** The name of the unit, such as `web@1.service`. */
  unit: string
  /** The id and the name of a machine. */
  from: MachineReference
  /** If no other machine is found by this time, the unit stays. In Unix milliseconds. */
  untilMs: number
  /** `untilMs` as a duration from now, for clients with clock skew. */
  forMs: number
}

/** The names of services. */
export interface NamesResponse {
  services: readonly {
    /** The name of the template, or of the unit if it has none. */
    name: string
    /** The Compose project to which it belongs. */
    project?: string
    /** It has only the container of one `compose run`. */
    isOneOff?: true
  }[]
}

/** The resources that a unit reserves on its machine. */
export interface Needs {
  memoryBytes: number
  /** Billionths of a processor. */
  nanoCpus: number
  /** The fixed host ports that the unit publishes. */
  ports: readonly {
    /** For example `8080/tcp`. */
    port: string
    /** Empty: all addresses. */
    ip: string
  }[]
  /** Named volumes, and `UNIT:paths` for writable host paths. The unit is placed on the machine that has them. */
  volumes?: readonly string[]
  /** Paths under `/dev`. The unit is placed on a machine that has them. */
  devices?: readonly string[]
}

/** The file, the table and the settings of a job. */
export interface NewJob {
  /**
   * The unit file of a container.
   * @maxLength 131072
   */
  file: string
  /** The response of `uploadJobTable`, or a range. If absent, the job has one row. */
  table?:
    | {
        kind: 'blocks'
        /** @maxItems 256 */
        columns: readonly string[]
        /**
         * @maxItems 2048
         * @minItems 1
         */
        blocks: readonly {
          /** @pattern ^[0-9a-f]{64}$ */
          digest: string
          /**
           * @min 1
           * @max 1000
           */
          rows: number
        }[]
      }
    | {
        kind: 'range'
        /**
         * @min 0
         * @max 1000000000000000
         */
        first: number
        /**
         * @min 0
         * @max 1000000000000000
         */
        last: number
      }
  /**
   * The file name to show in errors and warnings.
   * @maxLength 256
   */
  fileName?: string
  /** Accepts `$(…)` and backquotes in the flags that `file` writes. They stay text. */
  allowsShellSyntax?: boolean
  /**
   * The unit or template from which `file` was copied. The job is then limited to the permissions of that unit's submitter.
   * @maxLength 256
   */
  fromUnit?: string
  /**
   * The maximum number of rows that one instance runs. If absent, each instance gets one row, as environment variables.
   * @min 1
   * @max 1000
   */
  batch?: number
  /**
   * The maximum number of concurrent instances. The default is one per CPU core in the cluster.
   * @min 1
   * @max 100000
   */
  parallel?: number
  /**
   * The maximum number of instances started per second.
   * @min 0.000011574074074074073
   * @max 100000
   */
  ratePerSecond?: number
  /**
   * The number of attempts before a row counts as failed. The default is 1.
   * @min 1
   * @max 100
   */
  attempts?: number
  /**
   * The number of failed rows to tolerate. Beyond that, the job starts no new instances and fails. If absent, all rows run, and the job fails if any row fails.
   * @min 0
   * @max 1000000
   */
  failuresAllowed?: number
  /**
   * The time limit of each attempt.
   * @min 1
   * @max 31622400000
   */
  timeoutMs?: number
  /**
   * The time limit of the whole job, or of a rerun.
   * @min 1
   * @max 31622400000
   */
  deadlineMs?: number
  /**
   * The job and its results are removed this long after its end. The default is 7 days.
   * @min 1000
   * @max 3162240000000
   */
  retentionMs?: number
}

/** A job, and when it starts. */
export interface NewSchedule {
  /**
   * A cron expression with five fields. An optional sixth field for the seconds goes in front.
   * @maxLength 256
   */
  cron: string
  /**
   * The time zone of `cron`, such as `Europe/Lisbon`. The default is `UTC`.
   * @maxLength 64
   */
  timeZone?: string
  /** `skip`, the default: a missed run never starts. `run-once`: the latest one starts late. */
  missed?: 'skip' | 'run-once'
  /**
   * A run counts as missed if it cannot start within this time. The default is 5 minutes.
   * @min 1000
   * @max 31622400000
   */
  graceMs?: number
  /** What to do if an earlier job is still running: skip the run (`forbid`, the default), run both (`allow`), or stop the earlier job (`replace`). */
  overlap?: 'forbid' | 'allow' | 'replace'
  /**
   * The number of ended jobs that the schedule keeps, in addition to the latest successful job. The default is 5.
   * @min 1
   * @max 100
   */
  keep?: number
  /** The file, the table and the settings of a job. */
  job: NewJob
  /** Replace the schedule if it exists. */
  replace?: boolean
}

/** The node that received the request, even if it forwards other requests. */
export interface NodeResponse {
  /** The id of the machine: 32 hex digits. */
  machineId: string
  /** The name of the machine. */
  name: string
  /** The release of Jangada. */
  version: string
}

/** Traffic between two machines of the overlay is encrypted if both have WireGuard. */
export type OverlayRow =
  | {
      isEncrypted: true
    }
  | {
      isEncrypted: false
      reason: 'no-kernel-support' | 'no-wg-program' | 'unknown'
    }

/** A machine that asks to join. */
export interface PendingMachine {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The IPv4 address of the machine. */
  address: string
  /** The MAC addresses of its network cards. */
  macs: readonly string[]
  /** The SMBIOS UUID; may be empty. */
  uuid: string
  /** The hash of the machine's key. The machine shows it on its console. */
  keyHash: string
  /** When the machine asked to join. In Unix milliseconds. */
  requestedMs: number
  disks: readonly Disk[]
  /** The machine was previously admitted with a different key. */
  isReplacement: boolean
  /** Its boot profile. */
  profile: string
  /** Whether it may vote if it is admitted without options. */
  mayVote: boolean
}

/** The machines that wait for admission. */
export interface PendingMachinesResponse {
  machines: readonly PendingMachine[]
  unregistered: readonly UnregisteredMachine[]
}

/** The `[X-Fleet]` section of a unit. */
export interface PlacementRules {
  /** The id of the only machine that may run the unit, or the first 8 digits of that id. */
  machineId?: string
  /** The unit runs on every eligible machine. */
  global: boolean
  /** The unit runs only on a machine where all of these units are placed. */
  machineOf: readonly string[]
  /** Patterns of units that never share a machine with this unit. */
  conflicts: readonly string[]
  /** Patterns of units that are moved off a machine when this unit is placed on it. */
  replaces: readonly string[]
  /** For every key, the machine's label must have one of the values. */
  metadata: Record<string, readonly string[]>
  /** The unit never runs on these machines. */
  excludedMachineIds: readonly string[]
  /** The unit never runs on machines with these labels. */
  excludedMetadata: readonly {
    key: string
    value: string
  }[]
  /** The instances of a template are spread over the values of these labels. */
  spread: readonly string[]
  /** Labels that the unit prefers on its machine. With a weight below 0, the unit avoids them. */
  prefer: readonly {
    key: string
    value: string
    /** From -100 to 100. */
    weight: number
  }[]
  /** `spread` prefers the least loaded machine, `pack` the most loaded. */
  strategy: 'spread' | 'pack'
  /** 0 to 100. A unit may preempt units of lower priority. */
  priority: number
  /** `stop`: the unit is stopped when its machine is partitioned from the cluster. */
  fencing: 'keep' | 'stop'
  /** How long its machine may be cut off before the unit is fenced. */
  fencingTimeoutMs: number
  /** The time between the stop signal and SIGKILL when the unit is fenced. */
  fencingGraceMs: number
  /** A drain, a move or a preemption stops the instance only if at least this many other instances are available. */
  minAvailable: number
  /** The maximum number of the template's instances on one machine. */
  maxPerMachine?: number
  /** The units of one group are placed on one machine. */
  group?: string
  /** The unit runs only on machines of these architectures. */
  architectures?: readonly ('amd64' | 'arm64')[]
  /** The unit is a host unit. */
  needsSystemd?: true
}

/** The changes that the files would cause. Nothing has changed yet. */
export interface PlanResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  rows: readonly PlanRow[]
}

/** The planned change of one unit on one machine. */
export interface PlanRow {
  /** The name of the unit, such as `web@1.service`. */
  unit: string
  /** `replace`: the file has changed. `wait`: no machine may run the unit. `refused`: the file cannot be submitted. */
  change: 'start' | 'move' | 'replace' | 'stop' | 'stay' | 'wait' | 'refused'
  /** The id of the machine: 32 hex digits. */
  machine: string | null
  /** The name of the machine. */
  machineName: string | null
  /** The IPv4 address of the machine. */
  machineAddress: string | null
  /** For a move: the name of the machine that the unit leaves. */
  from: string | null
  /** The reason for the change; may be empty. */
  reason: string
}

export interface PlanUnitsRequest {
  /** @maxItems 1000 */
  units: readonly {
    /** @maxLength 256 */
    name: string
    /**
     * Absent when the unit exists already, or when it is an instance and its template exists.
     * @maxLength 262144
     */
    file?: string
  }[]
  replace?: boolean
}

/** The machine is being switched off, is off, or is being woken. */
export interface Power {
  /** `draining`: the machine shuts down when its units have moved. */
  state: 'draining' | 'shutting-down' | 'off' | 'waking'
  /** Why the machine is or was switched off. `lost`: a power cycle. */
  cause: 'operator' | 'idle' | 'lost'
  /** When the machine entered the state; for `off`, when its shutdown began. In Unix milliseconds. */
  sinceMs: number
}

export interface PowerOffMachineRequest {
  /** Switch the machine off even if it might not wake again, other machines need it in order to boot or wake, or its volumes are only in memory. */
  force?: boolean
}

/** A machine that is switched off. */
export interface PowerOffResponse {
  /** The id of the machine: 32 hex digits. */
  machine: string
  /** The name of the machine. */
  name: string
  /** The machine is being switched off, is off, or is being woken. */
  power: Power
}

/** How a machine was switched on. */
export interface PowerOnResponse {
  /** The id of the machine; null if it has never asked to join. */
  machine: string | null
  /** The name of the machine. */
  name: string
  /** The machine is on already, so nothing was sent. */
  isReady: boolean
  /** Absent unless its BMC has answered. */
  byBmc?: 'switched-on' | 'was-on'
  /** Why its BMC has failed, so that Wake-on-LAN was used. */
  bmcProblem?: string
  /** The name of the node that sent Wake-on-LAN packets. */
  sender: string | null
  /** The network interfaces on which the packets were sent. */
  links: readonly string[]
  /** When the node handled the request. A later boot or registration shows that the machine is on. In Unix milliseconds. */
  sentMs: number
}

/** What the loss of some machines does. */
export interface PredictedLoss {
  /** The machines or labels that were asked for. */
  name: string
  /** The names of the machines. */
  machines: readonly string[]
  /** The quorum holds, and all services, failovers and addresses come through. */
  survives: boolean
  /** A majority of the voters is left. */
  keepsQuorum: boolean
  /** The services that are affected. */
  services: readonly ServiceOutcome[]
  /** The floating addresses that lose their holder. */
  addresses: readonly {
    /** The floating address. */
    address: string
    /** The name of its next holder, if it gets one. */
    to?: string
  }[]
  /** The names of the machines that are off, and are woken. */
  woken: readonly string[]
}

/** The preferred role of a machine. The leader applies it asynchronously. */
export interface PreferenceResponse {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The role that an operator prefers; `auto` leaves the choice to the cluster. */
  preference: RolePreference
  /** The current role of the machine. */
  role: 'voter' | 'learner' | 'worker'
}

/** A boot profile with its settings. */
export interface ProfileRow {
  /** The name of the profile. */
  name: string
  settings: readonly {
    /** The name of the setting. */
    name: string
    /** Its value, as text. */
    value: string
    /** The setting is a selector, which decides which machines use the profile. */
    isMatch: boolean
  }[]
}

/** Boot profiles. */
export interface ProfilesResponse {
  profiles: readonly ProfileRow[]
}

/** What a client must know of the cluster to translate a Compose file. */
export interface ProjectInputs {
  /** The number of the current revision; 0 for a new project. */
  number: number
  services: readonly ServiceSpec[]
  /** The services with an autoscaler. A deployment keeps their `replicas`. */
  autoscaled: readonly string[]
  /** The blobs of the current revision that the cluster still has. */
  blobs: readonly string[]
  /** The names of all volumes. */
  volumes: readonly string[]
  /** The networks of the other projects. */
  otherNetworks: readonly {
    name: string
    /** The project uses the overlay network across machines, not a bridge on one machine. */
    isSpread: boolean
  }[]
  machines: readonly {
    id: string
    name: string
    /** The labels of the machine. */
    metadata: Record<string, string>
    /** Traffic between two machines of the overlay is encrypted if both have WireGuard. */
    overlay?: OverlayRow
  }[]
}

/** A set of units that are deployed as one. */
export interface ProjectRow {
  /** The name of the project. */
  name: string
  /** The number of the current revision. */
  number: number
  /** The stored revisions. The current one comes last. */
  history: readonly HistoryRow[]
  /** The status of each service, including those that are being removed. */
  services: readonly {
    /** The name of the template, or of the unit if it has none. */
    name: string
    /** The project that the service belongs to. */
    project?: string
    /** `progressing`: units are starting, stopping or being updated. `ready`: all launched units are up to date, and serve or have completed. `paused`: an update waits for a unit that has failed or has no machine. `blocked`: a unit has failed, has no machine, or waits for a stopped dependency or a missing volume. `stopped`: no unit is launched or runs. */
    phase: 'progressing' | 'ready' | 'paused' | 'blocked' | 'stopped'
    /** The phase is `stopped` because only a schedule runs the service. Absent while that is paused. */
    isScheduled?: true
    /** The launched units; those that have their wanted version; those that serve or have completed; and those that have completed. A global unit counts once for each machine. */
    counts: {
      /** @min 0 */
      wanted: number
      /** @min 0 */
      updated: number
      /** @min 0 */
      ready: number
      /** @min 0 */
      completed?: number
    }
    /** The unit that keeps the service from being ready or stopped. `reason` is empty for anonymous callers, and with the scope `monitor`. */
    waitsFor?: {
      /** @maxLength 1024 */
      unit: string
      /** @pattern ^[0-9a-f]{32}$ */
      machine?: string
      /** @maxLength 1024 */
      hash: string
      kind: 'start' | 'rollout' | 'stop' | 'dependency' | 'operator' | 'machine' | 'failure'
      /** @maxLength 1024 */
      awaited?: string
      /** @pattern ^[0-9a-f]{32}$ */
      lostMachine?: string
      isMachineFault?: true
      isOldServing?: true
      /** @maxLength 1024 */
      reason: string
    }
    /** Since when it is `progressing`, and when it counts as stalled unless it advances, in Unix milliseconds. */
    progress?: {
      /** @min 0 */
      sinceMs: number
      /** @min 0 */
      deadlineMs: number
      isStalled: boolean
      /** @min 0 */
      mostReady: number
    }
    /**
     * The digest of the image of the current revision, once it has recorded one.
     * @pattern ^sha256:[0-9a-f]{64}$
     */
    registryDigest?: string
    /**
     * Set if several replicas serve, but all on the machine with this id.
     * @pattern ^[0-9a-f]{32}$
     */
    onlyMachine?: string
    /** The unit that was last restarted after a crash, and when, in Unix milliseconds. */
    lastRestart?: {
      /** @maxLength 1024 */
      unit: string
      /** @min 0 */
      atMs: number
    }
    /** The name of the service. */
    service: string
    /**
     * The published ports as the client shows them, such as `8080->80/tcp`.
     * @maxItems 256
     */
    ports: readonly string[]
    /**
     * The `image` in the Compose file, if the cluster has built that image.
     * @maxLength 1024
     */
    builtImageName?: string
    /** Only this many instances have the newest file. */
    canaries?: number
    /** The URLs under which the cluster's proxy serves it. */
    hosts?: readonly {
      url: string
      certificate: CertificateState
    }[]
    /** A schedule with its next and last run. */
    schedule?: Schedule
  }[]
  /** The networks of its units. */
  networks: readonly {
    name: string
    /** The project uses the overlay network across machines, not a bridge on one machine. */
    isSpread: boolean
  }[]
  /** The states of the current units, and of earlier units that have not stopped yet. */
  units: readonly {
    /** The name of the unit, such as `web@1.service`. */
    name: string
    /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
    desired: DesiredState
    /** The id of the machine; null while the unit is not placed. */
    machine: string | null
    /** The name of the machine. */
    machineName: string | null
    /** The IPv4 address of the machine. */
    machineAddress: string | null
    /** The active state, as in systemd. */
    active: 'active' | 'activating' | 'deactivating' | 'inactive' | 'failed' | 'unknown'
    /** The sub state as in systemd, or one of Jangada's own: `pulling`, `waiting`, `unplaced`, `crash-pause` (like CrashLoopBackOff), `start-limit-hit` (failed on several machines, and is no longer retried), `unknown`, or `lost` (the machine is lost). */
    sub: string
    /** The image of the container. It is not public for a job instance. */
    image?: string
    /** The name of the job, if the unit is a job instance. */
    job?: string
    /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
    hash: string
    /** How many times the machine has restarted the unit. */
    restarts: number
    /** The result of the container's health check; absent without a health check. */
    health?: 'starting' | 'healthy' | 'unhealthy'
    /** The unit ran out of memory in its last finished run. */
    outOfMemory?: true
    /** The state of the newest run. Programs should read this, and not `message`. */
    run:
      | {
          state: 'none'
          isResultLost?: true
        }
      | {
          state: 'waiting'
          reason:
            | 'preparation'
            | 'resource'
            | 'dependency'
            | 'stopped-dependency'
            | 'missing-service'
            | 'unusable-volume'
            | 'volume-pool'
            | 'move'
            | 'previous-change'
            | 'engine'
            | 'placement'
            | 'report'
            | 'volume-copy'
            | 'crash-pause'
            | 'start-limit'
          /** @maxLength 1024 */
          awaited?: string
        }
      | {
          state: 'pulling'
        }
      | {
          state: 'starting'
          step: 'preparation' | 'pre-start' | 'client' | 'command' | 'post-start'
        }
      | {
          state: 'running'
          health?: 'starting' | 'healthy' | 'unhealthy'
        }
      | {
          state: 'stopping'
          cause?: 'unhealthy' | 'failed-hook' | 'stopped-dependency' | 'unconfirmed'
        }
      | {
          state: 'exited'
          next: 'restart' | 'remain' | 'end'
          isFailure: boolean
          code?: number
          signal?: number
          cause?: 'vanished' | 'unhealthy'
          hook?: 'pre-start' | 'post-start'
        }
      | {
          state: 'failed-to-start'
          step: 'pull' | 'pre-start' | 'command'
          fault: 'file' | 'machine' | 'unknown'
          next: 'restart' | 'end'
        }
      | {
          state: 'unknown'
          silent: 'engine' | 'systemd' | 'machine'
          wasReady?: true
        }
    /** During an update: the earlier run, whose container still runs. */
    oldRun?: {
      /** @maxLength 1024 */
      hash: string
      /** @maxLength 1024 */
      containerId: string
      isReady: boolean
    }
    /** Grows with each run of the unit on this machine. */
    runId?: number
    /** As in systemd; absent until the machine reports. */
    load?: 'loaded' | 'not-found' | 'error'
    /** The id of the image. The same tag can refer to different images on different machines. */
    imageDigest?: string
    /** The unit runs under the machine's systemd, not in a container. */
    isHostUnit?: true
    /** A client has asked for another file or for a restart, and the machine does not have it yet. */
    isOutdated?: true
    /** The unit must leave this machine. This row shows its old container. */
    isDisplaced?: true
    /** The id of the container, or systemd's invocation id for a host unit. */
    containerId?: string
    /** When the unit entered this state. In Unix milliseconds. */
    sinceMs?: number
    /** Why the unit does not run, or is not healthy. It may contain parts of a command line. */
    message: string
    /** The unit has ended. It runs again only when a user starts it. */
    ended?: true
    /** How far the start or the update of a unit is. Only with `verdicts=true`: in one row of each unit, and for a global unit in each row on a reachable machine. */
    verdict?: UnitVerdict
    /** The name of the service. */
    service: string
  }[]
  /** Present if a machine has the condition `OverlayUnreachable`, so that ports may not answer. */
  overlayProblem?: string
}

/** Stored secrets of a project. */
export interface ProjectSecrets {
  /** The names by which unit files refer to the secrets, in the order of the request. Each new value gets a new name. */
  names: readonly string[]
}

/** How far the services of a project are. */
export interface ProjectStatus {
  /** `progressing`: ask again. `ready`: the services are up to date, and serve or have completed. `failed`: a container has failed. `no-machine`: no machine can run a container. `blocked`: a service waits for a stopped dependency. `stopped`: a service is stopped. `rolled-back`: the cluster has undone the revision, and the earlier one is ready. */
  verdict: 'progressing' | 'ready' | 'failed' | 'no-machine' | 'blocked' | 'stopped' | 'rolled-back'
  /** The service that is not ready. */
  service?: string
  /** What that service waits for, or the cause of the rollback. */
  reason?: string
  /** `brief` has left out units, and the networks and host names of their files. */
  hasMoreUnits?: boolean
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** A set of units that are deployed as one. */
  project: ProjectRow
}

/** Projects with their units. */
export interface ProjectsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  projects: readonly ProjectRow[]
}

/** An event of the cluster. */
export interface PublicEvent {
  /** When it happened. In Unix milliseconds. */
  atMs: number
  /** For example `machine.lost`. */
  kind: string
  /** An alarm needs an operator. */
  severity: 'info' | 'warning' | 'alarm'
  /** A human-readable description of what happened, and why. */
  message: string
  /** An error code; may be empty. */
  code: string
  /** The id of the machine that the event concerns; may be empty. */
  machine: string
  /** The unit that the event concerns; may be empty. */
  unit: string
  /** The author of the event; null if it is not known. */
  author: {
    kind: 'token' | 'root' | 'leader' | 'node'
    /** The token's name or id, or the machine's name. Callers with the scope `monitor` get an empty string for tokens. */
    name: string
  } | null
}

/** The status for anonymous callers and for the scope `monitor`. Its units have only their public fields, without `message`, and its services have no reasons. */
export interface PublicStatusReport {
  /** The id of the cluster. */
  cluster: string
  /** The node that served the request. */
  node: {
    /** The id of the machine: 32 hex digits. */
    machineId: string
    /** The name of the machine. */
    name: string
    /** The release of Jangada. */
    version: string
    /** The role of this node in the Raft group, or `worker`. */
    role: string
  }
  /** Null when this node knows no leader. */
  leader: {
    memberId: number
    machineId: string | null
    name: string | null
  } | null
  /** The term of the Raft group. */
  term: number
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** How full the store is. */
  store: StoreStatus
  members: readonly MemberRow[]
  machines: readonly MachineRow[]
  /** Planned work on machines. */
  maintenance: MaintenanceStatus
  addresses: readonly FloatingAddress[]
  services: readonly ServiceRow[]
  units: readonly PublicUnitRow[]
  /** The latest events, oldest first. */
  events: readonly PublicEvent[]
  /** The machines that are booting, or have booted, over the network. */
  boots: readonly BootRow[]
  /** Empty in the public status, and for a limited token. */
  backups: readonly BackupSummary[]
  /** The oldest first. Empty in the public status. */
  systemImages: readonly {
    /** The day of the Debian archives from which the image was built. */
    date: string
    /** The number of ready machines that run it. */
    machines: number
  }[]
}

/** The public fields of a UnitRow. */
export interface PublicUnitRow {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The id of the machine; null while the unit is not placed. */
  machine: string | null
  /** The name of the machine. */
  machineName: string | null
  /** The IPv4 address of the machine. */
  machineAddress: string | null
  /** The active state, as in systemd. */
  active: 'active' | 'activating' | 'deactivating' | 'inactive' | 'failed' | 'unknown'
  /** The sub state as in systemd, or one of Jangada's own: `pulling`, `waiting`, `unplaced`, `crash-pause` (like CrashLoopBackOff), `start-limit-hit` (failed on several machines, and is no longer retried), `unknown`, or `lost` (the machine is lost). */
  sub: string
  /** The image of the container. It is not public for a job instance. */
  image?: string
  /** The name of the job, if the unit is a job instance. */
  job?: string
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** How many times the machine has restarted the unit. */
  restarts: number
  /** The result of the container's health check; absent without a health check. */
  health?: 'starting' | 'healthy' | 'unhealthy'
  /** The unit ran out of memory in its last finished run. */
  outOfMemory?: true
}

/** The result of a pull. */
export interface PullResponse {
  /** The number of the current revision, after the pull. */
  number: number
  /** The digest that the tag has in the registry. */
  registryDigest: string
  /** The units that get the image, each in its turn. */
  units: readonly UnitChangeResponse[]
  /** The number of instances that keep a different file. */
  otherInstances: number
}

export interface PutKeyRequest {
  value: string
  /** How values are encoded. The default is text where possible. */
  encoding?: KvEncoding
  /** The id of a lease. The key is deleted when the lease ends. */
  lease?: string
}

/** The state of the quorum. */
export interface QuorumResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The state as one line of text. */
  summary: string
  /** The number of voters. */
  voters: number
  /** The configured number of voters. */
  targetVoters: number
  /** The number of voters that must agree. */
  majority: number
  /** How many more voters can fail before the quorum is lost. Negative if it is already lost; null without a leader. */
  failureTolerance: number | null
  /** The feature level of the cluster. */
  featureLevel: number
  /** The membership change that the leader cannot make yet; empty if there is none. */
  pendingChange: string
  members: readonly QuorumRow[]
}

/** A member as the leader sees it. The last four fields are null while no leader answers. */
export interface QuorumRow {
  /** The member id. */
  id: number
  /** The name of the machine. */
  name: string
  /** A learner has the log, but does not vote. */
  role: 'voter' | 'learner'
  /** The member is the leader. */
  isLeader: boolean
  /** Whether the member answers the leader. */
  isReachable: boolean | null
  /** The time since the member last responded; 0 while it is reachable. */
  silentMs: number | null
  /** The age of the oldest write that the member lacks; 0 for none. */
  lagMs: number | null
  /** The number of log entries that the member lacks. */
  lagEntries: number | null
}

/** The units that would be placed better elsewhere. */
export interface RebalanceResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  moves: readonly {
    /** The name of the unit, such as `web@1.service`. */
    unit: string
    /** The id and the name of a machine. */
    from: MachineReference
    /** The id and the name of a machine. */
    to: MachineReference
    /** A human-readable reason. */
    why: string
  }[]
}

/** The progress of a reboot. */
export interface RebootResponse {
  /** The last rolling reboot; null if there was none. */
  reboot: {
    /** `failed`: no more machines reboot until an operator resumes the reboot. */
    state: 'running' | 'failed' | 'done'
    /** No further machine begins its turn. */
    isCancelled?: true
    /**
     * Why the reboot waits or has failed; empty while it makes progress.
     * @maxLength 1024
     */
    reason: string
  } | null
  /** The machines that were requested. */
  machines: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    state: 'waiting' | 'draining' | 'rebooting' | 'failed' | 'rebooted' | 'skipped'
    /** Why the machine is not rebooted. */
    skipReason?: string
  }[]
}

/** The receiver that was changed. */
export interface ReceiverName {
  /** The name of the receiver. */
  name: string
}

/** An alert receiver. */
export interface ReceiverRow {
  /** The name of the receiver. */
  name: string
  kind: 'webhook' | 'slack' | 'email'
  /** The addresses to which e-mail is sent. */
  recipients: readonly string[]
  /** When the receiver was added or changed. In Unix milliseconds. */
  changedMs: number
  /** The number of notifications waiting for delivery. */
  waiting: number
  /** When the receiver last accepted a notification. In Unix milliseconds. */
  deliveredMs: number | null
  /** Why the last attempt with the current settings failed, such as `HTTP 503`. */
  failure: string | null
}

export type ReceiverSettings =
  | {
      /** `webhook` gets the payload of Alertmanager's webhooks. */
      kind: 'webhook' | 'slack'
      /**
       * An http or https URL. It may contain a user and a password. No response shows it.
       * @maxLength 4096
       */
      url: string
      /**
       * The size limit of a notification. The default is 4000.
       * @min 4000
       */
      maxBytes?: number
    }
  | {
      kind: 'email'
      /**
       * `smtp://HOST[:587]` for STARTTLS, or `smtps://HOST[:465]`.
       * @maxLength 4096
       */
      url: string
      login?: {
        /**
         * @minLength 1
         * @maxLength 256
         */
        username: string
        /**
         * @minLength 1
         * @maxLength 1024
         */
        password: string
      }
      /**
       * @maxLength 254
       * @pattern ^[^\s@,;:<>()"]+@[^\s@,;:<>()"]+$
       */
      from: string
      /**
       * @maxItems 16
       * @minItems 1
       */
      to: readonly string[]
      /**
       * The size limit of a notification. The default is 4000.
       * @min 4000
       */
      maxBytes?: number
    }

/** The result of sending a test alert. */
export interface ReceiverTest {
  /** The name of the receiver. */
  name: string
  /** Why the delivery failed, such as `HTTP 404`. Null if it succeeded. */
  failure: string | null
}

/** The alert receivers. */
export interface ReceiversResponse {
  receivers: readonly ReceiverRow[]
}

/** The registries with credentials. */
export interface RegistriesResponse {
  registries: readonly RegistryRow[]
}

/** The credentials were removed. */
export interface RegistryRemoved {
  /** The host of the registry, with its port if it has one. */
  registry: string
}

/** The credentials of a registry. Only the machines that pull images receive the password. */
export interface RegistryRow {
  /** The host of the registry, with its port if it has one. */
  registry: string
  username: string
  /** When the credentials were last set. In Unix milliseconds. */
  changedMs: number
}

/** A `jangada` binary, or a system image. */
export interface Release {
  /**
   * The digest of the first binary, or of the root image in a system image.
   * @pattern ^[0-9a-f]{64}$
   */
  sha256: string
  /**
   * The id of a system image. It covers all files and the kernel arguments.
   * @pattern ^[0-9a-f]{32}$
   */
  imageId?: string
  /**
   * The version of the binary or image.
   * @maxLength 1024
   */
  version: string
  /**
   * The highest feature level that the binary knows. 0 for a system image.
   * @min 0
   */
  featureLevel: number
  /**
   * The binary for each architecture. Absent for a system image.
   * @maxItems 8
   */
  binaries?: readonly {
    architecture: 'amd64' | 'arm64'
    /** @pattern ^[0-9a-f]{64}$ */
    sha256: string
    /** @min 0 */
    size: number
    /** @maxLength 1024 */
    version: string
    /** @min 0 */
    featureLevel: number
  }[]
}

export interface RemoveMachineRequest {
  /** Leave even if some units have not moved yet, the machine is lost, or the cluster would tolerate fewer failures afterwards. */
  force?: boolean
  /** Confirms that the machine is switched off. Its units with Fencing=stop then start elsewhere, even if it has not reported that they stopped. */
  isOff?: boolean
}

/** The resource was removed. */
export interface Removed {
  /** Its name. */
  name: string
}

export interface RenewMachineCertificateRequest {
  /** @maxLength 16384 */
  csrPem: string
  /** @maxItems 16 */
  addresses: readonly string[]
}

/** A renewed certificate. */
export interface RenewalResponse {
  /** The new certificate of the machine. */
  certificatePem: string
}

/** The requests of the last minute. */
export interface RequestsResponse {
  /** Empty without a leader, or if no proxy has been measured. */
  requests: readonly RequestsRow[]
}

/** The mean rates of a host name or a service. */
export interface RequestsRow {
  /** A host name also counts the proxy's own responses. */
  kind: 'host' | 'service'
  /** The host name or the service. */
  name: string
  /** All responses. */
  requestsPerSecond: number
  /** Successes. */
  status2xxPerSecond: number
  /** Redirects. */
  status3xxPerSecond: number
  /** Client errors. */
  status4xxPerSecond: number
  /** Server errors. */
  status5xxPerSecond: number
  /** An estimate of the median; null without requests. */
  latencyP50Ms: number | null
  /** The same for the 95th percentile. */
  latencyP95Ms: number | null
}

export interface ReserveDhcpLeaseRequest {
  /**
   * Defaults to the client's current address.
   * @maxLength 64
   */
  address?: string
}

export interface RestartProjectRequest {
  /**
   * If absent or empty, all services.
   * @maxItems 200
   */
  services?: readonly string[]
  /**
   * The time between the stop signal and SIGKILL, for this request only.
   * @min 0
   * @max 86400000
   */
  stopGraceMs?: number
}

export interface RestartUnitsRequest {
  /**
   * @maxItems 20000
   * @minItems 1
   */
  units: readonly string[]
}

/** A revision of a project. */
export interface RevisionResponse {
  /** The number of the revision. The first one is 1. */
  number: number
  services: readonly ServiceSpec[]
  /** The services with an autoscaler. A deployment keeps their `replicas`. */
  autoscaled: readonly string[]
  /** The digests of the images that the services have recorded. */
  images: readonly {
    service: string
    digest: string
  }[]
}

/** What the loss of one machine would take down. */
export interface RisksResponse {
  /** One for each service. */
  risks: readonly {
    /** The name of its template, or of its only unit. */
    service: string
    /** It belongs to the project. Other services are listed only for a broken promise. */
    isOwn: boolean
    /** It has a failover, several replicas or a host name, and waiting does not help. */
    breaksPromise: boolean
    /** The name of the machine. Not for a limited token. */
    machine?: string
    /** Why it would stay down. Not for a limited token. */
    reason?: string
    /** What would help. */
    hint?: string
  }[]
  /** How many services of others with a broken promise the token may not see. */
  hidden: number
  /** False if the cluster is too large to check each machine in this request. */
  isComplete: boolean
}

export interface RollBackProjectRequest {
  /**
   * The revision to restore. The default is the previous one.
   * @min 1
   */
  to?: number
  /**
   * The request is refused unless this is the number of the current revision.
   * @min 1
   */
  basedOn?: number
}

export interface RollBackUnitRequest {
  /**
   * The revision to restore. The default is the previous one.
   * @min 1
   */
  to?: number
  /**
   * The request is refused unless this is the number of the current revision.
   * @min 1
   */
  basedOn?: number
}

/** The result of a rollback. */
export interface RollbackResponse {
  /** The number of the current revision, after the rollback. */
  number: number
  /** The number of the revision whose file was restored. */
  restored: number
  /** The units that get the file, each in its turn. */
  units: readonly UnitChangeResponse[]
  /** The number of instances that keep a different file. */
  otherInstances: number
}

export interface RotateCaRequest {
  /** Begin a new rotation even if the previous one is still in progress. */
  force?: boolean
}

export interface RunTransactionRequest {
  compare?: readonly {
    key: string
    target: 'value' | 'version' | 'createRevision' | 'modRevision'
    is?: '=' | '!=' | '<' | '>'
    /** The operand: a number, or for the target `value` a string (null if the key does not exist). */
    to: string | number | null
    /** How values are encoded. The default is text where possible. */
    encoding?: KvEncoding
  }[]
  then?: readonly {
    op: 'put' | 'delete' | 'get'
    key?: string
    prefix?: string
    from?: string
    end?: string
    value?: string
    /** How values are encoded. The default is text where possible. */
    encoding?: KvEncoding
    lease?: string
    /**
     * @min 1
     * @max 1000
     */
    limit?: number
    /**
     * @min 1
     * @max 9007199254740991
     */
    revision?: number
    keysOnly?: boolean
  }[]
  else?: readonly {
    op: 'put' | 'delete' | 'get'
    key?: string
    prefix?: string
    from?: string
    end?: string
    value?: string
    /** How values are encoded. The default is text where possible. */
    encoding?: KvEncoding
    lease?: string
    /**
     * @min 1
     * @max 1000
     */
    limit?: number
    /**
     * @min 1
     * @max 9007199254740991
     */
    revision?: number
    keysOnly?: boolean
  }[]
}

/** Work that is in progress. */
export interface RunningOperation {
  /** For example `the drain of n2`. */
  title: string
  /** When it began. In Unix milliseconds. */
  sinceMs: number
  /** It has made no progress for so long that an alert fires. */
  isStalled: boolean
  /** The command that tells more. */
  next: string
}

/** The work that is in progress. */
export interface RunningOperations {
  operations: readonly RunningOperation[]
}

/** A schedule with its next and last run. */
export interface Schedule {
  /** The name of the schedule. Its jobs are named `NAME-TIME`. */
  name: string
  /**
   * A cron expression with five fields. An optional sixth field for the seconds goes in front.
   * @maxLength 256
   */
  cron: string
  /**
   * The time zone of `cron`, such as `Europe/Lisbon`. The default is `UTC`.
   * @maxLength 64
   */
  timeZone: string
  /** `skip`, the default: a missed run never starts. `run-once`: the latest one starts late. */
  missed: 'skip' | 'run-once'
  /**
   * A run counts as missed if it cannot start within this time. The default is 5 minutes.
   * @min 1000
   * @max 31622400000
   */
  graceMs: number
  /** What to do if an earlier job is still running: skip the run (`forbid`, the default), run both (`allow`), or stop the earlier job (`replace`). */
  overlap: 'forbid' | 'allow' | 'replace'
  /**
   * The number of ended jobs that the schedule keeps, in addition to the latest successful job. The default is 5.
   * @min 1
   * @max 100
   */
  keep: number
  /** The schedule starts no jobs. */
  isPaused: boolean
  /** When the next run is due. Null while the schedule is paused. In Unix milliseconds. */
  nextMs: number | null
  /** Null before the first run. */
  lastRun: {
    /** When the run was due. In Unix milliseconds. */
    scheduledMs: number
    /** `failed`: the job could not be created. */
    outcome: 'started' | 'skipped' | 'missed' | 'failed'
    /** Why no job was started. Otherwise empty. */
    reason: string
  } | null
  /** The latest job of the schedule. Null if it has none, or if that job is removed. */
  lastJob: {
    name: string
    state: 'running' | 'succeeded' | 'failed' | 'stopped'
  } | null
}

/** The schedule after a change. */
export interface ScheduleChange {
  /** A schedule with its next and last run. */
  schedule: Schedule
}

/** The schedules of the cluster. */
export interface SchedulesResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** Sorted by name. */
  schedules: readonly Schedule[]
}

/** A secret. The API never returns its value: only the machines that run its units receive it. */
export interface SecretRow {
  /** The name by which unit files refer to the secret. */
  name: string
  /** When the value last changed. In Unix milliseconds. */
  changedMs: number
  /** Patterns of the units that may use the secret; null: every unit. */
  allowed: readonly string[] | null
  /** The units whose files refer to the secret. */
  units: readonly string[]
  /** The projects, jobs and schedules that may need the secret later, for example in a rollback. Each is `project/NAME`, `job/NAME` or `schedule/NAME`. */
  keptFor: readonly string[]
}

/** All secrets. */
export interface SecretsResponse {
  secrets: readonly SecretRow[]
}

/** What a request has asked of a service. */
export interface ServiceChange {
  /** The name of the service. */
  name: string
  /** `started`: the service was not ready, and its file is the same. */
  change:
    'created' | 'updated' | 'scaled' | 'restarted' | 'started' | 'stopped' | 'removed' | 'none'
}

/** What a loss does to a service. */
export interface ServiceOutcome {
  /** The name of its template, or of its only unit. */
  service: string
  /** `serves`: a healthy container keeps running. `moves`: it stops while a drain moves its volumes. `down`: none runs, and none is replaced. */
  outcome: 'serves' | 'restarts' | 'moves' | 'fails-over' | 'down'
  /** How many it has now. */
  containers: number
  /** How many of them stop. */
  stopped: number
  /** How many of those start again. */
  replaced: number
  /** The names of the machines on which they start. */
  to: readonly string[]
  /** How long the cluster waits before it starts the last of them. */
  afterMs?: number
  /** A failover loses the writes of at most this long. */
  lossMs?: number
  /** Why a container is not replaced. */
  reason?: string
  /** What would help. */
  hint?: string
  /** The cluster is about to remove the reason. */
  isPending?: boolean
  /** A service that stays down, and on which this one depends. */
  lacks?: string
  /** A service that is away for a while, and on which this one depends. */
  awaits?: string
  /** What the service has asked for in vain. */
  brokenPromise?: 'failover' | 'replicas' | 'host-name'
}

/** A service, as the leader judges it. */
export interface ServiceRow {
  /** The name of the template, or of the unit if it has none. */
  name: string
  /** The project that the service belongs to. */
  project?: string
  /** `progressing`: units are starting, stopping or being updated. `ready`: all launched units are up to date, and serve or have completed. `paused`: an update waits for a unit that has failed or has no machine. `blocked`: a unit has failed, has no machine, or waits for a stopped dependency or a missing volume. `stopped`: no unit is launched or runs. */
  phase: 'progressing' | 'ready' | 'paused' | 'blocked' | 'stopped'
  /** The phase is `stopped` because only a schedule runs the service. Absent while that is paused. */
  isScheduled?: true
  /** The launched units; those that have their wanted version; those that serve or have completed; and those that have completed. A global unit counts once for each machine. */
  counts: {
    /** @min 0 */
    wanted: number
    /** @min 0 */
    updated: number
    /** @min 0 */
    ready: number
    /** @min 0 */
    completed?: number
  }
  /** The unit that keeps the service from being ready or stopped. `reason` is empty for anonymous callers, and with the scope `monitor`. */
  waitsFor?: {
    /** @maxLength 1024 */
    unit: string
    /** @pattern ^[0-9a-f]{32}$ */
    machine?: string
    /** @maxLength 1024 */
    hash: string
    kind: 'start' | 'rollout' | 'stop' | 'dependency' | 'operator' | 'machine' | 'failure'
    /** @maxLength 1024 */
    awaited?: string
    /** @pattern ^[0-9a-f]{32}$ */
    lostMachine?: string
    isMachineFault?: true
    isOldServing?: true
    /** @maxLength 1024 */
    reason: string
  }
  /** Since when it is `progressing`, and when it counts as stalled unless it advances, in Unix milliseconds. */
  progress?: {
    /** @min 0 */
    sinceMs: number
    /** @min 0 */
    deadlineMs: number
    isStalled: boolean
    /** @min 0 */
    mostReady: number
  }
  /**
   * The digest of the image of the current revision, once it has recorded one.
   * @pattern ^sha256:[0-9a-f]{64}$
   */
  registryDigest?: string
  /**
   * Set if several replicas serve, but all on the machine with this id.
   * @pattern ^[0-9a-f]{32}$
   */
  onlyMachine?: string
  /** The unit that was last restarted after a crash, and when, in Unix milliseconds. */
  lastRestart?: {
    /** @maxLength 1024 */
    unit: string
    /** @min 0 */
    atMs: number
  }
}

/** A service of a project. */
export interface ServiceSpec {
  /**
   * The name of the service.
   * @pattern ^[a-zA-Z0-9][a-zA-Z0-9._-]{0,127}$
   */
  name: string
  /** The number of instances, or `global` for one unit that runs on every machine. */
  replicas: number | 'global'
  /** A schedule runs `file` as a job: `cron`, `timeZone` and `missed` are those of a schedule, `attempts` and `timeoutMs` those of a job. Set `replicas` to 0. */
  schedule?: {
    /** @maxLength 256 */
    cron: string
    /** @maxLength 64 */
    timeZone?: string
    missed?: 'skip' | 'run-once'
    /**
     * @min 1
     * @max 100
     */
    attempts?: number
    /**
     * @min 1
     * @max 31622400000
     */
    timeoutMs?: number
  }
  /**
   * The published ports as the client shows them, such as `8080->80/tcp`.
   * @maxItems 256
   */
  ports: readonly string[]
  /** Only if the cluster builds the image. The image is not rebuilt while `inputs` is unchanged. The node sets `isUnprivileged` if an unprivileged caller submitted the build. Do not reuse such an image for a privileged service. */
  build?: {
    /** @maxLength 1024 */
    inputs: string
    /** @maxLength 1024 */
    image: string
    isUnprivileged?: boolean
  }
  /**
   * The `image` in the Compose file, if the cluster has built that image.
   * @maxLength 1024
   */
  builtImageName?: string
  /**
   * The service's part of the Compose files, before variables were replaced. The dashboard shows it. A revision keeps up to 32 KiB of these texts. A change of the text alone adds no revision, and is not stored.
   * @maxLength 32768
   */
  composeText?: string
  /**
   * The unit file of each instance.
   * @maxLength 262144
   */
  file: string
  /** Only the first `replicas` instances have `file`. The others have `otherFile`. */
  canary?: {
    /**
     * @min 1
     * @max 5000
     */
    replicas: number
    /** @maxLength 262144 */
    otherFile: string
  }
}

/** A unit of a service, on one machine. */
export interface ServiceUnit {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The id of the machine; null while the unit is not placed. */
  machine: string | null
  /** The name of the machine. */
  machineName: string | null
  /** The IPv4 address of the machine. */
  machineAddress: string | null
  /** The active state, as in systemd. */
  active: 'active' | 'activating' | 'deactivating' | 'inactive' | 'failed' | 'unknown'
  /** The sub state as in systemd, or one of Jangada's own: `pulling`, `waiting`, `unplaced`, `crash-pause` (like CrashLoopBackOff), `start-limit-hit` (failed on several machines, and is no longer retried), `unknown`, or `lost` (the machine is lost). */
  sub: string
  /** The image of the container. It is not public for a job instance. */
  image?: string
  /** The name of the job, if the unit is a job instance. */
  job?: string
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** How many times the machine has restarted the unit. */
  restarts: number
  /** The result of the container's health check; absent without a health check. */
  health?: 'starting' | 'healthy' | 'unhealthy'
  /** The unit ran out of memory in its last finished run. */
  outOfMemory?: true
  /** The state of the newest run. Programs should read this, and not `message`. */
  run:
    | {
        state: 'none'
        isResultLost?: true
      }
    | {
        state: 'waiting'
        reason:
          | 'preparation'
          | 'resource'
          | 'dependency'
          | 'stopped-dependency'
          | 'missing-service'
          | 'unusable-volume'
          | 'volume-pool'
          | 'move'
          | 'previous-change'
          | 'engine'
          | 'placement'
          | 'report'
          | 'volume-copy'
          | 'crash-pause'
          | 'start-limit'
        /** @maxLength 1024 */
        awaited?: string
      }
    | {
        state: 'pulling'
      }
    | {
        state: 'starting'
        step: 'preparation' | 'pre-start' | 'client' | 'command' | 'post-start'
      }
    | {
        state: 'running'
        health?: 'starting' | 'healthy' | 'unhealthy'
      }
    | {
        state: 'stopping'
        cause?: 'unhealthy' | 'failed-hook' | 'stopped-dependency' | 'unconfirmed'
      }
    | {
        state: 'exited'
        next: 'restart' | 'remain' | 'end'
        isFailure: boolean
        code?: number
        signal?: number
        cause?: 'vanished' | 'unhealthy'
        hook?: 'pre-start' | 'post-start'
      }
    | {
        state: 'failed-to-start'
        step: 'pull' | 'pre-start' | 'command'
        fault: 'file' | 'machine' | 'unknown'
        next: 'restart' | 'end'
      }
    | {
        state: 'unknown'
        silent: 'engine' | 'systemd' | 'machine'
        wasReady?: true
      }
  /** During an update: the earlier run, whose container still runs. */
  oldRun?: {
    /** @maxLength 1024 */
    hash: string
    /** @maxLength 1024 */
    containerId: string
    isReady: boolean
  }
  /** Grows with each run of the unit on this machine. */
  runId?: number
  /** As in systemd; absent until the machine reports. */
  load?: 'loaded' | 'not-found' | 'error'
  /** The id of the image. The same tag can refer to different images on different machines. */
  imageDigest?: string
  /** The unit runs under the machine's systemd, not in a container. */
  isHostUnit?: true
  /** A client has asked for another file or for a restart, and the machine does not have it yet. */
  isOutdated?: true
  /** The unit must leave this machine. This row shows its old container. */
  isDisplaced?: true
  /** The id of the container, or systemd's invocation id for a host unit. */
  containerId?: string
  /** When the unit entered this state. In Unix milliseconds. */
  sinceMs?: number
  /** Why the unit does not run, or is not healthy. It may contain parts of a command line. */
  message: string
  /** The unit has ended. It runs again only when a user starts it. */
  ended?: true
  /** How far the start or the update of a unit is. Only with `verdicts=true`: in one row of each unit, and for a global unit in each row on a reachable machine. */
  verdict?: UnitVerdict
  /** The number of the newest revision in the history that has the unit's file, or that of its old run while that goes on. Absent if none has it. */
  revision?: number
  /** Its service was removed from the project, whose history may be gone already. */
  isBeingRemoved?: true
  /** Where the unit answers while it serves, such as `https://shop.example.com`, `10.0.0.2:8080` or `10.0.0.2:53/udp`: its first 16 host names and fixed published ports. Empty for callers with the scope `monitor`. */
  addresses: readonly string[]
}

/** The services of the cluster. */
export interface ServicesResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  services: readonly {
    /** The name of the template, or of the unit if it has none. */
    name: string
    /** The project that the service belongs to. */
    project?: string
    /** `progressing`: units are starting, stopping or being updated. `ready`: all launched units are up to date, and serve or have completed. `paused`: an update waits for a unit that has failed or has no machine. `blocked`: a unit has failed, has no machine, or waits for a stopped dependency or a missing volume. `stopped`: no unit is launched or runs. */
    phase: 'progressing' | 'ready' | 'paused' | 'blocked' | 'stopped'
    /** The phase is `stopped` because only a schedule runs the service. Absent while that is paused. */
    isScheduled?: true
    /** The launched units; those that have their wanted version; those that serve or have completed; and those that have completed. A global unit counts once for each machine. */
    counts: {
      /** @min 0 */
      wanted: number
      /** @min 0 */
      updated: number
      /** @min 0 */
      ready: number
      /** @min 0 */
      completed?: number
    }
    /** The unit that keeps the service from being ready or stopped. `reason` is empty for anonymous callers, and with the scope `monitor`. */
    waitsFor?: {
      /** @maxLength 1024 */
      unit: string
      /** @pattern ^[0-9a-f]{32}$ */
      machine?: string
      /** @maxLength 1024 */
      hash: string
      kind: 'start' | 'rollout' | 'stop' | 'dependency' | 'operator' | 'machine' | 'failure'
      /** @maxLength 1024 */
      awaited?: string
      /** @pattern ^[0-9a-f]{32}$ */
      lostMachine?: string
      isMachineFault?: true
      isOldServing?: true
      /** @maxLength 1024 */
      reason: string
    }
    /** Since when it is `progressing`, and when it counts as stalled unless it advances, in Unix milliseconds. */
    progress?: {
      /** @min 0 */
      sinceMs: number
      /** @min 0 */
      deadlineMs: number
      isStalled: boolean
      /** @min 0 */
      mostReady: number
    }
    /**
     * The digest of the image of the current revision, once it has recorded one.
     * @pattern ^sha256:[0-9a-f]{64}$
     */
    registryDigest?: string
    /**
     * Set if several replicas serve, but all on the machine with this id.
     * @pattern ^[0-9a-f]{32}$
     */
    onlyMachine?: string
    /** The unit that was last restarted after a crash, and when, in Unix milliseconds. */
    lastRestart?: {
      /** @maxLength 1024 */
      unit: string
      /** @min 0 */
      atMs: number
    }
    /** A schedule with its next and last run. */
    schedule?: Schedule
    /** Only with `units=true`. */
    units?: readonly ServiceUnit[]
    /** `brief=true` has left out some units. */
    hasMoreUnits?: true
  }[]
}

export interface SetQuotaRequest {
  /**
   * @min 1048576
   * @max 68719476736
   */
  quotaBytes: number
}

export interface SetRegistryRequest {
  /**
   * @minLength 1
   * @maxLength 1024
   * @pattern ^[^\p{Cc}\u061c\u200e\u200f\u2028\u2029\u202a-\u202e\u2066-\u2069]*$
   */
  username: string
  /**
   * @minLength 1
   * @maxLength 8192
   */
  password: string
}

export interface SetRolePreferenceRequest {
  /** `as-is` pins the current role. */
  preference: 'auto' | 'voter' | 'worker' | 'as-is'
  /** Accept that the cluster would tolerate fewer failures afterwards. */
  force?: boolean
}

export interface SetSecretRequest {
  /**
   * If absent, only `allowed` changes.
   * @maxLength 87384
   */
  value?: string
  /** How `value` is encoded. The default is `utf8`. */
  encoding?: 'utf8' | 'base64'
  /**
   * Patterns of the units that may use the secret, as for tokens, or `project/NAME`. If absent, an existing secret keeps its patterns, and a new secret is available to all units.
   * @maxItems 64
   * @minItems 1
   */
  allowed?: readonly string[]
  /** Whether a different value restarts the units that use the secret. The default is true. */
  restart?: boolean
}

export interface SetUnitStateRequest {
  desired: 'inactive' | 'loaded' | 'launched'
  /**
   * Only with `loaded`: the time between the stop signal and SIGKILL, for this stop only. If absent, a new stop uses the time in the unit file, and a stop that has begun keeps its time.
   * @min 0
   * @max 86400000
   */
  stopGraceMs?: number
}

/** The settings of the cluster. */
export interface SettingsResponse {
  settings: readonly {
    /** The name of the setting. */
    name: string
    /** Its value, as text. */
    value: string
    /** The setting has its default value. */
    isDefault: boolean
    /** The accepted values, as text. */
    values: string
    /** The purpose of the setting. */
    description: string
  }[]
}

/** Alerts that match all of its matchers are not sent. */
export interface SilenceRow {
  id: string
  /** Some of `rule`, `machine` (its name), `project` and `unit`. */
  matchers: Record<string, string>
  reason: string
  /** The author, such as `token alice`; `drain` for the silence of a drained machine. */
  by: string
  /** When the silence began. In Unix milliseconds. */
  createdMs: number
  /** The time until it ends. The leader updates it about twice a minute. */
  leftMs: number
}

/** The silences in force. */
export interface SilencesResponse {
  /** The one that ends first comes first. */
  silences: readonly SilenceRow[]
}

/** What is left if all machines are gone for good. */
export interface SiteLoss {
  /** A current backup elsewhere has all data that is not excluded, and the last verification has succeeded. */
  survives: boolean
  /** The newest backup of the best target. Absent if there is none. */
  restore?: {
    /** When the backup began, in Unix milliseconds. */
    startedMs: number
    /** The volumes that it has. Absent if there are over 1,000. */
    volumes?: readonly string[]
    /** The time since the backup began. */
    lossMs: number
    /** The data that it should have, and does not: `VOLUME`, or `SERVICE:PATH`. */
    lacks: readonly string[]
    /** The data that it leaves out on purpose. */
    excluded: readonly string[]
    /** Those of both that the next backup will not have either. */
    leftOut: readonly {
      /** `VOLUME`, or `SERVICE:PATH`. */
      name: string
      reason:
        | 'removed-machine'
        | 'anonymous'
        | 'host-path'
        | 'uploaded'
        | 'driver'
        | 'per-machine'
        | 'disposable'
        | 'excluded'
    }[]
    /** The time since a backup of its target was last read back. */
    verifiedAgoMs?: number
    /** The last attempt to read a backup back has failed. */
    hasFailedVerification: boolean
    /** A later backup has failed, or is overdue. The repository may be gone. */
    isBehind: boolean
    /** The target is a directory on one of the machines. */
    isOnSite: boolean
  }
}

/** False when the response is current; otherwise its age. */
export type Staleness =
  | false
  | {
      /** The data is at least this old. */
      forMs: number
    }

export interface StartBackupTaskRequest {
  /** A target of this cluster needs only `url`. */
  source: BackupSource
  request: {
    kind: 'backup' | 'verify' | 'restore'
    /**
     * By default the newest one for the request.
     * @maxLength 64
     */
    backup?: string
    /**
     * Restores only this.
     * @maxLength 64
     */
    project?: string
    /**
     * Restores only this.
     * @pattern ^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$
     */
    volume?: string
    /**
     * The volume that gets the data of `volume`.
     * @pattern ^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$
     */
    as?: string
    /** A restore only chooses its backup and checks the request. */
    isDryRun?: boolean
    /** Without it, a restore that meets existing volumes changes nothing. */
    existing?: 'keep' | 'replace'
    /** The lost machines with existing volumes are switched off. */
    isOwnerOff?: boolean
  }
}

export interface StartProjectRequest {
  /**
   * If absent or empty, all services.
   * @maxItems 200
   */
  services?: readonly string[]
  /**
   * The time between the stop signal and SIGKILL, for this request only.
   * @min 0
   * @max 86400000
   */
  stopGraceMs?: number
}

export interface StartRebootRequest {
  /**
   * The names or ids of the machines. The leader chooses their order.
   * @maxItems 4096
   * @minItems 1
   */
  machines: readonly string[]
}

/** A new job. */
export interface StartedJob {
  /** A job and its progress. */
  job: JobSummary
  /** The settings of the file that have no effect, or an unexpected effect. */
  warnings: readonly {
    file: string
    /** The line number; 0 if the warning is not about a specific line. */
    line: number
    reason: string
  }[]
}

/** The public status of a cluster with the setting `status=counts`. */
export interface StatusCounts {
  /** The id of the cluster. */
  cluster: string
  /** The node that served the request. */
  node: {
    /** The id of the machine: 32 hex digits. */
    machineId: string
    /** The name of the machine. */
    name: string
    /** The release of Jangada. */
    version: string
    /** The role of this node in the Raft group, or `worker`. */
    role: string
  }
  /** Null when this node knows no leader. */
  leader: {
    memberId: number
    machineId: string | null
    name: string | null
  } | null
  /** The term of the Raft group. */
  term: number
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  counts: {
    /** The number of members. */
    members: number
    machines: {
      ready: number
      off: number
      lost: number
      left: number
    }
    /** The number of units in each active state. A global unit counts once per machine. Job instances are not counted. */
    units: Record<string, number>
  }
}

/** The status of the cluster. */
export interface StatusReport {
  /** The id of the cluster. */
  cluster: string
  /** The node that served the request. */
  node: {
    /** The id of the machine: 32 hex digits. */
    machineId: string
    /** The name of the machine. */
    name: string
    /** The release of Jangada. */
    version: string
    /** The role of this node in the Raft group, or `worker`. */
    role: string
  }
  /** Null when this node knows no leader. */
  leader: {
    memberId: number
    machineId: string | null
    name: string | null
  } | null
  /** The term of the Raft group. */
  term: number
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** How full the store is. */
  store: StoreStatus
  members: readonly MemberRow[]
  machines: readonly MachineRow[]
  /** Planned work on machines. */
  maintenance: MaintenanceStatus
  addresses: readonly FloatingAddress[]
  services: readonly ServiceRow[]
  units: readonly UnitRow[]
  /** The latest events, oldest first. */
  events: readonly PublicEvent[]
  /** The machines that are booting, or have booted, over the network. */
  boots: readonly BootRow[]
  /** Empty in the public status, and for a limited token. */
  backups: readonly BackupSummary[]
  /** The oldest first. Empty in the public status. */
  systemImages: readonly {
    /** The day of the Debian archives from which the image was built. */
    date: string
    /** The number of ready machines that run it. */
    machines: number
  }[]
}

export interface StopProjectRequest {
  /**
   * If absent or empty, all services.
   * @maxItems 200
   */
  services?: readonly string[]
  /**
   * The time between the stop signal and SIGKILL, for this request only.
   * @min 0
   * @max 86400000
   */
  stopGraceMs?: number
}

/** How full the store is. */
export interface StoreStatus {
  /** Null when no member answers. */
  usedBytes: number | null
  /** The quota without the part that is reserved for the system. */
  userQuotaBytes: number | null
  /** When the store began to refuse writes; null while it accepts them. In Unix milliseconds. */
  fullSinceMs: number | null
}

/** A new or replaced schedule. */
export interface StoredSchedule {
  /** A schedule with its next and last run. */
  schedule: Schedule
  /** The settings of the file that have no effect, or an unexpected effect. */
  warnings: readonly {
    file: string
    /** The line number; 0 if the warning is not about a specific line. */
    line: number
    reason: string
  }[]
}

/** A secret after it was stored. */
export interface StoredSecret {
  /** The name by which unit files refer to the secret. */
  name: string
  /** When the value last changed. In Unix milliseconds. */
  changedMs: number
  /** Patterns of the units that may use the secret; null: every unit. */
  allowed: readonly string[] | null
  /** The units whose files refer to the secret. */
  units: readonly string[]
  /** The projects, jobs and schedules that may need the secret later, for example in a rollback. Each is `project/NAME`, `job/NAME` or `schedule/NAME`. */
  keptFor: readonly string[]
  /** False if the request had no value, or the value that the secret already had. */
  isValueChanged: boolean
  /** The units that the cluster now restarts with the new value. */
  restarting: readonly string[]
  /** The healthy units that keep the earlier value, apart from instances of jobs and one-off containers. */
  notRestarting: readonly string[]
  /** The entries that `allowed` lacks for the units and schedules that use the secret. */
  leftOut: readonly string[]
}

export interface SubmitUnitRequest {
  /**
   * Absent when the unit exists already, or when it is an instance and its template exists.
   * @maxLength 262144
   */
  file?: string
  /** If absent, the desired state does not change, and a new unit is `inactive`. */
  desired?: 'inactive' | 'loaded' | 'launched'
  /** With `replace`: refuse to replace a unit whose desired state is beyond this one. */
  replaceUpTo?: 'inactive' | 'loaded' | 'launched'
  /** Replaces the unit if its content differs. For an instance without `file`, its template's file is used. */
  replace?: boolean
  /** Restarts a launched unit that is not global, if nothing else about it changes. */
  restart?: boolean
}

/** A subnet with its DHCP settings. */
export interface SubnetRow {
  /** For example `10.77.0.0/24`. */
  subnet: string
  /** The names of the ready machines that serve DHCP on it. */
  nodes: readonly string[]
  /** The addresses to which the subnet's DHCP relays can forward requests; empty without relays. */
  relayTargets: readonly string[]
  /** The effective settings. An empty value means that machines do not get the setting. */
  settings: readonly {
    /** The name of the setting. */
    name: string
    /** Its value, as text. */
    value: string
    /** The setting has its default value. */
    isDefault: boolean
  }[]
}

/** Subnets, ordered by address. */
export interface SubnetsResponse {
  subnets: readonly SubnetRow[]
}

/** A new token. */
export interface TokenCreated {
  /** The secret token. It is shown only once. */
  token: string
  /**
   * The id of the token: 16 hex digits.
   * @maxLength 1024
   */
  id: string
  /** When it expires. In Unix milliseconds. */
  expiresMs: number
}

/** The token was revoked. */
export interface TokenRevoked {
  /** The id of the token. */
  id: string
}

/** A token, without its secret. */
export interface TokenRow {
  /**
   * The id of the token: 16 hex digits.
   * @maxLength 1024
   */
  id: string
  /**
   * Who holds the token.
   * @maxLength 1024
   */
  name?: string
  /** `machine`: a join token. */
  scope: 'machine' | 'monitor' | 'read' | 'deploy' | 'admin'
  /** For a join token: the highest role of the machines that join with it. */
  roleCeiling: 'worker' | 'voter'
  /**
   * For a join token: the number of machines that may still join with it.
   * @min 0
   */
  usesLeft: number
  /** With the scope `deploy`: units with privileged settings may be submitted. */
  privileged?: true
  /** With the scope `deploy`: host units may be submitted. */
  hostUnits?: true
  /**
   * Patterns of unit names. If set, access is limited to matching units.
   * @maxItems 64
   * @minItems 1
   */
  units?: readonly string[]
  /** The allowed values of each label. If set, access is limited to matching machines. */
  machines?: Record<string, readonly string[]>
  /** If set, access is limited to this project. */
  project?: string
  /** When it was created. In Unix milliseconds. */
  createdMs: number
  /** When it expires. In Unix milliseconds. */
  expiresMs: number
  /** When it was last used, accurate to the minute; null if no reachable machine has recorded a use. In Unix milliseconds. */
  lastUsedMs: number | null
  /** The token pins a CA that has since been replaced. The token still works. */
  hasOldCaPin?: true
}

/** All tokens. */
export interface TokensResponse {
  tokens: readonly TokenRow[]
  /** The names of the machines that did not answer. */
  silentMachines: readonly string[]
}

export interface TransferLeadershipRequest {
  /**
   * The name or id of a machine.
   * @maxLength 256
   */
  machine: string
}

/** A unit after a change. */
export interface UnitChangeResponse {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** The id of the revision that the unit has, or gets in its turn. */
  revision: string
  /** The unit did not exist before. */
  created: boolean
  /** The unit existed, and its content has changed. */
  replaced: boolean
  /** The unit is a template, such as `web@.service`. */
  isTemplate: boolean
  /** The unit runs on every eligible machine. */
  isGlobal: boolean
}

/** A unit file, without its text. */
export interface UnitFileRow {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The state that the unit has reached. */
  state: DesiredState
  /** The unit is a template, such as `web@.service`. */
  isTemplate: boolean
  /** The unit runs on every eligible machine. */
  isGlobal: boolean
  /** The name of the job, if the unit is a job instance. */
  job?: string
  /** The Compose project from which the file was made. */
  project?: string
  /** The container waits for a client, as that of `compose run` does. */
  isOneOff?: true
  /** `Description=` of the file. */
  description: string
  /** The machines on which the unit is placed. */
  targets: readonly {
    /** The id of the machine: 32 hex digits. */
    machine: string
    /** The name of the machine. */
    name: string | null
    /** The IPv4 address of the machine. */
    address: string | null
    /** The name of its container in `docker ps` begins with this. */
    container?: string
  }[]
}

/** All unit files. */
export interface UnitFilesResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  unitFiles: readonly UnitFileRow[]
}

/** A unit with its file and its states. */
export interface UnitResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** The unit file as it was submitted. */
  file: string
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** When the file was submitted. In Unix milliseconds. */
  submittedMs: number
  /** The unit is a template, such as `web@.service`. */
  isTemplate: boolean
  /** The unit runs on every eligible machine. */
  isGlobal: boolean
  /** Null if this node cannot read the file. */
  summary: UnitSummary | null
  /** While the unit moves, the row of its new machine comes first. */
  states: readonly UnitRow[]
}

/** A file that a unit has, or has had. */
export interface UnitRevision {
  /**
   * The number of the revision. The first one is 1.
   * @min 0
   */
  number: number
  /**
   * When the revision was added, in Unix milliseconds.
   * @min 0
   */
  createdMs: number
  /** Who added it. */
  author?: {
    kind: 'token' | 'root' | 'leader' | 'node'
    /** @maxLength 1024 */
    name: string
  }
  /** `scale`: only the numbers of replicas have changed. */
  cause: 'submit' | 'scale' | 'rollback' | 'automatic-rollback'
  /**
   * For a rollback: the number of the revision that it restores.
   * @min 0
   */
  restores?: number
  /** For an automatic rollback: the failure that caused it. */
  rollbackCause?: string
  /** How its rollout has ended. `unfinished`: it has neither succeeded nor failed. */
  outcome: {
    kind: 'succeeded' | 'failed' | 'unfinished'
    /** @maxLength 1024 */
    reason?: string
  }
  /** The hash of the file's content. It has a suffix if the same file has run with another image. */
  hash: string
  /** The digest of the image that the revision runs, if it has recorded one. */
  registryDigest?: string
  /** The unit file. */
  file: string
  /** Only for a template: the number of instances with this content. They count for the newest such revision. */
  instances?: number
}

/** The revisions of a template or a single unit. */
export interface UnitRevisionsResponse {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** The stored revisions. The current one comes last. */
  revisions: readonly UnitRevision[]
}

/** The state of a unit on one machine. A unit without a machine has one row with `machine: null`. The state that a machine last reported is used only while the machine is alive, and only for the current placement. */
export interface UnitRow {
  /** The name of the unit, such as `web@1.service`. */
  name: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The id of the machine; null while the unit is not placed. */
  machine: string | null
  /** The name of the machine. */
  machineName: string | null
  /** The IPv4 address of the machine. */
  machineAddress: string | null
  /** The active state, as in systemd. */
  active: 'active' | 'activating' | 'deactivating' | 'inactive' | 'failed' | 'unknown'
  /** The sub state as in systemd, or one of Jangada's own: `pulling`, `waiting`, `unplaced`, `crash-pause` (like CrashLoopBackOff), `start-limit-hit` (failed on several machines, and is no longer retried), `unknown`, or `lost` (the machine is lost). */
  sub: string
  /** The image of the container. It is not public for a job instance. */
  image?: string
  /** The name of the job, if the unit is a job instance. */
  job?: string
  /** The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit. */
  hash: string
  /** How many times the machine has restarted the unit. */
  restarts: number
  /** The result of the container's health check; absent without a health check. */
  health?: 'starting' | 'healthy' | 'unhealthy'
  /** The unit ran out of memory in its last finished run. */
  outOfMemory?: true
  /** The state of the newest run. Programs should read this, and not `message`. */
  run:
    | {
        state: 'none'
        isResultLost?: true
      }
    | {
        state: 'waiting'
        reason:
          | 'preparation'
          | 'resource'
          | 'dependency'
          | 'stopped-dependency'
          | 'missing-service'
          | 'unusable-volume'
          | 'volume-pool'
          | 'move'
          | 'previous-change'
          | 'engine'
          | 'placement'
          | 'report'
          | 'volume-copy'
          | 'crash-pause'
          | 'start-limit'
        /** @maxLength 1024 */
        awaited?: string
      }
    | {
        state: 'pulling'
      }
    | {
        state: 'starting'
        step: 'preparation' | 'pre-start' | 'client' | 'command' | 'post-start'
      }
    | {
        state: 'running'
        health?: 'starting' | 'healthy' | 'unhealthy'
      }
    | {
        state: 'stopping'
        cause?: 'unhealthy' | 'failed-hook' | 'stopped-dependency' | 'unconfirmed'
      }
    | {
        state: 'exited'
        next: 'restart' | 'remain' | 'end'
        isFailure: boolean
        code?: number
        signal?: number
        cause?: 'vanished' | 'unhealthy'
        hook?: 'pre-start' | 'post-start'
      }
    | {
        state: 'failed-to-start'
        step: 'pull' | 'pre-start' | 'command'
        fault: 'file' | 'machine' | 'unknown'
        next: 'restart' | 'end'
      }
    | {
        state: 'unknown'
        silent: 'engine' | 'systemd' | 'machine'
        wasReady?: true
      }
  /** During an update: the earlier run, whose container still runs. */
  oldRun?: {
    /** @maxLength 1024 */
    hash: string
    /** @maxLength 1024 */
    containerId: string
    isReady: boolean
  }
  /** Grows with each run of the unit on this machine. */
  runId?: number
  /** As in systemd; absent until the machine reports. */
  load?: 'loaded' | 'not-found' | 'error'
  /** The id of the image. The same tag can refer to different images on different machines. */
  imageDigest?: string
  /** The unit runs under the machine's systemd, not in a container. */
  isHostUnit?: true
  /** A client has asked for another file or for a restart, and the machine does not have it yet. */
  isOutdated?: true
  /** The unit must leave this machine. This row shows its old container. */
  isDisplaced?: true
  /** The id of the container, or systemd's invocation id for a host unit. */
  containerId?: string
  /** When the unit entered this state. In Unix milliseconds. */
  sinceMs?: number
  /** Why the unit does not run, or is not healthy. It may contain parts of a command line. */
  message: string
  /** The unit has ended. It runs again only when a user starts it. */
  ended?: true
  /** How far the start or the update of a unit is. Only with `verdicts=true`: in one row of each unit, and for a global unit in each row on a reachable machine. */
  verdict?: UnitVerdict
}

/** The main settings of a unit file. */
export interface UnitSummary {
  /** `Description=` of the file. */
  description: string
  /** Whether the unit runs as a container or as a host unit. */
  runsAs: 'container' | 'host'
  /** Empty for a host unit. */
  image: string
  /** `Restart=` of the file. */
  restart: string
  /** `After=` of the file. */
  after: readonly string[]
  /** `Requires=` and `BindsTo=` of the file. */
  requires: readonly string[]
  /** The resources that a unit reserves on its machine. */
  needs: Needs
  /** The `[X-Fleet]` section of a unit. */
  rules: PlacementRules
}

/** How far the start or the update of a unit is. Only with `verdicts=true`: in one row of each unit, and for a global unit in each row on a reachable machine. */
export interface UnitVerdict {
  /** `blocked`: the unit cannot start until an operator acts. `paused`: its update waits for a unit that has failed. */
  kind: 'progressing' | 'launched' | 'ended' | 'failed' | 'blocked' | 'paused'
  /** May be empty. */
  reason: string
  /** The verdict counts only once the row has not changed for this long since your request. */
  afterMs?: number
  /** The cluster has rolled this revision back. Compare it with the one that you asked for. */
  undone?: {
    revision: string
    cause: string
  }
}

/** The states of all units. */
export interface UnitsResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  units: readonly UnitRow[]
}

/** A machine that is admitted, but not in the list of machines. */
export interface UnregisteredMachine {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  /** The IPv4 address of the machine. */
  address: string
  /** The hash of the machine's key. */
  keyHash: string
  /** Whether it may vote. */
  mayVote: boolean
}

/** A machine in an upgrade. */
export interface UpgradeMachine {
  /** The id of the machine: 32 hex digits. */
  id: string
  /** The name of the machine. */
  name: string
  role: 'leader' | 'voter' | 'standby' | 'worker'
  status: 'ready' | 'off' | 'lost'
  /** The architecture of its processor. */
  architecture: 'amd64' | 'arm64'
  /** The version that the machine runs now. */
  version: string
  /** The machine runs the new release. */
  isUpgraded: boolean
  /** The upgrade is currently at this machine. */
  isCurrent: boolean
  /** Why the reboot of this machine is left to an operator. */
  skipReason?: string
}

/** The progress of an upgrade. */
export interface UpgradeResponse {
  /** The last upgrade; null if there was none. */
  upgrade: {
    /** The release that all machines get. */
    to: Release
    /** The previous release. */
    from: Release
    /**
     * The name of the system image. Absent when the upgrade replaces the binary.
     * @maxLength 1024
     */
    image?: string
    /** The upgrade is a rollback. Reverting it installs `from` again. */
    isBack?: true
    /** `failed`: no more machines are upgraded until an operator resumes the upgrade. */
    state: 'running' | 'paused' | 'failed' | 'done'
    /**
     * Why the upgrade waits or has failed; empty while it makes progress.
     * @maxLength 1024
     */
    reason: string
    /**
     * When the upgrade began. In Unix milliseconds.
     * @min 0
     */
    startedMs: number
    /**
     * The deadline for a rollback to `from`. In Unix milliseconds.
     * @min 0
     */
    backUntilMs?: number
  } | null
  /** Earlier upgrades that continue for machines that were lost or off. */
  earlier: readonly {
    /** The release that all machines get. */
    to: Release
    /** The previous release. */
    from: Release
    /**
     * The name of the system image. Absent when the upgrade replaces the binary.
     * @maxLength 1024
     */
    image?: string
    /** The upgrade is a rollback. Reverting it installs `from` again. */
    isBack?: true
    /** `failed`: no more machines are upgraded until an operator resumes the upgrade. */
    state: 'running' | 'paused' | 'failed' | 'done'
    /**
     * Why the upgrade waits or has failed; empty while it makes progress.
     * @maxLength 1024
     */
    reason: string
    /**
     * When the upgrade began. In Unix milliseconds.
     * @min 0
     */
    startedMs: number
    /**
     * The deadline for a rollback to `from`. In Unix milliseconds.
     * @min 0
     */
    backUntilMs?: number
    /** The names of the machines that lack the release. */
    waiting: readonly string[]
  }[]
  /** In the order in which they are upgraded. */
  machines: readonly UpgradeMachine[]
}

/** The resources that units use. */
export interface UsageResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  units: readonly UsageRow[]
  /** The names of the machines that did not answer. */
  silentMachines: readonly string[]
}

/** The resources of a unit on one machine. */
export interface UsageRow {
  /** The name of the unit, such as `web@1.service`. */
  unit: string
  /** The id of the machine: 32 hex digits. */
  machine: string
  /** The name of the machine. */
  machineName: string
  /** The current usage of the unit. */
  used: Amounts
  /** The resources that its unit file reserves. */
  reserved: Amounts
}

/** The target for the mean usage per instance. */
export interface UsageTarget {
  /**
   * The amount.
   * @min 0.001
   * @max 9007199254740992
   */
  value: number
  /** `percent`: a percentage of the unit's reservation. `absolute`: CPU cores or bytes. */
  unit: 'percent' | 'absolute'
}

/** The release of this node. */
export interface VersionResponse {
  /** The release of Jangada. */
  version: string
  /** The id of the cluster. */
  cluster: string
  settings: {
    /** How machines that boot over the network are admitted. */
    admission: 'sticky' | 'approve' | 'auto'
    /** The part of `/status` that is shown without a credential. */
    status: 'full' | 'counts' | 'off'
    /** The desired number of voters. */
    voters: 1 | 3 | 5 | 7
  } | null
}

/** The copies of a pooled volume. */
export interface VolumeCopies {
  /**
   * The volumes that are copied together.
   * @maxItems 48
   * @minItems 1
   */
  volumes: readonly string[]
  /** `copies` counts the owner too. `intervalMs` is the time between two rounds of copying. */
  policy: {
    /** @min 0 */
    copies: number
    /** @min 0 */
    intervalMs: number
    failover?: {
      /** @min 0 */
      afterMs: number
      /** @min 0 */
      maxLossMs: number
    }
  }
  /**
   * Why there are fewer standbys than the policy asks for.
   * @maxLength 1024
   */
  shortage?: string
  /** The newest copy comes first. */
  standbys: readonly {
    /** The id of the machine. */
    machine: string
    /** Its name. */
    machineName: string
    /** The machine is ready, and its pool is not broken. */
    isReady: boolean
    /** The time of its copy; absent until the first one is complete. In Unix milliseconds. */
    takenMs?: number
    /** The age of that copy. */
    ageMs?: number
    /** Why the last round has failed. */
    error?: string
  }[]
}

/** A change of volumes. */
export interface VolumeOperation {
  /**
   * The id of the operation.
   * @pattern ^[0-9a-f]{16}$
   */
  id: string
  /** `pool` moves volumes into the pool, where they can have standby copies. */
  kind: 'move' | 'failover' | 'pool' | 'import' | 'export'
  /** An export can be read when it is `ready`. From `starting` on, the change is made. */
  phase:
    'preparing' | 'copying' | 'installing' | 'stopping' | 'starting' | 'ready' | 'done' | 'failed'
  /**
   * The volumes that stay together.
   * @maxItems 48
   * @minItems 1
   */
  volumes: readonly string[]
  /** A policy or a drain has begun the operation. */
  isAutomatic?: true
  /**
   * When the operation began, in Unix milliseconds.
   * @min 0
   */
  startedMs: number
  /**
   * When the units were told to stop, in Unix milliseconds.
   * @min 0
   */
  stoppedMs?: number
  /**
   * When they were allowed to start again, in Unix milliseconds.
   * @min 0
   */
  resumedMs?: number
  /** A failover loses the writes after `copyMs`. They span at most `lossMs`. If the owner has shut down in order, `lastRound` is `complete` when nothing is lost, and otherwise `failed`. */
  loss?: {
    /** @min 0 */
    copyMs: number
    /** @min 0 */
    lossMs: number
    lastRound?: 'complete' | 'failed'
  }
  /** Why the operation has failed. */
  error?: {
    /** @maxLength 1024 */
    code: string
    /** @maxLength 1024 */
    message: string
    /** @maxLength 1024 */
    hint?: string
    /** The move is no longer needed. */
    hasDrainEnded?: true
  }
  /** The name of the machine that had the volumes. */
  from: string
  /** The name of the machine that gets them. */
  to: string
  /** The bytes that have arrived in this phase. */
  bytes: number
  /** An estimate of their total. */
  totalBytes?: number
}

/** What an operation would do. */
export interface VolumePlan {
  /** `pool` moves volumes into the pool, where they can have standby copies. */
  kind: 'move' | 'failover' | 'pool' | 'import' | 'export'
  /**
   * The volumes that stay together.
   * @maxItems 48
   * @minItems 1
   */
  volumes: readonly string[]
  /** A failover loses the writes after `copyMs`. They span at most `lossMs`. If the owner has shut down in order, `lastRound` is `complete` when nothing is lost, and otherwise `failed`. */
  loss?: {
    /** @min 0 */
    copyMs: number
    /** @min 0 */
    lossMs: number
    lastRound?: 'complete' | 'failed'
  }
  /** The name of the machine that had the volumes. */
  from: string
  /** The name of the machine that gets them. */
  to: string
  /** The size of the data that is copied. 0 for a failover. */
  bytes: number
  /** The data is copied while the units run. */
  usesSnapshot: boolean
  /** The units that would stop. */
  units: readonly string[]
}

/** A named volume on one machine. */
export interface VolumeRow {
  /** The name of the volume, or `UNIT:paths` for the writable host paths of a unit. */
  name: string
  /** The id of the machine: 32 hex digits. */
  machine: string
  /** The name of the machine. */
  machineName: string | null
  /** `missing`: the machine is ready, but the volume is gone. `unwritable`: its pool cannot be written. Otherwise the status of the machine. */
  status: VolumeStatus
  /** The volume driver of the engine, or `host-path`. */
  driver: string
  /** The units that use the volume, on any machine. */
  units: readonly string[]
  /** When the first unit with the volume was placed on the machine. In Unix milliseconds. */
  sinceMs: number
  /** The copies of a pooled volume. */
  copies?: VolumeCopies
  /** An operation that runs, or has failed recently. */
  operation?: VolumeOperation
}

/** The data on one machine. */
export interface VolumeStore {
  /** The id of the machine. */
  machine: string
  /** Its name. */
  machineName: string
  /** The space in its pool. */
  pool?: {
    /** @min 0 */
    usedBytes: number
    /** @min 0 */
    freeBytes: number
  }
  /**
   * Why the machine cannot use a pool.
   * @maxLength 1024
   */
  poolProblem?: string
  /**
   * Old data that was set aside. Each directory has a subdirectory for each volume. With the cause `takeover` or `newer`, it may have writes that the volume lacks.
   * @maxItems 128
   */
  aside: readonly {
    /** @maxLength 1024 */
    path: string
    /** @min 0 */
    sinceMs: number
    cause: 'operation' | 'takeover' | 'forgotten' | 'newer'
    /** @maxItems 48 */
    volumes: readonly string[]
  }[]
}

/** The records were removed. The data stays on its machine. */
export interface VolumesForgotten {
  volumes: readonly VolumeRow[]
}

/** All named volumes. */
export interface VolumesResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  volumes: readonly VolumeRow[]
  /** Pools, and data that was set aside. Empty for a limited token. */
  stores: readonly VolumeStore[]
}

/** The predicted losses. */
export interface WhatIfResponse {
  /** The cluster survives each of the losses. */
  survives: boolean
  /** One for each set of machines that fail together. */
  losses: readonly PredictedLoss[]
}

/** Which machines may run a unit, and why. */
export interface WhyResponse {
  /** The revision of the store at which the data was read. */
  revision: number
  /** False when the response is current; otherwise its age. */
  stale: Staleness
  /** The name of the unit, such as `web@1.service`. */
  unit: string
  /** `inactive`: only submitted. `loaded`: placed on a machine. `launched`: started. */
  desired: DesiredState
  /** The unit is placed on a machine. */
  isPlaced: boolean
  machines: readonly {
    /** The id of the machine: 32 hex digits. */
    id: string
    /** The name of the machine. */
    name: string
    /** The IPv4 address of the machine. */
    address: string
    verdict: 'placed' | 'possible' | 'refused'
    /** A human-readable reason for the verdict. */
    reason: string
    /** Only for `refused`: what an operator can do about it. */
    remedy?: string
    /** The refusal is temporary, and clears without operator action. */
    isTemporary?: true
    /** What a job instance waits for before it leaves its machine. */
    staysUntil?: 'finished' | 'result-stored'
    /** The number of units that are placed on the machine. */
    units: number
  }[]
}

export type RequestQuery = Readonly<Record<string, Primitive | readonly Primitive[] | undefined>>
type Primitive = string | number | boolean

/** An optional field of a request may also be undefined. */
type Loose<T> = {
  readonly [Key in keyof T]: T[Key] | (undefined extends T[Key] ? undefined : never)
}

export interface OperationRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  /** Percent-encoded, without the query. */
  readonly path: string
  readonly query?: RequestQuery | undefined
  /** Bytes, or a value that is sent as JSON. */
  readonly body?: object | undefined
}

/** A method for each operation. The arguments are the parameters of the path, the body, and the query. */
export abstract class Operations {
  protected abstract requestJson<Body>(request: OperationRequest): Promise<Body>
  protected abstract requestStream(request: OperationRequest): Promise<AsyncIterable<Uint8Array>>

  /** Reads one key, or a list. */
  readKeys(
    query?: Loose<{
      /** Selects one key. Give either `key`, or `prefix`, or `from` and `end`. */
      key?: string
      /** Selects all keys that begin with this text. */
      prefix?: string
      /** Selects the keys from this key on. */
      from?: string
      /** Selects the keys before this key. */
      end?: string
      /** How values are encoded. The default is text where possible. */
      encoding?: KvEncoding
      /**
       * A `local` read needs no quorum, and may be stale.
       * @default "linearizable"
       */
      consistency?: 'linearizable' | 'local'
      /**
       * Leave out the values.
       * @default false
       */
      keysOnly?: boolean
      /**
       * The maximum number of keys in the response.
       * @min 1
       * @max 1000
       * @default 1000
       */
      limit?: number
      /**
       * Reads the keys as they were at this revision.
       * @min 1
       * @max 9007199254740991
       */
      revision?: number
      /** The last key of the previous page. */
      after?: string
      /** With `after` in hex, any key fits into a URL. */
      afterEncoding?: 'hex'
    }>,
  ): Promise<KvGetResponse | KvListResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/kv`, query })
  }

  /** Writes a value. */
  putKey(
    body: Loose<PutKeyRequest> | AsyncIterable<Uint8Array>,
    query?: Loose<{
      /** Selects one key. Give either `key`, or `prefix`, or `from` and `end`. */
      key?: string
      /** Selects all keys that begin with this text. */
      prefix?: string
      /** Selects the keys from this key on. */
      from?: string
      /** Selects the keys before this key. */
      end?: string
      /** The id of a lease. The key is deleted when the lease ends. */
      lease?: string
    }>,
  ): Promise<KvPutResponse> {
    return this.requestJson({ method: 'PUT', path: `/v1/kv`, body, query })
  }

  /** Deletes a key, a prefix or a range. */
  deleteKeys(
    query?: Loose<{
      /** Selects one key. Give either `key`, or `prefix`, or `from` and `end`. */
      key?: string
      /** Selects all keys that begin with this text. */
      prefix?: string
      /** Selects the keys from this key on. */
      from?: string
      /** Selects the keys before this key. */
      end?: string
    }>,
  ): Promise<KvDeleteResponse> {
    return this.requestJson({ method: 'DELETE', path: `/v1/kv`, query })
  }

  /** Writes a value if the key has the expected value or revision (compare-and-swap). */
  compareAndSwapKey(
    body: Loose<CompareAndSwapKeyRequest>,
    query?: Loose<{
      /** How values are encoded. The default is text where possible. */
      encoding?: KvEncoding
    }>,
  ): Promise<KvCasResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/kv/cas`,
      body,
      query,
    })
  }

  /** Deletes the history below a revision. */
  compactHistory(body: Loose<CompactHistoryRequest>): Promise<KvCompactResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/kv/compact`, body })
  }

  /** Compares keys, then runs one of two lists of operations. */
  runTransaction(
    body?: Loose<RunTransactionRequest>,
    query?: Loose<{
      /** How values are encoded. The default is text where possible. */
      encoding?: KvEncoding
    }>,
  ): Promise<KvTxnResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/kv/txn`,
      body,
      query,
    })
  }

  /** Lists leases. */
  listKvLeases(
    query?: Loose<{
      /**
       * The last id of the previous page.
       * @default ""
       */
      after?: string
    }>,
  ): Promise<KvLeasesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/kv/leases`, query })
  }

  /** Grants a lease. */
  grantKvLease(body: Loose<GrantKvLeaseRequest>): Promise<KvLease> {
    return this.requestJson({ method: 'POST', path: `/v1/kv/leases`, body })
  }

  /** Resets the TTL of a lease. */
  renewKvLease(id: string): Promise<KvLeaseId> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/kv/leases/${encodeURIComponent(id)}/keepalive`,
    })
  }

  /** Revokes a lease and deletes its keys. */
  revokeKvLease(id: string): Promise<KvLeaseId> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/kv/leases/${encodeURIComponent(id)}`,
    })
  }

  /** Streams changes as they happen. */
  watchKeys(
    query?: Loose<{
      /** Selects one key. Give either `key`, or `prefix`, or `from` and `end`. */
      key?: string
      /** Selects all keys that begin with this text. */
      prefix?: string
      /** Selects the keys from this key on. */
      from?: string
      /** Selects the keys before this key. */
      end?: string
      /** How values are encoded. The default is text where possible. */
      encoding?: KvEncoding
      /**
       * The first revision to send. The default is the next one.
       * @min 1
       * @max 999999999999999
       */
      revision?: number
    }>,
  ): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({ method: 'GET', path: `/v1/kv/watch`, query })
  }

  /** Shows the quota and how much of it is used. */
  getQuota(): Promise<KvQuotaResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/kv/quota` })
  }

  /** Sets the quota. */
  setQuota(body: Loose<SetQuotaRequest>): Promise<KvQuotaResponse> {
    return this.requestJson({ method: 'PUT', path: `/v1/kv/quota`, body })
  }

  /** The status of the cluster. */
  getStatus(
    query?: Loose<{
      /** Leaves out what the scope `monitor` does not see. */
      redact?: boolean
      /** `units` may leave out all but the instances of jobs. */
      brief?: boolean
    }>,
  ): Promise<StatusReport | PublicStatusReport> {
    return this.requestJson({ method: 'GET', path: `/v1/status`, query })
  }

  /** Lists machines. */
  listMachines(): Promise<MachinesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/machines` })
  }

  /** Lists the machines that wait for admission. */
  listPendingMachines(): Promise<PendingMachinesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/machines/pending` })
  }

  /** Admits a machine. */
  admitMachine(id: string, body?: Loose<AdmitMachineRequest>): Promise<AdmissionResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/admit`,
      body,
    })
  }

  /** Changes a machine's labels; null removes one. */
  changeMachineLabels(
    id: string,
    body: Loose<ChangeMachineLabelsRequest>,
  ): Promise<LabelsResponse> {
    return this.requestJson({
      method: 'PATCH',
      path: `/v1/machines/${encodeURIComponent(id)}`,
      body,
    })
  }

  /** Connects this node to another machine by address. */
  connectToMachine(body: Loose<ConnectToMachineRequest>): Promise<ConnectResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/connect`, body })
  }

  /** Lists network boots, with the reason for any that is stuck. */
  listBoots(
    query?: Loose<{
      /**
       * Only this machine: its name, id or MAC address.
       * @maxLength 256
       */
      machine?: string
    }>,
  ): Promise<BootsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/boots`, query })
  }

  /** Switches a machine on by its BMC or by Wake-on-LAN, or cancels its power-off. */
  powerOnMachine(id: string): Promise<PowerOnResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/power-on`,
    })
  }

  /** Drains a machine and switches it off, or marks a lost machine as off. */
  powerOffMachine(id: string, body?: Loose<PowerOffMachineRequest>): Promise<PowerOffResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/power-off`,
      body,
    })
  }

  /** Lists the BMCs. */
  listBmcs(): Promise<BmcsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/bmcs` })
  }

  /** Logs in to a BMC, and stores it or its new password. */
  addBmc(body: Loose<AddBmcRequest>): Promise<BmcState> {
    return this.requestJson({ method: 'POST', path: `/v1/bmcs`, body })
  }

  /** Asks a machine's BMC whether the power is on. */
  askBmc(id: string): Promise<BmcState> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/machines/${encodeURIComponent(id)}/bmc`,
    })
  }

  /** Cuts or cycles the power of a machine, or sets a network boot; needs no quorum. */
  commandBmc(id: string, body: Loose<CommandBmcRequest>): Promise<BmcState> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/bmc`,
      body,
    })
  }

  /** Forgets a machine's BMC and its password. */
  removeBmc(id: string): Promise<Bmc> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/machines/${encodeURIComponent(id)}/bmc`,
    })
  }

  /** Moves the units of a machine elsewhere. */
  drainMachine(id: string, body?: Loose<DrainMachineRequest>): Promise<DrainResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/drain`,
      body,
    })
  }

  /** Makes a drained machine schedulable again. */
  undrainMachine(id: string): Promise<DrainResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/undrain`,
    })
  }

  /** The last rolling reboot. */
  getReboot(): Promise<RebootResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/reboot` })
  }

  /** Drains and reboots machines, one after the other. */
  startReboot(body: Loose<StartRebootRequest>): Promise<RebootResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/reboot`, body })
  }

  /** Continues a rolling reboot, without the machines that are lost. */
  resumeReboot(): Promise<RebootResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/reboot/resume` })
  }

  /** Reboots no further machine. */
  cancelReboot(): Promise<RebootResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/reboot/cancel` })
  }

  /** Removes a machine; repeat the request until isDone is true. */
  removeMachine(id: string, body?: Loose<RemoveMachineRequest>): Promise<LeaveResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/machines/${encodeURIComponent(id)}/leave`,
      body,
    })
  }

  /** Says what would happen if machines lost power now. */
  predictLosses(
    query?: Loose<{
      /**
       * The machines that fail together: names, ids, or labels as `KEY=VALUE`. By default, each ready machine and each failure domain fails in turn.
       * @maxItems 64
       */
      machine?: readonly string[]
      /** The machines leave the cluster, and hand their votes over. */
      leaves?: boolean
      /** The machines are drained first, and these volumes move. `copied` are those with a standby copy. */
      drain?: 'all' | 'copied' | 'none'
    }>,
  ): Promise<WhatIfResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/what-if`, query })
  }

  /** Says what a restore would lose if all machines were gone for good. */
  predictSiteLoss(): Promise<SiteLoss> {
    return this.requestJson({ method: 'GET', path: `/v1/what-if/site` })
  }

  /** The leader's last prediction for the loss of any one machine. */
  getLossSummary(): Promise<LossSummary> {
    return this.requestJson({ method: 'GET', path: `/v1/what-if/summary` })
  }

  /** The worst outcomes in the leader's last prediction. */
  getWorstLosses(): Promise<KeptLosses> {
    return this.requestJson({ method: 'GET', path: `/v1/what-if/worst` })
  }

  /** Lists the units that would be placed better elsewhere. */
  planRebalance(
    query?: Loose<{
      /**
       * The maximum number of moves in the response.
       * @min 1
       * @max 1000
       * @default 100
       */
      max?: number
    }>,
  ): Promise<RebalanceResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/rebalance`, query })
  }

  /** Moves a unit to another machine; its container stops once the replacement runs. */
  moveUnit(name: string): Promise<MoveResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/units/${encodeURIComponent(name)}/move`,
    })
  }

  /** The memory and processors that units use now. */
  getUsage(
    query?: Loose<{
      /** Only this machine: its name or id. */
      machine?: string
    }>,
  ): Promise<UsageResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/usage`, query })
  }

  /** The history of the main cluster metrics, for up to one day. */
  getClusterHistory(
    query?: Loose<{
      /**
       * How far the series reach back.
       * @min 1
       * @max 86400
       * @default 3600
       */
      rangeSeconds?: number
    }>,
  ): Promise<MetricsHistoryResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/metrics/history`,
      query,
    })
  }

  /** The usage history of a machine, for up to one day. */
  getMachineHistory(
    machine: string,
    query?: Loose<{
      /**
       * How far the series reach back.
       * @min 1
       * @max 86400
       * @default 3600
       */
      rangeSeconds?: number
    }>,
  ): Promise<MetricsHistoryResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/machines/${encodeURIComponent(machine)}/metrics/history`,
      query,
    })
  }

  /** The usage history of a unit or of a template's instances, for up to one day. */
  getUnitHistory(
    name: string,
    query?: Loose<{
      /**
       * How far the series reach back.
       * @min 1
       * @max 86400
       * @default 3600
       */
      rangeSeconds?: number
    }>,
  ): Promise<MetricsHistoryResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/units/${encodeURIComponent(name)}/metrics/history`,
      query,
    })
  }

  /** The requests for a host name since it has its owner, for up to one day. */
  getHostRequests(
    host: string,
    query?: Loose<{
      /**
       * How far the series reach back.
       * @min 1
       * @max 86400
       * @default 3600
       */
      rangeSeconds?: number
    }>,
  ): Promise<MetricsHistoryResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/hosts/${encodeURIComponent(host)}/requests/history`,
      query,
    })
  }

  /** The requests that the proxies have passed to a service, for up to one day. */
  getServiceRequests(
    name: string,
    query?: Loose<{
      /**
       * How far the series reach back.
       * @min 1
       * @max 86400
       * @default 3600
       */
      rangeSeconds?: number
    }>,
  ): Promise<MetricsHistoryResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/services/${encodeURIComponent(name)}/requests/history`,
      query,
    })
  }

  /** The rate, status classes and latency of each host name and its services. */
  listRequests(): Promise<RequestsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/requests` })
  }

  /** The latest CPU and memory usage of every ready machine. */
  listMachineLoads(): Promise<MachineLoadsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/metrics/loads` })
  }

  /** All metrics of a machine, including those that the setting `status` hides on /metrics. */
  getMachineMetrics(machine: string): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({
      method: 'GET',
      path: `/v1/machines/${encodeURIComponent(machine)}/metrics`,
    })
  }

  /** Lists units with their machines and states. */
  listUnits(
    query?: Loose<{
      /** Also say how far the start or the update of each unit is. */
      verdicts?: boolean
    }>,
  ): Promise<UnitsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/units`, query })
  }

  /** Lists unit files. */
  listUnitFiles(
    query?: Loose<{
      /**
       * The node may leave out the units whose names begin with none of these, and their services.
       * @maxItems 20
       */
      prefix?: readonly string[]
    }>,
  ): Promise<UnitFilesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/unit-files`, query })
  }

  /** A unit with its file. */
  getUnit(name: string): Promise<UnitResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/units/${encodeURIComponent(name)}`,
    })
  }

  /** Submits a unit file, or changes the desired state of the unit. */
  submitUnit(name: string, body?: Loose<SubmitUnitRequest>): Promise<UnitChangeResponse> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/units/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Destroys a unit. */
  destroyUnit(name: string): Promise<UnitChangeResponse> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/units/${encodeURIComponent(name)}`,
    })
  }

  /** Why a unit may or may not run on each machine. */
  explainUnit(name: string): Promise<WhyResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/units/${encodeURIComponent(name)}/why`,
    })
  }

  /** Changes the desired state of a unit. */
  setUnitState(name: string, body: Loose<SetUnitStateRequest>): Promise<UnitChangeResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/units/${encodeURIComponent(name)}/state`,
      body,
    })
  }

  /** Submits, stops, unloads or destroys several units. */
  changeUnits(
    body: Loose<ChangeUnitsRequest>,
    query: Loose<{
      /** Only `submit` uses more than the `name` of each unit. */
      action: 'submit' | 'stop' | 'unload' | 'destroy'
    }>,
  ): Promise<{
    units: readonly UnitChangeResponse[]
    failed: readonly {
      name: string
      /** An error, with a hint on how to fix it. */
      error: ErrorBody
    }[]
  }> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/unit-changes`,
      body,
      query,
    })
  }

  /** Gives launched units new containers. */
  restartUnits(body: Loose<RestartUnitsRequest>): Promise<{
    units: readonly UnitChangeResponse[]
  }> {
    return this.requestJson({ method: 'POST', path: `/v1/restarts`, body })
  }

  /** Lists services with their status. */
  listServices(
    query?: Loose<{
      /** Only the services of this project. */
      project?: string
      /** Also list the units of each service. */
      units?: boolean
      /**
       * The node may leave out the units whose names begin with none of these, and their services.
       * @maxItems 20
       */
      prefix?: readonly string[]
      /** In a large cluster, list only a few units of each revision. */
      brief?: boolean
    }>,
  ): Promise<ServicesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/services`, query })
  }

  /** Lists the current and the earlier files of a template or a single unit. */
  listUnitRevisions(name: string): Promise<UnitRevisionsResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/units/${encodeURIComponent(name)}/revisions`,
    })
  }

  /** Lists the names of all services, with their projects. */
  listNames(
    query?: Loose<{
      /**
       * Of the current services, list only those that begin with one of these.
       * @maxItems 20
       */
      prefix?: readonly string[]
      /** Also list the removed services of projects. This reads all events. */
      removed?: boolean
    }>,
  ): Promise<NamesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/names`, query })
  }

  /** Gives an earlier file to a single unit, or to a template and its instances. */
  rollBackUnit(name: string, body?: Loose<RollBackUnitRequest>): Promise<RollbackResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/units/${encodeURIComponent(name)}/rollback`,
      body,
    })
  }

  /** Updates a single unit, or a template and its instances, to the newest image of its tag. */
  pullUnitImage(name: string): Promise<PullResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/units/${encodeURIComponent(name)}/pull`,
    })
  }

  /** Shows what the unit files would change, without applying them. */
  planUnits(body: Loose<PlanUnitsRequest>): Promise<PlanResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/plan`, body })
  }

  /** Lists projects with the states of their units. */
  listProjects(
    query?: Loose<{
      /** Only this project. */
      name?: string
    }>,
  ): Promise<ProjectsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/projects`, query })
  }

  /** Lists the services in a project revision (default: the current revision). */
  getProjectRevision(
    name: string,
    query?: Loose<{
      /**
       * The number of the revision.
       * @min 1
       */
      number?: number
    }>,
  ): Promise<RevisionResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/projects/${encodeURIComponent(name)}/revision`,
      query,
    })
  }

  /** Says whether the services of a project are ready, and can wait for that. */
  getProjectStatus(
    name: string,
    query?: Loose<{
      /**
       * Respond only when the verdict is no longer `progressing`, or after this time.
       * @min 0
       * @max 3600000
       */
      waitMs?: number
      /** While the verdict is `progressing`, leave out the units of large services. */
      brief?: boolean
      /**
       * Judge only these services. The default is all.
       * @maxItems 200
       */
      service?: readonly string[]
      /**
       * The revision to which `rolled-back` refers. The default is the last one that a client has added.
       * @min 1
       */
      number?: number
    }>,
  ): Promise<ProjectStatus> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/projects/${encodeURIComponent(name)}/status`,
      query,
    })
  }

  /** Lists the project's services that the loss of one machine would take down, and all broken promises. */
  getProjectRisks(name: string): Promise<RisksResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/projects/${encodeURIComponent(name)}/what-if`,
    })
  }

  /** Returns what a client must know to translate a Compose file, also for a new project. */
  getProjectInputs(name: string): Promise<ProjectInputs> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/projects/${encodeURIComponent(name)}/inputs`,
    })
  }

  /** Creates a project, or changes its services. */
  deployProject(name: string, body: Loose<DeployProjectRequest>): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/projects/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Removes the services of a project, and deletes its revisions and secrets. */
  deleteProject(
    name: string,
    query?: Loose<{
      /**
       * The time between the stop signal and SIGKILL, for this request only.
       * @min 0
       * @max 86400000
       */
      stopGraceMs?: number
      /** Also remove the containers of `compose run`. */
      removeOrphans?: boolean
    }>,
  ): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/projects/${encodeURIComponent(name)}`,
      query,
    })
  }

  /** Starts the services that are stopped or have failed. */
  startProject(name: string, body?: Loose<StartProjectRequest>): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/projects/${encodeURIComponent(name)}/start`,
      body,
    })
  }

  /** Gives services new containers, with the settings of a rolling update. */
  restartProject(name: string, body?: Loose<RestartProjectRequest>): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/projects/${encodeURIComponent(name)}/restart`,
      body,
    })
  }

  /** Stops services, in the reverse order of their dependencies. */
  stopProject(name: string, body?: Loose<StopProjectRequest>): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/projects/${encodeURIComponent(name)}/stop`,
      body,
    })
  }

  /** Deploys an earlier revision of a project again. */
  rollBackProject(name: string, body?: Loose<RollBackProjectRequest>): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/projects/${encodeURIComponent(name)}/rollback`,
      body,
    })
  }

  /** Stores secrets for the next revision of a project. */
  addProjectSecrets(name: string, body: Loose<AddProjectSecretsRequest>): Promise<ProjectSecrets> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/projects/${encodeURIComponent(name)}/secrets`,
      body,
    })
  }

  /** Creates or updates a project from a Compose file that needs no other file. */
  deployComposeFile(
    name: string,
    body: AsyncIterable<Uint8Array>,
    query?: Loose<{
      /**
       * Also deploy the services of these profiles.
       * @maxItems 64
       */
      profile?: readonly string[]
      /** Update the services whose tags have another image in the registry. */
      pull?: 'always'
      /** Remove the services that the file no longer has. */
      removeOrphans?: boolean
      /** Whether to spread the services over the machines. The choice is remembered. */
      spread?: boolean
    }>,
  ): Promise<DeploymentResponse> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/projects/${encodeURIComponent(name)}/compose`,
      body,
      query,
    })
  }

  /** Whether the cluster has a blob. */
  checkBlob(digest: string): Promise<BlobExists> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/blobs/${encodeURIComponent(digest)}`,
    })
  }

  /** Stores a blob. It is removed after an hour, unless a project or a unit uses it. */
  putBlob(digest: string, body: AsyncIterable<Uint8Array>): Promise<BlobStored> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/blobs/${encodeURIComponent(digest)}`,
      body,
    })
  }

  /** Builds an image and stores it as a blob; responds with JSON lines. */
  buildImage(body: Loose<BuildImageRequest>): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({ method: 'POST', path: `/v1/builds`, body })
  }

  /** Lists the jobs with their progress. */
  listJobs(): Promise<JobsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/jobs` })
  }

  /** A job with its progress, its settings and its history. */
  getJob(name: string): Promise<JobResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/jobs/${encodeURIComponent(name)}`,
    })
  }

  /** Starts a job. Its name must not be in use. */
  startJob(name: string, body: Loose<NewJob>): Promise<StartedJob> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/jobs/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Stops a job, and removes it with its results. */
  removeJob(
    name: string,
    query?: Loose<{
      /** Change the job only if it has this `createdMs`. If a newer job has the same name, the response is 404. */
      createdMs?: number
    }>,
  ): Promise<JobChange> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/jobs/${encodeURIComponent(name)}`,
      query,
    })
  }

  /** Stops the instances of a job, and keeps its results. */
  stopJob(
    name: string,
    query?: Loose<{
      /** Change the job only if it has this `createdMs`. If a newer job has the same name, the response is 404. */
      createdMs?: number
    }>,
  ): Promise<JobChange> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/jobs/${encodeURIComponent(name)}/stop`,
      query,
    })
  }

  /** Reruns an ended job, only for the rows that have failed or have not run. */
  rerunJob(
    name: string,
    query?: Loose<{
      /** Change the job only if it has this `createdMs`. If a newer job has the same name, the response is 404. */
      createdMs?: number
    }>,
  ): Promise<JobChange> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/jobs/${encodeURIComponent(name)}/rerun`,
      query,
    })
  }

  /** Reads the results so far, even while the job runs. */
  readJobResults(
    name: string,
    query?: Loose<{
      /**
       * Only the rows that have failed.
       * @default false
       */
      failed?: boolean
      /**
       * With `false`, `files` is empty.
       * @default true
       */
      files?: boolean
      /**
       * The maximum number of results.
       * @min 1
       * @max 1000000
       */
      limit?: number
    }>,
  ): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({
      method: 'GET',
      path: `/v1/jobs/${encodeURIComponent(name)}/results`,
      query,
    })
  }

  /** Lists the instances of a job that were interrupted and ran again. */
  listJobInterruptions(name: string): Promise<JobInterruptions> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/jobs/${encodeURIComponent(name)}/interruptions`,
    })
  }

  /** Lists the failed attempts of the rows that have no result. */
  listJobAttempts(name: string): Promise<JobAttempts> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/jobs/${encodeURIComponent(name)}/attempts`,
    })
  }

  /** Stores the table of a job. It is removed after an hour, unless a job uses it. */
  uploadJobTable(body: AsyncIterable<Uint8Array>): Promise<JobTable> {
    return this.requestJson({ method: 'POST', path: `/v1/job-tables`, body })
  }

  /** Lists the autoscalers, each with its last decision. */
  listAutoscalers(
    query?: Loose<{
      /** Only this autoscaler. */
      name?: string
    }>,
  ): Promise<AutoscalersResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/autoscalers`, query })
  }

  /** Shows what an autoscaler would have done in the last hour, and changes nothing. */
  previewAutoscaler(name: string, body: Loose<AutoscalerSettings>): Promise<AutoscalerDryRun> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/autoscalers/${encodeURIComponent(name)}/dry-run`,
      body,
    })
  }

  /** Creates an autoscaler, or replaces all its settings. */
  setAutoscaler(name: string, body: Loose<AutoscalerSettings>): Promise<AutoscalerName> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/autoscalers/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Removes an autoscaler, and keeps its instances. */
  deleteAutoscaler(name: string): Promise<AutoscalerName> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/autoscalers/${encodeURIComponent(name)}`,
    })
  }

  /** Lists the schedules with their next and last runs. */
  listSchedules(): Promise<SchedulesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/schedules` })
  }

  /** Creates or replaces a schedule. */
  putSchedule(name: string, body: Loose<NewSchedule>): Promise<StoredSchedule> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/schedules/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Removes a schedule, and keeps its jobs. */
  removeSchedule(name: string): Promise<ScheduleChange> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/schedules/${encodeURIComponent(name)}`,
    })
  }

  /** Pauses a schedule. Its running jobs continue. */
  pauseSchedule(name: string): Promise<ScheduleChange> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/schedules/${encodeURIComponent(name)}/pause`,
    })
  }

  /** Resumes a schedule from its next scheduled time. */
  resumeSchedule(name: string): Promise<ScheduleChange> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/schedules/${encodeURIComponent(name)}/resume`,
    })
  }

  /** Reads the output of units, merged by time. */
  readLogs(
    query: Loose<{
      /**
       * The full name of a unit, a shell pattern such as `web-*`, or `https://HOST` for the access log of a host name. It may be repeated.
       * @maxItems 256
       * @minItems 1
       */
      unit: readonly string[]
      /** The id or name of the only machine to read. */
      machine?: string
      /**
       * The number of past lines per unit (per machine for a global unit). The default is 10, or with `since` the maximum.
       * @min 0
       * @max 10000
       */
      tail?: number
      /**
       * Only lines from this time on, in Unix milliseconds.
       * @min 0
       * @max 9000000000000
       */
      since?: number
      /**
       * Only lines up to this time, in Unix milliseconds.
       * @min 0
       * @max 9000000000000
       */
      until?: number
      /**
       * Only the lines that match this regular expression, in RE2's syntax.
       * @maxLength 200
       */
      grep?: string
      /**
       * Keeps sending new lines, including those of later runs and of new units that match a pattern.
       * @default false
       */
      follow?: boolean
      /**
       * Only the run before the current one.
       * @default false
       */
      previous?: boolean
      /** Sends many lines in one item, which is faster to write and to read. */
      packed?: boolean
    }>,
  ): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({ method: 'GET', path: `/v1/logs`, query })
  }

  /** Runs a command in a unit's container. */
  execInUnit(
    name: string,
    body: AsyncIterable<Uint8Array>,
    query?: Loose<{
      /** For a global unit, or one that moves: the name or id of one of its machines. */
      machine?: string
    }>,
  ): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({
      method: 'POST',
      path: `/v1/units/${encodeURIComponent(name)}/exec`,
      body,
      query,
    })
  }

  /** Creates a token. */
  createToken(body: Loose<CreateTokenRequest>): Promise<TokenCreated> {
    return this.requestJson({ method: 'POST', path: `/v1/tokens`, body })
  }

  /** Lists tokens, without their secrets. */
  listTokens(): Promise<TokensResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/tokens` })
  }

  /** Revokes a token. */
  revokeToken(id: string): Promise<TokenRevoked> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/tokens/${encodeURIComponent(id)}`,
    })
  }

  /** Lets a machine join. */
  enrolMachine(body: Loose<EnrolMachineRequest>): Promise<MachineAdmitted> {
    return this.requestJson({ method: 'POST', path: `/v1/enrol`, body })
  }

  /** Renews a machine's certificate. */
  renewMachineCertificate(body: Loose<RenewMachineCertificateRequest>): Promise<RenewalResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/renew`, body })
  }

  /** The node that received the request. */
  getNode(): Promise<NodeResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/node` })
  }

  /** The version of this node, and the main settings of its cluster. */
  getVersion(): Promise<VersionResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/version` })
  }

  /** Lists the latest events, oldest first. */
  listEvents(
    query?: Loose<{
      /**
       * Only events about this unit: a full name, or a pattern such as `web@*`. Names and patterns of the form `web@*.service` may be repeated.
       * @maxItems 200
       */
      unit?: readonly string[]
      /**
       * Only events about this machine: its name, its id or a prefix of its id.
       * @minLength 1
       * @maxLength 256
       */
      machine?: string
      /** Leaves out what the scope `monitor` does not see. */
      redact?: boolean
      /**
       * Only events from this time on, in Unix milliseconds.
       * @min 0
       * @max 9000000000000
       */
      since?: number
      /**
       * The number of most recent events to return. The default is 100, or with `since` the maximum.
       * @min 1
       * @max 1000
       */
      limit?: number
    }>,
  ): Promise<EventsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/events`, query })
  }

  /** Streams new events. */
  watchEvents(
    query?: Loose<{
      /**
       * Only events about this unit: a full name, or a pattern such as `web@*`. Names and patterns of the form `web@*.service` may be repeated.
       * @maxItems 200
       */
      unit?: readonly string[]
      /**
       * Only events about this machine: its name, its id or a prefix of its id.
       * @minLength 1
       * @maxLength 256
       */
      machine?: string
      /**
       * Stream the events after this revision. Take it from a list response or from the last batch received. The default is the current revision.
       * @min 0
       * @max 999999999999999
       */
      after?: number
    }>,
  ): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({
      method: 'GET',
      path: `/v1/events/watch`,
      query,
    })
  }

  /** Lists firing alerts. */
  listAlerts(
    query?: Loose<{
      /** Leaves out what the scope `monitor` does not see. */
      redact?: boolean
    }>,
  ): Promise<AlertsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/alerts`, query })
  }

  /** Lists alert receivers with their delivery status. */
  listReceivers(): Promise<ReceiversResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/receivers` })
  }

  /** Adds an alert receiver, or replaces its settings. */
  setReceiver(name: string, body: Loose<ReceiverSettings>): Promise<ReceiverName> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/receivers/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Removes an alert receiver. */
  deleteReceiver(name: string): Promise<ReceiverName> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/receivers/${encodeURIComponent(name)}`,
    })
  }

  /** Sends a test alert and its resolution to a receiver. */
  testReceiver(name: string): Promise<ReceiverTest> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/receivers/${encodeURIComponent(name)}/test`,
    })
  }

  /** Lists the silences of alerts. */
  listSilences(): Promise<SilencesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/silences` })
  }

  /** Silences the alerts that match all given matchers. */
  addSilence(body: Loose<AddSilenceRequest>): Promise<SilenceRow> {
    return this.requestJson({ method: 'POST', path: `/v1/silences`, body })
  }

  /** Ends a silence. */
  deleteSilence(id: string): Promise<SilenceRow> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/silences/${encodeURIComponent(id)}`,
    })
  }

  /** Lists the audit log: changes and refused requests, with their callers. */
  readAuditLog(
    query?: Loose<{
      /**
       * The earliest time, in Unix milliseconds.
       * @min 0
       */
      since?: number
      /**
       * The latest time, in Unix milliseconds.
       * @min 0
       */
      until?: number
      /**
       * Only the requests of the tokens with this name or id.
       * @maxLength 64
       */
      callerId?: string
      /**
       * Only the requests that changed this unit, its service or its project.
       * @maxLength 512
       */
      unit?: string
      /**
       * The maximum number of entries. The newest are returned.
       * @min 1
       * @max 1000
       * @default 50
       */
      limit?: number
    }>,
  ): Promise<AuditResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/audit`, query })
  }

  /** Lists the system images, and the machines that have them. */
  listImages(): Promise<ImagesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/images` })
  }

  /** Imports a system image. */
  importImage(
    body: AsyncIterable<Uint8Array>,
    query: Loose<{
      /** The SHA-256 of the body, in lower-case hex. */
      sha256: string
      /**
       * Overrides the name in the image's manifest.
       * @maxLength 64
       */
      name?: string
    }>,
  ): Promise<ImageRow> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/images`,
      body,
      query,
    })
  }

  /** Deletes a system image on all machines. */
  deleteImage(name: string): Promise<Removed> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/images/${encodeURIComponent(name)}`,
    })
  }

  /** A snapshot of the cluster's state. */
  getSnapshot(): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({ method: 'GET', path: `/v1/snapshot` })
  }

  /** The targets of backups, and the current task. */
  getBackupStatus(): Promise<BackupStatus> {
    return this.requestJson({ method: 'GET', path: `/v1/backup` })
  }

  /** Checks or creates a repository, and makes backups to it. */
  addBackupTarget(body: Loose<AddBackupTargetRequest>): Promise<AddedBackupTarget> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/backup/targets`,
      body,
    })
  }

  /** Ends the backups to a target, and leaves its repository as it is. */
  deleteBackupTarget(
    query: Loose<{
      /** The target. */
      url: string
    }>,
  ): Promise<BackupStatus> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/backup/targets`,
      query,
    })
  }

  /** Lists the backups in a repository, the newest first. */
  listBackups(body: Loose<ListBackupsRequest>): Promise<Backups> {
    return this.requestJson({ method: 'POST', path: `/v1/backup/list`, body })
  }

  /** Begins to make, verify or restore a backup. */
  startBackupTask(body: Loose<StartBackupTaskRequest>): Promise<BackupTask> {
    return this.requestJson({ method: 'POST', path: `/v1/backup/task`, body })
  }

  /** Cancels the task that runs. */
  cancelBackupTask(): Promise<BackupStatus> {
    return this.requestJson({ method: 'DELETE', path: `/v1/backup/task` })
  }

  /** The last upgrade, with the machines in upgrade order. */
  getUpgrade(
    query?: Loose<{
      /** Lists the machines for the next binary upgrade, even if the last upgrade was an image upgrade. */
      plan?: 'binary'
    }>,
  ): Promise<UpgradeResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/upgrade`, query })
  }

  /** Upgrades all machines to the binaries in the body: one for each architecture, concatenated. */
  startUpgrade(
    body: AsyncIterable<Uint8Array>,
    query: Loose<{
      /**
       * The SHA-256 of each binary in the body, in lower-case hex, separated by commas.
       * @maxLength 1024
       */
      sha256: string
      /**
       * The size of each binary in the body, in bytes, separated by commas.
       * @maxLength 1024
       */
      size: string
      /**
       * The pause between upgrading one machine and the next, in milliseconds.
       * @min 0
       * @max 604800000
       * @default 10000
       */
      interval?: number
    }>,
  ): Promise<UpgradeResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/upgrade`,
      body,
      query,
    })
  }

  /** The machines that an upgrade of a system image would reboot. */
  planImageUpgrade(
    query: Loose<{
      /**
       * The name of the system image.
       * @maxLength 64
       */
      name: string
      /**
       * The digest of the new root image.
       * @pattern ^[0-9a-f]{64}$
       */
      root: string
      /**
       * The kernel arguments of the new image, then a line `NAME SHA256` for each of its files, sorted.
       * @maxLength 4096
       */
      content: string
    }>,
  ): Promise<ImagePlanResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/upgrade/image`,
      query,
    })
  }

  /** Upgrades a system image to the one in the body, and reboots the machines that use it. */
  startImageUpgrade(
    body: AsyncIterable<Uint8Array>,
    query: Loose<{
      /** The SHA-256 of the body, in lower-case hex. */
      sha256: string
      /**
       * The name of the system image.
       * @maxLength 64
       */
      name: string
      /**
       * The pause between upgrading one machine and the next, in milliseconds.
       * @min 0
       * @max 604800000
       * @default 10000
       */
      interval?: number
    }>,
  ): Promise<UpgradeResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/upgrade/image`,
      body,
      query,
    })
  }

  /** Pauses the upgrade after the current machine. */
  pauseUpgrade(): Promise<UpgradeResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/upgrade/pause` })
  }

  /** Continues an upgrade that was paused or has failed. */
  resumeUpgrade(): Promise<UpgradeResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/upgrade/resume` })
  }

  /** Enables the features that the previous release does not support. */
  acceptUpgrade(): Promise<UpgradeResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/upgrade/accept` })
  }

  /** Rolls all machines back to the previous release. */
  revertUpgrade(): Promise<UpgradeResponse> {
    return this.requestJson({ method: 'POST', path: `/v1/upgrade/back` })
  }

  /** Lists the members of the Raft group. */
  listMembers(): Promise<MembersResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/members` })
  }

  /** Sets whether a machine should vote. */
  setRolePreference(
    machine: string,
    body: Loose<SetRolePreferenceRequest>,
  ): Promise<PreferenceResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/members/${encodeURIComponent(machine)}/preference`,
      body,
    })
  }

  /** Transfers leadership to a voter. */
  transferLeadership(body: Loose<TransferLeadershipRequest>): Promise<LeaderResponse> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/leader/transfer`,
      body,
    })
  }

  /** The state of the quorum. */
  getQuorum(): Promise<QuorumResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/quorum` })
  }

  /** Sets the number of voters, and which machines may vote. */
  changeQuorum(body?: Loose<ChangeQuorumRequest>): Promise<QuorumResponse> {
    return this.requestJson({ method: 'PATCH', path: `/v1/quorum`, body })
  }

  /** Lists the settings of the cluster. */
  listSettings(): Promise<SettingsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/settings` })
  }

  /** Changes settings of the cluster. */
  changeSettings(body: Loose<ChangeSettingsRequest>): Promise<SettingsResponse> {
    return this.requestJson({ method: 'PATCH', path: `/v1/settings`, body })
  }

  /** Lists the floating addresses. */
  listAddresses(): Promise<{
    addresses: readonly FloatingAddress[]
  }> {
    return this.requestJson({ method: 'GET', path: `/v1/addresses` })
  }

  /** Adds a floating address, unless the cluster already has it. */
  addAddress(address: string): Promise<FloatingAddress> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/addresses/${encodeURIComponent(address)}`,
    })
  }

  /** Removes a floating address. */
  removeAddress(address: string): Promise<{
    /** The address. */
    removed: string
  }> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/addresses/${encodeURIComponent(address)}`,
    })
  }

  /** Lists the subnets with their DHCP settings. */
  listSubnets(): Promise<SubnetsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/subnets` })
  }

  /** Changes DHCP settings of a subnet. */
  changeSubnet(body: Loose<ChangeSubnetRequest>): Promise<SubnetsResponse> {
    return this.requestJson({ method: 'PATCH', path: `/v1/subnets`, body })
  }

  /** Lists the boot profiles. */
  listProfiles(): Promise<ProfilesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/profiles` })
  }

  /** Creates, changes or deletes a boot profile. */
  changeProfile(body: Loose<ChangeProfileRequest>): Promise<ProfilesResponse> {
    return this.requestJson({ method: 'PATCH', path: `/v1/profiles`, body })
  }

  /** The boot profile of a machine, and why it applies. */
  getMachineProfile(id: string): Promise<MachineProfileResponse> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/machines/${encodeURIComponent(id)}/profile`,
    })
  }

  /** Lists the addresses that DHCP has given to machines. */
  listDhcpLeases(): Promise<LeasesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/leases` })
  }

  /** Reserves an address for a network card. */
  reserveDhcpLease(lease: string, body?: Loose<ReserveDhcpLeaseRequest>): Promise<LeasesResponse> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/leases/${encodeURIComponent(lease)}`,
      body,
    })
  }

  /** Frees the address of a network card, and ends its reservation. */
  freeDhcpLease(lease: string): Promise<LeasesFreed> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/leases/${encodeURIComponent(lease)}`,
    })
  }

  /** Lists named volumes. */
  listVolumes(): Promise<VolumesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/volumes` })
  }

  /** Forgets a volume, so that it can be created on another machine. */
  forgetVolume(
    name: string,
    query?: Loose<{
      /** For a volume on several machines: the name or id of one. */
      machine?: string
      /** Even if a copy could replace the volume. */
      force?: boolean
    }>,
  ): Promise<VolumesForgotten> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/volumes/${encodeURIComponent(name)}`,
      query,
    })
  }

  /** Says what an operation on a volume would copy, stop and lose. */
  planVolumeOperation(
    name: string,
    query: Loose<{
      /** What to do with the volume. */
      kind: 'move' | 'failover' | 'export' | 'import'
      /** The target of a move or a failover. By default, the best machine. */
      machine?: string
      /** Confirms that the lost machine with the volume is switched off. */
      isOwnerOff?: boolean
    }>,
  ): Promise<VolumePlan> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/volumes/${encodeURIComponent(name)}/plan`,
      query,
    })
  }

  /** Begins a move, a failover, an export or an import. */
  beginVolumeOperation(
    name: string,
    query: Loose<{
      /** What to do with the volume. */
      kind: 'move' | 'failover' | 'export' | 'import'
      /** The target of a move or a failover. By default, the best machine. */
      machine?: string
      /** Confirms that the lost machine with the volume is switched off. */
      isOwnerOff?: boolean
    }>,
  ): Promise<VolumeOperation> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/volumes/${encodeURIComponent(name)}/operations`,
      query,
    })
  }

  /** An operation on a volume. */
  getVolumeOperation(name: string, id: string): Promise<VolumeOperation> {
    return this.requestJson({
      method: 'GET',
      path: `/v1/volumes/${encodeURIComponent(name)}/operations/${encodeURIComponent(id)}`,
    })
  }

  /** Cancels an operation, unless it has changed its volumes already. */
  cancelVolumeOperation(name: string, id: string): Promise<VolumeOperation> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/volumes/${encodeURIComponent(name)}/operations/${encodeURIComponent(id)}`,
    })
  }

  /** Waits for an export, sends the volume, and ends the export. */
  readVolumeArchive(name: string, id: string): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({
      method: 'GET',
      path: `/v1/volumes/${encodeURIComponent(name)}/operations/${encodeURIComponent(id)}/archive`,
    })
  }

  /** Uploads the tar archive of an import. */
  writeVolumeArchive(
    name: string,
    id: string,
    body: AsyncIterable<Uint8Array>,
  ): Promise<VolumeOperation> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/volumes/${encodeURIComponent(name)}/operations/${encodeURIComponent(id)}/archive`,
      body,
    })
  }

  /** Lists the registries with credentials. */
  listRegistries(): Promise<RegistriesResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/registries` })
  }

  /** Stores the credentials of a registry. */
  setRegistry(registry: string, body: Loose<SetRegistryRequest>): Promise<RegistryRow> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/registries/${encodeURIComponent(registry)}`,
      body,
    })
  }

  /** Removes the credentials of a registry. */
  deleteRegistry(registry: string): Promise<RegistryRemoved> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/registries/${encodeURIComponent(registry)}`,
    })
  }

  /** Lists secrets without their values, and the units that use them. */
  listSecrets(): Promise<SecretsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/secrets` })
  }

  /** Stores a secret, or changes which units may use it. */
  setSecret(name: string, body?: Loose<SetSecretRequest>): Promise<StoredSecret> {
    return this.requestJson({
      method: 'PUT',
      path: `/v1/secrets/${encodeURIComponent(name)}`,
      body,
    })
  }

  /** Removes a secret that no unit, project, job or schedule needs. */
  deleteSecret(
    name: string,
    query?: Loose<{
      /**
       * Remove the secret even if it is needed.
       * @default false
       */
      force?: boolean
    }>,
  ): Promise<Removed> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/secrets/${encodeURIComponent(name)}`,
      query,
    })
  }

  /** The cluster CA, and which machines have a certificate from it. */
  getCa(): Promise<CaResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/ca` })
  }

  /** Replaces the CA, unless its previous rotation is still in progress. */
  rotateCa(body?: Loose<RotateCaRequest>): Promise<CaRotated> {
    return this.requestJson({ method: 'POST', path: `/v1/ca/rotation`, body })
  }

  /** Lists the routes of host names, with their states and certificates. */
  listHosts(): Promise<HostsResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/hosts` })
  }

  /** Lists the drains, moves, backups, reboots and upgrades that are in progress. */
  listOperations(): Promise<RunningOperations> {
    return this.requestJson({ method: 'GET', path: `/v1/operations` })
  }

  /** Lists the certificates, and the state of each host name. */
  listCertificates(): Promise<CertificateList> {
    return this.requestJson({ method: 'GET', path: `/v1/certificates` })
  }

  /** Stores a certificate, or replaces the one with the same first name. */
  addCertificate(body: Loose<AddCertificateRequest>): Promise<CertificateRow> {
    return this.requestJson({ method: 'POST', path: `/v1/certificates`, body })
  }

  /** Removes a certificate. */
  deleteCertificate(name: string): Promise<CertificateName> {
    return this.requestJson({
      method: 'DELETE',
      path: `/v1/certificates/${encodeURIComponent(name)}`,
    })
  }

  /** Orders the certificate of a host name now. */
  renewCertificate(name: string): Promise<CertificateName> {
    return this.requestJson({
      method: 'POST',
      path: `/v1/certificates/${encodeURIComponent(name)}/renewal`,
    })
  }

  /** Checks all machines and the cluster, and changes nothing. */
  runChecks(): Promise<ChecksResponse> {
    return this.requestJson({ method: 'GET', path: `/v1/checks` })
  }

  /** Whether this node has a quorum. */
  getHealth(): Promise<HealthResponse> {
    return this.requestJson({ method: 'GET', path: `/health` })
  }

  /** Metrics in Prometheus' text format. */
  getPrometheusMetrics(): Promise<AsyncIterable<Uint8Array>> {
    return this.requestStream({ method: 'GET', path: `/metrics` })
  }

  /** The public status of the cluster; browsers are redirected to the dashboard. */
  getPublicStatus(): Promise<PublicStatusReport | StatusCounts> {
    return this.requestJson({ method: 'GET', path: `/status` })
  }

  /** The OpenAPI document of this node. */
  getOpenApiDocument(): Promise<Record<string, unknown>> {
    return this.requestJson({ method: 'GET', path: `/openapi.json` })
  }
}
