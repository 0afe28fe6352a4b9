package partitions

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
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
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
// All children of a cut get all keys, because the group has only their hashes. Below level.HeldKeysInPages, hold.go does this work.

const (
	// relayPageKeys bounds the keys of one step.
	relayPageKeys = 512
	// relayUnits are the units of one step without its keys.
	relayUnits = 16
)

// mustRelay reports whether g has keys to tell the children of the cuts that it has reached. reached counts those cuts.
func mustRelay(tx *store.Tx, g *store.Group, reached int) bool {
	s := &g.Wait.Relay
	return tx.Level >= level.HeldKeysInPages && g.Ordered() && (s.Opened < uint64(reached) || s.Sweeping > 0 || s.Stale() > 0)
}

// relayKeys begins the next KEYS of g. It returns the units of that step.
func relayKeys(tx *store.Tx, h *store.Head, g *store.Group, reached int) (units int, err error) {
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return 0, err
	}
	s := &g.Wait.Relay
	if s.Sweeping == 0 && s.Opened < uint64(reached) {
		s.Sweeping = uint64(reached)
	}
	var keys []store.KeyHash
	from, to, last := uint64(0), s.Opened, false
	if s.Sweeping > 0 {
		from, to = s.Opened, s.Sweeping
		keys, last, err = nextHeldPage(b)
	} else {
		keys, err = takeStale(b)
	}
	if last {
		s.Opened, s.Sweeping = s.Sweeping, 0
	}
	tx.ChangedGroup(h, g)
	counts := make(map[store.KeyHash]uint64, len(keys))
	for i := 0; i < len(keys) && err == nil; i++ {
		counts[keys[i]], err = b.RelayedCount(keys[i])
	}
	words := append(releaseArgs(g), []byte(listHeld(counts)), wire.AppendBool(nil, last))
	for cut := from; cut < to && err == nil; cut++ {
		err = tellChildren(tx, h, int(g.Wait.Owed-cut), stepKeys, words)
	}
	return relayUnits + len(keys), err
}

// nextHeldPage returns the keys of the next page, and moves the cursor behind them. last reports whether no other page follows.
func nextHeldPage(b store.BusyKeys) (page []store.KeyHash, last bool, err error) {
	s, found := &b.G.Wait.Relay, make(map[store.KeyHash]bool)
	add := func(hash store.KeyHash) {
		if compareHashes(hash, s.Cursor) >= 0 {
			found[hash] = true
		}
	}
	for _, p := range b.Table.Pages {
		for k := range p.All {
			add(k.Hash)
		}
	}
	for hash := range b.G.Wait.Held.All {
		add(hash)
	}
	pending := byte(store.OrderBusy)
	if b.Table.Fair() {
		pending = store.OrderCount
	}
	for _, source := range []struct {
		records, epoch uint64
		part           byte
	}{{b.SpiltPending, 0, pending}, {b.SpiltReady, b.Epoch, store.OrderBusy}, {s.Held, b.Epoch, store.OrderHeld}} {
		if source.records > 0 && err == nil {
			err = eachHash(b, source.epoch, source.part, s.Cursor, add)
		}
	}
	if page = slices.SortedFunc(maps.Keys(found), compareHashes); len(page) <= relayPageKeys {
		s.Cursor = store.KeyHash{}
		return page, true, err
	}
	s.Cursor = page[relayPageKeys]
	return page[:relayPageKeys], false, err
}

func compareHashes(a, b store.KeyHash) int { return bytes.Compare(a[:], b[:]) }

// eachHash calls f on the hashes in the keys of one part from a hash on, but on one more than relayPageKeys at most.
func eachHash(b store.BusyKeys, epoch uint64, part byte, from store.KeyHash, f func(store.KeyHash)) error {
	prefix, left := slices.Clone(b.Key(epoch, part)), relayPageKeys
	return b.Tx.Scan(slices.Concat(prefix, from[:]), keyspace.After(prefix), func(key, _ []byte) (bool, error) {
		f(store.KeyHash(key[len(prefix):]))
		left--
		return left >= 0, nil
	})
}

// takeStale returns some keys whose counts have changed, and forgets them.
func takeStale(b store.BusyKeys) (keys []store.KeyHash, err error) {
	s := &b.G.Wait.Relay
	for ; s.Stale() > 0 && len(keys) < relayPageKeys; s.StaleFrom++ {
		v, err := b.Indexed(b.StaleKey(s.StaleFrom))
		if err != nil {
			return nil, err
		}
		hash, err := store.StoredHash(v)
		if err = keyspace.FirstError(err, b.Tx.Batch.Delete(b.StaleKey(s.StaleFrom))); err != nil {
			return nil, err
		}
		keys = append(keys, hash)
	}
	if s.Stale() == 0 {
		s.StaleFrom, s.StaleTo = 0, 0
	}
	return keys, nil
}

// dropStale is takeStale for keys that no child needs any more. It returns their number.
func dropStale(tx *store.Tx, h *store.Head, g *store.Group) (units int, err error) {
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return 0, err
	}
	keys, err := takeStale(b)
	tx.ChangedGroup(h, g)
	return len(keys), err
}

// listHeld returns the list with these counts. A greater count than store.HeldWholly means the same.
func listHeld(counts map[store.KeyHash]uint64) store.HeldKeys {
	b := make([]byte, 0, len(counts)*store.HeldKeyBytes)
	for _, hash := range slices.SortedFunc(maps.Keys(counts), func(a, b store.KeyHash) int { return bytes.Compare(a[:], b[:]) }) {
		b = binary.BigEndian.AppendUint16(append(b, hash[:]...), uint16(min(counts[hash], store.HeldWholly)))
	}
	return store.HeldKeys(b)
}

// applyKeys gives a waiting group of partition p the counts of some keys. The words of c are the releaseArgs of the group, the
// keys as store.HeldKeys in which a count may be zero, and a byte that is 1 for the last page.
func applyKeys(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if len(c.words) != 4 || len(c.words[2])%store.HeldKeyBytes != 0 || store.HeldKeys(c.words[2]).Len() > relayPageKeys || len(c.words[3]) != 1 {
		return command.ErrSyntax, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	number, _ := binary.Uvarint(c.words[1])
	if number > h.Part.Change || tx.Level < level.HeldKeysInPages { // the parent has heard of a change, or of the upgrade, first
		return putOffStep(c), nil
	}
	g, err := tx.Group(h, c.words[0])
	switch {
	case g == nil || !g.Ordered() || !g.Wait.EndsBy(number):
		return resp.OK, err
	case g.Wait.Relay.Released && g.Wait.Open:
		return resp.OK, nil
	case g.Wait.Relay.Released: // see forgetHolds
		return putOffStep(c), nil
	}
	b, err := tx.BusyKeys(h, g)
	for hash, n := range store.HeldKeys(c.words[2]).All {
		if err == nil {
			err = b.Hold(hash, n)
		}
	}
	tx.ChangedGroup(h, g)
	if err != nil || c.words[3][0] == 0 {
		return resp.OK, err
	}
	g.Wait.Open = true
	return resp.OK, setHeld(tx, h, g, "") // the records replace a list from before the upgrade
}

// setHeld gives g a list that holds no more than its last one, and wakes its readers. Keys that have room now join the line.
func setHeld(tx *store.Tx, h *store.Head, g *store.Group, list store.HeldKeys) error {
	before := g.Wait.Held
	g.Wait.Held, g.Wait.Listed = list, 0
	tx.ChangedGroup(h, g)
	tx.TouchKey(&h.Key)
	if before == "" || g.Parked() == 0 && tx.Level < level.HeldKeysInPages {
		return nil
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return err
	}
	for hash, n := range before.All {
		if list.Count(hash) == n {
			continue
		}
		if err := b.HeldLess(hash); err != nil {
			return err
		}
	}
	return nil
}

// forgetHolds makes the group of a child forget which keys its ancestors hold, because its wait begins anew. If it has kept parked
// entries, their keys have to join the line. The duty FreeReleased does that in steps, and the parent's next KEYS waits for it.
func forgetHolds(tx *store.Tx, h *store.Head, g *store.Group) error {
	relay := &g.Wait.Relay
	relay.Released = relay.Held > 0
	relay.Freed = store.KeyHash{}
	if g.Parked() == 0 {
		g.Wait.Held = ""
		return nil
	}
	if err := setHeld(tx, h, g, ""); err != nil || !relay.Released {
		return err
	}
	h.Part.Family.Freeing = true
	tx.Dirty(h)
	return tx.Wake(h, tx.NowMS)
}

// FreeReleased is the duty of a child. It frees the keys that were still held at a RELEASE, and then ends the wait. Most of them are
// keys of other partitions.
func FreeReleased(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if !h.IsPartition() || !h.Part.Family.Freeing {
		return 0, 0, nil
	}
	all, err := tx.ListGroups(h)
	for _, g := range all {
		if g.Wait.Relay.Released && units < most && err == nil {
			var n int
			n, err = freeSome(tx, h, g)
			units += groups.TendUnits + n
		}
		if g.Wait.Relay.Released {
			nextMS = tx.NowMS
		}
	}
	h.Part.Family.Freeing = nextMS != 0
	tx.Dirty(h)
	return units, nextMS, err
}

// freeSome is one step of FreeReleased. It returns the number of keys.
func freeSome(tx *store.Tx, h *store.Head, g *store.Group) (units int, err error) {
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return 0, err
	}
	var keys []store.KeyHash
	s := &g.Wait.Relay
	if s.Held > 0 {
		err = eachHash(b, b.Epoch, store.OrderHeld, s.Freed, func(hash store.KeyHash) { keys = append(keys, hash) })
	}
	for _, hash := range keys {
		s.Freed, err = hash, keyspace.FirstError(err, b.Hold(hash, 0))
	}
	if s.Held == 0 {
		s.Released, s.Freed = false, store.KeyHash{}
	}
	if s.Held == 0 && g.Wait.Open {
		g.Wait.Since, g.Wait.Open = 0, false
	}
	tx.ChangedGroup(h, g)
	return len(keys), err
}

// _XTOLD partition number reply…: notes that the children of a partition have done a step that it has begun.
var xtold = keyspace.Command{
	Name: "_xtold", Arity: -4, Flags: command.Write | command.Internal, Group: "transactions", Level: level.HeldKeysInPages,
	Keys:    command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Summary: "Notes that the children of a partition have its news.",
	Work:    store.DueWork,
	Run:     store.WithTx(runXTold),
}

func runXTold(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, err := partitionOfStream(tx, argv[1], argv[2])
	if h == nil || h.Part.Family.Telling == 0 {
		return resp.OK, err
	}
	h.Part.Family.Telling--
	if tx.Dirty(h); h.Part.Owes == 0 {
		return resp.OK, nil
	}
	return resp.OK, tx.Wake(h, tx.NowMS)
}
