/**
 * The URL of an autoscaler may hold a password or a token. So it is sealed: encrypted with the CA's public key. Only
 * voters have the private key.
 */
import { fromBase64, fromUtf8, toBase64, utf8 } from '../../../base/encoding/bytes.ts'
import type { AutoscalerRecord } from '../../../core/records/schemas/autoscale.ts'
import type { Crypto } from '../../../ports/crypto.ts'
import type { ClusterKeys } from '../../enrol/cluster-keys.ts'

/** The sealed text begins with the autoscaler's name, so that no other sealed value can be used as the URL. */
const labelOf = (name: string): string => `autoscaler ${name}\n`

export const sealUrl = async (
  crypto: Crypto,
  caCertificatePem: string,
  { name, address }: { readonly name: string; readonly address: string },
): Promise<string> =>
  toBase64(await crypto.seal(crypto.publicKeyOf(caCertificatePem), utf8(labelOf(name) + address)))

/**
 * Decrypts the URL. Undefined if it was sealed for another key. Rejects with JGD_NOT_LEADER when this machine lacks the
 * CA's key.
 */
export async function openUrl(
  clusterKeys: Pick<ClusterKeys, 'decrypt'>,
  { name, sealed = '' }: AutoscalerRecord,
): Promise<string | undefined> {
  const plain = await clusterKeys.decrypt(fromBase64(sealed) ?? new Uint8Array())
  const text = plain === undefined ? '' : fromUtf8(plain)
  return text.startsWith(labelOf(name)) ? text.slice(labelOf(name).length) : undefined
}
