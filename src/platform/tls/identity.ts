/** This machine's identity in a TLS handshake, and the check of the peer's identity. */
import { constants, type KeyObject } from 'node:crypto'
import {
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type Server,
  type TLSSocket,
} from 'node:tls'
import { JangadaError } from '../../base/errors.ts'
import type { KeyStatus, PeerIdentity } from '../../ports/network/streams.ts'
import { limitPeerChain } from './chain-limits.ts'
import { ownCipherOptions } from './ciphers.ts'
import {
  factsOf,
  isIssuedUnder,
  issuersSentWith,
  parseChain,
  publicKeyOf,
} from '../crypto/certificates.ts'

export interface IdentityFiles {
  readonly clusterId: string
  readonly privateKeyPem: string
  /** The machine's certificate, and those of its CAs: see `issuerChain`. */
  readonly certificatePem: string
  /** The cluster's CA. */
  readonly caCertificatePem: string
}

export type PeerCheck =
  | { readonly kind: 'accepted'; readonly peer: PeerIdentity }
  | {
      readonly kind: 'refused'
      readonly code: 'JGD_WRONG_CLUSTER' | 'JGD_KEY_UNKNOWN'
      readonly message: string
      readonly remoteAddress: string
    }

export class TlsIdentity {
  readonly clusterId: string
  readonly caKey: KeyObject
  /** These options lack the limits on a peer's certificates. So set up a server with `applyTo`. */
  readonly contextOptions: SecureContextOptions
  /**
   * The TLS context of all outgoing connections. Most of its memory is outside of the JavaScript heap, so V8
   * frees unused contexts late. If each connection attempt had its own context, a partitioned machine's memory use
   * would keep growing.
   */
  readonly clientContext: SecureContext

  /** Throws `JGD_STATE_DIR` when the CA's certificate cannot be read. */
  constructor(files: IdentityFiles) {
    const caKey = publicKeyOf(files.caCertificatePem)
    if (caKey === undefined) {
      throw new JangadaError('JGD_STATE_DIR', 'cannot read the CA certificate of the cluster', {
        hint: 'restore ca.pem, or empty the state directory and join again',
      })
    }
    this.clusterId = files.clusterId
    this.caKey = caKey
    const { ciphers, secureOptions = 0 } = ownCipherOptions()
    this.contextOptions = {
      ciphers,
      key: files.privateKeyPem,
      cert: withIssuers(files),
      minVersion: 'TLSv1.3',
      maxVersion: 'TLSv1.3',
      // Sessions are never resumed: each connection proves its key again. With this option OpenSSL's tickets
      // hold only the id of a cached session, and there is no session cache.
      secureOptions: secureOptions | constants.SSL_OP_NO_TICKET,
    }
    this.clientContext = createSecureContext(this.contextOptions)
    limitPeerChain(this.clientContext)
  }

  /** Makes `server` present this identity on new connections. */
  applyTo<S extends Server>(server: S): S {
    server.setSecureContext(this.contextOptions)
    // A server accepts only options, and keeps the context that it makes of them in this undocumented field.
    limitPeerChain(Reflect.get(server, '_sharedCreds') as SecureContext)
    return server
  }
}

/**
 * The certificates to send in a handshake. Clients may know only a hash of the CA's key, so the CA's
 * certificate must be among them. If `certificatePem` has only the machine's own certificate, the CA was never
 * rotated. In that case the CA's certificate is added here.
 */
const withIssuers = ({ certificatePem, caCertificatePem }: IdentityFiles): string =>
  parseChain(certificatePem).length > 1 ? certificatePem : `${certificatePem}\n${caCertificatePem}`

/**
 * Checks the peer of a finished handshake. TLS has already proven that the peer holds its key. The key is the
 * identity: if the cluster's records list the key for the machine id in the certificate, neither the dates nor the
 * signature of the certificate matter. So a rotation of the CA locks nobody out. The signature of the cluster's CA is
 * required only in one case: the key is not listed, but this machine's copy of the records may be too old to list it.
 */
export function checkPeer(
  socket: TLSSocket,
  identity: TlsIdentity,
  keyStatusOf: (peer: PeerIdentity) => KeyStatus,
): PeerCheck {
  const remoteAddress = socket.remoteAddress ?? ''
  const refuse = (code: 'JGD_WRONG_CLUSTER' | 'JGD_KEY_UNKNOWN', message: string): PeerCheck => ({
    kind: 'refused',
    code,
    message,
    remoteAddress,
  })
  const certificate = socket.getPeerX509Certificate()
  if (certificate === undefined) {
    return refuse('JGD_WRONG_CLUSTER', `${remoteAddress} sent no certificate`)
  }
  const facts = factsOf(certificate)
  if (facts === undefined || facts.clusterId !== identity.clusterId) {
    return refuse(
      'JGD_WRONG_CLUSTER',
      `the certificate of ${remoteAddress} belongs to another cluster`,
    )
  }
  const { keyHash, machineId, clusterId, roleCeiling } = facts
  const peer: PeerIdentity = { keyHash, machineId, clusterId, roleCeiling, remoteAddress }
  const status = keyStatusOf(peer)
  if (status === 'refused') {
    return refuse('JGD_KEY_UNKNOWN', `the cluster does not know the key of machine ${machineId}`)
  }
  const isTrusted =
    status === 'listed' || isIssuedUnder(identity.caKey, certificate, issuersSentWith(certificate))
  if (isTrusted) return { kind: 'accepted', peer }
  const message = `the certificate of ${remoteAddress} is from a CA that this machine does not know`
  return refuse('JGD_WRONG_CLUSTER', message)
}
