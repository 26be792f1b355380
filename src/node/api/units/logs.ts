/** The output of a unit, streamed from the machine that runs it. */
import { JangadaError } from '../../../base/errors.ts'
import { machineId } from '../../../base/ids.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { type ClusterRecords, readCluster } from '../../cluster-state/cluster-records.ts'
import { resumeStream } from './resume-stream.ts'
import type { ApiContext } from '../context.ts'
import { findMachine } from '../machines/find-machine.ts'
import { requireAccess, rightsOf, visibleTo } from '../rights.ts'
import { requireUnit } from './units.ts'
import * as Type from 'typebox'
import { type ApiReply, type ApiRequest, type Route, route } from '../route.ts'
import { plainText } from '../responses.ts'

const linesDefault = 10
const linesMax = 10_000
/** An error within this time becomes an error response instead of a broken stream. */
const firstChunkMs = 1000

const logsQuery = Type.Object({
  machine: Type.Optional(Type.String()),
  tail: Type.Integer({ minimum: 0, maximum: linesMax, default: linesDefault }),
  follow: Type.Boolean({ default: false }),
  previous: Type.Boolean({ default: false }),
})
const logsUrl = '/v1/units/:name/logs'

export const logRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: logsUrl,
    access: 'read',
    limitedTokens: 'filtered',
    schema: {
      operationId: 'getUnitLogs',
      summary: 'The output of a unit',
      querystring: logsQuery,
      responses: { 200: plainText('The output of the container.') },
    },
    handler: (request, reply) => streamLogs(context, request, reply),
  }),
]

async function streamLogs(
  context: ApiContext,
  { params, query, client, caller }: ApiRequest<typeof logsUrl, typeof logsQuery>,
  reply: ApiReply,
): Promise<unknown> {
  const { tail, follow, machine: requestedMachine } = query
  const rights = rightsOf(caller)
  requireAccess(rights, params.name)
  const { visible: records } = visibleTo(rights, await readCluster(context.store))
  const unit = requireUnit(records, params.name).name
  const isPlaced = records.placements.some(({ value }) => value.unit === unit)
  const lastMachine = isPlaced ? undefined : lastMachineOf(records, unit)
  // Without a placement the container is gone, but the machine where it ran keeps its last output.
  const previous = query.previous || lastMachine !== undefined
  // For an earlier run, the unit need not be on the requested machine any more.
  const machineText =
    previous && requestedMachine !== undefined
      ? findMachine(records, requestedMachine).id
      : (lastMachine ?? machineOf(records, unit, requestedMachine))
  const machine = machineId(machineText)
  const options = { tail, follow, ...(previous && { previous }) }
  const output = context.unitLogs({ unit, machine }, options, client.disconnectSignal)
  const chunks = await awaitFirstChunk(output, context.clock, client.disconnectSignal)
  return reply.type('text/plain; charset=utf-8').stream(chunks)
}

/**
 * The machine where the unit last failed or ended; undefined when that is not recorded or the machine has
 * left.
 */
function lastMachineOf(records: ClusterRecords, unit: string): string | undefined {
  const failure = records.crashes.get(unit)?.failures.at(-1)
  const id = failure?.machine ?? records.units.get(unit)?.ended?.machine
  const status = id === undefined ? undefined : records.machines.get(id)?.status
  return status === undefined || status === 'left' ? undefined : id
}

/** The machine of the unit; `requestedMachine` selects one of several machines. */
export function machineOf(
  records: ClusterRecords,
  unit: string,
  requestedMachine: string | undefined,
): string {
  const machines = records.placements.flatMap(({ value }) =>
    value.unit === unit ? value.machine : [],
  )
  if (requestedMachine !== undefined) {
    const { id, name } = findMachine(records, requestedMachine)
    if (machines.includes(id)) return id
    throw new JangadaError('JGD_NOT_FOUND', `${unit} is not on ${name}`, { hint: 'jangada units' })
  }
  const [first, second] = machines
  if (first === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `${unit} is on no machine`, {
      hint: `jangada why ${unit}`,
    })
  }
  if (second !== undefined) {
    const names = machines.map((id) => records.machines.get(id)?.name ?? id)
    throw new JangadaError('JGD_CONFLICT', `${unit} is on ${names.length} machines`, {
      hint: `name one of them with --machine: ${names.join(', ')}`,
    })
  }
  return first
}

/** Returns the same chunks, after the first chunk has arrived or `firstChunkMs` has passed. */
export async function awaitFirstChunk(
  chunks: AsyncIterable<Uint8Array>,
  clock: Clock,
  signal: AbortSignal,
): Promise<AsyncIterable<Uint8Array>> {
  const iterator = chunks[Symbol.asyncIterator]()
  const first = iterator.next()
  const stopTimeout = new AbortController()
  const timeout = sleep(clock, firstChunkMs, AbortSignal.any([signal, stopTimeout.signal]))
  try {
    await Promise.race([first, timeout])
  } finally {
    stopTimeout.abort()
  }
  return resumeStream(iterator, first)
}
