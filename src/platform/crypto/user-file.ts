/**
 * Reads the file that `jangada cluster user add` writes: a private key, its certificate and the certificates of the cluster's
 * CA, all as PEM. curl and fleetctl read the same file.
 */
import { createPrivateKey, type X509Certificate } from 'node:crypto'
import { JangadaError } from '../../base/errors.ts'
import type { PinnedTarget } from '../../ports/network/pinned-https.ts'
import { keyHashOf, parseChain } from './certificates.ts'

/** In the result, `pin` is the hash of the CA's public key. Throws JGD_USAGE. */
export function readUserFile(pem: string): Required<Pick<PinnedTarget, 'pin' | 'identity'>> {
  const certificates = parseChain(pem)
  const userCertificate = certificates.find(({ ca }) => !ca)
  const caCertificate = certificates.find(({ ca }) => ca)
  if (userCertificate === undefined || caCertificate === undefined) {
    throw unreadableFileError('it must contain the certificate of a user and that of the CA')
  }
  if (!hasKeyOf(pem, userCertificate))
    throw unreadableFileError('it has no private key that fits the certificate')
  return {
    pin: keyHashOf(caCertificate),
    identity: { privateKeyPem: pem, certificatePem: userCertificate.toString() },
  }
}

function hasKeyOf(pem: string, certificate: X509Certificate): boolean {
  try {
    return certificate.checkPrivateKey(createPrivateKey(pem))
  } catch {
    return false
  }
}

const unreadableFileError = (why: string): JangadaError =>
  new JangadaError('JGD_USAGE', `cannot use the certificate file: ${why}`, {
    hint: 'create a file on a machine of the cluster: jangada cluster user add NAME. After --csr, put your private key into it',
  })
