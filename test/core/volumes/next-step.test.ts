import t from 'tap'
import type { VolumeOperation } from '../../../src/core/records/schemas/volume.ts'
import {
  awaitsDependents,
  endedKeptMs,
  isInBackoff,
  nextStep,
  type OperationFacts,
  poolFailureOf,
  provenAfterMs,
  unreadMsMax,
} from '../../../src/core/volumes/next-step.ts'
import { a, b, lost, machine, nowMs, operation, operationId, setId } from './fixture.ts'

const report = { operation: operationId, phase: 'copying', isDone: true, bytes: 0 } as const
/** Unless `facts` says otherwise, everything that the operation waits for has happened. */
const step = (changes: Partial<VolumeOperation>, facts: Partial<OperationFacts> = {}) =>
  nextStep(operation(changes), {
    from: machine(a),
    to: machine(b),
    report,
    ownsVolumes: true,
    hasNewVolume: false,
    hasPolicy: true,
    nowMs: nowMs + provenAfterMs,
    isDataMissing: false,
    isSuperseded: false,
    hasTransientUser: false,
    hasStartingDependent: false,
    areUnitsStopped: true,
    areUnitsReady: true,
    ...facts,
  })

function phasesOf(changes: Partial<VolumeOperation>): string {
  const phases: VolumeOperation['phase'][] = []
  for (
    let next = step(changes);
    next && next.phase !== 'deleted';
    next = step({ ...changes, phase: next.phase })
  )
    phases.push(next.phase)
  return phases.join(' ')
}

t.test('the phases of each kind', async (t) => {
  t.equal(phasesOf({}), 'stopping copying installing starting done')
  t.equal(phasesOf({ kind: 'export' }), 'stopping copying ready')
  t.equal(phasesOf({ kind: 'export', set: setId }), 'copying ready')
  t.same(step({ phase: 'ready', isCancelled: true }), { phase: 'done' })
  t.same(step({ phase: 'failed' }, { nowMs: nowMs + endedKeptMs + 1 }), { phase: 'deleted' })
})

t.test('an operation waits for its machine, for jobs, and for the stop of its units', async (t) => {
  for (const phase of ['preparing', 'copying', 'installing'] as const)
    t.equal(step({ phase }, { report: { ...report, isDone: false } }), undefined)
  t.equal(step({}, { hasTransientUser: true }), undefined)
  t.equal(step({ phase: 'stopping' }, { areUnitsStopped: false }), undefined)
})

t.test('old data is deleted only when the units have run with all of it', async (t) => {
  const phase = 'starting'
  t.same(step({ phase }), { phase: 'done', deletesOldData: true })
  t.equal(step({ phase }, { areUnitsReady: false }), undefined)
  t.equal(step({ phase }, { nowMs: nowMs + provenAfterMs - 1 }), undefined)
  t.same(step({ phase }, { isSuperseded: true }), { phase: 'done' })
  for (const kind of ['failover', 'import'] as const)
    t.same(step({ kind, phase }), { phase: 'done' })
})

t.test(
  'an operation fails when it cannot go on, unless it has begun to replace the live data',
  async (t) => {
    const why = (...args: Parameters<typeof step>) => {
      const next = step(...args)
      return next?.phase === 'failed' ? next.error.message : undefined
    }
    const from = machine(a, lost(0))
    t.equal(why({ isCancelled: true }), 'it was cancelled')
    t.equal(why({ isCancelled: true }, { to: machine(b, lost(0)), nowMs }), 'b is lost')
    t.equal(why({}, { report: { ...report, error: { code: 'X', message: 'full' } } }), 'full')
    t.equal(why({}, { ownsVolumes: false }), 'a volume was forgotten')
    t.equal(why({}, { hasNewVolume: true }), 'another volume was added')
    t.equal(why({ phase: 'copying' }, { from }), 'a is lost')
    t.equal(why({ phase: 'copying' }, { from, nowMs }), undefined, 'a short loss')
    t.equal(why({ phase: 'installing' }, { from }), undefined, 'the source is no longer needed')
    t.equal(why({ phase: 'installing', to: a, isCancelled: true }, { from, to: from }), undefined)
    const left = machine(a, { status: 'left' })
    t.equal(why({ phase: 'installing', to: a }, { from: left, to: left }), 'its machine has left')
    t.equal(why({ kind: 'failover' }, { from }), undefined)
    t.equal(why({ kind: 'failover' }), 'a is back')
    t.equal(why({ kind: 'failover' }, { isDataMissing: true }), undefined)
  },
)

t.test('only a move that has stopped running units is repeated late', async (t) => {
  const waits = (changes: Partial<VolumeOperation>) =>
    isInBackoff(operation(changes), nowMs + 60_000)
  t.notOk(waits({}))
  t.ok(waits({ stoppedMs: nowMs }))
  for (const kind of ['pool', 'failover'] as const) t.notOk(waits({ kind, stoppedMs: nowMs }))
})

t.test('an export that nobody reads ends early', async (t) => {
  const phaseOf = (changes: Partial<VolumeOperation>) =>
    step({ kind: 'export', phase: 'ready', ...changes }, { nowMs: nowMs + unreadMsMax + 1 })?.phase
  t.equal(phaseOf({}), 'done')
  t.equal(phaseOf({ isRead: true }), undefined)
  t.equal(phaseOf({ backupTask: 'task' }), undefined)
})

t.test('only a move waits for the hooks of dependents, and not forever', async (t) => {
  t.ok(awaitsDependents(operation({ kind: 'move' }), nowMs))
  t.notOk(awaitsDependents(operation({ kind: 'move' }), nowMs + 600_000))
  t.notOk(awaitsDependents(operation({ kind: 'failover' }), nowMs))
})

t.test('one interruption of the copy into the pool does not fail an update', async (t) => {
  const failureOf = (code: string, changes: Partial<VolumeOperation> = {}) => {
    const failed = { kind: 'pool', phase: 'failed', error: { code, message: '' } } as const
    return poolFailureOf('data', [operation({ ...failed, stoppedMs: nowMs, ...changes })])?.code
  }
  const interrupted = 'JGD_VOLUME_INTERRUPTED'
  t.equal(failureOf('JGD_VOLUME_INCOMPLETE'), 'JGD_VOLUME_INCOMPLETE')
  t.equal(failureOf(interrupted), undefined)
  t.equal(failureOf(interrupted, { earlierFailures: 1 }), interrupted)
  t.equal(failureOf(interrupted, { isCancelled: true }), interrupted)
})
