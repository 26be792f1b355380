/** The certificates of the cluster's CA, and the rules for its rotation. */
import { previousCasMax } from '../../base/previous-cas.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { CaCertificateRecord } from '../records/schemas/trust.ts'

/** One PEM file with several certificates. */
export const joinPem = (certificates: readonly string[]): string =>
  certificates.map((pem) => `${pem.trimEnd()}\n`).join('')

/**
 * The CA certificates that a machine sends after its own certificate. Each is signed by the next one, so a client
 * that knows any of these CAs accepts the machine. The last one is the oldest CA's own certificate. It is needed by
 * clients that know only that CA's pin, from a token.
 */
export const issuerChain = ({
  certificatePem,
  previous = [],
}: Pick<CaCertificateRecord, 'certificatePem' | 'previous'>): string =>
  joinPem([
    ...previous.map(({ linkPem }) => linkPem),
    previous.at(-1)?.certificatePem ?? certificatePem,
  ])

/**
 * The record after a rotation. `linkPem`: a certificate for the key of the new CA, signed by the CA in
 * `record`.
 */
export const rotatedRecord = (
  record: CaCertificateRecord,
  next: { readonly certificatePem: string; readonly linkPem: string },
  nowMs: number,
): CaCertificateRecord => ({
  v: 1,
  certificatePem: next.certificatePem,
  createdMs: nowMs,
  previous: [
    { certificatePem: record.certificatePem, linkPem: next.linkPem },
    ...(record.previous ?? []),
  ].slice(0, previousCasMax),
  secretsOutdated: true,
})

/**
 * Whether a rotation is still in progress: secrets are still being encrypted for the new CA's key, or a ready machine
 * has no certificate from the new CA yet. `keyHash` is the hash of the new CA's key. Machines that are off
 * get their certificates when they return, so the rotation does not wait for them.
 */
export const isRotating = (
  { previous, secretsOutdated }: CaCertificateRecord,
  keyHash: string,
  machines: Iterable<Pick<MachineRecord, 'status' | 'caKeyHash'>>,
): boolean =>
  previous !== undefined &&
  (secretsOutdated === true ||
    [...machines].some(({ status, caKeyHash }) => status === 'ready' && caKeyHash !== keyHash))
