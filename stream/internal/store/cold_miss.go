package store

import (
	"errors"
	"fmt"
	"slices"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A command never waits for the bucket. A write sees only the loaded blocks (cold_load.go), which are the same on all
// replicas. If it needs another, it is undone and refused, the leader loads the block, and the caller repeats the
// command. A read also sees the blocks of its view, and returns a *cold.Miss.

// ErrCold is the refusal of a call that needs blocks which are not loaded.
// [State.Missed] names the blocks.
var ErrCold = resp.Err("TRYAGAIN the command needs cold entries, which are being loaded")

var (
	errTooCold      = resp.Err(fmt.Sprintf("%s: a write may load %d blocks, of %d MiB together", protocol.TextTooCold, maxCallColdBlocks, maxCallColdBytes>>20))
	errColdAtLevel3 = resp.Err(protocol.TextTooCold)
)

// IsTooCold reports whether a refusal of [Tx.RefuseMiss] is for too many blocks.
func IsTooCold(refusal *resp.Value) bool {
	return refusal == &errTooCold || refusal == &errColdAtLevel3
}

const (
	// maxCallColdBytes and maxCallColdBlocks bound the blocks of a call that misses. They are half of what a shard keeps
	// loaded, so that the last load does not drop the first.
	maxCallColdBytes  = maxLoadedBytes / 2
	maxCallColdBlocks = MaxLoadedBlocks / 2
	// wishBytes is how far the leader loads ahead of a group, in plain bytes.
	wishBytes = 2 << 20
	// maxWishes bounds the wishes of a State. Further ones are dropped, and their commands miss.
	maxWishes = 256
)

// Missed returns the blocks that the last write needs if its refusal was ErrCold, and otherwise nil.
func (s *State) Missed() *cold.Miss { return s.missed }

// Wishes returns and forgets the blocks that commands will need soon. Only the goroutine that applies may call it.
func (s *State) Wishes() []cold.Ref {
	wishes := s.wishes
	s.wishes = nil
	return wishes
}

// coldBlock returns a block, or nil if it is not at hand.
func (tx *Tx) coldBlock(ref cold.Ref) (b *cold.Block, err error) {
	if tx.State != nil {
		b, err = tx.loadedBlock(ref)
	} else {
		b, err = tx.viewedBlock(ref)
	}
	if b != nil && !tx.ColdUsed[ref] {
		if tx.ColdUsed == nil {
			tx.ColdUsed = make(map[cold.Ref]bool)
		}
		tx.ColdUsed[ref] = true
		tx.ColdBytes += int(ref.Plain)
		tx.blockBytes += int(ref.Plain)
	}
	return b, err
}

// Forgive reports whether err is a miss, and if so lets the call go on. In a write the leader will load the blocks.
// The caller must not have left a change half done.
func (tx *Tx) Forgive(err error) bool {
	m, ok := errors.AsType[*cold.Miss](err)
	if !ok {
		return false
	}
	tx.Missing = nil
	for _, ref := range m.Need {
		tx.wish(ref)
	}
	return true
}

func (tx *Tx) wish(ref cold.Ref) {
	if s := tx.State; s != nil && len(s.wishes) < maxWishes && !slices.Contains(s.wishes, ref) {
		s.wishes = append(s.wishes, ref)
	}
}

// wishAhead asks the leader to load the first blocks of h with entries from id on. It does nothing in a read.
func (tx *Tx) wishAhead(h *Head, id streamid.ID) error {
	if tx.State == nil || !h.IsCold(id) {
		return nil
	}
	loaded, err := tx.Loaded()
	c := tx.ColdIter(h, id, streamid.Max)
	if err != nil || !c.BlockFrom(id) {
		return keyspace.FirstError(err, c.Err)
	}
	for _, ref := range append([]cold.Ref{*c.Ref()}, c.further(+1, wishBytes)...) {
		if !loaded.Has[ref] {
			tx.wish(ref)
		}
	}
	return c.Err
}

// Miss returns the blocks without which the call must not succeed, or nil.
func (tx *Tx) Miss() *cold.Miss { return tx.Missing }

// MissNamed adds the blocks of the cold IDs among a command's arguments to the miss of the call, which must have one.
func (tx *Tx) MissNamed(argv [][]byte) error {
	h, m := tx.missHead, tx.Missing
	var ids []streamid.ID
	for _, word := range argv[2:] {
		if id, ok := protocol.ParseID(word, 0); ok && slices.Contains(word, '-') && h.IsCold(id) && !id.Less(h.First) {
			ids = append(ids, id)
		}
	}
	loaded, err := tx.Loaded()
	if err != nil || len(ids) == 0 {
		return err
	}
	slices.SortFunc(ids, streamid.ID.Compare)
	c := tx.ColdIter(h, streamid.ID{}, streamid.Max)
	for _, id := range ids {
		if len(m.Need) > maxCallColdBlocks || !c.RowFrom(id) {
			break
		}
		if ref := *c.Ref(); !c.Gaps.Has(id) && !loaded.Has[ref] && ref != m.Need[0] && ref != m.Need[len(m.Need)-1] {
			m.Need = append(m.Need, ref)
		}
	}
	return c.Err
}

// RefuseMiss returns the refusal of a call that has missed: ErrCold, or one for which IsTooCold holds. The caller undoes the call.
func (tx *Tx) RefuseMiss() (*resp.Value, error) {
	blocks, bytes := len(tx.ColdUsed)+len(tx.Missing.Need), tx.ColdBytes
	for _, ref := range tx.Missing.Need {
		bytes += int(ref.Plain)
	}
	if blocks > maxCallColdBlocks || bytes > maxCallColdBytes {
		return tx.Reworded(&errTooCold, &errColdAtLevel3), tx.closeSearches()
	}
	tx.State.missed = tx.Missing
	return &ErrCold, tx.closeSearches()
}

// IsMiss reports whether a command that has returned err has missed, and nothing worse.
func (tx *Tx) IsMiss(err error) bool {
	if tx.Missing == nil {
		return false
	}
	_, ok := errors.AsType[*cold.Miss](err)
	return ok || err == nil || errors.Is(err, keyspace.ErrOverspent)
}

// ColdWeight returns the bytes of the cold blocks that the call has used. Small blocks weigh more, because a call's number
// of blocks is bounded too.
func (tx *Tx) ColdWeight() int {
	return max(tx.ColdBytes, len(tx.ColdUsed)*(maxCallColdBytes/maxCallColdBlocks))
}

// WishUnread asks for the cold blocks that g reads next.
func (tx *Tx) WishUnread(h *Head, g *Group) error {
	if !h.HasCold() || g.Withholds() || !g.Delivered.Less(h.LastEntry) {
		return nil
	}
	return tx.wishAhead(h, streamid.Greater(streamid.Following(g.Delivered), h.First))
}

// ColdFrom reports whether a walk over the entries of h from id on begins among cold ones.
func (h *Head) ColdFrom(id streamid.ID) bool {
	return h.HasCold() && h.IsCold(streamid.Greater(id, h.First))
}
