package streams

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// An ordered group asks for each new entry whether its key is busy, and for each acknowledged entry which key it frees. A record
// for each key would take several look-ups and writes for each entry. So the first 4,096 busy keys are in a table, which a State
// keeps decoded and FlushKeys stores in pages. An XREADGROUP of 100 entries writes two or three pages and looks nothing up.
//
// A key takes the lowest free slot, and keeps it while it is busy. If the table is full, the key is spilt: it gets records of its
// own. Both depend only on the state, so all replicas store the same bytes.

const (
	pageSlots  = 64 // a bit for each in busyPage.used
	tablePages = 64 // a bit for each in ordering.pages

	// pageWeight is how many groups a page in memory counts as; see maxDecoded.
	pageWeight = 16
)

// busyPage is a page of the table.
//
//	+----------+---------------------------------------+
//	| used u64 | a busyKey for each bit that used has  |
//	+----------+---------------------------------------+
type busyPage struct {
	used uint64
	keys [pageSlots]busyKey
}

// all yields the keys of p, which may be nil. The caller may free their slots meanwhile.
func (p *busyPage) all(yield func(*busyKey) bool) {
	if p == nil {
		return
	}
	for used := p.used; used != 0 && yield(&p.keys[bits.TrailingZeros64(used)]); {
		used &= used - 1
	}
}

func (p *busyPage) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, p.used)
	for k := range p.all {
		b = k.append(b)
	}
	return b
}

func decodeBusyPage(number int, b []byte) (*busyPage, error) {
	r := keyspace.NewReader(b)
	p := &busyPage{used: r.U64()}
	r.Require(p.used != 0 && number < tablePages)
	for used := p.used; used != 0; used &= used - 1 {
		i := bits.TrailingZeros64(used)
		p.keys[i] = readBusyKey(&r, number*pageSlots+i)
	}
	return p, r.Err("page of busy keys", nil)
}

// busyTable is the decoded table of a group.
type busyTable struct {
	pages  [tablePages]*busyPage // nil: not used so far
	byHash map[keyHash]*busyKey  // in a fair group, only the keys with parked entries
	byID   map[ID]*busyKey       // the keys with a pending entry
	byRank map[uint64]*busyKey   // the keys with a ready entry
	counts map[keyHash]uint64    // the pending entries of each key; nil unless the group is fair

	full, dirty, stored uint64 // a bit for each page that has no free slot, that flush has to write, and that has a record
	buf                 []byte // of flush
}

func (t *busyTable) fair() bool { return t.counts != nil }

// counted reports whether k is only one of the pending entries of its key.
func (t *busyTable) counted(k *busyKey) bool { return t.fair() && !k.isParked() }

// add lets the maps find k, which has taken a slot.
func (t *busyTable) add(k *busyKey) {
	if t.counted(k) {
		t.counts[k.hash]++
	} else {
		t.byHash[k.hash] = k
	}
	t.index(k)
}

// remove is the reverse of add.
func (t *busyTable) remove(k *busyKey) {
	switch {
	case !t.counted(k):
		delete(t.byHash, k.hash)
	case t.counts[k.hash] == 1:
		delete(t.counts, k.hash)
	default:
		t.counts[k.hash]--
	}
	t.unindex(k)
}

func (t *busyTable) index(k *busyKey) {
	if k.inLine() {
		t.byRank[k.rank] = k
	} else if !k.isParked() {
		t.byID[k.id] = k
	}
}

func (t *busyTable) unindex(k *busyKey) {
	if k.isParked() {
		delete(t.byRank, k.rank)
	} else {
		delete(t.byID, k.id)
	}
}

// busyKeys finds and changes the busy keys of one group, whether they are in the table or not. A *busyKey that it returns is
// valid until that key is freed.
type busyKeys struct {
	tx *Tx
	h  *Head
	g  *group
	*ordering
}

// busyKeys returns the busy keys of the ordered group g. A caller that changes them also calls tx.changedGroup.
func (tx *Tx) busyKeys(h *Head, g *group) (busyKeys, error) {
	b := busyKeys{tx, h, g, g.order}
	if b.table != nil {
		return b, nil
	}
	t := &busyTable{byHash: map[keyHash]*busyKey{}, byID: map[ID]*busyKey{}, byRank: map[uint64]*busyKey{}, stored: b.pages}
	if g.fair() {
		t.counts = map[keyHash]uint64{}
	}
	for left := b.pages; left != 0; left &= left - 1 {
		n := bits.TrailingZeros64(left)
		v, err := b.indexed(append(b.key(0, orderPage), byte(n)))
		if err != nil {
			return b, err
		}
		p, err := decodeBusyPage(n, v)
		if err != nil {
			return b, err
		}
		for k := range p.all {
			t.add(k)
		}
		if t.pages[n] = p; p.used == math.MaxUint64 {
			t.full |= 1 << n
		}
		b.countPage()
	}
	b.table = t
	return b, nil
}

// countPage counts one more page in memory.
func (b busyKeys) countPage() {
	if b.tx.state != nil {
		b.tx.state.decoded += pageWeight
	} else if b.tx.notes != nil {
		b.tx.notes.Decoded += pageWeight
	}
}

// key returns the beginning of a key of the group. It is valid until the next key is built.
func (b busyKeys) key(epoch uint64, part byte) []byte {
	const longest = keyspace.ValuePrefixLen + 1 + orderKeyHead + 2*idBytes
	if cap(b.tx.KeyBuf) < longest {
		b.tx.KeyBuf = make([]byte, 0, longest)
	}
	return append(appendEpochKey(b.tx.KeyBuf[:0], b.h.Prefix, b.g.gid, epoch), part)
}

// indexed returns the record at key, which another record says is there.
func (b busyKeys) indexed(key []byte) ([]byte, error) {
	v, ok, err := b.tx.KV.Get(key)
	if err == nil && !ok {
		err = fmt.Errorf("stream: %s is missing in group %q of %q", printKey(key), b.g.name, b.h.Name)
	}
	return v, err
}

// find returns the key with this hash, or nil if it is not busy. In a fair group it finds only a key with parked entries.
func (b busyKeys) find(hash keyHash) (k *busyKey, err error) {
	if k = b.table.byHash[hash]; k == nil && b.spiltPending > 0 && !b.table.fair() {
		k, err = b.findSpilt(0, hash)
	}
	if k == nil && err == nil && b.spiltReady > 0 {
		k, err = b.findSpilt(b.epoch, hash)
	}
	return k, err
}

func (b busyKeys) findSpilt(epoch uint64, hash keyHash) (*busyKey, error) {
	v, ok, err := b.tx.KV.Get(append(b.key(epoch, orderBusy), hash[:]...))
	if err != nil || !ok {
		return nil, err
	}
	k, err := decodeSpilt(v, b.epoch)
	return &k, err
}

// named returns the busy key whose hash is the record v.
func (b busyKeys) named(v []byte) (*busyKey, error) {
	hash, err := storedHash(v)
	if err != nil {
		return nil, err
	}
	k, err := b.find(hash)
	if err == nil && k == nil {
		err = fmt.Errorf("stream: the key %x has an entry in group %q of %q, but is not busy", hash, b.g.name, b.h.Name)
	}
	return k, err
}

// ofPending returns the key of the pending entry id.
func (b busyKeys) ofPending(id ID) (*busyKey, error) {
	if k := b.table.byID[id]; k != nil {
		return k, nil
	}
	v, err := b.indexed(b.pendingKey(id))
	if err != nil {
		return nil, err
	}
	if !b.table.fair() {
		return b.named(v)
	}
	hash, err := storedHash(v)
	return &busyKey{hash: hash, id: id, slot: noSlot}, err
}

func (b busyKeys) pendingKey(id ID) []byte { return id.appendBytes(b.key(0, orderPending)) }

// ofRank returns the key that has this rank, or nil if the rank was returned.
func (b busyKeys) ofRank(rank uint64) (*busyKey, error) {
	if k := b.table.byRank[rank]; k != nil || b.spiltReady == 0 {
		return k, nil
	}
	v, ok, err := b.tx.KV.Get(b.rankKey(rank))
	if err != nil || !ok {
		return nil, err
	}
	return b.named(v)
}

func (b busyKeys) rankKey(rank uint64) []byte {
	return binary.BigEndian.AppendUint64(b.key(b.epoch, orderReady), rank)
}

// occupy makes a free key busy with the entry id. A zero rank means that the entry is pending.
func (b busyKeys) occupy(hash keyHash, id ID, rank uint64) error {
	t := b.table
	n := bits.TrailingZeros64(^t.full)
	if n == tablePages {
		return b.spill(&busyKey{hash: hash, id: id, rank: rank, slot: noSlot})
	}
	if t.pages[n] == nil {
		t.pages[n] = new(busyPage)
		b.countPage()
	}
	p := t.pages[n]
	i := bits.TrailingZeros64(^p.used)
	if p.used |= 1 << i; p.used == math.MaxUint64 {
		t.full |= 1 << n
	}
	k := &p.keys[i]
	*k = busyKey{hash: hash, id: id, rank: rank, slot: n*pageSlots + i}
	t.add(k)
	t.dirty |= 1 << n
	b.pages |= 1 << n
	return nil
}

// free forgets k, which has no entry any more.
func (b busyKeys) free(k *busyKey) error {
	if k.slot == noSlot {
		return b.unspill(k)
	}
	t, n := b.table, k.slot/pageSlots
	t.remove(k)
	t.full &^= 1 << n
	t.dirty |= 1 << n
	if t.pages[n].used &^= 1 << (k.slot % pageSlots); t.pages[n].used == 0 {
		b.pages &^= 1 << n
	}
	return nil
}

// change makes id the entry of k, as occupy does, and stores the queue of k too.
func (b busyKeys) change(k *busyKey, id ID, rank uint64) error {
	if k.slot == noSlot {
		err := b.unspill(k)
		k.id, k.rank = id, rank
		return keyspace.FirstError(err, b.spill(k))
	}
	b.table.unindex(k)
	k.id, k.rank = id, rank
	b.table.index(k)
	return b.save(k)
}

// save stores k after a change of its queue.
func (b busyKeys) save(k *busyKey) error {
	if k.slot != noSlot {
		b.table.dirty |= 1 << (k.slot / pageSlots)
		return nil
	}
	return b.tx.Batch.Set(b.spiltKey(k), binary.AppendUvarint(k.append(nil), b.epoch))
}

func (b busyKeys) spiltKey(k *busyKey) []byte {
	if k.isParked() {
		return append(b.key(b.epoch, orderBusy), k.hash[:]...)
	}
	return append(b.key(0, orderBusy), k.hash[:]...)
}

// spill writes the records of a key outside the table.
func (b busyKeys) spill(k *busyKey) error {
	switch {
	case b.table.counted(k):
		return b.spillFair(k)
	case k.inLine():
		b.spiltReady++
		return keyspace.FirstError(b.save(k), b.tx.Batch.Set(b.rankKey(k.rank), k.hash[:]))
	case k.isParked():
		b.spiltReady++
		return b.save(k)
	}
	b.spiltPending++
	return keyspace.FirstError(b.save(k), b.tx.Batch.Set(b.pendingKey(k.id), k.hash[:]))
}

// unspill deletes the records that spill has written.
func (b busyKeys) unspill(k *busyKey) error {
	if b.table.counted(k) {
		return b.unspillFair(k)
	}
	err := b.tx.Batch.Delete(b.spiltKey(k))
	switch {
	case k.inLine():
		b.spiltReady--
		return keyspace.FirstError(err, b.tx.Batch.Delete(b.rankKey(k.rank)))
	case k.isParked():
		b.spiltReady--
		return err
	}
	b.spiltPending--
	return keyspace.FirstError(err, b.tx.Batch.Delete(b.pendingKey(k.id)))
}

// flushTable writes the changed pages of g, if it is ordered, into b.
func (g *group) flushTable(b kv.Batch, prefix []byte) (err error) {
	if g.order == nil || g.order.table == nil {
		return nil
	}
	t := g.order.table
	for ; t.dirty != 0 && err == nil; t.dirty &= t.dirty - 1 {
		n := bits.TrailingZeros64(t.dirty)
		t.buf = appendPageKey(t.buf[:0], prefix, g.gid, n)
		if keyLen := len(t.buf); t.pages[n].used != 0 {
			t.buf = t.pages[n].append(t.buf)
			err = b.Set(t.buf[:keyLen], t.buf[keyLen:])
		} else if t.stored&(1<<n) != 0 {
			err = b.Delete(t.buf)
		}
	}
	t.stored = g.order.pages
	return err
}

func appendPageKey(dst, prefix []byte, gid uint64, number int) []byte {
	return append(appendEpochKey(dst, prefix, gid, 0), orderPage, byte(number))
}
