/** The CA of the cluster, which signs the certificates of its machines. */
import { assert } from '../../base/assert.ts'
import type { ClusterId } from '../../base/ids.ts'
import { caCertificate } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { CaCertificateRecord } from '../../core/records/schemas/trust.ts'
import { issuerChain } from '../../core/trust/ca.ts'
import { caLifetime } from '../../core/trust/certificate.ts'
import type { CertificateAuthority, Crypto } from '../../ports/crypto.ts'
import { readRecord, type RecordReader } from '../cluster-state/record-access.ts'

export interface ClusterCa extends CertificateAuthority {
  /** The certificates that a machine sends after its own; see `issuerChain`. */
  readonly chainPem: string
}

export async function createCa(crypto: Crypto, clusterId: ClusterId): Promise<ClusterCa> {
  const key = await crypto.generateKey()
  const certificatePem = await crypto.createCaCertificate(key, { clusterId, ...caLifetime })
  return { key, certificatePem, chainPem: issuerChain({ certificatePem }) }
}

/**
 * The record of the current CA. The read is linearizable, because a new token contains the CA's key hash and must not
 * refer to a CA that was just replaced.
 */
export async function readCa(store: RecordReader): Promise<Stored<CaCertificateRecord>> {
  const found = await readRecord(store, caCertificate, 'authority')
  assert(found !== undefined, 'every cluster has a CA')
  return found
}
