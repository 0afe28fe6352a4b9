package streams

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// After a SCALE or a CONVERT, a key of an ordered or fair group may still have pending or parked entries in the parent. The child must
// hold that key, and no other. There may be a million such keys, so the parent relays them in pages, by their hashes, with the step KEYS.
// The child stores a record for each, and opens with the last page. From then on the parent sends only the keys that have changed:
//
//	the parent                    sends                   a child with new entries of a, b and c
//	a and b are pending           KEYS a=1 b=1, the last  delivers c, and parks a and b
//	XACK of b                     KEYS b=0                delivers b
//	XACK of a                     RELEASE                 delivers a
//
// The code relies on these invariants:
//
//   - A parent relays only after it has delivered or parked all old entries. So a key that no page names is free for good.
//   - A parent begins no KEYS while an earlier step for its children is under way, so the counts arrive in order.
//   - A parent counts the keys that it holds itself, so a key stays held down all generations.
//
// All children of a cut get all keys, because the group has only their hashes. Below level.HeldKeysInPages, partition_hold.go does this work.

const (
	// relayPageKeys bounds the keys of one step.
	relayPageKeys = 512
	// relayUnits are the units of one step without its keys.
	relayUnits = 16
)

// relayState is the part of a groupWait for relayed keys.
//
//	+-------------------------------------------------------+-------------+----------------------+
//	| opened, sweeping, staleFrom, staleTo, held: uvarints  | released u8 | cursor 16, freed 16  |
//	+-------------------------------------------------------+-------------+----------------------+
type relayState struct {
	// As a parent. opened and sweeping count cuts that it owes, from the oldest on.
	opened, sweeping   uint64  // the children that have all pages; those that are getting them, or zero
	cursor             keyHash // the next page begins here
	staleFrom, staleTo uint64  // the numbers of the records of orderStale; staleTo is the next one

	// As a child.
	held     uint64  // records of orderHeld
	released bool    // it frees these; if it is open, its wait ends then
	freed    keyHash // it has freed those before this one
}

func (s *relayState) append(b []byte) []byte {
	b = wire.AppendBool(keyspace.AppendUvarints(b, s.opened, s.sweeping, s.staleFrom, s.staleTo, s.held), s.released)
	return append(append(b, s.cursor[:]...), s.freed[:]...)
}

func readRelay(r *keyspace.Reader) relayState {
	s := relayState{opened: r.Uvarint(), sweeping: r.Uvarint(), staleFrom: r.Uvarint(), staleTo: r.Uvarint(), held: r.Uvarint(), released: r.Bool()}
	s.cursor, s.freed = readKeyHash(r), readKeyHash(r)
	r.Require(s != relayState{} && s.staleFrom <= s.staleTo)
	return s
}

func (s *relayState) stale() uint64 { return s.staleTo - s.staleFrom }

// records returns the number of records that s stands for.
func (s *relayState) records() uint64 { return s.held + s.stale() }

// dropCuts notes that the children of the n oldest cuts were released.
func (s *relayState) dropCuts(n uint64) {
	s.opened, s.sweeping = s.opened-min(s.opened, n), s.sweeping-min(s.sweeping, n)
	if s.sweeping == 0 {
		s.cursor = keyHash{}
	}
}

func (b busyKeys) heldKey(hash keyHash) []byte { return append(b.key(b.epoch, orderHeld), hash[:]...) }

func (b busyKeys) staleKey(n uint64) []byte {
	return binary.BigEndian.AppendUint64(b.key(b.epoch, orderStale), n)
}

// heldRecord returns the count in the record of a held key, or zero if it has none.
func (b busyKeys) heldRecord(hash keyHash) (uint64, error) {
	if b.g.wait.relay.held == 0 {
		return 0, nil
	}
	v, ok, err := b.tx.KV.Get(b.heldKey(hash))
	if err != nil || !ok {
		return 0, err
	}
	return storedCount(v)
}

// inAncestors returns the number of pending entries that a key has in the ancestors of the partition, or heldWholly.
func (b busyKeys) inAncestors(hash keyHash) (uint64, error) {
	n, err := b.heldRecord(hash)
	return max(n, b.g.wait.held.count(hash)), err
}

// relayedCount is inAncestors for the children of the partition.
func (b busyKeys) relayedCount(hash keyHash) (uint64, error) {
	n, err := b.inAncestors(hash)
	k, errOwn := b.find(hash)
	switch err = keyspace.FirstError(err, errOwn); {
	case k != nil && (k.isParked() || k.queued > 0):
		return heldWholly, err
	case k != nil:
		return n + 1, err
	case !b.table.fair():
		return n, err
	}
	spilt, errSpilt := b.spiltCount(hash)
	return n + b.table.counts[hash] + spilt, keyspace.FirstError(err, errSpilt)
}

// noteStale has the count of a key sent again, if a child may have got it.
func (b busyKeys) noteStale(hash keyHash) error {
	s := &b.g.wait.relay
	if s.opened+s.sweeping == 0 {
		return nil
	}
	s.staleTo++
	return b.tx.Batch.Set(b.staleKey(s.staleTo-1), hash[:])
}

// nextPage returns the keys of the next page, and moves the cursor behind them. last reports whether no other page follows.
func (b busyKeys) nextPage() (page []keyHash, last bool, err error) {
	s, found := &b.g.wait.relay, make(map[keyHash]bool)
	add := func(hash keyHash) {
		if compareHashes(hash, s.cursor) >= 0 {
			found[hash] = true
		}
	}
	for _, p := range b.table.pages {
		for k := range p.all {
			add(k.hash)
		}
	}
	for hash := range b.g.wait.held.all {
		add(hash)
	}
	pending := byte(orderBusy)
	if b.table.fair() {
		pending = orderCount
	}
	for _, source := range []struct {
		records, epoch uint64
		part           byte
	}{{b.spiltPending, 0, pending}, {b.spiltReady, b.epoch, orderBusy}, {s.held, b.epoch, orderHeld}} {
		if source.records > 0 && err == nil {
			err = b.eachHash(source.epoch, source.part, s.cursor, add)
		}
	}
	if page = slices.SortedFunc(maps.Keys(found), compareHashes); len(page) <= relayPageKeys {
		s.cursor = keyHash{}
		return page, true, err
	}
	s.cursor = page[relayPageKeys]
	return page[:relayPageKeys], false, err
}

func compareHashes(a, b keyHash) int { return bytes.Compare(a[:], b[:]) }

// eachHash calls f on the hashes in the keys of one part from a hash on, but on one more than relayPageKeys at most.
func (b busyKeys) eachHash(epoch uint64, part byte, from keyHash, f func(keyHash)) error {
	prefix, left := slices.Clone(b.key(epoch, part)), relayPageKeys
	return b.tx.Scan(slices.Concat(prefix, from[:]), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		f(keyHash(key[len(prefix):]))
		left--
		return left >= 0, nil
	})
}

// takeStale returns some keys whose counts have changed, and forgets them.
func (b busyKeys) takeStale() (keys []keyHash, err error) {
	s := &b.g.wait.relay
	for ; s.stale() > 0 && len(keys) < relayPageKeys; s.staleFrom++ {
		v, err := b.indexed(b.staleKey(s.staleFrom))
		if err != nil {
			return nil, err
		}
		hash, err := storedHash(v)
		if err = keyspace.FirstError(err, b.tx.Batch.Delete(b.staleKey(s.staleFrom))); err != nil {
			return nil, err
		}
		keys = append(keys, hash)
	}
	if s.stale() == 0 {
		s.staleFrom, s.staleTo = 0, 0
	}
	return keys, nil
}

// dropStale is takeStale for keys that no child needs any more. It returns their number.
func (tx *Tx) dropStale(h *Head, g *group) (units int, err error) {
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return 0, err
	}
	keys, err := b.takeStale()
	tx.changedGroup(h, g)
	return len(keys), err
}

// mustRelay reports whether g has keys to tell the children of the cuts that it has reached. reached counts those cuts.
func (tx *Tx) mustRelay(g *group, reached int) bool {
	s := &g.wait.relay
	return tx.Level >= level.HeldKeysInPages && g.ordered() && (s.opened < uint64(reached) || s.sweeping > 0 || s.stale() > 0)
}

// relay begins the next KEYS of g. It returns the units of that step.
func (tx *Tx) relay(h *Head, g *group, reached int) (units int, err error) {
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return 0, err
	}
	s := &g.wait.relay
	if s.sweeping == 0 && s.opened < uint64(reached) {
		s.sweeping = uint64(reached)
	}
	var keys []keyHash
	from, to, last := uint64(0), s.opened, false
	if s.sweeping > 0 {
		from, to = s.opened, s.sweeping
		keys, last, err = b.nextPage()
	} else {
		keys, err = b.takeStale()
	}
	if last {
		s.opened, s.sweeping = s.sweeping, 0
	}
	tx.changedGroup(h, g)
	counts := make(map[keyHash]uint64, len(keys))
	for i := 0; i < len(keys) && err == nil; i++ {
		counts[keys[i]], err = b.relayedCount(keys[i])
	}
	words := append(g.releaseWords(), []byte(listHeld(counts)), wire.AppendBool(nil, last))
	for cut := from; cut < to && err == nil; cut++ {
		err = tx.tellChildren(h, int(g.wait.owed-cut), stepKeys, words)
	}
	return relayUnits + len(keys), err
}

// applyKeys gives a waiting group of partition p the counts of some keys. The words of c are the releaseWords of the group, the
// keys as heldKeys in which a count may be zero, and a byte that is 1 for the last page.
func (tx *Tx) applyKeys(c *change, p int) (resp.Value, error) {
	if len(c.words) != 4 || len(c.words[2])%heldKeyBytes != 0 || heldKeys(c.words[2]).len() > relayPageKeys || len(c.words[3]) != 1 {
		return command.ErrSyntax, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	number, _ := binary.Uvarint(c.words[1])
	if number > h.part.change || tx.Level < level.HeldKeysInPages { // the parent has heard of a change, or of the upgrade, first
		return putOffStep(c), nil
	}
	g, err := tx.group(h, c.words[0])
	switch {
	case g == nil || !g.ordered() || !g.wait.endsBy(number):
		return resp.OK, err
	case g.wait.relay.released && g.wait.open:
		return resp.OK, nil
	case g.wait.relay.released: // see Tx.forgetHolds
		return putOffStep(c), nil
	}
	b, err := tx.busyKeys(h, g)
	for hash, n := range heldKeys(c.words[2]).all {
		if err == nil {
			err = b.hold(hash, n)
		}
	}
	tx.changedGroup(h, g)
	if err != nil || c.words[3][0] == 0 {
		return resp.OK, err
	}
	g.wait.open = true
	return resp.OK, tx.setHeld(h, g, "") // the records replace a list from before the upgrade
}

// hold sets the count of a key in the ancestors. If the key has room now, it joins the line.
func (b busyKeys) hold(hash keyHash, n uint64) error {
	old, err := b.heldRecord(hash)
	if err != nil || n == old {
		return err
	}
	s := &b.g.wait.relay
	if s.held = s.held + min(n, 1) - min(old, 1); n == 0 {
		err = b.tx.Batch.Delete(b.heldKey(hash))
	} else {
		err = b.tx.Batch.Set(b.heldKey(hash), binary.AppendUvarint(nil, n))
	}
	return keyspace.FirstError(err, b.heldLess(hash))
}

// heldLess follows a change of the count of a key in the ancestors.
func (b busyKeys) heldLess(hash keyHash) error {
	if err := b.noteStale(hash); err != nil || b.parked == 0 {
		return err
	}
	k, err := b.find(hash)
	if k == nil || err != nil {
		return err
	}
	return b.rejoin(k)
}

// freeReleased is the duty of a child. It frees the keys that were still held at a RELEASE, and then ends the wait. Most of them are
// keys of other partitions.
func freeReleased(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if !h.isPartition() || !h.part.family.freeing {
		return 0, 0, nil
	}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		if g.wait.relay.released && units < most && err == nil {
			var n int
			n, err = tx.freeSome(h, g)
			units += tendUnits + n
		}
		if g.wait.relay.released {
			nextMS = tx.NowMS
		}
	}
	h.part.family.freeing = nextMS != 0
	tx.dirty(h)
	return units, nextMS, err
}

// freeSome is one step of freeReleased. It returns the number of keys.
func (tx *Tx) freeSome(h *Head, g *group) (units int, err error) {
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return 0, err
	}
	var keys []keyHash
	s := &g.wait.relay
	if s.held > 0 {
		err = b.eachHash(b.epoch, orderHeld, s.freed, func(hash keyHash) { keys = append(keys, hash) })
	}
	for _, hash := range keys {
		s.freed, err = hash, keyspace.FirstError(err, b.hold(hash, 0))
	}
	if s.held == 0 {
		s.released, s.freed = false, keyHash{}
	}
	if s.held == 0 && g.wait.open {
		g.wait.since, g.wait.open = 0, false
	}
	tx.changedGroup(h, g)
	return len(keys), err
}

// _XTOLD partition number reply…: notes that the children of a partition have done a step that it has begun.
var xtold = keyspace.Command{
	Command: command.Command{
		Name: "_xtold", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.HeldKeysInPages,
		Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Summary: "Notes that the children of a partition have its news.",
	},
	Work: dueWork,
	Run:  withTx(runXTold),
}

func runXTold(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, err := tx.partitionOfStream(argv[1], argv[2])
	if h == nil || h.part.family.telling == 0 {
		return resp.OK, err
	}
	h.part.family.telling--
	if tx.dirty(h); h.part.owes == 0 {
		return resp.OK, nil
	}
	return resp.OK, tx.wake(h, tx.NowMS)
}
