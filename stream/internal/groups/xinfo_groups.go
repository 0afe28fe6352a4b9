package groups

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XINFO GROUPS key [POLICY]: answers a map for each group of the stream, in the order of their names. POLICY answers
// other maps, about what XGROUP CFGSET has set.
var xinfoGroups = keyspace.Command{
	Name: "xinfo|groups", Arity: -3, Flags: command.ReadOnly,
	Usage: "key [POLICY]",
	History: []string{
		"7.0.0 Two fields are new, `entries-read` and `lag`.",
	},
	Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
	Categories: []string{"read", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Describes each group of a stream.",
	Complexity: "O(N) for N groups.",
	Check:      checkXInfoGroups,
	Run:        store.WithTx(RunXInfoGroups),
}

func checkXInfoGroups(argv [][]byte) *resp.Value {
	if len(argv) > 4 || len(argv) == 4 && !command.IsWord(argv[3], "POLICY") {
		return command.WrongArity("xinfo|groups")
	}
	return nil
}

// RunXInfoGroups runs XINFO GROUPS with the words argv.
func RunXInfoGroups(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkXInfoGroups(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.Stream(argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	groups, err := groupsIn(tx, h, entries.ReplySize(tx))
	if err != nil {
		return entries.SizedReply(tx, resp.Value{}, err)
	}
	rows, lags := make([]resp.Value, len(groups)), newLagCounter(tx, h)
	for i, g := range groups {
		if len(argv) == 4 {
			if rows[i], err = groupPolicy(tx, h, g); err != nil {
				return entries.SizedReply(tx, resp.Value{}, err)
			}
			rows[i], err = withLimits(tx, h, g, withOrder(g, rows[i]))
			if err != nil {
				return entries.SizedReply(tx, resp.Value{}, err)
			}
			rows[i], err = withAge(lags, g, rows[i])
			if err != nil {
				return entries.SizedReply(tx, resp.Value{}, err)
			}
			rows[i] = entries.WithKeyless(withMissed(tx, h, g, rows[i]), g.Keyless())
			continue
		}
		read, lag, err := lags.Progress(g)
		if err != nil {
			return resp.Value{}, err
		}
		rows[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(g.Name),
			resp.BulkString("consumers"), resp.Int(int64(g.Consumers)),
			resp.BulkString("pending"), resp.Int(int64(g.Pending)),
			resp.BulkString("last-delivered-id"), entries.IDReply(g.Delivered),
			resp.BulkString("entries-read"), read,
			resp.BulkString("lag"), lag,
		)
	}
	return resp.Array(rows...), nil
}

// groupBytes is about the memory of a decoded group and of its row in a reply, without its name.
const groupBytes = 400 + 14*keyspace.ValueBytes

// groupsIn is store.Tx.ListGroups for a reply with a row for each group. The rows count for size, and if they are
// too large for it, groupsIn returns keyspace.ErrReplySize.
func groupsIn(tx *store.Tx, h *store.Head, size *store.ReplySize) ([]*store.Group, error) {
	if err := size.Take(int(h.GroupCount) * groupBytes); err != nil {
		return nil, err
	}
	groups, err := tx.ListGroups(h)
	for _, g := range groups {
		err = keyspace.FirstError(err, size.Take(len(g.Name)))
	}
	return groups, err
}

// maxSpentCounted bounds the spent entries that XINFO counts. The groups of a stream share it.
const maxSpentCounted = 100_000

// groupPolicy returns the retry policy of g as XINFO GROUPS key POLICY answers it.
func groupPolicy(tx *store.Tx, h *store.Head, g *store.Group) (resp.Value, error) {
	p, next := g.Retry, resp.Null()
	if p == nil {
		p = &store.RetryPolicy{}
	} else if p.On() && !p.Paused {
		atMS, err := tx.FirstTurn(h, g, p.From, store.FinalPlaces)
		if err != nil {
			return resp.Value{}, err
		}
		if atMS != 0 {
			next = resp.Int(atMS)
		}
	}
	spent := int64(0)
	if MayHaveSpent(tx, g) {
		most := int64(maxSpentCounted / h.GroupCount)
		if _, err := eachSpent(tx, h, g, func(streamid.ID, store.PendingEntry) (bool, error) { spent++; return spent < most, nil }); err != nil {
			return resp.Value{}, err
		}
	}
	backoff := resp.Null()
	if len(p.BackoffMS) > 0 {
		list := make([]resp.Value, len(p.BackoffMS))
		for i, ms := range p.BackoffMS {
			list[i] = resp.Int(int64(ms))
		}
		backoff = resp.Array(list...)
	}
	return resp.Map(
		resp.BulkString("name"), resp.Bulk(g.Name),
		resp.BulkString("ack-timeout"), protocol.NumberOrNull(p.AckTimeoutMS),
		resp.BulkString("backoff"), backoff,
		resp.BulkString("max-deliveries"), protocol.NumberOrNull(p.MaxDeliveries),
		resp.BulkString("dead-letter"), protocol.TextOrNull(string(tx.DB.Name([]byte(p.DeadLetter)))),
		resp.BulkString("dead-pause"), protocol.NumberOrNull(p.DeadPause),
		resp.BulkString("filter"), protocol.TextOrNull(p.Filter),
		resp.BulkString("paused"), protocol.YesOrNo(p.Paused),
		resp.BulkString("redeliveries"), resp.Int(int64(p.Redeliveries)),
		resp.BulkString("spent"), resp.Int(spent),
		resp.BulkString("dead-letters"), resp.Int(int64(p.DeadLetters)),
		resp.BulkString("walk"), protocol.YesOrNo(p.Walking),
		resp.BulkString("next-retry-ms"), next,
	), nil
}

// withOrder adds the field and the number of parked entries to the policy of g in a reply, if g is ordered.
func withOrder(g *store.Group, policy resp.Value) resp.Value {
	kind := "ordered"
	if g.Fair() {
		kind = "fair"
	}
	if g.Ordered() {
		policy.Elems = append(policy.Elems, resp.BulkString(kind), resp.Bulk(g.OrderedBy()), resp.BulkString("parked"), resp.Int(int64(g.Parked())))
	}
	return policy
}
