/**
 * Decides which machines a job excludes, like Spark's `excludeOnFailure`. A machine on which every row fails at once is
 * always the emptiest, so the scheduler would send it most rows of the job.
 *
 * A failure counts as a *strike* against its machine only when another machine has done better:
 * - a row that did not start, when any row of the job runs elsewhere
 * - a row that exited with an error at once, when its next attempt works elsewhere
 *
 * So a job that is broken everywhere excludes no machine. A machine with enough strikes is excluded at its next failure,
 * and not earlier, because the failures may have had a cause that has passed. When the exclusion ends, the strikes stay:
 * one more failure excludes the machine for twice as long. A row that works on the machine clears its strikes.
 */
import { cutText } from '../../base/text/text.ts'
import { jobLimits } from '../../base/units/jobs.ts'
import type { MachineExclusion } from '../records/schemas/job.ts'
import type { InstanceReport } from './results.ts'

const strikesUntilExclusion = 3
/** A container that runs for this long shows that its machine works, whatever its exit code. */
const workingRunMsMin = 10_000
const exclusionMs = { first: 60_000, max: 1_800_000 }
/** Exclusions end at least this far apart. Otherwise a row could move from one broken machine to the next, and fail. */
const probeMs = 10_000
/** The number of exited instances for each machine whose next attempt is awaited. */
const awaitedRetriesMax = 32
const failureLengthMax = 200

/** An instance at one of its placements. */
export interface Run {
  readonly unit: string
  readonly machine: string
  /** A later placement has a higher generation. */
  readonly generation: number
  /** The machine of the instance's previous attempt. */
  readonly failedOn: string | undefined
  readonly hasAttemptsLeft: boolean
}

/** A machine on which no row has worked since a failure. */
interface Suspect {
  /** The units of the instances that count as strikes. At most `strikesUntilExclusion`. */
  readonly strikes: Set<string>
  /** The units of the instances that exited with an error, and whose next attempt has not ended. */
  readonly awaitedRetries: Set<string>
  /** The generation of the first failed start. Containers that started before it say nothing about the machine. */
  failedStartGeneration: number | undefined
}

/** Times are on the wall clock, because the next leader continues with `records`. */
export class MachineExclusions {
  readonly #suspects = new Map<string, Suspect>()
  /** For each machine, the units that did not start there since a row last ran elsewhere. */
  readonly #failedStarts = new Map<string, Set<string>>()
  /** The machines that the next `update` excludes, each with its latest failure. */
  readonly #due = new Map<string, string>()
  /** Replaced on each change. Each machine in it is in `#suspects`. */
  #records: MachineExclusion[]
  #lastProbeMs = -Infinity

  constructor(records: MachineExclusion[]) {
    this.#records = records
    for (const { machine } of records) this.#suspect(machine)
  }

  /** The current exclusions, and those that have ended although no row has worked on the machine yet. */
  get records(): MachineExclusion[] {
    return this.#records
  }

  get excluded(): readonly string[] {
    return this.#records.flatMap(({ machine, untilMs }) => (untilMs === undefined ? [] : machine))
  }

  /** Whether a row that runs on another machine would turn a failed start into a strike. */
  get hasUnconfirmedStartFailures(): boolean {
    return this.#failedStarts.size > 0
  }

  isSuspect(machine: string): boolean {
    return this.#suspects.has(machine)
  }

  /** Call this once for each run. */
  ended(
    run: Run,
    report: Pick<InstanceReport, 'exitCode' | 'failure' | 'startedMs' | 'finishedMs'>,
  ): void {
    const { unit, machine, generation, failedOn } = run
    const hasWorked =
      report.failure === '' || report.finishedMs - report.startedMs >= workingRunMsMin
    const earlier = failedOn === undefined ? undefined : this.#suspects.get(failedOn)
    if (earlier?.awaitedRetries.delete(unit) === true && hasWorked) addStrike(earlier.strikes, unit)
    if (hasWorked) return this.#worked(run)
    const suspect = this.#suspect(machine)
    const wasExcluded = this.#records.some((each) => each.machine === machine)
    if (wasExcluded || suspect.strikes.size >= strikesUntilExclusion) {
      this.#due.set(machine, report.failure)
    }
    if (report.exitCode === null) {
      suspect.failedStartGeneration ??= generation
      this.#failedStarts.set(machine, addStrike(this.#failedStarts.get(machine) ?? new Set(), unit))
    } else if (run.hasAttemptsLeft && suspect.awaitedRetries.size < awaitedRetriesMax) {
      suspect.awaitedRetries.add(unit)
    }
  }

  /** Call this when a container of the job runs on a machine that is not a suspect. */
  confirmStartFailures(): void {
    for (const [machine, units] of this.#failedStarts) {
      for (const unit of units) addStrike(this.#suspect(machine).strikes, unit)
    }
    this.#failedStarts.clear()
  }

  /** Begins and ends the exclusions that are due. */
  update(nowMs: number, nameOf: (machine: string) => string): void {
    for (const [machine, failure] of this.#due) {
      const before = this.#records.find((each) => each.machine === machine)
      const others = this.#records.filter((each) => each !== before)
      if (before?.untilMs !== undefined || others.length >= jobLimits.excludedMachines) continue
      const count = (before?.count ?? 0) + 1
      const untilMs = nowMs + Math.min(exclusionMs.max, exclusionMs.first * 2 ** (count - 1))
      const reason = cutText(failure, failureLengthMax).toWellFormed()
      const added = { machine, machineName: nameOf(machine), failure: reason, count, untilMs }
      this.#records = [...others, added]
    }
    this.#due.clear()
    if (Math.abs(nowMs - this.#lastProbeMs) < probeMs) return
    // A time too far in the future comes from a leader whose clock was ahead.
    const over = this.#records.find(
      ({ untilMs }) =>
        untilMs !== undefined && (untilMs <= nowMs || untilMs > nowMs + 2 * exclusionMs.max),
    )
    if (over === undefined) return
    const { untilMs: _untilMs, ...probed } = over
    this.#records = this.#records.map((each) => (each === over ? probed : each))
    this.#lastProbeMs = nowMs
  }

  #worked({ machine, generation }: Run): void {
    if (generation <= (this.#suspects.get(machine)?.failedStartGeneration ?? -Infinity)) return
    for (const byMachine of [this.#suspects, this.#failedStarts, this.#due])
      byMachine.delete(machine)
    const others = this.#records.filter((each) => each.machine !== machine)
    if (others.length < this.#records.length) this.#records = others
    this.confirmStartFailures()
  }

  #suspect(machine: string): Suspect {
    const suspect = this.#suspects.get(machine) ?? {
      strikes: new Set(),
      awaitedRetries: new Set(),
      failedStartGeneration: undefined,
    }
    this.#suspects.set(machine, suspect)
    return suspect
  }
}

const addStrike = (units: Set<string>, unit: string): Set<string> =>
  units.size < strikesUntilExclusion ? units.add(unit) : units

/** The scheduler places an instance within this time if a machine has capacity, even if results must be stored first. */
const starvedAfterMs = 3000

/**
 * Whether an instance may use the excluded machines, because they may be the only ones that can run it. `idleMs`: how
 * long the instance has waited while the job had no instance on another usable machine.
 */
export const isStarved = (idleMs: number): boolean => idleMs >= starvedAfterMs
