package inspect

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// SampleRecords estimates the size of all records of the stream h except the head, from n
// records of each kind. The caller calls WriteOut before.
func SampleRecords(tx *store.Tx, h *store.Head, n int64) (size uint64, err error) {
	add := func(bytes uint64, e error) {
		size += bytes
		err = keyspace.FirstError(err, e)
	}
	prefix := func(kind byte) []byte { return append(slices.Clip(h.Prefix), kind) }
	if h.Length > h.ColdPart().Entries {
		add(sampleEntries(tx, h, n))
	}
	if h.Chunks > 1 {
		front, e := tx.FrontChunk(h)
		add(0, e)
		add(tx.Sample(front.First.AppendBytes(prefix(store.KindChunk)), keyspace.After(prefix(store.KindChunk)), h.Chunks-1, n))
	}
	if h.GroupCount > 0 {
		add(sampleGroups(tx, h, n))
	}
	for _, s := range h.OwnSpans() {
		add(tx.Sample(s.Lo, s.Hi, s.Count, n))
	}
	if h.IDMP.IIDs > 0 && err == nil {
		add(sampleIIDs(tx, h, n))
	}
	if err != nil {
		return 0, fmt.Errorf("sample %q: %w", h.Name, err)
	}
	return size, nil
}

// sampleEntries estimates the size of all hot entries. It samples both ends, because old
// entries may differ from new ones.
func sampleEntries(tx *store.Tx, h *store.Head, n int64) (uint64, error) {
	it, err := tx.EntryIter(h, h.HotFrom(), streamid.Max)
	if err != nil {
		return 0, err
	}
	var (
		t     keyspace.Tally
		first streamid.ID // the last one of the first half
	)
	// take counts an entry, and reports whether the sample is to have more.
	take := func(most uint64) bool {
		t.Records++
		t.Bytes += it.StoredBytes()
		if t.Records < most {
			err = tx.Step(1)
		}
		return t.Records < most && err == nil
	}
	for more := it.First(); more; more = take((uint64(n)+1)/2) && it.Next() {
		first = it.ID()
	}
	if err == nil && t.Records < uint64(n) {
		for more := it.Last(); more && first.Less(it.ID()); {
			more = take(uint64(n)) && it.Prev()
		}
	}
	return t.Of(h.Length - h.ColdPart().Entries), keyspace.FirstError(it.Close(), err)
}

// sampleGroups estimates the size of all groups from n groups, and n consumers and n
// pending entries of each of them.
func sampleGroups(tx *store.Tx, h *store.Head, n int64) (uint64, error) {
	var groups, pending keyspace.Tally
	lo := append(slices.Clip(h.Prefix), store.KindGroup)
	err := tx.ScanHot(lo, keyspace.After(lo), func(key, value []byte) (bool, error) {
		g, err := store.DecodeGroup(key[len(lo):], value)
		if err != nil {
			return false, err
		}
		groups.Add(key, value)
		groups.Bytes += g.OrderBytes()
		for _, kind := range [...]byte{store.KindName, store.KindConsumer} {
			lo := store.AppendGIDKey(nil, h.Prefix, kind, g.GID)
			bytes, err := tx.Sample(lo, keyspace.After(lo), g.Consumers, n)
			if err != nil {
				return false, err
			}
			groups.Bytes += bytes
		}
		if g.Pending == 0 {
			return groups.Records < uint64(n), tx.Step(1)
		}
		of, err := sampleRuns(tx, h, g, n)
		pending.Records += g.Pending
		pending.Bytes += of.Of(g.Pending)
		return groups.Records < uint64(n), keyspace.FirstError(err, tx.Step(1))
	})
	if pending.Records == 0 { // none of the sampled groups had pending entries, so take an XREADGROUP COUNT 10
		tallyRun(&pending, &store.Run{CID: 1, Time: uint64(tx.NowMS), Deliveries: 1, IDs: make([]streamid.ID, 10)})
	}
	return groups.Of(h.GroupCount) + pending.Of(h.Pending), err
}

// sampleRuns returns the size of about n pending entries of g.
func sampleRuns(tx *store.Tx, h *store.Head, g *store.Group, n int64) (t keyspace.Tally, err error) {
	lo, hi := store.PendingBounds(h, g)
	var r store.Run
	err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		err := r.Decode(store.IDOfKey(key), value)
		tallyRun(&t, &r)
		return t.Records < min(uint64(n), g.Pending), keyspace.FirstError(err, tx.Step(1))
	})
	return t, err
}

// tallyRun adds the entries of a run, with the keys of the run.
func tallyRun(t *keyspace.Tally, r *store.Run) {
	key := keyspace.ValuePrefixLen + 1 + 8 + streamid.Size // of the run by ID; the others also have an owner, or a place
	t.Records += uint64(len(r.IDs))
	t.Bytes += uint64(len(r.Append(nil)) + key + key + 8)
	if r.CID != 0 {
		t.Bytes += uint64(key + 8)
	}
}

func sampleIIDs(tx *store.Tx, h *store.Head, n int64) (uint64, error) {
	var iids, producers keyspace.Tally
	seen := int64(0)
	one := func(key []byte) error {
		value, ok, err := tx.KV.Get(key)
		if err != nil || !ok {
			return keyspace.FirstError(err, fmt.Errorf("stream: %s is not there", store.PrintKey(key)))
		}
		if key[len(h.Prefix)] == store.KindProducer {
			producers.Add(key, value)
		} else {
			iids.Add(key, value)
		}
		return nil
	}
	err := tx.IIDRecords(h, one, func() bool {
		seen++
		return seen < n
	})
	return iids.Of(3*h.IDMP.IIDs) + producers.Of(h.IDMP.PIDs), err
}

// MeasureRecords is keyspace.Tx.Measure for a stream. Entries count in place of their blocks, because a block may be large.
func MeasureRecords(tx *store.Tx, h *store.Head) (size uint64, err error) {
	records, blocks := 0, !h.Span.None()
	if blocks {
		records = int(min(h.Length-h.ColdPart().Entries, keyspace.MaxMeasured+1))
	}
	err = tx.EachRecord(h, func(key, value []byte) (bool, error) {
		size += uint64(len(key) + len(value))
		if !blocks || key[keyspace.ValuePrefixLen] != store.KindEntry {
			records++
		}
		return records <= keyspace.MaxMeasured, nil
	})
	if err == nil && records > keyspace.MaxMeasured {
		return 0, keyspace.ErrManyRecords
	}
	return size, err
}
