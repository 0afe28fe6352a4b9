package feed

import (
	"bytes"
	"math"

	"millrace/internal/kv"
	"millrace/stream/internal/dump"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// groups installs the rules, the held entries and the counters of each group in the page.
func (in *installer) groups() error {
	for i := range in.s.Groups {
		from, held := &in.s.Groups[i], in.page.Base.Held[i]
		g, err := in.tx.Group(in.h, from.Name)
		if err != nil {
			return err
		}
		policy, _, _ := groups.RestoredPolicy(from) // WellFormed has checked it
		if !in.takes(g, from, policy) {
			in.receipt.Waits = true
			in.redo(protocol.SectionHeld, from.Name)
			continue
		}
		if err := in.rules(g, policy); err != nil {
			return err
		}
		if held.Exact {
			err = in.exactGroup(g, from, held)
		} else {
			err = in.emptyGroup(g)
		}
		if err != nil || in.receipt.Again {
			return err
		}
		dump.RestoreGroupCounts(in.tx, in.h, g, from)
	}
	return nil
}

// takes reports whether g, which may be nil, is a group like from. The mirror creates groups, and the root sets the rules of a partition's.
func (in *installer) takes(g *store.Group, from *rdb.Group, policy *store.RetryPolicy) bool {
	switch {
	case g == nil, g.Ordered() != (from.Order != nil), g.Fair() != (policy.Limits.KeyPending != 0):
		return false
	case g.Ordered() && !bytes.Equal(g.OrderedBy(), from.Order.Field):
		return false
	case !in.h.IsPartition():
		return true
	}
	policy.DeadLetter = "" // the root links the streams when both have the same partitions
	return policy.SameRules(g.Retry) || !policy.On() && !g.CopiedExactly()
}

// rules gives the group of an ordinary stream its options. It sends dead letters only to a stream that a mirror has too, because
// nobody has checked that the source may write to any other.
func (in *installer) rules(g *store.Group, policy *store.RetryPolicy) error {
	tx, h := in.tx, in.h
	if h.IsPartition() {
		return nil
	}
	if dead := []byte(policy.DeadLetter); len(dead) > 0 && (tx.MirrorOf(dead) == nil || kv.Slot(dead) != kv.Slot(h.Name)) {
		policy.DeadLetter = ""
	}
	var have protocol.GroupRules
	if g.Retry != nil {
		have = g.Retry.GroupRules
	}
	if bytes.Equal(have.Append(nil), policy.GroupRules.Append(nil)) {
		return nil
	}
	if policy.FilterRefusal() != nil {
		in.receipt.Waits = true
		return nil
	}
	return groups.SetRules(tx, h, g, policy.GroupRules)
}

// emptyGroup takes from a group without retries the entries that it holds from earlier times. It will read them again instead.
func (in *installer) emptyGroup(g *store.Group) error {
	first, holds, err := groups.FirstUnacked(in.tx, in.h, g)
	if err != nil || !holds {
		return err
	}
	if !g.Delivered.Less(first) {
		before, _ := first.Pred() // no entry has the ID 0-0
		in.move(g, before, protocol.UnknownRead)
		in.receipt.Waits = true
	}
	if err := groups.DropParked(in.tx, in.h, g); err != nil {
		return err
	}
	return in.dropHeld(g, protocol.StateSpan{To: streamid.Max}, nil)
}

func (in *installer) move(g *store.Group, to streamid.ID, entriesRead int64) {
	groups.SkipTo(in.tx, in.h, g, to)
	g.EntriesRead = entriesRead
	in.tx.ChangedGroup(in.h, g)
}

// exactGroup gives g the consumers and the pending and parked entries of from. It moves g forward only if g then holds as many
// entries as the source's group.
func (in *installer) exactGroup(g *store.Group, from *rdb.Group, want protocol.HeldCount) error {
	tx, h := in.tx, in.h
	if from.Delivered.Less(g.Delivered) {
		in.move(g, from.Delivered, from.EntriesRead)
	}
	held := make(map[streamid.ID]bool)
	for _, e := range from.Pending {
		held[e.ID] = true
	}
	for i := 0; from.Order != nil && i < len(from.Order.Parked); i++ {
		held[from.Order.Parked[i]] = true
	}
	for _, s := range in.spans(protocol.SectionHeld, from.Name) {
		if err := in.dropHeld(g, s, held); err != nil || in.receipt.Again {
			return err
		}
	}
	for _, e := range from.Pending {
		if err := dump.ForgetHeld(tx, h, g, e.ID); err != nil {
			return err
		}
	}
	if err := dump.AddToGroup(tx, h, from); err != nil {
		return err
	}
	if len(in.spans(protocol.SectionConsumers, from.Name)) > 0 {
		if err := in.dropConsumers(g, from.Consumers); err != nil {
			return err
		}
	}
	switch {
	case !in.page.Complete:
	case g.Pending != want.Pending || g.Parked() != want.Parked:
		in.redo(protocol.SectionHeld, from.Name)
	default:
		in.move(g, from.Delivered, from.EntriesRead)
	}
	return nil
}

// dropHeld makes g forget the pending and parked entries in a span, except for those to keep.
func (in *installer) dropHeld(g *store.Group, s protocol.StateSpan, keep map[streamid.ID]bool) error {
	var stale []streamid.ID
	collect := func(id streamid.ID) (bool, error) {
		if !keep[id] && in.mayDrop() {
			stale = append(stale, id)
		}
		return !in.receipt.Again, nil
	}
	if err := dump.EachParked(in.tx, in.h, g, s.From, s.To, func(id streamid.ID, _ []byte) (bool, error) { return collect(id) }); err != nil {
		return err
	}
	if err := in.tx.EachPending(in.h, g, s.From, s.To, func(id streamid.ID, _ store.PendingEntry) (bool, error) { return collect(id) }); err != nil {
		return err
	}
	for _, id := range stale {
		if err := dump.ForgetHeld(in.tx, in.h, g, id); err != nil {
			return err
		}
	}
	return nil
}

// dropConsumers deletes the consumers of g that the source lacks, unless they still have pending entries.
func (in *installer) dropConsumers(g *store.Group, keep []rdb.Consumer) error {
	members, err := in.tx.ListConsumers(in.h, g, &store.ReplySize{Left: math.MaxInt})
	if err != nil {
		return err
	}
	kept := make(map[string]bool, len(keep))
	for _, c := range keep {
		kept[string(c.Name)] = true
	}
	for _, listed := range members {
		if kept[string(listed.Name)] || listed.Pending > 0 {
			continue
		}
		c, err := in.tx.ConsumerByCID(in.h, g, listed.CID)
		if err != nil {
			return err
		}
		if err := in.tx.DeleteConsumer(in.h, g, c); err != nil {
			return err
		}
	}
	return nil
}
