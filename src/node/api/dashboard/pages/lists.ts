/** The pages that show one list: events, boots, volumes, keys and settings. */
import { shownText } from '../../../../base/units/shown-names.ts'
import { copyStateOf } from '../../../../core/volumes/copies.ts'
import type {
  BootRow,
  BootsResponse,
  PendingMachine,
  VolumeRow,
  VolumesResponse,
} from '../../response-schemas.ts'
import type { KvGetResponse, KvItem, KvListResponse } from '../../kv/response-schemas.ts'
import type { SettingsResponse } from '../../operation-response-schemas.ts'
import type { CachedRequest } from '../api-cache.ts'
import { problemsFirst } from '../health.ts'
import type { BootItem, Health, KeyItem, KeysPage, Page, VolumesPage } from '../views.ts'
import { isInProject } from './project-services.ts'
import { getCachedOrThrow, eventItem, eventsFor, loadingNotice, matches, pageOf } from './source.ts'
import { type PageSource, readableEvent } from './source.ts'

const keysPerPage = 100
/** Longer values are cut. */
const valueLengthMax = 8192
const unitsPerVolumeMax = 8

export function eventsPage(source: PageSource): Page {
  const { query } = source
  // Filter on the message as the viewer sees it. Otherwise a search could reveal hidden text.
  const listed = eventsFor(source).filter((event) =>
    matches(query, event.severity === 'info' ? 'good' : 'bad', () => [
      readableEvent(source, event).message,
      shownText(readableEvent(source, event).message, (unit) => isInProject(source, unit)),
    ]),
  )
  return { kind: 'events', events: pageOf(listed, query.page, (each) => eventItem(source, each)) }
}

const bootHealth = ({ problem, isReady }: BootRow): Health => {
  if (problem !== null) return 'bad'
  if (isReady) return 'good'
  return 'waiting'
}
const stageHealth = { running: 'waiting', done: 'good', failed: 'bad' } as const

const bootItem = (boot: BootRow): BootItem => ({
  mac: boot.mac,
  name: boot.name ?? '',
  health: bootHealth(boot),
  stage: boot.stage,
  sinceMs: boot.sinceMs,
  problem: boot.problem === null ? '' : `${boot.problem.cause}: ${boot.problem.remedy}`,
  stages: boot.stages.map(({ text, state, beganMs, endedMs }) => ({
    text,
    health: stageHealth[state],
    durationMs: endedMs === null ? null : endedMs - beganMs,
  })),
})

export function bootsPage(source: PageSource): Page {
  const { value: response } = getCachedOrThrow<BootsResponse>(source, {
    url: '/v1/boots',
    maxAgeMs: 1000,
  })
  if (response === undefined) return loadingNotice
  const { value: pending } = source.getCached<{ machines: readonly PendingMachine[] }>({
    url: '/v1/machines/pending',
    maxAgeMs: 30_000,
    dependsOn: source.live.admissions.revision,
  })
  const boots = problemsFirst(response.boots.toReversed(), bootHealth)
  return {
    kind: 'boots',
    pending:
      pending &&
      pageOf(pending.machines, 1, (machine) => {
        const { id, name, address, macs, keyHash, requestedMs, isReplacement, mayVote } = machine
        return { id, name, address, macs, keyHash, requestedMs, isReplacement, mayVote }
      }),
    boots: pageOf(boots, source.query.page, bootItem),
    silentNodes: response.silentNodes,
  }
}

const copyStates = {
  recent: ['good', 'available'],
  'first-copy': ['waiting', 'first copy'],
  'too-few': ['bad', 'too few standbys'],
  stale: ['bad', 'no recent copy'],
} as const

function volumeState(
  { status, copies, operation }: VolumeRow,
  isRebooting = false,
): readonly [Health, string] {
  if (operation !== undefined && operation.phase !== 'failed' && operation.phase !== 'ready')
    return ['waiting', `${operation.kind}: ${operation.phase}`]
  if (isRebooting) return ['waiting', 'machine rebooting']
  if (status === 'missing' || status === 'unwritable') return ['bad', status]
  if (status !== 'ready') return [status === 'off' ? 'off' : 'bad', `machine ${status}`]
  return copyStates[copies === undefined ? 'recent' : copyStateOf(copies)]
}

const volumeHealth = (volume: VolumeRow): Health => volumeState(volume)[0]

function volumeNote({ copies, operation }: VolumeRow): string {
  if (operation === undefined || operation.phase === 'ready') return copies?.shortage ?? ''
  const { kind, from, to, error, bytes, totalBytes } = operation
  if (error !== undefined) return `the last ${kind} has failed: ${error.message}`
  const share = totalBytes ? `, ${Math.min(100, Math.floor((100 * bytes) / totalBytes))} %` : ''
  return `${from === to ? 'on' : `from ${from} to`} ${to}${share}`
}

export const volumesRequest = ({ live }: PageSource, dependsOn?: number): CachedRequest => ({
  url: '/v1/volumes',
  maxAgeMs: 30_000,
  dependsOn: [
    live.volumes.revision,
    live.volumeStores.revision,
    live.machinesRevision,
    dependsOn,
  ].join(),
})

export const volumeItems = (
  { overview }: PageSource,
  volumes: readonly VolumeRow[],
  page?: number,
): VolumesPage['volumes'] =>
  pageOf(problemsFirst(volumes, volumeHealth), page, (volume) => {
    const { name, machine, machineName, driver, units, sinceMs, copies } = volume
    const isRebooting = volume.status === 'lost' && overview.rebooting.has(machine)
    const [health, state] = volumeState(volume, isRebooting)
    return {
      name,
      driver,
      sinceMs,
      units: units.slice(0, unitsPerVolumeMax),
      machine: { id: machine, name: machineName ?? machine },
      health,
      state,
      note: volumeNote(volume),
      copies: (copies?.standbys ?? []).map((each) => ({
        machine: { id: each.machine, name: each.machineName },
        takenMs: each.takenMs ?? null,
      })),
    }
  })

export function volumesPage(source: PageSource): Page {
  const { query, live } = source
  const request = volumesRequest(source, live.units.version)
  const { value: response } = getCachedOrThrow<VolumesResponse>(source, request)
  if (response === undefined) return loadingNotice
  const listed = response.volumes.filter((volume) =>
    matches(query, volumeHealth(volume), () => [volume.name, volume.machineName ?? '']),
  )
  return { kind: 'volumes', volumes: volumeItems(source, listed, query.page) }
}

const keyItem = ({ key, version, modRevision, lease }: KvItem): KeyItem => ({
  key,
  version,
  modRevision,
  lease,
})

/**
 * Lists the user keys in the key-value store. The API refuses access to system keys, whatever the viewer's scope is.
 */
export function keysPage(source: PageSource): Page {
  const { filter: prefix = '', after, name } = source.query
  const { value: list } = getCachedOrThrow<KvListResponse>(source, {
    url: '/v1/kv',
    query: {
      prefix,
      consistency: 'local',
      keysOnly: 'true',
      limit: String(keysPerPage),
      ...(after !== undefined && { after }),
    },
    maxAgeMs: 500,
  })
  if (list === undefined) return loadingNotice
  const listed = list.items.find(({ key }) => key === name)
  return {
    kind: 'keys',
    keys: list.items.map(keyItem),
    hasMore: list.more,
    selected: listed && selectedKey(source, listed),
  }
}

function selectedKey(source: PageSource, { key, modRevision }: KvItem): KeysPage['selected'] {
  const { item } =
    source.getCached<KvGetResponse>({
      url: '/v1/kv',
      query: { key, consistency: 'local' },
      maxAgeMs: 30_000,
      dependsOn: modRevision,
    }).value ?? {}
  if (item === undefined || item === null) return undefined
  const { value = '', encoding } = item
  return {
    ...keyItem(item),
    value: value.slice(0, valueLengthMax),
    isBase64: encoding === 'base64',
    isTruncated: value.length > valueLengthMax,
  }
}

export function settingsPage(source: PageSource): Page {
  const { value: response } = getCachedOrThrow<SettingsResponse>(source, {
    url: '/v1/settings',
    maxAgeMs: 30_000,
    dependsOn: source.live.settings.revision,
  })
  return response === undefined ? loadingNotice : { kind: 'settings', settings: response.settings }
}
