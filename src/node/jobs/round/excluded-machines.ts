/**
 * Keeps a job's instances off the machines on which its rows fail. `core/jobs/machine-exclusions.ts` chooses these
 * machines. The scheduler reads them from the field `excludedMachines` of each instance's unit, and the next leader from
 * the job's status.
 */
import { isStarved, MachineExclusions } from '../../../core/jobs/machine-exclusions.ts'
import type { InstanceReport } from '../../../core/jobs/results.ts'
import type { JobSpec, MachineExclusion } from '../../../core/records/schemas/job.ts'
import type { JobsContext } from '../context.ts'
import type { FailedStarts } from './failed-starts.ts'
import { isRunningAt } from './instance-records.ts'
import type { Instance, InstancePlacement, Instances } from '../instances.ts'

/** How often the instances are scanned while a machine is excluded, or has failed to start a row. */
const scanEveryMs = 1000
/** The number of unit states that one scan reads to find a running container. */
const stateReadsMax = 8

interface ExcludedMachinesOptions {
  readonly spec: Pick<JobSpec, 'attempts'>
  readonly records: MachineExclusion[]
  readonly instances: Pick<Instances, 'inPhase'>
  readonly failedStarts: Pick<FailedStarts, 'hasFailedOn'>
  readonly nameOf: (machine: string) => string
}

export class ExcludedMachines {
  readonly #context: JobsContext
  readonly #options: ExcludedMachinesOptions
  readonly #exclusions: MachineExclusions
  /** The generation of the latest placement from which each instance has reported. Agents repeat their reports. */
  readonly #reported = new WeakMap<Instance, number>()
  /** `MachineExclusions.excluded`, as of the last `update`. */
  #excluded: readonly string[]
  /** Whether a unit may list other machines than it should. */
  #mayBeOutdated = true
  /** This field and the next are times on the monotonic clock. */
  #scanAtMs = -Infinity
  /** When the job last had an instance on a usable machine that is not excluded. */
  #activeMs: number

  constructor(context: JobsContext, options: ExcludedMachinesOptions) {
    this.#context = context
    this.#options = options
    this.#exclusions = new MachineExclusions(options.records)
    this.#excluded = this.#exclusions.excluded
    this.#activeMs = context.clock.monotonicMs()
  }

  /** For the job's status. The array is replaced on each change. */
  get records(): MachineExclusion[] {
    return this.#exclusions.records
  }

  /** The machines for the unit of an instance that begins to wait for a machine. */
  get current(): readonly string[] {
    return this.#excluded
  }

  /** The monotonic time at which the job must call `update` and `takeOutdated` again. */
  get nextScanMs(): number {
    return this.#mayBeOutdated || this.#exclusions.hasUnconfirmedStartFailures
      ? this.#scanAtMs
      : Infinity
  }

  /** Returns false if the report is a repetition. */
  receive(instance: Instance, placement: InstancePlacement, report: InstanceReport): boolean {
    const { machine, generation } = placement
    if (generation <= (this.#reported.get(instance) ?? -Infinity)) return false
    this.#reported.set(instance, generation)
    const { unit, failedOn, attempt } = instance
    const hasAttemptsLeft = attempt < this.#options.spec.attempts
    this.#exclusions.ended({ unit, machine, generation, failedOn, hasAttemptsLeft }, report)
    if (!this.#excluded.includes(machine)) this.#activeMs = this.#context.clock.monotonicMs()
    return true
  }

  /** Begins and ends exclusions. Rejects if a read from the store fails. */
  async update(wallMs: number): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs()
    if (nowMs >= this.#scanAtMs && this.#exclusions.hasUnconfirmedStartFailures) {
      if (await this.#runsOnHealthyMachine()) this.#exclusions.confirmStartFailures()
    }
    this.#exclusions.update(wallMs, this.#options.nameOf)
    const { excluded } = this.#exclusions
    if (isSameList(excluded, this.#excluded)) return
    this.#excluded = excluded
    this.#mayBeOutdated = true
    this.#scanAtMs = this.#activeMs = nowMs
  }

  /** Long rows send no report for a long time, so this reads the states of their units. */
  async #runsOnHealthyMachine(): Promise<boolean> {
    const candidates = this.#options.instances
      .inPhase('placed')
      .values()
      .filter(({ placement }) => placement && !this.#exclusions.isSuspect(placement.machine))
    for (const instance of candidates.take(stateReadsMax).toArray()) {
      if (await isRunningAt(this.#context, instance)) return true
    }
    return false
  }

  /**
   * Yields each instance whose unit must list other machines, with these machines. Placed instances count too, because
   * they may have to move. The caller may stop iterating early.
   */
  *takeOutdated(): Generator<readonly [Instance, readonly string[]]> {
    const nowMs = this.#context.clock.monotonicMs()
    if (nowMs < this.nextScanMs) return
    const { instances } = this.#options
    if (this.#mayBeOutdated) {
      const placed = instances.inPhase('placed')
      if (placed.values().some((each) => this.#isOnUsableMachine(each))) this.#activeMs = nowMs
      this.#mayBeOutdated = this.#excluded.length > 0
      for (const instance of [...instances.inPhase('unplaced'), ...placed]) {
        const machines = this.#machinesFor(instance, nowMs)
        if (machines.length > 0) this.#mayBeOutdated = true
        if (isSameList(machines, instance.excludedMachines)) continue
        this.#mayBeOutdated = true
        yield [instance, machines]
      }
    }
    this.#scanAtMs = nowMs + scanEveryMs
  }

  #isOnUsableMachine({ placement }: Instance): boolean {
    if (placement === undefined || this.#excluded.includes(placement.machine)) return false
    const { status, drain } = this.#context.machine(placement.machine) ?? {}
    return status === 'ready' && drain === undefined
  }

  #machinesFor(instance: Instance, nowMs: number): readonly string[] {
    const { placement, sinceMs, excludedMachines } = instance
    // An instance that did not start has only one more try, so it must not probe a machine.
    if (placement && this.#options.failedStarts.hasFailedOn(instance, placement.machine)) {
      return [...new Set([...excludedMachines, ...this.#excluded])]
    }
    const idleSinceMs = placement ? this.#activeMs : Math.max(this.#activeMs, sinceMs)
    return isStarved(nowMs - idleSinceMs) ? [] : this.#excluded
  }
}

const isSameList = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((each, at) => each === b[at])
