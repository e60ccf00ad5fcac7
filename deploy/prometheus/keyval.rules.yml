# Alerts for a keyval cluster. docs/alerts.md explains how to respond to each, and which
# service discovery methods they work with.

groups:
  - name: keyval
    rules:
      # One series for each node that responds, even if Prometheus discovered it several times. If a
      # target has the label node or cluster, Prometheus renames keyval's label to exported_*.
      - record: instance:keyval_node_info:present
        expr: |
          topk by (job, instance) (1, group by (job, instance, namespace, pod, cluster, exported_cluster, member) (
            label_replace(label_replace(keyval_node_info, "member", "$1", "node", "(.+)"), "member", "$1", "exported_node", "(.+)")
          ))

      # The targets that were nodes within the last day.
      - record: instance:keyval_node_info:seen1d
        expr: |
          last_over_time(instance:keyval_node_info:present[1d])

      # The targets that are known to be nodes, even while they are down. None is forgotten while its
      # cluster is incomplete, so that an alert lasts as long as its cause. The operator records
      # cluster:keyval_node_info:retired for a cluster that is gone for good.
      - record: instance:keyval_node_info:known
        expr: |
          (
            instance:keyval_node_info:seen1d
              or last_over_time(instance:keyval_node_info:known[1h])
                and on (cluster, exported_cluster) last_over_time(cluster:keyval_node_info:incomplete[1h])
          ) unless on (cluster, exported_cluster) cluster:keyval_node_info:retired

      # The known clusters that have no target left that answers. A recovered cluster has a new id at a
      # target of the old one.
      - record: cluster:keyval_node_info:lost
        expr: |
          group by (job, cluster, exported_cluster) (instance:keyval_node_info:known)
            unless on (cluster, exported_cluster) (
              instance:keyval_node_info:known and on (job, instance, namespace, pod) instance:keyval_node_info:present
                or instance:keyval_node_info:known and on (job, namespace, pod) instance:keyval_node_info:present{pod!=""}
            )

      # The clusters that are lost, or have a target that is down, or a member that does not answer.
      # The last line keeps all targets of a recovered cluster's old id for equally long, or it would
      # look lost once the survivor is forgotten.
      - record: cluster:keyval_node_info:incomplete
        expr: |
          group by (cluster, exported_cluster) (
            cluster:keyval_node_info:lost
              or instance:keyval_node_info:known and on (job, instance, namespace, pod) up == 0
              or instance:keyval_node_info:known and on (job, namespace, pod) up{pod!=""} == 0
              or instance:keyval_node_info:known
                and on (cluster, exported_cluster, member) keyval_member * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
                unless on (cluster, exported_cluster, member) instance:keyval_node_info:present
              or instance:keyval_node_info:seen1d unless on (cluster, exported_cluster) instance:keyval_node_info:present
          )

      # A recovered or rebuilt cluster does not inherit the count of the one that had its targets.
      - record: instance:keyval_leader_changes_total:by_cluster
        expr: |
          keyval_leader_changes_total * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present

      # Only the leader counts, because an archive looks old to a member that lags.
      - record: cluster:keyval_archive_warning:leader
        expr: |
          group by (cluster, exported_cluster, archive, code) (
            (keyval_archive_warning and on (job, instance) keyval_leader == 1)
              * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
          )

      # No node knows a leader; or no target of a job named keyval answers; or a known cluster is lost.
      - alert: KeyvalNoLeader
        expr: |
          max by (cluster, exported_cluster) (keyval_has_leader * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present) == 0
            or max by (job) (up{job=~"keyval.*"}) == 0
            or group by (cluster, exported_cluster) (cluster:keyval_node_info:lost unless on (job) max by (job) (up{job=~"keyval.*"}) == 0)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: A keyval cluster has no leader
          description: "{{ if $labels.cluster }}No node of the cluster {{ or $labels.exported_cluster $labels.cluster }} {{ if $value }}answers{{ else }}knows a leader{{ end }}.{{ else }}None of the nodes of {{ $labels.job }} answers.{{ end }}"
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnoleader

      - alert: KeyvalStateDiffers
        expr: |
          max by (job, instance) (keyval_diverged_members) > 0
            or min by (job, instance) (keyval_ready{check="state"}) == 0
        labels: {severity: critical}
        annotations:
          summary: The state of a keyval node differs from the others
          description: "{{ $labels.instance }} found that members differ at the same log entry."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalstatediffers

      # A node's target is down. Or the node is still a member, but its target has disappeared (as with a
      # deleted pod) or answers without it (as a program that embeds it can). Or the leader misses a member
      # that this Prometheus has never seen.
      - alert: KeyvalNodeDown
        expr: |
          up{job=~"keyval.*"} == 0
            or up == 0 and on (job, instance, namespace, pod) instance:keyval_node_info:known
            or group by (job, namespace, pod, cluster, exported_cluster, member) (instance:keyval_node_info:known)
              and on (cluster, exported_cluster, member) keyval_member * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
              unless on (cluster, exported_cluster, member) (
                instance:keyval_node_info:present or instance:keyval_node_info:known and on (job, instance, namespace, pod) up == 0
              )
              unless on (job, namespace, pod) up{job=~"keyval.*", pod!=""} == 0
            or group by (cluster, exported_cluster, member) (
              (keyval_member_silence_seconds > 5) * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
            ) unless on (cluster, exported_cluster, member) (instance:keyval_node_info:known or instance:keyval_node_info:present)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A keyval node does not answer
          description: "{{ or $labels.instance $labels.member }} cannot be scraped."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnodedown

      - alert: KeyvalMemberSilent
        expr: |
          (keyval_member_silence_seconds > 5) * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
            and on (cluster, exported_cluster, member) instance:keyval_node_info:present
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The leader cannot reach a running keyval node
          description: "The leader, {{ $labels.instance }}, has not heard from {{ $labels.member }} for {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalmembersilent

      - alert: KeyvalFollowerLags
        expr: |
          keyval_member_lag_entries > 10000
            unless on (job, instance, member) keyval_member_silence_seconds > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A keyval node is falling behind
          description: "{{ $labels.member }} lacks {{ $value | humanize }} committed log entries."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalfollowerlags

      - alert: KeyvalNotReady
        expr: |
          min by (job, instance, check) (keyval_ready{check!~"leader|state"}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A keyval node is running but not ready
          description: "{{ $labels.instance }} fails the check {{ $labels.check }} of GET /readyz."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnotready

      - alert: KeyvalLeaderChanges
        expr: |
          round(max by (cluster, exported_cluster) (increase(instance:keyval_leader_changes_total:by_cluster[15m]))) > 4
        labels: {severity: warning}
        annotations:
          summary: The leader of a keyval cluster changes often
          description: "The cluster {{ or $labels.exported_cluster $labels.cluster }} had {{ $value }} leader changes in 15 minutes."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalleaderchanges

      - alert: KeyvalWritesSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(keyval_commit_seconds_bucket{stage="total"}[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Writes to keyval are slow
          description: "1% of the writes at {{ $labels.instance }} take over {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalwritesslow

      - alert: KeyvalDiskSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(keyval_log_store_seconds_bucket{call="append"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The disk of a keyval node is slow
          description: "1% of the appends at {{ $labels.instance }} take over {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvaldiskslow

      # A target that has just changed its cluster id still has the old cluster's errors in its rate.
      - alert: KeyvalRequestsFail
        expr: |
          sum by (job, cluster, exported_cluster) (
            rate(keyval_http_requests_total{status=~"5..",route!~"/readyz|/healthz"}[5m])
              * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
              unless on (job, instance) count by (job, instance) (last_over_time(instance:keyval_node_info:present[5m])) > 1
          ) / sum by (job, cluster, exported_cluster) (
            rate(keyval_http_requests_total{route!~"/readyz|/healthz"}[5m])
              * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
          ) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Requests to keyval are failing
          description: "{{ $value | humanizePercentage }} of the requests to the cluster {{ or $labels.exported_cluster $labels.cluster }} are answered with 5xx."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalrequestsfail

      - alert: KeyvalQuotaShort
        expr: |
          max by (cluster, exported_cluster) (
            (
              keyval_state_bytes / (keyval_quota_bytes > 0) > 0.9
                or keyval_state_bytes / (keyval_quota_bytes > 0) and keyval_quota_full_seconds < 3600
            ) * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The quota of a keyval cluster is nearly exhausted
          description: >-
            {{ $here := printf "and on (job, instance) instance:keyval_node_info:present{cluster=%q, exported_cluster=%q}" $labels.cluster $labels.exported_cluster -}}
            {{ $value | humanizePercentage }} of the quota of the cluster {{ or $labels.exported_cluster $labels.cluster }} is used. Writes are refused at 100%.
            {{- range printf "min(keyval_quota_full_seconds < Inf %s)" $here | query }} At this rate, that is in {{ .Value | humanizeDuration }}.{{ end }}
            {{- range printf "topk(1, keyval_prefix_growth_bytes_per_second > 0 %s)" $here | query }} The prefix {{ .Labels.prefix }} grows fastest, by {{ .Value | humanize1024 }}B a second.{{ end }}
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalquotashort

      - alert: KeyvalPrefixFull
        expr: |
          max by (cluster, exported_cluster, prefix) (
            keyval_full_prefixes * on (job, instance) group_left (cluster, exported_cluster) instance:keyval_node_info:present
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A prefix in a keyval cluster is full
          description: "{{ with $labels.prefix }}The prefix {{ . }}{{ else }}A prefix{{ end }} in the cluster {{ or $labels.exported_cluster $labels.cluster }} is at or near its limit, where its new keys are refused."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalprefixfull

      - alert: KeyvalDiskShort
        expr: |
          keyval_disk_free_bytes < 1e9 + keyval_snapshot_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The disk of a keyval node is nearly full
          description: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left. A node exits when its disk is full."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvaldiskshort

      - alert: KeyvalFilesShort
        expr: |
          process_open_fds / process_max_fds > 0.8 and on (job, instance) instance:keyval_node_info:present
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A keyval node is close to its limit of open files
          description: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the limit, including connections."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalfilesshort

      - alert: KeyvalCertificateEnds
        expr: |
          keyval_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate of a keyval node expires soon
          description: "The certificate of {{ $labels.instance }} for {{ $labels.port }} expires in {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalcertificateends

      - alert: KeyvalNoBackup
        expr: |
          group by (cluster, exported_cluster) (keyval_node_info)
            unless max by (cluster, exported_cluster) (max_over_time(keyval_last_backup_timestamp_seconds[26h])) > time() - 26 * 3600
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: A keyval cluster has no recent backup
          description: "No backup of the cluster {{ or $labels.exported_cluster $labels.cluster }} was recorded for more than a day."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalnobackup

      - alert: KeyvalArchiveBehind
        expr: |
          cluster:keyval_archive_warning:leader{code="archive_behind"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup of a keyval cluster is behind
          description: "The archive {{ $labels.archive }} lacks the writes of more than five minutes."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivebehind

      - alert: KeyvalArchiveFailing
        expr: |
          cluster:keyval_archive_warning:leader{code="archive_failing"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup of a keyval cluster reports an error
          description: "The archive {{ $labels.archive }} has had an error for 15 minutes."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivefailing

      - alert: KeyvalArchiveGap
        expr: |
          cluster:keyval_archive_warning:leader{code="archive_gap"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup of a keyval cluster has a gap
          description: "The archive {{ $labels.archive }} cannot restore a period within the last day."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivegap

      - alert: KeyvalArchiveNewer
        expr: |
          cluster:keyval_archive_warning:leader{code="archive_newer"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A keyval cluster lacks log entries that its continuous backup has
          description: "The archive {{ $labels.archive }} has writes or revocations that are not in the cluster's history."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchivenewer

      - alert: KeyvalArchiveUnverified
        expr: |
          cluster:keyval_archive_warning:leader{code="archive_unverified"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup of a keyval cluster is not verified
          description: "The archive {{ $labels.archive }} has failed its last verification, or has had none for a week."
          runbook_url: https://github.com/forkbikash/keyval/blob/main/docs/alerts.md#keyvalarchiveunverified
