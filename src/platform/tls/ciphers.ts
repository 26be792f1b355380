/**
 * Chooses the cipher of TLS connections between machines. Without AES instructions, a processor encrypts several times
 * faster with ChaCha20 than with AES. This affects some single-board computers, old computers, and emulated machines.
 */
import { constants } from 'node:crypto'
import { readFileSync } from 'node:fs'
import type { SecureContextOptions } from 'node:tls'

const chacha = 'TLS_CHACHA20_POLY1305_SHA256'
const aes = ['TLS_AES_256_GCM_SHA384', 'TLS_AES_128_GCM_SHA256']

/** `cpuInfo`: `/proc/cpuinfo`, which lists instruction sets as `flags` on x86 and as `Features` on Arm. */
export const hasAesInstructions = (cpuInfo: string): boolean =>
  /^(flags|Features)\s*:.*\baes\b/m.test(cpuInfo)

/**
 * The first cipher is preferred. A server uses ChaCha20 for a client that prefers it, whatever the server itself
 * prefers (`SSL_OP_PRIORITIZE_CHACHA`).
 */
export const cipherOptions = (hasAes: boolean): SecureContextOptions => ({
  ciphers: (hasAes ? [...aes, chacha] : [chacha, ...aes]).join(':'),
  secureOptions: constants.SSL_OP_PRIORITIZE_CHACHA,
})

let ownOptions: SecureContextOptions | undefined

/** The options for this machine. */
export function ownCipherOptions(): SecureContextOptions {
  ownOptions ??= cipherOptions(hasAesInstructions(readFileSync('/proc/cpuinfo', 'utf8')))
  return ownOptions
}
