# promtool test rules alerts_timing_test.yaml: the alerts that depend on timing, at Prometheus's default interval.
# Each query asks whether an alert has fired at any time until then.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a standby of three voters stops
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x20}
      - {series: 'up{job="conclave", instance="standby"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="degraded"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", instance="m1", member_id="d"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m1", member_id="d"}', values: 0x20}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk"}[1h]))', eval_time: 20m, exp_samples: []}

  - name: a standby of one voter stops
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="standby"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m1"}', values: 0x20}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="degraded"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", instance="m1", member_id="d"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m1", member_id="d"}', values: 0x20}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk"}[1h]))', eval_time: 20m, exp_samples: []}

  - name: one of three voters stops beside two standbys
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x4 0x15}
      - {series: 'up{job="conclave", instance="standby1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="standby2"}', values: 1x20}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m1"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="degraded"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", instance="m1", member_id="c"}', values: 0x4 1x15}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m1", member_id="c"}', values: 0x4 1x15}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 6m, exp_samples: []}
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 7m, exp_samples: [{labels: '{}', value: 1}]}

  - name: two of three voters stop
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x4 0x15}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m1"}', values: 1x4 0x15}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="degraded"}', values: 0x20}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 1x4 0x15}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}

  - name: all members of a second cluster in the job stop
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 1x20}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", instance="m1", member_id="a"}', values: 0x20}
      - {series: 'up{job="conclave", instance="other"}', values: 1x4 0x15}
      - {series: 'conclave_answers_bytes{job="conclave", instance="other"}', values: 0x4 stale}
      - {series: 'conclave_cluster_member_unreachable{job="conclave", instance="other", member_id="z"}', values: 0x4 stale}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 6m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a rolling reboot in which each host misses two scrapes, while a standby is stopped
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x4 0 0 1x13}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x6 0 0 1x11}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x8 0 0 1x9}
      - {series: 'up{job="conclave", instance="standby"}', values: 0x20}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m1"}', values: 1x4 stale _ 0x3 1x9}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="degraded"}', values: 1x4 stale _ 1x13}
      - {series: 'conclave_cluster_health{job="conclave", instance="m1", state="healthy"}', values: 0x4 stale _ 0x13}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m1", member_id="b"}', values: 0x4 stale _ 1 1 0x11}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m1", member_id="c"}', values: 0x4 stale _ 0 0 1 1 0x9}
      - {series: 'conclave_cluster_failures_tolerated{job="conclave", instance="m2"}', values: 1x4 0 0 stale _ 0 0 1x9}
      - {series: 'conclave_cluster_health{job="conclave", instance="m2", state="degraded"}', values: 1x6 stale _ 1x11}
      - {series: 'conclave_cluster_health{job="conclave", instance="m2", state="healthy"}', values: 0x6 stale _ 0x11}
      - {series: 'conclave_cluster_voter_down{job="conclave", instance="m2", member_id="a"}', values: 0x4 1 1 stale _ 0x11}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 20m, exp_samples: []}

  - name: a rolling reboot in which each host misses one scrape, and no member reports its health
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x4 0 1x14}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x5 0 1x13}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x6 0 1x12}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveQuorumAtRisk", alertstate="firing"}[1h]))', eval_time: 20m, exp_samples: []}

  - name: planned restarts of the leader
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'etcd_server_leader_changes_seen_total{job="conclave", instance="m1"}', values: 1 2 3 4 5 5x15}
      - {series: 'conclave_unplanned_elections_total{job="conclave", instance="m1"}', values: 0x20}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveLeaderChanges"}[1h]))', eval_time: 20m, exp_samples: []}

  - name: two unplanned elections, and later a third
    interval: 1m
    input_series:
      - {series: 'up{job="conclave", instance="m1"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m2"}', values: 1x20}
      - {series: 'up{job="conclave", instance="m3"}', values: 1x20}
      - {series: 'conclave_unplanned_elections_total{job="conclave", instance="m1"}', values: 0 1x19}
      - {series: 'conclave_unplanned_elections_total{job="conclave", instance="m2"}', values: 0 0 1x18}
      - {series: 'conclave_unplanned_elections_total{job="conclave", instance="m3"}', values: 0x8 1x11}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveLeaderChanges"}[1h]))', eval_time: 8m, exp_samples: []}
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveLeaderChanges", alertstate="firing"}[1h]))', eval_time: 14m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a crashing member looks healthy at every other scrape
    interval: 1m
    input_series:
      - {series: 'conclave_cluster_conditions{job="conclave", instance="m1", code="member-unreachable", severity="degraded"}', values: 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveUnhealthy", alertstate="firing"}[1h]))', eval_time: 12m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a member could not restart
    interval: 1m
    input_series:
      - {series: 'conclave_cluster_conditions{job="conclave", instance="m1", code="restart-blocked", severity="warning"}', values: 1x20}
    promql_expr_test:
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveRestartBlocked", alertstate="firing"}[1h]))', eval_time: 4m, exp_samples: []}
      - {expr: 'group(max_over_time(ALERTS{alertname="ConclaveRestartBlocked", alertstate="firing"}[1h]))', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
