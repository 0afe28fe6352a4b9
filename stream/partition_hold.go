package streams

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sort"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
)

// This file replays records below level.HeldKeysInPages, which partition_relay.go replaces.
//
// An ordered or fair group passes a cut only when all old entries, those up to the cut, are acknowledged (partition_wait.go). One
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
//   - The parked entries of a held key have rankFull, like those of a fair group's key at KEY-PENDING.
//
// All children of a cut get the same list, also with keys that are not theirs. The group has only hashes of its keys, and the
// entries that could tell the partition may be deleted or cold.

const (
	// maxHeldKeys bounds a list. While a parent has more keys, its children go on waiting.
	maxHeldKeys = 1000
	// A parent also makes no list while it has more than so many old pending entries, or keys with parked entries, outside its table.
	maxSpiltOld, maxSpiltReady = 4096, 1000

	// holdPauseMS is the time from the end of an old entry until the next HOLD, so that one serves many acknowledgements.
	holdPauseMS = 100
	// holdRetryMS is the pause while the shard has too many open intents.
	holdRetryMS = 1000
	// holdUnits is the least that a list or its end counts as in a duty. It keeps the groups of one record few.
	holdUnits = 128
)

// heldKeys lists keys by rising hashes, each with the number of its pending entries in the ancestors.
//
//	+---------+-----------+
//	| hash 16 | count u16 |   for each key
//	+---------+-----------+
type heldKeys string

const (
	heldKeyBytes = idBytes + 2
	// heldWholly is the count of a key with parked entries. These go first, so the child delivers none of that key.
	heldWholly = math.MaxUint16
)

// listHeld returns the list with these counts. A greater count than heldWholly means the same.
func listHeld(counts map[keyHash]uint64) heldKeys {
	b := make([]byte, 0, len(counts)*heldKeyBytes)
	for _, hash := range slices.SortedFunc(maps.Keys(counts), func(a, b keyHash) int { return bytes.Compare(a[:], b[:]) }) {
		b = binary.BigEndian.AppendUint16(append(b, hash[:]...), uint16(min(counts[hash], heldWholly)))
	}
	return heldKeys(b)
}

func (l heldKeys) len() int { return len(l) / heldKeyBytes }

func (l heldKeys) hashAt(i int) string { return string(l[i*heldKeyBytes:][:idBytes]) }

func (l heldKeys) countAt(i int) uint64 {
	return uint64(l[i*heldKeyBytes+idBytes])<<8 | uint64(l[i*heldKeyBytes+idBytes+1])
}

// all yields the keys with their counts.
func (l heldKeys) all(yield func(keyHash, uint64) bool) {
	for i := 0; i < l.len() && yield(keyHash([]byte(l.hashAt(i))), l.countAt(i)); {
		i++
	}
}

// count returns the count of a key, or zero if it is not held.
func (l heldKeys) count(hash keyHash) uint64 {
	i := sort.Search(l.len(), func(i int) bool { return l.hashAt(i) >= string(hash[:]) })
	if i == l.len() || l.hashAt(i) != string(hash[:]) {
		return 0
	}
	return l.countAt(i)
}

// valid reports whether a parent could have made l.
func (l heldKeys) valid() bool {
	for i := range l.len() {
		if l.countAt(i) == 0 || i > 0 && l.hashAt(i) <= l.hashAt(i-1) {
			return false
		}
	}
	return len(l)%heldKeyBytes == 0 && l.len() <= maxHeldKeys
}

// meet returns the keys that are in both lists, with their lesser counts.
func (l heldKeys) meet(other heldKeys) heldKeys {
	counts := make(map[keyHash]uint64)
	for hash, n := range l.all {
		if n = min(n, other.count(hash)); n > 0 {
			counts[hash] = n
		}
	}
	return listHeld(counts)
}

// noteLeaving makes the group tell its children of a key again if the pending or parked entry id, which is leaving that state, is an old one.
func (b busyKeys) noteLeaving(hash keyHash, id ID) error {
	if b.g.wait.owed == 0 {
		return nil
	}
	f := &b.h.part.family
	cut := f.cuts[len(f.cuts)-1]
	if !cut.Less(id) {
		b.g.wait.listed = 0
	}
	if !b.h.isOrigin() && maxID(cut, f.stray).Less(id) {
		return nil
	}
	return b.noteStale(hash)
}

// mustList reports whether the children of a cut that g has reached may lack its present list. reached counts those cuts.
func (tx *Tx) mustList(g *group, reached int) bool {
	return tx.Level >= level.Four && tx.Level < level.HeldKeysInPages && g.ordered() && g.wait.listed < uint64(reached) && g.order.spiltReady <= maxSpiltReady
}

// An oldEntry is a pending entry with the count 1, or the first parked entry of its key with heldWholly.
type oldEntry struct {
	hash  keyHash
	id    ID
	count uint64
}

// oldEntries returns those up to the last of some cuts. If there are too many, known has only the cuts up to which the result is complete.
func (b busyKeys) oldEntries(cuts []ID) (old []oldEntry, known []ID, err error) {
	last := cuts[len(cuts)-1]
	add := func(k *busyKey) {
		first, count := k.id, uint64(1)
		if k.queued > 0 {
			first = minID(first, k.next)
		}
		if k.isParked() || k.queued > 0 {
			count = heldWholly
		}
		if !last.Less(first) {
			old = append(old, oldEntry{k.hash, first, count})
		}
	}
	for _, p := range b.table.pages {
		for k := range p.all {
			add(k)
		}
	}
	if b.spiltReady > 0 && !last.Less(b.first) {
		lo, left := slices.Clone(b.key(b.epoch, orderBusy)), b.spiltReady
		err = b.tx.Scan(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
			k, err := decodeSpilt(value, b.epoch)
			add(&k)
			left--
			return left > 0, err
		})
	}
	if err != nil || b.spiltPending == 0 || last.Less(b.g.minPending) {
		return old, cuts, err
	}
	lo, left := slices.Clone(b.pendingKey(b.g.minPending)), maxSpiltOld
	err = b.tx.Scan(lo, append(slices.Clone(b.pendingKey(last)), 0), func(key, value []byte) (bool, error) {
		if left--; left < 0 {
			cuts = cutsBefore(cuts, idOfKey(key))
			return false, nil
		}
		hash, err := storedHash(value)
		add(&busyKey{hash: hash, id: idOfKey(key)})
		return true, err
	})
	return old, cuts, err
}

// lists returns the held keys for each of some cuts that the group has reached. It ends before the first cut with too many.
func (b busyKeys) lists(cuts []ID) (lists []heldKeys, err error) {
	old, cuts, err := b.oldEntries(cuts)
	for _, cut := range cuts {
		counts := maps.Collect(b.g.wait.held.all)
		for _, e := range old {
			if !cut.Less(e.id) {
				counts[e.hash] += e.count
			}
		}
		if len(counts) > maxHeldKeys {
			break
		}
		lists = append(lists, listHeld(counts))
	}
	return lists, err
}

// beginHolds sends the lists of g for the first cuts that it owes and has reached, unless they are those that it has sent last.
// retryMS is the time of the next try, or zero.
func (tx *Tx) beginHolds(h *Head, g *group, reached int) (retryMS int64, err error) {
	if full, err := txn.RefuseIfFull(&tx.Tx); full != nil || err != nil {
		return tx.NowMS + holdRetryMS, err
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return 0, err
	}
	owed := g.owedCuts(h)
	lists, err := b.lists(owed[:reached])
	g.wait.listed = uint64(reached)
	tx.changedGroup(h, g)
	digest := digestOf(lists, len(owed), len(h.part.family.cuts))
	if err != nil || len(lists) == 0 || digest == g.wait.sent {
		return 0, err
	}
	g.wait.sent = digest
	for i, list := range lists {
		err = keyspace.FirstError(err, tx.tellChildren(h, len(owed)-i, stepHold, append(g.releaseWords(), []byte(list))))
	}
	return 0, err
}

// digestOf returns a hash of the lists for the first of the owed cuts, which are the last of all cuts. It is not zero.
func digestOf(lists []heldKeys, owed, all int) uint64 {
	b := []byte{byte(owed), byte(all)}
	for _, list := range lists {
		b = append(binary.AppendUvarint(b, uint64(len(list))), list...)
	}
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// applyHold opens a waiting group of partition p for all but some keys. The words of c are the releaseWords of the group, and the list.
func (tx *Tx) applyHold(c *change, p int) (resp.Value, error) {
	if len(c.words) != 3 || !heldKeys(c.words[2]).valid() {
		return command.ErrSyntax, nil
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return resp.OK, err
	}
	number, _ := binary.Uvarint(c.words[1])
	if number > h.part.change || tx.Level < level.Four { // the parent has heard of a change, or of the upgrade, first
		return putOffStep(c), nil
	}
	g, err := tx.group(h, c.words[0])
	if g == nil || !g.ordered() || !g.wait.endsBy(number) {
		return resp.OK, err
	}
	list := heldKeys(c.words[2])
	if g.wait.open {
		list = list.meet(g.wait.held)
	}
	g.wait.open = true
	return resp.OK, tx.setHeld(h, g, list)
}

// setHeld gives g a list that holds no more than its last one, and wakes its readers. Keys that have room now join the line.
func (tx *Tx) setHeld(h *Head, g *group, list heldKeys) error {
	before := g.wait.held
	g.wait.held, g.wait.listed = list, 0
	tx.changedGroup(h, g)
	tx.TouchKey(&h.Key)
	if before == "" || g.parked() == 0 && tx.Level < level.HeldKeysInPages {
		return nil
	}
	b, err := tx.busyKeys(h, g)
	if err != nil {
		return err
	}
	for hash, n := range before.all {
		if list.count(hash) == n {
			continue
		}
		if err := b.heldLess(hash); err != nil {
			return err
		}
	}
	return nil
}
