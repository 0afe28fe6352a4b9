package command

import (
	"strings"

	"millrace/resp"
)

// Flags describe the kind of a command, with the names that COMMAND INFO uses.
type Flags uint16

// The flags of a command.
const (
	Write Flags = 1 << iota
	// ReadOnly commands change nothing. With Write, a command changes only a cache within a value: it runs as a write, and
	// clients know it as a read.
	ReadOnly
	DenyOOM
	Fast
	Blocking
	MovableKeys
	Loading
	Stale
	NoScript
	NoAuth
	Admin
	// Internal commands are sent by the router and the shard. To a client they do not exist.
	Internal
	// Guard commands protect the commands behind them in the same EXEC: when a guard
	// answers null, the rest is not run.
	Guard
	// NoMulti commands are refused between MULTI and EXEC.
	NoMulti
	// Large commands write, and may answer more than one step is allowed to; see
	// internal/keyspace/budget.go.
	Large
)

// Keys says where the keys of a command stand among its words. Routing, access rules and
// COMMAND all use it.
type Keys struct {
	// First, Last and Step are Redis's key positions: 1, -1, 2 means every second word
	// from the first argument to the last. All three are zero when the command has no
	// keys, or when Find knows them. With Find and a Keyword, they are the position of the first key.
	First, Last, Step int
	// Find returns the indexes of the keys in argv where fixed positions cannot say them.
	// It returns nil when argv is malformed.
	Find func(argv [][]byte) []int
	// Keyword is the word after which Find looks for keys, and KeywordFrom the index of
	// the argument from which on COMMAND INFO says that the word is searched.
	Keyword     string
	KeywordFrom int
	// Count is the index of the argument that is the number of keys, or zero when there is
	// none. The first key follows it, and each of the others follows Every words later. For
	// example, EVAL has 2 and 1. With First, one more key stands before the number, as in ZUNIONSTORE.
	Count, Every int
	// Access describes the keys in COMMAND INFO's key specification. It begins with RW,
	// RO, OW or RM and goes on with access, update, insert or delete. With two
	// specifications, "RO access; OW update" describes a first and a second key.
	Access string
}

// PubSub is the Group of the commands on channels.
const PubSub = "pubsub"

// OwnSince is the Since of the commands that Redis does not have, and that came with the first release of Millrace.
// Later ones have the release that introduced them.
const OwnSince = "0.1.0"

// Command is the description of one command. A container such as XGROUP has subcommands
// and cannot be run itself.
type Command struct {
	Name string // in lower case; the name of a subcommand is "xgroup|create"
	// Arity is the number of words, the name included. A negative number is a minimum: -3
	// means three words or more.
	Arity int
	Flags Flags
	Keys  Keys
	// Usage lists the words after the name, in the notation of package command/usage.
	Usage string
	// History lists the changes by later versions of Redis, oldest first: "6.2.0 Added …".
	History []string
	// Categories are the ACL categories without "@", in Redis's order.
	Categories []string
	Since      string // version of Redis that introduced the command
	// Deprecated is the version of Redis that deprecated the command, and its
	// replacement: "6.2.0 `SET`". Empty means that the command is not deprecated.
	Deprecated string
	// Tips are COMMAND INFO's tips for clients. The tips about routing a command to many
	// nodes are left out, because any node answers for all shards.
	Tips       []string
	Summary    string
	Complexity string
	// Group is COMMAND DOCS's group: "stream", "generic", "connection" and so on.
	Group       string
	Subcommands []*Command
	// Level is the feature level that has brought the command; zero: the first. A cluster at a lower level refuses
	// it, because a replica of the release before would halt at its record.
	Level uint8
	// Check returns the error reply that the arguments alone justify, without a look at the
	// state, or nil. It finds errors in
	// Redis's order, and only those that Redis finds before it looks at the key. A refused
	// command never reaches the log.
	Check func(argv [][]byte) *resp.Value
	// Resolve adds words that only one node may work out, because replicas could differ in them, such as
	// the offsets of a time zone. It also rewrites values into the forms that every release reads, such as
	// 1h30m into 90m. Check refuses its result whenever it refuses argv. Nil for most commands.
	Resolve func(argv [][]byte) [][]byte
	// ResolveAt is Resolve for a cluster that is known to be at a feature level, if later levels read more. Nil for most commands.
	ResolveAt func(featureLevel uint8, argv [][]byte) [][]byte
	// IDs finds the entry IDs in argv, for a command that may name thousands. Nil for other
	// commands.
	IDs func(argv [][]byte) IDs
	// Step is an internal command that does a bounded part of this one, with the same arguments. Outside MULTI it is sent
	// instead. It answers an array: a number, and the words after the key for the next step unless it was the last.
	// The reply is the sum of the numbers. Nil for most commands.
	Step *Command
}

// IDs is a run of entry IDs among the words of a command. The command can be done in steps that
// have a part of them each: the sum of the numbers that the steps answer, or their arrays one
// after another, is the command's own reply.
type IDs struct {
	From, To int // argv[From:To]; both zero when the words are malformed
	Count    int // index of the word that is the number of IDs; zero when there is none
}

// Delivers has the commands that leave consumers and pending entries behind. They take little room.
var Delivers = map[string]bool{"xreadgroup": true, "_xreviewed": true, "_xretake": true, "xclaim": true, "xautoclaim": true, "xnack": true}

// NeedsRoom reports whether the command is refused while disks are nearly full. Redis refuses moves between lists too.
// Here they go on, because workers drain their queues with them.
func (c *Command) NeedsRoom() bool {
	switch c.Name {
	case "lmove", "rpoplpush", "blmove", "brpoplpush":
		return false
	}
	return c.Is(DenyOOM)
}

// maxDeclaration bounds the bytes of the words of a declaration.
const maxDeclaration = 4096

// Declares reports whether argv is a short call of a command that a worker repeats at each start. It usually changes nothing, so it is
// allowed for as long as deliveries are. Otherwise no worker could start to drain a queue that has filled the disk.
func (c *Command) Declares(argv [][]byte) bool {
	switch c.Name {
	case "xgroup|create", "xgroup|createconsumer", "xgroup|cfgset", "xsched|set", "xpart|create", "xpart|convert":
	default:
		return false
	}
	n := 0
	for _, word := range argv {
		n += len(word)
	}
	return n <= maxDeclaration
}

// Is reports whether the command has all flags of f.
func (c *Command) Is(f Flags) bool { return c.Flags&f == f }

// Resolved returns the words that the shard gets for argv; see Resolve.
func (c *Command) Resolved(argv [][]byte) [][]byte {
	if c.Resolve == nil {
		return argv
	}
	return c.Resolve(argv)
}

// KeyIndexes returns the indexes of the keys in argv, which must have passed
// [Table.Lookup]. It returns nil when there are no keys.
func (c *Command) KeyIndexes(argv [][]byte) []int {
	k := c.Keys
	if k.Find != nil {
		return k.Find(argv)
	}
	if k.Count > 0 {
		return k.counted(argv)
	}
	if k.First == 0 {
		return nil
	}
	last := k.Last
	if last < 0 {
		last += len(argv)
	}
	var out []int
	for i := k.First; i <= last && i < len(argv); i += k.Step {
		out = append(out, i)
	}
	return out
}

// Fixed reports whether the keys stand at fixed positions, or whether there are none.
func (k *Keys) Fixed() bool { return k.Find == nil && k.Count == 0 }

// counted finds the keys by their number in argv. It returns nil when argv has fewer.
func (k *Keys) counted(argv [][]byte) []int {
	n, ok := ParseInt(argv[k.Count])
	if !ok || n <= 0 || n > int64((len(argv)-k.Count-1)/k.Every) {
		return nil
	}
	out := make([]int, n)
	for i := range out {
		out[i] = k.Count + 1 + i*k.Every
	}
	if k.First > 0 {
		return append([]int{k.First}, out...)
	}
	return out
}

// sub returns the subcommand that a word names, or nil.
func (c *Command) sub(word []byte) *Command {
	var buf [32]byte
	w := lower(buf[:0], word)
	for _, s := range c.Subcommands {
		if s.Name[len(c.Name)+1:] == string(w) {
			return s
		}
	}
	return nil
}

// Table holds commands by their names in lower case. Subcommands are in their containers.
type Table map[string]*Command

// Lookup returns the command that argv names; argv has at least one word. For a container
// it returns the subcommand. The refusal is an error reply: unknown subcommand, or wrong
// number of words. Both results are nil when the table has no command of that name.
func (t Table) Lookup(argv [][]byte) (c *Command, refusal *resp.Value) {
	var buf [32]byte
	c = t[string(lower(buf[:0], argv[0]))]
	if c == nil {
		return nil, nil
	}
	if len(c.Subcommands) > 0 {
		if len(argv) < 2 {
			return c, WrongArity(c.Name)
		}
		sub := c.sub(argv[1])
		if sub == nil {
			e := resp.Err("ERR unknown subcommand '" + Printable(argv[1], 128) + "'. Try " + strings.ToUpper(c.Name) + " HELP.")
			return c, &e
		}
		c = sub
	}
	if c.Arity > 0 && len(argv) != c.Arity || len(argv) < -c.Arity {
		return c, WrongArity(c.Name)
	}
	return c, nil
}

// WrongArity returns the refusal of a command, named in lower case, that has too few or too
// many words.
func WrongArity(name string) *resp.Value {
	e := resp.Err("ERR wrong number of arguments for '" + name + "' command")
	return &e
}
