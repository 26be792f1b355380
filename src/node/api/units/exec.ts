/** Runs a command in a unit's container: one POST carries frames both ways (`base/protocols/exec-frames.ts`). */
import {
  decodeExec,
  encodeExec,
  encodeExecJson,
  type ExecFrame,
  readExecJson,
} from '../../../base/protocols/exec-frames.ts'
import { JangadaError } from '../../../base/errors.ts'
import { checkExecCommand, checkExecSize, listWaitMs } from '../../agent/exec/exec.ts'
import type { ExecInput } from '../../agent/exec/relay.ts'
import { machineId } from '../../../base/ids.ts'
import { hasRunningContainer } from '../../../base/units/run.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { type ClusterRecords, selectionOfUnit } from '../../cluster-state/cluster-records.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ApiContext } from '../context.ts'
import { ExecEvents } from './exec-events.ts'
import { findMachine } from '../machines/find-machine.ts'
import { unitRows } from '../rows.ts'
import { resumeStream } from './resume-stream.ts'
import { requireAccess, requireMayExec, readVisibleRecords } from '../../workloads/permissions.ts'
import {
  permissionsOf,
  type ApiReply,
  type ApiRequest,
  type Route,
  route,
  asByteStream,
} from '../route.ts'
import { requireUnit } from './units.ts'
import * as Type from 'typebox'
import { badRequest } from '../errors.ts'
import { bytes } from '../responses.ts'

/**
 * The response waits up to this long for the command to start. An error within this time becomes an error response instead
 * of a broken stream.
 */
const firstChunkMs = listWaitMs + 5000

const execQuery = Type.Object({
  machine: Type.Optional(
    Type.String({
      description: 'For a global unit, or one that moves: the name or id of one of its machines.',
    }),
  ),
})
const execUrl = '/v1/units/:name/exec'
const framesText =
  'The request and the response are concurrent streams of frames. A frame has a type (1 byte), a ' +
  'length (4 bytes, little-endian), and a payload of at most 65,536 bytes. The client begins with ' +
  'type 0, whose payload is JSON such as `{"command":["ls"]}`. It then sends 1 (standard input), 2 ' +
  '(end of input) and 3 (size of the terminal, as JSON). The node sends 4 (standard output), 5 ' +
  '(standard error), and finally 6 (exit status), such as `{"code":0}`.'

export function execRoutes(context: ApiContext): Route[] {
  const events = new ExecEvents(context)
  return [
    route({
      method: 'POST',
      url: execUrl,
      // Exec needs the same permissions as submitting the unit, because a client with these permissions could run the
      // command in a unit of its own anyway. `requireMayExec` checks that the client may submit the unit. Running
      // the command as root needs no extra permission: `--user`, `--env` and `--workdir` are not privileged settings.
      access: 'deploy',
      allowsLimitedTokens: true,
      bodyFormat: 'bytes',
      schema: {
        operationId: 'execInUnit',
        summary: "Runs a command in a unit's container",
        querystring: execQuery,
        description: framesText,
        responses: { 200: bytes('Frames of the types 4, 5 and 6.') },
      },
      handler: (request, reply) => runInContainer(context, events, request, reply),
    }),
  ]
}

async function runInContainer(
  context: ApiContext,
  events: ExecEvents,
  { params, query, body, client, caller }: ApiRequest<typeof execUrl, typeof execQuery>,
  reply: ApiReply,
): Promise<unknown> {
  const upload = asByteStream(body)
  if (upload === undefined) throw badRequest('the body must be frames, as application/octet-stream')
  const permissions = permissionsOf(caller)
  requireAccess(permissions, params.name)
  const { visible: records } = await readVisibleRecords(
    context,
    permissions,
    selectionOfUnit(params.name),
  )
  const record = requireUnit(records, params.name)
  requireMayExec(permissions, record)
  const unit = record.name
  const machine = machineId(machineOf(records, record, query.machine))
  const frames = decodeExec(upload)
  const first = await frames.next()
  if (first.done === true || first.value.type !== 'open') {
    throw badRequest('the first frame must contain the command')
  }
  const command = checkExecCommand(readExecJson(first.value))
  // The permissions were checked against the current file. For an unprivileged caller, pass the hash of that file, so
  // that the command is refused if the container still runs with an earlier file.
  const output = context.unitExec(
    { unit, machine, ...(!permissions.isPrivileged && { hash: record.hash }) },
    command,
    inputOf(frames),
    client.disconnectSignal,
  )
  const chunks = await awaitFirstChunk(framesOf(output), context.clock, client.disconnectSignal)
  void events.recordStart({ client, caller }, records, {
    unit,
    machine,
    containerUser: command.user,
    hasTerminal: command.terminal !== undefined,
  })
  return reply.type('application/octet-stream').stream(chunks)
}

async function* inputOf(frames: AsyncIterable<ExecFrame>): AsyncGenerator<ExecInput> {
  for await (const frame of frames) {
    if (frame.type === 'stdin') yield { kind: 'bytes', bytes: frame.payload }
    else if (frame.type === 'end') yield { kind: 'end' }
    else if (frame.type === 'resize') {
      yield { kind: 'resize', size: checkExecSize(readExecJson(frame)) }
    }
  }
}

async function* framesOf(output: ReturnType<ApiContext['unitExec']>): AsyncGenerator<Uint8Array> {
  for await (const item of output) {
    if (item.kind === 'exit') yield* encodeExecJson('exit', { code: item.code })
    else yield* encodeExec(item.kind, item.bytes)
  }
}

/**
 * The machine of the unit; `requestedMachine` selects one of several machines. While a unit moves, that is its old machine
 * as long as only that one runs a container.
 */
function machineOf(
  records: ClusterRecords,
  record: UnitRecord,
  requestedMachine: string | undefined,
): string {
  const unit = record.name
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
  if (second === undefined) return first
  if (!unitFileOf(record).isGlobal) {
    const rows = unitRows(records, unit)
    return (rows.find(hasRunningContainer) ?? rows[0])?.machine ?? first
  }
  const names = machines.map((id) => records.machines.get(id)?.name ?? id)
  throw new JangadaError('JGD_CONFLICT', `${unit} is on ${names.length} machines`, {
    hint: `name one of them with --machine: ${names.join(', ')}`,
  })
}

/** Returns the same chunks, after the first chunk has arrived or `firstChunkMs` has passed. */
async function awaitFirstChunk(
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
