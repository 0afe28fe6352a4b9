package script

import (
	"errors"

	"millrace/internal/keyspace"
	"millrace/resp"
)

// Observer counts the work of each script for operators. No result depends on it. The goroutines that apply records call it.
type Observer interface {
	// Now reads a monotonic clock, in nanoseconds.
	Now() int64
	// Count adds to the figures of a script. It must not keep source.
	Count(sha [20]byte, source []byte, c Counts)
}

// Counts are the figures of a script.
type Counts struct {
	Calls      int64
	Units      int64 // of the budget of work; a run that exceeds either budget spends all that are left
	NS         int64
	OverBudget int64 // calls that were undone with OVERBUDGET
	Errors     int64 // calls with another error reply
}

// identity names a script.
type identity struct {
	sha    digest
	source []byte
}

// Observe makes s count in o. It must be called before s is used.
func (s *State) Observe(o Observer) { s.observer = o }

// SetProposed says whether this replica has proposed the record whose calls are applied next. Only then are its scripts counted,
// so that the sum over all nodes has each call once.
func (s *State) SetProposed(yes bool) { s.observed = yes && s.observer != nil }

// observedEval is eval, which it counts.
func observedEval(tx *keyspace.Tx, argv [][]byte, find finder) (resp.Value, error) {
	s := stateOf(tx)
	s.found = false
	if !s.observed {
		return eval(tx, argv, find)
	}
	start, spent := s.observer.Now(), tx.Spent
	v, err := eval(tx, argv, find)
	if !s.found {
		return v, err
	}
	c := Counts{Units: int64(max(min(tx.Spent, tx.Budget)-spent, 0)), NS: s.observer.Now() - start}
	switch {
	case errors.Is(err, keyspace.ErrOverspent): // State.Refusal counts the refusal
		c.Calls = 1
	case err != nil: // the call runs again when it has its cold entries
	case v.IsErr():
		c.Calls, c.Errors = 1, 1
	default:
		c.Calls = 1
	}
	s.observer.Count(s.running.sha, s.running.source, c)
	return v, err
}
