# Prometheus alert rules for latchd. They expect that the job "latchd" scrapes /metrics of the nodes'
# status sites. Docs/Operations.md has the remedy for each alert.
groups:
  - name: latchd
    rules:
      - alert: LatchdNoLeader
        expr: >-
          max by (job, cluster) (latchd_raft_leader_known{job="latchd"}) == 0
          or max by (job, cluster) (up{job="latchd"}) == 0
          or (absent(latchd_raft_leader_known{job="latchd"}) unless on() up{job="latchd"})
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: No node that answers knows a leader; nobody gets or keeps a latch.
      - alert: LatchdNoQuorum
        expr: max by (job, cluster) (latchd_check_passing{job="latchd", check="quorum"}) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: No node sees a majority of the cluster.
      - alert: LatchdNoCommit
        expr: max by (job, cluster) (latchd_problem{job="latchd", kind="commit"}) == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: The cluster has a leader, but no majority stores its entries.
      - alert: LatchdStateDiffers
        expr: latchd_problem{job="latchd", kind="state"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} and a peer have different states."
      - alert: LatchdRival
        expr: latchd_problem{job="latchd", kind="rival"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} meets another cluster of its name."
      - alert: LatchdClientsRefused
        expr: latchd_problem{job="latchd", kind="clients"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns new clients away."
      - alert: LatchdNodeDown
        # Uses the other nodes' links: a node that only Prometheus cannot reach is not down.
        expr: max by (job, cluster, peer) (latchd_peer_connected{job="latchd"}) == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "No other node reaches node {{ $labels.peer }}; one more may stop the cluster."
      - alert: LatchdNodeNotReady
        expr: min by (job, cluster, instance) (latchd_check_passing{job="latchd"}) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is up and does not serve; its /readyz?verbose says why."
      - alert: LatchdFlappingLeader
        # Uses the median node: a node that restarts often counts its first leader each time.
        expr: >-
          quantile by (job, cluster) (0.5,
          increase(latchd_raft_leader_changes_total{job="latchd"}[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader changed more than three times in ten minutes.
      - alert: LatchdDiskSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, cluster, instance, le)
          (rate(latchd_persist_duration_seconds_bucket{job="latchd"}[5m]))) > 0.1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Writes of {{ $labels.instance }} take more than 100 ms; elections are near."
      - alert: LatchdDiskStuck
        expr: latchd_disk_wait_seconds{job="latchd"} > 2
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} does not answer."
      - alert: LatchdCertificateEnds
        # After the end no new connection begins. Nodes without the first metric warn 60 days before.
        expr: >-
          latchd_certificates_ending{job="latchd"} > 0
          or (latchd_certificate_seconds{job="latchd"} < 5184000 unless latchd_certificates_ending{job="latchd"})
        labels: {severity: warning}
        annotations:
          summary: "A certificate that {{ $labels.instance }} depends on ends soon."
      - alert: LatchdPeerBehind
        expr: latchd_peer_lag_entries{job="latchd"} > 10000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} is far behind the leader."
      - alert: LatchdNearLimit
        expr: >-
          latchd_sessions{job="latchd"} / latchd_sessions_limit > 0.8
          or latchd_acquisitions{job="latchd"} / latchd_acquisitions_limit > 0.8
          or latchd_renewal_demand{job="latchd"} / latchd_renewal_demand_limit > 0.8
          or latchd_pending_calls{job="latchd"} / latchd_pending_calls_limit > 0.8
          or latchd_event_streams{job="latchd"} / latchd_event_streams_limit > 0.8
          or latchd_client_connections{job="latchd"} / latchd_client_connections_limit > 0.8
          or process_open_fds{job="latchd"} / process_max_fds > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near one of its limits."
      - alert: LatchdFailoverGap
        expr: >-
          histogram_quantile(0.99, max by (job, cluster, le)
          (increase(latchd_failover_gap_seconds_bucket{job="latchd"}[15m]))) > 60
        labels: {severity: warning}
        annotations:
          summary: Latches stay without a living holder for more than a minute.
