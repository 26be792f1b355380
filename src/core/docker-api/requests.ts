/** Answers Docker Engine API requests from the cluster's records. It never changes anything. */
import {
  type DockerResponse,
  dockerApiVersion,
  type DockerRequest,
} from '../../base/protocols/docker-api.ts'
import {
  containerDetails,
  containerSummary,
  healthOf,
  networkObject,
  nodeObject,
  serviceNameOf,
  serviceObject,
  taskObject,
} from './objects.ts'
import type { ClusterContainer, ClusterView } from './types.ts'

/** Limited because each filter value is compared with each container. */
const filterValuesMax = 16

/** Filter values by filter name. The values of one filter are ORed, except for `label`, whose values are ANDed. */
type Filters = ReadonlyMap<string, readonly string[]>

const refusal = (status: number, message: string): DockerResponse => ({ status, body: { message } })
const okOrNotFound = (body: unknown, what: string): DockerResponse =>
  body === undefined ? refusal(404, `No such ${what}`) : { status: 200, body }

const withoutVersion = (path: string): string => path.replace(/^\/v\d+\.\d+(?=\/)/, '')

export const isEventsRequest = ({ method, path }: DockerRequest): boolean =>
  method === 'GET' && withoutVersion(path) === '/events'

/**
 * `view` is undefined while the records are not known. Requests then get 503, because an empty list would make a
 * proxy drop all its routes.
 */
export function answerRequest(
  request: DockerRequest,
  view: ClusterView | undefined,
): DockerResponse {
  const path = withoutVersion(request.path)
  if (request.method !== 'GET' && request.method !== 'HEAD')
    return refusal(403, 'this socket shows the containers of a Jangada cluster, and is read-only')
  if (path === '/_ping') return { status: 200, body: 'OK' }
  if (path === '/version') return { status: 200, body: versionObject }
  if (view === undefined) return refusal(503, "the node has not read the cluster's records yet")
  const filters = parseFilters(request.filters)
  if (filters === undefined) return refusal(400, 'the parameter "filters" is not valid')
  const list = listAt(path, view, filters)
  if (list !== undefined) return { status: 200, body: list }
  if (path === '/info') return { status: 200, body: infoObject(view) }
  const [, kind, id = ''] =
    /^\/(containers|networks|services|nodes)\/([^/]+)(?:\/json)?$/.exec(path) ?? []
  if (kind !== undefined) return okOrNotFound(itemOf(kind, id, view), `${kind.slice(0, -1)}: ${id}`)
  return refusal(501, `Jangada's socket does not serve ${path}. See "jangada docs networks"`)
}

const versionObject = {
  Platform: { Name: 'Jangada' },
  Version: '25.0.0',
  ApiVersion: dockerApiVersion,
  MinAPIVersion: '1.12',
  Os: 'linux',
}

const infoObject = ({ clusterId, machineId, machines, containers }: ClusterView) => ({
  ID: clusterId,
  Name: machines.find(({ id }) => id === machineId)?.name ?? '',
  OSType: 'linux',
  ServerVersion: versionObject.Version,
  Containers: containers.length,
  ContainersRunning: containers.length,
  Swarm: { NodeID: machineId, LocalNodeState: 'active', ControlAvailable: true },
})

function listAt(path: string, view: ClusterView, filters: Filters): readonly unknown[] | undefined {
  const containers = () => view.containers.filter((each) => matches(each, filters))
  switch (path) {
    case '/containers/json':
      return containers().map(containerSummary)
    case '/tasks':
      return containers().map(taskObject)
    case '/services':
      return [...Map.groupBy(containers(), ({ serviceId }) => serviceId).values()].map(
        serviceObject,
      )
    case '/networks':
      return networksOf(view)
    case '/nodes':
      return view.machines.map(nodeObject)
    default:
      return undefined
  }
}

const networksOf = ({ containers }: ClusterView) =>
  [...new Set(containers.flatMap(({ networks }) => networks.map(({ name }) => name)))].map(
    networkObject,
  )

/** `id` may also be a name. */
function itemOf(kind: string, id: string, view: ClusterView): unknown {
  if (kind === 'networks') return networksOf(view).find(({ Id, Name }) => [Id, Name].includes(id))
  if (kind === 'nodes') return view.machines.map(nodeObject).find(({ ID }) => ID === id)
  if (kind === 'services') {
    const containers = view.containers.filter((each) => isOfService(each, id))
    return containers.length === 0 ? undefined : serviceObject(containers)
  }
  const container =
    view.containers.find((each) => each.description.name === id) ??
    view.containers.find((each) => each.id.startsWith(id))
  return container && containerDetails(container)
}

const isOfService = (container: ClusterContainer, idOrName: string): boolean =>
  container.serviceId === idOrName || serviceNameOf(container) === idOrName

/** Unsupported filters are ignored. */
function matches(container: ClusterContainer, filters: Filters): boolean {
  const { labels } = container.description
  const allows = (name: string, isMatch: (value: string) => boolean): boolean =>
    filters.get(name)?.some(isMatch) ?? true
  const hasLabel = (label: string): boolean => {
    const [key = ''] = label.split('=', 1)
    return Object.hasOwn(labels, key) && (label === key || label === `${key}=${labels[key]}`)
  }
  return (
    (filters.get('label') ?? []).every(hasLabel) &&
    allows('service', (service) => isOfService(container, service)) &&
    allows('node', (node) => node === container.machine) &&
    allows('network', (network) => container.networks.some(({ name }) => name === network)) &&
    allows('health', (health) => health === healthOf(container)) &&
    allows('status', (status) => status === 'running') &&
    allows('desired-state', (state) => state === 'running')
  )
}

/** Clients write `{"label":["a"]}` or `{"label":{"a":true}}`. Undefined for any other text, and for too many values. */
function parseFilters(text = ''): Filters | undefined {
  try {
    const entries = Object.entries(JSON.parse(text || '{}') as Record<string, object>)
    const valuesOf = (given: object) => (Array.isArray(given) ? given : Object.keys(given))
    const filters = new Map(entries.map(([name, given]) => [name, valuesOf(given).map(String)]))
    return [...filters.values()].flat().length > filterValuesMax ? undefined : filters
  } catch {
    return undefined
  }
}

/** The `GET /events` lines that describe the change from `before` to `after`. */
export function eventsBetween(
  before: readonly ClusterContainer[],
  after: readonly ClusterContainer[],
  nowMs: number,
): readonly unknown[] {
  const event = (container: ClusterContainer, Action: string) => {
    const { name, image, labels } = container.description
    const Actor = { ID: container.id, Attributes: { ...labels, name, image } }
    return {
      Type: 'container',
      Action,
      Actor,
      status: Action,
      id: Actor.ID,
      time: Math.floor(nowMs / 1000),
    }
  }
  const earlier = new Map(before.map((each) => [each.id, each]))
  const laterIds = new Set(after.map(({ id }) => id))
  return [
    ...before.flatMap((each) => (laterIds.has(each.id) ? [] : event(each, 'die'))),
    ...after.flatMap((each) => {
      const wasReady = earlier.get(each.id)?.isReady
      if (wasReady === each.isReady) return []
      return event(each, wasReady === undefined ? 'start' : `health_status: ${healthOf(each)}`)
    }),
  ]
}
