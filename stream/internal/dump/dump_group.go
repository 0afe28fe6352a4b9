package dump

import (
	"cmp"
	"errors"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// GroupDump is a group that is being dumped.
type GroupDump struct {
	rdb.Group
	From  *store.Group
	index map[uint64]int  // of each consumer, by its number
	turns []protocol.Turn // of the pending entries without an owner
}

// group dumps g with its consumers and its pending entries.
func (d *Dumper) group(g *store.Group) error {
	out := d.GroupHead(g)
	if err := d.budget.Group(g.Name); err != nil {
		return err
	}
	if err := d.Consumers(out, keyspace.MaxReplyMemory); err != nil {
		return err
	}
	_, err := d.HeldIn(out, streamid.ID{}, streamid.Max)
	d.Out.Groups = append(d.Out.Groups, out.Finish())
	return err
}

// GroupHead dumps all of g but its consumers and the entries that it holds.
func (d *Dumper) GroupHead(g *store.Group) *GroupDump {
	out := &GroupDump{From: g, index: map[uint64]int{},
		Name: g.Name, Delivered: g.Delivered, EntriesRead: g.EntriesRead, Counts: groupCountsOf(d.Tx, d.H, g)}
	if g.Ordered() {
		out.Order = &rdb.Order{Field: g.OrderedBy()}
	}
	return out
}

// Finish returns the group with its retry policy. It comes last, because the policy has the turns of the pending entries.
func (g *GroupDump) Finish() rdb.Group {
	g.Policy = dumpedPolicy(g.From.Retry, g.turns, g.index)
	return g.Group
}

// Consumers dumps all consumers of g. It returns rdb.ErrTooLarge if they take more than so many bytes.
func (d *Dumper) Consumers(g *GroupDump, bytes int) error {
	members, err := d.Tx.ListConsumers(d.H, g.From, &store.ReplySize{Left: bytes})
	if errors.Is(err, keyspace.ErrReplySize) {
		return rdb.ErrTooLarge
	}
	for i := 0; i < len(members) && err == nil; i++ {
		err = d.consumer(g, members[i])
	}
	return err
}

// consumer dumps c, unless g has it already.
func (d *Dumper) consumer(g *GroupDump, c *store.Consumer) error {
	if _, has := g.index[c.CID]; has {
		return nil
	}
	g.index[c.CID] = len(g.Consumers)
	g.Consumers = append(g.Consumers, rdb.Consumer{Name: c.Name, SeenMS: c.SeenMS, ActiveMS: c.ActiveMS})
	d.Room.Bytes -= len(c.Name)
	return d.budget.Consumer(c.Name)
}

// HeldIn dumps the pending and parked entries of g from one ID to another, and returns the ID up to which it had room.
func (d *Dumper) HeldIn(g *GroupDump, from, to streamid.ID) (upTo streamid.ID, err error) {
	// Each of the two kinds may fill the room, and the one that does so first ends the range.
	upTo, room := to, d.Room
	err = EachParked(d.Tx, d.H, g.From, from, to, func(id streamid.ID, _ []byte) (bool, error) {
		if !room.Take(0) {
			upTo = id
		}
		return !room.Full(), nil
	})
	if err != nil {
		return upTo, err
	}
	err = d.Tx.EachPending(d.H, g.From, from, upTo, func(id streamid.ID, p store.PendingEntry) (bool, error) {
		if !d.Room.Take(0) {
			upTo = id
		}
		more := !d.Room.Full()
		return more, d.pending(g, id, p)
	})
	if err != nil {
		return upTo, err
	}
	return upTo, d.parkedIn(g, from, upTo)
}

func (d *Dumper) pending(g *GroupDump, id streamid.ID, p store.PendingEntry) error {
	if d.ForMirror { // a copy installs each turn under the present rules, which the source may have yet to apply
		p.Turn = g.From.Retry.Renew(p)
	}
	if d.ForMirror && p.State == protocol.TurnKept { // without ACK-TIMEOUT, it would stay with a worker that is lost with the source
		p = store.PendingEntry{Deliveries: p.Deliveries, Turn: g.From.Retry.Released(p, protocol.LongAgoMS, 0)}
	}
	if owner := cmp.Or(p.CID, p.Owner); owner != 0 && d.ForMirror {
		if err := d.owner(g, owner); err != nil {
			return err
		}
	}
	e := rdb.Pending{ID: id, DeliveredMS: p.DeliveredMS(), Deliveries: p.Deliveries}
	if p.CID == 0 {
		e.Owner, e.Place = rdb.Nobody, p.Time
		g.turns = append(g.turns, p.Turn)
		d.idmp = true // because the format with released entries has producers too
	} else {
		i, ok := g.index[p.CID]
		if !ok {
			return fmt.Errorf("stream: pending entry %v belongs to consumer %d, which does not exist", id, p.CID)
		}
		e.Owner = i
	}
	g.Pending = append(g.Pending, e)
	if err := d.keyOfPending(g, id); err != nil {
		return err
	}
	return d.budget.Pending()
}

// owner dumps the consumer with a number, unless it was deleted.
func (d *Dumper) owner(g *GroupDump, cid uint64) error {
	c, err := d.Tx.ConsumerByCID(d.H, g.From, cid)
	if errors.Is(err, store.ErrNoConsumer) {
		return nil
	}
	if err != nil {
		return err
	}
	return d.consumer(g, c)
}

// dumpedPolicy returns p for a payload, or nil if p is nil. turns are those of the entries without an owner, and
// index has the index of each consumer by its number.
func dumpedPolicy(p *store.RetryPolicy, turns []protocol.Turn, index map[uint64]int) []byte {
	if p == nil {
		return nil
	}
	b := keyspace.AppendUvarints(p.GroupRules.Append([]byte{protocol.DumpedPolicyVersion}), p.Redeliveries, p.DeadLetters, p.DeadRun)
	for _, t := range turns {
		place := 0
		if i, ok := index[t.Owner]; ok {
			place = i + 1
		}
		b = keyspace.AppendUvarints(append(b, byte(t.State)), t.At, uint64(place))
	}
	return b
}
