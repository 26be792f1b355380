/** The records of network boot: subnets, boot profiles, DHCP address bindings, system images and boot files. */
import * as Type from 'typebox'
import { manifestBytesMax } from '../../../base/machines/image-manifest.ts'
import { count, digest, hexId, labels, mac, text, timeMs, version } from '../fields.ts'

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
  /** Whether boot nodes assign addresses on this subnet. See `SubnetSettings`. */
  dhcp: Type.Optional(
    Type.Union([Type.Literal('auto'), Type.Literal('full'), Type.Literal('proxy')]),
  ),
})
export type SubnetRecord = Type.Static<typeof subnetSchema>

const profileList = Type.Array(text, { minItems: 1, maxItems: 256 })

/**
 * `/jangada/profiles/NAME`: the network boot settings for a group of machines (`core/netboot/profiles`). To get the
 * profile, a machine must match at least one value in every list that is present.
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
  /** Selects machines by the labels that an operator has given them. */
  machineLabels: Type.Optional(labels),
  /**
   * The name of a system image, or `none`: the machine boots the operating system that is installed on its own disk.
   */
  image: Type.Optional(text),
  kernelArguments: Type.Optional(Type.Array(text, { maxItems: 64 })),
  /** Values of the kernel's argument `console=`. Init writes to the last one. */
  consoles: Type.Optional(Type.Array(text, { minItems: 1, maxItems: 8 })),
  /** Where a machine boots from if it has Jangada's system on its disk. */
  bootFrom: Type.Optional(Type.Union([Type.Literal('network'), Type.Literal('disk')])),
  /** Whether the machines are allowed to store their state on an empty disk. */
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
 * `/jangada/profile-changes/last`: names the profile that changed last. Every change of a profile also updates this
 * record with compare-and-swap, so that concurrent changes are validated one after the other.
 */
export const profileChangeSchema = Type.Object({ v: version, profile: text })

/** `/jangada/trust/cloud-configs/PROFILE`: the cloud-config of a profile, encrypted for the CA's key, in base64. */
export const cloudConfigSchema = Type.Object({
  v: version,
  profile: text,
  sealed: Type.String({ maxLength: 65_536 }),
})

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
  /** An operator has reserved the address for this network card. */
  reserved: Type.Optional(Type.Literal(true)),
  /** When the client declined the address, because another host uses it. A declined binding has no `by-machine` key. */
  declinedMs: Type.Optional(timeMs),
  /**
   * An operator has reserved another address for the client. `declinedMs` is then set too, although the client did not
   * decline this address. The client cannot renew its lease on this address, and the address is not offered to anyone
   * until that lease has expired.
   */
  moved: Type.Optional(Type.Literal(true)),
})
export type BindingRecord = Type.Static<typeof bindingSchema>

/** `/jangada/images/NAME`: an operating system image that machines can boot over the network. */
export const systemImageSchema = Type.Object({
  v: version,
  /** The SHA-256 of the archive that the image was imported from. */
  sha256: digest,
  /** The image's `manifest.json`, which names its files by digest. */
  manifest: Type.String({ maxLength: manifestBytesMax }),
  importedMs: timeMs,
})
export type SystemImageRecord = Type.Static<typeof systemImageSchema>

/** A generous limit: a node stores at most 16 images with 16 files each, plus some files that are no longer used. */
const bootFilesMax = 1024

/** `/jangada/boot-files/MACHINE`: the boot files that the other nodes can copy from this machine. */
export const bootFilesSchema = Type.Object({
  v: version,
  machine: hexId,
  /** The digests of the files that are complete. */
  files: Type.Array(digest, { maxItems: bootFilesMax }),
  /** The `jangada` binary that the node runs; absent while it does not serve network boot. */
  binary: Type.Optional(Type.Object({ sha256: digest, size: count })),
  /** The file that the node is currently copying. `bytes` is the amount copied so far. */
  copying: Type.Optional(Type.Object({ sha256: digest, bytes: count })),
})
export type BootFilesRecord = Type.Static<typeof bootFilesSchema>
