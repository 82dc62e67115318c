# Alert rules for Prometheus, for one cluster. Every node must be scraped, with the job name "campanile".
# docs/operations/monitoring.md explains the setup. Severity "page": jobs do not run, or run late. "ticket": look at it
# today.
groups:
  - name: campanile-jobs
    rules:
      - alert: CampanileJobsLate
        expr: histogram_quantile(0.99, sum by (le) (rate(campanile_lateness_commit_seconds_bucket[5m]))) > 5
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "The leader decides firings {{ $value | humanizeDuration }} late."
          description: >-
            Check the CPU load and the disk of the leader, which `campanile cluster status` names.
            `campanile outage ls` lists times in which no job could start.

      - alert: CampanileScheduleUnhealthy
        # Without the reason, which can change while the problem lasts. A node without a majority has old data.
        expr: >-
          max by (namespace, schedule)
          (campanile_schedule_health{state="unhealthy"} unless on (instance) campanile_has_quorum == 0) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.schedule }} does not do its work."
          description: "`campanile status` has the reason and the next step."

      - alert: CampanileDeadLettersGrow
        expr: max(delta(campanile_dead_letters[1h])) > 20
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} more runs failed for good within an hour and wait for a decision."
          description: >-
            Look for a common cause with `campanile dead-letter ls`. Then run them again or discard them. The list keeps the
            newest 10,000.

      - alert: CampanileQueueWaits
        expr: max by (queue) (campanile_queue_oldest_seconds) > 600
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "No worker has taken the next run of queue {{ $labels.queue }} for {{ $value | humanizeDuration }}."
          description: >-
            Start a worker for this queue, or more of them. `campanile queue ls` shows if the queue is paused or at its limit.

      - alert: CampanileWorkerAway
        expr: max by (queue) (campanile_workers_away) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Workers of queue {{ $labels.queue }} that are away: {{ $value }}."
          description: >-
            `campanile worker ls` names them. Start the worker again. If its machine is gone for good, run
            `campanile worker forget NAME`.

      - alert: CampanileJobsStartLate
        # Only the node that grants a lease counts it, so take the sum. `for` is longer than the range, so that one late firing
        # causes no alert.
        expr: histogram_quantile(0.9, sum by (le) (rate(campanile_firing_start_delay_seconds_bucket[15m]))) > 300
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "A tenth of the firings start on a worker more than {{ $value | humanizeDuration }} late."
          description: >-
            `campanile queue ls` shows where they wait. Start more workers, or raise the limits of the queue. If schedules have a
            `jitter` of more than 5 minutes, raise the limit of this rule.

      - alert: CampanileQueueLong
        expr: max by (queue) (campanile_queue_depth) > 1000
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} runs wait in queue {{ $labels.queue }}."
          description: >-
            The workers are too slow for the schedules. Start more of them, or raise the limits of the queue.

      - alert: CampanileTimersNearLimit
        expr: max(campanile_timers_fill_ratio) > 0.8
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Timers use {{ $value | humanizePercentage }} of their limit. At the limit, new ones are refused."
          description: >-
            Look for a paused schedule or one without workers: its timers wait. Otherwise raise `timers.max_size` or
            `timers.max_namespace_size` on every node, if the nodes have the memory.

      - alert: CampanileBackupOld
        expr: >-
          min(campanile_backup_age_seconds) > 26 * 3600
          or (0 * count(campanile_ledger_bytes) unless count(campanile_backup_age_seconds))
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ if $value }}The newest backup is {{ $value | humanizeDuration }} old.{{ else }}The cluster has no backup.{{ end }}"
          description: >-
            No schedule with the target `backup` has succeeded for 26 hours. Create one, or read the reason in its last firing.

      - alert: CampanileHostDoesNotAnswer
        expr: max(campanile_circuits_open) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Webhook hosts that have not answered for 15 minutes: {{ $value }}."
          description: >-
            `campanile cluster hosts` names them. Their runs are sent when they answer again.

      - alert: CampanileNotificationsFail
        expr: sum(increase(campanile_notifications_total{outcome=~"failed|given_up"}[1h])) > 3
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Messages about failed jobs do not reach their recipients."
          description: >-
            The log of the leader names the recipient and the error. Messages are sent again for 24 hours.

  - name: campanile-cluster
    rules:
      - alert: CampanileNoLeader
        expr: sum(campanile_has_quorum) == 0 or absent(campanile_has_quorum)
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The cluster has no leader with a majority, so no jobs run."
          description: >-
            Start the stopped nodes; `campanile cluster status` shows which ones are missing. No data is lost. Missed runs
            follow the `catch_up` rule of their schedule.

      - alert: CampanileLedgersDiffer
        expr: max(campanile_ledger_mismatches) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The ledgers of two nodes differ, so one of them may lose or repeat runs."
          description: >-
            Start all nodes, and delete no data. `campanile cluster status` names the nodes. See "The ledgers of two nodes
            differ" in the manual.

      - alert: CampanileStatesDiffer
        expr: max(campanile_state_mismatches) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Two nodes have different data after the same log entry."
          description: >-
            `campanile cluster status` names the nodes. See "The states of two nodes differ" in the manual.

      - alert: CampanileClockStopsJobs
        expr: max(campanile_clock_jumps) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The clock of a node is far ahead, so no jobs run."
          description: >-
            Repair the clock of that machine. `campanile cluster status` names it, and says what to do if the clock is right.

      - alert: CampanileNodeDown
        expr: up{job="campanile"} == 0 or campanile_has_quorum == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Node {{ $labels.instance }} is down or has no connection to the others."
          description: >-
            Read the log of the node. The others continue, but one more failure can stop the cluster.

      - alert: CampanileDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (instance, le) (rate(campanile_log_sync_seconds_bucket[5m]))) > 0.1
          or max by (instance) (campanile_disk_hanging) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} needs more than 0.1 s for a write, or hangs."
          description: >-
            Look for other programs that write to this disk. Move the node to a faster disk if it stays slow.

      - alert: CampanileDiskGuard
        expr: max by (instance) (campanile_disk_guard) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full, so the node accepts no changes."
          description: >-
            Make room. The node accepts changes again by itself. With less than half of `watchdog.min_free_disk`, no new runs
            start while this node is the leader.

      - alert: CampanileDiskFull
        expr: campanile_disk_free_bytes < 2e9
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left."
          description: >-
            Make room: below `watchdog.min_free_disk`, the node accepts no changes. `ledger.max_bytes` limits the history.

      - alert: CampanileLeaderChanges
        expr: sum(increase(campanile_leader_changes_total[1h])) > 5
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The leader changed {{ $value | printf \"%.0f\" }} times within an hour."
          description: >-
            Look at the disks first: a disk that needs more than 50 ms for a write can cause elections. Then check the network.

      - alert: CampanileClockDiffers
        expr: abs(campanile_clock_offset_seconds) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value }} s from most other nodes."
          description: >-
            Repair the time synchronization (NTP) of that machine.

      - alert: CampanileCertificateExpires
        expr: >-
          min by (instance, certificate) (campanile_certificate_expiry_timestamp_seconds) - time()
          and min by (instance, certificate) (campanile_certificate_renewal_timestamp_seconds) < time()
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: >-
            Make a new one with `campanile cert node HOST --force`, and copy it to the node. No restart is needed. With an
            expired certificate, the node loses its connection to the others. If `campanile cluster status` says that the CA
            expires, rotate the CA instead.
