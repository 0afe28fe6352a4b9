package sentinel

import (
	"cmp"
	"slices"

	"millrace/internal/format/database"
)

// A Choice names the master of a database. The zero Choice names none.
type Choice struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"` // one more than that of the choice before
}

// beats reports whether c takes the place of old. The node's ID decides between choices of the same moment.
func (c Choice) beats(old Choice) bool {
	return c.Epoch > old.Epoch || c.Epoch == old.Epoch && c.Node < old.Node
}

// Choices has the masters of some databases.
type Choices map[database.Number]Choice

func (cs Choices) has(node string) bool {
	for _, c := range cs {
		if c.Node == node {
			return true
		}
	}
	return false
}

// A Report is a node's account of itself. It travels as JSON, so later releases may add fields.
type Report struct {
	Node    string            `json:"node"`
	Ready   bool              `json:"ready"`   // clients should use it
	Quorate bool              `json:"quorate"` // it has links to a majority of the nodes
	Leads   []database.Number `json:"leads"`
	Links   []string          `json:"links"` // the nodes to which it has a working connection
	Choices Choices           `json:"choices"`

	Stopping  bool     `json:"stopping"`  // it is about to refuse connections
	Full      bool     `json:"full"`      // it has as many clients as it may have
	WasFull   bool     `json:"was_full"`  // now, or within fullFor
	Faulty    bool     `json:"faulty"`    // it is not ready because of a fault, such as a bad link to a leader
	Addr      string   `json:"addr"`      // of its port that is only a Sentinel; empty: none
	Announced Choices  `json:"announced"` // the masters of which it has told its subscribers
	Guessed   []string `json:"guessed"`   // the nodes that it has named as masters, and that have yet to hear of it
}

// reports are those of one exchange, in the order of the nodes' IDs.
type reports []Report

// first returns the first node whose report matches, or "".
func (rs reports) first(matches func(Report) bool) string {
	if i := slices.IndexFunc(rs, matches); i >= 0 {
		return rs[i].Node
	}
	return ""
}

func (rs reports) has(node string) bool {
	return slices.ContainsFunc(rs, func(r Report) bool { return r.Node == node })
}

// inMinority reports whether none of the nodes reaches a majority.
func (rs reports) inMinority() bool { return rs.first(func(r Report) bool { return r.Quorate }) == "" }

// master returns the node that should be the master of db after the present one, or "" if there is none.
// sure is false if a later exchange may know better, because an election may be under way or a node may just have died.
func (rs reports) master(db database.Number, present string) (node string, sure bool) {
	leads := func(r Report) bool { return slices.Contains(r.Leads, db) }
	isPresent := func(r Report) bool { return r.Node == present }
	if rs.first(func(r Report) bool { return r.Quorate || leads(r) }) == "" {
		return "", false // a minority, which can only guess
	}
	if rs.first(func(r Report) bool { return isPresent(r) && r.Ready }) != "" {
		return cmp.Or(rs.relief(present), present), true
	}
	if rs.first(isPresent) == "" && rs.first(func(r Report) bool { return slices.Contains(r.Links, present) }) != "" {
		return present, false // it is slow, or behind a broken link, and gives the name up itself if it is not ready
	}
	if leader := rs.first(func(r Report) bool { return leads(r) && r.Ready }); leader != "" {
		return cmp.Or(rs.relief(leader), leader), true
	}
	ready := rs.first(func(r Report) bool { return r.Ready })
	return cmp.Or(rs.relief(ready), ready), false
}

// relief returns a node to take the place of one that is full, or "". It passes over nodes that were full lately, because
// too many clients, all of which follow the name, would otherwise chase it round the cluster.
func (rs reports) relief(node string) string {
	if rs.first(func(r Report) bool { return r.Node == node && r.Full }) == "" {
		return ""
	}
	return rs.first(func(r Report) bool { return r.Ready && !r.WasFull })
}
