/** The machines as `core/upgrade` needs them. */
import type { MachineRecord, MemberRecord } from '../../core/records/schemas.ts'
import type { UpgradedRecord, UpgradeRecord } from '../../core/records/upgrade-schemas.ts'
import type { UpgradeMachine } from '../../core/upgrade/next-step.ts'
import type { MemberReport, QuorumReport } from './quorum-report.ts'

/** A member that lacks fewer entries is only about to receive the latest ones. */
const behindEntriesMax = 64

export interface UpgradeRecords {
  readonly machines: readonly MachineRecord[]
  readonly members: readonly MemberRecord[]
  readonly upgraded: readonly UpgradedRecord[]
}

/** All machines that have not left the cluster. Without `upgrade`, none of them is upgraded. */
export function toUpgradeMachines(
  { machines, members, upgraded }: UpgradeRecords,
  upgrade: Pick<UpgradeRecord, 'to'> | undefined,
  quorum: QuorumReport,
): readonly UpgradeMachine[] {
  const reports = new Map(quorum.members.map((report) => [report.memberId, report]))
  const reportOf = new Map(
    members.flatMap(({ machineId, memberId }) => {
      const report = reports.get(memberId)
      return report === undefined ? [] : [[machineId, report] as const]
    }),
  )
  const releases = new Map(upgraded.map(({ machine, sha256 }) => [machine, sha256]))
  return machines.flatMap(({ id, name, status, conditions = [] }) => {
    if (status === 'left') return []
    const report = reportOf.get(id)
    const isUpgraded = upgrade !== undefined && releases.get(id) === upgrade.to.sha256
    const isBehind =
      report !== undefined && (!report.answers || report.behindEntries > behindEntriesMax)
    const hasEngine = !conditions.some(({ type }) => type === 'EngineReady')
    const role = roleOf(report, quorum.leader)
    return [{ id, name, status, isUpgraded, isBehind, hasEngine, role }]
  })
}

function roleOf(report: MemberReport | undefined, leader: number): UpgradeMachine['role'] {
  if (report === undefined) return 'worker'
  if (report.memberId === leader) return 'leader'
  return report.votes ? 'voter' : 'standby'
}
