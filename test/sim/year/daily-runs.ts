/** When a daily schedule must run. This code shares nothing with the calendar of the nodes. */
import { utcText } from '../../../src/base/units/schedules.ts'

const minuteMs = 60_000
const hourMs = 60 * minuteMs

export interface DailyTime {
  readonly hour: number
  readonly minute: number
  readonly timeZone: string
}

export const cronOf = ({ hour, minute, timeZone }: DailyTime) => ({
  cron: `${minute} ${hour} * * *`,
  timeZone,
})

const formats = new Map<string, Intl.DateTimeFormat>()

/** What the clocks of the zone show, as if it were UTC. */
function localMs(timeZone: string, atMs: number): number {
  const options = { timeZone, dateStyle: 'short', timeStyle: 'medium' } as const
  const format = formats.get(timeZone) ?? new Intl.DateTimeFormat('sv-SE', options)
  formats.set(timeZone, format)
  return Date.parse(`${format.format(atMs).replace(' ', 'T')}Z`)
}

/**
 * The first moment at which the zone's clocks show this time or a later one, on the date that begins at `dateMs` in UTC.
 * So a time that is skipped runs when the gap ends, and a time that is repeated runs the first time.
 */
export function runMsOn(dateMs: number, { hour, minute, timeZone }: DailyTime): number {
  const wantedMs = dateMs + hour * hourMs + minute * minuteMs
  const offsetMs = localMs(timeZone, wantedMs) - wantedMs
  let atMs = wantedMs - offsetMs - hourMs
  while (localMs(timeZone, atMs) < wantedMs) atMs += 15 * minuteMs
  return atMs
}

export function compareRuns(expectedMs: readonly number[], foundMs: readonly number[]): string[] {
  return [...new Set([...expectedMs, ...foundMs])].flatMap((atMs) => {
    const expected = expectedMs.filter((each) => each === atMs).length
    const found = foundMs.filter((each) => each === atMs).length
    return found === expected ? [] : [`${found} runs at ${utcText(atMs)}, not ${expected}`]
  })
}
