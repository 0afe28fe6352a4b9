package streams

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/resp"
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
func (tx *Tx) NoSpaceRefusal() *resp.Value {
	if tx.OutOfSpace {
		return &errNoSpace
	}
	return nil
}

// unmark returns the arguments of an XADD without the mark of op.WithoutSpace, and whether they had it.
func (tx *Tx) unmark(argv [][]byte) (_ [][]byte, marked bool) {
	if string(argv[2]) != op.NoSpaceMark || tx.Level < level.Four {
		return argv, false
	}
	return slices.Concat(argv[:2], argv[3:]), true
}

// refuseGrowth returns the refusal of the marked XADD a by the stream h, which may be missing, or nil. It makes the trim
// of a exact: with ~, most XADDs free nothing, and the stream would never get to the one that frees a chunk.
func (tx *Tx) refuseGrowth(h *Head, a *addArgs) (*resp.Value, error) {
	a.trim.approx = false
	if ok, err := tx.keepsSize(h, a); ok || err != nil {
		return nil, err
	}
	tx.OutOfSpace = true
	return &errNoSpace, nil
}

// keepsSize reports whether the trim of a, compaction or the policy of h makes room for a.
func (tx *Tx) keepsSize(h *Head, a *addArgs) (bool, error) {
	if h == nil || tx.mirroring || a.delay.dueMS(tx.NowMS) > tx.NowMS {
		return false, nil
	}
	if h.policy != nil {
		if err := tx.retainNow(h); err != nil || h.atMaxBytes(tx.Level) {
			return err == nil, err
		}
	}
	return tx.makesRoom(h, &write{entries: [][][]byte{a.words}, trim: a.trim, onDisk: true})
}

// atMaxBytes reports whether TRIM-MAXBYTES deletes local entries for new ones. That is so if it leaves no room for two more
// entries of average size. It is also so if the policy has trimmed the stream, and the room that it leaves is no more than a trim
// can make by deleting large entries. A stream above the limit has entries that the policy cannot delete.
func (h *Head) atMaxBytes(featureLevel uint8) bool {
	most, ok := h.policy.maxBytes.get()
	size := h.policy.sizes.bytes - min(h.spared.bytes, h.policy.sizes.bytes)
	switch {
	case !ok || !h.policy.sizes.complete() || h.hasCold() || size > most:
		return false
	case featureLevel >= level.CappedByCount && h.policy.trimmed > 0 && most-size <= maxTrimGap:
		return true
	}
	return h.Length > 0 && size+2*size/h.Length > most
}
