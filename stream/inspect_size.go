package streams

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
)

// sampleRecords estimates the size of all records of the stream h except the head, from n
// records of each kind. The caller calls WriteOut before.
func (tx *Tx) sampleRecords(h *Head, n int64) (size uint64, err error) {
	add := func(bytes uint64, e error) {
		size += bytes
		err = keyspace.FirstError(err, e)
	}
	prefix := func(kind byte) []byte { return append(slices.Clip(h.Prefix), kind) }
	if h.Length > h.coldPart().entries {
		add(tx.sampleEntries(h, n))
	}
	if h.Chunks > 1 {
		front, e := tx.frontChunk(h)
		add(0, e)
		add(tx.Sample(front.First.appendBytes(prefix(kindChunk)), keyspace.After(prefix(kindChunk)), h.Chunks-1, n))
	}
	if h.GroupCount > 0 {
		add(tx.sampleGroups(h, n))
	}
	for _, s := range h.ownSpans() {
		add(tx.Sample(s.Lo, s.Hi, s.count, n))
	}
	if h.IDMP.IIDs > 0 && err == nil {
		add(tx.sampleIIDs(h, n))
	}
	if err != nil {
		return 0, fmt.Errorf("sample %q: %w", h.Name, err)
	}
	return size, nil
}

// sampleEntries estimates the size of all hot entries. It samples both ends, because old
// entries may differ from new ones.
func (tx *Tx) sampleEntries(h *Head, n int64) (uint64, error) {
	it, err := tx.entryIter(h, h.hotFrom(), MaxID)
	if err != nil {
		return 0, err
	}
	var (
		t     keyspace.Tally
		first ID // the last one of the first half
	)
	// take counts an entry, and reports whether the sample is to have more.
	take := func(most uint64) bool {
		t.Records++
		t.Bytes += it.storedBytes()
		if t.Records < most {
			err = tx.Step(1)
		}
		return t.Records < most && err == nil
	}
	for more := it.first(); more; more = take((uint64(n)+1)/2) && it.next() {
		first = it.id()
	}
	if err == nil && t.Records < uint64(n) {
		for more := it.last(); more && first.Less(it.id()); {
			more = take(uint64(n)) && it.prev()
		}
	}
	return t.Of(h.Length - h.coldPart().entries), keyspace.FirstError(it.close(), err)
}

// sampleGroups estimates the size of all groups from n groups, and n consumers and n
// pending entries of each of them.
func (tx *Tx) sampleGroups(h *Head, n int64) (uint64, error) {
	var groups, pending keyspace.Tally
	lo := append(slices.Clip(h.Prefix), kindGroup)
	err := tx.scanHot(lo, keyspace.After(lo), func(key, value []byte) (bool, error) {
		g, err := decodeGroup(key[len(lo):], value)
		if err != nil {
			return false, err
		}
		groups.Add(key, value)
		groups.Bytes += g.orderBytes()
		for _, kind := range [...]byte{kindName, kindConsumer} {
			lo := appendGIDKey(nil, h.Prefix, kind, g.gid)
			bytes, err := tx.Sample(lo, keyspace.After(lo), g.consumers, n)
			if err != nil {
				return false, err
			}
			groups.Bytes += bytes
		}
		if g.pending == 0 {
			return groups.Records < uint64(n), tx.Step(1)
		}
		of, err := tx.sampleRuns(h, g, n)
		pending.Records += g.pending
		pending.Bytes += of.Of(g.pending)
		return groups.Records < uint64(n), keyspace.FirstError(err, tx.Step(1))
	})
	if pending.Records == 0 { // none of the sampled groups had pending entries, so take an XREADGROUP COUNT 10
		tallyRun(&pending, &run{pendingEntry: pendingEntry{cid: 1, time: uint64(tx.NowMS), deliveries: 1}, ids: make([]ID, 10)})
	}
	return groups.Of(h.GroupCount) + pending.Of(h.Pending), err
}

// sampleRuns returns the size of about n pending entries of g.
func (tx *Tx) sampleRuns(h *Head, g *group, n int64) (t keyspace.Tally, err error) {
	lo, hi := pendingBounds(h, g)
	var r run
	err = tx.Scan(lo, hi, func(key, value []byte) (bool, error) {
		err := r.decode(idOfKey(key), value)
		tallyRun(&t, &r)
		return t.Records < min(uint64(n), g.pending), keyspace.FirstError(err, tx.Step(1))
	})
	return t, err
}

// tallyRun adds the entries of a run, with the keys of the run.
func tallyRun(t *keyspace.Tally, r *run) {
	key := keyspace.ValuePrefixLen + 1 + 8 + idBytes // of the run by ID; the others also have an owner, or a place
	t.Records += uint64(len(r.ids))
	t.Bytes += uint64(len(r.append(nil)) + key + key + 8)
	if r.cid != 0 {
		t.Bytes += uint64(key + 8)
	}
}

func (tx *Tx) sampleIIDs(h *Head, n int64) (uint64, error) {
	var iids, producers keyspace.Tally
	seen := int64(0)
	one := func(key []byte) error {
		value, ok, err := tx.KV.Get(key)
		if err != nil || !ok {
			return keyspace.FirstError(err, fmt.Errorf("stream: %s is not there", printKey(key)))
		}
		if key[len(h.Prefix)] == kindProducer {
			producers.Add(key, value)
		} else {
			iids.Add(key, value)
		}
		return nil
	}
	err := tx.iidRecords(h, one, func() bool {
		seen++
		return seen < n
	})
	return iids.Of(3*h.IDMP.IIDs) + producers.Of(h.IDMP.PIDs), err
}

// measureRecords is keyspace.Tx.Measure for a stream. Entries count in place of their blocks, because a block may be large.
func (tx *Tx) measureRecords(h *Head) (size uint64, err error) {
	records, blocks := 0, !h.span.none()
	if blocks {
		records = int(min(h.Length-h.coldPart().entries, keyspace.MaxMeasured+1))
	}
	err = tx.eachRecord(h, func(key, value []byte) (bool, error) {
		size += uint64(len(key) + len(value))
		if !blocks || key[keyspace.ValuePrefixLen] != kindEntry {
			records++
		}
		return records <= keyspace.MaxMeasured, nil
	})
	if err == nil && records > keyspace.MaxMeasured {
		return 0, keyspace.ErrManyRecords
	}
	return size, err
}
