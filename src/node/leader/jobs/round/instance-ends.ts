/**
 * Tracks the instances of a job (the units that run its work) that have ended, and whose results are not stored yet.
 * The scheduler must not move them: their machines would delete the results, and their work would have to run again.
 * Setting the field `ended` in the unit's record prevents a move, but costs two writes. So the job sets it only when
 * storing the result is delayed, or when the scheduler wants to move the instance.
 */
import { assertPresent } from '../../../../base/assert.ts'
import type { Instance } from '../instances.ts'

export class EndedInstanceTracker {
  /** The machine on which each instance has ended. */
  readonly #machines = new Map<Instance, string>()
  /** The ended instances whose unit does not have the field `ended` yet. */
  readonly #unrecorded = new Set<Instance>()
  /** The ended instances' units that the current transaction changes: it sets `ended`, or deletes or replaces them. */
  readonly #committing = new Set<string>()
  /** The instances whose report has not reached the leader. Only their machines have the results. */
  readonly #unreported = new Set<Instance>()
  #mustRecord = false

  machineOf(instance: Instance): string | undefined {
    return this.#machines.get(instance)
  }

  get unreported(): ReadonlySet<Instance> {
    return this.#unreported
  }

  /** If an instance ends on two machines, only the first machine is kept. */
  add(
    instance: Instance,
    machine: string,
    { isRecorded = false, isReported = false }: { isRecorded?: boolean; isReported?: boolean },
  ): void {
    if (isReported) this.#unreported.delete(instance)
    if (this.#machines.has(instance)) return
    this.#machines.set(instance, machine)
    if (!isRecorded) this.#unrecorded.add(instance)
    if (!isReported) this.#unreported.add(instance)
  }

  /** Call this when the current transaction deletes or replaces the instance's unit. */
  delete(instance: Instance): void {
    if (this.#machines.delete(instance)) this.#committing.add(instance.unit)
    this.#unrecorded.delete(instance)
    this.#unreported.delete(instance)
  }

  /** Makes `takeUnrecorded` yield the ended instances whose unit does not have the field `ended` yet. */
  recordSoon(): void {
    this.#mustRecord = true
  }

  /**
   * After `recordSoon`, yields each unrecorded instance with its machine. The caller must set `ended` for each yielded
   * instance in the current transaction, and may stop iterating early.
   */
  *takeUnrecorded(): Generator<readonly [Instance, string]> {
    if (!this.#mustRecord) return
    for (const instance of this.#unrecorded) {
      this.#unrecorded.delete(instance)
      this.#committing.add(instance.unit)
      yield [
        instance,
        assertPresent(this.#machines.get(instance), 'the machine of an ended instance'),
      ]
    }
    this.#mustRecord = false
  }

  isUnrecorded(instance: Instance): boolean {
    return this.#unrecorded.has(instance)
  }

  isCommitting(unit: string): boolean {
    return this.#committing.has(unit)
  }

  /** Call this when the current transaction is over, at the end of each step of the job controller. */
  committed(): void {
    this.#committing.clear()
  }
}
