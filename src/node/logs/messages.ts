/**
 * The calls with which machines exchange unit output. Each side checks what it receives. A *run* is one container of
 * a unit, or its journal.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../base/errors.ts'
import {
  lineLengthMax,
  type LinePosition,
  type OutputLine,
  sizeOfLine,
} from '../../base/logs/output-lines.ts'
import { bytesSchema, checker, defineCall, defineStreamingCall } from '../wire/calls.ts'

/** The maximum number of past lines that a request gets for one unit on one machine. */
export const tailMax = 10_000
/** The maximum number of (unit, machine) pairs that one request reads. */
export const sourcesMax = 1000
/** The memory for the past lines of one request, as `sizeOfLines` counts it. Each source gets an equal share. */
export const backlogSizeMax = 16 * 1024 * 1024
/** A batch is complete once it reaches this size, as `sizeOfLines` counts it. */
export const batchSizeMax = 65_536
const batchLinesMax = batchSizeMax / sizeOfLine({ text: '' })
export const grepLengthMax = 200
/** A reader remembers its position in this many runs of a unit on one machine. */
export const positionsMax = 16
/** The maximum number of lines in a copy. Members keep a copy of each run's last lines in case the machine is lost. */
export const copiedLinesMax = 100
/** The size limit of a copy: enough for `copiedLinesMax` truncated lines of any characters, before compression. */
export const copyBytesMax = 1_500_000

const natural = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const name = Type.String({ maxLength: 256 })
const position = { timeUs: natural, serial: natural }

const lineSchema = Type.Object({
  ...position,
  stream: Type.Union([Type.Literal('stdout'), Type.Literal('stderr')]),
  text: Type.String(),
})
export const linesSchema = Type.Unsafe<readonly OutputLine[]>(Type.Array(lineSchema))
export const checkLines = checker(linesSchema)

const filterSchema = Type.Object({
  sinceUs: Type.Optional(natural),
  untilUs: Type.Optional(natural),
  grep: Type.Optional(Type.String({ maxLength: grepLengthMax })),
})
export type LineFilter = Readonly<Type.Static<typeof filterSchema>>

/** If set, this access log is read, and `unit` is only its URL. */
const accessLog = Type.Optional(Type.Object({ host: name, owner: Type.Optional(name) }))

const readSchema = Type.Object({
  unit: name,
  accessLog,
  filter: filterSchema,
  /** How many of the last lines to return, counted after filtering. */
  tail: Type.Integer({ minimum: 0, maximum: tailMax }),
  sizeMax: Type.Integer({ minimum: 0, maximum: backlogSizeMax }),
  /** If true, only the run whose container was removed last is read. */
  previous: Type.Boolean(),
  /** The create revision of the unit. A removed run of a lower generation belongs to a destroyed unit of that name. */
  generationMin: natural,
})
export type ReadRequest = Readonly<Type.Static<typeof readSchema>>

const followSchema = Type.Object({
  unit: name,
  accessLog,
  filter: filterSchema,
  /** For each run, the last line that the reader has received. */
  positions: Type.Array(Type.Object({ run: name, ...position }), { maxItems: positionsMax }),
  /**
   * How long ago the reader began. Runs without a position are read from that time on. It is a duration and not a
   * timestamp, so that the two clocks need not agree.
   */
  startedAgoMs: Type.Number({ minimum: 0 }),
  /** If true, the call ends when the unit is not running on the machine. Otherwise it waits for the next run. */
  endsWhenStopped: Type.Boolean(),
})
export type FollowRequest = Readonly<Type.Static<typeof followSchema>>

/**
 * An item of `logs.read` and `logs.follow`. An empty batch shows that the run exists or that a search is still
 * running.
 */
export interface LogBatch {
  readonly run: string
  readonly lines: readonly OutputLine[]
  /**
   * The last line that was read, even if the filter has left it out. It is the only line whose `serial` is sent to
   * another machine.
   */
  readonly last?: LinePosition
  /** Lines before these are missing: they are deleted (`logs.follow`), or exceed a limit (`logs.read`). */
  readonly isAfterGap?: true
}

/** A batch on its way to another machine. One text and two lists are much faster than an object for each line. */
const packedBatchSchema = Type.Object({
  run: name,
  last: Type.Optional(Type.Object(position)),
  isAfterGap: Type.Optional(Type.Literal(true)),
  /** The lines, joined by newlines. */
  text: Type.String(),
  timesUs: Type.Array(natural, { maxItems: batchLinesMax }),
  isStderr: Type.Array(Type.Boolean(), { maxItems: batchLinesMax }),
})

export type PackedBatch = Type.Static<typeof packedBatchSchema>

/** Few, because one request may read a thousand streams. */
const batchesAheadMax = 2

/** The last lines of a unit on a machine. */
export const readLogsCall = defineStreamingCall({
  name: 'logs.read',
  callers: 'trusted',
  request: readSchema,
  item: packedBatchSchema,
  window: batchesAheadMax,
})

/** A unit's output on one machine, starting after the reader's positions. */
export const followLogsCall = defineStreamingCall({
  name: 'logs.follow',
  callers: 'trusted',
  request: followSchema,
  item: packedBatchSchema,
  window: batchesAheadMax,
})

export const packBatch = ({ lines, ...rest }: LogBatch): PackedBatch => ({
  ...rest,
  text: lines.map(({ text }) => text).join('\n'),
  timesUs: lines.map(({ timeUs }) => timeUs),
  isStderr: lines.map(({ stream }) => stream === 'stderr'),
})

/** Throws JGD_BAD_REQUEST. */
export function unpackBatch(item: PackedBatch): LogBatch {
  const { text, timesUs, isStderr, ...rest } = item
  if (text.length > batchSizeMax + lineLengthMax) {
    throw new JangadaError('JGD_BAD_REQUEST', 'the batch of lines is too large')
  }
  const texts = text.split('\n', timesUs.length)
  const lines = timesUs.map((timeUs, at): OutputLine => {
    return { timeUs, serial: 0, stream: isStderr[at] ? 'stderr' : 'stdout', text: texts[at] ?? '' }
  })
  return { ...rest, lines }
}

const copyFields = {
  unit: name,
  run: name,
  /** Absent for a journal. */
  generation: Type.Optional(natural),
  /** The time of the last line, or 0 without lines. Of two copies of a run, the newer has the greater time. */
  lastUs: natural,
}

export const runCopySchema = Type.Object({
  ...copyFields,
  bytes: Type.Unsafe<Uint8Array>(Type.Object({})),
  /** Tells the receiving member to delete its copy of this run. */
  isDeleted: Type.Optional(Type.Literal(true)),
})
export type RunCopy = Readonly<Type.Static<typeof runCopySchema>>

const entriesSchema = Type.Array(Type.Object({ ...copyFields, machine: name }))
export type CopyEntry = Readonly<Type.Static<typeof entriesSchema>[number]>

const copyKeySchema = Type.Object({ machine: name, unit: name, run: name })
export type CopyKey = Readonly<Type.Static<typeof copyKeySchema>>

const unitNames = Type.Array(name, { maxItems: sourcesMax })

/** Stores copies of the caller's own runs. The response has the units that were refused. */
export const keepCopiesCall = defineCall({
  name: 'logs.keep',
  callers: 'all',
  request: Type.Array(runCopySchema, { maxItems: 1000 }),
  response: unitNames,
  timeoutMs: 2000,
  isPatient: true,
})

export const listCopiesCall = defineCall({
  name: 'logs.list-copies',
  callers: 'trusted',
  request: unitNames,
  response: entriesSchema,
  timeoutMs: 2000,
})

/** The `bytes` of a copy, if it is still there. */
export const readCopyCall = defineCall({
  name: 'logs.read-copy',
  callers: 'trusted',
  request: copyKeySchema,
  response: Type.Union([bytesSchema, Type.Undefined()]),
  timeoutMs: 2000,
})

/** The output of units on any machine, including this one. All methods reject with a `JangadaError`. */
export interface LogAccess {
  read(machine: string, request: ReadRequest, signal: AbortSignal): AsyncIterable<LogBatch>
  follow(machine: string, request: FollowRequest, signal: AbortSignal): AsyncIterable<LogBatch>
  /** The machines that may hold copies: the members that are not lost. */
  holders(): readonly string[]
  listCopies(holder: string, units: readonly string[]): Promise<readonly CopyEntry[]>
  readCopy(holder: string, key: CopyKey): Promise<readonly OutputLine[]>
}
