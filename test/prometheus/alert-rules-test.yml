# For `promtool test rules`. Each test is healthy for five minutes, and has its problem from then on.
rule_files:
  - ../../docs/monitoring/alert-rules.yml
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="jangada",instance="n1"}'
        values: 1x5 0x30
    alert_rule_test:
      - { alertname: JangadaNodeDown, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaNodeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'Prometheus cannot scrape n1. See "jangada machines".'
  - interval: 1m
    input_series:
      - series: 'jangada_raft_has_leader{job="jangada",instance="n1"}'
        values: 1x5 0x30
    alert_rule_test:
      - { alertname: JangadaQuorumLost, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaQuorumLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: critical, instance: n1 }
            exp_annotations:
              summary: 'The member on n1 knows no leader. See "jangada cluster quorum".'
  - interval: 1m
    input_series:
      - series: 'jangada_raft_voters{job="jangada",instance="n1"}'
        values: 2x35
      - series: 'jangada_raft_is_voter{job="jangada",instance="n1"}'
        values: 1x35
      - series: 'jangada_raft_has_leader{job="jangada",instance="n1"}'
        values: 1x35
      - series: 'jangada_raft_is_voter{job="jangada",instance="n2"}'
        values: 1x35
      - series: 'jangada_raft_has_leader{job="jangada",instance="n2"}'
        values: 1x5 stale
    alert_rule_test:
      - { alertname: JangadaVoterDown, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaVoterDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: critical }
            exp_annotations:
              summary: 'A voter is down or has no contact to the leader. See "jangada cluster quorum".'
  - interval: 1m
    input_series:
      - series: 'jangada_raft_leader_changes_total{job="jangada",instance="n1"}'
        values: 1x5 2+1x30
    alert_rule_test:
      - { alertname: JangadaFrequentElections, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaFrequentElections
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'The leader changes often. Check the disks, the network and the load of the voters.'
  - interval: 1m
    input_series:
      - series: 'jangada_wal_sync_duration_seconds_bucket{job="jangada",instance="n1",le="0.1"}'
        values: 0+60x5 300x30
      - series: 'jangada_wal_sync_duration_seconds_bucket{job="jangada",instance="n1",le="1"}'
        values: 0+60x35
      - series: 'jangada_wal_sync_duration_seconds_bucket{job="jangada",instance="n1",le="+Inf"}'
        values: 0+60x35
    alert_rule_test:
      - { alertname: JangadaSlowLog, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaSlowLog
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'The disk of n1 is slow to sync the log.'
  - interval: 1m
    input_series:
      - series: 'jangada_raft_proposals_failed_total{job="jangada",instance="n1"}'
        values: 0x5 60+60x30
    alert_rule_test:
      - { alertname: JangadaProposalsFailing, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaProposalsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'Writes to the store fail on n1. See "jangada cluster quorum".'
  - interval: 1m
    input_series:
      - series: 'jangada_raft_follower_lag_entries{job="jangada",instance="n1",member="2"}'
        values: 3x5 20000x30
    alert_rule_test:
      - { alertname: JangadaFollowerBehind, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaFollowerBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1, member: '2' }
            exp_annotations:
              summary: 'Member 2 does not keep up with the leader. See "jangada cluster members".'
  - interval: 1m
    input_series:
      - series: 'jangada_event_loop_delay_seconds{job="jangada",instance="n1"}'
        values: 0.01x5 0.4x30
    alert_rule_test:
      - { alertname: JangadaEventLoopSlow, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaEventLoopSlow
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'The node on n1 responds late. Check the load of its machine.'
  - interval: 1m
    input_series:
      - series: 'jangada_store_used_bytes{job="jangada",instance="n1"}'
        values: 10x5 75x30
      - series: 'jangada_store_quota_bytes{job="jangada",instance="n1"}'
        values: 100x35
      - series: 'jangada_store_reserve_bytes{job="jangada",instance="n1"}'
        values: 10x35
    alert_rule_test:
      - { alertname: JangadaStoreFillingUp, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaStoreFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'The store uses more than 80 % of its quota. See "jangada kv quota".'
  - interval: 1m
    input_series:
      - series: 'jangada_store_full{job="jangada",instance="n1"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaStoreFull, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaStoreFull
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: critical }
            exp_annotations:
              summary: 'The store is full. Delete keys, or raise the quota with "jangada kv quota".'
  - interval: 1m
    input_series:
      - series: 'jangada_cluster_machines{job="jangada",instance="n1",status="lost"}'
        values: 0x5 1x30
      - series: 'jangada_cluster_machines{job="jangada",instance="n1",status="ready"}'
        values: 3x35
    alert_rule_test:
      - { alertname: JangadaMachineLost, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaMachineLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'A machine is lost. See "jangada machines".'
  - interval: 1m
    input_series:
      - series: 'jangada_machine_condition{job="jangada",instance="n1",type="MemoryPressure"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaMachineCondition, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaMachineCondition
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1, type: MemoryPressure }
            exp_annotations:
              summary: 'The condition MemoryPressure reports a problem on n1. See "jangada machines".'
  - interval: 1m
    input_series:
      - series: 'jangada_engine_disk_free_bytes{job="jangada",instance="n1"}'
        values: 500x5 240-2x30
      - series: 'jangada_engine_disk_size_bytes{job="jangada",instance="n1"}'
        values: 1000x35
    alert_rule_test:
      - { alertname: JangadaDiskFillingUp, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaDiskFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'The disk of the engine on n1 will be full within four hours.'
  - interval: 1m
    input_series:
      - series: 'jangada_placement_unplaced_units{job="jangada",instance="n1"}'
        values: 0x5 2x30
    alert_rule_test:
      - { alertname: JangadaUnitNotPlaced, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaUnitNotPlaced
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'Some units have no machine. See "jangada units" and "jangada why UNIT".'
  - interval: 1m
    input_series:
      - series: 'jangada_placement_failures_total{job="jangada",instance="n1"}'
        values: 0x25 1x10
    alert_rule_test:
      - { alertname: JangadaPlacementFailing, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaPlacementFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: critical }
            exp_annotations:
              summary: 'The leader cannot carry out a placement plan. See "jangada events".'
  - interval: 1m
    input_series:
      - series: 'jangada_machine_units{job="jangada",instance="n1",state="failed"}'
        values: 0x5 1x30
      - series: 'jangada_machine_units{job="jangada",instance="n1",state="active"}'
        values: 4x35
    alert_rule_test:
      - { alertname: JangadaUnitFailing, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaUnitFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1, state: failed }
            exp_annotations:
              summary: 'Units have failed on n1. See "jangada units".'
  - interval: 1m
    input_series:
      - series: 'jangada_alerts_firing{job="jangada",instance="n1",rule="JangadaUnitFailing"}'
        values: '1x30'
    alert_rule_test:
      - { alertname: JangadaUnitInCrashLoop, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaUnitInCrashLoop
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1, rule: JangadaUnitFailing }
            exp_annotations:
              summary: 'Units keep failing. See "jangada alerts".'
  - interval: 1m
    input_series:
      - series: 'jangada_agent_unhealthy_units{job="jangada",instance="n1"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaUnitsUnhealthy, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaUnitsUnhealthy
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1 }
            exp_annotations:
              summary: 'Health checks of units fail on n1. See "jangada units".'
  - interval: 1m
    input_series:
      - series: 'jangada_container_memory_working_set_bytes{job="jangada",instance="n1",unit="web.service"}'
        values: 50x5 95x30
      - series: 'jangada_container_memory_limit_bytes{job="jangada",instance="n1",unit="web.service"}'
        values: 100x35
    alert_rule_test:
      - { alertname: JangadaContainerNearMemoryLimit, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaContainerNearMemoryLimit
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, instance: n1, unit: web.service }
            exp_annotations:
              summary: 'web.service uses more than 90 % of its memory limit. See "jangada machine top".'
  - interval: 1m
    input_series:
      - series: 'jangada_boot_failures_total{job="jangada",instance="n1",reason="no-offer"}'
        values: 1x5 2+1x30
    alert_rule_test:
      - { alertname: JangadaBootsFailing, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaBootsFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, reason: no-offer }
            exp_annotations:
              summary: 'Network boots fail (no-offer). See "jangada boots".'
  - interval: 1m
    input_series:
      - series: 'jangada_alerts_firing{job="jangada",instance="n1",rule="JangadaJobFailed"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaJobFailed, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaJobFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'A job has failed. See "jangada job ls".'
  - interval: 1m
    input_series:
      - series: 'jangada_jobs{job="jangada",instance="n1",state="blocked"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaJobBlocked, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaJobBlocked
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'A job is blocked and cannot start new instances. See "jangada job ls".'
  - interval: 1m
    input_series:
      - series: 'jangada_alerts_firing{job="jangada",instance="n1",rule="JangadaJobNotPlaced"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaJobNotPlaced, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaJobNotPlaced
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'No machine may run the instances of a job. See "jangada alerts".'
  - interval: 1m
    input_series:
      - series: 'jangada_alerts_firing{job="jangada",instance="n1",rule="JangadaScheduleStalled"}'
        values: 0x5 1x30
    alert_rule_test:
      - { alertname: JangadaScheduleStalled, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaScheduleStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'A schedule starts no jobs. See "jangada job schedule ls --full".'
  - interval: 1m
    input_series:
      - series: 'jangada_job_results_bytes{job="jangada",instance="n1"}'
        values: 50x5 90x30
      - series: 'jangada_job_results_quota_bytes{job="jangada",instance="n1"}'
        values: 100x35
    alert_rule_test:
      - { alertname: JangadaResultsFillingUp, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaResultsFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning }
            exp_annotations:
              summary: 'The results of jobs use more than 80 % of their quota. Remove jobs with "jangada job rm".'
  - interval: 1m
    input_series:
      - series: 'jangada_volume_copies_missing{job="jangada",instance="n1",set="a",unit="db.service"}'
        values: 0x5 1x30
      - series: 'jangada_pool_used_bytes{job="jangada",instance="n1",machine="n2"}'
        values: 50x5 90x30
      - series: 'jangada_pool_free_bytes{job="jangada",instance="n1",machine="n2"}'
        values: 50x5 10x30
    alert_rule_test:
      - { alertname: JangadaVolumeCopyStale, eval_time: 15m, exp_alerts: [] }
      - { alertname: JangadaPoolFillingUp, eval_time: 5m, exp_alerts: [] }
      - alertname: JangadaVolumeCopyStale
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, set: a, unit: db.service }
            exp_annotations:
              summary: 'The volumes of db.service lack a recent copy. See "jangada volumes".'
      - alertname: JangadaPoolFillingUp
        eval_time: 30m
        exp_alerts:
          - exp_labels: { job: jangada, severity: warning, machine: n2 }
            exp_annotations:
              summary: 'The pool of n2 is filling up. See "jangada volumes".'
