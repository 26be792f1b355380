/**
 * Decides whether a machine joins the cluster, waits for an operator, or is refused. A machine is identified
 * by its key. A machine with a new key must show a join token, or the nonce that it received during a network boot. If
 * a live machine has the same id under another key, the new key is refused.
 */
import { assertNever } from '../../base/assert.ts'
import type { MachineId } from '../../base/ids.ts'
import { type HardwareFacts, isSameMachine } from '../../base/machines/identity.ts'
import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'
import type { ClusterSettingsRecord } from '../records/schemas/cluster.ts'
import type { DiskPermission, DiskRecord, MachineRecord } from '../records/schemas/machine.ts'
import type { AdmissionRecord } from '../records/schemas/trust.ts'
import { refuse, type Refusal } from './refusal.ts'

export type AdmissionPolicy = ClusterSettingsRecord['admission']

/** The token or nonce that the machine showed. It is already verified. */
export type Proof =
  | { readonly kind: 'token'; readonly tokenId: string; readonly roleCeiling: RoleCeiling }
  | {
      readonly kind: 'nonce'
      readonly policy: AdmissionPolicy
      /** The machine's boot profile allows it to become a voter once an operator admits it. */
      readonly mayVote: boolean
    }

export interface AdmissionRequest {
  readonly proof: Proof
  readonly keyHash: string
  /** As the machine reports it. */
  readonly hardware: HardwareFacts
  /** Undefined for an unknown machine. */
  readonly admission: AdmissionRecord | undefined
  readonly machine: MachineRecord | undefined
}

export type AdmissionDecision =
  /**
   * The machine joins the cluster or stays in it, and gets its certificate. `sticky`: later boots of the
   * machine, each with a new key, need no further approval.
   */
  | { readonly kind: 'admit'; readonly roleCeiling: RoleCeiling; readonly sticky: boolean }
  /**
   * The key is already admitted, but the response was lost. The machine gets its certificate again; nothing
   * changes.
   */
  | { readonly kind: 'already-joined' }
  | { readonly kind: 'wait' }
  /** The id belongs to other hardware. The machine must use another id (`machine-id.ts`). */
  | { readonly kind: 'otherHardware' }
  | Refusal

export function decideAdmission(request: AdmissionRequest): AdmissionDecision {
  const { proof, keyHash, admission } = request
  if (admission !== undefined && admission.keyHash === keyHash) {
    return decideKnownKey(admission, proof)
  }
  if (admission !== undefined && !isAdmissionOf(admission, request)) {
    return { kind: 'otherHardware' }
  }
  const { machine } = request
  if (machine !== undefined && isLive(machine, keyHash)) {
    const { id, name, address } = machine
    const message = `the id ${id} belongs to ${name} (${address}), which is ready in the cluster with another key`
    return refuse('JGD_MACHINE_LIVE', message, 'stop that machine first, or wait until it is lost')
  }
  switch (proof.kind) {
    case 'token':
      return { kind: 'admit', roleCeiling: proof.roleCeiling, sticky: false }
    case 'nonce':
      return decideNewKeyByNonce(admission, machine, proof)
    default:
      return assertNever(proof)
  }
}

/**
 * Decides by the admission policy whether an operator must approve a new key. A machine that stores its key on disk
 * keeps that key across reboots. So even with `sticky`, a different key needs approval: it comes from an impostor, or
 * the machine has lost its disk. With every policy, an operator must approve the new key of a machine that may vote:
 * a voter reads all secrets, and an attacker on the link can impersonate a machine that is powered off.
 */
function decideNewKeyByNonce(
  admission: AdmissionRecord | undefined,
  machine: MachineRecord | undefined,
  { policy, mayVote }: Extract<Proof, { kind: 'nonce' }>,
): AdmissionDecision {
  // Keep the role ceiling that an operator has set. The default is `worker`.
  const roleCeiling = admission?.roleCeiling ?? 'worker'
  if (roleCeiling === 'voter') return { kind: 'wait' }
  // If the profile allows voting, the machine waits for an operator, unless it is an already approved worker.
  if (mayVote && (admission === undefined || !isApproved(admission))) return { kind: 'wait' }
  switch (policy) {
    case 'auto':
      return { kind: 'admit', roleCeiling, sticky: admission?.sticky ?? false }
    case 'sticky':
      return admission?.sticky === true && isApproved(admission) && machine?.durable !== true
        ? { kind: 'admit', roleCeiling, sticky: true }
        : { kind: 'wait' }
    case 'approve':
      return { kind: 'wait' }
    default:
      return assertNever(policy)
  }
}

/**
 * Whether a netbooted machine would wait for an operator after a reboot. A diskless machine has a new key after each
 * reboot.
 */
export function needsApprovalAfterReboot(
  admission: AdmissionRecord | undefined,
  machine: MachineRecord,
  policy: AdmissionPolicy,
): boolean {
  if (machine.durable) return false
  // The profile's setting `voter` has no effect on a machine that was approved before.
  const proof = { kind: 'nonce', policy, mayVote: false } as const
  return decideNewKeyByNonce(admission, machine, proof).kind !== 'admit'
}

function decideKnownKey(known: AdmissionRecord, proof: Proof): AdmissionDecision {
  switch (known.state) {
    case 'joined':
      return { kind: 'already-joined' }
    case 'approved':
      return { kind: 'admit', roleCeiling: known.roleCeiling, sticky: known.sticky }
    case 'pending': {
      if (proof.kind === 'token') {
        return { kind: 'admit', roleCeiling: proof.roleCeiling, sticky: false }
      }
      // The operator may have changed the policy while the machine waited.
      if (proof.policy !== 'auto' || proof.mayVote) return { kind: 'wait' }
      return { kind: 'admit', roleCeiling: known.roleCeiling, sticky: known.sticky }
    }
    default:
      return assertNever(known.state)
  }
}

export const isApproved = (admission: Pick<AdmissionRecord, 'state'>): boolean =>
  admission.state === 'approved' || admission.state === 'joined'

/** Whether the machine is `ready` with a key other than `keyHash`. A `lost` or `left` machine is not live. */
const isLive = (machine: MachineRecord, keyHash: string): boolean =>
  machine.status === 'ready' && machine.keyHash !== keyHash

/** Whether the record is that of the machine that asks, and not of another one with the same UUID or MAC address. */
export const isAdmissionOf = (
  admission: AdmissionRecord,
  { keyHash, hardware }: Pick<AdmissionRequest, 'keyHash' | 'hardware'>,
): boolean => admission.keyHash === keyHash || isSameMachine(admission, hardware)

/** The machine that asks for admission. The fields match those of its admission record. */
export interface Applicant {
  readonly machineId: MachineId
  readonly keyHash: string
  /** SubjectPublicKeyInfo, base64. */
  readonly publicKey: string
  readonly name: string
  readonly macs: readonly string[]
  readonly uuid: string
  readonly serial?: string
  readonly address: string
  readonly disks?: DiskRecord[]
}

const hardwareOf = ({
  macs,
  uuid,
  serial,
}: Pick<Applicant, 'macs' | 'uuid' | 'serial'>): NonNullable<
  AdmissionRecord['admittedHardware']
> => ({
  macs: [...macs],
  uuid,
  ...(serial !== undefined && { serial }),
})

/**
 * The record of a machine that waits for an operator. If the machine's id already has an admitted key, that
 * key stays valid until an operator approves the new one.
 */
export function pendingRecord(
  admission: AdmissionRecord | undefined,
  applicant: Applicant,
  nowMs: number,
): AdmissionRecord {
  const { keyHash, publicKey, name, address, disks } = applicant
  if (admission !== undefined && isApproved(admission)) {
    return {
      ...admission,
      newKeyRequest: {
        keyHash,
        publicKey,
        name,
        address,
        requestedMs: nowMs,
        ...(disks === undefined ? {} : { disks }),
      },
    }
  }
  return {
    v: 1,
    ...applicant,
    macs: [...applicant.macs],
    state: 'pending',
    by: 'nonce',
    tokenId: '',
    roleCeiling: 'worker',
    sticky: false,
    requestedMs: nowMs,
    decidedMs: 0,
  }
}

/** The settings that say whether a machine may use an empty disk. */
export interface DiskSettings {
  /** The setting `disk` of the machine's profile. */
  readonly profileAllowsDisk: boolean | undefined
  /** The setting `netboot-disks`. It applies if the profile does not set `disk`. */
  readonly clusterAllowsDisks: boolean
}

/**
 * Grants a netbooted machine permission to use a disk. Either an operator has allowed the use, or the settings allow it
 * and the machine has an empty disk. An operator's approval can also allow the machine to vote. The settings cannot,
 * because the machine reports its own disks.
 */
export function grantDisk(
  admission: AdmissionRecord | undefined,
  machine: MachineRecord | undefined,
  disks: readonly DiskRecord[],
  { profileAllowsDisk, clusterAllowsDisks }: DiskSettings,
): { readonly diskPermission?: DiskPermission } {
  const earlier = admission?.diskPermission
  // `approve` has already stored what the operator decided about this key.
  if (admission?.state === 'approved' && earlier !== undefined) return { diskPermission: earlier }
  const hasEmptyDisk = disks.some(({ status }) => status === 'empty')
  const bySettings = (profileAllowsDisk ?? clusterAllowsDisks) && hasEmptyDisk ? {} : undefined
  const diskPermission = permissionForNewKey(earlier ?? bySettings, machine, profileAllowsDisk)
  return diskPermission === undefined ? {} : { diskPermission }
}

/**
 * Narrows an earlier permission to use a disk, for a machine that joins again with a new key. If the machine had its
 * state on a disk, the new key does not prove that the disk is gone: the disk may be slow to appear, or need repair.
 * After preparing another disk, the machine would never use the earlier one again. So only an operator can allow
 * another disk.
 *
 * `profileAllowsDisk` is the setting `disk` of the machine's profile. `false` withdraws the permission to prepare a
 * disk.
 */
export function permissionForNewKey(
  permission: DiskPermission | undefined,
  machine: MachineRecord | undefined,
  profileAllowsDisk: boolean | undefined,
): DiskPermission | undefined {
  if (permission === undefined) return undefined
  if (machine?.durable === true || permission.ownDiskOnly) return { ownDiskOnly: true }
  return profileAllowsDisk === false ? undefined : permission
}

/** The record of a machine that is admitted. */
export function admittedRecord(
  admission: AdmissionRecord | undefined,
  applicant: Applicant,
  proof: { readonly by: AdmissionRecord['by']; readonly tokenId: string },
  granted: {
    readonly roleCeiling: RoleCeiling
    readonly sticky: boolean
    readonly diskPermission?: DiskPermission
    readonly profileLabels?: Record<string, string>
  },
  nowMs: number,
): AdmissionRecord {
  return {
    v: 1,
    ...applicant,
    ...proof,
    ...granted,
    macs: [...applicant.macs],
    admittedHardware: admission?.admittedHardware ?? hardwareOf(applicant),
    state: 'joined',
    requestedMs: admission?.keyHash === applicant.keyHash ? admission.requestedMs : nowMs,
    decidedMs: nowMs,
  }
}

/**
 * The record after an operator's approval. If another key asks for this machine's id, the approval is for
 * that key. Otherwise a joined machine stays joined, and only its role ceiling and `sticky` change. Unless
 * the policy is `approve`, the approval is also valid for later boots of the machine. An earlier permission to
 * use a disk stays, unless `diskPermission` replaces it.
 */
export function approve(
  admission: AdmissionRecord,
  policy: AdmissionPolicy,
  roleCeiling: RoleCeiling,
  nowMs: number,
  diskPermission: DiskPermission | undefined = admission.diskPermission,
): AdmissionRecord {
  const { newKeyRequest, ...rest } = admission
  const sticky = policy !== 'approve'
  const state =
    newKeyRequest === undefined && rest.state === 'joined' ? rest.state : ('approved' as const)
  return {
    ...rest,
    ...newKeyRequest,
    state,
    sticky,
    roleCeiling,
    decidedMs: nowMs,
    admittedHardware: hardwareOf(rest),
    ...(diskPermission === undefined ? {} : { diskPermission }),
  }
}

/** Whether the machine, or another key for its id, waits for an operator. */
export const awaitsOperator = (admission: AdmissionRecord): boolean =>
  admission.state === 'pending' || admission.newKeyRequest !== undefined

/** Whether a new key waits for an operator, although the machine has since registered again with its admitted key. */
export const hasObsoleteKeyRequest = (
  { newKeyRequest, keyHash }: AdmissionRecord,
  machine: MachineRecord | undefined,
): boolean =>
  newKeyRequest !== undefined && machine?.status === 'ready' && machine.keyHash === keyHash

/**
 * Maps each MAC address to an admission. A machine can report any MAC address, so admitted machines take precedence
 * over pending ones. Within each of these groups the latest request wins, because a
 * machine whose UUID has changed has two admissions with the same MAC address. A `newKeyRequest` that still waits for
 * approval is ignored.
 */
export function admissionsByMac(
  admissions: readonly AdmissionRecord[],
): ReadonlyMap<string, AdmissionRecord> {
  const rankOf = (admission: AdmissionRecord): number => (isApproved(admission) ? 1 : 0)
  return new Map(
    admissions
      .toSorted((a, b) => rankOf(a) - rankOf(b) || a.requestedMs - b.requestedMs)
      .flatMap((admission) => admission.macs.map((mac) => [mac, admission] as const)),
  )
}

/** Whether the key may connect to the peer port. The key must belong to a `joined` machine. */
export const isListedKey = (
  admission: Pick<AdmissionRecord, 'state' | 'keyHash'> | undefined,
  keyHash: string,
): boolean =>
  admission !== undefined && admission.state === 'joined' && admission.keyHash === keyHash
