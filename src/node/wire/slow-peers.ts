/**
 * A stream is closed soon after its peer falls silent, so that a worker leaves a dead member in time. If the peer was only
 * overloaded, each new handshake and each new watch would add to its load. So the streams to a peer whose kernel
 * still answered get twice the time.
 */
import { setNewest } from '../../base/collections/set-newest.ts'

const factorMax = 4
const rememberedMs = 300_000
const peersMax = 8192

export class SlowPeers {
  readonly #peers = new Map<string, { readonly factor: number; readonly untilMs: number }>()

  /** Multiplies the idle timeout and the time between pings. 1 to `factorMax`. */
  factorOf(machine: string, nowMs: number): number {
    const peer = this.#peers.get(machine)
    return peer !== undefined && nowMs < peer.untilMs ? peer.factor : 1
  }

  add(machine: string, nowMs: number): void {
    const factor = Math.min(factorMax, 2 * this.factorOf(machine, nowMs))
    setNewest(this.#peers, machine, { factor, untilMs: nowMs + rememberedMs }, peersMax)
  }
}
