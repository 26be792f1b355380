/** Canned log output of units, for API and CLI tests that run without an agent. */
import type { OutputLine } from '../../src/base/logs/output-lines.ts'
import type { LogAccess, LogBatch } from '../../src/node/logs/messages.ts'

/** Returns a line for each text. The first line has the time `firstUs`, and the lines are 1 µs apart. */
export const linesOf = (texts: readonly string[], firstUs = 1): OutputLine[] =>
  texts.map((text, at) => ({ timeUs: firstUs + at, serial: 0, stream: 'stdout', text }))

export async function allLines<T>(batches: AsyncIterable<readonly T[]>): Promise<T[]> {
  const lines: T[] = []
  for await (const batch of batches) lines.push(...batch)
  return lines
}

export interface FixedLogs {
  /** The past lines of a unit on a machine. */
  readonly past?: (unit: string, machine: string) => readonly OutputLine[]
  /** The lines that each unit prints while it is followed. */
  readonly follow?: (signal: AbortSignal) => AsyncIterable<readonly OutputLine[]>
}

export const fixedLogs = ({ past = () => [], follow }: FixedLogs = {}): LogAccess => ({
  async *read(machine, { unit }): AsyncGenerator<LogBatch> {
    yield { run: 'c', lines: past(unit, machine) }
  },
  async *follow(_machine, _request, signal): AsyncGenerator<LogBatch> {
    for await (const lines of follow?.(signal) ?? []) yield { run: 'c', lines }
  },
  holders: () => [],
  listCopies: async () => [],
  readCopy: async () => [],
})
