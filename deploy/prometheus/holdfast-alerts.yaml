# Prometheus alerts for Holdfast. Each links to its runbook in docs/run/monitor.md.
#
#   rule_files: [holdfast-alerts.yaml]        in prometheus.yml
#
# Use one scrape job per cluster, with `holdfast` in its name. The rules select by job name, because
# etcd exports some of the same metrics. Give agents their own jobs, with `holdfast-agent` in the
# name, and services that export the library's metrics jobs with `holdfast-library`.
groups:
  - name: holdfast
    rules:
      # Also fires when no member can be scraped. A normal election takes a second or two.
      - alert: HoldfastNoLeader
        expr: |
          (
            max by (job) (etcd_server_has_leader{job=~".*holdfast.*"})
            or
            0 * max by (job) (up{job=~".*holdfast.*", job!~".*holdfast-(agent|library).*"})
          ) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no leader and cannot accept writes"
          runbook: docs/run/monitor.md#holdfastnoleader

      # Five minutes allow for a reboot. A restart of the service takes seconds.
      - alert: HoldfastMemberDown
        expr: up{job=~".*holdfast.*", job!~".*holdfast-(agent|library).*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot be scraped"
          runbook: docs/run/monitor.md#holdfastmemberdown

      # The leader's view of a missing member. It catches a member that Prometheus does not scrape,
      # and one that Prometheus can reach but the leader cannot.
      - alert: HoldfastMemberCutOff
        expr: |
          max by (job, peer) (holdfast_peer_active{job=~".*holdfast.*"}) == 0
          unless on (job) (up{job=~".*holdfast.*"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the leader of {{ $labels.job }} cannot reach member {{ $labels.peer }}"
          runbook: docs/run/monitor.md#holdfastmembercutoff

      # The cluster works, but the member that relays has become a single point of failure.
      - alert: HoldfastLinkCut
        expr: holdfast_peers_relayed{job=~".*holdfast.*"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches another member only through a third"
          runbook: docs/run/monitor.md#holdfastlinkcut

      # Only once a key has an expiry. If no majority of members agrees, Prometheus's clock decides.
      - alert: HoldfastClockWrong
        expr: |
          abs(holdfast_clock_offset_seconds{job=~".*holdfast.*"}) > 30
          or (
            abs(holdfast_clock_seconds{job=~".*holdfast.*"}
              - timestamp(holdfast_clock_seconds{job=~".*holdfast.*"})) > 30
            and holdfast_clock_doubt_seconds{job=~".*holdfast.*"} > 30
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other members' clocks"
          runbook: docs/run/monitor.md#holdfastclockwrong

      # Needs --site on the members. Half an hour allows for moving a member to another site.
      - alert: HoldfastSiteHoldsQuorum
        expr: max by (job, site) (holdfast_site_critical{job=~".*holdfast.*"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would lose its quorum if site {{ $labels.site }} failed"
          runbook: docs/run/monitor.md#holdfastsiteholdsquorum

      # Two restarts are normal: one for an upgrade, and one to correct it.
      - alert: HoldfastMemberRestarts
        expr: resets(process_cpu_seconds_total{job=~".*holdfast.*", job!~".*holdfast-(agent|library).*"}[1h]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} restarted {{ $value }} times in the last hour"
          runbook: docs/run/monitor.md#holdfastmemberrestarts

      # A follower's data is normally about 0.1 s old, and 1 to 3 s old during an election.
      - alert: HoldfastDataOld
        expr: |
          holdfast_age_seconds{job=~".*holdfast.*"} > 10
          or
          up{job=~".*holdfast.*", job!~".*holdfast-(agent|library).*"} == 1 unless on (job, instance) holdfast_age_seconds{job=~".*holdfast.*"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the data of {{ $labels.instance }} of {{ $labels.job }} is over 10 s old, or its age is unknown"
          runbook: docs/run/monitor.md#holdfastdataold

      # A rolling restart of three members causes at most three leader changes.
      - alert: HoldfastLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*holdfast.*"}[15m])) >= 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} changed its leader {{ $value | printf \"%.0f\" }} times in 15 minutes"
          runbook: docs/run/monitor.md#holdfastleaderchanges

      # Every write waits for an fsync. A suitable disk takes 1 to 10 ms. 100 ms is one heartbeat
      # interval, and a tenth of the time after which a leader steps down.
      - alert: HoldfastSlowFsync
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*holdfast.*"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 fsync latency is {{ $value | humanizeDuration }} on {{ $labels.instance }} of {{ $labels.job }}"
          runbook: docs/run/monitor.md#holdfastslowfsync

      # 10,000 is a tenth of --snapshot-count. A member that falls further behind will soon need a
      # full snapshot. Both sides of each subtraction come from the same scrape.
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
          runbook: docs/run/monitor.md#holdfastmemberbehind

      - alert: HoldfastNoSpace
        expr: max by (job, member) (holdfast_alarm{job=~".*holdfast.*", type="NOSPACE"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} rejects writes: member {{ $labels.member }} is low on space"
          runbook: docs/run/monitor.md#holdfastnospace

      # 20% leaves time to act if the store grows by a few percent a day.
      - alert: HoldfastQuotaNearlyUsed
        expr: |
          holdfast_quota_used_bytes{job=~".*holdfast.*"}
          / (etcd_server_quota_backend_bytes{job=~".*holdfast.*"} > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its quota"
          runbook: docs/run/monitor.md#holdfastquotanearlyused

      - alert: HoldfastMemberPaused
        expr: holdfast_paused_for_space{job=~".*holdfast.*"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has paused, because its disk is short of space"
          runbook: docs/run/monitor.md#holdfastmemberpaused

      # A new cluster has a short history too, and so has one that its clients compact.
      - alert: HoldfastHistoryShort
        expr: |
          min by (job) (holdfast_history_age_seconds{job=~".*holdfast.*"}) < 900
          and on (job) increase(holdfast_history_early_compactions_total{job=~".*holdfast.*"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is short of disk space, and a rollback reaches back only {{ $value | humanizeDuration }}"
          runbook: docs/run/monitor.md#holdfasthistoryshort

      - alert: HoldfastPrefixNearlyFull
        expr: >-
          max by (job, prefix, resource) (
            holdfast_prefix_use{job=~".*holdfast.*"} / holdfast_prefix_limit{job=~".*holdfast.*"}) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.prefix }} has reached 80% of its limit on {{ $labels.resource }}."
          runbook: docs/run/monitor.md#holdfastprefixnearlyfull

      # An hour is twelve rounds of the shipped timer. This counts how often the time has advanced,
      # so that neither a member's wrong clock nor its restart, which resets it, hides a failure.
      - alert: HoldfastBackupOverdue
        expr: >-
          sum by (job) (
            changes(holdfast_backup_last_success_timestamp_seconds{job=~".*holdfast.*"}[1h])
            - resets(holdfast_backup_last_success_timestamp_seconds{job=~".*holdfast.*"}[1h])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had no successful backup in the last hour"
          runbook: docs/run/monitor.md#holdfastbackupoverdue

      - alert: HoldfastStoreContested
        expr: max by (job) (holdfast_store_contested{job=~".*holdfast.*"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "a new store of {{ $labels.job }} has met its running source, and takes no writes"
          runbook: docs/run/monitor.md#holdfaststorecontested

      - alert: HoldfastCorrupt
        expr: max by (job, member) (holdfast_alarm{job=~".*holdfast.*", type="CORRUPT"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "the data of member {{ $labels.member }} of {{ $labels.job }} differs from the other members' data"
          runbook: docs/run/monitor.md#holdfastcorrupt

      # At 100%, the member starts to close idle connections to admit new ones.
      - alert: HoldfastConnectionsNearlyUsed
        expr: |
          process_open_fds{job=~".*holdfast.*"} / holdfast_client_fds_max{job=~".*holdfast.*"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its file descriptors for clients"
          runbook: docs/run/monitor.md#holdfastconnectionsnearlyused

      # Any increase means that a connection was rejected.
      - alert: HoldfastConnectionsTurnedAway
        expr: increase(holdfast_connections_turned_away_total{job=~".*holdfast.*"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} rejects connections on its {{ $labels.port }} port"
          runbook: docs/run/monitor.md#holdfastconnectionsturnedaway

      # A client that loses its member moves to another within 10 s, and reports every 30 s.
      - alert: HoldfastMirrorsStale
        expr: sum by (job, link) (holdfast_clients{job=~".*holdfast.*", link=~"stale|expired"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} client mirrors of {{ $labels.job }} are {{ $labels.link }}"
          runbook: docs/run/monitor.md#holdfastmirrorsstale

      # No delay: a rejection right after a change is the first sign that the change is bad.
      - alert: HoldfastMirrorsRefuse
        expr: |
          sum by (job) (holdfast_mirrors_holding{job=~".*holdfast.*"}) > 0 or
          sum by (job) (increase(holdfast_client_refusals_total{job=~".*holdfast.*"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "clients of {{ $labels.job }} have rejected an update"
          runbook: docs/run/monitor.md#holdfastmirrorsrefuse

      # Every member exports the same time, unless it lags, so the newest one counts. It is 0 if no
      # rollout of the prefix has ever failed.
      - alert: HoldfastRolloutFailed
        expr: |
          time() - max by (job, prefix) (
            holdfast_rollout_last_failure_timestamp_seconds{job=~".*holdfast.*"} > 0) < 15 * 60
        labels: {severity: warning}
        annotations:
          summary: "a rollout of {{ $labels.prefix }} in {{ $labels.job }} was halted or reverted"
          runbook: docs/run/monitor.md#holdfastrolloutfailed

      # Two weeks cover a holiday. Lower the threshold if you use short-lived certificates.
      - alert: HoldfastCertificateEnds
        expr: holdfast_tls_expiry_seconds{job=~".*holdfast.*"} < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate in {{ $labels.file }} on {{ $labels.instance }} of {{ $labels.job }} has {{ $value | humanizeDuration }} left"
          runbook: docs/run/monitor.md#holdfastcertificateends

      # The delay allows for a rotation, in which certificate and key may briefly not match.
      - alert: HoldfastTlsFileUnusable
        expr: holdfast_tls_reload_failing{job=~".*holdfast.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot load a TLS file and would fail to restart"
          runbook: docs/run/monitor.md#holdfasttlsfileunusable

      - alert: HoldfastAuditLogIncomplete
        expr: holdfast_audit_failing{job=~".*holdfast.*"} == 1 or increase(holdfast_audit_lost_total{job=~".*holdfast.*"}[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the audit log of {{ $labels.instance }} of {{ $labels.job }} is incomplete"
          runbook: docs/run/monitor.md#holdfastauditlogincomplete

      # Compares the maximum over the cluster, because a member that catches up counts old
      # recoveries again.
      - alert: HoldfastRootRecovered
        expr: max by (job) (holdfast_auth_root_recoveries_total{job=~".*holdfast.*"}) > max by (job) (holdfast_auth_root_recoveries_total{job=~".*holdfast.*"} offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "the root password of {{ $labels.job }} was reset by a recovery"
          runbook: docs/run/monitor.md#holdfastrootrecovered

      # Five minutes allow for a reboot. A restart of the service takes seconds.
      - alert: HoldfastAgentDown
        expr: up{job=~".*holdfast.*", job=~".*holdfast-agent.*"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot be scraped"
          runbook: docs/run/monitor.md#holdfastagentdown

      # An agent that loses its member moves to another within 10 s. An age of -1 means unknown.
      # There is one alert per prefix, not per machine, because an outage or a bad change affects
      # all agents at once.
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
          summary: "{{ $value }} agents of {{ $labels.job }} have a stale or missing mirror of {{ $labels.prefix }}"
          runbook: docs/run/monitor.md#holdfastagentsbehind

      - alert: HoldfastAgentDisk
        expr: holdfast_agent_disk_failing{job=~".*holdfast.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot write its disk cache"
          runbook: docs/run/monitor.md#holdfastagentdisk

      - alert: HoldfastAgentFiles
        expr: holdfast_agent_files_failing{job=~".*holdfast.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has files that are not up to date"
          runbook: docs/run/monitor.md#holdfastagentfiles

      # The problems of `holdfastctl doctor` that no other alert covers. The delay allows for an
      # upgrade.
      - alert: HoldfastDoctor
        expr: |
          max by (job, kind) (holdfast_problems{job=~".*holdfast.*",
            kind=~"client-certificate|client-error|clock|few-voters|force-new-cluster|locked-out|lost-revocation|no-disk-cache|old-endpoints|open-port|override|rejected-member|revocations|rollout-stuck|vanished|versions"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has a problem of the kind {{ $labels.kind }}"
          runbook: docs/run/monitor.md#holdfastdoctor

      # The next three use the library's metrics, so they also work if it cannot reach a member.
      # HoldfastAgentsBehind covers its stale and held mirrors.
      - alert: HoldfastClientDenied
        expr: |
          count by (job, prefix) (holdfast_client_mirror_denied{job=~".*holdfast.*"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mirrors of {{ $labels.job }} may not read {{ $labels.prefix }}"
          runbook: docs/run/monitor.md#holdfastclientdenied

      - alert: HoldfastClientDisk
        expr: |
          count by (job) (holdfast_client_mirror_disk_failing{job=~".*holdfast.*"} == 1
            unless on (job, instance) holdfast_agent_disk_failing{job=~".*holdfast.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "mirrors of {{ $labels.job }} cannot write their disk cache"
          runbook: docs/run/monitor.md#holdfastclientdisk

      - alert: HoldfastClientCertificate
        expr: |
          count by (job) (holdfast_client_tls_expiry_seconds{job=~".*holdfast.*"} < 14 * 86400
            or holdfast_client_tls_files_ok{job=~".*holdfast.*"} == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a client certificate of {{ $labels.job }} expires soon or cannot be loaded"
          runbook: docs/run/monitor.md#holdfastclientcertificate
