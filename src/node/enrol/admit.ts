/** The operator's part of admission: lists, approves and refuses pending machines. */
import { JangadaError } from '../../base/errors.ts'
import type { MachineId } from '../../base/ids.ts'
import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'
import { admissions, clusterSettings, machines } from '../../core/records/keyspace.ts'
import { adviseOnDisks, eraseCommand, permissionFor } from '../../core/disks/decide-disk.ts'
import type { DiskPermission } from '../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import {
  approve,
  awaitsOperator,
  hasObsoleteKeyRequest,
  permissionForNewKey,
} from '../../core/trust/admission.ts'
import { type Profile, profileInForce } from '../../core/netboot/profiles/profile.ts'
import { hardwareOf, readProfileOf } from '../cluster-state/machine-profile.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  decideAndCommit,
  type Decision,
  readRecord,
  unchanged,
  type RecordStore,
} from '../cluster-state/record-access.ts'
import type { EnrolContext } from './context.ts'

type OperatorContext = Pick<EnrolContext, 'store' | 'clock' | 'entropy'>

/** The machines that are waiting for `admit`, oldest request first. */
export async function pendingMachines(store: RecordStore): Promise<AdmissionRecord[]> {
  const found = await listRecords(store, admissions, 'linearizable')
  return found
    .map(({ value }) => value)
    .filter(awaitsOperator)
    .toSorted((a, b) => requestedMs(a) - requestedMs(b))
}

const requestedMs = (admission: AdmissionRecord): number =>
  admission.newKeyRequest?.requestedMs ?? admission.requestedMs

export interface AdmitOptions {
  /**
   * Approve only if the machine's request has this key. The operator has compared the hash with the one on the
   * machine's console.
   */
  readonly keyHash?: string
  readonly roleCeiling?: RoleCeiling
  /**
   * If set, allows the machine to store its state on an empty disk, and to vote. `eraseId` is a disk id prefix: the
   * machine may erase that disk to store its state there. `isConfirmed` means that the operator has seen whose data
   * will be deleted.
   */
  readonly disk?: { readonly eraseId?: string; readonly isConfirmed?: boolean }
}

/**
 * Approves the machine that asks for admission as `machineId`. Idempotent. Rejects with:
 * - JGD_NOT_FOUND if that machine has not asked for admission.
 * - JGD_CONFLICT if the request's key differs from `options.keyHash`, or data would be deleted without confirmation.
 * - JGD_NO_DISK if `options.disk` is set but the machine has no usable disk.
 * - JGD_MACHINE_LIVE if the approval would replace the key of a ready machine.
 */
export function admit(
  context: OperatorContext,
  machineId: MachineId,
  options: AdmitOptions = {},
): Promise<AdmissionRecord> {
  const { store } = context
  return decideAndCommit(store, async () => {
    const found = await requireAdmission(store, machineId)
    const settings = await readRecord(store, clusterSettings, 'cluster')
    const waitingKeyHash = found.value.newKeyRequest?.keyHash ?? found.value.keyHash
    if (options.keyHash !== undefined && options.keyHash !== waitingKeyHash) {
      throw new JangadaError(
        'JGD_CONFLICT',
        `another key now asks for admission as machine ${machineId}`,
        {
          hint: 'list the machines again: jangada machines --pending',
        },
      )
    }
    await requireCurrentRequest(store, found.value)
    const { disk } = options
    const { diskPermission, roleCeiling } = disk
      ? { diskPermission: requireDiskPermission(found.value, disk), roleCeiling: 'voter' as const }
      : await defaultGrant(store, found.value)
    const ceiling = options.roleCeiling ?? roleCeiling
    const policy = settings?.value.admission ?? 'sticky'
    const nowMs = context.clock.wallMs()
    // `diskPermission` already includes whatever is kept from the previous permission.
    const { diskPermission: _, ...withoutDisk } = found.value
    const value = approve(withoutDisk, policy, ceiling, nowMs, diskPermission)
    const message = `${value.name} was approved`
    const event = putEvent(context, {
      kind: 'machine.approved',
      severity: 'info',
      message,
      machine: machineId,
    })
    const then = [admissions.put(value, machineId), event]
    const approved = { value, compare: [unchanged(found.key, found)], then }
    return value.state === 'joined' ? withRoleCeiling(store, value, approved) : approved
  })
}

async function requireCurrentRequest(
  store: RecordStore,
  admission: AdmissionRecord,
): Promise<void> {
  const machine = await readRecord(store, machines, admission.machineId)
  if (!hasObsoleteKeyRequest(admission, machine?.value)) return
  const message = `${admission.name} is ready again with its admitted key, and a new key would cut it off`
  throw new JangadaError('JGD_MACHINE_LIVE', message, {
    hint: 'it needs no admission; the cluster deletes the request of the new key within a minute',
  })
}

function requireDiskPermission(
  admission: AdmissionRecord,
  { eraseId, isConfirmed = false }: NonNullable<AdmitOptions['disk']>,
): DiskPermission {
  const { machineId, name } = admission
  const disks = (admission.newKeyRequest ?? admission).disks ?? []
  const permission = permissionFor(disks, eraseId)
  const advice = adviseOnDisks(disks, machineId)
  if (typeof permission === 'string') {
    throw new JangadaError('JGD_NO_DISK', `${name} cannot use a disk: ${permission}`, {
      hint: advice ?? 'admit the machine without --disk, or give it an empty disk and restart it',
    })
  }
  const erased = disks.find(
    ({ diskId }) => diskId !== undefined && diskId === permission.eraseDiskId,
  )
  if (erased?.diskId === undefined || isConfirmed) return permission
  const message = `this deletes everything on ${erased.name} of ${name}, which ${erased.reason}`
  const keep = erased.isOwn && advice !== undefined ? `${advice}. Otherwise, ` : ''
  throw new JangadaError('JGD_CONFLICT', message, {
    hint: `${keep}to delete it: ${eraseCommand(machineId, erased.diskId)} --yes`,
  })
}

/** The permissions that a machine gets when an operator admits it without options. */
export async function defaultGrant(
  store: RecordStore,
  admission: AdmissionRecord,
): Promise<{
  readonly profile: string
  readonly roleCeiling: RoleCeiling
  readonly diskPermission: DiskPermission | undefined
}> {
  const hardware = hardwareOf(admission, admission)
  const profile = profileInForce(await readProfileOf(store, hardware, [admission.machineId]))
  const diskPermission = await defaultDiskPermission(store, admission, profile)
  const mayVote = profile.mayVote && diskPermission !== undefined
  const roleCeiling = mayVote ? 'voter' : admission.roleCeiling
  return { profile: profile.name, roleCeiling, diskPermission }
}

async function defaultDiskPermission(
  store: RecordStore,
  admission: AdmissionRecord,
  profile: Profile,
): Promise<DiskPermission | undefined> {
  const { machineId, state, diskPermission, newKeyRequest } = admission
  // Keep the earlier permission if the operator repeats the command before the machine has joined.
  if (state === 'approved' && newKeyRequest === undefined) return diskPermission
  const { disks = [] } = newKeyRequest ?? admission
  const mayUseEmptyDisk =
    profile.disk === true && disks.some(({ status }) => status === 'empty') ? {} : undefined
  const machine = await readRecord(store, machines, machineId)
  return permissionForNewKey(diskPermission ?? mayUseEmptyDisk, machine?.value, profile.disk)
}

/**
 * If the machine has a record, updates the role ceiling there too, because voter selection reads that record.
 */
async function withRoleCeiling(
  store: RecordStore,
  { machineId, roleCeiling }: AdmissionRecord,
  { value, compare, then }: Decision<AdmissionRecord>,
): Promise<Decision<AdmissionRecord>> {
  const machine = await readRecord(store, machines, machineId)
  if (machine === undefined || machine.value.roleCeiling === roleCeiling) {
    return { value, compare, then }
  }
  return {
    value,
    compare: [...compare, unchanged(machine.key, machine)],
    then: [...then, machines.put({ ...machine.value, roleCeiling }, machineId)],
  }
}

async function requireAdmission(store: RecordStore, machineId: MachineId) {
  const found = await readRecord(store, admissions, machineId)
  if (found !== undefined) return found
  throw new JangadaError('JGD_NOT_FOUND', `machine ${machineId} has not asked for admission`, {
    hint: 'to list the machines that wait: jangada machines --pending',
  })
}
