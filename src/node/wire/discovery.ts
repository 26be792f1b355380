/**
 * Lets machines find each other after all their addresses have changed at the same time. A machine that has
 * lost contact with its cluster broadcasts a search message on its links, and members that receive it connect
 * to the machine. The message proves nothing and is not trusted. The connection is authenticated by key as
 * usual, and both sides learn each other's new address.
 */
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import type { BroadcastSocket, Broadcasts } from '../../ports/network/broadcasts.ts'
import { type Clock, sleep, untilTickMs } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import { FailureWarning, type Log } from '../../ports/log.ts'

/** Longer than an election takes, so that a cluster that is briefly without a leader does not search. */
const contactTimeoutMs = 2000
const checkEveryMs = 1000
/** The pause after a failure of the socket. */
const retryMs = 10_000
/**
 * The pause between two search messages. It doubles up to the maximum, so that a large cluster does not flood its links.
 */
const searchIntervalMsMin = 1000
const searchIntervalMsMax = 16_000
/**
 * The maximum number of connections that search messages may cause at a time. A member replies to a search
 * message by connecting to its sender. A machine that gets no reply sends another message.
 */
const concurrentRepliesMax = 16
/** The minimum time between two replies to the same address. */
const replyCooldownMs = 1000
/** The search message: `jangada-call 1 CLUSTER-ID MACHINE-ID`. */
const searchPattern = /^jangada-call 1 ([0-9a-f]{32}) ([0-9a-f]{32})$/

export interface DiscoveryOptions {
  readonly broadcasts: Broadcasts
  /** The peer port. Search messages go to the UDP port of the same number. */
  readonly port: number
  readonly clusterId: string
  readonly machineId: string
  /** Only Raft members reply. That is enough, because a machine that reaches one member can find all other machines. */
  readonly isMember: () => boolean
  /** The time since the leader last answered this machine, divided by the cluster's `timeScale`. */
  readonly msWithoutContact: () => number
  /** Connects to the machine at this address. Resolves with its id. */
  readonly connect: (host: string) => Promise<string>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
}

export class Discovery {
  readonly #options: DiscoveryOptions
  /** Addresses with a reply in progress or in its cooldown. Invariant: at most `concurrentRepliesMax`. */
  readonly #repliedTo = new Set<string>()

  constructor(options: DiscoveryOptions) {
    this.#options = options
  }

  /** Runs until `signal` aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    const { broadcasts, port, clock, log } = this.#options
    const warning = new FailureWarning(log)
    while (!signal.aborted) {
      try {
        const socket = await broadcasts.open(
          port,
          (message, from) => void this.#receiveSearch(message, from),
        )
        await this.#searchWhileContactIsLost(socket, signal).finally(() => socket.close())
      } catch (error) {
        const cause = describeError(error)
        warning.failed('cannot discover machines with new addresses', { cause })
        await sleep(clock, retryMs, signal)
      }
    }
  }

  async #searchWhileContactIsLost(socket: BroadcastSocket, signal: AbortSignal): Promise<void> {
    const { clusterId, machineId, msWithoutContact, clock, entropy, log } = this.#options
    const message = utf8(`jangada-call 1 ${clusterId} ${machineId}`)
    let pauseMs = searchIntervalMsMin
    while (!signal.aborted) {
      const remainingMs = contactTimeoutMs - msWithoutContact()
      if (remainingMs > 0) {
        pauseMs = searchIntervalMsMin
        await sleep(clock, untilTickMs(clock, checkEveryMs, remainingMs), signal)
        continue
      }
      if (pauseMs === searchIntervalMsMin)
        log.info(
          'no contact with the cluster: searching for members by broadcast on the local links',
        )
      socket.send(message)
      await sleep(clock, pauseMs + entropy.integer(0, pauseMs), signal)
      pauseMs = Math.min(searchIntervalMsMax, pauseMs * 2)
    }
  }

  async #receiveSearch(message: Uint8Array, from: string): Promise<void> {
    const { clusterId, machineId, isMember, connect, clock, log } = this.#options
    const [, cluster, machine] = searchPattern.exec(fromUtf8(message.subarray(0, 128))) ?? []
    if (cluster !== clusterId || machine === machineId || !isMember()) return
    if (this.#repliedTo.has(from) || this.#repliedTo.size >= concurrentRepliesMax) return
    this.#repliedTo.add(from)
    try {
      log.info('connected to a machine that was searching for members', {
        machine: await connect(from),
        from,
      })
    } catch (error) {
      log.debug('cannot connect to a machine that is searching for members', {
        from,
        cause: describeError(error),
      })
    }
    clock.after(replyCooldownMs, () => this.#repliedTo.delete(from))
  }
}
