/** Words a history for people. The times are UTC, like those in the saved journals. */
import { assertNever } from '../../src/base/assert.ts'
import { type Entry, type History, outagesOf, type Period, writersOf } from './history.ts'

type Line = readonly [atMs: number, text: string]

export const timeText = (atMs: number): string => new Date(atMs).toISOString().slice(11, 21)

const span = ({ sinceMs, atMs }: Period, what: string, result = ''): Line[] => [
  [sinceMs, `${what} begins`],
  [atMs, `${what} ends after ${Math.round((atMs - sinceMs) / 1000)} s${result && `: ${result}`}`],
]

function linesOf(entry: Entry): Line[] {
  const { atMs } = entry
  switch (entry.kind) {
    case 'write':
    case 'commit':
      return []
    case 'read':
      return [[atMs, `read: the rows end with ${JSON.stringify(entry.ranges.slice(-5))}`]]
    case 'alert':
      return [
        [atMs, entry.isFiring ? `ALERT ${entry.rule}: ${entry.text}` : `resolved ${entry.rule}`],
      ]
    case 'event':
      return [[atMs, `  ${entry.name}: ${entry.text}`]]
    case 'fault':
      return span(entry, `FAULT ${entry.name} (${entry.hosts.join(', ')})`)
    case 'command':
      return span(
        entry,
        `COMMAND ${entry.name} on ${entry.host}`,
        `exit ${entry.code}\n${entry.output}`,
      )
    case 'round':
      return span(entry, 'ROUND', entry.problems.join('; '))
    case 'inventory': {
      const counts = Object.entries(entry.items).map(([name, { length }]) => `${length} ${name}`)
      return [[atMs, `${entry.host} has ${counts.join(', ')}, ${entry.memoryMiB} MiB`]]
    }
    case 'note':
      return [[atMs, entry.text]]
    default:
      return assertNever(entry)
  }
}

export function timeline(history: History, sinceMs = 0, untilMs = Infinity): string {
  const lines = [
    ...history.flatMap(linesOf),
    ...outagesOf(history).flatMap((each) => span(each, 'OUTAGE', [...each.errors].join(', '))),
    ...writersOf(history).flatMap((each) => span(each, `WRITER ${each.server}`)),
  ]
  return lines
    .filter(([atMs]) => sinceMs <= atMs && atMs <= untilMs)
    .toSorted(([a], [b]) => a - b)
    .map(
      ([atMs, text]) => `${timeText(atMs)} ${text.trimEnd().replaceAll('\n', '\n           | ')}\n`,
    )
    .join('')
}
