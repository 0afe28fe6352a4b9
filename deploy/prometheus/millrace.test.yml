# promtool test rules millrace.test.yml
rule_files: [millrace.rules.yml, millrace.alerts.yml]
# promtool would otherwise take the groups in any order, and an alert on a recorded series would come a step later at times.
group_eval_order: [millrace.rules, millrace.alerts]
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
      - {series: 'millrace_shard_time_ahead_seconds{shard="1"}', values: '28800-60x60'}
      - {series: 'millrace_tls_certificate_expiry_seconds', values: '86400x60'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="a",state="paused"}', values: '1x60'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="b",state="stalled"}', values: '1x60'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="c",state="losing-entries"}', values: '1x60'}
      - {series: 'millrace_group_lag{stream="s",group="g"}', values: '0+100x60'}
      - {series: 'millrace_group_lag_seconds{stream="s",group="g"}', values: '0+60x60'}
      - {series: 'millrace_group_pending{stream="s",group="far"}', values: '0x60'}
      - {series: 'millrace_group_held{stream="s",group="g",limit="parked"}', values: '1x60'}
      - {series: 'millrace_group_oldest_pending_seconds{stream="s",group="g"}', values: '0+60x60'}
      - {series: 'millrace_stream_partitions_uncounted{stream="p"}', values: '2x60'}
      - {series: 'millrace_queue_depth{db="1",queue="rq:failed:mail",type="zset"}', values: '0+1x60'}
      - {series: 'millrace_queue_depth{db="1",queue="q",type="list"}', values: '0+100x60'}
      - {series: 'millrace_problems{code="figures-old"}', values: '1x60'}
      - {series: 'millrace_dead_letters_total', values: '0+1x60'}
      - {series: 'millrace_scripts_over_budget_total', values: '0+1x60'}
      - {series: 'millrace_refusals_total{kind="limit"}', values: '0+1x60'}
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
          - {labels: '{alertname="MillraceTimeStandsStill"}', value: 1}
          - {labels: '{alertname="MillraceCertExpiry"}', value: 1}
          - {labels: '{alertname="MillraceGroupStuck"}', value: 1}
          - {labels: '{alertname="MillraceGroupUnattended"}', value: 1}
          - {labels: '{alertname="MillraceGroupLosingEntries"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagGrowing"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagOld"}', value: 1}
          - {labels: '{alertname="MillraceGroupLagUnknown"}', value: 1}
          - {labels: '{alertname="MillraceGroupParkedFull"}', value: 1}
          - {labels: '{alertname="MillraceQueueGrowing"}', value: 1}
          - {labels: '{alertname="MillraceQueueStuck"}', value: 1}
          - {labels: '{alertname="MillraceDeadJobs"}', value: 1}
          - {labels: '{alertname="MillraceFiguresOld"}', value: 1}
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
          - {labels: '{alertname="MillraceCommandsRefused"}', value: 1}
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
      - {series: 'millrace_shard_time_ahead_seconds{shard="1"}', values: '4x60'}
      - {series: 'millrace_archive_lag_seconds', values: '12x60'}
      - {series: 'millrace_mirror_lag_seconds{mirror="m",shard="1"}', values: '1x60'}
      - {series: 'millrace_mirror_stalled{mirror="m",shard="1"}', values: '0x60'}
      - {series: 'millrace_tls_certificate_expiry_seconds', values: '9000000x60'}
      - {series: 'millrace_group_lag{stream="s",group="g"}', values: '9000-100x60'}
      - {series: 'millrace_group_pending{stream="s",group="g"}', values: '0x60'}
      - {series: 'millrace_group_held{stream="s",group="g",limit="rate"}', values: '1x60'}
      - {series: 'millrace_group_oldest_pending_seconds{stream="s",group="g"}', values: '5x60'}
      - {series: 'millrace_stream_partitions_uncounted{stream="p"}', values: '0x60'}
      - {series: 'millrace_dead_letters_total', values: '3x60'}
      - {series: 'millrace_scripts_over_budget_total', values: '3x60'}
      - {series: 'millrace_refusals_total{kind="limit"}', values: '3x60'}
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
  - name: healthy queues, and keys that are no queues, raise no alert at any time
    interval: 1m
    input_series:
      # The leader changes from a to b and back, and the counter starts anew each time.
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="moves",type="list"}', values: '500x19 stale _x19 500x20'}
      - {series: 'millrace_queue_taken_total{instance="a",db="1",queue="moves",type="list"}', values: '9000+50x19 stale _x19 0+50x20'}
      - {series: 'millrace_queue_depth{instance="b",db="1",queue="moves",type="list"}', values: '_x21 500x17 stale'}
      - {series: 'millrace_queue_taken_total{instance="b",db="1",queue="moves",type="list"}', values: '_x21 0+50x17 stale'}
      # A burst drains, a worker needs twelve minutes for a job, and an emptied queue keeps its series.
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="burst",type="list"}', values: '0x9 9000-100x50'}
      - {series: 'millrace_queue_taken_total{instance="a",db="1",queue="burst",type="list"}', values: '0x9 0+100x50'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="slow",type="list"}', values: '9x60'}
      - {series: 'millrace_queue_taken_total{instance="a",db="1",queue="slow",type="list"}', values: '0x5 1x11 2x11 3x11 4x11 5x6'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="empty",type="list"}', values: '0x60'}
      - {series: 'millrace_queue_taken_total{instance="a",db="1",queue="empty",type="list"}', values: '7x60'}
      # Nobody drains these.
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="schedule",type="zset"}', values: '0+100x60'}
      - {series: 'millrace_queue_added_total{instance="a",db="1",queue="schedule",type="zset"}', values: '0+100x60'}
      - {series: 'millrace_queue_added_total{instance="a",db="1",queue="dead",type="zset"}', values: '40x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="bull:mail:active",type="list"}', values: '0+100x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="bull:mail:7:logs",type="list"}', values: '0+100x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="asynq:{default}:active",type="list"}', values: '0+100x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="app_queues:default:notify",type="list"}', values: '0+100x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="rq:queue:default:intermediate",type="list"}', values: '0+100x60'}
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="5f0c.reply.celery.pidbox",type="list"}', values: '0+100x60'}
      - {series: 'millrace_problems{code="figures-old"}', values: '0x20 1 0x38'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 60m
        exp_samples: []
  - name: a stuck queue fires in time through a change of leader, and only in its own database
    interval: 1m
    input_series:
      - {series: 'millrace_queue_depth{instance="a",db="1",queue="queue:notify",type="list"}', values: '1500x4 stale'}
      - {series: 'millrace_queue_taken_total{instance="a",db="1",queue="queue:notify",type="list"}', values: '80x4 stale'}
      - {series: 'millrace_queue_depth{instance="b",db="1",queue="queue:notify",type="list"}', values: '_x6 1500x9 1400x5'}
      - {series: 'millrace_queue_taken_total{instance="b",db="1",queue="queue:notify",type="list"}', values: '_x6 0x9 100x5'}
      - {series: 'millrace_queue_depth{instance="a",db="2",queue="queue:notify",type="list"}', values: '20x20'}
      - {series: 'millrace_queue_taken_total{instance="a",db="2",queue="queue:notify",type="list"}', values: '0+9x20'}
      - {series: 'millrace_http_info{instance="a:9646",scheme="https"}', values: '1x4 stale'}
      - {series: 'millrace_http_info{instance="b:9646",scheme="https"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: MillraceQueueStuck}
      - eval_time: 10m
        alertname: MillraceQueueStuck
        exp_alerts:
          - exp_labels: {db: "1", queue: "queue:notify", severity: warning, code: queue-stuck}
            exp_annotations: {summary: "queue:notify in database 1 has 1500 jobs, and nobody takes them.", runbook_url: "https://b:9646/runbook#queue-stuck"}
      - {eval_time: 16m, alertname: MillraceQueueStuck}
  - name: each stuck group fires, also through a change of leader, and no working one does
    interval: 1m
    input_series:
      - {series: 'millrace_group_state{instance="a",stream="s",group="paused",state="paused"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="filter-failing",state="filter-failing"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="beyond-end",state="beyond-end"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="spent",state="spent"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="no-consumers",state="no-consumers"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="stalled",state="stalled"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="losing-entries",state="losing-entries"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="working",state="working"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="idle",state="idle"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="held",state="held"}', values: '1x30'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="moves",state="stalled"}', values: '1x9 stale'}
      - {series: 'millrace_group_state{instance="b",stream="s",group="moves",state="stalled"}', values: '_x11 1x9 stale'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="long-jobs",state="no-consumers"}', values: '1x10 stale 1x10 stale'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="long-jobs",state="working"}', values: '_x11 1 stale _x10 1x7'}
    promql_expr_test:
      - expr: count by (group) (count_over_time(ALERTS{alertstate="firing",group!=""}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{group="paused"}', value: 1}
          - {labels: '{group="filter-failing"}', value: 1}
          - {labels: '{group="beyond-end"}', value: 1}
          - {labels: '{group="spent"}', value: 1}
          - {labels: '{group="no-consumers"}', value: 1}
          - {labels: '{group="stalled"}', value: 1}
          - {labels: '{group="losing-entries"}', value: 1}
          - {labels: '{group="moves"}', value: 1}
  - name: an old lag fires, also through a change of leader, unless the group catches up, has a rate or is in a mirror
    interval: 1m
    input_series:
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="moves"}', values: '3600+60x6 stale'}
      - {series: 'millrace_group_lag_seconds{instance="b",stream="s",group="moves"}', values: '_x8 4080+60x6 stale'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="steady"}', values: '1000x40'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="young"}', values: '600x40'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="replays"}', values: '0x5 86400-2000x35'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="limited"}', values: '3600+60x40'}
      - {series: 'millrace_group_held{instance="a",stream="s",group="limited",limit="rate"}', values: '1x10 0 1x29'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="copy",state="standby"}', values: '1x40'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="copy"}', values: '3600+60x40'}
      - {series: 'millrace_group_lag{instance="a",stream="s",group="copy"}', values: '2000+100x40'}
      - {series: 'millrace_group_oldest_pending_seconds{instance="a",stream="s",group="copy"}', values: '3600+60x40'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="far-copy",state="standby"}', values: '1x40'}
      - {series: 'millrace_group_pending{instance="a",stream="s",group="far-copy"}', values: '0x40'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="promoted",state="standby"}', values: '1x20 stale'}
      - {series: 'millrace_group_state{instance="a",stream="s",group="promoted",state="working"}', values: '_x21 1x19'}
      - {series: 'millrace_group_lag_seconds{instance="a",stream="s",group="promoted"}', values: '3600+60x40'}
    promql_expr_test:
      - expr: count by (group) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: [{labels: '{group="moves"}', value: 1}, {labels: '{group="steady"}', value: 1}, {labels: '{group="promoted"}', value: 1}]
  - name: the first dead job fires, and so does a set at its cap, but an old set does not
    interval: 1m
    input_series:
      - {series: 'millrace_queues', values: '3x30'}
      - {series: 'millrace_queue_depth{db="1",queue="dead",type="zset"}', values: '_x25 1x5'}
      - {series: 'millrace_queue_depth{db="2",queue="dead",type="zset"}', values: '10000x30'}
      - {series: 'millrace_queue_added_total{db="2",queue="dead",type="zset"}', values: '0+1x30'}
      - {series: 'millrace_queue_depth{db="3",queue="dead",type="zset"}', values: '7x30'}
    promql_expr_test:
      - expr: count by (db) (count_over_time(ALERTS{alertname="MillraceDeadJobs"}[30m]))
        eval_time: 30m
        exp_samples: [{labels: '{db="1"}', value: 1}, {labels: '{db="2"}', value: 1}]
