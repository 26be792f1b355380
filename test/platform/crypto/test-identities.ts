/**
 * A test CA and machine certificates, created with any implementation of `ports/Crypto`.
 */
import type { CertificateAuthority, Crypto, KeyPair } from '../../../src/ports/crypto.ts'

export interface TestIdentity {
  readonly clusterId: string
  readonly machineId: string
  readonly keyHash: string
  readonly privateKeyPem: string
  readonly certificatePem: string
  readonly caCertificatePem: string
  /** Returns an identity for the same machine, with a new key and certificate. */
  renewed(): Promise<TestIdentity>
}

export interface TestCluster {
  readonly ca: CertificateAuthority
  machine(machineId: string, lifetime?: Lifetime): Promise<TestIdentity>
}

export interface Lifetime {
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

const defaultLifetime: Lifetime = {
  notBeforeMs: Date.UTC(2026, 0, 1),
  notAfterMs: Date.UTC(2046, 0, 1),
}

export async function makeTestCluster(crypto: Crypto, clusterId: string): Promise<TestCluster> {
  const key = await crypto.generateKey()
  const certificatePem = await crypto.createCaCertificate(key, { clusterId, ...defaultLifetime })
  const ca: CertificateAuthority = { key, certificatePem }
  const certify = async (
    machineId: string,
    machineKey: KeyPair,
    lifetime: Lifetime,
  ): Promise<TestIdentity> => ({
    clusterId,
    machineId,
    keyHash: machineKey.keyHash,
    privateKeyPem: machineKey.privateKeyPem,
    caCertificatePem: certificatePem,
    certificatePem: await crypto.issueCertificate(ca, {
      clusterId,
      machineId,
      roleCeiling: 'voter',
      ...lifetime,
      publicKeySpki: machineKey.publicKeySpki,
      alternativeNames: ['127.0.0.1', 'jangada'],
    }),
    renewed: async () => certify(machineId, await crypto.generateKey(), lifetime),
  })
  return {
    ca,
    machine: async (machineId, lifetime = defaultLifetime) =>
      certify(machineId, await crypto.generateKey(), lifetime),
  }
}
