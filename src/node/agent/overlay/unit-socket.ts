/**
 * The `docker.sock` of one unit with `ClusterSocket=`. It lists the containers and services that share a network with
 * the unit. The unit is typically a reverse proxy.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import type { Predicate } from '../../../core/docker-api/filters.ts'
import { membersOf, subjectOf } from '../../../core/docker-api/members.ts'
import { type ClusterEvent, eventObject, eventsBetween } from '../../../core/docker-api/objects.ts'
import { answerRequest } from '../../../core/docker-api/requests.ts'
import type { ClusterView } from '../../../core/docker-api/types.ts'
import type { Network } from '../../../core/network/network.ts'
import { descriptions } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { DescriptionRecord, NetworkMember } from '../../../core/records/schemas/overlay.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { SocketHandler, SocketServer } from '../../../ports/engine/cluster-socket.ts'
import type { Log } from '../../../ports/log.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import { readRecord } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import type { LocalNetworks } from './local-networks.ts'

const retryMs = 500
/** The shortest time between two updates. A deployment changes many endpoints within a second. */
const updateEveryMs = 50
const parallelReads = 32

export interface UnitSocketOptions {
  readonly unit: string
  readonly networks: ReadonlySet<string>
  readonly localNetworks: Pick<LocalNetworks, 'watch'>
  readonly clusterId: string
  readonly machineId: string
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly socketServer: SocketServer
  readonly machines: KnownMachines
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

export class UnitSocket {
  readonly #options: UnitSocketOptions
  readonly #task = new CoalescedTask(() => this.#update())
  /** Undefined before `start`, and during the first call of `#update`, which `watch` makes. */
  #networks: ReturnType<LocalNetworks['watch']> | undefined
  /** The last description that has been read of each member, by `subjectOf`. */
  #described = new Map<string, Stored<DescriptionRecord>>()
  /** Undefined until the descriptions of all members have been read once. */
  #view: ClusterView | undefined
  readonly #subscribers = new Map<(event: unknown) => void, Predicate<ClusterEvent>>()
  #isListening = false

  constructor(options: UnitSocketOptions) {
    this.#options = options
  }

  /** Serves until the signal aborts. */
  start(): void {
    const { localNetworks, networks, machines, signal } = this.#options
    const onChange = (): void => this.#task.request()
    this.#networks = localNetworks.watch([...networks], onChange, signal)
    machines.listeners.add(onChange)
    signal.addEventListener('abort', () => machines.listeners.delete(onChange), { once: true })
    onChange()
  }

  get isReady(): boolean {
    return this.#view !== undefined
  }

  /** Never rejects. */
  async #update(): Promise<void> {
    const { unit, clock, log, signal, socketServer } = this.#options
    const networks = this.#options.machines.revision === undefined ? undefined : this.#networks?.()
    if (signal.aborted || networks === undefined) return
    let isComplete = false
    try {
      if (!this.#isListening) await socketServer.listen(unit, this.#handler, signal)
      this.#isListening = true
      isComplete = await this.#readDescriptions(networks)
    } catch (error) {
      const level = this.#isListening ? 'debug' : 'warn'
      log[level]("cannot serve the cluster's docker.sock", { cause: describeError(error) })
    }
    if (isComplete || this.#view !== undefined) this.#publish(networks)
    await sleep(clock, isComplete ? updateEveryMs : retryMs, signal)
    if (!isComplete) this.#task.request()
  }

  /** Resolves with false if a description is missing. Rejects with the store's errors. */
  async #readDescriptions(networks: readonly Network[]): Promise<boolean> {
    // Also those that are not listed now: they may return while the store does not answer.
    const members = networks.flatMap(({ records }) => records)
    const wanted = new Map(members.map((each) => [subjectOf(each), each]))
    this.#described = new Map([...this.#described].filter(([subject]) => wanted.has(subject)))
    const read = async (member: NetworkMember): Promise<boolean> => {
      const [unit, id] = descriptionKeyOf(member)
      const stored = id && (await readRecord(this.#options.store, descriptions, unit, id))
      if (stored) this.#described.set(subjectOf(member), stored)
      return Boolean(stored)
    }
    const missing = [...wanted].flatMap(([subject, member]) => {
      const { value } = this.#described.get(subject) ?? {}
      return value !== undefined && value.id === descriptionKeyOf(member)[1] ? [] : member
    })
    const results: boolean[] = []
    while (missing.length > 0)
      results.push(...(await Promise.all(missing.splice(0, parallelReads).map(read))))
    return !results.includes(false)
  }

  #publish(networks: readonly Network[]): void {
    const { clusterId, machineId, clock } = this.#options
    const present = this.#options.machines.values.filter(({ status }) => status !== 'left')
    const machineList = present.map(({ id, name, address, architecture, status, metadata }) => ({
      id,
      name,
      address,
      architecture,
      isReady: status === 'ready',
      labels: metadata,
    }))
    const members = membersOf(networks, this.#described)
    const events = eventsBetween(this.#view ?? members, members)
    this.#view = { clusterId, machineId, machines: machineList, ...members }
    for (const [send, isWanted] of this.#subscribers)
      for (const event of events.filter(isWanted)) send(eventObject(event, clock.wallMs()))
  }

  readonly #handler: SocketHandler = (request, { send, signal }) => {
    const answer = answerRequest(request, this.#view)
    if (typeof answer !== 'function') return answer
    this.#subscribers.set(send, answer)
    signal.addEventListener('abort', () => this.#subscribers.delete(send), { once: true })
    return 'streaming'
  }
}

/** The id is undefined until the leader has learned that a socket lists the service. */
const descriptionKeyOf = (
  member: NetworkMember,
): readonly [unit: string, id: string | undefined] =>
  member.kind === 'service'
    ? [member.service, member.listing?.id]
    : [member.unit, member.containerId]
