/** Reads the stream of a job's results: one JSON line for each finished row of the job's parameter table. */
import { JangadaError } from '../../../base/errors.ts'
import { jobLimits } from '../../../base/units/jobs.ts'
import { lineBatches } from '../../../base/text/lines.ts'
import type { JobResult, JobResultLine } from '../../../node/api/jobs/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'

/**
 * JSON encoding at most doubles the size of a row's result files. The factor is 8 to leave room for escaped file names.
 */
const lineLengthMax = 8 * jobLimits.resultBytes

const tooLongError = (): JangadaError =>
  new JangadaError('JGD_TOO_LARGE', 'the node sent a result that is too large')

const cutOffError = (): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', 'the connection broke, so the results are incomplete', {
    hint: 'run the command again',
  })

/**
 * Yields the results in the order of the rows. Throws if the stream ends without the node's final `count` line, which
 * confirms that the results are complete.
 */
export async function* readResults(
  node: NodeClient,
  job: string,
  query: Parameters<NodeClient['readJobResults']>[1],
): AsyncGenerator<JobResult> {
  const chunks = await node.readJobResults(job, query)
  for await (const lines of lineBatches(chunks, lineLengthMax, tooLongError)) {
    for (const text of lines) {
      const line = parseLine(text)
      if ('error' in line) throw JangadaError.fromBody(line.error)
      if ('count' in line) return
      yield line.result
    }
  }
  throw cutOffError()
}

function parseLine(text: string): JobResultLine {
  try {
    return JSON.parse(text) as JobResultLine
  } catch {
    throw cutOffError()
  }
}
