package acl

import (
	"maps"
	"slices"
	"strings"

	"millrace/internal/base/pinned"
	"millrace/internal/format/database"
	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
)

// Reason is the kind of permission that a user lacks. A greater one means that the command got further.
type Reason uint8

// The reasons of a refusal.
const (
	Allowed Reason = iota
	NoCommand
	NoKey
	NoChannel
)

// String returns the word that ACL LOG shows.
func (r Reason) String() string { return [...]string{"allowed", "command", "key", "channel"}[r] }

// Denial is the answer to a command that a user may not run. Its Reason is Allowed if the
// user may.
type Denial struct {
	Reason Reason
	// Object is the command, the key or the channel that is not allowed.
	Object string
}

// verdict says whether a selector allows a command.
type verdict struct {
	always bool
	// first holds first arguments with which the command is allowed, if it is not always.
	first []string
}

// Unlimited reports whether u may run every command on every key and channel.
func (u *User) Unlimited() bool {
	s := u.Selectors[0]
	return s.base && len(s.rules) == 0 && s.allKeys && s.allChannels
}

// Check reports whether u may run cmd with the words argv, which have passed
// [command.Table.Lookup]. If several selectors refuse, the answer is from the one that got
// furthest. Check knows no databases, so a command with keys needs [User.CheckAt].
func (u *User) Check(cmd *command.Command, argv [][]byte) Denial { return u.check(cmd, argv, nil) }

// check takes the keys for stored names if enters is not nil. That function tells which databases u can enter.
func (u *User) check(cmd *command.Command, argv [][]byte, enters func(database.Number) bool) Denial {
	var worst Denial
	at := -1
	for _, s := range u.Selectors {
		d, i := s.check(cmd, argv, enters)
		if d.Reason == Allowed {
			return Denial{}
		}
		if d.Reason > worst.Reason || d.Reason == worst.Reason && i > at {
			worst, at = d, i
		}
	}
	return worst
}

// check returns the refusal of s, and the index of the refused word in argv.
func (s *Selector) check(cmd *command.Command, argv [][]byte, enters func(database.Number) bool) (d Denial, at int) {
	if !cmd.Is(command.NoAuth) && !s.allows(cmd, argv) {
		return Denial{NoCommand, cmd.Name}, 0
	}
	if !s.allChannels && cmd.Group == command.PubSub {
		return s.checkChannels(cmd, argv)
	}
	if s.allKeys && enters == nil {
		return Denial{}, 0
	}
	keys := cmd.KeyIndexes(argv)
	for n, i := range keys {
		if !s.allowsKey(needs(cmd, argv, n), argv[i], enters) {
			return Denial{NoKey, string(argv[i])}, i
		}
	}
	return Denial{}, 0
}

func (s *Selector) allowsKey(need access, key []byte, enters func(database.Number) bool) bool {
	if enters != nil {
		return s.allowsStoredName(need, key, enters)
	}
	for _, p := range s.keys {
		if p.access&need == need && glob.Match([]byte(p.glob), key) {
			return true
		}
	}
	return false
}

// needs returns the access that cmd needs to its key number n, counted from 0.
func needs(cmd *command.Command, argv [][]byte, n int) access {
	specs := strings.Split(cmd.Keys.Access, ";")
	spec := specs[min(n, len(specs)-1)]
	var a access
	for word := range strings.FieldsSeq(spec) {
		switch word {
		case "access":
			a |= read
		case "insert", "update", "delete":
			a |= write
		case "variable_flags":
			return variable(cmd, argv)
		}
	}
	return a
}

// variable returns the access of a command whose options decide about it: SET reads the
// old value only with GET, and BITFIELD writes only with SET or INCRBY.
func variable(cmd *command.Command, argv [][]byte) access {
	if cmd.Name == "set" && !slices.ContainsFunc(argv[min(3, len(argv)):], func(w []byte) bool { return command.IsWord(w, "GET") }) {
		return write
	}
	if cmd.Name == "bitfield" && !slices.ContainsFunc(argv[min(2, len(argv)):], func(w []byte) bool { return command.IsWord(w, "SET") || command.IsWord(w, "INCRBY") }) {
		return read
	}
	return read | write
}

// allows reports whether the rules about commands allow cmd.
func (s *Selector) allows(cmd *command.Command, argv [][]byte) bool {
	if len(s.rules) == 0 {
		return s.base
	}
	known := s.allowed.Load()
	if known != nil {
		if v, ok := (*known)[cmd]; ok {
			return v.fits(argv)
		}
	}
	// The map is copied, so that nobody needs a lock to read it. It has at most one item a
	// command.
	more := map[*command.Command]verdict{}
	if known != nil {
		maps.Copy(more, *known)
	}
	v := s.judge(cmd)
	more[cmd] = v
	s.allowed.Store(&more)
	return v.fits(argv)
}

func (v verdict) fits(argv [][]byte) bool {
	return v.always || len(argv) > 1 && slices.ContainsFunc(v.first, func(w string) bool { return pinned.EqualFold(w, string(argv[1])) })
}

// judge applies the rules to one command, in their order.
func (s *Selector) judge(cmd *command.Command) verdict {
	v := verdict{always: s.base}
	container, _, isSub := strings.Cut(cmd.Name, "|")
	for _, rule := range s.rules {
		name, allow := rule[1:], rule[0] == '+'
		switch {
		case name == cmd.Name, isSub && name == container,
			strings.HasPrefix(name, "@") && slices.Contains(cmd.Categories, name[1:]):
			v = verdict{always: allow}
		case !isSub && strings.HasPrefix(name, cmd.Name+"|") && len(cmd.Subcommands) == 0:
			v.first = append(v.first, name[len(cmd.Name)+1:])
		}
	}
	return v
}
