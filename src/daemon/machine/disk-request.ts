/**
 * The node's side of `disk-setup.ts`. The node writes a request, and systemd starts `jangada-disk.service` for
 * it. That process writes a report. systemd removes the request when the process has ended.
 */
import { utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'
import { adviseOnDisks } from '../../core/disks/decide-disk.ts'
import type { DiskPermission } from '../../core/records/schemas/machine.ts'
import { putEvent } from '../../node/cluster-state/events.ts'
import type { IdentityFiles } from '../../node/enrol/identity-files.ts'
import type { StoreAccess } from '../../node/replica/store-access.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import { fileExists } from '../../platform/files/file-tree.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { replaceFile } from '../../ports/files/disk.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import { readDiskReport, runtimeDirectory } from './disk-report.ts'
import { isStateDurable } from './machine.ts'
import type { DiskRequest } from './disk-setup.ts'

const requestName = 'disk-request.json'
export const diskRequestFile = `${runtimeDirectory}/${requestName}`

const pollMs = 200
/** Exceeds systemd's timeout for `jangada-disk.service`. */
const requestMsMax = 15 * 60_000
const retryMs = 5000

/**
 * Moves the state of this node to a disk, if there is a suitable one. The node must not have opened its state
 * yet. Without a suitable disk, the machine works from memory. `readDiskReport` returns the result.
 */
export async function requestDisk(
  stateDirectory: string,
  { clusterId, machineId }: IdentityFiles,
  permission: DiskPermission,
  clock: Clock,
  log: Log,
): Promise<void> {
  if ((await readDiskReport()) === undefined) {
    log.warn('this machine may use a disk, but has none')
    return
  }
  log.info('preparing a disk for the state of this machine')
  const request: DiskRequest = { ...permission, clusterId, machineId }
  await replaceFile(directoryDisk(runtimeDirectory), requestName, utf8(JSON.stringify(request)))
  await waitUntilDiskIsPrepared(clock)
  if (await isStateDurable(stateDirectory)) log.info('the state of this machine is on its disk')
  else log.warn('no disk is used', { cause: (await readDiskReport())?.problem })
}

/**
 * Waits until no request for a disk is pending. Until then, the node must not use its state directory, because the disk
 * is about to be mounted over it. A node that restarts meanwhile has to wait too.
 */
export async function waitUntilDiskIsPrepared(clock: Clock, file = diskRequestFile): Promise<void> {
  const deadlineMs = clock.monotonicMs() + requestMsMax
  while (await fileExists(file)) {
    if (clock.monotonicMs() > deadlineMs) {
      throw new JangadaError('JGD_DISK_FAILED', 'the disk of this machine was not ready in time', {
        hint: 'read the log of jangada-disk.service, and restart the machine',
      })
    }
    await sleep(clock, pollMs)
  }
}

export interface DiskEventContext {
  readonly machineId: string
  readonly machineName: string
  readonly store: Pick<StoreAccess, 'transact'>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly signal: AbortSignal
}

/** Writes an event if this machine has started using a disk, or is not using a disk although it should. */
export async function reportDisk(context: DiskEventContext): Promise<void> {
  const { machineId, machineName, store, clock, signal } = context
  const report = await readDiskReport()
  if (report === undefined) return
  const used = report.disks.find(({ status }) => status === 'used')
  if (report.problem === undefined && !report.isNew) return
  const advice = adviseOnDisks(report.disks, machineId)
  const event =
    report.problem === undefined
      ? ({ severity: 'info', message: `${machineName} keeps its state on ${used?.name}` } as const)
      : ({
          severity: 'warning',
          message: `${machineName} uses no disk: ${cutText(report.problem, 1000)}${advice === undefined ? '' : `; ${advice}`}`,
        } as const)
  const author = { kind: 'node', name: machineName } as const
  const operation = putEvent(context, {
    kind: 'machine.disk',
    machine: machineId,
    author,
    ...event,
  })
  while (!signal.aborted) {
    try {
      await store.transact({ compare: [], then: [operation], otherwise: [] })
      return
    } catch {
      // There is no quorum yet.
      await sleep(clock, retryMs, signal)
    }
  }
}
