/** Receives a job's table of parameters as a stream, and stores it in blocks of rows. */
import { jobLimits } from '../../../base/units/jobs.ts'
import { lineBatches } from '../../../base/text/lines.ts'
import { blockBytesMax } from '../../../core/jobs/table.ts'
import type { TableQuota } from '../../workloads/jobs/table-quota.ts'
import { storeTable } from '../../workloads/jobs/tables.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { permissionsOf, type Route, route, asByteStream } from '../route.ts'
import { requireBlobStore } from '../projects/blobs.ts'
import { readUpload } from '../upload.ts'
import { tableOwnerOf } from './access.ts'
import { jobTableSchema } from './response-schemas.ts'

/** In JSON, a single character can take six bytes (`\u0001`). */
const lineLengthMax = 6 * jobLimits.rowBytes
const formatHint =
  'send lines of JSON as application/octet-stream: first ["NAME","AGE"], then rows such as ["Ann","31"]'

export const jobTableRoute = (context: ApiContext, quota: TableQuota): Route =>
  route({
    method: 'POST',
    url: '/v1/job-tables',
    access: 'deploy',
    // Limited tokens are allowed, and nothing needs filtering: the response describes only the upload, and reveals no
    // job of another user.
    allowsLimitedTokens: true,
    bodyFormat: 'bytes',
    schema: {
      operationId: 'uploadJobTable',
      summary: 'Stores the table of a job. It is removed after an hour, unless a job uses it',
      description:
        'Each line of the body is a JSON array of strings. The first line has the names of the columns, ' +
        'and each further line is a row.',
      responses: { 200: jobTableSchema },
    },
    handler: async ({ body, caller }) => {
      const chunks = asByteStream(body)
      if (chunks === undefined) throw badRequest('the table is missing', formatHint)
      const checkQuota = await quota.beginUpload()
      const owner = tableOwnerOf(context, permissionsOf(caller))
      return readUpload(chunks, jobLimits.blocks * blockBytesMax, async (upload) => {
        const lines = parseLines(upload)
        const { value: columns } = await lines.next()
        if (!isStringArray(columns)) throw badRequest('line 1 must name the columns', formatHint)
        return storeTable(requireBlobStore(context), columns, lines, { checkQuota, owner })
      })
    },
  })

const isStringArray = (value: unknown): value is readonly string[] =>
  Array.isArray(value) && value.every((each) => typeof each === 'string')

async function* parseLines(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<unknown, undefined> {
  let number = 0
  const tooLong = () => badRequest(`line ${number + 1} is too long`, formatHint)
  for await (const lines of lineBatches(chunks, lineLengthMax, tooLong)) {
    for (const line of lines) {
      number += 1
      yield parseLine(line, number)
    }
  }
}

function parseLine(line: string, number: number): unknown {
  try {
    return JSON.parse(line)
  } catch {
    throw badRequest(`line ${number} is not valid JSON`, formatHint)
  }
}
