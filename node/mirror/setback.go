package mirror

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/stream/protocol"
)

// A source that returns from a snapshot of its disks has lost writes. Once a stream has a newer entry, its head no longer shows that,
// and the lost entries look like deleted ones. But each shard counts its modifications, and only a loss lowers that count. So a
// mirror that sees it fall takes a new epoch. Each copy is then compared as in a failback, and what the source lacks is set aside.
//
// A node knows only the counts that it has seen itself. Without them, pair.forgotten and pair.setBack still notice a loss in an idle stream.

var errSetback = errors.New("the source has lost writes, so all streams are compared again")

// sourceCounts has the counts of modifications that one mirror has seen at its source. It outlasts a pause, new addresses and splits.
type sourceCounts struct {
	mu    sync.Mutex
	slots [kv.Slots]slotCount
}

type slotCount struct {
	epoch    uint64 // of the mirror; a new one begins anew
	modified uint64
	fell     bool
}

// note stores the count of some slots, and reports whether it has ever fallen in this epoch.
func (c *sourceCounts) note(epoch uint64, first, last uint16, modified uint64) (fell bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for slot := first; slot <= last; slot++ {
		seen := c.slots[slot]
		c.slots[slot] = slotCount{epoch: epoch, modified: modified, fell: seen.epoch == epoch && (seen.fell || modified < seen.modified)}
		fell = fell || c.slots[slot].fell
	}
	return fell
}

// noticeSetback returns errSetback, and renews the mirror, if a listing from a cursor on is older than an earlier one.
func (r *round) noticeSetback(ctx context.Context, cursor uint64, l listing) error {
	first, last := protocol.CursorSlot(cursor), min(protocol.CursorSlot(l.next-1), r.part.Last)
	if r.Level() < level.MirrorsStartOver || !r.counts.note(r.part.Epoch, first, last, l.modified) {
		return nil
	}
	return cmp.Or(r.Note(ctx, r.part.Shard, op.MirrorRenew(r.part.Name, r.part.Epoch).Strings()...), errSetback)
}
