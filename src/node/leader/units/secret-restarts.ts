/**
 * Restarts the units of a secret that has a new value. The leader changes the hash in each unit's record, and the
 * machines then replace the containers as in any update. The secret's record has `isRestartPending` until all hashes
 * are written, so the next leader resumes the work.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { crashes, secrets, units } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { SecretRecord } from '../../../core/records/schemas/trust.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { chooseUnitsToRestart } from '../../../core/rollout/secret-restarts.ts'
import type { Operation } from '../../../core/store/types.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import { sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { hashWithSecrets, secretConsumersOf } from '../../cluster-state/secret-consumers.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../context.ts'

const retryMs = 1000
/** A transaction ends at either bound, and so stays within the limits of the store. */
const batchUnitsMax = 100
const batchCharactersMax = 65_536

export function startSecretRestarts(context: ControllerContext, leaderTerm: LeaderTerm): void {
  const { clock, log } = context
  const { signal } = leaderTerm
  const task = new CoalescedTask(async () => {
    let isDone = true
    for (const secret of [...pending.items.values()]) {
      if (signal.aborted) return
      try {
        if (!(await restartUnits(context, leaderTerm, secret))) isDone = false
      } catch (error) {
        isDone = false
        const cause = describeError(error)
        log.info('cannot restart the units of a secret yet', { secret: secret.value.name, cause })
      }
    }
    if (!isDone) void sleep(clock, retryMs, signal).then(() => task.request())
  })
  const read: typeof secrets.read = (item) => {
    const stored = secrets.read(item)
    return stored?.value.isRestartPending === true ? stored : undefined
  }
  const pending = watchRecords(context, { ...secrets, read }, leaderTerm, () => task.request())
}

/** Resolves with false if a record has changed meanwhile. A repetition skips the units that have their new hash. */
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
    const names = batch.map(({ next }) => next.name)
    const message = `the secret ${record.name} has changed; units to restart: ${names.length}`
    const then = batch.flatMap(({ next }): Operation[] => [
      units.put(next, next.name),
      { kind: 'delete', key: crashes.key(next.name) },
    ])
    then.push(
      putEvent(context, { kind: 'secret.restart', severity: 'info', message, units: names }),
    )
    const compare = batch.map(({ found }) => unchanged(found.key, found))
    if (!(await store.transact({ compare, then, otherwise: [], term })).succeeded) return false
  }
  const compare = [unchanged(secret.key, secret)]
  const then = [secrets.put(record, record.name)]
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
  for (const { name, isInTurn } of chooseUnitsToRestart(secretConsumersOf(records, secret))) {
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
    if (batch.length < batchUnitsMax && characters < batchCharactersMax) continue
    yield batch
    batch = []
    characters = 0
  }
  if (batch.length > 0) yield batch
}
