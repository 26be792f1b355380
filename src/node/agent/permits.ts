/**
 * Watches the permits for the units on this machine that have `OrderScope=cluster` or `restartsInTurn`. A permit is a
 * record with which the leader controls when a unit may start.
 */
import type { MachineId } from '../../base/ids.ts'
import { permits } from '../../core/records/keyspace.ts'
import type { PermitRecord } from '../../core/records/schemas/service.ts'
import type { DesiredUnit } from '../../core/reconcile/types.ts'
import { follow, type FollowOptions } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'

export interface PermitsOptions extends Pick<FollowOptions, 'store' | 'clock' | 'log' | 'signal'> {
  readonly machineId: MachineId
  readonly onChange: () => void
}

export class Permits {
  readonly #options: PermitsOptions
  /** Undefined until a unit needs a permit, because most machines have no such unit. */
  #view: RecordView<PermitRecord, [string, string]> | undefined

  constructor(options: PermitsOptions) {
    this.#options = options
  }

  /** Returns the units with their permits. */
  addToDesiredUnits(desired: readonly DesiredUnit[]): readonly DesiredUnit[] {
    return desired.map((unit) => {
      const { name, fileState, hash } = unit
      if (fileState.kind !== 'ready') return unit
      const { orderScope, restartsInTurn } = fileState.rules
      if (orderScope !== 'cluster' && restartsInTurn !== true) return unit
      const permit = this.#follow().get(this.#options.machineId, name)?.value
      return permit?.hash === hash ? { ...unit, permit } : unit
    })
  }

  #follow(): RecordView<PermitRecord, [string, string]> {
    if (this.#view !== undefined) return this.#view
    const { machineId, onChange } = this.#options
    this.#view = new RecordView(permits, onChange)
    void follow({ ...this.#options, range: permits.under(machineId), copy: this.#view })
    return this.#view
  }
}
