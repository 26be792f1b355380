/** Converts the records of machines and members into the input of `core/upgrade`. */
import { imageNameFor } from '../../../base/machines/image-manifest.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { whyShutdownIsUnsafe } from '../../../core/power/stays-on.ts'
import {
  admissions,
  clusterSettings,
  placements,
  profiles,
  volumes,
} from '../../../core/records/keyspace.ts'
import type { MemberRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UpgradedRecord, UpgradeRecord } from '../../../core/records/schemas/upgrade.ts'
import { needsApprovalAfterReboot } from '../../../core/trust/admission.ts'
import { type ReleaseIdentity, runsImage } from '../../../core/upgrade/image-versions.ts'
import {
  hasTargetBinary,
  type UpgradeMachine,
  type UpgradeTarget,
} from '../../../core/upgrade/next-step.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { profileOfAdmitted } from '../../cluster-state/machine-profile.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { MemberReport, QuorumReport } from '../voters/quorum-report.ts'
import { readUnit } from '../../cluster-state/units.ts'

/** A lag of up to this many entries is normal replication delay. */
const lagEntriesMax = 64

export interface UpgradeRecords {
  readonly machines: readonly MachineRecord[]
  readonly members: readonly MemberRecord[]
  readonly upgraded: readonly UpgradedRecord[]
  /** The feature level of the cluster. */
  readonly featureLevel: number
}

/** All machines that have not left the cluster. Without `upgrade`, none of them counts as upgraded. */
export function toUpgradeMachines(
  { machines, members, upgraded, featureLevel }: UpgradeRecords,
  upgrade: UpgradeTarget | undefined,
  quorum: QuorumReport,
): readonly UpgradeMachine[] {
  const reports = new Map(quorum.members.map((report) => [report.memberId, report]))
  const reportOf = new Map(
    members.flatMap(({ machineId, memberId }) => {
      const report = reports.get(memberId)
      return report === undefined ? [] : [[machineId, report] as const]
    }),
  )
  const upgradedOf = new Map(upgraded.map((record) => [record.machine, record]))
  return machines.flatMap((machine) => {
    const { id, name, architecture, conditions = [] } = machine
    const status = statusOf(machine)
    if (status === 'left') return []
    const report = reportOf.get(id)
    const isUpgraded =
      upgrade !== undefined && hasTargetBinary(upgrade, machine, upgradedOf.get(id))
    const isBehind =
      report !== undefined && (!report.isReachable || report.lagEntries > lagEntriesMax)
    const isEngineReachable = !conditions.some(({ type }) => type === 'EngineReady')
    const role = roleOf(report, quorum.leader)
    const isTooOld = report !== undefined && machine.featureLevel < featureLevel
    return [
      { id, name, architecture, status, isUpgraded, isBehind, isTooOld, isEngineReachable, role },
    ]
  })
}

function roleOf(report: MemberReport | undefined, leader: number): UpgradeMachine['role'] {
  if (report === undefined) return 'worker'
  if (report.memberId === leader) return 'leader'
  return report.isVoter ? 'voter' : 'standby'
}

export interface ImageMachine extends UpgradeMachine {
  /** Why only an operator may reboot this machine. Set only if the machine still needs the image. */
  readonly skipReason?: string
}

/**
 * Extends `all` with the fields that a system image upgrade needs. A machine is skipped if it does not boot
 * `upgrade.image`, or if only an operator may reboot it. Reads this node's copy of the store.
 */
export async function readImageMachines(
  store: RecordReader,
  all: readonly UpgradeMachine[],
  records: readonly MachineRecord[],
  upgrade: Pick<UpgradeRecord, 'image' | 'machine' | 'turn'> & { readonly to: ReleaseIdentity },
): Promise<readonly ImageMachine[]> {
  const recordOf = new Map(records.map((record) => [record.id, record]))
  const admitted = await listRecords(store, admissions, 'local')
  const admissionOf = new Map(admitted.map(({ value }) => [value.machineId, value]))
  const volumeRecords = await listRecords(store, volumes, 'local')
  const volumeOf = new Map(volumeRecords.map(({ value }) => [value.machine, value.name]))
  const profileRecords = (await listRecords(store, profiles, 'local')).map(({ value }) => value)
  const settings = await readLocalRecord(store, clusterSettings, 'cluster')
  const policy = settings?.value.admission ?? 'sticky'
  const toImageMachine = async (machine: UpgradeMachine): Promise<ImageMachine> => {
    const { id } = machine
    const record = recordOf.get(id)
    const admission = admissionOf.get(id)
    const turn = upgrade.machine === id ? upgrade.turn : undefined
    // Never skip a rebooting machine: if it comes back with the wrong system, the upgrade must stop.
    if (turn?.stage === 'reboot') return { ...machine, isUpgraded: false }
    const skipped = { ...machine, isUpgraded: false, isSkipped: true }
    if (record?.rootImage === undefined || admission === undefined) return skipped
    const { image } = profileOfAdmitted(profileRecords, admission, record)
    if (image === undefined || imageNameFor(image, record.architecture) !== upgrade.image)
      return skipped
    if (runsImage(record, upgrade.to)) return { ...machine, isUpgraded: turn === undefined }
    const needsApproval = needsApprovalAfterReboot(admission, record, policy)
    const volume = record.durable
      ? undefined
      : (volumeOf.get(id) ?? (await findUnitVolume(store, id)))
    const skipReason = whyShutdownIsUnsafe({ machine: record, needsApproval, volume })
    return skipReason === undefined ? { ...machine, isUpgraded: false } : { ...skipped, skipReason }
  }
  const result: ImageMachine[] = []
  for (const machine of all) result.push(await toImageMachine(machine))
  return result
}

/**
 * Finds a volume that a unit on the machine uses, and returns a description for messages; undefined if there is none.
 * This function reads the unit files, because some volumes have no volume record, for example `data-%H`.
 */
export async function findUnitVolume(
  store: RecordReader,
  machine: string,
): Promise<string | undefined> {
  for (const { value } of await listRecords(store, placements, 'local', { under: [machine] })) {
    const unit = await readUnit(store, value.unit)
    if (unit === undefined) continue
    const { needs, otherData = [] } = unitFileOf(unit.value)
    const hasPerMachineVolume = otherData.some(({ reason }) => reason === 'per-machine')
    const volume = hasPerMachineVolume ? `for ${value.unit}` : needs.volumes?.[0]
    if (volume !== undefined) return volume
  }
  return undefined
}

/** Why a rolling reboot leaves this machine to an operator. */
export async function whyRebootIsUnsafe(
  store: RecordReader,
  machine: MachineRecord,
): Promise<string | undefined> {
  const { id, durable, hasSystemd } = machine
  if (hasSystemd !== true) return 'it does not run systemd'
  if (durable) return whyShutdownIsUnsafe({ machine, needsApproval: false })
  const admission = await readLocalRecord(store, admissions, id)
  const settings = await readLocalRecord(store, clusterSettings, 'cluster')
  const policy = settings?.value.admission ?? 'sticky'
  const [recorded] = await listRecords(store, volumes, 'local', { under: [id] })
  return whyShutdownIsUnsafe({
    machine,
    needsApproval: needsApprovalAfterReboot(admission?.value, machine, policy),
    volume: recorded?.value.name ?? (await findUnitVolume(store, id)),
  })
}
