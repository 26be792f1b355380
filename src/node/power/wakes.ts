/** The part of the power controller that wakes machines. */
import { type MachineId, machineId, type UnitName } from '../../base/ids.ts'
import { machineArgument } from '../../base/machine-argument.ts'
import { type WakePlan, wakePlanInParts } from '../../core/placement/wake-plan.ts'
import { nextWakeStep } from '../../core/power/next-step.ts'
import { admissions, machines } from '../../core/records/keyspace.ts'
import type { PowerRecord } from '../../core/records/power-schemas.ts'
import type { MachineRecord } from '../../core/records/schemas.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { readClusterWithFiles, snapshotOf } from '../cluster-state/cluster-records.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from '../leader/context.ts'
import type { PowerRecords, StoredMachine } from './power-records.ts'
import { readWakeTarget, sendWake, type WakeFrom } from './send-wake.ts'

/** The pause before the leader tries again to wake a machine on whose link no node could send. */
const unreachableBackoffMs = 10 * 60_000
/** Longer than a container engine takes to start after its node. */
const engineStartMs = 120_000

export interface WakesOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly wakeFrom: WakeFrom
}

/** The maps hold times of the monotonic clock, by machine. */
export class Wakes {
  readonly #options: WakesOptions
  readonly #records: PowerRecords
  readonly #sentMs = new Map<string, number>()
  readonly #startingUntilMs = new Map<MachineId, number>()
  readonly #unreachableUntilMs = new Map<MachineId, number>()

  constructor(options: WakesOptions, records: PowerRecords) {
    this.#options = options
    this.#records = records
  }

  /** Marks the machines that the waiting units need as `waking`. `continue` sends the packets. */
  async wakeNeeded(): Promise<WakePlan> {
    const { context, leaderTerm } = this.#options
    const { clock, store } = context
    const snapshot = await snapshotOf(await readClusterWithFiles(context), clock)
    const input = {
      starting: unexpired(this.#startingUntilMs, clock.monotonicMs()),
      unreachable: unexpired(this.#unreachableUntilMs, clock.monotonicMs()),
    }
    const slices = new TimeSlices(clock, leaderTerm.signal)
    const plan = await slices.runToEnd(wakePlanInParts(snapshot, input))
    for (const { machine, units } of plan.wakes) {
      const stored = await readLocalRecord(store, machines, machine)
      if (stored?.value.status !== 'lost' || stored.value.power?.state !== 'off') continue
      const message = `${stored.value.name} is being woken, because ${waitingText(units)} for a machine`
      const event = { kind: 'machine.waking', severity: 'info', message } as const
      const { cause } = stored.value.power
      await this.#records.write(stored, { state: 'waking', cause }, event)
      this.#sentMs.delete(machine)
    }
    return plan
  }

  /** Takes the next step for a machine that is being woken. */
  async continue(
    stored: StoredMachine,
    power: PowerRecord,
    all: readonly MachineRecord[],
    timeoutMs: number,
  ): Promise<void> {
    const nowMs = this.#options.context.clock.monotonicMs()
    const id = machineId(stored.value.id)
    this.#startingUntilMs.set(id, nowMs + engineStartMs)
    const sentMs = this.#sentMs.get(id)
    const waitedMs = this.#records.waitedMs(id, power)
    const step = nextWakeStep({ waitedMs, sinceSentMs: nowMs - (sentMs ?? -Infinity), timeoutMs })
    if (step === 'give-up') return this.#giveUp(stored, timeoutMs)
    if (step === 'wait') return
    // After one sent packet, the machine may be booting even if the sender is gone.
    if ((await this.#send(stored.value, all)) || sentMs !== undefined) this.#sentMs.set(id, nowMs)
    else await this.#postpone(stored, power)
  }

  /** Resolves to false if no node is on the link of the machine. */
  async #send({ id, address }: MachineRecord, all: readonly MachineRecord[]): Promise<boolean> {
    const { context, wakeFrom } = this.#options
    const macs = (await readLocalRecord(context.store, admissions, id))?.value.macs ?? []
    const target = await readWakeTarget(context.store, macs, [address])
    return (await sendWake({ wakeFrom, log: context.log }, all, target)) !== undefined
  }

  /** The machine counts as lost from now on: it raises an alert, and is not woken again. */
  async #giveUp(stored: StoredMachine, timeoutMs: number): Promise<void> {
    const machine = stored.value
    const message =
      `${machine.name} is not ready ${timeoutMs / 1000} s after Wake-on-LAN, and now counts as lost. Another machine ` +
      'is woken if one suits the units. Next: check its power, and Wake-on-LAN in its firmware, and run ' +
      `"jangada power on ${machineArgument(machine)}"`
    const event = { kind: 'machine.wake-failed', severity: 'alarm', message } as const
    const value = { ...machine, statusSinceMs: this.#options.context.clock.wallMs() }
    await this.#records.write({ ...stored, value }, undefined, event)
  }

  async #postpone(stored: StoredMachine, { cause }: PowerRecord): Promise<void> {
    const { id, name, address } = stored.value
    const untilMs = this.#options.context.clock.monotonicMs() + unreachableBackoffMs
    this.#unreachableUntilMs.set(machineId(id), untilMs)
    const message =
      `${name} cannot be woken, because no ready node is on its link (${address}). The leader tries again in ` +
      `${unreachableBackoffMs / 60_000} minutes. Next: switch a machine on that link on by hand`
    const event = { kind: 'machine.wake-failed', severity: 'warning', message } as const
    await this.#records.write(stored, { state: 'off', cause }, event)
  }
}

/** Deletes the expired entries, and returns the other machines. */
function unexpired(untilMs: Map<MachineId, number>, nowMs: number): ReadonlySet<MachineId> {
  for (const [id, endMs] of untilMs) if (endMs <= nowMs) untilMs.delete(id)
  return new Set(untilMs.keys())
}

function waitingText([first, ...others]: readonly UnitName[]): string {
  if (others.length === 0) return `${first} waits`
  return others.length === 1
    ? `${first} and ${others[0]} wait`
    : `${first} and ${others.length} more units wait`
}
