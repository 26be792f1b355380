/**
 * Restores a backup into a running cluster. It creates the records that are missing, and changes no others, so it can be
 * repeated. The records of volumes come first and say `missing`, so units wait until an import has brought their data.
 */
import { sameJson } from '../../base/encoding/same-json.ts'
import { JangadaError } from '../../base/errors.ts'
import { machineId, matchesMachineId } from '../../base/ids.ts'
import { listNames } from '../../base/text/text.ts'
import { serviceNameOf } from '../../base/units/projects.ts'
import { utcText } from '../../base/units/schedules.ts'
import { serviceOf } from '../../base/units/services.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { ProjectRecord } from '../../core/records/schemas/project.ts'
import type { TokenRecord } from '../../core/records/schemas/trust.ts'
import type { StoredUnit, VolumeRecord } from '../../core/records/schemas/unit.ts'
import { maxOperationsPerTransaction, maxValueBytes } from '../../core/store/types.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../cluster-state/record-access.ts'
import { readCa } from '../enrol/ca.ts'
import { awaitOperation } from '../volumes/client.ts'
import { readVolumeModel, type VolumeModel } from '../volumes/operations.ts'
import type { Manifest } from './manifests.ts'
import {
  blobsOf,
  bytesOf,
  filesOf,
  parseRecords,
  recordsFile,
  recordsOf,
  type Saved,
  type SavedRecords,
  serviceOfKey,
  withSealed,
} from './records.ts'
import { forEachBundle, requireNoErrors, type Work } from './work.ts'

/** No machine has this id. */
const nowhere = '0'.repeat(32)

export async function restore(work: Work): Promise<void> {
  const { backups, task, notes } = work
  const { backup, manifest } = await backups.find(task.backup)
  await work.update({ backup: backup.id, step: 'records and files' })
  const saved = await parseRecords(backups.readPart(manifest, recordsFile))
  const records = await select(work, manifest, saved)
  const volumes = [...new Set(recordsOf(records, keyspace.volumes).map(({ name }) => name))]
  const isSaved = (name: string): boolean => Object.hasOwn(manifest.parts, `${name}.tar`)
  const pending = volumes.filter((name) => isSaved(name) && !task.restored.includes(name))
  const { model } = await readVolumeModel(work)
  const existing = pending.filter((name) => hasData(model, name))
  // A later attempt may meet a volume that the last one has restored but not recorded.
  if (existing.length > 0 && task.existing === undefined && task.attempts === 1) {
    const message = `the cluster has these volumes already: ${listNames(existing)}`
    throw new JangadaError('JGD_VOLUME_EXISTS', message)
  }
  const kept = task.existing === 'replace' ? [] : existing
  if (kept.length > 0) notes.push(`These volumes were kept as they are: ${listNames(kept)}`)
  const absent = volumes.filter((name) => !isSaved(name) && !hasData(model, name))
  if (absent.length > 0)
    notes.push(
      `The backup lacks ${listNames(absent)}. Their units wait until you import the data, or run "jangada volume forget NAME"`,
    )
  await noteUnknownMachines(work, records)
  await restoreBlobs(work, manifest, records)
  await restoreRecords(work, manifest, records, model)
  const imported = pending.filter((name) => !kept.includes(name))
  await restoreVolumes(work, manifest, imported)
  notes.unshift(`Backup ${backup.id} of ${utcText(backup.startedMs)} is restored`)
}

/** The standbys of a set may have the data that its owner has lost. */
const hasData = (model: VolumeModel, name: string): boolean =>
  model.recordsOf([name]).some(({ value }) => value.state !== 'missing') ||
  model.situationOf(name).sets.length > 0

/** The records of the task's volume or project, or all. Rejects with JGD_NOT_FOUND. */
async function select({ task, clock }: Work, { parts }: Manifest, all: SavedRecords) {
  const { volume, project } = task
  if ((volume ?? project) === undefined) return all
  const projectKey = keyspace.projects.prefix + project
  const { history = [] } = (all.get(projectKey) ?? {}) as Partial<ProjectRecord>
  if (volume === undefined ? history.length === 0 : !Object.hasOwn(parts, `${volume}.tar`)) {
    const what = volume === undefined ? `project ${project}` : `volume ${volume}`
    throw new JangadaError('JGD_NOT_FOUND', `the backup has no ${what}`)
  }
  const services = new Set(servicesOf(project ?? '', history))
  const keys = new Set([projectKey])
  const [secrets, volumes] = [history.flatMap((each) => each.secrets), new Set([volume])]
  for await (const [name, file] of filesOf(all, clock)) {
    if (!services.has(serviceOf(name))) continue
    secrets.push(...file.secrets)
    for (const each of file.needs.volumes ?? []) volumes.add(each)
  }
  for (const each of recordsOf(all, keyspace.schedules))
    if (project && each.project === project) keys.add(keyspace.schedules.key(each.name))
  for (const name of secrets) keys.add(keyspace.secrets.key(name))
  for (const { machine, name } of recordsOf(all, keyspace.volumes))
    if (volumes.has(name)) keys.add(keyspace.volumes.key(machine, name))
  return new Map([...all].filter(([key]) => keys.has(key) || services.has(serviceOfKey(key) ?? '')))
}

const servicesOf = (project: string, history: ProjectRecord['history']): string[] =>
  history.flatMap(({ services }) => services.map((each) => serviceNameOf(project, each)))

/** Files name machines by id, so a rule misses a new machine that only has the name of an old one. */
async function noteUnknownMachines({ store, clock, notes }: Work, records: SavedRecords) {
  const machines = await listRecords(store, keyspace.machines, 'local')
  const isUnknown = (id: string | undefined): boolean =>
    id !== undefined && !machines.some(({ value }) => matchesMachineId(id, machineId(value.id)))
  const services = new Set<string>()
  for await (const [name, { rules }] of filesOf(records, clock))
    if (rules && [rules.machineId, ...rules.excludedMachineIds].some(isUnknown))
      services.add(serviceOf(name))
  if (services.size > 0)
    notes.push(
      `These services require or exclude machines that this cluster does not have: ${listNames([...services])}. Deploy them again`,
    )
}

async function restoreBlobs(work: Work, manifest: Manifest, records: SavedRecords): Promise<void> {
  const { backups, blobs, clock } = work
  for (const digest of (await blobsOf(records, clock)).all) {
    const file = `${digest}.blob`
    if (!Object.hasOwn(manifest.parts, file)) continue
    if (!(await blobs.exists(digest))) await blobs.receive(backups.readPart(manifest, file), digest)
    await blobs.replicate(digest)
  }
}

async function restoreRecords(
  work: Work,
  manifest: Manifest,
  records: SavedRecords,
  model: VolumeModel,
): Promise<void> {
  const { store, notes } = work
  const isNewCluster = manifest.clusterId !== work.clusterId
  const settings = records.get(keyspace.clusterSettings.key('cluster'))
  if (settings && isNewCluster) await restoreSettings(work, settings as ClusterSettingsRecord)
  // The cluster's own version of a project or a service stays whole.
  const [projects, services] = [
    await listRecords(store, keyspace.projects, 'linearizable'),
    await listRecords(store, keyspace.services, 'local'),
  ]
  const differs = ({ key, value }: { key: string; value: object }): boolean =>
    records.has(key) && !sameJson(records.get(key), value)
  const deployed = projects.filter(differs).map(({ value }) => value.name)
  if (deployed.length > 0)
    notes.push(`These projects were deployed since, and stay so: ${listNames(deployed)}`)
  const skipped = new Set<string | undefined>([
    ...services.filter(differs).map(({ value }) => value.name),
    ...recordsOf(records, keyspace.projects).flatMap(({ name, history }) =>
      deployed.includes(name) ? servicesOf(name, history) : [],
    ),
  ])
  const adapted = [...records]
    .filter(([, value]) => !deployed.includes((value as { project?: string }).project ?? ''))
    .flatMap(([key, value]) => adapt(key, value, model, isNewCluster))
  // The rollout controller deletes a revision to which nothing points, so each service arrives in one piece.
  const groups = Map.groupBy(adapted, ([key]) => serviceOfKey(key))
  await createMissing(work, groups.get(undefined) ?? [])
  for (const [service, group] of groups)
    if (service !== undefined && !skipped.has(service)) await createMissing(work, group)
}

type Entry = readonly [key: string, value: Saved]

/** Removes what refers to the machines of the backup's time. */
function adapt(key: string, value: Saved, model: VolumeModel, isNewCluster: boolean): Entry[] {
  const is = ({ prefix }: { readonly prefix: string }): boolean => key.startsWith(prefix)
  if (is(keyspace.volumes)) {
    const [old, name] = keyspace.volumes.partsOf(key)
    if (model.situationOf(name).records.length > 0) return []
    // A machine without a disk would create the volume empty.
    const machine = model.machines.machine(old)?.durable === false ? nowhere : old
    const cleared = { operation: undefined, isLocked: undefined, state: 'missing', machine }
    // A failed import deletes a missing volume's record if it names no unit.
    const unit = (value as VolumeRecord).unit || '-'
    return [[keyspace.volumes.key(machine, name), { ...(value as object), ...cleared, unit }]]
  }
  if (is(keyspace.units)) {
    // With a hold, the rollout controller starts the unit only after its dependencies.
    const { desired, ended } = value as StoredUnit
    const hold = desired === 'launched' && !ended ? 'waits for its restore' : undefined
    return [[key, { ...(value as object), hold }]]
  }
  if (is(keyspace.floatingAddresses)) return [[key, { ...(value as object), holder: undefined }]]
  // The cluster of the backup may have revoked them since. A join token names the old cluster.
  const isRevoked = (is(keyspace.tokens) || is(keyspace.users)) && !isNewCluster
  const isJoinToken = is(keyspace.tokens) && (value as TokenRecord).scope === 'machine'
  return isRevoked || isJoinToken || is(keyspace.clusterSettings) ? [] : [[key, value]]
}

/** The settings that an operator has made in the new cluster stay, and so does its number of voters. */
async function restoreSettings(work: Work, old: ClusterSettingsRecord): Promise<void> {
  const { store, crypto, clusterId, notes } = work
  await commitAndAwaitApplied(store, async () => {
    const now = await readRecord(store, keyspace.clusterSettings, 'cluster')
    const merged = { ...old, ...now?.value, admission: old.admission, status: old.status }
    const then = [keyspace.clusterSettings.put(merged, 'cluster')]
    const compare = [unchanged(keyspace.clusterSettings.key('cluster'), now)]
    return { value: undefined, compare, then }
  })
  const pin = crypto.keyHashOf((await readCa(store)).value.certificatePem)
  notes.push(
    `API tokens work again when you replace their first three parts with A1.${clusterId}.${pin}`,
    'Users need certificates from the new CA: jangada cluster user add NAME --replace',
  )
  if ((await listRecords(store, keyspace.backupTargets, 'local')).length === 0)
    notes.push('This cluster makes no backups until you run "jangada backup add"')
}

/** Writes the entries whose keys do not exist, in order, and in as few transactions as possible. */
async function createMissing(work: Work, entries: readonly Entry[]): Promise<void> {
  const { store, crypto, signal } = work
  for (let next = 0; next < entries.length;) {
    signal.throwIfAborted()
    next = await commitAndAwaitApplied(store, async () => {
      const ca = await readCa(store)
      const key = crypto.publicKeyOf(ca.value.certificatePem)
      const then = []
      let [at, bytes] = [next, 0]
      for (const [name, saved] of entries.slice(next, next + maxOperationsPerTransaction / 4)) {
        const value = bytesOf((await withSealed(saved, (plain) => crypto.seal(key, plain))) ?? '')
        bytes += value.length + 6 * name.length
        if (bytes > maxValueBytes && at > next) break
        const { items } = await store.range({ key: name, keysOnly: true }, 'local')
        if (items.length === 0) then.push({ kind: 'put', key: name, value } as const)
        at += 1
      }
      const compare = [unchanged(ca.key, ca), ...then.map((put) => unchanged(put.key, undefined))]
      return { value: at, compare, then }
    })
  }
}

async function restoreVolumes(work: Work, manifest: Manifest, volumes: readonly string[]) {
  const { backups, volumeClient, task, notes, signal } = work
  const [restored, isOwnerOff] = [[...task.restored], task.isOwnerOff === true]
  const errors = await forEachBundle(
    work,
    volumes,
    (volume, imported) => ({ kind: 'import', volume, imported, isOwnerOff }),
    async (operation, imported) => {
      for (const name of imported)
        await volumeClient.upload(
          operation,
          name,
          backups.readPart(manifest, `${name}.tar`),
          signal,
        )
      await awaitOperation(work, operation.id, signal)
      restored.push(...imported)
      await work.update({ restored: [...restored] })
      const machine = await readLocalRecord(work.store, keyspace.machines, operation.to)
      notes.push(`${listNames(imported)}: restored on ${machine?.value.name}`)
    },
  )
  requireNoErrors(errors, 'cannot restore', 'repeat the command with "--existing keep"')
}
