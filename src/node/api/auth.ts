/** Authorization: identifies the client and checks its permissions. */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { admissions, machines, members } from '../../core/records/keyspace.ts'
import { isListedKey } from '../../core/trust/admission.ts'
import type { Refusal } from '../../core/trust/refusal.ts'
import type { ApiScope } from '../../core/trust/token-check.ts'
import { limitsOf, limitsText, patternsOfServices } from '../../core/trust/token-limits.ts'
import { rootNeedsNoToken } from '../../core/trust/token-text.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { authorizeBearer } from '../enrol/tokens.ts'
import type { ApiContext } from './context.ts'
import type { ApiClient, Caller, ClientPermissions, RoutePermissions } from './route.ts'
import { acceptsLimits } from './route.ts'
import { readProject } from '../workloads/projects/project-state.ts'
import { noQuorumError } from '../replica/errors.ts'
import { readMemberView } from './status/status.ts'

/**
 * Resolves with the verified caller. Rejects with JGD_UNAUTHENTICATED, JGD_FORBIDDEN, JGD_TOKEN_INVALID,
 * JGD_TOKEN_EXPIRED, JGD_KEY_UNKNOWN or JGD_WRONG_CLUSTER.
 *
 * Requests on the Unix socket come from root, and may do everything. There are two exceptions: a request with a token
 * has only the permissions of the token, and on a restricted worker, root has no permissions in the cluster.
 *
 * The certificate of a machine gives access only to routes with `access: 'machine'`, such as the route that renews the
 * certificate. A machine needs no other routes, because it does everything else through its peer connections.
 */
export async function authorize(
  context: ApiContext,
  client: ApiClient,
  { access, isNeverForwarded, allowsLimitedTokens }: RoutePermissions,
): Promise<Caller> {
  if (access === 'open') return { kind: 'anonymous' }
  if (access === 'machine') return authorizeMachine(context, client)
  const { listener, bearer } = client
  const isRoot = listener === 'socket'
  const isThisMachineRestrictedWorker = context.apiForwarder?.() !== undefined
  if (isThisMachineRestrictedWorker && !(isRoot && isNeverForwarded === true)) {
    // This machine forwards the request to a voter, which checks the token.
    if (bearer !== undefined && isNeverForwarded !== true) return { kind: 'anonymous' }
    throw isRoot ? noPermissionsOnWorkerError(access) : await cannotCheckError(context)
  }
  // A restricted worker cannot check tokens, so it ignores a token that root sends.
  if (isRoot && (bearer === undefined || isThisMachineRestrictedWorker)) return { kind: 'root' }
  if (bearer === undefined) throw missingCredentialsError(client, access)
  const token = await authorizeBearer(context, bearer, access).catch(async (error: unknown) => {
    throw isRoot ? withRootHint(error) : await withQuorumAsCause(context, error)
  })
  const { id, name, project } = token
  if (!acceptsLimits(allowsLimitedTokens, token)) requireUnlimited(token)
  if (project === undefined) return { kind: 'token', id, name, permissions: token }
  const { records } = await readProject(context.store, project)
  const permissions = { ...token, units: patternsOfServices(records.keys()) }
  return { kind: 'token', id, name, permissions }
}

/**
 * Adds the hint that root needs no token. Without the hint, root would be stuck: a bad token in its environment blocks
 * even the creation of a new token.
 */
const withRootHint = (error: unknown): unknown =>
  isJangadaError(error)
    ? new JangadaError(error.code, error.message, { hint: rootNeedsNoToken, cause: error })
    : error

/** A node without a quorum cannot tell a wrong token from a new one. The cause lets a client try another node. */
async function withQuorumAsCause(context: ApiContext, error: unknown): Promise<unknown> {
  if (!isJangadaError(error, 'JGD_TOKEN_INVALID')) return error
  if ((await readMemberView(context)).hasQuorum) return error
  const hint = 'this node has no quorum, so it may not know a new token: try another node'
  return new JangadaError(error.code, error.message, { hint, cause: noQuorumError() })
}

/** Reads this node's own copy of the records, so that a node without quorum still answers. */
async function authorizeMachine(
  { store }: ApiContext,
  { machine, certificateError }: ApiClient,
): Promise<Caller> {
  if (certificateError !== undefined) throw errorOf(certificateError)
  if (machine === undefined) {
    throw new JangadaError('JGD_UNAUTHENTICATED', 'this request needs the certificate of a machine')
  }
  const { machineId, keyHash } = machine
  const admission = await readLocalRecord(store, admissions, machineId)
  if (admission !== undefined && isListedKey(admission.value, keyHash)) {
    return { kind: 'machine', machineId }
  }
  throw new JangadaError(
    'JGD_KEY_UNKNOWN',
    `the cluster does not know the key of machine ${machineId}`,
    {
      hint: 'the machine was removed or never admitted; join it again: jangada join',
    },
  )
}

function requireUnlimited(permissions: ClientPermissions): void {
  const limits = limitsOf(permissions)
  if (limits === undefined) return
  const message = `your access is limited to ${limitsText(limits)}, and this request concerns the whole cluster`
  throw new JangadaError('JGD_FORBIDDEN', message, {
    hint: 'use a token that was created without --units, --machines and --project',
  })
}

const errorOf = ({ code, message, hint }: Omit<Refusal, 'kind'>): JangadaError =>
  new JangadaError(code, message, hint === undefined ? {} : { hint })

const noPermissionsOnWorkerError = (access: ApiScope): JangadaError =>
  new JangadaError(
    'JGD_UNAUTHENTICATED',
    'this machine was admitted as a worker, so even root has no permissions in the cluster here',
    {
      hint: `run the command on a voter, or set JANGADA_TOKEN to a token: jangada token add --scope ${access}`,
    },
  )

/** Names a voter, so that the client does not show its token to this worker. */
async function cannotCheckError({ store }: ApiContext): Promise<JangadaError> {
  const message = 'this machine was admitted as a worker and cannot check who you are'
  const [member] = await listRecords(store, members, 'local').catch(() => [])
  const machine =
    member &&
    (await readLocalRecord(store, machines, member.value.machineId).catch(() => undefined))
  const voter = machine === undefined ? '' : `, such as https://${machine.value.address}:7381`
  return new JangadaError('JGD_UNAUTHENTICATED', message, {
    hint: `send the request to a machine that may vote${voter}`,
  })
}

function missingCredentialsError(
  { machine, certificateError }: ApiClient,
  access: ApiScope,
): JangadaError {
  if (certificateError !== undefined) return errorOf(certificateError)
  const hint = `create a token: jangada token add NAME --scope ${access}`
  return machine === undefined
    ? new JangadaError('JGD_UNAUTHENTICATED', 'this request needs a token', { hint })
    : new JangadaError('JGD_FORBIDDEN', 'the certificate of a machine gives no access here', {
        hint,
      })
}
