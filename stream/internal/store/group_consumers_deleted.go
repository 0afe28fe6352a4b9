package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// KeepLeftovers is the number of pending entries up to which XGROUP DELCONSUMER removes
// them itself, and groups.cleanupStep the number that one _CLEANUP removes.
const KeepLeftovers = 4096

// Leftover counts the pending entries of a deleted consumer that are still to be removed.
type Leftover struct {
	CID   uint64
	Count uint64
	From  streamid.ID // lower bound of their runs
}

// FindLeftover returns the index of the leftovers of consumer cid, or where they belong.
func (g *Group) FindLeftover(cid uint64) (int, bool) {
	return slices.BinarySearchFunc(g.Leftovers, cid, func(l Leftover, cid uint64) int { return cmp.Compare(l.CID, cid) })
}

// Hides reports whether p is a leftover, which no command may see.
func (g *Group) Hides(p PendingEntry) bool {
	if len(g.Leftovers) == 0 || mutant.LeftoversSeen {
		return false
	}
	_, ok := g.FindLeftover(p.CID)
	return ok
}

// LeftoverCount returns the number of leftovers of all deleted consumers.
func (g *Group) LeftoverCount() (n uint64) {
	for _, l := range g.Leftovers {
		n += l.Count
	}
	return n
}

// Leave makes all pending entries of c leftovers.
func (tx *Tx) Leave(h *Head, g *Group, c *Consumer) error {
	i, _ := g.FindLeftover(c.CID)
	g.Leftovers = slices.Insert(g.Leftovers, i, Leftover{CID: c.CID, Count: c.Pending, From: c.MinOwned})
	g.Pending -= c.Pending
	tx.noteDisowned(h, g)
	h.LetGo(c.MinOwned, g.MaxPending)
	tx.ChangedGroup(h, g)
	return tx.QueueCleanup(h.Name, g.Name)
}

// QueueCleanup makes _CLEANUP look at a group.
func (tx *Tx) QueueCleanup(name, group []byte) error {
	sec, err := tx.SectionOf(name)
	if err != nil {
		return err
	}
	key := CleanupKey(sec.Slot, name, group)
	_, ok, err := tx.KV.Get(key)
	if err == nil && !ok {
		tx.State.Sys.Cleanups++
		sec.Cleanups++
		tx.ChangeSection(sec)
		err = tx.Batch.Set(key, nil)
	}
	if err != nil {
		return fmt.Errorf("queue the cleanup of group %q of %q: %w", group, name, err)
	}
	return nil
}

// DropHidden removes the leftover at id, if there is one, so that id can become pending
// again.
func (tx *Tx) DropHidden(h *Head, g *Group, id streamid.ID) error {
	if len(g.Leftovers) == 0 || !g.MayHold(id) {
		return nil
	}
	p, ok, err := tx.readPending(h, g, id)
	if err != nil || !ok || !g.Hides(p) {
		return err
	}
	i, at, err := tx.runOf(h, g, id)
	if err == nil {
		err = tx.cutRun(h, g, i, at)
	}
	if err != nil {
		return err
	}
	return keyspace.FirstError(tx.CountLeftovers(h, g, p.CID, 1), tx.FreeKeys(h, g, id))
}

// CountLeftovers counts that n leftovers of consumer cid are removed.
func (tx *Tx) CountLeftovers(h *Head, g *Group, cid uint64, n int) error {
	i, ok := g.FindLeftover(cid)
	if !ok || g.Leftovers[i].Count < uint64(n) {
		return fmt.Errorf("stream: consumer %d of group %q of %q has not left %d entries", cid, g.Name, h.Name, n)
	}
	h.Pending -= uint64(n)
	if g.Leftovers[i].Count -= uint64(n); g.Leftovers[i].Count == 0 {
		g.Leftovers = slices.Delete(g.Leftovers, i, i+1)
	}
	g.checkEmpty()
	tx.ChangedGroup(h, g)
	return nil
}

// CleanupKey returns the key that makes _CLEANUP look at a group.
//
//	 0      2        4      5     7      7+n
//	+------+--------+------+-----+------+-------+
//	| slot | 0xFFFF | 'c'  | n   | name | group |
//	| u16  | u16    | u8   | u16 | n B  |       |
//	+------+--------+------+-----+------+-------+
func CleanupKey(slot uint16, name, group []byte) []byte {
	k := append(make([]byte, 0, 7+len(name)+len(group)), kv.SystemKey(slot, kv.SystemCleanup)...)
	k = binary.BigEndian.AppendUint16(k, uint16(len(name)))
	return append(append(k, name...), group...)
}

// ParseCleanupKey takes a cleanup key apart. The results share memory with it.
func ParseCleanupKey(key []byte) (name, group []byte, ok bool) {
	if len(key) < 7 || len(key) < 7+int(binary.BigEndian.Uint16(key[5:])) {
		return nil, nil, false
	}
	n := 7 + int(binary.BigEndian.Uint16(key[5:]))
	return key[7:n], key[n:], true
}

// PrintLeftovers shows the leftovers in words; nothing if there are none.
func (g *Group) PrintLeftovers() string {
	var b strings.Builder
	for _, l := range g.Leftovers {
		fmt.Fprintf(&b, " leftover=[cid=%d count=%d from=%v]", l.CID, l.Count, l.From)
	}
	return b.String()
}
