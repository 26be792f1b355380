/**
 * The types of the reconciliation: desired units, observed containers, and the actions that follow from both.
 */
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import type { Generation, UnitName } from '../../base/ids.ts'
import type { HookId, RestartPolicy, StopRule } from '../../base/units/lifecycle.ts'
import type { OrderScope, StartCondition, UpdateRule } from '../../base/units/placement-rules.ts'
import type { Exit, Run, StartFault } from '../../base/units/run.ts'
import type { Hold, UnitStateRecord } from '../records/schemas/unit.ts'

/** The settings of a unit file that decide when the container starts and restarts. */
export interface UnitRules {
  readonly restart: RestartPolicy
  readonly restartDelayMs: number
  /**
   * After `burst` failures in a row, the unit should be tried on another machine. A run that lasts `resetAfterMs`
   * resets the count.
   */
  readonly startLimit: { readonly burst: number; readonly resetAfterMs: number }
  /** Another machine could take over this unit alone. */
  readonly mayMove?: boolean
  /** An exit with an error counts as a success. */
  readonly ignoreFailure: boolean
  readonly after: readonly string[]
  readonly requires: readonly string[]
  readonly bindsTo: readonly string[]
  /** Units that start after this one, as if their own files listed this unit in `After=`. */
  readonly before?: readonly string[]
  /** Units of `requires` and `bindsTo` that need not exist in the cluster, because the host may run them itself. */
  readonly mayBeAbsent?: readonly string[]
  /** Conditions that must hold before the first start on this machine. */
  readonly startConditions?: readonly StartCondition[]
  /** If undefined, all instances are replaced at once. */
  readonly update?: UpdateRule | undefined
  /** From the unit's turn: another replica has proved this version. */
  readonly skipsDelay?: boolean
  /** With `cluster`, only the leader enforces `startConditions` (`DesiredUnit.hold`). */
  readonly orderScope?: OrderScope
  /** The required settings of each network that the unit creates, by network name. */
  readonly networks?: ReadonlyMap<string, string>
  /** The container name in the unit file. The `links` of other units refer to this name. */
  readonly containerName?: string | undefined
  /** Names of containers that must run on this machine first. */
  readonly links?: readonly string[]
  /** After exit code 0 the unit counts as active and is not started again. */
  readonly remainsAfterExit?: boolean
  /** An unhealthy container is replaced. */
  readonly restartsUnhealthy?: boolean
  /**
   * The agent never reports a job instance as `final`. The leader's job controller decides when an instance has ended
   * permanently, because that controller tracks where the result is stored.
   */
  readonly isJobInstance?: boolean
  /** `AutoRemove=`: no client starts the unit again, so every end is permanent. */
  readonly autoRemoves?: boolean
  /** The unit has pre-start or post-start hooks. */
  readonly hasStartHooks?: boolean
}

/** The final state of a unit, as recorded in the store. */
export interface FinalState {
  readonly exit: Exit
  readonly message: string
}

/** One unit that is placed on this machine. */
export interface DesiredUnit {
  readonly name: UnitName
  readonly generation: Generation
  /** The hash of the unit file. Every `hash` field in this module has this meaning. */
  readonly hash: string
  readonly desiredState: 'loaded' | 'launched'
  /** The store's revision at which the unit was launched on this machine. Only with `launched`. */
  readonly launchRevision?: number
  /** Grows when a user asks to try a failed start again at once. */
  readonly retries?: number | undefined
  /** The store's revision at which a user stopped the unit on this machine. Only with `loaded`. */
  readonly stopRevision?: number | undefined
  /** The user has chosen this grace period for the stop. Only with `loaded`. */
  readonly stopGraceMs?: number | undefined
  /** The unit must not run now, because a user has stopped this unit; see `stop-propagation.ts`. */
  readonly stoppedDependency?: string
  /**
   * The unit must stop on this machine permanently. Its placement is deleted afterwards. Once set, this flag is never
   * cleared.
   */
  readonly isLeaving?: boolean
  /**
   * The file with `hash` must run on another machine. A container keeps running, but no new one is started.
   */
  readonly isDisplaced?: boolean
  /**
   * The unit has ended permanently, under this placement or an earlier one. It runs again only when a user
   * starts it.
   */
  readonly ended?: FinalState | undefined
  /** Why the leader does not let the unit start yet. */
  readonly hold?: Hold | undefined
  readonly fileState:
    | { readonly kind: 'ready'; readonly rules: UnitRules }
    /** The unit file has not been read yet: the agent starts nothing and reports nothing. */
    | { readonly kind: 'reading' }
    | {
        readonly kind: 'refused'
        readonly load: 'not-found' | 'error'
        readonly message: string
      }
}

/** How far a start has come. */
export type StartProgress = Extract<Run, { state: 'waiting' | 'pulling' | 'starting' }>

/** The work that the agent is doing for a unit now. It does one thing at a time for each unit. */
export type Work =
  | {
      readonly kind: 'start'
      readonly hash: string
      readonly run: StartProgress
      /** For example the progress of the pull. */
      readonly message: string
    }
  /** The old container still runs, while the machine gets what the next run needs. `progress` is that of a pull. */
  | { readonly kind: 'pull-images'; readonly hash: string; readonly progress?: string }
  /** `graceMs` is set if a user has chosen the grace period. */
  | { readonly kind: 'remove'; readonly graceMs?: number | undefined }

/** How the last run of a unit ended, or why its start failed. */
export type RunResult =
  | {
      readonly kind: 'exited'
      readonly containerId: string
      readonly exitCode: number
      /** Present when the kernel killed a process of the container for lack of memory. */
      readonly outOfMemory?: { readonly limitBytes: number | undefined }
      /** The exit code is that of this hook. */
      readonly hook?: HookId
      /** Only for a post-start hook, whose output is not that of the container. It belongs in no event. */
      readonly lastLine?: string
    }
  /** The container was removed, but not by the agent. */
  | { readonly kind: 'vanished'; readonly containerId: string }
  /** The agent stops the container because of `RestartUnhealthy=`. */
  | ({ readonly kind: 'unhealthy' } & Pick<StartFailure, 'message' | 'reportedRun'>)
  | ({ readonly kind: 'start-failed' } & StartFailure)

export interface HookFailure {
  readonly hook: HookId
  readonly exitCode: number
  readonly lastLine: string
}

export interface StartFailure {
  readonly timedOut: boolean
  /** The image could not be pulled. */
  readonly isImageFailure: boolean
  readonly fault: StartFault
  /** It was the container of this pre-start hook that did not start. */
  readonly hook?: HookId
  readonly message: string
  /** The previous agent process reported this state, and was to start the unit again. `message` is its whole text. */
  readonly reportedRun?: Run
}

/** Why the next run cannot replace the old container yet. */
export interface UpdateObstacle {
  readonly run: Extract<Run, { state: 'waiting' | 'pulling' }>
  readonly fault?: StartFault
  readonly message: string
}

/** The history of a unit on this machine. The agent keeps it between two reconciliations. */
export interface UnitHistory {
  /** The generation of the placement that this history belongs to. */
  readonly generation: Generation
  readonly hash: string
  /** The highest generation of this unit that the agent has seen. Invariant: >= `generation`. */
  readonly highestGeneration: Generation
  /** The number of starts after the first one. See `countsAsRestart`. */
  readonly restarts: number
  /** The number of runs in a row that ended soon after their start. The restart delay grows with it. */
  readonly shortRuns: number
  /** The number of failures in a row, without a long run in between. */
  readonly failures: number
  /** The number of containers in a row that were replaced without having been healthy. */
  readonly unhealthyRuns: number
  /** The container that was last seen running. `sinceMs` is on the caller's monotonic clock. */
  readonly running:
    | {
        readonly containerId: string
        readonly sinceMs: number
        /** The container has passed its health check at least once. */
        readonly wasHealthy?: true
        /** The container has never been healthy. It is replaced at this time, unless it becomes healthy. */
        readonly replaceAtMs?: number
        /**
         * The engine was unresponsive at some point since the container was last seen running. The engine may have
         * stopped the container during its own shutdown.
         */
        readonly engineWasDown?: true
      }
    | undefined
  /** The engine has not listed its containers since it stopped answering. */
  readonly awaitsEngine?: true
  /** The last run ran out of memory. */
  readonly isOutOfMemory: boolean
  /** Describes the health check that ended the last run. Unlike `lastRun`, it stays during the next run. */
  readonly failedCheck?: string | undefined
  /** The last run, if it has ended. Undefined while the unit runs, and before its first start. */
  readonly lastRun:
    | {
        readonly result: RunResult
        readonly atMs: number
        /** The engine may have ended the container; see `running`. Absent when the cause is known. */
        readonly engineWasDown?: true
        /**
         * The agent is still stopping the container, which is unhealthy or whose hook has failed. `atMs` is set again
         * when that is done.
         */
        readonly isStopping?: true
      }
    | undefined
  /** These two are copies from the placement. */
  readonly launchRevision: number | undefined
  readonly retries: number | undefined
  /** The exited container of an earlier launch. The next agent would take its exit for that of this launch. */
  readonly earlierContainerId?: string
  /** Whether the image of the new unit file is on the machine. Used while the old container still runs. */
  readonly newImagePull:
    'unknown' | 'done' | (UpdateObstacle & { readonly tries: number; readonly atMs: number })
  /**
   * Ids of containers that the agent or the fencer stops or removes. Their exits do not count as the end of a
   * run.
   */
  readonly stoppedOnPurpose: readonly string[]
}

export type Action =
  /** Remove the `leftovers`, then prepare, create and start a container. */
  | {
      readonly kind: 'start'
      readonly unit: UnitName
      readonly generation: Generation
      readonly hash: string
      readonly restarts: number
      readonly leftovers: readonly string[]
      /** The number of pre-start hooks that have succeeded, if any. If the unit has more, start the next one instead. */
      readonly hooksDone?: number
    }
  /** Run the post-start hooks, and then remove `postStartSuffix` from the container's name. */
  | {
      readonly kind: 'post-start'
      readonly unit: UnitName
      readonly hash: string
      readonly container: Pick<ContainerFacts, 'id' | 'name'>
    }
  /** Pull the images for the next start, while the unit's old container still runs. */
  | { readonly kind: 'pull-images'; readonly unit: UnitName; readonly hash: string }
  /** Stop the running containers, each by its own stop rule, and remove all of them. */
  | {
      readonly kind: 'remove'
      readonly unit: UnitName
      readonly containers: readonly ContainerToRemove[]
      /** Replaces the grace period in the stop rules. */
      readonly graceMs?: number
    }
  /** Cancel the action that is under way. */
  | { readonly kind: 'cancel'; readonly unit: UnitName }

export interface ContainerToRemove {
  readonly id: string
  readonly running: boolean
  readonly stop: StopRule
  /** The container's address in the overlay, if other containers or clients may still connect to it. */
  readonly address?: string
}

export type ContainerAddress = NonNullable<UnitStateRecord['addresses']>[number]

/** What the agent observes of a unit. `node/agent/status/unit-state.ts` makes the record from it. */
export interface UnitState extends Readonly<
  Omit<UnitStateRecord, AddedField | 'anonymousVolumePaths'>
> {
  /** See `ContainerFacts.anonymousVolumePaths`. */
  readonly anonymousVolumePaths?: readonly string[]
  /** When the engine started the container. Only in the state `running`. */
  readonly startedMs?: number | undefined
  /** The end of the message, which says what happens next. */
  readonly outlook?: string
}

type AddedField =
  | 'v'
  | 'unit'
  | 'machine'
  | 'generation'
  | 'hash'
  | 'runId'
  | 'sinceMs'
  | 'restartedMs'
  | 'launchRevision'
  | 'retries'
  | 'bootId'

export type ReportedState = Pick<
  UnitStateRecord,
  | 'generation'
  | 'hash'
  | 'run'
  | 'sinceMs'
  | 'oldRun'
  | 'launchRevision'
  | 'containerId'
  | 'bootId'
  | 'restarts'
  | 'backoff'
  | 'outOfMemory'
  | 'retries'
  | 'crashLoop'
  | 'message'
>

export interface ReconcileInput {
  readonly clusterId: string
  /** The boot id of the machine. A container with a different boot id predates the last reboot. */
  readonly bootId: string
  readonly nowMs: number
  readonly wallMs: number
  readonly desired: readonly DesiredUnit[]
  /** Undefined when the engine does not answer: then the agent does not know which containers run. */
  readonly containers: readonly ContainerFacts[] | undefined
  /** Containers that have exited according to the kernel, while the engine does not answer. */
  readonly exitedContainers?: ReadonlySet<string>
  readonly history: ReadonlyMap<UnitName, UnitHistory>
  /** The last reports of the previous agent process, for units that this agent has not reported yet. */
  readonly reported?: ReadonlyMap<UnitName, ReportedState>
  readonly work: ReadonlyMap<UnitName, Work>
  /**
   * Containers that the fencer has stopped or is about to stop, and those with an address of an earlier subnet. They are
   * replaced, and their exits do not count as results of a run.
   */
  readonly interrupted?: ReadonlySet<string>
}

export interface ReconcileResult {
  readonly actions: readonly Action[]
  readonly history: ReadonlyMap<UnitName, UnitHistory>
  /**
   * The state of every unit that is placed on this machine or has a container here. Units whose file has not been read
   * yet are left out.
   */
  readonly unitStates: ReadonlyMap<UnitName, UnitState>
  /** Ids of containers that were not created by this cluster's agents. The agent does not touch them. */
  readonly foreignContainerIds: readonly string[]
  /** When to reconcile again even if nothing else changes; undefined when that is not necessary. */
  readonly nextReconcileMs: number | undefined
}
