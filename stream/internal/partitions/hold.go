package partitions

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/streamid"
)

// This file replays records below level.HeldKeysInPages, which relay.go replaces.
//
// An ordered or fair group passes a cut only when all old entries, those up to the cut, are acknowledged (wait.go). One
// stuck entry must not keep the children closed until then. So from level 4 on, a parent whose group has delivered or parked all old
// entries names their keys in the step HOLD. The children open, and park only the entries of these held keys:
//
//	the parent                    sends      a child with new entries of a, b and c
//	a and b are pending           HOLD a b   delivers c, and parks a and b
//	XACK of b                     HOLD a     delivers b
//	XACK of a                     RELEASE    delivers a
//
// The code relies on these invariants:
//
//   - A list stays true, because no old entry is added. So HOLDs may arrive late, twice or in any order: a child keeps the least
//     that any of them says of a key. XGROUP SETID begins a new wait, and XREPLAY is exempt from the order.
//   - A parent adds its own held keys to the list, so a key stays held down all generations.
//   - The parked entries of a held key have store.RankFull, like those of a fair group's key at KEY-PENDING.
//
// All children of a cut get the same list, also with keys that are not theirs. The group has only hashes of its keys, and the
// entries that could tell the partition may be deleted or cold.

const (
	// A parent also makes no list while it has more than so many old pending entries, or keys with parked entries, outside its table.
	maxSpiltOld, maxSpiltReady = 4096, 1000

	// holdPauseMS is the time from the end of an old entry until the next HOLD, so that one serves many acknowledgements.
	holdPauseMS = 100
	// holdRetryMS is the pause while the shard has too many open intents.
	holdRetryMS = 1000
	// holdUnits is the least that a list or its end counts as in a duty. It keeps the groups of one record few.
	holdUnits = 128
)

// meetHeldKeys returns the keys that are in both lists, with their lesser counts.
func meetHeldKeys(l store.HeldKeys, other store.HeldKeys) store.HeldKeys {
	counts := make(map[store.KeyHash]uint64)
	for hash, n := range l.All {
		if n = min(n, other.Count(hash)); n > 0 {
			counts[hash] = n
		}
	}
	return listHeld(counts)
}

// mustList reports whether the children of a cut that g has reached may lack its present list. reached counts those cuts.
func mustList(tx *store.Tx, g *store.Group, reached int) bool {
	return tx.Level >= level.HeldKeys && tx.Level < level.HeldKeysInPages && g.Ordered() && g.Wait.Listed < uint64(reached) && g.Order.SpiltReady <= maxSpiltReady
}

// An oldEntry is a pending entry with the count 1, or the first parked entry of its key with store.HeldWholly.
type oldEntry struct {
	hash  store.KeyHash
	id    streamid.ID
	count uint64
}

// oldEntries returns those up to the last of some cuts. If there are too many, known has only the cuts up to which the result is complete.
func oldEntries(b store.BusyKeys, cuts []streamid.ID) (old []oldEntry, known []streamid.ID, err error) {
	last := cuts[len(cuts)-1]
	add := func(k *store.BusyKey) {
		first, count := k.ID, uint64(1)
		if k.Queued > 0 {
			first = streamid.Lesser(first, k.Next)
		}
		if k.IsParked() || k.Queued > 0 {
			count = store.HeldWholly
		}
		if !last.Less(first) {
			old = append(old, oldEntry{k.Hash, first, count})
		}
	}
	for _, p := range b.Table.Pages {
		for k := range p.All {
			add(k)
		}
	}
	if b.SpiltReady > 0 && !last.Less(b.First) {
		lo, left := slices.Clone(b.Key(b.Epoch, store.OrderBusy)), b.SpiltReady
		err = b.Tx.Scan(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
			k, err := store.DecodeSpilt(value, b.Epoch)
			add(&k)
			left--
			return left > 0, err
		})
	}
	if err != nil || b.SpiltPending == 0 || last.Less(b.G.MinPending) {
		return old, cuts, err
	}
	lo, left := slices.Clone(b.PendingKey(b.G.MinPending)), maxSpiltOld
	err = b.Tx.Scan(lo, append(slices.Clone(b.PendingKey(last)), 0), func(key, value []byte) (bool, error) {
		if left--; left < 0 {
			cuts = cutsBefore(cuts, store.IDOfKey(key))
			return false, nil
		}
		hash, err := store.StoredHash(value)
		add(&store.BusyKey{Hash: hash, ID: store.IDOfKey(key)})
		return true, err
	})
	return old, cuts, err
}

// heldLists returns the held keys for each of some cuts that the group has reached. It ends before the first cut with too many.
func heldLists(b store.BusyKeys, cuts []streamid.ID) (lists []store.HeldKeys, err error) {
	old, cuts, err := oldEntries(b, cuts)
	for _, cut := range cuts {
		counts := maps.Collect(b.G.Wait.Held.All)
		for _, e := range old {
			if !cut.Less(e.id) {
				counts[e.hash] += e.count
			}
		}
		if len(counts) > store.MaxHeldKeys {
			break
		}
		lists = append(lists, listHeld(counts))
	}
	return lists, err
}

// beginHolds sends the lists of g for the first cuts that it owes and has reached, unless they are those that it has sent last.
// retryMS is the time of the next try, or zero.
func beginHolds(tx *store.Tx, h *store.Head, g *store.Group, reached int) (retryMS int64, err error) {
	if full, err := txn.RefuseIfFull(&tx.Tx); full != nil || err != nil {
		return tx.NowMS + holdRetryMS, err
	}
	b, err := tx.BusyKeys(h, g)
	if err != nil {
		return 0, err
	}
	owed := owedCuts(g, h)
	lists, err := heldLists(b, owed[:reached])
	g.Wait.Listed = uint64(reached)
	tx.ChangedGroup(h, g)
	digest := digestOf(lists, len(owed), len(h.Part.Family.Cuts))
	if err != nil || len(lists) == 0 || digest == g.Wait.Sent {
		return 0, err
	}
	g.Wait.Sent = digest
	for i, list := range lists {
		err = keyspace.FirstError(err, tellChildren(tx, h, len(owed)-i, stepHold, append(releaseArgs(g), []byte(list))))
	}
	return 0, err
}

// digestOf returns a hash of the lists for the first of the owed cuts, which are the last of all cuts. It is not zero.
func digestOf(lists []store.HeldKeys, owed, all int) uint64 {
	b := []byte{byte(owed), byte(all)}
	for _, list := range lists {
		b = append(binary.AppendUvarint(b, uint64(len(list))), list...)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// applyHold opens a waiting group of partition p for all but some keys. The words of c are the releaseArgs of the group, and the list.
func applyHold(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if len(c.words) != 3 || !store.HeldKeys(c.words[2]).Valid() {
		return command.ErrSyntax, nil
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	number, _ := binary.Uvarint(c.words[1])
	if number > h.Part.Change || tx.Level < level.HeldKeys { // the parent has heard of a change, or of the upgrade, first
		return putOffStep(c), nil
	}
	g, err := tx.Group(h, c.words[0])
	if g == nil || !g.Ordered() || !g.Wait.EndsBy(number) {
		return resp.OK, err
	}
	list := store.HeldKeys(c.words[2])
	if g.Wait.Open {
		list = meetHeldKeys(list, g.Wait.Held)
	}
	g.Wait.Open = true
	return resp.OK, setHeld(tx, h, g, list)
}
