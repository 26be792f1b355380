/**
 * The time limits for opening connections to peers. The limit is short, so that a caller soon tries another member.
 * But an overloaded machine might exceed it in every handshake, and could then never be reached. So the limit
 * for a host doubles each time that the host's kernel accepts a connection but the handshake times out.
 */
const timeoutMsMin = 1000
const timeoutMsMax = 8000
/** The maximum number of slow hosts that are remembered. */
const slowHostsMax = 8192

export class ConnectTimeouts {
  /** Keyed by host. Invariant: each value is above `timeoutMsMin` and at most `timeoutMsMax`. */
  readonly #slowHosts = new Map<string, number>()

  timeoutMs(host: string): number {
    return this.#slowHosts.get(host) ?? timeoutMsMin
  }

  /**
   * Records that a handshake with the host took at least `durationMs`, whether it succeeded or timed out. The next
   * handshake is allowed twice that time.
   */
  recordHandshake(host: string, durationMs: number): void {
    const timeoutMs = Math.min(timeoutMsMax, 2 * durationMs)
    this.#slowHosts.delete(host)
    if (timeoutMs > timeoutMsMin && this.#slowHosts.size < slowHostsMax) {
      this.#slowHosts.set(host, timeoutMs)
    }
  }
}
