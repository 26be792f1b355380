/** The response types of the routes for projects, blobs and builds. */
import type { ErrorBody } from '../../../base/errors.ts'
import type { ServiceRecord } from '../../../core/records/project-schemas.ts'
import type { Listing, UnitRow } from '../answers.ts'

export type { ServiceRecord }

export interface ProjectRow {
  readonly name: string
  /** The number of the current revision. The first one is 1. */
  readonly number: number
  /** The kept revisions, the current one last. */
  readonly history: readonly {
    readonly number: number
    readonly createdMs: number
    /** Set if the leader created this revision by an automatic rollback: the failure that caused it. */
    readonly rollbackCause?: string
  }[]
  /** The leader rolls the current revision back if one of these units fails. Empty once the update is complete. */
  readonly watchedUnits: readonly string[]
  /** The networks of its units. `isSpread`: the network is in the overlay, and not a bridge on one machine. */
  readonly networks: readonly { readonly name: string; readonly isSpread: boolean }[]
  /** The rows of the current units, and of earlier units that have not stopped yet. */
  readonly units: readonly (UnitRow & { readonly service: string })[]
}

export interface ProjectsAnswer extends Listing {
  readonly projects: readonly ProjectRow[]
}

export interface RevisionAnswer {
  readonly number: number
  readonly services: readonly ServiceRecord[]
}

export interface DeployedUnit {
  readonly name: string
  readonly service: string
  readonly hash: string
  /** `started`: the unit was stopped or had failed, and its file is the same. */
  readonly change: 'created' | 'replaced' | 'started' | 'none' | 'removed'
}

export interface DeploymentAnswer {
  /** The number of the current revision; 0 after the project was removed. */
  readonly number: number
  readonly units: readonly DeployedUnit[]
}

/** A line of a build response. The last line has either `digest` (the blob with the image) or `error`. */
export type BuildLine =
  { readonly output: string } | { readonly digest: string } | { readonly error: ErrorBody }
