# Each alert has the code of a problem. Its runbook_url leads to a node that is up, or names the page of the manual if none is.
groups:
  - name: millrace.alerts
    rules:
      - alert: MillraceNodeDown
        expr: up{job=~"millrace.*"} == 0
        for: 1m
        labels: {severity: warning, code: node-unreachable}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#node-unreachable'
      - alert: MillraceNodeNotReady
        expr: millrace_problems{code="not-ready"} > 0
        for: 2m
        labels: {severity: critical, code: not-ready}
        annotations:
          summary: "{{ $labels.instance }} does not serve clients."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#not-ready'
      - alert: MillraceShardLeaderless
        expr: sum by (job, shard) (millrace_shard_leader) == 0
        for: 30s
        labels: {severity: critical, code: no-leader}
        annotations:
          summary: "Shard {{ $labels.shard }} has no leader."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#no-leader'
      - alert: MillraceNodeKnowsNoLeader
        expr: millrace_problems{code="no-leader"} > 0
        for: 2m
        labels: {severity: critical, code: no-leader}
        annotations:
          summary: "{{ $labels.instance }} finds no leader of a shard."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#no-leader'
      - alert: MillraceShardHalted
        expr: millrace_shards_halted > 0
        for: 0s
        labels: {severity: critical, code: shard-halted}
        annotations:
          summary: "A replica on {{ $labels.instance }} has halted."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#shard-halted'
      - alert: MillraceWritesMaybeLost
        expr: millrace_problems{code="writes-maybe-lost"} > 0
        for: 0s
        labels: {severity: critical, code: writes-maybe-lost}
        annotations:
          summary: "{{ $labels.instance }} has voted with a log that had lost its end."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#writes-maybe-lost'
      - alert: MillraceTimeStandsStill
        expr: max by (job, shard) (millrace_shard_time_ahead_seconds) > 10
        for: 0s
        labels: {severity: critical, code: time-stands-still}
        annotations:
          summary: "The time of shard {{ $labels.shard }} is ahead of the clocks, so its timers stand still."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#time-stands-still'
      - alert: MillraceLogLost
        expr: millrace_problems{code=~"log-lost|log-mended"} > 0
        for: 0s
        labels: {severity: warning, code: log-lost}
        annotations:
          summary: "The disk of {{ $labels.instance }} has forgotten synced writes."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#log-lost'
      - alert: MillraceUnderReplicated
        expr: count by (job, shard) (millrace_shard_applied_index > 0) < max by (job, shard) (millrace_shard_wanted_replicas)
        for: 10m
        labels: {severity: warning, code: replica-missing}
        annotations:
          summary: "Shard {{ $labels.shard }} has only {{ $value }} copies."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#replica-missing'
      - alert: MillraceReplicaBehind
        expr: max by (job, shard) (millrace_shard_replica_lag) > 1024
        for: 2m
        labels: {severity: warning, code: replica-behind}
        annotations:
          summary: "Shard {{ $labels.shard }} has a voter that is {{ $value }} records behind."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#replica-behind'
      - alert: MillraceReplicaDiffers
        expr: millrace_replicas_differing > 0
        for: 0s
        labels: {severity: warning, code: replica-differs}
        annotations:
          summary: "A replica has other data than {{ $labels.instance }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#replica-differs'
      - alert: MillraceLeaderFlapping
        expr: max by (job, shard) (delta(millrace_shard_term[15m])) > 10
        for: 5m
        labels: {severity: warning, code: leader-flapping}
        annotations:
          summary: "Shard {{ $labels.shard }} elects again and again."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#leader-flapping'
      - alert: MillraceDiskLow
        expr: millrace_disk_low == 1
        for: 0s
        labels: {severity: critical, code: disk-full}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#disk-full'
      - alert: MillraceDiskFullIn4h
        expr: predict_linear(millrace_disk_free_bytes[1h], 4 * 3600) < 0
        for: 30m
        labels: {severity: warning, code: disk-filling}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within four hours."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#disk-filling'
      - alert: MillraceSyncSlow
        expr: millrace:raftlog_sync_seconds:p99_5m > 0.25
        for: 10m
        labels: {severity: warning, code: sync-slow}
        annotations:
          summary: "Syncs on {{ $labels.instance }} take up to {{ $value | humanizeDuration }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#sync-slow'
      - alert: MillraceSyncStuck
        expr: millrace_raftlog_sync_pending_seconds > 2
        for: 0s
        labels: {severity: critical, code: sync-stuck}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#sync-stuck'
      - alert: MillraceCompactionBehind
        expr: millrace_pebble_l0_sublevels > 10
        for: 15m
        labels: {severity: warning, code: compaction-behind}
        annotations:
          summary: "Compaction on {{ $labels.instance }} is behind."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#compaction-behind'
      - alert: MillraceOverloaded
        expr: rate(millrace_calls_failed_total{class="overloaded"}[2m]) > 0
        for: 5m
        labels: {severity: warning, code: overloaded}
        annotations:
          summary: "{{ $labels.instance }} refuses commands."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#overloaded'
      - alert: MillraceInDoubt
        expr: increase(millrace_calls_failed_total{class="indoubt"}[10m]) > 0
        for: 0s
        labels: {severity: warning, code: in-doubt}
        annotations:
          summary: "Clients of {{ $labels.instance }} were told INDOUBT."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#in-doubt'
      - alert: MillraceClockSkew
        expr: max by (job, instance) (abs(millrace_clock_skew_seconds)) > 1
        for: 5m
        labels: {severity: warning, code: clock-skew}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#clock-skew'
      - alert: MillraceCertExpiry
        expr: millrace_tls_certificate_expiry_seconds < 14 * 86400
        for: 10m
        labels: {severity: notice, code: certificate-expires}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#certificate-expires'
      - alert: MillraceGroupStuck
        expr: millrace:group_state:max{state=~"paused|beyond-end|filter-failing|spent"}
        for: 5m
        labels: {severity: warning, code: group-stuck}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} is stuck: {{ $labels.state }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-stuck'
      # A worker in a long job looks like a dead one, so this alert waits longer.
      - alert: MillraceGroupUnattended
        expr: millrace:group_state:max{state=~"no-consumers|stalled"}
        for: 12m
        labels: {severity: warning, code: group-stuck}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} has work that nobody does: {{ $labels.state }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-stuck'
      - alert: MillraceGroupLosingEntries
        expr: millrace:group_state:max{state="losing-entries"}
        for: 0s
        labels: {severity: warning, code: group-losing-entries}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} loses entries to a trim or a deadline."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-losing-entries'
      # Nobody may read a group in a mirror, so the alerts on lag leave it out.
      - alert: MillraceGroupLagGrowing
        expr: millrace:group_lag:max > 1000 and deriv(millrace:group_lag:max[10m]) > 0 unless on (job, stream, group) millrace:group_state:max{state="standby"}
        for: 15m
        labels: {severity: warning, code: group-lag}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} is {{ $value }} entries behind, and falls back."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-lag'
      # A group that catches up after a move backwards needs nobody, and neither does one that waits for its RATE.
      - alert: MillraceGroupLagOld
        expr: millrace:group_lag_seconds:max > 900 unless deriv(millrace:group_lag_seconds:max[5m]) < -0.5 unless on (job, stream, group) max_over_time(millrace_group_held{limit="rate"}[5m]) > 0 unless on (job, stream, group) millrace:group_state:max{state="standby"}
        for: 10m
        labels: {severity: warning, code: group-lag}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} has an entry that has waited for {{ $value | humanizeDuration }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-lag'
      - alert: MillraceGroupLagUnknown
        expr: max by (job, stream, group) (millrace_group_pending) unless millrace:group_lag:max unless on (job, stream, group) millrace:group_state:max{state="standby"}
        for: 15m
        labels: {severity: warning, code: group-lag}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} is so far behind that its lag is not counted."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-lag'
      - alert: MillraceGroupParkedFull
        expr: max by (job, stream, group) (max_over_time(millrace_group_held{limit="parked"}[5m])) > 0
        for: 10m
        labels: {severity: warning, code: group-lag}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} has parked a million entries, so a flood holds up all its keys."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#group-lag'
      # A queue has no series for a moment after a change of leader. last_over_time keeps these two alerts from starting anew.
      - alert: MillraceQueueGrowing
        expr: last_over_time(millrace:job_queue_depth:max[2m]) > 100 and deriv(millrace:job_queue_depth:max[10m]) > 0
        for: 15m
        labels: {severity: warning, code: queue-growing}
        annotations:
          summary: "{{ $labels.queue }} in database {{ $labels.db }} has {{ $value }} jobs, and grows."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#queue-growing'
      - alert: MillraceQueueStuck
        expr: last_over_time(millrace:job_queue_depth:max[2m]) > 0 unless sum by (job, db, queue) (rate(millrace_queue_taken_total[5m])) > 0
        for: 10m
        labels: {severity: warning, code: queue-stuck}
        annotations:
          summary: "{{ $labels.queue }} in database {{ $labels.db }} has {{ $value }} jobs, and nobody takes them."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#queue-stuck'
      # The set is larger than before, or is new, or gets additions at its cap.
      - alert: MillraceDeadJobs
        expr: millrace:dead_jobs:max > last_over_time(millrace:dead_jobs:max[1h] offset 10m) or (millrace:dead_jobs:max > 0 unless last_over_time(millrace:dead_jobs:max[1h] offset 10m)) and on (job) millrace_queues offset 15m or millrace:dead_jobs:max and on (job, db, queue) increase(millrace_queue_added_total{type="zset"}[10m]) > 0
        for: 0s
        labels: {severity: warning, code: dead-jobs}
        annotations:
          summary: "{{ $labels.queue }} in database {{ $labels.db }} gets more dead jobs."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#dead-jobs'
      - alert: MillraceFiguresOld
        expr: millrace_problems{code="figures-old"} > 0
        for: 1m
        labels: {severity: warning, code: figures-old}
        annotations:
          summary: "The lags and depths from {{ $labels.instance }} are old or missing."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#figures-old'
      - alert: MillracePartitionsUncounted
        expr: max by (job, stream) (millrace_stream_partitions_uncounted) > 0
        for: 5m
        labels: {severity: warning, code: partitions-uncounted}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.stream }} do not answer, so the lags of its groups are unknown."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#partitions-uncounted'
      - alert: MillracePendingOld
        expr: max by (job, stream, group) (millrace_group_oldest_pending_seconds) > 900 unless on (job, stream, group) millrace:group_state:max{state="standby"}
        for: 5m
        labels: {severity: warning, code: pending-old}
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.stream }} has an entry that is pending for {{ $value | humanizeDuration }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#pending-old'
      - alert: MillraceIntentOld
        expr: min by (job, shard) (millrace_shard_oldest_intent_seconds) > 30
        for: 0s
        labels: {severity: warning, code: intent-old}
        annotations:
          summary: "Shard {{ $labels.shard }} has a transaction or a change that is incomplete after {{ $value | humanizeDuration }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#intent-old'
      - alert: MillraceMirrorStalled
        expr: max by (job, mirror) (millrace_mirror_stalled) > 0
        for: 0s
        labels: {severity: warning, code: mirror-stalled}
        annotations:
          summary: "Mirror {{ $labels.mirror }} cannot copy from its source."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#mirror-stalled'
      - alert: MillraceMirrorBehind
        expr: max by (job, mirror) (millrace_mirror_lag_seconds) > 60
        for: 0s
        labels: {severity: notice, code: mirror-behind}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#mirror-behind'
      - alert: MillraceArchiveBehind
        expr: min by (job) (millrace_archive_lag_seconds) > 300
        for: 0s
        labels: {severity: notice, code: archive-behind}
        annotations:
          summary: "The archive is {{ $value | humanizeDuration }} behind."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#archive-behind'
      - alert: MillraceTierUnreachable
        expr: millrace_problems{code="tier-unreachable"} > 0
        for: 2m
        labels: {severity: critical, code: tier-unreachable}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket of tiered storage."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#tier-unreachable'
      - alert: MillraceTierLost
        expr: millrace_problems{code="tier-lost"} > 0
        for: 0s
        labels: {severity: critical, code: tier-lost}
        annotations:
          summary: "{{ $labels.instance }} has found a segment that is missing or damaged."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#tier-lost'
      - alert: MillraceTierUploadsFailing
        expr: increase(millrace_tier_upload_failures_total[10m]) > 0 and increase(millrace_tier_uploads_total[10m]) == 0 and millrace_tier_reachable == 1
        for: 15m
        labels: {severity: warning, code: tier-uploads-failing}
        annotations:
          summary: "{{ $labels.instance }} reads the bucket, but all its uploads fail."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#tier-uploads-failing'
      - alert: MillraceDeadLetters
        expr: max by (job) (increase(millrace_dead_letters_total[10m])) > 0
        for: 0s
        labels: {severity: warning, code: dead-letters}
        annotations:
          summary: "Entries became dead letters."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#dead-letters'
      - alert: MillraceScriptsOverBudget
        expr: max by (job) (increase(millrace_scripts_over_budget_total[10m])) > 0
        for: 0s
        labels: {severity: warning, code: scripts-over-budget}
        annotations:
          summary: "Scripts were undone, because they had spent their budget."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#scripts-over-budget'
      - alert: MillraceCommandsRefused
        expr: sum by (job, kind) (increase(millrace_refusals_total[10m])) > 0
        for: 0s
        labels: {severity: warning, code: commands-refused}
        annotations:
          summary: "Commands were refused that Redis would run. The reason is: {{ $labels.kind }}."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#commands-refused'
      - alert: MillracePopsDropped
        expr: max by (job) (increase(millrace_pops_dropped_total[10m])) > 0
        for: 0s
        labels: {severity: warning, code: pops-dropped}
        annotations:
          summary: "Popped elements were dropped, because they could not return to their keys."
          runbook_url: '{{ range query "topk(1, millrace_http_info)" }}{{ .Labels.scheme }}://{{ .Labels.instance }}/runbook{{ else }}docs/reference/problems.md{{ end }}#pops-dropped'
