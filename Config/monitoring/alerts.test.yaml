# For each alert of alerts.yaml, cases that fire it and cases that do not. To run them:
# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 5s

tests:
  - name: a cluster that is well alerts nobody
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", instance="a"}', values: '1x720'}
      - {series: 'up{job="latchd", instance="b"}', values: '1x720'}
      - {series: 'latchd_raft_leader_known{job="latchd", instance="a"}', values: '1x720'}
      - {series: 'latchd_raft_leader_known{job="latchd", instance="b"}', values: '1x720'}
      - {series: 'latchd_peer_connected{job="latchd", instance="a", peer="2"}', values: '1x720'}
      - {series: 'latchd_peer_connected{job="latchd", instance="b", peer="1"}', values: '1x720'}
      - {series: 'latchd_check_passing{job="latchd", instance="a", check="quorum"}', values: '1x720'}
      - {series: 'latchd_check_passing{job="latchd", instance="b", check="quorum"}', values: '1x720'}
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="b"}', values: '0x300 1x100 2x320'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="a", le="0.05"}', values: '0+9x720'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="a", le="+Inf"}', values: '0+9x720'}
      - {series: 'latchd_disk_wait_seconds{job="latchd", instance="a"}', values: '0.01x720'}
      - {series: 'latchd_peer_lag_entries{job="latchd", instance="a", peer="2"}', values: '3x720'}
      - {series: 'latchd_sessions{job="latchd", instance="a"}', values: '10x720'}
      - {series: 'latchd_sessions_limit{job="latchd", instance="a"}', values: '100x720'}
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="10"}', values: '0x600 1x120'}
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="100"}', values: '0x600 1x120'}
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="+Inf"}', values: '0x600 1x120'}
    alert_rule_test:
      - {eval_time: 55m, alertname: LatchdNoLeader}
      - {eval_time: 55m, alertname: LatchdNoQuorum}
      - {eval_time: 55m, alertname: LatchdNodeDown}
      - {eval_time: 55m, alertname: LatchdNodeNotReady}
      - {eval_time: 55m, alertname: LatchdFlappingLeader}
      - {eval_time: 55m, alertname: LatchdDiskSlow}
      - {eval_time: 55m, alertname: LatchdDiskStuck}
      - {eval_time: 55m, alertname: LatchdPeerBehind}
      - {eval_time: 55m, alertname: LatchdNearLimit}
      - {eval_time: 55m, alertname: LatchdFailoverGap}

  - name: the leader is gone for half a second at a scrape, then for long
    interval: 5s
    input_series:
      - {series: 'latchd_raft_leader_known{job="latchd", instance="a"}', values: '1x5 0 stale'}
      - {series: 'latchd_raft_leader_known{job="latchd", instance="b"}', values: '0x6 1x5 0x10'}
    alert_rule_test:
      - {eval_time: 30s, alertname: LatchdNoLeader}
      - {eval_time: 55s, alertname: LatchdNoLeader}
      - eval_time: 70s
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: one cluster's leader is no other's
    interval: 5s
    input_series:
      - {series: 'latchd_raft_leader_known{job="latchd", cluster="x", instance="a"}', values: '1x10'}
      - {series: 'latchd_raft_leader_known{job="latchd", cluster="y", instance="b"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 30s
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd, cluster: y}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: nobody of one cluster answers, all is well with another
    interval: 5s
    input_series:
      - {series: 'latchd_raft_leader_known{job="latchd", cluster="x", instance="a"}', values: '1x20'}
      - {series: 'latchd_raft_leader_known{job="latchd", cluster="y", instance="b"}', values: '1x2 stale'}
      - {series: 'up{job="latchd", cluster="x", instance="a"}', values: '1x20'}
      - {series: 'up{job="latchd", cluster="y", instance="b"}', values: '1x2 0x20'}
      - {series: 'up{job="latchd", cluster="y", instance="c"}', values: '1x2 0x20'}
    alert_rule_test:
      - eval_time: 40s
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd, cluster: y}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: nobody answers at all
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", instance="a"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 20s
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: Prometheus reaches one follower only, and all is well
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", instance="a"}', values: '0x20'}
      - {series: 'up{job="latchd", instance="b"}', values: '1x20'}
      - {series: 'up{job="latchd", instance="c"}', values: '0x20'}
      - {series: 'latchd_raft_role{job="latchd", instance="b", role="leader"}', values: '0x20'}
      - {series: 'latchd_raft_leader_known{job="latchd", instance="b"}', values: '1x20'}
      - {series: 'latchd_peer_connected{job="latchd", instance="b", peer="1"}', values: '1x20'}
      - {series: 'latchd_peer_connected{job="latchd", instance="b", peer="3"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 90s, alertname: LatchdNoLeader}
      - {eval_time: 90s, alertname: LatchdNodeDown}

  - name: one node is down, as the other two say
    interval: 5s
    input_series:
      - {series: 'latchd_peer_connected{job="latchd", instance="a", peer="2"}', values: '1x20'}
      - {series: 'latchd_peer_connected{job="latchd", instance="a", peer="3"}', values: '1x2 0x20'}
      - {series: 'latchd_peer_connected{job="latchd", instance="b", peer="1"}', values: '1x20'}
      - {series: 'latchd_peer_connected{job="latchd", instance="b", peer="3"}', values: '1x2 0x20'}
    alert_rule_test:
      - eval_time: 60s
        alertname: LatchdNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, peer: "3"}
            exp_annotations:
              summary: "No other node reaches node 3; one more may stop the cluster."
              runbook: Runbooks.md#one-node-is-down

  - name: a node that is cut off alone is not ready, and the cluster keeps its quorum
    interval: 5s
    input_series:
      - {series: 'latchd_check_passing{job="latchd", instance="a", check="quorum"}', values: '1x30'}
      - {series: 'latchd_check_passing{job="latchd", instance="b", check="alive"}', values: '1x30'}
      - {series: 'latchd_check_passing{job="latchd", instance="b", check="quorum"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 2m, alertname: LatchdNoQuorum}
      - {eval_time: 50s, alertname: LatchdNodeNotReady}
      - eval_time: 2m
        alertname: LatchdNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: b}
            exp_annotations:
              summary: "b is up and does not serve; its /readyz?verbose says why."
              runbook: Runbooks.md#alerts

  - name: the last of three has no quorum
    interval: 5s
    input_series:
      - {series: 'latchd_check_passing{job="latchd", instance="a", check="quorum"}', values: '0x30'}
      - {series: 'latchd_check_passing{job="latchd", instance="b", check="quorum"}', values: '1x2 stale'}
    alert_rule_test:
      - {eval_time: 10s, alertname: LatchdNoQuorum}
      - eval_time: 1m
        alertname: LatchdNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd}
            exp_annotations:
              summary: "No node sees a majority of the cluster."
              runbook: Runbooks.md#two-nodes-are-down

  - name: four leaders in ten minutes, seen by the two nodes that lived on
    interval: 30s
    input_series:
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="a"}', values: '1x10 2x3 3x3 4x3 5x10'}
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="b"}', values: '1x10 2x3 3x3 4x3 5x10'}
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="c"}', values: '1x10 2x3 stale'}
    alert_rule_test:
      - {eval_time: 6m, alertname: LatchdFlappingLeader}
      - eval_time: 12m
        alertname: LatchdFlappingLeader
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd}
            exp_annotations:
              summary: "The leader changed more than three times in ten minutes."
              runbook: Runbooks.md#alerts

  - name: a follower that starts again and again is no unrest of leaders
    interval: 30s
    input_series:
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="a"}', values: '1x30'}
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="b"}', values: '1x30'}
      - {series: 'latchd_raft_leader_changes_total{job="latchd", instance="c"}', values: '1 0 1 0 1 0 1 0 1 0 1 0 1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: LatchdFlappingLeader}
      - {eval_time: 10m, alertname: LatchdFlappingLeader}

  - name: one node's disk is slow, then hangs
    interval: 5s
    input_series:
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="a", le="0.1"}', values: '0+9x100'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="a", le="+Inf"}', values: '0+9x100'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="b", le="0.1"}', values: '0+1x100'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="b", le="1"}', values: '0+9x100'}
      - {series: 'latchd_persist_duration_seconds_bucket{job="latchd", instance="b", le="+Inf"}', values: '0+9x100'}
      - {series: 'latchd_disk_wait_seconds{job="latchd", instance="a"}', values: '0x100'}
      - {series: 'latchd_disk_wait_seconds{job="latchd", instance="b"}', values: '0.3x70 0+5x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: LatchdDiskStuck}
      - eval_time: 5m
        alertname: LatchdDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: b}
            exp_annotations:
              summary: "Writes of b take more than 100 ms; grants and elections are slow."
              runbook: Runbooks.md#the-disk-hangs
      - eval_time: 7m
        alertname: LatchdDiskStuck
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd, instance: b}
            exp_annotations:
              summary: "The disk of b does not answer."
              runbook: Runbooks.md#the-disk-hangs

  - name: the problems that nodes report
    interval: 5s
    input_series:
      - {series: 'latchd_problem{job="latchd", instance="a", kind="commit"}', values: '0 1 0 1x10'}
      - {series: 'latchd_problem{job="latchd", instance="b", kind="state"}', values: '0x3 1x10'}
      - {series: 'latchd_problem{job="latchd", instance="c", kind="clients"}', values: '0x3 1x10'}
      - {series: 'latchd_problem{job="latchd", instance="d", kind="rival"}', values: '0x3 1x10'}
    alert_rule_test:
      - {eval_time: 10s, alertname: LatchdNoCommit}
      - {eval_time: 10s, alertname: LatchdStateDiffers}
      - {eval_time: 10s, alertname: LatchdClientsRefused}
      - {eval_time: 10s, alertname: LatchdRival}
      - eval_time: 45s
        alertname: LatchdNoCommit
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd}
            exp_annotations:
              summary: "The cluster has a leader, but no majority stores its entries."
              runbook: Runbooks.md#the-disk-hangs
      - eval_time: 45s
        alertname: LatchdStateDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd, instance: b, kind: state}
            exp_annotations:
              summary: "b and a peer have different states."
              runbook: Runbooks.md#a-node-has-another-state
      - eval_time: 45s
        alertname: LatchdClientsRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: c, kind: clients}
            exp_annotations:
              summary: "c turns new clients away."
              runbook: Runbooks.md#calls-fail-or-are-slow
      - eval_time: 45s
        alertname: LatchdRival
        exp_alerts:
          - exp_labels: {severity: critical, job: latchd, instance: d, kind: rival}
            exp_annotations:
              summary: "d meets another cluster of its name."
              runbook: Runbooks.md#split-brain

  - name: a peer is far behind for two minutes
    interval: 5s
    input_series:
      - {series: 'latchd_peer_lag_entries{job="latchd", instance="a", peer="2"}', values: '20000x10 0x100'}
      - {series: 'latchd_peer_lag_entries{job="latchd", instance="a", peer="3"}', values: '20000x110'}
    alert_rule_test:
      - eval_time: 4m
        alertname: LatchdPeerBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: a, peer: "3"}
            exp_annotations:
              summary: "Node 3 is far behind the leader."
              runbook: Runbooks.md#one-node-is-down

  - name: sessions of one node, and descriptors of another, near their limits
    interval: 5s
    input_series:
      - {series: 'latchd_sessions{job="latchd", instance="a"}', values: '81x30'}
      - {series: 'latchd_sessions_limit{job="latchd", instance="a"}', values: '100x30'}
      - {series: 'process_open_fds{job="other", instance="c"}', values: '900x30'}
      - {series: 'process_max_fds{job="other", instance="c"}', values: '1024x30'}
      - {series: 'latchd_sessions_limit{job="latchd", instance="b"}', values: '100x30'}
      - {series: 'process_open_fds{job="latchd", instance="b"}', values: '900x30'}
      - {series: 'process_max_fds{job="latchd", instance="b"}', values: '1024x30'}
    alert_rule_test:
      - eval_time: 2m
        alertname: LatchdNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: a}
            exp_annotations:
              summary: "a is near one of its limits."
              runbook: Runbooks.md#calls-fail-or-are-slow
          - exp_labels: {severity: warning, job: latchd, instance: b}
            exp_annotations:
              summary: "b is near one of its limits."
              runbook: Runbooks.md#calls-fail-or-are-slow

  - name: takeovers that take minutes, seen by every node and counted once
    interval: 30s
    input_series:
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="60"}', values: '0x30'}
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="300"}', values: '0x5 2x25'}
      - {series: 'latchd_failover_gap_seconds_bucket{job="latchd", instance="a", le="+Inf"}', values: '0x5 2x25'}
    alert_rule_test:
      - {eval_time: 2m, alertname: LatchdFailoverGap}
      - eval_time: 10m
        alertname: LatchdFailoverGap
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd}
            exp_annotations:
              summary: "Latches stay without a living holder for more than a minute."
              runbook: Runbooks.md#alerts

  - name: certificates near their end on a released and a newer node, and one of a short life
    interval: 30s
    input_series:
      - {series: 'latchd_certificate_seconds{job="latchd", instance="a"}', values: '4320000x10'}
      - {series: 'latchd_certificate_seconds{job="latchd", instance="b"}', values: '43200000x10'}
      - {series: 'latchd_certificate_seconds{job="latchd", instance="c"}', values: '80000x10'}
      - {series: 'latchd_certificates_ending{job="latchd", instance="c"}', values: '0x10'}
      - {series: 'latchd_certificates_ending{job="latchd", instance="d"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: LatchdCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: latchd, instance: a}
            exp_annotations:
              summary: "A certificate that a depends on ends soon."
              runbook: Runbooks.md#rotate-certificates
          - exp_labels: {severity: warning, job: latchd, instance: d}
            exp_annotations:
              summary: "A certificate that d depends on ends soon."
              runbook: Runbooks.md#rotate-certificates

  - name: a job of another name falls silent, beside a foreign job that is down
    interval: 5s
    input_series:
      - {series: 'latchd_raft_leader_known{job="locks", instance="a"}', values: '1x5 stale'}
      - {series: 'up{job="locks", instance="a"}', values: '1x5 0x20'}
      - {series: 'up{job="web", instance="b"}', values: '0x25'}
    alert_rule_test:
      - {eval_time: 20s, alertname: LatchdNoLeader}
      - eval_time: 1m
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: locks}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: all targets are gone
    interval: 5s
    input_series:
      - {series: 'latchd_raft_leader_known{job="locks", instance="a"}', values: '1x5 stale'}
      - {series: 'up{job="locks", instance="a"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 20s, alertname: LatchdNoLeader}
      - eval_time: 1m
        alertname: LatchdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No node that answers knows a leader; nobody gets or keeps a latch."
              runbook: Runbooks.md#two-nodes-are-down

  - name: one voter after a recovery until the others join, and one on purpose
    interval: 1m
    input_series:
      - {series: 'latchd_members{cluster="x", standing="voter"}', values: '1x10 3x5'}
      - {series: 'latchd_members{cluster="x", standing="learner"}', values: '0x15'}
      - {series: 'latchd_voters_wanted{cluster="x"}', values: '3x15'}
      - {series: 'latchd_members{cluster="y", standing="voter"}', values: '1x15'}
      - {series: 'latchd_voters_wanted{cluster="y"}', values: '1x15'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LatchdTooFewVoters}
      - {eval_time: 12m, alertname: LatchdTooFewVoters}
      - eval_time: 6m
        alertname: LatchdTooFewVoters
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: "The cluster has fewer voters than it wants, so it survives fewer losses."
              runbook: Runbooks.md#alerts

  - name: calls fail on one node, are denied on another, and fail once on a third
    interval: 1m
    input_series:
      - {series: 'latchd_grpc_calls_total{instance="a", code="OK"}', values: '0+90x20'}
      - {series: 'latchd_grpc_calls_total{instance="a", code="UNAVAILABLE"}', values: '0+10x20'}
      - {series: 'latchd_grpc_calls_total{instance="b", code="PERMISSION_DENIED"}', values: '0+90x20'}
      - {series: 'latchd_grpc_calls_total{instance="c", code="UNAVAILABLE"}', values: '0x11 500x9'}
    alert_rule_test:
      - {eval_time: 9m, alertname: LatchdCallsFail}
      - eval_time: 15m
        alertname: LatchdCallsFail
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "More than 5 % of the calls to a fail."
              runbook: Runbooks.md#calls-fail-or-are-slow

  - name: releases are slow on one node, and locks wait for their holders on another
    interval: 1m
    input_series:
      - {series: 'latchd_grpc_call_duration_seconds_bucket{instance="a", method="/latchd.v1.LatchService/Release", le="1"}', values: '0+5x20'}
      - {series: 'latchd_grpc_call_duration_seconds_bucket{instance="a", method="/latchd.v1.LatchService/Release", le="+Inf"}', values: '0+9x20'}
      - {series: 'latchd_grpc_call_duration_seconds_bucket{instance="b", method="/v3lockpb.Lock/Lock", le="1"}', values: '0+5x20'}
      - {series: 'latchd_grpc_call_duration_seconds_bucket{instance="b", method="/v3lockpb.Lock/Lock", le="+Inf"}', values: '0+9x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: LatchdCallsSlow}
      - eval_time: 15m
        alertname: LatchdCallsSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "Calls to a take more than half a second."
              runbook: Runbooks.md#calls-fail-or-are-slow

  - name: certificates are half copied for a moment, and then for long
    interval: 10s
    input_series:
      - {series: 'latchd_certificate_unusable{instance="a"}', values: '0 1 0 1x10'}
    alert_rule_test:
      - {eval_time: 15s, alertname: LatchdCertificateUnusable}
      - eval_time: 2m
        alertname: LatchdCertificateUnusable
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a cannot use its new certificate files, and would not start with them."
              runbook: Runbooks.md#rotate-certificates

  - name: an old backup, and a new one whose node has restarted; the clock begins at 0
    interval: 1m
    input_series:
      - {series: 'latchd_backup_timestamp_seconds{cluster="x", instance="a"}', values: '-180000x70'}
      - {series: 'latchd_backup_timestamp_seconds{cluster="y", instance="b"}', values: '-3600 -1000000x70'}
      - {series: 'latchd_backup_timestamp_seconds{cluster="y", instance="c"}', values: '-1000000x70'}
    alert_rule_test:
      - {eval_time: 50m, alertname: LatchdBackupOld}
      - eval_time: 65m
        alertname: LatchdBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: "Nobody has made a backup for two days."
              runbook: Runbooks.md#back-up

  - name: a late job gives one alert, which outlasts one node and then all, and ends at a success
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", cluster="x", instance="a"}', values: '1x7 0x200'}
      - {series: 'up{job="latchd", cluster="x", instance="b"}', values: '1x207'}
      - {series: 'latchd_job_violated{job="latchd", cluster="x", instance="a", latch_namespace="app", latch="report", kind="late"}', values: '0 1x6 stale'}
      - {series: 'latchd_unnamed_job_violations{job="latchd", cluster="x", instance="a", kind="late"}', values: '0x7 stale'}
      - {series: 'latchd_job_violated{job="latchd", cluster="x", instance="b", latch_namespace="app", latch="report", kind="late"}', values: '0 0 1x9 stale _x107 1 1 0x9'}
      - {series: 'latchd_unnamed_job_violations{job="latchd", cluster="x", instance="b", kind="late"}', values: '0x11 stale _x107 0x11'}
      - {series: 'latchd_unnamed_job_violations{job="latchd", cluster="y", instance="c", kind="late"}', values: '0x207'}
    alert_rule_test:
      - {eval_time: 10s, alertname: LatchdJobViolated}
      - eval_time: 15s
        alertname: LatchdJobViolated
        exp_alerts:
          - &late
            exp_labels: {severity: warning, job: latchd, cluster: x, latch_namespace: app, latch: report, kind: late}
            exp_annotations:
              summary: The latch "app/report" is late; latchctl check says more.
              runbook: Runbooks.md#a-job-is-violated
      - {eval_time: 40s, alertname: LatchdJobViolated, exp_alerts: [*late]}
      - {eval_time: 1m, alertname: LatchdJobViolated, exp_alerts: [*late]}
      - {eval_time: 9m, alertname: LatchdJobViolated, exp_alerts: [*late]}
      - {eval_time: 10m, alertname: LatchdJobViolated, exp_alerts: [*late]}
      - {eval_time: 10m10s, alertname: LatchdJobViolated}

  - name: a hidden latch alerts beside a named one, until the expectation is dropped or the cluster is no target
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", cluster="x", instance="a"}', values: '1x9 stale'}
      - {series: 'latchd_job_violated{job="latchd", cluster="x", instance="a", latch_namespace="app", latch="report", kind="late"}', values: '1x5 stale'}
      - {series: 'latchd_unnamed_job_violations{job="latchd", cluster="x", instance="a", kind="late"}', values: '2x9 stale'}
    alert_rule_test:
      - eval_time: 20s
        alertname: LatchdJobViolated
        exp_alerts:
          - *late
          - &unnamed
            exp_labels: {severity: warning, job: latchd, cluster: x, kind: late}
            exp_annotations:
              summary: A latch that Prometheus may not observe is late; latchctl check says more.
              runbook: Runbooks.md#a-job-is-violated
      - {eval_time: 30s, alertname: LatchdJobViolated, exp_alerts: [*unnamed]}
      - {eval_time: 50s, alertname: LatchdJobViolated}

  - name: the last word of a node that is then cut off raises no alert
    interval: 5s
    input_series:
      - {series: 'up{job="latchd", cluster="x", instance="a"}', values: '1x20'}
      - {series: 'latchd_job_violated{job="latchd", cluster="x", instance="a", latch_namespace="app", latch="report", kind="late"}', values: '0 1 stale'}
      - {series: 'latchd_unnamed_job_violations{job="latchd", cluster="x", instance="a", kind="late"}', values: '0 0 stale'}
    alert_rule_test:
      - {eval_time: 30s, alertname: LatchdJobViolated}

  - name: failures that are too short for the other alerts repeat, beside one restart and a foreign crash loop
    interval: 5s
    input_series:
      - {series: 'latchd_check_passing{instance="a", check="quorum"}', values: '1 0 1 0 1 0 1 0 1'}
      - {series: 'latchd_peer_connected{instance="a", peer="2"}', values: '1 0 1 0 1 0 1 0 1'}
      - {series: 'process_start_time_seconds{instance="b"}', values: '1 stale 2 stale 3 stale 4 stale 5 stale'}
      - {series: 'latchd_build_info{instance="b"}', values: '1 stale'}
      - {series: 'process_start_time_seconds{instance="c"}', values: '1 2x8'}
      - {series: 'latchd_build_info{instance="c"}', values: '1x9'}
      - {series: 'process_start_time_seconds{instance="web"}', values: '1+1x9'}
    alert_rule_test:
      - {eval_time: 35s, alertname: LatchdNoQuorum}
      - {eval_time: 35s, alertname: LatchdNodeDown}
      - {eval_time: 35s, alertname: LatchdNodeNotReady}
      - eval_time: 45s
        alertname: LatchdFlappingNode
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: a restarted or failed a check more than three times in ten minutes.
              runbook: Runbooks.md#one-node-is-down
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: b restarted or failed a check more than three times in ten minutes.
              runbook: Runbooks.md#one-node-is-down

  - name: a living node is not scraped, and a dead one of another cluster is not either
    interval: 1m
    input_series:
      - {series: 'up{cluster="x", instance="a"}', values: '1x7'}
      - {series: 'latchd_build_info{cluster="x", instance="a"}', values: '1x7'}
      - {series: 'latchd_peer_connected{cluster="x", instance="a", peer="2"}', values: '1x7'}
      - {series: 'up{cluster="y", instance="b"}', values: '1x7'}
      - {series: 'latchd_build_info{cluster="y", instance="b"}', values: '1x7'}
      - {series: 'latchd_peer_connected{cluster="y", instance="b", peer="2"}', values: '0x7'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LatchdTargetsWrong}
      - eval_time: 6m
        alertname: LatchdTargetsWrong
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: Prometheus does not read exactly the nodes of this cluster, so other alerts may be missing.
              runbook: Runbooks.md#alerts

  - name: two clusters have the same labels, one has lost its targets, and one has those of another program
    interval: 1m
    input_series:
      - {series: 'up{cluster="x", instance="a"}', values: '1x7'}
      - {series: 'latchd_build_info{cluster="x", instance="a"}', values: '1x7'}
      - {series: 'up{cluster="x", instance="b"}', values: '1x7'}
      - {series: 'latchd_build_info{cluster="x", instance="b"}', values: '1x7'}
      - {series: 'latchd_members{cluster="x", instance="a", standing="voter"}', values: '1x7'}
      - {series: 'latchd_raft_leader_known{cluster="x", instance="a"}', values: '1x7'}
      - {series: 'latchd_raft_leader_known{cluster="x", instance="b"}', values: '0x7'}
      - {series: 'up{cluster="y", instance="c"}', values: '1 stale'}
      - {series: 'latchd_build_info{cluster="y", instance="c"}', values: '1 stale'}
      - {series: 'up{job="latchd", cluster="z", instance="d"}', values: '1x7'}
    alert_rule_test:
      - {eval_time: 7m, alertname: LatchdNoLeader}
      - eval_time: 7m
        alertname: LatchdTargetsWrong
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: Prometheus does not read exactly the nodes of this cluster, so other alerts may be missing.
              runbook: Runbooks.md#alerts
          - exp_labels: {severity: warning, cluster: y}
            exp_annotations:
              summary: Prometheus does not read exactly the nodes of this cluster, so other alerts may be missing.
              runbook: Runbooks.md#alerts
          - exp_labels: {severity: warning, job: latchd, cluster: z}
            exp_annotations:
              summary: Prometheus does not read exactly the nodes of this cluster, so other alerts may be missing.
              runbook: Runbooks.md#alerts

  - name: one node misses a rotation, and in another cluster it is only late
    interval: 1m
    input_series:
      - {series: 'latchd_trusted_cas_digest{cluster="x", instance="a"}', values: '7x16'}
      - {series: 'latchd_trusted_cas_digest{cluster="x", instance="b"}', values: '8x16'}
      - {series: 'latchd_trusted_cas_digest{cluster="y", instance="c"}', values: '3x16'}
      - {series: 'latchd_trusted_cas_digest{cluster="y", instance="d"}', values: '4x5 3x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LatchdTrustDiffers}
      - eval_time: 16m
        alertname: LatchdTrustDiffers
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: The nodes trust different CAs, so a retired key may still work; latchctl status says more.
              runbook: Runbooks.md#rotate-certificates

  - name: all nodes miss a rotation
    interval: 1m
    input_series:
      - {series: 'latchd_trusts_old_ca{cluster="x",instance="a"}', values: 1x61}
      - {series: 'latchd_trusts_old_ca{cluster="y",instance="b"}', values: 1x30 0x30}
    alert_rule_test:
      - eval_time: 61m
        alertname: LatchdRotationOpen
        exp_alerts:
          - exp_labels: {severity: warning, cluster: x}
            exp_annotations:
              summary: The old keys of a rotation still work; latchctl status names the nodes that take them.
              runbook: Runbooks.md#rotate-certificates

  - name: the keys of etcd's API are near their limit
    interval: 1m
    input_series:
      - {series: 'latchd_etcd_keys{instance="a"}', values: '81x2'}
      - {series: 'latchd_etcd_keys_limit{instance="a"}', values: '100x2'}
    alert_rule_test:
      - eval_time: 1m
        alertname: LatchdNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: a is near one of its limits.
              runbook: Runbooks.md#calls-fail-or-are-slow

  - name: a job has failed
    interval: 5s
    input_series:
      - {series: 'latchd_job_violated{latch_namespace="app", latch="report", kind="failed"}', values: '1x3'}
    alert_rule_test:
      - eval_time: 15s
        alertname: LatchdJobViolated
        exp_alerts:
          - exp_labels: {severity: warning, latch_namespace: app, latch: report, kind: failed}
            exp_annotations:
              summary: The latch "app/report" has failed; latchctl check says more.
              runbook: Runbooks.md#a-job-is-violated
