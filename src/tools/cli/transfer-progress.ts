/** Shows the progress of an upload or a download. */
import type { GlobalArguments } from './command.ts'
import { sizeText } from './format.ts'
import { ProgressLine } from './jobs/progress.ts'
import { pollMs } from './unit-changes/options.ts'

/** A shorter transfer prints nothing. */
const quietMs = 2000

export const bytesText = (bytes: number, total = 0): string =>
  `${sizeText(bytes)}${total < bytes ? '' : ` of ${sizeText(total)}`}`

export async function* withProgress(
  { environment, json }: GlobalArguments,
  chunks: AsyncIterable<Uint8Array>,
  totalBytes?: number,
): AsyncGenerator<Uint8Array> {
  const line = new ProgressLine(environment)
  let bytes = 0
  let dueMs = environment.monotonicMs() + quietMs
  try {
    for await (const chunk of chunks) {
      yield chunk
      bytes += chunk.length
      if (json || environment.monotonicMs() < dueMs) continue
      dueMs = environment.monotonicMs() + pollMs
      line.show(`transferring, ${bytesText(bytes, totalBytes)}`)
    }
  } finally {
    line.clear()
  }
}
