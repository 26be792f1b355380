/**
 * Restarts the units of a secret that has a new value. The leader changes the hash in each unit's record, and the
 * machines then replace the containers as in any update. The secret's record has `isRestartPending` until all hashes
 * are written, and then `isRestartWatched` until the restart is over or has paused. So the next leader resumes
 * the work.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { crashes, secrets, units } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { SecretRecord } from '../../../core/records/schemas/trust.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import {
  chooseUnitsToRestart,
  findCompletedInstances,
  restartProgress,
} from '../../../core/rollout/secret-restarts.ts'
import type { Operation } from '../../../core/store/types.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import type { Timer } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { hashWithSecrets, secretConsumersOf } from '../../cluster-state/secret-consumers.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../context.ts'
import { isBatchFull } from './batches.ts'

const retryMs = 1000
/**
 * Each check reads the whole cluster. In a large cluster, the pause between checks is the read time multiplied by this
 * factor.
 */
const pausePerReadTime = 20
/**
 * The leader watches a restart for at most this long. The limit is needed because a restart can be blocked although no
 * container has failed, for example by a stopped dependency.
 */
const watchMsMax = 6 * 3_600_000

export function startSecretRestarts(context: ControllerContext, leaderTerm: LeaderTerm): void {
  const { clock, log } = context
  const { signal } = leaderTerm
  let timer: Timer | undefined
  const task = new CoalescedTask(async () => {
    let isDone = true
    let records: ClusterRecords | undefined
    let readMs = 0
    for (const secret of [...unfinished.items.values()]) {
      if (signal.aborted) return
      try {
        if (secret.value.isRestartPending === true) {
          if (!(await restartUnits(context, leaderTerm, secret))) isDone = false
        } else {
          const startMs = clock.monotonicMs()
          records ??= await readClusterWithFiles(context)
          readMs += clock.monotonicMs() - startMs
          if (!(await watchRestart(context, leaderTerm, secret, records))) isDone = false
        }
      } catch (error) {
        isDone = false
        const cause = describeError(error)
        log.info('cannot restart the units of a secret yet', { secret: secret.value.name, cause })
      }
    }
    timer?.cancel()
    const pauseMs = Math.max(retryMs, readMs * pausePerReadTime)
    if (!isDone && !signal.aborted) timer = clock.after(pauseMs, () => task.request())
  })
  signal.addEventListener('abort', () => timer?.cancel(), { once: true })
  const read: typeof secrets.read = (item) => {
    const stored = secrets.read(item)
    return (stored?.value.isRestartPending ?? stored?.value.isRestartWatched) ? stored : undefined
  }
  const unfinished = watchRecords(context, { ...secrets, read }, leaderTerm, () => task.request())
}

/**
 * Clears `isRestartWatched` once the restart is over, has paused or has exceeded `watchMsMax`. If it has paused, also
 * writes a warning event. Resolves with whether the field was cleared.
 */
async function watchRestart(
  context: ControllerContext,
  { term }: LeaderTerm,
  secret: Stored<SecretRecord>,
  records: ClusterRecords,
): Promise<boolean> {
  const { isRestartWatched: _isRestartWatched, ...record } = secret.value
  const { name, changedMs } = record
  const progress = restartProgress(secretConsumersOf(records, name))
  if (progress.kind === 'running' && context.clock.wallMs() - changedMs < watchMsMax) return false
  const then = [secrets.put(record, name)]
  if (progress.kind === 'paused') {
    const { unit } = progress
    const message =
      `the restart for the secret ${name} has paused: the new container of ${unit} has exited or is unhealthy. ` +
      `The remaining containers keep the earlier value. Next: run "jangada status ${unit}", and correct the value with "jangada secret set ${name}"`
    then.push(
      putEvent(context, { kind: 'secret.restart-paused', severity: 'warning', message, unit }),
    )
  }
  const compare = [unchanged(secret.key, secret)]
  return (await context.store.transact({ compare, then, otherwise: [], term })).succeeded
}

/** Resolves with false if a record has changed meanwhile. A retry skips the units that already have their new hash. */
async function restartUnits(
  context: ControllerContext,
  { term }: LeaderTerm,
  secret: Stored<SecretRecord>,
): Promise<boolean> {
  const { store } = context
  const { isRestartPending: _isRestartPending, ...record } = secret.value
  const changes = await decideChanges(context, record.name)
  if (changes === undefined) return false
  for (const batch of batchesOf(changes)) {
    const names = batch.flatMap(({ found, next }) =>
      next.hash === found.value.hash ? [] : next.name,
    )
    const message = `the secret ${record.name} has changed; units to restart: ${names.length}`
    const then = batch.flatMap(({ next }): Operation[] => [
      units.put(next, next.name),
      { kind: 'delete', key: crashes.key(next.name) },
    ])
    const event = { kind: 'secret.restart', severity: 'info', message, units: names } as const
    if (names.length > 0) then.push(putEvent(context, event))
    const compare = batch.map(({ found }) => unchanged(found.key, found))
    if (!(await store.transact({ compare, then, otherwise: [], term })).succeeded) return false
  }
  const compare = [unchanged(secret.key, secret)]
  const then = [secrets.put({ ...record, isRestartWatched: true }, record.name)]
  return (await store.transact({ compare, then, otherwise: [], term })).succeeded
}

interface Change {
  readonly found: Stored<UnitRecord>
  readonly next: UnitRecord
}

/** Resolves with undefined if a chosen unit has changed meanwhile, for example because it has ended. */
async function decideChanges(
  context: ControllerContext,
  secret: string,
): Promise<readonly Change[] | undefined> {
  const { store, clock } = context
  const records = await readClusterWithFiles(context)
  const slices = new TimeSlices(clock)
  const changes: Change[] = []
  const consumers = secretConsumersOf(records, secret)
  const restarts = chooseUnitsToRestart(consumers)
  // Clear `restartsInTurn` on the completed instances before any hash changes. Otherwise a retry after a partial write
  // would see that their service is updating, and would restart them too.
  for (const name of findCompletedInstances(consumers, restarts)) {
    const found = await readLocalRecord(store, units, name)
    if (found === undefined) continue
    if (found.modRevision > records.revision) return undefined
    const { restartsInTurn: _restartsInTurn, ...next } = found.value
    changes.push({ found, next })
  }
  for (const { name, isInTurn } of restarts) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const found = await readLocalRecord(store, units, name)
    if (found === undefined) continue
    if (found.modRevision > records.revision) return undefined
    const { ended: _ended, restartsInTurn: _restartsInTurn, ...unit } = found.value
    const fileHash = unitHash(parseOptions(unit.file).options)
    const hash = await hashWithSecrets(store, fileHash, unitFileOf(unit).secrets)
    const next: UnitRecord = { ...unit, hash, ...(isInTurn && { restartsInTurn: true }) }
    if (hash !== unit.hash) changes.push({ found, next })
  }
  return changes
}

function* batchesOf(changes: readonly Change[]): Generator<readonly Change[]> {
  let batch: Change[] = []
  let characters = 0
  for (const change of changes) {
    batch.push(change)
    characters += change.next.file.length
    if (!isBatchFull(batch.length, characters)) continue
    yield batch
    batch = []
    characters = 0
  }
  if (batch.length > 0) yield batch
}
