#!/usr/bin/env bash
# On the days when the clocks change, the times that cron-parser gives for a daily job depend on when it is asked.
#
# Expected: "30 1 * * *" has one series of times, and a program that restarts between two runs continues this series.
# What happens: Lisbon's clocks change at 01:00 UTC. A program that restarts at 01:10 UTC loses the run of 28 March, which
# cron-parser had announced for 01:30 UTC. On 31 October it gets a second run, an hour after the first. croner's times stay the same.
set -euo pipefail
top=$(mktemp -d) && trap 'rm -rf "$top"' EXIT
cd "$top"
npm install --silent --no-audit --no-fund --prefix . cron-parser@5.10.7 luxon@3.7.2 croner@11.2.0 >/dev/null
cat >main.mjs <<'MAIN'
import { CronExpressionParser } from 'cron-parser'
import { Cron } from 'croner'

const [expression, zone] = ['30 1 * * *', 'Europe/Lisbon']
const libraries = {
  'cron-parser 5.10.7': (now) => CronExpressionParser.parse(expression, { tz: zone, currentDate: now }).next().toDate(),
  'croner 11.2.0': (now) => new Cron(expression, { timezone: zone }).nextRun(now),
}
for (const [name, next] of Object.entries(libraries)) {
  for (const day of ['2027-03-28', '2027-10-31']) {
    const answers = ['00:10', '00:40', '01:10'].map((time) => {
      const run = next(new Date(`${day}T${time}Z`)).toISOString()
      return `at ${time} ${run.startsWith(day) ? run.slice(11, 16) : 'tomorrow'}`
    })
    console.log(`${name}, next run on ${day}: ${answers.join(', ')}`)
  }
}
MAIN
result=$(node main.mjs)
echo "$result"
[ "$result" = 'cron-parser 5.10.7, next run on 2027-03-28: at 00:10 01:30, at 00:40 01:30, at 01:10 tomorrow
cron-parser 5.10.7, next run on 2027-10-31: at 00:10 00:30, at 00:40 tomorrow, at 01:10 01:30
croner 11.2.0, next run on 2027-03-28: at 00:10 01:00, at 00:40 01:00, at 01:10 tomorrow
croner 11.2.0, next run on 2027-10-31: at 00:10 00:30, at 00:40 tomorrow, at 01:10 tomorrow' ]
