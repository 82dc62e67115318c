# Tests of alerts.yaml: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: no alert fires for a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{job="campanile", instance="node1"}', values: 1x2000}
      - {series: 'campanile_has_quorum{instance="node1"}', values: 1x2000}
      - {series: 'campanile_clock_jumps{instance="node1"}', values: 0x2000}
      - {series: 'campanile_ledger_mismatches{instance="node1"}', values: 0x2000}
      - {series: 'campanile_state_mismatches{instance="node1"}', values: 0x2000}
      - {series: 'campanile_clock_offset_seconds{instance="node1"}', values: 0.01x2000}
      - {series: 'campanile_leader_changes_total{instance="node1"}', values: 3x2000}
      - {series: 'campanile_disk_free_bytes{instance="node1"}', values: 9000000000x2000}
      - {series: 'campanile_disk_guard{instance="node1"}', values: 0x2000}
      - {series: 'campanile_disk_hanging{instance="node1"}', values: 0x2000}
      - {series: 'campanile_log_sync_seconds_bucket{instance="node1", le="0.01"}', values: 0+60x2000}
      - {series: 'campanile_log_sync_seconds_bucket{instance="node1", le="+Inf"}', values: 0+60x2000}
      - {series: 'campanile_certificate_expiry_timestamp_seconds{instance="node1", certificate="peer"}', values: 1200000x2000}
      - {series: 'campanile_certificate_renewal_timestamp_seconds{instance="node1", certificate="peer"}', values: 1000000x2000}
      - {series: 'campanile_lateness_commit_seconds_bucket{instance="node1", le="0.1"}', values: 0+600x2000}
      - {series: 'campanile_lateness_commit_seconds_bucket{instance="node1", le="+Inf"}', values: 0+600x2000}
      - {series: 'campanile_schedule_health{instance="node1", namespace="shop", schedule="sync", state="held"}', values: 1x2000}
      - {series: 'campanile_dead_letters{instance="node1"}', values: 7x2000}
      - {series: 'campanile_queue_oldest_seconds{instance="node1", queue="default"}', values: 2x2000}
      - {series: 'campanile_queue_depth{instance="node1", queue="default"}', values: 10x2000}
      - {series: 'campanile_workers_away{instance="node1", queue="default"}', values: 0x2000}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="1"}', values: 0+60x2000}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="+Inf"}', values: 0+60x2000}
      - {series: 'campanile_circuits_open{instance="node1"}', values: 0x2000}
      - {series: 'campanile_notifications_total{instance="node1", outcome="sent"}', values: 0+1x2000}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 1h, exp_samples: []}
      - {expr: ALERTS, eval_time: 30h, exp_samples: []}

  - name: every alert fires for its problem
    interval: 1m
    input_series:
      - {series: 'up{job="campanile", instance="node1"}', values: 0x2000}
      - {series: 'campanile_has_quorum{job="campanile", instance="node1"}', values: 0x2000}
      - {series: 'campanile_clock_jumps{instance="node1"}', values: 1x2000}
      - {series: 'campanile_ledger_mismatches{instance="node1"}', values: 1x2000}
      - {series: 'campanile_state_mismatches{instance="node1"}', values: 1x2000}
      - {series: 'campanile_clock_offset_seconds{instance="node1"}', values: -0.6x2000}
      - {series: 'campanile_leader_changes_total{instance="node1"}', values: 0+1x2000}
      - {series: 'campanile_disk_free_bytes{instance="node1"}', values: 900000000x2000}
      - {series: 'campanile_disk_guard{instance="node1"}', values: 1x2000}
      - {series: 'campanile_disk_hanging{instance="node1"}', values: 1x2000}
      - {series: 'campanile_certificate_expiry_timestamp_seconds{instance="node1", certificate="peer"}', values: 1200000x2000}
      - {series: 'campanile_certificate_renewal_timestamp_seconds{instance="node1", certificate="peer"}', values: 0x2000}
      - {series: 'campanile_lateness_commit_seconds_bucket{instance="node1", le="0.1"}', values: 0x2000}
      - {series: 'campanile_lateness_commit_seconds_bucket{instance="node1", le="10"}', values: 0+60x2000}
      - {series: 'campanile_lateness_commit_seconds_bucket{instance="node1", le="+Inf"}', values: 0+60x2000}
      - {series: 'campanile_schedule_health{instance="node2", namespace="shop", schedule="sync", state="unhealthy"}', values: 1x2000}
      - {series: 'campanile_dead_letters{instance="node1"}', values: 0+1x2000}
      - {series: 'campanile_queue_oldest_seconds{instance="node1", queue="default"}', values: 700x2000}
      - {series: 'campanile_queue_depth{instance="node1", queue="default"}', values: 1001x2000}
      - {series: 'campanile_workers_away{instance="node1", queue="default"}', values: 1x2000}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="300"}', values: 0x2000}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="900"}', values: 0+1x2000}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="+Inf"}', values: 0+1x2000}
      - {series: 'campanile_circuits_open{instance="node1"}', values: 1x2000}
      - {series: 'campanile_notifications_total{instance="node1", outcome="given_up"}', values: 0+1x2000}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="CampanileCertificateExpires"}', value: 1}
          - {labels: '{alertname="CampanileClockDiffers"}', value: 1}
          - {labels: '{alertname="CampanileClockStopsJobs"}', value: 1}
          - {labels: '{alertname="CampanileDeadLettersGrow"}', value: 1}
          - {labels: '{alertname="CampanileDiskFull"}', value: 1}
          - {labels: '{alertname="CampanileDiskGuard"}', value: 1}
          - {labels: '{alertname="CampanileDiskSlow"}', value: 1}
          - {labels: '{alertname="CampanileHostDoesNotAnswer"}', value: 1}
          - {labels: '{alertname="CampanileJobsLate"}', value: 1}
          - {labels: '{alertname="CampanileJobsStartLate"}', value: 1}
          - {labels: '{alertname="CampanileLeaderChanges"}', value: 1}
          - {labels: '{alertname="CampanileLedgersDiffer"}', value: 1}
          - {labels: '{alertname="CampanileNoLeader"}', value: 1}
          - {labels: '{alertname="CampanileNodeDown"}', value: 1}
          - {labels: '{alertname="CampanileNotificationsFail"}', value: 1}
          - {labels: '{alertname="CampanileQueueLong"}', value: 1}
          - {labels: '{alertname="CampanileQueueWaits"}', value: 1}
          - {labels: '{alertname="CampanileScheduleUnhealthy"}', value: 1}
          - {labels: '{alertname="CampanileStatesDiffer"}', value: 1}
          - {labels: '{alertname="CampanileWorkerAway"}', value: 1}

  - name: a worker that is away causes one alert, although every node reports it, and only while it lasts
    interval: 1m
    input_series:
      - {series: 'campanile_workers_away{instance="node1", queue="gpu"}', values: 1x10 0x10}
      - {series: 'campanile_workers_away{instance="node2", queue="gpu"}', values: 1x10 0x10}
      - {series: 'campanile_workers_away{instance="node1", queue="default"}', values: 0x20}
    alert_rule_test:
      - {alertname: CampanileWorkerAway, eval_time: 4m, exp_alerts: []}
      - alertname: CampanileWorkerAway
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, queue: gpu}
            exp_annotations:
              summary: "Workers of queue gpu that are away: 1."
              description: >-
                `campanile worker ls` names them. Start the worker again. If its machine is gone for good, run
                `campanile worker forget NAME`.
      - {alertname: CampanileWorkerAway, eval_time: 12m, exp_alerts: []}

  - name: an unhealthy schedule has one alert for all its reasons, and none from a node that is cut off
    interval: 1m
    input_series:
      - {series: 'campanile_schedule_health{instance="node1", schedule="a", state="unhealthy", reason="stuck"}', values: 1x4 stale}
      - {series: 'campanile_schedule_health{instance="node1", schedule="a", state="unhealthy", reason="failed"}', values: _x5 1x4 stale}
      - {series: 'campanile_schedule_health{instance="node2", schedule="a", state="unhealthy", reason="undecided"}', values: 1x20}
      - {series: 'campanile_has_quorum{instance="node2"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertstate) (ALERTS{alertname="CampanileScheduleUnhealthy"})
        eval_time: 5m
        exp_samples: [{labels: '{alertstate="firing"}', value: 1}]
      - {expr: 'ALERTS{alertname="CampanileScheduleUnhealthy"}', eval_time: 11m, exp_samples: []}

  - name: timers near their limit cause one alert for all nodes
    interval: 1m
    input_series:
      - {series: 'campanile_timers_fill_ratio{instance="node1"}', values: 0.8x9 0.9x10}
      - {series: 'campanile_timers_fill_ratio{instance="node2"}', values: 0.8x9 0.9x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="CampanileTimersNearLimit"}', eval_time: 9m, exp_samples: []}
      - expr: ALERTS{alertname="CampanileTimersNearLimit"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="CampanileTimersNearLimit", alertstate="firing", severity="ticket"}', value: 1}

  - name: a daily backup that is left out causes one alert
    interval: 1h
    input_series:
      - {series: 'campanile_backup_age_seconds{instance="node1"}', values: 0+3600x24 0+3600x30}
      - {series: 'campanile_backup_age_seconds{instance="node2"}', values: 0+3600x24 0+3600x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="CampanileBackupOld"}', eval_time: 24h, exp_samples: []}
      - expr: count(ALERTS{alertname="CampanileBackupOld"})
        eval_time: 52h
        exp_samples: [{value: 1}]

  - name: a cluster without a backup schedule causes one alert
    interval: 1m
    input_series:
      - {series: 'campanile_ledger_bytes{instance="node1"}', values: 1000x20}
      - {series: 'campanile_ledger_bytes{instance="node2"}', values: 1000x20}
    promql_expr_test:
      - expr: count(ALERTS{alertname="CampanileBackupOld", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{value: 1}]

  - name: one firing that starts late causes no alert
    interval: 1m
    input_series:
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="300"}', values: 0x60}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="900"}', values: 0x5 1x55}
      - {series: 'campanile_firing_start_delay_seconds_bucket{instance="node1", le="+Inf"}', values: 0x5 1x55}
    promql_expr_test:
      - expr: count by (alertstate) (count_over_time(ALERTS{alertname="CampanileJobsStartLate"}[1h]))
        eval_time: 1h
        exp_samples:
          - {labels: '{alertstate="pending"}', value: 1}

  - name: alerts of the cluster fire when no node is monitored
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="CampanileNoLeader", alertstate="firing", severity="page"}', value: 1}
