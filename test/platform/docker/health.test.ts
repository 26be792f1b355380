/** `test/regressions/agent/health-checks-end-with-the-engine.rack.test.ts` restarts a real engine. */
import type Docker from 'dockerode'
import t from 'tap'
import { HealthResults } from '../../../src/platform/docker/health.ts'

/** What an inspection shows. Times are in seconds. The start period is 60 s, and three failures make it unhealthy. */
interface Step {
  readonly shown: string
  readonly streak?: number
  /** The exit codes of the recent checks. */
  readonly codes?: readonly number[]
  readonly checkedAt?: number
  readonly startedAt?: number
  readonly state?: string
}

const timeOf = (seconds: number): string => new Date(seconds * 1000).toISOString()

function statusAfter(...steps: readonly Step[]): string | undefined {
  const results = new HealthResults()
  const facts = steps.map((step) => {
    const {
      shown,
      streak = 0,
      codes = [],
      checkedAt = 100,
      startedAt = 0,
      state = 'running',
    } = step
    const Log = codes.map((ExitCode) => ({ ExitCode, Start: timeOf(checkedAt) }))
    const Health = { Status: shown, FailingStreak: streak, Log }
    const State = { Status: state, StartedAt: timeOf(startedAt), Health }
    const inspection = { Id: 'a', Config: { Healthcheck: { StartPeriod: 60e9 } }, State }
    return results.read(inspection as Docker.ContainerInspectInfo)
  })
  return facts.at(-1)?.health?.status
}

const healthy: Step = { shown: 'healthy', codes: [0] }
const unhealthy: Step = { shown: 'unhealthy', streak: 3, codes: [1, 1, 1] }
const afterRestart: Step = { shown: 'starting' }
const afterPause: Step = { shown: 'unhealthy', codes: [0] }

t.test('a result remains while the engine has forgotten it', async (t) => {
  t.equal(statusAfter(healthy, afterRestart), 'healthy')
  t.equal(statusAfter(unhealthy, afterRestart), 'unhealthy')
  t.equal(statusAfter(healthy, afterPause), 'healthy')
  t.equal(statusAfter(afterPause), 'healthy', 'also for a new process')
  t.equal(statusAfter(healthy, { ...afterPause, streak: 2, codes: [0, 1, 1] }), 'healthy')
})

t.test('but not against new checks, or for another run', async (t) => {
  t.equal(statusAfter(healthy, afterRestart, unhealthy), 'unhealthy')
  t.equal(statusAfter(unhealthy, afterRestart, healthy), 'healthy')
  t.equal(statusAfter(healthy, { ...afterRestart, codes: [1, 1, 1] }), 'starting')
  t.equal(statusAfter(healthy, { shown: 'starting', codes: [0], startedAt: 200 }), 'starting')
})

t.test('a pause does not end the start period, but a passed check does', async (t) => {
  const failsEarly = { ...unhealthy, checkedAt: 30 }
  t.equal(statusAfter(failsEarly), 'starting')
  t.equal(statusAfter(failsEarly, unhealthy), 'unhealthy')
  t.equal(statusAfter({ ...healthy, checkedAt: 10 }, failsEarly), 'unhealthy')
})

t.test('a container is not healthy while it is paused, even without a check', async (t) => {
  t.equal(statusAfter(healthy, { ...afterPause, state: 'paused' }), 'starting')
  t.equal(statusAfter({ shown: 'none', state: 'paused' }), 'starting')
  t.equal(statusAfter({ shown: 'none', state: 'paused' }, { shown: 'none' }), undefined)
})
