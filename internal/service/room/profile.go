package room

import (
	"slices"
	"strings"

	"millrace/command"
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/state"
	"millrace/internal/state/generic"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/script"
)

// A Profile has what the commands of a call tell about it before they run.
type Profile struct {
	db       database.Number
	bytes    int      // about as many as it takes in the log
	group    string   // the command.Command.Group of its last script, or of its last command that needs room; empty: it has neither
	scripts  [][]byte // the source or the SHA-1 of each of its scripts
	takes    bool     // it removes something and answers it
	claims   bool     // see keyspace.Claims
	removes  bool
	delivers bool // see command.Delivers
	internal bool // a command that needs room comes from a node instead of a client
	pushes   bool // it lengthens a list, or a stream without a trim
	// bookkeeping says that all its commands that need room are of the kind that workers send before they have a job.
	bookkeeping bool
	// caches says that it only stores strings, as a cache does. Celery also publishes the result that it stores.
	caches bool
}

// ProfileOf returns the profile of the commands of a call.
func ProfileOf(cmds [][][]byte) Profile {
	p := Profile{bytes: LogBytes(cmds), bookkeeping: true, caches: true}
	reads := false
	for _, argv := range cmds {
		if len(argv) == 0 {
			continue
		}
		_, db := database.Unwrap(argv)
		p.db = max(p.db, db)
		argv = partition.Inner(argv)
		found, malformed := state.Lookup(argv)
		if found == nil || malformed != nil {
			continue
		}
		switch c := &found.Command; {
		case script.IsEval(argv):
			p.scripts, p.group, p.bookkeeping, p.caches = append(p.scripts, argv[1]), c.Group, false, false
		case command.Delivers[c.Name]:
			p.delivers = true
		case keyspace.Removes(c):
			p.removes, p.takes, p.claims = true, p.takes || keyspace.Pops(c), p.claims || keyspace.Claims(c)
		case generic.Publishes(c):
			p.caches = false
		case c.NeedsRoom() && !c.Declares(argv):
			p.group, p.internal, p.pushes = c.Group, p.internal || c.Is(command.Internal), p.pushes || pushes(c, argv)
			p.bookkeeping, p.caches = p.bookkeeping && isBookkeeping(c, argv, p.bytes), p.caches && c.Group == "string"
		case !c.Is(command.Write):
			reads = reads || strings.Contains(c.Keys.Access, "access")
		}
	}
	p.takes = p.takes || p.removes && reads && p.group == "" // such as LRANGE and LTRIM in a transaction
	p.caches = p.caches && !p.bookkeeping && !p.removes
	return p
}

// LogBytes returns about the bytes that a call takes in the log, in a record of its own.
func LogBytes(cmds [][][]byte) int {
	const recordBytes = 128
	n := recordBytes
	for _, argv := range cmds {
		for _, arg := range argv {
			n += len(arg)
		}
	}
	return n
}

// maxBookkeeping bounds the bytes of a call that counts as bookkeeping.
const maxBookkeeping = 4 << 10

// isBookkeeping reports whether a command that needs room, in a call of so many bytes, is of the kind with which workers register,
// lock, count and show that they are alive. The workers of Celery and RQ exit if one of these is refused, before they have taken any job.
func isBookkeeping(c *command.Command, argv [][]byte, callBytes int) bool {
	small := callBytes <= maxBookkeeping
	switch c.Name {
	case "hset", "hmset", "hsetnx", "hincrby", "hincrbyfloat", "sadd", "incr", "incrby", "decr", "decrby":
		return small
	case "set": // of a lock
		options := argv[3:]
		return small && hasWord(options, "NX") && (hasWord(options, "EX") || hasWord(options, "PX"))
	case "zadd":
		// XX extends a lease. With NX, Symfony schedules the retry of an entry that is still pending, and so was not taken.
		// Its worker would otherwise exit, and meet the same entry at each start.
		return small && command.IsWord(argv[2], "XX") || command.IsWord(argv[2], "NX")
	}
	return false
}

// pushes reports whether a command lengthens a queue.
func pushes(c *command.Command, argv [][]byte) bool {
	if c.Name == "xadd" {
		options := argv[2:4]
		return !hasWord(options, "MAXLEN") && !hasWord(options, "MINID")
	}
	return c.Name == "lpush" || c.Name == "rpush"
}

func hasWord(args [][]byte, word string) bool {
	return slices.ContainsFunc(args, func(arg []byte) bool { return command.IsWord(arg, word) })
}
