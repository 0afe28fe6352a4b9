package monitor

import (
	"strconv"
	"time"

	"millrace/admin"
	"millrace/node/internal/census"
	"millrace/node/internal/metrics"
)

// Collect writes the figures of streams, groups and queues. A figure that is unknown has no series, because
// zero would look like a backlog that is gone.
func (l *Listings) Collect(s metrics.Scrape) {
	tables := l.Census.Tables()
	t, choice, missing := census.Sum(tables), l.Chooser.Choose(tables), max(len(l.Replicas.LedShards())-len(tables), 0)
	s.Gauge("census_shards_missing", float64(missing), "Shards that this node leads and has not counted yet. While there are any, its totals of keys, streams, groups, entries and queues are absent.")
	s.Gauge("census_age_seconds", time.Since(t.At).Seconds(), "Age of the oldest count of streams, groups and queues.")
	s.Gauge("census_totals_age_seconds", time.Since(t.SummedAt).Seconds(), "Age of the totals of groups, entries and pending entries. It is above census_age_seconds if the rows of streams outgrow the memory.")
	s.Gauge("census_series_left_out", float64(choice.LeftOut), "Streams, groups and queues that should have series, but are too many or have too long names.")
	if missing == 0 {
		totalMetrics(s, &t)
	}
	streamMetrics(s, &choice)
	for _, q := range choice.Queues {
		jobQueueMetrics(s.With("db", strconv.Itoa(q.DB)).With("queue", q.Name.String()).With("type", q.Type), q)
	}
}

func totalMetrics(s metrics.Scrape, t *census.Totals) {
	s.Gauge("keys", float64(t.Names), "Keys of all types in the shards that this node leads.")
	s.Gauge("streams", float64(t.Streams), "Streams in the shards that this node leads.")
	s.Gauge("groups", float64(t.Groups), "Groups in the shards that this node leads.")
	s.Gauge("entries", float64(t.Entries), "Entries in the shards that this node leads.")
	s.Gauge("pending", float64(t.Pending), "Pending entries in the shards that this node leads.")
	if !t.Partial {
		s.Gauge("pending_oldest_seconds", float64(t.OldestPendingMS)/1e3, "Greatest group_oldest_pending_seconds in the shards that this node leads, of all groups.")
		s.Gauge("group_lag_max", float64(t.MaxLag), "Greatest lag in the shards that this node leads, of all groups. A lag that is too large to count stands as all entries of its stream.")
	}
	s.Gauge("queues", float64(t.Queues), "Lists and sorted sets in the shards that this node leads.")
}

func streamMetrics(s metrics.Scrape, choice *census.Choice) {
	for _, row := range choice.Streams {
		s := s.With("stream", row.Name.String())
		if row.Partitions > 0 {
			s.Gauge("stream_partitions", float64(row.Partitions), "Partitions of a partitioned stream. The node that leads the shard of its name has all series of the stream and its groups, summed over the partitions.")
			s.Gauge("stream_partitions_uncounted", float64(row.Uncounted), "Partitions of a stream that did not answer the last count. While there are any, the other series of the stream and its groups are absent, and so are group_lag_max and pending_oldest_seconds.")
		}
		if row.Uncounted > 0 { // a partial sum would look like the reset of a counter, or like a backlog that is gone
			continue
		}
		s.Gauge("stream_entries", float64(row.Entries), "Entries in a stream.")
		s.Gauge("stream_bytes", float64(row.Bytes), "Estimated size of a stream's entries, before compression.")
		s.Counter("stream_added_total", float64(row.Added), "Entries ever added to a stream.")
		s.Gauge("stream_last_entry_timestamp_seconds", float64(row.LastMS)/1e3, "Time in the greatest ID of a stream.")
	}
	for _, row := range choice.Groups {
		if row.Uncounted > 0 {
			continue
		}
		s := s.With("stream", row.Stream.String()).With("group", row.Name.String())
		s.With("state", row.State).Gauge("group_state", 1, "1 for the present state of a group: working, idle, held, standby, paused, beyond-end, filter-failing, losing-entries, spent, no-consumers, stalled or unknown.")
		if row.Lag != admin.UnknownLag {
			s.Gauge("group_lag", float64(row.Lag), "Entries that a group has not been given yet.")
		}
		if row.LagMS != nil {
			s.Gauge("group_lag_seconds", float64(*row.LagMS)/1e3, "Wait of the oldest entry that a group has not been given yet, by the time in its ID, or of a retry that is due. It is absent if that time is unknown.")
		}
		s.Gauge("group_pending", float64(row.Pending), "Entries that a group was given, and has not acknowledged.")
		s.Gauge("group_oldest_pending_seconds", float64(row.OldestPendingMS)/1e3, "Time since a group's first pending entry was last delivered.")
		s.Counter("group_dead_letters_total", float64(row.DeadLetters), "Entries that a group has given up.")
		s.Counter("group_missed_total", float64(row.Missed), "Entries that a trim or a deadline has taken before a group finished them.")
		limitMetrics(s, row)
		if row.Ordered != "" || row.Fair != "" {
			s.Gauge("group_parked", float64(row.Parked), "Entries that an ordered or fair group has passed and not delivered yet, because their key was busy. They are a part of its lag.")
		}
		if row.Partitions > 0 {
			s.Gauge("group_waiting_partitions", float64(row.WaitingPartitions), "New partitions from which a group delivers nothing until it has caught up in the older ones.")
		}
	}
}

// limitMetrics adds the limits that a group has, and for each whether it holds the group back.
func limitMetrics(s metrics.Scrape, g *admin.Group) {
	held := func(limit string) {
		is := 0.0
		if g.HeldBy == limit {
			is = 1
		}
		s.With("limit", limit).Gauge("group_held", is, "1 if this limit keeps waiting entries from a group: max-pending, rate, key-pending, or parked for the bound of parked entries.")
	}
	if g.MaxPending > 0 {
		s.Gauge("group_max_pending", float64(g.MaxPending), "MAX-PENDING of a group that has one.")
		held("max-pending")
	}
	if g.RateLimit > 0 {
		s.Gauge("group_rate_limit", float64(g.RateLimit)*1e3/float64(g.RatePeriodMS), "RATE of a group that has one, in deliveries a second.")
		held("rate")
	}
	if g.KeyPending > 0 {
		s.Gauge("group_key_pending", float64(g.KeyPending), "KEY-PENDING of a fair group that has one.")
	}
	if g.KeyPending > 0 || g.Ordered != "" {
		held("key-pending")
	}
	if g.Ordered != "" || g.Fair != "" {
		held("parked")
	}
}

func jobQueueMetrics(s metrics.Scrape, q *admin.Queue) {
	s.Gauge("queue_depth", float64(q.Depth), "Elements in a list or a sorted set. An emptied one keeps its series for ten minutes, and while workers wait for it.")
	s.Counter("queue_added_total", float64(q.Added), "Elements that a queue has got since this node began to count it.")
	s.Counter("queue_taken_total", float64(q.Taken), "Elements that have left a queue since then, except for occasional deletions from a list. One whose lease returns counts once.")
	s.Gauge("queue_waiting_workers", float64(q.Waiting), "Clients that are blocked in a pop on a queue.")
	if q.Leases != admin.Unknown {
		s.Gauge("queue_leases", float64(q.Leases), "Elements that blocking pops have taken from a queue, and whose replies are not confirmed yet.")
	}
	if q.OldestMS != admin.Unknown {
		s.Gauge("queue_oldest_seconds", float64(q.OldestMS)/1e3, "Time since the push of the oldest element of a list, or since the time in the least score of a sorted set. It is absent if that time is unknown.")
	}
}
