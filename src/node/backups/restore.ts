/**
 * Restores a backup into a running cluster. It creates the records that are missing, and changes no others, so it can be
 * repeated. No unit that it creates may start on other data than the backup's, so it works in this order:
 * 1. It replaces the data of volumes that a unit could use at once.
 * 2. It creates the records. Those of volumes come first and say `missing`, so their units wait.
 * 3. It imports the other volumes. They need a machine, which is chosen by the rules of their units.
 */
import { omissionLines } from '../../base/backups/omissions.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { JangadaError } from '../../base/errors.ts'
import { machineId, matchesMachineId } from '../../base/ids.ts'
import { listNames } from '../../base/text/text.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { serviceOf } from '../../base/units/services.ts'
import { describeBackup } from '../../core/backups/choice.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { BackupTask } from '../../core/records/schemas/backup.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { ProjectRecord } from '../../core/records/schemas/project.ts'
import type { TokenRecord } from '../../core/records/schemas/trust.ts'
import { nameOrId } from '../../core/trust/token-name.ts'
import type { StoredUnit, VolumeRecord } from '../../core/records/schemas/unit.ts'
import { maxOperationsPerTransaction, maxValueBytes } from '../../core/store/types.ts'
import { isOrphaned } from '../../core/volumes/begin.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../cluster-state/record-access.ts'
import { readCa } from '../enrol/ca.ts'
import { listTokens } from '../enrol/tokens.ts'
import { awaitOperation } from '../volumes/client.ts'
import { readVolumeModel, type VolumeModel } from '../volumes/operations.ts'
import { describeAsked, findBackup, hintIfAbsent } from './choice.ts'
import { type Inspected, type Manifest, recordsFile, volumesIn } from './manifests.ts'
import {
  blobsOf,
  bytesOf,
  filesOf,
  needsOfProjects,
  parseRecords,
  recordsOf,
  type Saved,
  type SavedRecords,
  serviceOfKey,
  servicesOf,
  withSealed,
} from './records.ts'
import { forEachBundle, requireNoErrors, type Work } from './work.ts'

/** No machine has this id. */
const nowhere = '0'.repeat(32)

export async function restore(work: Work): Promise<void> {
  const { backups, task, notes } = work
  const { backup, warnings } = await findBackup(work)
  const { manifest } = backup
  await work.update({ backup: backup.id, step: 'records and files' })
  const saved = await parseRecords(backups.readPart(manifest, recordsFile))
  const records = await select(work, backup, saved)
  const recorded = new Set(recordsOf(records, keyspace.volumes).map(({ name }) => name))
  const volumes = task.as === undefined ? [...recorded] : [task.as]
  const inBackup = new Set(volumesIn(backup))
  const isSaved = (name: string): boolean => inBackup.has(sourceOf(task, name))
  const pending = volumes.filter((name) => isSaved(name) && !task.restored.includes(name))
  const { model } = await readVolumeModel(work)
  const existing = pending.filter((name) => hasData(model, name))
  // A later attempt may meet a volume that the last one has restored but not recorded.
  if (existing.length > 0 && task.existing === undefined && task.attempts === 1)
    throw existsError(task, existing)
  if (task.existing === 'replace') requireUnshared(task, backup, saved, model, existing)
  const origin =
    backup.clusterId === work.clusterId ? '' : ` from cluster ${backup.clusterId.slice(0, 8)}`
  const title = `Backup ${describeBackup(backup)}${origin}`
  const unsaved = volumes.filter((name) => !isSaved(name) && !isHostPathsVolume(name))
  if (unsaved.length > 0) warnings.push(`Backup ${backup.id} has no data of ${listNames(unsaved)}`)
  await work.update({ warnings })
  if (task.isDryRun === true) return void notes.push(`${title} is used`)
  const kept = task.existing === 'replace' ? [] : existing
  if (kept.length > 0) notes.push(`These volumes were kept as they are: ${listNames(kept)}`)
  const absent = volumes.filter((name) => !isSaved(name) && !hasData(model, name))
  if (absent.length > 0)
    notes.push(
      `The backup lacks ${listNames(absent)}. Their units wait until you restore each with --volume from an earlier backup, import its data, or run "jangada volume forget NAME"`,
    )
  notes.push(...omissionLines(unnamedDataOf(manifest, records)))
  await noteUnknownMachines(work, records)
  await restoreBlobs(work, manifest, records)
  const imported = pending.filter((name) => !kept.includes(name))
  await restoreInOrder(work, backup, records, imported)
  notes.unshift(`${title} is restored`)
}

async function restoreInOrder(
  work: Work,
  backup: Inspected,
  records: SavedRecords,
  volumes: readonly string[],
): Promise<void> {
  const { model } = await readVolumeModel(work)
  const usable = volumes.filter((name) => isUsable(model, name))
  const unusable = volumes.filter((name) => !usable.includes(name))
  const restored = [...work.task.restored]
  const hint = repeatHint(work.task, backup.id)
  const firstErrors = await restoreVolumes(work, backup, usable, restored)
  if (firstErrors.size > 0 && (await lacksServices(work, records))) {
    const rest = `After that, restore the services with "--backup ${backup.id} --existing keep"`
    requireNoErrors(firstErrors, 'cannot restore', `${hint}. ${rest}`)
  }
  await restoreRecords(work, backup.manifest, records)
  const laterErrors = await restoreVolumes(work, backup, unusable, restored)
  requireNoErrors(new Map([...firstErrors, ...laterErrors]), 'cannot restore', hint)
}

/** Whether the restore would create a service or a schedule. */
async function lacksServices({ store }: Work, records: SavedRecords): Promise<boolean> {
  const services = await listRecords(store, keyspace.services, 'linearizable')
  const schedules = await listRecords(store, keyspace.schedules, 'local')
  const present = new Set([...services, ...schedules].map(({ key }) => key))
  const prefixes = [keyspace.services.prefix, keyspace.schedules.prefix]
  return records
    .keys()
    .some((key) => prefixes.some((each) => key.startsWith(each)) && !present.has(key))
}

/** Whether a unit could start now with the data that the volume has. */
function isUsable(model: VolumeModel, name: string): boolean {
  const { records, machine } = model.situationOf(name)
  return (
    records.some((each) => each.name === name) &&
    records.every((each) => each.state !== 'missing' && machine(each.machine)?.status === 'ready')
  )
}

/** The volume of the backup whose data the volume `name` gets. */
const sourceOf = ({ volume }: BackupTask, name: string): string => volume ?? name

/** What the backup has left out of these services. They start without it. */
function unnamedDataOf({ leftOut }: Manifest, records: SavedRecords) {
  const services = new Set(recordsOf(records, keyspace.services).map(({ name }) => name))
  return leftOut.filter(({ name }) => services.has(name.split(':')[0] ?? '') && name.includes(':'))
}

/** The hint offers to replace only a volume that the request names. */
function existsError({ volume, as }: BackupTask, existing: readonly string[]): JangadaError {
  const message = `the cluster has these volumes already: ${listNames(existing)}`
  const replace = `to replace the data of ${as ?? volume} itself, add --existing replace`
  const beside = 'to restore into another volume, give its name with --as'
  const keep =
    'to restore only what is missing, add --existing keep. To restore one of these, name it with --volume'
  const hint = volume === undefined ? keep : `${beside}; ${replace}`
  return new JangadaError('JGD_VOLUME_EXISTS', message, { hint })
}

/** A project may mount the volume of another one, as staging does to read production's data. Throws JGD_VOLUME_EXISTS. */
function requireUnshared(
  { project }: BackupTask,
  { manifest }: Inspected,
  saved: SavedRecords,
  model: VolumeModel,
  replaced: readonly string[],
): void {
  const record = recordsOf(saved, keyspace.projects).find(({ name }) => name === project)
  if (record === undefined) return
  const services = new Set(servicesOf(record))
  const others = manifest.projects.filter(({ name }) => name !== project)
  const isShared = (volume: string): boolean =>
    others.some(({ files }) => files.includes(`${volume}.tar`)) ||
    model
      .situationOf(volume)
      .bundle.users.some(
        ({ name, volumes, isTransient }) =>
          volumes.includes(volume) && !isTransient && !services.has(serviceOf(name)),
      )
  const shared = replaced.filter(isShared)
  if (shared.length === 0) return
  const message = `units outside project ${project} also use ${listNames(shared)}`
  const hint =
    'restore the project with --existing keep, and name each volume that you want back with --volume'
  throw new JangadaError('JGD_VOLUME_EXISTS', message, { hint })
}

/** The standbys of a set may have the data that its owner has lost. */
function hasData(model: VolumeModel, name: string): boolean {
  const situation = model.situationOf(name)
  const records = model.recordsOf([name]).map(({ value }) => value)
  if (records.length > 0 && records.every((each) => isOrphaned(each, situation))) return false
  return records.some(({ state }) => state !== 'missing') || situation.sets.length > 0
}

/** The records of the task's volume or project, or all. Rejects with JGD_NOT_FOUND. */
async function select({ task, clock }: Work, backup: Inspected, all: SavedRecords) {
  const { volume, project } = task
  if ((volume ?? project) === undefined) return all
  const projectKey = keyspace.projects.prefix + project
  const record =
    project === undefined ? undefined : (all.get(projectKey) as ProjectRecord | undefined)
  if (volume === undefined ? record === undefined : !volumesIn(backup).includes(volume)) {
    const message = `backup ${backup.id} has no ${describeAsked(task)}`
    throw new JangadaError('JGD_NOT_FOUND', message, { hint: hintIfAbsent(task, backup) })
  }
  if (task.as !== undefined) return restrictionsFor(task.as, volume, all)
  const needs = record && (await needsOfProjects(all, clock)).get(record.name)
  const services = new Set(record && servicesOf(record))
  const keys = new Set(record && [projectKey])
  for (const each of recordsOf(all, keyspace.schedules))
    if (project && each.project === project) keys.add(keyspace.schedules.key(each.name))
  for (const name of needs?.secrets ?? []) keys.add(keyspace.secrets.key(name))
  for (const { machine, name } of recordsOf(all, keyspace.volumes))
    if (name === volume || needs?.volumes.has(name)) keys.add(keyspace.volumes.key(machine, name))
  return new Map([...all].filter(([key]) => keys.has(key) || services.has(serviceOfKey(key) ?? '')))
}

/** A new volume with the data of `source` needs a record beforehand only if restricted labels limit where that data may be. */
function restrictionsFor(
  name: string,
  source: string | undefined,
  all: SavedRecords,
): SavedRecords {
  const record = recordsOf(all, keyspace.volumes).find((each) => each.name === source)
  if (record?.labelRules === undefined) return new Map()
  return new Map([[keyspace.volumes.key(nowhere, name), { ...record, name, unit: '' }]])
}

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
): Promise<void> {
  const { store, clock, notes } = work
  const { model } = await readVolumeModel(work)
  const isNewCluster = manifest.clusterId !== work.clusterId
  const settings = records.get(keyspace.clusterSettings.key('cluster'))
  if (settings && isNewCluster) await restoreSettings(work, settings as ClusterSettingsRecord)
  // The cluster's own version of a project or a service stays whole.
  const projects = await listRecords(store, keyspace.projects, 'linearizable')
  const services = await listRecords(store, keyspace.services, 'local')
  const differs = ({ key, value }: { key: string; value: object }): boolean =>
    records.has(key) && !sameJson(records.get(key), value)
  const deployed = projects.filter(differs).map(({ value }) => value.name)
  if (deployed.length > 0)
    notes.push(`These projects were deployed since, and stay so: ${listNames(deployed)}`)
  const skipped = new Set<string | undefined>([
    ...services.filter(differs).map(({ value }) => value.name),
    ...recordsOf(records, keyspace.projects).flatMap((project) =>
      deployed.includes(project.name) ? servicesOf(project) : [],
    ),
  ])
  const replaced = isNewCluster ? await findReplacedTokens(work, records) : []
  const adapted = [...records]
    .filter(([key]) => !replaced.includes(key))
    .filter(([, value]) => !deployed.includes((value as { project?: string }).project ?? ''))
    .flatMap(([key, value]) => adapt(key, value, { model, isNewCluster, nowMs: clock.wallMs() }))
  // The rollout controller deletes a revision to which nothing points, so each service arrives in one piece.
  const groups = Map.groupBy(adapted, ([key]) => serviceOfKey(key))
  await createMissing(work, groups.get(undefined) ?? [])
  for (const [service, group] of groups)
    if (service !== undefined && !skipped.has(service)) await createMissing(work, group)
}

/** The keys of the backup's tokens whose names the new cluster has given to others. */
async function findReplacedTokens(
  { store, notes }: Work,
  records: SavedRecords,
): Promise<string[]> {
  const current = await listTokens(store)
  const replaced = recordsOf(records, keyspace.tokens).filter(
    ({ id, name }) =>
      name !== undefined && current.some((each) => each.name === name && each.id !== id),
  )
  if (replaced.length > 0)
    notes.push(
      `These tokens were added again, so the old ones stay invalid: ${listNames(replaced.map(nameOrId))}`,
    )
  return replaced.map(({ id }) => keyspace.tokens.key(id))
}

type Entry = readonly [key: string, value: Saved]

interface Present {
  readonly model: VolumeModel
  readonly isNewCluster: boolean
  readonly nowMs: number
}

/** Removes what refers to the backup's time and its machines. */
function adapt(key: string, value: Saved, { model, isNewCluster, nowMs }: Present): Entry[] {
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
    const { hold: _hold, ...unit } = value as StoredUnit
    if (unit.desired !== 'launched' || unit.ended) return [[key, unit]]
    return [[key, { ...unit, hold: { message: 'waits for its restore' } } satisfies StoredUnit]]
  }
  // A backup does not say which runs have started, so the schedule begins anew.
  if (is(keyspace.schedules)) return [[key, { ...(value as object), activeSinceMs: nowMs }]]
  if (is(keyspace.floatingAddresses)) return [[key, { ...(value as object), holder: undefined }]]
  // The cluster of the backup may have revoked them since. A join token names the old cluster.
  const isRevoked = is(keyspace.tokens) && !isNewCluster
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
      let at = next
      let bytes = 0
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

/** Adds each volume to `restored` when its data is in place. Resolves with the errors, by volume. */
function restoreVolumes(
  work: Work,
  { manifest }: Inspected,
  volumes: readonly string[],
  restored: string[],
): Promise<ReadonlyMap<string, JangadaError>> {
  const { backups, volumeClient, task, notes, signal } = work
  const isOwnerOff = task.isOwnerOff === true
  return forEachBundle(
    work,
    volumes,
    (volume, imported) => ({ kind: 'import', volume, imported, isOwnerOff }),
    async (operation, imported) => {
      for (const name of imported)
        await volumeClient.upload(
          operation,
          name,
          backups.readPart(manifest, `${sourceOf(task, name)}.tar`),
          signal,
        )
      await awaitOperation(work, operation.id, signal)
      restored.push(...imported)
      await work.update({ restored: [...restored] })
      const machine = await readLocalRecord(work.store, keyspace.machines, operation.to)
      notes.push(`${listNames(imported)}: restored on ${machine?.value.name}`)
    },
  )
}

/** `--existing keep` would skip a volume that was to be replaced, and `replace` would undo the writes to those that are back. */
function repeatHint({ volume, existing }: BackupTask, id: string): string {
  if (volume !== undefined) return 'repeat the command'
  return existing === 'replace'
    ? `restore each of these volumes with "--backup ${id} --volume NAME --existing replace"`
    : `repeat the command with "--backup ${id} --existing keep"`
}
