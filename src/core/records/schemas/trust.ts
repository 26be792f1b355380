/** The records of admissions, tokens, the CA and secrets. */
import * as Type from 'typebox'
import { previousCasMax } from '../../../base/previous-cas.ts'
import { count, hexId, keyHash, labels, mac, text, timeMs, version } from '../fields.ts'
import { diskPermissionSchema, disksSchema } from './machine.ts'

/** `/jangada/admissions/MACHINE`: the admission of a machine. */
export const admissionSchema = Type.Object({
  v: version,
  machineId: hexId,
  state: Type.Union([Type.Literal('pending'), Type.Literal('approved'), Type.Literal('joined')]),
  /** The hash of the key that was admitted or waits for admission. */
  keyHash,
  /** The SubjectPublicKeyInfo of that key, in base64. The cluster's secrets are encrypted for this key. */
  publicKey: text,
  /**
   * Another key that asks for admission with this machine's id. Until an operator approves it, the admitted
   * key stays valid. So a machine that was booted over the network by mistake can still join with the key on
   * its disk.
   */
  newKeyRequest: Type.Optional(
    Type.Object({
      keyHash,
      publicKey: text,
      name: text,
      address: text,
      disks: Type.Optional(disksSchema),
      requestedMs: timeMs,
    }),
  ),
  name: text,
  /** The first is that of the main card (`base/machines/identity.ts`). */
  macs: Type.Array(mac, { maxItems: 64 }),
  uuid: text,
  /** The SMBIOS serial number. */
  serial: Type.Optional(text),
  address: text,
  /**
   * How the machine proved that it may join: with a join token, with a boot nonce, or as the first machine.
   */
  by: Type.Union([Type.Literal('token'), Type.Literal('nonce'), Type.Literal('init')]),
  tokenId: text,
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
  /** True if the approval is also valid for later boots of the machine. */
  sticky: Type.Boolean(),
  /** The disks that the machine had when it asked for admission. */
  disks: Type.Optional(disksSchema),
  /** Absent when the machine is not allowed to use a disk. */
  diskPermission: Type.Optional(diskPermissionSchema),
  /** The labels of the machine's boot profile when it last booted over the network. */
  profileLabels: Type.Optional(labels),
  /**
   * The machine's hardware at the time an operator admitted it. When the machine joins, the cluster chooses its profile
   * from this field. So a compromised machine cannot report false hardware to get another machine's cloud-config.
   */
  admittedHardware: Type.Optional(
    Type.Object({
      macs: Type.Array(mac, { maxItems: 64 }),
      uuid: text,
      serial: Type.Optional(text),
    }),
  ),
  requestedMs: timeMs,
  decidedMs: timeMs,
})
export type AdmissionRecord = Type.Static<typeof admissionSchema>

/** The maximum number of patterns, of labels, and of values per label in a limited token. */
const tokenLimitsMax = 64

const apiScopes = [
  Type.Literal('monitor'),
  Type.Literal('read'),
  Type.Literal('deploy'),
  Type.Literal('admin'),
] as const

/** The permissions of a token, in addition to the scope. */
const permissionsFields = {
  /** With the scope `deploy`: units with privileged settings may be submitted. */
  privileged: Type.Optional(Type.Literal(true)),
  /** With the scope `deploy`: host units may be submitted. */
  hostUnits: Type.Optional(Type.Literal(true)),
  /** Patterns of unit names. If set, access is limited to matching units. */
  units: Type.Optional(Type.Array(text, { minItems: 1, maxItems: tokenLimitsMax })),
  /**
   * The allowed values of each machine label. If set, access is limited to matching machines, and to units that can
   * run only on them.
   */
  machines: Type.Optional(
    Type.Record(
      Type.String({ maxLength: 256 }),
      Type.Array(text, { minItems: 1, maxItems: tokenLimitsMax }),
      { minProperties: 1, maxProperties: tokenLimitsMax },
    ),
  ),
}

/** `/jangada/tokens/ID`. The secret itself is never stored. */
export const tokenSchema = Type.Object({
  v: version,
  id: text,
  /** Who holds the token. Only API tokens have one, and it never changes. */
  name: Type.Optional(text),
  /** SHA-256 of the secret, hex. */
  secretHash: keyHash,
  /** The hash of the CA key that is pinned in the token's text. */
  pin: keyHash,
  /** `machine`: a join token. */
  scope: Type.Union([Type.Literal('machine'), ...apiScopes]),
  ...permissionsFields,
  /** If set, access is limited to this project. Invariant: `units` and `machines` are then absent. */
  project: Type.Optional(text),
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
  usesLeft: count,
  expiresMs: timeMs,
  createdMs: timeMs,
})
export type TokenRecord = Type.Static<typeof tokenSchema>

/**
 * `/jangada/token-names/latest`: the latest token that got a name. A transaction cannot compare a range of keys, so each
 * one that adds a name compares and writes this record. That keeps the names unique.
 */
export const namedTokenSchema = Type.Object({ v: version, id: text })

/** `/jangada/nonces/HASH`: a redeemed boot nonce, with the key that redeemed it. */
export const nonceSchema = Type.Object({
  v: version,
  keyHash,
  machineId: hexId,
  redeemedMs: timeMs,
  expiresMs: timeMs,
})
export type NonceRecord = Type.Static<typeof nonceSchema>

const certificatePem = Type.String({ maxLength: 16_384 })

/** `/jangada/trust/authority`: the CA of the cluster. */
export const caCertificateSchema = Type.Object({
  v: version,
  certificatePem,
  createdMs: timeMs,
  /** The earlier CAs, the newest first. Absent before the first rotation. */
  previous: Type.Optional(
    Type.Array(
      Type.Object({
        certificatePem,
        /** A certificate for the key of the next CA, signed by this earlier CA. */
        linkPem: certificatePem,
      }),
      { minItems: 1, maxItems: previousCasMax },
    ),
  ),
  /**
   * Secrets may still be encrypted for the key of the previous CA. The leader re-encrypts them for the current CA's
   * key.
   */
  secretsOutdated: Type.Optional(Type.Literal(true)),
})
export type CaCertificateRecord = Type.Static<typeof caCertificateSchema>

/** `/jangada/trust/sealed/NAME/MACHINE`: a cluster key, encrypted for the key of one voter, in base64. */
export const sealedSchema = Type.Object({
  v: version,
  name: Type.Union([Type.Literal('ca-key'), Type.Literal('boot-key')]),
  machineId: hexId,
  keyHash,
  sealed: Type.String({ maxLength: 16_384 }),
})
export type SealedRecord = Type.Static<typeof sealedSchema>

/** `/jangada/trust/registries/REGISTRY`: credentials for pulls, encrypted for the CA's key, in base64. */
export const registrySchema = Type.Object({
  v: version,
  registry: text,
  username: text,
  changedMs: timeMs,
  sealed: Type.String({ maxLength: 16_384 }),
})
export type RegistryRecord = Type.Static<typeof registrySchema>

/** The maximum size in bytes of a secret, such as a private key with its chain of certificates. */
export const secretBytesMax = 65_536

/** `/jangada/trust/secrets/NAME`: a secret for units, encrypted for the CA's key, in base64. */
export const secretSchema = Type.Object({
  v: version,
  name: text,
  changedMs: timeMs,
  /** Grows with each change that restarts units, and is part of their hashes. It is not derived from the value. */
  restartVersion: Type.Optional(timeMs),
  /** Patterns of the units that may use the secret, as in `tokenSchema`, or `project/NAME`. If absent, all may. */
  units: Type.Optional(Type.Array(text, { minItems: 1, maxItems: 64 })),
  /** The project that has stored the secret. The secret is deleted when no revision of the project uses it. */
  project: Type.Optional(text),
  /** The value is a list of users, as the login of a route needs it. */
  hasUsers: Type.Optional(Type.Literal(true)),
  /** Contains the secret, its name and the encryption header. Base64 makes them a third longer. */
  sealed: Type.String({ maxLength: 90_000 }),
})
export type SecretRecord = Type.Static<typeof secretSchema>
