/** The question "what if these machines lose power now?". The answer is in `base/machines/prediction.ts`. */
import type { UnitName } from '../../base/ids.ts'
import type { FencingTimes } from '../../base/units/fencing-times.ts'
import type { HolderInput } from '../network/floating.ts'
import type { Snapshot } from '../placement/types.ts'
import type { Situation } from '../volumes/begin.ts'

/** A launched unit on a ready machine, or with volumes on a lost one. Rows of jobs, one-off containers and units that have ended are left out. */
export interface Container {
  readonly unit: UnitName
  readonly machine: string
  readonly isServing: boolean
  /** Only if its machine is lost already: the machines with the copies for which it waits. */
  readonly standbys?: readonly string[]
}

export interface ServiceFacts {
  readonly name: string
  readonly containers: readonly Container[]
  /** The services that must run before it starts. */
  readonly dependencies: readonly string[]
  readonly hasHostName: boolean
  /** A scheduled service has no containers. This is its name among the users of its volumes. */
  readonly scheduledAs?: string
}

/** What a unit needs on a new machine, beyond what the scheduler checks. */
export interface StartNeeds {
  /** Units or templates that must run on the same machine. */
  readonly neighbours: readonly string[]
  readonly blobs: readonly string[]
  /** Only for an image that comes from no registry. `sources` have a container of it, and could give it to the machine. */
  readonly image?: { readonly name: string; readonly sources: readonly string[] }
  /** The paths of the files that the agent reads on the machine. */
  readonly files: readonly string[]
}

/** No record says whether a machine has this. */
export interface LocalNeed {
  readonly kind: 'image' | 'file'
  readonly name: string
}

export type Presence = 'present' | 'absent' | 'unknown'

export interface Fence {
  readonly unit: UnitName
  readonly machine: string
  /** Undefined while the fencer may not know the unit's times. Only the agent can then confirm the stop. */
  readonly times: FencingTimes | undefined
}

/** The cluster as it is now. */
export interface LossFacts extends HolderInput {
  readonly nowMs: number
  readonly snapshot: Snapshot
  /** The ids of the machines that vote. */
  readonly voters: readonly string[]
  /** Those whose members do not answer the leader. Such a machine may be ready, for example with a read-only disk. */
  readonly silentVoters: ReadonlySet<string>
  readonly fences: readonly Fence[]
  /** One for each bundle of volumes. */
  readonly situations: readonly Situation[]
  readonly services: readonly ServiceFacts[]
  readonly startNeedsOf: (unit: string, machine: string) => StartNeeds
}

/** The volumes that a drain moves. `copied` are those with a standby copy. */
export type Drain = 'all' | 'copied' | 'none'

export interface Loss {
  readonly machines: ReadonlySet<string>
  /** The digests of the blobs that no other member has. */
  readonly blobs: Pick<ReadonlySet<string>, 'has'>
  readonly presenceOn: (machine: string, need: LocalNeed) => Presence
  /** The machines are drained before they go off. */
  readonly drain?: Drain
  /** The quorum is taken for granted. */
  readonly keepsQuorum?: boolean
}
