/**
 * Puts the state of the node and the data of the container engine on a disk of this machine, on machines that
 * run the system image. This runs as a separate process (`jangada-disk.service`), because the node itself has no
 * permission to mount or write disks. It runs:
 * - At every boot, before the node and the engine start. In this case it uses only a disk that already holds this
 *   machine's state.
 * - When the node has joined a cluster that allows it to use a disk. The node has no units yet, so the engine
 *   can restart with its data on the disk.
 * - When the disk that holds this machine's state becomes ready after boot, while the node is waiting to join.
 */
import { assert } from '../../base/assert.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { machineId as toMachineId } from '../../base/ids.ts'
import {
  decideDisk,
  describeDisks,
  type DiskInput,
  findLateDisk,
} from '../../core/disks/decide-disk.ts'
import type { DiskPermission, DiskRecord } from '../../core/records/schemas/machine.ts'
import { sharesMainCard } from '../../base/machines/identity.ts'
import { machineIdCandidates } from '../../core/trust/machine-id.ts'
import { checkAndRecordHardware, checkHardware, writeHardware } from '../../node/enrol/hardware.ts'
import {
  finishIdentityChange,
  type IdentityFiles,
  readIdentity,
} from '../../node/enrol/identity-files.ts'
import { runCommand } from '../../platform/commands.ts'
import { storeDirectoryName } from '../../platform/docker/volumes.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import { fileExists } from '../../platform/files/file-tree.ts'
import type { BlockDevices } from '../../ports/host/block-devices.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Host } from '../../ports/host/host.ts'

export interface DiskPaths {
  /** Where the whole file system of the disk is mounted. */
  readonly disk: string
  /** The state directory of the node. */
  readonly state: string
  /** The data of the container engine. */
  readonly engine: string
}

/** The request of a node that has joined a cluster and may use a disk. */
export interface DiskRequest extends DiskPermission {
  readonly clusterId: string
  readonly machineId: string
}

/** The result, for the node. */
export interface DiskReport {
  readonly disks: readonly DiskRecord[]
  /** The disk was empty until now. */
  readonly isNew: boolean
  /** Why this machine is not using a disk although it should. */
  readonly problem?: string
}

export interface DiskSetup {
  readonly devices: BlockDevices
  readonly host: Pick<Host, 'facts'>
  readonly clock: Pick<Clock, 'wallMs'>
  readonly paths: DiskPaths
  /** The cluster that booted this machine. Undefined when the machine started from its own disk. */
  readonly bootCluster: string | undefined
  readonly request: DiskRequest | undefined
  /** Runs `work` while the container engine is stopped. */
  readonly withoutEngine: (work: () => Promise<void>) => Promise<void>
}

const copyMsMax = 60_000

/** Never rejects because of a disk error. The machine then works without the disk, and the report gives the reason. */
export async function setUpDisk(setup: DiskSetup): Promise<DiskReport> {
  const { devices, paths } = setup
  const failures = new Map<string, string>()
  const input: DiskInput = { ...(await readDiskInput(setup)), failures }
  for (;;) {
    const decision = decideDisk(input)
    if (decision.kind === 'none') return createReport(input, undefined, false)
    const { kind, name } = decision
    // Fall back to another disk only if this one is defective. If the disk works and has this machine's state, but a
    // later step fails (for example, the engine does not stop), no other disk is tried: the machine can use this one
    // after a reboot.
    let isDiskWorking = false
    try {
      if (kind === 'prepare') {
        await prepareDisk(setup, name, input)
        isDiskWorking = true
      } else {
        await requireOwnDisk(setup, name, input)
      }
      await devices.mount(name, paths.disk)
      isDiskWorking = true
      await useMountedDisk(setup)
      // The machine can work without its pool. The node reports a pool that is not mounted.
      const pool = `${paths.engine}/${storeDirectoryName}/pool`
      await devices.mountPool(name, `${paths.disk}-pool`, pool).catch(() => {})
      return createReport(input, name, kind === 'prepare')
    } catch (error) {
      const isMoved = isJangadaError(error, 'JGD_OTHER_HARDWARE')
      const reason = isMoved ? 'this machine has other hardware' : describeError(error)
      failures.set(name, isMoved ? reason : `cannot be used: ${reason}`)
      if (isDiskWorking) return createReport(input, undefined, false)
    }
  }
}

/**
 * Whether the disk with the state of this machine has become ready since the last report, whose disks are in `known`.
 * Writes nothing.
 */
export async function hasLateDisk(
  setup: Pick<DiskSetup, 'devices' | 'host' | 'bootCluster'>,
  known: readonly DiskRecord[],
): Promise<boolean> {
  return findLateDisk(await readDiskInput({ ...setup, request: undefined }), known) !== undefined
}

async function readDiskInput({
  devices,
  host,
  bootCluster,
  request,
}: Pick<DiskSetup, 'devices' | 'host' | 'bootCluster' | 'request'>): Promise<DiskInput> {
  const { uuid, macs } = await host.facts()
  return {
    disks: await devices.list(),
    machineIds: request === undefined ? machineIdCandidates({ uuid, macs }) : [request.machineId],
    clusterId: request?.clusterId ?? bootCluster,
    permission: request,
    failures: new Map(),
  }
}

function createReport(input: DiskInput, used: string | undefined, isNew: boolean): DiskReport {
  const disks = describeDisks(input, used)
  if (used !== undefined) return { disks, isNew }
  const { permission, machineIds } = input
  const labelled = disks.filter(({ status }) => status === 'labelled')
  const mayPrepare = permission !== undefined && !permission.ownDiskOnly
  const problems = (mayPrepare ? disks : labelled).map(({ name, reason }) => `${name} ${reason}`)
  if (permission?.ownDiskOnly && !disks.some(({ isOwn }) => isOwn)) {
    const command = `jangada machine admit ${machineIds[0]} --disk`
    problems.push(
      `the disk with its data is missing. Connect it and restart the machine, or use an empty disk instead: ${command}`,
    )
  }
  return problems.length === 0 ? { disks, isNew } : { disks, isNew, problem: problems.join('; ') }
}

/** Creates the file system on an empty disk, with a copy of the node's current state. */
async function prepareDisk(setup: DiskSetup, name: string, { disks }: DiskInput): Promise<void> {
  const { devices, host, clock, paths, request } = setup
  if (request === undefined) throw new Error('only a node that has joined may use a new disk')
  const { clusterId, machineId } = request
  const label = disks.find((each) => each.name === name)?.label
  const replaces = label?.kind === 'complete' ? label.diskId : undefined
  await devices.prepare(name, { clusterId, machineId, preparedMs: clock.wallMs(), replaces })
  await devices.mount(name, paths.disk)
  await copyState(paths)
  await writeHardware(directoryDisk(stateOn(paths)), await host.facts())
  // Unmounting makes the copy durable before the disk is marked as prepared.
  await devices.unmount(paths.disk)
  await devices.finish(name)
}

const stateOn = (paths: DiskPaths): string => `${paths.disk}/state`

/** Invariant: if this directory exists, it is a complete and durable copy of the in-memory state directory. */
const nextStateOn = (paths: DiskPaths): string => `${paths.disk}/state.next`
const scratchOn = (paths: DiskPaths): string => `${paths.disk}/state.tmp`

const run = (program: string, ...args: readonly string[]): Promise<string> =>
  runCommand(program, args, { timeoutMs: copyMsMax })

/** Renames a directory after all earlier writes are durable, and before any later write. */
async function renameInOrder(paths: DiskPaths, from: string, to: string): Promise<void> {
  await run('sync', '--file-system', paths.disk)
  await run('mv', '--no-target-directory', from, to)
  await run('sync', paths.disk)
}

/**
 * Copies the in-memory state directory to the disk, overwriting the files there. After a power cut, either the disk
 * still has the old files, or `finishStateCopy` completes the copy. A plain `cp` could leave an empty key, or one
 * without its certificate.
 */
async function copyState(paths: DiskPaths): Promise<void> {
  await run('rm', '-rf', scratchOn(paths))
  await run('cp', '-a', `${paths.state}/.`, scratchOn(paths))
  await renameInOrder(paths, scratchOn(paths), nextStateOn(paths))
  await finishStateCopy(paths)
}

async function finishStateCopy(paths: DiskPaths): Promise<void> {
  if (!(await fileExists(nextStateOn(paths)))) return
  // Hard links need no free blocks, so a disk that containers have filled can still be mounted.
  await run('cp', '-a', '--link', '--remove-destination', `${nextStateOn(paths)}/.`, stateOn(paths))
  await renameInOrder(paths, nextStateOn(paths), scratchOn(paths))
  await run('rm', '-rf', scratchOn(paths))
}

/**
 * Rejects with JGD_OTHER_HARDWARE when the disk was moved here from another machine, or when another machine is using
 * it right now. Nothing is written before this check.
 *
 * The file system's journal is not replayed yet, so a file that was replaced just before a power cut may be unreadable.
 * Therefore the check reads only `hardware.json`, which rarely changes.
 */
async function requireOwnDisk(setup: DiskSetup, name: string, input: DiskInput): Promise<void> {
  const { devices, host, paths } = setup
  const label = input.disks.find((each) => each.name === name)?.label
  assert(label?.kind === 'complete', 'a disk with the state of a machine has a complete label')
  const hasOwnLabel = input.machineIds.includes(label.machineId)
  try {
    await devices.mountReadOnly(name, paths.disk)
    try {
      const state = directoryDisk(stateOn(paths))
      const machineId = toMachineId(label.machineId)
      const hardware = await host.facts()
      const recorded = await checkHardware(state, machineId, hardware)
      if (hasOwnLabel || (recorded !== undefined && sharesMainCard(recorded, hardware))) return
      throw new JangadaError('JGD_OTHER_HARDWARE', `the disk belongs to machine ${machineId}`)
    } finally {
      await devices.unmount(paths.disk)
    }
  } catch (error) {
    // After a power cut, a file system may be unreadable until it is repaired. So ignore read errors if the disk's
    // label names this machine.
    if (!hasOwnLabel || isJangadaError(error, 'JGD_OTHER_HARDWARE')) throw error
  }
}

async function requireIdentity(state: Disk): Promise<IdentityFiles> {
  const identity = await readIdentity(state)
  if (identity === undefined) throw new Error('it contains no machine identity')
  return identity
}

/** Lets the node and the engine use the disk. Unmounts it when that fails. */
async function useMountedDisk({ devices, host, paths, request, withoutEngine }: DiskSetup) {
  try {
    const state = directoryDisk(stateOn(paths))
    await finishStateCopy(paths)
    await finishIdentityChange(state)
    // Also checks the hardware again, because the files may have been unreadable before the repair.
    const { machineId } = await requireIdentity(state)
    await checkAndRecordHardware(state, machineId, await host.facts())
    const bindEngine = (): Promise<void> => devices.bind(`${paths.disk}/docker`, paths.engine)
    if (request === undefined) {
      // At boot, the engine starts only after this process, so it need not be stopped.
      await bindEngine()
    } else {
      // The cluster has admitted this machine with a new key. The member's Raft log on the disk is kept.
      await withoutEngine(async () => {
        await copyState(paths)
        await bindEngine()
      })
    }
    await devices.bind(stateOn(paths), paths.state)
  } catch (error) {
    await devices.unmount(paths.disk)
    throw error
  }
}
