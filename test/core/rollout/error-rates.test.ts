import t from 'tap'
import {
  compareErrorRates,
  type Interval,
  type Tally,
} from '../../../src/core/rollout/error-rates.ts'

interface Site {
  readonly perSecond: number
  /** The part of the requests that the new revision gets. */
  readonly part: (second: number) => number
  readonly failing: (revision: string, second: number) => number
}

/** Park and Miller's generator. */
let state = 1
function random(): number {
  state = (state * 48_271) % 2_147_483_647
  return state / 2_147_483_647
}

/** Judges each second, as the rollout does: for 5 s, and for up to a minute while there is a suspicion. */
function isStopped({ perSecond, part, failing }: Site): boolean {
  const intervals: Interval[] = []
  for (let second = 1; second <= 60; second += 1) {
    const interval = new Map<string, Tally>()
    for (let request = 0; request < perSecond; request += 1) {
      const revision = random() < part(second) ? 'new' : 'old'
      const { total = 0, failed = 0 } = interval.get(revision) ?? {}
      interval.set(revision, {
        total: total + 1,
        failed: failed + Number(random() < failing(revision, second)),
      })
    }
    intervals.push(interval)
    const { kind } = compareErrorRates(intervals, 'new')
    if (kind === 'worse') return true
    if (kind === 'no-worse' && second >= 5) return false
  }
  return false
}

const stoppedOf500 = (site: Site): number =>
  Array.from({ length: 500 }).filter(() => isStopped(site)).length
const third = () => 1 / 3
const onlyNew = (share: number) => (revision: string) => (revision === 'new' ? share : 0)

t.test('a version that fails on one path is stopped', async (t) => {
  t.ok(stoppedOf500({ perSecond: 100, part: third, failing: onlyNew(0.05) }) >= 490)
  t.ok(
    stoppedOf500({ perSecond: 5, part: third, failing: onlyNew(0.33) }) >= 450,
    'on a quiet site',
  )
})

t.test('errors that both versions have stop at most one update in a hundred', async (t) => {
  for (const share of [0.005, 0.05, 0.5, 1])
    for (const perSecond of [3, 50])
      for (const part of [0.1, 0.5]) {
        const stopped = stoppedOf500({ perSecond, part: () => part, failing: () => share })
        t.ok(stopped <= 5, `${share} of ${perSecond}, part ${part}: ${stopped}`)
      }
})

t.test(
  'an outage stops nothing, even if the new version gets most requests from then on',
  async (t) => {
    for (const later of [0.9, 1]) {
      const part = (second: number) => (second < 3 ? 0.1 : later)
      t.equal(stoppedOf500({ perSecond: 50, part, failing: (_, second) => Number(second >= 3) }), 0)
    }
  },
)

t.test('a single burst of errors stops nothing', async (t) => {
  const failing = (revision: string, second: number) => Number(revision === 'new' && second === 1)
  t.equal(stoppedOf500({ perSecond: 30, part: third, failing }), 0)
})
