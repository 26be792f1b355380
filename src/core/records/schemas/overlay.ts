/** The records of the overlay network, which connects units on different machines. */
import * as Type from 'typebox'
import { exposedPortsMax } from '../../../base/protocols/docker-api.ts'
import { publicKeyPattern } from '../../../base/network/overlay.ts'
import { hexId, text, version } from '../fields.ts'

const ipv4Address = Type.String({ pattern: '^(?:\\d{1,3}\\.){3}\\d{1,3}$' })
const port = Type.Integer({ minimum: 1, maximum: 65_535 })

/**
 * The maximum number of running overlay containers that a unit state lists. A unit has two during a start-first
 * update.
 */
export const containerAddressesMax = 4
const exposedPorts = Type.Array(port, { maxItems: exposedPortsMax })
export const containerAddressesSchema = Type.Array(
  Type.Object({
    address: ipv4Address,
    isReady: Type.Boolean(),
    ports: Type.Optional(exposedPorts),
  }),
  { maxItems: containerAddressesMax },
)

/**
 * The public WireGuard key of a machine, or why it has none. The key's pattern is strict, because other machines put
 * the key into a command.
 */
export const encryptionSchema = Type.Object({
  publicKey: Type.Optional(Type.String({ pattern: publicKeyPattern })),
  /**
   * Why the machine has no key: a `PlainReason`. Set only if `publicKey` is absent. A later release may add reasons.
   */
  reason: Type.Optional(Type.String({ pattern: '^[a-z-]{1,32}$' })),
})
export type EncryptionRecord = Type.Static<typeof encryptionSchema>

/** `/jangada/overlay-subnets/MACHINE`: the addresses that the machine may give to its containers. */
export const overlaySubnetSchema = Type.Object({
  v: version,
  machine: hexId,
  /** For example `10.192.4.0/22`. */
  subnet: text,
  /**
   * The WireGuard key that the machine reported, once the leader has accepted it. No two of these records have the same
   * public key.
   */
  encryption: Type.Optional(encryptionSchema),
  /**
   * A unit with `ClusterSocket=` is placed on the machine, so the machine may read container descriptions
   * (`descriptionSchema`) even if it is a restricted worker.
   */
  readsDescriptions: Type.Optional(Type.Literal(true)),
})
export type OverlaySubnetRecord = Type.Static<typeof overlaySubnetSchema>

/**
 * `/jangada/endpoints/ADDRESS/UNIT`: a running container in the overlay. Its names and ports never change. For a unit
 * with `ForwardPorts=true`, the address is the machine's overlay address, and `networks` is empty.
 */
export const endpointSchema = Type.Object({
  v: version,
  address: ipv4Address,
  unit: text,
  /** The unit's template, or the unit itself if it has none. */
  service: text,
  machine: hexId,
  /** The container has passed its health check or has none, and is not about to stop. */
  isReady: Type.Boolean(),
  /** The machine is lost. The record stays, because the container may still run with these names and ports. */
  isLost: Type.Optional(Type.Literal(true)),
  /** The entries of `ports` that are not routed to this service, because another service claims them too. */
  contestedPorts: Type.Optional(Type.Array(text)),
  networks: Type.Array(Type.Object({ name: text, aliases: Type.Array(text) })),
  ports: Type.Array(
    Type.Object({
      protocol: Type.Union([Type.Literal('tcp'), Type.Literal('udp')]),
      port,
      target: port,
      isLoopback: Type.Optional(Type.Literal(true)),
    }),
  ),
})
export type EndpointRecord = Type.Static<typeof endpointSchema>

/**
 * `/jangada/descriptions/ADDRESS/UNIT`: what `ClusterSocket=` shows of the container with this endpoint. These records
 * exist only for containers that share a network with a unit that has `ClusterSocket=`. They are stored separately from
 * the endpoints, because labels may contain password hashes.
 */
export const descriptionSchema = Type.Object({
  v: version,
  address: ipv4Address,
  unit: text,
  /** The name that the unit file gives the container. */
  name: text,
  image: text,
  labels: Type.Record(Type.String(), Type.String()),
  ports: exposedPorts,
  /**
   * The leader does not know the container's labels. `ClusterSocket=` then does not list the container, because one of
   * its labels might forbid publishing it.
   */
  isUnknown: Type.Optional(Type.Literal(true)),
})
export type DescriptionRecord = Type.Static<typeof descriptionSchema>
