/**
 * The log service of one node. It serves unit output to other machines, fetches their output for the API, copies
 * the last lines of local containers to members, and forwards output to syslog.
 */
import { ConcurrencyLimit } from '../../base/concurrency/limit.ts'
import { JangadaError } from '../../base/errors.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import { parseSyslogServer } from '../../base/logs/syslog.ts'
import { clusterSettings, placements } from '../../core/records/keyspace.ts'
import type { MachineSummary } from '../../core/records/summaries.ts'
import { failureDomain } from '../../core/voters/domain.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { Syslog } from '../../ports/network/syslog.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { follow } from '../cluster-state/follow.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { CallStream } from '../wire/call-stream.ts'
import type { Sent, StreamingCall } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler, handleStreaming } from '../wire/handlers.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import { accessLogRuns, oneCallAtATime, type ReadableFiles } from './access-log.ts'
import { CopySender } from './copy-sender.ts'
import { CopyStore, decodeCopy } from './copy-store.ts'
import { followLocalLogs, type LocalLogsContext, readLocalLogs } from './local-logs.ts'
import {
  copyBytesMax,
  type CopyEntry,
  type CopyKey,
  followLogsCall,
  type FollowRequest,
  keepCopiesCall,
  listCopiesCall,
  type LogAccess,
  type LogBatch,
  packBatch,
  type PackedBatch,
  readCopyCall,
  readLogsCall,
  type ReadRequest,
  type RunCopy,
  unpackBatch,
} from './messages.ts'
import type { LocalRuns } from './runs.ts'
import { SavedCopies } from './saved-copies.ts'
import { SyslogForwarder } from './syslog-forwarder.ts'
import { SyslogProgress } from './syslog-progress.ts'

/** A connection that carries unit output is closed when the other machine has been silent for this long. */
const idleTimeoutMs = 2500
const handshakesMax = 32
/**
 * The maximum number of concurrent readers of this machine's units. Each uses a socket to the engine, or a journalctl
 * process.
 */
const readersMax = 2048

/** The part of `ClusterCore` that this folder uses. */
export interface LogsCluster {
  readonly store: StoreAccess
  readonly machines: { readonly listeners: Set<() => void> }
  readonly connections: Pick<PeerConnections, 'callStreamTo' | 'hasCallStreamTo' | 'openTransferTo'>
  readonly forwarder: Pick<Forwarder, 'call'>
  knownMembers(): readonly { readonly machineId: string }[]
  machine(id: string): MachineSummary | undefined
}

export interface NodeLogsOptions {
  readonly machineId: string
  readonly core: LogsCluster
  readonly clock: Clock
  readonly log: Log
  readonly syslog: Syslog
}

/** The parts that exist once the agent has started. */
export interface StartedNode {
  readonly runs: LocalRuns
  readonly accessLogFiles: ReadableFiles
  readonly machineName: string
  /** The state directory. */
  readonly disk: Disk
  readonly metrics: Metrics
  /** Aborts when the node stops. */
  readonly signal: AbortSignal
}

async function* packed(batches: AsyncIterable<LogBatch>): AsyncGenerator<PackedBatch> {
  for await (const batch of batches) yield packBatch(batch)
}

/** Caps the generation. Otherwise a worker could make its lines look like those of a later unit of the same name. */
const withGenerationUpTo = (copy: RunCopy, generation: number): RunCopy => ({
  ...copy,
  generation: Math.min(generation, copy.generation ?? generation),
})

export class NodeLogs implements LogAccess {
  readonly #options: NodeLogsOptions
  readonly #copies = new CopyStore()
  /**
   * Keyed by machine: the connection that carries unit output. It is separate from the heartbeat connection, so that
   * output never queues ahead of heartbeats.
   */
  readonly #connections = new Map<string, Promise<CallStream>>()
  readonly #handshakes = new ConcurrencyLimit(handshakesMax)
  #readers = 0
  /** Undefined until `start`. */
  #node: StartedNode | undefined
  #saved: SavedCopies | undefined
  #syslogProgress: SyslogProgress | undefined

  constructor(options: NodeLogsOptions) {
    this.#options = options
  }

  /** Begins to copy and to forward the output of this machine. */
  start(node: StartedNode): void {
    this.#node = { ...node, accessLogFiles: oneCallAtATime(node.accessLogFiles) }
    const { runs, signal } = node
    const { core } = this.#options
    const statusOf = (machine: string) => core.machine(machine)?.status
    this.#saved = new SavedCopies({ ...this.#options, ...node, copies: this.#copies, statusOf })
    this.#saved.start()
    core.machines.listeners.add(this.#saved.updateSoon)
    const sender = new CopySender({
      ...this.#options,
      runs,
      candidates: () => this.#candidates(),
      isInOwnDomain: (machine) =>
        this.#domainOf(machine) === this.#domainOf(this.#options.machineId),
      signal,
      connect: (machine) => core.connections.callStreamTo(machine),
    })
    sender.start()
    void this.#forwardToSyslog(node)
  }

  /** Saves the syslog positions. The node calls it when it stops. Never rejects. */
  async flush(): Promise<void> {
    await this.#syslogProgress?.flush()
  }

  handlers(): readonly Handler[] {
    const { machineId } = this.#options
    return [
      handle(keepCopiesCall, (copies, { peer }) => this.#storeCopies(peer.machineId, copies)),
      handle(listCopiesCall, (units) => this.#copies.list(units)),
      handle(readCopyCall, (key) => this.#copies.read(key)),
      handleStreaming(readLogsCall, (request, _context, signal) =>
        packed(this.read(machineId, request, signal)),
      ),
      handleStreaming(followLogsCall, (request, _context, signal) =>
        packed(this.follow(machineId, request, signal)),
      ),
    ]
  }

  read(machine: string, request: ReadRequest, signal: AbortSignal): AsyncIterable<LogBatch> {
    return machine === this.#options.machineId
      ? this.#withReaderLimit(readLocalLogs(this.#local(request), request, signal))
      : this.#stream(machine, readLogsCall, request, signal)
  }

  follow(machine: string, request: FollowRequest, signal: AbortSignal): AsyncIterable<LogBatch> {
    return machine === this.#options.machineId
      ? this.#withReaderLimit(followLocalLogs(this.#local(request), request, signal))
      : this.#stream(machine, followLogsCall, request, signal)
  }

  holders(): readonly string[] {
    const { core } = this.#options
    const members = new Set(core.knownMembers().map(({ machineId }) => machineId))
    return [...members].filter((machine) => core.machine(machine)?.status === 'ready')
  }

  listCopies(holder: string, units: readonly string[]): Promise<readonly CopyEntry[]> {
    return this.#options.core.forwarder.call(holder, listCopiesCall, units)
  }

  async readCopy(holder: string, key: CopyKey): Promise<readonly OutputLine[]> {
    const { core, clock } = this.#options
    const bytes = await core.forwarder.call(holder, readCopyCall, key)
    // Yield to the event loop, because one request may decode two thousand copies.
    await new TimeSlices(clock).yieldToEventLoop()
    return decodeCopy(bytes)
  }

  #local(request: ReadRequest | FollowRequest): LocalLogsContext {
    if (this.#node === undefined) throw new JangadaError('JGD_UNREACHABLE', 'the agent is starting')
    const { clock } = this.#options
    const { runs, accessLogFiles: files } = this.#node
    const id = request.accessLog
    return { clock, runs: id === undefined ? runs : accessLogRuns({ id, files, clock }, request) }
  }

  async *#withReaderLimit(batches: AsyncIterable<LogBatch>): AsyncGenerator<LogBatch> {
    if (this.#readers >= readersMax) {
      throw new JangadaError('JGD_OVERLOADED', `${readersMax} requests read output there already`)
    }
    this.#readers += 1
    try {
      yield* batches
    } finally {
      this.#readers -= 1
    }
  }

  async #connectionTo(machine: string): Promise<CallStream> {
    for (;;) {
      const opening =
        this.#connections.get(machine) ?? this.#handshakes.run(() => this.#open(machine))
      this.#connections.set(machine, opening)
      const forget = (): void => {
        if (this.#connections.get(machine) === opening) this.#connections.delete(machine)
      }
      opening.catch(forget)
      const calls = await opening
      if (!calls.closed) return calls
      forget()
    }
  }

  async #open(machine: string): Promise<CallStream> {
    const calls = await this.#options.core.connections.openTransferTo(machine, idleTimeoutMs)
    if (calls.closed) throw new JangadaError('JGD_UNREACHABLE', 'the connection is closed')
    calls.closeWhenIdle()
    return calls
  }

  async *#stream<Request>(
    machine: string,
    call: StreamingCall<Request, PackedBatch>,
    request: Sent<Request>,
    signal: AbortSignal,
  ): AsyncGenerator<LogBatch> {
    const calls = await this.#connectionTo(machine)
    for await (const item of calls.streamingCall(call, request, signal)) {
      yield unpackBatch(item)
    }
  }

  /**
   * The members to which copies may be sent. Connected members come first, because each new connection costs the member
   * a handshake. Apart from that, the order differs between machines, to spread the load.
   */
  #candidates(): readonly string[] {
    const { machineId, core } = this.#options
    const others = this.holders().filter((machine) => machine !== machineId)
    const first = Number.parseInt(machineId.slice(-6), 16) % others.length
    const rotated = [...others.slice(first), ...others.slice(0, first)]
    const connected = rotated.filter((machine) => core.connections.hasCallStreamTo(machine))
    return [...new Set([...connected, ...rotated])]
  }

  #domainOf(id: string): string {
    return failureDomain(this.#options.core.machine(id) ?? { id, metadata: {} })
  }

  /**
   * Stores copies under `machine`, the sender that the connection has authenticated. A copy is accepted only if its
   * unit is placed on that machine, or if it has the final lines of a run that is already stored. Resolves with the
   * units that were refused.
   */
  async #storeCopies(machine: string, copies: readonly RunCopy[]): Promise<readonly string[]> {
    const { core, clock } = this.#options
    const refused: string[] = []
    for (const copy of copies) {
      const { unit, run, bytes } = copy
      if (copy.isDeleted === true) {
        this.#copies.delete({ machine, unit, run })
        continue
      }
      const key = `${placements.prefix}${machine}/${unit}`
      const isValid = bytes instanceof Uint8Array && bytes.length <= copyBytesMax
      const [placement] = (await core.store.range({ key, keysOnly: true }, 'local')).items
      const isStored =
        isValid &&
        (placement === undefined
          ? this.#copies.putAfterPlacement(machine, copy, clock.monotonicMs())
          : this.#copies.put(machine, withGenerationUpTo(copy, placement.createRevision)))
      if (!isStored) refused.push(unit)
    }
    this.#saved?.updateSoon()
    this.#node?.metrics.gauge('jangada_log_copies_bytes', this.#copies.bytes)
    return refused
  }

  async #forwardToSyslog({ signal, ...node }: StartedNode): Promise<void> {
    const progress = new SyslogProgress({ ...this.#options, ...node })
    this.#syslogProgress = progress
    const { store } = this.#options.core
    // The setting may have changed while this node was down, so a linearizable read lets the local store catch up.
    // Without a quorum, the last known setting applies.
    if (await progress.load())
      await readRecord(store, clusterSettings, 'cluster').catch(() => undefined)
    let current = { url: '', stop: new AbortController() }
    const settings = new RecordView(clusterSettings, () => {
      const stored = settings.get('cluster')
      const url = stored?.value.syslog ?? ''
      progress.setServer(url, stored?.modRevision ?? 0)
      if (url === current.url) return
      current.stop.abort()
      current = { url, stop: new AbortController() }
      const server = parseSyslogServer(url)
      if (server === undefined) return
      const options = { ...node, server, signal: AbortSignal.any([signal, current.stop.signal]) }
      void new SyslogForwarder({ ...this.#options, ...options, progress }).run()
    })
    void follow({ ...this.#options, store, range: clusterSettings.range, copy: settings, signal })
  }
}
