/**
 * Jangada relies on these results of the cron library croner. Lisbon's clocks change on 28 March and 31 October 2027,
 * at 01:00 UTC. The "gap" is the local time that is skipped when daylight saving time begins.
 */
import t from 'tap'
import { cronWarnings, utcText } from '../../../../src/base/units/schedules.ts'
import { parseCalendar } from '../../../../src/node/workloads/schedules/calendar.ts'

const lisbon = 'Europe/Lisbon'

const cases = [
  [
    'a time in the gap runs when the gap ends',
    '30 1 * * *',
    lisbon,
    ['2027-03-27T01:30', '2027-03-28T01:00', '2027-03-29T00:30'],
  ],
  [
    'a time that occurs twice runs once',
    '30 1 * * *',
    lisbon,
    ['2027-10-30T00:30', '2027-10-31T00:30', '2027-11-01T01:30'],
  ],
  [
    'with a list of hours too, a time that occurs twice runs once',
    '30 1,13 * * *',
    lisbon,
    ['2027-10-31T00:30', '2027-10-31T13:30'],
  ],
  [
    'an interval continues in the repeated hour',
    '30 * * * *',
    lisbon,
    ['2027-10-31T00:30', '2027-10-31T01:30', '2027-10-31T02:30'],
  ],
  [
    'an interval continues after the gap',
    '30 * * * *',
    lisbon,
    ['2027-03-28T00:30', '2027-03-28T01:30'],
  ],
  [
    'a run at midnight is not lost if the gap contains midnight',
    '0 0 * * *',
    'America/Santiago',
    ['2027-09-04T04:00', '2027-09-05T04:00', '2027-09-06T03:00'],
  ],
  [
    'a gap of half an hour loses no run',
    '15 2 * * *',
    'Australia/Lord_Howe',
    ['2027-10-01T15:45', '2027-10-02T15:30', '2027-10-03T15:15'],
  ],
  [
    'either the day or the weekday must match',
    '0 0 13 * fri',
    'UTC',
    ['2027-01-08T00:00', '2027-01-13T00:00', '2027-01-15T00:00'],
  ],
  [
    'the day or the weekday must match, even if the day has a step',
    '0 0 */2 * fri',
    'UTC',
    ['2027-01-07T00:00', '2027-01-08T00:00', '2027-01-09T00:00'],
  ],
  [
    'with a plus, both the day and the weekday must match',
    '0 0 13 * +fri',
    'UTC',
    ['2027-08-13T00:00', '2028-10-13T00:00'],
  ],
  [
    '29 February waits for a leap year',
    '0 0 29 2 *',
    'UTC',
    ['2028-02-29T00:00', '2032-02-29T00:00'],
  ],
  ['L is the last day of the month', '0 0 L * *', 'UTC', ['2027-01-31T00:00', '2027-02-28T00:00']],
] as const

for (const [title, cron, timeZone, times] of cases) {
  t.test(title, async (t) => {
    const calendar = await parseCalendar({ cron, timeZone })
    const timesMs = times.map((time) => Date.parse(`${time}Z`))
    for (const [at, endMs] of timesMs.slice(1).entries()) {
      const startMs = timesMs[at]!
      // A new leader may ask at any moment between two runs, and must get the same answers.
      const moments = [0, 1, 1_200_000, 2_400_000].flatMap((ms) => [startMs + ms, endMs - 1 - ms])
      const answers = moments.map(
        (ms) => `${utcText(calendar.latest(ms)!)} ${utcText(calendar.next(ms)!)}`,
      )
      t.same([...new Set(answers)], [`${utcText(startMs)} ${utcText(endMs)}`])
    }
  })
}

t.test('an impossible date never matches, and invalid input is refused', async (t) => {
  const never = await parseCalendar({ cron: '0 0 30 2 *', timeZone: 'UTC' })
  t.same([never.next(1.8e12), never.latest(1.8e12)], [undefined, undefined])
  for (const cron of [
    '',
    '0 3 * *',
    '0 25 * * *',
    '@reboot',
    '2027-01-01T00:00:00',
    '0 0 0 1 1 * 2030',
  ]) {
    await t.rejects(parseCalendar({ cron, timeZone: 'UTC' }), { code: 'JGD_BAD_REQUEST' }, cron)
  }
  await t.rejects(
    parseCalendar({ cron: '* * *', timeZone: 'UTC' }),
    /five or six fields, and has 3/,
  )
  for (const timeZone of ['', 'Europe/Lisboa', 'BST', 'ast', 'IST', 'SystemV/EST5', '+01:00']) {
    await t.rejects(parseCalendar({ cron: '@daily', timeZone }), /is not a time zone/)
  }
})

t.test('the short and the old names of tzdata are time zones', async (t) => {
  for (const timeZone of ['utc', 'CET', 'EST', 'PRC', 'GB', 'EST5EDT', 'Etc/GMT+1', 'US/Pacific'])
    await t.resolves(parseCalendar({ cron: '@daily', timeZone }), timeZone)
})

t.test(
  "days that Debian's cron combines differently get a warning whose advice works",
  async (t) => {
    for (const cron of [
      '0 0 */2 * *',
      '0 0 * * */2',
      '0 0 13 * fri',
      '0 0 */2 * +1',
      '*/5 * * * * 1',
      '@daily',
    ])
      t.same(cronWarnings(cron), [], cron)
    const nextInDebian = { '0 0 1-7 * */7': '2027-02-07', '0 0 0 */2 * 1': '2027-01-11' }
    for (const [cron, day] of Object.entries(nextInDebian)) {
      const advised = cron.replace(/\S+$/, cronWarnings(cron)[0]?.split(' ').at(-1) ?? '')
      const calendar = await parseCalendar({ cron: advised, timeZone: 'UTC' })
      t.equal(calendar.next(Date.parse('2027-01-04')), Date.parse(day), advised)
    }
  },
)
