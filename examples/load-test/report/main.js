// Prints the report of a job, and writes its graph: node report/main.js [JOB] [FILE.svg]
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { clock, graph } from './graph.js'
import { fullTimerRate, summarize } from './statistics.js'

const [job = 'people', graphFile = `${job}.svg`] = process.argv.slice(2)
const jangada = (...args) =>
  execFileSync('jangada', args, { encoding: 'utf8', maxBuffer: Infinity })

const lines = jangada('job', 'results', job, '--format', 'json').split('\n').filter(Boolean)
const results = lines.map((line) => JSON.parse(line))
const { interruptions } = JSON.parse(jangada('job', 'interruptions', job, '--json'))
if (results.length === 0)
  throw new Error(`${job} has no results yet: run "jangada job wait ${job}"`)

/** A row has no events if its driver has crashed or could not start. */
function eventsOf({ files, finishedMs, message }) {
  const file = files['events.json']
  return file ? JSON.parse(file.text) : [{ atMs: finishedMs, type: 'error', message }]
}

const people = results.map(eventsOf)
const summary = summarize(people)
const timeOf = (atMs) => clock(Math.max(0, atMs - summary.startMs) / 1000)

const printRow = (...cells) =>
  console.log(cells.map((cell) => String(cell ?? '-').padStart(9)).join(''))
function printFigures(label, { sockets, messages, p50, p95, p99, errors, timerRate }) {
  const latencies = [p50, p95, p99].map((ms) => ms?.toFixed(1))
  const timers = timerRate && `${Math.floor(timerRate * 100)} %`
  printRow(label, sockets, messages, ...latencies, errors, timers)
}

printRow('time', 'sockets', 'messages', 'p50 ms', 'p95 ms', 'p99 ms', 'errors', 'timers')
for (const step of summary.steps) printFigures(clock(step.second), step)
printFigures('all', summary.total)

const counts = new Map()
for (const { type, message } of people.flat()) {
  if (type === 'error') counts.set(message, (counts.get(message) ?? 0) + 1)
}
if (counts.size > 0) console.log('\nErrors:')
for (const [message, count] of counts) console.log(`  ${count} × ${message}`)

if (interruptions.length > 0)
  console.log('\nInterruptions (the figures leave out the interrupted visits):')
for (const { atMs, machineName, cause, rows } of interruptions) {
  const ranges = rows.map((range) => range.join('..')).join(', ')
  console.log(`  ${timeOf(atMs)} ${machineName} ${cause}: rows ${ranges} started again`)
}

console.log(
  summary.slowPeople === 0
    ? '\nThe timers of all pages ran at full rate.'
    : `\nThe timers of ${summary.slowPeople} pages fell below ${fullTimerRate * 100} % of their rate, so the latencies ` +
        'include delays of the browsers.\nUse more machines, or fewer people.',
)

const marks = interruptions.map(({ atMs, machineName, cause }) => ({
  atMs,
  label: `${machineName} ${cause}`,
}))
writeFileSync(
  graphFile,
  graph(`${job}: ${results.length} people, ${summary.total.messages} messages`, summary, marks),
)
console.log(`Wrote ${graphFile}.`)
