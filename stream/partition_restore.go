package streams

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/rdb"
)

// RESTORE is the change that makes a partitioned stream from the drafts of its partitions (partition_draft.go):
//
//  1. INSPECT: each partition checks that its draft is whole and its name is free. A refusal up to here leaves all as it was.
//  2. CLEAR, only if the old value is a stream with other partitions: its root closes, and they are removed.
//  3. The root takes the place of the old value, with the layout, options and groups of a definition. It stays closed.
//  4. ADOPT: each draft takes the name of its partition, and stays closed. That fails only if a client has deleted a draft or
//     taken a name since INSPECT. Then DROP removes the stream, and the reply says that the old value is gone.
//  5. OPEN: the partitions open. If there is an origin, this step is its first LEND too (partition_loan.go).
//
// After a SCALE, a group in a new partition waits until the same group in the parent has delivered the older entries
// (partition_wait.go). The definition says which groups wait. At OPEN, each parent checks anew for every earlier SCALE whether its
// groups have come that far, and tells its children as soon as they have. So no child waits for ever, whatever a file claims.
// OPEN is a step of its own, because a child that does not exist yet would miss the message.

// Partitioning is the state of a partitioned stream that an rdb.Stream has no place for.
type Partitioning struct {
	// Layout has neither a number nor a version.
	Layout partition.Layout
	// Watermark is below all future IDs.
	Watermark  rdb.ID
	Partitions []Partition // an origin comes last
}

// Partition is one partition of a Partitioning.
type Partition struct {
	*rdb.Key          // its stream, without the retention, which is that of the root
	Cuts     []rdb.ID // one for each SCALE since it exists
	Waiting  []string // the groups that wait for its parent
	Stray    rdb.ID   // its last entry whose key belongs to another partition, or 0-0; an import finds it among the entries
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
		policy, _, _ := readDumpedPolicy(&root.Groups[i]) // SetRetry has written it
		t.groups = append(t.groups, groupTemplate{name: g.Name, delivered: ID(g.Delivered), ordered: g.Order != nil, rules: policy.groupRules})
	}
	watermark := ID(p.Watermark)
	for _, part := range p.Partitions {
		watermark = maxID(watermark, ID(part.Stream.Last))
	}
	b := t.append(wire.AppendBytes([]byte{definitionFormat}, p.Layout.Append(nil)))
	for i, part := range p.Partitions {
		a := adoption{token: token, pieces: pieces[i], watermark: watermark, family: familyHead{stray: ID(part.Stray), keyless: part.Stream.Counts.Keyless}, waits: make([]byte, waitsBytes)}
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
	case len(p.Partitions) != p.Layout.Holders():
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
	// maxDefinitionBytes leaves room for the rest of a plan in the command that carries the definition from step to step.
	maxDefinitionBytes = 2 << 20
	waitsBytes         = maxPartitionedGroups / 8
)

// decodeDefinition reads a definition, and reports whether it is valid. words has the encoded adoption of each partition.
func decodeDefinition(b []byte) (l *partition.Layout, t streamTemplate, words [][]byte, ok bool) {
	r := keyspace.NewReader(bytes.Clone(b))
	r.Require(r.U8() == definitionFormat && len(b) <= maxDefinitionBytes)
	l, err := partition.DecodeLayout(r.Bytes())
	if err != nil || l.Len() == 0 {
		return nil, t, nil, false
	}
	r.Require(len(l.Name) > 0 && len(l.Name) <= partition.MaxNameBytes && len(l.Field) > 0 && len(l.Field) <= partition.MaxFieldBytes)
	sizes := append(slices.Clone(l.Earlier), l.Len())
	for i, n := range l.Earlier {
		r.Require(n < sizes[i+1] && sizes[i+1]%n == 0)
	}
	if o := l.Origin; o != nil {
		inSlot := kv.Slot(l.OriginName()) == kv.Slot(l.Name)
		r.Require(inSlot && !o.Gone && o.CutMS < maxInt64 && o.Tickets <= maxOriginTickets)
	}
	t = readTemplate(&r)
	r.Require(!t.options.rules.hasLocal())
	for i, g := range t.groups {
		r.Require(command.CheckGroupNames(g.name) == nil && (i == 0 || bytes.Compare(t.groups[i-1].name, g.name) < 0))
		r.Require(g.loans == loans{})
	}
	for p := range l.Holders() {
		words = append(words, r.Bytes())
		_, ok := decodeAdoption(words[p], l, p)
		r.Require(ok)
	}
	return l, t, words, r.Done()
}

// adoption is the word of one partition in the steps INSPECT and ADOPT.
//
//	+-------------+---------+-----------+------------+-------------+
//	| token, with | pieces  | watermark | family:    | waits, with |
//	| its length  | uvarint | short ID  | familyHead | its length  |
//	+-------------+---------+-----------+------------+-------------+
type adoption struct {
	token     string // in the name of the draft
	pieces    uint64 // of the whole draft
	watermark ID
	family    familyHead // only cuts, stray and keyless
	waits     []byte     // a bit for each group of the template
}

func (a *adoption) append(b []byte) []byte {
	b = a.watermark.appendShort(binary.AppendUvarint(wire.AppendBytes(b, a.token), a.pieces))
	return wire.AppendBytes(a.family.append(b), a.waits)
}

// decodeAdoption reads the word of partition p of l, and reports whether it is valid.
func decodeAdoption(b []byte, l *partition.Layout, p int) (a adoption, ok bool) {
	r := keyspace.NewReader(b)
	a = adoption{token: string(r.Bytes()), pieces: r.Uvarint(), watermark: readShortID(&r), family: readFamily(&r), waits: r.Bytes()}
	a.family = familyHead{cuts: a.family.cuts, stray: a.family.stray, keyless: a.family.keyless}
	cuts, scales := a.family.cuts, 0
	for _, n := range l.Earlier {
		if p < n {
			scales++
		}
	}
	if l.HasOrigin() {
		r.Require(!a.watermark.Less(cutIn(l)))
	}
	if p == l.Len() {
		scales = 1
		r.Require(slices.Equal(cuts, []ID{cutIn(l)}))
	}
	r.Require(len(a.token) <= maxDraftToken && !strings.Contains(a.token, "{") && len(a.waits) == waitsBytes && a.watermark.MS <= maxInt64)
	r.Require(len(cuts) == scales && slices.IsSortedFunc(append(slices.Clone(cuts), a.watermark), ID.Compare))
	return a, r.Done()
}

var (
	errDefinition   = resp.Err("ERR the definition is damaged, or is that of another stream")
	errRestoreTaken = resp.Err("BUSYKEY the key exists; only REPLACE overwrites it")
	errRestoreRaced = resp.Err("TRYAGAIN The partitioned stream was changed meanwhile. The command was not done.")
	errDraftLacking = resp.Err("ERR the draft of a partition is missing or not whole, so the stream was not created")
)

// restoration is a parsed XPART RESTORE.
type restoration struct {
	layout    *partition.Layout
	template  streamTemplate
	adoptions [][]byte
	replace   bool
}

// parseRestore reads the words that follow RESTORE in a change of the stream name.
func (tx *Tx) parseRestore(name []byte, words [][]byte) (*restoration, *resp.Value) {
	replace := len(words) == 2 && command.IsWord(words[1], "REPLACE")
	if len(words) != 1 && !replace {
		return nil, &command.ErrSyntax
	}
	l, t, adoptions, ok := decodeDefinition(words[0])
	tooLow := func(g groupTemplate) bool { return tx.refuseOver(g.rules.limits, l.Len()) != nil }
	if !ok || !bytes.Equal(l.Name, name) || slices.ContainsFunc(t.groups, tooLow) {
		return nil, &errDefinition
	}
	return &restoration{l, t, adoptions, replace}, nil
}

// adoptionOf returns the word of partition p, for Tx.beginStep.
func (r *restoration) adoptionOf(p int) ([]byte, bool) { return r.adoptions[p], true }

// bareTemplate returns the template without the rules of its groups, because each draft has its own. Only KEY-PENDING stays, which tells a fair group.
func (r *restoration) bareTemplate() streamTemplate {
	t := streamTemplate{options: r.template.options, groups: slices.Clone(r.template.groups)}
	for i := range t.groups {
		t.groups[i].rules = groupRules{limits: groupLimits{keyPending: t.groups[i].rules.limits.keyPending}}
	}
	return t
}

// rootNumber returns the value number of h if it is a root, and otherwise 0.
func (h *Head) rootNumber() uint64 {
	if !h.isRoot() {
		return 0
	}
	return h.Number
}

// changeRestore begins XPART RESTORE with the step INSPECT. old is the value at the name, if there is one.
func (tx *Tx) changeRestore(old *Head, name []byte, words [][]byte) (resp.Value, error) {
	r, refusal := tx.parseRestore(name, words)
	if refusal != nil {
		return *refusal, nil
	}
	if old != nil && !r.replace || old.isPartition() {
		return errRestoreTaken, nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	r.layout.Number = old.rootNumber() // so that afterInspect notices another RESTORE, which may have used the drafts up
	c := &change{number: 1, members: []changeMember{{r.layout, r.bareTemplate()}}, reply: resp.OK}
	return tx.beginEarlyStep(c, stepInspect, words, r.adoptionOf)
}

// beginEarlyStep is beginStep before the new root exists. Only the root gets the client's words back, because they may be long.
func (tx *Tx) beginEarlyStep(c *change, step changeStep, words [][]byte, own func(p int) ([]byte, bool)) (resp.Value, error) {
	l, plan := c.layout(), c.encode()
	c.members[0].template, c.words = streamTemplate{}, words
	then := [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), c.encode()}
	return txn.Begin(&tx.Tx, l.Name, intent.Intent{Parts: stepParts(l, step, own), Tail: [][]byte{plan}, Then: then})
}

// afterInspect refuses a RESTORE, or begins to replace the old value. A missing draft is the last of its refusals, so that
// millrace import can ask for all others before it loads anything.
func (tx *Tx) afterInspect(c *change, replies []resp.Value) (resp.Value, error) {
	name := c.layout().Name
	r, refusal := tx.parseRestore(name, c.words)
	if refusal != nil || tx.Level < level.Four {
		return command.ErrSyntax, nil
	}
	old, err := tx.head(name)
	lacking := func(v resp.Value) bool { return bytes.Equal(v.Str, errDraftLacking.Str) }
	refused := slices.IndexFunc(replies, func(v resp.Value) bool { return v.IsErr() && !lacking(v) })
	switch {
	case err != nil:
		return resp.Value{}, err
	case old.rootNumber() != c.layout().Number, old.isRoot() && old.part.phase != phaseReady, slices.ContainsFunc(replies, replyLost):
		return errRestoreRaced, nil
	case old != nil && !r.replace || old.isPartition():
		return errRestoreTaken, nil
	case refused >= 0:
		return replies[refused], nil
	}
	var source *Head
	theirs := r.layout
	if old.isRoot() {
		if theirs, err = tx.layout(old); err == nil {
			source, err = tx.letterSource(old)
		}
	}
	lacksOrigin := false
	if source != nil && err == nil {
		var origin *Head
		origin, err = tx.originOf(source)
		lacksOrigin = origin != nil && !r.layout.HasOrigin()
	}
	if err == nil && r.template.options.compacts {
		refusal, err = tx.refuseCompacted(name, string(r.layout.Field), &policy{own: r.template.options.rules})
	}
	switch {
	case refusal != nil || err != nil:
		return keyspace.Refused(refusal, err)
	case source != nil && !sameSpread(r.layout, theirs):
		return resp.Err("ERR this stream takes the dead letters of '" + keyspace.InText(source.Name) + "', which has other partitions; delete that stream first"), nil
	case source != nil && lacksOrigin:
		return resp.Err("ERR this stream takes the dead letters of '" + keyspace.InText(source.Name) + "', which has entries from before its CONVERT; delete that stream first"), nil
	case slices.ContainsFunc(replies, lacking):
		return errDraftLacking, nil
	case sameSpread(r.layout, theirs): // ADOPT reaches all old partitions, and the letters of source find no gap
		return tx.beginAdopt(r, old != nil, source)
	}
	clearing := &change{reply: resp.OK}
	clearing.enlist(tx, old, theirs, phaseClosed)
	return tx.beginEarlyStep(clearing, stepClear, c.words, nil)
}

// beginAdopt creates the root, and begins the step ADOPT. source, which may be nil, sends its letters to the old value.
func (tx *Tx) beginAdopt(r *restoration, replaces bool, source *Head) (resp.Value, error) {
	h, err := tx.restoreRoot(r.layout, &r.template)
	if err != nil {
		return resp.Value{}, err
	}
	if source != nil {
		tx.setSource(h, source)
	}
	c := &change{reply: resp.OK}
	if replaces {
		c.words = [][]byte{[]byte("REPLACE")}
	}
	c.enlist(tx, h, r.layout, phaseClosed)
	c.members[0].template = r.bareTemplate()
	return tx.beginStep(c, stepAdopt, r.adoptionOf)
}

// restoreRoot creates the root of l in place of any value with its name. It completes l and t.
func (tx *Tx) restoreRoot(l *partition.Layout, t *streamTemplate) (*Head, error) {
	old, err := tx.Key(l.Name)
	if old != nil {
		err = tx.removeWithOrigin(old)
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
	switch i := slices.IndexFunc(replies, func(v resp.Value) bool { return v.IsErr() && !replyLost(v) }); {
	case tx.Level < level.Four:
		return command.ErrSyntax, nil
	case step == stepClear:
		r, refusal := tx.parseRestore(c.layout().Name, c.words)
		if refusal != nil {
			return *refusal, nil
		}
		return tx.beginAdopt(r, true, nil)
	case i >= 0 && step == stepAdopt:
		if c.reply = replies[i]; len(c.words) > 0 {
			c.reply = resp.Err(string(c.reply.Str) + "; the old value was removed")
		}
		return tx.beginStep(c, stepDrop, nil)
	case i >= 0: // the reply of an ADOPT was lost, and that ADOPT had failed
		c.reply = resp.Err("ERR a partition is missing, so the stream was not created, and any old value was removed")
		return tx.beginStep(c, stepDrop, nil)
	case step == stepOpen:
		return c.reply, tx.afterLend(c, roots[0], replies)
	}
	var err error
	if c.words, err = tx.borrowAll(roots[0]); err != nil {
		return resp.Value{}, err
	}
	return tx.beginStep(c, stepOpen, nil)
}

// applyRestoreStep does a step of a RESTORE in partition p.
func (tx *Tx) applyRestoreStep(c *change, step changeStep, p int, word []byte) (resp.Value, error) {
	switch {
	case tx.Level < level.Four:
		return command.ErrSyntax, nil
	case step == stepInspect:
		return tx.inspectDraft(c, p, word)
	case step == stepClear:
		return resp.OK, tx.eachSibling(c, p, func(h *Head, _ int) error { return tx.Remove(&h.Key) })
	case step == stepAdopt:
		return tx.adoptDraft(c, p, word)
	}
	h, err := tx.partitionAt(c.layout(), p)
	if h == nil {
		return errDraftLacking, err
	}
	excesses := resp.Null()
	if !h.isOrigin() {
		if excesses, err = tx.lend(h, c.words); err != nil {
			return resp.Value{}, err
		}
	}
	return excesses, tx.eachSibling(c, p, func(h *Head, _ int) error {
		groups, err := tx.listGroups(h)
		for _, g := range groups {
			g.wait.owedSince = h.part.change
			tx.setOwed(h, g, uint64(len(h.part.family.cuts)))
		}
		tx.setPhase(h, phaseReady)
		return keyspace.FirstError(err, tx.wake(h, tx.NowMS))
	})
}

// wholeDraft returns the draft of partition p with its groups in the order of the template, or nil if it is missing or not whole.
func (tx *Tx) wholeDraft(c *change, p int, a *adoption) (*Head, []*group, error) {
	l, t := c.layout(), &c.members[0].template
	h, err := tx.head(DraftName(a.token, l.NameOf(p)))
	if err != nil || !h.isDraft() || h.Fence != a.pieces || h.GroupCount != uint64(len(t.groups)) {
		return nil, nil, err
	}
	if p == l.Len() && h.sched.last > l.Origin.Tickets {
		return nil, nil, nil
	}
	groups := make([]*group, len(t.groups))
	for i, want := range t.groups {
		g, err := tx.group(h, want.name)
		if g == nil || g.ordered() != want.ordered || g.fair() != (want.rules.limits.keyPending != 0) || g.ordered() && !bytes.Equal(g.orderedBy(), l.Field) {
			return nil, nil, err
		}
		groups[i] = g
	}
	return h, groups, nil
}

// inspectDraft answers the refusal that adoptDraft would have. It prolongs the life of the draft, so that it lasts until then.
func (tx *Tx) inspectDraft(c *change, p int, word []byte) (resp.Value, error) {
	l := c.layout()
	a, ok := decodeAdoption(word, l, p)
	if !ok {
		return command.ErrSyntax, nil
	}
	if old, err := tx.head(l.NameOf(p)); err != nil || old != nil && !old.isPartition() {
		return keyspace.Refused(partitionNameTaken(l, p), err)
	}
	h, _, err := tx.wholeDraft(c, p, &a)
	if h == nil {
		return errDraftLacking, err
	}
	tx.Modify(&h.Key)
	return resp.OK, tx.SetDeadline(&h.Key, tx.NowMS+DraftLifeMS)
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
	h, groups, err := tx.wholeDraft(c, p, &a)
	if h == nil {
		return errDraftLacking, err
	}
	if tx.Level < level.CopiesKeepCounts {
		a.family.keyless = 0
	}
	part := &partHead{phase: phaseClosed, index: p, change: c.number, watermark: a.watermark, family: a.family}
	if len(l.Earlier) > 0 || l.HasOrigin() { // an ancestor may know an idempotent ID
		part.scaledMS = tx.NowMS
	}
	if p == l.Len() {
		part.index, part.keptUntilMS = partition.OriginNumber, tx.NowMS+DraftLifeMS
	} else if l.HasOrigin() {
		h.sched.last = max(h.sched.last, l.Origin.Tickets)
	}
	h.Fence, h.draft = 0, false
	if err := tx.SetDeadline(&h.Key, 0); err != nil {
		return resp.Value{}, err
	}
	if err := tx.RenameAs(&h.Key, l.NameOf(p), func() { h.setPart(part) }); err != nil {
		return resp.Value{}, err
	}
	isChild := l.IsChild(p)
	for i, g := range groups {
		if isChild && a.waits[i/8]&(1<<(i%8)) != 0 {
			g.wait.since = c.number
			tx.changedGroup(h, g)
		}
	}
	return resp.OK, keyspace.FirstError(tx.setLayout(h, l), tx.restorePolicy(h, t.options.rules), tx.setOptions(h, t.options))
}
