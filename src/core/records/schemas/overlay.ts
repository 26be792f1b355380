/** The records of the overlay network, which connects units on different machines. */
import * as Type from 'typebox'
import { exposedPortsMax } from '../../../base/protocols/docker-api.ts'
import { publicKeyPattern } from '../../../base/network/overlay.ts'
import { count, hexId, ipv4Address, text, timeMs, version } from '../fields.ts'

/** The first 12 digits of a container's id, which Docker uses as its default host name. */
const shortId = Type.String({ pattern: '^[0-9a-f]{12}$' })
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
    containerId: shortId,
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

const targetFields = {
  v: version,
  address: ipv4Address,
  containerId: shortId,
  unit: text,
  /** The unit's template, or the unit itself if it has none. */
  service: text,
  machine: hexId,
  /** The container has passed its health check or has none. */
  isReady: Type.Boolean(),
  /** The machine is lost. The record stays, because the container may still run with these names and ports. */
  isLost: Type.Optional(Type.Literal(true)),
}
const memberFields = {
  network: text,
  project: Type.Optional(text),
  /** In lower case. */
  names: Type.Array(text),
}

/** A container on one network, from its start until it is about to stop. Its names never change. */
const endpointSchema = Type.Object({
  kind: Type.Literal('endpoint'),
  ...targetFields,
  ...memberFields,
  /** Only on the proxy's network: the `ServiceHost=` of the container's own file. */
  hosts: Type.Optional(Type.Array(Type.Object({ host: text, port }))),
  /** Only on the proxy's network: the id of the container's revision. An instance of a job has none. */
  revision: Type.Optional(text),
})
export type EndpointRecord = Type.Static<typeof endpointSchema>

/** A service on one network. The record exists while the service has units, whether they run or not. */
const networkServiceSchema = Type.Object({
  kind: Type.Literal('service'),
  v: version,
  service: text,
  ...memberFields,
  /** The virtual address, which is the same on all networks of the service. */
  address: Type.Optional(ipv4Address),
  /**
   * Only if a unit with `ClusterSocket=` is on the network: the id of the service's description, and how long that proxy may
   * still send requests to a container that has left the records.
   */
  listing: Type.Optional(Type.Object({ id: shortId, proxyLagMs: count })),
})
export type NetworkServiceRecord = Type.Static<typeof networkServiceSchema>

/**
 * `/jangada/networks/NETWORK/SERVICE/ID`, where ID is `service`, or a container's address and id. A machine watches only
 * the networks of its own containers.
 */
export const networkMemberSchema = Type.Union([endpointSchema, networkServiceSchema])
export type NetworkMember = EndpointRecord | NetworkServiceRecord

const servicePorts = Type.Array(
  Type.Object({
    protocol: Type.Union([Type.Literal('tcp'), Type.Literal('udp')]),
    port,
    target: port,
    hostAddress: Type.Optional(Type.String({ pattern: '^[0-9./]{7,18}$' })),
  }),
)

/** `/jangada/backends/UNIT/ADDRESS`: a container behind ports that all machines forward. Its ports never change. */
export const backendSchema = Type.Object({
  ...targetFields,
  /** `ForwardPorts=true`: the address is the machine's own overlay address, and its engine forwards the ports. */
  isForwarded: Type.Optional(Type.Literal(true)),
  ports: servicePorts,
  /** The entries of `ports` that are not routed to this service, because another service claims them too. */
  contestedPorts: Type.Optional(Type.Array(text)),
})
export type BackendRecord = Type.Static<typeof backendSchema>

/**
 * `/jangada/descriptions/UNIT/ID`: what `ClusterSocket=` shows of a container or a service. The record never changes, because
 * a worker may not watch it. It exists only if a unit with `ClusterSocket=` shares a network with its subject. It is stored
 * separately from the members of networks, because labels may contain password hashes.
 */
export const descriptionSchema = Type.Object({
  v: version,
  /** The id of the container, or the `listing.id` of the service. */
  id: shortId,
  /** The unit of the container, or the name of the service. */
  unit: text,
  createdMs: timeMs,
  service: Type.Optional(
    Type.Object({
      isGlobal: Type.Boolean(),
      replicas: count,
      ports: servicePorts,
      updatedMs: timeMs,
    }),
  ),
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
