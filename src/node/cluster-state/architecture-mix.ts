/** Tracks whether the machines of a cluster have several architectures. */
import { architectures } from '../../base/machines/architecture.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'

export class ArchitectureMix {
  readonly #machines = architectures.map((name) => ({ name, ids: new Set<string>() }))

  get isMixed(): boolean {
    return this.#machines.filter(({ ids }) => ids.size > 0).length > 1
  }

  /** Returns whether `isMixed` has changed. */
  update(id: string, record: MachineRecord | undefined): boolean {
    const wasMixed = this.isMixed
    for (const { name, ids } of this.#machines) {
      if (record?.architecture === name && record.status !== 'left') ids.add(id)
      else ids.delete(id)
    }
    return this.isMixed !== wasMixed
  }
}
