# The alerts and dashboards need these series. Each quantile works with native and with classic histograms.
groups:
  - name: millrace.rules
    rules:
      - record: millrace:commands:rate5m
        expr: sum by (job, command) (rate(millrace_commands_total[5m]))
      - record: millrace:command_seconds:p50_5m
        expr: |
          histogram_quantile(0.5, sum by (job, command) (rate(millrace_command_seconds[5m])))
          or histogram_quantile(0.5, sum by (job, command, le) (rate(millrace_command_seconds_bucket[5m])))
      - record: millrace:command_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, command) (rate(millrace_command_seconds[5m])))
          or histogram_quantile(0.99, sum by (job, command, le) (rate(millrace_command_seconds_bucket[5m])))
      - record: millrace:raftlog_sync_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance) (rate(millrace_raftlog_sync_seconds[5m])))
          or histogram_quantile(0.99, sum by (job, instance, le) (rate(millrace_raftlog_sync_seconds_bucket[5m])))
      - record: millrace:write_stage_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, stage) (rate(millrace_write_stage_seconds[5m])))
          or histogram_quantile(0.99, sum by (job, stage, le) (rate(millrace_write_stage_seconds_bucket[5m])))
      - record: millrace:read_index_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance) (rate(millrace_read_index_seconds[5m])))
          or histogram_quantile(0.99, sum by (job, instance, le) (rate(millrace_read_index_seconds_bucket[5m])))
      - record: millrace:group_lag:max
        expr: max by (job, stream, group) (millrace_group_lag)
      # A group has no series for a moment after a change of leader. It keeps its last state meanwhile, so that no alert starts anew.
      - record: millrace:group_state:max
        expr: max by (job, stream, group, state) (millrace_group_state or (last_over_time(millrace_group_state[2m]) unless on (job, stream, group) millrace_group_state))
      - record: millrace:group_lag_seconds:max
        expr: max by (job, stream, group) (millrace_group_lag_seconds or (last_over_time(millrace_group_lag_seconds[2m]) unless on (job, stream, group) millrace_group_state))
      # The lists that workers should drain: only these raise alerts. Add your own logs and histories to the pattern. It leaves out
      # the running, paused and logged jobs of BullMQ and asynq, Laravel's tokens, RQ's running jobs, and Celery's replies and events.
      - record: millrace:job_queue_depth:max
        expr: |
          max by (job, db, queue) (millrace_queue_depth{type="list",
            queue!~".*(bull|asynq).*:(active|paused|logs)|.*queues:.+:notify|rq:queue:.+:intermediate|.*celery[.]pidbox.*|celeryev[.].+"})
      # The sets in which Sidekiq, RQ, asynq, BullMQ and Dramatiq keep the jobs that they have given up.
      - record: millrace:dead_jobs:max
        expr: max by (job, db, queue) (millrace_queue_depth{type="zset", queue=~"(.*:)?dead|rq:failed:.+|asynq:.+:archived|.*bull.*:failed|.+[.]XQ"})
