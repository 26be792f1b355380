/**
 * The one-time proof that a boot node gave a machine its boot script: an HMAC over the machine's identifiers,
 * under a key that only voters have. The nonce is the only secret in the unencrypted boot path, so it is valid for ten
 * minutes and only for one MAC, UUID and address. Creating a nonce writes nothing to the store. Redeeming it records
 * the machine's key, and no other key can redeem it later. `NonceGrant.mayChangeLink` is the only exception to the address.
 *
 * Text: `N1.<mac>.<uuid or 0>.<address>.<expiry, epoch seconds>.<hmac>`. All fields are in hex
 * except the expiry. The text contains only letters, digits and dots, so that it fits a kernel's
 * command line unchanged.
 */
import { assert } from '../../base/assert.ts'
import { fromHex, toHex, utf8 } from '../../base/encoding/bytes.ts'
import { parseMac, parseUuid } from './hardware.ts'
import type { Mac, Uuid } from './hardware.ts'
import { ipv4FromBytes, ipv4ToBytes } from '../../base/network/ipv4.ts'
import type { Ipv4 } from '../../base/network/ipv4.ts'

export const nonceLifetimeSeconds = 600

/** The machine that a nonce is valid for. */
export interface NonceSubject {
  readonly mac: Mac
  /** Undefined for a machine whose firmware sends none. */
  readonly uuid: Uuid | undefined
  readonly address: Ipv4
}

/** Everything that the HMAC of a nonce covers, apart from the expiry. */
export interface NonceGrant extends NonceSubject {
  /**
   * True if the machine's kernel arguments may move it to another boot link. The machine can then also enrol from
   * another address that is bound to `mac`. The text of the nonce does not show this: only the HMAC differs.
   */
  readonly mayChangeLink?: boolean
}

/** A boot node's request for a nonce. */
export interface NonceRequest extends NonceGrant {
  /**
   * True if another DHCP server gave the machine its address, so the cluster has no record of the address. The boot
   * node has seen the machine's own request for the address.
   */
  readonly hasForeignAddress: boolean
}

export interface NonceClaims extends NonceSubject {
  /** Seconds since 1970. */
  readonly expirySeconds: number
}

/** The two functions of `ports/Crypto` that a nonce needs. */
export interface NonceCrypto {
  hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array
  constantTimeEqual(a: Uint8Array, b: Uint8Array): boolean
}

export type NonceCheck =
  | { readonly kind: 'genuine'; readonly claims: NonceClaims; readonly mayChangeLink: boolean }
  | { readonly kind: 'refused'; readonly reason: 'malformed' | 'forged' }

const noncePattern =
  /^N1\.[0-9a-f]{12}\.([0-9a-f]{32}|0)\.[0-9a-f]{8}\.[1-9][0-9]{0,11}\.[0-9a-f]{64}$/

/**
 * Creates a nonce. `key` has 32 bytes. `nowSeconds` is wall-clock time, on which the boot nodes
 * agree within minutes.
 */
export function makeNonce(
  crypto: Pick<NonceCrypto, 'hmacSha256'>,
  key: Uint8Array,
  machine: NonceGrant,
  nowSeconds: number,
): string {
  const claims = [
    'N1',
    machine.mac.replace(/:/g, ''),
    machine.uuid ?? '0',
    toHex(ipv4ToBytes(machine.address)),
    String(Math.floor(nowSeconds) + nonceLifetimeSeconds),
  ].join('.')
  const signed = signedBytes(claims, machine.mayChangeLink === true)
  const nonce = `${claims}.${toHex(crypto.hmacSha256(key, signed))}`
  assert(noncePattern.test(nonce), 'the new nonce can be parsed')
  return nonce
}

/**
 * Checks whether a boot node of this cluster created the nonce. It does not check whether the nonce
 * may still be redeemed: a machine that redeemed its nonce in time keeps sending it, even past the expiry, while
 * waiting for admission (`core/trust/redemption`). `keys` are all keys that are still valid. The caller compares the
 * claims with what it knows about the peer.
 */
export function verifyNonce(
  crypto: NonceCrypto,
  keys: readonly Uint8Array[],
  nonce: string,
): NonceCheck {
  const claims = parseNonce(nonce)
  if (claims === undefined) return { kind: 'refused', reason: 'malformed' }
  const dot = nonce.lastIndexOf('.')
  const hmac = fromHex(nonce.slice(dot + 1))
  for (const mayChangeLink of [false, true]) {
    const signed = signedBytes(nonce.slice(0, dot), mayChangeLink)
    if (keys.some((key) => crypto.constantTimeEqual(crypto.hmacSha256(key, signed), hmac))) {
      return { kind: 'genuine', claims, mayChangeLink }
    }
  }
  return { kind: 'refused', reason: 'forged' }
}

/** Returns the claims of a nonce without checking its HMAC; undefined when it is malformed. */
export function parseNonce(nonce: string): NonceClaims | undefined {
  if (!noncePattern.test(nonce)) return undefined
  const [, macHex = '', uuidHex = '', addressHex = '', expiry = ''] = nonce.split('.')
  const mac = parseMac(macHex.replace(/..(?!$)/g, '$&:'))
  const uuid = uuidHex === '0' ? undefined : parseUuid(uuidHex)
  const address = ipv4FromBytes(fromHex(addressHex))
  if (mac === undefined || address === undefined) return undefined
  if (uuidHex !== '0' && uuid === undefined) return undefined
  return { mac, uuid, address, expirySeconds: Number(expiry) }
}

/** The nonce in the kernel arguments of a boot script. Undefined for a script that only tells the machine to wait. */
export function nonceInScript(script: string): string | undefined {
  const nonce = /\sjangada\.nonce=(\S+)/.exec(script)?.[1]
  return nonce !== undefined && noncePattern.test(nonce) ? nonce : undefined
}

/** The first line provides domain separation: this HMAC is never valid for any other use of the key. */
const signedBytes = (claims: string, mayChangeLink: boolean): Uint8Array =>
  utf8(`jangada boot nonce\n${claims}${mayChangeLink ? '\nmay change link' : ''}`)
