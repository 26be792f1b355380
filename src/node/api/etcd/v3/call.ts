/** The state that all calls of the v3 API share on a node, and the context of one call. */
import { isJangadaError } from '../../../../base/errors.ts'
import { responseBytesMax } from '../../../../base/protocols/etcd-limits.ts'
import { grpcCodes, GrpcError } from '../../../../base/protocols/grpc.ts'
import { type Revision, revision } from '../../../../base/ids.ts'
import { KeyedQueues } from '../../../../base/concurrency/keyed-queues.ts'
import { TokenBucket } from '../../../../base/concurrency/token-bucket.ts'
import { clusterSettings } from '../../../../core/records/keyspace.ts'
import type { KeyValue } from '../../../../core/store/types.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import type { Consistency } from '../../../replica/store-access.ts'
import type { Caller } from '../../route.ts'
import type { EtcdAccess } from '../access.ts'
import type { EtcdClient, EtcdContext } from '../exchange.ts'
import { etcdId } from '../members.ts'
import { etcdError } from './errors.ts'
import type { ResponseHeader } from './messages.ts'
import type { Decoded } from './schema.ts'

/** The Raft term in response headers may be this old. Reading it for each request would cost more than a small read. */
const termAgeMsMax = 1000
/** The approximate memory that one key-value pair takes in a response, in addition to its key and value. */
const rowOverheadBytes = 256
/** The memory limit for all responses that a node is building at the same time. */
const buildingBytesMax = 4 * responseBytesMax
/**
 * The rate limit for compactions by clients without TLS. A compaction also removes the history of Jangada's own keys,
 * so constant compaction would make every long, paginated list fail.
 */
const compactions = { perSecond: 0.1, burst: 10 }

export class V3Node {
  readonly context: EtcdContext
  readonly access: EtcdAccess
  /** All streams share these time slices, so that one change with many watchers does not block the event loop. */
  readonly slices: TimeSlices
  readonly compactions: TokenBucket
  readonly #largeResponses = new KeyedQueues()
  /** The number of open watches. */
  watches = 0
  /** The sum of all `ResponseBudget`s. */
  buildingBytes = 0
  readonly #clusterId: bigint
  /**
   * Caches the etcd member id for the latest call. It identifies the machine that the client connected to: this
   * machine, or the worker that forwarded the call.
   */
  #member = { machineId: '', id: 0n }
  #term = 0n
  #termReadAtMs = -Infinity
  /** The newest revision that a client of this node has written. The node's own copy might not have it yet. */
  #written: Revision = revision(0)

  constructor(context: EtcdContext, access: EtcdAccess) {
    const { clock, clusterId } = context
    this.context = context
    this.access = access
    this.slices = new TimeSlices(clock)
    this.compactions = new TokenBucket(
      compactions.perSecond,
      compactions.burst,
      clock.monotonicMs(),
    )
    this.#clusterId = etcdId(clusterId)
  }

  header({ machineId }: EtcdClient, at: number): Decoded<typeof ResponseHeader> {
    if (this.#member.machineId !== machineId) this.#member = { machineId, id: etcdId(machineId) }
    const memberId = this.#member.id
    return { clusterId: this.#clusterId, memberId, revision: BigInt(at), raftTerm: this.#term }
  }

  get isTermStale(): boolean {
    return this.context.clock.monotonicMs() - this.#termReadAtMs > termAgeMsMax
  }

  async readTerm(): Promise<void> {
    const { store, clock } = this.context
    this.#term = BigInt((await store.view()).term)
    this.#termReadAtMs = clock.monotonicMs()
  }

  /** Builds the large responses of all streams one at a time. Otherwise each watch would hold a copy of a change. */
  inTurn<T>(build: () => Promise<T>): Promise<T> {
    return this.#largeResponses.run('', build)
  }

  noteWrite(at: Revision): void {
    if (at > this.#written) this.#written = at
  }

  async revision(consistency: Consistency): Promise<Revision> {
    const anyKey = { key: clusterSettings.key('cluster'), keysOnly: true }
    return (await this.context.store.range(anyKey, consistency)).revision
  }

  /**
   * Waits until this node's copy of the store has the writes of the node's own clients, and resolves with its revision.
   * etcd waits for its local copy in every write. Jangada waits only in the reads that depend on those writes, which
   * keeps writes fast. Without a quorum, this does not wait.
   */
  async waitForOwnWrites(): Promise<Revision> {
    const local = await this.revision('local')
    if (local >= this.#written) return local
    return this.revision('linearizable').catch((error: unknown) => {
      if (!isJangadaError(error, 'JGD_NO_QUORUM')) throw error
      return local
    })
  }
}

/** Limits the memory of a response while it is being built and encoded. */
export class ResponseBudget {
  readonly #node: V3Node
  #bytes = 0

  constructor(node: V3Node) {
    this.#node = node
  }

  /** Throws `GrpcError` when this response, or all responses of the node, would be too large. */
  reserve(item: KeyValue): void {
    this.#change(sizeOf(item))
    if (this.#bytes > responseBytesMax) {
      const reason = `jangada: the response would exceed ${responseBytesMax} bytes; read it in pages, with a limit`
      throw new GrpcError(grpcCodes.resourceExhausted, reason)
    }
    if (this.#node.buildingBytes > buildingBytesMax) throw etcdError('tooManyRequests')
  }

  release(item: KeyValue): void {
    this.#change(-sizeOf(item))
  }

  releaseAll(): void {
    this.#change(-this.#bytes)
  }

  #change(bytes: number): void {
    this.#bytes += bytes
    this.#node.buildingBytes += bytes
  }
}

const sizeOf = ({ key, value }: KeyValue): number => rowOverheadBytes + key.length + value.length

export interface Call {
  readonly node: V3Node
  readonly client: EtcdClient
  readonly caller: Caller
  readonly responseBudget: ResponseBudget
}

export interface StreamCall<Response> extends Omit<Call, 'responseBudget'> {
  /** Resolves when the client has taken the response, or when the stream has ended. Responses stay in order. */
  readonly send: (response: Response) => Promise<void>
  /**
   * Like `send`, but calls `build` only when the client is ready for the response. Nothing is sent if it resolves with
   * undefined. With `isLarge`, `build` waits until no other large response is being built (`V3Node.inTurn`).
   */
  readonly sendLazily: (
    build: (responseBudget: ResponseBudget) => Promise<Response | undefined>,
    isLarge: boolean,
  ) => Promise<void>
  /** Ends the stream with an error. */
  readonly fail: (error: unknown) => void
  /** Aborts when the stream ends, for whatever reason. */
  readonly signal: AbortSignal
}

/** The header of a response that has read no keys. */
export const currentHeader = async ({
  node,
  client,
}: Pick<Call, 'node' | 'client'>): Promise<Decoded<typeof ResponseHeader>> =>
  node.header(client, await node.waitForOwnWrites())
