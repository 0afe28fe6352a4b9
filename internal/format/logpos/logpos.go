// Package logpos says how far the Raft log store of a node has come, so that a node and its peers can
// tell whether its disk has forgotten something.
package logpos

// Position is how much a log store has synced. Neither field falls on a disk that keeps what it has
// synced. Positions of different directories are not comparable.
type Position struct {
	Commits uint64 // synced commits of the catalog: votes, terms, markers and deletions
	Records uint64 // the synced end of the records; only the order of two values has a meaning
}

// Covers reports whether a store at p has come at least as far as one at o.
func (p Position) Covers(o Position) bool { return p.Commits >= o.Commits && p.Records >= o.Records }
