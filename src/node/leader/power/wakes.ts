/** The part of the power controller that wakes machines. */
import { isJangadaError, type JangadaError } from '../../../base/errors.ts'
import { type MachineId, machineId, type UnitName } from '../../../base/ids.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import type { WakeSenders } from '../../../core/power/wake-senders.ts'
import {
  type HeldBackUnits,
  type WakePlan,
  wakePlanYielding,
} from '../../../core/placement/wake-plan.ts'
import { nextWakeStep } from '../../../core/power/next-step.ts'
import { WakeBackoff } from '../../../core/power/wake-backoff.ts'
import { admissions, machines } from '../../../core/records/keyspace.ts'
import type { PowerRecord } from '../../../core/records/schemas/power.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readClusterWithFiles, snapshotOf } from '../../cluster-state/cluster-records.ts'
import { readLocalRecord, readRecord } from '../../cluster-state/record-access.ts'
import { assertStillLeading, type ControllerContext, type LeaderTerm } from '../context.ts'
import { findMachineToWakeForJob } from './job-copies.ts'
import { findVotersToWake } from './missing-voters.ts'
import type { PowerRecords, StoredMachine } from './power-records.ts'
import { withoutBmcDetails } from '../../../base/machines/bmc.ts'
import type { AskBmc } from '../../power/bmc-calls.ts'
import { type Bmc, bmcOf } from '../../power/bmcs.ts'
import { readWakeTarget, type SendWakeOnLanFrom } from '../../power/send-wake.ts'
import { asResult, switchOn, type SwitchResult } from '../../power/switch-on.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** If no node is on a machine's link, the leader waits this long before it tries to wake the machine again. */
const unreachableBackoffMs = 10 * 60_000
/**
 * How long a woken machine is treated as starting. This allows for an engine that becomes ready later than the node.
 */
const engineStartMs = 120_000

export interface WakesOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly sendWakeOnLanFrom: SendWakeOnLanFrom
  readonly askBmc: AskBmc
}

/** What a pass reads at most once, and only if it is needed. */
export interface Ways {
  readonly senders: () => WakeSenders<MachineRecord>
  readonly bmcs: () => Promise<readonly Bmc[]>
}

interface SentPackets {
  readonly lastMs: number
  /** The ids of the nodes that claim to have sent Wake-on-LAN packets. The latest sender comes last. */
  readonly senders: readonly string[]
  /** Why the machine's BMC has failed last. */
  readonly bmcError: JangadaError | undefined
}

/** All maps are keyed by machine id. All times in them are on the monotonic clock. */
export class Wakes {
  readonly #options: WakesOptions
  readonly #records: PowerRecords
  readonly #backoff = new WakeBackoff()
  /** An entry stays until its machine is ready, or is woken again. */
  readonly #sent = new Map<string, SentPackets>()
  readonly #startingUntilMs = new Map<MachineId, number>()
  readonly #unreachableUntilMs = new Map<MachineId, number>()

  constructor(options: WakesOptions, records: PowerRecords) {
    this.#options = options
    this.#records = records
  }

  /** Call this in each pass, to notice the machines that have woken. */
  observe(all: readonly MachineRecord[]): void {
    for (const { id, status } of all) {
      if (status === 'ready' && this.#sent.delete(id))
        this.#backoff.recordSuccess(this.#options.context.clock.monotonicMs())
    }
  }

  /** Chooses machines for the waiting units, and marks them as `waking`. `advance` switches them on. */
  async planAndBegin(heldBack: readonly HeldBackUnits[]): Promise<WakePlan> {
    const { context, leaderTerm } = this.#options
    const { clock } = context
    const snapshot = await snapshotOf(await readClusterWithFiles(context), clock)
    const input = {
      starting: unexpired(this.#startingUntilMs, clock.monotonicMs()),
      unreachable: unexpired(this.#unreachableUntilMs, clock.monotonicMs()),
      heldBack,
    }
    const slices = new TimeSlices(clock, leaderTerm.signal)
    const plan = await slices.runToEnd(wakePlanYielding(snapshot, input))
    const waking = snapshot.machines.filter(({ power }) => power === 'waking').length
    const jobOfHeldBack = new Map(
      heldBack.flatMap(({ job, names }) => names.map((name) => [name, job] as const)),
    )
    const reasons = plan.wakes.map(({ machine, units }) => ({
      machine,
      why: describeDemand(units, jobOfHeldBack),
    }))
    await this.#begin(reasons, waking)
    return plan
  }

  /** Marks machines as `waking` if too few of the running machines are allowed to vote. */
  async beginForVoters(
    all: readonly MachineRecord[],
    settings: ClusterSettingsRecord,
  ): Promise<void> {
    const { context } = this.#options
    const found = await findVotersToWake(timeSlicedReader(context), all, settings, this.#isWakeable)
    const why = `fewer than ${settings.voters} running machines may vote`
    await this.#begin(
      found.map(({ id }) => ({ machine: id, why })),
      countWaking(all),
    )
  }

  /** Marks a machine as `waking` if a job runs, and no second machine can hold its results. */
  async beginForJobs(all: readonly MachineRecord[]): Promise<void> {
    const store = timeSlicedReader(this.#options.context)
    const found = await findMachineToWakeForJob(store, all, this.#isWakeable)
    if (found === undefined) return
    const why = `the job ${found.job} needs a second machine for its results`
    await this.#begin([{ machine: found.machine, why }], countWaking(all))
  }

  readonly #isWakeable = (id: string): boolean =>
    (this.#unreachableUntilMs.get(machineId(id)) ?? -Infinity) <=
    this.#options.context.clock.monotonicMs()

  /** `waking` is the number of machines that are being woken already. */
  async #begin(
    wanted: readonly { readonly machine: string; readonly why: string }[],
    waking: number,
  ): Promise<void> {
    const { clock, store } = this.#options.context
    const allowed = Math.max(0, this.#backoff.concurrentWakeupsMax(clock.monotonicMs()) - waking)
    for (const { machine, why } of wanted.slice(0, allowed)) {
      const stored = await readLocalRecord(store, machines, machine)
      if (stored?.value.status !== 'lost' || stored.value.power?.state !== 'off') continue
      const message = `${stored.value.name} is being woken, because ${why}`
      const event = { kind: 'machine.waking', severity: 'info', message } as const
      const { cause } = stored.value.power
      await this.#records.write(stored, { state: 'waking', cause }, event)
      this.#sent.delete(machine)
    }
  }

  /** Takes the next step for a machine that is being woken. */
  async advance(
    stored: StoredMachine,
    power: PowerRecord,
    ways: Ways,
    timeoutMs: number,
  ): Promise<void> {
    const nowMs = this.#options.context.clock.monotonicMs()
    const id = machineId(stored.value.id)
    this.#startingUntilMs.set(id, nowMs + engineStartMs)
    const sent = this.#sent.get(id)
    const waitedMs = this.#records.waitedMs(id, power)
    const step = nextWakeStep({
      waitedMs,
      sinceSentMs: nowMs - (sent?.lastMs ?? -Infinity),
      timeoutMs,
    })
    if (step === 'give-up') return this.#giveUp(stored, timeoutMs, nowMs - waitedMs)
    if (step === 'wait') return
    // A BMC that has refused a login is not asked again, because it might lock the user out.
    const bmc = isLoginRefusal(sent?.bmcError) ? undefined : bmcOf(await ways.bmcs(), id)
    const earlier = sent?.senders ?? []
    const isCycle = power.cause === 'lost'
    const result =
      isCycle && stored.value.seenOff !== true
        ? await this.#cutPower(stored, bmc)
        : await this.#send(stored.value, bmc, ways.senders(), earlier)
    if (result.bmcError && result.bmcError.code !== sent?.bmcError?.code)
      this.#options.context.log.warn('a BMC has failed', {
        machine: id,
        cause: result.bmcError.message,
      })
    const sender = result.sender?.id
    const bmcError = result.bmc ? undefined : (result.bmcError ?? sent?.bmcError)
    // Postpone only if nothing was ever sent. After a packet, the machine may be booting even if the sender is gone.
    if (!isCycle && (sender ?? result.bmc ?? sent) === undefined)
      return this.#postpone(stored, power, bmcError)
    const latest =
      sender === undefined ? earlier : [...earlier.filter((each) => each !== sender), sender]
    this.#sent.set(id, { lastMs: nowMs, senders: latest, bmcError })
  }

  /** The first half of a power cycle. The record says how far it is, so the next leader can finish it. */
  async #cutPower(stored: StoredMachine, bmc: Bmc | undefined): Promise<SwitchResult> {
    const { context, leaderTerm, askBmc } = this.#options
    const latest = await readRecord(context.store, machines, stored.value.id)
    assertStillLeading(leaderTerm)
    if (bmc?.isVerified !== true || latest?.modRevision !== stored.modRevision) return {}
    const askedMs = context.clock.monotonicMs()
    const answer = await askBmc(bmc, 'off').catch(asResult)
    context.log.info('asked a BMC to cut the power', {
      machine: stored.value.id,
      tookMs: Math.round(context.clock.monotonicMs() - askedMs),
      result: isJangadaError(answer) ? answer.message : 'off',
    })
    if (!isJangadaError(answer) && (await this.#records.writeSeenOff(stored))) return {}
    // If the machine has come back just before the cut, no record says any more that it must be switched on.
    const now = await readRecord(context.store, machines, stored.value.id)
    if (now?.value.power?.cause !== 'lost') await askBmc(bmc, 'on', stored.value)
    return isJangadaError(answer) ? { bmcError: answer } : {}
  }

  async #send(
    record: MachineRecord,
    bmc: Bmc | undefined,
    senders: WakeSenders<MachineRecord>,
    earlier: readonly string[],
  ): Promise<SwitchResult> {
    const { store, log } = this.#options.context
    const macs = (await readLocalRecord(store, admissions, record.id))?.value.macs ?? []
    const target = await readWakeTarget(store, macs, [record.address])
    // The nodes take turns, because a node may claim to have sent packets that never arrive.
    const nodes = senders
      .nearestTo(target.addresses)
      .toSorted((a, b) => earlier.indexOf(a.id) - earlier.indexOf(b.id))
    return switchOn({ ...this.#options, log }, { ...target, bmc, record }, nodes)
  }

  /** The machine counts as lost from now on: it raises an alert, and is not woken again. */
  async #giveUp(stored: StoredMachine, timeoutMs: number, startedMs: number): Promise<void> {
    const { clock } = this.#options.context
    const machine = stored.value
    const message =
      `${machine.name} is not ready ${timeoutMs / 1000} s after it was told to switch on${bmcNote(this.#sent.get(machine.id)?.bmcError)}, and now counts as lost. ` +
      `Next: check its power, and its BMC or Wake-on-LAN in its firmware, and run "jangada machine power on ${shellSafeMachineName(machine)}"`
    const event = { kind: 'machine.wake-failed', severity: 'alarm', message } as const
    const value = { ...machine, statusSinceMs: clock.wallMs(), wakeFailed: true as const }
    if (!(await this.#records.write({ ...stored, value }, undefined, event))) return
    const pauseMs = this.#backoff.recordFailure(startedMs, clock.monotonicMs())
    if (pauseMs !== undefined) await this.#reportPause(machine, pauseMs)
  }

  async #reportPause(last: MachineRecord, pauseMs: number): Promise<void> {
    const message =
      `several machines in a row did not wake, so the leader wakes no other for ${pauseMs / 60_000} minutes. ` +
      `Next: check the boot nodes and the network, and run "jangada machine power on ${shellSafeMachineName(last)}"`
    await this.#records.report({ kind: 'machine.waking-paused', severity: 'alarm', message })
  }

  async #postpone(
    stored: StoredMachine,
    { cause }: PowerRecord,
    bmcError: JangadaError | undefined,
  ): Promise<void> {
    const { id, name, address } = stored.value
    const untilMs = this.#options.context.clock.monotonicMs() + unreachableBackoffMs
    this.#unreachableUntilMs.set(machineId(id), untilMs)
    const message =
      `${name} cannot be woken${bmcNote(bmcError)}, because no ready node is on its link (${address}). The leader tries again in ` +
      `${unreachableBackoffMs / 60_000} minutes if it still needs the machine. Next: switch a machine on that link on by hand`
    const event = { kind: 'machine.wake-failed', severity: 'warning', message } as const
    await this.#records.write(stored, { state: 'off', cause }, event)
  }
}

const isLoginRefusal = (error: JangadaError | undefined): boolean =>
  error?.code === 'JGD_BMC_PASSWORD' || error?.code === 'JGD_BMC_USER'

/** Only the code, because the events are public. */
const bmcNote = (error: JangadaError | undefined): string =>
  error === undefined ? '' : ` (${withoutBmcDetails(error).message})`

const countWaking = (all: readonly MachineRecord[]): number =>
  all.filter(({ power }) => power?.state === 'waking').length

/** Deletes the expired entries, and returns the ids of the machines that remain. */
function unexpired(untilMs: Map<MachineId, number>, nowMs: number): ReadonlySet<MachineId> {
  for (const [id, endMs] of untilMs) if (endMs <= nowMs) untilMs.delete(id)
  return new Set(untilMs.keys())
}

/** Job instances that are held back have no unit yet, so the text names their job instead. */
function describeDemand(
  units: readonly UnitName[],
  jobOfHeldBack: ReadonlyMap<UnitName, string>,
): string {
  const existing = units.filter((name) => !jobOfHeldBack.has(name))
  if (existing.length > 0) return `${waitingText(existing)} for a machine`
  const [job] = units.map((name) => jobOfHeldBack.get(name))
  return `the job ${job} has more rows to start`
}

function waitingText([first, ...others]: readonly UnitName[]): string {
  if (others.length === 0) return `${first} waits`
  return others.length === 1
    ? `${first} and ${others[0]} wait`
    : `${first} and ${others.length} more units wait`
}
