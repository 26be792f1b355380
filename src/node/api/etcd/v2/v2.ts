/** The routes of etcd's v2 API. docs/reference/etcd.md lists the differences from etcd 3.4.23. */
import { machines } from '../../../../core/records/keyspace.ts'
import { readLocalRecord } from '../../../cluster-state/record-access.ts'
import {
  type AuthorizedRequest,
  type EtcdClient,
  type EtcdContext,
  type HttpResponse,
  textResponse,
} from '../exchange.ts'
import { etcdId, type EtcdMember, listMembers } from '../members.ts'
import { Keys } from './keys.ts'
import { jsonLine } from './nodes.ts'
import { keysMethods, keysUrl } from './request.ts'

/** Unsupported path prefixes, each with the reason that the client gets. */
const unsupported = [
  ['/v2/auth', 'Jangada has no etcd users and roles: use "jangada token add"'],
  ['/v2/stats/leader', 'Jangada has no statistics of etcd: use /metrics on port 7380'],
  ['/v2/stats/store', 'Jangada has no statistics of etcd: use /metrics on port 7380'],
] as const
/** This message is sent with status 409, because `etcdctl member add` prints the message only for that status. */
const membersReason = 'Jangada manages its members itself: use "jangada cluster members"'

export function createV2(
  context: EtcdContext,
): (request: AuthorizedRequest) => Promise<HttpResponse> {
  const keys = new Keys(context)
  const startTime = new Date(context.clock.wallMs()).toISOString()
  const clusterHeader = { 'X-Etcd-Cluster-Id': hex(etcdId(context.clusterId)) }

  async function route(request: AuthorizedRequest): Promise<HttpResponse> {
    const { method, path, client } = request
    const isUnder = (url: string): boolean => path === url || path.startsWith(`${url}/`)
    if (isUnder(keysUrl)) {
      const keysMethod = keysMethods.find((each) => each === method)
      return keysMethod ? keys.respond(request, keysMethod) : methodNotAllowed(keysMethods)
    }
    const [, reason] = unsupported.find(([url]) => isUnder(url)) ?? []
    if (reason !== undefined) return json(403, { message: reason })
    if (method !== 'GET' && method !== 'HEAD') {
      return isUnder('/v2/members')
        ? json(409, { message: membersReason })
        : methodNotAllowed(['GET', 'HEAD'])
    }
    switch (path.replace(/\/$/, '')) {
      case '/v2/members':
        return json(200, { members: (await listMembers(context, client)).map(memberJson) })
      case '/v2/members/leader':
        return leader(context, client)
      case '/v2/machines':
        return machineList(context, client)
      case '/v2/stats/self':
        return selfStats(context, client, startTime)
      default:
        return textResponse(404, '404 page not found')
    }
  }

  return async (request) => {
    const response = await route(request)
    return { ...response, headers: { ...clusterHeader, ...response.headers } }
  }
}

async function leader(context: EtcdContext, client: EtcdClient): Promise<HttpResponse> {
  const { leaderMachine } = await context.store.view()
  if (leaderMachine === undefined) return json(503, { message: 'During election' })
  const id = etcdId(leaderMachine)
  const listed = (await listMembers(context, client)).find((member) => member.id === id)
  const name = await nameOf(context, leaderMachine)
  // With `etcd=local`, a client can reach only its local node, so report that node's URL for the leader.
  return json(200, memberJson(listed ?? { id, name, peerUrls: [], clientUrls: [client.url] }))
}

async function machineList(context: EtcdContext, client: EtcdClient): Promise<HttpResponse> {
  const urls = (await listMembers(context, client)).flatMap(({ clientUrls }) => clientUrls)
  return { ...textResponse(200, ''), body: urls.join(', ') }
}

async function selfStats(
  context: EtcdContext,
  { machineId }: EtcdClient,
  startTime: string,
): Promise<HttpResponse> {
  const { leaderMachine } = await context.store.view()
  return json(200, {
    name: await nameOf(context, machineId),
    id: hex(etcdId(machineId)),
    state: leaderMachine === machineId ? 'StateLeader' : 'StateFollower',
    startTime,
    leaderInfo: { leader: leaderMachine === undefined ? '' : hex(etcdId(leaderMachine)) },
  })
}

const nameOf = async ({ store }: EtcdContext, machine: string): Promise<string> =>
  (await readLocalRecord(store, machines, machine))?.value.name ?? machine

const memberJson = ({ id, name, peerUrls, clientUrls }: Omit<EtcdMember, 'isLearner'>) => ({
  id: hex(id),
  name,
  peerURLs: peerUrls,
  clientURLs: clientUrls,
})

const hex = (id: bigint): string => id.toString(16)

const json = (status: number, value: unknown): HttpResponse => ({
  status,
  headers: { 'Content-Type': 'application/json' },
  body: jsonLine(value),
})

function methodNotAllowed(methods: readonly string[]): HttpResponse {
  const response = textResponse(405, 'Method Not Allowed')
  return { ...response, headers: { ...response.headers, Allow: methods.join(',') } }
}
