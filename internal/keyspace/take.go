package keyspace

import (
	"slices"
	"strings"

	"millrace/internal/format/database"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A call takes a job if the job is gone from the database afterwards, and only the client has it. The server cannot know
// what a job is, so it knows two shapes of such a call:
//
//   - The call removes something, and answers a string. Examples are LPOP, and a script that returns the member it has removed.
//   - The call claims an element that the client has read before. Of several clients, the one whose ZREM answers 1 has the job.
//     In a numbered database, where job frameworks are, every removal of an element may be such a claim.
//
// An entry that XREADGROUP delivers stays in its stream, so it is taken only with NOACK.

// Removes reports whether a command removes keys, or elements of any type but a stream.
func Removes(c *command.Command) bool {
	return c.Group != "stream" && strings.Contains(c.Keys.Access, "delete")
}

// Pops reports whether a command answers what it removes.
func Pops(c *command.Command) bool {
	return Removes(c) && c.Group != "generic" && strings.Contains(c.Keys.Access, "access")
}

// Claims reports whether a command removes the elements that it names from a type that serves as a queue.
func Claims(c *command.Command) bool { return c.Name == "zrem" || c.Name == "lrem" || c.Name == "srem" }

// DeliversOnce reports whether a command is an XREADGROUP whose entries do not become pending.
func DeliversOnce(c *command.Command, argv [][]byte) bool {
	return c.Name == "xreadgroup" && slices.ContainsFunc(argv[4:], func(arg []byte) bool { return command.IsWord(arg, "NOACK") })
}

// HasString reports whether a reply has a bulk string, at any depth.
func HasString(v resp.Value) bool {
	return v.Kind == resp.KindBulk || v.Kind == resp.KindEncoded && v.Int > 0 || slices.ContainsFunc(v.Elems, HasString)
}

// A TakeObserver learns what the writes of a shard mean for its queues. No result depends on it. The goroutines that apply
// records call it, on every replica.
type TakeObserver interface {
	// Took is called after a call that may have taken jobs of so many bytes.
	Took(db database.Number, bytes int)
}
