/** Calls a node's implementation of the etcd v2 API directly, without a socket. */
import { text } from 'node:stream/consumers'
import { utf8 } from '../../src/base/encoding/bytes.ts'
import { machineId } from '../../src/base/ids.ts'
import type { HttpResponse } from '../../src/node/api/etcd/exchange.ts'
import { Keys } from '../../src/node/api/etcd/v2/keys.ts'
import type { NodeJson, V2Event } from '../../src/node/api/etcd/v2/nodes.ts'
import type { KeysRequest } from '../../src/node/api/etcd/v2/request.ts'
import type { StoreContext } from '../../src/node/cluster-state/record-access.ts'
import type { Caller } from '../../src/node/api/route.ts'

export interface V2Response extends Partial<V2Event> {
  readonly status: number
  /** The header `X-Etcd-Index`. */
  readonly index: number
  readonly errorCode?: number
  readonly cause?: string
}

const client = {
  mode: 'local',
  machineId: machineId('1'.repeat(32)),
  url: 'http://127.0.0.1:2379',
  address: '127.0.0.1',
} as const

export class V2Client {
  readonly #keys: Keys
  readonly #caller: Caller
  readonly #closed = new AbortController()

  constructor(context: StoreContext, caller: Caller = { kind: 'anonymous' }) {
    this.#keys = new Keys(context)
    this.#caller = caller
  }

  /**
   * `line` is a method and a key, with or without a query: `PUT /a?value=1`. A watch (`wait=true`) resolves with its
   * first event.
   */
  async send(line: string): Promise<V2Response> {
    const { status, headers, body } = await this.#call(line)
    const json = typeof body === 'string' ? body : await text(body)
    return { ...(JSON.parse(json) as object), status, index: Number(headers['X-Etcd-Index']) }
  }

  /** Starts a watch. Resolves with a list that grows by one `ACTION KEY` entry for each event. */
  async follow(keyAndQuery: string): Promise<string[]> {
    const { body } = await this.#call(`GET ${keyAndQuery}&wait=true&stream=true`)
    const events: string[] = []
    void (async () => {
      for await (const line of body) {
        const { action, node } = JSON.parse(line) as V2Event
        events.push(`${action} ${node?.key}`)
      }
    })()
    return events
  }

  /** The keys below a v2 directory, with their values, in the order in which the API lists them. */
  async files(directory: string): Promise<Record<string, string>> {
    const { node } = await this.send(`GET ${directory}?recursive=true`)
    return Object.fromEntries(node === undefined ? [] : filesOf(node))
  }

  close(): void {
    this.#closed.abort()
  }

  #call(line: string): Promise<HttpResponse> {
    const [method = '', key, query = ''] = line.split(/[ ?]/)
    const request = { method, path: `/v2/keys${key}`, query, contentType: '', body: utf8('') }
    const sender = { client, caller: this.#caller, signal: this.#closed.signal }
    return this.#keys.respond({ ...request, ...sender }, method as KeysRequest['method'])
  }
}

const filesOf = ({ key = '', value, nodes = [] }: NodeJson): [string, string][] =>
  value === undefined ? nodes.flatMap(filesOf) : [[key, value]]
