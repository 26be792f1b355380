/**
 * Counts the available instances of each template while a plan is made. `MinAvailable=` says how many must
 * stay available when the scheduler preempts a unit, or stops a unit before its replacement runs, and when an upgrade
 * reboots a machine. This is like a pod disruption budget in Kubernetes. The minimum is ignored when a placement rule,
 * a lost machine or a drain deadline forces a unit off its machine.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { SchedulerState } from './scheduler-state.ts'
import { templateOf } from './templates.ts'
import type { SchedulerUnit } from './types.ts'

export class Availability {
  readonly #cluster: SchedulerState
  readonly #runStates: ReadonlyMap<string, boolean>
  /** Keyed by template: the available instances and their machines. Computed on first use. */
  readonly #available = new Map<string, Map<UnitName, Set<MachineId>>>()
  /** Units that this plan has placed. They are not running yet. */
  readonly #placed: { readonly name: UnitName; readonly machine: MachineId }[] = []

  /** `runStates`: whether a unit runs on a machine, by `machine/unit`. A missing entry counts as running. */
  constructor(cluster: SchedulerState, runStates: ReadonlyMap<string, boolean>) {
    this.#cluster = cluster
    this.#runStates = runStates
  }

  /** Whether enough instances of its template are available without this one. */
  canSpare({ name, rules }: SchedulerUnit): boolean {
    if (rules.minAvailable === 0) return true
    const available = this.#availableInstances(name)
    return available.size - (available.has(name) ? 1 : 0) >= rules.minAvailable
  }

  recordPlaced({ name }: SchedulerUnit, machine: MachineId): void {
    this.#placed.push({ name, machine })
  }

  recordRemoved({ name }: SchedulerUnit, machine: MachineId): void {
    const available = this.#available.get(templateOf(name) ?? name)
    const machineIds = available?.get(name)
    if (machineIds?.delete(machine) === true && machineIds.size === 0) available?.delete(name)
  }

  #availableInstances(name: UnitName): Map<UnitName, Set<MachineId>> {
    const template = templateOf(name) ?? name
    const cached = this.#available.get(template)
    if (cached !== undefined) return cached
    const available = new Map<UnitName, Set<MachineId>>()
    const placedKeys = new Set(this.#placed.map((each) => `${each.machine}/${each.name}`))
    for (const instance of this.#cluster.instancesOf(name)) {
      const machineIds = [...this.#cluster.machinesOf(instance)].filter((id) => {
        return !placedKeys.has(`${id}/${instance}`) && this.#isAvailable(instance, id)
      })
      if (machineIds.length > 0) available.set(instance, new Set(machineIds))
    }
    this.#available.set(template, available)
    return available
  }

  #isAvailable(name: UnitName, id: MachineId): boolean {
    const isReady = this.#cluster.machines.get(id)?.machine.status === 'ready'
    return isReady && this.#runStates.get(`${id}/${name}`) !== false
  }
}
