# For promtool test rules: alerts whose causes a test does not make within seconds. The
# others fire in TestMonitoring.

rule_files:
  - ../../../../../deploy/prometheus/keyval.rules.yml

evaluation_interval: 1m

tests:
  - name: one prefix is filling the quota, and another is full
    interval: 1m
    input_series:
      - {series: 'keyval_node_info{job="keyval", instance="a:1", cluster="c", node="a"}', values: "1x10"}
      - {series: 'up{job="keyval", instance="a:1"}', values: "1x10"}
      - {series: 'keyval_state_bytes{job="keyval", instance="a:1"}', values: "400x10"}
      - {series: 'keyval_quota_bytes{job="keyval", instance="a:1"}', values: "1000x10"}
      - {series: 'keyval_quota_full_seconds{job="keyval", instance="a:1"}', values: "7200 600x9"}
      - {series: 'keyval_prefix_growth_bytes_per_second{job="keyval", instance="a:1", prefix="slow/"}', values: "1x10"}
      - {series: 'keyval_prefix_growth_bytes_per_second{job="keyval", instance="a:1", prefix="fast/"}', values: "2048x10"}
      - {series: 'keyval_prefix_growth_bytes_per_second{job="other", instance="b:1", prefix="other/"}', values: "4096x10"}
      - {series: 'keyval_full_prefixes{job="keyval", instance="a:1"}', values: "0x10"}
      - {series: 'keyval_full_prefixes{job="keyval", instance="a:1", prefix="team/"}', values: "1x10"}
    alert_rule_test:
      - {eval_time: 5m, alertname: KeyvalQuotaShort}
      - eval_time: 8m
        alertname: KeyvalQuotaShort
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c}
            exp_annotations:
              summary: The quota of a keyval cluster is nearly exhausted
              description: 40% of the quota of the cluster c is used. Writes are refused at 100%. At this rate, that is in 10m 0s. The prefix fast/ grows fastest, by 2kiB a second.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalquotashort
      - eval_time: 8m
        alertname: KeyvalPrefixFull
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, prefix: team/}
            exp_annotations:
              summary: A prefix in a keyval cluster is full
              description: The prefix team/ in the cluster c is at or near its limit, where its new keys are refused.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalprefixfull

  - name: all nodes are down
    interval: 1m
    input_series:
      - {series: 'up{job="keyval", instance="a:1"}', values: "1x5 0x5"}
      - {series: 'up{job="keyval", instance="b:1"}', values: "1x7 0x5"}
    alert_rule_test:
      - {eval_time: 7m, alertname: KeyvalNoLeader}
      - eval_time: 10m
        alertname: KeyvalNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: keyval}
            exp_annotations:
              summary: A keyval cluster has no leader
              description: None of the nodes of keyval answers.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnoleader

  - name: the targets of a cluster are gone
    interval: 1m
    input_series:
      - {series: 'keyval_node_info{job="pods", instance="a:1", cluster="c", node="a"}', values: "1x5 stale"}
      - {series: 'up{job="pods", instance="a:1"}', values: "1x5 stale"}
    alert_rule_test:
      - {eval_time: 5m, alertname: KeyvalNoLeader}
      - eval_time: 70m
        alertname: KeyvalNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: A keyval cluster has no leader
              description: No node of the cluster c answers.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnoleader

  - name: a pod is back at another address and stays down
    interval: 1m
    input_series:
      - {series: 'keyval_node_info{job="pods", instance="a:1", pod="a", cluster="c", node="a"}', values: "1x5 stale"}
      - {series: 'up{job="pods", instance="a:1", pod="a"}', values: "1x5 stale"}
      - {series: 'up{job="pods", instance="b:1", pod="a"}', values: "_x6 0x120"}
    alert_rule_test:
      - eval_time: 120m
        alertname: KeyvalNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations:
              summary: A keyval cluster has no leader
              description: No node of the cluster c answers.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnoleader

  - name: a follower that the leader hears falls behind, and one that is dead
    interval: 1m
    input_series:
      - {series: 'keyval_member_lag_entries{job="keyval", instance="a:1", member="b"}', values: "0 0 20000x20"}
      - {series: 'keyval_member_silence_seconds{job="keyval", instance="a:1", member="b"}', values: "0x30"}
      - {series: 'keyval_member_lag_entries{job="keyval", instance="a:1", member="c"}', values: "0 0 20000x20"}
      - {series: 'keyval_member_silence_seconds{job="keyval", instance="a:1", member="c"}', values: "0+60x30"}
    alert_rule_test:
      - {eval_time: 6m, alertname: KeyvalFollowerLags}
      - eval_time: 8m
        alertname: KeyvalFollowerLags
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1", member: b}
            exp_annotations:
              summary: A keyval node is falling behind
              description: b lacks 20k committed log entries.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalfollowerlags

  - name: writes become slow, and the disk is not why
    interval: 1m
    input_series:
      - {series: 'keyval_commit_seconds_bucket{job="keyval", instance="a:1", stage="total", le="0.5"}', values: "0+100x10 1000x20"}
      - {series: 'keyval_commit_seconds_bucket{job="keyval", instance="a:1", stage="total", le="1"}', values: "0+100x30"}
      - {series: 'keyval_commit_seconds_bucket{job="keyval", instance="a:1", stage="total", le="+Inf"}', values: "0+100x30"}
      - {series: 'keyval_log_store_seconds_bucket{job="keyval", instance="a:1", store="wal", call="append", le="0.25"}', values: "0+100x30"}
      - {series: 'keyval_log_store_seconds_bucket{job="keyval", instance="a:1", store="wal", call="append", le="+Inf"}', values: "0+100x30"}
    alert_rule_test:
      - {eval_time: 10m, alertname: KeyvalWritesSlow}
      - {eval_time: 30m, alertname: KeyvalDiskSlow}
      - eval_time: 25m
        alertname: KeyvalWritesSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1"}
            exp_annotations:
              summary: Writes to keyval are slow
              description: "1% of the writes at a:1 take over 995ms."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalwritesslow

  - name: a disk becomes slow
    interval: 1m
    input_series:
      - {series: 'keyval_log_store_seconds_bucket{job="keyval", instance="a:1", store="wal", call="append", le="0.25"}', values: "0+100x10 1000x30"}
      - {series: 'keyval_log_store_seconds_bucket{job="keyval", instance="a:1", store="wal", call="append", le="0.5"}', values: "0+100x40"}
      - {series: 'keyval_log_store_seconds_bucket{job="keyval", instance="a:1", store="wal", call="append", le="+Inf"}', values: "0+100x40"}
    alert_rule_test:
      - {eval_time: 10m, alertname: KeyvalDiskSlow}
      - eval_time: 30m
        alertname: KeyvalDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1"}
            exp_annotations:
              summary: The disk of a keyval node is slow
              description: "1% of the appends at a:1 take over 497.5ms."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvaldiskslow

  - name: a disk fills up
    interval: 1m
    input_series:
      - {series: 'keyval_disk_free_bytes{job="keyval", instance="a:1"}', values: "4294967296-214748364x19 214748364x20"}
      - {series: 'keyval_snapshot_bytes{job="keyval", instance="a:1"}', values: "1000000x40"}
    alert_rule_test:
      - {eval_time: 10m, alertname: KeyvalDiskShort}
      - eval_time: 30m
        alertname: KeyvalDiskShort
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1"}
            exp_annotations:
              summary: The disk of a keyval node is nearly full
              description: "a:1 has 204.8MiB left. A node exits when its disk is full."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvaldiskshort

  - name: a node has too many connections
    interval: 1m
    input_series:
      - {series: 'keyval_node_info{job="keyval", instance="a:1", cluster="c", node="a"}', values: "1x40"}
      - {series: 'process_open_fds{job="keyval", instance="a:1"}', values: "100x10 900x20"}
      - {series: 'process_max_fds{job="keyval", instance="a:1"}', values: "1000x40"}
      - {series: 'process_open_fds{job="other", instance="b:1"}', values: "900x40"}
      - {series: 'process_max_fds{job="other", instance="b:1"}', values: "1000x40"}
    alert_rule_test:
      - {eval_time: 10m, alertname: KeyvalFilesShort}
      - eval_time: 20m
        alertname: KeyvalFilesShort
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1"}
            exp_annotations:
              summary: A keyval node is close to its limit of open files
              description: "a:1 uses 90% of the limit, including connections."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalfilesshort

  - name: states differ
    interval: 1m
    input_series:
      - {series: 'keyval_diverged_members{job="keyval", instance="a:1"}', values: "0x5 1x5"}
      - {series: 'keyval_ready{job="keyval", instance="a:1", check="state"}', values: "1x5 0x5"}
      - {series: 'keyval_ready{job="keyval", instance="b:1", check="state"}', values: "1x10"}
    alert_rule_test:
      - {eval_time: 5m, alertname: KeyvalStateDiffers}
      - {eval_time: 30m, alertname: KeyvalNotReady}
      - eval_time: 6m
        alertname: KeyvalStateDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: keyval, instance: "a:1"}
            exp_annotations:
              summary: The state of a keyval node differs from the others
              description: "a:1 found that members differ at the same log entry."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalstatediffers

  - name: a certificate ends half an hour after seven days
    interval: 5m
    input_series:
      - {series: 'keyval_certificate_expiry_timestamp_seconds{job="keyval", instance="a:1", port="raft"}', values: "606600x40"}
    alert_rule_test:
      - {eval_time: 29m, alertname: KeyvalCertificateEnds}
      - eval_time: 150m
        alertname: KeyvalCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: keyval, instance: "a:1", port: raft}
            exp_annotations:
              summary: A certificate of a keyval node expires soon
              description: "The certificate of a:1 for raft expires in 6d 22h 0m 0s."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalcertificateends

  - name: a follower has warnings about an archive, and later the leader has too
    interval: 1m
    input_series:
      - {series: 'keyval_node_info{job="keyval", instance="a:1", node="a", cluster="c"}', values: "1x60"}
      - {series: 'keyval_node_info{job="keyval", instance="b:1", node="b", cluster="c"}', values: "1x60"}
      - {series: 'keyval_leader{job="keyval", instance="a:1"}', values: "1x60"}
      - {series: 'keyval_leader{job="keyval", instance="b:1"}', values: "0x60"}
      - {series: 'keyval_archive_warning{job="keyval", instance="b:1", archive="/a", code="archive_behind"}', values: "1x60"}
      - {series: 'keyval_archive_warning{job="keyval", instance="a:1", archive="/a", code="archive_behind"}', values: "_x20 1x40"}
      - {series: 'keyval_archive_warning{job="keyval", instance="a:1", archive="/a", code="archive_failing"}', values: "_x20 1x40"}
      - {series: 'keyval_archive_warning{job="keyval", instance="a:1", archive="/a", code="archive_gap"}', values: "_x20 1x40"}
      - {series: 'keyval_archive_warning{job="keyval", instance="a:1", archive="/a", code="archive_newer"}', values: "_x20 1x40"}
      - {series: 'keyval_archive_warning{job="keyval", instance="a:1", archive="/a", code="archive_unverified"}', values: "_x20 1x40"}
    alert_rule_test:
      - {eval_time: 19m, alertname: KeyvalArchiveBehind}
      - eval_time: 40m
        alertname: KeyvalArchiveBehind
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, archive: /a, code: archive_behind}
            exp_annotations:
              summary: The continuous backup of a keyval cluster is behind
              description: "The archive /a lacks the writes of more than five minutes."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivebehind
      - eval_time: 40m
        alertname: KeyvalArchiveFailing
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, archive: /a, code: archive_failing}
            exp_annotations:
              summary: The continuous backup of a keyval cluster reports an error
              description: "The archive /a has had an error for 15 minutes."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivefailing
      - eval_time: 40m
        alertname: KeyvalArchiveGap
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, archive: /a, code: archive_gap}
            exp_annotations:
              summary: The continuous backup of a keyval cluster has a gap
              description: "The archive /a cannot restore a period within the last day."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivegap
      - eval_time: 40m
        alertname: KeyvalArchiveNewer
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, archive: /a, code: archive_newer}
            exp_annotations:
              summary: A keyval cluster lacks log entries that its continuous backup has
              description: "The archive /a has writes or revocations that are not in the cluster's history."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivenewer
      - eval_time: 40m
        alertname: KeyvalArchiveUnverified
        exp_alerts:
          - exp_labels: {severity: warning, cluster: c, archive: /a, code: archive_unverified}
            exp_annotations:
              summary: The continuous backup of a keyval cluster is not verified
              description: "The archive /a has failed its last verification, or has had none for a week."
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchiveunverified

  # Programs that embed nodes keep answering. The node b has stopped, and c was removed.
  - name: an embedded node has stopped
    interval: 1m
    input_series:
      - {series: 'up{job="shop", instance="a:1"}', values: "1x20"}
      - {series: 'up{job="shop", instance="b:1"}', values: "1x20"}
      - {series: 'up{job="shop", instance="c:1"}', values: "1x20"}
      - {series: 'keyval_node_info{job="shop", instance="a:1", cluster="c", node="a"}', values: "1x20"}
      - {series: 'keyval_node_info{job="shop", instance="b:1", cluster="c", node="b"}', values: "1x5 stale _x6 1x7"}
      - {series: 'keyval_node_info{job="shop", instance="c:1", cluster="c", node="c"}', values: "1x5 stale"}
      - {series: 'keyval_member{job="shop", instance="a:1", member="a", role="leader"}', values: "1x20"}
      - {series: 'keyval_member{job="shop", instance="a:1", member="b", role="voter"}', values: "1x20"}
      - {series: 'keyval_member{job="shop", instance="a:1", member="c", role="voter"}', values: "1x5 stale"}
    alert_rule_test:
      - {eval_time: 5m, alertname: KeyvalNodeDown}
      - eval_time: 10m
        alertname: KeyvalNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, cluster: c, member: b}
            exp_annotations:
              summary: A keyval node does not answer
              description: b cannot be scraped.
              runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnodedown
      - {eval_time: 16m, alertname: KeyvalNodeDown}
