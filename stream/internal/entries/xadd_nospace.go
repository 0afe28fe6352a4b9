package entries

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// While its disks lack room, a leader marks XADDs with op.WithoutSpace, because only their run shows what they delete. A marked XADD
// passes if its stream is at a cap: it deletes a local entry, or TRIM-MAXBYTES keeps the stream from growing much. Otherwise its
// whole call is refused. For example, a stream has ten entries. XADD MAXLEN 10 passes, and XADD MAXLEN 11 is refused.
//
// At feature level 4, the XADD must free at least as many bytes as it adds.

var errNoSpace = resp.Err("NOSPACE The disks are nearly full, and the stream would grow. The command was not done.")

// maxTrimGap bounds how far below its TRIM-MAXBYTES a stream still counts as capped. It has room for the largest entry twice.
const maxTrimGap = 34 << 20

// NoSpaceRefusal returns the refusal of a call in which a marked XADD would have grown its stream, or nil.
func NoSpaceRefusal(tx *store.Tx) *resp.Value {
	if tx.OutOfSpace {
		return &errNoSpace
	}
	return nil
}

// UnmarkNoSpace returns the arguments of an XADD without the mark of op.WithoutSpace, and whether they had it.
func UnmarkNoSpace(tx *store.Tx, argv [][]byte) (_ [][]byte, marked bool) {
	if string(argv[2]) != op.NoSpaceMark || tx.Level < level.AddsWithoutSpace {
		return argv, false
	}
	return slices.Concat(argv[:2], argv[3:]), true
}

// refuseGrowth returns the refusal of the marked XADD a by the stream h, which may be missing, or nil. It makes the trim
// of a exact: with ~, most XADDs free nothing, and the stream would never get to the one that frees a chunk.
func refuseGrowth(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (*resp.Value, error) {
	a.Trim.Approx = false
	if ok, err := keepsSize(tx, h, a); ok || err != nil {
		return nil, err
	}
	tx.OutOfSpace = true
	return &errNoSpace, nil
}

// keepsSize reports whether the trim of a, compaction or the policy of h makes room for a.
func keepsSize(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (bool, error) {
	if h == nil || tx.Mirroring || a.Delay.DueMS(tx.NowMS) > tx.NowMS {
		return false, nil
	}
	if h.Policy != nil {
		if err := retention.RetainNow(tx, h); err != nil || atMaxBytes(h, tx.Level) {
			return err == nil, err
		}
	}
	return retention.MakesRoom(tx, h, &retention.Writes{Entries: [][][]byte{a.Words}, Trim: a.Trim, OnDisk: true})
}

// atMaxBytes reports whether TRIM-MAXBYTES deletes local entries for new ones. That is so if it leaves no room for two more
// entries of average size. It is also so if the policy has trimmed the stream, and the room that it leaves is no more than a trim
// can make by deleting large entries. A stream above the limit has entries that the policy cannot delete.
func atMaxBytes(h *store.Head, featureLevel uint8) bool {
	most, ok := h.Policy.MaxBytes.Get()
	size := h.Policy.Sizes.Bytes - min(h.Spared.Bytes, h.Policy.Sizes.Bytes)
	switch {
	case !ok || !h.Policy.Sizes.Complete() || h.HasCold() || size > most:
		return false
	case featureLevel >= level.CappedByCount && h.Policy.Trimmed > 0 && most-size <= maxTrimGap:
		return true
	}
	return h.Length > 0 && size+2*size/h.Length > most
}
