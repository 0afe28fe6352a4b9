package inspect

import (
	"fmt"
	"maps"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// schedCheck collects the records about scheduled entries for Check.
type schedCheck struct {
	Tickets        []streamid.ID
	bytes          uint64
	named, indexed map[string]streamid.ID // the tickets of repeating entries, by their records and by the keys of their names
}

func (c *schedCheck) Add(kind byte, rest, value []byte) (err error) {
	if c.named == nil {
		c.named, c.indexed = map[string]streamid.ID{}, map[string]streamid.ID{}
	}
	if kind == store.KindRepeating {
		c.indexed[string(rest)], err = protocol.StoredID(value)
		return err
	}
	s, err := protocol.DecodeScheduled(value)
	if err != nil || len(rest) != streamid.Size || !s.Valid() {
		return keyspace.FirstError(err, fmt.Errorf("stream: a scheduled entry is not valid"))
	}
	c.Tickets, c.bytes = append(c.Tickets, store.IDOfKey(rest)), c.bytes+uint64(len(s.Entry))
	if s.Repeats() {
		c.named[string(s.Name)] = store.IDOfKey(rest)
	}
	return nil
}

func (c *schedCheck) Finish(err *keyspace.Findings, h *store.Head) {
	err.Count("scheduled entries", h.Sched.Count, uint64(len(c.Tickets)))
	err.Count("bytes of scheduled entries", h.Sched.Bytes, c.bytes)
	err.Count("repeating entries", h.Sched.Repeating, uint64(len(c.named)))
	err.That(maps.Equal(c.named, c.indexed), "the repeating entries are %v, and their names lead to %v", c.named, c.indexed)
	err.That(len(c.Tickets) == 0 || h.AgendaMS != 0, "it has scheduled entries, and is not on the agenda")
	outside := slices.ContainsFunc(c.Tickets, func(t streamid.ID) bool { return t.Less(h.Sched.First) || t.Seq > h.Sched.Last })
	err.That(!outside, "a ticket is before @%v, or has a number above %d", h.Sched.First, h.Sched.Last)
}
