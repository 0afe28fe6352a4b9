package router

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/state/generic"
)

// nameLines are the commands about names that no single shard can answer. SCAN is not
// among them, because a cursor belongs to one shard: the state machine runs it.
func nameLines() []line {
	cmd := func(usage string, arity int, since, summary, complexity string, run handler) line {
		return line{cmd: command.Command{
			Name: usage, Arity: arity, Flags: command.ReadOnly, Categories: []string{"keyspace", "read", "slow"},
			Since: since, Summary: summary, Complexity: complexity, Group: "generic",
		}, run: run}
	}
	flush := func(usage, summary, complexity string) line {
		l := cmd(usage, -1, "1.0.0", summary, complexity, runFlush).
			inGroup("server").inCategories("keyspace", "write", "slow", "dangerous").
			history("4.0.0 Takes `ASYNC`.", "6.2.0 Takes `SYNC`.")
		l.cmd.Flags = command.Write
		return l
	}
	const refused = "Refused: databases may be on different shards."
	return []line{
		flush("flushall async:[ASYNC|SYNC]", "Deletes every key of the cluster.", "O(1) in every shard; compactions free the space later."),
		flush("flushdb async:[ASYNC|SYNC]", "Deletes every key of the database.", "O(N) for N keys in a shard with a numbered database, and O(1) in the others."),
		cmd("keys pattern:pattern", 2, "1.0.0", "Lists the keys whose names match a pattern.", "O(N) for N keys in the cluster.", runKeys).
			tips("nondeterministic_output_order").inCategories("keyspace", "read", "slow", "dangerous"),
		cmd("randomkey", 1, "1.0.0", "Picks a key at random.", "O(S) for S shards.", runRandomKey).tips("nondeterministic_output"),
		acrossDatabases("move key db:int", 3, "1.0.0", refused),
		acrossDatabases("swapdb index1:int index2:int", 3, "4.0.0", refused),
	}
}

// crossesDatabases reports whether cmd is one of the lines of acrossDatabases.
func crossesDatabases(cmd *command.Command) bool { return cmd.Name == "move" || cmd.Name == "swapdb" }

// acrossDatabases is the line of a command that is refused, because it needs two databases.
func acrossDatabases(usage string, arity int, since, summary string) line {
	name, _, _ := strings.Cut(usage, " ")
	cmd := command.Command{
		Name: usage, Arity: arity, Flags: command.Write | command.Fast, Categories: []string{"keyspace", "write", "fast"},
		Since: since, Summary: summary, Complexity: "O(1)", Group: "generic",
	}
	if name == "swapdb" {
		cmd.Categories = append(cmd.Categories, "dangerous")
		cmd.Group = "server"
	} else {
		cmd.Keys = command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access update"}
	}
	return line{cmd: cmd, run: func(c *conn, q *request, _ [][]byte) {
		why := " is not allowed in cluster mode"
		if c.session.db != 0 {
			why = " is not supported, because databases may be on different shards"
		}
		c.refuse(q, "ERR "+strings.ToUpper(name)+why)
	}}
}

// FLUSHALL, FLUSHDB [ASYNC | SYNC]. Every shard removes its names in a record of its own,
// so if one shard fails, the names of the others are gone.
func runFlush(c *conn, q *request, argv [][]byte) {
	if refusal := c.r.refuseFlush(q.db, q.cmd, argv); refusal != "" {
		c.refuse(q, refusal)
		return
	}
	argv = op.Flush()
	inSteps := q.cmd.Name == "flushdb" && c.r.awaitLevel() && c.r.hasDatabases()
	if inSteps {
		argv = op.FlushDB(0)
	}
	switch calls, err := c.r.databaseShards(q.db, call.Write, argv); {
	case err != nil:
		c.fail(q, err)
	case inSteps:
		c.serially(q, func() ([]byte, error) { return q.flushDatabase(calls) })
	case q.cmd.Name == "flushdb":
		c.serially(q, func() ([]byte, error) { return q.flushOnlyDatabase(calls) })
	default:
		c.send(q, joinOK, calls...)
	}
}

// refuseFlush returns the refusal of a FLUSHALL or FLUSHDB, or "". db is 0 for a FLUSHALL; see request.qualify.
func (r *Router) refuseFlush(db database.Number, cmd *command.Command, argv [][]byte) string {
	if len(argv) > 2 || len(argv) == 2 && !command.IsWord(argv[1], "ASYNC") && !command.IsWord(argv[1], "SYNC") {
		return textSyntax
	}
	switch {
	case r.flush, db != 0 && r.flushDB != nil && r.flushDB():
		return ""
	case db == 0:
		return "ERR " + strings.ToUpper(cmd.Name) + " is not allowed: it removes all data of the cluster. " +
			"A node that is to allow it is started with --enable-flush, or with enable-flush in its configuration"
	case r.level != nil && r.level() < level.FlushSetting:
		return textNoFlushDB + "finalize the upgrade and run millrace cluster set flushdb on, or start the nodes with --enable-flush"
	}
	return textNoFlushDB + "run millrace cluster set flushdb on, or start the nodes with --enable-flush"
}

// textNoFlushDB begins the refusal of a FLUSHDB in a numbered database.
const textNoFlushDB = "ERR FLUSHDB is not allowed: it removes all data of the database. To allow it, "

// runScan runs a SCAN over the shards that the connection sees.
func runScan(c *conn, q *request, argv [][]byte) {
	if e := q.cmd.Check(argv); e != nil {
		c.answer(q, *e)
		return
	}
	if c.scope.seesNode() {
		c.scanShare(q, argv)
		return
	}
	c.sendScan(q, argv, nil)
}

// sendScan sends a SCAN to the shard of its cursor, unless that is beyond all keys. join may be nil, as for conn.send.
func (c *conn) sendScan(q *request, argv [][]byte, join joinFunc) {
	slot, ok := generic.ScanSlot(argv[1])
	if !ok {
		c.answer(q, resp.Array(resp.BulkString("0"), resp.Array()))
		return
	}
	if q.db != 0 {
		slot = q.db.Slot()
	}
	shard, err := c.r.locateSlot(slot)
	if err != nil {
		c.fail(q, err)
		return
	}
	c.send(q, join, q.onlyCall(shard, call.Read, argv))
}

// everyShard returns a call of one command for each shard on the map.
func (r *Router) everyShard(kind call.Kind, argv [][]byte) []fanout.Call {
	shards := r.topology().Shards()
	return newCalls(kind, len(shards), func(i int) (uint32, [][]byte) { return shards[i].ID, argv })
}

// databaseShards is everyShard for the shards that hold a database. It waits for the first map.
func (r *Router) databaseShards(db database.Number, kind call.Kind, argv [][]byte) ([]fanout.Call, error) {
	shard, err := r.locateSlot(keylessSlotOf(db))
	if db != 0 {
		return []fanout.Call{newCall(shard, kind, argv)}, err
	}
	return r.everyShard(kind, argv), err
}

// KEYS pattern: the matching names of all shards that the connection sees. Each shard answers for one moment, and
// these moments differ.
func runKeys(c *conn, q *request, argv [][]byte) {
	c.readSeen(q, op.Keys(argv[1], c.r.maxKeys()), joinLists)
}

// The defaults of Limits.Keys.
const (
	defaultKeys       = 4_000_000
	defaultKeysLevel3 = 100_000
)

// maxKeys returns the number of names that KEYS may look at in a shard.
func (r *Router) maxKeys() int {
	if r.lim.Keys == defaultKeys && r.level != nil && r.level() < level.LargeKeySearches {
		return defaultKeysLevel3
	}
	return r.lim.Keys
}

// RANDOMKEY. A shard is drawn with a chance that grows with its number of names, then it
// draws one of them.
func runRandomKey(c *conn, q *request, _ [][]byte) {
	calls, err := c.scope.seenShards(op.DBSize())
	if err != nil {
		c.fail(q, err)
		return
	}
	c.serially(q, func() ([]byte, error) { return q.randomKey(calls) })
}

// randomKey runs a RANDOMKEY in the writer. calls ask each shard for its number of names.
func (q *request) randomKey(calls []fanout.Call) ([]byte, error) {
	r, err := q.do(forever, calls...)
	if err != nil {
		return nil, err
	}
	sizes, left := make([]int64, len(r)), int64(0)
	for i, j := range r.all {
		if sizes[i], err = j.integer(); err != nil {
			return nil, err
		}
		left += sizes[i]
	}
	// The shard that was drawn may have no name any more, because all have expired or were
	// removed. Then another one is drawn.
	for left > 0 {
		at, i := rand.Int64N(left), 0
		for ; at >= sizes[i]; i++ {
			at -= sizes[i]
		}
		if reply, err := q.ask(calls[i].Shard, call.Read, op.RandomKey(rand.Uint64()), forever); !encoded.IsNull(reply) {
			return reply, err
		}
		left -= sizes[i]
		sizes[i] = 0
	}
	return encode(resp.Null(), q.proto), nil
}

// Redis's refusals of CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT.
const (
	textNotInteger   = "ERR value is not an integer or out of range"
	textBadSlot      = "ERR Invalid slot"
	textBadSlotCount = "ERR Invalid slot or number of keys"
)

// CLUSTER COUNTKEYSINSLOT slot
func runClusterCountKeys(c *conn, q *request, argv [][]byte) {
	slot, ok := command.ParseInt(argv[2])
	switch {
	case !ok:
		c.refuse(q, textNotInteger)
	case slot < 0 || slot >= kv.Slots:
		c.refuse(q, textBadSlot)
	default:
		page, closed := op.SlotCount, c.closedDatabase(uint16(slot))
		if closed != 0 {
			page = op.SlotNames // only its name tells the database of a key
		}
		c.serially(q, func() ([]byte, error) {
			n, _, err := q.overSlot(page, uint16(slot), forever, closed)
			return q.count(n, err)
		})
	}
}

// CLUSTER GETKEYSINSLOT slot count
func runClusterGetKeys(c *conn, q *request, argv [][]byte) {
	slot, ok := command.ParseInt(argv[2])
	count, ok2 := command.ParseInt(argv[3])
	switch {
	case !ok || !ok2:
		c.refuse(q, textNotInteger)
	case slot < 0 || slot >= kv.Slots || count < 0:
		c.refuse(q, textBadSlotCount)
	default:
		closed := c.closedDatabase(uint16(slot))
		c.serially(q, func() ([]byte, error) {
			n, names, err := q.overSlot(op.SlotNames, uint16(slot), count, closed)
			return append(resp.AppendArrayLen(nil, int(n)), names...), err
		})
	}
}

// closedDatabase returns the numbered database in a slot if the user may not select it, and otherwise 0.
func (c *conn) closedDatabase(slot uint16) database.Number {
	for db := database.Number(1); db < database.Count; db++ {
		if db.Slot() == slot && !c.session.user.Enters(c.session.db, db) {
			return db
		}
	}
	return 0
}

// withoutDatabase returns an encoded array of keys without those of db, and with at most limit others.
func withoutDatabase(array []byte, db database.Number, limit int64) ([]byte, error) {
	keys, err := encoded.Elements(array)
	if err != nil {
		return nil, err
	}
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return database.Of(encoded.Decode(key).Str) == db })
	keys = keys[:min(int64(len(keys)), limit)]
	return append(resp.AppendArrayLen(nil, len(keys)), slices.Concat(keys...)...), nil
}

// overSlot walks in steps over up to limit keys of a slot, and returns their number. If page lists the keys, it also
// returns their encodings, because decoded keys take five times the memory. It leaves out the keys of
// the database closed, unless that is 0.
func (q *request) overSlot(page func(uint16, []byte, int64) op.Command, slot uint16, limit int64, closed database.Number) (n int64, keys []byte, err error) {
	shard, err := q.c.r.locateSlot(slot)
	if err != nil {
		return 0, nil, err
	}
	from := func(cursor []byte) []fanout.Call {
		step := min(limit-n, generic.MaxSlotStep)
		if closed != 0 && step > 0 {
			step = generic.MaxSlotStep // a small limit must not cost a call for each key that is left out
		}
		return []fanout.Call{newCall(shard, call.Read, page(slot, cursor, step))}
	}
	size := 0
	err = q.inSteps(func(r round) (next []fanout.Call, changed bool, err error) {
		answer, err := r[0].elements()
		if len(answer) != 2 {
			return nil, false, cmp.Or(err, fanout.ErrShape)
		}
		if closed != 0 {
			if answer[1], err = withoutDatabase(answer[1], closed, limit-n); err != nil {
				return nil, false, err
			}
		}
		if size += len(answer[1]); size > q.c.r.outputHard() {
			return nil, false, errOutput
		}
		if found, list, err := encoded.OpenArray(answer[1]); err == nil {
			n, keys = n+int64(found), append(keys, list...)
		} else {
			n += encoded.Decode(answer[1]).Int
		}
		if cursor := encoded.Decode(answer[0]).Str; string(cursor) != "0" && n < limit {
			next = from(cursor)
		}
		return next, false, nil
	}, from([]byte("0"))...)
	return n, keys, err
}
