package stream

import "slices"

import "fmt"

// tally adds up the sizes of some records of one kind, to estimate the size of all.
type tally struct {
	records, bytes uint64
}

func (t *tally) add(key, value []byte) {
	t.records++
	t.bytes += uint64(len(key) + len(value))
}

// of returns the estimated size of count records. For example, after two records of 30
// bytes together, ten records have 150.
func (t *tally) of(count uint64) uint64 {
	if t.records == 0 {
		return 0
	}
	return t.bytes/t.records*count + t.bytes%t.records*count/t.records
}

// sample estimates the size of the count records in [lo, hi) from the first n. It takes no step
// after the last record, because that may have many old versions; see scanHot.
func (tx *Tx) sample(lo, hi []byte, count uint64, n int64) (uint64, error) {
	if count == 0 {
		return 0, nil
	}
	var t tally
	err := tx.scan(lo, hi, func(key, value []byte) (bool, error) {
		t.add(key, value)
		return t.records < min(uint64(n), count), tx.step(1)
	})
	return t.of(count), err
}

// sampleRecords estimates the size of all records of the stream h except the head, from n
// records of each kind. The caller calls writeOut before.
func (tx *Tx) sampleRecords(h *Head, n int64) (size uint64, err error) {
	add := func(bytes uint64, e error) {
		size += bytes
		err = firstError(err, e)
	}
	prefix := func(kind byte) []byte { return append(slices.Clip(h.prefix), kind) }
	if h.Length > h.coldPart().entries {
		add(tx.sampleEntries(h, n))
	}
	if h.Chunks > 1 {
		front, e := tx.frontChunk(h)
		add(0, e)
		add(tx.sample(front.First.appendBytes(prefix(kindChunk)), after(prefix(kindChunk)), h.Chunks-1, n))
	}
	if h.GroupCount > 0 {
		add(tx.sampleGroups(h, n))
	}
	for _, s := range h.ownSpans() {
		add(tx.sample(s.lo, s.hi, s.count, n))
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
		t     tally
		first ID // the last one of the first half
	)
	// take counts an entry, and reports whether the sample is to have more.
	take := func(most uint64) bool {
		t.records++
		t.bytes += it.storedBytes()
		if t.records < most {
			err = tx.step(1)
		}
		return t.records < most && err == nil
	}
	for more := it.first(); more; more = take((uint64(n)+1)/2) && it.next() {
		first = it.id()
	}
	if err == nil && t.records < uint64(n) {
		for more := it.last(); more && first.Less(it.id()); {
			more = take(uint64(n)) && it.prev()
		}
	}
	return t.of(h.Length - h.coldPart().entries), firstError(it.close(), err)
}

// sampleGroups estimates the size of all groups from n groups, and n consumers and n
// pending entries of each of them.
func (tx *Tx) sampleGroups(h *Head, n int64) (uint64, error) {
	var groups, pending tally
	lo := append(slices.Clip(h.prefix), kindGroup)
	err := tx.scanHot(lo, after(lo), func(key, value []byte) (bool, error) {
		g, err := decodeGroup(key[len(lo):], value)
		if err != nil {
			return false, err
		}
		groups.add(key, value)
		groups.bytes += g.orderBytes()
		for _, kind := range [...]byte{kindName, kindConsumer} {
			lo := appendGIDKey(nil, h.prefix, kind, g.gid)
			bytes, err := tx.sample(lo, after(lo), g.consumers, n)
			if err != nil {
				return false, err
			}
			groups.bytes += bytes
		}
		if g.pending == 0 {
			return groups.records < uint64(n), tx.step(1)
		}
		of, err := tx.sampleRuns(h, g, n)
		pending.records += g.pending
		pending.bytes += of.of(g.pending)
		return groups.records < uint64(n), firstError(err, tx.step(1))
	})
	if pending.records == 0 { // none of the sampled groups had pending entries, so take an XREADGROUP COUNT 10
		pending.addRun(&run{pendingEntry: pendingEntry{cid: 1, time: uint64(tx.NowMS), deliveries: 1}, ids: make([]ID, 10)})
	}
	return groups.of(h.GroupCount) + pending.of(h.Pending), err
}

// sampleRuns returns the size of about n pending entries of g.
func (tx *Tx) sampleRuns(h *Head, g *group, n int64) (t tally, err error) {
	lo, hi := pendingBounds(h, g)
	var r run
	err = tx.scan(lo, hi, func(key, value []byte) (bool, error) {
		err := r.decode(idOfKey(key), value)
		t.addRun(&r)
		return t.records < min(uint64(n), g.pending), firstError(err, tx.step(1))
	})
	return t, err
}

// addRun adds the entries of a run, with the keys of the run.
func (t *tally) addRun(r *run) {
	key := valuePrefixLen + 1 + 8 + idBytes // of the run by ID; the others also have an owner, or a place
	t.records += uint64(len(r.ids))
	t.bytes += uint64(len(r.append(nil)) + key + key + 8)
	if r.cid != 0 {
		t.bytes += uint64(key + 8)
	}
}

func (tx *Tx) sampleIIDs(h *Head, n int64) (uint64, error) {
	var iids, producers tally
	seen := int64(0)
	one := func(key []byte) error {
		value, ok, err := tx.kv.Get(key)
		if err != nil || !ok {
			return firstError(err, fmt.Errorf("stream: %s is not there", PrintKey(key)))
		}
		if key[len(h.prefix)] == kindProducer {
			producers.add(key, value)
		} else {
			iids.add(key, value)
		}
		return nil
	}
	err := tx.iidRecords(h, one, func() bool {
		seen++
		return seen < n
	})
	return iids.of(3*h.IDMP.IIDs) + producers.of(h.IDMP.PIDs), err
}
