/**
 * Asks the machines that routed to a container whether they have dropped it, while its agent waits to stop it. Each machine
 * gets one call at a time, for all containers. Nothing is stored: a new leader asks all machines.
 */
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { describeError } from '../../../base/errors.ts'
import { isContainerAddress } from '../../../core/network/subnets.ts'
import type { EndpointRecord } from '../../../core/records/schemas/overlay.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import { addressesPerCallMax, askEveryMs, overdueMs } from '../../replica/withdrawal-messages.ts'
import type { OverlayRecords, OverlayWrites } from './overlay-records.ts'

/** A stop waits only this long for an overdue machine, which may have recovered. */
const overdueWaitMs = 1000
/** Longer than an agent waits. */
const rememberMs = 60_000
/** A call may need a TLS handshake. */
const callsAtOnceMax = 32

export interface ConfirmationsOptions {
  /** Makes `addressesInUseCall`. */
  readonly askInUse: (machine: string, addresses: readonly string[]) => Promise<readonly string[]>
  readonly isAlive: (machine: string) => boolean
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

/** A container that has left the records. All times are on the monotonic clock. */
interface Departure {
  readonly atMs: number
  /** The machines that must confirm, for each of the container's networks. */
  readonly clients: readonly ReadonlySet<string>[] | 'all'
  /** Undefined until its agent asks. So a container that has crashed costs no call. */
  askedMs?: number
}

type Records = Pick<OverlayRecords, 'subnets' | 'backends' | 'endpointsOn' | 'membersOf'>

export class Confirmations {
  readonly #options: ConfirmationsOptions
  readonly #calls = new ConcurrencyLimit(callsAtOnceMax)
  /** By machine. Undefined until the first plan is written. */
  #subnets: ReadonlyMap<string, string> | undefined
  /** By machine: the addresses of its containers in the records. */
  readonly #recorded = new Map<string, ReadonlySet<string>>()
  /** By address, oldest first. */
  readonly #departures = new Map<string, Departure>()
  /** By machine: the addresses that it has to confirm and since when, oldest first. The overlay's range bounds them. */
  readonly #owed = new Map<string, Map<string, number>>()
  /** The machines with a call in flight, or in the pause after it. */
  readonly #asking = new Set<string>()
  readonly #warnedOf = new Set<string>()

  constructor(options: ConfirmationsOptions) {
    this.#options = options
  }

  /** Call this when a plan is written. Before a planner's first plan, records may have been removed unseen. */
  noteWrites(records: Records, writes: OverlayWrites, isFirstPlan: boolean): void {
    if (isFirstPlan) this.#recorded.clear()
    if (isFirstPlan || writes.subnets.wanted.length > 0)
      this.#subnets = new Map(records.subnets.values.map((each) => [each.machine, each.subnet]))
    const earlier = writes.members.earlier.filter((each) => each.kind === 'endpoint')
    const wanted = writes.members.wanted.filter((each) => each.kind === 'endpoint')
    for (const machine of new Set([...earlier, ...wanted].map((each) => each.machine)))
      this.#setRecorded(machine, new Set(records.endpointsOn(machine).map((each) => each.address)))
    const removed = earlier.filter((each) => !this.#recorded.get(each.machine)?.has(each.address))
    if (isFirstPlan || removed.length === 0) return
    for (const [address, clients] of clientsOf(removed, records, writes))
      this.#addDeparture(address, clients)
  }

  /** Answers `unconfirmedCall`. Only the addresses of the caller's own subnet count. */
  unconfirmed(caller: string, addresses: readonly string[]): readonly string[] {
    if (this.#subnets === undefined) return addresses
    const subnet = this.#subnets.get(caller)
    const own = addresses.filter((each) => subnet !== undefined && isContainerAddress(subnet, each))
    const waiting = new Set(own.filter((each) => this.#recorded.get(caller)?.has(each)))
    const departed = new Set(own).difference(waiting)
    for (const address of departed) this.#requireConfirmations(address)
    const nowMs = this.#options.clock.monotonicMs()
    for (const [machine, owed] of this.#owed) {
      if (owed.size === 0 || !this.#options.isAlive(machine)) {
        this.#owed.delete(machine)
        this.#warnedOf.delete(machine)
        continue
      }
      if (departed.isDisjointFrom(owed)) continue
      if (!this.#asking.has(machine)) void this.#ask(machine, owed)
      const [oldestMs = nowMs] = owed.values()
      const isOverdue = nowMs >= oldestMs + overdueMs
      if (isOverdue) this.#warnOf(machine)
      for (const address of departed.intersection(owed))
        if (!isOverdue || nowMs < (owed.get(address) ?? 0) + overdueWaitMs) waiting.add(address)
    }
    return [...waiting]
  }

  /** A new container may have the address of one that has left. */
  #setRecorded(machine: string, addresses: ReadonlySet<string>): void {
    for (const address of addresses.difference(this.#recorded.get(machine) ?? new Set())) {
      this.#departures.delete(address)
      for (const owed of this.#owed.values()) owed.delete(address)
    }
    if (addresses.size > 0) this.#recorded.set(machine, addresses)
    else this.#recorded.delete(machine)
  }

  #addDeparture(address: string, clients: Departure['clients']): Departure {
    const departure = { atMs: this.#options.clock.monotonicMs(), clients }
    for (const [other, { atMs }] of this.#departures) {
      if (departure.atMs < atMs + rememberMs) break
      this.#departures.delete(other)
    }
    this.#departures.set(address, departure)
    return departure
  }

  #requireConfirmations(address: string): void {
    const departure = this.#departures.get(address) ?? this.#addDeparture(address, 'all')
    if (departure.askedMs !== undefined) return
    departure.askedMs = this.#options.clock.monotonicMs()
    const { clients } = departure
    const machines =
      clients === 'all' ? this.#subnets?.keys() : clients.flatMap((each) => [...each])
    for (const machine of machines ?? []) {
      const owed = this.#owed.get(machine) ?? new Map<string, number>()
      if (!owed.has(address)) owed.set(address, departure.askedMs)
      this.#owed.set(machine, owed)
    }
  }

  /** Never rejects. */
  async #ask(machine: string, owed: Map<string, number>): Promise<void> {
    const { askInUse, clock, log, signal } = this.#options
    this.#asking.add(machine)
    try {
      await this.#calls.run(async () => {
        if (signal.aborted) return
        const asked = new Map(owed.entries().take(addressesPerCallMax))
        const inUse = new Set(await askInUse(machine, [...asked.keys()]))
        for (const [address, sinceMs] of asked)
          if (!inUse.has(address) && owed.get(address) === sinceMs) owed.delete(address)
      })
    } catch (error) {
      log.debug('cannot ask a machine about its routes', { machine, cause: describeError(error) })
    }
    await sleep(clock, askEveryMs(this.#subnets?.size ?? 0), signal)
    this.#asking.delete(machine)
  }

  #warnOf(machine: string): void {
    if (this.#warnedOf.has(machine)) return
    this.#warnedOf.add(machine)
    const message =
      'a machine or its proxy has not dropped a container; stops no longer wait for it'
    this.#options.log.warn(message, { machine })
  }
}

const namesOf = ({ service, names, hosts = [] }: EndpointRecord): readonly string[] => [
  service,
  ...names,
  ...hosts.map(({ host }) => host),
]

/** Leaves out the clients that have no other container to turn to. To wait for them would only prolong the outage. */
function* clientsOf(
  removed: readonly EndpointRecord[],
  records: Records,
  { backends }: OverlayWrites,
): Generator<[address: string, Departure['clients']]> {
  const served = new Set(records.backends.values.map(({ service }) => service))
  const behindPorts = new Set(
    backends.earlier.filter(({ service }) => served.has(service)).map(({ address }) => address),
  )
  const networks = new Map<string, ReturnType<typeof survey>>()
  for (const [address, endpoints] of Map.groupBy(removed, (each) => each.address)) {
    const clients = endpoints.flatMap((endpoint) => {
      const network = networks.get(endpoint.network) ?? survey(records, endpoint.network)
      networks.set(endpoint.network, network)
      return namesOf(endpoint).some((name) => network.names.has(name)) ? [network.clients] : []
    })
    yield [address, behindPorts.has(address) ? 'all' : clients]
  }
}

function survey(records: Records, network: string) {
  const endpoints = [...records.membersOf(network)].filter((each) => each.kind === 'endpoint')
  // On the proxy's network, the containers with host names are only destinations.
  const sources = endpoints.filter(({ hosts }) => hosts === undefined)
  return {
    names: new Set(endpoints.flatMap(namesOf)),
    clients: new Set(sources.map(({ machine }) => machine)),
  }
}
