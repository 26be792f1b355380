/** Makes a backup, and verifies one. */
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { globMatches } from '../../base/text/glob.ts'
import { listNames } from '../../base/text/text.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { utcText } from '../../base/units/schedules.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { BackupSettings } from '../../core/records/schemas/backup.ts'
import { stoppingUnitsOf } from '../../core/volumes/bundles.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import { awaitOperation } from '../volumes/client.ts'
import { backupsOf, type Manifest } from './manifests.ts'
import {
  blobsOf,
  formatRecords,
  parseRecords,
  readCluster,
  recordsFile,
  recordsOf,
  type SavedRecords,
} from './records.ts'
import { targetKeyOf } from './tasks.ts'
import { forEachBundle, requireNoErrors, type Work } from './work.ts'

export const isChosen = ({ volumes, excluded }: BackupSettings, name: string): boolean =>
  !isHostPathsVolume(name) &&
  volumes.some((each) => globMatches(each, name)) &&
  !excluded.some((each) => globMatches(each, name))

/** If a volume or a blob cannot be read, it stores all others as a partial backup, and then rejects. */
export async function backUp(work: Work): Promise<void> {
  const { backups, notes, clusterId, clock, store, task, signal } = work
  const target = await readRecord(store, keyspace.backupTargets, targetKeyOf(task.url))
  if (target === undefined) throw new JangadaError('JGD_NOT_FOUND', 'the target was removed')
  const { settings } = target.value
  const manifest: Manifest = { v: 1, clusterId, startedMs: clock.wallMs(), parts: {}, missing: [] }
  await backups.repository.unlock()
  let id: string | undefined
  try {
    await work.update({ step: 'records and files' })
    const records = await readCluster(work)
    await backups.writePart(manifest, recordsFile, formatRecords(records))
    const errors = new Map([
      ...(await writeBlobs(work, manifest, records)),
      ...(await writeVolumes(work, manifest, records, settings)),
    ])
    await work.update({ step: 'manifest' })
    id = await backups.writeManifest({ ...manifest, missing: [...errors.keys()] })
    requireNoErrors(errors, `backup ${id} is partial, and lacks`, 'run "jangada backup run"')
    notes.unshift(`Backup ${id} is complete`)
  } finally {
    // Also after a failure, whose parts may be what fills the target.
    await work.update({ step: 'removing old backups' })
    await backups.prune(settings.keep, id).catch((error: unknown) => {
      if (!signal.aborted) notes.push(`Old backups were not removed: ${describeError(error)}`)
    })
  }
}

/** A blob never changes, so the parts of the last backup are used again. */
async function writeBlobs(work: Work, manifest: Manifest, records: SavedRecords) {
  const { backups, blobs, clusterId, clock, signal } = work
  const { needed, all } = await blobsOf(records, clock)
  const snapshots = all.size === 0 ? [] : await backups.repository.list()
  const last = backupsOf(snapshots).find((each) => each.clusterId === clusterId)
  const earlier = last && (await backups.readManifest(last.id))
  const errors = new Map<string, JangadaError>()
  for (const digest of all) {
    const file = `${digest}.blob`
    const part = earlier?.parts[file]
    if (part && snapshots.some(({ id }) => id === part.snapshot)) manifest.parts[file] = part
    else
      await blobs
        .read(digest, (chunks) => backups.writePart(manifest, file, chunks), signal)
        .catch((error: unknown) => {
          if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
          if (needed.has(digest)) errors.set(file, error)
        })
  }
  return errors
}

function writeVolumes(
  work: Work,
  manifest: Manifest,
  records: SavedRecords,
  settings: BackupSettings,
) {
  const { backups, volumeClient, notes, signal } = work
  const names = recordsOf(records, keyspace.volumes).map(({ name }) => name)
  return forEachBundle(
    work,
    names.filter((name) => isChosen(settings, name)),
    (volume, exported) => ({ kind: 'export', volume, exported }),
    async ({ id }, chosen, bundle) => {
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
    },
  )
}

/** Checks the structure of the whole repository, and reads every byte of one backup. */
export async function verify(work: Work): Promise<void> {
  const { backups, task, notes } = work
  const { backup, manifest } = await backups.find(task.backup)
  await work.update({ step: 'repository' })
  await backups.repository.check()
  for (const file of Object.keys(manifest.parts)) {
    await work.update({ step: file })
    const chunks = backups.readPart(manifest, file)
    if (file === recordsFile) await parseRecords(chunks)
    else for await (const _ of chunks);
  }
  const state = backup.isComplete ? 'intact' : `intact, but lacks ${listNames(manifest.missing)}`
  notes.push(`Backup ${backup.id} of ${utcText(backup.startedMs)} is ${state}`)
}
