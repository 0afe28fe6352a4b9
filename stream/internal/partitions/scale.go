package partitions

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// SCALE from n partitions gives each new partition q, a child, the parent q mod n:
//
//  1. PREPARE: the parents check the conditions. The children take their names, and stay
//     closed. After any failure, CANCEL takes both back.
//  2. CUT: the root closes. Each parent takes the new layout, and answers its cut: no entry of a key that moves is above it.
//  3. START: each child opens with the cut of its parent as its watermark, and with the options and groups of the root.
//  4. The root publishes the layout, gives it to its origin, and opens.
//
// The streams of dead letters take the same steps in the same records; see dead_letters.go.

var (
	errScaleElsewhere = resp.Err("ERR not a partitioned stream")
	errScaleMultiple  = resp.Err("ERR SCALE needs a multiple of the present partitions")
	errScaleState     = resp.Err("ERR SCALE is not possible with COMPACT or delayed entries")
	errScaleCompact   = resp.Err("ERR SCALE is not possible with COMPACT")
	errScaleMissing   = resp.Err("ERR SCALE is not possible, because a FLUSHALL has removed a partition; delete the stream")
	errScaleTemplate  = resp.Err(fmt.Sprintf("ERR SCALE is not possible with more than %d KiB of group names and options", maxTemplateBytes>>10))
)

// changeScale begins XPART SCALE. h is the value at the name, if there is one, and l its layout.
func changeScale(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	if len(words) < 2 {
		return command.ErrSyntax, nil
	}
	n, okN := command.ParseInt(words[0])
	version, _ := command.ParseInt(words[1])
	switch {
	case !okN || n < 1 || n > partition.Max:
		return errPartitionCount, nil
	case !h.IsRoot():
		return errScaleElsewhere, nil
	case int(n) == l.Len():
		return resp.OK, nil
	case uint64(version) != l.Version:
		return changeRedirect(l, false), nil
	case int(n)%l.Len() != 0:
		return errScaleMultiple, nil
	}
	salts, refusal := parseSalts(words[2:])
	if refusal != nil || len(salts) != int(n) {
		return command.ErrSyntax, nil
	}
	if !slices.Equal(salts[:l.Len()], l.Salts) { // they are those of an earlier stream with this name
		return changeRedirect(l, false), nil
	}
	family, refusal, err := scalableFamily(tx, h, l)
	if refusal == nil && err == nil {
		refusal, err = groups.RefuseShares(tx, family, int(n))
	}
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if salts, err = alignSalts(tx, l.Name, l.Field, salts, l.Len()); err != nil {
		return resp.Value{}, err
	}
	c := &change{reply: resp.OK}
	for _, root := range family {
		next, err := tx.LoadLayout(root)
		if err != nil {
			return resp.Value{}, err
		}
		next.Version, next.Earlier, next.Salts = next.Version+1, append(next.Earlier, next.Len()), salts
		c.enlist(tx, root, next, store.PhaseChanging)
	}
	for _, root := range family {
		root.Part.Change = c.number
	}
	return beginStep(tx, c, stepPrepare, nil)
}

// scalableFamily returns the roots that scale with h, or the refusal of its SCALE.
func scalableFamily(tx *store.Tx, h *store.Head, l *partition.Layout) (family []*store.Head, refusal *resp.Value, err error) {
	source, err := DeadLetterSource(tx, h)
	if err != nil {
		return nil, nil, err
	}
	if source != nil {
		return nil, new(resp.Err("ERR this stream takes the dead letters of '" + keyspace.InText(source.Name) + "' and scales with it; scale that stream")), nil
	}
	if family, err = familyOf(tx, h); err != nil {
		return nil, nil, err
	}
	size := 0
	for _, root := range family {
		t, err := templateOf(tx, root)
		switch size += len(t.Append(nil)); {
		case err != nil:
			return nil, nil, err
		case root.Part.Phase != store.PhaseReady:
			return nil, new(changeRedirect(l, true)), nil
		case t.Options.Compacts:
			return nil, tx.Reworded(&errScaleCompact, &errScaleState), nil
		case size > maxTemplateBytes:
			return nil, &errScaleTemplate, nil
		}
	}
	refusal, err = txn.RefuseIfFull(&tx.Tx)
	return family, refusal, err
}

// parents returns the number of partitions before the SCALE c, or zero if c is none.
func (c *change) parents() int {
	if earlier := c.layout().Earlier; len(earlier) > 0 {
		return earlier[len(earlier)-1]
	}
	return 0
}

// afterScaleStep begins the next step of a SCALE, or ends it.
func afterScaleStep(tx *store.Tx, c *change, step changeStep, roots []*store.Head, replies []resp.Value) (v resp.Value, err error) {
	n := c.parents()
	isParent := func(p int) ([]byte, bool) { return nil, p < n }
	switch {
	case n == 0 || step == stepCut && len(replies) != n:
		return command.ErrSyntax, nil
	case step == stepPrepare:
		if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
			c.reply = replies[i]
			return beginStep(tx, c, stepCancel, nil)
		}
		for _, h := range roots {
			setPhase(tx, h, store.PhaseClosed)
		}
		return beginStep(tx, c, stepCut, isParent)
	case step == stepCut && slices.ContainsFunc(replies, replyLost):
		return beginStep(tx, c, stepCut, isParent)
	case step == stepCut:
		for i, h := range roots {
			if c.members[i].template, err = templateOf(tx, h); err != nil {
				return v, err
			}
		}
		return beginStep(tx, c, stepStart, func(p int) ([]byte, bool) { return replies[p%n].Str, p >= n })
	case step == stepStart:
		for i, h := range roots {
			err = keyspace.FirstError(err, publishLayout(tx, h, c.members[i].layout))
		}
	}
	endChange(tx, roots...)
	return c.reply, err
}

// publishLayout gives a root and its origin the layout after a SCALE.
func publishLayout(tx *store.Tx, root *store.Head, l *partition.Layout) error {
	origin, err := originOf(tx, root)
	if origin != nil {
		err = SetLayout(tx, origin, l)
	}
	return keyspace.FirstError(err, SetLayout(tx, root, l))
}

// applyScaleStep does a step of a SCALE in partition p of all members.
func applyScaleStep(tx *store.Tx, c *change, step changeStep, p int, word []byte) (resp.Value, error) {
	child := p >= c.parents()
	switch {
	case c.parents() == 0:
	case step == stepPrepare:
		return prepareScale(tx, c, p, child)
	case step == stepCancel:
		return resp.OK, eachSibling(tx, c, p, func(h *store.Head, _ int) error {
			if child {
				return tx.Remove(&h.Key)
			}
			setPhase(tx, h, store.PhaseReady)
			return nil
		})
	case step == stepCut && !child:
		return cutParents(tx, c, p)
	case step == stepStart && child:
		return startChildren(tx, c, p, word)
	}
	return command.ErrSyntax, nil
}

// prepareScale leaves its earlier members prepared when one refuses, because CANCEL follows.
func prepareScale(tx *store.Tx, c *change, p int, child bool) (resp.Value, error) {
	for _, m := range c.members {
		if child {
			if _, refusal, err := claimPartition(tx, m.layout, p, store.PhaseClosed); refusal != nil || err != nil {
				return keyspace.Refused(refusal, err)
			}
			continue
		}
		switch h, err := partitionAt(tx, m.layout, p); {
		case h == nil:
			return errScaleMissing, err
		case h.Sched.Count > 0 && tx.Level < level.Handovers: // later levels hand them over; see handover.go
			return errScaleState, nil
		default:
			setPhase(tx, h, store.PhaseScaling)
		}
	}
	return resp.OK, nil
}

// cutParents gives the parents their new layouts. It answers one word: their cuts as short IDs, and then a byte with the index of
// each member whose parent passes on store.localHead.Expiring.
func cutParents(tx *store.Tx, c *change, p int) (resp.Value, error) {
	cuts := make([]streamid.ID, len(c.members))
	var expiring []byte
	err := eachSibling(tx, c, p, func(h *store.Head, i int) error {
		if retention.PassesOnExpiring(tx, h) {
			expiring = append(expiring, byte(i))
		}
		l := c.members[i].layout
		if old := h.Part.Family.Cuts; h.Part.Stamp.Version >= l.Version || len(old) == protocol.MaxCuts { // the step is repeated
			if len(old) > 0 {
				cuts[i] = old[len(old)-1]
			}
			return nil
		}
		cuts[i] = h.ClosedUpTo()
		h.Part.Family.Cuts = append(h.Part.Family.Cuts, cuts[i])
		h.Part.Phase, h.Part.Change = store.PhaseReady, c.number
		groups, err := tx.ListGroups(h)
		for _, g := range groups {
			g.Wait.OwedSince = c.number
			setOwed(tx, h, g, g.Wait.Owed+1)
		}
		return keyspace.FirstError(err, SetLayout(tx, h, l))
	})
	var word []byte
	for _, cut := range cuts {
		word = cut.AppendShort(word)
	}
	return resp.Bulk(append(word, expiring...)), err
}

// startChildren opens the children. word is the reply of cutParents.
func startChildren(tx *store.Tx, c *change, p int, word []byte) (resp.Value, error) {
	r, cuts := keyspace.NewReader(word), make([]streamid.ID, len(c.members))
	for i := range cuts {
		cuts[i] = protocol.ReadShortID(&r)
	}
	expiring := r.Rest
	if r.Bad || slices.ContainsFunc(expiring, func(i byte) bool { return int(i) >= len(cuts) }) {
		return command.ErrSyntax, nil
	}
	return resp.OK, eachSibling(tx, c, p, func(h *store.Head, i int) error {
		if h.Part.Phase != store.PhaseClosed {
			return nil
		}
		h.Part.Watermark, h.Part.Change = cuts[i], c.number
		if tx.Level >= level.IdempotenceAcrossScales {
			h.Part.ScaledMS = tx.NowMS
		}
		setPhase(tx, h, store.PhaseReady)
		t := &c.members[i].template
		t.Expiring = slices.Contains(expiring, byte(i))
		return applyTemplate(tx, h, t, func(int) uint64 { return c.number })
	})
}
