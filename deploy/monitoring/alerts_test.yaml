# promtool test rules alerts_test.yaml: each alert, and that a healthy cluster has none.
rule_files: [alerts.yaml]
evaluation_interval: 5m
tests:
  - name: a healthy cluster that is backed up daily
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x3000}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x3000}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x3000}
      - {series: 'etcd_server_has_leader{job="conclave", instance="m1"}', values: 1x3000}
      - {series: 'etcd_server_leader_changes_seen_total{job="conclave", instance="m1"}', values: 0x20 1x2980}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="m1", le="0.016"}', values: 0+60x3000}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="m1", le="+Inf"}', values: 0+60x3000}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="conclave", instance="m1"}', values: 7x3000}
      - {series: 'etcd_server_quota_backend_bytes{job="conclave", instance="m1"}', values: 10x3000}
      - {series: 'etcd_debugging_server_alarms{job="conclave", instance="m1", server_id="1", alarm_type="NOSPACE"}', values: 0x3000}
      - {series: 'conclave_disk_free_bytes{instance="m1"}', values: 8000000000-100000x3000}
      - {series: 'os_fd_used{job="conclave", instance="m1"}', values: 7x3000}
      - {series: 'os_fd_limit{job="conclave", instance="m1"}', values: 10x3000}
      - {series: 'conclave_certificate_expiration_timestamp_seconds{instance="m1", port="client"}', values: 864000x3000}
      - {series: 'conclave_ca_expiration_timestamp_seconds{instance="m1", port="client"}', values: 86400000x3000}
      - {series: 'conclave_serving_ca_expiration_timestamp_seconds{instance="m1"}', values: 86400000x3000}
      - {series: 'conclave_cluster_secret_expiration_timestamp_seconds{instance="m1"}', values: 86400000x3000}
      - {series: 'conclave_ca_rotation_start_timestamp_seconds{instance="m1"}', values: 0+0x3000}
      - {series: 'conclave_peer_clock_drift_seconds{instance="m1", To="2"}', values: -0.5x3000}
      - {series: 'grpc_server_handled_total{job="conclave", instance="m1", grpc_method="Snapshot", grpc_code="OK"}', values: 0x1000 1x1440 2x560}
      - {series: 'conclave_audit_dropped_total{instance="m1"}', values: 3x3000}
      - {series: 'conclave_repairs_total{instance="m1", kind="values"}', values: 3x3000}
      - {series: 'conclave_scrub_last_completed_timestamp_seconds{instance="m1"}', values: 0+60x3000}
      - {series: 'conclave_scrub_interval_seconds{instance="m1"}', values: 60x3000}
      - {series: 'conclave_scrub_last_completed_timestamp_seconds{instance="m2"}', values: 0x3000}
      - {series: 'conclave_scrub_interval_seconds{instance="m2"}', values: 0x3000}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 30h, exp_samples: []}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 49h, exp_samples: []}

  - name: everything is wrong
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x1700}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x1700}
      - {series: 'up{job="conclave", instance="m3"}', values: 0x1700}
      - {series: 'etcd_server_has_leader{job="conclave", instance="m1"}', values: 0x1700}
      - {series: 'conclave_unplanned_elections_total{job="conclave", instance="m1"}', values: 0+1x1700}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="m1", le="0.256"}', values: 0+1x1700}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="m1", le="0.512"}', values: 0+60x1700}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="conclave", instance="m1", le="+Inf"}', values: 0+60x1700}
      - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="conclave", instance="m1"}', values: 9x1700}
      - {series: 'etcd_server_quota_backend_bytes{job="conclave", instance="m1"}', values: 10x1700}
      - {series: 'etcd_debugging_server_alarms{job="conclave", instance="m1", server_id="1", alarm_type="NOSPACE"}', values: 1x1700}
      - {series: 'os_fd_used{job="conclave", instance="m1"}', values: 9x1700}
      - {series: 'os_fd_limit{job="conclave", instance="m1"}', values: 10x1700}
      - {series: 'conclave_memory_own_bytes{instance="m1"}', values: 7x1700}
      - {series: 'conclave_memory_own_bytes{instance="m2"}', values: 7x1700}
      - {series: 'conclave_memory_limit_bytes{instance="m1"}', values: 10x1700}
      - {series: 'conclave_memory_limit_bytes{instance="m2"}', values: 0x1700}
      - {series: 'conclave_refusals_total{instance="m1", resource="connections"}', values: 0+1x1700}
      - {series: 'conclave_refusals_total{instance="m1", resource="rate_limit"}', values: 0+1x1700}
      - {series: 'conclave_certificate_expiration_timestamp_seconds{instance="m1", port="client"}', values: 600000x1700}
      - {series: 'conclave_ca_expiration_timestamp_seconds{instance="m1", port="client"}', values: 7000000x1700}
      - {series: 'conclave_serving_ca_expiration_timestamp_seconds{instance="m1"}', values: 600000x1700}
      - {series: 'conclave_cluster_secret_expiration_timestamp_seconds{instance="m1"}', values: 7000000x1700}
      - {series: 'conclave_ca_rotation_start_timestamp_seconds{instance="m1"}', values: -3000000x1700}
      - {series: 'conclave_client_certificate_overdue_timestamp_seconds{instance="m1", cn="alice"}', values: 900000x1700}
      - {series: 'conclave_client_certificate_overdue_timestamp_seconds{instance="m2", cn="alice"}', values: 900000x1700}
      - {series: 'conclave_peer_clock_drift_seconds{instance="m1", To="2"}', values: -2x1700}
      - {series: 'grpc_server_handled_total{job="conclave", instance="m1", grpc_method="Snapshot", grpc_code="OK"}', values: 0x1700}
      - {series: 'conclave_audit_dropped_total{instance="m1"}', values: 0+1x1700}
      - {series: 'conclave_repairs_total{instance="m1", kind="values"}', values: 0+1x1700}
      - {series: 'conclave_disk_failing{instance="m1"}', values: 1x1700}
      - {series: 'conclave_unreadable_values{instance="m1", state="lost"}', values: 1x1700}
      - {series: 'conclave_scrub_last_completed_timestamp_seconds{instance="m1"}', values: -100000x1700}
      - {series: 'conclave_scrub_interval_seconds{instance="m1"}', values: 60x1700}
    promql_expr_test:
      - expr: sort(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="ConclaveMemberDown"}', value: 1}
          - {labels: '{alertname="ConclaveQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="ConclaveNoLeader"}', value: 1}
          - {labels: '{alertname="ConclaveLeaderChanges"}', value: 1}
          - {labels: '{alertname="ConclaveSlowDisk"}', value: 1}
          - {labels: '{alertname="ConclaveQuotaNearlyFull"}', value: 1}
          - {labels: '{alertname="ConclaveAlarm"}', value: 1}
          - {labels: '{alertname="ConclaveFileDescriptors"}', value: 1}
          - {labels: '{alertname="ConclaveMemoryNearlyFull"}', value: 1}
          - {labels: '{alertname="ConclaveRefusesClients"}', value: 1}
          - {labels: '{alertname="ConclaveCertificateEnds"}', value: 1}
          - {labels: '{alertname="ConclaveClientCertificateEnds"}', value: 1}
          - {labels: '{alertname="ConclaveCAEnds"}', value: 1}
          - {labels: '{alertname="ConclaveServingCAEnds"}', value: 1}
          - {labels: '{alertname="ConclaveCARotationUnfinished"}', value: 1}
          - {labels: '{alertname="ConclaveClusterSecretEnds"}', value: 1}
          - {labels: '{alertname="ConclaveClockDrift"}', value: 1}
          - {labels: '{alertname="ConclaveNoBackup"}', value: 1}
          - {labels: '{alertname="ConclaveAuditIncomplete"}', value: 1}
          - {labels: '{alertname="ConclaveDataRepaired"}', value: 1}
          - {labels: '{alertname="ConclaveDiskFailing"}', value: 1}
          - {labels: '{alertname="ConclaveUnreadableValues"}', value: 1}
          - {labels: '{alertname="ConclaveScrubOverdue"}', value: 1}

  - name: a lockout fires until it ends, and a port scan or a single failure does not
    interval: 1m
    input_series:
      - {series: 'conclave_client_certificate_rejected{instance="m1", cause="expired", cn="web"}', values: 1x28 stale _ 1x30 stale}
      - {series: 'conclave_client_handshake_failures_total{instance="m1", cause="expired"}', values: 0+1x50 50x30}
      - {series: 'conclave_client_handshake_failures_total{instance="m1", cause="server_certificate"}', values: 0+1x50 50x30}
      - {series: 'conclave_client_handshake_failures_total{instance="m1", cause="untrusted"}', values: 0x12 1x68}
      - {series: 'conclave_client_handshake_failures_total{instance="m1", cause="aborted"}', values: 0+9x80}
      - {series: 'conclave_client_handshake_failures_total{instance="m1", cause="other"}', values: 0+9x80}
    promql_expr_test:
      - expr: count by (alertname, cn) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples:
          - {labels: '{alertname="ConclaveClientLockedOut", cn="web"}', value: 1}
      - expr: count by (alertname, cause) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConclaveClientLockedOut", cause="expired"}', value: 1}
          - {labels: '{alertname="ConclaveClientHandshakesFail", cause="server_certificate"}', value: 1}
      - {expr: 'count(ALERTS)', eval_time: 80m, exp_samples: []}

  - name: a disk fills within 50 hours
    interval: 1m
    input_series:
      - {series: 'conclave_disk_free_bytes{instance="m1"}', values: 30000000000-10000000x3000}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 25h, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="ConclaveDiskFillingUp"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 49h
        exp_samples:
          - {labels: '{alertname="ConclaveDiskFillingUp"}', value: 1}
          - {labels: '{alertname="ConclaveDiskNearlyFull"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50h
        exp_samples:
          - {labels: '{alertname="ConclaveDiskFillingUp"}', value: 1}
          - {labels: '{alertname="ConclaveDiskNearlyFull"}', value: 1}
          - {labels: '{alertname="ConclaveDiskFull"}', value: 1}

  - name: automatic backups succeed, and later fail
    interval: 1m
    input_series:
      - {series: 'grpc_server_handled_total{job="conclave", instance="m1", grpc_method="Snapshot", grpc_code="OK"}', values: 0x1700}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="m1"}', values: 3600x1700}
      - {series: 'conclave_backup_interval_seconds{job="conclave", instance="m2"}', values: 3600x1700}
      - {series: 'conclave_backup_last_success_timestamp_seconds{job="conclave", instance="m1"}', values: 0+60x1600 96000x100}
      - {series: 'conclave_backup_last_success_timestamp_seconds{job="conclave", instance="m2"}', values: 0x1700}
      - {series: 'conclave_backup_failures_total{job="conclave", instance="m1"}', values: 0x800 1x800 2+1x100}
      - {series: 'conclave_backup_max_loss_seconds{job="conclave", instance="m1"}', values: 5x1700}
      - {series: 'conclave_backup_lag_seconds{job="conclave", instance="m1"}', values: 2x1598 9 9 60+60x100}
      - {series: 'conclave_backup_problems{job="conclave", instance="m1", kind="missing"}', values: 0x1597 1 1 1 0x100}
      - {series: 'conclave_backup_problems{job="conclave", instance="m1", kind="retention"}', values: 1x1700}
      - {series: 'conclave_backup_problems{job="conclave", instance="m1", kind="conflict"}', values: 0x1600 1x100}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 1600m, exp_samples: []}
      - expr: sort(count by (alertname) (ALERTS{alertstate="firing"}))
        eval_time: 1680m
        exp_samples:
          - {labels: '{alertname="ConclaveBackupLagging"}', value: 1}
          - {labels: '{alertname="ConclaveBackupLate"}', value: 1}
          - {labels: '{alertname="ConclaveBackupNotRestorable"}', value: 1}
          - {labels: '{alertname="ConclaveBackupFails"}', value: 1}

  - name: one of five members is down
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x60}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x60}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x60}
      - {series: 'up{job="conclave", instance="m4"}', values: 1x60}
      - {series: 'up{job="conclave", instance="m5"}', values: 0x60}
    alert_rule_test:
      - {alertname: ConclaveQuorumAtRisk, eval_time: 10m, exp_alerts: []}
      - alertname: ConclaveMemberDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: conclave, instance: m5, severity: warning}
            exp_annotations:
              summary: m5 is not responding
              description: Start the member or its host. Run `conclave doctor` there to find out why it is not serving. If it is serving, check the target's error in Prometheus, whose client certificate may have expired.

  - name: a job named for etcd has alerts only if it is conclave
    interval: 5m
    input_series:
      - {series: 'up{job="conclave-etcd", instance="m1"}', values: 1x12}
      - {series: 'up{job="conclave-etcd", instance="m2"}', values: 0x12}
      - {series: 'conclave_answers_bytes{job="conclave-etcd", instance="m1"}', values: 0x12}
      - {series: 'grpc_server_handled_total{job="conclave-etcd", instance="m1", grpc_method="Snapshot", grpc_code="OK"}', values: 0x12}
      # All members of this cluster have stopped.
      - {series: 'up{job="etcd", instance="m1"}', values: 1x2 0x10}
      - {series: 'conclave_answers_bytes{job="etcd", instance="m1"}', values: 0x2}
      # A real etcd.
      - {series: 'up{job="kube-etcd", instance="m1"}', values: 1x12}
      - {series: 'up{job="kube-etcd", instance="m2"}', values: 0x12}
      - {series: 'grpc_server_handled_total{job="kube-etcd", instance="m1", grpc_method="Snapshot", grpc_code="OK"}', values: 0x12}
      # A job that scrapes other programs too.
      - {series: 'up{job="pods", instance="other"}', values: 0x12}
      - {series: 'conclave_answers_bytes{job="pods", instance="m1"}', values: 0x12}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="ConclaveMemberDown", job="conclave-etcd"}', value: 1}
          - {labels: '{alertname="ConclaveQuorumAtRisk", job="conclave-etcd"}', value: 1}
          - {labels: '{alertname="ConclaveNoBackup", job="conclave-etcd"}', value: 1}
          - {labels: '{alertname="ConclaveMemberDown", job="etcd"}', value: 1}
          - {labels: '{alertname="ConclaveQuorumAtRisk", job="etcd"}', value: 1}

  - name: a real etcd has no alerts, and conclave has them in a job of any name
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="e1"}', values: 1x30}
      - {series: 'etcd_server_has_leader{job="etcd", instance="e1"}', values: 0x30}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="e1"}', values: 0+1x30}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="e1"}', values: 1x30}
      - {series: 'os_fd_used{job="etcd", instance="e1"}', values: 9x30}
      - {series: 'os_fd_limit{job="etcd", instance="e1"}', values: 10x30}
      - {series: 'etcd_server_has_leader{job="kv", instance="m1"}', values: 0x30}
      - {series: 'conclave_answers_bytes{job="kv", instance="m1"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConclaveNoLeader", job="kv"}', value: 1}

  - name: one pod is Pending, and later all are
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", namespace="kv", instance="m1"}', values: 1x60 stale}
      - {series: 'up{job="conclave", namespace="kv", instance="m2"}', values: 1x60 stale}
      - {series: 'up{job="conclave", namespace="kv", instance="m3"}', values: 1x10 stale}
      - {series: 'up{job="conclave", namespace="other", instance="other/m1"}', values: 1x500}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", namespace="kv", instance="m1", member_id="c3"}', values: 0x10 1x49 stale}
      - {series: 'conclave_cluster_voter_down{job="conclave", namespace="kv", instance="m1", member_id="c3"}', values: 0x10 1x49 stale}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", namespace="kv", instance="m1"}', values: 1x10 0x49 stale}
      - {series: 'conclave_cluster_conditions{job="conclave", namespace="kv", instance="m1", code="member-unreachable", severity="degraded"}', values: _x11 1x49 stale}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="ConclaveMemberDown", namespace="kv"}', value: 1}
          - {labels: '{alertname="ConclaveQuorumAtRisk", namespace="kv"}', value: 1}
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 6h
        exp_samples:
          - {labels: '{alertname="ConclaveClusterMissing", namespace="kv"}', value: 1}
      - {expr: 'count(ALERTS)', eval_time: 8h, exp_samples: []}

  - name: conditions without an alert of their own
    interval: 1m
    input_series:
      - {series: 'conclave_cluster_conditions{job="a", code="not-invented-yet", severity="degraded"}', values: 1x30}
      - {series: 'conclave_cluster_conditions{job="b", code="quorum-stalled", severity="unavailable"}', values: 1x30}
      - {series: 'conclave_cluster_conditions{job="c", code="inodes-low", severity="warning"}', values: 1x30}
      - {series: 'conclave_cluster_conditions{job="d", code="upgrade-unfinished", severity="failure"}', values: 1x30}
      - {series: 'conclave_cluster_conditions{job="e", code="cluster-secret", severity="note"}', values: 1x90}
      - {series: 'conclave_cluster_conditions{job="f", code="cluster-secret-unused", severity="note"}', values: 1x90}
      - {series: 'conclave_cluster_conditions{job="g", code="log-output-failing", severity="warning"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="ConclaveUnhealthy", job="a"}', value: 1}
          - {labels: '{alertname="ConclaveUnavailable", job="b"}', value: 1}
          - {labels: '{alertname="ConclaveInodesLow", job="c"}', value: 1}
          - {labels: '{alertname="ConclaveLogIncomplete", job="g"}', value: 1}
      # The operator has an hour to copy a new secret to the hosts.
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="ConclaveClusterSecretStale", job="e"}', value: 1}
          - {labels: '{alertname="ConclaveClusterSecretStale", job="f"}', value: 1}

  - name: summaries of what has expired, has never happened, or is gone
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 0x90}
      - {series: 'conclave_cluster_secret_expiration_timestamp_seconds{instance="m1"}', values: 0x90}
      # The test's clock starts in 1970, so "never" is earlier than that.
      - {series: 'conclave_backup_last_success_timestamp_seconds{job="conclave"}', values: -1800000000x90}
      - {series: 'conclave_backup_interval_seconds{job="conclave"}', values: 3600x90}
    alert_rule_test:
      - alertname: ConclaveClusterSecretEnds
        eval_time: 90m
        exp_alerts:
          - exp_labels: {instance: m1, severity: warning}
            exp_annotations:
              summary: The cluster secret of m1 has expired
              description: An expired secret admits no new host. Run conclave cluster-secret rotate, and copy the new file to the hosts.
      - alertname: ConclaveBackupLate
        eval_time: 90m
        exp_alerts:
          - exp_labels: {job: conclave, severity: critical}
            exp_annotations:
              summary: No backup of the cluster is known to have succeeded
              description: A restore would lose more than --backup-every. `conclave doctor` and the leader's log show the cause and the newest backup.
      - alertname: ConclaveQuorumAtRisk
        eval_time: 90m
        exp_alerts:
          - exp_labels: {job: conclave, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape any member
              description: Recover the missing members before you restart or remove any other member.

  - name: a target that is down counts unless it is known not to be a member
    interval: 1m
    input_series:
      # One member, with a candidate and a removed member among the targets.
      - {series: 'up{job="conclave", namespace="a", instance="a1"}', values: 1x60}
      - {series: 'up{job="conclave", namespace="a", instance="candidate"}', values: 0x60}
      - {series: 'up{job="conclave", namespace="a", instance="removed"}', values: 1x10 0x50}
      - {series: 'conclave_answers_bytes{job="conclave", namespace="a", instance="removed"}', values: 0x10 stale}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", namespace="a", instance="removed", member_id="a1"}', values: 0x10 stale}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", namespace="a", instance="a1", member_id="a1"}', values: 0x60}
      # Two clusters of one member share a namespace, and one stops.
      - {series: 'up{job="conclave", namespace="b", instance="b1"}', values: 1x60}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", namespace="b", instance="b1", member_id="b1"}', values: 0x60}
      - {series: 'up{job="conclave", namespace="b", instance="c1"}', values: 1x10 0x50}
      - {series: 'conclave_answers_bytes{job="conclave", namespace="b", instance="c1"}', values: 0x10 stale}
      # A job that was renamed.
      - {series: 'up{job="conclave", instance="d1"}', values: 1x10 stale}
      - {series: 'up{job="conclave-etcd", instance="d1"}', values: _x10 1x50}
      - {series: 'conclave_answers_bytes{job="conclave-etcd", instance="d1"}', values: _x10 0x50}
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS)
        eval_time: 1h
        exp_samples:
          - {labels: '{alertname="ConclaveMemberDown", namespace="b"}', value: 1}
          - {labels: '{alertname="ConclaveQuorumAtRisk", namespace="b"}', value: 1}
