package router

import (
	"cmp"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/format/detail"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
)

// xpartLines are XPART and its subcommands.
func xpartLines() []line {
	const since = "0.2.0"
	sub := func(usage string, arity int, flags command.Flags, access, summary string, run handler) line {
		kind := "read"
		if flags&command.Write != 0 {
			kind = "write"
		}
		return line{run: run, cmd: command.Command{
			Name: usage, Arity: arity, Flags: flags | command.NoMulti, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: access},
			Categories: []string{kind, "stream", "slow"}, Since: since, Level: level.PartitionedStreams,
			Summary: summary, Complexity: "O(P) for P partitions.",
		}}
	}
	forImport := func(l line) line {
		l.cmd.Level = level.PartitionedImports
		return l.inCategories("write", "stream", "slow", "dangerous").since("1.0.0")
	}
	convert := sub("convert key partitions:int BY field [FORCE]", -6, command.Write|command.DenyOOM, "RW update",
		"Turns an ordinary stream into a partitioned one, with its groups and while it is in use.", runXPartConvert).
		costs("O(P*G) for P partitions and G groups, whatever the length of the stream is.")
	convert.cmd.Level = level.Conversions
	adopt := forImport(sub("adopt draft:key key pieces:int unix-time-milliseconds:int options [REPLACE]", -7, command.Write, "RW update",
		"Turns a draft into an ordinary stream, for millrace import.", runXPartAdopt)).costs("O(1)").since("1.3.0")
	adopt.cmd.Level = level.StreamsLoadInPieces
	adopt.cmd.Keys.Last = 3
	return []line{container("xpart", "stream", since, "Creates, enlarges and describes partitioned streams.",
		adopt,
		convert.since("1.0.0"),
		sub("create key partitions:int BY field", 6, command.Write|command.DenyOOM, "RW insert",
			"Creates a stream whose entries are spread over partitions by the value of a field.", runXPartCreate),
		helpLine(since, xpartHelp).inCategories("stream", "slow"),
		sub("info key", 3, command.ReadOnly, "RO access",
			"Describes a partitioned stream and each of its partitions.", runXPartInfo),
		forImport(sub("load key piece:int serialized-value", 5, command.Write|command.DenyOOM, "RW update",
			"Adds a piece to the draft of a partition, for millrace import.", runXPartLoad)).
			costs("O(N) for a payload of N bytes."),
		forImport(sub("restore key definition [REPLACE]", -4, command.Write|command.DenyOOM, "OW update",
			"Creates a partitioned stream from the drafts of its partitions, for millrace import.", runXPartRestore)).
			costs("O(P*G) for P partitions and G groups."),
		sub("scale key partitions:int", 4, command.Write|command.DenyOOM, "RW update",
			"Multiplies the partitions of a stream, and keeps the entries of each key in order.", runXPartScale).
			costs("O(P*G) for P partitions and G groups."),
	)}
}

var xpartHelp = []string{
	"XPART <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
	"CREATE <key> <partitions> BY <field>",
	"    Create a stream with 1 to 256 partitions. Entries with the same value of <field> stay in order.",
	"CONVERT <key> <partitions> BY <field> [FORCE]",
	"    Give an ordinary stream partitions. Its entries, groups and policies stay.",
	"    FORCE accepts a <field> that none of the newest entries has.",
	"SCALE <key> <partitions>",
	"    Raise the number of partitions to a multiple of the present one.",
	"INFO <key>",
	"    Show the field and the partitions, each with its shard and length.",
	"LOAD <key> <piece> <serialized-value>",
	"    Add a piece to the draft of a partition. millrace import sends it.",
	"ADOPT <draft> <key> <pieces> <unix-time-milliseconds> <options> [REPLACE]",
	"    Turn a draft into an ordinary stream. millrace import sends it.",
	"RESTORE <key> <definition> [REPLACE]",
	"    Create a stream from the drafts of its partitions. millrace import sends it.",
	"HELP",
	"    List the subcommands.",
}

const (
	textPartitions     = "ERR partitions must be between 1 and 256"
	textNotPartitioned = "ERR not a partitioned stream"
)

// parsePartitions reads the number of partitions in XPART CREATE, CONVERT or SCALE, and checks the key.
func (r *Router) parsePartitions(argv [][]byte) (int, error) {
	n, err := strconv.Atoi(string(argv[3]))
	if err != nil || n < 1 || n > partition.Max {
		return 0, fanout.Refusal(textPartitions + ": got " + detail.Quote(argv[3]))
	}
	_, err = r.locate(argv[2])
	return n, err
}

// XPART CREATE key partitions BY field
func runXPartCreate(c *conn, q *request, argv [][]byte) { c.declarePartitions(q, argv, "CREATE") }

// XPART CONVERT key partitions BY field [FORCE]
func runXPartConvert(c *conn, q *request, argv [][]byte) { c.declarePartitions(q, argv, "CONVERT") }

// declarePartitions runs the change that gives a stream its first partitions.
func (c *conn) declarePartitions(q *request, argv [][]byte, change string) {
	n, err := c.r.parsePartitions(argv)
	forced := len(argv) == 7 && command.IsWord(argv[6], "FORCE")
	switch {
	case !command.IsWord(argv[4], "BY"):
		err = fanout.Refusal(textSyntax + ": expected BY, got " + detail.Quote(argv[4]))
	case len(argv) > 6 && !command.IsWord(argv[6], "FORCE"):
		err = fanout.Refusal(textSyntax + ": unexpected " + detail.Quote(argv[6]))
	case len(argv) > 7:
		err = fanout.Refusal(textSyntax + ": unexpected " + detail.Quote(argv[7]))
	}
	if database.Of(argv[2]) != 0 {
		err = fanout.Refusal(textNoPartitions)
	}
	if err != nil {
		c.fail(q, err)
		return
	}
	c.serially(q, func() ([]byte, error) {
		if change == "CONVERT" && !forced {
			if err := q.refuseAbsentField(argv[2], argv[5]); err != nil {
				return nil, err
			}
		}
		return q.runChange(argv[2], c.r.appendSalts([][]byte{[]byte(change), argv[5]}, argv[2], nil, n))
	})
}

// XPART SCALE key partitions
func runXPartScale(c *conn, q *request, argv [][]byte) {
	n, err := c.r.parsePartitions(argv)
	if err != nil {
		c.fail(q, err)
		return
	}
	c.withLayout(q, argv[2], func(l *partition.Layout) ([]byte, error) {
		words := [][]byte{[]byte("SCALE"), strconv.AppendInt(nil, int64(n), 10), strconv.AppendUint(nil, l.Version, 10)}
		return q.runChange(l.Name, c.r.appendSalts(words, l.Name, l.Salts, n))
	})
}

// XPART ADOPT draft key pieces unix-time-milliseconds options [REPLACE]
func runXPartAdopt(c *conn, q *request, argv [][]byte) {
	shard, err := c.r.locate(argv[2])
	if err != nil {
		c.fail(q, err)
		return
	}
	c.single(q, shard, call.Write, op.XAdopt(argv[2:]))
}

// XPART LOAD key piece serialized-value
func runXPartLoad(c *conn, q *request, argv [][]byte) {
	shard, err := c.r.locate(argv[2])
	if err != nil {
		c.fail(q, err)
		return
	}
	c.single(q, shard, call.Write, op.XLoad(argv[2], argv[3], argv[4]))
}

// XPART RESTORE key definition [REPLACE]
func runXPartRestore(c *conn, q *request, argv [][]byte) {
	_, err := c.r.locate(argv[2])
	if database.Of(argv[2]) != 0 {
		err = fanout.Refusal(textNoPartitions)
	}
	if err != nil {
		c.fail(q, err)
		return
	}
	c.serially(q, func() ([]byte, error) { return q.runChange(argv[2], append([][]byte{[]byte("RESTORE")}, argv[3:]...)) })
}

// XPART INFO key
func runXPartInfo(c *conn, q *request, argv [][]byte) {
	if _, err := c.r.locate(argv[2]); err != nil {
		c.fail(q, err)
		return
	}
	c.withLayout(q, argv[2], func(l *partition.Layout) ([]byte, error) { return q.runMerged(merged.Funcs["xpart|info"], l, argv) })
}

// withLayout makes q a serial request that runs with the layout that the root of name has now.
func (c *conn) withLayout(q *request, name []byte, run func(*partition.Layout) ([]byte, error)) {
	c.serially(q, func() ([]byte, error) {
		l, err := q.relearn(name, forever)
		if l == nil {
			return nil, cmp.Or[error](err, fanout.Refusal(textNotPartitioned+": key "+detail.Quote(q.db.Name(name))))
		}
		return run(l)
	})
}

// appendSalts appends the salts of n partitions of the stream name, and places those that it does not have yet.
func (r *Router) appendSalts(words [][]byte, name []byte, salts []uint32, n int) [][]byte {
	var shards []partition.Slots
	for _, s := range r.topology().Shards() {
		for _, slots := range s.Slots {
			shards = append(shards, partition.Slots(slots))
		}
	}
	for _, salt := range partition.Place(name, salts, n, shards)[:n] {
		words = append(words, strconv.AppendUint(nil, uint64(salt), 10))
	}
	return words
}
