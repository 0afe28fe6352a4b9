package entries

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XSETID key last-id [ENTRIESADDED n] [MAXDELETEDID id]: sets the greatest ID of a stream, the
// number of entries ever added, and the greatest deleted ID. A stream with a fence refuses it, because it
// changes the ID that writers expect.
var xsetid = keyspace.Command{
	Name: "xsetid", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast,
	Usage: "key last-id [ENTRIESADDED entries_added:int] [MAXDELETEDID max_deleted_entry_id]",
	History: []string{
		"7.0.0 `ENTRIESADDED` and `MAXDELETEDID` are new.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Sets the ID after which a stream goes on, and its memory of entries that are gone.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseSetID(argv)
		return refusal
	},
	Work: keyspace.Work{Fixed: 50, WordGroup: 2},
	Run:  store.WithTx(runXSetID),
}

// Refusals of XSETID.
var (
	errSetIDAdded   = resp.Err("ERR entries_added must be positive")
	errSetIDGiven   = resp.Err("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
	errSetIDDeleted = resp.Err("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
	errSetIDSmall   = resp.Err("ERR The ID specified in XSETID is smaller than the target stream top item")
	errSetIDLength  = resp.Err("ERR The entries_added specified in XSETID is smaller than the target stream length")
)

// setIDArgs holds the arguments of XSETID.
type setIDArgs struct {
	last, maxDeleted streamid.ID
	added            int64 // -1 when it is not given
}

func parseSetID(argv [][]byte) (a setIDArgs, refusal *resp.Value) {
	a.added = -1
	var ok bool
	if a.last, ok = protocol.ParseID(argv[2], 0); !ok {
		return a, &protocol.ErrInvalidID
	}
	for i := 3; i < len(argv); i += 2 {
		switch {
		case command.IsWord(argv[i], "ENTRIESADDED") && i+1 < len(argv):
			n, ok := command.ParseInt(argv[i+1])
			if !ok {
				return a, &command.ErrNotInteger
			}
			if n < 0 {
				return a, &errSetIDAdded
			}
			a.added = n
		case command.IsWord(argv[i], "MAXDELETEDID") && i+1 < len(argv):
			if a.maxDeleted, ok = protocol.ParseID(argv[i+1], 0); !ok {
				return a, &protocol.ErrInvalidID
			}
			if a.last.Less(a.maxDeleted) {
				return a, &errSetIDGiven
			}
		default:
			return a, &command.ErrSyntax
		}
	}
	return a, nil
}

func runXSetID(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSetID(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	case h.Fence != 0 && !tx.Mirroring:
		return *protocol.Fenced(h.Fence), nil
	case a.last.Less(h.MaxDeleted) && !tx.Mirroring:
		return errSetIDDeleted, nil
	case h.Length > 0 && a.last.Less(h.LastEntry):
		return errSetIDSmall, nil
	case h.HasCold() && a.last.Less(h.Tier.Last):
		return *RefuseWithCold("XSETID"), nil
	case h.Length > 0 && a.added >= 0 && h.Length > uint64(a.added) && !tx.Mirroring:
		return errSetIDLength, nil
	}
	if a.last.Less(h.Last) {
		if err := mayReturn(tx, h); err != nil {
			return resp.Value{}, err
		}
		if err := keyspace.FirstError(cutUpload(tx, h, a.last), cutTail(tx, h, a.last), tx.ClearAfter(h, a.last)); err != nil {
			return resp.Value{}, err
		}
		if tx.Level >= level.LoweringsAreCounted {
			h.Lowered.Own++
			h.Lowered.To = a.last
		}
		// A mirror has taken entries back. A producer that repeats one of them must add it again.
		if tx.Mirroring && tx.Level >= level.MirrorsForgetIdempotentIDs {
			if err := ForgetAllIIDs(tx, h); err != nil {
				return resp.Value{}, err
			}
		}
	}
	if h.Last = a.last; h.Last.Less(h.MaxDeleted) { // a mirror has taken the last entries back
		h.MaxDeleted = h.Last
	}
	if a.added >= 0 {
		h.Added = max(uint64(a.added), h.Length)
	}
	if !a.maxDeleted.IsZero() {
		h.MaxDeleted = a.maxDeleted
	}
	tx.Dirty(h)
	return resp.OK, nil
}

// cutTail makes the last chunk of h end at last, which no live entry is beyond. Otherwise the next
// entry could come before its own chunk, or before the end of the chunk in front of it.
func cutTail(tx *store.Tx, h *store.Head, last streamid.ID) error {
	switch {
	case h.Chunks == 0 || !last.Less(h.Tail.Last):
		return nil
	case last.Less(h.Tail.First): // its entries are all deleted
		return tx.DropTail(h)
	}
	h.Tail.Last = last
	return nil
}

// mayReturn forgets which entries are held or were deleted, because new entries may get their IDs. So it also writes
// the range tombstones that would otherwise come after the new entries. It skips the number of a group, so that no seal of
// before is right any more; see groups/xhistory.go.
func mayReturn(tx *store.Tx, h *store.Head) error {
	if err := retention.ForgetSpared(tx, h); err != nil {
		return err
	}
	h.Held = store.HeldHead{}
	h.Ends.Again = h.Ends.Count > 0
	h.NextGID++
	h.Next.Reset()
	if err := tx.FlushRemoved(); err != nil {
		return err
	}
	groups, err := tx.ListGroups(h)
	err = keyspace.FirstError(err, tx.Step(len(groups)))
	for _, g := range groups {
		g.ClaimFrom = store.ClaimPlace{}
		tx.ChangedGroup(h, g)
	}
	return err
}

// RefuseWithCold returns the refusal of a command on a stream with cold entries. word is the name of the command in capitals.
func RefuseWithCold(word string) *resp.Value {
	return new(resp.Err("ERR " + word + " is not supported with cold entries"))
}

// cutUpload abandons the upload of h if its range goes beyond last, the new Head.Last. Otherwise new entries could get
// IDs within the range, and would be neither in the segment nor hot.
func cutUpload(tx *store.Tx, h *store.Head, last streamid.ID) error {
	if !last.Less(h.ColdPart().Upload.To) {
		return nil
	}
	return keyspace.FirstError(tx.AbandonUpload(h), tx.NoteTier(h))
}
