package streams

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XINFO GROUPS key [POLICY]: answers a map for each group of the stream, in the order of their names. POLICY answers
// other maps, about what XGROUP CFGSET has set.
var xinfoGroups = keyspace.Command{
	Command: command.Command{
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
	},
	Run: withTx(runXInfoGroups),
}

func checkXInfoGroups(argv [][]byte) *resp.Value {
	if len(argv) > 4 || len(argv) == 4 && !command.IsWord(argv[3], "POLICY") {
		return command.WrongArity("xinfo|groups")
	}
	return nil
}

func runXInfoGroups(tx *Tx, argv [][]byte) (resp.Value, error) {
	if refusal := checkXInfoGroups(argv); refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.stream(argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	groups, err := tx.groupsIn(h, tx.replySize())
	if err != nil {
		return tx.sized(resp.Value{}, err)
	}
	rows, lags := make([]resp.Value, len(groups)), tx.lagCounter(h)
	for i, g := range groups {
		if len(argv) == 4 {
			if rows[i], err = tx.groupPolicy(h, g); err != nil {
				return tx.sized(resp.Value{}, err)
			}
			rows[i], err = tx.withLimits(h, g, g.withOrder(rows[i]))
			if err != nil {
				return tx.sized(resp.Value{}, err)
			}
			rows[i], err = lags.withAge(g, rows[i])
			if err != nil {
				return tx.sized(resp.Value{}, err)
			}
			rows[i] = withKeyless(tx.withMissed(h, g, rows[i]), g.keyless())
			continue
		}
		read, lag, err := lags.progress(g)
		if err != nil {
			return resp.Value{}, err
		}
		rows[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(g.name),
			resp.BulkString("consumers"), resp.Int(int64(g.consumers)),
			resp.BulkString("pending"), resp.Int(int64(g.pending)),
			resp.BulkString("last-delivered-id"), idValue(g.delivered),
			resp.BulkString("entries-read"), read,
			resp.BulkString("lag"), lag,
		)
	}
	return resp.Array(rows...), nil
}

// groupBytes is about the memory of a decoded group and of its row in a reply, without its name.
const groupBytes = 400 + 14*keyspace.ValueBytes

// groupsIn is listGroups for a reply with a row for each group. The rows count for size, and if they are
// too large for it, groupsIn returns keyspace.ErrReplySize.
func (tx *Tx) groupsIn(h *Head, size *replySize) ([]*group, error) {
	if err := size.take(int(h.GroupCount) * groupBytes); err != nil {
		return nil, err
	}
	groups, err := tx.listGroups(h)
	for _, g := range groups {
		err = keyspace.FirstError(err, size.take(len(g.name)))
	}
	return groups, err
}

// fullGroups returns the groups of h as XINFO STREAM FULL answers them, with up to count
// pending entries of each group and of each consumer. A zero count means all of them.
func (tx *Tx) fullGroups(h *Head, count int64) (resp.Value, error) {
	size := tx.replySize()
	groups, err := tx.groupsIn(h, size)
	if err != nil {
		return resp.Value{}, err
	}
	rows, lags := make([]resp.Value, len(groups)), tx.lagCounter(h)
	for i, g := range groups {
		if rows[i], err = tx.fullGroup(h, g, count, size, lags); err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Array(rows...), nil
}

// fullGroup returns one group for fullGroups.
func (tx *Tx) fullGroup(h *Head, g *group, count int64, size *replySize, lags *lagCounter) (resp.Value, error) {
	pending, err := upTo(count, size, func(visit func(ID, pendingEntry) (bool, error)) error {
		return tx.eachPending(h, g, ID{}, MaxID, visit)
	}, func(id ID, p pendingEntry) (resp.Value, error) {
		name, err := tx.ownerName(h, g, p)
		return resp.Array(idValue(id), resp.Bulk(name), resp.Int(p.deliveredMS()), resp.Int(int64(p.deliveries))), err
	})
	if err != nil {
		return resp.Value{}, err
	}
	members, err := tx.listConsumers(h, g, size)
	if err != nil {
		return resp.Value{}, err
	}
	consumers := make([]resp.Value, len(members))
	released := g.pending // less the entries that have an owner
	for i, c := range members {
		released -= c.pending
		owned, err := upTo(count, size, func(visit func(ID, pendingEntry) (bool, error)) error {
			return tx.eachOwned(h, g, c, ID{}, MaxID, visit)
		}, func(id ID, p pendingEntry) (resp.Value, error) {
			return resp.Array(idValue(id), resp.Int(p.deliveredMS()), resp.Int(int64(p.deliveries))), nil
		})
		if err != nil {
			return resp.Value{}, err
		}
		consumers[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(c.name),
			resp.BulkString("seen-time"), resp.Int(c.seenMS),
			resp.BulkString("active-time"), resp.Int(c.activeMS),
			resp.BulkString("pel-count"), resp.Int(int64(c.pending)),
			resp.BulkString("pending"), owned,
		)
	}
	read, lag, err := lags.progress(g)
	return resp.Map(
		resp.BulkString("name"), resp.Bulk(g.name),
		resp.BulkString("last-delivered-id"), idValue(g.delivered),
		resp.BulkString("entries-read"), read,
		resp.BulkString("lag"), lag,
		resp.BulkString("pel-count"), resp.Int(int64(g.pending)),
		resp.BulkString("nacked-count"), resp.Int(int64(released)),
		resp.BulkString("pending"), pending,
		resp.BulkString("consumers"), resp.Array(consumers...),
	), err
}

// upTo returns an array with the results of show for the first count pending entries that
// walk visits. A zero count means all of them, unless size ends the reply.
func upTo(
	count int64, size *replySize,
	walk func(visit func(ID, pendingEntry) (bool, error)) error,
	show func(ID, pendingEntry) (resp.Value, error),
) (resp.Value, error) {
	var rows []resp.Value
	err := walk(func(id ID, p pendingEntry) (bool, error) {
		row, err := show(id, p)
		rows = append(rows, row)
		return int64(len(rows)) != count, keyspace.FirstError(err, size.add(&row))
	})
	return resp.Array(rows...), err
}

// maxSpentCounted bounds the spent entries that XINFO counts. The groups of a stream share it.
const maxSpentCounted = 100_000

// groupPolicy returns the retry policy of g as XINFO GROUPS key POLICY answers it.
func (tx *Tx) groupPolicy(h *Head, g *group) (resp.Value, error) {
	p, next := g.retry, resp.Null()
	if p == nil {
		p = &retryPolicy{}
	} else if p.on() && !p.paused {
		atMS, err := tx.firstTurn(h, g, p.from, finalPlaces)
		if err != nil {
			return resp.Value{}, err
		}
		if atMS != 0 {
			next = resp.Int(atMS)
		}
	}
	spent := int64(0)
	if tx.mayHaveSpent(g) {
		most := int64(maxSpentCounted / h.GroupCount)
		if _, err := tx.eachSpent(h, g, func(ID, pendingEntry) (bool, error) { spent++; return spent < most, nil }); err != nil {
			return resp.Value{}, err
		}
	}
	backoff := resp.Null()
	if len(p.backoffMS) > 0 {
		list := make([]resp.Value, len(p.backoffMS))
		for i, ms := range p.backoffMS {
			list[i] = resp.Int(int64(ms))
		}
		backoff = resp.Array(list...)
	}
	return resp.Map(
		resp.BulkString("name"), resp.Bulk(g.name),
		resp.BulkString("ack-timeout"), numberOrNull(p.ackTimeoutMS),
		resp.BulkString("backoff"), backoff,
		resp.BulkString("max-deliveries"), numberOrNull(p.maxDeliveries),
		resp.BulkString("dead-letter"), textOrNull(string(tx.DB.Name([]byte(p.deadLetter)))),
		resp.BulkString("dead-pause"), numberOrNull(p.deadPause),
		resp.BulkString("filter"), textOrNull(p.filter),
		resp.BulkString("paused"), yesOrNo(p.paused),
		resp.BulkString("redeliveries"), resp.Int(int64(p.redeliveries)),
		resp.BulkString("spent"), resp.Int(spent),
		resp.BulkString("dead-letters"), resp.Int(int64(p.deadLetters)),
		resp.BulkString("walk"), yesOrNo(p.walking),
		resp.BulkString("next-retry-ms"), next,
	), nil
}

func numberOrNull(n uint64) resp.Value {
	if n == 0 {
		return resp.Null()
	}
	return resp.Int(int64(n))
}

func textOrNull(s string) resp.Value {
	if s == "" {
		return resp.Null()
	}
	return resp.BulkString(s)
}

func yesOrNo(yes bool) resp.Value {
	if yes {
		return resp.BulkString("YES")
	}
	return resp.BulkString("NO")
}

// XINFO CONSUMERS key group: answers a map for each consumer of the group, in the order of
// their names.
var xinfoConsumers = keyspace.Command{
	Command: command.Command{
		Name: "xinfo|consumers", Arity: 4, Flags: command.ReadOnly,
		Tips:  []string{"nondeterministic_output"},
		Usage: "key groupname",
		History: []string{
			"7.2.0 `inactive` is new, and `idle` counts from the last attempt to read.",
		},
		Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
		Categories: []string{"read", "stream", "slow"}, Since: "5.0.0", Group: "stream",
		Summary:    "Describes each consumer of a group.",
		Complexity: "O(N) for N consumers.",
	},
	Run: withTx(runXInfoConsumers),
}

func runXInfoConsumers(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.streamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	case g == nil:
		return *noGroupForKey(argv[2], argv[3]), nil
	}
	members, err := tx.listConsumers(h, g, tx.replySize())
	if err != nil {
		return tx.sized(resp.Value{}, err)
	}
	rows := make([]resp.Value, len(members))
	for i, c := range members {
		inactive := int64(-1)
		if c.activeMS >= 0 {
			inactive = max(tx.NowMS-c.activeMS, 0)
		}
		rows[i] = resp.Map(
			resp.BulkString("name"), resp.Bulk(c.name),
			resp.BulkString("pending"), resp.Int(int64(c.pending)),
			resp.BulkString("idle"), resp.Int(max(tx.NowMS-c.seenMS, 0)),
			resp.BulkString("inactive"), resp.Int(inactive),
		)
	}
	return resp.Array(rows...), nil
}
