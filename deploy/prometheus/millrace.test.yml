# promtool test rules millrace.test.yml
rule_files: [millrace.rules.yml, millrace.alerts.yml]
tests:
  - name: every alert fires
    interval: 1m
    input_series:
      - {series: 'up{job="millrace"}', values: '0x60'}
      - {series: 'millrace_problems{code="not-ready"}', values: '1x60'}
      - {series: 'millrace_problems{code="no-leader"}', values: '1x60'}
      - {series: 'millrace_shard_leader{shard="1"}', values: '0x60'}
      - {series: 'millrace_shards_halted', values: '1x60'}
      - {series: 'millrace_problems{code="writes-maybe-lost"}', values: '1x60'}
      - {series: 'millrace_problems{code="log-lost"}', values: '1x60'}
      - {series: 'millrace_shard_oldest_intent_seconds{shard="1"}', values: '0+60x60'}
      - {series: 'millrace_shard_wanted_replicas{shard="1"}', values: '3x60'}
      - {series: 'millrace_shard_replica_lag{shard="1"}', values: '5000x60'}
      - {series: 'millrace_replicas_differing', values: '1x60'}
      - {series: 'millrace_shard_term{shard="1"}', values: '1+1x60'}
      - {series: 'millrace_disk_low', values: '1x60'}
      - {series: 'millrace_disk_free_bytes', values: '1000-10x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="0.01"}', values: '0x60'}
      - {series: 'millrace_raftlog_sync_pending_seconds', values: '5x60'}
      - {series: 'millrace_pebble_l0_sublevels', values: '15x60'}
      - {series: 'millrace_calls_failed_total{class="overloaded"}', values: '0+5x60'}
      - {series: 'millrace_calls_failed_total{class="indoubt"}', values: '0x55 1x4'}
      - {series: 'millrace_clock_skew_seconds', values: '-3x60'}
      - {series: 'millrace_tls_certificate_expiry_seconds', values: '86400x60'}
      - {series: 'millrace_group_lag{stream="s",group="g"}', values: '0+100x60'}
      - {series: 'millrace_group_pending{stream="s",group="far"}', values: '0x60'}
      - {series: 'millrace_group_oldest_pending_seconds{stream="s",group="g"}', values: '0+60x60'}
      - {series: 'millrace_stream_partitions_uncounted{stream="p"}', values: '2x60'}
      - {series: 'millrace_dead_letters_total', values: '0+1x60'}
      - {series: 'millrace_scripts_over_budget_total', values: '0+1x60'}
      - {series: 'millrace_pops_dropped_total', values: '0+1x60'}
      - {series: 'millrace_problems{code="tier-unreachable"}', values: '1x60'}
      - {series: 'millrace_problems{code="tier-lost"}', values: '1x60'}
      - {series: 'millrace_tier_reachable', values: '1x60'}
      - {series: 'millrace_tier_uploads_total', values: '4x60'}
      - {series: 'millrace_tier_upload_failures_total', values: '0+2x60'}
      - {series: 'millrace_archive_lag_seconds', values: '0+60x60'}
      - {series: 'millrace_mirror_lag_seconds{mirror="m",shard="1"}', values: '0+60x60'}
      - {series: 'millrace_mirror_stalled{mirror="m",shard="1"}', values: '1x60'}
      - {series: 'millrace_shard_applied_index{shard="1"}', values: '9x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="1"}', values: '0+100x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="MillraceNodeDown"}', value: 1}
          - {labels: '{alertname="MillraceNodeNotReady"}', value: 1}
          - {labels: '{alertname="MillraceShardLeaderless"}', value: 1}
          - {labels: '{alertname="MillraceNodeKnowsNoLeader"}', value: 1}
          - {labels: '{alertname="MillraceShardHalted"}', value: 1}
          - {labels: '{alertname="MillraceWritesMaybeLost"}', value: 1}
          - {labels: '{alertname="MillraceLogLost"}', value: 1}
          - {labels: '{alertname="MillraceUnderReplicated"}', value: 1}
          - {labels: '{alertname="MillraceReplicaBehind"}', value: 1}
          - {labels: '{alertname="MillraceReplicaDiffers"}', value: 1}
          - {labels: '{alertname="MillraceLeaderFlapping"}', value: 1}
          - {labels: '{alertname="MillraceDiskLow"}', value: 1}
          - {labels: '{alertname="MillraceDiskFullIn4h"}', value: 1}
          - {labels: '{alertname="MillraceSyncSlow"}', value: 1}
          - {labels: '{alertname="MillraceSyncStuck"}', value: 1}
          - {labels: '{alertname="MillraceCompactionBehind"}', value: 1}
          - {labels: '{alertname="MillraceOverloaded"}', value: 1}
          - {labels: '{alertname="MillraceInDoubt"}', value: 1}
          - {labels: '{alertname="MillraceClockSkew"}', value: 1}
          - {labels: '{alertname="MillraceCertExpiry"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagGrowing"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagUnknown"}', value: 1}
          - {labels: '{alertname="MillracePartitionsUncounted"}', value: 1}
          - {labels: '{alertname="MillracePendingOld"}', value: 1}
          - {labels: '{alertname="MillraceIntentOld"}', value: 1}
          - {labels: '{alertname="MillraceMirrorStalled"}', value: 1}
          - {labels: '{alertname="MillraceMirrorBehind"}', value: 1}
          - {labels: '{alertname="MillraceArchiveBehind"}', value: 1}
          - {labels: '{alertname="MillraceTierUnreachable"}', value: 1}
          - {labels: '{alertname="MillraceTierLost"}', value: 1}
          - {labels: '{alertname="MillraceTierUploadsFailing"}', value: 1}
          - {labels: '{alertname="MillraceDeadLetters"}', value: 1}
          - {labels: '{alertname="MillraceScriptsOverBudget"}', value: 1}
          - {labels: '{alertname="MillracePopsDropped"}', value: 1}
  - name: no alert fires
    interval: 1m
    input_series:
      - {series: 'up{job="millrace"}', values: '1x60'}
      - {series: 'millrace_problems{code="not-ready"}', values: '0x60'}
      - {series: 'millrace_shard_leader{shard="1"}', values: '1x60'}
      - {series: 'millrace_shards_halted', values: '0x60'}
      - {series: 'millrace_shard_oldest_intent_seconds{shard="1",instance="leader"}', values: '5x60'}
      - {series: 'millrace_shard_oldest_intent_seconds{shard="1",instance="behind"}', values: '0+60x60'}
      - {series: 'millrace_shard_wanted_replicas{shard="1"}', values: '1x60'}
      - {series: 'millrace_shard_replica_lag{shard="1"}', values: '30x60'}
      - {series: 'millrace_replicas_differing', values: '0x60'}
      - {series: 'millrace_shard_term{shard="1"}', values: '1x49 4x10'}
      - {series: 'millrace_disk_low', values: '0x60'}
      - {series: 'millrace_disk_free_bytes', values: '1000-1x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="0.01"}', values: '0+100x60'}
      - {series: 'millrace_raftlog_sync_pending_seconds', values: '0.001x60'}
      - {series: 'millrace_pebble_l0_sublevels', values: '2x60'}
      - {series: 'millrace_calls_failed_total{class="overloaded"}', values: '7x60'}
      - {series: 'millrace_calls_failed_total{class="indoubt"}', values: '7x60'}
      - {series: 'millrace_clock_skew_seconds', values: '0.01x60'}
      - {series: 'millrace_archive_lag_seconds', values: '12x60'}
      - {series: 'millrace_mirror_lag_seconds{mirror="m",shard="1"}', values: '1x60'}
      - {series: 'millrace_mirror_stalled{mirror="m",shard="1"}', values: '0x60'}
      - {series: 'millrace_tls_certificate_expiry_seconds', values: '9000000x60'}
      - {series: 'millrace_group_lag{stream="s",group="g"}', values: '9000-100x60'}
      - {series: 'millrace_group_pending{stream="s",group="g"}', values: '0x60'}
      - {series: 'millrace_group_oldest_pending_seconds{stream="s",group="g"}', values: '5x60'}
      - {series: 'millrace_stream_partitions_uncounted{stream="p"}', values: '0x60'}
      - {series: 'millrace_dead_letters_total', values: '3x60'}
      - {series: 'millrace_scripts_over_budget_total', values: '3x60'}
      - {series: 'millrace_pops_dropped_total', values: '3x60'}
      - {series: 'millrace_tier_reachable', values: '1x60'}
      - {series: 'millrace_tier_uploads_total', values: '0+9x60'}
      - {series: 'millrace_tier_upload_failures_total', values: '0+1x60'}
      - {series: 'millrace_shard_applied_index{shard="1"}', values: '9x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="1"}', values: '0+100x60'}
      - {series: 'millrace_raftlog_sync_seconds_bucket{le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 60m
        exp_samples: []
