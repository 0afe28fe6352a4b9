package streams

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"millrace/internal/base/mutant"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A deleted consumer may have had a million pending entries. XGROUP DELCONSUMER does not
// remove so many in one step, because all streams of the shard would wait for it. It notes
// the consumer's number in the group instead. From then on the pending entries of that
// number are leftovers: no command sees them, and no count includes them, except
// Head.Pending. _CLEANUP removes them later, in steps of cleanupStep. The shard's leader
// proposes it while there are leftovers, as it proposes _EXPIRE; see state.State.Due.
//
// A system key for each group with leftovers tells _CLEANUP where to look. When the group
// or the stream is deleted, the key stays until _CLEANUP finds nothing there.
//
//	 0      2        4      5     7      7+n
//	+------+--------+------+-----+------+-------+
//	| slot | 0xFFFF | 'c'  | n   | name | group |
//	| u16  | u16    | u8   | u16 | n B  |       |
//	+------+--------+------+-----+------+-------+

const (
	// keepLeftovers is the number of pending entries up to which XGROUP DELCONSUMER removes
	// them itself, and cleanupStep the number that one _CLEANUP removes.
	keepLeftovers = 4096
	cleanupStep   = 1024

	// maxLeftovers bounds the consumers of one group that have leftovers, because they
	// stand in the group's record. At the bound, XGROUP DELCONSUMER removes the leftovers of the
	// consumer that has the fewest, up to makeRoomStep of them. It answers errLeftovers if that is not
	// enough. So a loop that deletes a thousand consumers of 5,000 entries each meets no error.
	maxLeftovers = 256
	makeRoomStep = 8192
)

var errLeftovers = resp.Err("TRYAGAIN The pending entries of many deleted consumers of this group are still being removed")

var errGivingBack = resp.Err("TRYAGAIN The consumer had many pending entries. Some of them are still to be given back to the group")

// leftover counts the pending entries of a deleted consumer that are still to be removed.
type leftover struct {
	cid   uint64
	count uint64
	from  ID // lower bound of their runs
}

// findLeftover returns the index of the leftovers of consumer cid, or where they belong.
func (g *group) findLeftover(cid uint64) (int, bool) {
	return slices.BinarySearchFunc(g.leftovers, cid, func(l leftover, cid uint64) int { return cmp.Compare(l.cid, cid) })
}

// hides reports whether p is a leftover, which no command may see.
func (g *group) hides(p pendingEntry) bool {
	if len(g.leftovers) == 0 || mutant.LeftoversSeen {
		return false
	}
	_, ok := g.findLeftover(p.cid)
	return ok
}

// leftoverCount returns the number of leftovers of all deleted consumers.
func (g *group) leftoverCount() (n uint64) {
	for _, l := range g.leftovers {
		n += l.count
	}
	return n
}

// leave makes all pending entries of c leftovers.
func (tx *Tx) leave(h *Head, g *group, c *consumer) error {
	i, _ := g.findLeftover(c.cid)
	g.leftovers = slices.Insert(g.leftovers, i, leftover{cid: c.cid, count: c.pending, from: c.minOwned})
	g.pending -= c.pending
	tx.noteDisowned(h, g)
	h.letGo(c.minOwned, g.maxPending)
	tx.changedGroup(h, g)
	return tx.queueCleanup(h.Name, g.name)
}

// queueCleanup makes _CLEANUP look at a group.
func (tx *Tx) queueCleanup(name, group []byte) error {
	sec, err := tx.SectionOf(name)
	if err != nil {
		return err
	}
	key := cleanupKey(sec.Slot, name, group)
	_, ok, err := tx.KV.Get(key)
	if err == nil && !ok {
		tx.state.Sys.Cleanups++
		sec.Cleanups++
		tx.ChangeSection(sec)
		err = tx.Batch.Set(key, nil)
	}
	if err != nil {
		return fmt.Errorf("queue the cleanup of group %q of %q: %w", group, name, err)
	}
	return nil
}

// moveCleanups makes _CLEANUP look at the groups of to, the new name of from, where it would have
// looked at those of from.
func (tx *Tx) moveCleanups(from, to []byte) error {
	if tx.state.Sys.Cleanups == 0 {
		return nil
	}
	lo := cleanupKey(tx.Home(from), from, nil)
	return tx.Scan(lo, keyspace.After(lo), func(key, _ []byte) (bool, error) { return true, tx.queueCleanup(to, key[len(lo):]) })
}

// dropHidden removes the leftover at id, if there is one, so that id can become pending
// again.
func (tx *Tx) dropHidden(h *Head, g *group, id ID) error {
	if len(g.leftovers) == 0 || !g.mayHold(id) {
		return nil
	}
	p, ok, err := tx.readPending(h, g, id)
	if err != nil || !ok || !g.hides(p) {
		return err
	}
	i, at, err := tx.runOf(h, g, id)
	if err == nil {
		err = tx.cutRun(h, g, i, at)
	}
	if err != nil {
		return err
	}
	return keyspace.FirstError(tx.countLeftovers(h, g, p.cid, 1), tx.freeKeys(h, g, id))
}

// countLeftovers counts that n leftovers of consumer cid are removed.
func (tx *Tx) countLeftovers(h *Head, g *group, cid uint64, n int) error {
	i, ok := g.findLeftover(cid)
	if !ok || g.leftovers[i].count < uint64(n) {
		return fmt.Errorf("stream: consumer %d of group %q of %q has not left %d entries", cid, g.name, h.Name, n)
	}
	h.Pending -= uint64(n)
	if g.leftovers[i].count -= uint64(n); g.leftovers[i].count == 0 {
		g.leftovers = slices.Delete(g.leftovers, i, i+1)
	}
	g.checkEmpty()
	tx.changedGroup(h, g)
	return nil
}

// _CLEANUP: removes up to cleanupStep leftovers of one group.
var cleanupCmd = keyspace.Command{
	Command: command.Command{
		Name: "_cleanup", Arity: 1, Flags: command.Write | command.Internal, Group: "generic",
		Summary: "Removes pending entries of deleted consumers.",
	},
	Work: keyspace.Work{Fixed: 10 * cleanupStep},
	Run:  withTx(runCleanup),
}

func runCleanup(tx *Tx, _ [][]byte) (resp.Value, error) {
	sys := tx.state.Sys
	if sys.Cleanups == 0 {
		return resp.OK, nil
	}
	var sec *keyspace.Section
	err := tx.EachSection(func(s *keyspace.Section) (bool, error) {
		sec = s
		return s.Cleanups == 0, nil
	})
	if err != nil {
		return resp.Value{}, err
	}
	key, err := tx.firstKey(cleanupBounds(sec.Slot))
	if err != nil {
		return resp.Value{}, err
	}
	name, group, ok := parseCleanupKey(key)
	if !ok {
		return resp.Value{}, fmt.Errorf("stream: %s is no cleanup key", printKey(key))
	}
	h, err := tx.loadHead(name)
	if err != nil {
		return resp.Value{}, err
	}
	if h != nil && h.Type == keyspace.TypeStream {
		g, err := tx.group(h, group)
		if err == nil && g != nil && len(g.leftovers) > 0 {
			err = tx.cleanUp(h, g, g.leftovers[0], cleanupStep)
		}
		if err != nil || g != nil && len(g.leftovers) > 0 {
			return resp.OK, err
		}
	}
	sys.Cleanups--
	sec.Cleanups--
	tx.ChangeSection(sec)
	return resp.OK, tx.Batch.Delete(key)
}

// makeRoom removes leftovers of g so that those of one more consumer can be noted. It reports whether
// there is room.
func (tx *Tx) makeRoom(h *Head, g *group) (bool, error) {
	if len(g.leftovers) < maxLeftovers {
		return true, nil
	}
	fewest := slices.MinFunc(g.leftovers, func(a, b leftover) int { return cmp.Compare(a.count, b.count) })
	err := tx.cleanUp(h, g, fewest, makeRoomStep)
	return len(g.leftovers) < maxLeftovers, err
}

// cleanUp removes the leftovers l of g, run by run, until their number has reached most.
func (tx *Tx) cleanUp(h *Head, g *group, l leftover, most int) error {
	n := 0
	lo, hi := ownedSpan(h, g, l.cid, l.from, g.maxPending)
	return tx.scanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		start := idOfKey(key)
		if n >= most {
			i, _ := g.findLeftover(l.cid)
			g.leftovers[i].from = start
			return false, nil
		}
		if err := tx.boundRuns(); err != nil {
			return false, err
		}
		i, err := tx.runAt(h, g, start)
		if err != nil {
			return false, err
		}
		r := g.runs[i]
		if err := tx.freeKeys(h, g, r.ids...); err != nil {
			return false, err
		}
		left := len(r.ids)
		n += left
		r.ids = nil
		tx.state.runMemory -= left
		if err := tx.dropRun(h, g, i); err != nil {
			return false, err
		}
		return true, tx.countLeftovers(h, g, l.cid, left)
	})
}

// cleanupKey returns the key that makes _CLEANUP look at a group.
func cleanupKey(slot uint16, name, group []byte) []byte {
	k := append(make([]byte, 0, 7+len(name)+len(group)), kv.SystemKey(slot, kv.SystemCleanup)...)
	k = binary.BigEndian.AppendUint16(k, uint16(len(name)))
	return append(append(k, name...), group...)
}

// cleanupBounds returns the range [lo, hi) of the cleanup keys of a section.
func cleanupBounds(slot uint16) (lo, hi []byte) {
	return kv.SystemKey(slot, kv.SystemCleanup), kv.SystemKey(slot, kv.SystemCleanup+1)
}

// parseCleanupKey takes a cleanup key apart. The results share memory with it.
func parseCleanupKey(key []byte) (name, group []byte, ok bool) {
	if len(key) < 7 || len(key) < 7+int(binary.BigEndian.Uint16(key[5:])) {
		return nil, nil, false
	}
	n := 7 + int(binary.BigEndian.Uint16(key[5:]))
	return key[7:n], key[n:], true
}

// printLeftovers shows the leftovers in words; nothing if there are none.
func (g *group) printLeftovers() string {
	var b strings.Builder
	for _, l := range g.leftovers {
		fmt.Fprintf(&b, " leftover=[cid=%d count=%d from=%v]", l.cid, l.count, l.from)
	}
	return b.String()
}
