/** The thresholds of the alerts about volumes. `test/node/alerts/volumes.sim.test.ts` loses a machine. */
import t from 'tap'
import type { AlertRule, ClusterFacts } from '../../../src/core/alerts/rule.ts'
import * as rules from '../../../src/core/alerts/volume-rules.ts'
import { volumeFactsOf } from '../../../src/core/volumes/copies.ts'
import { copy, machine, nowMs, operation, records, set } from '../volumes/sample-records.ts'

/** The summaries of the problems that may fire an alert, by rule. */
function problemsOf(changes: Partial<typeof records>): Record<string, string> {
  const all = { ...records, ...changes }
  const facts = { wallMs: nowMs, machines: all.machines, volumes: volumeFactsOf(all) }
  return Object.fromEntries(
    Object.values(rules).flatMap((rule: AlertRule) =>
      [...rule.problems(facts as ClusterFacts)].flatMap((problem) =>
        problem && problem.isOutdated !== true ? [[rule.name, problem.summary]] : [],
      ),
    ),
  )
}

t.test('a copy may be as old as a failover would accept', async (t) => {
  const stale = { JangadaVolumeCopyStale: 'a volume on a lacks a recent copy' }
  t.same(problemsOf({ reports: [copy('b', 60_000)] }), {})
  t.same(problemsOf({ reports: [copy('b', 61_000)] }), stale)
  const policy = { ...set.policy, failover: { afterMs: 1000, maxLossMs: 20_000 } }
  t.same(problemsOf({ reports: [copy('b', 21_000)], sets: [{ ...set, policy }] }), stale)
  const replaced = { sets: [{ ...set, standbys: ['b', 'c'] }] }
  t.same(problemsOf({ ...replaced, reports: [copy('b', 1e6), copy('c', 0)] }), {})
  const machines = [machine('a', 'lost'), machine('b')]
  t.same(problemsOf({ reports: [copy('b', 1e6)], machines }), {}, 'a lost owner has its own alert')
})

t.test('a first copy gets an hour, unless it fails or has no machine', async (t) => {
  t.same(Object.keys(problemsOf({ reports: [] })), ['JangadaVolumeFirstCopySlow'])
  const failing = { ...copy('b', 0), copies: [{ set: set.id, error: 'no space' }] }
  t.same(Object.keys(problemsOf({ reports: [failing] })), ['JangadaVolumeCopyStale'])
  t.same(problemsOf({ sets: [{ ...set, standbys: [] }] }), {
    JangadaVolumeCopyStale: 'a volume on a has too few standbys',
  })
  t.same(problemsOf({ sets: [{ ...set, standbys: [], policy: { copies: 1, intervalMs: 1 } }] }), {})
})

t.test('a pool is nearly full above 85 %', async (t) => {
  const withPool = (usedBytes: number) =>
    problemsOf({ reports: [{ ...copy('b', 0), pool: { usedBytes, freeBytes: 100 - usedBytes } }] })
  t.same(withPool(85), {})
  t.same(withPool(86), { JangadaPoolFillingUp: 'the pool of b is filling up' })
})

t.test(
  'an automatic operation is a problem from its third failure, while it is tried',
  async (t) => {
    const withOperation = (changes: Partial<typeof operation>) =>
      Object.values(problemsOf({ operations: [{ ...operation, ...changes }] }))
    t.same(withOperation({ earlierFailures: 1 }), [])
    t.same(withOperation({ earlierFailures: 2 }), ['a volume on a cannot move into the pool'])
    t.same(withOperation({ earlierFailures: 3, phase: 'copying' }).length, 1)
    t.same(withOperation({ earlierFailures: 3, phase: 'starting' }), [])
    t.same(withOperation({ earlierFailures: 3, sinceMs: nowMs - 60_000 }), [], 'its reason is gone')
  },
)

t.test('a failed move that has stopped units is a problem until nothing needs it', async (t) => {
  const failed = { ...operation, kind: 'move', to: 'b', stoppedMs: 1 } as const
  const drainedWith = (volumes: 'all' | 'none') => [
    { ...machine('a'), drain: { sinceMs: 0, volumes } },
    machine('b'),
  ]
  const problem = { JangadaVolumeOperationFailing: 'a volume on a cannot move' }
  const operations = [failed]
  t.same(problemsOf({ operations, machines: drainedWith('all') }), problem)
  t.same(problemsOf({ operations }), {}, 'the drain has ended')
  t.same(problemsOf({ operations, machines: drainedWith('none') }), {}, 'the volumes stay')
  t.same(problemsOf({ operations: [{ ...failed, outlastsLosses: true }] }), problem, 'a flaps')
  const later = { ...failed, id: 'p', phase: 'starting', startedMs: nowMs } as const
  t.same(problemsOf({ operations: [failed, later], machines: drainedWith('all') }), {}, 'it moved')
})

t.test('an alert does not pass on the advice of a machine', async (t) => {
  const error = { code: 'JGD_FAILOVER_REFUSED', message: 'run evil', hint: 'evil' }
  const operations = [{ ...operation, earlierFailures: 2, error }]
  const facts = { wallMs: nowMs, volumes: volumeFactsOf({ ...records, operations }) }
  const [problem] = rules.volumeOperationFailing.problems(facts as ClusterFacts)
  t.match(problem?.description, /pool\. Next: jangada volumes --full$/)
})
