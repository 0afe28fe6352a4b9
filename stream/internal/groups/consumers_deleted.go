package groups

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// A deleted consumer may have had a million pending entries. XGROUP DELCONSUMER does not
// remove so many in one step, because all streams of the shard would wait for it. It notes
// the consumer's number in the group instead. From then on the pending entries of that
// number are leftovers: no command sees them, and no count includes them, except
// store.Head.Pending. _CLEANUP removes them later, in steps of cleanupStep. The shard's leader
// proposes it while there are leftovers, as it proposes _EXPIRE; see state.State.Due.
//
// A store.CleanupKey for each group with leftovers tells _CLEANUP where to look. When the group
// or the stream is deleted, the key stays until _CLEANUP finds nothing there.

const (
	// cleanupStep is the number of leftovers that one _CLEANUP removes.
	cleanupStep = 1024

	// maxLeftovers bounds the consumers of one group that have leftovers, because they
	// stand in the group's record. At the bound, XGROUP DELCONSUMER removes the leftovers of the
	// consumer that has the fewest, up to MakeRoomStep of them. It answers errLeftovers if that is not
	// enough. So a loop that deletes a thousand consumers of 5,000 entries each meets no error.
	maxLeftovers = 256
	// MakeRoomStep bounds the pending entries that one XGROUP DELCONSUMER removes at that bound, or gives back to a group with retries.
	MakeRoomStep = 8192
)

var errLeftovers = resp.Err("TRYAGAIN The pending entries of many deleted consumers of this group are still being removed")

var errGivingBack = resp.Err("TRYAGAIN The consumer had many pending entries. Some of them are still to be given back to the group")

// MoveCleanups makes _CLEANUP look at the groups of to, the new name of from, where it would have
// looked at those of from.
func MoveCleanups(tx *store.Tx, from, to []byte) error {
	if tx.State.Sys.Cleanups == 0 {
		return nil
	}
	lo := store.CleanupKey(tx.Home(from), from, nil)
	return tx.Scan(lo, keyspace.After(lo), func(key, _ []byte) (bool, error) { return true, tx.QueueCleanup(to, key[len(lo):]) })
}

// _CLEANUP: removes up to cleanupStep leftovers of one group.
var cleanupCmd = keyspace.Command{
	Name: "_cleanup", Arity: 1, Flags: command.Write | command.Internal, Group: "generic",
	Summary: "Removes pending entries of deleted consumers.",
	Work:    CleanupWork,
	Run:     store.WithTx(Cleanup),
}

// CleanupWork bounds the work of Cleanup.
var CleanupWork = keyspace.Work{Fixed: 10 * cleanupStep}

// Cleanup runs _CLEANUP.
func Cleanup(tx *store.Tx, _ [][]byte) (resp.Value, error) {
	sys := tx.State.Sys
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
	key, err := tx.FirstKey(cleanupBounds(sec.Slot))
	if err != nil {
		return resp.Value{}, err
	}
	name, group, ok := store.ParseCleanupKey(key)
	if !ok {
		return resp.Value{}, fmt.Errorf("stream: %s is no cleanup key", store.PrintKey(key))
	}
	h, err := tx.LoadHead(name)
	if err != nil {
		return resp.Value{}, err
	}
	if h != nil && h.Type == keyspace.TypeStream {
		g, err := tx.Group(h, group)
		if err == nil && g != nil && len(g.Leftovers) > 0 {
			err = removeLeftovers(tx, h, g, g.Leftovers[0], cleanupStep)
		}
		if err != nil || g != nil && len(g.Leftovers) > 0 {
			return resp.OK, err
		}
	}
	sys.Cleanups--
	sec.Cleanups--
	tx.ChangeSection(sec)
	return resp.OK, tx.Batch.Delete(key)
}

// makeRoomForLeftovers removes leftovers of g so that those of one more consumer can be noted. It reports whether
// there is room.
func makeRoomForLeftovers(tx *store.Tx, h *store.Head, g *store.Group) (bool, error) {
	if len(g.Leftovers) < maxLeftovers {
		return true, nil
	}
	fewest := slices.MinFunc(g.Leftovers, func(a, b store.Leftover) int { return cmp.Compare(a.Count, b.Count) })
	err := removeLeftovers(tx, h, g, fewest, MakeRoomStep)
	return len(g.Leftovers) < maxLeftovers, err
}

// removeLeftovers removes the leftovers l of g, run by run, until their number has reached most.
func removeLeftovers(tx *store.Tx, h *store.Head, g *store.Group, l store.Leftover, most int) error {
	n := 0
	lo, hi := store.OwnedSpan(h, g, l.CID, l.From, g.MaxPending)
	return tx.ScanRuns(h, g, lo, hi, nil, func(key, _ []byte) (bool, error) {
		start := store.IDOfKey(key)
		if n >= most {
			i, _ := g.FindLeftover(l.CID)
			g.Leftovers[i].From = start
			return false, nil
		}
		if err := tx.BoundRuns(); err != nil {
			return false, err
		}
		i, err := tx.RunAt(h, g, start)
		if err != nil {
			return false, err
		}
		r := g.Runs[i]
		if err := tx.FreeKeys(h, g, r.IDs...); err != nil {
			return false, err
		}
		left := len(r.IDs)
		n += left
		r.IDs = nil
		tx.State.RunMemory -= left
		if err := tx.DropRun(h, g, i); err != nil {
			return false, err
		}
		return true, tx.CountLeftovers(h, g, l.CID, left)
	})
}

// cleanupBounds returns the range [lo, hi) of the cleanup keys of a section.
func cleanupBounds(slot uint16) (lo, hi []byte) {
	return kv.SystemKey(slot, kv.SystemCleanup), kv.SystemKey(slot, kv.SystemCleanup+1)
}
