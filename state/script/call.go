package script

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strconv"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/command"
)

// Room says how much room the disks have for the writes of a script.
type Room uint8

// The degrees of Room.
const (
	// RoomEnough refuses no script.
	RoomEnough Room = iota
	// RoomLow refuses a script whose first write needs room. So a worker that begins with a pop can drain its queue.
	// From feature level 5 on, the script also passes if it removes something later.
	RoomLow
	// RoomScarce refuses a script if any of its writes needs room.
	RoomScarce
)

// Context has the facts about a call of a script that replicas could not agree on by themselves. It travels as the
// last argument of _EVAL and _EVALSHA:
//
//	flags [ "\n" permissions "\n" user ]
//
// The flags are letters: r for ReadOnly, l for RoomLow, s for RoomScarce, t for NoTakes. From feature level 4 on, LimitMS may follow
// them in decimal digits. So the argument is empty for most calls.
type Context struct {
	ReadOnly bool // the client has sent EVAL_RO or EVALSHA_RO
	Room     Room
	NoTakes  bool // a script that takes a job and does not keep it is refused; see keyspace/take.go. It needs feature level 5
	LimitMS  int  // the user's limit of work, in milliseconds; zero: none
	// Permissions are those of a restricted user, from acl.User.Permissions. Empty means that all is allowed.
	Permissions string
	User        string // the name of that user, for error texts
}

var roomFlags = [...]string{RoomLow: "l", RoomScarce: "s"}

const noTakesFlag = "t"

// Call returns the command for a shard. argv is a client's EVAL or, with bySHA, EVALSHA. The keys keep their places.
func (c Context) Call(argv [][]byte, bySHA bool) [][]byte {
	arg := []byte(roomFlags[c.Room])
	if c.ReadOnly {
		arg = append(arg, 'r')
	}
	if c.NoTakes {
		arg = append(arg, noTakesFlag...)
	}
	if c.LimitMS > 0 {
		arg = strconv.AppendInt(arg, int64(c.LimitMS), 10)
	}
	if c.Permissions != "" {
		arg = append(arg, "\n"+c.Permissions+"\n"+c.User...)
	}
	name := evalName
	if bySHA {
		name = evalSHAName
	}
	return slices.Concat([][]byte{name}, argv[1:], [][]byte{arg})
}

var evalName, evalSHAName = []byte("_EVAL"), []byte("_EVALSHA")

func parseContext(arg []byte) (c Context) {
	flags, rest, _ := bytes.Cut(arg, []byte("\n"))
	permissions, user, _ := bytes.Cut(rest, []byte("\n"))
	c = Context{ReadOnly: bytes.ContainsRune(flags, 'r'), Permissions: string(permissions), User: string(user)}
	c.NoTakes = bytes.Contains(flags, []byte(noTakesFlag))
	if digits := bytes.TrimLeft(flags, "rlst"); len(digits) > 0 {
		ms, _ := strconv.ParseUint(string(digits), 10, 31) // the router has written them
		c.LimitMS = int(ms)
	}
	for room := RoomLow; room <= RoomScarce; room++ {
		if bytes.Contains(flags, []byte(roomFlags[room])) {
			c.Room = room
		}
	}
	return c
}

// IsEval reports whether a command, with or without an envelope, comes from [Context.Call].
func IsEval(argv [][]byte) bool {
	argv = partition.Inner(argv)
	return len(argv) > 3 && (command.IsWord(argv[0], "_EVAL") || command.IsWord(argv[0], "_EVALSHA"))
}

// Identity returns what tells the script of a command from others: its SHA-1 in hexadecimal digits, and the user's limit of work.
// argv comes from [Context.Call], and has no envelope.
func Identity(argv [][]byte) (sha, limit string) {
	digest, _ := parseSHA(argv[1])
	if command.IsWord(argv[0], "_EVAL") {
		digest = shaOf(argv[1])
	}
	return hex.EncodeToString(digest[:]), strconv.Itoa(parseContext(argv[len(argv)-1]).LimitMS)
}

// WithRoom returns a copy of the commands of a call, in which scripts have at most so much room. The leader
// cannot simply refuse a script when the disks fill up, because only its run shows what it writes.
func WithRoom(cmds [][][]byte, room Room) [][][]byte { return withFlag(cmds, roomFlags[room]) }

// WithoutTakes returns a copy of the commands of a call, in which scripts have [Context.NoTakes].
func WithoutTakes(cmds [][][]byte) [][][]byte { return withFlag(cmds, noTakesFlag) }

func withFlag(cmds [][][]byte, flag string) [][][]byte {
	cmds = slices.Clone(cmds)
	for i, argv := range cmds {
		if last := len(argv) - 1; IsEval(argv) {
			cmds[i] = append(argv[:last:last], append([]byte(flag), argv[last]...))
		}
	}
	return cmds
}
