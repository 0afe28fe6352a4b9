package groups

import (
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// A consumer that is far behind may read only a few entries at a time, and each read would open an iterator. So a read copies some of the
// entries after its last one into the stream's head, where the next reads find them; see store/entry_cache.go.

const (
	// aheadTimes is the number of copies for each entry that an XREADGROUP delivers.
	aheadTimes = 8
	// maxAheadReads is the number of delivered entries up to which reading ahead pays.
	maxAheadReads = 100
	// maxAheadBytes bounds the copies of a stream.
	maxAheadBytes = 8 << 10
)

// eachNew is store.Tx.EachEntry for the entries of h from from on. When f has ended the walk, it reads ahead.
func eachNew(tx *store.Tx, h *store.Head, from streamid.ID, f func(id streamid.ID, raw []byte) (bool, error)) error {
	more, taken := true, 0
	take := func(id streamid.ID, raw []byte) (_ bool, err error) {
		if more, err = f(id, raw); err == nil && more {
			err = tx.Step(1)
		}
		taken++
		return more, err
	}
	if from.Less(h.First) {
		from = h.First
	}
	if h.ColdFrom(from) { // no copies, because all replicas must miss the same blocks
		return tx.WalkEntries(h, from, streamid.Max, false, take)
	}
	if h.Next.Covers(from) {
		h.Next.Used = true
		last := h.Next.IDs[len(h.Next.IDs)-1]
		err := h.Next.Each(from, streamid.Max, take)
		if err != nil || !more {
			return err
		}
		if from, err = last.Succ(); err != nil {
			return nil
		}
	}
	if h.HasRecent(from) || !mayReadAhead(tx.State, h) {
		return tx.WalkEntries(h, from, streamid.Max, false, take)
	}
	return tx.WalkEntries(h, from, streamid.Max, false, func(id streamid.ID, raw []byte) (bool, error) {
		if more {
			_, err := take(id, raw)
			h.Next.After = id
			h.Next.Reset()
			h.Next.Used = false
			return more || taken <= maxAheadReads, err
		}
		if len(h.Next.Buf)+len(raw) > maxAheadBytes {
			return false, nil
		}
		h.Next.Add(id, raw)
		return len(h.Next.IDs) < aheadTimes*taken, nil
	})
}

// mayReadAhead reports whether a read of h may read ahead: there is room, and copies that no read has used yet
// stay for a while. Otherwise two groups that read different parts of a stream would replace each other's copies.
func mayReadAhead(s *store.State, h *store.Head) bool {
	a := &h.Next
	switch {
	case a.Refused > 0:
		a.Refused--
		return false
	case len(a.IDs) > 0 && !a.Used:
		a.Refused = aheadTimes
		return false
	case a.IDs != nil:
		return true
	}
	if s.WithAhead >= store.MaxAheadStreams {
		s.AheadRefused++
		return false
	}
	s.WithAhead++
	h.Next.IDs = make([]streamid.ID, 0, 2*aheadTimes)
	return true
}
