package admin

import (
	"fmt"
)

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
	Missing    []string `json:"missing"` // nodes that did not answer, or whose release does not count
}

// Gaps returns a sentence about the nodes that s lacks, or "".
func (s *Scripts) Gaps() string { return uncountedNodes(s.Missing) }

// Others returns a sentence about OtherCalls, or "" if there are none.
func (s *Scripts) Others() string {
	if s.OtherCalls == 0 {
		return ""
	}
	return "The list lacks " + Counted(s.OtherCalls, "call") + " of cheaper scripts."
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

// Name returns the key, with its partition, for people to read.
func (k *HotKey) Name() string {
	if k.Partition == nil {
		return k.Key.String()
	}
	return fmt.Sprintf("%s (partition %d)", k.Key, *k.Partition)
}

// HotKeys answers MILLRACE HOTKEYS. It has only keys that the user may read.
type HotKeys struct {
	Rows    []HotKey `json:"rows"`    // the greatest rate first
	Missing []string `json:"missing"` // nodes that did not answer, or whose release does not count
}

// Gaps returns a sentence about the nodes that h lacks, or "".
func (h *HotKeys) Gaps() string { return uncountedNodes(h.Missing) }

func uncountedNodes(missing []string) string {
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The figures lack these nodes, which did not answer or run an older release: %.8s.", missing)
}

// Database is a row of MILLRACE DATABASES.
type Database struct {
	DB   int   `json:"db"`
	Keys int64 `json:"keys"`
	// Bytes estimates the space of one copy on disk: compressed, with deleted data that is not compacted yet, and without
	// cold entries. It is nil while nothing of the database has left the memory and the Raft log.
	Bytes *int64 `json:"bytes"`
}

// SizeText returns Bytes for people to read.
func (d *Database) SizeText() string {
	if d.Bytes == nil {
		return "unknown"
	}
	return Size(uint64(*d.Bytes))
}

// Databases answers MILLRACE DATABASES.
type Databases struct {
	Rows    []Database `json:"rows"`    // the databases with keys, in order
	Missing []uint32   `json:"missing"` // shards without a leader that answers
}

// Gaps returns a sentence about the shards that d lacks, or "".
func (d *Databases) Gaps() string {
	if len(d.Missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The figures lack these shards, whose leaders did not answer or run an older release: %v. Database 0 may have more than is shown, and others may be absent.", d.Missing)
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
