/** The simulated network of an etcd test script: it holds the messages in flight. */
import type { MemberId } from '../../src/base/ids.ts'
import type { Message, Session } from '../../src/core/raft/types.ts'
import type { Packet } from './raft-node.ts'

export const responseKinds: ReadonlySet<Message['kind']> = new Set([
  'appendAccepted',
  'appendRejected',
  'newerTerm',
  'heartbeatResponse',
  'voteResponse',
  'preVoteResponse',
  'readResponse',
])

export class ScriptWire {
  #packets: Packet[] = []
  /**
   * The latest session of each pair `from>to`. A session identifies one period in which a leader replicates to one
   * member. Jangada's replication messages contain a session; etcd's do not. So a message that the script creates
   * takes its session from this map.
   */
  readonly #sessions = new Map<string, Session>()

  transmit(packets: readonly Packet[]): void {
    for (const { message } of packets) {
      if (message === undefined || !('session' in message)) continue
      if (responseKinds.has(message.kind)) continue
      this.#sessions.set(`${message.from}>${message.to}`, message.session)
    }
    this.#packets.push(...packets)
  }

  session(from: MemberId, to: MemberId): Session {
    return this.#sessions.get(`${from}>${to}`) ?? (0 as Session)
  }

  hasFor(to: MemberId): boolean {
    return this.#packets.some((packet) => packet.to === to)
  }

  /**
   * Removes and returns the messages to `to`, optionally only those of one type. `drop` means that the script
   * discards them instead of delivering them. Responses from a node's own append and apply threads are never dropped,
   * because they do not cross the network.
   */
  remove(to: MemberId, drop: boolean, type?: string): Packet[] {
    const matches = (packet: Packet): boolean =>
      packet.to === to &&
      !(drop && packet.isLocal) &&
      (type === undefined || packet.text.split(' ')[1] === type)
    const packets = this.#packets.filter(matches)
    this.#packets = this.#packets.filter((packet) => !matches(packet))
    return packets
  }
}
