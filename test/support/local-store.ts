/**
 * Implements `StoreAccess` with a real store and real watches, but without consensus: every write is
 * committed immediately. Tests set the Raft role and the quorum through `leadership`.
 */
import { toHex } from '../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../src/base/errors.ts'
import { index, memberId, term } from '../../src/base/ids.ts'
import { Store } from '../../src/core/store/store.ts'
import type { ApplyResult, Command, Operation } from '../../src/core/store/types.ts'
import { refusedCommandError } from '../../src/node/replica/errors.ts'
import type { MemberView, StoreAccess } from '../../src/node/replica/store-access.ts'
import { QuotaGate } from '../../src/node/replica/store/quota-gate.ts'
import { rangeYielding } from '../../src/node/replica/store/range-yielding.ts'
import { TimeSlices } from '../../src/ports/time-slices.ts'
import { WatchHub } from '../../src/node/replica/member/watch-hub.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { kernelEntropy } from '../../src/platform/crypto/entropy.ts'

export class LocalStore implements StoreAccess {
  readonly store = new Store()
  readonly #hub = new WatchHub(() => this.store)
  readonly #gate = new QuotaGate(() => this.store, systemClock())
  readonly #entropy = kernelEntropy()
  readonly #leases = new Set<string>()
  /** The log index. Each command is one entry. */
  #index = 0
  /** Tests can change these fields to simulate the loss of the quorum or of all members. */
  leadership: Omit<MemberView, 'revision'> = {
    memberId: memberId(1),
    role: 'leader',
    term: term(1),
    leader: memberId(1),
    staleForMs: 0,
    hasQuorum: true,
    voters: [memberId(1)],
    leaderMachine: undefined,
  }
  isReachable = true
  /** The number of keys that `range` has returned. */
  keysRead = 0

  apply(command: Command): ApplyResult {
    this.#index += 1
    const position = { index: index(this.#index), term: this.leadership.term }
    const { result, batch } = this.store.apply(command, position)
    if (batch !== undefined) this.#hub.publish(batch)
    else if (result.kind === 'compacted') this.#hub.onCompacted()
    if (result.kind === 'refused') throw refusedCommandError(result.reason)
    return result
  }

  /** Writes the initial state of a test. */
  put(...operations: readonly Operation[]): void {
    this.apply({
      kind: 'transaction',
      transaction: { compare: [], then: operations, otherwise: [] },
    })
  }

  transact: StoreAccess['transact'] = async (transaction) => {
    this.#requireQuorum()
    this.#gate.check({ kind: 'transaction', transaction })
    const result = this.apply({ kind: 'transaction', transaction })
    if (result.kind !== 'transaction') throw new Error(`a ${result.kind} for a transaction`)
    return result
  }

  range: StoreAccess['range'] = async (request, consistency) => {
    if (consistency === 'linearizable') this.#requireQuorum()
    this.#requireReachable()
    const result = await rangeYielding(() => this.store, request, new TimeSlices(systemClock()))
    this.keysRead += result.items.length
    return result
  }

  watch: StoreAccess['watch'] = (request, signal) => this.#hub.watch(request, signal)

  leaseGrant: StoreAccess['leaseGrant'] = async (ttlMs, id = toHex(this.#entropy.bytes(12))) => {
    this.#gate.check({ kind: 'leaseGrant', id, ttlMs })
    this.apply({ kind: 'leaseGrant', id, ttlMs })
    this.#leases.add(id)
    return id
  }

  leaseRevoke: StoreAccess['leaseRevoke'] = async (id) => {
    let remainingKeys = 1
    while (remainingKeys > 0) {
      const result = this.apply({ kind: 'leaseRevoke', id, term: undefined })
      remainingKeys = result.kind === 'leaseRevoked' ? result.left : 0
    }
    this.#leases.delete(id)
  }

  leaseKeepAlive: StoreAccess['leaseKeepAlive'] = async (id) => this.#leases.has(id)

  /** Leases do not expire here. */
  leaseTimeToLive: StoreAccess['leaseTimeToLive'] = async ({ id, withKeys }) => {
    this.#requireQuorum()
    const lease = this.store.lease(id)
    const keys = withKeys ? this.store.leaseKeys(id) : { keys: [], more: false }
    return lease && { ttlMs: lease.ttlMs, leftMs: lease.ttlMs, ...keys }
  }

  leaseList: StoreAccess['leaseList'] = async (after) => this.store.leaseRows(after)

  compact: StoreAccess['compact'] = async (revision) => {
    this.apply({ kind: 'compact', revision })
  }

  view: StoreAccess['view'] = async () => {
    this.#requireReachable()
    return { quotaUsage: this.#gate.usage(), ...this.leadership, revision: this.store.revision }
  }

  #requireQuorum(): void {
    this.#requireReachable()
    if (this.leadership.hasQuorum) return
    throw new JangadaError('JGD_NO_QUORUM', 'no leader with a quorum of voters is known')
  }

  #requireReachable(): void {
    if (!this.isReachable) throw new JangadaError('JGD_UNREACHABLE', 'no member answers')
  }
}
