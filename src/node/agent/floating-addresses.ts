/**
 * Holds the floating addresses that the leader has assigned to this machine, and announces them. The addresses stay in
 * the kernel when the node stops, and the next agent adopts them. `core/network/floating.ts` has the rules for a
 * machine that is cut off from the leader.
 */
import * as Type from 'typebox'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { describeError } from '../../base/errors.ts'
import { deadlines } from '../../core/liveness/deadlines.ts'
import { afterProbe, type Claim } from '../../core/network/floating.ts'
import { mac } from '../../core/records/fields.ts'
import { floatingAddresses } from '../../core/records/keyspace.ts'
import { floatingSubnetsMax } from '../../core/records/schemas/machine.ts'
import { pollUntil, sleep, untilTickMs } from '../../ports/clock.ts'
import { FailureWarning } from '../../ports/log.ts'
import type { NewEvent } from '../cluster-state/events.ts'
import { follow } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { defineCall, type ResponseOf } from '../wire/calls.ts'
import type { AgentOptions } from './agent-options.ts'
import type { RetryContext } from './retry.ts'

/** Constant announcements repair the ARP table of a host that has missed one, or has heard an earlier holder. */
const announceEveryMs = 1000
/** Three probes decide between two holders within two seconds. */
const probeEveryMs = 500
/** After a failure to take or keep an address, the machine is no candidate for this long. */
const failurePauseMs = 30_000
/** A shutdown waits at most this long for the leader to move the addresses. */
const handOverMsMax = 3000
/** After a handover, replies pass through this machine until each client has sent a packet to the new holder. */
const lingerMs = 1000

/** `user` is the MAC address of a host that answers the machine's ARP probe for the address. */
export const probeAddressCall = defineCall({
  name: 'address.probe',
  callers: 'trusted',
  request: Type.Object({ address: Type.String({ maxLength: 15 }) }),
  response: Type.Object({ user: Type.Optional(mac) }),
  timeoutMs: 5000,
})

export interface FloatingAddressesOptions extends RetryContext, AgentOptions {
  readonly lastAckedSentAtMs: () => number | undefined
  readonly isShuttingDown: () => boolean
  readonly onSubnetsChange: () => void
  readonly onEvent: (event: NewEvent) => void
}

export class FloatingAddresses {
  /** Called after each change of the records. */
  readonly listeners = new Set<() => void>()
  readonly #options: FloatingAddressesOptions
  readonly #task = new CoalescedTask(() => this.#update())
  readonly #nextRound = new CoalescedTask(() => this.#runNextRound())
  readonly #records = new RecordView(floatingAddresses, () => {
    this.#changedMs = this.#options.clock.monotonicMs()
    this.#task.request()
    for (const listener of this.listeners) listener()
  })
  /** The addresses that are assigned to this machine. Until the records are read, those that the kernel has. */
  readonly #claims = new Map<string, Claim>()
  #reportedSubnets: readonly string[] = []
  #hasReadKernel = false
  #isKernelCheckDue = false
  /** These times are monotonic. */
  #changedMs = -Infinity
  #failedMs = -Infinity
  readonly #warning: FailureWarning

  constructor(options: FloatingAddressesOptions) {
    this.#options = options
    this.#warning = new FailureWarning(options.log)
  }

  /** Works until the signal aborts. */
  start(): void {
    this.#reportedSubnets = this.subnets
    // After a restart, the local copy may be older than the records that the previous agent has acted on.
    const { range } = floatingAddresses
    void follow({ ...this.#options, range, copy: this.#records, consistency: 'linearizable' })
    this.#options.floatingDevice.watchSubnets(() => this.#nextRound.request())
    this.#task.request()
  }

  /** The next round restores what another program has removed. An extra round would change the pace of the probes. */
  checkKernel(): void {
    this.#isKernelCheckDue = this.#claims.size > 0
  }

  /** The cluster's floating addresses. */
  get all(): readonly string[] {
    return this.#records.values.map(({ address }) => address)
  }

  async #runNextRound(): Promise<void> {
    const { clock, signal } = this.#options
    const isProbing = this.#claims.size > 0 && !this.#isConfirmed
    await sleep(clock, isProbing ? probeEveryMs : untilTickMs(clock, announceEveryMs), signal)
    if (signal.aborted) return
    this.#continueRounds()
    this.#reportSubnets()
    this.#task.request()
  }

  /** Without addresses and failures, only a change of the records or of the links starts another round. */
  #continueRounds(): void {
    const hasAddresses = this.#records.items.size + this.#claims.size > 0
    if (hasAddresses || this.#hasFailed || this.#warning.isFailing) this.#nextRound.request()
  }

  /** The field `floatingSubnets` of this machine's record. */
  get subnets(): readonly string[] {
    const { floatingDevice, isShuttingDown } = this.#options
    const isUnfit = this.#hasFailed || (isShuttingDown() && this.#records.items.size > 0)
    return isUnfit ? [] : floatingDevice.subnets().toSorted().slice(0, floatingSubnetsMax)
  }

  /**
   * The addresses that this machine's certificate must name. A member is a likely holder, so it names them in advance.
   */
  get certified(): readonly string[] {
    const { machineId, memberId } = this.#options
    return this.#records.values
      .filter(({ holder }) => holder === machineId || memberId() !== 0)
      .map(({ address }) => address)
  }

  async findUser(address: string): Promise<ResponseOf<typeof probeAddressCall>> {
    const user = (await this.#options.floatingDevice.probe(address))?.otherMac
    return user === undefined ? {} : { user }
  }

  /** Call this when `isShuttingDown` has become true. Resolves when the machine may go. */
  async handOver(): Promise<void> {
    const { clock, signal } = this.#options
    this.#reportSubnets()
    if (this.#claims.size === 0) return
    await pollUntil(this.#options, () => this.#claims.size === 0, { msMax: handOverMsMax })
    await sleep(clock, lingerMs, signal)
  }

  get #hasFailed(): boolean {
    return this.#options.clock.monotonicMs() < this.#failedMs + failurePauseMs
  }

  /** Whether the leader has been in touch so recently that it cannot have declared this machine lost. */
  get #isConfirmed(): boolean {
    const { clock, lastAckedSentAtMs, machines } = this.#options
    const contactMs = Math.max(this.#changedMs, lastAckedSentAtMs() ?? -Infinity)
    const isRecent = clock.monotonicMs() - contactMs < deadlines(machines.readyCount).lostMs
    return isRecent && this.#records.revision !== undefined
  }

  #reportSubnets(): void {
    const { subnets } = this
    if (sameJson(subnets, this.#reportedSubnets)) return
    this.#reportedSubnets = subnets
    this.#options.onSubnetsChange()
  }

  async #update(): Promise<void> {
    const { machineId, signal } = this.#options
    if (signal.aborted) return
    try {
      const isKernelCheck = this.#isKernelCheckDue
      this.#isKernelCheckDue = false
      if (isKernelCheck || !this.#hasReadKernel) await this.#readKernel()
      const assigned =
        this.#records.revision === undefined
          ? [...this.#claims.keys()]
          : this.#records.values.flatMap((each) => (each.holder === machineId ? each.address : []))
      for (const address of new Set(this.#claims.keys()).difference(new Set(assigned))) {
        await this.#set(address, { isHeld: false, doubts: 0 })
        this.#claims.delete(address)
      }
      for (const result of await Promise.allSettled(assigned.map((each) => this.#keep(each))))
        if (result.status === 'rejected') throw result.reason
      if (isKernelCheck) await this.#restoreRules()
      this.#warning.succeeded()
    } catch (error) {
      this.#warning.failed('cannot update the floating addresses', { cause: describeError(error) })
    }
    this.#continueRounds()
  }

  async #readKernel(): Promise<void> {
    const held = await this.#options.floatingDevice.held()
    this.#hasReadKernel = true
    for (const address of [...held, ...this.#claims.keys()]) {
      const isHeld = held.includes(address)
      if (this.#claims.get(address)?.isHeld !== isHeld)
        this.#claims.set(address, { isHeld, doubts: 0 })
    }
  }

  async #restoreRules(): Promise<void> {
    const held = [...this.#claims].flatMap(([address, { isHeld }]) => (isHeld ? address : []))
    if (held.length === 0 || this.#hasFailed) return
    await this.#giveUpOnFailure(
      `keep ${held.join(', ')}`,
      this.#options.floatingDevice.restore(held),
    )
  }

  async #keep(address: string): Promise<void> {
    const { floatingDevice } = this.#options
    const claim = this.#claims.get(address) ?? { isHeld: false, doubts: 0 }
    if (this.#isConfirmed) await this.#set(address, { isHeld: true, doubts: 0 })
    else {
      const result = await floatingDevice.probe(address)
      if (result !== undefined) await this.#set(address, afterProbe(claim, result))
    }
    const { isHeld, doubts } = this.#claims.get(address) ?? claim
    if (isHeld && doubts === 0) await floatingDevice.announce(address)
  }

  async #set(address: string, claim: Claim): Promise<void> {
    const { floatingDevice, log } = this.#options
    if (claim.isHeld !== (this.#claims.get(address)?.isHeld ?? false)) {
      if (claim.isHeld && this.#hasFailed) return
      if (claim.isHeld) await this.#giveUpOnFailure(`take ${address}`, floatingDevice.take(address))
      else await floatingDevice.release(address)
      log.info(claim.isHeld ? 'took a floating address' : 'released a floating address', {
        address,
      })
    }
    this.#claims.set(address, claim)
  }

  async #giveUpOnFailure(action: string, attempt: Promise<void>): Promise<void> {
    const { clock, facts, onEvent } = this.#options
    try {
      await attempt
    } catch (error) {
      this.#failedMs = clock.monotonicMs()
      // The command may have had its effect all the same.
      this.#hasReadKernel = false
      this.#reportSubnets()
      const message = `${facts.name} cannot ${action}: ${describeError(error)}. Next: see "jangada docs addresses"`
      onEvent({ kind: 'address.failed', severity: 'alarm', message })
      throw error
    }
  }
}
