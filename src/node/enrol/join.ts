/**
 * The joining machine's side of an admission. The machine knows the pin (the hash of the cluster CA's public key).
 * It also has a proof that it may join: a join token, or the nonce from its boot script. It sends the
 * proof only to a machine that may vote and whose CA matches the pin (`ports/PinnedHttps`), and checks the response before it
 * stores anything. A machine that must wait repeats its request.
 */
import { parseJson } from '../../base/encoding/parse-json.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { errorCodes, isJangadaError, JangadaError, type ErrorCode } from '../../base/errors.ts'
import { clusterId, machineId, type MachineId } from '../../base/ids.ts'
import type { DiskPermission } from '../../core/records/schemas/machine.ts'
import { checkCertificate } from '../../core/trust/certificate.ts'
import { newMachineIds } from '../../core/trust/machine-id.ts'
import { parseToken } from '../../core/trust/token-text.ts'
import { sleep, type Clock } from '../../ports/clock.ts'
import type { Crypto, KeyPair } from '../../ports/crypto.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { PinnedHttps, PinnedResponse, PinnedTarget } from '../../ports/network/pinned-https.ts'
import type { IdentityFiles } from './identity-files.ts'
import {
  enrolBodyBytesMax,
  enrolPath,
  isEnrolResponse,
  isRemoteError,
  type Admitted,
  type EnrolResponse,
  type EnrolRequest,
  type MachineFacts,
  type Peer,
} from './messages.ts'

export interface JoinDeps {
  readonly https: PinnedHttps
  readonly crypto: Crypto
  readonly clock: Clock
  readonly entropy: Entropy
}

export interface ApiAddress {
  readonly host: string
  /** 7381 unless the cluster is configured otherwise. */
  readonly port: number
}

export interface JoinInput {
  /** The addresses to try in turn until one answers. */
  readonly addresses: readonly ApiAddress[]
  readonly key: KeyPair
  readonly facts: MachineFacts
  /** Called each time the cluster responds that the machine must wait for an operator. */
  readonly onPending?: (machineId: string) => void
  /** Called when an address first fails with a transient error, and whenever that error changes. */
  readonly onRetry?: (reason: JangadaError) => void
  readonly signal?: AbortSignal
}

export interface JoinOutcome {
  readonly files: IdentityFiles
  readonly peers: readonly Peer[]
  /** Undefined when this machine is not allowed to move its state to a disk. */
  readonly disk: DiskPermission | undefined
  /** The cloud-config of this machine's boot profile. */
  readonly cloudConfig: string | undefined
  /** The cluster's wall time when it responded, for a machine whose own clock is wrong. */
  readonly wallMs: number
}

const requestTimeoutMs = 10_000
/** The pause between two rounds in which no address gave a useful response. It doubles, with jitter. */
const backoffMsMin = 500
const backoffMsMax = 15_000
/** A waiting machine asks at least this often, so that it notices an approval soon. */
const pollMsMax = 10_000

/** Transient errors. Any other refusal is final. */
const transientErrors: ReadonlySet<ErrorCode> = new Set([
  'JGD_UNREACHABLE',
  'JGD_NOT_A_VOTER',
  'JGD_NO_QUORUM',
  'JGD_NOT_LEADER',
  'JGD_OUTCOME_UNKNOWN',
  'JGD_OVERLOADED',
  'JGD_SHUTTING_DOWN',
  'JGD_TOO_MANY',
  'JGD_INTERNAL',
])

/**
 * `jangada join`. Resolves when the machine is admitted, however long that takes. Rejects with:
 * - JGD_USAGE if the text is not a join token.
 * - JGD_PIN_MISMATCH or JGD_WRONG_CLUSTER if the server or its response does not match the pin.
 * - The cluster's own error if it refuses the machine.
 * - JGD_SHUTTING_DOWN if `signal` aborts.
 */
export function joinWithToken(
  deps: JoinDeps,
  tokenText: string,
  input: JoinInput,
): Promise<JoinOutcome> {
  const token = parseToken(tokenText)
  if (token === undefined || token.use !== 'join') {
    return Promise.reject(
      new JangadaError('JGD_USAGE', 'this is not a join token', {
        hint: 'a join token begins with "J1."; create one on any machine of the cluster: jangada token add',
      }),
    )
  }
  const proof = { kind: 'token', id: token.id, secret: token.secret } as const
  return join(deps, input, token.pin, proof, token.clusterId)
}

export interface BootProof {
  readonly nonce: string
  readonly pin: string
  /** See `EnrolRequest`. */
  readonly isMember?: boolean
  /** Resolves with another nonce from the boot node, or undefined if the boot node issues none. Never rejects. */
  readonly newNonce?: () => Promise<string | undefined>
}

/**
 * Joins a machine that booted over the network, with the nonce and the pin from its boot script. If the CA was rotated
 * since then, the cluster refuses the nonce, and the machine tries once more with a new nonce and the same pin. Rejects
 * like `joinWithToken`.
 */
export async function joinWithNonce(
  deps: JoinDeps,
  { nonce, pin, newNonce, isMember = false }: BootProof,
  input: JoinInput,
): Promise<JoinOutcome> {
  const joinWith = (proof: string): Promise<JoinOutcome> =>
    join(deps, input, pin, { kind: 'nonce', nonce: proof, isMember }, undefined)
  try {
    return await joinWith(nonce)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_NONCE_INVALID')) throw error
    const next = await newNonce?.()
    if (next === undefined) throw error
    return joinWith(next)
  }
}

/**
 * Confirms the membership of a netbooted machine that reuses the identity on its disk, and invalidates its nonce.
 * `isNew` is false when the cluster knows the machine's key. The key is unknown if the cluster has removed the machine,
 * or has admitted it with another key while the disk was missing. The machine then requests admission again with a new
 * key, and `isNew` is true.
 */
export async function confirmMembership(
  deps: JoinDeps,
  proof: BootProof,
  input: JoinInput,
  ownId: MachineId,
): Promise<{ readonly isNew: boolean; readonly outcome: JoinOutcome }> {
  try {
    const outcome = await joinWithNonce(deps, { ...proof, isMember: true }, input)
    return { isNew: false, outcome }
  } catch (error) {
    // Enrol again only if the id would stay the same. With a different id, the machine would appear in the cluster
    // twice.
    const hasSameId = newMachineIds(input.facts)[0] === ownId
    if (!isJangadaError(error, 'JGD_KEY_UNKNOWN') || !hasSameId) throw error
    const newKey = { ...input, key: await deps.crypto.generateKey() }
    return { isNew: true, outcome: await joinWithNonce(deps, proof, newKey) }
  }
}

async function join(
  deps: JoinDeps,
  input: JoinInput,
  pin: string,
  proof: EnrolRequest['proof'],
  expectedCluster: string | undefined,
): Promise<JoinOutcome> {
  const csrPem = await deps.crypto.createCsr(input.key, 'joining')
  const body = utf8(JSON.stringify({ proof, csrPem, facts: input.facts } satisfies EnrolRequest))
  let failures = 0
  let index = 0
  /** For each address, the last reason that `onRetry` was called with. */
  const reported: string[] = []
  for (;;) {
    if (input.signal?.aborted === true) {
      throw new JangadaError('JGD_SHUTTING_DOWN', 'joining was cancelled')
    }
    const address = input.addresses[index]
    if (address === undefined)
      throw new JangadaError('JGD_USAGE', 'no address of the cluster was given')
    const response = await sendRequest(deps, { ...address, pin }, body)
    if (response instanceof JangadaError) {
      if (!transientErrors.has(response.code)) throw response
      failures += 1
      if (reported[index] !== response.message) input.onRetry?.(response)
      reported[index] = response.message
      index = (index + 1) % input.addresses.length
      // The next address may answer, so pause only after all addresses have failed.
      const { length: count } = input.addresses
      if (failures % count === 0)
        await sleepWithJitter(deps, backoffOf(failures / count), input.signal)
    } else if (response.state === 'pending') {
      // Keep polling the same node: it may be the machine's boot node, which reports each boot stage.
      failures = 0
      input.onPending?.(response.machineId)
      await sleepWithJitter(deps, Math.min(response.retryAfterMs, pollMsMax), input.signal)
    } else {
      return checkAdmission(deps.crypto, response, pin, input.key, expectedCluster)
    }
  }
}

const backoffOf = (rounds: number): number =>
  Math.min(backoffMsMax, backoffMsMin * 2 ** Math.min(rounds - 1, 10))

/**
 * Lengthens the pause by up to 25%, so that machines that boot together do not all send their requests at once.
 */
function sleepWithJitter(
  { clock, entropy }: JoinDeps,
  ms: number,
  signal?: AbortSignal,
): Promise<void> {
  return sleep(clock, ms + entropy.integer(0, Math.ceil(ms / 4)), signal)
}

/** Returns the cluster's response, or the `JangadaError` with which the request failed. Throws other errors. */
async function sendRequest(
  { https }: JoinDeps,
  target: PinnedTarget,
  body: Uint8Array,
): Promise<EnrolResponse | JangadaError> {
  let response: PinnedResponse
  try {
    response = await https.request(target, {
      method: 'POST',
      path: enrolPath,
      headers: { 'content-type': 'application/json' },
      body,
      timeoutMs: requestTimeoutMs,
      responseBytesMax: enrolBodyBytesMax,
    })
  } catch (error) {
    if (error instanceof JangadaError) return error
    throw error
  }
  const value = parseJson(fromUtf8(response.body))
  if (isEnrolResponse(value)) return value
  if (!isRemoteError(value)) {
    return new JangadaError('JGD_INTERNAL', `unexpected response (HTTP ${response.status})`)
  }
  const { code, message, hint } = value.error
  const knownCode: ErrorCode = code in errorCodes ? (code as ErrorCode) : 'JGD_INTERNAL'
  return new JangadaError(knownCode, message, hint === undefined ? {} : { hint })
}

/**
 * Accepts only a certificate for this machine's key. The issuing CA must have the pinned key. If the CA was rotated
 * after the token or the boot script was made, a chain of CA certificates must instead lead from the CA with the
 * pinned key to the current CA.
 */
async function checkAdmission(
  crypto: Crypto,
  response: Admitted,
  pin: string,
  key: KeyPair,
  expectedCluster: string | undefined,
): Promise<JoinOutcome> {
  const facts = await crypto.readCertificate(response.certificatePem, response.caCertificatePem)
  const cluster = clusterId(expectedCluster ?? response.clusterId)
  const machine = machineId(response.machineId)
  const verdict = facts === undefined ? undefined : checkCertificate(facts, cluster, machine)
  const issuers = crypto.issuerKeyHashes(response.certificatePem)
  const isPinned =
    facts !== undefined &&
    issuers[0] === crypto.keyHashOf(response.caCertificatePem) &&
    issuers.includes(pin)
  if (!isPinned || facts.keyHash !== key.keyHash || verdict?.kind !== 'ours') {
    throw new JangadaError(
      'JGD_WRONG_CLUSTER',
      'the returned certificate does not belong to this machine',
      {
        hint: 'create a new join token and try again',
      },
    )
  }
  const { roleCeiling, certificatePem, caCertificatePem, peers, disk, cloudConfig, wallMs } =
    response
  const { privateKeyPem } = key
  return {
    files: {
      clusterId: cluster,
      machineId: machine,
      roleCeiling,
      privateKeyPem,
      certificatePem,
      caCertificatePem,
    },
    peers,
    disk,
    cloudConfig,
    wallMs,
  }
}
