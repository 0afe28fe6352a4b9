package stream

import (
	"bytes"
	"encoding/binary"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/partitions"
	"millrace/stream/internal/store"
	"millrace/stream/internal/tier"
)

// The metadata of a key tells whether it has remains. Expired idempotent IDs and trimmed cold entries are in no index, so the search reads
// the metadata of all keys, in the order in which it is stored. It is a read, and only the keys that it finds cost a record.
//
// RENAME and COPY stay within a slot. So a page that has whole slots, and is read again until it names no key, has lost none of them.
// In a slot with several pages, the purge also follows the streams that have moved; see Tx.keepPurgeable.

const (
	// pageKeys is the number of keys after which a page ends with its slot.
	pageKeys = 2048
	// maxPageKeys and maxPageBytes, which counts names, end a page within a slot.
	maxPageKeys  = 1 << 15
	maxPageBytes = 2 << 20
)

// _REMAINS query: see remains.Query.
var remainsCmd = keyspace.Command{
	Name: "_remains", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Vacuum,
	Summary: "Lists keys whose deleted data is still stored.",
	Run:     store.WithTx(runRemains),
}

func runRemains(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	q, malformed := remains.Decode[remains.Query](argv[1])
	if malformed != nil {
		return command.ErrSyntax, nil //nolint:nilerr // it is the caller's mistake
	}
	q.StartMS = min(q.StartMS, tx.NowMS)
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	s := search{tx: tx, Query: q, page: remains.Page{HorizonMS: tx.NowMS + store.ReclaimDelayMS, Modified: sys.Modified}}
	walk := s.walkKeys
	if q.MovedAfter != 0 {
		walk = s.walkMoved
	}
	err = walk()
	return remains.Reply(&s.page), err
}

// search builds the reply of a _REMAINS.
type search struct {
	remains.Query
	tx        *store.Tx
	page      remains.Page
	nameBytes int // of the keys that it has looked at
}

// walkKeys looks at the keys of the page.
func (s *search) walkKeys() error {
	from, end := kv.SlotBounds(s.tx.FirstSlot, s.tx.LastSlot)
	if bytes.Compare(s.From, from) > 0 {
		from = s.From
	}
	until := end
	if s.repeats() && bytes.Compare(s.Until, end) < 0 {
		until = s.Until
	}
	isFull := func() bool { return s.page.InSlot || !s.repeats() && s.page.Looked >= pageKeys }
	for len(from) >= 2 && bytes.Compare(from, until) < 0 && !isFull() {
		var err error
		if from, err = s.walkSlot(from, until); err != nil {
			return err
		}
	}
	s.page.Next, s.page.Last = from, bytes.Compare(from, end) >= 0
	return nil
}

// repeats reports whether the page was read before, so that its end is fixed.
func (s *search) repeats() bool { return len(s.Until) > 0 }

// walkSlot looks at the keys in [from, until) that are in the slot of from, and returns where the walk goes on. Its scan ends before
// the records of the values, so that it crosses none of their tombstones.
func (s *search) walkSlot(from, until []byte) (next []byte, err error) {
	tx, slot := s.tx, binary.BigEndian.Uint16(from)
	if kv.SectionSlot(tx.FirstSlot, slot) == slot {
		if sec, err := tx.Section(slot); err != nil || sec.Keys == 0 {
			return binary.BigEndian.AppendUint16(nil, uint16(kv.NextSection(int(slot)))), err
		}
	}
	_, next = kv.SlotBounds(slot, slot)
	if values := keyspace.ValuePrefix(slot, 0); bytes.Compare(values, until) < 0 {
		until = values
	}
	if bytes.Compare(from, until) >= 0 {
		return next, nil
	}
	err = tx.Scan(from, until, func(key, value []byte) (bool, error) {
		if isFull := s.page.Looked == maxPageKeys || s.nameBytes > maxPageBytes; isFull && !s.repeats() {
			next, s.page.InSlot = bytes.Clone(key), true
			return false, nil
		}
		name, _ := keyspace.ParseMetaKey(key)
		k, err := tx.Types.DecodeKey(name, value)
		if err != nil {
			return false, err
		}
		return true, s.look(k)
	})
	return next, err
}

// walkMoved looks at the streams that were renamed or copied after s.MovedAfter.
func (s *search) walkMoved() error {
	if s.page.Modified == s.MovedAfter {
		return nil // nothing has changed
	}
	var names []string
	var complete bool
	if s.tx.Moves != nil { // it is nil in a record
		names, complete = s.tx.Moves.After(s.MovedAfter)
	}
	if !complete {
		s.page.Forgotten = true
		return nil
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		k, err := s.tx.ReadKey([]byte(name))
		if err != nil {
			return err
		}
		if k == nil || k.Type != keyspace.TypeStream {
			continue // the stream has gone, or has moved on to another of the names
		}
		if err := s.look(k); err != nil {
			return err
		}
	}
	return nil
}

// look adds k to the page if it has remains.
func (s *search) look(k *keyspace.Key) error {
	s.page.Looked++
	s.nameBytes += len(k.Name)
	needsOrder := k.Expired(s.StartMS) && s.tx.Lapsed(k)
	if v, ok := k.Value.(purgeable); ok && !needsOrder {
		has, err := v.HasRemains(&s.tx.Tx)
		if has {
			s.page.Keys = append(s.page.Keys, remains.Key{Name: k.Name, Number: k.Number})
		}
		return err
	}
	var outdated tier.Outdated
	if h, isStream := k.Value.(*store.Head); isStream && !needsOrder {
		overdue, err := hasOverdueDeletions(s.tx, h, s.StartMS)
		if err != nil {
			return err
		}
		tokens, err := entries.HasExpiredIIDs(s.tx, h, s.StartMS)
		if err != nil {
			return err
		}
		if outdated, err = tier.FirstOutdated(s.tx, h, s.StartMS); err != nil {
			return err
		}
		needsOrder = s.hasDeletedEntries(h) || overdue || tokens || outdated.Idle
	}
	if needsOrder {
		s.page.Keys = append(s.page.Keys, remains.Key{Name: k.Name})
	} else if outdated.Object != "" {
		s.page.Keys = append(s.page.Keys, remains.Key{Name: k.Name, Object: outdated.Object})
	}
	return nil
}

// hasDeletedEntries reports whether h stores entries that were deleted before the first read of the page.
func (s *search) hasDeletedEntries(h *store.Head) bool {
	if h.Garbage.DueMS == 0 {
		return h.Trimmed.Count > 0 // from below level.EntryBlocks
	}
	return s.HorizonMS == 0 || h.Garbage.DueMS <= s.HorizonMS
}

// hasOverdueDeletions reports whether the duties of h have yet to finish a trim, or to delete entries that have expired by startMS.
// A draft and the copy in a mirror have no duties: their source says what is deleted.
func hasOverdueDeletions(tx *store.Tx, h *store.Head, startMS int64) (bool, error) {
	hasExpired := h.Ends.Count > 0 && h.Ends.First.AtMS <= startMS
	if overdue := hasExpired || len(h.Rests) > 0; !overdue || h.IsDraft() {
		return false, nil
	}
	mirror, err := partitions.CopiedBy(tx, h)
	return mirror == nil, err
}

// PurgeStatus returns the status of the shard for a purge, without its backlogs.
func (tx *Tx) PurgeStatus() (remains.Status, error) {
	sys, err := tx.System()
	if err != nil {
		return remains.Status{}, err
	}
	status := remains.Status{NowMS: tx.NowMS, Keys: sys.Keys, Tiered: sys.Tiered}
	status.GarbageMS, err = tier.LastGarbageMS(&tx.Tx)
	return status, err
}
