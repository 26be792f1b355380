/** Servers outside a simulated cluster. The cluster's autoscalers read their URLs. */
import { type Clock, sleep } from '../../../src/ports/clock.ts'
import type { ReadResult, UrlReader } from '../../../src/ports/network/url-reader.ts'

const roundTripMs = 40

export class SimulatedUrls {
  /** The response body of each URL. A request for any other URL is refused. */
  readonly bodies = new Map<string, string>()

  /** `clock` belongs to the reading process. */
  connect(clock: Clock): UrlReader {
    const read = async (url: string): Promise<ReadResult> => {
      await sleep(clock, roundTripMs)
      const text = this.bodies.get(url)
      return text === undefined
        ? { kind: 'failed', reason: 'ECONNREFUSED' }
        : { kind: 'body', text }
    }
    return { read }
  }
}
