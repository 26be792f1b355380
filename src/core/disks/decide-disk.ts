/**
 * Decides which disk of a netbooted machine holds the node's state. A disk is written
 * only in these cases:
 * - It carries the label of this cluster and the id of this machine.
 * - The admission of the machine allows a disk, and the disk is empty, or its preparation was interrupted.
 * - An operator has named this disk in `--erase-disk`. Only disks with Jangada's label have an id.
 */
import type { BlockDevice, DiskLabel } from '../../base/machines/block-device.ts'
import { cutText } from '../../base/text/text.ts'
import type { DiskPermission, DiskRecord } from '../records/schemas/machine.ts'

/** The smallest disk that has space for boot files, a few container images and the state of a node. */
export const diskBytesMin = 4_000_000_000
/** Limits the size of the machine's record. Only storage servers have more disks. */
export const disksMax = 16
/** Truncates the output of a failed program, because a disk's record holds only 1024 characters. */
const reasonCharactersMax = 700

export interface DiskInput {
  readonly disks: readonly BlockDevice[]
  /** The candidate ids of this machine. A disk label with any of them counts as this machine's. */
  readonly machineIds: readonly string[]
  /** The cluster that booted this machine. Undefined when the machine started from its own disk. */
  readonly clusterId: string | undefined
  /** Undefined when the machine is not allowed to use a new disk. */
  readonly permission: DiskPermission | undefined
  /**
   * Maps the name of each previously chosen disk to the reason why it could not be used. These disks are not chosen
   * again.
   */
  readonly failures: ReadonlyMap<string, string>
}

export type DiskDecision =
  /** The disk has the state of this machine. */
  | { readonly kind: 'use'; readonly name: string }
  /** Erase the disk and prepare it for this machine. */
  | { readonly kind: 'prepare'; readonly name: string }
  | { readonly kind: 'none' }

export function decideDisk(input: DiskInput): DiskDecision {
  const { disks, permission, failures } = input
  const ownDisk = findOwnDisk(input)
  if (ownDisk !== undefined) return { kind: 'use', name: ownDisk.name }
  if (permission === undefined || permission.ownDiskOnly) return { kind: 'none' }
  const [best] = disks
    .filter((disk) => !failures.has(disk.name) && mayErase(disk, permission))
    .toSorted(
      (a, b) =>
        Number(isLabelled(b)) - Number(isLabelled(a)) ||
        Number(a.isRotational) - Number(b.isRotational) ||
        b.bytes - a.bytes ||
        (a.name < b.name ? -1 : 1),
    )
  return best === undefined ? { kind: 'none' } : { kind: 'prepare', name: best.name }
}

/**
 * Returns the name of the disk with this machine's state, if that disk became ready after the machine's last report
 * (`known`). If the report already lists the disk with its label, the disk was not late: the machine does not use it
 * for some other reason.
 */
export function findLateDisk(input: DiskInput, known: readonly DiskRecord[]): string | undefined {
  const ownDisk = findOwnDisk(input)
  const label = ownDisk && labelOf(ownDisk)
  if (label === undefined || !isOwnLabel(input, label)) return undefined
  return known.some(({ diskId }) => diskId === label.diskId) ? undefined : ownDisk?.name
}

type CompleteLabel = Extract<DiskLabel, { kind: 'complete' }>
const labelOf = ({ label }: BlockDevice): CompleteLabel | undefined =>
  label?.kind === 'complete' ? label : undefined
const isLabelled = (disk: BlockDevice): boolean => labelOf(disk) !== undefined

/**
 * Finds the disk with this machine's state. If several disks match, the most recently prepared one wins, because it
 * replaced the others. If the two newest have the same preparation time, one is a clone, and the result is undefined.
 * A member that continued with an old copy of its log could lose data that the cluster has acknowledged.
 *
 * The id of a machine can change when its mainboard is replaced. So a starting machine also accepts a disk with another
 * machine id, if no other disk belongs to this cluster. The caller then compares the network cards
 * (`base/machines/identity.ts`). A machine that has just joined accepts no disk with another id, because its new identity
 * must not overwrite another machine's identity.
 */
function findOwnDisk(input: DiskInput): BlockDevice | undefined {
  const { disks, machineIds, clusterId, permission } = input
  const clusterDisks = disks.filter((disk) => {
    const label = labelOf(disk)
    const isOfCluster = clusterId === undefined || label?.clusterId === clusterId
    return label !== undefined && isOfCluster && !disk.isInStorageNetwork
  })
  const preparedMs = (disk: BlockDevice): number => labelOf(disk)?.preparedMs ?? 0
  const [found, next] = clusterDisks
    .filter((disk) => machineIds.includes(labelOf(disk)?.machineId ?? ''))
    .toSorted((a, b) => preparedMs(b) - preparedMs(a))
  if (found === undefined) {
    const [onlyDisk, ...others] = permission === undefined ? clusterDisks : []
    return others.length > 0 ? undefined : usableDisk(onlyDisk, input)
  }
  const isCopied = next !== undefined && preparedMs(next) === preparedMs(found)
  return isCopied ? undefined : usableDisk(found, input)
}

function usableDisk(
  found: BlockDevice | undefined,
  { permission, failures }: DiskInput,
): BlockDevice | undefined {
  if (found === undefined) return undefined
  const isMarkedForErase = labelOf(found)?.diskId === permission?.eraseDiskId
  return failures.has(found.name) || found.isReadOnly || isMarkedForErase ? undefined : found
}

/** Why this disk must never be written to, regardless of its contents. Undefined if there is no such reason. */
function whyUntouchable(disk: BlockDevice): string | undefined {
  if (disk.isInUse) return 'is in use'
  if (disk.isReadOnly) return 'is read-only'
  if (disk.isRemovable) return 'is removable'
  if (disk.isInStorageNetwork) return 'is in a storage network, so other machines may use it'
  if (disk.bytes < diskBytesMin) return `has less than ${diskBytesMin / 1e9} GB`
  return undefined
}

function mayErase(disk: BlockDevice, { eraseDiskId }: DiskPermission): boolean {
  if (whyUntouchable(disk) !== undefined) return false
  const label = labelOf(disk)
  return label === undefined ? whyNotEmpty(disk) === undefined : label.diskId === eraseDiskId
}

function whyNotEmpty({ label, signatures, hasUnknownData }: BlockDevice): string | undefined {
  if (signatures === undefined) return 'cannot be read'
  // The disk has only the partitions of an interrupted preparation, and nothing in them.
  if (label?.kind === 'unfinished') return undefined
  if (signatures.length > 0) return `is not empty: ${[...new Set(signatures)].join(', ')}`
  return hasUnknownData ? 'is not empty: it has data of an unknown type' : undefined
}

/** The records of the disks, for operators. `used` is the disk that holds the state of this machine now. */
export function describeDisks(input: DiskInput, used: string | undefined): DiskRecord[] {
  const records = input.disks.map((disk): DiskRecord => {
    const { name, bytes } = disk
    if (name === used) return { name, bytes, status: 'used', reason: '' }
    const label = labelOf(disk)
    if (label !== undefined) {
      const reason = cutText(whyLabelledDiskIsUnused(input, disk, label), reasonCharactersMax)
      const isOwn = isOwnLabel(input, label) ? ({ isOwn: true } as const) : {}
      return { name, bytes, status: 'labelled', reason, diskId: label.diskId, ...isOwn }
    }
    const reason = input.failures.get(name) ?? whyUntouchable(disk) ?? whyNotEmpty(disk)
    if (reason !== undefined)
      return { name, bytes, status: 'unusable', reason: cutText(reason, reasonCharactersMax) }
    return { name, bytes, status: 'empty', reason: '' }
  })
  return limitRecords(records)
}

/** Keeps at most `disksMax` records, in order. One of each kind always stays, because admission checks the kinds. */
function limitRecords(records: readonly DiskRecord[]): DiskRecord[] {
  const byKind = Map.groupBy(records, ({ status, isOwn }) => (isOwn === true ? 'own' : status))
  const firstOfEach = [...byKind.values()].map(([first]) => first)
  const kept = [...new Set([...firstOfEach, ...records])].slice(0, disksMax)
  return records.filter((record) => kept.includes(record))
}

const isOfOtherCluster = ({ clusterId }: DiskInput, label: CompleteLabel): boolean =>
  clusterId !== undefined && label.clusterId !== clusterId

const isOwnLabel = (input: DiskInput, label: CompleteLabel): boolean =>
  input.machineIds.includes(label.machineId) && !isOfOtherCluster(input, label)

/** Always names the owner of the data, because an operator may be about to erase the disk. */
function whyLabelledDiskIsUnused(
  input: DiskInput,
  disk: BlockDevice,
  label: CompleteLabel,
): string {
  const failure = input.failures.get(disk.name) ?? whyUntouchable(disk)
  const isOwn = isOwnLabel(input, label)
  if (isOwn && failure === undefined)
    return 'is one of several disks with the data of this machine; only the newest is used, and no copies'
  const machine = isOwn ? 'this machine' : `machine ${label.machineId}`
  const cluster = isOfOtherCluster(input, label)
    ? ` in another cluster, ${label.clusterId.slice(0, 8)}`
    : ''
  return `has the data of ${machine}${cluster}${failure === undefined ? '' : `, but ${failure}`}`
}

/**
 * What an operator can do when a machine uses none of its disks. After a power cut, the disk with the state of the
 * machine may only need a repair, so this function never advises erasing it. Undefined if no disk has Jangada data.
 */
export function adviseOnDisks(disks: readonly DiskRecord[], machineId: string): string | undefined {
  const ownNames = disks.filter(({ isOwn }) => isOwn === true).map(({ name }) => name)
  if (ownNames.length > 0)
    return `keep ${ownNames.join(' and ')}: if the file system is damaged, start the machine from a rescue system, run "e2fsck -f /dev/disk/by-label/JANGADA", and restart the machine`
  const other = disks.find(({ diskId }) => diskId !== undefined)
  if (other?.diskId === undefined) return undefined
  return `if nobody needs the data on ${other.name}: ${eraseCommand(machineId, other.diskId)}`
}

export const eraseCommand = (machineId: string, diskId: string): string =>
  `jangada machine admit ${machineId} --erase-disk ${diskId.slice(0, 8)}`

/**
 * The permission that an operator gives with `jangada machine admit --disk` or `--erase-disk`. `eraseDiskId` may be a prefix
 * of the id. If the machine has no suitable disk, returns the reason as a string.
 */
export function permissionFor(
  disks: readonly DiskRecord[],
  eraseDiskId: string | undefined,
): DiskPermission | string {
  if (eraseDiskId !== undefined) {
    const [found, ...others] = disks.filter(({ diskId }) => diskId?.startsWith(eraseDiskId))
    if (found?.diskId !== undefined && others.length === 0) return { eraseDiskId: found.diskId }
    return `it has no disk with the id ${eraseDiskId}`
  }
  if (disks.some(({ status }) => status === 'empty' || status === 'used')) return {}
  if (disks.length === 0) return 'it has no disk'
  return disks.map(({ name, reason }) => `${name} ${reason}`).join('; ')
}
