/** Decides what must be true before a machine reboots in a system image upgrade or a rolling reboot. */
import type { ImageManifest } from '../../base/machines/image-manifest.ts'
import type { BootFilesRecord } from '../records/schemas/boot.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'

type BootingMachine = Pick<
  MachineRecord,
  'id' | 'name' | 'status' | 'roleCeiling' | 'bootAddresses'
>

/**
 * Why the machine might not get the image after a reboot. Any boot node could answer the machine, so every boot node
 * needs the image. `startsFromDisk`: the machine has the image on its own disk, so it can boot even if there is no boot
 * node.
 */
export function findBootObstacle(
  { id, startsFromDisk }: { readonly id: string; readonly startsFromDisk: boolean },
  { files }: Pick<ImageManifest, 'files'>,
  machines: readonly BootingMachine[],
  bootFiles: readonly BootFilesRecord[],
): string | undefined {
  // A restricted worker is never a boot node, even if its record says so: the worker writes that record itself.
  const bootNodes = machines.filter(
    (each) =>
      each.id !== id &&
      each.status === 'ready' &&
      each.roleCeiling === 'voter' &&
      each.bootAddresses !== undefined,
  )
  if (bootNodes.length === 0 && !startsFromDisk) return 'no other machine serves network boot'
  const filesByNode = new Map(bootFiles.map((record) => [record.machine, record.files]))
  const incomplete = bootNodes.find(
    (node) => !files.every(({ sha256 }) => filesByNode.get(node.id)?.includes(sha256)),
  )
  return incomplete && `the boot node ${incomplete.name} does not have the image yet`
}

/**
 * The scheduler's verdict on moving a unit to another machine, ignoring lost machines, crash loops, drains, and
 * broken engines or disks (`withoutFaults`).
 */
interface OtherMachine {
  /** Undefined when the machine may run the unit. */
  readonly obstacle: { readonly kind: string } | undefined
  readonly verdict: 'placed' | 'possible' | 'refused'
  readonly isTemporary?: true
}

/**
 * If one of these obstacles keeps a unit from moving, the upgrade waits instead of rebooting and stopping the unit.
 * These obstacles can clear, for example when an operator adds capacity.
 */
const obstaclesToWaitFor = new Set(['memoryBytes', 'nanoCpus', 'oldCopy'])

/**
 * Whether a reboot waits until the unit has moved. If no other machine may run the unit, for example because of its
 * volume, the unit stays on its machine and starts again after the reboot, if its `MinAvailable=` allows that.
 */
export const mustMoveBeforeReboot = (others: readonly OtherMachine[]): boolean =>
  others.some(
    ({ verdict, obstacle, isTemporary }) =>
      verdict !== 'refused' || isTemporary === true || obstaclesToWaitFor.has(obstacle?.kind ?? ''),
  )

/** Whether the unit moves without an operator's help. Here the verdicts include the faults. */
export const movesUnaided = (others: readonly OtherMachine[]): boolean =>
  others.some(
    ({ verdict, obstacle, isTemporary }) =>
      verdict !== 'refused' || isTemporary === true || obstacle?.kind === 'oldCopy',
  )
