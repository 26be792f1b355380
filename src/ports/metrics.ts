/**
 * Counters, gauges and histograms by name. A series is never removed, and the number of series is bounded, so labels
 * must not contain unit names. Use a `Sample` for values about things that come and go, such as containers.
 */
export interface Metrics {
  count(name: MetricName, labels?: MetricLabels, by?: number): void
  gauge(name: MetricName, value: number, labels?: MetricLabels): void
  /** Adds a duration to a histogram, which reports seconds. */
  observe(name: MetricName, milliseconds: number, labels?: MetricLabels): void
}

/**
 * Every metric with its help text. The names follow Prometheus' conventions: base units (seconds, bytes) at
 * the end, and `_total` after a counter. The build turns the entries and their comments into the table of
 * `docs/reference/metrics.md`.
 */
export const metricHelp = {
  jangada_agent_foreign_containers:
    'Containers that have the labels of a unit but were not created by this cluster.',
  /** `cause` is `placements`, `engine`, `work`, `fence` or `clock`. */
  jangada_agent_reconciles_total:
    'Comparisons of the units that should run with the containers that run, by cause.',
  jangada_agent_unhealthy_units: 'Units on this machine whose health check fails.',
  jangada_agent_units: 'Units that are placed on this machine or have a container there.',
  /** `result` is `accepted`, `refused` or `unavailable`. */
  jangada_alert_notifications_total: 'Attempts of this node to send a notification, by result.',
  jangada_alerts_firing: 'Alerts that fire, by rule. Only the leader reports more than 0.',
  /** The label `target` is a hash of the target's URL. The value is 0 before the first one. */
  jangada_backup_last_success_timestamp_seconds:
    'When the last complete backup began. Only the leader has this metric.',
  jangada_boot_duration_seconds:
    'Time from the first DHCP packet of a machine until its system starts.',
  /**
   * `reason` is `no-offer`, `other-server`, `incomplete-file` or `no-script`; or, from the machine itself,
   * `no-download`, `damaged-download`, `no-memory` or `no-root`.
   */
  jangada_boot_failures_total: 'Steps of network boots that failed, by reason.',
  jangada_boot_http_responses_total: 'Responses of the boot HTTP server, by status.',
  /**
   * `listener` is `plain` (7380), `tls` (7381), `peer` (7382) or `socket`. `limit` is `connections`, `unread-bytes` or
   * `no-progress`.
   */
  jangada_clients_disconnected_total:
    'Connections and requests of clients that a limit has ended, by listener and limit.',
  /** `status` is `ready`, `off` or `lost`. */
  jangada_cluster_machines: 'Machines of the cluster, by status. Only the leader has this metric.',
  jangada_container_cpu_usage_seconds_total: 'Processor time that a container has used.',
  jangada_container_disk_read_bytes_total: 'Bytes that a container has read from disks.',
  /** Where cgroup v1 counts nothing, this is the sum of at most 64 processes, without short ones. */
  jangada_container_disk_written_bytes_total: 'Bytes that a container has written to disks.',
  jangada_container_memory_limit_bytes: 'Memory limit of a container that has one.',
  jangada_container_memory_working_set_bytes:
    'Memory of a container, without the cached files that the kernel would drop first.',
  /** Without loopback. A container with `--network host` or `none` has no network metrics. */
  jangada_container_network_receive_bytes_total: 'Bytes that a container has received.',
  jangada_container_network_transmit_bytes_total: 'Bytes that a container has sent.',
  jangada_dhcp_packets_dropped_total: 'DHCP packets that got no reply, by reason.',
  jangada_dhcp_packets_received_total: 'DHCP packets received.',
  /** The label is `message`. */
  jangada_dhcp_replies_total: 'DHCP replies sent, by message type.',
  jangada_engine_calls_total: 'Calls from the agent to its container engine, by call.',
  jangada_engine_disk_free_bytes: 'Free space of the file system with the images.',
  jangada_engine_disk_free_inodes: 'Free inodes of the file system with the images.',
  jangada_engine_disk_inodes: 'Inodes of the file system with the images.',
  jangada_engine_disk_size_bytes: 'Size of the file system with the images.',
  jangada_event_loop_delay_seconds:
    'Delay of the event loop: the 99.9th percentile of the last minute; on a worker, the 90th.',
  jangada_heartbeat_duration_seconds: 'Time from a heartbeat to its acknowledgement.',
  jangada_heartbeat_failures_total: 'Heartbeats that a voter did not acknowledge.',
  /** Without WebSockets and event streams. */
  jangada_host_request_duration_seconds:
    'Time in which the proxy on this machine has answered requests for a host name.',
  /** The labels are `host`, its `owner`, and `status`: `2xx`, `3xx`, `4xx` or `5xx`. */
  jangada_host_requests_total:
    'Requests for a host name that the proxy on this machine has answered.',
  jangada_images_removed_bytes_total: 'Disk space freed by the removal of images.',
  jangada_images_removed_total: 'Images removed because no unit needed them.',
  jangada_job_results_bytes: 'Size of the results of all jobs. Only the leader has this metric.',
  jangada_job_results_quota_bytes:
    'Quota for the results of all jobs. Only the leader has this metric.',
  /** The labels are `job_name` and `state`: `pending`, `waiting`, `running`, `done` or `failed`. */
  jangada_job_rows:
    'Work items (table rows) of a running job, by state. Only the leader has this metric.',
  /** `state` is `running`, `blocked`, `succeeded`, `failed` or `stopped`. */
  jangada_jobs: 'Jobs, by state. Only the leader has this metric.',
  jangada_log_copies_bytes: 'Memory that this member uses for copies of recent container output.',
  /** `type` names the condition. `ClockInSync` and `Flapping` are missing, because the leader determines them. */
  jangada_machine_condition: '1 while the condition reports a problem, otherwise 0.',
  jangada_machine_cpu_cores: 'Processors of this machine.',
  jangada_machine_cpu_usage_seconds_total: 'Time that the processors of this machine were busy.',
  jangada_machine_disk_read_bytes_total: 'Bytes read from the disks of this machine.',
  jangada_machine_disk_written_bytes_total: 'Bytes written to the disks of this machine.',
  jangada_machine_memory_size_bytes: 'Memory of this machine.',
  jangada_machine_memory_used_bytes: 'Memory in use on this machine: MemTotal minus MemAvailable.',
  jangada_machine_network_receive_bytes_total: 'Bytes that the network cards have received.',
  jangada_machine_network_transmit_bytes_total: 'Bytes that the network cards have sent.',
  /** `state` is `active`, `activating`, `deactivating`, `inactive` or `failed`. */
  jangada_machine_units: 'Units on this machine, by active state.',
  jangada_metric_updates_dropped_total:
    'Updates dropped because their metric has too many label values.',
  jangada_metrics_history_bytes: 'Size of the history of metrics in this process.',
  /** `kind` is `place`, `unplace`, `move`, `displace` or `stopFirst`. */
  jangada_placement_decisions_total:
    'Decisions that this node has committed as the leader, by kind.',
  jangada_placement_failures_total:
    'Placement plans that broke a rule or could not be carried out.',
  jangada_placement_plan_duration_seconds: 'Time that the leader needs for one placement plan.',
  jangada_placement_unplaced_units:
    'Units that need a machine but cannot be placed. Only the leader has this metric.',
  /** `machine` names the machine. */
  jangada_pool_free_bytes:
    'Free space of a pool, with the space into which it can grow. Only the leader has this metric.',
  jangada_pool_used_bytes:
    'Size of the volumes and standby copies in a pool. Only the leader has this metric.',
  jangada_raft_applied_index: 'Index of the last entry that this member has applied.',
  jangada_raft_commit_index: 'Index of the last entry that this member knows to be committed.',
  /** `member` names the follower. */
  jangada_raft_follower_lag_entries:
    'Entries that a follower has not acknowledged. Only the leader has this metric.',
  jangada_raft_has_leader: '1 while this member knows a leader, otherwise 0.',
  jangada_raft_is_leader: '1 while this member leads, otherwise 0.',
  jangada_raft_is_voter: '1 while this member votes, otherwise 0.',
  jangada_raft_last_index: "Index of the last entry in this member's log.",
  jangada_raft_leader_changes_total: 'Elected leaders that this member has seen.',
  jangada_raft_proposals_committed_total: 'Proposals of this member that were committed.',
  jangada_raft_proposals_failed_total:
    'Proposals of this member that were dropped, or whose outcome is unknown.',
  jangada_raft_proposals_pending: 'Proposals of this member that wait for their commit.',
  jangada_raft_term: 'Current term of this member.',
  jangada_raft_voters: 'Voters in the configuration of this member.',
  jangada_service_request_duration_seconds:
    'Time in which a service has answered the proxy on this machine.',
  /** The labels are `service` and `status`. */
  jangada_service_requests_total:
    'Requests that the proxy on this machine has passed to a service.',
  jangada_store_full: '1 while the store is full, otherwise 0.',
  jangada_store_history_bytes: 'Size of the earlier versions of keys.',
  jangada_store_keys: 'Keys in the store.',
  jangada_store_leases: 'Leases in the store.',
  jangada_store_quota_bytes: 'Limit of the live data.',
  jangada_store_reserve_bytes: "Part of the quota that only the system's own keys may use.",
  jangada_store_revision: 'Revision of the store on this member.',
  jangada_store_used_bytes: 'Size of the live data.',
  jangada_syslog_dropped_lines_total:
    'Unit log lines dropped because the syslog server was down or too slow.',
  jangada_syslog_sent_lines_total: 'Lines that were sent to the syslog server.',
  jangada_tftp_packets_dropped_total: 'TFTP packets that were ignored or refused, by reason.',
  jangada_tftp_packets_received_total: 'TFTP packets received on port 69.',
  jangada_tftp_transfers_total: 'TFTP transfers that ended, by outcome.',
  jangada_unit_out_of_memory_total:
    'Times that the kernel killed a process of a unit for lack of memory.',
  jangada_unit_starts_total: 'Attempts to start a container, by outcome.',
  /** `set` identifies volumes that are copied together, and `unit` has created the first of them. */
  jangada_volume_copies_missing:
    'Standby copies of a set that are too old or do not exist. Only the leader has this metric.',
  /** Also has the label `standby`. Absent until the first copy is complete. */
  jangada_volume_copy_age_seconds: 'Age of a standby copy. Only the leader has this metric.',
  jangada_wal_sync_duration_seconds: "Time for one write to this member's log and its sync.",
  jangada_wal_writes_total: "Writes to this member's log, each with one sync.",
  jangada_wal_written_bytes_total: "Bytes written to this member's log.",
} as const

export const metricsContentType = 'text/plain; version=0.0.4; charset=utf-8'

export type MetricName = keyof typeof metricHelp
export type MetricLabels = Readonly<Record<string, string>>

/** A value that is read for each scrape. It is a counter if its name ends in `_total`, and otherwise a gauge. */
export interface Sample {
  readonly name: MetricName
  readonly labels: MetricLabels
  readonly value: number
}
