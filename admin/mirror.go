package admin

import "slices"

// Mirror is a row of MILLRACE MIRROR LIST.
type Mirror struct {
	Name    string `json:"name"`
	Prefix  string `json:"prefix"`
	From    string `json:"from"`
	Cluster string `json:"cluster"` // the ID of the source
	State   string `json:"state"`   // following, stalled, paused, promoted or draining; mixed if the shards disagree
	// LagMS says that all writes which the source had acknowledged so long ago are here; -1: that is not known.
	LagMS      int64  `json:"lag_ms"`
	LagEntries uint64 `json:"lag_entries"` // that the last round found missing
	Problem    string `json:"problem,omitempty"`
	Tagged     bool   `json:"tagged,omitempty"`  // the names that begin with "{" and Prefix are copied too
	Omitted    string `json:"omitted,omitempty"` // a stream that belongs to those of the mirror, and that no mirror copies
	// Partial says that options, deadlines, delayed entries, idempotent IDs and retries are not copied, because one of the two
	// clusters is below feature level 7.
	Partial bool `json:"partial,omitempty"`
}

// Stalled is the state of a mirror that should follow, and has not been able to catch up for a while.
const Stalled = "stalled"

// Ordered returns the state that an operator has given to m.
func (m Mirror) Ordered() string {
	if m.State == Stalled {
		return "following"
	}
	return m.State
}

// Mirrors returns the mirrors of the cluster, by name.
func (c *Conn) Mirrors() (all []Mirror, err error) {
	err = c.Operate(&all, "MIRROR", "LIST")
	return all, err
}

// Mirror returns the mirror with a name. It is zero if there is none.
func (c *Conn) Mirror(name string) (Mirror, error) {
	all, err := c.Mirrors()
	if i := slices.IndexFunc(all, func(m Mirror) bool { return m.Name == name }); i >= 0 {
		return all[i], err
	}
	return Mirror{}, err
}
