/** What a backup and a restore share: the state of one attempt, and the loop over the bundles of volumes. */
import { errorCodes, isJangadaError, JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import type { BackupTask } from '../../core/records/schemas/backup.ts'
import type { VolumeOperation } from '../../core/records/schemas/volume.ts'
import type { OperationRequest } from '../../core/volumes/begin.ts'
import type { Bundle } from '../../core/volumes/bundles.ts'
import { sleep } from '../../ports/clock.ts'
import type { VolumeStore } from '../../ports/engine/volume-store.ts'
import type { Blobs } from '../blobs/blobs.ts'
import type { StoreContext } from '../cluster-state/record-access.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { cancelOperation, type VolumeClient } from '../volumes/client.ts'
import { beginOperation, readVolumeModel } from '../volumes/operations.ts'
import type { Backups } from './manifests.ts'

/** How long a task waits for another operation on its volumes, such as a move. */
const busyMsMax = 3_600_000
const restartMs = 30_000

export interface Work extends EnrolContext {
  readonly store: StoreContext['store']
  /** As it was when the attempt began. */
  readonly task: BackupTask
  readonly backups: Backups
  readonly blobs: Pick<Blobs, 'read' | 'receive' | 'replicate' | 'exists'>
  readonly volumeClient: Pick<VolumeClient, 'read' | 'upload' | 'measure'>
  readonly volumeStore: Pick<VolumeStore, 'checkArchive'>
  readonly signal: AbortSignal
  /** The notes of the task so far. */
  readonly notes: string[]
  /** Writes to the task's record. Rejects if the task was cancelled, or given to another machine. */
  readonly update: (fields: Partial<BackupTask>) => Promise<void>
  /** Only a lock's own machine can tell that its process has died. A voter that does not answer keeps its locks. */
  readonly unlockOnOtherVoters: () => Promise<void>
}

/**
 * Calls `use` with an operation for each bundle that has some of these volumes, and always ends the operation. A bundle
 * that fails does not stop the others, unless the repository is the cause. Resolves with the errors, by volume.
 */
export async function forEachBundle(
  work: Work,
  volumes: readonly string[],
  requestOf: (volume: string, chosen: readonly string[]) => OperationRequest,
  use: (operation: VolumeOperation, chosen: readonly string[], bundle: Bundle) => Promise<void>,
): Promise<ReadonlyMap<string, JangadaError>> {
  const { signal, store, task } = work
  const pending = new Set(volumes)
  const errors = new Map<string, JangadaError>()
  for (const volume of pending) {
    await work.update({ step: `volume ${volume}` })
    const { bundle } = (await readVolumeModel(work)).model.situationOf(volume)
    const chosen = bundle.volumes.filter((name) => pending.delete(name))
    try {
      const operation = await begin(work, { ...requestOf(volume, chosen), backupTask: task.id })
      try {
        await use(operation, chosen, bundle)
      } finally {
        // If this fails too, the leader ends the operation.
        await cancelOperation(store, operation.id).catch(() => {})
      }
    } catch (error) {
      if (!isJangadaError(error) || signal.aborted || endsAttempt(error)) throw error
      for (const name of chosen) errors.set(name, error)
    }
  }
  return errors
}

/** A refusal is not final while another operation has the volumes, or while a lost machine may only be restarting. */
async function begin(work: Work, request: OperationRequest): Promise<VolumeOperation> {
  const { clock, signal } = work
  for (const startMs = clock.monotonicMs(); ; await sleep(clock, 2000, signal)) {
    signal.throwIfAborted()
    const { cluster, model } = await readVolumeModel(work)
    const isBusy = model.situationOf(request.volume).records.some(({ operation }) => operation)
    const mayReturn = cluster.machines
      .values()
      .some((each) => each.status === 'lost' && clock.wallMs() < each.statusSinceMs + restartMs)
    try {
      return await beginOperation(work, request)
    } catch (error) {
      const limitMs = isBusy ? busyMsMax : mayReturn ? restartMs : 0
      if (isTransient(error) || clock.monotonicMs() - startMs >= limitMs) throw error
    }
  }
}

/** Whether the error is one of the repository or the store, and not of the data that was read. */
export const endsAttempt = (error: JangadaError): boolean =>
  isTransient(error) || ['JGD_BACKUP_TARGET', 'JGD_BACKUP_NO_SPACE'].includes(error.code)

/** The errors of the store during an election. */
export const isTransient = (error: unknown): boolean =>
  isJangadaError(error) &&
  /^JGD_(NO_QUORUM|NOT_LEADER|OUTCOME_UNKNOWN|OVERLOADED|COMPACTED)$/.test(error.code)

/** Throws the first error, with the names of all. */
export function requireNoErrors(
  errors: ReadonlyMap<string, JangadaError>,
  what: string,
  next: string,
): void {
  const [first] = errors.values()
  if (first === undefined) return
  const remedy = first.hint ?? errorCodes[first.code].remedy.replaceAll('`', '')
  // The remedy of an interruption is the same command, which may replace volumes that are back. `next` knows better.
  const isInterruption = first.hint === undefined && first.code.endsWith('_INTERRUPTED')
  const hint = isInterruption ? next : `${remedy}. Then ${next}`
  const message = `${what} ${listNames([...errors.keys()])}: ${first.message}`
  throw new JangadaError(first.code, message, { hint })
}
