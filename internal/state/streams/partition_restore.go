package streams

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/txn"
	"millrace/resp"
	"millrace/stream/rdb"
)

// RESTORE is the change that makes a partitioned stream from the drafts of its partitions (partition_draft.go):
//
//  1. The root is created with the layout, options and groups of a definition, and stays closed.
//  2. ADOPT: each draft takes the name of its partition, and stays closed. If one is not whole, DROP removes the stream.
//  3. OPEN: the partitions open. Each group of a parent now owes a release for all cuts, and pays those that it has passed.
//     This is a step of its own, because a child that does not exist yet would miss its release.
//
// The definition does not say what a parent owes. So a child that waits is always released, whatever a file claims.

// Partitioning is the state of a partitioned stream that an rdb.Stream has no place for.
type Partitioning struct {
	// Layout has neither a number nor a version.
	Layout partition.Layout
	// Watermark is below all future IDs.
	Watermark  rdb.ID
	Partitions []Partition
}

// Partition is one partition of a Partitioning.
type Partition struct {
	*rdb.Key          // its stream, without the retention, which is that of the root
	Cuts     []rdb.ID // one for each SCALE since it exists
	Waiting  []string // the groups that wait for its parent
}

// Definition returns the argument of XPART RESTORE. root has the options and groups, and pieces the number of pieces of each draft.
//
//	+--------+-------------+----------+------------------------------------------+
//	| u8 = 1 | layout, with| template | for each partition: an adoption, with    |
//	|        | its length  |          | its length                               |
//	+--------+-------------+----------+------------------------------------------+
func (p *Partitioning) Definition(root *rdb.Stream, token string, pieces []uint64) []byte {
	rules, _ := parseRules(root.Policy) // SetRetention has written them
	t := streamTemplate{options: streamOptions{rules: rules, compacts: len(root.Compact) > 0}}
	if m := root.IDMP; m != nil {
		t.options.idmpSeconds, t.options.idmpSize = m.Seconds, m.MaxSize
	}
	for i, g := range root.Groups {
		policy, _, _ := restoredPolicy(&root.Groups[i]) // SetRetry has written it
		t.groups = append(t.groups, groupTemplate{name: g.Name, delivered: ID(g.Delivered), ordered: g.Order != nil, rules: policy.groupRules})
	}
	watermark := ID(p.Watermark)
	for _, part := range p.Partitions {
		watermark = maxID(watermark, ID(part.Stream.Last))
	}
	b := t.append(wire.AppendBytes([]byte{definitionFormat}, p.Layout.Append(nil)))
	for i, part := range p.Partitions {
		a := adoption{token: token, pieces: pieces[i], watermark: watermark, waits: make([]byte, waitsBytes)}
		for _, cut := range part.Cuts {
			a.family.cuts = append(a.family.cuts, ID(cut))
		}
		for j, g := range root.Groups[:min(len(root.Groups), maxPartitionedGroups)] {
			if slices.Contains(part.Waiting, string(g.Name)) {
				a.waits[j/8] |= 1 << (j % 8)
			}
		}
		b = wire.AppendBytes(b, a.append(nil))
	}
	return b
}

// Check returns an error unless commands could have made a stream with this root and these partitions. It does not look at entries.
func (p *Partitioning) Check(root *rdb.Stream) error {
	otherField := func(field []byte) bool { return !bytes.Equal(field, p.Layout.Field) }
	same := func(a, b rdb.Group) bool {
		if a.Order == nil || b.Order == nil {
			return bytes.Equal(a.Name, b.Name) && a.Order == b.Order
		}
		return bytes.Equal(a.Name, b.Name) && !otherField(a.Order.Field) && !otherField(b.Order.Field)
	}
	_, _, _, ok := decodeDefinition(p.Definition(root, "", make([]uint64, len(p.Partitions))))
	switch {
	case len(p.Partitions) != p.Layout.Len():
		return errors.New("it does not have one partition for each salt")
	case slices.ContainsFunc(p.Partitions, func(part Partition) bool { return !slices.EqualFunc(root.Groups, part.Stream.Groups, same) }):
		return errors.New("a partition has other groups than its stream")
	case !ok || len(root.Compact) > 0 && otherField(root.Compact):
		return errors.New("no partitioned stream has this name, field, options, groups, earlier sizes and cuts")
	}
	return nil
}

const (
	definitionFormat = 1
	waitsBytes       = maxPartitionedGroups / 8
)

// decodeDefinition reads a definition, and reports whether it is valid. words has the encoded adoption of each partition.
func decodeDefinition(b []byte) (l *partition.Layout, t streamTemplate, words [][]byte, ok bool) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == definitionFormat)
	l, err := partition.DecodeLayout(r.Bytes())
	if err != nil || l.Len() == 0 {
		return nil, t, nil, false
	}
	r.Require(len(l.Name) > 0 && len(l.Name) <= partition.MaxNameBytes && len(l.Field) > 0 && len(l.Field) <= partition.MaxFieldBytes)
	sizes := append(slices.Clone(l.Earlier), l.Len())
	for i, n := range l.Earlier {
		r.Require(n < sizes[i+1] && sizes[i+1]%n == 0)
	}
	t = readTemplate(&r)
	r.Require(!t.options.rules.hasLocal())
	for i, g := range t.groups {
		r.Require(command.CheckGroupNames(g.name) == nil && (i == 0 || bytes.Compare(t.groups[i-1].name, g.name) < 0))
	}
	for p := range l.Len() {
		words = append(words, r.Bytes())
		_, ok := decodeAdoption(words[p], l, p)
		r.Require(ok)
	}
	return l, t, words, r.Done()
}

// adoption is the word of one partition in the step ADOPT.
//
//	+-------------+---------+-----------+------------+-------------+
//	| token, with | pieces  | watermark | family:    | waits, with |
//	| its length  | uvarint | short ID  | familyHead | its length  |
//	+-------------+---------+-----------+------------+-------------+
type adoption struct {
	token     string // in the name of the draft
	pieces    uint64 // of the whole draft
	watermark ID
	family    familyHead // only its cuts
	waits     []byte     // a bit for each group of the template
}

func (a *adoption) append(b []byte) []byte {
	b = a.watermark.appendShort(binary.AppendUvarint(wire.AppendBytes(b, a.token), a.pieces))
	return wire.AppendBytes(a.family.append(b), a.waits)
}

// decodeAdoption reads the word of partition p of l, and reports whether it is valid.
func decodeAdoption(b []byte, l *partition.Layout, p int) (a adoption, ok bool) {
	r := keyspace.NewReader(b)
	a = adoption{token: string(r.Bytes()), pieces: r.Uvarint(), watermark: readShortID(&r), family: familyHead{cuts: readFamily(&r).cuts}, waits: r.Bytes()}
	cuts, scales := a.family.cuts, 0
	for _, n := range l.Earlier {
		if p < n {
			scales++
		}
	}
	r.Require(len(a.token) <= maxDraftToken && !strings.Contains(a.token, "{") && len(a.waits) == waitsBytes && a.watermark.MS <= maxInt64)
	r.Require(len(cuts) == scales && slices.IsSortedFunc(append(slices.Clone(cuts), a.watermark), ID.Compare))
	return a, r.Done()
}

var (
	errDefinition   = resp.Err("ERR the definition is damaged, or is that of another stream")
	errRestoreTaken = resp.Err("BUSYKEY the key exists; only REPLACE overwrites it, and a partitioned stream only if it has the same partitions")
	errDraftLacking = resp.Err("ERR the draft of a partition is missing or not whole, so the stream was not created")
)

// changeRestore begins XPART RESTORE. old is the value at the name, if there is one, and theirs its layout.
func (tx *Tx) changeRestore(old *Head, theirs *partition.Layout, words [][]byte) (resp.Value, error) {
	replace := len(words) == 2 && command.IsWord(words[1], "REPLACE")
	if len(words) != 1 && !replace {
		return command.ErrSyntax, nil
	}
	l, t, adoptions, ok := decodeDefinition(words[0])
	if !ok || !bytes.Equal(l.Name, theirs.Name) {
		return errDefinition, nil
	}
	var source *Head
	refusal, err := txn.RefuseIfFull(&tx.Tx)
	if refusal == nil && err == nil && t.options.compacts {
		refusal, err = tx.refuseCompacted(l.Name, string(l.Field), &policy{own: t.options.rules})
	}
	if err == nil && old.isRoot() {
		source, err = tx.letterSource(old)
	}
	// The partitions of an old stream are replaced by those with the same names. No step would reach any others.
	switch otherSpread := old.isRoot() && !sameSpread(l, theirs); {
	case refusal != nil || err != nil:
		return keyspace.Refused(refusal, err)
	case otherSpread && source != nil:
		return resp.Err("ERR this stream takes the dead letters of '" + keyspace.InText(source.Name) + "', which has other partitions; delete that stream first"), nil
	case old != nil && !replace || otherSpread || old.isPartition():
		return errRestoreTaken, nil
	}
	h, err := tx.restoreRoot(l, &t)
	if err != nil {
		return resp.Value{}, err
	}
	if source != nil {
		tx.setSource(h, source)
	}
	c := &change{reply: resp.OK}
	c.enlist(tx, h, l, phaseClosed)
	for i := range t.groups {
		t.groups[i].rules = groupRules{} // each draft has its own
	}
	c.members[0].template = t
	return tx.beginStep(c, stepAdopt, func(p int) ([]byte, bool) { return adoptions[p], true })
}

// restoreRoot creates the root of l in place of any value with its name. It completes l and t.
func (tx *Tx) restoreRoot(l *partition.Layout, t *streamTemplate) (*Head, error) {
	old, err := tx.Key(l.Name)
	if old != nil {
		err = tx.Remove(old)
	}
	if err != nil {
		return nil, err
	}
	l.Version = uint64(len(l.Earlier)) + 1
	h, err := tx.createRoot(l)
	if err != nil {
		return nil, err
	}
	o := &t.options
	o.idmpSeconds, o.idmpSize = cmp.Or(o.idmpSeconds, h.IDMP.Seconds), cmp.Or(o.idmpSize, h.IDMP.MaxSize)
	err = tx.setOptions(h, *o)
	for i := range t.groups {
		t.groups[i].rules.deadLetter = "" // see dropDeadLetter
		err = keyspace.FirstError(err, tx.copyGroup(h, &t.groups[i], 0))
	}
	return h, err
}

// afterRestoreStep begins the next step of a RESTORE, or ends it.
func (tx *Tx) afterRestoreStep(c *change, step changeStep, roots []*Head, replies []resp.Value) (resp.Value, error) {
	switch i := slices.IndexFunc(replies, resp.Value.IsErr); {
	case tx.Level < level.Four:
		return command.ErrSyntax, nil
	case step == stepOpen:
		tx.endChange(roots...)
		return c.reply, nil
	case i >= 0:
		c.reply = replies[i]
		return tx.beginStep(c, stepDrop, nil)
	}
	return tx.beginStep(c, stepOpen, nil)
}

// applyRestoreStep does a step of a RESTORE in partition p.
func (tx *Tx) applyRestoreStep(c *change, step changeStep, p int, word []byte) (resp.Value, error) {
	switch {
	case tx.Level < level.Four:
		return command.ErrSyntax, nil
	case step == stepAdopt:
		return tx.adoptDraft(c, p, word)
	}
	return resp.OK, tx.eachSibling(c, p, func(h *Head, _ int) error {
		groups, err := tx.listGroups(h)
		for _, g := range groups {
			g.wait.owedSince = h.part.change
			tx.setOwed(h, g, uint64(len(h.part.family.cuts)))
		}
		tx.setPhase(h, phaseReady)
		return keyspace.FirstError(err, tx.wake(h, tx.NowMS))
	})
}

// adoptDraft turns a draft into partition p. It first removes the partition of a replaced stream, because DROP would not.
func (tx *Tx) adoptDraft(c *change, p int, word []byte) (resp.Value, error) {
	l, t := c.layout(), &c.members[0].template
	a, ok := decodeAdoption(word, l, p)
	if !ok {
		return command.ErrSyntax, nil
	}
	if refusal, err := tx.freePartitionName(l, p); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h, err := tx.head(DraftName(a.token, l.NameOf(p)))
	if err != nil || !tx.isDraft(h) || h.Fence != a.pieces || h.GroupCount != uint64(len(t.groups)) {
		return errDraftLacking, err
	}
	groups := make([]*group, len(t.groups))
	for i, want := range t.groups {
		g, err := tx.group(h, want.name)
		if g == nil || g.ordered() != want.ordered || g.ordered() && !bytes.Equal(g.orderedBy(), l.Field) {
			return errDraftLacking, err
		}
		groups[i] = g
	}
	part := &partHead{phase: phaseClosed, index: p, change: c.number, watermark: a.watermark, family: a.family}
	if len(l.Earlier) > 0 { // an ancestor may know an idempotent ID
		part.scaledMS = tx.NowMS
	}
	h.Fence = 0
	if err := tx.SetDeadline(&h.Key, 0); err != nil {
		return resp.Value{}, err
	}
	if err := tx.RenameAs(&h.Key, l.NameOf(p), func() { h.setPart(part) }); err != nil {
		return resp.Value{}, err
	}
	_, isChild := l.Parent(p)
	for i, g := range groups {
		if isChild && a.waits[i/8]&(1<<(i%8)) != 0 {
			g.wait.since = c.number
			tx.changedGroup(h, g)
		}
	}
	return resp.OK, keyspace.FirstError(tx.setLayout(h, l), tx.restorePolicy(h, t.options.rules), tx.setOptions(h, t.options))
}
