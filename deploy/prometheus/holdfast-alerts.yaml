# Alerts for whoever runs a Holdfast cluster. Each links to its section of docs/operations.md.
#
#   rule_files: [holdfast-alerts.yaml]        in prometheus.yml
#
# One job a cluster, with `holdfast` in its name: real etcds use some of the same names.
# Agents have jobs of their own, with `holdfast-agent` in their names.
groups:
  - name: holdfast
    rules:
      # Also when no member can be asked. An election takes a second or two; a minute is none.
      - alert: HoldfastNoLeader
        expr: |
          (
            max by (job) (etcd_server_has_leader{job=~".*holdfast.*"})
            or
            0 * max by (job) (up{job=~".*holdfast.*", job!~".*holdfast-agent.*"})
          ) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader: nothing can be written"
          runbook: docs/operations.md#holdfastnoleader

      # A restart takes seconds, that of a machine a few minutes.
      - alert: HoldfastMemberDown
        expr: up{job=~".*holdfast.*", job!~".*holdfast-agent.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer"
          runbook: docs/operations.md#holdfastmemberdown

      # The same, seen by the leader: a member that Prometheus does not know, or that only it reaches.
      - alert: HoldfastMemberCutOff
        expr: |
          max by (job, peer) (holdfast_peer_active{job=~".*holdfast.*"}) == 0
          unless on (job) (up{job=~".*holdfast.*"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the leader of {{ $labels.job }} hears nothing from member {{ $labels.peer }}"
          runbook: docs/operations.md#holdfastmembercutoff

      # Once for an upgrade, twice with its correction.
      - alert: HoldfastMemberRestarts
        expr: resets(process_cpu_seconds_total{job=~".*holdfast.*", job!~".*holdfast-agent.*"}[1h]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} was started {{ $value }} times within an hour"
          runbook: docs/operations.md#holdfastmemberrestarts

      # A follower's data is about a tenth of a second old, and 1 to 3 s in an election.
      - alert: HoldfastDataOld
        expr: |
          holdfast_age_seconds{job=~".*holdfast.*"} > 10
          or
          up{job=~".*holdfast.*", job!~".*holdfast-agent.*"} == 1 unless on (job, instance) holdfast_age_seconds{job=~".*holdfast.*"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the data of {{ $labels.instance }} of {{ $labels.job }} is over 10 s old, or nobody knows how old"
          runbook: docs/operations.md#holdfastdataold

      # A rolling restart of three members makes three at most.
      - alert: HoldfastLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*holdfast.*"}[15m])) >= 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} changed its leader {{ $value | printf \"%.0f\" }} times in 15 minutes"
          runbook: docs/operations.md#holdfastleaderchanges

      # Every write waits for one. A disk that suits needs 1 to 10 ms; 100 ms are a heartbeat, and a tenth
      # of what makes a leader step down.
      - alert: HoldfastSlowFsync
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*holdfast.*"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one fsync in a hundred takes over {{ $value | humanizeDuration }} on {{ $labels.instance }} of {{ $labels.job }}"
          runbook: docs/operations.md#holdfastslowfsync

      # A tenth of the entries after which the log is cut (--snapshot-count): what is farther behind needs
      # a whole snapshot soon. Both numbers of a difference come from one scrape.
      - alert: HoldfastMemberBehind
        expr: |
          (
            etcd_server_proposals_committed_total{job=~".*holdfast.*"}
            - on (job, instance) group_right holdfast_peer_match_index{job=~".*holdfast.*"}
            and holdfast_peer_active{job=~".*holdfast.*"} == 1
          ) > 10000
          or
          etcd_server_proposals_committed_total{job=~".*holdfast.*"}
          - etcd_server_proposals_applied_total{job=~".*holdfast.*"} > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.peer }}member {{ . }}{{ else }}{{ $labels.instance }}{{ end }} of {{ $labels.job }} is {{ $value }} entries behind"
          runbook: docs/operations.md#holdfastmemberbehind

      - alert: HoldfastNoSpace
        expr: max by (job, member) (holdfast_alarm{job=~".*holdfast.*", type="NOSPACE"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes: member {{ $labels.member }} is short of space"
          runbook: docs/operations.md#holdfastnospace

      # A fifth is left: time to act, for a member that grows by a few percent a day. Without a quota it is silent.
      - alert: HoldfastQuotaNearlyUsed
        expr: |
          etcd_mvcc_db_total_size_in_bytes{job=~".*holdfast.*"}
          / (etcd_server_quota_backend_bytes{job=~".*holdfast.*"} > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its quota"
          runbook: docs/operations.md#holdfastquotanearlyused

      - alert: HoldfastCorrupt
        expr: max by (job, member) (holdfast_alarm{job=~".*holdfast.*", type="CORRUPT"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "the data of member {{ $labels.member }} of {{ $labels.job }} differs from the others'"
          runbook: docs/operations.md#holdfastcorrupt

      # From 100 % on, connections are closed for new ones. They do not come and go by a tenth in minutes.
      - alert: HoldfastConnectionsNearlyUsed
        expr: |
          process_open_fds{job=~".*holdfast.*"} / holdfast_client_fds_max{job=~".*holdfast.*"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of the file descriptors for clients"
          runbook: docs/operations.md#how-many-clients

      # One is one too many: somebody was refused.
      - alert: HoldfastConnectionsTurnedAway
        expr: increase(holdfast_connections_turned_away_total{job=~".*holdfast.*"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} turns connections away on its {{ $labels.port }} port"
          runbook: docs/operations.md#how-many-clients

      # A client that lost its member has another one after 10 s, and reports every half minute.
      - alert: HoldfastMirrorsStale
        expr: sum by (job, link) (holdfast_clients{job=~".*holdfast.*", link=~"stale|expired"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} copies that clients have of {{ $labels.job }} are {{ $labels.link }}"
          runbook: docs/operations.md#holdfastmirrorsstale

      # At once: right after a change it says that the change is bad.
      - alert: HoldfastMirrorsRefuse
        expr: sum by (job) (increase(holdfast_client_refusals_total{job=~".*holdfast.*"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "clients of {{ $labels.job }} refuse to serve new data"
          runbook: docs/operations.md#holdfastmirrorsrefuse

      # Two weeks outlast a holiday. Lower it where certificates are meant to live shorter.
      - alert: HoldfastCertificateEnds
        expr: holdfast_tls_expiry_seconds{job=~".*holdfast.*"} < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate in {{ $labels.file }} on {{ $labels.instance }} of {{ $labels.job }} has {{ $value | humanizeDuration }} left"
          runbook: docs/operations.md#holdfastcertificateends

      # In a rotation, certificate and key may not match for a moment.
      - alert: HoldfastTlsFileUnusable
        expr: holdfast_tls_reload_failing{job=~".*holdfast.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot use a file of TLS, and would not start again"
          runbook: docs/operations.md#holdfasttlsfileunusable

      - alert: HoldfastAuditLogIncomplete
        expr: holdfast_audit_failing{job=~".*holdfast.*"} == 1 or increase(holdfast_audit_lost_total{job=~".*holdfast.*"}[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the audit log of {{ $labels.instance }} of {{ $labels.job }} lacks lines"
          runbook: docs/operations.md#holdfastauditlogincomplete

      # The cluster's count, not a member's: one that catches up counts the old ones again.
      - alert: HoldfastRootRecovered
        expr: max by (job) (holdfast_auth_root_recoveries_total{job=~".*holdfast.*"}) > max by (job) (holdfast_auth_root_recoveries_total{job=~".*holdfast.*"} offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "root of {{ $labels.job }} has a new password, by a recovery"
          runbook: docs/operations.md#holdfastrootrecovered

      # A restart takes seconds, that of a machine a few minutes.
      - alert: HoldfastAgentDown
        expr: up{job=~".*holdfast.*", job=~".*holdfast-agent.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} does not answer"
          runbook: docs/operations.md#holdfastagentdown

      # An agent that lost its member has another one after 10 s. -1: nobody knows how old. One alert for a prefix,
      # not for each machine: an outage or a bad change meets them all.
      - alert: HoldfastAgentsBehind
        expr: |
          count by (job, prefix) (
            holdfast_client_mirror_age_seconds{job=~".*holdfast.*"} > 60
            or holdfast_client_mirror_age_seconds{job=~".*holdfast.*"} == -1
            or holdfast_client_mirror_superseded{job=~".*holdfast.*"} == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} of {{ $labels.job }} have an old copy of {{ $labels.prefix }}, or none"
          runbook: docs/operations.md#holdfastagentsbehind

      - alert: HoldfastAgentDisk
        expr: holdfast_agent_disk_failing{job=~".*holdfast.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot write to its disk"
          runbook: docs/operations.md#holdfastagentdisk
