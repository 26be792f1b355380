/**
 * The metrics that are read for each scrape. A series disappears when the container, Raft member or leader term that
 * it describes is gone.
 */
import { noMember } from '../../base/ids.ts'
import { statusOf } from '../../base/machines/status.ts'
import { quotaAlarm } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { MetricLabels, MetricName, Sample } from '../../ports/metrics.ts'
import type { MachineUsage } from '../../ports/usage.ts'
import type { MeasuredContainer } from '../agent/status/usage.ts'
import type { Member } from '../replica/member/member.ts'
import type { MemberStore } from '../replica/store/member-store.ts'
import { type UnitCounts, unitStates } from './messages.ts'

/** Leaves out the metrics whose value is undefined. */
export const samplesOf = (
  values: Partial<Record<MetricName, number | boolean | undefined>>,
  labels: MetricLabels = {},
): Sample[] =>
  Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : [{ name: name as MetricName, labels, value: Number(value) }],
  )

export const machineSamples = (usage: MachineUsage): Sample[] =>
  samplesOf({
    jangada_machine_cpu_cores: usage.cpus,
    jangada_machine_cpu_usage_seconds_total: usage.cpuMs / 1000,
    jangada_machine_memory_size_bytes: usage.totalMemoryBytes,
    jangada_machine_memory_used_bytes: usage.memoryBytes,
    jangada_machine_network_receive_bytes_total: usage.network?.receivedBytes,
    jangada_machine_network_transmit_bytes_total: usage.network?.transmittedBytes,
    jangada_machine_disk_read_bytes_total: usage.disk?.readBytes,
    jangada_machine_disk_written_bytes_total: usage.disk?.writtenBytes,
  })

export const unitSamples = (counts: UnitCounts): Sample[] =>
  unitStates.flatMap((state) => samplesOf({ jangada_machine_units: counts[state] }, { state }))

/** The label `container` is the short id, so that two containers of the same unit never share a series. */
export const containerSamples = ({
  id,
  unit,
  usage,
  memoryLimitBytes,
}: MeasuredContainer): Sample[] =>
  samplesOf(
    {
      jangada_container_cpu_usage_seconds_total: usage.cpuMs / 1000,
      jangada_container_memory_working_set_bytes: usage.memoryBytes,
      jangada_container_memory_limit_bytes: memoryLimitBytes,
      jangada_container_network_receive_bytes_total: usage.network?.receivedBytes,
      jangada_container_network_transmit_bytes_total: usage.network?.transmittedBytes,
      jangada_container_disk_read_bytes_total: usage.disk?.readBytes,
      jangada_container_disk_written_bytes_total: usage.disk?.writtenBytes,
    },
    { unit, container: id.slice(0, 12) },
  )

export function raftSamples(member: Member): Sample[] {
  const { id, role, term, leader, commit, applied, lastIndex, config, progress } = member.status()
  const { leaderChanges, proposals } = member.statistics
  const followers = progress.filter((each) => each.id !== id)
  return [
    ...samplesOf({
      jangada_raft_term: term,
      jangada_raft_has_leader: leader !== noMember,
      jangada_raft_is_leader: role === 'leader',
      jangada_raft_is_voter: config.voters.includes(id),
      jangada_raft_voters: config.voters.length,
      jangada_raft_leader_changes_total: leaderChanges,
      jangada_raft_last_index: lastIndex,
      jangada_raft_commit_index: commit,
      jangada_raft_applied_index: applied,
      jangada_raft_proposals_committed_total: proposals.committed,
      jangada_raft_proposals_failed_total: proposals.failed,
      jangada_raft_proposals_pending: proposals.pending,
    }),
    ...followers.flatMap(({ id: follower, match }) =>
      samplesOf(
        { jangada_raft_follower_lag_entries: lastIndex - match },
        { member: String(follower) },
      ),
    ),
  ]
}

export function storeSamples({ member: { store }, gate }: MemberStore): Sample[] {
  const { usedBytes, quotaBytes, reserveBytes } = gate.usage()
  const { liveKeys, historyBytes, leases } = store.stats()
  return samplesOf({
    jangada_store_used_bytes: usedBytes,
    jangada_store_quota_bytes: quotaBytes,
    jangada_store_reserve_bytes: reserveBytes,
    jangada_store_full: store.get(quotaAlarm.key('alarm')) !== undefined,
    jangada_store_keys: liveKeys,
    jangada_store_history_bytes: historyBytes,
    jangada_store_leases: leases,
    jangada_store_revision: store.revision,
  })
}

/** Only the leader exports these samples, so that a sum over all nodes counts everything once. */
export const leaderSamples = (
  machines: readonly MachineRecord[],
  unplacedUnitCount: number | undefined,
): Sample[] => [
  ...(['ready', 'off', 'lost'] as const).flatMap((status) => {
    const count = machines.filter((machine) => statusOf(machine) === status).length
    return samplesOf({ jangada_cluster_machines: count }, { status })
  }),
  ...samplesOf({ jangada_placement_unplaced_units: unplacedUnitCount }),
]
