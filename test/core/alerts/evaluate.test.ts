import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { evaluate, overflowSubject, titleOf } from '../../../src/core/alerts/evaluate.ts'
import { restoreTimers, saveTimers } from '../../../src/core/alerts/timers.ts'
import { unitNotPlaced as rule } from '../../../src/core/alerts/unit-rules.ts'
import { type AlertRecord, alertsPerRuleMax } from '../../../src/core/records/schemas/alert.ts'

const stepMs = 5000

/** Simulates the leader: evaluates one alert rule every five seconds, and collects the alerts and the notifications. */
class Leader {
  readonly firing = new Map<string, AlertRecord>()
  readonly notifications: string[] = []
  isSilenced: (subject: string) => boolean = () => false
  #timers = restoreTimers(undefined, 0)
  #lastGroupMs = { firing: -Infinity, resolved: -Infinity }
  #nowMs = 0

  /** The record of the timers after the last evaluation. */
  get saved() {
    return saveTimers(this.#timers, this.firing, alertsPerRuleMax, this.#nowMs - stepMs)
  }

  /** Simulates an election: the new leader has only the stored records, and no in-memory state. */
  simulateElection(): void {
    this.#timers = restoreTimers(this.saved, this.#nowMs)
    this.#lastGroupMs = { firing: -Infinity, resolved: -Infinity }
  }

  /** Advances the time by `seconds`, and returns the notifications of that period. */
  run(
    seconds: number,
    subjects: readonly string[],
    description = '',
    isOutdated = false,
  ): string[] {
    const problems = subjects.map((subject) => ({
      subject,
      summary: subject,
      description,
      isOutdated,
    }))
    const before = this.notifications.length
    for (const endMs = this.#nowMs + seconds * 1000; this.#nowMs < endMs; this.#nowMs += stepMs) {
      const times = { nowMs: this.#nowMs, wallMs: this.#nowMs, lastGroupMs: this.#lastGroupMs }
      const input = { rule, problems, firing: this.firing, timers: this.#timers, ...times }
      const result = runWithoutYielding(
        evaluate({
          ...input,
          alertsMax: alertsPerRuleMax,
          findSilence: ({ subject }) => (this.isSilenced(subject) ? 's' : undefined),
        }),
      )
      this.#timers = result.timers
      for (const alert of [...result.fired, ...result.updated])
        this.firing.set(alert.subject, alert)
      for (const { subject } of result.resolved) this.firing.delete(subject)
      this.#notify('firing', result.fired, result.firedProblems)
      this.#notify('resolved', result.resolved)
    }
    return this.notifications.slice(before)
  }

  #notify(status: 'firing' | 'resolved', group: readonly AlertRecord[], problems?: number): void {
    const alerts = group.filter(({ isUnsent }) => isUnsent === undefined)
    if (alerts.length === 0) return
    this.notifications.push(`${status}: ${titleOf(rule, alerts, problems ?? alerts.length)}`)
    this.#lastGroupMs[status] = this.#nowMs
  }
}

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `u${at}`)

t.test('a lasting problem fires once, and is resolved once', async (t) => {
  const leader = new Leader()
  t.same(leader.run(65, ['a']), [], 'the hold time and the group wait must pass first')
  t.same(leader.run(3600, ['a']), ['firing: a'])
  t.equal(leader.firing.get('a')?.sinceMs, 0, 'the alert says when the problem began')
  t.same(leader.run(3600, []), ['resolved: a'])
})

t.test('a flapping problem does not cause a notification for each change', async (t) => {
  const leader = new Leader()
  const flap = (): string[] =>
    names(20).flatMap(() => [...leader.run(40, ['a']), ...leader.run(40, [])])
  t.same(flap(), [], 'the problem never lasts long enough to fire')
  t.same(leader.run(80, ['a']), ['firing: a'])
  t.same(flap(), [], 'the problem is never gone long enough to be resolved')
})

t.test('problems that begin within seconds of each other share a notification', async (t) => {
  const leader = new Leader()
  leader.run(5, names(3))
  leader.run(5, names(120))
  t.same(leader.run(600, names(200)), ['firing: 200 units are not placed'])
  leader.run(5, names(150))
  t.same(leader.run(600, []), ['resolved: 200 units are not placed'])
})

t.test('problems that keep arriving cause one notification a minute', async (t) => {
  const leader = new Leader()
  for (let count = 1; count <= 120; count += 1) leader.run(5, names(count))
  leader.run(600, names(120))
  t.equal(leader.firing.size, 120)
  t.equal(leader.notifications.length, 11)
})

t.test('ten thousand problems that end gradually cause only a few notifications', async (t) => {
  const leader = new Leader()
  const all = names(10_000)
  t.same(leader.run(80, all), ['firing: 10000 units are not placed'])
  t.equal(leader.firing.size, alertsPerRuleMax)
  t.match(leader.firing.get(overflowSubject)?.description, '9745 more units are not placed')
  leader.simulateElection()
  t.same(leader.run(80, all), [], 'a new leader keeps the overflow alert')
  for (let placed = 1000; placed <= 10_000; placed += 1000) leader.run(80, all.slice(placed))
  t.same(leader.notifications.slice(1), [
    'resolved: 255 units are not placed',
    'resolved: more than 255 units are not placed',
  ])
  t.equal(leader.firing.size, 0)
})

t.test(
  'problems in the overflow alert get their own alerts when the count falls below the limit',
  async (t) => {
    const leader = new Leader()
    leader.run(80, names(300))
    leader.run(300, ['u299'])
    t.same([...leader.firing.keys()], ['u299'])
  },
)

t.test('neither a new leader nor a changed description repeats a notification', async (t) => {
  const leader = new Leader()
  leader.run(80, ['a'], 'first cause')
  leader.simulateElection()
  t.same(leader.run(10, []), [], 'a new leader might see the problem late')
  t.same(leader.run(600, ['a'], 'second cause'), [])
  t.match(leader.firing.get('a'), { description: 'second cause', sinceMs: 0 })
})

t.test(
  'outdated problems (from a lost machine) keep their alerts, but fire no new ones',
  async (t) => {
    const leader = new Leader()
    leader.run(80, ['a'])
    t.same(leader.run(600, ['a', 'b'], '', true), [])
    t.same([...leader.firing.keys()], ['a'])
  },
)

t.test(
  'the hold time adds up over short leader terms, even with more problems than the record can list',
  async (t) => {
    const leader = new Leader()
    const runTerms = (subjects: readonly string[]): string[] =>
      names(10).flatMap((_, term) => {
        leader.simulateElection()
        // Each leader may list the problems in another order.
        return leader.run(15, term % 2 === 0 ? subjects : subjects.toReversed())
      })
    t.same(runTerms(names(1000)), ['firing: more than 255 units are not placed'])
    t.equal(leader.saved, undefined, 'no timers are saved while the overflow alert fires')
    t.same(runTerms([]), ['resolved: more than 255 units are not placed'])
    t.equal(leader.saved, undefined)
  },
)

t.test(
  'a silenced alert fires without a notification, and is sent if it outlasts the silence',
  async (t) => {
    const leader = new Leader()
    leader.isSilenced = (subject) => subject !== 'loud'
    t.same(leader.run(80, ['short', 'long', 'loud']), ['firing: loud'])
    t.match(leader.firing.get('short'), { silencedBy: 's' })
    t.same(leader.run(600, ['long', 'loud']), [], 'a resolution needs an alert that was sent')
    t.same([...leader.firing.keys()], ['loud', 'long'])
    leader.simulateElection()
    leader.isSilenced = () => false
    t.same(leader.run(10, ['long', 'loud']), ['firing: long'])
    t.match(leader.firing.get('long'), { sinceMs: 0, silencedBy: undefined })
    leader.isSilenced = () => true
    t.same(leader.run(600, ['long', 'loud']), [])
    t.same(leader.run(600, []), ['resolved: 2 units are not placed'], 'sent alerts are resolved')
  },
)

t.test('a problem that ends with its silence is never sent', async (t) => {
  const leader = new Leader()
  leader.isSilenced = () => true
  leader.run(80, ['a'])
  leader.isSilenced = () => false
  t.same([...leader.run(5, ['a']), ...leader.run(600, [])], [])
  t.equal(leader.firing.size, 0)
})

t.test('silenced problems that fill all slots do not hide another problem', async (t) => {
  const leader = new Leader()
  leader.isSilenced = (subject) => subject !== 'loud'
  t.same(leader.run(80, names(300)), [])
  leader.simulateElection()
  t.same(leader.run(80, names(300)), [])
  t.same(leader.run(80, [...names(300), 'loud']), ['firing: more than 255 units are not placed'])
})

t.test('the end of a problem is saved at once, while its alert keeps firing', async (t) => {
  const leader = new Leader()
  leader.run(120, ['a'])
  t.same(leader.run(stepMs / 1000, []), [])
  t.same(leader.saved?.absent, [{ subject: 'a', elapsedMs: 0 }])
  leader.run(stepMs / 1000, ['a'])
  t.equal(leader.saved, undefined, 'the problem is back')
})
