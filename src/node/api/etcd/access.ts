/**
 * Decides who may use the etcd-compatible APIs. With the setting `etcd=local`, every client that reaches the port is
 * allowed. With `etcd=tls`, a client has the permissions of its token, as on `/v1/kv`.
 */
import type { ApiScope } from '../../../core/trust/token-check.ts'
import { checkedAccess } from '../api.ts'
import { type AuditedRequest, recordRefusal, runAudited } from '../audited.ts'
import type { ApiContext } from '../context.ts'
import { isRefusal } from '../errors.ts'
import type { ApiClient, Caller } from '../route.ts'
import type { EtcdClient } from './exchange.ts'

/** A request as the audit log records it. The URL must not contain the value of a key. */
export interface EtcdAction {
  readonly client: EtcdClient
  readonly method: string
  readonly url: string
}

const localCaller: Caller = { kind: 'anonymous' }
const neverAborted = new AbortController().signal

export class EtcdAccess {
  readonly #context: ApiContext
  readonly #access: ReturnType<typeof checkedAccess>

  constructor(context: ApiContext) {
    this.#context = context
    this.#access = checkedAccess(context)
  }

  /** Rejects like `authorize` of `auth.ts`, and records the refusal. */
  async authorize(action: EtcdAction, scope: ApiScope): Promise<Caller> {
    const { client } = action
    if (client.mode === 'local') return localCaller
    try {
      const caller = await this.#access.authorize(apiClientOf(client), { access: scope })
      if ('id' in caller) this.#context.audit.noteUse(caller.id)
      client.markAuthenticated?.()
      return caller
    } catch (error) {
      if (isRefusal(error)) recordRefusal(this.#context, requestOf(action), error)
      throw error
    }
  }

  /**
   * Returns a signal that aborts when `signal` does, or within a second after the caller has lost its permissions. In
   * the second case, the abort reason is a `JangadaError`. The checks continue until `signal` aborts.
   */
  untilRevoked(
    client: EtcdClient,
    caller: Caller,
    scope: ApiScope,
    signal: AbortSignal,
  ): AbortSignal {
    if (!('permissions' in caller) || signal.aborted) return signal
    const revoked = new AbortController()
    signal.addEventListener('abort', () => revoked.abort(signal.reason), { once: true })
    this.#access.openRequests.begin({
      client: apiClientOf(client, signal),
      permissions: caller.permissions,
      route: { access: scope },
      revoked,
    })
    return revoked.signal
  }

  /** Runs a write and records it. Local clients have no identity, so their writes are only counted. */
  audited<T>(
    action: EtcdAction,
    caller: Caller,
    write: () => Promise<T>,
    resultOf?: (value: T) => string,
  ): Promise<T> {
    const { method, url, client } = requestOf(action)
    return runAudited(this.#context, { method, url, client, caller }, write, resultOf)
  }
}

const requestOf = ({ client, method, url }: EtcdAction): Omit<AuditedRequest, 'caller'> => ({
  method,
  url,
  client: apiClientOf(client),
})

const apiClientOf = (
  { address, bearer }: EtcdClient,
  disconnectSignal = neverAborted,
): ApiClient => ({
  // Never `socket`, because clients of that listener are treated as root.
  listener: 'tls',
  address,
  localAddress: '',
  disconnectSignal,
  ...(bearer !== undefined && { bearer }),
})
