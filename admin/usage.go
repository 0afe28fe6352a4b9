package admin

// Script is a row of MILLRACE SCRIPTS. Each call is counted once, by the node that led its shard.
type Script struct {
	SHA     string `json:"sha"`
	Excerpt Text   `json:"excerpt"` // its beginning, in one line
	Calls   int64  `json:"calls"`
	// Cost is in units of the budget of work, of about a microsecond each. A call that exceeds a budget costs all units that it had.
	Cost       int64   `json:"cost"`
	Seconds    float64 `json:"seconds"`     // for which it has held its shards
	OverBudget int64   `json:"over_budget"` // calls that were undone with OVERBUDGET
	Errors     int64   `json:"errors"`      // calls with another error reply
}

// Scripts answers MILLRACE SCRIPTS. Each node counts from its start.
type Scripts struct {
	Rows []Script `json:"rows"` // the greatest cost first
	// OtherCalls is the number of calls that no row has, because a node remembers only the 512 scripts that cost most.
	OtherCalls int64    `json:"other_calls"`
	Missing    []string `json:"missing"` // nodes that did not answer
}

// HotKey is a row of MILLRACE HOTKEYS.
type HotKey struct {
	DB        int     `json:"db"`
	Key       Text    `json:"key"`
	Partition *int    `json:"partition,omitempty"` // set for a partition of the stream Key
	Slot      uint16  `json:"slot"`
	Shard     uint32  `json:"shard"`
	Rate      float64 `json:"rate"` // commands a second that have it as their first key or as any key of a pop, estimated for the last 30 to 60 seconds
}

// HotKeys answers MILLRACE HOTKEYS. It has only keys that the user may read.
type HotKeys struct {
	Rows    []HotKey `json:"rows"`    // the greatest rate first
	Missing []string `json:"missing"` // nodes that did not answer
}

// Database is a row of MILLRACE DATABASES.
type Database struct {
	DB   int   `json:"db"`
	Keys int64 `json:"keys"`
	// Bytes estimates the space of one copy on disk: compressed, with deleted data that is not compacted yet, and without
	// cold entries. It is nil while nothing of the database has left the memory and the Raft log.
	Bytes *int64 `json:"bytes"`
}

// Databases answers MILLRACE DATABASES.
type Databases struct {
	Rows    []Database `json:"rows"`    // the databases with keys, in order
	Missing []uint32   `json:"missing"` // shards without a leader that answers
}

// KeySize is a row of MILLRACE KEYSIZES.
type KeySize struct {
	DB   int    `json:"db"`
	Key  Text   `json:"key"`
	Type string `json:"type"` // the answer of TYPE
	// Bytes estimates the size of one copy before compression, without cold entries. That of a partitioned
	// stream has only the partitions that the step has passed, so later steps may have rows for the same stream.
	Bytes uint64 `json:"bytes"`
}

// KeyTotal is the sum of all keys of one type in one database.
type KeyTotal struct {
	DB    int    `json:"db"`
	Type  string `json:"type"`
	Keys  int64  `json:"keys"`
	Bytes uint64 `json:"bytes"`
}

// KeySizes answers MILLRACE KEYSIZES, which is one step of a walk over all keys. It describes only the keys of this step.
type KeySizes struct {
	Rows    []KeySize  `json:"rows"`    // up to 100, the largest first
	Totals  []KeyTotal `json:"totals"`  // the largest first
	Missing []uint32   `json:"missing"` // shards that were skipped, because no leader answered
	Cursor  string     `json:"cursor"`  // for the next step; "0" after the last one
}

// KeySizes runs MILLRACE KEYSIZES. The first cursor is "0". An empty pattern stands for all keys, and an empty db for all databases.
func (c *Conn) KeySizes(cursor, pattern, db string) (s KeySizes, err error) {
	words := []string{"KEYSIZES", cursor}
	if pattern != "" {
		words = append(words, "MATCH", pattern)
	}
	if db != "" {
		words = append(words, "DB", db)
	}
	err = c.Operate(&s, words...)
	return s, err
}

// Scripts runs MILLRACE SCRIPTS.
func (c *Conn) Scripts() (s Scripts, err error) {
	err = c.Operate(&s, "SCRIPTS")
	return s, err
}

// HotKeys runs MILLRACE HOTKEYS.
func (c *Conn) HotKeys() (h HotKeys, err error) {
	err = c.Operate(&h, "HOTKEYS")
	return h, err
}

// Databases runs MILLRACE DATABASES.
func (c *Conn) Databases() (d Databases, err error) {
	err = c.Operate(&d, "DATABASES")
	return d, err
}
