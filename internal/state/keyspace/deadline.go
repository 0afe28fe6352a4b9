package keyspace

import "millrace/kv"

// A name may have a deadline. The deadline is in the head, and in a system key that orders
// all deadlines of the section (drawn in keyspace/layout.go). From the deadline on, every command treats
// the name as missing: a write that meets it removes it, a read ignores it. Names that no
// command touches are removed by _EXPIRE. The shard's leader proposes it when Due says so,
// because a replica must not remove anything by its own clock.

// SetDeadline sets the deadline of h to atMS, which is in the future, or removes the
// deadline when atMS is zero. Only setDeadline and remove change a deadline.
func (tx *Tx) SetDeadline(h *Key, atMS int64) error {
	if atMS == h.ExpireAtMS {
		return nil
	}
	if err := tx.dropDeadline(h); err != nil || atMS == 0 {
		return err
	}
	h.ExpireAtMS = atMS
	tx.MarkDirty(h)
	return tx.AddTime(kv.SystemExpiry, h.Name, atMS)
}

// dropDeadline removes the deadline of h, if it has one.
func (tx *Tx) dropDeadline(h *Key) error {
	if h.ExpireAtMS == 0 {
		return nil
	}
	atMS := h.ExpireAtMS
	h.ExpireAtMS = 0
	tx.MarkDirty(h)
	return tx.DropTime(kv.SystemExpiry, h.Name, atMS)
}
