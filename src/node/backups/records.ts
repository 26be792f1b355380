/**
 * The records in a backup: one JSON object in each line. The field `sealed` of a record has the plain bytes, because the
 * repository's encryption takes the place of the CA's.
 */
import { fromBase64, toBase64, utf8 } from '../../base/encoding/bytes.ts'
import { proxyProject, proxyService } from '../../base/network/proxy.ts'
import { lineBatches } from '../../base/text/lines.ts'
import { serviceNameOf } from '../../base/units/projects.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { replicaNames, serviceOf } from '../../base/units/services.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import { prefixEnd, type RecordKind } from '../../core/records/record.ts'
import { restoredKinds } from '../../core/records/restored-kinds.ts'
import type { ProjectRecord } from '../../core/records/schemas/project.ts'
import type { ScheduleRecord } from '../../core/records/schemas/schedule.ts'
import { afterAllKeys, type KeyValue, maxValueBytes } from '../../core/store/types.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { blobsOfJob } from '../blobs/blobs.ts'
import { listAll } from '../cluster-state/follow.ts'
import { timeSlicedReader } from '../cluster-state/record-access.ts'
import { type UnitFile, unitFileOf } from '../cluster-state/unit-files.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { damagedError } from './manifests.ts'
import { secretsAndLoginsOf } from '../../core/proxy/logins.ts'

/** A record, or a user's key with its value in base64. */
export type Saved = object | string
export type SavedRecords = Map<string, Saved>

const kinds = [...restoredKinds.both, ...restoredKinds.backup]
const userRanges = [
  { key: '\0', rangeEnd: keyspace.systemPrefix },
  { key: prefixEnd(keyspace.systemPrefix), rangeEnd: afterAllKeys },
]

export const recordsOf = <T>(
  all: SavedRecords,
  kind: Pick<RecordKind<T, []>, 'prefix' | 'read'>,
): T[] => [...all].flatMap(([key, value]) => (key.startsWith(kind.prefix) ? [value as T] : []))

/** The service to which a record belongs, if its key says so. */
export function serviceOfKey(key: string): string | undefined {
  const { services, serviceStatuses, revisions, units, autoscalers } = keyspace
  const all = [services, serviceStatuses, revisions, units, autoscalers]
  const name = all.find(({ prefix }) => key.startsWith(prefix))?.partsOf(key)[0]
  return name && serviceOf(name)
}

/** Yields the name and the file of each unit. A service of a project counts as a unit too, because it may have none. */
export async function* filesOf(all: SavedRecords, clock: Clock): AsyncIterable<[string, UnitFile]> {
  const firstUnits = recordsOf(all, keyspace.services).flatMap((each) => {
    if (each.kind !== 'counted') return []
    return { name: replicaNames(each.name, 1)[0] ?? '', revision: each.target.revision }
  })
  const slices = new TimeSlices(clock)
  for (const { name, revision = '' } of [...recordsOf(all, keyspace.units), ...firstUnits]) {
    const found = all.get(`${keyspace.revisions.prefix}${serviceOf(name)}/${revision}`)
    const { file } = (found ?? {}) as { file?: string }
    if (file !== undefined) yield [name, unitFileOf({ name, revision, hash: revision, file })]
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
}

export const fileOfSchedule = ({ name, spec: { file } }: ScheduleRecord): UnitFile =>
  unitFileOf({ name: `${name}@1.service`, file, hash: file })

export const servicesOf = ({ name, history }: ProjectRecord): string[] =>
  history.flatMap(({ services }) => services.map((each) => serviceNameOf(name, each)))

/** What the services and schedules of a project use. `volumes` includes the entries for host paths. */
export type ProjectNeeds = Readonly<Record<'volumes' | 'blobs' | 'secrets', Set<string>>>

/** By the name of the project. */
export async function needsOfProjects(all: SavedRecords, clock: Clock) {
  const byProject = new Map<string, ProjectNeeds>()
  const byService = new Map<string, ProjectNeeds>()
  for (const project of recordsOf(all, keyspace.projects)) {
    const secrets = new Set(project.history.flatMap((each) => each.secrets))
    const needs = { volumes: new Set<string>(), blobs: new Set<string>(), secrets }
    byProject.set(project.name, needs)
    for (const service of servicesOf(project)) byService.set(service, needs)
  }
  const add = (needs: ProjectNeeds | undefined, file: UnitFile): void => {
    for (const name of file.needs.volumes ?? []) needs?.volumes.add(name)
    for (const digest of file.blobs) needs?.blobs.add(digest)
    for (const name of secretsAndLoginsOf(file)) needs?.secrets.add(name)
  }
  for await (const [name, file] of filesOf(all, clock)) add(byService.get(serviceOf(name)), file)
  for (const each of recordsOf(all, keyspace.schedules))
    if (each.project !== undefined) add(byProject.get(each.project), fileOfSchedule(each))
  return byProject
}

/** The files of a backup that a project needs. */
export const partsOf = ({ volumes, blobs }: ProjectNeeds): string[] => [
  ...[...volumes].filter((name) => !isHostPathsVolume(name)).map((name) => `${name}.tar`),
  ...[...blobs].map((digest) => `${digest}.blob`),
]

/** The blobs that units and schedules need, and with those that only a rollback of a project would need. */
export async function blobsOf(all: SavedRecords, clock: Clock) {
  const needed = new Set(recordsOf(all, keyspace.schedules).flatMap(({ spec }) => blobsOfJob(spec)))
  for await (const [, { blobs }] of filesOf(all, clock)) for (const each of blobs) needed.add(each)
  const history = recordsOf(all, keyspace.projects).flatMap((project) => project.history)
  return { needed, all: needed.union(new Set(history.flatMap(({ blobs }) => blobs))) }
}

/**
 * Reads the records of one revision. It leaves out what ends with its client or its job: keys with a lease, and the
 * units of jobs and of `compose run`. It also leaves out the proxy, which the leader deploys by itself.
 */
export async function readCluster(context: EnrolContext): Promise<SavedRecords> {
  const store = timeSlicedReader(context)
  const all = new Map<string, Saved>()
  const slices = new TimeSlices(context.clock)
  const { revision: at } = await store.range({ key: keyspace.systemPrefix }, 'linearizable')
  for (const kind of [...kinds, ...userRanges.map((range) => ({ range, read: undefined }))]) {
    for (const item of (await listAll(store, kind.range, 'local', { at })).items) {
      const value = kind.read ? kind.read(item)?.value : toBase64(item.value)
      if (value !== undefined && item.lease === undefined) all.set(item.key, value)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
  }
  const skipped = new Set<string | undefined>([proxyService])
  for await (const [name, { isOneOff }] of filesOf(all, context.clock))
    if (isOneOff) skipped.add(serviceOf(name))
  all.delete(keyspace.projects.key(proxyProject))
  for (const [key, value] of all) {
    const isRow = key.startsWith(keyspace.units.prefix) && !Object.hasOwn(Object(value), 'revision')
    const plain = await withSealed(value, (box) => context.clusterKeys.decrypt(box))
    if (isRow || plain === undefined || skipped.has(serviceOfKey(key))) all.delete(key)
    else all.set(key, plain)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return all
}

/** Replaces the bytes in the field `sealed`. Undefined if `change` fails, as for an autoscaler from a snapshot. */
export async function withSealed(
  value: Saved,
  change: (bytes: Uint8Array) => Promise<Uint8Array | undefined>,
): Promise<Saved | undefined> {
  if (typeof value === 'string' || !('sealed' in value)) return value
  const changed = await change(fromBase64(String(value.sealed)) ?? new Uint8Array())
  return changed && { ...value, sealed: toBase64(changed) }
}

/** Each chunk waits for the pipe, so the event loop goes on. */
export async function* formatRecords(all: SavedRecords): Bytes {
  for (const [key, value] of all) yield utf8(`${JSON.stringify({ key, value })}\n`)
}

export const bytesOf = (value: Saved): Uint8Array =>
  typeof value === 'string' ? (fromBase64(value) ?? new Uint8Array()) : utf8(JSON.stringify(value))

/** Rejects with JGD_BACKUP_DAMAGED unless this release knows all records, and they belong into a backup. */
export async function parseRecords(chunks: Bytes): Promise<SavedRecords> {
  const all: SavedRecords = new Map()
  const tooLong = () => damagedError('a record is too long')
  for await (const lines of lineBatches(chunks, 2 * maxValueBytes, tooLong)) {
    for (const line of lines) {
      const { key, value } = JSON.parse(line) as { key: string; value: Saved }
      const item = { key, value: bytesOf(value) } as KeyValue
      if (key.startsWith(keyspace.systemPrefix) && !kinds.some((kind) => kind.read(item)))
        throw damagedError(`the record ${key} needs a newer release`)
      all.set(key, value)
    }
  }
  return all
}
