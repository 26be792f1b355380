/** Makes a backup, and verifies one. */
import { omissionLines } from '../../base/backups/omissions.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import { utcText } from '../../base/units/schedules.ts'
import { describeBackup } from '../../core/backups/choice.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import { type BackupSettings, savedVolumesMax } from '../../core/records/schemas/backup.ts'
import type { VolumeOperation } from '../../core/records/schemas/volume.ts'
import { type Bundle, stoppingUnitsOf } from '../../core/volumes/bundles.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import { awaitOperation, readOperation } from '../volumes/client.ts'
import { findBackup } from './choice.ts'
import { readCoverage } from './coverage.ts'
import {
  backupsOf,
  damagedError,
  type Inspected,
  lackedBy,
  lostOf,
  type Manifest,
  recordsFile,
  unprotectedOf,
  volumesIn,
} from './manifests.ts'
import {
  blobsOf,
  formatRecords,
  needsOfProjects,
  parseRecords,
  partsOf,
  readCluster,
  type SavedRecords,
} from './records.ts'
import { removeOldBackups } from './retention.ts'
import { targetKeyOf, verifiesTarget } from './tasks.ts'
import { endsAttempt, forEachBundle, requireNoErrors, type Work } from './work.ts'

/** After a node has restarted, the second export may begin before the machine counts as lost, and fail too. */
const exportAttemptsMax = 3

const backUpAgainHint = ({ url }: Work['task']): string => `run "jangada backup run ${url}"`

/** If a volume or a blob cannot be read, it stores all others as a partial backup, and then rejects. */
export async function backUp(work: Work): Promise<void> {
  const { backups, notes, store, task } = work
  const target = await readRecord(store, keyspace.backupTargets, targetKeyOf(task.url))
  if (target === undefined) throw new JangadaError('JGD_NOT_FOUND', 'the target was removed')
  const { isStillLocked } = await backups.repository.unlock()
  if (isStillLocked) await work.unlockOnOtherVoters()
  let id: string | undefined
  try {
    const { manifest, errors } = await writeParts(work, target.value.settings)
    await work.update({ step: 'manifest' })
    id = await backups.writeManifest(manifest)
    await requireStoredParts(work, id, manifest)
    requireNoErrors(errors, `backup ${id} is partial, and lacks`, backUpAgainHint(task))
    const { revision } = manifest
    const volumes = volumesIn({ manifest, lost: [] })
    await work.update({
      saved: volumes.length > savedVolumesMax ? { revision } : { revision, volumes },
    })
    const isComplete = unprotectedOf(manifest.leftOut).length === 0
    notes.unshift(
      `Backup ${id} is ${isComplete ? 'complete' : 'limited: units keep data that it does not have'}`,
    )
  } finally {
    // Also after a failure, whose parts may be what fills the target.
    await removeOldBackups(work, target.value, id)
  }
}

/** Until its manifest is written, a part looks like a leftover to whoever cleans the repository up. */
async function requireStoredParts({ backups, task }: Work, id: string, { parts }: Manifest) {
  let unreadable: readonly string[] = []
  // The removal of old backups reports a list that fails.
  const snapshots = await backups.repository
    .list((ids) => (unreadable = ids))
    .catch(() => undefined)
  if (snapshots === undefined) return
  const lost = lostOf(parts, new Set([...snapshots.map((each) => each.id), ...unreadable]))
  if (lost.length === 0) return
  const message = `backup ${id} is partial: the target has lost ${listNames(lost)}`
  throw new JangadaError('JGD_BACKUP_DAMAGED', message, { hint: backUpAgainHint(task) })
}

/** Resolves with their manifest, and with the errors of the volumes and blobs that could not be read. */
async function writeParts(work: Work, settings: BackupSettings) {
  const { backups, notes, clusterId, clock, store } = work
  const startedMs = clock.wallMs()
  await work.update({ step: 'records and files' })
  const { revision } = await store.range({ key: keyspace.systemPrefix }, 'linearizable')
  const records = await readCluster(work)
  const { last, lastRevision } = await readLastBackup(work)
  const { volumes, leftOut } = await readCoverage(work, settings)
  notes.push(...omissionLines(leftOut))
  const needs = await needsOfProjects(records, clock)
  const manifest: Manifest = {
    v: 1,
    clusterId,
    startedMs,
    // The store's revision falls if the voters' disks are set back, as with snapshots of virtual machines.
    revision: Math.max(revision, lastRevision + 1),
    parts: {},
    missing: [],
    leftOut: [...leftOut],
    projects: [...needs].map(([name, each]) => ({ name, files: partsOf(each) })),
  }
  await backups.writePart(manifest, recordsFile, formatRecords(records))
  const blobErrors = await writeBlobs(work, manifest, records, last)
  const volumeErrors = await writeVolumes(work, manifest, volumes)
  manifest.missing = [
    ...blobErrors.keys(),
    ...[...volumeErrors.keys()].map((name) => `${name}.tar`),
  ]
  return { manifest, errors: new Map([...blobErrors, ...volumeErrors]) }
}

/** `last` is undefined also if it cannot be read, which must not prevent a new backup. */
async function readLastBackup({ backups, clusterId }: Work) {
  const snapshots = await backups.repository.list(() => undefined)
  const newest = backupsOf(snapshots).find((each) => each.clusterId === clusterId)
  const listed = new Set(snapshots.map(({ id }) => id))
  const last = newest && (await backups.inspect(newest, listed).catch(() => undefined))
  return { last, lastRevision: newest?.revision ?? 0 }
}

/** A blob never changes, so the parts of the last backup are used again. */
async function writeBlobs(
  work: Work,
  manifest: Manifest,
  records: SavedRecords,
  last: Inspected | undefined,
) {
  const { backups, blobs, clock, signal } = work
  const { needed, all } = await blobsOf(records, clock)
  const errors = new Map<string, JangadaError>()
  for (const digest of all) {
    const file = `${digest}.blob`
    const part = last?.manifest.parts[file]
    if (part && !last.lost.includes(file)) manifest.parts[file] = part
    else
      await blobs
        .read(digest, (chunks) => backups.writePart(manifest, file, chunks), signal)
        .catch((error: unknown) => {
          if (!isJangadaError(error) || signal.aborted || endsAttempt(error)) throw error
          if (needed.has(digest)) errors.set(file, error)
        })
  }
  return errors
}

/** Resolves with the errors, by volume. */
async function writeVolumes(work: Work, manifest: Manifest, volumes: readonly string[]) {
  const errors = new Map<string, JangadaError>()
  let pending = volumes
  for (let attempt = 0; attempt < exportAttemptsMax && pending.length > 0; attempt += 1) {
    const repeated: string[] = []
    const failed = await forEachBundle(
      work,
      pending,
      (volume, exported) => ({ kind: 'export', volume, exported }),
      (operation, chosen, bundle) =>
        writeBundle(work, manifest, operation, chosen, bundle).catch(async (error: unknown) => {
          repeated.push(...(await volumesToRepeat(work, manifest, operation, chosen, error)))
          throw error
        }),
    )
    for (const name of pending) errors.delete(name)
    for (const [name, error] of failed) errors.set(name, error)
    pending = repeated
  }
  for (const { name } of manifest.leftOut) errors.delete(name)
  return errors
}

async function writeBundle(
  work: Work,
  manifest: Manifest,
  { id }: VolumeOperation,
  chosen: readonly string[],
  bundle: Bundle,
): Promise<void> {
  const { backups, volumeClient, notes, signal } = work
  const ready = await awaitOperation(work, id, signal)
  const { stoppedMs, resumedMs = 0 } = ready
  if (stoppedMs !== undefined && stoppingUnitsOf(bundle).length > 0) {
    const seconds = ((resumedMs - stoppedMs) / 1000).toFixed(1)
    notes.push(`The units of ${listNames(chosen)} were stopped for ${seconds} s`)
  }
  // The volumes of a bundle belong together, so the manifest gets all of them or none.
  const draft = { ...manifest, parts: {} }
  for (const name of chosen)
    await backups.writePart(draft, `${name}.tar`, volumeClient.read(ready, name, signal))
  Object.assign(manifest.parts, draft.parts)
}

/**
 * The volumes of a failed export that another one may get. Only its machine knows that a volume which a unit mounts by its
 * name alone has a driver or options. The manifest then leaves that volume out.
 */
async function volumesToRepeat(
  { store, volumeClient, notes }: Work,
  { leftOut }: Manifest,
  { id, from }: VolumeOperation,
  chosen: readonly string[],
  error: unknown,
): Promise<readonly string[]> {
  if (isJangadaError(error, 'JGD_VOLUME_INTERRUPTED'))
    return (await readOperation(store, id)).value.isCancelled === true ? [] : chosen
  const isTied = (cause: unknown): boolean => isJangadaError(cause, 'JGD_VOLUME_TIED')
  if (!isTied(error)) return []
  const tied: string[] = []
  for (const name of chosen)
    if (await volumeClient.measure(from, name).then(() => false, isTied)) tied.push(name)
  const omissions = tied.map((name) => ({ name, reason: 'driver' as const }))
  leftOut.push(...omissions)
  notes.push(...omissionLines(omissions))
  return tied.length === 0 ? [] : chosen.filter((name) => !tied.includes(name))
}

/** A restore passes over a backup that is gone or has lost a part. An intact older one must not hide that loss. */
async function requireLastSuccess({ store, task, clusterId }: Work, found: Inspected) {
  const target = (await readRecord(store, keyspace.backupTargets, targetKeyOf(task.url)))?.value
  if (target?.success === undefined || !verifiesTarget(task, target)) return
  if (found.clusterId === clusterId && found.revision >= target.success.revision) return
  const message = `the target has lost all or part of the backup of ${utcText(target.success.startedMs)}; a restore would take ${describeBackup(found)}`
  const hint = `${backUpAgainHint(task)}, and then "jangada backup verify ${task.url}"`
  throw new JangadaError('JGD_BACKUP_DAMAGED', message, { hint })
}

/** The repository proves only that it has what it was given. This applies the tests of a restore. */
async function checkPart(work: Work, file: string, chunks: Bytes): Promise<void> {
  if (file === recordsFile) {
    await parseRecords(chunks)
    return
  }
  if (file.endsWith('.blob')) {
    // The backup has checked the digest.
    for await (const _ of chunks);
    return
  }
  try {
    await work.volumeStore.checkArchive(chunks, work.signal)
  } catch (error) {
    const isRefused =
      isJangadaError(error, 'JGD_COMMAND_FAILED') || isJangadaError(error, 'JGD_VOLUME_INCOMPLETE')
    throw isRefused ? damagedError(`${file}: ${describeError(error)}`) : error
  }
}

/** Checks the structure of the whole repository, and reads every byte of one backup. */
export async function verify(work: Work): Promise<void> {
  const { backups, notes } = work
  const { backup, warnings } = await findBackup(work)
  const { manifest } = backup
  await work.update({ warnings, step: 'repository' })
  await requireLastSuccess(work, backup)
  // This reads the index from the target, like a new cluster. The other calls may take it from the voter's cache.
  await backups.repository.check()
  for (const file of Object.keys(manifest.parts)) {
    await work.update({ step: file })
    await checkPart(work, file, backups.readPart(manifest, file))
  }
  const lacked = lackedBy(backup)
  const state = lacked.length === 0 ? 'intact' : `intact, but lacks ${listNames(lacked)}`
  notes.push(`Backup ${describeBackup(backup)} is ${state}`, ...omissionLines(manifest.leftOut))
}
