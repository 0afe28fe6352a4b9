package streams

import (
	"encoding/binary"

	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
)

// streamTemplate is what a new partition gets from its root.
//
//	+-----------------+--------------+---------------------------------+------------------------------------+
//	| rules, with     | compacts,    | IDMP-DURATION, IDMP-MAXSIZE:    | n, and then for each group: name,  |
//	| their length    | u8           | uvarints                        | short ID, ordered u8, groupRules   |
//	+-----------------+--------------+---------------------------------+------------------------------------+
type streamTemplate struct {
	options streamOptions
	groups  []groupTemplate
}

// streamOptions are the values that XCFGSET sets.
type streamOptions struct {
	rules                 ruleSet
	compacts              bool // by the partition field
	idmpSeconds, idmpSize uint64
}

type groupTemplate struct {
	name      []byte
	delivered ID
	ordered   bool // by the partition field
	rules     groupRules
}

func (t *streamTemplate) append(b []byte) []byte {
	o := &t.options
	b = wire.AppendBool(wire.AppendBytes(b, o.rules.append(nil)), o.compacts)
	b = binary.AppendUvarint(keyspace.AppendUvarints(b, o.idmpSeconds, o.idmpSize), uint64(len(t.groups)))
	for _, g := range t.groups {
		b = g.rules.append(wire.AppendBool(g.delivered.appendShort(wire.AppendBytes(b, g.name)), g.ordered))
	}
	return b
}

func readTemplate(r *keyspace.Reader) (t streamTemplate) {
	rules, ok := parseRules(r.Bytes())
	t.options = streamOptions{rules, r.Bool(), r.Uvarint(), r.Uvarint()}
	n := r.Uvarint()
	r.Require(ok && t.options.idmpSeconds <= MaxIDMPSeconds && t.options.idmpSize <= MaxIDMPSize && n <= maxPartitionedGroups)
	for ; n > 0 && !r.Bad; n-- {
		g := groupTemplate{r.Bytes(), readShortID(r), r.Bool(), readGroupRules(r)}
		r.Require(len(g.name) <= partition.MaxNameBytes && g.rules.valid() && g.rules.filterRefusal() == nil)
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
	t := streamTemplate{options: optionsOf(h)}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		copied := groupTemplate{name: g.name, delivered: g.delivered, ordered: g.ordered()}
		if g.retry != nil {
			copied.rules = g.retry.groupRules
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
	return tx.setRetry(h, g, newRetryPolicy(t.rules))
}
