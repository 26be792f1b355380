/**
 * Bounds the work that a peer's certificates cause in a TLS handshake, before Jangada knows who the peer is.
 *
 * Even with `rejectUnauthorized: false`, OpenSSL parses up to 100 kB of certificates and verifies up to 100 signatures,
 * on the thread that also runs Raft (OpenSSL 3.5). Jangada ignores the result, because `checkPeer` decides.
 * Node has no options for these two limits, so koffi sets them in OpenSSL.
 */
import type { SecureContext } from 'node:tls'
import { inspect } from 'node:util'
import { assertPresent } from '../../base/assert.ts'
import { loadKoffi } from '../koffi.ts'

/** The longest chain of a machine has about 3 KiB. A handshake with a longer chain than this fails. */
export const chainBytesMax = 8192
/** From OpenSSL's `ssl.h`. */
const SSL_CTRL_SET_MAX_CERT_LIST = 51

let limit: ((sslContext: bigint) => void) | undefined

/** Makes `limitPeerChain` work. Throws like `loadKoffi`. */
export function enableChainLimits(codeDirectory: string): void {
  const library = loadKoffi(codeDirectory).load(null)
  const control = library.func('long SSL_CTX_ctrl(uintptr_t, int, long, void *)')
  const setDepth = library.func('void SSL_CTX_set_verify_depth(uintptr_t, int)')
  limit = (sslContext) => {
    control(sslContext, SSL_CTRL_SET_MAX_CERT_LIST, chainBytesMax, null)
    setDepth(sslContext, 0)
  }
}

/** Applies the limits to later connections of `context`. OpenSSL's verdict on their chains then means nothing. */
export function limitPeerChain({ context }: SecureContext): void {
  // Node offers native addons the `SSL_CTX` as an external value. JavaScript can read its address only as text.
  const [, address] = /^\[External: ([0-9a-f]+)\]$/.exec(inspect(context['_external'])) ?? []
  limit?.(BigInt(`0x${assertPresent(address, 'the address of a TLS context')}`))
}
