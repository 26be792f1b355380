/**
 * The `docker.sock` of one unit with `ClusterSocket=`. It lists the containers that share a network with the unit. The
 * unit is typically a reverse proxy. The proxy must not see other containers, because it could reach them through the
 * overlay and expose them.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { clusterContainerOf } from '../../../core/docker-api/objects.ts'
import { answerRequest, eventsBetween, isEventsRequest } from '../../../core/docker-api/requests.ts'
import type { ClusterContainer, ClusterView } from '../../../core/docker-api/types.ts'
import { descriptions, endpoints, machines } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { EndpointRecord } from '../../../core/records/schemas/overlay.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { SocketHandler, SocketServer } from '../../../ports/engine/cluster-socket.ts'
import type { Log } from '../../../ports/log.ts'
import { follow } from '../../cluster-state/follow.ts'
import { readRecord } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { StoreAccess } from '../../replica/store-access.ts'

const retryMs = 500
/** The shortest time between two updates. A deployment changes many endpoints within a second. */
const updateEveryMs = 50
const parallelReads = 32

export interface UnitSocketOptions {
  readonly unit: string
  readonly networks: ReadonlySet<string>
  readonly clusterId: string
  readonly machineId: string
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly socketServer: SocketServer
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

/**
 * Identifies an endpoint. Includes the creation revision, because a unit may later get the same address again with
 * different labels.
 */
const identityOf = ({ key, createRevision }: Stored<EndpointRecord>): string =>
  `${key} ${createRevision}`

export class UnitSocket {
  readonly #options: UnitSocketOptions
  readonly #task = new CoalescedTask(() => this.#update())
  readonly #endpoints = new RecordView(endpoints, () => this.#task.request())
  readonly #machines = new RecordView(machines, () => this.#task.request())
  /** The containers whose descriptions have been read, by `identityOf`. */
  #described = new Map<string, ClusterContainer>()
  /** Undefined until the descriptions of all listed containers have been read once. */
  #view: ClusterView | undefined
  readonly #subscribers = new Set<(event: unknown) => void>()
  #isListening = false

  /** Serves until the signal aborts. */
  constructor(options: UnitSocketOptions) {
    this.#options = options
    void follow({ ...options, range: endpoints.range, copy: this.#endpoints })
    void follow({ ...options, range: machines.range, copy: this.#machines })
  }

  get isReady(): boolean {
    return this.#view !== undefined
  }

  /** Never rejects. */
  async #update(): Promise<void> {
    const { unit, networks, clock, log, signal, socketServer } = this.#options
    if (signal.aborted) return
    if (this.#endpoints.revision === undefined || this.#machines.revision === undefined) return
    const listed = [...this.#endpoints.items.values()].filter(({ value }) =>
      value.networks.some(({ name }) => networks.has(name)),
    )
    let isComplete = false
    try {
      if (!this.#isListening) await socketServer.listen(unit, this.#handler, signal)
      this.#isListening = true
      isComplete = await this.#readDescriptions(listed)
    } catch (error) {
      const level = this.#isListening ? 'debug' : 'warn'
      log[level]("cannot serve the cluster's docker.sock", { cause: describeError(error) })
    }
    if (isComplete || this.#view !== undefined) this.#publish(listed)
    await sleep(clock, isComplete ? updateEveryMs : retryMs, signal)
    if (!isComplete) this.#task.request()
  }

  /** Resolves with false if a description is missing. Rejects with the store's errors. */
  async #readDescriptions(listed: readonly Stored<EndpointRecord>[]): Promise<boolean> {
    const identities = new Set(listed.map(identityOf))
    this.#described = new Map([...this.#described].filter(([key]) => identities.has(key)))
    const read = async (endpoint: Stored<EndpointRecord>): Promise<void> => {
      const { value, createRevision } = endpoint
      const stored = await readRecord(this.#options.store, descriptions, value.address, value.unit)
      if (stored === undefined) return
      this.#described.set(
        identityOf(endpoint),
        clusterContainerOf(value, stored.value, createRevision),
      )
    }
    const missing = listed.filter((each) => !this.#described.has(identityOf(each)))
    while (missing.length > 0) await Promise.all(missing.splice(0, parallelReads).map(read))
    return listed.every((each) => this.#described.has(identityOf(each)))
  }

  #publish(listed: readonly Stored<EndpointRecord>[]): void {
    const { clusterId, machineId, clock } = this.#options
    const containers = listed.flatMap((endpoint) => {
      const container = this.#described.get(identityOf(endpoint))
      const { isLost, isReady } = endpoint.value
      return container === undefined || container.description.isUnknown || isLost
        ? []
        : { ...container, isReady }
    })
    const present = this.#machines.values.filter(({ status }) => status !== 'left')
    const machineList = present.map(({ id, name, address, status, metadata }) => ({
      ...{ id, name, address },
      isReady: status === 'ready',
      labels: metadata,
    }))
    const events = eventsBetween(this.#view?.containers ?? [], containers, clock.wallMs())
    this.#view = { clusterId, machineId, machines: machineList, containers }
    for (const send of this.#subscribers) for (const event of events) send(event)
  }

  readonly #handler: SocketHandler = (request, { send, signal }) => {
    if (!isEventsRequest(request)) return answerRequest(request, this.#view)
    this.#subscribers.add(send)
    signal.addEventListener('abort', () => this.#subscribers.delete(send), { once: true })
    return 'streaming'
  }
}
