/** The messages between a joining machine and the cluster, as JSON over TLS. */
import * as Type from 'typebox'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { plainTextPattern } from '../../base/text/control-characters.ts'
import { macPattern } from '../../base/ids.ts'
import { diskPermissionSchema, disksSchema } from '../../core/records/schemas/machine.ts'

export const enrolPath = '/v1/enrol'
export const renewPath = '/v1/renew'

/** A request is under 4 KiB. A response, with certificates and a few peers, is under 16 KiB. */
export const enrolBodyBytesMax = 65_536

const hexId = Type.String({ pattern: '^[0-9a-f]{32}$' })
const pem = Type.String({ maxLength: 16_384 })
/** Shown to operators, so it must not contain control characters. */
const shortText = Type.String({ maxLength: 256, pattern: plainTextPattern })
const addressText = Type.String({ maxLength: 64, pattern: plainTextPattern })

export const machineFactsSchema = Type.Object({
  name: shortText,
  /** The SMBIOS UUID as the kernel reports it; empty when there is none. */
  uuid: Type.String({ maxLength: 64, pattern: plainTextPattern }),
  /** The SMBIOS serial number; absent when there is none. */
  serial: Type.Optional(Type.String({ minLength: 1, maxLength: 64, pattern: plainTextPattern })),
  /** MAC addresses. The first is that of the main card (`base/machines/identity.ts`). */
  macs: Type.Array(Type.String({ pattern: macPattern }), { maxItems: 64 }),
  /** The IPv4 address at which other machines reach this one. */
  address: addressText,
  /** The disks of a machine that booted over the network. */
  disks: Type.Optional(disksSchema),
})
export type MachineFacts = Type.Static<typeof machineFactsSchema>

export const enrolRequestSchema = Type.Object({
  proof: Type.Union([
    Type.Object({
      kind: Type.Literal('token'),
      id: Type.String({ pattern: '^[0-9a-f]{16}$' }),
      secret: Type.String({ pattern: '^[0-9a-f]{64}$' }),
    }),
    Type.Object({
      kind: Type.Literal('nonce'),
      nonce: shortText,
      /**
       * True if the machine already belongs to the cluster (not necessarily to Raft), and only wants to invalidate its
       * nonce.
       */
      isMember: Type.Optional(Type.Boolean()),
    }),
  ]),
  /**
   * A certificate signing request (PKCS#10). It proves that the machine holds its key. Its subject
   * is ignored.
   */
  csrPem: pem,
  facts: machineFactsSchema,
})
export type EnrolRequest = Type.Static<typeof enrolRequestSchema>

export const peerSchema = Type.Object({
  machineId: hexId,
  /** Host and port at which the member accepts peer connections. */
  address: shortText,
})
export type Peer = Type.Static<typeof peerSchema>

const admittedSchema = Type.Object({
  state: Type.Literal('admitted'),
  machineId: hexId,
  clusterId: hexId,
  certificatePem: pem,
  caCertificatePem: pem,
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
  peers: Type.Array(peerSchema, { maxItems: 64 }),
  /** Absent when the machine is not allowed to use a disk. */
  disk: Type.Optional(diskPermissionSchema),
  /** The cloud-config of a machine that booted over the network. */
  cloudConfig: Type.Optional(Type.String()),
  /** The cluster's time, for a machine whose own clock is wrong. */
  wallMs: Type.Number({ minimum: 0 }),
})
export type Admitted = Type.Static<typeof admittedSchema>

const pendingSchema = Type.Object({
  state: Type.Literal('pending'),
  machineId: hexId,
  /** The minimum time that the machine should wait before its next request. */
  retryAfterMs: Type.Integer({ minimum: 0, maximum: 3_600_000 }),
  wallMs: Type.Number({ minimum: 0 }),
})

export const enrolResponseSchema = Type.Union([admittedSchema, pendingSchema])
/** `admitted` is sent with status 200, `pending` with 202. */
export type EnrolResponse = Type.Static<typeof enrolResponseSchema>

export const renewRequestSchema = Type.Object({
  csrPem: pem,
  addresses: Type.Array(addressText, { maxItems: 16 }),
})
export type RenewRequest = Type.Static<typeof renewRequestSchema>

const errorBodySchema = Type.Object({
  error: Type.Object({
    code: Type.String(),
    message: Type.String(),
    hint: Type.Optional(Type.String()),
  }),
})

export const isEnrolRequest = schemaGuard(enrolRequestSchema)
export const isEnrolResponse = schemaGuard(enrolResponseSchema)
export const isRenewRequest = schemaGuard(renewRequestSchema)
export const isRemoteError = schemaGuard(errorBodySchema)
