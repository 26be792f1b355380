/**
 * Issues certificates. A machine gets a certificate only after its key is committed to its admission record.
 */
import { JangadaError } from '../../base/errors.ts'
import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'
import { machineId as toMachineId, type ClusterId, type MachineId } from '../../base/ids.ts'
import { admissions, machines } from '../../core/records/keyspace.ts'
import { isListedKey } from '../../core/trust/admission.ts'
import { joinPem } from '../../core/trust/ca.ts'
import { alternativeNames, certificateLifetime } from '../../core/trust/certificate.ts'
import type { Crypto } from '../../ports/crypto.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import type { ClusterCa } from './ca.ts'
import type { EnrolContext } from './context.ts'
import type { RenewRequest } from './messages.ts'
import { certifiableAddresses } from './worker-address.ts'

export interface CertificateHolder {
  readonly clusterId: ClusterId
  readonly machineId: MachineId
  readonly roleCeiling: RoleCeiling
  readonly publicKeySpki: Uint8Array
  readonly addresses: readonly string[]
}

/**
 * Issues a certificate that is valid for 90 days from `nowMs` on the issuer's wall clock. The PEM includes the issuer
 * chain that the machine presents to its peers.
 */
export async function issueCertificate(
  crypto: Crypto,
  ca: ClusterCa,
  nowMs: number,
  { addresses, ...holder }: CertificateHolder,
): Promise<string> {
  const certificatePem = await crypto.issueCertificate(ca, {
    ...holder,
    ...certificateLifetime(nowMs),
    alternativeNames: alternativeNames(holder.machineId, holder.roleCeiling, addresses),
  })
  return joinPem([certificatePem, ca.chainPem])
}

/**
 * Issues a new certificate for an admitted machine that still holds its key, however old its last
 * certificate is. A worker gets at most the address in its record, whatever it asks for. Rejects with:
 * - JGD_BAD_REQUEST if the certificate request is not valid.
 * - JGD_KEY_UNKNOWN if the peer is not admitted, or the request is for a new key. With a new key, it must enrol again.
 * - JGD_NOT_LEADER if this machine does not hold the CA's key.
 */
export async function renewCertificate(
  context: Pick<
    EnrolContext,
    'clusterId' | 'store' | 'crypto' | 'clock' | 'clusterKeys' | 'refusals'
  >,
  peer: PeerIdentity,
  { csrPem, addresses }: RenewRequest,
): Promise<{ certificatePem: string }> {
  const { crypto, store, clusterId } = context
  const csr = await crypto.readCsr(csrPem)
  if (csr === undefined) {
    throw new JangadaError('JGD_BAD_REQUEST', 'the certificate request is not valid')
  }
  const admission = await readRecord(store, admissions, peer.machineId)
  if (
    admission === undefined ||
    csr.keyHash !== peer.keyHash ||
    !isListedKey(admission.value, peer.keyHash)
  ) {
    throw await context.refusals.refuse({
      code: 'JGD_KEY_UNKNOWN',
      message: `the cluster does not know the key of machine ${peer.machineId}`,
      hint: 'join again: jangada join',
      machineId: peer.machineId,
      remoteAddress: peer.remoteAddress,
    })
  }
  const ca = await context.clusterKeys.requireCa()
  const machineId = toMachineId(peer.machineId)
  const { roleCeiling } = admission.value
  const { address } = (await readRecord(store, machines, machineId))?.value ?? admission.value
  const holder = {
    clusterId,
    machineId,
    roleCeiling,
    publicKeySpki: csr.publicKeySpki,
    addresses:
      roleCeiling === 'voter' ? addresses : await certifiableAddresses(store, machineId, address),
  }
  return {
    certificatePem: await issueCertificate(crypto, ca, context.clock.wallMs(), holder),
  }
}
