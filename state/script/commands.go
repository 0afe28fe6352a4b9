package script

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/generic"
)

// lookupCommand returns the command that a script calls with argv, or the refusal.
func lookupCommand(tx *keyspace.Tx, argv [][]byte) (*keyspace.Command, *resp.Value) {
	c, malformed := ownCommands.Lookup(argv)
	if c == nil {
		c, malformed = tx.Machine.Lookup(argv)
	}
	switch {
	case c == nil && slices.ContainsFunc(notInScripts, func(name string) bool { return command.IsWord(argv[0], name) }):
		return nil, naming(tx, &errNotAllowed, argv)
	case c == nil, c.Is(command.Internal), c.Level > tx.Level, c.Run == nil && len(argv) > 1:
		return nil, naming(tx, &errUnknown, argv)
	case malformed != nil:
		return nil, &errArity
	case c.Is(command.NoScript) && !c.Is(command.Blocking):
		return nil, naming(tx, &errNotAllowed, argv)
	case c.Name == "xsched|set", c.Name == "xcfgset": // these need a node's time zones, or its bucket
		return nil, naming(tx, &errNotAllowed, argv)
	}
	return c, nil
}

// naming returns a refusal with the name of the command at its end, because the script of a library has hundreds of lines.
// A command that Redis forbids in scripts too gets Redis's text.
func naming(tx *keyspace.Tx, e *resp.Value, argv [][]byte) *resp.Value {
	named := resp.Err(string(e.Str) + ": '" + command.Printable(argv[0], 64) + "'")
	if tx.Level < level.NamedInScripts || e == &errNotAllowed && ownerror.Of(named.Str) == ownerror.None {
		return e
	}
	return &named
}

// notInScripts are commands of the router. They are about a connection, a node or all shards, which a replica does not know.
var notInScripts = strings.Fields(`ACL AUTH CLIENT CLUSTER COMMAND CONFIG DEBUG DISCARD EVAL EVAL_RO EVALSHA EVALSHA_RO EXEC
	FCALL FCALL_RO FLUSHALL FLUSHDB FUNCTION HELLO INFO LATENCY MILLRACE MONITOR MOVE MULTI PSUBSCRIBE PUBSUB PUNSUBSCRIBE QUIT
	READONLY READWRITE RESET ROLE SCRIPT SELECT SHUTDOWN SLOWLOG SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SWAPDB UNSUBSCRIBE UNWATCH
	WAIT WAITAOF WATCH XPART`)

// ownCommands has the commands that a script runs in another way than a client. Their categories are those that clients see.
var ownCommands = keyspace.NewTable([]*keyspace.Command{
	ownCommand("ping", -1, "fast connection", runPing),
	ownCommand("echo", 2, "fast connection", func(_ *keyspace.Tx, argv [][]byte) (resp.Value, error) { return resp.Bulk(argv[1]), nil }),
	ownCommand("time", 1, "fast", runTime),
	ownCommand("dbsize", 1, "keyspace read fast", overDatabase(generic.DBSize.Run)),
	ownCommand("keys", 2, "keyspace read slow dangerous", overDatabase(runKeys)),
	ownCommand("scan", -2, "keyspace read slow", overDatabase(runScan)),
})

func ownCommand(name string, arity int, categories string, run func(*keyspace.Tx, [][]byte) (resp.Value, error)) *keyspace.Command {
	return &keyspace.Command{Name: name, Arity: arity, Categories: strings.Fields(categories), Run: run}
}

// PING [message]
func runPing(_ *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	switch len(argv) {
	case 1:
		return resp.Simple("PONG"), nil
	case 2:
		return resp.Bulk(argv[1]), nil
	}
	return *command.WrongArity("ping"), nil
}

// TIME answers the clock of the record, in seconds and microseconds.
func runTime(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	return resp.Array(resp.Bulk(strconv.AppendInt(nil, tx.NowMS/1000, 10)), resp.Bulk(strconv.AppendInt(nil, tx.NowMS%1000*1000, 10))), nil
}

var errAllShards = resp.Err("ERR In database 0 this command asks all shards, which a script cannot. Use one of the databases 1 to 15")

// overDatabase refuses a command about all keys in database 0.
func overDatabase(run func(*keyspace.Tx, [][]byte) (resp.Value, error)) func(*keyspace.Tx, [][]byte) (resp.Value, error) {
	return func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		if tx.DB == 0 {
			return errAllShards, nil
		}
		return run(tx, argv)
	}
}

// KEYS pattern pays for the keys that it looks at. Below feature level 4 it pays once more for each key of the database.
func runKeys(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.KeySearchesPayPerKey {
		size, err := generic.DBSize.Run(tx, argv[:1])
		if err = keyspace.FirstError(err, tx.Step(int(size.Int))); err != nil {
			return resp.Value{}, err
		}
	}
	return generic.RunKeys(tx, [][]byte{argv[0], argv[1], strconv.AppendInt(nil, math.MaxInt64, 10)})
}

// SCAN costs a unit for each key that it may look at.
func runScan(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := keyspace.ParseScan(argv)
	if refusal != nil {
		return *refusal, nil
	}
	size, err := generic.DBSize.Run(tx, argv[:1])
	if err = keyspace.FirstError(err, tx.Step(int(min(a.Count, size.Int)))); err != nil {
		return resp.Value{}, err
	}
	return generic.RunScan(tx, argv)
}
