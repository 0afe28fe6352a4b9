package partitions

import (
	"bytes"
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// RESTORE is the change that makes a partitioned stream from the drafts of its partitions (draft.go):
//
//  1. INSPECT: each partition checks that its draft is whole and its name is free. A refusal up to here leaves all as it was.
//  2. CLEAR, only if the old value is a stream with other partitions: its root closes, and they are removed.
//  3. The root takes the place of the old value, with the layout, options and groups of a definition. It stays closed.
//  4. ADOPT: each draft takes the name of its partition, and stays closed. That fails only if a client has deleted a draft or
//     taken a name since INSPECT. Then DROP removes the stream, and the reply says that the old value is gone.
//  5. OPEN: the partitions open. If there is an origin, this step is its first LEND too (loan.go).
//
// After a SCALE, a group in a new partition waits until the same group in the parent has delivered the older entries
// (wait.go). The definition says which groups wait. At OPEN, each parent checks anew for every earlier SCALE whether its
// groups have come that far, and tells its children as soon as they have. So no child waits for ever, whatever a file claims.
// OPEN is a step of its own, because a child that does not exist yet would miss the message.

var (
	errDefinition   = resp.Err("ERR the definition is damaged, or is that of another stream")
	errRestoreRaced = resp.Err("TRYAGAIN The partitioned stream was changed meanwhile. The command was not done.")
	errDraftLacking = resp.Err("ERR the draft of a partition is missing or not whole, so the stream was not created")
)

// restoration is a parsed XPART RESTORE.
type restoration struct {
	layout    *partition.Layout
	template  protocol.StreamTemplate
	adoptions [][]byte
	replace   bool
}

// parseRestore reads the words that follow RESTORE in a change of the stream name.
func parseRestore(tx *store.Tx, name []byte, words [][]byte) (*restoration, *resp.Value) {
	replace := len(words) == 2 && command.IsWord(words[1], "REPLACE")
	if len(words) != 1 && !replace {
		return nil, &command.ErrSyntax
	}
	l, t, adoptions, ok := protocol.DecodeDefinition(words[0])
	tooLow := func(g protocol.GroupTemplate) bool {
		return groups.RefuseLimitsOver(tx, g.Rules.Limits, l.Len()) != nil
	}
	lacksLevel := t.Options.Rules.EmptyMS != 0 && tx.Level < level.EmptyStreamsGo
	if !ok || lacksLevel || !bytes.Equal(l.Name, name) || slices.ContainsFunc(t.Groups, tooLow) {
		return nil, &errDefinition
	}
	return &restoration{l, t, adoptions, replace}, nil
}

// adoptionOf returns the word of partition p, for beginStep.
func (r *restoration) adoptionOf(p int) ([]byte, bool) { return r.adoptions[p], true }

// bareTemplate returns the template without the rules of its groups, because each draft has its own. Only KEY-PENDING stays, which tells a fair group.
func (r *restoration) bareTemplate() protocol.StreamTemplate {
	t := protocol.StreamTemplate{Options: r.template.Options, Groups: slices.Clone(r.template.Groups)}
	for i := range t.Groups {
		t.Groups[i].Rules = protocol.GroupRules{Limits: protocol.GroupLimits{KeyPending: t.Groups[i].Rules.Limits.KeyPending}}
	}
	return t
}

// changeRestore begins XPART RESTORE with the step INSPECT. old is the value at the name, if there is one.
func changeRestore(tx *store.Tx, old *store.Head, name []byte, words [][]byte) (resp.Value, error) {
	r, refusal := parseRestore(tx, name, words)
	if refusal != nil {
		return *refusal, nil
	}
	if old != nil && !r.replace || old.IsPartition() {
		return dump.ErrRestoreTaken, nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	r.layout.Number = rootNumber(old) // so that afterInspect notices another RESTORE, which may have used the drafts up
	c := &change{number: 1, members: []changeMember{{r.layout, r.bareTemplate()}}, reply: resp.OK}
	return beginEarlyStep(tx, c, stepInspect, words, r.adoptionOf)
}

// beginEarlyStep is beginStep before the new root exists. Only the root gets the client's words back, because they may be long.
func beginEarlyStep(tx *store.Tx, c *change, step changeStep, words [][]byte, own func(p int) ([]byte, bool)) (resp.Value, error) {
	l, plan := c.layout(), c.encode()
	c.members[0].template, c.words = protocol.StreamTemplate{}, words
	then := [][]byte{[]byte("_XSTEP"), l.Name, []byte(step), c.encode()}
	return txn.Begin(&tx.Tx, l.Name, intent.Intent{Parts: stepParts(l, step, own), Tail: [][]byte{plan}, Then: then})
}

// afterInspect refuses a RESTORE, or begins to replace the old value. A missing draft is the last of its refusals, so that
// millrace import can ask for all others before it loads anything.
func afterInspect(tx *store.Tx, c *change, replies []resp.Value) (resp.Value, error) {
	name := c.layout().Name
	r, refusal := parseRestore(tx, name, c.words)
	if refusal != nil || tx.Level < level.PartitionedImports {
		return command.ErrSyntax, nil
	}
	old, err := tx.Head(name)
	lacking := func(v resp.Value) bool { return bytes.Equal(v.Str, errDraftLacking.Str) }
	refused := slices.IndexFunc(replies, func(v resp.Value) bool { return v.IsErr() && !lacking(v) })
	switch {
	case err != nil:
		return resp.Value{}, err
	case rootNumber(old) != c.layout().Number, old.IsRoot() && old.Part.Phase != store.PhaseReady, slices.ContainsFunc(replies, replyLost):
		return errRestoreRaced, nil
	case old != nil && !r.replace || old.IsPartition():
		return dump.ErrRestoreTaken, nil
	case refused >= 0:
		return replies[refused], nil
	}
	var source *store.Head
	theirs := r.layout
	if old.IsRoot() {
		if theirs, err = tx.LoadLayout(old); err == nil {
			source, err = DeadLetterSource(tx, old)
		}
	}
	lacksOrigin := false
	if source != nil && err == nil {
		var origin *store.Head
		origin, err = originOf(tx, source)
		lacksOrigin = origin != nil && !r.layout.HasOrigin()
	}
	if err == nil && r.template.Options.Compacts {
		refusal, err = retention.RefuseCompacted(tx, name, string(r.layout.Field), &store.Policy{Own: r.template.Options.Rules})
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
		return beginAdopt(tx, r, old != nil, source)
	}
	clearing := &change{reply: resp.OK}
	clearing.enlist(tx, old, theirs, store.PhaseClosed)
	return beginEarlyStep(tx, clearing, stepClear, c.words, nil)
}

// beginAdopt creates the root, and begins the step ADOPT. source, which may be nil, sends its letters to the old value.
func beginAdopt(tx *store.Tx, r *restoration, replaces bool, source *store.Head) (resp.Value, error) {
	h, err := restoreRoot(tx, r.layout, &r.template)
	if err != nil {
		return resp.Value{}, err
	}
	if source != nil {
		setSource(tx, h, source)
	}
	c := &change{reply: resp.OK}
	if replaces {
		c.words = [][]byte{[]byte("REPLACE")}
	}
	c.enlist(tx, h, r.layout, store.PhaseClosed)
	c.members[0].template = r.bareTemplate()
	return beginStep(tx, c, stepAdopt, r.adoptionOf)
}

// restoreRoot creates the root of l in place of any value with its name. It completes l and t.
func restoreRoot(tx *store.Tx, l *partition.Layout, t *protocol.StreamTemplate) (*store.Head, error) {
	old, err := tx.Key(l.Name)
	if old != nil {
		err = removeWithOrigin(tx, old)
	}
	if err != nil {
		return nil, err
	}
	l.Version = uint64(len(l.Earlier)) + 1
	h, err := CreateRoot(tx, l)
	if err != nil {
		return nil, err
	}
	o := &t.Options
	o.IDMPSeconds, o.IDMPSize = cmp.Or(o.IDMPSeconds, h.IDMP.Seconds), cmp.Or(o.IDMPSize, h.IDMP.MaxSize)
	err = setOptions(tx, h, *o)
	for i := range t.Groups {
		t.Groups[i].Rules.DeadLetter = "" // see dump.DropDeadLetter
		err = keyspace.FirstError(err, copyGroup(tx, h, &t.Groups[i], 0))
	}
	return h, err
}

// afterRestoreStep begins the next step of a RESTORE, or ends it.
func afterRestoreStep(tx *store.Tx, c *change, step changeStep, roots []*store.Head, replies []resp.Value) (resp.Value, error) {
	switch i := slices.IndexFunc(replies, func(v resp.Value) bool { return v.IsErr() && !replyLost(v) }); {
	case tx.Level < level.PartitionedImports:
		return command.ErrSyntax, nil
	case step == stepClear:
		r, refusal := parseRestore(tx, c.layout().Name, c.words)
		if refusal != nil {
			return *refusal, nil
		}
		return beginAdopt(tx, r, true, nil)
	case i >= 0 && step == stepAdopt:
		if c.reply = replies[i]; len(c.words) > 0 {
			c.reply = resp.Err(string(c.reply.Str) + "; the old value was removed")
		}
		return beginStep(tx, c, stepDrop, nil)
	case i >= 0: // the reply of an ADOPT was lost, and that ADOPT had failed
		c.reply = resp.Err("ERR a partition is missing, so the stream was not created, and any old value was removed")
		return beginStep(tx, c, stepDrop, nil)
	case step == stepOpen:
		return c.reply, afterLend(tx, c, roots[0], replies)
	}
	var err error
	if c.words, err = borrowAll(tx, roots[0]); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, c, stepOpen, nil)
}

// applyRestoreStep does a step of a RESTORE in partition p.
func applyRestoreStep(tx *store.Tx, c *change, step changeStep, p int, word []byte) (resp.Value, error) {
	switch {
	case tx.Level < level.PartitionedImports:
		return command.ErrSyntax, nil
	case step == stepInspect:
		return inspectDraft(tx, c, p, word)
	case step == stepClear:
		return resp.OK, eachSibling(tx, c, p, func(h *store.Head, _ int) error { return tx.Remove(&h.Key) })
	case step == stepAdopt:
		return adoptDraft(tx, c, p, word)
	}
	h, err := partitionAt(tx, c.layout(), p)
	if h == nil {
		return errDraftLacking, err
	}
	excesses := resp.Null()
	if !h.IsOrigin() {
		if excesses, err = lend(tx, h, c.words); err != nil {
			return resp.Value{}, err
		}
	}
	return excesses, eachSibling(tx, c, p, func(h *store.Head, _ int) error {
		groups, err := tx.ListGroups(h)
		for _, g := range groups {
			g.Wait.OwedSince = h.Part.Change
			setOwed(tx, h, g, uint64(len(h.Part.Family.Cuts)))
		}
		setPhase(tx, h, store.PhaseReady)
		return keyspace.FirstError(err, tx.Wake(h, tx.NowMS))
	})
}

// wholeDraft returns the draft of partition p with its groups in the order of the template, or nil if it is missing or not whole.
func wholeDraft(tx *store.Tx, c *change, p int, a *protocol.Adoption) (*store.Head, []*store.Group, error) {
	l, t := c.layout(), &c.members[0].template
	h, err := tx.Head(protocol.DraftName(a.Token, l.NameOf(p)))
	if err != nil || !h.IsDraft() || h.Fence != a.Pieces || h.GroupCount != uint64(len(t.Groups)) {
		return nil, nil, err
	}
	if p == l.Len() && h.Sched.Last > l.Origin.Tickets {
		return nil, nil, nil
	}
	groups := make([]*store.Group, len(t.Groups))
	for i, want := range t.Groups {
		g, err := tx.Group(h, want.Name)
		if g == nil || g.Ordered() != want.Ordered || g.Fair() != (want.Rules.Limits.KeyPending != 0) || g.Ordered() && !bytes.Equal(g.OrderedBy(), l.Field) {
			return nil, nil, err
		}
		groups[i] = g
	}
	return h, groups, nil
}

// inspectDraft answers the refusal that adoptDraft would have. It prolongs the life of the draft, so that it lasts until then.
func inspectDraft(tx *store.Tx, c *change, p int, word []byte) (resp.Value, error) {
	l := c.layout()
	a, ok := protocol.DecodeAdoption(word, l, p)
	if !ok {
		return command.ErrSyntax, nil
	}
	if old, err := tx.Head(l.NameOf(p)); err != nil || old != nil && !old.IsPartition() {
		return keyspace.Refused(partitionNameTaken(l, p), err)
	}
	h, _, err := wholeDraft(tx, c, p, &a)
	if h == nil {
		return errDraftLacking, err
	}
	tx.Modify(&h.Key)
	return resp.OK, tx.SetDeadline(&h.Key, tx.NowMS+protocol.DraftLifeMS)
}

// adoptDraft turns a draft into partition p. It first removes the partition of a replaced stream, because DROP would not.
func adoptDraft(tx *store.Tx, c *change, p int, word []byte) (resp.Value, error) {
	l, t := c.layout(), &c.members[0].template
	a, ok := protocol.DecodeAdoption(word, l, p)
	if !ok {
		return command.ErrSyntax, nil
	}
	if refusal, err := freePartitionName(tx, l, p); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h, groups, err := wholeDraft(tx, c, p, &a)
	if h == nil {
		return errDraftLacking, err
	}
	if tx.Level < level.CopiesKeepCounts {
		a.Family.Keyless = 0
	}
	part := &store.PartHead{Phase: store.PhaseClosed, Index: p, Change: c.number, Watermark: a.Watermark, Family: a.Family}
	if len(l.Earlier) > 0 || l.HasOrigin() { // an ancestor may know an idempotent ID
		part.ScaledMS = tx.NowMS
	}
	if p == l.Len() {
		part.Index, part.KeptUntilMS = partition.OriginNumber, tx.NowMS+protocol.DraftLifeMS
	} else if l.HasOrigin() {
		h.Sched.Last = max(h.Sched.Last, l.Origin.Tickets)
	}
	h.Fence, h.Draft = 0, false
	if err := tx.SetDeadline(&h.Key, 0); err != nil {
		return resp.Value{}, err
	}
	if err := tx.RenameAs(&h.Key, l.NameOf(p), func() { h.SetPart(part) }); err != nil {
		return resp.Value{}, err
	}
	isChild := l.IsChild(p)
	for i, g := range groups {
		if isChild && a.Waits[i/8]&(1<<(i%8)) != 0 {
			g.Wait.Since = c.number
			tx.ChangedGroup(h, g)
		}
	}
	return resp.OK, keyspace.FirstError(SetLayout(tx, h, l), dump.RestorePolicy(tx, h, t.Options.Rules), setOptions(tx, h, t.Options))
}

// rootNumber returns the value number of h if it is a root, and otherwise 0.
func rootNumber(h *store.Head) uint64 {
	if !h.IsRoot() {
		return 0
	}
	return h.Number
}
