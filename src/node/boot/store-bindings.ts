/**
 * DHCP bindings in the store: which network card has which address. A binding is a pair of keys, by machine and by
 * address. One transaction writes both, and only if neither has changed since it was read. So no address is ever bound
 * twice, even when nodes compete.
 *
 * A declined address goes into *quarantine* for one lease time. If the DECLINE was spurious, the
 * machine renews the address within that time and gets it back, and meanwhile no other machine can get it. Each
 * machine has at most one address in quarantine, so that no host can exhaust the pool by impersonating one machine.
 *
 * `core/netboot/binding-state.ts` explains when an unused address is free again.
 */
import { assert } from '../../base/assert.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { bindingState, isQuarantineOver, isUnusedAfter } from '../../core/netboot/binding-state.ts'
import type { BindingState } from '../../core/netboot/binding-state.ts'
import { isInShareOf } from '../../core/netboot/dhcp/first-node.ts'
import type { Binding } from '../../core/netboot/dhcp/link.ts'
import { parseMac } from '../../core/netboot/hardware.ts'
import type { Mac } from '../../core/netboot/hardware.ts'
import { formatIpv4, formatSubnet, isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import type { Ipv4 } from '../../base/network/ipv4.ts'
import { chooseAddress, mayAddUnadmitted, poolContains } from '../../core/netboot/pool.ts'
import type { UnadmittedClients } from '../../core/netboot/pool.ts'
import type { SubnetSettings } from '../../core/netboot/subnet-settings.ts'
import { admissions, bindingsByAddress, bindingsByMachine } from '../../core/records/keyspace.ts'
import type { BindingRecord } from '../../core/records/schemas/boot.ts'
import type { AddressProbe } from '../../ports/network/address-probe.ts'
import { sleep, type Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { startFollowing } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { BindingCopy, type StoredBinding } from './binding-copy.ts'
import {
  BindingWriter,
  type GuardedWrite,
  replaceBindings,
  withQuarantinedAddress,
} from './binding-writes.ts'
import type { BindRequest, Bindings, ServedSubnet } from './bindings.ts'
import { SpareAddresses } from './spare-addresses.ts'

export interface StoreBindingsOptions {
  readonly store: Pick<StoreAccess, 'transact' | 'range' | 'watch'>
  readonly clock: Clock
  readonly log: Log
  readonly probe: AddressProbe
  /** Addresses that are never given out, because their machines did not get them from this cluster. */
  readonly reserved: () => readonly Ipv4[]
  /** Called when a machine gets no address because the range is full, at most every ten minutes for each subnet. */
  readonly onPoolFull: (message: string) => void
  readonly signal: AbortSignal
}

/** Each lost race reveals at least one more taken address, so a few attempts are enough. */
const attemptsMax = 8

/**
 * Maximum number of addresses that are probed for one request. A router that answers ARP for every address (proxy ARP)
 * makes every address seem taken. Without this limit, no machine would get an address.
 */
const probesMax = 4

/** When this many machines wait for an address from this node, more are likely to follow. This is a *burst*. */
export const burstMin = 8

/** If a probe finds another host at an address, the address is not tried again for this long. */
const usedByOtherHostMs = 60_000
/** Maximum number of addresses remembered as used by other hosts. */
const usedByOtherHostsMax = 1024

/** One write removes at most this many old quarantine records of a machine. Normally there is one. */
const declinedMax = 16

/**
 * Calls of `noteUse` are batched for this long, then recorded in one transaction. The delay is less than a quarter of
 * the shortest lease time.
 */
const usesDelayMs = 10_000

/**
 * How long the reply to a known client may wait for the store to commit the renewal. Firmware repeats its request
 * after 1 s.
 */
const renewalMsMax = 500

/**
 * A subnet keeps this many free bindings (those whose address may be reassigned), so that returning clients get their
 * old address. Older bindings are deleted, because a large range would otherwise collect a binding for each MAC address
 * that a phone has ever invented.
 */
const freeBindingsMax = 256
const cleanupEveryMs = 60_000
/** A cleanup queues one write at a time. This limit leaves space for new bindings in the same transaction. */
const deletionsPerWriteMax = 64

const poolFullEveryMs = 600_000

/**
 * How long the reserved addresses are cached. The cache matters because reading this machine's own addresses takes as
 * long as all the other work for a new binding.
 */
const reservedCacheMs = 1000

/** An address that this node is about to bind. */
interface Claim {
  readonly address: Ipv4
  /**
   * The address's record at the time of the claim. If another node binds the address later, the write fails,
   * because the record has changed.
   */
  readonly previous: StoredBinding | undefined
}

/** Watches the store until `signal` aborts. It has no bindings until the first listing arrives. */
export class StoreBindings implements Bindings {
  readonly #options: StoreBindingsOptions
  readonly #copy = new BindingCopy()
  readonly #writer: BindingWriter
  /** The addresses that this node is about to bind, with their requests. */
  readonly #claims = new Map<Ipv4, BindRequest>()
  readonly #spares = new WeakMap<ServedSubnet, SpareAddresses>()
  /** Addresses that other hosts use, with the time until which they are not tried again. */
  readonly #usedUntilMs = new Map<Ipv4, number>()
  /** The leases that were passed to `noteUse`, and are not written to the store yet. */
  readonly #uses = new Map<Ipv4, { readonly mac: Mac; readonly leaseSeconds: number }>()
  /** Renewals that are not committed yet. A client retransmits until it gets a reply, so its requests share one write. */
  readonly #renewals = new Map<Ipv4, Promise<void>>()
  readonly #admissions = new RecordView(admissions, () => {
    this.#admittedMacs = undefined
  })
  /** The MAC addresses of admitted machines. Cleared when the admissions change, and rebuilt on demand. */
  #admittedMacs: ReadonlySet<string> | undefined
  readonly #unadmitted = new WeakMap<ServedSubnet, UnadmittedHolders>()
  readonly #poolFullAtMs = new WeakMap<ServedSubnet, number>()
  readonly #cleanedAtMs = new WeakMap<ServedSubnet, number>()
  /** When a cleanup first saw each binding (monotonic). A changed binding is a new object, so its time restarts. */
  readonly #firstSeenMs = new WeakMap<StoredBinding, number>()
  readonly #reserved = new WeakMap<ServedSubnet, ReservedAddresses>()

  constructor(options: StoreBindingsOptions) {
    this.#options = options
    const { store, clock } = options
    this.#writer = new BindingWriter({
      store,
      clock,
      onWritten: (binding) => this.#copy.put(binding),
      onKeyState: (key, item, at) => {
        if (!key.startsWith(bindingsByAddress.prefix)) {
          const binding = item && bindingsByMachine.read(item)
          if (binding !== undefined) this.#copy.put(binding)
        } else if (item !== undefined) this.#copy.putItem(item)
        else {
          const address = parseIpv4(bindingsByAddress.partsOf(key)[0])
          if (address !== undefined) this.#copy.noteAbsent(address, at)
        }
      },
    })
  }

  /**
   * `listed` resolves when the bindings and the admissions have been read. Until then, every machine seems to be
   * unknown. `done` settles when both follow loops have ended after `signal` aborted.
   */
  start(): { readonly listed: Promise<unknown>; readonly done: Promise<unknown> } {
    const { store, clock, log, signal } = this.#options
    const shared = { store, clock, log, signal }
    const copies = [
      startFollowing({ ...shared, range: bindingsByAddress.range, copy: this.#copy }),
      startFollowing({ ...shared, range: admissions.range, copy: this.#admissions }),
    ]
    return {
      listed: Promise.all(copies.map(({ listed }) => listed)),
      done: Promise.all(copies.map(({ done }) => done)),
    }
  }

  lookup(mac: Mac, subnet: ServedSubnet): Binding | undefined {
    const stored = this.#find(mac, subnet)
    if (stored === undefined) return undefined
    const binding = this.#toBinding(stored, subnet)
    if (this.#dueReservation(mac, subnet) === undefined) return binding
    return { ...binding, isReservationDue: true }
  }

  lookupAddress(address: Ipv4): Mac | undefined {
    const value = this.#copy.bindingAt(address)?.value
    return value?.declinedMs === undefined ? parseMac(value?.mac ?? '') : undefined
  }

  hasDeclined(mac: Mac, address: Ipv4): boolean {
    const value = this.#copy.bindingAt(address)?.value
    return value?.mac === mac && value.declinedMs !== undefined && value.moved !== true
  }

  async bind(request: BindRequest): Promise<Binding> {
    const { mac, subnet, address: addressInUse } = request
    if (addressInUse === undefined && this.lookup(mac, subnet)?.isReservationDue)
      await this.#isCommittedInTime(this.#returnToReservation(request))
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const existing = this.#find(mac, subnet)
      if (addressInUse !== undefined && this.hasDeclined(mac, addressInUse)) {
        const claim = { address: addressInUse, previous: this.#copy.bindingAt(addressInUse) }
        await this.#write(request, claim, existing)
      } else if (existing === undefined) {
        await this.#bindFreeAddress(request, undefined)
      } else {
        const binding = this.#toBinding(existing, subnet)
        if (!binding.isExpired) return binding
        if (!this.#mayKeepAddress(existing, subnet)) await this.#bindFreeAddress(request, existing)
        // A free address may already belong to another machine, as this node's copy may lag. So wait for the write.
        else if (this.#stateOf(existing.value, subnet.settings().leaseSeconds) === 'free') {
          await this.#renewFreeAddress(request, existing, binding.address)
        }
        // Without a quorum, the machine keeps its address, because the machine may be needed to repair the cluster.
        else if (!(await this.#isCommittedInTime(this.#startRenewal(existing, request))))
          return { ...binding, isExpired: false }
      }
    }
    const binding = this.lookup(mac, subnet)
    if (binding !== undefined) return binding
    throw new JangadaError('JGD_OVERLOADED', `no free address was found for ${mac}`, {
      hint: 'other nodes bound every address that was tried; the machine asks again automatically',
    })
  }

  noteUse(mac: Mac, subnet: ServedSubnet): void {
    const stored = this.#find(mac, subnet)
    const address = parseIpv4(stored?.value.address ?? '')
    if (stored === undefined || address === undefined) return
    const { leaseSeconds } = subnet.settings()
    const isRecorded = stored.value.leaseSeconds === leaseSeconds
    if (isRecorded && this.#stateOf(stored.value, leaseSeconds) === 'current') return
    const { clock, signal } = this.#options
    if (this.#uses.size === 0) {
      void sleep(clock, usesDelayMs, signal).then(() => this.#recordUses())
    }
    this.#uses.set(address, { mac, leaseSeconds })
  }

  async quarantine(mac: Mac, address: Ipv4): Promise<void> {
    const stored = this.#copy.bindingAt(address)
    if (stored === undefined || this.lookupAddress(address) !== mac) return
    const olderQuarantines = this.#copy
      .bindingsOf(mac)
      .filter(
        ({ value }) =>
          value.declinedMs !== undefined && value.reserved !== true && value.moved !== true,
      )
      .slice(0, declinedMax)
    const declined = { ...stored.value, declinedMs: this.#options.clock.wallMs() }
    await this.#writer.write(replaceBindings([stored, ...olderQuarantines], declined))
  }

  /** The binding of the machine on this subnet. */
  #find(mac: Mac, subnet: ServedSubnet): StoredBinding | undefined {
    return this.#copy.bindingsOf(mac).find(({ value }) => {
      const address = parseIpv4(value.address)
      return value.declinedMs === undefined && address !== undefined && isHostIn(subnet, address)
    })
  }

  #toBinding({ value }: StoredBinding, subnet: ServedSubnet): Binding {
    const mac = parseMac(value.mac)
    const address = parseIpv4(value.address)
    assert(mac !== undefined && address !== undefined, 'the copy has only valid bindings')
    const state = this.#stateOf(value, subnet.settings().leaseSeconds)
    return { mac, address, isExpired: state === 'expired' || state === 'free' }
  }

  #stateOf(record: BindingRecord, leaseSeconds: number): BindingState {
    return bindingState(record, {
      leaseSeconds,
      isAdmitted: this.#isAdmitted(record.mac),
      nowMs: this.#options.clock.wallMs(),
    })
  }

  /** Whether the client of an expired binding may keep its address. An operator may have changed the range. */
  #mayKeepAddress({ value }: StoredBinding, subnet: ServedSubnet): boolean {
    const address = parseIpv4(value.address)
    return (
      address !== undefined &&
      poolContains(subnet.settings().pool, address) &&
      !this.#reservedOn(subnet).has(address)
    )
  }

  /** A free binding does not count towards the limits for unadmitted clients, so its client is treated as new. */
  async #renewFreeAddress(
    request: BindRequest,
    existing: StoredBinding,
    address: Ipv4,
  ): Promise<void> {
    const isNetbootClient = request.isNetbootClient || existing.value.boots === true
    const returning = { ...request, isNetbootClient }
    this.#requireCapacityFor(returning)
    this.#claims.set(address, returning)
    try {
      await this.#startRenewal(existing, returning)
    } finally {
      this.#claims.delete(address)
    }
  }

  /** The reserved address that the card has declined, once its quarantine is over. */
  #dueReservation(mac: Mac, subnet: ServedSubnet): Ipv4 | undefined {
    const nowMs = this.#options.clock.wallMs()
    for (const { value } of this.#copy.bindingsOf(mac)) {
      if (value.reserved !== true || value.declinedMs === undefined) continue
      const address = parseIpv4(value.address)
      if (address === undefined || !isHostIn(subnet, address) || this.#isSeenInUse(address))
        continue
      if (isQuarantineOver(value.declinedMs, subnet.settings().leaseSeconds, nowMs)) return address
    }
    return undefined
  }

  /** Does nothing while another host still uses the reserved address. */
  async #returnToReservation(request: BindRequest): Promise<void> {
    const { mac, subnet } = request
    const existing = this.#find(mac, subnet)
    const address = this.#dueReservation(mac, subnet)
    if (existing === undefined || address === undefined) return
    const claim = { address, previous: this.#copy.bindingAt(address) }
    if (await this.#findsOtherHost(request, address)) return
    const write = this.#bindingWrite(request, claim, existing)
    // The lease of the old address may still be valid.
    await this.#writer.write(
      withQuarantinedAddress(write, existing.value, this.#options.clock.wallMs()),
    )
  }

  async #isCommittedInTime(writing: Promise<void>): Promise<boolean> {
    const { clock, log } = this.#options
    const write = writing.then(
      () => true,
      (error: unknown) => {
        log.debug('cannot renew a binding', { cause: describeError(error) })
        return false
      },
    )
    return Promise.race([write, sleep(clock, renewalMsMax).then(() => false)])
  }

  /**
   * Records that the client uses its address. Resolves when this write or a competing one is committed.
   */
  #startRenewal(existing: StoredBinding, { subnet, isNetbootClient }: BindRequest): Promise<void> {
    // Record the longer lease time: if the reply is lost, the client's previous lease still applies.
    const leaseSeconds = Math.max(subnet.settings().leaseSeconds, existing.value.leaseSeconds ?? 0)
    return this.#recordUse(existing, { leaseSeconds, ...(isNetbootClient && { boots: true }) })
  }

  #recordUse(
    existing: StoredBinding,
    changes: Pick<BindingRecord, 'leaseSeconds' | 'boots'>,
  ): Promise<void> {
    const address = parseIpv4(existing.value.address)
    assert(address !== undefined, 'the copy has only valid bindings')
    const pending = this.#renewals.get(address)
    if (pending !== undefined) return pending
    const record = { ...existing.value, ...changes, seenMs: this.#options.clock.wallMs() }
    const renewal = this.#writer
      .write(replaceBindings([existing], record))
      .then(() => {})
      .finally(() => this.#renewals.delete(address))
    this.#renewals.set(address, renewal)
    return renewal
  }

  #recordUses(): void {
    if (this.#options.signal.aborted) return
    const uses = [...this.#uses]
    this.#uses.clear()
    for (const [address, { mac, leaseSeconds }] of uses) {
      const stored = this.#copy.bindingAt(address)
      if (stored === undefined || this.lookupAddress(address) !== mac) continue
      this.#recordUse(stored, { leaseSeconds }).catch((error: unknown) => {
        // The write is retried when the machine next renews its lease.
        this.#options.log.debug('cannot record a lease', { cause: describeError(error) })
      })
    }
  }

  async #bindFreeAddress(request: BindRequest, existing: StoredBinding | undefined): Promise<void> {
    const claim = await this.#claimAddress(request)
    try {
      await this.#write(request, claim, existing)
    } finally {
      this.#claims.delete(claim.address)
    }
    this.#deleteOldBindings(request.subnet).catch((error: unknown) => {
      // A later new binding triggers the cleanup again.
      this.#options.log.debug('cannot delete old bindings', { cause: describeError(error) })
    })
  }

  /**
   * Deletes the free bindings beyond `freeBindingsMax`. A write fails if one of its clients has returned meanwhile. A
   * wrong wall clock can make a binding in use seem free, so a binding is deleted only if the monotonic clock also
   * shows that it has been unused for long enough.
   */
  async #deleteOldBindings(subnet: ServedSubnet): Promise<void> {
    const { clock, signal } = this.#options
    const nowMs = clock.monotonicMs()
    if (nowMs - (this.#cleanedAtMs.get(subnet) ?? -Infinity) < cleanupEveryMs) return
    this.#cleanedAtMs.set(subnet, nowMs)
    const { leaseSeconds } = subnet.settings()
    const all = [...this.#copy.addresses()]
      .filter((address) => isHostIn(subnet, address))
      .flatMap((address) => this.#copy.bindingAt(address) ?? [])
    for (const each of all) if (!this.#firstSeenMs.has(each)) this.#firstSeenMs.set(each, nowMs)
    const unchangedMs = (each: StoredBinding): number =>
      nowMs - (this.#firstSeenMs.get(each) ?? nowMs)
    const old = all
      .filter((each) => isUnusedAfter(unchangedMs(each), each.value, leaseSeconds))
      .filter(({ value }) => this.#stateOf(value, leaseSeconds) === 'free')
      .toSorted((a, b) => b.value.seenMs - a.value.seenMs)
      .slice(freeBindingsMax)
    for (let at = 0; at < old.length && !signal.aborted; at += deletionsPerWriteMax) {
      await this.#writer.write(replaceBindings(old.slice(at, at + deletionsPerWriteMax)))
    }
  }

  async #write(
    request: BindRequest,
    claim: Claim,
    existing: StoredBinding | undefined,
  ): Promise<void> {
    await this.#writer.write(this.#bindingWrite(request, claim, existing))
  }

  /** Binds the claimed address, and ends the machine's `existing` binding on the subnet. */
  #bindingWrite(
    { mac, subnet, isNetbootClient }: BindRequest,
    { address, previous }: Claim,
    existing: StoredBinding | undefined,
  ): GuardedWrite {
    const nowMs = this.#options.clock.wallMs()
    const isReserved = previous?.value.mac === mac && previous.value.reserved === true
    const record: BindingRecord = {
      v: 1,
      mac,
      address: formatIpv4(address),
      subnet: formatSubnet(subnet),
      boundMs: nowMs,
      seenMs: nowMs,
      leaseSeconds: subnet.settings().leaseSeconds,
      ...(isNetbootClient && { boots: true }),
      ...(isReserved && { reserved: true }),
    }
    const replaced = [previous, existing].filter((binding) => binding !== undefined)
    return replaceBindings(replaced, record)
  }

  /**
   * Chooses a free address that no other host uses, and adds it to `#claims`. Other requests on this node skip the
   * address until the caller deletes that entry. Rejects with JGD_POOL_FULL.
   */
  async #claimAddress(request: BindRequest): Promise<Claim> {
    const spares = this.#sparesOn(request.subnet)
    for (let probes = 0; ; probes += 1) {
      // Spare addresses are often adjacent. If another host uses one, then hosts probably use the next ones too.
      const address = this.#chooseAddress(request, probes === 0 ? spares : undefined)
      this.#claims.set(address, request)
      const claim = { address, previous: this.#copy.bindingAt(address) }
      // ARP does not reach a subnet behind a relay, so skip the probe there. Also stop after `probesMax` probes.
      if (spares === undefined || probes === probesMax) return claim
      if (!(await this.#findsOtherHost(request, address))) return claim
      this.#claims.delete(address)
    }
  }

  /** Probes the address by ARP, and remembers if another host answers. */
  async #findsOtherHost({ mac, subnet }: BindRequest, address: Ipv4): Promise<boolean> {
    const { clock, log } = this.#options
    const user = await this.#sparesOn(subnet)?.userOf(address)
    if (user === undefined || user === mac) return false
    if (this.#usedUntilMs.size >= usedByOtherHostsMax) this.#usedUntilMs.clear()
    this.#usedUntilMs.set(address, clock.monotonicMs() + usedByOtherHostMs)
    log.warn('another host uses an address of the DHCP range', {
      address: formatIpv4(address),
      host: user,
    })
    return true
  }

  #isSeenInUse(address: Ipv4): boolean {
    const untilMs = this.#usedUntilMs.get(address)
    return untilMs !== undefined && untilMs > this.#options.clock.monotonicMs()
  }

  /** Undefined for a subnet behind a relay. */
  #sparesOn(subnet: ServedSubnet): SpareAddresses | undefined {
    if (subnet.link === undefined) return undefined
    const { probe, clock } = this.#options
    const spares = this.#spares.get(subnet) ?? new SpareAddresses(probe, clock, subnet.link.name)
    this.#spares.set(subnet, spares)
    return spares
  }

  /**
   * Returns a spare address, if there is one. During a burst, this node first adds spare addresses from its share of the
   * range, until it has one for each waiting machine.
   */
  #chooseSpare(
    { mac, subnet, otherNodes = [] }: BindRequest,
    spares: SpareAddresses,
    isTaken: (address: Ipv4) => boolean,
  ): Ipv4 | undefined {
    const { pool } = subnet.settings()
    const isUnsuitable = (address: Ipv4): boolean =>
      !isInShareOf(subnet.address, otherNodes, address) || spares.has(address) || isTaken(address)
    if (this.#claims.size >= burstMin) {
      spares.fill(this.#claims.size, () => chooseAddress(pool, mac, isUnsuitable))
    }
    return spares.first((address) => poolContains(pool, address) && !isTaken(address))
  }

  /**
   * Returns a free address for the request. If there is none, throws JGD_POOL_FULL with a message that tells the
   * operator what to do.
   */
  #chooseAddress(request: BindRequest, spares: SpareAddresses | undefined): Ipv4 {
    const { mac, subnet } = request
    const { pool, leaseSeconds } = subnet.settings()
    const name = formatSubnet(subnet)
    const declined = this.#copy
      .bindingsOf(mac)
      .filter(({ value }) => value.declinedMs !== undefined && value.subnet === name)
    const reservedAddress = this.#dueReservation(mac, subnet)
    if (reservedAddress !== undefined) return reservedAddress
    this.#requireCapacityFor(request)
    const reserved = this.#reservedOn(subnet)
    const isTaken = (candidate: Ipv4): boolean =>
      reserved.has(candidate) || this.#isTaken(candidate, leaseSeconds)
    const declinedAddress = parseIpv4(declined[0]?.value.address ?? '')
    const mayUseSpare = spares !== undefined && declinedAddress === undefined
    const spare = mayUseSpare ? this.#chooseSpare(request, spares, isTaken) : undefined
    const address = spare ?? chooseAddress(pool, mac, isTaken, declinedAddress)
    if (address !== undefined) return address
    throw this.#reportPoolFull(
      subnet,
      `DHCP has no free address on ${name}`,
      'widen the range (jangada boot subnet set), or free addresses (jangada boot lease ls)',
    )
  }

  /** Throws JGD_POOL_FULL for an unadmitted client if unadmitted clients already use their share of the range. */
  #requireCapacityFor({ mac, subnet, isNetbootClient }: BindRequest): void {
    if (this.#isAdmitted(mac)) return
    const count = this.#countUnadmitted(subnet)
    if (mayAddUnadmitted(subnet.settings().pool, count, isNetbootClient)) return
    throw this.#reportPoolFull(
      subnet,
      `${count.all} machines that are not admitted hold addresses of ${formatSubnet(subnet)}`,
      'admit them (jangada machines --pending), or widen the range (jangada boot subnet set)',
    )
  }

  #reportPoolFull(subnet: ServedSubnet, message: string, hint: string): JangadaError {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs - (this.#poolFullAtMs.get(subnet) ?? -Infinity) >= poolFullEveryMs) {
      this.#poolFullAtMs.set(subnet, nowMs)
      this.#options.onPoolFull(`${message}: ${hint}`)
    }
    return new JangadaError('JGD_POOL_FULL', message, { hint })
  }

  /** The addresses of routers, servers and nodes. */
  #reservedOn(subnet: ServedSubnet): ReadonlySet<Ipv4> {
    const settings = subnet.settings()
    const nowMs = this.#options.clock.monotonicMs()
    const last = this.#reserved.get(subnet)
    if (last?.settings === settings && nowMs - last.readMs < reservedCacheMs) return last.addresses
    const { router, nameServers, timeServers, relays } = settings
    const known = [subnet.address, router, ...nameServers, ...timeServers, ...relays]
    const others = known.filter((address) => address !== undefined)
    const addresses = new Set([...this.#options.reserved(), ...others])
    this.#reserved.set(subnet, { settings, readMs: nowMs, addresses })
    return addresses
  }

  #isTaken(address: Ipv4, leaseSeconds: number): boolean {
    if (this.#claims.has(address) || this.#copy.isUnreadable(address)) return true
    if (this.#isSeenInUse(address)) return true
    const stored = this.#copy.bindingAt(address)
    return stored !== undefined && this.#stateOf(stored.value, leaseSeconds) !== 'free'
  }

  /** The clients without admission that hold addresses of the subnet, or are about to get one. */
  #countUnadmitted(subnet: ServedSubnet): UnadmittedClients {
    const { pool, leaseSeconds } = subnet.settings()
    const holders = this.#unadmittedHolders(subnet)
    let all = holders.boots.size
    let notBooting = holders.notBooting
    for (const [address, request] of this.#claims) {
      const record = this.#copy.bindingAt(address)?.value
      const isCounted =
        record?.mac === request.mac && this.#stateOf(record, leaseSeconds) !== 'free'
      if (isCounted || !poolContains(pool, address) || this.#isAdmitted(request.mac)) continue
      all += 1
      if (!request.isNetbootClient) notBooting += 1
    }
    return { all, notBooting }
  }

  /**
   * Any host on the link can trigger this call, so it must be cheap. Bindings expire, so a full scan is needed, but it
   * runs at most once a second. Other calls read only the bindings that have changed.
   */
  #unadmittedHolders(subnet: ServedSubnet): UnadmittedHolders {
    const { pool, leaseSeconds } = subnet.settings()
    const seconds = Math.floor(this.#options.clock.wallMs() / 1000)
    const { revision } = this.#admissions
    const validFor = [pool.first, pool.last, leaseSeconds, revision, seconds].join()
    const last = this.#unadmitted.get(subnet)
    const changed =
      last?.validFor === validFor ? this.#copy.changedSince(last.changeCount) : undefined
    const holders =
      last === undefined || changed === undefined ? new UnadmittedHolders(validFor) : last
    for (const address of changed ?? this.#copy.addresses()) {
      if (!poolContains(pool, address)) continue
      const value = this.#copy.bindingAt(address)?.value
      const isHolder =
        value !== undefined &&
        value.reserved !== true &&
        !this.#isAdmitted(value.mac) &&
        this.#stateOf(value, leaseSeconds) !== 'free'
      holders.set(address, isHolder ? value.boots === true : undefined)
    }
    holders.changeCount = this.#copy.changeCount
    this.#unadmitted.set(subnet, holders)
    return holders
  }

  #isAdmitted(mac: string): boolean {
    this.#admittedMacs ??= new Set(
      this.#admissions.values.flatMap(({ state, macs }) =>
        state === 'approved' || state === 'joined' ? macs : [],
      ),
    )
    return this.#admittedMacs.has(mac)
  }
}

interface ReservedAddresses {
  readonly settings: SubnetSettings
  readonly readMs: number
  readonly addresses: ReadonlySet<Ipv4>
}

/** The addresses that unadmitted clients hold in one pool. */
class UnadmittedHolders {
  /**
   * The cache key: the pool, the lease time, the revision of the admissions, and the wall-clock second of the full
   * scan.
   */
  readonly validFor: string
  /** The value of `BindingCopy.changeCount` when this object was last updated. */
  changeCount = 0
  /** Whether the client of each address boots over the network. */
  readonly boots = new Map<Ipv4, boolean>()
  /** Invariant: the number of `false` values in `boots`. */
  notBooting = 0

  constructor(validFor: string) {
    this.validFor = validFor
  }

  /** `boots` is undefined when no unadmitted client holds the address. */
  set(address: Ipv4, boots: boolean | undefined): void {
    if (this.boots.get(address) === false) this.notBooting -= 1
    if (boots === false) this.notBooting += 1
    if (boots === undefined) this.boots.delete(address)
    else this.boots.set(address, boots)
  }
}
