/**
 * Builds the views of the dashboard for all browsers of this node. The cluster's records are watched only while
 * browsers request pages, and for a while after that. An unused dashboard costs nothing.
 */
import { JangadaError } from '../../../base/errors.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import { sleep } from '../../../ports/clock.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { MemberView } from '../../replica/store-access.ts'
import type { ApiContext } from '../context.ts'
import { codedError } from '../errors.ts'
import type { Permissions } from '../../workloads/permissions.ts'
import { permissionsOf, type Caller, type ClientPermissions, type Route } from '../route.ts'
import { ApiCache } from './api-cache.ts'
import { Feeds } from './feeds.ts'
import { LiveCluster } from './live-cluster.ts'
import { type Overview, overviewOf } from './overview.ts'
import { buildPage, problemCounts } from './pages/pages.ts'
import { projectServicesOn } from './pages/project-services.ts'
import { visibilityFor, loadingNotice, noticeOf, type PageSource } from './pages/source.ts'
import type { Page, PageChrome, PageName, PageQuery, View } from './views.ts'
import { WorkQueue } from './work-queue.ts'

/**
 * The interval of the periodic refresh (tick). It updates the progress of jobs, and the parts of a view that no watch
 * covers: the quorum, the load of machines, and the keys of the key-value store.
 */
const tickMs = 1000
const keepWatchingMs = 600_000
/**
 * The initial HTML response waits at most this long for the records that its page needs. After that, the page shows a
 * loading notice.
 */
const recordsWaitMs = 3000
/**
 * How long the initial HTML response waits for other data, such as responses from other machines. Measured from the
 * arrival of the request. Data that arrives later reaches the browser as a live update.
 */
const responsesWaitMs = 250
/**
 * With more machines than this, counting the units takes longer than `responsesWaitMs`, so the initial HTML response
 * does not wait for the counts.
 */
const smallClusterMachinesMax = 200

/** Public pages read the API with these permissions, and show only some of the fields. */
const publicPermissions: ClientPermissions = { scope: 'monitor' }

export interface PageRequest {
  readonly name: PageName
  readonly query: PageQuery
  readonly caller: Caller
  readonly address: string
}

interface Audience {
  readonly scope: PageChrome['scope']
  /** The scope and limits as a token stores them. Used in the keys of shared feeds and cached responses. */
  readonly clientPermissions: ClientPermissions
  /** Derived from `clientPermissions`, in the form that access checks use. */
  readonly permissions: Permissions
}

/** The state that exists while the dashboard watches the cluster's records. */
interface WatchState {
  readonly live: LiveCluster
  /** Keyed by the JSON of `Permissions.limits`. Cleared after each change. */
  readonly overviews: Map<string, Overview>
  member: MemberView | undefined
}

/** Anonymous and signed-in viewers have separate lanes, each with its own limits, so that neither delays the other. */
interface Lane {
  readonly queue: WorkQueue
  readonly feeds: Feeds
  readonly cache: ApiCache
}

export class Dashboard {
  readonly #context: ApiContext
  readonly #stopSignal: AbortSignal
  readonly #lanes: Readonly<Record<'public' | 'signedIn', Lane>>
  #watchState: WatchState | undefined
  #usedAtMs = 0
  /** Settles at the next change. */
  #change = Promise.withResolvers<void>()

  /** `routes`: the routes of the API, from which some pages get their data. */
  constructor(context: ApiContext, routes: readonly Route[], stopSignal: AbortSignal) {
    this.#context = context
    this.#stopSignal = stopSignal
    const lane = (): Lane => {
      const queue = new WorkQueue(context.clock)
      const feeds = new Feeds(context.clock, queue)
      const cache = new ApiCache(context, routes, (isUrgent) => {
        this.#wakeRequests()
        // Non-urgent responses, such as graphs, reach the browsers together with the next tick.
        if (isUrgent) feeds.refresh()
      })
      return { queue, feeds, cache }
    }
    this.#lanes = { public: lane(), signedIn: lane() }
  }

  /** Builds a view and passes it to `render`. Both run in a rate-limited work queue. Rejects with JGD_OVERLOADED. */
  async render<T>(request: PageRequest, render: (view: View) => T): Promise<T> {
    const { queue } = this.#laneOf(request)
    if (await this.#isHidden(request)) return queue.run(() => render(hiddenView))
    const { live } = this.#ensureWatching()
    const startMs = this.#context.clock.monotonicMs()
    await this.#waitUntil(startMs + recordsWaitMs, async () => canBuild(live, request.name))
    let view: View | undefined
    await this.#waitUntil(startMs + responsesWaitMs, async () => {
      const built = await queue.run(() => this.#build(request))
      view = built.view
      const isLarge =
        live.progress === 'all-but-units' && live.shared.machines.size > smallClusterMachinesMax
      return built.isComplete || isLarge
    })
    return queue.run(() => render(view as View))
  }

  /**
   * Yields the page's server-sent events (see `feeds.ts`) until `signal` aborts. Rejects with JGD_FORBIDDEN or
   * JGD_OVERLOADED.
   */
  async *stream(request: PageRequest, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    if (await this.#isHidden(request)) throw notPublicError('off')
    const { caller, name, query, address } = request
    const key = JSON.stringify([audienceOf(caller).clientPermissions, name, query])
    const client = 'permissions' in caller ? caller.id : address
    const build = (): View => this.#build(request).view
    yield* this.#laneOf(request).feeds.stream({ key, client, build }, signal)
  }

  /**
   * Whether the cluster setting `status=off` hides the page from this viewer. Reads only the settings, so a refused
   * request does not load all records.
   */
  async #isHidden({ caller }: PageRequest): Promise<boolean> {
    if ('permissions' in caller) return false
    const settings =
      this.#watchState?.live.settings.get('cluster') ??
      (await readLocalRecord(this.#context.store, clusterSettings, 'cluster'))
    return settings?.value.status === 'off'
  }

  #laneOf({ caller }: PageRequest): Lane {
    return 'permissions' in caller ? this.#lanes.signedIn : this.#lanes.public
  }

  /** Checks `isDone` now and after each change, until `deadlineMs` on the monotonic clock. */
  async #waitUntil(deadlineMs: number, isDone: () => Promise<boolean>): Promise<void> {
    const { clock } = this.#context
    const done = new AbortController()
    const leftMs = Math.max(0, deadlineMs - clock.monotonicMs())
    const timeout = sleep(clock, leftMs, done.signal).then(() => done.abort())
    while (!done.signal.aborted) {
      const { promise: changed } = this.#change
      if (await isDone()) done.abort()
      await Promise.race([changed, timeout])
    }
  }

  #build(request: PageRequest): { view: View; isComplete: boolean } {
    const { name, query, caller } = request
    const watchState = this.#ensureWatching()
    const { live, member } = watchState
    const { cache } = this.#laneOf(request)
    const audience = audienceOf(caller)
    if (visibilityFor({ live, scope: audience.scope }) === 'off')
      return { view: hiddenView, isComplete: true }
    const frame = pageChromeOf(this.#context, audience, member)
    if (!canBuild(live, name) || member === undefined) {
      return { view: { frame, page: loadingNotice }, isComplete: false }
    }
    const isCounting = live.progress !== 'all'
    let isComplete = !isCounting
    const source: PageSource = {
      query,
      live,
      member,
      scope: audience.scope,
      nowMs: Math.round(this.#context.clock.wallMs() / tickMs) * tickMs,
      overview: overviewFor(watchState, audience),
      getCached: (apiRequest) => {
        const response = cache.get<never>(audience.clientPermissions, apiRequest)
        if (response.isRefreshing) isComplete = false
        return response
      },
    }
    try {
      if (visibilityFor(source) === 'counts' && name !== 'cluster') throw notPublicError('counts')
      const problems = problemCounts(source)
      const page = buildPage(name, source)
      return { view: viewOf({ ...frame, problems, isCounting }, page, source), isComplete }
    } catch (error) {
      const page = noticeOf(codedError(this.#context, { method: 'GET' }, error))
      return { view: viewOf(frame, page, source), isComplete }
    }
  }

  #ensureWatching(): WatchState {
    this.#usedAtMs = this.#context.clock.monotonicMs()
    if (this.#watchState !== undefined) return this.#watchState
    const stop = new AbortController()
    const signal = AbortSignal.any([stop.signal, this.#stopSignal])
    const overviews = new Map<string, Overview>()
    const live = new LiveCluster(this.#context, () => {
      overviews.clear()
      this.#refresh('change')
    })
    live.start(signal)
    this.#watchState = { live, overviews, member: undefined }
    void this.#tickWhileUsed(this.#watchState, signal).finally(() => stop.abort())
    return this.#watchState
  }

  /**
   * Runs the periodic refresh until the dashboard has been unused for `keepWatchingMs`. An open stream counts as use,
   * because each tick rebuilds the stream's view.
   */
  async #tickWhileUsed(watchState: WatchState, signal: AbortSignal): Promise<void> {
    const { clock, store } = this.#context
    while (!signal.aborted) {
      watchState.member = await store.view().catch(() => markStale(watchState.member))
      this.#refresh('tick')
      await sleep(clock, tickMs, signal)
      if (clock.monotonicMs() - this.#usedAtMs < keepWatchingMs) continue
      this.#watchState = undefined
      return
    }
  }

  #refresh(cause: 'change' | 'tick'): void {
    this.#wakeRequests()
    for (const { feeds } of Object.values(this.#lanes)) feeds.refresh(cause)
  }

  #wakeRequests(): void {
    this.#change.resolve()
    this.#change = Promise.withResolvers()
  }
}

const viewOf = (frame: PageChrome, page: Page, source: PageSource): View => ({
  frame: { ...frame, projectServices: projectServicesOn(page, source) },
  page,
})

const canBuild = ({ progress }: LiveCluster, name: PageName): boolean =>
  progress === 'all' ||
  (progress === 'all-but-units' &&
    !['applications', 'project', 'unit', 'machine', 'job'].includes(name))

/** While no member is reachable, the node keeps the last known Raft status and marks it as stale. */
const markStale = (status: MemberView | undefined): MemberView | undefined =>
  status && { ...status, hasQuorum: false, staleForMs: status.staleForMs + tickMs }

function audienceOf(caller: Caller): Audience {
  const { scope, units, machines, project } =
    'permissions' in caller ? caller.permissions : publicPermissions
  // Copy only these fields of the token's record, so that tokens with the same permissions share their feeds.
  const clientPermissions = {
    scope,
    ...(units && { units }),
    ...(machines && { machines }),
    ...(project !== undefined && { project }),
  }
  return {
    scope: 'permissions' in caller && scope !== 'machine' ? scope : 'public',
    clientPermissions,
    permissions: permissionsOf({ kind: 'token', id: '', permissions: clientPermissions }),
  }
}

function overviewFor({ live, overviews }: WatchState, { permissions }: Audience): Overview {
  const key = JSON.stringify(permissions.limits ?? null)
  const overview = overviews.get(key) ?? overviewOf(live, permissions)
  overviews.set(key, overview)
  return overview
}

const pageChromeOf = (
  { clusterId, machineName, version }: ApiContext,
  { scope, permissions }: Audience,
  member: MemberView | undefined,
): PageChrome => ({
  cluster: clusterId,
  node: machineName,
  version,
  scope,
  isLimited: permissions.limits !== undefined,
  staleForS: member === undefined || member.hasQuorum ? null : Math.round(member.staleForMs / 1000),
  problems: {},
  projectServices: [],
  isCounting: false,
})

const notPublicError = (setting: string): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', 'this page is not public', {
    hint: `the cluster has the setting status=${setting}; sign in to see the page`,
  })

/** With the setting `status=off`, anonymous viewers do not even see the node's name. */
const hiddenView: View = {
  frame: {
    cluster: '',
    node: '',
    version: '',
    scope: 'public',
    isLimited: false,
    staleForS: null,
    problems: {},
    projectServices: [],
    isCounting: false,
  },
  page: noticeOf(notPublicError('off')),
}
