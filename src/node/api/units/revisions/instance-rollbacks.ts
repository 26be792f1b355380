/**
 * Runs on the leader, and copies the file of a rolled-back template to its instances. The machines then replace the
 * containers as in any update. The template's record keeps `pendingRollback` until all instances are written, so a new
 * leader can resume the work.
 */
import { CoalescedTask } from '../../../../base/concurrency/coalesced-task.ts'
import { describeError, isJangadaError } from '../../../../base/errors.ts'
import { units } from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import type { UnitRecord } from '../../../../core/records/schemas/unit.ts'
import { isEvent } from '../../../../core/records/worker-access.ts'
import type { Operation } from '../../../../core/store/types.ts'
import { sleep } from '../../../../ports/clock.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { putEvent } from '../../../cluster-state/events.ts'
import { type Decision, unchanged } from '../../../cluster-state/record-access.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../../../leader/context.ts'
import { isBatchFull } from '../../../leader/units/batches.ts'
import { restorePermissions } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import { requireName, sourceOfTemplate } from '../decisions.ts'
import { readInstances } from './history.ts'
import { decideInstanceRollback, isRollbackRefusal } from './rollback.ts'

const retryMs = 500

export function startInstanceRollbacks(context: ControllerContext, leaderTerm: LeaderTerm): void {
  const { clock, log } = context
  const { signal } = leaderTerm
  const task = new CoalescedTask(async () => {
    let isDone = true
    for (const template of [...pending.items.values()]) {
      if (signal.aborted) return
      try {
        if (!(await rollBackInstances(context, leaderTerm, template))) isDone = false
      } catch (error) {
        isDone = false
        const cause = describeError(error)
        log.info('cannot roll the instances back yet', { template: template.value.name, cause })
      }
    }
    if (!isDone) void sleep(clock, retryMs, signal).then(() => task.request())
  })
  const read: typeof units.read = (item) => {
    const stored = item.key.includes('@.') ? units.read(item) : undefined
    return stored?.value.pendingRollback === undefined ? undefined : stored
  }
  const pending = watchRecords(context, { ...units, read }, leaderTerm, () => task.request())
}

/** Resolves with false if a record has changed meanwhile. A retry skips the instances that already have the file. */
export async function rollBackInstances(
  context: ControllerContext,
  { term }: LeaderTerm,
  template: Stored<UnitRecord>,
): Promise<boolean> {
  const { pendingRollback, ...record } = template.value
  if (pendingRollback === undefined) return true
  const permissions = restorePermissions(pendingRollback.permissions)
  const commit = async (decisions: readonly Omit<Decision<unknown>, 'value'>[]) => {
    const compare = [
      unchanged(template.key, template),
      ...decisions.flatMap((each) => each.compare),
    ]
    const then = decisions.flatMap((each) => each.then)
    return (await context.store.transact({ compare, then, otherwise: [], term })).succeeded
  }
  const source = sourceOfTemplate(record)
  const slices = new TimeSlices(context.clock)
  const batch: Decision<UnitChangeResponse>[] = []
  const refused: { readonly unit: string; readonly error: unknown }[] = []
  const commitBatch = async (): Promise<boolean> => {
    const decisions = batch.splice(0)
    const error = findQuotaError(context, decisions)
    if (error === undefined) return commit(decisions)
    refused.push(...decisions.map(({ value }) => ({ unit: value.name, error })))
    return true
  }
  const instances = await readInstances(context, permissions, requireName(record.name))
  for (const { found, fileHash } of instances) {
    if (!pendingRollback.fileHashes.includes(fileHash)) continue
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    try {
      const decision = await decideInstanceRollback(context, permissions, found, source)
      batch.push({ ...decision, then: decision.then.filter((write) => !isEvent(write)) })
    } catch (error) {
      if (!isRollbackRefusal(error)) throw error
      refused.push({ unit: found.value.name, error })
    }
    const isFull = isBatchFull(batch.length, batch.length * record.file.length)
    if (isFull && !(await commitBatch())) return false
  }
  if (batch.length > 0 && !(await commitBatch())) return false
  const then: Operation[] = [units.put(record, record.name)]
  if (refused[0] !== undefined) {
    const { unit, error } = refused[0]
    const others = refused.length > 1 ? ` and ${refused.length - 1} more` : ''
    const message = `${unit}${others} cannot be rolled back: ${describeError(error)}. Next: jangada history ${record.name}`
    then.push(putEvent(context, { kind: 'unit.rollback-failed', severity: 'alarm', message, unit }))
  }
  return commit([{ compare: [], then }])
}

/** The leader's own writes bypass the store's quota. So check the quota here, as if a user had replaced the files. */
function findQuotaError(
  { store }: ControllerContext,
  decisions: readonly Decision<unknown>[],
): unknown {
  const transaction = { compare: [], then: decisions.flatMap(({ then }) => then), otherwise: [] }
  try {
    store.gate.check({ kind: 'transaction', transaction })
    return undefined
  } catch (error) {
    if (!isJangadaError(error, 'JGD_STORE_FULL')) throw error
    return error
  }
}
