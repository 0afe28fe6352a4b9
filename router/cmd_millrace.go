package router

import (
	"bytes"
	"context"
	"slices"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
)

// millraceLines is MILLRACE, with which an administrator operates the cluster. The node runs
// the subcommands; see Config.Operate. `millrace cluster` and its sisters send them.
func millraceLines() []line {
	sub := func(usage string, summary string) line {
		return serverLine(usage, -3, operator|command.NoMulti, command.OwnSince, summary, runMillrace).costs("O(N) for N nodes.")
	}
	// look is for everybody who may run INFO.
	look := func(name, summary string) line {
		return serverLine(name, 2, command.NoMulti, command.OwnSince, summary, runMillrace).costs("O(N) for N shards.").inCategories("slow", "dangerous")
	}
	// count is for everybody who may read.
	count := func(usage string, arity int, summary string) line {
		return serverLine(usage, arity, command.NoMulti, command.OwnSince, summary, runMillrace).costs("O(N) for N rows in memory.").inCategories("read", "slow")
	}
	const listing = " [MATCH pattern:pattern] [SORT by] [DESC] [OFFSET offset:int] [COUNT count:int]"
	return []line{container("millrace", "server", command.OwnSince, "Commands of Millrace's own, to operate the cluster.",
		look("status", "Shows nodes, shards, leaders and problems, as JSON."),
		look("ready", "Tells whether this node serves clients, or why not."),
		count("streams"+listing, -2, "Lists the streams that the user may read, with sizes, rates and lags."),
		count("groups"+listing, -2, "Lists the groups of these streams."),
		count("queues"+listing+" [DB db:int]", -2, "Lists the lists and sorted sets that the user may read, in all databases, with depths, rates and workers.").since("1.0.0"),
		count("history series... subject:[STREAM stream [GROUP group]] [QUEUE queue] [LAST seconds:int]", -3, "Shows how numbers of each node, or of a stream, a group or a queue, have changed."),
		serverLine("events [AFTER id:int] [COUNT count:int]", -2, operator|command.NoMulti, command.OwnSince, "Shows elections, moves and warnings of all nodes.", runMillrace).costs("O(N) for N nodes."),
		serverLine("backups", 2, operator|command.NoMulti, command.OwnSince, "Lists the backups that millrace backup has reported, and how far the archive is.", runMillrace).costs("O(N) for N nodes.").since("0.2.0"),
		serverLine("mirrors", 2, operator|command.NoMulti, command.OwnSince, "Lists the mirrors, for a user that need not have the right to change them.", runMillrace).costs("O(N) for N shards.").since("0.2.0"),
		serverLine("tiering", 2, operator|command.NoMulti, command.OwnSince, "Shows the cold data, the garbage and the holds of tiered storage, and each node's use of the bucket.", runMillrace).costs("O(N) for N nodes and objects that are garbage.").since("0.2.0"),
		serverLine("scripts", 2, operator|command.NoMulti, command.OwnSince, "Shows calls, cost and refusals of each script, with its beginning.", runMillrace).costs("O(N) for N nodes.").since("1.0.0"),
		count("hotkeys", 2, "Lists the keys with the most calls, of those that the user may read.").since("1.0.0"),
		serverLine("clients [LOCAL]"+listing, -2, operator|command.NoMulti, command.OwnSince, "Lists the clients and users of all nodes with their commands and bytes, the busiest first. LOCAL, which takes no other option, lists all of this node. It also needs the right to CLIENT LIST.", runMillraceClients).costs("O(N log N) for N connections.").since("1.3.0"),
		look("databases", "Shows the keys of each database, and an estimate of its bytes on disk.").since("1.0.0"),
		serverLine("keysizes cursor [MATCH pattern:pattern] [DB db:int]", -3, operator|command.NoMulti, command.OwnSince, "Lists the largest keys of all types and databases step by step, regardless of the user's key patterns.", runMillrace).costs("O(N) for a whole walk over N keys. A call takes about a second at most.").since("1.1.0"),
		look("doctor", "Checks the file system and the limits of each node, and names settings that differ between nodes.").since("1.1.0"),
		sub("digest action:(start:(START shard [rate:int]) | get:(GET shard token))", "Compares the replicas of a shard."),
		sub("vacuum action:(start:(START [rate:int]) | status:(STATUS ticket) | NODE)", "Forces deleted data off the disks of all nodes, or of this one.").since("1.3.0"),
		sub("backup action [word...]", "Reads all data and users for millrace backup, whatever keys the user may read."),
		sub("feed action [word...]", "Reads all streams for the mirror of another cluster, regardless of the user's key patterns."),
		sub("mirror action:(LIST | create:(CREATE name from prefix [PAUSED] [EXACT]) | pause:(PAUSE name) | resume:(RESUME name) | promote:(PROMOTE name) | drop:(DROP name) | drain:(DRAIN name) | copied:(COPIED name))", "Copies streams from another cluster, or takes over from it."),
		sub("upgrade action:(STATUS | FINALIZE | AUTO on_off:(ON|OFF))", "Shows the versions of the nodes, or ends an upgrade of all of them."),
		sub("cluster action:(SHOW | set:(SET setting:(replicas | balance | auto-split | snapshot-rate | moves | flushdb | tier-grace | leader-locality) value [FEWER]) | reset-time:(RESET-TIME [DRYRUN]) | CONFIRM)", "Shows the settings of the cluster, changes one, brings the time of the shards back to the clocks, or confirms that the cluster is wanted."),
		sub("node action:(LIST | drain:(DRAIN node [seconds]) | canstop:(CANSTOP node) | undrain:(UNDRAIN node) | decommission:(DECOMMISSION node [FEWER] [FORCE]) | canleave:(CANLEAVE node [FEWER] [FORCE]) | replace:(REPLACE node heir [FORCE]) | forget:(FORGET node [LOST]) | close:(CLOSE number))", "Lists the nodes, or takes one away for a while or for good."),
		sub("shard action:(LIST | transfer:(TRANSFER shard node) | move:(MOVE shard from to) | pin:(PIN shard) | unpin:(UNPIN shard) | split:(SPLIT shard [where:(slot:int | BYTES | LOAD)]) | unsplit:(UNSPLIT shard))", "Lists the shards, moves one, or splits one while clients use it."),
		sub("tier action:(check:(CHECK shard cursor [DEEP]) | OBJECTS | CLAIM | release:(RELEASE hold) | adopt:(ADOPT cluster [FORCE]) | drop:(DROP key object id [FORCE]))", "Checks the bucket of tiered storage, lets the nodes delete more of its objects, or drops the lost entries of a stream on which the user may run XDEL.").since("0.2.0"),
		sub("secret compare:(COMPARE mark...)", "Tells which nodes have read which cluster secrets."),
		serverLine("help", 2, command.NoMulti, command.OwnSince, "Lists the subcommands, with a sentence on each.", runMillrace),
	)}
}

// MILLRACE subcommand action [word …]
func runMillrace(c *conn, q *request, argv [][]byte) {
	if c.r.operate == nil {
		c.refuse(q, "ERR MILLRACE is not served here")
		return
	}
	if q.cmd.Name == "millrace|tier" && len(argv) > 3 && command.IsWord(argv[2], "DROP") {
		if d := c.checkDrop(q, argv[3]); d.Reason != acl.Allowed {
			c.refuse(q, "NOPERM "+denial(c.session.user.Name, d, false))
			return
		}
	}
	ctx := context.WithValue(c.r.ctx, userKey{}, c.session.user.Name)
	ctx = context.WithValue(ctx, databaseKey{}, c.session.db)
	c.serially(q, func() ([]byte, error) { return encode(c.r.operate(ctx, argv[1:]), q.proto), nil })
}

// runMillraceClients demands the right to CLIENT LIST too, so that a rule such as -client|list still hides the clients.
func runMillraceClients(c *conn, q *request, argv [][]byte) {
	list := [][]byte{[]byte("CLIENT"), []byte("LIST")}
	cmd, _ := c.r.table.Lookup(list)
	if d := c.session.check(q, c.r.access.overview, cmd, list); d.Reason != acl.Allowed {
		c.refuse(q, "NOPERM "+denial(c.session.user.Name, d, false))
		return
	}
	runMillrace(c, q, argv)
}

// checkDrop asks whether the user may give up entries of a stored key: it must be allowed XDEL on the key, or on the stream whose
// partition the key is. It counts and logs a refusal.
func (c *conn) checkDrop(q *request, key []byte) acl.Denial {
	xdel, argv := c.r.table["xdel"], [][]byte{[]byte("XDEL"), key, []byte("0-1")}
	deletes := c.r.allows(c.session.user, xdel, argv)
	if root, _, isPartition := partition.ParseName(key); deletes(key) || isPartition && deletes(root) {
		return acl.Denial{}
	}
	argv[1] = key
	return c.session.check(q, c.r.access.overview, xdel, argv)
}

type (
	userKey     struct{}
	databaseKey struct{}
)

// DatabaseOf returns the database of the connection that runs MILLRACE, from the context of Config.Operate. For other contexts it returns 0.
func DatabaseOf(ctx context.Context) database.Number {
	db, _ := ctx.Value(databaseKey{}).(database.Number)
	return db
}

// UserOf returns the user that runs MILLRACE, from the context of Config.Operate. For other contexts it returns "".
func UserOf(ctx context.Context) string {
	user, _ := ctx.Value(userKey{}).(string)
	return user
}

// Readable returns a function that reports whether a user may read a stream with XRANGE: by its stored name, or after
// a SELECT of its database. It is for one goroutine.
func (r *Router) Readable(user string) func(key []byte) bool {
	return r.allows(r.access.users().Get(user), r.table["xrange"], [][]byte{[]byte("XRANGE"), nil, []byte("-"), []byte("+")})
}

// ReadableWith is Readable for any one of some commands. Each is in lower case and lacks its key, such as "hscan 0".
func (r *Router) ReadableWith(user string, commands ...string) func(key []byte) bool {
	u := r.access.users().Get(user)
	var reads []func(key []byte) bool
	for _, line := range commands {
		argv := slices.Insert(bytes.Fields([]byte(line)), 1, nil)
		reads = append(reads, r.allows(u, r.table[string(argv[0])], argv))
	}
	return func(key []byte) bool {
		return slices.ContainsFunc(reads, func(allows func([]byte) bool) bool { return allows(key) })
	}
}

// allows is Readable for any command whose key is argv[1]. The function changes that argument. u may be nil.
func (r *Router) allows(u *acl.User, cmd *command.Command, argv [][]byte) func(key []byte) bool {
	runs := func(at acl.Place, name []byte) bool {
		argv[1] = name
		return u.Unlimited() || u.CheckAt(at, cmd, argv).Reason == acl.Allowed
	}
	return func(key []byte) bool {
		if u == nil {
			return false
		}
		if runs(r.access.overview, key) {
			return true
		}
		db := database.Of(key)
		return db != 0 && u.Enters(r.defaultDB, db) && runs(acl.In(db), db.Name(key))
	}
}
