package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// An ordered group asks for each new entry whether its key is busy, and for each acknowledged entry which key it frees. A record
// for each key would take several look-ups and writes for each entry. So the first 4,096 busy keys are in a table, which a State
// keeps decoded and FlushKeys stores in pages. An XREADGROUP of 100 entries writes two or three pages and looks nothing up.
//
// A key takes the lowest free slot, and keeps it while it is busy. If the table is full, the key is spilt: it gets records of its
// own. Both depend only on the state, so all replicas store the same bytes.

// The size of the table.
const (
	PageSlots  = 64 // a bit for each in busyPage.used
	TablePages = 64 // a bit for each in Ordering.Pages

	// pageWeight is how many groups a page in memory counts as; see MaxDecoded.
	pageWeight = 16
)

// busyPage is a page of the table.
//
//	+----------+---------------------------------------+
//	| used u64 | a BusyKey for each bit that used has  |
//	+----------+---------------------------------------+
type busyPage struct {
	used uint64
	keys [PageSlots]BusyKey
}

// All yields the keys of p, which may be nil. The caller may free their slots meanwhile.
func (p *busyPage) All(yield func(*BusyKey) bool) {
	if p == nil {
		return
	}
	for used := p.used; used != 0 && yield(&p.keys[bits.TrailingZeros64(used)]); {
		used &= used - 1
	}
}

func (p *busyPage) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, p.used)
	for k := range p.All {
		b = k.append(b)
	}
	return b
}

// DecodeBusyPage reads the page of the table with this number.
func DecodeBusyPage(number int, b []byte) (*busyPage, error) {
	r := keyspace.NewReader(b)
	p := &busyPage{used: r.U64()}
	r.Require(p.used != 0 && number < TablePages)
	for used := p.used; used != 0; used &= used - 1 {
		i := bits.TrailingZeros64(used)
		p.keys[i] = readBusyKey(&r, number*PageSlots+i)
	}
	return p, r.Err("page of busy keys", nil)
}

// busyTable is the decoded table of a group.
type busyTable struct {
	Pages  [TablePages]*busyPage    // nil: not used so far
	byHash map[KeyHash]*BusyKey     // in a fair group, only the keys with parked entries
	byID   map[streamid.ID]*BusyKey // the keys with a pending entry
	byRank map[uint64]*BusyKey      // the keys with a ready entry
	counts map[KeyHash]uint64       // the pending entries of each key; nil unless the group is fair

	full, dirty, stored uint64 // a bit for each page that has no free slot, that flush has to write, and that has a record
	buf                 []byte // of flush
}

// Fair reports whether t is the table of a fair group.
func (t *busyTable) Fair() bool { return t.counts != nil }

// counted reports whether k is only one of the pending entries of its key.
func (t *busyTable) counted(k *BusyKey) bool { return t.Fair() && !k.IsParked() }

// add lets the maps find k, which has taken a slot.
func (t *busyTable) add(k *BusyKey) {
	if t.counted(k) {
		t.counts[k.Hash]++
	} else {
		t.byHash[k.Hash] = k
	}
	t.index(k)
}

// remove is the reverse of add.
func (t *busyTable) remove(k *BusyKey) {
	switch {
	case !t.counted(k):
		delete(t.byHash, k.Hash)
	case t.counts[k.Hash] == 1:
		delete(t.counts, k.Hash)
	default:
		t.counts[k.Hash]--
	}
	t.unindex(k)
}

func (t *busyTable) index(k *BusyKey) {
	if k.InLine() {
		t.byRank[k.Rank] = k
	} else if !k.IsParked() {
		t.byID[k.ID] = k
	}
}

func (t *busyTable) unindex(k *BusyKey) {
	if k.IsParked() {
		delete(t.byRank, k.Rank)
	} else {
		delete(t.byID, k.ID)
	}
}

// BusyKeys finds and changes the busy keys of one group, whether they are in the table or not. A *BusyKey that it returns is
// valid until that key is freed.
type BusyKeys struct {
	Tx *Tx
	H  *Head
	G  *Group
	*Ordering
}

// BusyKeys returns the busy keys of the ordered group g. A caller that changes them also calls Tx.ChangedGroup.
func (tx *Tx) BusyKeys(h *Head, g *Group) (BusyKeys, error) {
	b := BusyKeys{tx, h, g, g.Order}
	if b.Table != nil {
		return b, nil
	}
	t := &busyTable{byHash: map[KeyHash]*BusyKey{}, byID: map[streamid.ID]*BusyKey{}, byRank: map[uint64]*BusyKey{}, stored: b.Pages}
	if g.Fair() {
		t.counts = map[KeyHash]uint64{}
	}
	for left := b.Pages; left != 0; left &= left - 1 {
		n := bits.TrailingZeros64(left)
		v, err := b.Indexed(append(b.Key(0, OrderPage), byte(n)))
		if err != nil {
			return b, err
		}
		p, err := DecodeBusyPage(n, v)
		if err != nil {
			return b, err
		}
		for k := range p.All {
			t.add(k)
		}
		if t.Pages[n] = p; p.used == math.MaxUint64 {
			t.full |= 1 << n
		}
		b.countPage()
	}
	b.Table = t
	return b, nil
}

// countPage counts one more page in memory.
func (b BusyKeys) countPage() {
	if b.Tx.State != nil {
		b.Tx.State.decoded += pageWeight
	} else if b.Tx.Notes != nil {
		b.Tx.Notes.Decoded += pageWeight
	}
}

// Key returns the beginning of a key of the group. It is valid until the next key is built.
func (b BusyKeys) Key(epoch uint64, part byte) []byte {
	const longest = keyspace.ValuePrefixLen + 1 + orderKeyHead + 2*streamid.Size
	if cap(b.Tx.KeyBuf) < longest {
		b.Tx.KeyBuf = make([]byte, 0, longest)
	}
	return append(AppendEpochKey(b.Tx.KeyBuf[:0], b.H.Prefix, b.G.GID, epoch), part)
}

// Indexed returns the record at key, which another record says is there.
func (b BusyKeys) Indexed(key []byte) ([]byte, error) {
	v, ok, err := b.Tx.KV.Get(key)
	if err == nil && !ok {
		err = fmt.Errorf("stream: %s is missing in group %q of %q", PrintKey(key), b.G.Name, b.H.Name)
	}
	return v, err
}

// Find returns the key with this hash, or nil if it is not busy. In a fair group it finds only a key with parked entries.
func (b BusyKeys) Find(hash KeyHash) (k *BusyKey, err error) {
	if k = b.Table.byHash[hash]; k == nil && b.SpiltPending > 0 && !b.Table.Fair() {
		k, err = b.findSpilt(0, hash)
	}
	if k == nil && err == nil && b.SpiltReady > 0 {
		k, err = b.findSpilt(b.Epoch, hash)
	}
	return k, err
}

func (b BusyKeys) findSpilt(epoch uint64, hash KeyHash) (*BusyKey, error) {
	v, ok, err := b.Tx.KV.Get(append(b.Key(epoch, OrderBusy), hash[:]...))
	if err != nil || !ok {
		return nil, err
	}
	k, err := DecodeSpilt(v, b.Epoch)
	return &k, err
}

// Named returns the busy key whose hash is the record v.
func (b BusyKeys) Named(v []byte) (*BusyKey, error) {
	hash, err := StoredHash(v)
	if err != nil {
		return nil, err
	}
	k, err := b.Find(hash)
	if err == nil && k == nil {
		err = fmt.Errorf("stream: the key %x has an entry in group %q of %q, but is not busy", hash, b.G.Name, b.H.Name)
	}
	return k, err
}

// OfPending returns the key of the pending entry id.
func (b BusyKeys) OfPending(id streamid.ID) (*BusyKey, error) {
	if k := b.Table.byID[id]; k != nil {
		return k, nil
	}
	v, err := b.Indexed(b.PendingKey(id))
	if err != nil {
		return nil, err
	}
	if !b.Table.Fair() {
		return b.Named(v)
	}
	hash, err := StoredHash(v)
	return &BusyKey{Hash: hash, ID: id, Slot: NoSlot}, err
}

// PendingKey returns the key by which the pending entry id finds a busy key outside the table.
func (b BusyKeys) PendingKey(id streamid.ID) []byte { return id.AppendBytes(b.Key(0, OrderPending)) }

// OfRank returns the key that has this rank, or nil if the rank was returned.
func (b BusyKeys) OfRank(rank uint64) (*BusyKey, error) {
	if k := b.Table.byRank[rank]; k != nil || b.SpiltReady == 0 {
		return k, nil
	}
	v, ok, err := b.Tx.KV.Get(b.rankKey(rank))
	if err != nil || !ok {
		return nil, err
	}
	return b.Named(v)
}

func (b BusyKeys) rankKey(rank uint64) []byte {
	return binary.BigEndian.AppendUint64(b.Key(b.Epoch, OrderReady), rank)
}

// Occupy makes a free key busy with the entry id. A zero rank means that the entry is pending.
func (b BusyKeys) Occupy(hash KeyHash, id streamid.ID, rank uint64) error {
	t := b.Table
	n := bits.TrailingZeros64(^t.full)
	if n == TablePages {
		return b.spill(&BusyKey{Hash: hash, ID: id, Rank: rank, Slot: NoSlot})
	}
	if t.Pages[n] == nil {
		t.Pages[n] = new(busyPage)
		b.countPage()
	}
	p := t.Pages[n]
	i := bits.TrailingZeros64(^p.used)
	if p.used |= 1 << i; p.used == math.MaxUint64 {
		t.full |= 1 << n
	}
	k := &p.keys[i]
	*k = BusyKey{Hash: hash, ID: id, Rank: rank, Slot: n*PageSlots + i}
	t.add(k)
	t.dirty |= 1 << n
	b.Pages |= 1 << n
	return nil
}

// free forgets k, which has no entry any more.
func (b BusyKeys) free(k *BusyKey) error {
	if k.Slot == NoSlot {
		return b.unspill(k)
	}
	t, n := b.Table, k.Slot/PageSlots
	t.remove(k)
	t.full &^= 1 << n
	t.dirty |= 1 << n
	if t.Pages[n].used &^= 1 << (k.Slot % PageSlots); t.Pages[n].used == 0 {
		b.Pages &^= 1 << n
	}
	return nil
}

// Change makes id the entry of k, as Occupy does, and stores the queue of k too.
func (b BusyKeys) Change(k *BusyKey, id streamid.ID, rank uint64) error {
	if k.Slot == NoSlot {
		err := b.unspill(k)
		k.ID, k.Rank = id, rank
		return keyspace.FirstError(err, b.spill(k))
	}
	b.Table.unindex(k)
	k.ID, k.Rank = id, rank
	b.Table.index(k)
	return b.save(k)
}

// save stores k after a change of its queue.
func (b BusyKeys) save(k *BusyKey) error {
	if k.Slot != NoSlot {
		b.Table.dirty |= 1 << (k.Slot / PageSlots)
		return nil
	}
	return b.Tx.Batch.Set(b.spiltKey(k), binary.AppendUvarint(k.append(nil), b.Epoch))
}

func (b BusyKeys) spiltKey(k *BusyKey) []byte {
	if k.IsParked() {
		return append(b.Key(b.Epoch, OrderBusy), k.Hash[:]...)
	}
	return append(b.Key(0, OrderBusy), k.Hash[:]...)
}

// spill writes the records of a key outside the table.
func (b BusyKeys) spill(k *BusyKey) error {
	switch {
	case b.Table.counted(k):
		return b.spillFair(k)
	case k.InLine():
		b.SpiltReady++
		return keyspace.FirstError(b.save(k), b.Tx.Batch.Set(b.rankKey(k.Rank), k.Hash[:]))
	case k.IsParked():
		b.SpiltReady++
		return b.save(k)
	}
	b.SpiltPending++
	return keyspace.FirstError(b.save(k), b.Tx.Batch.Set(b.PendingKey(k.ID), k.Hash[:]))
}

// unspill deletes the records that spill has written.
func (b BusyKeys) unspill(k *BusyKey) error {
	if b.Table.counted(k) {
		return b.unspillFair(k)
	}
	err := b.Tx.Batch.Delete(b.spiltKey(k))
	switch {
	case k.InLine():
		b.SpiltReady--
		return keyspace.FirstError(err, b.Tx.Batch.Delete(b.rankKey(k.Rank)))
	case k.IsParked():
		b.SpiltReady--
		return err
	}
	b.SpiltPending--
	return keyspace.FirstError(err, b.Tx.Batch.Delete(b.PendingKey(k.ID)))
}

// flushTable writes the changed pages of g, if it is ordered, into b.
func (g *Group) flushTable(b kv.Batch, prefix []byte) (err error) {
	if g.Order == nil || g.Order.Table == nil {
		return nil
	}
	t := g.Order.Table
	for ; t.dirty != 0 && err == nil; t.dirty &= t.dirty - 1 {
		n := bits.TrailingZeros64(t.dirty)
		t.buf = appendPageKey(t.buf[:0], prefix, g.GID, n)
		if keyLen := len(t.buf); t.Pages[n].used != 0 {
			t.buf = t.Pages[n].append(t.buf)
			err = b.Set(t.buf[:keyLen], t.buf[keyLen:])
		} else if t.stored&(1<<n) != 0 {
			err = b.Delete(t.buf)
		}
	}
	t.stored = g.Order.Pages
	return err
}

func appendPageKey(dst, prefix []byte, gid uint64, number int) []byte {
	return append(AppendEpochKey(dst, prefix, gid, 0), OrderPage, byte(number))
}
