/** What the write path takes and returns. The API's schemas describe each field. */
import type { DeployedService } from '../../core/records/schemas/project.ts'
import type { DesiredState } from '../../core/records/schemas/unit.ts'

export interface UnitChangeResponse {
  readonly name: string
  readonly desired: DesiredState
  readonly hash: string
  readonly revision: string
  readonly created: boolean
  readonly replaced: boolean
  readonly isTemplate: boolean
  readonly isGlobal: boolean
}

export interface SwitchResponse {
  readonly number: number
  readonly units: readonly UnitChangeResponse[]
  readonly otherInstances: number
}

export interface RollbackResponse extends SwitchResponse {
  readonly restored: number
}

/** A service of a project, with its files in place of revisions. */
export interface ServiceSpec extends Readonly<
  Omit<DeployedService, 'target' | 'canary' | 'ports'>
> {
  readonly ports: readonly string[]
  readonly file: string
  readonly canary?: { readonly replicas: number; readonly otherFile: string }
}

export interface ServiceChange {
  readonly name: string
  readonly change:
    'created' | 'updated' | 'scaled' | 'restarted' | 'started' | 'stopped' | 'removed' | 'none'
}

export interface DeploymentWarning {
  readonly service: string
  readonly file: string
  readonly line: number
  readonly reason: string
}

export interface DeploymentResponse {
  readonly number: number
  readonly services: readonly ServiceChange[]
  readonly restored?: number
  readonly warnings?: readonly DeploymentWarning[]
}
