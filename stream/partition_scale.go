package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
)

// SCALE from n partitions gives each new partition q, a child, the parent q mod n:
//
//  1. PREPARE: the parents check the conditions. The children take their names, and stay
//     closed. After any failure, CANCEL takes both back.
//  2. CUT: the root closes. Each parent takes the new layout, and answers its cut: no entry of a key that moves is above it.
//  3. START: each child opens with the cut of its parent as its watermark, and with the options and groups of the root.
//  4. The root publishes the layout, gives it to its origin, and opens.
//
// The streams of dead letters take the same steps in the same records; see partition_dead.go.

// maxTemplateBytes bounds the groups and options that a SCALE copies, because each child gets them in a record.
const maxTemplateBytes = 256 << 10

var (
	errScaleElsewhere = resp.Err("ERR not a partitioned stream")
	errScaleMultiple  = resp.Err("ERR SCALE needs a multiple of the present partitions")
	errScaleState     = resp.Err("ERR SCALE is not possible with COMPACT or delayed entries")
	errScaleCompact   = resp.Err("ERR SCALE is not possible with COMPACT")
	errScaleMissing   = resp.Err("ERR SCALE is not possible, because a FLUSHALL has removed a partition; delete the stream")
	errScaleTemplate  = resp.Err(fmt.Sprintf("ERR SCALE is not possible with more than %d KiB of group names and options", maxTemplateBytes>>10))
)

// changeScale begins XPART SCALE. h is the value at the name, if there is one, and l its layout.
func (tx *Tx) changeScale(h *Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	if len(words) < 2 {
		return command.ErrSyntax, nil
	}
	n, okN := command.ParseInt(words[0])
	version, _ := command.ParseInt(words[1])
	switch {
	case !okN || n < 1 || n > partition.Max:
		return errPartitionCount, nil
	case !h.isRoot():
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
	family, refusal, err := tx.scalableFamily(h, l)
	if refusal == nil && err == nil {
		refusal, err = tx.refuseShares(family, int(n))
	}
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	if salts, err = tx.alignSalts(l.Name, l.Field, salts, l.Len()); err != nil {
		return resp.Value{}, err
	}
	c := &change{reply: resp.OK}
	for _, root := range family {
		next, err := tx.layout(root)
		if err != nil {
			return resp.Value{}, err
		}
		next.Version, next.Earlier, next.Salts = next.Version+1, append(next.Earlier, next.Len()), salts
		c.enlist(tx, root, next, phaseChanging)
	}
	for _, root := range family {
		root.part.change = c.number
	}
	return tx.beginStep(c, stepPrepare, nil)
}

// scalableFamily returns the roots that scale with h, or the refusal of its SCALE.
func (tx *Tx) scalableFamily(h *Head, l *partition.Layout) (family []*Head, refusal *resp.Value, err error) {
	source, err := tx.letterSource(h)
	if err != nil {
		return nil, nil, err
	}
	if source != nil {
		return nil, new(resp.Err("ERR this stream takes the dead letters of '" + keyspace.InText(source.Name) + "' and scales with it; scale that stream")), nil
	}
	if family, err = tx.familyOf(h); err != nil {
		return nil, nil, err
	}
	size := 0
	for _, root := range family {
		t, err := tx.templateOf(root)
		switch size += len(t.append(nil)); {
		case err != nil:
			return nil, nil, err
		case root.part.phase != phaseReady:
			return nil, new(changeRedirect(l, true)), nil
		case t.options.compacts:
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

// replyLost reports whether a part has run, but its receipt is gone. That happens only after the recovery of a shard.
func replyLost(v resp.Value) bool { return v.IsErr() && bytes.HasPrefix(v.Str, []byte("INDOUBT")) }

// afterScaleStep begins the next step of a SCALE, or ends it.
func (tx *Tx) afterScaleStep(c *change, step changeStep, roots []*Head, replies []resp.Value) (v resp.Value, err error) {
	n := c.parents()
	isParent := func(p int) ([]byte, bool) { return nil, p < n }
	switch {
	case n == 0 || step == stepCut && len(replies) != n:
		return command.ErrSyntax, nil
	case step == stepPrepare:
		if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
			c.reply = replies[i]
			return tx.beginStep(c, stepCancel, nil)
		}
		for _, h := range roots {
			tx.setPhase(h, phaseClosed)
		}
		return tx.beginStep(c, stepCut, isParent)
	case step == stepCut && slices.ContainsFunc(replies, replyLost):
		return tx.beginStep(c, stepCut, isParent)
	case step == stepCut:
		for i, h := range roots {
			if c.members[i].template, err = tx.templateOf(h); err != nil {
				return v, err
			}
		}
		return tx.beginStep(c, stepStart, func(p int) ([]byte, bool) { return replies[p%n].Str, p >= n })
	case step == stepStart:
		for i, h := range roots {
			err = keyspace.FirstError(err, tx.publishLayout(h, c.members[i].layout))
		}
	}
	tx.endChange(roots...)
	return c.reply, err
}

// publishLayout gives a root and its origin the layout after a SCALE.
func (tx *Tx) publishLayout(root *Head, l *partition.Layout) error {
	origin, err := tx.originOf(root)
	if origin != nil {
		err = tx.setLayout(origin, l)
	}
	return keyspace.FirstError(err, tx.setLayout(root, l))
}

// applyScaleStep does a step of a SCALE in partition p of all members.
func (tx *Tx) applyScaleStep(c *change, step changeStep, p int, word []byte) (resp.Value, error) {
	child := p >= c.parents()
	switch {
	case c.parents() == 0:
	case step == stepPrepare:
		return tx.prepareScale(c, p, child)
	case step == stepCancel:
		return resp.OK, tx.eachSibling(c, p, func(h *Head, _ int) error {
			if child {
				return tx.Remove(&h.Key)
			}
			tx.setPhase(h, phaseReady)
			return nil
		})
	case step == stepCut && !child:
		return tx.cutParents(c, p)
	case step == stepStart && child:
		return tx.startChildren(c, p, word)
	}
	return command.ErrSyntax, nil
}

// prepareScale leaves its earlier members prepared when one refuses, because CANCEL follows.
func (tx *Tx) prepareScale(c *change, p int, child bool) (resp.Value, error) {
	for _, m := range c.members {
		if child {
			if _, refusal, err := tx.claimPartition(m.layout, p, phaseClosed); refusal != nil || err != nil {
				return keyspace.Refused(refusal, err)
			}
			continue
		}
		switch h, err := tx.partitionAt(m.layout, p); {
		case h == nil:
			return errScaleMissing, err
		case h.sched.count > 0 && tx.Level < level.Four: // later levels hand them over; see partition_handover.go
			return errScaleState, nil
		default:
			tx.setPhase(h, phaseScaling)
		}
	}
	return resp.OK, nil
}

// cutParents gives the parents their new layouts. It answers one word: their cuts as short IDs, and then a byte with the index of
// each member whose parent passes on localHead.expiring.
func (tx *Tx) cutParents(c *change, p int) (resp.Value, error) {
	cuts := make([]ID, len(c.members))
	var expiring []byte
	err := tx.eachSibling(c, p, func(h *Head, i int) error {
		if tx.passesOnExpiring(h) {
			expiring = append(expiring, byte(i))
		}
		l := c.members[i].layout
		if old := h.part.family.cuts; h.part.stamp.Version >= l.Version || len(old) == maxCuts { // the step is repeated
			if len(old) > 0 {
				cuts[i] = old[len(old)-1]
			}
			return nil
		}
		cuts[i] = h.closedUpTo()
		h.part.family.cuts = append(h.part.family.cuts, cuts[i])
		h.part.phase, h.part.change = phaseReady, c.number
		groups, err := tx.listGroups(h)
		for _, g := range groups {
			g.wait.owedSince = c.number
			tx.setOwed(h, g, g.wait.owed+1)
		}
		return keyspace.FirstError(err, tx.setLayout(h, l))
	})
	var word []byte
	for _, cut := range cuts {
		word = cut.appendShort(word)
	}
	return resp.Bulk(append(word, expiring...)), err
}

// startChildren opens the children. word is the reply of cutParents.
func (tx *Tx) startChildren(c *change, p int, word []byte) (resp.Value, error) {
	r, cuts := keyspace.NewReader(word), make([]ID, len(c.members))
	for i := range cuts {
		cuts[i] = readShortID(&r)
	}
	expiring := r.Rest
	if r.Bad || slices.ContainsFunc(expiring, func(i byte) bool { return int(i) >= len(cuts) }) {
		return command.ErrSyntax, nil
	}
	return resp.OK, tx.eachSibling(c, p, func(h *Head, i int) error {
		if h.part.phase != phaseClosed {
			return nil
		}
		h.part.watermark, h.part.change = cuts[i], c.number
		if tx.Level >= level.Four {
			h.part.scaledMS = tx.NowMS
		}
		tx.setPhase(h, phaseReady)
		t := &c.members[i].template
		t.expiring = slices.Contains(expiring, byte(i))
		return tx.applyTemplate(h, t, func(int) uint64 { return c.number })
	})
}
