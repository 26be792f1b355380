/** The records of machines, with their conditions, disks and labels. */
import * as Type from 'typebox'
import { architectures } from '../../../base/machines/architecture.ts'
import { isoDay } from '../../../base/machines/image-manifest.ts'
import { conditionsMax } from '../../../base/machines/status.ts'
import { bootLinksMax } from '../../../base/network/boot-links.ts'
import { count, digest, hexId, keyHash, labels, text, timeMs, version } from '../fields.ts'
import { powerSchema } from './power.ts'
import { encryptionSchema } from './overlay.ts'

const labelOverrides = Type.Record(
  Type.String({ maxLength: 256 }),
  Type.Union([Type.String({ maxLength: 1024 }), Type.Null()]),
)

/**
 * A condition of a machine, as in Kubernetes. Only conditions that differ from their healthy status are
 * recorded. So a healthy machine has none, and an idle cluster writes nothing.
 */
const reportedConditionFields = {
  /** A `ConditionType`. A later release may add types. Readers show unknown types but do not act on them. */
  type: text,
  /** Always the unhealthy status: false for `EngineReady` and `ClockInSync`, true for all other types. */
  status: Type.Boolean(),
  /** A machine-readable reason, such as `EngineUnresponsive` or `ClockAhead`. */
  reason: text,
  /** The measurement when the condition began. Never quotes the engine's output. */
  message: text,
  /** What the operator should do. */
  remedy: Type.Optional(text),
  /**
   * Only for `ClockInSync`: how far the machine's clock was ahead when the condition began; negative if
   * behind.
   */
  clockAheadMs: Type.Optional(Type.Number()),
  /** Only for `EngineReady`: the engine answers again. It gets no new units yet, but can start those that it has. */
  isAnswering: Type.Optional(Type.Literal(true)),
}
const conditionSchema = Type.Object({ ...reportedConditionFields, sinceMs: timeMs })
export type ConditionRecord = Type.Static<typeof conditionSchema>
const conditionsSchema = Type.Array(conditionSchema, { maxItems: conditionsMax })
/** A condition as an agent sends it with its heartbeat. */
export const reportedConditionSchema = Type.Object(reportedConditionFields)
export type ReportedCondition = Type.Static<typeof reportedConditionSchema>

/** The conditions that this release knows, each with the status of a healthy machine. */
export const statusWhenHealthy = {
  /** The container engine can run containers. */
  EngineReady: true,
  /** The container engine is not Docker, or uses a firewall backend that the overlay does not work with. */
  EngineUnsupported: false,
  /** The file system of the engine or of the state directory will soon be full. */
  DiskFillingUp: false,
  /** The image file system is almost out of space. */
  DiskPressure: false,
  /** The image file system is almost out of inodes. */
  InodePressure: false,
  /** Almost no memory is available, or processes wait for memory. */
  MemoryPressure: false,
  /** The image file system rejects writes. */
  ReadonlyFilesystem: false,
  /** The pool with the volumes that have copies rejects writes. The reason is a `PoolFault`. */
  PoolUnwritable: false,
  /** A file system that holds unit data is not mounted. */
  MountMissing: false,
  /** The kernel's table of processes is nearly full. */
  PIDPressure: false,
  /** The kernel's table of open files is nearly full. */
  OpenFilesPressure: false,
  /** The kernel's table of tracked connections is nearly full. */
  ConntrackPressure: false,
  /** TCP sockets use nearly all the memory that the kernel allows them. */
  SocketPressure: false,
  /** The Jangada process has nearly reached its limit of open files and sockets. */
  FileDescriptorPressure: false,
  /** Another DHCP server answers on a subnet where this machine assigned the addresses. */
  ForeignDhcpServer: false,
  /** Containers have no network, because the engine's firewall rules are gone. */
  NetworkUnavailable: false,
  /** Other machines do not answer through the overlay, or full-size packets do not reach them. */
  OverlayUnreachable: false,
  /** A subnet of the overlay overlaps another network of the machine. */
  OverlayOverlap: false,
  /** The machine's name servers have changed, and containers that started earlier still use the old ones. */
  NameServersOutdated: false,
  /** Processes wait for a processor, memory or the disk most of the time. */
  Overloaded: false,
  /** The machine loses the leadership again and again, although its node keeps running. */
  FrequentElections: false,
  /** The machine is lost again and again, and has not booted since its last loss. */
  Flapping: false,
  /**
   * The wall clock agrees with the clocks of most machines. The leader measures this condition and `Flapping`. The agent
   * measures all others.
   */
  ClockInSync: true,
} as const
export type ConditionType = keyof typeof statusWhenHealthy

const dhcpSubnetSchema = Type.Object({
  /** For example `10.77.0.0/24`. */
  subnet: text,
  /** The machine's default gateway, if it is on this subnet. */
  router: Type.Optional(text),
  nameServers: Type.Array(text, { maxItems: 8 }),
  /** The other DHCP server that the machine's probes have found. Up to date only while the subnet has `dhcp=auto`. */
  otherServer: Type.Optional(text),
})
export type DhcpSubnetRecord = Type.Static<typeof dhcpSubnetSchema>

/** A disk of a machine that booted over the network (`core/disks/decide-disk.ts`). */
export const diskSchema = Type.Object({
  /** The kernel's name, such as `sda`. */
  name: text,
  bytes: Type.Number({ minimum: 0 }),
  status: Type.Union([
    /** The disk holds the state of the machine's node, and the data of its containers. */
    Type.Literal('used'),
    /** The machine can use the disk when an operator allows it. */
    Type.Literal('empty'),
    /** The disk holds Jangada data that this machine does not use. An operator can have it erased. */
    Type.Literal('labelled'),
    Type.Literal('unusable'),
  ]),
  /** Why the disk is not used; empty for `used` and `empty`. Worded to follow the disk's name in a sentence. */
  reason: text,
  /** Only for `labelled`: identifies what is on the disk. */
  diskId: Type.Optional(text),
  /** Only for `labelled`: the disk holds this machine's state, so never suggest erasing it. */
  isOwn: Type.Optional(Type.Literal(true)),
})
export type DiskRecord = Type.Static<typeof diskSchema>
export const disksSchema = Type.Array(diskSchema, { maxItems: 16 })

/**
 * Allows the machine to store its state on a disk: either an empty disk, or the disk `eraseDiskId`, which is erased
 * first.
 */
export const diskPermissionSchema = Type.Object({
  eraseDiskId: Type.Optional(text),
  /** Restricts the permission to the disk that already holds this machine's state. */
  ownDiskOnly: Type.Optional(Type.Literal(true)),
})
export type DiskPermission = Type.Static<typeof diskPermissionSchema>

export const devicesMax = 1024
export const floatingSubnetsMax = 32

/** `/jangada/machines/ID`. Written when a machine registers, is lost, returns or changes. */
export const machineSchema = Type.Object({
  v: version,
  id: hexId,
  name: text,
  /** The IPv4 address by which other machines connect to this machine. */
  address: text,
  /** The machine's IPv4 addresses on the interfaces where it serves network boot; absent when it has none. */
  bootAddresses: Type.Optional(Type.Array(text, { maxItems: bootLinksMax })),
  /** The subnets on which the machine serves DHCP, with the settings that come from the machine's own network. */
  dhcpSubnets: Type.Optional(Type.Array(dhcpSubnetSchema, { maxItems: bootLinksMax })),
  /** The subnets in which the machine can hold a floating address now. Absent while it shuts down. */
  floatingSubnets: Type.Optional(
    Type.Array(Type.String({ maxLength: 18 }), { maxItems: floatingSubnetsMax }),
  ),
  /** SHA-256 of the SPKI of the machine's key. It identifies the machine on connections. */
  keyHash,
  /** The key hash of the CA that signed the machine's certificate. */
  caKeyHash: Type.Optional(keyHash),
  /** When the machine's certificate expires. */
  certificateExpiresMs: Type.Optional(timeMs),
  /** The labels that placement rules match: the machine's own labels, changed by `overrides`. */
  metadata: labels,
  /** Labels that an operator has set, or removed with null. They survive restarts. */
  overrides: Type.Optional(labelOverrides),
  /** `left` from the moment when the machine begins to leave the cluster. Its units may still be running on it. */
  status: Type.Union([Type.Literal('ready'), Type.Literal('lost'), Type.Literal('left')]),
  statusSinceMs: timeMs,
  /** The latest series of losses (`base/machines/losses.ts`). Only the leader changes it. */
  losses: Type.Optional(
    Type.Object({
      count,
      /** When the last loss began. */
      lastMs: timeMs,
      /** How long all the others have lasted. */
      earlierMs: count,
    }),
  ),
  /**
   * The status is `left`, and the machine's agent is silent. So it is not known whether its containers still
   * run.
   */
  silent: Type.Optional(Type.Literal(true)),
  /**
   * The machine is being drained: its units move to other machines, and it gets only units whose volumes it has. After the
   * deadline its units are stopped even if their replacements do not run yet.
   */
  drain: Type.Optional(
    Type.Object({
      sinceMs: timeMs,
      deadlineMs: Type.Optional(timeMs),
      /** After this time, the instances of jobs move like other units. If absent, they stay until `deadlineMs`. */
      jobsDeadlineMs: Type.Optional(timeMs),
      /** Which volumes move to other machines. If absent, only those that have a standby copy. */
      volumes: Type.Optional(Type.Enum(['all', 'none'])),
      /** An upgrade or a rolling reboot began the drain, and will end it. If an operator drains the machine, this flag is removed. */
      byUpgrade: Type.Optional(Type.Literal(true)),
    }),
  ),
  /** Present while the machine is being switched off, is off, or is being woken. */
  power: Type.Optional(powerSchema),
  /** The machine is lost after it announced a shutdown. That is no proof that it is off. Its next registration removes the field. */
  hasShutDown: Type.Optional(Type.Literal(true)),
  /** The machine is lost because it did not wake. Its next registration removes the field. */
  wakeFailed: Type.Optional(Type.Literal(true)),
  /**
   * The machine's verified BMC, or an operator, has said "off" since the machine was lost. So nothing runs there: after a boot, only the
   * agent starts units. Its next registration removes the field.
   */
  seenOff: Type.Optional(Type.Literal(true)),
  /** The machine runs on another mainboard than when it was admitted, so that board's BMC is not its own. */
  hasLeftBoard: Type.Optional(Type.Literal(true)),
  /** The IPv4 address of the machine's BMC, as the machine claims. The cluster never connects to it unasked. */
  proposedBmc: Type.Optional(Type.String({ pattern: '^[0-9.]{7,15}$' })),
  /** Absent on a healthy machine. The leader writes the conditions, and only when they change. */
  conditions: Type.Optional(conditionsSchema),
  /** The kernel's boot id. It changes when the machine restarts. */
  bootId: text,
  architecture: Type.Enum(architectures),
  cpus: count,
  memoryBytes: count,
  /** A copy from the machine's admission, only for display. */
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
  /** The machine's state directory survives a restart. */
  durable: Type.Boolean(),
  /** The disks of a machine that booted over the network. Absent when it has none. */
  disks: Type.Optional(disksSchema),
  /** The digest of the root image that the machine runs. Absent on a machine with an installed system. */
  rootImage: Type.Optional(digest),
  /** The id of the system image that the machine runs (`toImageId`). Set together with `rootImage`. */
  imageId: Type.Optional(hexId),
  /** The day of the Debian archives from which that image was built. */
  imageDate: Type.Optional(Type.String({ pattern: isoDay.source })),
  /** The machine has stored GRUB and a bootable copy of its operating system (a boot slot) on its disk. */
  hasBootSlot: Type.Optional(Type.Literal(true)),
  version: text,
  /** The highest feature level that the machine's binary supports. */
  featureLevel: count,
  liveRestore: Type.Boolean(),
  /** The agent can hand host units to the machine's systemd. */
  hasSystemd: Type.Optional(Type.Literal(true)),
  /**
   * The paths under `/dev` that `isReportedDevice` accepts. Absent if they are unknown or too many.
   */
  devices: Type.Optional(Type.Array(Type.String({ maxLength: 4096 }), { maxItems: devicesMax })),
  /**
   * The machine's WireGuard key; absent until it has joined the overlay network. Other machines use the copy in the
   * machine's overlay subnet record.
   */
  encryption: Type.Optional(encryptionSchema),
})
export type MachineRecord = Type.Static<typeof machineSchema>

/**
 * A boot is the usual repair. It also mounts the pool anew, so units may write before the agent has measured it, and a
 * failover must not count that time as free of writes.
 */
const endedByBoot: ReadonlySet<string> = new Set<ConditionType>(['Flapping', 'PoolUnwritable'])

export function conditionsAfterRegistration(
  previous: MachineRecord | undefined,
  bootId: string,
): MachineRecord['conditions'] {
  if (previous?.bootId === bootId) return previous.conditions
  const kept = previous?.conditions?.filter(({ type }) => !endedByBoot.has(type))
  return kept?.length === 0 ? undefined : kept
}

/** `/jangada/labels/ID`: `overrides` for a machine that has not registered yet. */
export const labelsSchema = Type.Object({
  v: version,
  machineId: hexId,
  overrides: labelOverrides,
  setMs: timeMs,
})
export type LabelsRecord = Type.Static<typeof labelsSchema>

/** Applies the labels that an operator has set or removed to a machine's own labels. */
export function withOverrides(
  ownLabels: Readonly<Record<string, string>>,
  overrides: Readonly<Record<string, string | null>>,
): Record<string, string> {
  const merged = new Map(Object.entries(ownLabels))
  for (const [name, value] of Object.entries(overrides)) {
    if (value === null) merged.delete(name)
    else merged.set(name, value)
  }
  return Object.fromEntries(merged)
}
