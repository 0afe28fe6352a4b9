package room

import (
	"hash/crc32"
	"slices"
	"strings"

	"millrace/command"
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/state"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/script"
)

// A Profile has what the commands of a call tell about it before they run.
type Profile struct {
	bytes    int  // about as many as it takes in the log
	numbered bool // it is for one of the databases 1 to 15
	takes    bool // it removes something and answers it
	claims   bool // see keyspace.Claims
	removes  bool
	delivers bool     // see command.Delivers
	grows    bool     // a command needs room
	data     bool     // a command needs room, and is no bookkeeping
	internal bool     // a command needs room, and comes from a node instead of a client
	pushes   bool     // it lengthens a list, or a stream without a trim
	target   uint32   // checksum of its last script, or of the last key that needs room
	scripts  [][]byte // the source or the SHA-1 of each of its scripts
}

// ProfileOf returns the profile of the commands of a call.
func ProfileOf(cmds [][][]byte) (p Profile) {
	p.bytes = LogBytes(cmds)
	reads := false
	for _, argv := range cmds {
		if len(argv) == 0 {
			continue
		}
		_, db := database.Unwrap(argv)
		p.numbered = p.numbered || db != 0
		argv = partition.Inner(argv)
		found, malformed := state.Lookup(argv)
		if found == nil || malformed != nil {
			continue
		}
		switch c := &found.Command; {
		case script.IsEval(argv):
			p.scripts, p.target = append(p.scripts, argv[1]), crc32.ChecksumIEEE(argv[1])
		case command.Delivers[c.Name]:
			p.delivers = true
		case keyspace.Removes(c):
			p.removes, p.takes, p.claims = true, p.takes || keyspace.Pops(c), p.claims || keyspace.Claims(c)
		case c.NeedsRoom() && !c.Declares(argv):
			p.grows, p.internal, p.target = true, p.internal || c.Is(command.Internal), crc32.ChecksumIEEE(argv[min(1, len(argv)-1)])
			p.data, p.pushes = p.data || !isBookkeeping(c, argv), p.pushes || pushes(c, argv)
		case !c.Is(command.Write):
			reads = reads || strings.Contains(c.Keys.Access, "access")
		}
	}
	p.takes = p.takes || p.removes && reads // such as LRANGE and LTRIM in a transaction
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

// isBookkeeping reports whether a command that needs room is of the kind with which workers register, lock, count and show that
// they are alive. The workers of Celery and RQ exit if one of these is refused, before they have taken any job.
func isBookkeeping(c *command.Command, argv [][]byte) bool {
	switch c.Name {
	case "hset", "hmset", "hsetnx", "hincrby", "hincrbyfloat", "sadd", "incr", "incrby", "decr", "decrby":
		return true
	case "set": // of a lock
		options := argv[3:]
		return hasWord(options, "NX") && (hasWord(options, "EX") || hasWord(options, "PX"))
	case "zadd": // of a lease that exists
		return command.IsWord(argv[2], "XX")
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
