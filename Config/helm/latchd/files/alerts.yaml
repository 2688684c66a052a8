# Prometheus alert rules for latchd. The job may have any name. Its label `cluster` keeps several clusters apart.
# `runbook` names the remedy in the manual, which the package has in /usr/share/doc/latchd.
groups:
  - name: latchd
    rules:
      - alert: LatchdNoLeader
        # If no target answers, the job counts by its name, or by its metrics of the last day.
        expr: >-
          max by (job, cluster) (latchd_raft_leader_known) == 0
          or max by (job, cluster) (up{job=~".*latchd.*"}) == 0
          or (max by (job, cluster) (up) == 0 and on (job, cluster) max_over_time(latchd_raft_leader_known[1d]))
          or (absent(latchd_raft_leader_known) unless on () up{job=~".*latchd.*"}
          unless on () (up and on (job, cluster) max_over_time(latchd_raft_leader_known[1d])))
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: No node that answers knows a leader; nobody gets or keeps a latch.
          runbook: Runbooks.md#two-nodes-are-down
      - alert: LatchdNoQuorum
        expr: max by (job, cluster) (latchd_check_passing{check="quorum"}) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: No node sees a majority of the cluster.
          runbook: Runbooks.md#two-nodes-are-down
      - alert: LatchdNoCommit
        expr: max by (job, cluster) (latchd_problem{kind="commit"}) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: The cluster has a leader, but no majority stores its entries.
          runbook: Runbooks.md#the-disk-hangs
      - alert: LatchdStateDiffers
        expr: latchd_problem{kind="state"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and a peer have different states."
          runbook: Runbooks.md#a-node-has-another-state
      - alert: LatchdRival
        expr: latchd_problem{kind="rival"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} meets another cluster of its name."
          runbook: Runbooks.md#split-brain
      - alert: LatchdClientsRefused
        expr: latchd_problem{kind="clients"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns new clients away."
          runbook: Runbooks.md#calls-fail-or-are-slow
      - alert: LatchdNodeDown
        # Uses the other nodes' links: a node that only Prometheus cannot reach is not down.
        expr: max by (job, cluster, peer) (latchd_peer_connected) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "No other node reaches node {{ $labels.peer }}; one more may stop the cluster."
          runbook: Runbooks.md#one-node-is-down
      - alert: LatchdNodeNotReady
        expr: min by (job, cluster, instance) (latchd_check_passing) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is up and does not serve; its /readyz?verbose says why."
          runbook: Runbooks.md#alerts
      - alert: LatchdFlappingNode
        # Each good moment restarts the `for` of the other alerts.
        expr: >-
          max by (job, cluster, instance) (changes(latchd_check_passing[10m])) > 6
          or max by (job, cluster, instance) (changes(process_start_time_seconds[10m])
          and on (job, cluster, instance) max_over_time(latchd_build_info[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted or failed a check more than three times in ten minutes."
          runbook: Runbooks.md#one-node-is-down
      - alert: LatchdTargetsWrong
        # The four cases: a living node is not scraped, two clusters have the same labels, all targets of a cluster
        # have vanished, and the targets are no nodes.
        expr: >-
          max by (job, cluster) (sum without (peer) (latchd_peer_connected)) + 1
          - count by (job, cluster) (latchd_build_info) > 0
          or count by (job, cluster) (latchd_build_info) - max by (job, cluster) (sum without (standing) (latchd_members)) > 0
          or (max by (job, cluster) (max_over_time(latchd_build_info[1d])) unless on (job, cluster) up)
          or (max by (job, cluster) (up{job="latchd"}) == 1 unless on (job, cluster) latchd_build_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus does not read exactly the nodes of this cluster, so other alerts may be missing.
          runbook: Runbooks.md#alerts
      - alert: LatchdFlappingLeader
        # Uses the median node: a node that restarts often counts its first leader each time.
        expr: >-
          quantile by (job, cluster) (0.5,
          increase(latchd_raft_leader_changes_total[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader changed more than three times in ten minutes.
          runbook: Runbooks.md#alerts
      - alert: LatchdDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, cluster, instance, le)
          (rate(latchd_persist_duration_seconds_bucket[5m]))) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Writes of {{ $labels.instance }} take more than 100 ms; grants and elections are slow."
          runbook: Runbooks.md#the-disk-hangs
      - alert: LatchdDiskStuck
        expr: latchd_disk_wait_seconds > 2
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not answer."
          runbook: Runbooks.md#the-disk-hangs
      - alert: LatchdCertificateEnds
        # After the end no new connection begins. Nodes without the first metric warn 60 days before.
        expr: >-
          latchd_certificates_ending > 0
          or (latchd_certificate_seconds < 5184000 unless latchd_certificates_ending)
        labels: {severity: warning}
        annotations:
          summary: "A certificate that {{ $labels.instance }} depends on ends soon."
          runbook: Runbooks.md#rotate-certificates
      - alert: LatchdPeerBehind
        expr: latchd_peer_lag_entries > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is far behind the leader."
          runbook: Runbooks.md#one-node-is-down
      - alert: LatchdNearLimit
        expr: >-
          latchd_sessions / latchd_sessions_limit > 0.8
          or latchd_acquisitions / latchd_acquisitions_limit > 0.8
          or latchd_renewal_demand / latchd_renewal_demand_limit > 0.8
          or latchd_etcd_keys / latchd_etcd_keys_limit > 0.8
          or latchd_pending_calls / latchd_pending_calls_limit > 0.8
          or latchd_event_streams / latchd_event_streams_limit > 0.8
          or latchd_client_connections / latchd_client_connections_limit > 0.8
          or (process_open_fds and latchd_sessions_limit) / process_max_fds > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near one of its limits."
          runbook: Runbooks.md#calls-fail-or-are-slow
      - alert: LatchdFailoverGap
        expr: >-
          histogram_quantile(0.99, max by (job, cluster, le)
          (increase(latchd_failover_gap_seconds_bucket[15m]))) > 60
        labels: {severity: warning}
        annotations:
          summary: Latches stay without a living holder for more than a minute.
          runbook: Runbooks.md#alerts
      - alert: LatchdTooFewVoters
        expr: >-
          max by (job, cluster) (latchd_voters_wanted - ignoring (standing) latchd_members{standing="voter"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The cluster has fewer voters than it wants, so it survives fewer losses.
          runbook: Runbooks.md#alerts
      - alert: LatchdCallsFail
        # Other codes are answers to the client's own request, such as a held latch or a missing right.
        expr: >-
          sum by (job, cluster, instance)
          (rate(latchd_grpc_calls_total{code=~"UNAVAILABLE|RESOURCE_EXHAUSTED|INTERNAL|UNKNOWN|DATA_LOSS"}[5m]))
          / sum by (job, cluster, instance) (rate(latchd_grpc_calls_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the calls to {{ $labels.instance }} fail."
          runbook: Runbooks.md#calls-fail-or-are-slow
      - alert: LatchdCallsSlow
        # These calls never wait for a holder.
        expr: >-
          histogram_quantile(0.99, sum by (job, cluster, instance, le) (rate(latchd_grpc_call_duration_seconds_bucket{
          method=~".*/(GrantLease|OpenSession|Release|Publish|CheckToken|LeaseGrant|Txn|Unlock|Create)"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.instance }} take more than half a second."
          runbook: Runbooks.md#calls-fail-or-are-slow
      - alert: LatchdCertificateUnusable
        expr: latchd_certificate_unusable == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its new certificate files, and would not start with them."
          runbook: Runbooks.md#rotate-certificates
      - alert: LatchdTrustDiffers
        # They differ for a while in each step of a rotation.
        expr: max by (job, cluster) (latchd_trusted_cas_digest) - min by (job, cluster) (latchd_trusted_cas_digest) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The nodes trust different CAs, so a retired key may still work; latchctl status says more.
          runbook: Runbooks.md#rotate-certificates
      - alert: LatchdRotationOpen
        expr: max by (job, cluster) (latchd_trusts_old_ca) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The old keys of a rotation still work; latchctl status names the nodes that take them.
          runbook: Runbooks.md#rotate-certificates
      - alert: LatchdBackupOld
        # A node forgets its last backup when it starts, but Prometheus remembers it.
        expr: time() - max by (job, cluster) (max_over_time(latchd_backup_timestamp_seconds[2d])) > 172800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Nobody has made a backup for two days.
          runbook: Runbooks.md#back-up
      - alert: LatchdJobViolated
        # Only nodes that are up to date have these metrics. While no node has them, a firing alert stays.
        expr: >-
          max by (job, cluster, latch_namespace, latch, kind) (latchd_job_violated) > 0
          or max by (job, cluster, kind) (latchd_unnamed_job_violations) > 0
          or (max by (job, cluster, latch_namespace, latch, kind) (ALERTS{alertname="LatchdJobViolated", alertstate="firing"})
          and on (job, cluster) up unless on (job, cluster) latchd_unnamed_job_violations)
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ if $labels.latch }}The latch {{ printf "%s/%s" $labels.latch_namespace $labels.latch | printf "%q" }}
            {{- else }}A latch that Prometheus may not observe{{ end }}
            {{ if eq $labels.kind "failed" }}has{{ else }}is{{ end }} {{ $labels.kind }}; latchctl check says more.
          runbook: Runbooks.md#a-job-is-violated
