package streams

import (
	"encoding/binary"
	"fmt"
	"maps"

	"millrace/internal/keyspace"
)

// orderCheck collects the records that only an ordered group has; see valueCheck. The zero value has none.
type orderCheck struct {
	records []orderRecord
}

type orderRecord struct {
	orderKey
	value []byte
}

// addOrder takes a record of an ordered group. rest is its key after the kind.
func (c *valueCheck) addOrder(rest, value []byte) error {
	if _, err := printOrderValue(rest, value); err != nil {
		return err
	}
	key, _ := parseOrderKey(append([]byte(nil), rest...))
	order := &c.of(key.gid).order
	order.records = append(order.records, orderRecord{key, append([]byte(nil), value...)})
	return nil
}

// orderFound is what these records say.
type orderFound struct {
	busy                     map[keyHash]busyKey
	pending, parked          map[ID]keyHash
	queues                   map[keyHash][]ID
	ranks                    map[uint64]keyHash
	pages                    uint64
	spiltPending, spiltReady uint64
	held                     map[keyHash]uint64
	stale                    uint64

	// Of a fair group:
	counted map[ID]keyHash     // the pending entries in the table
	counts  map[keyHash]uint64 // of those outside
}

// decode reads the records, whose form addOrder has verified.
func (c *orderCheck) decode(err *keyspace.Findings, o *ordering, fair bool) orderFound {
	f := orderFound{
		busy: map[keyHash]busyKey{}, pending: map[ID]keyHash{}, parked: map[ID]keyHash{}, queues: map[keyHash][]ID{}, ranks: map[uint64]keyHash{},
		counted: map[ID]keyHash{}, counts: map[keyHash]uint64{}, held: map[keyHash]uint64{},
	}
	addBusy := func(k busyKey) {
		if fair && !k.isParked() {
			_, twice := f.counted[k.id]
			err.That(!twice && k.slot != noSlot && k.queued == 0, "the pending entry %v has two slots, none, or a queue", k.id)
			f.counted[k.id] = k.hash
			return
		}
		_, twice := f.busy[k.hash]
		err.That(!twice, "the key %x is busy twice", k.hash)
		f.busy[k.hash] = k
	}
	for _, r := range c.records {
		epoch := o.epoch
		switch r.part {
		case orderPage:
			p, _ := decodeBusyPage(int(r.rest[0]), r.value)
			for k := range p.all {
				addBusy(*k)
			}
			epoch, f.pages = 0, f.pages|1<<r.rest[0]
		case orderBusy:
			k, _ := decodeSpilt(r.value, o.epoch)
			addBusy(k)
			err.That(k.hash == keyHash(r.rest), "the key %x is stored under %x", k.hash, r.rest)
			if k.isParked() {
				f.spiltReady++
			} else {
				epoch, f.spiltPending = 0, f.spiltPending+1
			}
		case orderPending:
			epoch, f.pending[idOfKey(r.rest)] = 0, keyHash(r.value)
		case orderCount:
			n, _ := storedCount(r.value)
			err.That(fair, "the key %x has a count, and the group is not fair", r.rest)
			epoch, f.counts[keyHash(r.rest)], f.spiltPending = 0, n, f.spiltPending+n
		case orderHeld:
			f.held[keyHash(r.rest)], _ = storedCount(r.value)
		case orderStale:
			f.stale++
		case orderParked:
			f.parked[idOfKey(r.rest)] = keyHash(r.value)
		case orderQueue:
			f.queues[keyHash(r.rest)] = append(f.queues[keyHash(r.rest)], idOfKey(r.rest))
		case orderReady:
			f.ranks[binary.BigEndian.Uint64(r.rest)] = keyHash(r.value)
		}
		err.That(r.epoch == epoch, "the record %q %x is of epoch %d, not %d", r.part, r.rest, r.epoch, epoch)
	}
	return f
}

// checkOrder verifies that each pending entry has a busy key of its own, and that each parked entry waits for one.
func (g *groupCheck) checkOrder(err *keyspace.Findings) {
	o := g.group.order
	if o == nil {
		err.Count("records about an order", 0, uint64(len(g.order.records)))
		return
	}
	f := g.order.decode(err, o, g.group.fair())
	owners, ranks := map[ID]bool{}, map[uint64]bool{}
	var counts map[keyHash]uint64
	if g.group.fair() {
		counts = g.checkCounts(err, &f, owners)
	}
	var ready, full, spiltFull, queued uint64
	for hash, k := range f.busy {
		switch {
		case k.rank == rankFull:
			full++
			if k.slot == noSlot {
				spiltFull++
			}
			err.That(counts[hash]+f.held[hash]+g.group.wait.held.count(hash) > 0, "the key %x is out of the line, and has no pending entry", hash)
			err.That(f.parked[k.id] == hash, "%v waits and is not parked", k.id)
		case k.isParked():
			ready++
			ranks[k.rank] = true
			err.That(o.firstRank <= k.rank && k.rank < o.nextRank, "the rank %d is beyond a bound", k.rank)
			err.That(k.slot != noSlot || f.ranks[k.rank] == hash, "the rank %d does not lead to its key %x", k.rank, hash)
			err.That(f.parked[k.id] == hash, "%v is ready and not parked", k.id)
		default:
			_, ok := g.pending[k.id]
			owners[k.id] = true
			err.That(ok, "the key %x is busy with %v, which is not pending", hash, k.id)
			err.That(k.slot != noSlot || f.pending[k.id] == hash, "%v does not lead to its key %x", k.id, hash)
		}
		queue := f.queues[hash]
		if queued += k.queued; k.queued > 0 {
			err.That(len(queue) == 0 || k.next.Less(queue[0]), "the queue of %x does not begin with %v", hash, k.next)
			queue = append(queue, k.next)
		}
		err.Count(fmt.Sprintf("entries in the queue of %x", hash), k.queued, uint64(len(queue)))
		for _, id := range queue {
			err.That(f.parked[id] == hash, "%v is in the queue of %x and not parked", id, hash)
		}
		delete(f.queues, hash)
	}
	first := o.last
	for id := range f.parked {
		_, pending := g.pending[id]
		first = minID(first, id)
		err.That(!pending && !o.last.Less(id), "the parked entry %v is pending, or beyond a bound", id)
	}
	err.That(first == o.first, "the first parked entry is %v, not %v", first, o.first)
	err.That(f.pages == o.pages, "the table has the pages %#x, not %#x", f.pages, o.pages)
	err.Count("held keys", g.group.wait.relay.held, uint64(len(f.held)))
	err.Count("keys to relay", g.group.wait.relay.stale(), f.stale)
	err.Count("queues of free keys", 0, uint64(len(f.queues)))
	if !g.group.fair() {
		err.Count("keys with a pending entry", uint64(len(g.pending)), uint64(len(f.busy))-ready-full)
	}
	err.Count("pending entries with a key", uint64(len(g.pending)), uint64(len(owners)))
	err.Count("ready entries", o.ready, ready)
	err.Count("ranks", o.ready, uint64(len(ranks)))
	err.Count("ranks of spilt keys", o.spiltReady-spiltFull, uint64(len(f.ranks)))
	err.Count("parked entries", o.parked, uint64(len(f.parked)))
	err.Count("ready and queued entries", o.parked, ready+full+queued)
	err.Count("spilt keys with a ready entry", o.spiltReady, f.spiltReady)
	err.Count("spilt keys with a pending entry", o.spiltPending, f.spiltPending)
	err.Count("pending entries of spilt keys", o.spiltPending, uint64(len(f.pending)))
}

// checkCounts verifies the pending entries of a fair group, adds them to owners, and returns their number for each key.
func (g *groupCheck) checkCounts(err *keyspace.Findings, f *orderFound, owners map[ID]bool) map[keyHash]uint64 {
	counts := map[keyHash]uint64{}
	count := func(entries map[ID]keyHash) {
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
