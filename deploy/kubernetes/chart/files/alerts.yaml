# Copied from deploy/monitoring by `make manifests`.
# Alerts for a conclave cluster whose members Prometheus scrapes as the job "conclave", or as a job
# with "etcd" in its name; docs/monitoring.md has the scrape configuration.
#
# The rules work with intervals of up to 1m, the default. At that interval, [1m] has only one sample in Prometheus 3,
# so a short range comes with an offset that adds the sample before.
groups:
  - name: conclave
    rules:
      # The members' targets. A job named for etcd may be a real etcd, so it counts only if it has
      # served a metric of conclave within a day.
      - record: conclave:up
        expr: |
          up{job="conclave"}
          or (up{job=~".*etcd.*"} and on (job) last_over_time(conclave_answers_bytes[1d]))

      # The targets that export etcd's metrics, but are not etcd.
      - record: conclave:member
        expr: group by (job, instance) (conclave_answers_bytes or conclave:up{job="conclave"})

      # Targets that have served within a day, but not for a cluster that still responds.
      - record: conclave:other_cluster_target
        expr: |
          conclave:up == 0
          and on (job, instance) last_over_time(conclave_answers_bytes[1d])
          unless on (job, instance) (
            last_over_time(conclave_cluster_member_unreachable[1d]) and on (job, member_id) conclave_cluster_member_unreachable
          )

      # Targets that are down although their cluster is healthy and has a target for each member. They are not
      # members, like autopilot's candidates. One that has recently served another cluster does not count.
      - record: conclave:spare_target
        expr: |
          conclave:up == 0
          and on (job, namespace) (
            sum by (job, namespace) (conclave:up)
            >= count by (job, namespace) (group by (job, namespace, member_id) (conclave_cluster_member_unreachable))
          )
          unless on (job, namespace) conclave_cluster_health{state="healthy"} == 0
          unless conclave:other_cluster_target

      # conclave:up without those. The range keeps them out while a member restarts.
      - record: conclave:member_up
        expr: conclave:up == 1 or (conclave:up unless last_over_time(conclave:spare_target[15m]))

      # 1 for a member that no other can reach, and that has no target either, like a pod that is Pending.
      - record: conclave:member_missing
        expr: |
          min by (job, namespace, member_id) (conclave_cluster_member_unreachable)
          unless on (job, namespace) conclave:member_up == 0

      # A rolling restart: one member has just come back, and none has been down for long.
      - record: conclave:restarting
        expr: |
          group by (job, namespace) (
            conclave:member_up == 1 and (min_over_time(conclave:member_up[1m]) == 0 or conclave:member_up offset 1m == 0)
          )
          unless on (job, namespace) (max_over_time(conclave:member_up[2m]) == 0 and conclave:member_up offset 2m == 0)

      # 1 for a voter that is down in the view of all members.
      - record: conclave:voter_down
        expr: min by (job, namespace, member_id) (conclave_cluster_voter_down)

      # The members confirm that they have a quorum, and no target suggests a second cluster.
      - record: conclave:has_quorum
        expr: |
          group by (job, namespace) (conclave_cluster_health{state=~"healthy|degraded"} == 1 or conclave_cluster_failures_tolerated > 0)
          unless on (job, namespace) conclave:other_cluster_target

      - alert: ConclaveMemberDown
        expr: conclave:member_up == 0 or conclave:member_missing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.member_id }}Member {{ . }}{{ else }}{{ $labels.instance }}{{ end }} is not responding"
          description: Start the member or its host. Run `conclave doctor` there to find out why it is not serving. If it is serving, check the target's error in Prometheus, whose client certificate may have expired.

      # The first part asks the members, and waits for a voter that reboots. The second counts the targets, which may include
      # standbys, so it applies only if the members cannot confirm a quorum.
      - alert: ConclaveQuorumAtRisk
        expr: |
          (
            group by (job, namespace) (min_over_time(conclave:voter_down[1m]) == 1 and conclave:voter_down == 1 and conclave:voter_down offset 1m == 1)
            unless on (job, namespace) conclave_cluster_failures_tolerated > 0
          ) or (
            sum by (job, namespace) (conclave:member_up) < count by (job, namespace) (conclave:member_up)
            and sum by (job, namespace) (conclave:member_up) <= floor(count by (job, namespace) (conclave:member_up) / 2) + 1
            unless conclave:has_quorum
            unless conclave:restarting
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ if gt $value 0.0 }}Members of {{ $labels.job }} are down, and the cluster tolerates no further failure{{ else }}Prometheus cannot scrape any member{{ end }}"
          description: Recover the missing members before you restart or remove any other member.

      - alert: ConclaveClusterMissing
        expr: |
          group by (job, namespace) (
            last_over_time(conclave:up[6h]) unless on (instance) conclave:up unless on (job, namespace) conclave:up
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "All targets of {{ $labels.job }} have disappeared"
          description: Start the members, for example by finding out why their pods are Pending. This alert stops six hours after the last target was seen, even if the cluster is still down. If you have deleted the cluster, silence it.

      - alert: ConclaveNoLeader
        expr: etcd_server_has_leader == 0 and on (job, instance) conclave:member
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader and cannot serve writes or linearizable reads"
          description: Run `conclave debug raft --cluster` and check the lines labeled "problems".

      - alert: ConclaveLeaderChanges
        expr: sum by (job, namespace) (increase(conclave_unplanned_elections_total[15m])) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} has had about {{ $value | printf "%.0f" }} elections in 15 minutes'
          description: Leaders crash, a disk or the network between the members is too slow, or the hosts are overloaded.

      - alert: ConclaveRestartBlocked
        expr: max by (job, namespace) (conclave_cluster_conditions{code="restart-blocked"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} would not start again"
          description: A file that it needs at startup is missing, invalid, or accessible by all users. Run `conclave status`, which names the member and the file. Fix the file before you restart the member or its host.

      - alert: ConclaveSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.25 and on (job, instance) conclave:member
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 WAL fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: A leader with a disk this slow may have to step down. Find out what else uses the disk, or use a faster one.

      - alert: ConclaveDiskNearlyFull
        expr: conclave_disk_free_bytes < 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B free"
          description: Free space on the disk, or enlarge it. Do not delete files in the data directory. See docs/space.md.

      - alert: ConclaveDiskFillingUp
        expr: predict_linear(conclave_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At the current rate, the disk of {{ $labels.instance }} will be full within a day"
          description: Find out what is filling the disk, or enlarge it. Do not delete files in the data directory. See docs/space.md.

      - alert: ConclaveDiskFull
        expr: conclave_disk_free_bytes < 128 * 2^20
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free"
          description: The member may exit, and writes need a quorum without it. Free space outside the data directory before you restart any other member.

      - alert: ConclaveInodesLow
        expr: max by (job, namespace) (conclave_cluster_conditions{code="inodes-low"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of a member of {{ $labels.job }} is running out of inodes"
          description: Run `conclave status`, which names the member. Delete files of other programs on that disk, or enlarge it.

      - alert: ConclaveQuotaNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes > 0.8 and on (job, instance) conclave:member
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          description: Writes are rejected at the quota. Delete keys, or restart the members one at a time with a higher --quota-backend-bytes.

      - alert: ConclaveAlarm
        expr: etcd_debugging_server_alarms == 1 and on (job, instance) conclave:member
        labels: {severity: critical}
        annotations:
          summary: "The alarm {{ $labels.alarm_type }} is raised for member {{ $labels.server_id }}"
          description: NOSPACE rejects writes until the quota or disk has free space again. A member with CORRUPT has data that differs from the others; its log explains how to replace it.

      - alert: ConclaveDataRepaired
        expr: increase(conclave_repairs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found damaged data on its disk ({{ $labels.kind }})"
          description: Its log says what was repaired. Check the kernel log and the health of the disk.

      - alert: ConclaveDiskFailing
        expr: conclave_disk_failing > 0
        labels: {severity: critical}
        annotations:
          summary: "Repeated damage has stopped the automatic repairs on {{ $labels.instance }}"
          description: Replace its disk. See docs/damage.md.

      - alert: ConclaveUnreadableValues
        expr: conclave_unreadable_values > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} values on {{ $labels.instance }} are {{ $labels.state }}"
          description: Requests for them fail, and so do snapshots. `conclave doctor` says what to do.

      - alert: ConclaveScrubOverdue
        expr: time() - conclave_scrub_last_completed_timestamp_seconds > 86400 + 2 * (conclave_scrub_interval_seconds > 0)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not verified its data recently"
          description: Damage may go unnoticed. `conclave doctor` and the member's log show why the scrub does not complete.

      - alert: ConclaveFileDescriptors
        expr: os_fd_used / os_fd_limit > 0.8 and on (job, instance) conclave:member
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
          description: Raise the process limit (LimitNOFILE= in its unit), or find the client that opens too many connections.

      - alert: ConclaveMemoryNearlyFull
        expr: conclave_memory_own_bytes / (conclave_memory_limit_bytes > 0) > 0.6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The data of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its memory limit"
          description: Little memory is left for requests. Restart the member with more memory, or delete unused keys and compact.

      - alert: ConclaveRefusesClients
        expr: rate(conclave_refusals_total{resource!="rate_limit"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing clients ({{ $labels.resource }})"
          description: Find the client with `conclave top`, or in the warnings `refused a client` of the member's log.

      # No delay, because this takes over from ConclaveClientCertificateEnds. The range bridges a member's restart.
      - alert: ConclaveClientLockedOut
        expr: max by (job, namespace, cn, cause) (max_over_time(conclave_client_certificate_rejected[5m]))
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the client {{ $labels.cn }} is rejected ({{ $labels.cause }})"
          description: The client cannot connect, and may serve stale data. Run `conclave status` as an administrator for its address and the remedy.

      - alert: ConclaveClientHandshakesFail
        expr: sum by (job, namespace, cause) (rate(conclave_client_handshake_failures_total{cause!~"aborted|other"}[5m])) > 0 unless on (job, namespace, cause) conclave_client_certificate_rejected
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes of unidentified clients keep failing ({{ $labels.cause }})"
          description: Run `conclave status` as an administrator for their addresses and the remedy.

      - alert: ConclaveCertificateEnds
        expr: conclave_certificate_expiration_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "The certificate of the {{ $labels.port }} port of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: The built-in CA renews certificates ten days before expiry; check the member's log for why renewal failed. If you use your own certificates, replace the files; no restart is needed.

      - alert: ConclaveClientCertificateEnds
        expr: min by (job, namespace, cn) (conclave_client_certificate_overdue_timestamp_seconds) - time()
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the client {{ $labels.cn }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: It is in use. Run `conclave cert renew` on the client's host, and schedule it with a timer. With the built-in CA, `conclave status` shows its serial number and the remedy.

      - alert: ConclaveCAEnds
        expr: conclave_ca_expiration_timestamp_seconds - time() < 90 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The CA that the {{ $labels.port }} port of {{ $labels.instance }} trusts {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: No certificate outlives its CA. With the built-in CA, run conclave cert ca rotate (with --ca-dir for a company's intermediate; if it has expired, see conclave doctor on a member's host). Otherwise add the next CA to the trusted CA files, then replace the certificates.

      - alert: ConclaveServingCAEnds
        expr: conclave_serving_ca_expiration_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "The CA with which {{ $labels.instance }} serves clients {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: Clients that still depend on it will be locked out. Run conclave cert ca rotate unless conclave cert ca status shows a newer CA, renew every client, and run conclave cert ca retire. If it has expired, run conclave doctor on a member's host instead.

      - alert: ConclaveCARotationUnfinished
        expr: time() - conclave_ca_rotation_start_timestamp_seconds > 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still trusts a CA that was replaced {{ $value | humanizeDuration }} ago"
          description: Renew the certificates that conclave cert ca status lists, then run conclave cert ca retire.

      - alert: ConclaveClusterSecretEnds
        expr: conclave_cluster_secret_expiration_timestamp_seconds - time() < 90 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster secret of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: An expired secret admits no new host. Run conclave cluster-secret rotate, and copy the new file to the hosts.

      - alert: ConclaveClusterSecretStale
        expr: max by (job, namespace) (conclave_cluster_conditions{code=~"cluster-secret|cluster-secret-unused"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster secret file of a member of {{ $labels.job }} is out of date"
          description: It cannot admit hosts or decrypt new backups. Run `conclave status`, which names the members and the remedy. After a rotation, copy the new file to the hosts.

      - alert: ConclaveClockDrift
        expr: abs(conclave_peer_clock_drift_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of member {{ $labels.To }} differs from that of {{ $labels.instance }} by {{ $value | humanizeDuration }}"
          description: Certificates and tokens expire early or late on that member. Synchronize the clocks of both hosts.

      - alert: ConclaveNoBackup
        expr: >
          sum by (job, namespace) (increase(grpc_server_handled_total{grpc_method="Snapshot", grpc_code="OK"}[15m])) == 0
          and on (job, namespace) conclave:up
          unless on (job, namespace) conclave_backup_interval_seconds
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: No snapshot of the cluster has been saved for a day
          description: Start the members with --backup-to, or check the timer or CronJob that runs `conclave snapshot save`, and the expiry of its client certificate.

      - alert: ConclaveBackupLate
        expr: time() - max by (job, namespace) (conclave_backup_last_success_timestamp_seconds) > on (job, namespace) max by (job, namespace) (conclave_backup_interval_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          # Without a backup, the value is the time since 1970.
          summary: "{{ if lt $value 1e9 }}The newest backup of the cluster is {{ $value | humanizeDuration }} old{{ else }}No backup of the cluster is known to have succeeded{{ end }}"
          description: A restore would lose more than --backup-every. `conclave doctor` and the leader's log show the cause and the newest backup.

      - alert: ConclaveBackupLagging
        expr: conclave_backup_lag_seconds > conclave_backup_max_loss_seconds
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Continuous backup on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind"
          description: A restore would lose more than --backup-max-loss. `conclave doctor` and the member's log show the cause.

      - alert: ConclaveBackupNotRestorable
        expr: conclave_backup_problems{kind=~"conflict|damaged|incomplete|missing|unconfirmed"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The backups of {{ $labels.instance }} may not restore the cluster's data ({{ $labels.kind }})"
          description: Run `conclave doctor`, which shows the cause and the remedy.

      - alert: ConclaveBackupFails
        expr: increase(conclave_backup_failures_total[2h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Backups on {{ $labels.instance }} are failing repeatedly"
          description: Check the member's log, and run `conclave doctor`.

      - alert: ConclaveAuditIncomplete
        expr: increase(conclave_audit_dropped_total[15m]) > 0 or increase(conclave_audit_write_failures_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} is missing records"
          description: Free space on its disk. With --audit-fail-closed, requests are rejected instead.

      - alert: ConclaveLogIncomplete
        expr: max by (job, namespace) (conclave_cluster_conditions{code="log-output-failing"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} cannot write its log"
          description: Run `conclave status`, which names the member and the output. Check the output's free space and permissions.

      # The next two alerts fire for whatever conclave status calls worse than Healthy, unless an alert above already
      # says it. So a new condition needs no new rule.
      - alert: ConclaveUnavailable
        expr: |
          max by (job, namespace, code) (conclave_cluster_conditions{severity="unavailable"})
          unless on (job, namespace) conclave_cluster_health{state=~"healthy|degraded"} == 1
          unless on (job, namespace) ALERTS{alertstate="firing", alertname=~"ConclaveNoLeader|ConclaveAlarm"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.job }} fail ({{ $labels.code }})"
          description: Run `conclave status`, which names the cause and its remedy.

      # The range bridges the moments in which a crashing member looks healthy.
      - record: conclave:serious_conditions
        expr: |
          max by (job, namespace, code) (
            conclave_cluster_conditions{severity=~"unknown|degraded|unavailable"}
            or max_over_time(conclave_cluster_conditions{severity=~"unknown|degraded|unavailable"}[1m])
            or conclave_cluster_conditions{severity=~"unknown|degraded|unavailable"} offset 1m
          )

      - alert: ConclaveUnhealthy
        expr: |
          conclave:serious_conditions
          unless (
            conclave:serious_conditions{code=~"member-unreachable|member-no-leader|no-leader|no-quorum"}
            and on (job, namespace) ALERTS{alertstate="firing", alertname=~"ConclaveMemberDown|ConclaveNoLeader"}
          )
          unless (
            conclave:serious_conditions{code=~"backup-.*"}
            and on (job, namespace) ALERTS{alertstate="firing", alertname=~"ConclaveBackup.*"}
          )
          unless (
            conclave:serious_conditions{code=~"disk-low|disk-full|database-near-quota|alarm-.*|nospace-.*"}
            and on (job, namespace) ALERTS{alertstate="firing", alertname=~"ConclaveDisk.*Full|ConclaveQuotaNearlyFull|ConclaveAlarm"}
          )
          unless on (job, namespace, code) ALERTS{alertstate="firing", alertname="ConclaveUnavailable"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is not healthy ({{ $labels.code }})"
          description: Run `conclave status`, which names the cause and its remedy. docs/reference/conditions.md lists the codes.
