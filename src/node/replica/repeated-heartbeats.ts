/**
 * Shortens a heartbeat without news to its sequence number and its time. Both ends of a connection remember its last
 * heartbeat, and a connection keeps the order, so they agree on what is repeated.
 */
import { JangadaError } from '../../base/errors.ts'
import { acceptHeartbeat, type Heartbeat, type RepeatedHeartbeat } from './heartbeat-messages.ts'

export class HeartbeatEncoder {
  /** By connection. Only an answer proves that the voter has read a heartbeat. */
  readonly #last = new WeakMap<object, { readonly news: string; isAnswered: boolean }>()

  /** `call` sends a body on `connection`. Resolves and rejects as it does. */
  async send<T>(
    connection: object,
    heartbeat: Heartbeat,
    call: (body: Heartbeat | RepeatedHeartbeat) => Promise<T>,
  ): Promise<T> {
    const { position, wallMs, ...rest } = heartbeat
    const last = this.#last.get(connection)
    const news = position.run + JSON.stringify(rest)
    const sent = last?.news === news ? last : { news, isAnswered: false }
    this.#last.set(connection, sent)
    const response = await call(sent.isAnswered ? [position.sequence, wallMs] : heartbeat)
    sent.isAnswered = true
    return response
  }
}

export class HeartbeatDecoder {
  /** By connection. */
  readonly #last = new WeakMap<object, Heartbeat>()

  /** Like `acceptHeartbeat`, for both forms. */
  accept(connection: object, body: unknown): Heartbeat {
    if (!Array.isArray(body)) {
      const accepted = acceptHeartbeat(body)
      this.#last.set(connection, accepted)
      return accepted
    }
    const last = this.#last.get(connection)
    const [sequence, wallMs] = body as [number, number]
    if (!last || !Number.isSafeInteger(sequence) || sequence < 1 || !Number.isFinite(wallMs))
      throw new JangadaError('JGD_BAD_REQUEST', 'the repeated heartbeat is invalid')
    return { ...last, position: { run: last.position.run, sequence }, wallMs }
  }
}
