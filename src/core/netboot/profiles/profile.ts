/**
 * Boot profiles: how a machine boots over the network. Operators store them as records. One profile applies to each
 * machine: the most specific one that matches, or `default`.
 */
import type { Architecture } from '../../../base/machines/architecture.ts'
import { globMatches } from '../../../base/text/glob.ts'
import type { ProfileRecord } from '../../records/schemas/boot.ts'
import type { Platform } from '../dhcp/client.ts'
import { uuidForms } from '../hardware.ts'
import type { Uuid } from '../hardware.ts'

/** The settings in force for a machine. */
export interface Profile {
  readonly name: string
  /** The name of the system image. If undefined, the machine starts the system on its own disk. */
  readonly image: string | undefined
  /** Kernel arguments in addition to our own; see `isKernelArgument`. */
  readonly kernelArguments: readonly string[]
  /** Values of the kernel's argument `console=`. The system image writes to all of them. */
  readonly consoles: readonly string[]
  /** Where a machine boots from once Jangada's system is installed on its disk. */
  readonly bootFrom: 'network' | 'disk'
  /** Whether the machine may use an empty disk. If undefined, the setting `netboot-disks` decides. */
  readonly disk: boolean | undefined
  /** Whether the machine may vote, if it has a disk and an operator admits it. */
  readonly mayVote: boolean
  /** The machine gets these labels when it joins. */
  readonly labels: Readonly<Record<string, string>>
}

/** The name of a loader: one path component, used in `/boot/NAME` and over TFTP. */
export type AssetName = string

/** The loader for each platform. A platform without one cannot boot. */
export type Loaders = Readonly<Partial<Record<Platform, AssetName>>>

/**
 * BIOS gets Debian's iPXE. UEFI gets Debian's shim, which starts Debian's GRUB. Firmware does not say whether Secure
 * Boot is on, so all machines with UEFI get the signed loaders. Under U-Boot 2023.01, shim cannot download GRUB.
 */
export const debianLoaders: Loaders = {
  bios: 'undionly.kpxe',
  'uefi-x64': 'shimx64.efi',
  'uefi-arm64': 'shimaa64.efi',
  'u-boot-arm64': 'grubaa64.efi',
}

/** The profile for machines that no other profile matches. Its settings are also the defaults of all others. */
export const defaultProfileName = 'default'

/** The built-in values of settings that no operator has set. */
export const defaultProfile: Profile = {
  name: defaultProfileName,
  image: 'jangada',
  kernelArguments: [],
  consoles: ['tty0', 'ttyS0'],
  bootFrom: 'network',
  disk: undefined,
  mayVote: false,
  labels: {},
}

/** Whether `text` is one path component that is written the same in a URL and in a TFTP request. */
export const isAssetName = (text: string): boolean => /^[0-9A-Za-z][0-9A-Za-z._-]{0,63}$/.test(text)

export interface MachineToBoot {
  /** The known MAC addresses of the machine. At its first boot, only the booting card's address is known. */
  readonly macs: readonly string[]
  readonly uuid: Uuid | undefined
  /** Undefined when the machine has not reported it. */
  readonly serial: string | undefined
  /**
   * Labels that an operator has given to the machine. Labels that the machine reports itself are ignored, because a
   * compromised machine could lie.
   */
  readonly labels: Readonly<Record<string, string>>
}

export interface ProfileChoice {
  /** The name of the profile that applies. */
  readonly name: string
  /** The record of that profile. Undefined when no profile matches and `default` has no settings. */
  readonly record: ProfileRecord | undefined
  readonly defaults: ProfileRecord | undefined
  /** The property by which the machine matches the profile, such as `serial number 7XK2`. Empty for `default`. */
  readonly matches: readonly string[]
  /** The names of the less specific profiles that match too, the most specific first. */
  readonly others: readonly string[]
  /** The machine's serial number is not known, and knowing it could select a different profile. */
  readonly needsSerial: boolean
}

/** The result does not depend on the order of `records`. */
export function chooseProfile(
  records: readonly ProfileRecord[],
  machine: MachineToBoot,
): ProfileChoice {
  const found = records
    .flatMap((record) => matchOf(record, machine) ?? [])
    .toSorted((a, b) => compareRanks(b.rank, a.rank) || (a.record.name < b.record.name ? -1 : 1))
  const [best, ...others] = found
  const defaults = records.find(({ name }) => name === defaultProfileName)
  return {
    name: best?.record.name ?? defaultProfileName,
    record: best?.record ?? defaults,
    defaults,
    matches: best?.texts ?? [],
    others: others.map(({ record }) => record.name),
    needsSerial:
      machine.serial === undefined && records.some(({ serials }) => serials !== undefined),
  }
}

/** A setting that the profile lacks is inherited from the profile `default`. */
export function profileInForce(
  { name, record, defaults }: ProfileChoice,
  architecture?: Architecture,
): Profile {
  const settings = { ...defaults, ...record }
  const { image = defaultProfile.image } = settings
  return {
    name,
    image: image === 'none' ? undefined : image,
    kernelArguments: settings.kernelArguments ?? defaultProfile.kernelArguments,
    // Serial ports of arm64 have many names. Without `console=`, Linux uses the one that the firmware names.
    consoles: settings.consoles ?? (architecture === 'arm64' ? [] : defaultProfile.consoles),
    bootFrom: settings.bootFrom ?? defaultProfile.bootFrom,
    disk: settings.disk,
    mayVote: settings.voter ?? defaultProfile.mayVote,
    labels: settings.labels ?? defaultProfile.labels,
  }
}

/**
 * How specific a match is: whether an identifier matches exactly, the number of labels, and the number of matching
 * identifier settings. Ranks are compared in this order.
 */
type Rank = readonly [exact: number, labels: number, patterns: number]

const compareRanks = (a: Rank, b: Rank): number => a[0] - b[0] || a[1] - b[1] || a[2] - b[2]

interface Match {
  readonly record: ProfileRecord
  readonly rank: Rank
  readonly texts: readonly string[]
}

/** Undefined when the profile does not match, or is `default`. */
function matchOf(record: ProfileRecord, machine: MachineToBoot): Match | undefined {
  const { name, macs, uuids, serials, machineLabels = {} } = record
  if (name === defaultProfileName) return undefined
  const { uuid, serial } = machine
  const lists = [
    { patterns: macs, values: machine.macs, text: 'MAC address' },
    { patterns: uuids, values: uuid === undefined ? [] : uuidForms(uuid), text: 'UUID' },
    { patterns: serials, values: serial === undefined ? [] : [serial], text: 'serial number' },
  ].filter(({ patterns }) => patterns !== undefined)
  const pairs = lists.map(({ patterns = [], values, text }) => ({
    text,
    pattern: firstMatch(patterns, values),
  }))
  const labels = Object.entries(machineLabels)
  if (pairs.length + labels.length === 0) return undefined
  if (pairs.some(({ pattern }) => pattern === undefined)) return undefined
  if (labels.some(([label, value]) => machine.labels[label] !== value)) return undefined
  const isExact = pairs.some(({ pattern = '*' }) => !isPattern(pattern))
  return {
    record,
    rank: [Number(isExact), labels.length, pairs.length],
    texts: [
      ...pairs.map(({ text, pattern = '' }) => `${text} ${pattern}`),
      ...labels.map(([label, value]) => `label ${label}=${value}`),
    ],
  }
}

/** Prefers a pattern without wildcards. */
function firstMatch(patterns: readonly string[], values: readonly string[]): string | undefined {
  const found = patterns.filter((pattern) =>
    values.some((value) => globMatches(pattern.toLowerCase(), value.toLowerCase())),
  )
  return found.find((pattern) => !isPattern(pattern)) ?? found[0]
}

export const isPattern = (text: string): boolean => /[*?]/.test(text)
