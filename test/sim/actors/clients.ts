/**
 * Clients that write and read a few keys through any node, and record the outcomes. If a request is not
 * answered in time, its outcome is unknown, as for a real client.
 */
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { isJangadaError } from '../../../src/base/errors.ts'
import type { SeededRandom } from '../../support/random.ts'
import type { StoreAccess } from '../../../src/node/replica/store-access.ts'
import type { SimulatedProcess } from '../process.ts'
import type { SimulatedCluster } from '../cluster.ts'

export const clientPrefix = 'sim/'
const keyCount = 4
const clientCount = 4
/** The pause between two requests of one client. */
const pauseMsMax = 400
const responseTimeoutMs = 10_000

export type Request =
  | { readonly kind: 'get'; readonly key: string }
  | { readonly kind: 'put'; readonly key: string; readonly value: string }
  /** A compare-and-swap: writes only if the key was last changed at revision `expected`. */
  | {
      readonly kind: 'swap'
      readonly key: string
      readonly value: string
      readonly expected: number
    }

export type Outcome =
  | { readonly kind: 'read'; readonly revision: number; readonly modRevision: number }
  | { readonly kind: 'written'; readonly revision: number }
  | { readonly kind: 'swapRefused'; readonly revision: number }
  /** The request failed, and the node guarantees that nothing was written. */
  | { readonly kind: 'failed'; readonly code: string }
  | { readonly kind: 'unknown' }

export interface Operation {
  readonly client: number
  readonly node: string
  readonly request: Request
  /** The highest revision that any client had received before this operation. */
  readonly knownRevision: number
  readonly outcome: Outcome
}

/** Errors after which the write has certainly not happened and will not happen (`StoreAccess.transact`). */
const failedWriteCodes: ReadonlySet<string> = new Set([
  'JGD_NO_QUORUM',
  'JGD_NOT_LEADER',
  'JGD_OVERLOADED',
  'JGD_UNREACHABLE',
])

export class Clients {
  readonly #cluster: SimulatedCluster
  readonly #random: SeededRandom
  readonly #onDone: ((operation: Operation) => void)[] = []
  #writes = 0
  #newestRevision = 0
  /**
   * For each key, the revision of its last change, as seen by the most recent read. Swaps expect this
   * revision.
   */
  readonly #lastSeen = new Map<string, number>()
  readonly counts = { read: 0, written: 0, swapRefused: 0, failed: 0, unknown: 0 }
  /** When true, the clients send no new requests. */
  isStopped = false

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
    this.#random = cluster.random.fork()
  }

  onDone(listener: (operation: Operation) => void): void {
    this.#onDone.push(listener)
  }

  start(): void {
    for (let client = 1; client <= clientCount; client += 1) this.#scheduleRequest(client)
  }

  #scheduleRequest(client: number): void {
    this.#cluster.time.after(this.#random.fraction() * pauseMsMax, () => {
      if (this.isStopped) return
      const available = this.#cluster.machines.filter(
        ({ process, spec }) => process?.server !== undefined && spec.roleCeiling === 'voter',
      )
      const machine = available.length === 0 ? undefined : this.#random.pick(available)
      if (machine?.process === undefined || machine.isPaused) this.#scheduleRequest(client)
      else this.#sendRequest(client, machine.name, machine.process)
    })
  }

  #sendRequest(client: number, node: string, process: SimulatedProcess): void {
    const request = this.#chooseRequest()
    const knownRevision = this.#newestRevision
    let isFinished = false
    const finish = (outcome: Outcome): void => {
      if (isFinished || !(process.isAlive || outcome.kind === 'unknown')) return
      isFinished = true
      timer.cancel()
      if ('revision' in outcome)
        this.#newestRevision = Math.max(this.#newestRevision, outcome.revision)
      if (outcome.kind === 'read') this.#lastSeen.set(request.key, outcome.modRevision)
      this.counts[outcome.kind] += 1
      const operation = { client, node, request, knownRevision, outcome }
      this.#cluster.timeline.addToHash(JSON.stringify(operation))
      for (const listener of this.#onDone) listener(operation)
      this.#scheduleRequest(client)
    }
    const timer = this.#cluster.time.after(responseTimeoutMs, () => finish({ kind: 'unknown' }))
    const store = process.core?.store
    if (store !== undefined) {
      void execute(store, request).then(finish, (error: unknown) =>
        finish(outcomeOf(error, request)),
      )
    }
  }

  #chooseRequest(): Request {
    const key = `${clientPrefix}${this.#random.integer(1, keyCount)}`
    const choice = this.#random.fraction()
    if (choice < 0.45) return { kind: 'get', key }
    this.#writes += 1
    const value = `w${this.#writes}`
    const expected = this.#lastSeen.get(key)
    if (choice < 0.8 || expected === undefined) return { kind: 'put', key, value }
    return { kind: 'swap', key, value, expected }
  }
}

async function execute(store: StoreAccess, request: Request): Promise<Outcome> {
  const { key } = request
  if (request.kind === 'get') {
    const { items, revision } = await store.range({ key }, 'linearizable')
    return { kind: 'read', revision, modRevision: items[0]?.modRevision ?? 0 }
  }
  const { succeeded, revision } = await store.transact({
    compare:
      request.kind === 'swap'
        ? [{ target: 'modRevision', key, is: '=', to: request.expected }]
        : [],
    then: [{ kind: 'put', key, value: utf8(request.value) }],
    otherwise: [],
  })
  return { kind: succeeded ? 'written' : 'swapRefused', revision }
}

function outcomeOf(error: unknown, request: Request): Outcome {
  if (!isJangadaError(error)) throw error
  const hasFailed = request.kind === 'get' || failedWriteCodes.has(error.code)
  return hasFailed ? { kind: 'failed', code: error.code } : { kind: 'unknown' }
}

export const valueOf = (value: Uint8Array): string => fromUtf8(value)
