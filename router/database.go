package router

import (
	"fmt"
	"math"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
)

// A connection in a numbered database differs from one in database 0 in three ways:
//
//   - Its keys get the prefix of the database, after the user's rights were checked. Handlers see only the prefixed keys.
//   - Its commands go to the shard in the envelope of package database.
//   - It sees a standalone Redis, which has no CLUSTER command, and which closes the connection when it cannot answer (close.go).

const (
	textDBIndex       = "ERR DB index is out of range"
	textSelectInMulti = "ERR SELECT cannot change the database in a transaction"
	textNoCluster     = "ERR This instance has cluster support disabled"
	textNoPartitions  = "ERR A numbered database is one slot, and has no partitioned streams: use database 0"
	textLevelBehind   = "TRYAGAIN This node has yet to hear of the cluster's upgrade. The command was not done."
	// textUseDatabase ends a CROSSSLOT refusal.
	textUseDatabase = ". Any keys may be combined in the databases 1 to 15, such as redis://HOST:PORT/1"
)

// SELECT index
func runSelect(c *conn, q *request, argv [][]byte) {
	switch n, ok := command.ParseInt(argv[1]); {
	case !ok:
		c.refuse(q, textNotInt)
	case n < math.MinInt32 || n > math.MaxInt32:
		c.refuse(q, "ERR value is out of range, value must between -2147483648 and 2147483647")
	case n < 0 || n >= database.Count:
		c.refuse(q, textDBIndex)
	default:
		q.db = database.Number(n) // so that a node without a map closes the connection
		if refusal := c.r.refuseDatabase(q.db); refusal != "" {
			c.refuse(q, refusal)
			return
		}
		c.use(q.db)
		c.arrival = database.Reach{BySelect: q.db.AsSet()}
		c.answer(q, resp.OK)
	}
}

// selectsAnother reports whether a command is a SELECT of another database than db.
func selectsAnother(cmd *command.Command, argv [][]byte, db database.Number) bool {
	if cmd.Name != "select" {
		return false
	}
	n, ok := command.ParseInt(argv[1])
	return ok && n != int64(db)
}

// use makes db the database of the connection.
func (c *conn) use(db database.Number) {
	c.session.update(func(s *session) { s.db = db })
	c.scope.db, c.arrival = db, database.Reach{ByDefault: db.AsSet()}
}

// firstDatabase returns the database of a new connection. The console is in database 0, from which it reaches all keys.
func (c *conn) firstDatabase() database.Number {
	if c.session.guest != nil {
		return 0
	}
	return c.r.defaultDB
}

// refuseDatabase returns the reason why the cluster does not have a database, or "".
func (r *Router) refuseDatabase(db database.Number) string {
	switch {
	case db == 0 || r.level == nil:
	case !r.awaitLevel():
		return textNoSlot
	case r.level() < level.Databases:
		return fmt.Sprintf("ERR database %d needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", db, level.Databases, r.level())
	}
	return ""
}

// hasDatabases reports whether the cluster is known to have numbered databases.
func (r *Router) hasDatabases() bool { return r.level == nil || r.level() >= level.Databases }

// refusedAsStandalone refuses a command that a connection which sees a standalone Redis cannot run, and reports whether it did.
// The database may be too new for the cluster if it is the default one. Then the commands that lead to an upgrade still run.
func (c *conn) refusedAsStandalone(q *request) bool {
	refusal := ""
	switch {
	case q.cmd.Group == "cluster":
		refusal = textNoCluster
	case q.cmd.Group != "connection" && !aboutCluster(q.cmd):
		refusal = c.r.refuseDatabase(q.db)
	}
	if refusal != "" {
		c.reject(q, []byte(refusal))
	}
	return refusal != ""
}

// aboutCluster reports whether a command does the same in all databases, as FLUSHALL and CONFIG do.
func aboutCluster(cmd *command.Command) bool {
	switch cmd.Name {
	case "dbsize", "flushdb", "memory|stats", "memory|usage":
		return false
	}
	return cmd.Group == "server"
}

// qualify returns the arguments that the handler of a request in a numbered database gets.
func (q *request) qualify(argv [][]byte) [][]byte {
	if aboutCluster(q.cmd) {
		q.db = 0
		return argv
	}
	qualified := q.db.Qualify(q.cmd, argv)
	q.memory += words(qualified) - words(argv)
	return qualified
}

// flushDatabase runs a FLUSHDB in the writer. calls has the first _FLUSHDB of each shard. The shards take their steps together.
func (q *request) flushDatabase(calls []fanout.Call) ([]byte, error) {
	return q.ok(q.inSteps(func(r round) (next []fanout.Call, changed bool, err error) {
		for _, j := range r.all {
			if cursor, _ := j.integer(); cursor != 0 {
				next = append(next, newCall(j.Shard, call.Write, op.FlushDB(cursor)))
			}
		}
		return next, r.anyDone(), r.err()
	}, calls...))
}

// flushOnlyDatabase runs a FLUSHDB in the writer of a node that knows of no numbered databases. calls has the _FLUSH of each shard,
// which would remove those too. So it first asks whether they have keys: other nodes may have heard of the upgrade earlier.
func (q *request) flushOnlyDatabase(calls []fanout.Call) ([]byte, error) {
	r, err := q.do(forever, q.c.r.everyShard(call.Read, op.Keyspace())...)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(countsIn(r)[1:], func(c keyspace.KeyCount) bool { return c.Keys > 0 }) {
		return nil, fanout.Refusal(textLevelBehind)
	}
	if r, err = q.do(forever, calls...); r == nil {
		return nil, err
	}
	return joinOK(q, r)
}

// KeyspaceInfo returns the fields of INFO keyspace: one for each database that has keys.
func KeyspaceInfo(counts *keyspace.KeyCounts) (fields []InfoField) {
	for n, c := range counts {
		if c.Keys > 0 {
			fields = append(fields, InfoField{fmt.Sprint("db", n), fmt.Sprintf("keys=%d,expires=%d,avg_ttl=0", c.Keys, c.Expires)})
		}
	}
	return fields
}

// wholeKeyspace returns the fields of INFO keyspace for the whole cluster, as a standalone Redis has them. It runs in the
// writer. A shard that does not answer within catchUpTime is left out, because INFO must answer without leaders too.
func (q *request) wholeKeyspace() infoFields {
	r := q.newRound(q.c.r.everyShard(call.Read, op.Keyspace())...)
	if !q.c.pipe.await(r, dispatch.Limits{Deadline: q.c.r.now() + int64(catchUpTime)}) {
		return nil
	}
	return KeyspaceInfo(countsIn(r))
}

// countsIn adds up the answers to _KEYSPACE.
func countsIn(r round) *keyspace.KeyCounts {
	var counts keyspace.KeyCounts
	for _, j := range r.all {
		if v, err := j.value(); err == nil {
			counts.Add(v)
		}
	}
	return &counts
}

// mode returns what HELLO and INFO call the server that the connection sees.
func (sc *scope) mode() string {
	switch {
	case sc.sock.SentinelOnly:
		return "sentinel"
	case sc.standalone():
		return "standalone"
	}
	return "cluster"
}

// setMode puts the mode that the connection sees into the fields of INFO.
func (sc *scope) setMode(fields infoFields) {
	if f := fields.named("redis_mode"); f != nil {
		f.Value = sc.mode()
	}
	if f := fields.named("cluster_enabled"); f != nil && sc.standalone() {
		f.Value = "0"
	}
}
