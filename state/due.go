package state

import (
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
)

// WithoutSpace returns a command of [State.Due] for a shard whose disks are nearly full. Otherwise repeating entries could fill
// them while all XADDs are refused.
func WithoutSpace(due [][]byte) [][]byte { return withOption(due, "NOSPACE") }

// Shorten returns a command of [State.Due] that does a quarter of the work of streams, if it is a _DUE.
func (*State) Shorten(due [][]byte) [][]byte { return withOption(due, "SHORT") }

// withOption adds an option to a _DUE, and leaves other commands alone.
func withOption(due [][]byte, option string) [][]byte {
	if len(due) == 0 || !command.IsWord(due[0], "_DUE") {
		return due
	}
	return append(due, []byte(option))
}

// Due returns the command that the shard's leader should propose at nowMS. When there is
// nothing to propose, argv is nil and againMS is the earliest time at which there may be, or zero
// when there is none. The leader asks again then, and after each applied record.
func (s *State) Due(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	sys, err := keyspace.LoadSystem(v, s.firstSlot)
	if err != nil {
		return nil, 0, err
	}
	expire, work := sys.Deadlines.Due(nowMS), sys.Agenda.Due(nowMS) || sys.Walk != 0 || sys.Reset.Walks()
	switch {
	case sys.Reset.Leases:
		return [][]byte{[]byte("_RENEW")}, 0, nil
	case expire && !(work && sys.Agenda.FirstMS < sys.Deadlines.FirstMS):
		return [][]byte{[]byte("_EXPIRE")}, 0, nil
	case work:
		return [][]byte{[]byte("_DUE")}, 0, nil
	case sys.Cleanups > 0:
		return [][]byte{[]byte("_CLEANUP")}, 0, nil
	}
	next := sys.Deadlines
	next.Merge(&sys.Agenda)
	return nil, next.FirstMS, nil
}

// Next returns a time before which time alone changes nothing, or zero if it never does. The goroutine that owns s calls it.
func (s *State) Next() int64 {
	if s.store.Sys == nil {
		return 0
	}
	next := s.store.Sys.Deadlines
	next.Merge(&s.store.Sys.Agenda)
	return next.FirstMS
}

// Overdue is Due for leases. It is a method of its own, because a new leader first waits for confirmations.
func (s *State) Overdue(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	sys, err := keyspace.LoadSystem(v, s.firstSlot)
	switch {
	case err != nil:
		return nil, 0, err
	case sys.Leases.Due(nowMS):
		return [][]byte{[]byte("_RETURN")}, 0, nil
	}
	return nil, sys.Leases.FirstMS, nil
}
