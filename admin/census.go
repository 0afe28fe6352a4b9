package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"millrace/internal/format/overdue"
)

// Stream is a row of MILLRACE STREAMS.
type Stream struct {
	Name    Text    `json:"name"`
	Shard   uint32  `json:"shard"`
	Entries int64   `json:"entries"`
	Bytes   int64   `json:"bytes"`   // of all entries before compression, estimated from the newest ones unless some are cold
	Added   int64   `json:"added"`   // entries ever added
	Rate    float64 `json:"rate"`    // entries added a second, between the last two counts; see RateUnknown
	LastMS  int64   `json:"last_ms"` // the first number of the greatest ID
	Groups  int64   `json:"groups"`
	// Lag and OldestPendingMS are the greatest of its groups, and Pending is their sum. An unknown lag counts as Entries.
	Lag             int64 `json:"lag"`
	Pending         int64 `json:"pending"`
	OldestPendingMS int64 `json:"oldest_pending_ms"`
	Scheduled       int64 `json:"scheduled"` // delayed and repeating entries
	// ColdBytes is the part of Bytes that is in the bucket of tiered storage.
	ColdBytes int64 `json:"cold_bytes,omitempty"`
	// Partitions is 0 for an ordinary stream. Otherwise Shard is that of the stream's name, and the numbers cover all
	// partitions but the Uncounted ones, which did not answer.
	Partitions int32 `json:"partitions,omitempty"`
	Uncounted  int32 `json:"uncounted_partitions,omitempty"`
	// RateUnknown says that Rate is 0 only because there was no earlier count.
	RateUnknown bool `json:"rate_unknown,omitempty"`
}

// LocalBytes returns the part of Bytes that is on the nodes' disks.
func (s *Stream) LocalBytes() int64 { return max(s.Bytes-s.ColdBytes, 0) }

// AnyCold reports whether one of the streams has entries in the bucket.
func AnyCold(streams []Stream) bool {
	return slices.ContainsFunc(streams, func(s Stream) bool { return s.ColdBytes > 0 })
}

// UnknownLag is the Lag of a group that is very far behind in a stream with deleted entries.
const UnknownLag = -1

// UnknownDepth is the DeadDepth of a group whose dead letters the user may not read.
const UnknownDepth = -1

// Group is a row of MILLRACE GROUPS.
type Group struct {
	Stream    Text   `json:"stream"`
	Name      Text   `json:"name"`
	Shard     uint32 `json:"shard"`
	Position  string `json:"position"` // the last delivered ID
	Consumers int64  `json:"consumers"`
	Lag       int64  `json:"lag"` // entries not delivered yet, or UnknownLag
	// LagMS is the wait of the oldest of those entries, or of a retry that is due. It is 0 without one, and absent if it is unknown.
	LagMS   *int64 `json:"lag_ms,omitempty"`
	Pending int64  `json:"pending"`
	// OldestPendingMS is the time since the pending entry with the least ID was last delivered; 0 without one.
	OldestPendingMS int64 `json:"oldest_pending_ms"`
	DeadLetters     int64 `json:"dead_letters"` // ever made
	// DeadStream is the group's DEAD-LETTER, and DeadDepth the number of entries in it now, or UnknownDepth.
	DeadStream Text  `json:"dead_stream,omitempty"`
	DeadDepth  int64 `json:"dead_depth"`
	DeadShared bool  `json:"dead_shared,omitempty"` // other groups send their letters there too
	// Missed is the number of entries that limits have taken before the group finished them.
	Missed int64 `json:"missed,omitempty"`
	// FilterFailures is the number of entries on which the present filter of the group has failed.
	FilterFailures int64 `json:"filter_failures,omitempty"`
	// State is working, idle, held, standby or unknown. For a group that needs a person, it is paused, beyond-end, filter-failing,
	// losing-entries, spent, no-consumers or stalled. It is empty if the census lacks the group.
	State string `json:"state,omitempty"`
	// Trend has the lags of up to 30 earlier counts, the oldest first. It begins with the first lag above zero.
	Trend        []float32 `json:"trend,omitempty"`
	TrendSeconds int       `json:"trend_seconds,omitempty"` // between its last two counts
	// Ordered is the field of an ordered group. Parked entries wait for an earlier one with their key, and are a part of Lag.
	Ordered Text  `json:"ordered,omitempty"`
	Parked  int64 `json:"parked,omitempty"`
	// Keyless is the number of entries that have reached an ordered or fair group without its field. Only Conn.Group sets it.
	Keyless int64 `json:"keyless,omitempty"`
	// Fair is the field of a fair group, which parks entries too. A limit of zero is off. RateLimit deliveries are allowed in RatePeriodMS.
	Fair         Text  `json:"fair,omitempty"`
	KeyPending   int64 `json:"key_pending,omitempty"`
	MaxPending   int64 `json:"max_pending,omitempty"`
	RateLimit    int64 `json:"rate_limit,omitempty"`
	RatePeriodMS int64 `json:"rate_period_ms,omitempty"`
	// HeldBy is the limit that keeps waiting entries from the consumers, in any partition: max-pending, rate, key-pending, parked or paused.
	HeldBy string `json:"held_by,omitempty"`
	// Partitions and Uncounted are those of its Stream. In WaitingPartitions the group waits after a SCALE.
	Partitions        int32 `json:"partitions,omitempty"`
	Uncounted         int32 `json:"uncounted_partitions,omitempty"`
	WaitingPartitions int32 `json:"waiting_partitions,omitempty"`
}

// LagText returns the lag for people to read.
func (g *Group) LagText() string {
	if g.Lag == UnknownLag {
		return "unknown"
	}
	return Number(g.Lag)
}

// BoundParked lowers Parked to the lag, of which it is a part. A node counts a deleted entry as parked until its turn comes.
func (g *Group) BoundParked() {
	if g.Lag != UnknownLag {
		g.Parked = min(g.Parked, g.Lag)
	}
}

// LagAgeText returns the age of the lag for people to read, or "-" if no entry waits.
func (g *Group) LagAgeText() string {
	if g.LagMS == nil {
		return "unknown"
	}
	return Age(*g.LagMS)
}

// DeadText returns the present depth of the group's stream of dead letters for people to read, or "-" if it has none.
func (g *Group) DeadText() string {
	switch {
	case g.DeadDepth == UnknownDepth:
		return "unknown"
	case g.DeadStream == "":
		return "-"
	case g.DeadShared && g.DeadDepth > 0:
		return Number(g.DeadDepth) + " shared"
	}
	return Number(g.DeadDepth)
}

// Listing answers MILLRACE STREAMS, GROUPS or QUEUES. It has only keys that the user may read with XRANGE, LRANGE or ZRANGE.
type Listing[T any] struct {
	Rows  []T   `json:"rows"`
	Total int   `json:"total"`  // rows that match, before OFFSET and COUNT
	AgeMS int64 `json:"age_ms"` // of the oldest count
	// LeftOut is the number of quiet streams or groups for which the census had no memory, and of those with long names.
	LeftOut int64    `json:"left_out"`
	Shards  []uint32 `json:"shards"`  // that answered
	Missing []uint32 `json:"missing"` // shards without a leader, or whose new leader still counts
}

// Gaps returns a sentence about the rows or partitions that l lacks, or about old figures, or "".
func (l *Listing[T]) Gaps() string {
	switch {
	case len(l.Missing) > 0:
		return fmt.Sprintf("%d of %d shards answered. These have no leader, or are still being counted: %v.", len(l.Shards), len(l.Shards)+len(l.Missing), l.Missing)
	case l.AgeMS > overdue.AfterMS:
		return "Some of these figures are " + Age(l.AgeMS) + " old."
	case l.LeftOut > 0:
		return "This list leaves out " + Counted(l.LeftOut, "row") + ": the quietest if memory is short, and those with names above 1 KiB."
	case l.hasUncounted():
		return "Some partitions did not answer, so the numbers of their streams are too low."
	}
	return ""
}

// hasUncounted reports whether a row of l lacks some of its partitions.
func (l *Listing[T]) hasUncounted() bool {
	return slices.ContainsFunc(l.Rows, func(row T) bool {
		r, ok := any(&row).(interface{ uncounted() bool })
		return ok && r.uncounted()
	})
}

func (s *Stream) uncounted() bool { return s.Uncounted > 0 }
func (g *Group) uncounted() bool  { return g.Uncounted > 0 }

// Bounds of a Query.
const (
	MaxCount  = 1000
	MaxOffset = 9000
)

// Query chooses rows of a Listing.
type Query struct {
	Match  string // a pattern for the names of streams; empty: all
	Sort   string // empty: name
	Desc   bool
	Offset int
	Count  int
	DB     string // the number of a database, for queues only; empty: all
}

// Words returns the options of MILLRACE STREAMS, GROUPS or QUEUES for q.
func (q Query) Words() []string {
	words := []string{"MATCH", cmp.Or(q.Match, "*"), "SORT", cmp.Or(q.Sort, "name")}
	if q.Desc {
		words = append(words, "DESC")
	}
	if q.DB != "" {
		words = append(words, "DB", q.DB)
	}
	return append(words, "OFFSET", strconv.Itoa(q.Offset), "COUNT", strconv.Itoa(q.Count))
}

// Streams runs MILLRACE STREAMS.
func (c *Conn) Streams(q Query) (l Listing[Stream], err error) {
	err = c.Operate(&l, append([]string{"STREAMS"}, q.Words()...)...)
	return l, err
}

// Groups runs MILLRACE GROUPS.
func (c *Conn) Groups(q Query) (l Listing[Group], err error) {
	err = c.Operate(&l, append([]string{"GROUPS"}, q.Words()...)...)
	return l, err
}
