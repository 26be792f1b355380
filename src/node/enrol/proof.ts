/** Checks a joining machine's proof (a token or a nonce) against the records. */
import { assert } from '../../base/assert.ts'
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import type { MachineId } from '../../base/ids.ts'
import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'
import { isBootOf } from '../../base/machines/identity.ts'
import { parseIpv4 } from '../../base/network/ipv4.ts'
import { verifyNonce, type NonceClaims, type NonceGrant } from '../../core/netboot/nonce.ts'
import { clusterSettings, nonces, tokens } from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import type { AdmissionPolicy } from '../../core/trust/admission.ts'
import { decideRedemption } from '../../core/trust/redemption.ts'
import { checkJoinToken, isGenuine } from '../../core/trust/token-check.ts'
import { refuse, type Refusal } from '../../core/trust/refusal.ts'
import { readRecord, unchanged } from '../cluster-state/record-access.ts'
import { isBound } from './boot-nonce.ts'
import type { EnrolContext } from './context.ts'
import type { EnrolRequest, MachineFacts } from './messages.ts'
import { lookUpToken } from './tokens.ts'

/** The facts in the request, before any record is read. */
export interface JoiningMachine {
  readonly keyHash: string
  readonly publicKeySpki: Uint8Array
  readonly facts: MachineFacts
  readonly remoteAddress: string
}

interface ProofUse {
  /** Conditions of the transaction that spends the proof. */
  readonly compare: readonly Compare[]
  /** The operations that spend the proof: a token loses one use, and a nonce is marked as redeemed. */
  readonly spend: (machineId: MachineId) => Operation[]
  /**
   * Returns a refusal if the proof is genuine, but spent or too old. Exception: a nonce is accepted if the machine's
   * admission already has the key of the request, because a machine that waits for an operator repeats its request with
   * the same nonce.
   */
  readonly refusalForNewKey: (admission: AdmissionRecord | undefined) => Refusal | undefined
}

export type CheckedProof =
  | (ProofUse & {
      readonly kind: 'token'
      readonly tokenId: string
      readonly roleCeiling: RoleCeiling
    })
  | (ProofUse & {
      readonly kind: 'nonce'
      readonly policy: AdmissionPolicy
      readonly netbootDisks: ClusterSettingsRecord['netbootDisks']
    })

export function checkProof(
  context: EnrolContext,
  proof: EnrolRequest['proof'],
  joining: JoiningMachine,
): Promise<CheckedProof | Refusal> {
  return proof.kind === 'token'
    ? checkToken(context, proof)
    : checkNonce(context, proof.nonce, joining)
}

async function checkToken(
  context: EnrolContext,
  token: { readonly id: string; readonly secret: string },
): Promise<CheckedProof | Refusal> {
  const { stored, tokenFacts } = await lookUpToken(context, token)
  const result = checkJoinToken(tokenFacts)
  // A client with a wrong secret must learn nothing else about the token.
  if (result.kind === 'refused' && !isGenuine(tokenFacts)) return result
  assert(stored !== undefined, 'a genuine token has a record')
  const { value } = stored
  return {
    kind: 'token',
    tokenId: value.id,
    roleCeiling: value.roleCeiling,
    compare: [unchanged(tokens.key(value.id), stored)],
    spend: () => [tokens.put({ ...value, usesLeft: value.usesLeft - 1 }, value.id)],
    refusalForNewKey: () => (result.kind === 'refused' ? result : undefined),
  }
}

async function checkNonce(
  context: EnrolContext,
  nonce: string,
  joining: JoiningMachine,
): Promise<CheckedProof | Refusal> {
  const keys = (await context.clusterKeys.nonceKeys()) ?? []
  const claims = readNonceClaims(context, keys, nonce)
  if (claims === undefined || !(await isForMachine(context, claims, joining))) {
    return refuse('JGD_NONCE_INVALID', 'this boot nonce belongs to another cluster or machine')
  }
  const hash = toHex(context.crypto.sha256(utf8(nonce)))
  const redeemed = await readRecord(context.store, nonces, hash)
  const settings = await readRecord(context.store, clusterSettings, 'cluster')
  const nowMs = context.clock.wallMs()
  const expiresMs = claims.expirySeconds * 1000
  const { keyHash } = joining
  const decide = (isKnownKey: boolean) =>
    decideRedemption({ redeemed: redeemed?.value, keyHash, isKnownKey, expiresMs, nowMs })
  return {
    kind: 'nonce',
    policy: settings?.value.admission ?? 'sticky',
    netbootDisks: settings?.value.netbootDisks,
    compare: [unchanged(nonces.key(hash), redeemed)],
    spend: (machineId) =>
      redeemed === undefined
        ? [nonces.put({ v: 1, keyHash, machineId, redeemedMs: nowMs, expiresMs }, hash)]
        : [],
    refusalForNewKey: (admission) => {
      const isKnownKey = hasKey(admission, keyHash)
      // The first nonce key is the current one. Whoever stole an earlier nonce key can still create nonces with
      // it. So a nonce from an earlier key is accepted only if the machine's key is already known.
      const isFromEarlierNonceKey = readNonceClaims(context, keys.slice(0, 1), nonce) === undefined
      if (isFromEarlierNonceKey && !isKnownKey) {
        const message = 'this boot nonce is from before the last rotation of the CA'
        return refuse('JGD_NONCE_INVALID', message, 'boot the machine again')
      }
      const result = decide(isKnownKey)
      return result.kind === 'refused' ? result : undefined
    },
  }
}

/** The claims of a nonce from a boot node of this cluster, even if the nonce has expired. */
function readNonceClaims(
  { crypto }: EnrolContext,
  nonceKeys: readonly Uint8Array[],
  nonce: string,
): (NonceClaims & NonceGrant) | undefined {
  const result = verifyNonce(crypto, nonceKeys, nonce)
  return result.kind === 'genuine'
    ? { ...result.claims, mayChangeLink: result.mayChangeLink }
    : undefined
}

/**
 * Whether the nonce was created for this machine: for its MAC address, its UUID and the IP address that it
 * was given. This finds mistakes, not attacks: an attacker on the link can fake all three. With `mayChangeLink`,
 * the card's address on another subnet counts too.
 */
async function isForMachine(
  { store }: EnrolContext,
  claims: NonceGrant,
  { facts, remoteAddress }: JoiningMachine,
): Promise<boolean> {
  const address = parseIpv4(remoteAddress)
  if (!isBootOf(claims, facts) || address === undefined) return false
  if (address === claims.address) return true
  return claims.mayChangeLink === true && isBound(store, { mac: claims.mac, address })
}

/** Whether the machine's admission has this key, either as its current key or as a requested new key. */
const hasKey = (admission: AdmissionRecord | undefined, keyHash: string): boolean =>
  admission !== undefined &&
  (admission.keyHash === keyHash || admission.newKeyRequest?.keyHash === keyHash)
