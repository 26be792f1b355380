/** Uses `journalctl` to read the output of host units: units that the machine's systemd runs, outside a container. */
import { type ChildProcess, spawn } from 'node:child_process'
import { parseJson } from '../../base/encoding/parse-json.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { lineLengthMax, type OutputLine } from '../../base/logs/output-lines.ts'
import type { LogOptions } from '../../ports/engine/containers.ts'

/**
 * An entry is skipped if its JSON has more characters than this. That is rare, because journald splits a unit's output
 * lines at 48 KiB.
 */
const entryLengthMax = 4 * 1024 * 1024
/**
 * A program that calls journald directly may write a message of several lines. Lines beyond this number are left out.
 */
const linesPerEntryMax = 1024

/** When this process has no file descriptors left, the child has no `stdout`. */
const startJournalctl = (
  unit: string,
  options: readonly string[],
  signal: AbortSignal,
): ChildProcess =>
  spawn('journalctl', [`--unit=${unit}`, '--quiet', '--no-pager', ...options], {
    stdio: ['ignore', 'pipe', 'ignore'],
    signal,
  })

const sinceOption = (timeUs: number): string => `--since=@${(timeUs / 1e6).toFixed(6)}`

/** See `HostUnits.logs`. */
export async function* readJournal(
  unit: string,
  { tail, sinceUs, follow }: LogOptions,
  signal: AbortSignal,
): AsyncGenerator<readonly OutputLine[]> {
  // With a number of lines, journalctl 257 skips the first entries that follow if the unit has none yet.
  let count = follow ? undefined : tail
  if (follow && tail !== undefined)
    for await (const _ of readJournal(unit, { tail: 1, follow: false }, signal)) count = tail
  const options = [
    '--output=json',
    '--output-fields=MESSAGE',
    '--all',
    `--lines=${count ?? 'all'}`,
    ...(sinceUs === undefined ? [] : [sinceOption(sinceUs)]),
    ...(follow ? ['--follow'] : []),
  ]
  const child = startJournalctl(unit, options, signal)
  let failure: unknown
  child.on('error', (error) => (failure = error))
  const ending = new Promise((resolve) =>
    child.once('close', (code, kill) => resolve(kill ?? code)),
  )
  try {
    let rest = ''
    for await (const chunk of child.stdout?.setEncoding('utf8') ?? []) {
      const entries = (rest + String(chunk)).split('\n')
      rest = (entries.pop() ?? '').slice(0, entryLengthMax)
      const lines = entries.flatMap(linesOfEntry)
      if (lines.length > 0) yield lines
    }
    if (child.pid === undefined) failure ??= 'the process cannot be started'
    else if ((await ending) !== 0) failure ??= `it has ended with ${String(await ending)}`
  } finally {
    child.kill()
  }
  if (failure !== undefined && !signal.aborted) {
    throw new JangadaError('JGD_COMMAND_FAILED', `cannot run journalctl: ${describeError(failure)}`)
  }
}

/** See `HostUnits.watchLogs`. */
export function watchJournal(unit: string, listener: () => void, signal: AbortSignal): void {
  // `--since` includes the lines that arrive while journalctl starts.
  const options = ['--output=cat', '--follow', '--lines=all', sinceOption(Date.now() * 1000)]
  const child = startJournalctl(unit, options, signal)
  child.on('error', () => undefined)
  child.stdout?.once('data', () => child.kill())
  child.once('close', () => {
    if (!signal.aborted) listener()
  })
}

/** Source: systemd's "Journal JSON Format". A message that is not printable UTF-8 is an array of bytes. */
export function linesOfEntry(json: string): OutputLine[] {
  const entry = parseJson(json) as Readonly<Record<string, unknown>> | undefined
  if (entry === undefined) return []
  const { MESSAGE: message, __REALTIME_TIMESTAMP: time, __CURSOR: cursor } = entry
  const text = Array.isArray(message) ? Buffer.from(message as number[]).toString() : message
  if (typeof text !== 'string') return []
  // journald gives the same time to all lines that it reads at once, but each has its own sequence number.
  const sequence = Number.parseInt(/;i=([0-9a-f]+)/.exec(String(cursor))?.[1]?.slice(-8) ?? '0', 16)
  return text.split('\n', linesPerEntryMax).map((line, at) => ({
    timeUs: Number(time),
    serial: sequence * linesPerEntryMax + at,
    stream: 'stdout',
    text: line.slice(0, lineLengthMax),
  }))
}
