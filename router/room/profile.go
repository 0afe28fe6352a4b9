package room

import (
	"slices"
	"strings"

	"millrace/internal/format/database"
	"millrace/internal/format/growth"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/state"
	"millrace/state/generic"
	"millrace/state/script"
)

const (
	// maxSmallScript bounds the bytes of a call of the kind Script.
	maxSmallScript = 16 << 10
	// maxNote bounds the bytes of a call of the kind Note.
	maxNote = 4 << 10
	// derivedGroup takes the place of the data type of a call that derives. So a flood of results leaves the shares of the types alone.
	derivedGroup = "derived"
)

// A Profile has what the commands of a call tell about it before they run. verdict.go explains the words.
type Profile struct {
	// UserOnly says that the disks are not Scarce, so that only the limit:disk of the call's user can be. The caller sets it.
	UserOnly bool

	db    database.Number
	bytes int    // about as many as it takes in the log
	args  int    // of all commands
	group string // the data type whose share it takes: the command.Command.Group of its last script or command that adds

	// Whether any command does so.
	internal, declares, publishes, removes, pushes, derives bool

	taking Taking

	// How many commands add, and how many of those are of each sort.
	adds, xadds, notes, strings int
}

// ProfileOf returns the profile of the commands of a call.
func ProfileOf(cmds [][][]byte) Profile {
	p := Profile{bytes: LogBytes(cmds)}
	for _, argv := range cmds {
		if len(argv) == 0 {
			continue
		}
		_, db := database.Unwrap(argv)
		p.db, p.args = max(p.db, db), p.args+len(argv)
		argv = partition.Inner(argv)
		if len(argv) > 2 && command.IsWord(argv[0], op.NameXChange) {
			p.noteChange(argv[2:])
		} else if c, malformed := state.Lookup(argv); c != nil && malformed == nil {
			p.noteCommand(&c.Command, argv)
		}
	}
	if p.derives && !p.taking.Script {
		p.group = derivedGroup
	}
	return p
}

// noteChange notes the change of a partitioned stream. Nodes pass it on to the partitions, where it is not judged again.
func (p *Profile) noteChange(change [][]byte) {
	switch c, _ := state.Lookup(change); {
	case command.IsWord(change[0], "CREATE"), c != nil && c.Declares(change):
		p.declares = true
	case command.IsWord(change[0], "SCALE"), c != nil && c.NeedsRoom():
		p.internal = true
	}
}

func (p *Profile) noteCommand(c *command.Command, argv [][]byte) {
	if script.IsEval(argv) {
		p.taking.Script, p.group = true, c.Group
		return
	}
	p.taking.Add(c)
	switch {
	case command.Delivers[c.Name]:
		p.taking.HandsOut = true // also for XNACK, which needs the room of a delivery
	case keyspace.Removes(c):
		p.removes = true
	case generic.Publishes(c):
		p.publishes = true
	case c.Declares(argv):
		p.declares = true
	case c.NeedsRoom():
		p.noteAdd(c, argv)
	}
}

func (p *Profile) noteAdd(c *command.Command, argv [][]byte) {
	p.adds++
	p.group = c.Group
	p.internal = p.internal || c.Is(command.Internal)
	p.pushes = p.pushes || pushes(c, argv)
	p.derives = p.derives || !carriers[c.Name]
	if c.Name == "xadd" {
		p.xadds++
	}
	if isNote(c, argv, p.bytes) {
		p.notes++
	}
	if c.Group == "string" {
		p.strings++
	}
}

// kind returns the first Kind that describes the call.
func (p *Profile) kind() Kind {
	grows := p.adds > 0 || p.taking.Script
	plainScript := p.taking.Script && !p.taking.Claims
	floods := p.pushes || p.derives || p.taking.Script
	switch {
	case p.internal:
		return Internal
	case p.taking.HandsOut && grows:
		return TakeAndAdd
	case p.taking.Takes() && !grows:
		return Take
	case plainScript && p.bytes > maxSmallScript:
		return LargeScript
	case plainScript:
		return Script
	case p.removes && floods:
		return Requeue
	case p.removes && grows:
		return Move
	case grows:
		return p.kindOfAdds()
	case p.declares:
		return Declare
	case p.taking.Claims:
		return Claim
	}
	return Free
}

// kindOfAdds is kind for a call that adds, and neither removes nor runs a script.
func (p *Profile) kindOfAdds() Kind {
	switch {
	case p.derives:
		return Derive
	case p.xadds == p.adds:
		return Append
	case p.pushes:
		return Push
	case p.notes == p.adds:
		return Note
	case p.strings == p.adds && !p.publishes:
		return Cache
	}
	return Store
}

// unbounded reports whether only the run of the call shows how much it writes.
func (p *Profile) unbounded() bool { return p.taking.Script || p.derives }

// ownBytes returns what the call may write without a loan. That is enough to store its arguments, so a limit never refuses
// the job that a client hands over: a sorted set stores a member twice, and each record has a key.
func (p *Profile) ownBytes() uint64 {
	const factor, argBytes, spareBytes = 4, 64, 4 << 10
	return uint64(factor*p.bytes + argBytes*p.args + spareBytes)
}

// produces reports whether a call that has run is the work of a producer: it has only lengthened a queue, filled a cache or stored a result.
// The streams of database 0 are exempt, because many of them are capped by a policy that the call does not show.
func (p *Profile) produces(r growth.Report) bool {
	switch {
	case p.unbounded():
		onlyAdded := r.Bytes > 0 && !r.Removed
		return onlyAdded || r.Made() > p.ownBytes()
	case p.removes, p.db == 0 && p.group == "stream":
		return false
	}
	return p.pushes || p.kind() == Cache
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

// carriers has the commands that add no more than their arguments. Any other command that adds counts as one that derives,
// so a new command is measured unless it is listed here.
var carriers = map[string]bool{
	"set": true, "setex": true, "psetex": true, "setnx": true, "getset": true, "mset": true, "msetex": true, "msetnx": true,
	"incr": true, "incrby": true, "incrbyfloat": true, "decr": true, "decrby": true,
	"hset": true, "hmset": true, "hsetnx": true, "hincrby": true, "hincrbyfloat": true, "sadd": true, "zadd": true, "zincrby": true,
	"lpush": true, "rpush": true, "lpushx": true, "rpushx": true, "lset": true,
	"xadd": true, "xackadd": true, "xsetid": true, "xfence": true, "xidmprecord": true,
}

// isNote reports whether a command that adds, in a call of so many bytes, is of the sort with which workers register, lock, count
// and show that they are alive.
func isNote(c *command.Command, argv [][]byte, callBytes int) bool {
	small := callBytes <= maxNote
	switch {
	case c.Name == "zadd":
		return command.IsWord(argv[2], "NX") || small && command.IsWord(argv[2], "XX")
	case c.Name == "set":
		return small && (hasWord(argv[3:], "NX") || hasWord(argv[3:], "XX"))
	}
	counts := strings.HasPrefix(c.Name, "incr") || strings.HasPrefix(c.Name, "decr")
	return small && (c.Group == "hash" || c.Group == "set" || counts)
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
