/** What the rollout of a service is decided from. `docs/explanation/services.md` describes the model. */
import type { StartCondition, UpdateRule } from '../../base/units/placement-rules.ts'
import type { Service, ServiceStatus } from '../records/schemas/service.ts'
import type {
  CrashRecord,
  PlacementRecord,
  StoredUnit,
  UnitStateRecord,
} from '../records/schemas/unit.ts'
import type { Responses } from './error-rates.ts'

/** The settings of a revision that its rollout depends on, as they are for one unit. */
export interface RolloutRules {
  readonly update: UpdateRule | undefined
  readonly startConditions: readonly StartCondition[]
  /** `OrderScope=cluster`. */
  readonly isOrderedAcrossMachines: boolean
  readonly isGlobal: boolean
  /** Neither a rule, a volume nor a group ties the unit to its machine. */
  readonly mayChangeMachine?: boolean
  /** The unit has pre-start or post-start hooks. */
  readonly hasStartHooks?: boolean
  /** The unit has a host name, and a higher share of 5xx fails its update. */
  readonly comparesErrorRates?: boolean
  /** The container runs to its end once: a one-off container, or a unit with `hasJobMode`. */
  readonly task: 'one-off' | 'job-mode' | undefined
  readonly secrets: readonly string[]
  /** The volumes and host paths that the unit writes to. Absent if there are none. */
  readonly writtenData?: readonly string[]
  /** The settings of each network that the unit creates, by name. Only their equality matters. */
  readonly networks: Readonly<Record<string, string>>
  /** Only for a unit that is placed together with others: its placement rules and needs. Only equality matters. */
  readonly groupPlacement: string | undefined
}

/** A unit on one machine that is not lost. At least one of `placement` and `state` is present. */
export interface Copy {
  readonly machine: string
  readonly placement: PlacementRecord | undefined
  /** Undefined if the agent has not reported on this placement yet. */
  readonly state: UnitStateRecord | undefined
}

export interface UnitSituation {
  readonly name: string
  /** Undefined for a deleted unit that still has copies. */
  readonly record: StoredUnit | undefined
  /** The store revision of `record`, which guards a write of the unit. */
  readonly modRevision?: number | undefined
  readonly copies: readonly Copy[]
  /** The lost machines on which the unit is still placed. */
  readonly lostMachines: readonly string[]
  readonly crash: CrashRecord | undefined
  /** The unit is not placed, because an operation has locked this volume. */
  readonly lockedVolume?: string | undefined
}

export interface ServiceSituation {
  readonly name: string
  readonly record: Service | undefined
  /** The store revision of `record`, or 0. */
  readonly observed: number
  readonly status: ServiceStatus | undefined
  readonly unitNames: () => Iterable<string>
  /** Undefined if nothing is left of the unit, for the template, and for an instance of a job. */
  readonly unitOf: (name: string) => UnitSituation | undefined
  readonly rulesOf: (unit: string, revision: string) => RolloutRules
  /** Undefined if the secret does not exist, or has never asked for a restart. */
  readonly restartVersionOf: (secret: string) => number | undefined
  /** The service's responses in the last minute, since the first question with this `hash` of a pointer. A client's start begins anew. */
  readonly responsesOf: (hash: string, revision: string) => Responses
}

/** When the controller first saw each fact, on its monotonic clock. A new leader starts with an empty map. */
export type Observations = ReadonlyMap<string, number>
