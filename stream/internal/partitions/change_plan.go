package partitions

import (
	"bytes"
	"encoding/binary"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// changeStep names a step of a change. The words are stored in intents.
type changeStep string

const (
	stepCreate  changeStep = "CREATE"  // create the partitions
	stepDrop    changeStep = "DROP"    // remove them
	stepCommand changeStep = "COMMAND" // run an XGROUP or an XCFGSET
	stepCheck   changeStep = "CHECK"   // ask whether their entries allow an XCFGSET; see change_check.go
	stepLocate  changeStep = "LOCATE"  // ask whether an XGROUP SETID goes backwards; see rewind.go
	// The steps of SCALE; see scale.go.
	stepPrepare changeStep = "PREPARE"
	stepCancel  changeStep = "CANCEL"
	stepCut     changeStep = "CUT"
	stepStart   changeStep = "START"
	// The steps of RESTORE; see restore.go.
	stepInspect changeStep = "INSPECT"
	stepClear   changeStep = "CLEAR"
	stepAdopt   changeStep = "ADOPT"
	stepOpen    changeStep = "OPEN"
	// The steps of CONVERT, and the one in which an origin retires; see convert.go and origin.go.
	stepReserve changeStep = "RESERVE"
	stepSeed    changeStep = "SEED"
	stepInherit changeStep = "INHERIT"
	// stepLend is begun by an origin too; see loan.go.
	stepLend changeStep = "LEND"
	// These are begun by a partition, and are no part of a change; see wait.go, hold.go and relay.go.
	stepRelease changeStep = "RELEASE"
	stepHold    changeStep = "HOLD"
	stepKeys    changeStep = "KEYS"
	// These are begun by a root, and are no part of a change either; see declare.go.
	stepConsumer changeStep = "CONSUMER"
	stepResume   changeStep = "RESUME"
)

// reach returns the number of holders of l that can have a part in the step. Where a step leaves the origin out, the root sees to
// that itself, because both share a slot.
func (s changeStep) reach(l *partition.Layout) int {
	switch s {
	case stepDrop, stepCommand, stepConsumer, stepResume, stepCheck, stepLocate, stepInspect, stepClear, stepAdopt, stepOpen:
		return l.Holders()
	}
	return l.Len()
}

// change is the plan of a change: all that its steps need to know. It travels in the intents as one word.
//
//	+--------+---------+--------------------------------+-----------------------+------------------+
//	| u8 = 1 | number  | n, and then for each member:   | n, and then n words,  | reply in RESP2,  |
//	|        | uvarint | layout with length, template   | each with its length  | with its length  |
//	+--------+---------+--------------------------------+-----------------------+------------------+
type change struct {
	number uint64 // rises with each change of a stream
	// members are the streams that change. Only SCALE and CONVERT have more than one. All have the same salts, so that their
	// partitions with the same number share a slot.
	members []changeMember
	words   [][]byte   // of the client's XGROUP, XCFGSET or RESTORE
	reply   resp.Value // that the client gets, as far as it is known
}

type changeMember struct {
	layout   *partition.Layout       // as it will be after the change
	template protocol.StreamTemplate // empty unless the next step needs it
}

const changeFormat = 1

// layout returns the layout of the stream at whose root the steps run.
func (c *change) layout() *partition.Layout { return c.members[0].layout }

// enlist makes the root h a member of c, so that it takes no other change.
func (c *change) enlist(tx *store.Tx, h *store.Head, l *partition.Layout, phase store.PartPhase) {
	c.number = max(c.number, h.Part.Change+1)
	c.members = append(c.members, changeMember{layout: l})
	h.Part.Change = c.number
	setPhase(tx, h, phase)
}

func (c *change) encode() []byte {
	b := keyspace.AppendUvarints([]byte{changeFormat}, c.number, uint64(len(c.members)))
	for _, m := range c.members {
		b = m.template.Append(wire.AppendBytes(b, m.layout.Append(nil)))
	}
	b = binary.AppendUvarint(b, uint64(len(c.words)))
	for _, word := range c.words {
		b = wire.AppendBytes(b, word)
	}
	return wire.AppendBytes(b, resp.Encode(c.reply, 2))
}

// decodeChange reads a plan, and reports whether a root could have made it.
func decodeChange(b []byte) (*change, bool) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == changeFormat)
	c := &change{number: r.Uvarint()}
	n := r.Uvarint()
	r.Require(n >= 1 && n <= maxFamily && c.number > 0)
	for ; n > 0 && !r.Bad; n-- {
		l, err := partition.DecodeLayout(r.Bytes())
		if err != nil || !c.takes(l) {
			return nil, false
		}
		c.members = append(c.members, changeMember{l, protocol.ReadTemplate(&r)})
	}
	for n = r.Uvarint(); n > 0 && !r.Bad; n-- {
		c.words = append(c.words, r.Bytes())
	}
	reply, _, err := resp.ParseValue(r.Bytes())
	c.reply = reply
	return c, err == nil && r.Done()
}

// takes reports whether l can be the next member of c.
func (c *change) takes(l *partition.Layout) bool {
	if l.Len() == 0 || len(l.Name) > partition.MaxNameBytes || len(l.Earlier) > protocol.MaxCuts {
		return false
	}
	for _, m := range c.members {
		if !sameSpread(m.layout, l) || bytes.Equal(m.layout.Name, l.Name) || kv.Slot(m.layout.Name) != kv.Slot(l.Name) {
			return false
		}
	}
	return true
}

// beginStep begins a step of c. own returns the word that only partition p gets, and whether p takes part; if own is nil, all do.
func beginStep(tx *store.Tx, c *change, step changeStep, own func(p int) ([]byte, bool)) (resp.Value, error) {
	l, plan := c.layout(), c.encode()
	for i := range c.members {
		c.members[i].template = protocol.StreamTemplate{} // the root has no use for it
	}
	in := intent.Intent{
		Parts: stepParts(l, step, own),
		Tail:  [][]byte{plan},
		Then:  [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), c.encode()},
	}
	return txn.Begin(&tx.Tx, l.Name, in)
}

// stepParts returns the parts of a step. Each has one command, so that it can make its part wait.
func stepParts(l *partition.Layout, step changeStep, own func(p int) ([]byte, bool)) (parts []intent.Part) {
	for p := range step.reach(l) {
		word, ok := []byte{}, true
		if own != nil {
			word, ok = own(p)
		}
		if ok {
			name := l.NameOf(p)
			parts = append(parts, intent.Part{Slot: kv.Slot(name), Cmds: [][][]byte{{[]byte("_XAPPLY"), name, []byte(step), word}}})
		}
	}
	return parts
}

func OptionsOf(h *store.Head) protocol.StreamOptions {
	o := protocol.StreamOptions{Compacts: h.Compaction.Field != "", IDMPSeconds: h.IDMP.Seconds, IDMPSize: h.IDMP.MaxSize}
	if h.Policy != nil {
		o.Rules = h.Policy.Own
	}
	return o
}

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

// setOptions gives the partition h the options of its root. Unlike XCFGSET it refuses nothing, although this
// shard may already have other stream-policies than that of the root.
func setOptions(tx *store.Tx, h *store.Head, o protocol.StreamOptions) error {
	field := ""
	if o.Compacts {
		field = string(h.Part.Field)
	}
	return SetStreamOptions(tx, h, o, field)
}

// SetStreamOptions is setOptions for any stream, which is to be compacted by a field, or not if that is empty.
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
