import type { RoleCeiling } from '../base/machines/role-ceiling.ts'

/**
 * Keys and certificates. Keys are ECDSA P-256. A private key leaves this port only as PEM for the machine's
 * own state directory, or encrypted to another machine's key.
 */
export interface Crypto {
  sha256(bytes: Uint8Array): Uint8Array
  hmacSha256(key: Uint8Array, bytes: Uint8Array): Uint8Array
  /**
   * Encrypts or decrypts with AES-256-CTR, whose counter begins at 0. So `key` (32 bytes) must never encrypt two
   * different plaintexts. The caller must detect altered bytes itself, for example by their digest.
   */
  aes256Ctr(key: Uint8Array, bytes: Uint8Array): Uint8Array
  /** Compares in a time that does not depend on where the bytes differ. */
  constantTimeEqual(a: Uint8Array, b: Uint8Array): boolean
  generateKey(): Promise<KeyPair>
  /** Reads PKCS#8 PEM. Rejects with `JGD_STATE_DIR` when it is not a P-256 private key. */
  importKey(privateKeyPem: string): Promise<KeyPair>
  /**
   * Creates a CA certificate for `clusterId`, as PEM. It is signed by `key` itself or, if given, by
   * `previous`. A certificate signed by `previous` is called a link: with it, a client that trusts only the
   * previous CA accepts the new one.
   */
  createCaCertificate(
    key: KeyPair,
    claims: CaClaims,
    previous?: CertificateAuthority,
  ): Promise<string>
  /**
   * Creates a certificate signing request (PKCS#10), as PEM. It proves that the requester holds `key`.
   * `name`: the id of a machine.
   */
  createCsr(key: KeyPair, name: string): Promise<string>
  /** Undefined when the request is malformed or its signature is wrong. */
  readCsr(csrPem: string): Promise<{ keyHash: string; publicKeySpki: Uint8Array } | undefined>
  issueCertificate(ca: CertificateAuthority, claims: CertificateClaims): Promise<string>
  /** Creates the certificate of a web server that nobody vouches for, and that is valid for no real name. */
  createSelfSignedCertificate(key: KeyPair, claims: Omit<CaClaims, 'clusterId'>): Promise<string>
  /**
   * Parses and verifies the certificate of a machine. `pem` contains this certificate, followed by the link
   * certificates (see `createCaCertificate`). Undefined when the certificate is malformed, belongs to no
   * machine, or is signed neither by the CA of `caCertificatePem` nor by a CA linked to it.
   * Does not check the dates.
   */
  readCertificate(pem: string, caCertificatePem: string): Promise<CertificateFacts | undefined>
  /**
   * The hash of the certificate's key, as in `KeyPair.keyHash`. The hash of the CA's key is the CA pin. A joining
   * machine recognizes its cluster by the pin in its join token.
   */
  keyHashOf(certificatePem: string): string
  /**
   * The key hashes along the issuer chain of the first certificate in `pem`: the key of its CA, then the key of
   * the earlier CA that signed the link to this CA, and so on.
   */
  issuerKeyHashes(pem: string): readonly string[]
  /** The expiry time of a certificate that `readCertificate` has accepted, in milliseconds since 1970. */
  expiryOf(certificatePem: string): number
  /** SubjectPublicKeyInfo of a certificate that `readCertificate` has accepted. */
  publicKeyOf(certificatePem: string): Uint8Array
  /** Reads the certificate of a web server with its key, of any CA. Checks neither the dates nor the signatures. */
  readServerCertificate(
    chainPem: string,
    keyPem: string,
  ): ServerCertificate | { readonly problem: string }
  /** Encrypts to the owner of `publicKeySpki` (ECDH P-256, HKDF-SHA256, AES-256-GCM). */
  seal(publicKeySpki: Uint8Array, plain: Uint8Array): Promise<Uint8Array>
  /** Undefined when `sealed` was not encrypted to `key` or was altered. */
  unseal(key: KeyPair, sealed: Uint8Array): Promise<Uint8Array | undefined>
}

export interface KeyPair {
  readonly privateKeyPem: string
  readonly publicKeySpki: Uint8Array
  /** SHA-256 of `publicKeySpki`, lower-case hex. */
  readonly keyHash: string
}

export interface ServerCertificate {
  /** The DNS names, in lower case. They may be wildcards. */
  readonly names: [string, ...string[]]
  readonly issuer: string
  readonly notBeforeMs: number
  readonly notAfterMs: number
  /** Only the certificates of the input, which may also have contained the key. At most 16,384 characters. */
  readonly certificatePem: string
  readonly keyPem: string
}

export interface CertificateAuthority {
  readonly certificatePem: string
  readonly key: KeyPair
}

export interface CaClaims {
  readonly clusterId: string
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

export interface CertificateClaims extends CaClaims {
  readonly machineId: string
  readonly roleCeiling: RoleCeiling
  readonly publicKeySpki: Uint8Array
  /** IP addresses and names for subjectAltName. */
  readonly alternativeNames: readonly string[]
}

export interface CertificateFacts extends CaClaims {
  readonly machineId: string
  readonly roleCeiling: RoleCeiling
  readonly keyHash: string
  /** The IPv4 addresses in the certificate. */
  readonly addresses: readonly string[]
}
