// The arithmetic of the report. `people` is a list with the events of each person, as the driver has recorded them.

/** A page whose timers run below this share of their rate lacks processor time. */
export const fullTimerRate = 0.95

const stepsSeconds = [10, 30, 60, 300, 900, 3600]
const stepCountMax = 30

/** The smallest value that is at least as large as `percent` of the values. Undefined without values. */
export function percentile(values, percent) {
  return values.toSorted((a, b) => a - b)[
    Math.max(0, Math.ceil((values.length * percent) / 100) - 1)
  ]
}

/** The figures of the whole run, and of each of its steps. The run begins with its first event. */
export function summarize(people) {
  const events = withSocketTotals(people)
  const startMs = events[0].atMs
  const seconds = (events.at(-1).atMs - startMs) / 1000
  const stepSeconds = stepsSeconds.find((each) => seconds < each * stepCountMax) ?? 86_400
  const groups = Array.from({ length: Math.floor(seconds / stepSeconds) + 1 }, () => [])
  for (const event of events) {
    groups[Math.floor((event.atMs - startMs) / 1000 / stepSeconds)].push(event)
  }

  let openBefore = 0
  const steps = groups.map((group, index) => {
    const step = { second: index * stepSeconds, ...figuresOf(group, openBefore) }
    openBefore = group.at(-1)?.openInAll ?? openBefore
    return step
  })
  const isSlow = ({ type, rate }) => type === 'timers' && rate < fullTimerRate
  const slowPeople = people.filter((own) => own.some(isSlow)).length
  return { startMs, stepSeconds, steps, total: figuresOf(events, 0), slowPeople }
}

/** All events in chronological order. `openInAll` is the total number of open sockets after the event. */
function withSocketTotals(people) {
  const openOf = people.map(() => 0)
  let openInAll = 0
  return people
    .flatMap((events, person) => events.map((event) => ({ ...event, person })))
    .toSorted((a, b) => a.atMs - b.atMs)
    .map((event) => {
      if (event.type === 'sockets') {
        openInAll += event.open - openOf[event.person]
        openOf[event.person] = event.open
      }
      return { ...event, openInAll }
    })
}

function figuresOf(events, openBefore) {
  const ofType = (type) => events.filter((event) => event.type === type)
  const latencies = ofType('latency').map(({ ms }) => ms)
  const timerRates = ofType('timers').map(({ rate }) => rate)
  return {
    sockets: events.reduce((most, { openInAll }) => Math.max(most, openInAll), openBefore),
    messages: latencies.length,
    p50: percentile(latencies, 50),
    p95: percentile(latencies, 95),
    p99: percentile(latencies, 99),
    errors: ofType('error').length,
    timerRate: percentile(timerRates, 0),
  }
}
