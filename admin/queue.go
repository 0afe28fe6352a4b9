package admin

import "strconv"

// The types of a Queue, as TYPE names them.
const (
	ListQueue   = "list"
	SortedQueue = "zset"
)

// Unknown is the value of a figure of a Queue or of Traffic that nobody knows. It never counts as zero.
const Unknown = -1

// Queue is a row of MILLRACE QUEUES: a list or a sorted set, in which job frameworks keep their jobs. A queue that has
// been emptied has no key, and keeps its row for ten minutes.
type Queue struct {
	DB    int    `json:"db"`
	Name  Text   `json:"name"` // as the clients of DB name it
	Type  string `json:"type"` // ListQueue or SortedQueue
	Shard uint32 `json:"shard"`
	Depth int64  `json:"depth"` // elements
	// Added and Taken count elements since the row was made, which happens again after a change of leader.
	// Taken leaves out occasional deletions with LREM or LTRIM. An element whose lease returns counts only once in each.
	Added int64 `json:"added"`
	Taken int64 `json:"taken"`
	// InRate and OutRate are those elements a second, between the last two samples, or Unknown before the second sample.
	InRate  float64 `json:"in_rate"`
	OutRate float64 `json:"out_rate"`
	Waiting int64   `json:"waiting"` // clients that are blocked in a pop
	Leases  int64   `json:"leases"`  // popped elements whose replies are not confirmed yet
	// OldestMS is how long the oldest element has waited, or Unknown. In a list that is the time since the push of the older
	// one of its two ends. In a sorted set it is the time since the least score, if that is a time, and 0 if it lies in the future.
	OldestMS int64 `json:"oldest_ms"`
	// Expires says that the key has a deadline. Such keys are mostly results, replies or rate limits.
	Expires bool `json:"expires,omitempty"`
	// Trend has the depths of up to 30 earlier samples, the oldest first, which are TrendSeconds apart.
	Trend        []float32 `json:"trend,omitempty"`
	TrendSeconds int       `json:"trend_seconds,omitempty"`
}

// Queues runs MILLRACE QUEUES. It lists the queues of q.DB, or of all databases, whichever one is selected.
// q.Match is a pattern for names without their database, and q.Sort is name, depth, in, out, waiting, leases or age.
func (c *Conn) Queues(q Query) (l Listing[Queue], err error) {
	err = c.Operate(&l, append([]string{"QUEUES"}, q.Words()...)...)
	return l, err
}

// QueueHistory returns the series added, taken, depth and age (in seconds) of a queue in the selected database.
func (c *Conn) QueueHistory(key string, seconds int) (h History, err error) {
	err = c.Operate(&h, "HISTORY", "added", "taken", "depth", "age", "QUEUE", key, "LAST", strconv.Itoa(seconds))
	return h, err
}
