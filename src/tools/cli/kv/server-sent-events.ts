/** Reads a stream of server-sent events (HTML standard, 9.2). It supports only the subset that nodes send. */
import { JangadaError } from '../../../base/errors.ts'

export interface ServerSentEvent {
  readonly event: string
  readonly data: string
}

/** The longest event holds the changes of one transaction, whose values are base64-encoded or escaped. */
const eventCharactersMax = 32 * 1_048_576

/** Ignores comments, and an incomplete event at the end of the stream. */
export async function* readEvents(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<ServerSentEvent> {
  const decoder = new TextDecoder()
  let rest = ''
  let event = 'message'
  let data: string[] = []
  for await (const chunk of chunks) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    if (rest.length > eventCharactersMax) {
      throw new JangadaError('JGD_TOO_LARGE', 'the node sent an event that is too long')
    }
    for (const line of lines) {
      if (line === '') {
        if (data.length > 0) yield { event, data: data.join('\n') }
        event = 'message'
        data = []
      } else if (line.startsWith('event: ')) event = line.slice(7)
      else if (line.startsWith('data: ')) data.push(line.slice(6))
    }
  }
}
