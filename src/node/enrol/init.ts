/** `jangada init`: creates everything that a new cluster needs before its first log entry. */
import { toBase64, toHex } from '../../base/encoding/bytes.ts'
import { clusterId, type ClusterId, type MachineId } from '../../base/ids.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import type { Operation } from '../../core/store/types.ts'
import { admittedRecord } from '../../core/trust/admission.ts'
import { caLifetime } from '../../core/trust/certificate.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Crypto, KeyPair } from '../../ports/crypto.ts'
import type { Entropy } from '../../ports/entropy.ts'
import { putEvent } from '../cluster-state/events.ts'
import { createCa } from './ca.ts'
import { issueCertificate } from './issue.ts'
import type { IdentityFiles } from './identity-files.ts'
import type { MachineFacts } from './messages.ts'
import { caKeyBytes, sealBothKeys } from './cluster-keys.ts'
import { mintToken } from './tokens.ts'

export interface InitInput {
  readonly machineId: MachineId
  readonly facts: MachineFacts
  readonly settings: Pick<ClusterSettingsRecord, 'voters' | 'admission' | 'status' | 'featureLevel'>
}

export interface InitOutcome {
  readonly clusterId: ClusterId
  /** The files for this machine's state directory. */
  readonly files: IdentityFiles
  /** The first transaction of the store, which is still empty. */
  readonly operations: readonly Operation[]
  /** The admin token, in the form `A1.…`. It is shown once and stored nowhere. */
  readonly adminToken: string
}

/**
 * Creates the keys, the first records and the admin token of a new cluster, and writes nothing. The token is
 * valid as long as the CA, which never expires. Operators who want a shorter lifetime create another token.
 */
export async function createCluster(
  deps: { readonly crypto: Crypto; readonly clock: Clock; readonly entropy: Entropy },
  { machineId, facts, settings }: InitInput,
): Promise<InitOutcome> {
  const { crypto, clock, entropy } = deps
  const nowMs = clock.wallMs()
  const id = clusterId(toHex(entropy.bytes(16)))
  const ca = await createCa(crypto, id)
  const key = await crypto.generateKey()
  const { text, record } = mintToken(deps, {
    use: 'api',
    clusterId: id,
    pin: ca.key.keyHash,
    scope: 'admin',
    roleCeiling: 'worker',
    // Uses are counted only for join tokens.
    usesLeft: 0,
    expiresMs: caLifetime.notAfterMs,
  })
  const clusterKeys = {
    'ca-key': caKeyBytes(ca.key),
    'boot-key': entropy.bytes(32),
  }
  const recipient = { machineId, keyHash: key.keyHash, publicKeySpki: key.publicKeySpki }
  const operations = [
    keyspace.clusterSettings.put({ v: 1, clusterId: id, createdMs: nowMs, ...settings }, 'cluster'),
    keyspace.caCertificate.put(
      { v: 1, certificatePem: ca.certificatePem, createdMs: nowMs },
      'authority',
    ),
    ...(await sealBothKeys(crypto, recipient, clusterKeys)),
    keyspace.admissions.put(firstAdmission(machineId, key, facts, nowMs), machineId),
    keyspace.tokens.put(record, record.id),
    putEvent(deps, {
      kind: 'cluster.created',
      severity: 'info',
      message: `cluster ${id} was created on ${facts.name}`,
      machine: machineId,
    }),
  ]
  const certificatePem = await issueCertificate(crypto, ca, nowMs, {
    clusterId: id,
    machineId,
    roleCeiling: 'voter',
    publicKeySpki: key.publicKeySpki,
    addresses: [facts.address],
  })
  const files: IdentityFiles = {
    clusterId: id,
    machineId,
    roleCeiling: 'voter',
    privateKeyPem: key.privateKeyPem,
    certificatePem,
    caCertificatePem: ca.certificatePem,
  }
  return { clusterId: id, files, operations, adminToken: text }
}

function firstAdmission(
  machineId: MachineId,
  key: KeyPair,
  facts: MachineFacts,
  nowMs: number,
): AdmissionRecord {
  const applicant = {
    machineId,
    keyHash: key.keyHash,
    publicKey: toBase64(key.publicKeySpki),
    ...facts,
  }
  const proof = { by: 'init', tokenId: '' } as const
  return admittedRecord(undefined, applicant, proof, { roleCeiling: 'voter', sticky: false }, nowMs)
}
