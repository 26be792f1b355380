/** The deadlines of moves and backups, from their records to their alerts. */
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { evaluate } from '../../../src/core/alerts/evaluate.ts'
import { operationStalled } from '../../../src/core/alerts/maintenance-rules.ts'
import type { ClusterFacts } from '../../../src/core/alerts/rule.ts'
import { restoreTimers } from '../../../src/core/alerts/timers.ts'
import { backupTasks, volumeOperations, volumeStores } from '../../../src/core/records/keyspace.ts'
import type { VolumeOperation } from '../../../src/core/records/schemas/volume.ts'
import { readOperations } from '../../../src/node/cluster-state/operations.ts'
import { ids, makeNode } from '../api/fixture.ts'

const id = 'a'.repeat(16)

const move = (phase: VolumeOperation['phase'], bytes: number) => [
  volumeOperations.put(
    {
      v: 1,
      id,
      kind: 'move',
      phase,
      volumes: ['data'],
      imported: [],
      unseen: [],
      from: ids.n1,
      to: ids.n2,
      replaces: [],
      images: [],
      startedMs: 0,
      sinceMs: 0,
    },
    id,
  ),
  volumeStores.put(
    {
      v: 1,
      machine: ids.n2,
      copies: [],
      aside: [],
      steps: [{ operation: id, phase: 'copying', isDone: false, bytes }],
    },
    ids.n2,
  ),
]

const backup = (progress: { bytes: number; endedMs?: number }) => [
  backupTasks.put(
    {
      v: 1,
      id,
      kind: 'backup',
      url: '',
      isPinned: false,
      attempts: 1,
      startedMs: 0,
      step: '',
      restored: [],
      notes: [],
      ...progress,
    },
    'current',
  ),
]

/** The minute of the first alert within two hours. */
async function stallsAt(recordsAt: (minute: number) => ReturnType<typeof backup>) {
  const { store } = await makeNode()
  let timers = restoreTimers(undefined, 0)
  for (let minute = 0; minute < 120; minute += 1) {
    for (const record of recordsAt(minute)) store.put(record)
    const facts = { operations: await readOperations(store, []) } as ClusterFacts
    const evaluation = evaluate({
      rule: operationStalled,
      problems: operationStalled.problems(facts),
      findSilence: () => undefined,
      firing: new Map(),
      timers,
      lastGroupMs: { firing: -Infinity, resolved: -Infinity },
      alertsMax: 10,
      nowMs: minute * 60_000,
      wallMs: 0,
    })
    const result = runWithoutYielding(evaluation)
    if (result.fired.length > 0) return minute
    timers = result.timers
  }
  return undefined
}

t.test('a move stalls an hour after its last byte or its last phase', async (t) => {
  t.equal(await stallsAt((minute) => move('copying', Math.min(minute, 30))), 91)
  t.equal(await stallsAt((minute) => move(minute < 20 ? 'copying' : 'stopping', 0)), 81)
  t.equal(await stallsAt(() => move('failed', 0)), undefined)
})

t.test('a backup stalls an hour after its last byte', async (t) => {
  t.equal(await stallsAt((minute) => backup({ bytes: Math.min(minute, 30) })), 91)
  t.equal(await stallsAt(() => backup({ bytes: 0, endedMs: 1 })), undefined)
})
