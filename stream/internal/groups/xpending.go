package groups

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XPENDING key group [[IDLE min-idle-ms] [RETRY] start end count [consumer]]: describes the pending
// entries of the group. With the key and the group alone it answers a summary, and otherwise
// the entries from start to end. RETRY adds to each how it stands under the retry policy.
var xpending = keyspace.Command{
	Name: "xpending", Arity: -3, Flags: command.ReadOnly, Keys: command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Tips:  []string{"nondeterministic_output"},
	Usage: "key group filters:[[IDLE min-idle-time:int] [RETRY] start end count:int [consumer]]",
	History: []string{
		"6.2.0 `IDLE` is new, and a `(` before an ID leaves that ID out.",
	},
	Categories: []string{"read", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary: "Counts or lists the entries that a group has not acknowledged.",
	Complexity: "O(N) for N consumers in a summary, or N entries in a list. With IDLE, N also counts " +
		"the entries that are looked at and left out.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := protocol.ParsePendingArgs(argv)
		return refusal
	},
	Run: store.WithTx(runXPending),
}

func runXPending(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := protocol.ParsePendingArgs(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, g, refusal, err := Existing(tx, argv[1], argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case a.Summary:
		return pendingSummary(tx, h, g)
	}
	details, err := pendingDetails(tx, h, g, &a)
	return entries.SizedReply(tx, details, err)
}

// pendingSummary returns [count, least ID, greatest ID, [[consumer, count], …]].
func pendingSummary(tx *store.Tx, h *store.Head, g *store.Group) (resp.Value, error) {
	if g.Pending == 0 {
		return resp.Array(resp.Int(0), resp.Null(), resp.Null(), resp.NullArray()), nil
	}
	first, last, err := pendingEnds(tx, h, g)
	if err != nil {
		return resp.Value{}, err
	}
	consumers, err := possibleOwners(tx, h, g, entries.ReplySize(tx))
	if err != nil {
		return entries.SizedReply(tx, resp.Value{}, err)
	}
	var owners []resp.Value
	for _, c := range consumers {
		if c.Pending > 0 {
			owners = append(owners, resp.Array(resp.Bulk(c.Name), resp.Bulk(strconv.AppendUint(nil, c.Pending, 10))))
		}
	}
	return resp.Array(resp.Int(int64(g.Pending)), entries.IDReply(first), entries.IDReply(last), resp.Array(owners...)), nil
}

// pendingPerConsumer is about how many pending entries can be visited in the time that it takes to read one consumer.
const pendingPerConsumer = 8

// possibleOwners returns at least the consumers of g that own an entry, in the order of their names. Workers often get a new name
// at each start and never delete it, so a group may have far more consumers than pending entries. Then it finds them by the entries.
func possibleOwners(tx *store.Tx, h *store.Head, g *store.Group, size *store.ReplySize) ([]*store.Consumer, error) {
	if tx.Level < level.OldNamesCostLittle || g.Pending/pendingPerConsumer >= g.Consumers {
		return tx.ListConsumers(h, g, size)
	}
	owners := make(map[uint64]*store.Consumer)
	err := tx.EachPending(h, g, streamid.ID{}, streamid.Max, func(_ streamid.ID, p store.PendingEntry) (bool, error) {
		if p.CID == 0 || owners[p.CID] != nil {
			return true, nil
		}
		c, err := tx.ConsumerByCID(h, g, p.CID)
		if err != nil {
			return false, err
		}
		owners[p.CID] = c
		return true, keyspace.FirstError(size.Take(store.ConsumerBytes+len(c.Name)), tx.Step(1))
	})
	return slices.SortedFunc(maps.Values(owners), func(a, b *store.Consumer) int { return bytes.Compare(a.Name, b.Name) }), err
}

// pendingDetails returns [[id, consumer, idle, deliveries], …].
func pendingDetails(tx *store.Tx, h *store.Head, g *store.Group, a *protocol.PendingArgs) (resp.Value, error) {
	var rows []resp.Value
	size := entries.ReplySize(tx)
	row := func(id streamid.ID, p store.PendingEntry) (bool, error) {
		name, err := ownerName(tx, h, g, p)
		if err != nil {
			return false, err
		}
		v := resp.Array(entries.IDReply(id), resp.Bulk(name), resp.Int(p.IdleMS(tx.NowMS)), resp.Int(int64(p.Deliveries)))
		if a.Retry {
			inMS, state := pendingState(g, p, tx.NowMS)
			v.Elems = append(v.Elems, resp.Int(inMS), resp.BulkString(state))
		}
		rows = append(rows, v)
		return int64(len(rows)) < a.Count, size.Add(&rows[len(rows)-1])
	}
	if a.Count == 0 {
		return resp.Array(), nil
	}
	var c *store.Consumer
	if a.ByOne {
		var err error
		if c, err = tx.Consumer(h, g, a.Consumer); err != nil || c == nil {
			return resp.Array(), err
		}
	}
	var err error
	switch {
	case a.MinIdleMS > 0:
		// Entries beyond those that have room would be collected for nothing.
		a.Count = min(a.Count, int64(size.Left/(5*keyspace.ValueBytes))+1)
		err = eachIdle(tx, h, g, c, a, row)
	case c != nil:
		err = tx.EachOwned(h, g, c, a.From, a.To, row)
	default:
		err = tx.EachPending(h, g, a.From, a.To, row)
	}
	return resp.Array(rows...), err
}

// ownerName returns the name of p's owner, or nil for a released entry.
func ownerName(tx *store.Tx, h *store.Head, g *store.Group, p store.PendingEntry) ([]byte, error) {
	if p.CID == 0 {
		return nil, nil
	}
	c, err := tx.ConsumerByCID(h, g, p.CID)
	if err != nil {
		return nil, err
	}
	return c.Name, nil
}

// pendingState returns the time until the next turn of p, or -1 if it has none, and the name of its state.
func pendingState(g *store.Group, p store.PendingEntry, nowMS int64) (inMS int64, state string) {
	switch inMS = int64(p.At) - nowMS; {
	case p.Spent(nowMS):
		return -1, "spent"
	case p.State == protocol.TurnKept, p.State == protocol.TurnNone && p.CID != 0:
		return -1, "taken"
	case inMS <= 0:
		return 0, "ready"
	case g.Retry.Waits(p, nowMS):
		return inMS, "waiting"
	}
	return inMS, "taken"
}

// pendingEnds returns the least and the greatest ID of g's pending entries, of which there
// must be one.
func pendingEnds(tx *store.Tx, h *store.Head, g *store.Group) (first, last streamid.ID, err error) {
	if err := tx.WriteRuns(h, g); err != nil {
		return streamid.ID{}, streamid.ID{}, err
	}
	lo, hi := store.PendingBounds(h, g)
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return streamid.ID{}, streamid.ID{}, err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	var r store.Run
	find := func(start, move func() bool) error {
		for ok := start(); ok; ok = move() {
			err := r.Decode(store.IDOfKey(it.Key()), it.Value())
			if err = keyspace.FirstError(err, tx.Step(1)); err != nil || !g.Hides(r.PendingEntry) {
				return err
			}
		}
		return keyspace.FirstError(it.Error(), fmt.Errorf("stream: there is no key from %s on, but a count is not zero", store.PrintKey(lo)))
	}
	if err := find(it.First, it.Next); err != nil {
		return streamid.ID{}, streamid.ID{}, err
	}
	first = r.IDs[0]
	err = find(it.Last, it.Prev)
	if err == nil {
		last = r.IDs[len(r.IDs)-1]
	}
	return first, last, err
}
