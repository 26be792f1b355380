/** The items of the response to `GET /v1/logs`. */
import * as Type from 'typebox'

const unit = Type.String({ description: 'The name of the unit, or the URL of an access log.' })
const machine = Type.String({ description: 'The id of the machine.' })
const machineName = Type.String({ description: 'The name of the machine.' })

const startSchema = Type.Object(
  {
    kind: Type.Literal('start'),
    placements: Type.Array(Type.Object({ unit, machineName }), {
      description:
        'Where the units are placed now. A unit that moves is listed with its new machine. Lines may also come from other machines.',
    }),
  },
  { title: 'LogStart', description: 'The first item.' },
)

const lineSchema = Type.Object(
  {
    kind: Type.Literal('line'),
    atMs: Type.Number({
      description: 'When the line was printed: ms since 1970 on its machine, with a fraction.',
    }),
    unit,
    machine,
    machineName,
    stream: Type.Union([Type.Literal('stdout'), Type.Literal('stderr')]),
    text: Type.String({ description: 'Without the newline. It may contain control characters.' }),
  },
  { title: 'LogLine' },
)

const packedLinesSchema = Type.Object(
  {
    kind: Type.Literal('lines'),
    origins: Type.Array(Type.Object({ unit, machine, machineName })),
    originIndexes: Type.Array(Type.Integer(), {
      description: 'For each line, its index in `origins`.',
    }),
    firstUs: Type.Integer({ description: 'When the first line was printed, in µs since 1970.' }),
    afterUs: Type.Array(Type.Integer(), {
      description: 'For each line, its time minus `firstUs`.',
    }),
    isStderr: Type.Array(Type.Boolean()),
    texts: Type.Array(Type.String()),
  },
  {
    title: 'LogLines',
    description:
      'Consecutive lines. Sent instead of `line` items when the request has `packed=true`.',
  },
)

const noticeSchema = Type.Object(
  {
    kind: Type.Literal('notice'),
    code: Type.Union([
      Type.Literal('missing', { description: 'Some output cannot be shown.' }),
      Type.Literal('resumed', { description: 'The output that was missing follows.' }),
      Type.Literal('started', { description: 'A new run of the unit has begun.' }),
      Type.Literal('ended', { description: 'The unit will print nothing more.' }),
      Type.Literal('waiting', {
        description: 'A unit is not placed, or a pattern matches no unit.',
      }),
    ]),
    message: Type.String({ description: 'A sentence for people.' }),
    unit: Type.Optional(unit),
  },
  { title: 'LogNotice' },
)

export const logRecordSchema = Type.Union(
  [startSchema, lineSchema, packedLinesSchema, noticeSchema],
  {
    title: 'LogRecord',
  },
)
/** An item on the wire. Unlike the TypeScript type `LogRecord` below, it may pack several lines (`kind: 'lines'`). */
export type SentLogRecord = Readonly<Type.Static<typeof logRecordSchema>>
export type LogRecord = Exclude<SentLogRecord, { kind: 'lines' }>
export type LogLine = Extract<LogRecord, { kind: 'line' }>
export type LogNotice = Extract<LogRecord, { kind: 'notice' }>

export const notice = (code: LogNotice['code'], message: string, about?: string): LogNotice => ({
  kind: 'notice',
  code,
  message,
  ...(about !== undefined && { unit: about }),
})
