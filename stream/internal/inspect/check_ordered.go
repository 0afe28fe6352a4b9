package inspect

import (
	"encoding/binary"
	"fmt"
	"maps"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// orderCheck collects the records that only an ordered group has; see valueCheck. The zero value has none.
type orderCheck struct {
	records []orderRecord
}

type orderRecord struct {
	store.OrderKey
	value []byte
}

// addOrder takes a record of an ordered group. rest is its key after the kind.
func (c *valueCheck) addOrder(rest, value []byte) error {
	if _, err := store.PrintOrderValue(rest, value); err != nil {
		return err
	}
	key, _ := store.ParseOrderKey(append([]byte(nil), rest...))
	order := &c.of(key.GID).order
	order.records = append(order.records, orderRecord{key, append([]byte(nil), value...)})
	return nil
}

// orderFound is what these records say.
type orderFound struct {
	busy                     map[store.KeyHash]store.BusyKey
	pending, parked          map[streamid.ID]store.KeyHash
	queues                   map[store.KeyHash][]streamid.ID
	ranks                    map[uint64]store.KeyHash
	pages                    uint64
	spiltPending, spiltReady uint64
	held                     map[store.KeyHash]uint64
	stale                    uint64

	// Of a fair group:
	counted map[streamid.ID]store.KeyHash // the pending entries in the table
	counts  map[store.KeyHash]uint64      // of those outside
}

// decode reads the records, whose form addOrder has verified.
func (c *orderCheck) decode(err *keyspace.Findings, o *store.Ordering, fair bool) orderFound {
	f := orderFound{
		busy: map[store.KeyHash]store.BusyKey{}, pending: map[streamid.ID]store.KeyHash{}, parked: map[streamid.ID]store.KeyHash{},
		queues: map[store.KeyHash][]streamid.ID{}, ranks: map[uint64]store.KeyHash{},
		counted: map[streamid.ID]store.KeyHash{}, counts: map[store.KeyHash]uint64{}, held: map[store.KeyHash]uint64{},
	}
	addBusy := func(k store.BusyKey) {
		if fair && !k.IsParked() {
			_, twice := f.counted[k.ID]
			err.That(!twice && k.Slot != store.NoSlot && k.Queued == 0, "the pending entry %v has two slots, none, or a queue", k.ID)
			f.counted[k.ID] = k.Hash
			return
		}
		_, twice := f.busy[k.Hash]
		err.That(!twice, "the key %x is busy twice", k.Hash)
		f.busy[k.Hash] = k
	}
	for _, r := range c.records {
		epoch := o.Epoch
		switch r.Part {
		case store.OrderPage:
			p, _ := store.DecodeBusyPage(int(r.Rest[0]), r.value)
			for k := range p.All {
				addBusy(*k)
			}
			epoch, f.pages = 0, f.pages|1<<r.Rest[0]
		case store.OrderBusy:
			k, _ := store.DecodeSpilt(r.value, o.Epoch)
			addBusy(k)
			err.That(k.Hash == store.KeyHash(r.Rest), "the key %x is stored under %x", k.Hash, r.Rest)
			if k.IsParked() {
				f.spiltReady++
			} else {
				epoch, f.spiltPending = 0, f.spiltPending+1
			}
		case store.OrderPending:
			epoch, f.pending[store.IDOfKey(r.Rest)] = 0, store.KeyHash(r.value)
		case store.OrderCount:
			n, _ := store.StoredCount(r.value)
			err.That(fair, "the key %x has a count, and the group is not fair", r.Rest)
			epoch, f.counts[store.KeyHash(r.Rest)], f.spiltPending = 0, n, f.spiltPending+n
		case store.OrderHeld:
			f.held[store.KeyHash(r.Rest)], _ = store.StoredCount(r.value)
		case store.OrderStale:
			f.stale++
		case store.OrderParked:
			f.parked[store.IDOfKey(r.Rest)] = store.KeyHash(r.value)
		case store.OrderQueue:
			f.queues[store.KeyHash(r.Rest)] = append(f.queues[store.KeyHash(r.Rest)], store.IDOfKey(r.Rest))
		case store.OrderReady:
			f.ranks[binary.BigEndian.Uint64(r.Rest)] = store.KeyHash(r.value)
		}
		err.That(r.Epoch == epoch, "the record %q %x is of epoch %d, not %d", r.Part, r.Rest, r.Epoch, epoch)
	}
	return f
}

// checkOrder verifies that each pending entry has a busy key of its own, and that each parked entry waits for one.
func (g *groupCheck) checkOrder(err *keyspace.Findings) {
	o := g.group.Order
	if o == nil {
		err.Count("records about an order", 0, uint64(len(g.order.records)))
		return
	}
	f := g.order.decode(err, o, g.group.Fair())
	owners, ranks := map[streamid.ID]bool{}, map[uint64]bool{}
	var counts map[store.KeyHash]uint64
	if g.group.Fair() {
		counts = g.checkCounts(err, &f, owners)
	}
	var ready, full, spiltFull, queued uint64
	for hash, k := range f.busy {
		switch {
		case k.Rank == store.RankFull:
			full++
			if k.Slot == store.NoSlot {
				spiltFull++
			}
			err.That(counts[hash]+f.held[hash]+g.group.Wait.Held.Count(hash) > 0, "the key %x is out of the line, and has no pending entry", hash)
			err.That(f.parked[k.ID] == hash, "%v waits and is not parked", k.ID)
		case k.IsParked():
			ready++
			ranks[k.Rank] = true
			err.That(o.FirstRank <= k.Rank && k.Rank < o.NextRank, "the rank %d is beyond a bound", k.Rank)
			err.That(k.Slot != store.NoSlot || f.ranks[k.Rank] == hash, "the rank %d does not lead to its key %x", k.Rank, hash)
			err.That(f.parked[k.ID] == hash, "%v is ready and not parked", k.ID)
		default:
			_, ok := g.pending[k.ID]
			owners[k.ID] = true
			err.That(ok, "the key %x is busy with %v, which is not pending", hash, k.ID)
			err.That(k.Slot != store.NoSlot || f.pending[k.ID] == hash, "%v does not lead to its key %x", k.ID, hash)
		}
		queue := f.queues[hash]
		if queued += k.Queued; k.Queued > 0 {
			err.That(len(queue) == 0 || k.Next.Less(queue[0]), "the queue of %x does not begin with %v", hash, k.Next)
			queue = append(queue, k.Next)
		}
		err.Count(fmt.Sprintf("entries in the queue of %x", hash), k.Queued, uint64(len(queue)))
		for _, id := range queue {
			err.That(f.parked[id] == hash, "%v is in the queue of %x and not parked", id, hash)
		}
		delete(f.queues, hash)
	}
	first := o.Last
	for id := range f.parked {
		_, pending := g.pending[id]
		first = streamid.Lesser(first, id)
		err.That(!pending && !o.Last.Less(id), "the parked entry %v is pending, or beyond a bound", id)
	}
	err.That(first == o.First, "the first parked entry is %v, not %v", first, o.First)
	err.That(f.pages == o.Pages, "the table has the pages %#x, not %#x", f.pages, o.Pages)
	err.Count("held keys", g.group.Wait.Relay.Held, uint64(len(f.held)))
	err.Count("keys to relay", g.group.Wait.Relay.Stale(), f.stale)
	err.Count("queues of free keys", 0, uint64(len(f.queues)))
	if !g.group.Fair() {
		err.Count("keys with a pending entry", uint64(len(g.pending)), uint64(len(f.busy))-ready-full)
	}
	err.Count("pending entries with a key", uint64(len(g.pending)), uint64(len(owners)))
	err.Count("ready entries", o.Ready, ready)
	err.Count("ranks", o.Ready, uint64(len(ranks)))
	err.Count("ranks of spilt keys", o.SpiltReady-spiltFull, uint64(len(f.ranks)))
	err.Count("parked entries", o.Parked, uint64(len(f.parked)))
	err.Count("ready and queued entries", o.Parked, ready+full+queued)
	err.Count("spilt keys with a ready entry", o.SpiltReady, f.spiltReady)
	err.Count("spilt keys with a pending entry", o.SpiltPending, f.spiltPending)
	err.Count("pending entries of spilt keys", o.SpiltPending, uint64(len(f.pending)))
}

// checkCounts verifies the pending entries of a fair group, adds them to owners, and returns their number for each key.
func (g *groupCheck) checkCounts(err *keyspace.Findings, f *orderFound, owners map[streamid.ID]bool) map[store.KeyHash]uint64 {
	counts := map[store.KeyHash]uint64{}
	count := func(entries map[streamid.ID]store.KeyHash) {
		for id, hash := range entries {
			_, pending := g.pending[id]
			err.That(pending && !owners[id], "%v counts for the key %x, and is not pending or counts twice", id, hash)
			owners[id] = true
			counts[hash]++
		}
	}
	count(f.pending)
	err.That(maps.Equal(counts, f.counts), "the counts of the pending entries outside the table are wrong")
	count(f.counted)
	return counts
}
