package partitions

import (
	"bytes"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// CONVERT makes an ordinary stream the origin of a partitioned one (origin.go):
//
//  1. RESERVE: each partition takes its name with a closed placeholder. The stream is still ordinary, and serves its clients.
//     After a failure, DROP removes the placeholders, and nothing has begun.
//  2. In one record, the stream is checked again (convert_check.go) and renamed to be the origin, and a closed root takes its name,
//     options and groups. Only names change, so the work does not depend on the entries. From here on nothing can fail.
//  3. SEED: each partition opens with the cut as its watermark, and with the options and groups of the root.
//  4. The root and the origin open.
//
// The streams of dead letters take the same steps in the same records. One that does not exist yet gets an empty origin.
//
// An ordinary stream has no phase that could keep two CONVERTs apart. So both may reserve, and the first to reach step 2 wins. A
// placeholder has a number of its attempt, which is below that of any later root, so SEED replaces the placeholders of both.

var (
	errConvertMissing = resp.Err("ERR no such key; XPART CREATE makes a new partitioned stream")
	errConvertRaced   = resp.Err("TRYAGAIN The stream or its dead letters were changed meanwhile. The command was not done.")
)

// changeConvert begins XPART CONVERT. h is the value at the name, if there is one, and l its layout. A mirror gives the cut and the
// last ticket of its source before the salts.
func changeConvert(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	if tx.Level < level.Conversions {
		return errDraftLevel, nil
	}
	if len(words) == 0 {
		return command.ErrSyntax, nil
	}
	field, words := words[0], words[1:]
	var given *partition.Origin
	if tx.Mirroring {
		if given = parseOrigin(words); given == nil {
			return command.ErrSyntax, nil
		}
		words = words[2:]
	}
	salts, refusal := parseSalts(words)
	if refusal == nil {
		refusal = refuseDeclaration(l.Name, field)
	}
	switch {
	case refusal != nil:
		return *refusal, nil
	case h.IsRoot():
		return declaredAgain(l, field, len(salts)), nil
	}
	salts, err := alignSalts(tx, l.Name, field, salts, 0)
	if err != nil {
		return resp.Value{}, err
	}
	want := &partition.Layout{Name: l.Name, Field: field, Version: 1, Salts: salts, Origin: given}
	family, refusal, err := convertibleFamily(tx, want)
	if refusal == nil && err == nil {
		refusal, err = txn.RefuseIfFull(&tx.Tx)
	}
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	want.Number = tx.TakeNumber()
	c := &change{number: 1, reply: resp.OK}
	for _, m := range family {
		reserved := *want
		reserved.Name = m.name
		c.members = append(c.members, changeMember{layout: &reserved})
	}
	return beginStep(tx, c, stepReserve, nil)
}

// parseOrigin reads a cut and the number of a ticket from the first two words. It returns nil if they are malformed.
func parseOrigin(words [][]byte) *partition.Origin {
	if len(words) < 2 {
		return nil
	}
	cut, isID := protocol.ParseID(words[0], 0)
	tickets, isNumber := keyspace.ParseUnsigned(words[1])
	if !isID || !isNumber || cut.MS >= math.MaxInt64 || tickets > protocol.MaxOriginTickets {
		return nil
	}
	return &partition.Origin{CutMS: cut.MS, CutSeq: cut.Seq, Tickets: tickets}
}

// cutOf returns the cut of the ordinary stream h. XSETID may have put its last ID below a pending one.
func cutOf(h *store.Head, groups []*store.Group) streamid.ID {
	cut := h.Last
	for _, g := range groups {
		if g.Pending > 0 {
			cut = streamid.Greater(cut, g.MaxPending)
		}
	}
	return cut
}

// applyReserve gives partition p of each member a placeholder, unless a later attempt or a later stream has the name.
func applyReserve(tx *store.Tx, c *change, p int) (resp.Value, error) {
	if tx.Level < level.Conversions {
		return errDraftLevel, nil
	}
	for _, m := range c.members {
		old, err := tx.Head(m.layout.NameOf(p))
		if err != nil {
			return resp.Value{}, err
		}
		if old.IsPartition() && old.Part.Stamp.Number >= m.layout.Number {
			continue
		}
		if _, refusal, err := claimPartition(tx, m.layout, p, store.PhaseClosed); refusal != nil || err != nil {
			return keyspace.Refused(refusal, err)
		}
	}
	return resp.OK, nil
}

// afterReserve takes step 2, or ends the attempt.
func afterReserve(tx *store.Tx, c *change, replies []resp.Value) (resp.Value, error) {
	family, ending, err := reservedFamily(tx, c, replies)
	if err != nil {
		return resp.Value{}, err
	}
	if ending != nil {
		c.reply = *ending
		return beginStep(tx, c, stepDrop, nil)
	}
	next := &change{reply: resp.OK}
	var waits []byte
	var roots []*store.Head
	for i, m := range family {
		l := c.members[i].layout
		root, origin, err := convertOne(tx, m.head, l, m.salt)
		if err != nil {
			return resp.Value{}, err
		}
		next.members, roots = append(next.members, changeMember{layout: l}), append(roots, root)
		if waits, err = appendWaits(tx, waits, origin); err != nil {
			return resp.Value{}, err
		}
		if err := keyspace.FirstError(firstLoans(tx, root, origin), firstAllowances(tx, root, origin)); err != nil {
			return resp.Value{}, err
		}
		if next.members[i].template, err = templateOf(tx, root); err != nil {
			return resp.Value{}, err
		}
	}
	next.number = convertChange
	if err := linkFamily(tx, roots); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, next, stepSeed, func(int) ([]byte, bool) { return waits, true })
}

// convertChange is the number that a CONVERT has among the changes of the new stream.
const convertChange = 1

// reservedFamily returns the streams of c if they can still be converted. Otherwise it returns the reply for the client.
func reservedFamily(tx *store.Tx, c *change, replies []resp.Value) (family []convertee, ending *resp.Value, err error) {
	l := c.layout()
	h, err := tx.Head(l.Name)
	switch refused := slices.IndexFunc(replies, func(v resp.Value) bool { return v.IsErr() && !replyLost(v) }); {
	case err != nil:
		return nil, nil, err
	case tx.Level < level.Conversions:
		return nil, &errDraftLevel, nil
	case h.IsRoot():
		theirs, err := tx.LoadLayout(h)
		if err != nil {
			return nil, nil, err
		}
		return nil, new(declaredAgain(theirs, l.Field, l.Len())), nil
	case refused >= 0:
		return nil, &replies[refused], nil
	}
	family, ending, err = convertibleFamily(tx, l)
	same := slices.EqualFunc(family, c.members, func(a convertee, b changeMember) bool { return bytes.Equal(a.name, b.layout.Name) })
	if ending == nil && (!same || slices.ContainsFunc(replies, replyLost)) {
		ending = &errConvertRaced
	}
	return family, ending, err
}

// convertOne makes the ordinary stream h the origin of l, and creates the root. Both are closed. It creates h if that is nil, and completes l.
func convertOne(tx *store.Tx, h *store.Head, l *partition.Layout, salt uint32) (root, origin *store.Head, err error) {
	if h == nil {
		if h, err = tx.CreateStream(l.Name); err != nil {
			return nil, nil, err
		}
	}
	t, err := templateOf(tx, h)
	groups, errGroups := tx.ListGroups(h)
	if err = keyspace.FirstError(err, errGroups); err != nil {
		return nil, nil, err
	}
	// A mirror has yet to bring the entries up to the cut, so its origin is closed only up to its last ID.
	part := &store.PartHead{Phase: store.PhaseClosed, Index: partition.OriginNumber, Change: convertChange}
	if l.Origin == nil {
		part.Watermark = cutOf(h, groups)
		l.Origin = &partition.Origin{CutMS: part.Watermark.MS, CutSeq: part.Watermark.Seq, Tickets: h.Sched.Last}
	}
	l.Origin.Salt, part.Family.Cuts, h.Fence = salt, []streamid.ID{protocol.CutIn(l)}, 0
	if err := tx.RenameAs(&h.Key, l.OriginName(), func() { h.SetPart(part) }); err != nil {
		return nil, nil, err
	}
	if root, err = CreateRoot(tx, l); err != nil {
		return nil, nil, err
	}
	root.Part.Change = convertChange
	return root, h, keyspace.FirstError(SetLayout(tx, h, l), applyTemplate(tx, root, &t, func(int) uint64 { return 0 }))
}

// appendWaits makes those groups of a new origin owe a release that have not passed the cut, and appends protocol.WaitsBytes with a bit for each
// of them. A group that keeps up thus reads the partitions at once. A mirror may still move any group back.
func appendWaits(tx *store.Tx, b []byte, origin *store.Head) ([]byte, error) {
	groups, err := tx.ListGroups(origin)
	if err != nil {
		return nil, err
	}
	waits, copied := make([]byte, protocol.WaitsBytes), tx.MirrorOf(origin.Name) != nil
	for i, g := range groups {
		g.Wait.OwedSince = convertChange
		setOwed(tx, origin, g, 1)
		passed, _, err := cutsPassed(tx, origin, g)
		if err != nil {
			return nil, err
		}
		if passed > 0 && !copied || mutant.OriginSkipped {
			setOwed(tx, origin, g, 0)
		} else {
			waits[i/8] |= 1 << (i % 8)
		}
	}
	return append(b, waits...), nil
}

// linkFamily tells each of some new roots which of them is its source.
func linkFamily(tx *store.Tx, roots []*store.Head) error {
	for _, source := range roots {
		names, err := DeadLetterNames(tx, source)
		if err != nil {
			return err
		}
		for _, dead := range roots {
			if slices.Contains(names, string(dead.Name)) {
				setSource(tx, dead, source)
			}
		}
	}
	return nil
}

// applySeed opens partition p of all members. waits is the result of appendWaits for all of them.
func applySeed(tx *store.Tx, c *change, p int, waits []byte) (resp.Value, error) {
	unconverted := slices.ContainsFunc(c.members, func(m changeMember) bool { return !m.layout.HasOrigin() })
	if unconverted || len(waits) != len(c.members)*protocol.WaitsBytes {
		return command.ErrSyntax, nil
	}
	for _, m := range c.members {
		// A client can take the name only if a flush or another attempt has removed the placeholder. There is no way back, so the step waits.
		if old, err := tx.Head(m.layout.NameOf(p)); err != nil || old != nil && !old.IsPartition() {
			return changeRedirect(&partition.Layout{Name: c.layout().Name}, true), err
		}
	}
	for i, m := range c.members {
		h, _, err := claimPartition(tx, m.layout, p, store.PhaseReady)
		if err != nil {
			return resp.Value{}, err
		}
		if h == nil { // a flush has removed the root, and a newer stream has the name
			continue
		}
		h.Part.Watermark, h.Part.Change, h.Part.ScaledMS = protocol.CutIn(m.layout), c.number, tx.NowMS
		own := waits[i*protocol.WaitsBytes:]
		since := func(group int) uint64 { return c.number * uint64(own[group/8]>>(group%8)&1) }
		if err := applyTemplate(tx, h, &m.template, since); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.OK, nil
}

// afterSeed ends a CONVERT.
func afterSeed(tx *store.Tx, c *change, roots []*store.Head) (resp.Value, error) {
	for _, root := range roots {
		origin, err := originOf(tx, root)
		if origin != nil {
			setPhase(tx, origin, store.PhaseReady)
			err = tx.Wake(origin, tx.NowMS) // its duties have waited for the partitions
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	endChange(tx, roots...)
	return c.reply, nil
}
