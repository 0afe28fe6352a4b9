package partitions

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A template has the options and the groups of a root. It travels in the plan of a change, and each new partition begins with it.

// maxTemplateBytes bounds the groups and options that a SCALE copies, because each child gets them in a record.
const maxTemplateBytes = 256 << 10

// templateOf returns the options and groups of the root h.
func templateOf(tx *store.Tx, h *store.Head) (protocol.StreamTemplate, error) {
	t := protocol.StreamTemplate{Options: OptionsOf(h), Expiring: retention.PassesOnExpiring(tx, h)}
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		copied := protocol.GroupTemplate{Name: g.Name, Delivered: g.Delivered, Ordered: g.Ordered(), Loans: g.Loans().Told()}
		if g.Retry != nil {
			copied.Rules = g.Retry.GroupRules
		}
		if l := g.Limits(); h.IsRoot() && tx.Level >= level.GroupLedger { // a shard that has yet to hear of the upgrade must take no share
			copied.Loans = protocol.Loans{protocol.OfMaxPending: {Lent: l.MaxPending}, protocol.OfRate: {Lent: l.Rate}}
		}
		t.Groups = append(t.Groups, copied)
	}
	return t, err
}

// OptionsOf returns the options that XCFGSET has given the stream h, without those that it has from stream-policies.
func OptionsOf(h *store.Head) protocol.StreamOptions {
	o := protocol.StreamOptions{Compacts: h.Compaction.Field != "", IDMPSeconds: h.IDMP.Seconds, IDMPSize: h.IDMP.MaxSize}
	if h.Policy != nil {
		o.Rules = h.Policy.Own
	}
	return o
}

// applyTemplate gives the new root or partition h the options and groups of t. since returns the last argument of copyGroup for each group.
func applyTemplate(tx *store.Tx, h *store.Head, t *protocol.StreamTemplate, since func(group int) uint64) error {
	err := setOptions(tx, h, t.Options)
	if t.Expiring {
		h.NoteExpiring()
		tx.Dirty(h)
	}
	for i := range t.Groups {
		err = keyspace.FirstError(err, copyGroup(tx, h, &t.Groups[i], since(i)))
	}
	return err
}

// setOptions gives the partition h the options of its root. Unlike XCFGSET it refuses nothing, although this
// shard may already have other stream-policies than that of the root.
func setOptions(tx *store.Tx, h *store.Head, o protocol.StreamOptions) error {
	field := ""
	if o.Compacts {
		field = string(h.Part.Field)
	}
	return SetStreamOptions(tx, h, o, field)
}

// SetStreamOptions gives any stream h the options o, and refuses nothing. h is then compacted by field, or not at all if field is empty.
func SetStreamOptions(tx *store.Tx, h *store.Head, o protocol.StreamOptions, field string) error {
	err := retention.CompactBy(tx, h, field)
	if err == nil && OptionsOf(h).Rules != o.Rules {
		p := h.Policy
		if p == nil {
			p = &store.Policy{}
		}
		p.Own = o.Rules
		err = tx.SetPolicy(h, p)
	}
	seconds, size := max(o.IDMPSeconds, protocol.MinIDMPSeconds), max(o.IDMPSize, protocol.MinIDMPSize)
	if m := &h.IDMP; err == nil && (m.Seconds != seconds || m.MaxSize != size) {
		m.Seconds, m.MaxSize = seconds, size
		err = entries.ForgetAllIIDs(tx, h)
	}
	return err
}

// copyGroup gives the new partition h a group of its root, which waits since the change with this number.
func copyGroup(tx *store.Tx, h *store.Head, t *protocol.GroupTemplate, number uint64) error {
	words := [][]byte{[]byte("XGROUP"), []byte("CREATE"), h.Name, t.Name, t.Delivered.Append(nil)}
	if t.Ordered {
		words = append(words, []byte("ORDERED"), h.Part.Field)
	}
	_, err := groups.RunXGroupCreate(tx, words)
	g, errGroup := tx.Group(h, t.Name)
	if g == nil || err != nil {
		return keyspace.FirstError(err, errGroup)
	}
	g.Wait.Since = number
	p := groups.NewRetryPolicy(t.Rules)
	if tx.Level < level.GroupLedger {
		p.Usage.Loans = t.Loans
	}
	return tx.SetRetry(h, g, p)
}
