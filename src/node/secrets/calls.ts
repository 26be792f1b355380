/** The calls with which a machine asks the voters to decrypt a secret or to compare it with a value. */
import * as Type from 'typebox'
import { fromBase64, toBase64 } from '../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallContext, CallMethods } from '../wire/calls.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import { compareSecret, openSecret, type SecretComparison, type SecretRequest } from './secrets.ts'

const callTimeoutMs = 2000
/**
 * The name of a unit or secret. The name becomes one part of a store key, so it must not contain a slash (the
 * separator) or a zero byte.
 */
const name = Type.String({ pattern: '^[^/\\0]{1,256}$' })
const checkRequest = checker(Type.Object({ unit: name, name }))
const checkComparison = checker(
  Type.Object({ name, value: Type.String(), isFromAdmin: Type.Optional(Type.Boolean()) }),
)

/** `context` is a function, because the context does not exist yet when these methods are created. */
export const secretMethods = (context: () => EnrolContext): CallMethods => ({
  calls: new Map<string, (body: unknown, context: CallContext) => Promise<unknown>>([
    [
      'secret.open',
      // The machine id comes from the verified connection, not from the request, where it could be forged.
      (body, { peer }) => openSecret(context(), peer.machineId, checkRequest(body)),
    ],
    [
      'secret.compare',
      (body) => {
        const request = checkComparison(body)
        return compareSecret(context(), {
          ...request,
          value: fromBase64(request.value) ?? new Uint8Array(),
        })
      },
    ],
  ]),
  streamingCalls: new Map(),
})

/** Whether the refusal is final (access denied, or not found): every other voter would give the same answer. */
export const isSecretRefusal = (error: unknown): error is JangadaError =>
  isJangadaError(error, 'JGD_FORBIDDEN') || isJangadaError(error, 'JGD_NOT_FOUND')

interface SecretCallContext {
  /** This machine's id, store and keys. A member uses them to answer its own call. */
  readonly local: EnrolContext
  /** The ids of the machines that have a Raft member, which may be a voter or a learner. */
  readonly members: readonly string[]
  readonly connections: Pick<PeerConnections, 'callStreamTo'>
}

/** Asks the voters for a secret. Rejects like `askVoters`. */
export async function askForSecret(
  context: SecretCallContext,
  request: SecretRequest,
): Promise<Uint8Array> {
  const { local } = context
  const response = await askVoters(context, 'secret.open', request, () =>
    openSecret(local, local.machineId, request),
  )
  if (response instanceof Uint8Array) return response
  throw new JangadaError('JGD_INTERNAL', 'a voter sent no secret')
}

/** Asks the voters whether a secret has this value, as in `compareSecret`. Rejects like `askVoters`. */
export async function askWhetherSecretMatches(
  context: SecretCallContext,
  request: SecretComparison,
): Promise<boolean> {
  const body = { ...request, value: toBase64(request.value) }
  return (
    (await askVoters(context, 'secret.compare', body, () =>
      compareSecret(context.local, request),
    )) === true
  )
}

/**
 * Asks the machines in `members`, this machine first. Only the voters among them can decrypt secrets. Rejects as soon
 * as a voter refuses, or with the last error if no voter answers.
 */
async function askVoters(
  { local, members, connections }: SecretCallContext,
  method: string,
  body: unknown,
  answerHere: () => Promise<unknown>,
): Promise<unknown> {
  let lastError: unknown = new JangadaError('JGD_UNREACHABLE', 'this machine knows no member')
  const isOwn = (machine: string): boolean => machine === local.machineId
  for (const machine of members.toSorted((a, b) => Number(isOwn(b)) - Number(isOwn(a)))) {
    try {
      if (isOwn(machine)) return await answerHere()
      return await (await connections.callStreamTo(machine)).call(method, body, callTimeoutMs)
    } catch (error) {
      if (isSecretRefusal(error)) throw error
      lastError = error
    }
  }
  throw lastError
}
