package streams

import (
	"bytes"
	"maps"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XPENDING key group [[IDLE min-idle-ms] [RETRY] start end count [consumer]]: describes the pending
// entries of the group. With the key and the group alone it answers a summary, and otherwise
// the entries from start to end. RETRY adds to each how it stands under the retry policy.
var xpending = keyspace.Command{
	Command: command.Command{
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
			_, refusal := parseXPending(argv)
			return refusal
		},
	},
	Run: withTx(runXPending),
}

// pendingArgs holds the arguments of XPENDING after the group.
type pendingArgs struct {
	summary   bool
	retry     bool
	minIdleMS int64
	from, to  ID
	count     int64
	consumer  []byte
	byOne     bool // only entries of consumer
}

func parseXPending(argv [][]byte) (a pendingArgs, refusal *resp.Value) {
	at := 3 // of RETRY
	if len(argv) > at && command.IsWord(argv[at], "IDLE") {
		at += 2
	}
	if a.retry = len(argv) > at+3 && command.IsWord(argv[at], "RETRY"); a.retry {
		argv = slices.Concat(argv[:at], argv[at+1:])
	}
	n := len(argv)
	if n == 3 {
		return pendingArgs{summary: true}, nil
	}
	if n < 6 || n > 9 {
		return a, &command.ErrSyntax
	}
	i := 3
	if command.IsWord(argv[3], "IDLE") {
		var ok bool
		if a.minIdleMS, ok = command.ParseInt(argv[4]); !ok {
			return a, &command.ErrNotInteger
		}
		if n < 8 {
			return a, &command.ErrSyntax
		}
		i = 5
	}
	count, ok := command.ParseInt(argv[i+2])
	if !ok {
		return a, &command.ErrNotInteger
	}
	a.count = max(count, 0)
	if a.from, refusal = parseStart(argv[i]); refusal != nil {
		return a, refusal
	}
	if a.to, refusal = parseEnd(argv[i+1]); refusal != nil {
		return a, refusal
	}
	if i+3 < n { // words after the consumer are ignored, as in Redis
		a.consumer, a.byOne = argv[i+3], true
	}
	return a, nil
}

func runXPending(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseXPending(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, g, refusal, err := tx.existingGroup(argv[1], argv[2])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case a.summary:
		return tx.pendingSummary(h, g)
	}
	return tx.sized(tx.pendingDetails(h, g, &a))
}

// pendingSummary returns [count, least ID, greatest ID, [[consumer, count], …]].
func (tx *Tx) pendingSummary(h *Head, g *group) (resp.Value, error) {
	if g.pending == 0 {
		return resp.Array(resp.Int(0), resp.Null(), resp.Null(), resp.NullArray()), nil
	}
	first, last, err := tx.pendingEnds(h, g)
	if err != nil {
		return resp.Value{}, err
	}
	consumers, err := tx.possibleOwners(h, g, tx.replySize())
	if err != nil {
		return tx.sized(resp.Value{}, err)
	}
	var owners []resp.Value
	for _, c := range consumers {
		if c.pending > 0 {
			owners = append(owners, resp.Array(resp.Bulk(c.name), resp.Bulk(strconv.AppendUint(nil, c.pending, 10))))
		}
	}
	return resp.Array(resp.Int(int64(g.pending)), idValue(first), idValue(last), resp.Array(owners...)), nil
}

// pendingPerConsumer is about how many pending entries can be visited in the time that it takes to read one consumer.
const pendingPerConsumer = 8

// possibleOwners returns at least the consumers of g that own an entry, in the order of their names. Workers often get a new name
// at each start and never delete it, so a group may have far more consumers than pending entries. Then it finds them by the entries.
func (tx *Tx) possibleOwners(h *Head, g *group, size *replySize) ([]*consumer, error) {
	if tx.Level < level.OldNamesCostLittle || g.pending/pendingPerConsumer >= g.consumers {
		return tx.listConsumers(h, g, size)
	}
	owners := make(map[uint64]*consumer)
	err := tx.eachPending(h, g, ID{}, MaxID, func(_ ID, p pendingEntry) (bool, error) {
		if p.cid == 0 || owners[p.cid] != nil {
			return true, nil
		}
		c, err := tx.consumerByCID(h, g, p.cid)
		if err != nil {
			return false, err
		}
		owners[p.cid] = c
		return true, keyspace.FirstError(size.take(consumerBytes+len(c.name)), tx.Step(1))
	})
	return slices.SortedFunc(maps.Values(owners), func(a, b *consumer) int { return bytes.Compare(a.name, b.name) }), err
}

// pendingDetails returns [[id, consumer, idle, deliveries], …].
func (tx *Tx) pendingDetails(h *Head, g *group, a *pendingArgs) (resp.Value, error) {
	var rows []resp.Value
	size := tx.replySize()
	row := func(id ID, p pendingEntry) (bool, error) {
		name, err := tx.ownerName(h, g, p)
		if err != nil {
			return false, err
		}
		v := resp.Array(idValue(id), resp.Bulk(name), resp.Int(p.idleMS(tx.NowMS)), resp.Int(int64(p.deliveries)))
		if a.retry {
			inMS, state := g.standing(p, tx.NowMS)
			v.Elems = append(v.Elems, resp.Int(inMS), resp.BulkString(state))
		}
		rows = append(rows, v)
		return int64(len(rows)) < a.count, size.add(&rows[len(rows)-1])
	}
	if a.count == 0 {
		return resp.Array(), nil
	}
	var c *consumer
	if a.byOne {
		var err error
		if c, err = tx.consumer(h, g, a.consumer); err != nil || c == nil {
			return resp.Array(), err
		}
	}
	var err error
	switch {
	case a.minIdleMS > 0:
		// Entries beyond those that have room would be collected for nothing.
		a.count = min(a.count, int64(size.left/(5*keyspace.ValueBytes))+1)
		err = tx.eachIdle(h, g, c, a, row)
	case c != nil:
		err = tx.eachOwned(h, g, c, a.from, a.to, row)
	default:
		err = tx.eachPending(h, g, a.from, a.to, row)
	}
	return resp.Array(rows...), err
}

// standing returns the time until the next turn of p, or -1 if it has none, and the name of its state.
func (g *group) standing(p pendingEntry, nowMS int64) (inMS int64, state string) {
	switch inMS = int64(p.at) - nowMS; {
	case p.spent(nowMS):
		return -1, "spent"
	case p.state == turnKept, p.state == turnNone && p.cid != 0:
		return -1, "taken"
	case inMS <= 0:
		return 0, "ready"
	case g.retry.waits(p, nowMS):
		return inMS, "waiting"
	}
	return inMS, "taken"
}

// ownerName returns the name of p's owner, or nil for a released entry.
func (tx *Tx) ownerName(h *Head, g *group, p pendingEntry) ([]byte, error) {
	if p.cid == 0 {
		return nil, nil
	}
	c, err := tx.consumerByCID(h, g, p.cid)
	if err != nil {
		return nil, err
	}
	return c.name, nil
}
