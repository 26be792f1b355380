/** Deletes the secrets that a project no longer needs. */
import { jobs, projects, schedules, secrets } from '../../../core/records/keyspace.ts'
import type { ProjectEntry } from '../../../core/records/schemas/project.ts'
import { maxOperationsPerTransaction } from '../../../core/store/types.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readRecord,
  timeSlicedReader,
  unchanged,
  type StoreContext,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { listUnits, withAllFiles } from '../../cluster-state/units.ts'
import { secretsAndLoginsOf } from '../../../base/network/logins.ts'

export const secretsOfRevisions = (history: readonly ProjectEntry[]): string[] =>
  history.flatMap((each) => each.secrets)

/** The project's secrets that are not in `kept`, and that no job, schedule or unit uses. */
export async function findUnusedSecrets(
  context: StoreContext,
  project: string,
  kept: readonly string[],
) {
  const store = timeSlicedReader(context)
  const all = await listRecords(store, secrets, 'local')
  const found = all.filter(({ value }) => value.project === project && !kept.includes(value.name))
  if (found.length === 0) return []
  const units = await withAllFiles(
    store,
    (await listUnits(store)).map(({ value }) => value),
  )
  const used = new Set(units.flatMap((unit) => secretsAndLoginsOf(unitFileOf(unit))))
  // Jobs and schedules need their secrets even while they have no units, such as between two instances of a job, or
  // before a rerun.
  for (const { value } of [
    ...(await listRecords(store, jobs, 'local')).filter((job) => job.value.desired !== 'removed'),
    ...(await listRecords(store, schedules, 'local')),
  ]) {
    for (const name of value.permissions.secrets ?? []) used.add(name)
  }
  return found.filter(({ value }) => !used.has(value.name))
}

/** Adds as many deletions of secrets as fit into the transaction. A later transaction deletes the rest. */
export function withDeletions<T>(
  { value, compare, then }: Decision<T>,
  unused: Awaited<ReturnType<typeof findUnusedSecrets>>,
): Decision<T> {
  // One operation stays free for the event of an automatic rollback.
  const deleted = unused.slice(
    0,
    Math.max(0, maxOperationsPerTransaction - Math.max(then.length + 1, compare.length)),
  )
  return {
    value,
    compare: [...compare, ...deleted.map((each) => unchanged(each.key, each))],
    then: [...then, ...deleted.map(({ key }) => ({ kind: 'delete', key }) as const)],
  }
}

/**
 * Deletes a removed project's secrets, as many as fit in one transaction. The decision's value is how many there were.
 * A secret that was written after the store revision `removedAt` stays, because it belongs to the next deployment.
 */
export async function decideSecretRemoval(
  context: StoreContext,
  project: string,
  removedAt = Infinity,
): Promise<Decision<number>> {
  const exists = (await readRecord(context.store, projects, project)) !== undefined
  const found = exists ? [] : await findUnusedSecrets(context, project, [])
  const unused = found.filter(({ modRevision }) => modRevision < removedAt)
  const compare = [unchanged(projects.key(project), undefined)]
  return withDeletions({ value: unused.length, compare, then: [] }, unused)
}
