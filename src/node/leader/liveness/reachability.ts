/**
 * The leader checks once whether it can reach each machine at the address that the machine announces. Most features
 * work even if that address is unreachable, because a machine is also contacted at the address that its heartbeats come
 * from. The remaining failures are hard to diagnose, so an event reports the machine, the address and the fix.
 */
import { machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { PeerConnections } from '../../wire/peer-connections.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import { periodic } from '../runner.ts'

/** The pause between two checks, so that they do not keep a new leader of thousands of machines busy. */
const checkEveryMs = 200
/** A machine that has just started might not accept peer connections yet. */
const retryMs = 5000
const attemptsMax = 3

interface AddressCheck {
  readonly address: string
  readonly failures: number
  /** The address is not tried before this time. Infinity once no more attempts are needed. */
  readonly nextMs: number
}

export interface ReachabilityOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly connections: PeerConnections
  readonly peerPort: number
}

export class Reachability {
  readonly #options: ReachabilityOptions
  readonly #machines: RecordView<MachineRecord, [string]>
  readonly #checks = new Map<string, AddressCheck>()
  /** No machine needs a check before this time, unless a record changes. */
  #idleUntilMs = -Infinity

  constructor(options: ReachabilityOptions) {
    this.#options = options
    this.#machines = new RecordView(machines, () => {
      this.#idleUntilMs = -Infinity
    })
  }

  start(): void {
    const { context, leaderTerm } = this.#options
    followViews(context, leaderTerm, [this.#machines])
    periodic(context, leaderTerm, checkEveryMs, 'cannot check an address', async () => {
      const machine = this.#next()
      if (machine !== undefined) await this.#checkAddress(machine)
    }).wakeAfter(checkEveryMs)
  }

  #next(): MachineRecord | undefined {
    const nowMs = this.#options.context.clock.monotonicMs()
    if (nowMs < this.#idleUntilMs) return undefined
    const due = this.#machines.values.find(({ id, status, address }) => {
      const check = this.#checks.get(id)
      return status === 'ready' && (check?.address !== address || check.nextMs <= nowMs)
    })
    if (due !== undefined) return due
    for (const id of this.#checks.keys()) {
      if (this.#machines.get(id) === undefined) this.#checks.delete(id)
    }
    this.#idleUntilMs = Infinity
    for (const { nextMs } of this.#checks.values()) {
      this.#idleUntilMs = Math.min(this.#idleUntilMs, nextMs)
    }
    return undefined
  }

  async #checkAddress({ id, name, address }: MachineRecord): Promise<void> {
    const { context, connections } = this.#options
    const previous = this.#checks.get(id)
    const failure = await connections.checkAddress(id, address)
    const failures =
      failure === undefined ? 0 : (previous?.address === address ? previous.failures : 0) + 1
    const isDone = failures === 0 || failures >= attemptsMax
    const nextMs = isDone ? Infinity : context.clock.monotonicMs() + retryMs
    this.#checks.set(id, { address, failures, nextMs })
    if (failures < attemptsMax) return
    connections.setUnreachable(id)
    await this.#reportUnreachable(id, name, address, failure ?? '')
  }

  async #reportUnreachable(
    id: string,
    name: string,
    address: string,
    failure: string,
  ): Promise<void> {
    const { context, leaderTerm, peerPort } = this.#options
    const message =
      `the cluster cannot reach ${name} at the address that it announces, ${address}: ${failure}. ` +
      `Next: open TCP port ${peerPort} of ${name} to the other machines, or start it with an address that ` +
      'they can reach: jangada daemon --address ADDRESS'
    const event = { kind: 'machine.unreachable', severity: 'warning', message } as const
    await context.store.transact({
      compare: [],
      then: [putEvent(context, { ...event, code: 'JGD_MACHINE_UNREACHABLE', machine: id })],
      otherwise: [],
      term: leaderTerm.term,
    })
  }
}
