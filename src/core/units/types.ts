/** The parsed content of a unit file. All types are plain data that can be stored as JSON. */
import type { OverlaySettings, ServicePort } from '../../base/network/overlay.ts'
import type { BlobMount } from '../../base/units/blobs.ts'
import type { ContainerSpec, NetworkSpec, VolumeLabels } from '../../base/units/container-spec.ts'
import type { ErrorCode } from '../../base/errors.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { Hook, RestartPolicy, StopRule } from '../../base/units/lifecycle.ts'
import type { JobInstance } from '../../base/units/jobs.ts'
import type {
  PlacementRules,
  OrderScope,
  StartCondition,
  UpdateRule,
} from '../../base/units/placement-rules.ts'
import type { OtherData } from '../../base/backups/omissions.ts'
import type { Needs } from '../../base/units/resources.ts'
import type { SecretUse } from './secret-uses.ts'
import type { PinnedImage } from '../../base/units/image-digests.ts'
import type { VolumePolicy } from '../../base/units/volume-policy.ts'
import type { Fault } from './syntax/faults.ts'

/** One `name=value` line. Continued lines are joined. */
export interface UnitOption {
  readonly section: string
  readonly name: string
  readonly value: string
}

/** An option with the number of its first line (from 1). 0 when the option did not come from a file. */
export interface LocatedOption extends UnitOption {
  readonly line: number
  /**
   * The original text of a value that spans several lines, with its backslashes and newlines. fleet uses this
   * original form in unit hashes and in its API.
   */
  readonly rawValue?: string
}

/** Why a unit was refused or cannot start on this machine. Line 0: the problem belongs to no single line. */
export interface UnitProblem extends Fault {
  readonly file: string
  readonly line: number
  readonly code: Extract<
    ErrorCode,
    'JGD_UNIT_SYNTAX' | 'JGD_UNIT_UNSUPPORTED' | 'JGD_UNIT_NAME' | 'JGD_UNIT_IS_TEMPLATE'
  >
}

/** A warning about an accepted unit: a setting has no effect, or an unexpected effect. */
export type UnitWarning = Pick<UnitProblem, 'file' | 'line' | 'reason'>

/**
 * A part of a value: literal text, a specifier or a variable. Specifiers and variables are expanded later:
 * - `%m` and `%H` depend on the machine.
 * - `%n`, `%N` and `%i` remain unexpanded only in a template, because they depend on the instance.
 * - Variables come from `Environment=` and `EnvironmentFile=`. An unbraced variable that is a whole word is
 *   split at spaces, as in systemd.
 */
export type ValuePart =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'specifier'; readonly letter: 'm' | 'H' | 'n' | 'N' | 'i' }
  | { readonly kind: 'variable'; readonly name: string; readonly braced: boolean }

/** The parts of one word or one value, in order. */
export type UnexpandedText = readonly ValuePart[]

/** A `docker run` line whose words are not expanded yet. */
export interface UnexpandedRunCommand {
  readonly words: readonly UnexpandedText[]
  /** The line starts with `-`: a container that exits with an error counts as finished, not as failed. */
  readonly ignoreFailure: boolean
  /** The durations of the `sleep` commands before `docker run` in the same line. */
  readonly sleepsMs?: readonly number[]
  /** The file and line of the command, for reporting problems that are only found on the machine. */
  readonly file: string
  readonly line: number
  /** For a `[Container]` section: the key from which each flag comes. */
  readonly flagOrigins?: readonly FlagOrigin[]
}

/** The `[Container]` key that produced a flag. Error messages about the flag refer to this key. */
export interface FlagOrigin {
  readonly flag: string
  readonly key: string
  readonly value: string
  readonly line: number
}

export interface EnvironmentFile {
  readonly path: UnexpandedText
  /** The path starts with `-`: a missing file is ignored. */
  readonly optional: boolean
}

export type KillMode = 'control-group' | 'mixed' | 'process' | 'none'

export type PullPolicy = 'always' | 'missing' | 'never'

/**
 * A parsed `ExecStartPre=`, `ExecStartPost=`, `ExecStop=` or `ExecStopPost=` line. `kill`, `rm` and `stop`
 * always refer to the unit's own container. In `ExecStartPre=`, these three commands do nothing, because the agent
 * itself removes old containers.
 */
export interface Step {
  readonly phase: 'start-pre' | 'start-post' | 'stop' | 'stop-post'
  /** The line starts with `-`. */
  readonly ignoreFailure: boolean
  readonly action:
    | { readonly kind: 'pull'; readonly image: UnexpandedText }
    /** With `ignoreFailure`, an existing network of this name is used even if it has other settings. */
    | { readonly kind: 'create-network'; readonly network: NetworkSpec }
    | { readonly kind: 'kill'; readonly signal: string }
    /** Without `graceMs`, the container's stop timeout applies, or else Docker's default of 10 s. */
    | { readonly kind: 'stop'; readonly graceMs: number | undefined }
    | { readonly kind: 'remove' }
    | { readonly kind: 'sleep'; readonly sleepMs: number }
    | HookAction
}

/** A `Hook` whose values are not expanded yet. */
export interface HookAction {
  readonly kind: 'hook'
  readonly image?: UnexpandedText
  readonly command: readonly UnexpandedText[]
  readonly variables: readonly UnexpandedText[]
  readonly user: UnexpandedText | undefined
  readonly directory: UnexpandedText | undefined
  readonly isPrivileged: boolean
  /** Only this instance of the template runs the hook. */
  readonly instance?: string | undefined
}

/**
 * Dependencies and start order between units. Services that every machine has (`docker.service`) are left
 * out.
 */
export interface Dependencies {
  readonly before: readonly string[]
  readonly after: readonly string[]
  readonly requires: readonly string[]
  readonly wants: readonly string[]
  readonly bindsTo: readonly string[]
  /**
   * The entries of `requires` and `bindsTo` that the machine's own systemd may provide, such as `etcd.service` or a
   * mount. They are ignored unless the cluster has a unit of that name.
   */
  readonly systemServices: readonly string[]
}

export interface ParsedUnitName {
  readonly name: UnitName
  /** The value of `%p`: `web` for `web.service`, `web@3.service` and `web@.service`. */
  readonly prefix: string
  readonly kind: 'plain' | 'template' | 'instance'
  /** The value of `%i`: `3` for `web@3.service`. Empty unless the unit is an instance. */
  readonly instance: string
  /** `web@.service` for an instance. Undefined otherwise. */
  readonly templateName: UnitName | undefined
}

/** Determines when a repeatedly failing unit is moved to another machine. */
export interface StartLimit {
  /** The number of consecutive failures after which the unit moves to another machine. Infinity: never. */
  readonly burst: number
  /** A run of at least this length resets the count of consecutive failures. */
  readonly resetAfterMs: number
}

export type UnitSpec = ContainerUnitSpec | HostUnitSpec

/** A unit that the systemd of its machine runs. */
export interface HostUnitSpec extends ParsedUnitName {
  readonly runsAs: 'host'
  /** The line that makes this a host unit, and the reason. */
  readonly whyNotContainer: Omit<UnitWarning, 'file'>
  /** All lines of the file. */
  readonly options: readonly LocatedOption[]
  readonly description: string
  /** The value of `Restart=`, as written. */
  readonly restart: string
  /** `RestartPreventExitStatus=` is set, so some exit statuses do not trigger a restart. */
  readonly mayStayStopped: boolean
  readonly isOneshot: boolean
  readonly remainsAfterExit: boolean
  /** A setting other than `Description=`, such as a command or a dependency, contains the word `docker`. */
  readonly usesEngine: boolean
  /** The unit that this timer, path, socket or automount starts. */
  readonly activates: string | undefined
  readonly dependencies: Dependencies
  readonly placement: PlacementRules
  readonly needs: Needs
  /** Absent if there is none. */
  readonly otherData?: readonly OtherData[]
}

/** A unit that the agent runs as one container. */
export interface ContainerUnitSpec extends ParsedUnitName {
  readonly runsAs: 'container'
  readonly description: string
  /**
   * The image as written in the file, with variables not expanded. The engine gets
   * `ContainerSpec.Image`.
   */
  readonly image: string
  /**
   * The registries of the image, the `docker pull` steps and the hooks. `any` if an environment file, which only a privileged
   * unit can have, may choose a registry.
   */
  readonly registries: readonly string[] | 'any'
  /** The images of the hooks and `docker pull` steps that must succeed, with the variables of the file expanded. */
  readonly stepImages: readonly string[]
  /** `Project=` of `[X-Compose]`. */
  readonly project: string | undefined
  readonly container: UnexpandedRunCommand
  readonly pullPolicy: PullPolicy
  readonly restart: RestartPolicy
  /** The time between the end of a container and its restart. */
  readonly restartDelayMs: number
  readonly startLimit: StartLimit
  /** Undefined means no limit. */
  readonly timeoutStartMs: number | undefined
  /**
   * Whether the time spent pulling images counts towards `timeoutStartMs`. True only if the file sets
   * `TimeoutStartSec=`, so that by default a slow pull does not fail the unit.
   */
  readonly timeoutCoversPulls: boolean
  /** Undefined means no limit. */
  readonly timeoutStopMs: number | undefined
  readonly killMode: KillMode
  /** `RemainAfterExit=`: after exit code 0 the unit counts as active and is not started again. */
  readonly remainsAfterExit: boolean
  readonly steps: readonly Step[]
  /**
   * The value of `--name`, which the `--link` flags of other units refer to. Undefined when it depends on the
   * machine.
   */
  readonly containerName: string | undefined
  /**
   * The container names in `--link`, `--volumes-from` and `container:NAME`. These containers must already run on the
   * same machine before the unit starts.
   */
  readonly links: readonly string[]
  readonly dependencies: Dependencies
  readonly startConditions: readonly StartCondition[]
  /** `UpdateParallelism=`, `UpdateDelay=`, `UpdateOrder=` and `UpdateFailureAction=`. Undefined without any of them. */
  readonly update: UpdateRule | undefined
  /** `OrderScope=`: whether the start order and the update order apply per machine or across the cluster. */
  readonly orderScope: OrderScope
  /** `KeepAnonymousVolumes=`: the unit's next container on the same machine inherits the anonymous volumes. */
  readonly keepsAnonymousVolumes: boolean
  /** `RestartUnhealthy=`: an unhealthy container is replaced. */
  readonly restartsUnhealthy: boolean
  /** `WaitForAttach=`: the container starts only when a client is attached to its standard streams. */
  readonly waitsForAttach: boolean
  /** `AutoRemove=`: the leader destroys the unit when it has ended permanently. */
  readonly autoRemoves?: true
  /** The container runs to its end: `Type=oneshot` without `RemainAfterExit=`, or `Mode=job` of a Compose service. */
  readonly hasJobMode?: true
  /** Undefined for a unit without `OverlayNetwork=`. */
  readonly overlay: OverlaySettings | undefined
  /** `ClusterSocket=`: the path at which the container gets the read-only Docker API of the cluster. */
  readonly clusterSocket: string | undefined
  /** `ForwardPorts=`: the unit's host ports that the other machines forward to its machine. */
  readonly forwardedPorts: readonly ServicePort[]
  /** In order. For a repeated name the later value wins. Environment files override all of these. */
  readonly environment: readonly { readonly name: string; readonly value: UnexpandedText }[]
  readonly environmentFiles: readonly EnvironmentFile[]
  readonly placement: PlacementRules
  readonly needs: Needs
  /** Absent if the container publishes no port on any machine. `hostPortsOf` finds the ports. */
  readonly mayPublishPorts?: true
  /** The values of `SharedPaths=` and `DisposablePaths=`. Absent if there are none. */
  readonly untiedPaths?: readonly string[]
  /** The values of `DisposablePaths=`. Absent if there are none. */
  readonly disposablePaths?: readonly string[]
  /** Absent if there is none. */
  readonly otherData?: readonly OtherData[]
  /** Applies to all volumes in `needs`, and to those that must stay with them. */
  readonly volumePolicy?: VolumePolicy
  /** The named volumes that are mounted read-only. */
  readonly readOnlyVolumes?: readonly string[]
  readonly volumeLabels?: VolumeLabels
  /** The names of the secrets that the unit uses. For a template, instance-specific names are omitted. */
  readonly secrets: readonly string[]
  /** The digests of the blobs that the unit uses as mounts or as its image. */
  readonly blobs: readonly string[]
  /** The image that the unit's revision has recorded. The agent sets this field. */
  readonly pinnedImage?: PinnedImage
  /** In place of `pinnedImage`: the revision had recorded none when the agent read it. */
  readonly unpinnedRevision?: { readonly id: string; readonly file: string }
  /** Set if the unit is an instance of a job. */
  readonly job?: JobInstance
  /**
   * The user who submitted the file had the permission `host-units`. The unit is then allowed to start the host units
   * that it requires. The unit also runs as a host unit if a timer, path or socket activates it.
   */
  readonly mayRunOnHost?: true
  /** See `UnitRecord.isUnprivileged`. */
  readonly isUnprivileged?: true
}

export type ContainerParseResult = ParseResult<ContainerUnitSpec>

export type ParseResult<Spec = UnitSpec> =
  | {
      readonly ok: true
      readonly spec: Spec
      readonly options: readonly LocatedOption[]
      readonly warnings: readonly UnitWarning[]
    }
  | {
      readonly ok: false
      /** All errors, in the order of the file. */
      readonly problems: readonly UnitProblem[]
      /** The first problem that would go away if the unit ran as a host unit. */
      readonly firstProblemNeedingSystemd?: UnitProblem
      readonly warnings: readonly UnitWarning[]
    }

/** The facts that depend on the machine. */
export interface MachineFacts {
  readonly machineId: MachineId
  readonly hostname: string
  /** The address at which other machines reach this machine. */
  readonly address: string
  /** The text of files by absolute path. Null means that the file does not exist. */
  readonly files: ReadonlyMap<string, string | null>
}

/**
 * The result of `containerFor`, which expands a unit for one machine.
 *
 * With `needs-files`, the caller reads these files, adds them to `files` and calls again. This can happen twice,
 * because a variable in one file may give the path of another file. The loop always terminates, because each
 * round asks only for files that are missing from `files`.
 */
export type ExpansionResult =
  | {
      readonly kind: 'ready'
      readonly container: ContainerSpec
      /** The long names of the flags of `docker run` from which `container` was made. */
      readonly flags: readonly string[]
      readonly stop: StopRule
      readonly preStart: readonly Hook[]
      readonly postStart: readonly Hook[]
      readonly pullPolicy: PullPolicy
      /** The images of `docker pull` steps, in order. They are pulled before the start. */
      readonly pulls: readonly { readonly image: string; readonly ignoreFailure: boolean }[]
      /** The secrets of the cluster that the container gets. The agent adds them to `container`. */
      readonly secrets: readonly SecretUse[]
      /** The agent unpacks these blobs and adds their mounts to `container`. */
      readonly blobMounts: readonly BlobMount[]
      /**
       * Values from environment files, which could be passwords. Messages must not quote them (`redactValues`).
       * The list omits values that are part of the image's name, because everybody who may list units sees that name.
       */
      readonly sensitiveValues: readonly string[]
    }
  | { readonly kind: 'needs-files'; readonly paths: readonly string[] }
  | { readonly kind: 'problem'; readonly problems: readonly UnitProblem[] }
