/** The input of all pages, and the parts that several pages share. */
import { authorText } from '../../../../base/author.ts'
import { JangadaError } from '../../../../base/errors.ts'
import { isWaitingFor } from '../../../../base/units/run.ts'
import { serviceOf } from '../../../../base/units/services.ts'
import type { MemberView } from '../../../replica/store-access.ts'
import type { PublicEvent, UnitRow } from '../../response-schemas.ts'
import { publicEventRow } from '../../rows.ts'
import { revisionNumberOf } from '../../services/units.ts'
import { eventsInStatus } from '../../status/status.ts'
import type { CachedResponse, CachedRequest } from '../api-cache.ts'
import { healthOf, stateTextOf } from '../health.ts'
import type { LiveCluster, DashboardEvent } from '../live-cluster.ts'
import type { Overview } from '../overview.ts'
import type { EventItem, PageChrome, Health, Instance, MachineLink } from '../views.ts'
import type { NoticePage, Paged, PageQuery } from '../views.ts'
import { readableImageName } from '../../../../base/units/blobs.ts'

export interface PageSource {
  readonly query: PageQuery
  readonly scope: PageChrome['scope']
  /** Contains only the units and machines that the viewer may see. */
  readonly overview: Overview
  /** Contains all records, including those that the viewer is not allowed to see. */
  readonly live: LiveCluster
  readonly member: MemberView
  /** Wall-clock time, rounded to whole seconds, so that the passage of time changes a view at most once a second. */
  readonly nowMs: number
  /** Returns the API's cached response for this viewer, and refreshes it in the background if it is stale; see `ApiCache`. */
  getCached<T>(request: CachedRequest): CachedResponse<T>
}

const itemsPerPage = 100
/** The number of events on the pages of the cluster, a machine and a unit. */
const latestEventsMax = 8
/** Smaller than `itemsPerPage`, because the page of a unit or machine has more content below its instances. */
const instancesPerPage = 20

/**
 * Whether the viewer may see messages, unit files and logs. These are restricted because they can contain a command
 * line with a password.
 */
export const mayRead = ({ scope }: PageSource): boolean => scope !== 'public' && scope !== 'monitor'

/**
 * How much detail the viewer gets. For anonymous viewers, the setting `status` decides. The setting is read directly
 * from its record, so a change applies immediately, without waiting for the units' table rows to be rebuilt.
 */
export const visibilityFor = ({
  scope,
  live,
}: Pick<PageSource, 'scope' | 'live'>): 'full' | 'counts' | 'off' =>
  scope === 'public' ? (live.settings.get('cluster')?.value.status ?? 'full') : 'full'

export const loadingNotice: NoticePage = {
  kind: 'notice',
  status: 202,
  message: 'this node is reading the records of the cluster',
  hint: 'the page appears when they have arrived',
}

export const noticeOf = ({ status, message, hint = '' }: JangadaError): NoticePage => ({
  kind: 'notice',
  status,
  message,
  hint,
})

/** Like `getCached`, but throws the API's error. For pages that have nothing to show without this response. */
export function getCachedOrThrow<T>(
  source: PageSource,
  request: CachedRequest,
): Pick<CachedResponse<T>, 'value'> {
  const { error, ...response } = source.getCached<T>(request)
  if (error?.code === 'JGD_FORBIDDEN' && source.scope === 'public') {
    throw new JangadaError('JGD_FORBIDDEN', 'this page is not public', {
      hint: 'sign in to see it',
    })
  }
  if (error !== undefined) throw error
  return response
}

/** Splits `all` into pages, and returns page number `wanted`. A number beyond the end gives the last page. */
export function pageOf<From, Item>(
  all: readonly From[],
  wanted: number | undefined,
  convert: (item: From) => Item,
  size = itemsPerPage,
): Paged<Item> {
  const pages = Math.max(1, Math.ceil(all.length / size))
  const page = Math.min(wanted ?? 1, pages)
  const items = all.slice((page - 1) * size, page * size).map((item) => convert(item))
  return { items, total: all.length, page, pages }
}

export const needsAttention = (health: Health): boolean => health === 'bad' || health === 'waiting'

/** Whether an item with this health and these texts passes the query's filters. */
export function matches(
  { filter, show }: PageQuery,
  health: Health,
  texts: () => string[],
): boolean {
  if (show === 'problems' && !needsAttention(health)) return false
  const wanted = filter?.toLowerCase()
  // A label filter must match exactly: `rack=1` must not find `rack=10`.
  if (wanted?.includes('=')) return texts().some((text) => text.toLowerCase() === wanted)
  return wanted === undefined || texts().some((text) => text.toLowerCase().includes(wanted))
}

export function revisionOf(source: PageSource, row: UnitRow): number | undefined {
  if (!mayRead(source)) return undefined
  const { units, services, projects } = source.live.model
  const unit = units.get(row.name)
  const service = services.get(serviceOf(row.name))
  return revisionNumberOf(row, unit?.value, service?.value, (name) => projects.get(name)?.value)
}

export function instancesOf(
  source: PageSource,
  rows: readonly UnitRow[],
  page = source.query.page,
): Paged<Instance> {
  const convert = (row: UnitRow): Instance => ({
    name: row.name,
    machine: row.machine === null ? null : machineLink(source, row.machine),
    health: healthOf(row),
    state: stateTextOf(row, source.overview.rebooting),
    desired: row.desired,
    image: readableImageName(row.image ?? ''),
    restarts: row.restarts,
    revision: revisionOf(source, row) ?? null,
    sinceMs: mayRead(source) ? (row.sinceMs ?? null) : null,
    message: mayRead(source) && !isWaitingFor(row, 'placement') ? row.message : '',
  })
  return pageOf(rows, page, convert, instancesPerPage)
}

export const machineLink = ({ overview }: PageSource, id: string): MachineLink => ({
  id,
  name: overview.records.machines.get(id)?.name ?? id,
})

/** The event without the details that this viewer is not allowed to read. */
export const readableEvent = (source: PageSource, event: PublicEvent): PublicEvent =>
  mayRead(source) ? event : publicEventRow(event, source.overview.records.machines)

export function eventItem(source: PageSource, event: PublicEvent): EventItem {
  const { atMs, kind, severity, message, unit, machine, author } = readableEvent(source, event)
  const isKnown = source.overview.records.machines.has(machine)
  return {
    atMs,
    severity,
    message,
    unit,
    job: kind.startsWith('job.') ? (unit.split('@')[0] ?? '') : '',
    author: author === null ? '' : authorText(author),
    machine: isKnown ? machineLink(source, machine) : null,
  }
}

/** Newest first. Anonymous viewers get only as many events as `/status` returns. */
export const eventsFor = ({ overview, scope }: PageSource): readonly DashboardEvent[] =>
  scope === 'public' ? overview.events().slice(0, eventsInStatus) : overview.events()

export const latestEvents = (
  source: PageSource,
  isWanted: (event: DashboardEvent) => boolean,
): EventItem[] =>
  eventsFor(source)
    .values()
    .filter(isWanted)
    .take(latestEventsMax)
    .map((event) => eventItem(source, event))
    .toArray()
