package entries

import (
	"bytes"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A new entry comes from an XADD, from a command that moves entries, or from a duty. It is added in two steps. PlaceEntry chooses its ID
// or refuses it, and changes nothing. Add stores it, and cannot refuse. So a command can check all of its entries before it adds one.

// PlaceEntry returns the ID under which the entry of a is added to a stream with this last ID, or the refusal. It sets a.EndMS. into is the
// partition that gets the entry, and nil for an ordinary stream.
func PlaceEntry(a *protocol.AddArgs, tx *store.Tx, into *store.Head, last streamid.ID) (streamid.ID, *resp.Value) {
	id, refusal := nextID(a, into, last, tx.PeakMS())
	if refusal == nil && a.Size() > store.ListpackMaxBytes {
		refusal = &errAddTooLarge
	}
	if refusal == nil {
		a.EndMS, refusal = a.End.At(tx.NowMS)
	}
	return id, refusal
}

// nextID returns the ID for a new entry of a stream with the greatest ID last. For example,
// after 5-7 at time 5, "*" and "5-*" both give 5-8. into is the partition that gets the entry, and nil for an ordinary stream.
func nextID(a *protocol.AddArgs, into *store.Head, last streamid.ID, nowMS int64) (streamid.ID, *resp.Value) {
	if last == streamid.Max {
		return streamid.ID{}, &errAddExhausted
	}
	id := a.ID
	switch {
	case into != nil:
		return into.NextPartitionID(nowMS), nil
	case a.Auto:
		id, _ = last.Next(uint64(max(nowMS, 0))) // no error, because last is not streamid.Max
		return id, nil
	case a.AutoSeq && id.MS == last.MS:
		if last.Seq == math.MaxUint64 {
			return streamid.ID{}, &errAddSmall
		}
		return streamid.ID{MS: last.MS, Seq: last.Seq + 1}, nil
	}
	if !last.Less(id) {
		return streamid.ID{}, &errAddSmall
	}
	return id, nil
}

// Add adds the entry of a to the stream h under the ID that PlaceEntry has returned, and returns the stream. A nil h is a missing stream,
// which is created at name.
func Add(tx *store.Tx, h *store.Head, name []byte, a *protocol.AddArgs, id streamid.ID) (*store.Head, error) {
	if h == nil {
		var err error
		if h, err = tx.CreateStream(name); err != nil {
			return nil, err
		}
	}
	h.Fence = max(h.Fence, a.Cond.Fence)
	if tx.Mirroring { // a client cannot add a stray
		noteStray(tx, h, id, a.Words)
	}
	countKeyless(tx, h, a.Words)
	h.Rests.Spare(id)
	tx.TouchKey(&h.Key)
	err := tx.PutEntry(h, id, a.Words, a.Size(), a.EndMS)
	switch c := &h.Compaction; {
	case err != nil || c.Field == "":
	case !tx.CompactionWaits(h) && !tx.Copying():
		err = retention.Compact(tx, h, id, protocol.AppendEntry(nil, a.Words))
	case !c.Walking || id.Less(c.Walk):
		c.Walking, c.Walk = true, id
	}
	return h, err
}

// AppendOwn adds an entry that no XADD brings, under the next ID. A nil h is a missing stream, which is created
// at name. Each KiB takes a unit, so that a _DUE writes about a MiB at most.
func AppendOwn(tx *store.Tx, h *store.Head, name []byte, words [][]byte, endMS int64) error {
	a, last := protocol.AddArgs{Auto: true, Words: words, EndMS: endMS}, streamid.ID{}
	if h != nil {
		last = h.Last
	}
	var into *store.Head
	if h.IsPartition() {
		into = h
	}
	id, _ := nextID(&a, into, last, tx.PeakMS()) // no refusal, because the caller has looked at h.Last
	noteStray(tx, h, id, words)
	_, err := Add(tx, h, name, &a, id)
	return keyspace.FirstError(err, tx.Step(2+len(words)/64+int(a.Size()>>10)))
}

// noteStray notes a new entry of h, which may be nil, if h is a partition that no longer has its key; see protocol.FamilyHead.Stray.
func noteStray(tx *store.Tx, h *store.Head, id streamid.ID, entry [][]byte) {
	if h.IsPartition() && tx.Level >= level.StraysAreNoted && !h.Part.Holds(entry) {
		h.Part.Family.Stray = id
	}
}

// An entry is keyless if it lacks the field of a partitioned stream, or of an ordered or fair group. All such entries share the
// empty key, so they fill one partition and wait for each other. That is valid, but the usual cause is a misspelled field, so
// they are counted. An entry that has the field with an empty value is not keyless.

// countKeyless counts a new entry of h, if h is a partition and the entry lacks its field. The caller marks h as changed.
func countKeyless(tx *store.Tx, h *store.Head, entry [][]byte) {
	if !h.IsPartition() || tx.Level < level.KeylessAreCounted {
		return
	}
	for i := 0; i < len(entry); i += 2 {
		if bytes.Equal(entry[i], h.Part.Field) {
			return
		}
	}
	h.Part.Family.Keyless++
}

// WithKeyless adds the number of keyless entries to a policy in a reply, unless it is zero.
func WithKeyless(policy resp.Value, n uint64) resp.Value {
	if n > 0 {
		policy.Elems = append(policy.Elems, resp.BulkString("keyless"), protocol.CountValue(n))
	}
	return policy
}
