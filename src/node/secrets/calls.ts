/** The calls with which a machine asks the voters to decrypt a secret or to compare it with a value. */
import * as Type from 'typebox'
import type { JangadaError } from '../../base/errors.ts'
import { isJangadaError } from '../../base/errors.ts'
import type { EnrolContext } from '../enrol/context.ts'
import { bytesSchema, defineCall } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { compareSecret, openSecret, type SecretComparison, type SecretRequest } from './secrets.ts'

const callTimeoutMs = 2000
/**
 * The name of a unit, secret or certificate. The name becomes one part of a store key, so it must not contain a slash
 * (the separator) or a zero byte.
 */
export const keyPartSchema = Type.String({ pattern: '^[^/\\0]{1,256}$' })
const name = keyPartSchema

const openCall = defineCall({
  name: 'secret.open',
  callers: 'all',
  request: Type.Object({ unit: name, name }),
  response: bytesSchema,
  timeoutMs: callTimeoutMs,
  isPatient: true,
})

const compareCall = defineCall({
  name: 'secret.compare',
  callers: 'trusted',
  request: Type.Object({ name, value: bytesSchema, isFromAdmin: Type.Optional(Type.Boolean()) }),
  response: Type.Boolean(),
  timeoutMs: callTimeoutMs,
})

export const secretHandlers = (context: EnrolContext): readonly Handler[] => [
  // The machine id comes from the verified connection, not from the request, where it could be forged.
  handle(openCall, (request, { peer }) => openSecret(context, peer.machineId, request)),
  handle(compareCall, (request) => compareSecret(context, request)),
]

/** Whether the refusal is final (access denied, or not found): every other voter would give the same answer. */
export const isSecretRefusal = (error: unknown): error is JangadaError =>
  isJangadaError(error, 'JGD_FORBIDDEN') || isJangadaError(error, 'JGD_NOT_FOUND')

/** Only the voters among the members can decrypt secrets. */
export const secretCallOptions = { isFinal: isSecretRefusal }

/** Asks the voters for a secret. Rejects as soon as a voter refuses, or with the last error if no voter answers. */
export function askForSecret(forwarder: Forwarder, request: SecretRequest): Promise<Uint8Array> {
  return forwarder.callMembers(openCall, request, secretCallOptions)
}

/** Asks the voters whether a secret has this value, as in `compareSecret`. Rejects like `askForSecret`. */
export function askWhetherSecretMatches(
  forwarder: Forwarder,
  request: SecretComparison,
): Promise<boolean> {
  return forwarder.callMembers(compareCall, request, secretCallOptions)
}
