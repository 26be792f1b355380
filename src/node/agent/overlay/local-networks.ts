/**
 * Follows the networks on which this machine has containers or serves a `docker.sock`, and no others. Keeps their
 * boundaries and virtual addresses in the kernel. While the cluster is unreachable, the last known records stay in use.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { AddressUse } from '../../../core/network/bridges.ts'
import type { LocalView } from '../../../core/network/local-view.ts'
import { Network } from '../../../core/network/network.ts'
import { networkMembers } from '../../../core/records/keyspace.ts'
import type { EndpointRecord, NetworkMember } from '../../../core/records/schemas/overlay.ts'
import { type Clock, sleep, type Timer } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { OverlayDevice } from '../../../ports/network/overlay.ts'
import { follow } from '../../cluster-state/follow.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { StoreAccess } from '../../replica/store-access.ts'

/** The shortest time between two changes of the rules. A deployment changes many records within a second. */
export const applyEveryMs = 50
const retryMs = 5000

export interface LocalNetworksOptions {
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly overlay: Pick<OverlayDevice, 'applyNetworks'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly view: () => LocalView
  /** Called when a container or a network may have changed. */
  readonly onChange: () => void
  /** Called when the kernel has new rules. */
  readonly onNetworksApplied: () => void
}

interface Followed {
  readonly records: RecordView<NetworkMember, [string, string, string]>
  readonly stop: AbortController
  /** The state that was computed last. */
  network?: Network
  isOutdated: boolean
}

export class LocalNetworks {
  readonly #options: LocalNetworksOptions
  readonly #task = new CoalescedTask(() => this.#apply())
  readonly #followed = new Map<string, Followed>()
  /** This machine's containers that start, run or stop, by address. */
  #own: ReadonlyMap<string, AddressUse> = new Map()
  /** The networks of the containers that `setContainers` was given. */
  #used: readonly string[] = []
  readonly #watchers = new Map<() => void, readonly string[]>()
  /** Until the first `applyNetworks`, the kernel may have the rules of the node's previous run. */
  #hasApplied = false
  /** The networks that the kernel has, and whose records were listed. */
  #applied: readonly Network[] = []
  #waiters: ({ readonly networks: readonly string[] } & PromiseWithResolvers<void>)[] = []
  #timer: Timer | undefined

  constructor(options: LocalNetworksOptions) {
    this.#options = options
    options.signal.addEventListener('abort', () => this.#timer?.cancel(), { once: true })
  }

  /**
   * Call this when the machine's containers have changed. `uses` may include ended containers: their networks are still
   * followed, so that they can restart while the cluster is unreachable.
   */
  setContainers(uses: readonly AddressUse[]): void {
    const own = uses.filter(({ releasedMs }) => releasedMs === undefined)
    this.#own = new Map(own.map((each) => [each.address, each]))
    this.#used = uses.flatMap(({ networks }) => networks)
    this.#followWanted()
  }

  /**
   * Follows these networks until the signal aborts, even without a container on them. The result gives their current
   * state, or undefined until all have been read.
   */
  watch(names: readonly string[], onChange: () => void, signal: AbortSignal) {
    this.#watchers.set(onChange, names)
    const stop = (): void => {
      this.#watchers.delete(onChange)
      this.#followWanted()
    }
    signal.addEventListener('abort', stop, { once: true })
    this.#followWanted()
    return (): readonly Network[] | undefined =>
      names.every((name) => this.#followed.get(name)?.records.revision !== undefined)
        ? names.flatMap((name) => this.#networkOf(name) ?? [])
        : undefined
  }

  /** See `Network.proxyLagMs`. */
  proxyLagMs(address: string): number {
    const { unit = '', networks = [] } = this.#own.get(address) ?? {}
    const lagOn = (name: string): number => this.#networkOf(name)?.proxyLagMs(serviceOf(unit)) ?? 0
    return Math.max(0, ...networks.map(lagOn))
  }

  #followWanted(): void {
    const wanted = new Set([this.#used, ...this.#watchers.values()].flat())
    for (const name of wanted) if (!this.#followed.has(name)) this.#follow(name)
    for (const [name, { stop }] of this.#followed) {
      if (wanted.has(name)) continue
      stop.abort()
      this.#followed.delete(name)
    }
    this.refresh()
  }

  /** Call this when the `LocalView` has changed. */
  refresh(): void {
    for (const followed of this.#followed.values()) followed.isOutdated = true
    for (const onChange of this.#watchers.keys()) onChange()
    if (this.#followed.size > 0 || this.#hasApplied) this.#task.request()
  }

  /** Resolves when the kernel has the current containers, and the members of these networks. Rejects if `nft` fails. */
  untilApplied(networks: readonly string[]): Promise<void> {
    const waiter = { networks, ...Promise.withResolvers<void>() }
    this.#waiters.push(waiter)
    this.#task.request()
    return waiter.promise
  }

  /**
   * The containers of a network that the kernel's rules already let this machine reach. Undefined while unknown. Only a
   * new address waits for the kernel: a container that is about to stop leaves at once.
   */
  appliedEndpointsOf(name: string): Network['endpoints'] | undefined {
    const applied = this.#applied.find((each) => each.name === name)?.table
    const reachable = new Set(applied?.destinations)
    return applied && this.listedNetwork(name)?.endpoints.filter((e) => reachable.has(e.address))
  }

  /** The containers to which names and virtual addresses lead, or are about to. Undefined while unknown. */
  addressesInUse(): ReadonlySet<string> | undefined {
    if (!this.#hasApplied && this.#used.length > 0) return undefined
    const applied = this.#applied.flatMap(({ endpoints }) => endpoints)
    return new Set([...applied, ...this.recordedEndpoints()].map(({ address }) => address))
  }

  /** The containers on the followed networks, as the leader wrote them. */
  recordedEndpoints(): readonly EndpointRecord[] {
    return [...this.#followed.values()].flatMap(({ records }) =>
      records.values.filter((each) => each.kind === 'endpoint'),
    )
  }

  /** The machines that have containers on the followed networks. */
  machines(): ReadonlySet<string> {
    const endpoints = this.#followed.values().flatMap(({ network }) => network?.endpoints ?? [])
    return new Set(endpoints.map(({ machine }) => machine))
  }

  get silentMachines(): ReadonlySet<string> {
    return this.#options.view().silentMachines
  }

  get clients(): ReadonlyMap<string, AddressUse> {
    return this.#own
  }

  /** Undefined until the store has listed the members of the network. */
  listedNetwork(name: string): Network | undefined {
    return this.#followed.get(name)?.records.revision === undefined
      ? undefined
      : this.#networkOf(name)
  }

  #follow(name: string): void {
    const onChange = (): void => {
      followed.isOutdated = true
      for (const [notify, names] of this.#watchers) if (names.includes(name)) notify()
      this.#task.request()
    }
    const records = new RecordView(networkMembers, onChange)
    const followed: Followed = { records, stop: new AbortController(), isOutdated: true }
    this.#followed.set(name, followed)
    const signal = AbortSignal.any([followed.stop.signal, this.#options.signal])
    void follow({ ...this.#options, range: networkMembers.under(name), copy: records, signal })
  }

  #networkOf(name: string): Network | undefined {
    const followed = this.#followed.get(name)
    const nowMs = this.#options.clock.monotonicMs()
    if (followed === undefined) return undefined
    if (!followed.isOutdated && nowMs < (followed.network?.expiresMs ?? 0)) return followed.network
    const own = [...this.#own.values()].filter(({ networks }) => networks.includes(name))
    const input = { name, records: followed.records.values, own, view: this.#options.view(), nowMs }
    followed.network = new Network(input, followed.network)
    followed.isOutdated = false
    return followed.network
  }

  /** Never rejects. */
  async #apply(): Promise<void> {
    const { overlay, clock, log, signal } = this.#options
    this.#options.onChange()
    const isListed = (name: string): boolean => {
      const followed = this.#followed.get(name)
      return followed === undefined || followed.records.revision !== undefined
    }
    const mayApply = this.#hasApplied || (this.#used.length > 0 && this.#used.every(isListed))
    if (signal.aborted || !mayApply) return
    const waiters = this.#waiters.filter(({ networks }) => networks.every(isListed))
    this.#waiters = this.#waiters.filter((each) => !waiters.includes(each))
    const networks = [...this.#followed.keys()].flatMap((name) => this.#networkOf(name) ?? [])
    const internal = [...this.#own.values()].flatMap((each) =>
      each.isInternal ? each.address : [],
    )
    const listed = networks.filter(({ name }) => isListed(name))
    let nextMs = Math.min(...networks.map(({ expiresMs }) => expiresMs))
    try {
      await overlay.applyNetworks({
        networks: networks.flatMap(({ table }) => table ?? []),
        internal,
      })
      this.#hasApplied = true
      this.#applied = listed
      this.#options.onNetworksApplied()
      for (const { resolve } of waiters) resolve()
    } catch (error) {
      log.warn('cannot write the rules of the networks', { cause: describeError(error) })
      nextMs = clock.monotonicMs() + retryMs
      for (const { reject } of waiters) reject(error)
    }
    this.#timer?.cancel()
    if (nextMs < Infinity && !signal.aborted)
      this.#timer = clock.after(Math.max(0, nextMs - clock.monotonicMs()), () =>
        this.#task.request(),
      )
    await sleep(clock, applyEveryMs, signal)
  }
}
