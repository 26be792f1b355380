/** The few methods of the services `Cluster`, `Maintenance` and `Auth` that clients need in order to connect. */
import { isRefusal } from '../../errors.ts'
import { etcdId, etcdVersion, listMembers } from '../members.ts'
import { type Call, currentHeader } from './call.ts'
import { etcdError, nameOf, unsupportedError } from './errors.ts'
import * as messages from './messages.ts'
import type { Decoded, Init } from './schema.ts'

/**
 * Needs no credentials, because Patroni lists the members before it authenticates. An anonymous TLS client gets only
 * the URL that it already uses.
 */
export async function memberList({
  node,
  client,
  caller,
}: Call): Promise<Init<Decoded<typeof messages.MemberListResponse>>> {
  const header = node.header(client, 0)
  if (client.mode === 'tls' && caller.kind === 'anonymous') {
    return { header, members: [{ ID: header.memberId, clientURLs: [client.url] }] }
  }
  const members = (await listMembers(node.context, client)).map((member) => ({
    ID: member.id,
    name: member.name,
    peerURLs: member.peerUrls,
    clientURLs: member.clientUrls,
    isLearner: member.isLearner,
  }))
  return { header, members }
}

/** Reports the store's revision as the index of the Raft log. */
export async function status({
  node,
  client,
}: Call): Promise<Init<Decoded<typeof messages.StatusResponse>>> {
  const { revision, term, hasQuorum, leaderMachine, quotaUsage } = await node.context.store.view()
  const size = BigInt(quotaUsage?.usedBytes ?? 0)
  return {
    header: node.header(client, revision),
    version: etcdVersion.etcdserver,
    dbSize: size,
    dbSizeInUse: size,
    leader: hasQuorum && leaderMachine !== undefined ? etcdId(leaderMachine) : 0n,
    raftIndex: BigInt(revision),
    raftAppliedIndex: BigInt(revision),
    raftTerm: BigInt(term),
    errors: hasQuorum ? [] : [etcdError('noLeader').message],
  }
}

/**
 * The list of alarms is always empty: an etcd alarm blocks all writes until it is disarmed, and the store has no such
 * state.
 */
export async function alarm(
  call: Call,
  { action }: Decoded<typeof messages.AlarmRequest>,
): Promise<Init<Decoded<typeof messages.HeaderResponse>>> {
  if (nameOf(messages.AlarmAction, action) === 'GET') return { header: await currentHeader(call) }
  throw unsupportedError('alarms cannot be set or cleared; see "jangada kv quota"')
}

/**
 * The password is an API token, and the name is ignored. The client gets the same token back, so that every node
 * accepts it, even after a restart.
 */
export async function authenticate(
  call: Call,
  { password }: Decoded<typeof messages.AuthenticateRequest>,
): Promise<Init<Decoded<typeof messages.AuthenticateResponse>>> {
  if (call.client.mode === 'local') throw etcdError('authNotEnabled')
  const client = { ...call.client, bearer: password.trim() }
  try {
    await call.node.access.authorize(
      { client, method: 'POST', url: '/v3/auth/authenticate' },
      'read',
    )
  } catch (error) {
    throw isRefusal(error) ? etcdError('authFailed') : error
  }
  return { header: await currentHeader(call), token: client.bearer }
}
