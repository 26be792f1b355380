/** The schemas of all records. Fields may be added, but the meaning of a field never changes. */
import * as Type from 'typebox'
import { bootLinksMax } from '../../base/network/boot-links.ts'
import { manifestBytesMax } from '../../base/machines/image-manifest.ts'
import { macPattern } from '../../base/ids.ts'
import { previousCasMax } from '../../base/previous-cas.ts'
import { cutText } from '../../base/text/text.ts'
import { senderPermissionsSchema } from './autoscale-schemas.ts'
import { author, count, digest, hexId, text, timeMs, version } from './fields.ts'
import { powerSchema } from './power-schemas.ts'
import { containerAddressesSchema, encryptionSchema } from './service-schemas.ts'

export { textMax } from './fields.ts'

const keyHash = digest
const mac = Type.String({ pattern: macPattern })
const labels = Type.Record(Type.String({ maxLength: 256 }), Type.String({ maxLength: 1024 }))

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
  /** False for `EngineReady` and `ClockInSync`, true for all other types. */
  status: Type.Boolean(),
  /** A machine-readable reason, such as `EngineUnresponsive` or `ClockAhead`. */
  reason: text,
  /** The measurement when the condition began, and the next step. Never quotes the engine's output. */
  message: text,
  /**
   * Only for `ClockInSync`: how far the machine's clock was ahead when the condition began; negative if
   * behind.
   */
  clockAheadMs: Type.Optional(Type.Number()),
}
/** The number of condition types. Limits how much an agent can make the leader write. */
export const conditionsMax = 16
const conditionSchema = Type.Object({ ...reportedConditionFields, sinceMs: timeMs })
export type ConditionRecord = Type.Static<typeof conditionSchema>
const conditionsSchema = Type.Array(conditionSchema, { maxItems: conditionsMax })
/** A condition as an agent sends it with its heartbeat. */
export const reportedConditionSchema = Type.Object(reportedConditionFields)
export type ReportedCondition = Type.Static<typeof reportedConditionSchema>

/** The conditions that this release knows, each with the status of a healthy machine. */
export const healthyStatus = {
  /** The container engine can run containers. */
  EngineReady: true,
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
  /** A file system that holds unit data is not mounted. */
  MountMissing: false,
  /** The kernel's table of processes is nearly full. */
  PIDPressure: false,
  /** The kernel's table of open files is nearly full. */
  OpenFilesPressure: false,
  /** The kernel's table of tracked connections is nearly full. */
  ConntrackPressure: false,
  /** TCP sockets have nearly all the memory that the kernel allows them. */
  SocketPressure: false,
  /** The process of Jangada has nearly as many files and sockets open as it may. */
  FileDescriptorPressure: false,
  /** Another DHCP server answers on a subnet where this machine gave the addresses. */
  ForeignDhcpServer: false,
  /** Containers have no network, because the engine's firewall rules are gone. */
  NetworkUnavailable: false,
  /** Containers use name servers that the machine had when they started, but no longer has. */
  NameServersOutdated: false,
  /**
   * The wall clock agrees with the clocks of most machines. The leader measures this condition. The agent
   * measures all others.
   */
  ClockInSync: true,
} as const
export type ConditionType = keyof typeof healthyStatus

const dhcpSubnetSchema = Type.Object({
  /** For example `10.77.0.0/24`. */
  subnet: text,
  /** The machine's default gateway, if it is on this subnet. */
  router: Type.Optional(text),
  nameServers: Type.Array(text, { maxItems: 8 }),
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

/** The machine may keep its state on a disk: either an empty disk, or the disk `eraseDiskId`, which is erased first. */
export const diskPermissionSchema = Type.Object({
  eraseDiskId: Type.Optional(text),
  /** Restricts the permission to the disk that already holds this machine's state. */
  ownDiskOnly: Type.Optional(Type.Literal(true)),
})
export type DiskPermission = Type.Static<typeof diskPermissionSchema>

/** `/jangada/machines/ID`. Written when a machine registers, is lost, returns or changes. */
export const machineSchema = Type.Object({
  v: version,
  id: hexId,
  name: text,
  /** The IPv4 address by which other machines connect to this machine. */
  address: text,
  /** The machine's IPv4 addresses on boot links; absent when it has none. */
  bootAddresses: Type.Optional(Type.Array(text, { maxItems: bootLinksMax })),
  /** The subnets on which the machine serves DHCP, with the settings that come from the machine's own network. */
  dhcpSubnets: Type.Optional(Type.Array(dhcpSubnetSchema, { maxItems: bootLinksMax })),
  /** SHA-256 of the SPKI of the machine's key. It identifies the machine on connections. */
  keyHash,
  /** The hash of the key of the CA that signed the machine's certificate. Earlier releases do not report it. */
  caKeyHash: Type.Optional(keyHash),
  /** When the machine's certificate expires. Earlier releases do not report it. */
  certificateExpiresMs: Type.Optional(timeMs),
  /** The labels that placement rules match: the machine's own labels, changed by `overrides`. */
  metadata: labels,
  /** Labels that an operator has set, or removed with null. They survive restarts. */
  overrides: Type.Optional(labelOverrides),
  /** `left` from the moment when the machine begins to leave the cluster. Its units may still be there. */
  status: Type.Union([Type.Literal('ready'), Type.Literal('lost'), Type.Literal('left')]),
  statusSinceMs: timeMs,
  /**
   * The status is `left`, and the machine's agent is silent. So it is not known whether its containers still
   * run.
   */
  silent: Type.Optional(Type.Literal(true)),
  /**
   * The machine is being drained: its units move to other machines, and no unit is placed on it. After the
   * deadline its units are stopped even if their replacements do not run yet.
   */
  drain: Type.Optional(
    Type.Object({
      sinceMs: timeMs,
      deadlineMs: Type.Optional(timeMs),
      /** After this time, the instances of jobs move like other units. If absent, they stay until `deadlineMs`. */
      jobsDeadlineMs: Type.Optional(timeMs),
      /** An upgrade has begun the drain, and will end it. An operator's drain replaces the field. */
      byUpgrade: Type.Optional(Type.Literal(true)),
    }),
  ),
  /** Present while the machine is being switched off, is off, or is being woken. */
  power: Type.Optional(powerSchema),
  /** The machine is lost because it did not wake. Its next registration removes the field. */
  wakeFailed: Type.Optional(Type.Literal(true)),
  /** Absent on a healthy machine. The leader writes the conditions, and only when they change. */
  conditions: Type.Optional(conditionsSchema),
  /** The kernel's boot id. It changes when the machine restarts. */
  bootId: text,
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
  /** The machine has stored a boot slot and GRUB on its disk. */
  hasBootSlot: Type.Optional(Type.Literal(true)),
  version: text,
  /** The highest feature level that the machine's binary knows. Absent means the first level. */
  featureLevel: Type.Optional(count),
  liveRestore: Type.Boolean(),
  /** The agent can hand host units to the machine's systemd. */
  hasSystemd: Type.Optional(Type.Literal(true)),
  /** Absent until the machine has joined the overlay. Other machines use the copy in its subnet's record. */
  encryption: Type.Optional(encryptionSchema),
})
export type MachineRecord = Type.Static<typeof machineSchema>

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

/** The final state of a unit: `Restart=` does not start it again, only an operator can. */
const finalStateSchema = Type.Object({
  active: Type.Union([Type.Literal('inactive'), Type.Literal('failed')]),
  /** The exit code as text. */
  message: text,
  atMs: timeMs,
})
export type FinalStateRecord = Type.Static<typeof finalStateSchema>

/** `/jangada/units/NAME`. Only `desired` and `ended` ever change. */
export const unitSchema = Type.Object({
  v: version,
  name: text,
  /** The unit file as it was submitted. */
  file: Type.String({ maxLength: 262_144 }),
  /** SHA-1 of the options in fleet's serialization, in hex. */
  hash: text,
  desired: Type.Union([Type.Literal('inactive'), Type.Literal('loaded'), Type.Literal('launched')]),
  submittedMs: timeMs,
  /**
   * The feature level of the release that accepted the file; absent before level 5. The unit starts by the
   * rules of that release, even if a later release would refuse the file. The field is written at every level
   * of the cluster: earlier releases ignore it, and keep it when they change `desired`.
   */
  acceptedLevel: Type.Optional(count),
  /**
   * The sender of the file was allowed to submit host units. A container unit then runs as a host unit on a machine
   * where a timer, path or socket activates it.
   */
  mayRunOnHost: Type.Optional(Type.Literal(true)),
  /**
   * The permissions of the file's sender, unless the sender had all permissions. Instances and jobs that are made from the file
   * stay within them. An instance does not have this field.
   */
  submitter: Type.Optional(senderPermissionsSchema),
  /**
   * The final state, and the machine where the unit ended. Deleted when `desired` changes. Never present for
   * a global unit, because it ends on each machine separately.
   */
  ended: Type.Optional(Type.Object({ ...finalStateSchema.properties, machine: hexId })),
})
export type UnitRecord = Type.Static<typeof unitSchema>
export type DesiredState = UnitRecord['desired']

/** The resources that a unit reserves; see `base/units/resources.ts`. */
const needs = Type.Object({
  memoryBytes: Type.Number({ minimum: 0 }),
  nanoCpus: Type.Number({ minimum: 0 }),
  ports: Type.Array(Type.Object({ port: text, ip: text }), { maxItems: 65_536 }),
})

/**
 * `/jangada/placements/MACHINE/UNIT`: assigns the unit to the machine. The generation of a placement is the
 * create revision of its key. It grows with every placement, needs no counter, and is unique.
 */
export const placementSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  desired: Type.Union([Type.Literal('loaded'), Type.Literal('launched')]),
  /** The hash of the unit that was placed. */
  hash: text,
  placedMs: timeMs,
  /**
   * The revision at which a user last started or stopped the unit. Absent if `desired` has not changed since the unit was
   * placed, or if the unit had ended before its stop.
   */
  desiredRevision: Type.Optional(count),
  /** The unit should move away once a replacement runs. If none is found by `untilMs`, the unit stays. */
  moving: Type.Optional(Type.Object({ untilMs: timeMs })),
  /** Present when the unit must never run twice. */
  fence: Type.Optional(
    Type.Object({
      /** The grace period that the fencer gives the unit to stop. */
      graceMs: count,
      /**
       * The unit must stop on this machine permanently. The placement is deleted when the agent reports the
       * stop.
       */
      leaving: Type.Optional(Type.Literal(true)),
      /**
       * While the unit was placed here, its file was changed to `Fencing=stop` or to a shorter `graceMs`. The fencer
       * applies the change only after the agent has reported on the new unit file.
       */
      changed: Type.Optional(Type.Literal(true)),
    }),
  ),
  /**
   * The resources that the unit still holds on the machine after this placement ends, until its container is
   * gone. Absent if it holds none.
   */
  needs: Type.Optional(needs),
  /**
   * The unit has ended permanently. The agent does not start it, even if the ended container no longer exists.
   */
  ended: Type.Optional(finalStateSchema),
})
export type PlacementRecord = Type.Static<typeof placementSchema>

/**
 * `/jangada/leaving/MACHINE/UNIT`: the unit is no longer placed on this machine, but still holds capacity
 * there until the agent reports that its containers are gone. Written in the transaction that deletes the
 * placement.
 */
export const leavingSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  needs,
  sinceMs: timeMs,
})
export type LeavingRecord = Type.Static<typeof leavingSchema>

/**
 * `/jangada/volumes/NAME/MACHINE`: the volume exists on this machine, because a unit that uses it was placed
 * there. Units that use the volume are placed on no other machine. The record is written in the transaction
 * that places the unit. Only `jangada volumes forget` deletes it.
 */
export const volumeSchema = Type.Object({
  v: version,
  name: text,
  machine: hexId,
  driver: text,
  /** The first unit with this volume that was placed on the machine. */
  unit: text,
  sinceMs: timeMs,
  /**
   * The disk on which the machine's engine keeps the volume; absent until a container has used the volume.
   */
  disk: Type.Optional(text),
})
export type VolumeRecord = Type.Static<typeof volumeSchema>

/** `/jangada/states/MACHINE/UNIT`: the last unit state that the machine's agent reported. */
export const unitStateSchema = Type.Object({
  v: version,
  unit: text,
  machine: hexId,
  generation: count,
  hash: text,
  load: Type.Union([Type.Literal('loaded'), Type.Literal('not-found'), Type.Literal('error')]),
  active: Type.Union([
    Type.Literal('active'),
    Type.Literal('activating'),
    Type.Literal('deactivating'),
    Type.Literal('inactive'),
    Type.Literal('failed'),
    Type.Literal('unknown'),
  ]),
  /** systemd's sub state, or `pulling` or `waiting` while the unit prepares to start. */
  sub: text,
  /** The machine's systemd runs the unit. */
  isHostUnit: Type.Optional(Type.Literal(true)),
  /** Identifies the latest run; empty before it. For a host unit, this is systemd's invocation id. */
  containerId: text,
  image: text,
  imageDigest: text,
  restarts: count,
  sinceMs: timeMs,
  /** Why the unit is not running or not healthy; may be empty. */
  message: text,
  /** The result of the container's health check; absent without a health check. */
  health: Type.Optional(
    Type.Union([Type.Literal('starting'), Type.Literal('healthy'), Type.Literal('unhealthy')]),
  ),
  /** The last run ran out of memory. Stays set after the unit has restarted. */
  outOfMemory: Type.Optional(Type.Literal(true)),
  /**
   * The unit has failed so often in a row that another machine should try it. `run`: its container failed.
   * `image`: its image could not be pulled.
   */
  crashLoop: Type.Optional(Type.Union([Type.Literal('run'), Type.Literal('image')])),
  /**
   * The placement of this generation is leaving. None of its containers runs here any more, and none will
   * start.
   */
  released: Type.Optional(Type.Literal(true)),
  /**
   * The old container is still running, and the machine has repeatedly failed to fetch the image or files for the new
   * one.
   */
  isUpdateBlocked: Type.Optional(Type.Literal(true)),
  /** Absent unless a container of the unit runs in the overlay. */
  addresses: Type.Optional(containerAddressesSchema),
  /** The id of the boot during which the unit got its `addresses`, or became `active (exited)`. */
  bootId: Type.Optional(text),
  /** The container has ended, and `Restart=` does not start it again. The leader must record that. */
  final: Type.Optional(Type.Literal(true)),
})
export type UnitStateRecord = Type.Static<typeof unitStateSchema>

/**
 * `/jangada/crashes/NAME`: the machines where a unit was recently in a crash loop, and the time of the next
 * try.
 */
export const crashSchema = Type.Object({
  v: version,
  unit: text,
  /** The hash of the unit that failed. The record does not apply to a unit with another hash. */
  hash: text,
  /** Oldest first; at most one for each placement. */
  failures: Type.Array(Type.Object({ machine: hexId, atMs: timeMs }), { maxItems: 64 }),
  /** The unit is not placed again before this time. */
  untilMs: timeMs,
  /** The unit is not started again until an operator starts it. */
  startLimitHit: Type.Boolean(),
  /** The message from the last machine that tried the unit. */
  message: text,
})
export type CrashRecord = Type.Static<typeof crashSchema>

/**
 * `/jangada/subnets/NETWORK-PREFIX`: the DHCP settings of a subnet that an operator has set. For a missing field,
 * each node that serves DHCP uses a default (`core/netboot/subnet-settings.ts`).
 */
export const subnetSchema = Type.Object({
  v: version,
  /** For example `10.77.0.0/24`. */
  subnet: text,
  /** The addresses that DHCP may give to machines, including both ends. */
  range: Type.Optional(Type.Object({ first: text, last: text })),
  /** An address, or `none`. */
  router: Type.Optional(text),
  /** If empty, machines get no name server. */
  nameServers: Type.Optional(Type.Array(text, { maxItems: 8 })),
  ntpServers: Type.Optional(Type.Array(text, { maxItems: 8 })),
  searchDomain: Type.Optional(text),
  leaseSeconds: Type.Optional(Type.Integer({ minimum: 60 })),
  /** The addresses of the DHCP relays of this subnet. Boot nodes ignore packets from other relays. */
  relays: Type.Optional(Type.Array(text, { minItems: 1, maxItems: 8 })),
  /** Whether boot nodes give addresses on this subnet. See `SubnetSettings`. */
  dhcp: Type.Optional(
    Type.Union([Type.Literal('auto'), Type.Literal('full'), Type.Literal('proxy')]),
  ),
})
export type SubnetRecord = Type.Static<typeof subnetSchema>

const profileList = Type.Array(text, { minItems: 1, maxItems: 256 })

/**
 * `/jangada/profiles/NAME`: how machines boot over the network (`core/netboot/profiles`). A machine must match at
 * least one value in every list that is present.
 */
export const profileSchema = Type.Object({
  v: version,
  name: text,
  /** Patterns of MAC addresses. */
  macs: Type.Optional(profileList),
  /** Patterns of SMBIOS UUIDs in the form 8-4-4-4-12. */
  uuids: Type.Optional(profileList),
  /** Patterns of SMBIOS serial numbers. */
  serials: Type.Optional(profileList),
  /** Labels that an operator has given to the machine. */
  machineLabels: Type.Optional(labels),
  /** The name of a system image, or `none`: the machine starts the system on its own disk. */
  image: Type.Optional(text),
  kernelArguments: Type.Optional(Type.Array(text, { maxItems: 64 })),
  /** Values of the kernel's argument `console=`. Init writes to the last one. */
  consoles: Type.Optional(Type.Array(text, { minItems: 1, maxItems: 8 })),
  /** Where a machine boots from if it has Jangada's system on its disk. */
  bootFrom: Type.Optional(Type.Union([Type.Literal('network'), Type.Literal('disk')])),
  /** Whether the machines may use an empty disk. */
  disk: Type.Optional(Type.Boolean()),
  /** Whether machines that have a disk may vote once an operator admits them. */
  voter: Type.Optional(Type.Boolean()),
  /** Labels that the machines get when they join. */
  labels: Type.Optional(labels),
  /** When the cloud-config was stored. Absent when the profile has none. */
  cloudConfigMs: Type.Optional(timeMs),
})
export type ProfileRecord = Type.Static<typeof profileSchema>

/**
 * `/jangada/profile-changes/last`: names the profile that changed last. Every change of a profile compares and
 * rewrites this record, so that concurrent changes are validated one after the other.
 */
export const profileChangeSchema = Type.Object({ v: version, profile: text })

/** `/jangada/trust/cloud-configs/PROFILE`: the cloud-config of a profile, encrypted for the CA's key, in base64. */
export const cloudConfigSchema = Type.Object({
  v: version,
  profile: text,
  sealed: Type.String({ maxLength: 65_536 }),
})
export type CloudConfigRecord = Type.Static<typeof cloudConfigSchema>

/**
 * `/jangada/bindings/by-machine/MAC/SUBNET` and `/jangada/bindings/by-address/ADDRESS`: the address of a network card
 * on a subnet. Both keys have the same content, and are always written in the same transaction. So no address
 * has two cards, and no card has two addresses on one subnet.
 */
export const bindingSchema = Type.Object({
  v: version,
  mac,
  address: text,
  /** For example `10.77.0.0/24`. */
  subnet: text,
  boundMs: timeMs,
  /** The last recorded use of the address; see `core/netboot/binding-state.ts`. 0: never used. */
  seenMs: timeMs,
  /** The client's lease time at `seenMs`. Absent in reservations that nobody has used. */
  leaseSeconds: Type.Optional(Type.Integer({ minimum: 60 })),
  /** The client got the address while it booted over the network. */
  boots: Type.Optional(Type.Literal(true)),
  /** An operator has reserved the address for this card. */
  reserved: Type.Optional(Type.Literal(true)),
  /** When the client declined the address, because another host uses it. A declined binding has no `by-machine` key. */
  declinedMs: Type.Optional(timeMs),
})
export type BindingRecord = Type.Static<typeof bindingSchema>

/** `/jangada/images/NAME`: a system image that blank machines can boot. */
export const systemImageSchema = Type.Object({
  v: version,
  /** The SHA-256 of the archive that the image was imported from. */
  sha256: digest,
  /** The image's `manifest.json`, which names its files by digest. */
  manifest: Type.String({ maxLength: manifestBytesMax }),
  importedMs: timeMs,
})
export type SystemImageRecord = Type.Static<typeof systemImageSchema>

/** Exceeds what a node stores: 16 images with 16 files each, plus some files that are no longer used. */
const bootFilesMax = 1024

/** `/jangada/boot-files/MACHINE`: the boot files that the other nodes can copy from this machine. */
export const bootFilesSchema = Type.Object({
  v: version,
  machine: hexId,
  /** The digests of the files that are complete. */
  files: Type.Array(digest, { maxItems: bootFilesMax }),
  /** The `jangada` binary that the node runs; absent while it boots no machines. */
  binary: Type.Optional(Type.Object({ sha256: digest, size: count })),
  /** The file that the node is currently copying. `bytes` is the amount copied so far. */
  copying: Type.Optional(Type.Object({ sha256: digest, bytes: count })),
})
export type BootFilesRecord = Type.Static<typeof bootFilesSchema>

/** `/jangada/admissions/MACHINE`: the admission of a machine. */
export const admissionSchema = Type.Object({
  v: version,
  machineId: hexId,
  state: Type.Union([
    Type.Literal('pending'),
    Type.Literal('approved'),
    Type.Literal('joined'),
    Type.Literal('refused'),
  ]),
  /** The hash of the key that was admitted or waits for admission. */
  keyHash,
  /** The SubjectPublicKeyInfo of that key, in base64. The cluster's secrets are encrypted for it. */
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
  /** The approval is also valid for later boots of the machine. */
  sticky: Type.Boolean(),
  /** The disks that the machine had when it asked for admission. */
  disks: Type.Optional(disksSchema),
  /** Absent when the machine is not allowed to use a disk. */
  diskPermission: Type.Optional(diskPermissionSchema),
  /** The labels of the machine's profile when it last booted over the network. */
  profileLabels: Type.Optional(labels),
  /**
   * The machine's hardware at the time an operator admitted it. The cluster uses it to choose the profile when the
   * machine joins, so a stolen machine cannot get another machine's cloud-config.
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
export const tokenLimitsMax = 64

const apiScopes = [
  Type.Literal('monitor'),
  Type.Literal('read'),
  Type.Literal('deploy'),
  Type.Literal('admin'),
] as const

/** The permissions of a token or a user, in addition to the scope. */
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
  /** SHA-256 of the secret, hex. */
  secretHash: keyHash,
  /** The hash of the CA key that is pinned in the token's text. Earlier releases do not record it. */
  pin: Type.Optional(keyHash),
  /** `machine`: a join token. */
  scope: Type.Union([Type.Literal('machine'), ...apiScopes]),
  ...permissionsFields,
  roleCeiling: Type.Union([Type.Literal('worker'), Type.Literal('voter')]),
  usesLeft: count,
  expiresMs: timeMs,
  createdMs: timeMs,
})
export type TokenRecord = Type.Static<typeof tokenSchema>

/**
 * `/jangada/users/NAME`: a person or program with a certificate. The certificate is valid while this record
 * lists its key.
 */
export const userSchema = Type.Object({
  v: version,
  name: text,
  /** SHA-256 of the SPKI of the user's key. */
  keyHash,
  scope: Type.Union([...apiScopes]),
  ...permissionsFields,
  createdMs: timeMs,
  expiresMs: timeMs,
})
export type UserRecord = Type.Static<typeof userSchema>

/** `/jangada/nonces/HASH`: a redeemed boot nonce, with the key that redeemed it. */
export const nonceSchema = Type.Object({
  v: version,
  keyHash,
  machineId: hexId,
  redeemedMs: timeMs,
  expiresMs: timeMs,
})
export type NonceRecord = Type.Static<typeof nonceSchema>

/** `/jangada/members/MEMBER`: the machine and the data directory of a Raft member id. */
export const memberSchema = Type.Object({
  v: version,
  memberId: Type.Integer({ minimum: 1 }),
  machineId: hexId,
  /**
   * The host and peer port of the member when it was added, for releases that read them here. The current
   * host is in the machine's own record.
   */
  address: text,
  /** A random value that was created together with the data directory. */
  incarnation: text,
  addedMs: timeMs,
})
export type MemberRecord = Type.Static<typeof memberSchema>

/**
 * The current `HOST:PORT` of a member's peer port. `machine` is undefined before the machine has registered.
 */
export const peerAddressOf = (
  { address }: Pick<MemberRecord, 'address'>,
  machine: Pick<MachineRecord, 'address'> | undefined,
): string =>
  machine === undefined ? address : machine.address + address.slice(address.lastIndexOf(':'))

/**
 * `/jangada/voting/MACHINE`: whether an operator wants the machine to be a voter. Without a record the
 * cluster decides.
 */
export const votingSchema = Type.Object({
  v: version,
  machineId: hexId,
  preference: Type.Union([Type.Literal('voter'), Type.Literal('worker')]),
  setMs: timeMs,
})
export type VotingRecord = Type.Static<typeof votingSchema>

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
  /** Secrets may still be encrypted for the key of the previous CA. The leader encrypts them again. */
  secretsOutdated: Type.Optional(Type.Literal(true)),
})
export type CaCertificateRecord = Type.Static<typeof caCertificateSchema>

/** `/jangada/trust/sealed/NAME/MACHINE`: a cluster secret, encrypted for the key of one voter, in base64. */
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
  /** Patterns of the units that may use the secret, as in `tokenSchema`. If absent, every unit may use it. */
  units: Type.Optional(Type.Array(text, { minItems: 1, maxItems: 64 })),
  /** The project that has stored the secret. The secret is deleted when no revision of the project uses it. */
  project: Type.Optional(text),
  /** Contains the secret, its name and the encryption header. Base64 makes them a third longer. */
  sealed: Type.String({ maxLength: 90_000 }),
})
export type SecretRecord = Type.Static<typeof secretSchema>

const eventMessageMax = 4096

/** `/jangada/events/TIME-RANDOM`: an event that operators can read. Old events are deleted by key range. */
export const eventSchema = Type.Object({
  v: version,
  atMs: timeMs,
  kind: text,
  severity: Type.Union([Type.Literal('info'), Type.Literal('warning'), Type.Literal('alarm')]),
  message: Type.String({ maxLength: eventMessageMax }),
  code: text,
  machine: text,
  unit: text,
  /** The machine from which the unit moves to `machine`. */
  fromMachine: Type.Optional(text),
  /** The units that a deployment of a project has changed. */
  units: Type.Optional(Type.Array(text, { maxItems: 512 })),
  /** Absent if the sender has proved no identity, and in the events of earlier releases. */
  author: Type.Optional(author),
})
export type EventRecord = Type.Static<typeof eventSchema>

/** Creates an event record. Cuts a message that is too long. */
export const eventRecord = (
  atMs: number,
  event: Pick<EventRecord, 'kind' | 'severity' | 'message'> & Partial<EventRecord>,
): EventRecord => ({
  v: 1,
  code: '',
  machine: '',
  unit: '',
  atMs,
  ...event,
  message: cutText(event.message, eventMessageMax),
})

/** `/jangada/settings/cluster`. */
export const clusterSettingsSchema = Type.Object({
  v: version,
  clusterId: hexId,
  createdMs: timeMs,
  featureLevel: count,
  /** The desired number of voters. There are fewer if there are not enough machines. */
  voters: Type.Union([Type.Literal(1), Type.Literal(3), Type.Literal(5), Type.Literal(7)]),
  /**
   * Machines without a disk may be voters too. When a majority of the voters has no disk and restarts at the
   * same time, the store is lost.
   */
  disklessVoters: Type.Optional(Type.Boolean()),
  /** How a machine that redeems a boot nonce is admitted; see `decideAdmission`. */
  admission: Type.Union([Type.Literal('sticky'), Type.Literal('approve'), Type.Literal('auto')]),
  /**
   * The nodes that boot other machines. `all`, the default: also machines that booted over the network and have
   * their state on a disk. `linked`: only nodes with the option `--link`.
   */
  bootNodes: Type.Optional(Type.Union([Type.Literal('all'), Type.Literal('linked')])),
  /** How every node serves etcd's APIs: see docs/etcd.md. If absent, they are not served. */
  etcd: Type.Optional(Type.Union([Type.Literal('local'), Type.Literal('tls')])),
  /** The server to which every machine sends the output of its units: see `base/logs/syslog.ts`. */
  syslog: Type.Optional(text),
  /** Host units may be submitted and started. */
  hostUnits: Type.Optional(Type.Literal(true)),
  /**
   * All machines that boot over the network may use an empty disk. If absent, only the machines that an operator chose
   * may use one.
   */
  netbootDisks: Type.Optional(Type.Literal('all')),
  /** The addresses of the overlay, such as `10.192.0.0/10`. */
  overlayRange: Type.Optional(text),
  /** The size of the results of all jobs, and that of their tables. */
  resultsQuotaMib: Type.Optional(count),
  tablesQuotaMib: Type.Optional(count),
  /** The part of `/status` that is shown without a credential. */
  status: Type.Union([Type.Literal('full'), Type.Literal('counts'), Type.Literal('off')]),
  /** How many units per second are started elsewhere when many machines are lost within a minute. */
  replacementsPerSecond: Type.Optional(Type.Number({ minimum: 0.1, maximum: 10_000 })),
  /**
   * When more than this percentage of a machine's disk is in use, images that no unit needs are removed until
   * usage is at the floor.
   */
  imageGcCeilingPercent: Type.Optional(
    Type.Union([Type.Literal('off'), Type.Integer({ minimum: 1, maximum: 99 })]),
  ),
  imageGcFloorPercent: Type.Optional(Type.Integer({ minimum: 0, maximum: 98 })),
  /** A machine that is idle for this long is switched off. If absent, idle machines stay on. */
  powerOffIdleSeconds: Type.Optional(count),
  /** The time in which a woken machine must become ready. */
  powerOnTimeoutSeconds: Type.Optional(count),
})
export type ClusterSettingsRecord = Type.Static<typeof clusterSettingsSchema>

/**
 * `/jangada/quota/limit`: how many bytes the store's live keys may use. Without a record the default applies.
 */
export const quotaLimitSchema = Type.Object({ v: version, bytes: count, setMs: timeMs })
export type QuotaLimitRecord = Type.Static<typeof quotaLimitSchema>

/** `/jangada/quota/alarm`: exists while the store is full. Contains the usage when the alarm began. */
export const quotaAlarmSchema = Type.Object({
  v: version,
  sinceMs: timeMs,
  usedBytes: count,
  quotaBytes: count,
  reserveBytes: count,
})
export type QuotaAlarmRecord = Type.Static<typeof quotaAlarmSchema>
