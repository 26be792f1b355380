/** `test/regressions/agent/health-checks-end-with-the-engine.rack.test.ts` restarts a real engine. */
import type Docker from 'dockerode'
import t from 'tap'
import { HealthResults } from '../../../src/platform/docker/health.ts'

/** What an inspection shows: the status, the failing streak, the exit codes of the recent checks, and the run. */
type Step = readonly [string, number, readonly number[], string?]

function statusAfter(...steps: readonly Step[]): string | undefined {
  const results = new HealthResults()
  const facts = steps.map(([Status, FailingStreak, codes, StartedAt = 'first']) => {
    const Health = { Status, FailingStreak, Log: codes.map((ExitCode) => ({ ExitCode })) }
    const inspection = { Id: 'a', Config: {}, State: { Status: 'running', StartedAt, Health } }
    return results.read(inspection as Docker.ContainerInspectInfo)
  })
  return facts.at(-1)?.health?.status
}

const healthy: Step = ['healthy', 0, [0]]
const unhealthy: Step = ['unhealthy', 3, [1, 1, 1]]

t.test('a result remains while the engine has forgotten it', async (t) => {
  t.equal(statusAfter(healthy, ['starting', 0, []]), 'healthy', 'after a restart of the engine')
  t.equal(statusAfter(unhealthy, ['starting', 0, []]), 'unhealthy')
  t.equal(statusAfter(healthy, ['unhealthy', 0, [0]]), 'healthy', 'after a pause')
  t.equal(statusAfter(healthy, ['unhealthy', 2, [0, 1, 1]]), 'healthy', 'and too few failures')
})

t.test('but not against new checks, or for another run', async (t) => {
  t.equal(statusAfter(healthy, ['starting', 0, []], unhealthy), 'unhealthy')
  t.equal(statusAfter(unhealthy, ['starting', 0, []], healthy), 'healthy')
  t.equal(statusAfter(healthy, ['starting', 0, [1, 1, 1]]), 'starting', 'in a start period')
  t.equal(statusAfter(healthy, ['starting', 0, [0], 'second']), 'starting')
})
