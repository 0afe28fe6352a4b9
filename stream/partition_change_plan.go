package streams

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
)

// changeStep names a step of a change. The words are stored in intents.
type changeStep string

const (
	stepCreate  changeStep = "CREATE"  // create the partitions
	stepDrop    changeStep = "DROP"    // remove them
	stepCommand changeStep = "COMMAND" // run an XGROUP or an XCFGSET
	stepCheck   changeStep = "CHECK"   // ask whether their entries allow an XCFGSET; see partition_change_check.go
	stepLocate  changeStep = "LOCATE"  // ask whether an XGROUP SETID goes backwards; see partition_rewind.go
	// The steps of SCALE; see partition_scale.go.
	stepPrepare changeStep = "PREPARE"
	stepCancel  changeStep = "CANCEL"
	stepCut     changeStep = "CUT"
	stepStart   changeStep = "START"
	// The steps of RESTORE; see partition_restore.go.
	stepInspect changeStep = "INSPECT"
	stepClear   changeStep = "CLEAR"
	stepAdopt   changeStep = "ADOPT"
	stepOpen    changeStep = "OPEN"
	// The steps of CONVERT, and the one in which an origin retires; see partition_convert.go and partition_origin.go.
	stepReserve changeStep = "RESERVE"
	stepSeed    changeStep = "SEED"
	stepInherit changeStep = "INHERIT"
	// stepLend is begun by an origin too; see partition_loan.go.
	stepLend changeStep = "LEND"
	// These are begun by a partition, and are no part of a change; see partition_wait.go, partition_hold.go and partition_relay.go.
	stepRelease changeStep = "RELEASE"
	stepHold    changeStep = "HOLD"
	stepKeys    changeStep = "KEYS"
	// These are begun by a root, and are no part of a change either; see partition_declare.go.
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
	layout   *partition.Layout // as it will be after the change
	template streamTemplate    // empty unless the next step needs it
}

const changeFormat = 1

// layout returns the layout of the stream at whose root the steps run.
func (c *change) layout() *partition.Layout { return c.members[0].layout }

// enlist makes the root h a member of c, so that it takes no other change.
func (c *change) enlist(tx *Tx, h *Head, l *partition.Layout, phase partPhase) {
	c.number = max(c.number, h.part.change+1)
	c.members = append(c.members, changeMember{layout: l})
	h.part.change = c.number
	tx.setPhase(h, phase)
}

func (c *change) encode() []byte {
	b := keyspace.AppendUvarints([]byte{changeFormat}, c.number, uint64(len(c.members)))
	for _, m := range c.members {
		b = m.template.append(wire.AppendBytes(b, m.layout.Append(nil)))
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
		c.members = append(c.members, changeMember{l, readTemplate(&r)})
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
	if l.Len() == 0 || len(l.Name) > partition.MaxNameBytes || len(l.Earlier) > maxCuts {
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
func (tx *Tx) beginStep(c *change, step changeStep, own func(p int) ([]byte, bool)) (resp.Value, error) {
	l, plan := c.layout(), c.encode()
	for i := range c.members {
		c.members[i].template = streamTemplate{} // the root has no use for it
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

// streamTemplate is what a new partition gets from its root.
//
//	+-----------------+--------------+---------------------------------+------------------------------------+
//	| rules, with     | compacts,    | IDMP-DURATION, IDMP-MAXSIZE:    | n, and then for each group: name,  |
//	| their length    | u8           | uvarints                        | short ID, ordered u8, groupRules   |
//	+-----------------+--------------+---------------------------------+------------------------------------+
//
// From level 4 on, templateExpiring may be added to compacts.
type streamTemplate struct {
	options  streamOptions
	groups   []groupTemplate
	expiring bool // see localHead
}

const templateCompacts, templateExpiring = 1, 2

// streamOptions are the values that XCFGSET sets.
type streamOptions struct {
	rules                 ruleSet
	compacts              bool // by the partition field
	idmpSeconds, idmpSize uint64
}

type groupTemplate struct {
	name      []byte
	delivered ID
	ordered   bool // or fair, by the partition field
	rules     groupRules
	loans     loans // stored only if the rules have limits
}

func (t *streamTemplate) append(b []byte) []byte {
	o := &t.options
	b = wire.AppendBool(wire.AppendBytes(b, o.rules.append(nil)), o.compacts)
	if t.expiring {
		b[len(b)-1] += templateExpiring
	}
	b = binary.AppendUvarint(keyspace.AppendUvarints(b, o.idmpSeconds, o.idmpSize), uint64(len(t.groups)))
	for _, g := range t.groups {
		b = g.rules.append(wire.AppendBool(g.delivered.appendShort(wire.AppendBytes(b, g.name)), g.ordered))
		if !g.rules.limits.none() {
			b = g.loans.append(b)
		}
	}
	return b
}

func readTemplate(r *keyspace.Reader) (t streamTemplate) {
	rules, ok := parseRules(r.Bytes())
	flags := r.U8()
	r.Require(flags <= templateCompacts+templateExpiring)
	t.options, t.expiring = streamOptions{rules, flags&templateCompacts != 0, r.Uvarint(), r.Uvarint()}, flags&templateExpiring != 0
	n := r.Uvarint()
	r.Require(ok && t.options.idmpSeconds <= MaxIDMPSeconds && t.options.idmpSize <= MaxIDMPSize && n <= maxPartitionedGroups)
	for ; n > 0 && !r.Bad; n-- {
		g := groupTemplate{name: r.Bytes(), delivered: readShortID(r), ordered: r.Bool(), rules: readGroupRules(r)}
		if !g.rules.limits.none() {
			g.loans = readLoans(r)
		}
		r.Require(len(g.name) <= partition.MaxNameBytes && g.rules.valid() && g.rules.filterRefusal() == nil)
		r.Require(g.ordered || g.rules.limits.keyPending == 0)
		t.groups = append(t.groups, g)
	}
	return t
}

func optionsOf(h *Head) streamOptions {
	o := streamOptions{compacts: h.compaction.field != "", idmpSeconds: h.IDMP.Seconds, idmpSize: h.IDMP.MaxSize}
	if h.policy != nil {
		o.rules = h.policy.own
	}
	return o
}

// templateOf returns the options and groups of the root h.
func (tx *Tx) templateOf(h *Head) (streamTemplate, error) {
	t := streamTemplate{options: optionsOf(h), expiring: tx.passesOnExpiring(h)}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		copied := groupTemplate{name: g.name, delivered: g.delivered, ordered: g.ordered(), loans: g.loans().told()}
		if g.retry != nil {
			copied.rules = g.retry.groupRules
		}
		if l := g.limits(); h.isRoot() && tx.Level >= level.GroupLedger { // a shard that has yet to hear of the upgrade must take no share
			copied.loans = loans{ofMaxPending: {lent: l.maxPending}, ofRate: {lent: l.rate}}
		}
		t.groups = append(t.groups, copied)
	}
	return t, err
}

// setOptions gives the partition h the options of its root. Unlike XCFGSET it refuses nothing, although this
// shard may already have other stream-policies than that of the root.
func (tx *Tx) setOptions(h *Head, o streamOptions) error {
	field := ""
	if o.compacts {
		field = string(h.part.field)
	}
	return tx.setOptionsBy(h, o, field)
}

// setOptionsBy is setOptions for any stream, which is to be compacted by a field, or not if that is empty.
func (tx *Tx) setOptionsBy(h *Head, o streamOptions, field string) error {
	err := tx.compactBy(h, field)
	if err == nil && optionsOf(h).rules != o.rules {
		p := h.policy
		if p == nil {
			p = &policy{}
		}
		p.own = o.rules
		err = tx.setPolicy(h, p)
	}
	seconds, size := max(o.idmpSeconds, MinIDMPSeconds), max(o.idmpSize, MinIDMPSize)
	if m := &h.IDMP; err == nil && (m.Seconds != seconds || m.MaxSize != size) {
		m.Seconds, m.MaxSize = seconds, size
		err = tx.forgetAllIIDs(h)
	}
	return err
}

// applyTemplate gives the new root or partition h the options and groups of t. since returns the last argument of copyGroup for each group.
func (tx *Tx) applyTemplate(h *Head, t *streamTemplate, since func(group int) uint64) error {
	err := tx.setOptions(h, t.options)
	if t.expiring {
		h.noteExpiring()
		tx.dirty(h)
	}
	for i := range t.groups {
		err = keyspace.FirstError(err, tx.copyGroup(h, &t.groups[i], since(i)))
	}
	return err
}

// copyGroup gives the new partition h a group of its root, which waits since the change with this number.
func (tx *Tx) copyGroup(h *Head, t *groupTemplate, number uint64) error {
	words := [][]byte{[]byte("XGROUP"), []byte("CREATE"), h.Name, t.name, t.delivered.Append(nil)}
	if t.ordered {
		words = append(words, []byte("ORDERED"), h.part.field)
	}
	_, err := runXGroupCreate(tx, words)
	g, errGroup := tx.group(h, t.name)
	if g == nil || err != nil {
		return keyspace.FirstError(err, errGroup)
	}
	g.wait.since = number
	p := newRetryPolicy(t.rules)
	if tx.Level < level.GroupLedger {
		p.usage.loans = t.loans
	}
	return tx.setRetry(h, g, p)
}
