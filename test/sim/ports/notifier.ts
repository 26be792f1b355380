/** The servers outside a simulated cluster that get its notifications. */
import type { Clock } from '../../../src/ports/clock.ts'
import { sleep } from '../../../src/ports/clock.ts'
import type { Notifier, SendResult } from '../../../src/ports/network/notifier.ts'

/** The one-way network delay. */
const travelMs = 20

export interface Attempt {
  /** The name of the machine that sent it. */
  readonly from: string
  readonly url: string
  readonly id: string
  readonly body: unknown
  readonly result: SendResult
}

export class SimulatedReceivers {
  /** All requests that have arrived, oldest first. */
  readonly attempts: Attempt[] = []
  /** Decides the response when a request arrives. The response is lost if the sending process ends meanwhile. */
  respond: (request: Omit<Attempt, 'result'>) => SendResult = () => ({ kind: 'accepted' })

  /** `clock` belongs to the sending process. */
  connect(from: string, clock: Clock): Notifier {
    const send = async (request: Omit<Attempt, 'result' | 'from'>): Promise<SendResult> => {
      await sleep(clock, travelMs)
      const result = this.respond({ from, ...request })
      this.attempts.push({ from, ...request, result })
      await sleep(clock, travelMs)
      return result
    }
    return { post: send, mail: ({ url }, mail) => send({ url, id: mail.id, body: mail }) }
  }
}
