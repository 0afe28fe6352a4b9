package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/stream/protocol"
)

// A source that returns from a snapshot of its disks has lost writes. Once a stream has a newer entry, its head no longer shows that,
// and the lost entries look like deleted ones. But each shard counts its modifications, and only a loss lowers that count. So a
// mirror that sees it fall takes a new epoch. Each copy is then compared as in a failback, and what the source lacks is set aside.
//
// The counts are only in the leader's memory. Without them, pair.forgotten and pair.setBack still notice a loss in an idle stream.

var errSetback = errors.New("the source has lost writes, so all streams are compared again")

// noticeSetback returns errSetback, and renews the mirror, if a listing from a cursor on is older than an earlier one.
func (r *round) noticeSetback(ctx context.Context, cursor uint64, l listing) error {
	if r.Level() < level.MirrorsStartOver {
		return nil
	}
	if r.modified == nil {
		r.modified = make([]uint64, int(r.part.Last-r.part.First)+1)
	}
	first, last := protocol.CursorSlot(cursor), min(protocol.CursorSlot(l.next-1), r.part.Last)
	seen := r.modified[first-r.part.First : last-r.part.First+1]
	if r.fell = r.fell || l.modified < slices.Max(seen); r.fell {
		return cmp.Or(r.Note(ctx, r.part.Shard, op.MirrorRenew(r.part.Name, r.part.Epoch).Strings()...), errSetback)
	}
	for i := range seen {
		seen[i] = l.modified
	}
	return nil
}
