# Prometheus alert rules. Scrape each cluster as a separate job named lockstep or lockstep-NAME.
# See docs/troubleshoot/alerts.md for the runbooks.
# To test the rules, run: promtool test rules alerts_test.yaml
groups:
  - name: lockstep
    rules:
      - alert: LockstepNodeDown
        expr: up{job=~"lockstep(-.+)?"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }}'
          description: 'The node is down, or its admin server is unreachable or rejecting the scrape.'
          runbook: docs/troubleshoot/alerts.md#lockstepnodedown
      - alert: LockstepNoLeader
        expr: |
          max by (job) (lockstep_leader) == 0 unless max by (job) (lockstep_ready) == 1
          or max by (job) (up{job=~"lockstep(-.+)?"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} has no leader'
          description: 'Clients cannot acquire or release locks. Current holders will lose their locks if the outage continues.'
          runbook: docs/troubleshoot/alerts.md#lockstepnoleader
      # Counting leaders detects rival clusters that cannot reach each other.
      - alert: LockstepSplitBrain
        expr: |
          max by (job, kind) (lockstep_split_brain) > 0
          or label_replace(sum by (job) (lockstep_leader) > 1, "kind", "rival_cluster", "", "")
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Split brain detected in {{ $labels.job }} ({{ $labels.kind }})'
          description: 'Two clients may be granted the same lock. Run lockstep status to identify the affected nodes.'
          runbook: docs/troubleshoot/alerts.md#lockstepsplitbrain
      - alert: LockstepNodeNotReady
        expr: lockstep_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is not ready'
          description: 'The node is running but cannot serve requests or write to disk. Run lockstep status for details.'
          runbook: docs/troubleshoot/alerts.md#lockstepnodenotready
      - alert: LockstepLeaderChanges
        expr: sum by (job) (increase(lockstep_leaderships_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.job }} had {{ $value | printf "%.0f" }} leader changes in 15 minutes'
          description: 'Each change briefly pauses requests. Check for slow disks, CPU saturation and packet loss.'
          runbook: docs/troubleshoot/alerts.md#lockstepleaderchanges
      - alert: LockstepPeerDisconnected
        expr: lockstep_peer_connected == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is disconnected from {{ $labels.peer }}'
          description: 'Fault tolerance is reduced until the nodes reconnect.'
          runbook: docs/troubleshoot/alerts.md#locksteppeerdisconnected
      - alert: LockstepNodeBehind
        expr: |
          max without (code, severity) (lockstep_problem{code="lagging"}) == 1
          or lockstep_lag_seconds > 30
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is lagging behind the leader'
          description: 'The node is overloaded, partitioned or catching up. Do not restart other nodes until it recovers.'
          runbook: docs/troubleshoot/alerts.md#lockstepnodebehind
      - alert: LockstepSlowHeartbeats
        expr: histogram_quantile(0.99, sum by (job, le) (rate(lockstep_heartbeat_duration_seconds_bucket[5m]))) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'p99 heartbeat latency in {{ $labels.job }} is {{ $value | humanizeDuration }}'
          description: 'The leader may be overloaded. Clients with short TTLs are at risk of losing their locks.'
          runbook: docs/troubleshoot/alerts.md#lockstepslowheartbeats
      - alert: LockstepSlowDisk
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(lockstep_log_write_duration_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'p99 disk write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}'
          description: 'Slow disks delay lock operations. The node halts if a write exceeds raft.write-deadline.'
          runbook: docs/troubleshoot/alerts.md#lockstepslowdisk
      - alert: LockstepDiskStalls
        expr: lockstep_problem{code=~"disk_slow|disk_stalled"} == 1
        labels:
          severity: warning
        annotations:
          summary: 'Disk writes on {{ $labels.instance }} are stalling'
          description: 'Stalls can trigger a leader change. The node halts if a write exceeds raft.write-deadline.'
          runbook: docs/troubleshoot/alerts.md#lockstepdiskstalls
      - alert: LockstepDiskFull
        expr: max without (code, severity) (lockstep_problem{code=~"disk_low|disk_full"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} is running out of disk space or inodes'
          description: 'The node will halt when the disk is full.'
          runbook: docs/troubleshoot/alerts.md#lockstepdiskfull
      - alert: LockstepNodeProblem
        expr: lockstep_problem{code=~"audit_failing|backup_failing|cluster_removed|config_invalid|restart_required|stale_addresses"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is reporting {{ $labels.code }}'
          description: 'Run lockstep status for details and a suggested fix.'
          runbook: docs/troubleshoot/alerts.md#lockstepnodeproblem
      - alert: LockstepDiskFillsUp
        expr: predict_linear(lockstep_disk_free_bytes[6h], 3 * 86400) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The disk on {{ $labels.instance }} is predicted to fill up within three days'
          description: 'The node will halt when the disk is full.'
          runbook: docs/troubleshoot/alerts.md#lockstepdiskfillsup
      - alert: LockstepCertificateExpires
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The {{ $labels.certificate }} certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'Schedule a renewal. The node will lose its connections when the certificate expires.'
          runbook: docs/troubleshoot/alerts.md#lockstepcertificateexpires
      - alert: LockstepCertificateExpiresSoon
        expr: lockstep_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The {{ $labels.certificate }} certificate on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'Renew it now. The node will lose its connections when the certificate expires.'
          runbook: docs/troubleshoot/alerts.md#lockstepcertificateexpiressoon
      - alert: LockstepPasswordExpires
        expr: min by (job, password_id) (lockstep_password_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Password {{ $labels.password_id }} in {{ $labels.job }} expires in {{ $value | humanizeDuration }}'
          description: 'Clients that use it will be unable to authenticate. Run lockstep passwords to find its owner.'
          runbook: docs/troubleshoot/alerts.md#locksteppasswordexpires
      - alert: LockstepNoBackup
        expr: time() - lockstep_last_backup_timestamp_seconds > 2 * lockstep_backup_interval_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has no recent backup'
          description: 'The node has missed at least two scheduled backups.'
          runbook: docs/troubleshoot/alerts.md#lockstepnobackup
      - alert: LockstepSessionsExpire
        expr: sum by (job) (increase(lockstep_sessions_ended_total{reason="expired"}[10m])) > 10
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | printf "%.0f" }} sessions in {{ $labels.job }} expired in the last 10 minutes'
          description: 'Clients are crashing or staying disconnected for longer than their TTL, and are losing their locks.'
          runbook: docs/troubleshoot/alerts.md#lockstepsessionsexpire
      # The next three alerts exclude paths listed in the alerts.ignore node option.
      - alert: LockstepLockStuck
        expr: max by (job, lock_namespace) (lockstep_oldest_blocking_grant_seconds) > 600
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'A lock in {{ $labels.lock_namespace }} has been held for {{ $value | humanizeDuration }} and is blocking requests'
          description: 'The holder may be hung. Find the lock with lockstep top, then run lockstep explain.'
          runbook: docs/troubleshoot/alerts.md#locksteplockstuck
      - alert: LockstepLongWait
        expr: max by (job, lock_namespace) (lockstep_oldest_wait_seconds) > 1800
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'A lock request in {{ $labels.lock_namespace }} has been waiting for {{ $value | humanizeDuration }}'
          description: 'The holder is stuck, the queue is too long, or the request is being starved.'
          runbook: docs/troubleshoot/alerts.md#locksteplongwait
      - alert: LockstepLeasesExpire
        expr: sum by (job, lock_namespace) (increase(lockstep_leases_expired_total[10m])) > 10
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | printf "%.0f" }} leases in {{ $labels.lock_namespace }} expired in the last 10 minutes'
          description: 'Holders are crashing or running past their TTL, and may still be working without a lock.'
          runbook: docs/troubleshoot/alerts.md#lockstepleasesexpire
      - alert: LockstepRequestsFail
        expr: |
          sum by (job, instance, protocol) (rate(lockstep_requests_total{outcome=~"failed|limited"}[2m]))
            / sum by (job, instance, protocol) (rate(lockstep_requests_total[2m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of {{ $labels.protocol }} requests to {{ $labels.instance }} are failing'
          description: 'The node cannot reach the leader, or clients are exceeding a quota or limit.'
          runbook: docs/troubleshoot/alerts.md#locksteprequestsfail
      # In the next two alerts, "for" is longer than the query window so that a single typo cannot trigger them.
      - alert: LockstepLoginsFail
        expr: sum by (job, protocol) (increase(lockstep_failed_logins_total[10m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Repeated {{ $labels.protocol }} authentication failures in {{ $labels.job }}'
          description: 'A client is using invalid, expired or revoked credentials. Check the node logs for its address.'
          runbook: docs/troubleshoot/alerts.md#locksteploginsfail
      - alert: LockstepRedisCommandsRejected
        expr: |
          sum by (job, reason) (increase(lockstep_redis_errors_total{reason=~"unknown_command|unsupported|invalid|forbidden"}[10m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.job }} is rejecting Redis commands ({{ $labels.reason }})'
          description: 'Some libraries mistake these errors for a held lock, so jobs may not be running. Check the node logs.'
          runbook: docs/troubleshoot/alerts.md#locksteprediscommandsrejected
      - alert: LockstepWaitsTimeOut
        expr: |
          sum by (job, lock_namespace) (rate(lockstep_waits_failed_total{reason="wait_timed_out"}[10m]))
            / sum by (job, lock_namespace) (rate(lockstep_acquire_duration_seconds_count[10m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Many lock requests in {{ $labels.lock_namespace }} are timing out'
          description: 'There is more than one timeout for every ten grants. Check for long hold times and high contention.'
          runbook: docs/troubleshoot/alerts.md#lockstepwaitstimeout
      - alert: LockstepManyWaiters
        expr: max by (job) (lockstep_waiters) > 1000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | printf "%.0f" }} requests are waiting for locks in {{ $labels.job }}'
          description: 'A holder may be stuck, or many clients are contending for a few locks.'
          runbook: docs/troubleshoot/alerts.md#lockstepmanywaiters
      - alert: LockstepRejectedTokens
        expr: sum by (job, command) (increase(lockstep_rejected_tokens_total[10m])) > 10
        labels:
          severity: warning
        annotations:
          summary: 'Clients of {{ $labels.job }} are using stale fencing tokens'
          description: 'The cluster rejected {{ $labels.command }} requests from clients that no longer hold the lock.'
          runbook: docs/troubleshoot/alerts.md#locksteprejectedtokens
      - alert: LockstepRunFailed
        expr: time() - max by (job, lock_namespace) (max_over_time(lockstep_last_failed_run_timestamp_seconds[1h])) < 3600
        labels:
          severity: warning
        annotations:
          summary: 'A run-once job in {{ $labels.lock_namespace }} failed or was interrupted {{ $value | humanizeDuration }} ago'
          description: 'The run will not be retried automatically. Find it with lockstep runs.'
          runbook: docs/troubleshoot/alerts.md#locksteprunfailed
      - alert: LockstepNearLimit
        expr: max by (job, limit) (100 * lockstep_capacity_used / lockstep_capacity_limit) >= 80
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.job }} is at {{ $value | printf "%.0f" }}% of its {{ $labels.limit }} limit'
          description: 'Requests will be rejected at 100%. Run lockstep status to see the largest consumer and a suggested fix.'
          runbook: docs/troubleshoot/alerts.md#lockstepnearlimit
      - alert: LockstepFewFileDescriptors
        expr: process_open_fds{job=~"lockstep(-.+)?"} / process_max_fds{job=~"lockstep(-.+)?"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is running out of file descriptors'
          description: 'At the limit, the node rejects connections and may be unable to write its Raft log.'
          runbook: docs/troubleshoot/alerts.md#lockstepfewfiledescriptors
      - alert: LockstepBug
        expr: sum by (job, instance) (increase(lockstep_bugs_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'A request to {{ $labels.instance }} failed with an internal error'
          description: 'The node is still running. Please file a bug report and include its log.'
          runbook: docs/troubleshoot/alerts.md#lockstepbug
      # The remaining alerts apply only to federations. See docs/operate/sharding.md.
      - alert: LockstepRangeWithoutOwner
        expr: max by (federation, owner) (lockstep_routes_transferred_number) > max by (federation, owner) (lockstep_routes_known_number)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'A range move to cluster {{ $labels.owner }} in {{ $labels.federation }} is incomplete'
          description: 'No cluster is serving the range. Run lockstep routes sync to finish the move.'
          runbook: docs/troubleshoot/alerts.md#locksteprangewithoutowner
      - alert: LockstepClusterInactive
        expr: max by (job, federation) (lockstep_routes_active) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} in federation {{ $labels.federation }} is inactive'
          description: 'A new, wiped or restored cluster must be added or activated. Run lockstep routes for instructions.'
          runbook: docs/troubleshoot/alerts.md#lockstepclusterinactive
