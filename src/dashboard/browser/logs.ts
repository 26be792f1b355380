/** Follows `GET /v1/logs`. */
import type { Browser, LogLine } from '../context.ts'
import { sentence } from '../format.ts'
import { request, reconnectWhileVisible } from './connection.ts'

const linesMax = 500
/** Longer lines are cut. */
const lineLengthMax = 2000
/** Redraws are throttled, because a unit can log faster than a browser can draw. */
const drawEveryMs = 100

interface LogRecord {
  readonly kind: string
  readonly atMs?: number
  readonly unit?: string
  readonly text?: string
  readonly message?: string
}

// oxlint-disable-next-line no-control-regex
const colourCodes = /\u001b\[[\d;]*m/g

export const followLogs: Browser['followLogs'] = (pattern, onLines) => {
  let lines: LogLine[] = []
  let nextId = 0
  let timer: number | undefined
  const add = ({ kind, atMs, unit, text = '', message }: LogRecord): void => {
    const id = nextId++
    // Each new connection sends the latest lines again, so drop the old ones to avoid duplicates.
    if (kind === 'start') lines = []
    else if (message !== undefined)
      lines.push({ id, atMs, unit: undefined, text: sentence(message) })
    else lines.push({ id, atMs, unit, text: text.slice(0, lineLengthMax).replace(colourCodes, '') })
    if (lines.length > 2 * linesMax) lines = lines.slice(-linesMax)
    timer ??= setTimeout(() => {
      timer = undefined
      onLines(lines.slice(-linesMax))
    }, drawEveryMs)
  }
  const query = new URLSearchParams({ unit: pattern, follow: 'true', tail: '100' })
  return reconnectWhileVisible((signal) =>
    readRecords(`/v1/logs?${query.toString()}`, signal, add).catch(({ message }: Error) => {
      if (!signal.aborted && lines.at(-1)?.text !== sentence(message))
        add({ kind: 'notice', message })
    }),
  )
}

async function readRecords(
  path: string,
  signal: AbortSignal,
  onRecord: (record: LogRecord) => void,
): Promise<void> {
  const { body } = await request(path, { signal })
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader()
  for (let rest = ''; ;) {
    const { value } = (await reader?.read()) ?? {}
    if (value === undefined) return
    const texts = `${rest}${value}`.split('\n')
    rest = texts.pop() ?? ''
    for (const text of texts) if (text !== '') onRecord(JSON.parse(text) as LogRecord)
  }
}
