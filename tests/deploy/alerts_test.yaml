# For `promtool test rules`: what each alert of deploy/prometheus/holdfast-alerts.yaml fires on, with its
# words, and what it leaves alone. One value a minute; `1x30` is 1, thirty-one times.
rule_files: [holdfast-alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    name: three members in order, one of them restarted for an upgrade
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x60'}
      - {series: 'up{job="holdfast", instance="b"}', values: '1x30 0 0 1x28'}
      - {series: 'up{job="holdfast", instance="c"}', values: '1x60'}
      - {series: 'etcd_server_has_leader{job="holdfast", instance="a"}', values: '1x60'}
      - {series: 'etcd_server_has_leader{job="holdfast", instance="b"}', values: '1x30 _ _ 1x28'}
      - {series: 'etcd_server_has_leader{job="holdfast", instance="c"}', values: '1x60'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="b1"}', values: '1x30 0 0 1x28'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="c1"}', values: '1x60'}
      - {series: 'holdfast_age_seconds{job="holdfast", instance="a"}', values: '0.003x60'}
      - {series: 'holdfast_age_seconds{job="holdfast", instance="b"}', values: '0.1x30 _ _ 3 0.1x27'}
      - {series: 'holdfast_age_seconds{job="holdfast", instance="c"}', values: '0.1x60'}
      - {series: 'process_cpu_seconds_total{job="holdfast", instance="b"}', values: '100+1x30 _ _ 1+1x28'}
      - {series: 'etcd_server_leader_changes_seen_total{job="holdfast", instance="a"}', values: '1x30 2 3 4x28'}
      - {series: 'etcd_server_proposals_committed_total{job="holdfast", instance="a"}', values: '0+60000x60'}
      - {series: 'etcd_server_proposals_applied_total{job="holdfast", instance="a"}', values: '0+60000x60'}
      - {series: 'holdfast_peer_match_index{job="holdfast", instance="a", peer="c1"}', values: '0+59900x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="a", le="0.008"}', values: '0+1000x60'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="a", le="+Inf"}', values: '0+1001x60'}
      - {series: 'holdfast_quota_used_bytes{job="holdfast", instance="a"}', values: '7e9x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast", instance="a"}', values: '0x60'}
      - {series: 'holdfast_quota_used_bytes{job="holdfast", instance="c"}', values: '7e9x60'}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast", instance="c"}', values: '1e10x60'}
      - {series: 'process_open_fds{job="holdfast", instance="a"}', values: '17000x60'}
      - {series: 'holdfast_client_fds_max{job="holdfast", instance="a"}', values: '19104x60'}
      - {series: 'holdfast_connections_turned_away_total{job="holdfast", instance="a", port="client"}', values: '7x60'}
      - {series: 'holdfast_clients{job="holdfast", instance="a", link="live"}', values: '120x60'}
      - {series: 'holdfast_clients{job="holdfast", instance="a", link="stale"}', values: '0x30 12 12 0x28'}
      - {series: 'holdfast_client_refusals_total{job="holdfast", instance="a"}', values: '4x60'}
      - {series: 'holdfast_tls_expiry_seconds{job="holdfast", instance="a", file="a.crt"}', values: '1296000-60x60'}
      - {series: 'holdfast_tls_reload_failing{job="holdfast", instance="a"}', values: '0x31 1 1 0x26'}
      - {series: 'holdfast_audit_lost_total{job="holdfast", instance="a"}', values: '9x60'}
      - {series: 'holdfast_auth_root_recoveries_total{job="holdfast", instance="a"}', values: '1x60'}
      - {series: 'holdfast_auth_root_recoveries_total{job="holdfast", instance="b"}', values: '1x30 0 1x28'}
      - {series: 'up{job="holdfast-agent", instance="m"}', values: '1x30 0 0 1x28'}
      - {series: 'process_cpu_seconds_total{job="holdfast-agent", instance="m"}', values: '1 0 1 0 1 0 1 0 1x50'}
      - {series: 'up{job="holdfast-agent", instance="n"}', values: '1x60'}
      - {series: 'holdfast_client_mirror_age_seconds{job="holdfast-agent", instance="n", prefix="/config/"}', values: '0.3x30 60 120 180 0.3x27'}
      - {series: 'holdfast_client_mirror_superseded{job="holdfast-agent", instance="n", prefix="/config/"}', values: '0x60'}
    alert_rule_test: &silent
      - {alertname: HoldfastAgentDown, eval_time: 33m}
      - {alertname: HoldfastHistoryShort, eval_time: 33m}
      - {alertname: HoldfastPrefixNearlyFull, eval_time: 33m}
      - {alertname: HoldfastMemberPaused, eval_time: 33m}
      - {alertname: HoldfastAgentsBehind, eval_time: 33m}
      - {alertname: HoldfastAgentDisk, eval_time: 33m}
      - {alertname: HoldfastAgentFiles, eval_time: 33m}
      - {alertname: HoldfastAuditLogIncomplete, eval_time: 33m}
      - {alertname: HoldfastRootRecovered, eval_time: 33m}
      - {alertname: HoldfastCertificateEnds, eval_time: 33m}
      - {alertname: HoldfastTlsFileUnusable, eval_time: 33m}
      - {alertname: HoldfastNoLeader, eval_time: 33m}
      - {alertname: HoldfastMemberDown, eval_time: 33m}
      - {alertname: HoldfastMemberCutOff, eval_time: 33m}
      - {alertname: HoldfastMemberRestarts, eval_time: 33m}
      - {alertname: HoldfastDataOld, eval_time: 33m}
      - {alertname: HoldfastLeaderChanges, eval_time: 33m}
      - {alertname: HoldfastSlowFsync, eval_time: 33m}
      - {alertname: HoldfastMemberBehind, eval_time: 33m}
      - {alertname: HoldfastNoSpace, eval_time: 33m}
      - {alertname: HoldfastQuotaNearlyUsed, eval_time: 33m}
      - {alertname: HoldfastCorrupt, eval_time: 33m}
      - {alertname: HoldfastConnectionsNearlyUsed, eval_time: 33m}
      - {alertname: HoldfastConnectionsTurnedAway, eval_time: 33m}
      - {alertname: HoldfastMirrorsStale, eval_time: 33m}
      - {alertname: HoldfastMirrorsRefuse, eval_time: 33m}
      - {alertname: HoldfastRolloutFailed, eval_time: 33m}

  - interval: 1m
    name: an etcd beside it is none of our business
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: '0x60'}
      - {series: 'etcd_server_has_leader{job="etcd", instance="b"}', values: '0x60'}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="b"}', values: '0+1x60'}
      - {series: 'process_cpu_seconds_total{job="etcd", instance="b"}', values: '1 0 1 0 1 0 1 0 1x50'}
    alert_rule_test: *silent

  - interval: 1m
    name: one member of three is left, then none
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x20 0x20'}
      - {series: 'up{job="holdfast", instance="b"}', values: '0x40'}
      - {series: 'etcd_server_has_leader{job="holdfast", instance="a"}', values: '1 1 0x18 stale'}
      - {series: 'holdfast_age_seconds{job="holdfast", instance="a"}', values: '0.1 0.1 30+60x18 stale'}
    alert_rule_test:
      - {alertname: HoldfastNoLeader, eval_time: 2m}
      - alertname: HoldfastNoLeader
        eval_time: 4m
        exp_alerts: &no_leader
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: "holdfast has no leader and cannot accept writes"
              runbook: docs/run/monitor.md#holdfastnoleader
      - {alertname: HoldfastNoLeader, eval_time: 30m, exp_alerts: *no_leader}
      - {alertname: HoldfastMemberDown, eval_time: 4m}
      - alertname: HoldfastMemberDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b of holdfast cannot be scraped"
              runbook: docs/run/monitor.md#holdfastmemberdown
      - alertname: HoldfastDataOld
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations: &old
              summary: "the data of a of holdfast is over 10 s old, or its age is unknown"
              runbook: docs/run/monitor.md#holdfastdataold

  - interval: 1m
    name: a member that has no age, and one with young data
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x10'}
      - {series: 'up{job="holdfast", instance="b"}', values: '1x10'}
      - {series: 'holdfast_age_seconds{job="holdfast", instance="b"}', values: '9x10'}
    alert_rule_test:
      - alertname: HoldfastDataOld
        eval_time: 5m
        exp_alerts: [{exp_labels: {severity: warning, job: holdfast, instance: a}, exp_annotations: *old}]

  - interval: 1m
    name: the leader does not hear a member that Prometheus does not know; another leader takes over
    input_series:
      - {series: 'up{job="holdfast", instance="a"}', values: '1x20'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="c1"}', values: '0x3 stale'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="b", peer="c1"}', values: '_x3 0x17'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="b", peer="a1"}', values: '_x3 1x17'}
      # The same where it is known to be down: HoldfastMemberDown says it.
      - {series: 'up{job="holdfast-2", instance="c"}', values: '0x20'}
      - {series: 'holdfast_peer_active{job="holdfast-2", instance="a", peer="c1"}', values: '0x20'}
    alert_rule_test:
      - alertname: HoldfastMemberCutOff
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, peer: c1}
            exp_annotations:
              summary: "the leader of holdfast cannot reach member c1"
              runbook: docs/run/monitor.md#holdfastmembercutoff

  - interval: 1m
    name: a member that is started again and again
    input_series:
      - {series: 'process_cpu_seconds_total{job="holdfast", instance="a"}', values: '9 1 9 1 9 1x20'}
      - {series: 'process_cpu_seconds_total{job="holdfast", instance="b"}', values: '9 1 9 1 9 9x20'}
    alert_rule_test:
      - alertname: HoldfastMemberRestarts
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a of holdfast restarted 3 times in the last hour"
              runbook: docs/run/monitor.md#holdfastmemberrestarts

  - interval: 1m
    name: leaders that do not stay
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="holdfast", instance="a"}', values: '1x10 2 3 4 5x20'}
      - {series: 'etcd_server_leader_changes_seen_total{job="holdfast", instance="b"}', values: '1x10 2 3 4 5x20'}
    alert_rule_test:
      - {alertname: HoldfastLeaderChanges, eval_time: 13m}
      - alertname: HoldfastLeaderChanges
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "holdfast changed its leader 4 times in 15 minutes"
              runbook: docs/run/monitor.md#holdfastleaderchanges

  - interval: 1m
    name: one slow disk
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="a", le="0.128"}', values: '0+90x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="a", le="0.256"}', values: '0+100x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="a", le="+Inf"}', values: '0+100x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="b", le="0.064"}', values: '0+100x30'}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast", instance="b", le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - alertname: HoldfastSlowFsync
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "p99 fsync latency is 243.2ms on a of holdfast"
              runbook: docs/run/monitor.md#holdfastslowfsync

  - interval: 1m
    name: one member does not get the log, one does not apply it, one is down
    input_series:
      - {series: 'etcd_server_proposals_committed_total{job="holdfast", instance="a"}', values: '50000x30'}
      - {series: 'etcd_server_proposals_applied_total{job="holdfast", instance="a"}', values: '50000x30'}
      - {series: 'holdfast_peer_match_index{job="holdfast", instance="a", peer="b1"}', values: '50000x30'}
      - {series: 'holdfast_peer_match_index{job="holdfast", instance="a", peer="c1"}', values: '20000x30'}
      - {series: 'holdfast_peer_match_index{job="holdfast", instance="a", peer="d1"}', values: '20000x30'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="b1"}', values: '1x30'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="c1"}', values: '1x30'}
      - {series: 'holdfast_peer_active{job="holdfast", instance="a", peer="d1"}', values: '0x30'}
      - {series: 'etcd_server_proposals_committed_total{job="holdfast", instance="b"}', values: '50000x30'}
      - {series: 'etcd_server_proposals_applied_total{job="holdfast", instance="b"}', values: '39000x30'}
    alert_rule_test:
      - {alertname: HoldfastMemberBehind, eval_time: 9m}
      - alertname: HoldfastMemberBehind
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a, peer: c1}
            exp_annotations:
              summary: "member c1 of holdfast is 30000 entries behind"
              runbook: docs/run/monitor.md#holdfastmemberbehind
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "b of holdfast is 11000 entries behind"
              runbook: docs/run/monitor.md#holdfastmemberbehind

  - interval: 1m
    name: both alarms, which every member tells
    input_series:
      - {series: 'holdfast_alarm{job="holdfast", instance="a", member="b1", type="NOSPACE"}', values: '1x5'}
      - {series: 'holdfast_alarm{job="holdfast", instance="b", member="b1", type="NOSPACE"}', values: '1x5'}
      - {series: 'holdfast_alarm{job="holdfast", instance="a", member="c1", type="CORRUPT"}', values: '1x5'}
      - {series: 'holdfast_alarm{job="holdfast", instance="b", member="c1", type="CORRUPT"}', values: '1x5'}
    alert_rule_test:
      - alertname: HoldfastNoSpace
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, member: b1}
            exp_annotations:
              summary: "holdfast rejects writes: member b1 is low on space"
              runbook: docs/run/monitor.md#holdfastnospace
      - alertname: HoldfastCorrupt
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, member: c1}
            exp_annotations:
              summary: "the data of member c1 of holdfast differs from the other members' data"
              runbook: docs/run/monitor.md#holdfastcorrupt

  - interval: 1m
    name: a paused member, and a history that is short for lack of space or for another reason
    input_series:
      - {series: 'holdfast_paused_for_space{job="holdfast", instance="a"}', values: '1x20'}
      - {series: 'holdfast_history_age_seconds{job="holdfast", instance="b"}', values: '40x20'}
      - {series: 'holdfast_history_early_compactions_total{job="holdfast", instance="b"}', values: '0x5 1x15'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="holdfast", instance="b"}', values: '300x20'}
      - {series: 'holdfast_quota_used_bytes{job="holdfast", instance="b"}', values: '10x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast", instance="b"}', values: '100x20'}
    alert_rule_test:
      - {alertname: HoldfastQuotaNearlyUsed, eval_time: 15m}
      - {alertname: HoldfastHistoryShort, eval_time: 4m}
      - alertname: HoldfastHistoryShort
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "holdfast is short of disk space, and a rollback reaches back only 40s"
              runbook: docs/run/monitor.md#holdfasthistoryshort
      - alertname: HoldfastMemberPaused
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a of holdfast has paused, because its disk is short of space"
              runbook: docs/run/monitor.md#holdfastmemberpaused

  - interval: 1m
    name: a quota, and the file descriptors, that are nearly used
    input_series:
      - {series: 'holdfast_quota_used_bytes{job="holdfast", instance="a"}', values: '85x20'}
      - {series: 'etcd_server_quota_backend_bytes{job="holdfast", instance="a"}', values: '100x20'}
      - {series: 'process_open_fds{job="holdfast", instance="a"}', values: '950x20'}
      - {series: 'holdfast_client_fds_max{job="holdfast", instance="a"}', values: '1000x20'}
    alert_rule_test:
      - alertname: HoldfastQuotaNearlyUsed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a of holdfast has used 85% of its quota"
              runbook: docs/run/monitor.md#holdfastquotanearlyused
      - alertname: HoldfastConnectionsNearlyUsed
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a of holdfast has used 95% of its file descriptors for clients"
              runbook: docs/run/monitor.md#holdfastconnectionsnearlyused

  - interval: 1m
    name: clients that are turned away, have old copies, and refuse new ones
    input_series:
      - {series: 'holdfast_connections_turned_away_total{job="holdfast", instance="a", port="client"}', values: '0x5 1x15'}
      - {series: 'holdfast_connections_turned_away_total{job="holdfast", instance="a", port="peer"}', values: '0x20'}
      - {series: 'holdfast_clients{job="holdfast", instance="a", link="expired"}', values: '2x20'}
      - {series: 'holdfast_clients{job="holdfast", instance="b", link="expired"}', values: '1x20'}
      - {series: 'holdfast_clients{job="holdfast", instance="b", link="jeopardy"}', values: '1x20'}
      - {series: 'holdfast_client_refusals_total{job="holdfast", instance="a"}', values: '0x5 3x15'}
    alert_rule_test:
      - alertname: HoldfastConnectionsTurnedAway
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: a, port: client}
            exp_annotations:
              summary: "a of holdfast rejects connections on its client port"
              runbook: docs/run/monitor.md#holdfastconnectionsturnedaway
      - alertname: HoldfastMirrorsStale
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, link: expired}
            exp_annotations:
              summary: "3 client mirrors of holdfast are expired"
              runbook: docs/run/monitor.md#holdfastmirrorsstale
      - alertname: HoldfastMirrorsRefuse
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "clients of holdfast have rejected an update"
              runbook: docs/run/monitor.md#holdfastmirrorsrefuse

  - interval: 1m
    input_series:
      - {series: 'holdfast_client_refusals_total{job="holdfast", instance="a"}', values: '1x60'}
      - {series: 'holdfast_mirrors_holding{job="holdfast", instance="a"}', values: '1x50 0x10'}
    alert_rule_test:
      - alertname: HoldfastMirrorsRefuse
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "clients of holdfast have rejected an update"
              runbook: docs/run/monitor.md#holdfastmirrorsrefuse
      - {alertname: HoldfastMirrorsRefuse, eval_time: 55m}

  - interval: 1m
    name: two rollouts of one prefix fail, and one member lags
    input_series:
      - {series: 'holdfast_rollout_last_failure_timestamp_seconds{job="holdfast", instance="a", prefix="/config/"}', values: '0x4 290x24 1790x10'}
      - {series: 'holdfast_rollout_last_failure_timestamp_seconds{job="holdfast", instance="b", prefix="/config/"}', values: '0x4 290x24 1790x10'}
      - {series: 'holdfast_rollout_last_failure_timestamp_seconds{job="holdfast", instance="c", prefix="/config/"}', values: '0x4 290x35'}
      - {series: 'holdfast_rollout_last_failure_timestamp_seconds{job="holdfast", instance="a", prefix="/flags/"}', values: '0x40'}
    alert_rule_test:
      - {alertname: HoldfastRolloutFailed, eval_time: 4m}
      - alertname: HoldfastRolloutFailed
        eval_time: 5m
        exp_alerts: &rollout_failed
          - exp_labels: {severity: warning, job: holdfast, prefix: /config/}
            exp_annotations:
              summary: "a rollout of /config/ in holdfast was halted or reverted"
              runbook: docs/run/monitor.md#holdfastrolloutfailed
      - {alertname: HoldfastRolloutFailed, eval_time: 19m, exp_alerts: *rollout_failed}
      - {alertname: HoldfastRolloutFailed, eval_time: 20m}
      - {alertname: HoldfastRolloutFailed, eval_time: 30m, exp_alerts: *rollout_failed}

  - interval: 1m
    name: a certificate that ends, and a new one that cannot be used
    input_series:
      - {series: 'holdfast_tls_expiry_seconds{job="holdfast", instance="a", file="a.crt"}', values: '1209600-60x20'}
      - {series: 'holdfast_tls_expiry_seconds{job="holdfast", instance="a", file="ca.crt"}', values: '3e8x20'}
      - {series: 'holdfast_tls_reload_failing{job="holdfast", instance="a"}', values: '0 1x19'}
    alert_rule_test:
      - alertname: HoldfastCertificateEnds
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a, file: a.crt}
            exp_annotations:
              summary: "a certificate in a.crt on a of holdfast has 13d 23h 52m 0s left"
              runbook: docs/run/monitor.md#holdfastcertificateends
      - alertname: HoldfastTlsFileUnusable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a of holdfast cannot load a TLS file and would fail to restart"
              runbook: docs/run/monitor.md#holdfasttlsfileunusable

  - interval: 1m
    name: root is recovered while the audit disk is full
    input_series:
      - {series: 'holdfast_audit_failing{job="holdfast", instance="a"}', values: '0 1x30'}
      - {series: 'holdfast_auth_root_recoveries_total{job="holdfast", instance="a"}', values: '0x20 1x10'}
    alert_rule_test:
      - alertname: HoldfastAuditLogIncomplete
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "the audit log of a of holdfast is incomplete"
              runbook: docs/run/monitor.md#holdfastauditlogincomplete
      - alertname: HoldfastRootRecovered
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: "the root password of holdfast was reset by a recovery"
              runbook: docs/run/monitor.md#holdfastrootrecovered

  - interval: 1m
    name: of five agents one is down, one cut off, one without a copy and two refuse a change; none is taken for a member
    input_series:
      - {series: 'up{job="holdfast-agent", instance="m"}', values: '1 0x20'}
      - {series: 'up{job="holdfast-agent", instance="n"}', values: '1x21'}
      - {series: 'holdfast_client_mirror_age_seconds{job="holdfast-agent", instance="n", prefix="/config/"}', values: '0+60x21'}
      - {series: 'holdfast_client_mirror_age_seconds{job="holdfast-agent", instance="n", prefix="/auth/"}', values: '0.3x21'}
      - {series: 'holdfast_client_mirror_age_seconds{job="holdfast-agent", instance="o", prefix="/config/"}', values: '-1x21'}
      - {series: 'holdfast_client_mirror_superseded{job="holdfast-agent", instance="p", prefix="/config/"}', values: '0 1x20'}
      - {series: 'holdfast_client_mirror_superseded{job="holdfast-agent", instance="q", prefix="/config/"}', values: '0 1x20'}
      - {series: 'holdfast_client_mirror_age_seconds{job="holdfast-agent", instance="q", prefix="/config/"}', values: '0+60x21'}
      - {series: 'holdfast_agent_disk_failing{job="holdfast-agent", instance="q"}', values: '0 1x20'}
      - {series: 'holdfast_agent_files_failing{job="holdfast-agent", instance="q"}', values: '0 2x20'}
    alert_rule_test:
      - alertname: HoldfastAgentDown
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-agent, instance: m}
            exp_annotations:
              summary: "m of holdfast-agent cannot be scraped"
              runbook: docs/run/monitor.md#holdfastagentdown
      - alertname: HoldfastAgentDisk
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-agent, instance: q}
            exp_annotations:
              summary: "q of holdfast-agent cannot write its disk cache"
              runbook: docs/run/monitor.md#holdfastagentdisk
      - alertname: HoldfastAgentFiles
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-agent, instance: q}
            exp_annotations:
              summary: "q of holdfast-agent has files that are not up to date"
              runbook: docs/run/monitor.md#holdfastagentfiles
      - alertname: HoldfastAgentsBehind
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-agent, prefix: /config/}
            exp_annotations:
              summary: "4 agents of holdfast-agent have a stale or missing mirror of /config/"
              runbook: docs/run/monitor.md#holdfastagentsbehind
      - {alertname: HoldfastNoLeader, eval_time: 8m}
      - {alertname: HoldfastMemberDown, eval_time: 8m}
      - {alertname: HoldfastDataOld, eval_time: 8m}

  - interval: 1m
    name: the link between two members is cut
    input_series:
      - {series: 'holdfast_peers_relayed{job="holdfast", instance="a"}', values: '1x20'}
      - {series: 'holdfast_peers_relayed{job="holdfast", instance="c"}', values: '0x20'}
    alert_rule_test:
      - {alertname: HoldfastLinkCut, eval_time: 5m}
      - alertname: HoldfastLinkCut
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "a reaches another member only through a third"
              runbook: docs/run/monitor.md#holdfastlinkcut

  - interval: 1m
    name: the clock of one member is a minute behind
    input_series:
      - {series: 'holdfast_clock_offset_seconds{job="holdfast", instance="a"}', values: '-60x20'}
      - {series: 'holdfast_clock_offset_seconds{job="holdfast", instance="b"}', values: '1x20'}
    alert_rule_test:
      - {alertname: HoldfastClockWrong, eval_time: 5m}
      - alertname: HoldfastClockWrong
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: a}
            exp_annotations:
              summary: "The clock of a differs from the other members' clocks"
              runbook: docs/run/monitor.md#holdfastclockwrong

  - interval: 1m
    name: one member is down, and the clock of another is an hour behind
    input_series:
      - {series: 'holdfast_clock_doubt_seconds{job="holdfast", instance="a"}', values: '3600x20'}
      - {series: 'holdfast_clock_doubt_seconds{job="holdfast", instance="b"}', values: '3600x20'}
      - {series: 'holdfast_clock_seconds{job="holdfast", instance="a"}', values: '0+60x20'}
      - {series: 'holdfast_clock_seconds{job="holdfast", instance="b"}', values: '-3600+60x20'}
    alert_rule_test:
      - alertname: HoldfastClockWrong
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: b}
            exp_annotations:
              summary: "The clock of b differs from the other members' clocks"
              runbook: docs/run/monitor.md#holdfastclockwrong

  - interval: 1m
    name: two of three members run at one site
    input_series:
      - {series: 'holdfast_site_critical{job="holdfast", instance="a", site="east"}', values: '1x40'}
      - {series: 'holdfast_site_critical{job="holdfast", instance="b", site="east"}', values: '1x40'}
      - {series: 'holdfast_site_critical{job="holdfast", instance="c", site="west"}', values: '0x40'}
    alert_rule_test:
      - {alertname: HoldfastSiteHoldsQuorum, eval_time: 20m}
      - alertname: HoldfastSiteHoldsQuorum
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, site: east}
            exp_annotations:
              summary: "holdfast would lose its quorum if site east failed"
              runbook: docs/run/monitor.md#holdfastsiteholdsquorum

  - interval: 1m
    name: a prefix fills
    input_series:
      - {series: 'holdfast_prefix_use{job="holdfast", instance="a", prefix="/j/", resource="keys"}', values: '79x5 80x5'}
      - {series: 'holdfast_prefix_use{job="holdfast", instance="a", prefix="/j/", resource="bytes"}', values: '900x11'}
      - {series: 'holdfast_prefix_limit{job="holdfast", instance="a", prefix="/j/", resource="keys"}', values: '100x11'}
    alert_rule_test:
      - {alertname: HoldfastPrefixNearlyFull, eval_time: 5m}
      - alertname: HoldfastPrefixNearlyFull
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, prefix: /j/, resource: keys}
            exp_annotations:
              summary: /j/ has reached 80% of its limit on keys.
              runbook: docs/run/monitor.md#holdfastprefixnearlyfull

  - interval: 1m
    name: one cluster has no backups, and those of one with a fast clock stop before a restart
    input_series:
      - {series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast-never"}', values: '0x150'}
      - {series: 'holdfast_backup_last_success_timestamp_seconds{job="holdfast"}', values: '86400+60x70 90600x20 0x60'}
    alert_rule_test:
      - {alertname: HoldfastBackupOverdue, eval_time: 5m}
      - alertname: HoldfastBackupOverdue
        eval_time: 125m
        exp_alerts:
          - &never
            exp_labels: {severity: warning, job: holdfast-never}
            exp_annotations:
              summary: holdfast-never has had no successful backup in the last hour
              runbook: docs/run/monitor.md#holdfastbackupoverdue
      - alertname: HoldfastBackupOverdue
        eval_time: 145m
        exp_alerts:
          - *never
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: holdfast has had no successful backup in the last hour
              runbook: docs/run/monitor.md#holdfastbackupoverdue

  - interval: 1m
    input_series:
      - {series: 'holdfast_store_contested{job="holdfast"}', values: '0 0 1 1'}
    alert_rule_test:
      - {alertname: HoldfastStoreContested, eval_time: 1m}
      - alertname: HoldfastStoreContested
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: a new store of holdfast has met its running source, and takes no writes
              runbook: docs/run/monitor.md#holdfaststorecontested

  - interval: 1m
    input_series:
      - {series: 'holdfast_problems{job="holdfast", kind="locked-out"}', values: '0x9 1x20'}
    alert_rule_test:
      - {alertname: HoldfastDoctor, eval_time: 12m}
      - alertname: HoldfastDoctor
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, kind: locked-out}
            exp_annotations:
              summary: holdfast has a problem of the kind locked-out
              runbook: docs/run/monitor.md#holdfastdoctor

  - interval: 1m
    input_series:
      - {series: 'holdfast_client_mirror_denied{job="holdfast-library-shop", prefix="/c/"}', values: '0x9 1x20'}
    alert_rule_test:
      - {alertname: HoldfastClientDenied, eval_time: 12m}
      - alertname: HoldfastClientDenied
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-library-shop, prefix: /c/}
            exp_annotations:
              summary: mirrors of holdfast-library-shop may not read /c/
              runbook: docs/run/monitor.md#holdfastclientdenied

  - interval: 1m
    input_series:
      - {series: 'holdfast_client_mirror_disk_failing{job="holdfast-library-shop", prefix="/c/"}', values: '0x9 1x20'}
    alert_rule_test:
      - {alertname: HoldfastClientDisk, eval_time: 12m}
      - alertname: HoldfastClientDisk
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-library-shop}
            exp_annotations:
              summary: mirrors of holdfast-library-shop cannot write their disk cache
              runbook: docs/run/monitor.md#holdfastclientdisk

  - interval: 1m
    input_series:
      - {series: 'holdfast_client_tls_expiry_seconds{job="holdfast-library-shop"}', values: '2e6x9 1e6x20'}
    alert_rule_test:
      - {alertname: HoldfastClientCertificate, eval_time: 12m}
      - alertname: HoldfastClientCertificate
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-library-shop}
            exp_annotations:
              summary: a client certificate of holdfast-library-shop expires soon or cannot be loaded
              runbook: docs/run/monitor.md#holdfastclientcertificate

  - interval: 1m
    name: a service is not taken for a member
    input_series:
      - {series: 'up{job="holdfast-library-shop"}', values: '1x20'}
    alert_rule_test:
      - {alertname: HoldfastNoLeader, eval_time: 15m}
      - {alertname: HoldfastDataOld, eval_time: 15m}
