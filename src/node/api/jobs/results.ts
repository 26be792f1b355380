/**
 * Streams the results of a job, one for each row of its parameter table. Also lists the job's interruptions
 * (instances that lost their machine or container, and ran again), and the failed attempts of rows without a result.
 */
import * as Type from 'typebox'
import { toBase64, utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { jobLimits } from '../../../base/units/jobs.ts'
import type { RowResult } from '../../../core/jobs/results.ts'
import { rowsIn } from '../../../core/jobs/rows.ts'
import type { JobStatusRecord } from '../../../core/records/schemas/job.ts'
import { jobAttempts, jobInterruptions } from '../../../core/records/keyspace.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { FoundJob } from '../../workloads/jobs/decisions.ts'
import { cacheBytesMax, readResults } from '../../workloads/jobs/packs.ts'
import type { ApiContext } from '../context.ts'
import { codedError } from '../errors.ts'
import { requireBlobStore } from '../projects/blobs.ts'
import { jsonLines } from '../responses.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import {
  jobAttemptsResponseSchema,
  jobInterruptionsSchema,
  type JobResult,
  type JobResultLine,
  jobResultLineSchema,
} from './response-schemas.ts'
import { findAccessibleJob } from './reads.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** Lines are sent in chunks of about this many characters. */
const chunkLength = 64 * 1024
/**
 * Larger chunks are split, because a single line can have megabytes. If a worker forwards the request, the chunks share
 * a connection with the worker's heartbeats, and a large chunk would delay those heartbeats.
 */
const chunkBytesMax = 256 * 1024

const resultsQuery = Type.Object({
  failed: Type.Boolean({ default: false, description: 'Only the rows that have failed.' }),
  files: Type.Boolean({ default: true, description: 'With `false`, `files` is empty.' }),
  limit: Type.Optional(
    Type.Integer({
      minimum: 1,
      maximum: jobLimits.rows,
      description: 'The maximum number of results.',
    }),
  ),
})
type ResultsQuery = Type.Static<typeof resultsQuery>

const filteredRead = { method: 'GET', access: 'read', allowsLimitedTokens: true } as const

export function jobResultRoutes(context: ApiContext): Route[] {
  const memory = new ReadersMemory()
  return [
    route({
      ...filteredRead,
      url: '/v1/jobs/:name/results',
      schema: {
        operationId: 'readJobResults',
        summary: 'Reads the results so far, even while the job runs',
        querystring: resultsQuery,
        responses: { 200: jsonLines(jobResultLineSchema, 'The results in the order of the rows.') },
      },
      handler: async ({ params, query, caller, client }, reply) => {
        const found = await findAccessibleJob(context, permissionsOf(caller), params.name)
        const callerId = 'id' in caller ? `${caller.kind} ${caller.id}` : ''
        const reader = { callerId, found, query, signal: client.disconnectSignal }
        return reply.type('application/x-ndjson').stream(encode(linesOf(context, memory, reader)))
      },
    }),
    route({
      ...filteredRead,
      url: '/v1/jobs/:name/interruptions',
      schema: {
        operationId: 'listJobInterruptions',
        summary: 'Lists the instances of a job that were interrupted and ran again',
        responses: { 200: jobInterruptionsSchema },
      },
      handler: async ({ params: { name }, caller }) => {
        await findAccessibleJob(context, permissionsOf(caller), name)
        return { interruptions: await readInterruptions(context, name) }
      },
    }),
    route({
      ...filteredRead,
      url: '/v1/jobs/:name/attempts',
      schema: {
        operationId: 'listJobAttempts',
        summary: 'Lists the failed attempts of the rows that have no result',
        responses: { 200: jobAttemptsResponseSchema },
      },
      handler: async ({ params: { name }, caller }) => {
        await findAccessibleJob(context, permissionsOf(caller), name)
        const all = await listRecords(context.store, jobAttempts, 'local', { under: [name] })
        const attempts = all.flatMap(({ value }) => value.attempts)
        return { attempts: attempts.toSorted((a, b) => a.row - b.row) }
      },
    }),
  ]
}

async function readInterruptions(context: ApiContext, job: string) {
  const all = await listRecords(timeSlicedReader(context), jobInterruptions, 'local', {
    under: [job],
  })
  return all.map(({ value: { v: _version, ...interruption } }) => interruption)
}

/** The total memory limit for a node's result downloads. One token may use half of it. */
const readersBytesMax = 256 * 2 ** 20

/** Bounds the memory of the responses in progress. A client that stops reading keeps its share reserved. */
class ReadersMemory {
  readonly #shares = new Set<{ readonly callerId: string; readonly bytes: number }>()

  /** Returns a function that releases the share. Throws JGD_OVERLOADED. */
  take(callerId: string, { resultBytes, total }: JobStatusRecord): () => void {
    // Besides its cache of results, a reader keeps two numbers for each row, and one chunk of output.
    const bytes = Math.min(resultBytes, cacheBytesMax) + 8 * total + 4 * chunkLength
    let all = bytes
    let own = bytes
    for (const share of this.#shares) {
      all += share.bytes
      if (share.callerId === callerId) own += share.bytes
    }
    if (all > readersBytesMax || own > readersBytesMax / 2) {
      throw new JangadaError('JGD_OVERLOADED', 'this node already sends many results', {
        hint: 'wait for the other downloads, or ask another node',
      })
    }
    const share = { callerId, bytes }
    this.#shares.add(share)
    return () => void this.#shares.delete(share)
  }
}

interface Reader {
  /** The token. Empty for root. */
  readonly callerId: string
  readonly found: FoundJob
  readonly query: ResultsQuery
  readonly signal: AbortSignal
}

/** An error becomes the last line, because the status of the response may have been sent already. */
async function* linesOf(
  context: ApiContext,
  memory: ReadersMemory,
  { callerId, found, query, signal }: Reader,
): AsyncGenerator<JobResultLine> {
  const status = found.status.value
  let release = (): void => undefined
  try {
    release = memory.take(callerId, status)
    const interruptions = new Uint16Array(status.total + 1)
    for (const { rows } of await readInterruptions(context, status.name)) {
      for (const row of rowsIn(rows)) interruptions[row] = (interruptions[row] ?? 0) + 1
    }
    const source = { ...context, blobs: requireBlobStore(context) }
    let count = 0
    for await (const result of readResults(source, found, signal, { onlyFailed: query.failed })) {
      yield { result: toResponse(result, interruptions[result.row] ?? 0, query) }
      count += 1
      if (count === query.limit) break
    }
    yield { count }
  } catch (error) {
    if (!signal.aborted) yield { error: codedError(context, { method: 'GET' }, error).toBody() }
  } finally {
    release()
  }
}

async function* encode(lines: AsyncIterable<JobResultLine>): AsyncGenerator<Uint8Array> {
  let chunk = ''
  for await (const line of lines) {
    chunk += `${JSON.stringify(line)}\n`
    if (chunk.length < chunkLength) continue
    const bytes = utf8(chunk)
    for (let at = 0; at < bytes.length; at += chunkBytesMax) {
      yield bytes.subarray(at, at + chunkBytesMax)
    }
    chunk = ''
  }
  yield utf8(chunk)
}

function toResponse(result: RowResult, interruptions: number, query: ResultsQuery): JobResult {
  const { row, values, status, exitCode, message, attempt, machine, machineName } = result
  const { startedMs, finishedMs, output, failureKind } = result
  const files = query.files ? result.files : []
  return {
    row,
    values,
    status,
    exitCode,
    message,
    ...(failureKind && { failureKind }),
    attempt,
    machine,
    machineName,
    startedMs,
    finishedMs,
    interruptions,
    output,
    files: Object.fromEntries(files.map(({ name, bytes }) => [name, contentOf(bytes)])),
  }
}

/** This decoder keeps a byte order mark, so that encoding the text gives the same bytes again. */
const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** Returns text if the bytes are UTF-8 with no control characters except tabs and line breaks; otherwise base64. */
function contentOf(bytes: Uint8Array): JobResult['files'][string] {
  try {
    const text = strictDecoder.decode(bytes)
    if (!/[^\P{Cc}\t\n\r]/u.test(text)) return { text }
  } catch {
    // The bytes are not UTF-8.
  }
  return { base64: toBase64(bytes) }
}
