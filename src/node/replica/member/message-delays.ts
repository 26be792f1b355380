/**
 * Measures how late the messages of other members arrive. A leader sends heartbeats, and its followers
 * answer them. If the gap between two messages exceeds one heartbeat interval, the excess is a delay caused by the
 * network, by the sender's event loop or by this process's event loop. If messages stop altogether, nothing is
 * measured here: election timeouts handle that case.
 */
import { DelaySamples, DelayWindows } from '../../../base/delay-windows.ts'
import type { MemberId } from '../../../base/ids.ts'
import { raftHeartbeatMs } from './raft-config.ts'

/** Each window lasts one second, so the history covers one minute. */
const windowsMax = 60
/** A longer silence does not count as a delay, but as a member that was down and has returned. */
const goneMs = 1000

export class MessageDelays {
  readonly #samples = new DelaySamples()
  readonly #windows = new DelayWindows(windowsMax)
  readonly #lastMessageMs = new Map<MemberId, number>()

  recordMessage(from: MemberId, nowMs: number): void {
    const previousMs = this.#lastMessageMs.get(from)
    this.#lastMessageMs.set(from, nowMs)
    if (previousMs === undefined || nowMs - previousMs > goneMs) return
    // A gap shorter than the heartbeat interval comes from an append between heartbeats, and says nothing about delays.
    if (nowMs - previousMs >= raftHeartbeatMs)
      this.#samples.add(nowMs - previousMs - raftHeartbeatMs)
  }

  /** Call this when the leader changes, because messages then come from a different set of members. */
  restart(): void {
    this.#lastMessageMs.clear()
  }

  /**
   * Ends a window, and returns the 99.9th percentile of the delays in the last minute; see
   * `DelayWindows`.
   */
  endWindow(): number {
    this.#windows.add(this.#samples.endWindow())
    return this.#windows.p999()
  }
}
