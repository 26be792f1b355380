/**
 * Does the work of the task of backups, on the voter that the leader has chosen. Only voters can decrypt the passphrase.
 * The work goes on when the leader changes, and stops when the task's record no longer names this machine.
 */
import * as Type from 'typebox'
import { fromBase64, fromUtf8 } from '../../base/encoding/bytes.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'
import { textMax } from '../../core/records/fields.ts'
import { backupTasks } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import { type BackupTask, notesMax } from '../../core/records/schemas/backup.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { OpenRepository, Repository, RepositoryAccess } from '../../ports/files/repository.ts'
import type { Log } from '../../ports/log.ts'
import {
  type Decision,
  decideAndCommit,
  readRecord,
  unchanged,
} from '../cluster-state/record-access.ts'
import type { EnrolContext } from '../enrol/context.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { defineCall, noRequest, noResponse, type RequestOf } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { backUp, verify } from './backup.ts'
import { Backups, backupSchema, backupsOf, lackedBy } from './manifests.ts'
import { restore } from './restore.ts'
import { decideEnd, readyVoters, releaseOperations } from './tasks.ts'
import { isTransient, type Work } from './work.ts'

const attemptsMax = 3
const progressEveryMs = 1000
/** restic tries an unreachable server for a quarter of an hour, but a client waits for the list. */
const listTimeoutMs = 60_000

/** Bounds the response to a list. */
const gapsMax = 256
const clustersWithGapsMax = 8

export const backupListSchema = Type.Object(
  {
    backups: Type.Array(backupSchema, { description: 'Of any cluster.' }),
    unreadable: Type.Array(Type.String(), {
      description: 'Snapshots that cannot be read. Each may be a backup, or a part of one.',
    }),
  },
  { title: 'Backups' },
)
export type BackupList = Type.Static<typeof backupListSchema>

/** Asks a voter for the backups in a repository, or with `creates` to create it. Fails like `Repository`. */
export const listBackupsCall = defineCall({
  name: 'backup.list',
  callers: 'trusted',
  request: Type.Object({ sealed: Type.String(), creates: Type.Boolean() }),
  response: backupListSchema,
  timeoutMs: listTimeoutMs + 10_000,
})

export type ListRequest = RequestOf<typeof listBackupsCall>

/** Has a voter remove the locks that its dead processes have left in a repository. */
const unlockCall = defineCall({
  name: 'backup.unlock',
  callers: 'trusted',
  request: Type.Object({ sealed: Type.String() }),
  response: noResponse,
  timeoutMs: listTimeoutMs,
})

/** Has a voter work on the current task, unless it does already. */
export const backupWorkCall = defineCall({
  name: 'backup.work',
  callers: 'trusted',
  request: noRequest,
  response: noResponse,
  timeoutMs: 2000,
})

export interface BackupWorkerOptions extends Pick<Work, 'blobs' | 'volumeClient' | 'signal'> {
  readonly core: {
    readonly store: Work['store']
    readonly enrol: EnrolContext
    readonly forwarder: Pick<Forwarder, 'call'>
  }
  readonly engine: Pick<Work, 'volumeStore'>
  readonly openRepository: OpenRepository
  readonly clock: Clock
  readonly log: Log
}

function boundedNotes(notes: readonly string[]): string[] {
  const shown = notes.length > notesMax ? notes.slice(0, notesMax - 1) : notes
  const more = shown === notes ? [] : [`${notes.length - shown.length} more notes are not shown`]
  return [...shown.map((note) => cutText(note, textMax)), ...more]
}

async function listBackups(backups: Backups): Promise<BackupList> {
  let unreadable: readonly string[] = []
  const snapshots = await backups.repository.list((ids) => (unreadable = ids))
  const listed = new Set([...snapshots.map(({ id }) => id), ...unreadable])
  const all = backupsOf(snapshots)
  const newest = all.filter((each, at) => each.clusterId !== all[at - 1]?.clusterId)
  for (const backup of newest.slice(0, clustersWithGapsMax)) {
    // A manifest that cannot be read must not hide the other backups.
    const found = await backups.inspect(backup, listed).catch(() => undefined)
    if (found === undefined) {
      unreadable = [backup.id, ...unreadable]
      continue
    }
    const missing = lackedBy(found).slice(0, gapsMax)
    backup.gaps = { missing, leftOut: found.manifest.leftOut.slice(0, gapsMax) }
    if (missing.length > 0) backup.state = 'partial'
  }
  return { backups: all, unreadable: unreadable.slice(0, gapsMax) }
}

export class BackupWorker {
  readonly #options: BackupWorkerOptions
  #isWorking = false

  constructor(options: BackupWorkerOptions) {
    this.#options = options
  }

  handlers(): readonly Handler[] {
    return [
      handle(backupWorkCall, () => this.#start()),
      handle(listBackupsCall, (request) => this.#list(request)),
      handle(unlockCall, async ({ sealed }) => {
        await this.#useBriefly(sealed, (repository) => repository.unlock())
      }),
    ]
  }

  #list({ sealed, creates }: ListRequest): Promise<BackupList> {
    return this.#useBriefly(sealed, async (repository) => {
      if (!creates) return listBackups(new Backups(repository, this.#options.core.enrol.clusterId))
      await repository.create()
      return { backups: [], unreadable: [] }
    })
  }

  async #unlockOnOtherVoters({ machine, isPinned, sealed = '' }: BackupTask): Promise<void> {
    const { store, forwarder } = this.#options.core
    const others = (await readyVoters(store)).filter((id) => !isPinned && id !== machine)
    await Promise.allSettled(others.map((id) => forwarder.call(id, unlockCall, { sealed })))
  }

  async #useBriefly<T>(sealed: string, use: (repository: Repository) => Promise<T>): Promise<T> {
    const timeout = new AbortController()
    const timer = this.#options.clock.after(listTimeoutMs, () => timeout.abort())
    try {
      return await use(await this.#open(sealed, timeout.signal))
    } finally {
      timer.cancel()
    }
  }

  async #open(sealed: string, signal: AbortSignal) {
    const { core, openRepository } = this.#options
    const plain = await core.enrol.clusterKeys.decrypt(fromBase64(sealed) ?? new Uint8Array())
    if (plain === undefined)
      throw new JangadaError('JGD_BACKUP_PASSPHRASE', 'the stored passphrase cannot be decrypted')
    return openRepository(JSON.parse(fromUtf8(plain)) as RepositoryAccess, signal)
  }

  /** The leader repeats this call until the task has ended. */
  async #start(): Promise<void> {
    await this.#options.core.enrol.clusterKeys.requireCa()
    if (this.#isWorking) return
    this.#isWorking = true
    void this.#attempt()
      .catch((error: unknown) =>
        this.#options.log.info('a backup task was interrupted', { cause: describeError(error) }),
      )
      .finally(() => (this.#isWorking = false))
  }

  async #attempt(): Promise<void> {
    const { core, clock, blobs, volumeClient } = this.#options
    const { volumeStore } = this.#options.engine
    const { store, enrol } = core
    const found = await readRecord(store, backupTasks, 'current')
    if (found?.value.machine !== enrol.machineId || found.value.endedMs !== undefined) return
    const task = { ...found.value, attempts: found.value.attempts + 1 }
    const stop = new AbortController()
    const signal = AbortSignal.any([stop.signal, this.#options.signal])
    const notes: string[] = []
    const update = (fields: Partial<BackupTask>): Promise<void> =>
      this.#commit(task, stop, async (stored) => {
        const next = { ...stored.value, ...fields, notes: boundedNotes(notes) }
        if (next.warnings !== undefined) next.warnings = boundedNotes(next.warnings)
        const then = sameJson(next, stored.value) ? [] : [backupTasks.put(next, 'current')]
        return { value: undefined, compare: [unchanged(stored.key, stored)], then }
      })
    let cause: unknown
    try {
      await update({ attempts: task.attempts })
      if (task.attempts > attemptsMax)
        throw new JangadaError('JGD_BACKUP_INTERRUPTED', `it was interrupted ${attemptsMax} times`)
      await releaseOperations(store)
      const backups = new Backups(await this.#open(task.sealed ?? '', signal), enrol.clusterId)
      const report = async (): Promise<void> => {
        for (; !signal.aborted; await sleep(clock, progressEveryMs, signal))
          await update({ bytes: backups.bytes }).catch(() => {})
      }
      void report()
      const work = {
        ...enrol,
        store,
        task,
        backups,
        blobs,
        volumeClient,
        volumeStore,
        signal,
        notes,
        update,
        unlockOnOtherVoters: () => this.#unlockOnOtherVoters(task),
      }
      await { backup: backUp, verify, restore }[task.kind](work)
    } catch (error) {
      if (signal.aborted || isTransient(error)) return stop.abort()
      cause = error
    }
    await update({})
      .then(() => this.#commit(task, stop, (stored) => decideEnd(enrol, stored, cause)))
      .finally(() => stop.abort())
  }

  /** Waits for a quorum. Aborts `stop` and rejects if the task is no longer this machine's. */
  async #commit(
    { id, machine }: BackupTask,
    stop: AbortController,
    decide: (stored: Stored<BackupTask>) => Promise<Decision<undefined>>,
  ): Promise<void> {
    const { core, clock, signal } = this.#options
    const { store } = core
    for (; ; await sleep(clock, progressEveryMs, signal)) {
      try {
        return await decideAndCommit(store, async () => {
          const stored = await readRecord(store, backupTasks, 'current')
          const { value } = stored ?? {}
          if (value?.id !== id || value.machine !== machine || value.endedMs !== undefined)
            stop.abort()
          stop.signal.throwIfAborted()
          return decide(stored as Stored<BackupTask>)
        })
      } catch (error) {
        if (!isTransient(error) || signal.aborted || stop.signal.aborted) throw error
      }
    }
  }
}
