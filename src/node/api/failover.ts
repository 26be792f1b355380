/** The node's side of a client's failover: answers the headers of `base/network/failover.ts` on every route. */
import { isJangadaError } from '../../base/errors.ts'
import {
  addressesHeader,
  requireQuorumHeader,
  validAddresses,
} from '../../base/network/failover.ts'
import { machines, members } from '../../core/records/keyspace.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { noQuorumError } from '../replica/errors.ts'
import type { ApiContext } from './context.ts'
import type { ApiReply, ApiRequest, RouteGroup } from './route.ts'
import { readMemberView } from './status/status.ts'

export const withFailoverHeaders = (context: ApiContext, group: RouteGroup): RouteGroup => ({
  ...group,
  routes: group.routes.map((route) => ({
    ...route,
    handler: (request, reply) =>
      (request.headers[addressesHeader] ?? request.headers[requireQuorumHeader]) !== undefined
        ? answerHeaders(context, request, reply).then(() => route.handler(request, reply))
        : route.handler(request, reply),
  })),
  toErrorBody: (error, request, reply) => {
    // A machine that is cut off or was removed cannot even check the caller, unless its copy of the store has the token.
    const isUnchecked =
      request.caller === undefined &&
      isJangadaError(error) &&
      (error.status >= 500 || isJangadaError(error.cause, 'JGD_NO_QUORUM'))
    if (isUnchecked && request.headers?.[requireQuorumHeader] !== undefined)
      reply.headers({ [requireQuorumHeader]: 'refused' })
    return group.toErrorBody(error, request, reply)
  },
})

/**
 * A node without a quorum sends no addresses, because its list may be older than the client's. Only a restricted worker
 * answers a client without a credential, because no client sends it one.
 */
async function answerHeaders(
  context: ApiContext,
  { headers, caller, client }: ApiRequest,
  reply: ApiReply,
): Promise<void> {
  if (caller.kind === 'anonymous') {
    if (context.apiForwarder?.() !== undefined && client.listener === 'tls')
      reply.headers({ [addressesHeader]: (await readAddresses(context, [])).join(',') })
    return
  }
  const { hasQuorum, voters } = await readMemberView(context)
  if (hasQuorum)
    reply.headers({ [addressesHeader]: (await readAddresses(context, voters)).join(',') })
  else if (headers[requireQuorumHeader] !== undefined) {
    reply.headers({ [requireQuorumHeader]: 'refused' })
    throw noQuorumError()
  }
}

/** The voters come first. No record has the API port of a machine, so all are assumed to use this node's port. */
async function readAddresses(
  { store, apiPort }: ApiContext,
  voters: readonly number[],
): Promise<string[]> {
  if (apiPort === undefined) return []
  const all = (await listRecords(store, members, 'local'))
    .map(({ value }) => ({ ...value, isVoter: voters.includes(value.memberId) }))
    .toSorted((a, b) => Number(b.isVoter) - Number(a.isVoter))
  const found = await Promise.all(
    all.map(({ machineId }) => readLocalRecord(store, machines, machineId)),
  )
  return validAddresses(found.map((each) => each && `${each.value.address}:${apiPort}`))
}
