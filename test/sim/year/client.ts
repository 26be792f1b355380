/** Requests and waits of the people who use the cluster. Nothing may be refused, and no wait may be in vain. */
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import type { TokenCreated } from '../../../src/node/api/response-schemas.ts'
import { callApi } from '../../support/call-api.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { settled } from '../helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../machine.ts'
import { singleChunk } from '../system-images.ts'

const checkEveryMs = 100
const waitMsMax = 180_000

export class Client {
  readonly #cluster: SimulatedCluster
  readonly #machine: SimulatedMachine
  readonly #bearer: string | undefined

  /** Without a token, the client is root on the machine. */
  constructor(cluster: SimulatedCluster, machine: SimulatedMachine, bearer?: string) {
    this.#cluster = cluster
    this.#machine = machine
    this.#bearer = bearer
  }

  /** The value of a streamed response is its text. */
  call(method: string, url: string, body?: unknown): Promise<{ status: number; value: unknown }> {
    const bearer = this.#bearer
    const answer = async () => {
      const { status, value, chunks } = await callApi(this.#machine.process!.server!.api, {
        method,
        url,
        body: body instanceof Uint8Array ? singleChunk(body) : body,
        client: bearer === undefined ? {} : { listener: 'tls', bearer },
      })
      if (chunks === undefined) return { status, value }
      let text = ''
      for await (const chunk of chunks) text += typeof chunk === 'string' ? chunk : fromUtf8(chunk)
      return { status, value: text }
    }
    return settled(this.#cluster, answer())
  }

  async request<T>(method: string, url: string, body?: unknown): Promise<T> {
    const { status, value } = await this.call(method, url, body)
    if (status >= 300) throw new Error(`${method} ${url}: ${status} ${JSON.stringify(value)}`)
    return value as T
  }

  async createToken(fields: object): Promise<string> {
    return (await this.request<TokenCreated>('POST', '/v1/tokens', fields)).token
  }
}

export const rootOf = (cluster: SimulatedCluster): Client =>
  new Client(cluster, cluster.leader!.machine)

/** Waits until `findProblems` finds none. */
export async function waitFor(
  cluster: SimulatedCluster,
  findProblems: () => readonly string[] | Promise<readonly string[]>,
): Promise<void> {
  for (let waitedMs = 0; ; waitedMs += checkEveryMs) {
    const problems = await findProblems()
    if (problems.length === 0) return
    if (waitedMs >= waitMsMax) throw new Error(problems.join('; '))
    await cluster.runFor(checkEveryMs)
  }
}

export const waitUntil = (cluster: SimulatedCluster, what: string, holds: () => boolean) =>
  waitFor(cluster, () => (holds() ? [] : [`waited in vain until ${what}`]))
