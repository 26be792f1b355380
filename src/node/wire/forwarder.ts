/**
 * Runs a call on the machine that can answer it: a given machine, the leader, or any member. If that is this machine,
 * its own handler answers without a connection. So a caller has one code path, and a handler checks every request.
 */
import { JangadaError } from '../../base/errors.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import { type CallMethods, type CallStream, unknownMethodError } from './calls.ts'

export type Calls = Pick<CallStream, 'call' | 'streamingCall'>

export interface ForwarderOptions {
  /** This machine, as its own handlers see it. */
  readonly identity: PeerIdentity
  readonly methods: CallMethods
  /** Rejects with JGD_UNREACHABLE. */
  readonly connect: (machine: string) => Promise<Calls>
  /** Rejects with JGD_NO_QUORUM. */
  readonly leaderMachine: () => Promise<string>
  /** The ids of the machines that are Raft members. */
  readonly members: () => readonly string[]
}

export interface MemberCallOptions {
  /** For each machine. */
  readonly timeoutMs: number
  /** Whether no other machine may be asked after this error. */
  readonly isFinal: (error: unknown) => boolean
  /** Asks this machine too, even if it is not a member. */
  readonly includesThisMachine?: boolean
}

export class Forwarder {
  readonly #options: ForwarderOptions
  readonly #ownCalls: Calls

  constructor(options: ForwarderOptions) {
    this.#options = options
    this.#ownCalls = ownCalls(options)
  }

  /** Rejects with JGD_UNREACHABLE. A call to this machine has no time limit. */
  async connect(machine: string): Promise<Calls> {
    const { identity, connect } = this.#options
    return machine === identity.machineId ? this.#ownCalls : connect(machine)
  }

  /** Rejects like `CallStream.call`. */
  async call(machine: string, method: string, body: unknown, timeoutMs: number): Promise<unknown> {
    return (await this.connect(machine)).call(method, body, timeoutMs)
  }

  /** Rejects like `call`, or with JGD_NO_QUORUM. */
  async callLeader(method: string, body: unknown, timeoutMs: number): Promise<unknown> {
    return this.call(await this.#options.leaderMachine(), method, body, timeoutMs)
  }

  /** Asks the members in turn, this machine first, until one answers. Rejects with a final error, or the last error. */
  async callMembers(method: string, body: unknown, options: MemberCallOptions): Promise<unknown> {
    const own = this.#options.identity.machineId
    const members = this.#options.members()
    const first = options.includesThisMachine === true || members.includes(own) ? [own] : []
    let lastError: unknown
    for (const machine of new Set([...first, ...members])) {
      try {
        return await this.call(machine, method, body, options.timeoutMs)
      } catch (error) {
        if (options.isFinal(error)) throw error
        lastError = error
      }
    }
    throw lastError ?? new JangadaError('JGD_UNREACHABLE', 'this machine knows no member')
  }
}

function ownCalls({ identity: peer, methods }: ForwarderOptions): Calls {
  const callsToPeer: Calls = {
    async call(method, body) {
      const handler = methods.calls.get(method)
      if (handler === undefined) throw unknownMethodError(method)
      return handler(body, { peer, callsToPeer })
    },
    async *streamingCall(method, body, signal) {
      const handler = methods.streamingCalls.get(method)
      if (handler === undefined) throw unknownMethodError(method)
      yield* handler(body, { peer, callsToPeer }, signal)
    },
  }
  return callsToPeer
}
