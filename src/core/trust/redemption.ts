/**
 * Decides whether a key may redeem a boot nonce: the one-time secret with which a netbooted machine joins the cluster.
 * The caller has already verified the nonce's HMAC. The first key that redeems a nonce may do so again, because the
 * response can be lost. Any other key is refused, because a second key means that someone copied the nonce from the
 * network.
 */
import type { NonceRecord } from '../records/schemas/trust.ts'
import { refuse, type Refusal } from './refusal.ts'

export interface RedemptionRequest {
  /** The record of an earlier redemption; undefined when there is none. */
  readonly redeemed: NonceRecord | undefined
  readonly keyHash: string
  /** The request is a retry: the key already waits for admission, or was admitted with a nonce. */
  readonly isKnownKey: boolean
  readonly expiresMs: number
  readonly nowMs: number
}

export type RedemptionDecision =
  | { readonly kind: 'redeem' }
  /** This key has already redeemed the nonce, so there is nothing to write. */
  | { readonly kind: 'repeated' }
  | Refusal

export function decideRedemption(request: RedemptionRequest): RedemptionDecision {
  const { redeemed, keyHash, isKnownKey, expiresMs, nowMs } = request
  if (redeemed !== undefined && redeemed.keyHash !== keyHash) {
    const message = 'another key has already used this boot nonce'
    return refuse(
      'JGD_NONCE_REUSED',
      message,
      'the nonce was copied: check which machines are on the boot link',
    )
  }
  // A machine asks again with its nonce until an operator decides. The record of the redemption may have been
  // deleted by then, so the key in the admission record is enough.
  if (redeemed !== undefined || isKnownKey) return { kind: 'repeated' }
  if (nowMs >= expiresMs) {
    return refuse('JGD_NONCE_INVALID', 'this boot nonce has expired', 'boot the machine again')
  }
  return { kind: 'redeem' }
}
