package acl

import (
	"slices"
	"strings"
	"sync/atomic"
	"unicode"

	"millrace/internal/base/pinned"
	"millrace/internal/protocol/command"
)

// Selector is one set of permissions. It never changes once its user is made.
type Selector struct {
	allKeys, allChannels bool
	keys                 []keyPattern
	channels             []string
	// base is the rule for commands that no other rule names: "+@all" or "-@all".
	base bool
	// rules are "+get", "-@write" and so on. The last that fits a command counts.
	rules []string

	allowed atomic.Pointer[map[*command.Command]verdict] // made at the first check
}

// access is a command's use of a key, or the use that a pattern allows.
type access uint8

const (
	read access = 1 << iota
	write
)

type keyPattern struct {
	access access
	glob   string
}

// String returns the rule that makes the pattern.
func (p keyPattern) String() string {
	switch p.access {
	case read:
		return "%R~" + p.glob
	case write:
		return "%W~" + p.glob
	}
	return "~" + p.glob
}

func (s *Selector) clone() *Selector {
	return &Selector{
		allKeys: s.allKeys, allChannels: s.allChannels, keys: slices.Clone(s.keys), channels: slices.Clone(s.channels),
		base: s.base, rules: slices.Clone(s.rules),
	}
}

// apply changes s by one rule, and returns why it is refused, or "".
func (s *Selector) apply(t command.Table, rule string) (why string) {
	switch strings.ToLower(rule) {
	case "allkeys", "~*":
		s.allKeys, s.keys = true, nil
	case "resetkeys":
		s.allKeys, s.keys = false, nil
	case "allchannels", "&*":
		s.allChannels, s.channels = true, nil
	case "resetchannels":
		s.allChannels, s.channels = false, nil
	case "alldbs": // Valkey's word for the rule that every user has
	case "allcommands", "+@all":
		s.base, s.rules = true, nil
	case "nocommands", "-@all":
		s.base, s.rules = false, nil
	default:
		switch rule[:min(1, len(rule))] {
		case "~":
			return s.addKey(read|write, rule[1:])
		case "%":
			return s.addMarkedKey(rule[1:])
		case "&":
			return s.addChannel(rule[1:])
		case "+", "-":
			return s.addCommand(t, pinned.ToLower(rule))
		}
		return whySyntax
	}
	return ""
}

// addMarkedKey adds the pattern of a rule such as %R~orders:*, without its first character.
func (s *Selector) addMarkedKey(rule string) (why string) {
	if s.allKeys {
		return whyAllKeys
	}
	marks, glob, _ := strings.Cut(rule, "~")
	var a access
	for _, m := range strings.ToUpper(marks) {
		mark := map[rune]access{'R': read, 'W': write}[m]
		if mark == 0 || a&mark != 0 {
			return whySyntax
		}
		a |= mark
	}
	if a == 0 {
		return whySyntax
	}
	if a == read|write && glob == "*" {
		s.allKeys, s.keys = true, nil
		return ""
	}
	return s.addKey(a, glob)
}

// addKey adds a pattern. A pattern that is there already gets the sum of both permissions.
func (s *Selector) addKey(a access, glob string) (why string) {
	switch {
	case s.allKeys:
		return whyAllKeys
	case hasBlank(glob):
		return whySyntax
	}
	for i := range s.keys {
		if s.keys[i].glob != glob {
			continue
		}
		if s.keys[i].access |= a; glob == "*" && s.keys[i].access == read|write {
			s.allKeys, s.keys = true, nil
		}
		return ""
	}
	s.keys = append(s.keys, keyPattern{a, glob})
	return ""
}

func (s *Selector) addChannel(glob string) (why string) {
	switch {
	case s.allChannels:
		return whyAllChans
	case hasBlank(glob):
		return whySyntax
	case !slices.Contains(s.channels, glob):
		s.channels = append(s.channels, glob)
	}
	return ""
}

// hasBlank reports whether a rule has a blank of any kind or a zero byte, which would end it when
// the rules are read again.
func hasBlank(s string) bool {
	return strings.ContainsFunc(s, func(r rune) bool { return r == 0 || unicode.IsSpace(r) })
}

// addCommand adds a rule such as "+get", "-xgroup|destroy" or "+@read". It takes the place
// of older rules that it makes void: for a command, also those about its subcommands.
func (s *Selector) addCommand(t command.Table, rule string) (why string) {
	if why := checkCommandRule(t, rule); why != "" {
		return why
	}
	name := rule[1:]
	s.rules = slices.DeleteFunc(s.rules, func(old string) bool {
		return old[1:] == name || strings.HasPrefix(old[1:], name+"|")
	})
	s.rules = append(s.rules, rule)
	return ""
}

// checkCommandRule returns why a rule about commands is refused, or "". A rule may have several mistakes; as in
// Redis, the first of these checks that fails gives the reason.
func checkCommandRule(t command.Table, rule string) (why string) {
	name := rule[1:]
	if category, ok := strings.CutPrefix(name, "@"); ok {
		if !slices.Contains(Categories, category) && !slices.Contains(foreignCategories, category) {
			return whyUnknown
		}
		return ""
	}
	if isForeign(name) {
		return ""
	}
	bar := strings.LastIndex(name, "|")
	if bar < 0 || rule[0] == '-' {
		if lookup(t, name) == nil {
			return whyUnknown
		}
		return ""
	}
	c, sub := lookup(t, name[:bar]), name[bar+1:]
	switch {
	case c == nil && !isForeign(name[:bar]):
		return whyUnknown
	case strings.Contains(name[:bar], "|"):
		return whySubcommand
	case sub == "":
		return whySyntax
	case (foreignSubcommands[name[:bar]] != "" || c != nil && len(c.Subcommands) > 0) && lookup(t, name) == nil:
		return whyUnknown
	case hasBlank(sub): // of a first argument, as in +select|0
		return whyUnknown
	}
	return ""
}

// lookup returns the command or the subcommand with a name such as "get" or "xgroup|create", or nil.
func lookup(t command.Table, name string) *command.Command {
	parent, _, isSub := strings.Cut(name, "|")
	c := t[parent]
	if c == nil || !isSub {
		return c
	}
	for _, s := range c.Subcommands {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// Categories are the categories of commands, in the order of ACL CAT.
var Categories = []string{
	"keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream",
	"pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting",
}

// Commands returns the rules about commands: "+@all -get".
func (s *Selector) Commands() string {
	base := "-@all"
	if s.base {
		base = "+@all"
	}
	return strings.Join(append([]string{base}, s.rules...), " ")
}

// Keys returns the patterns of keys, separated by blanks.
func (s *Selector) Keys() string {
	if s.allKeys {
		return "~*"
	}
	words := make([]string, len(s.keys))
	for i, k := range s.keys {
		words[i] = k.String()
	}
	return strings.Join(words, " ")
}

// Channels returns the patterns of channels, separated by blanks.
func (s *Selector) Channels() string {
	if s.allChannels {
		return "&*"
	}
	words := make([]string, len(s.channels))
	for i, c := range s.channels {
		words[i] = "&" + c
	}
	return strings.Join(words, " ")
}

// String returns the rules of s, such as "~* resetchannels -@all +get".
func (s *Selector) String() string {
	var words []string
	if keys := s.Keys(); keys != "" {
		words = append(words, keys)
	}
	if !s.allChannels {
		words = append(words, "resetchannels")
	}
	if channels := s.Channels(); channels != "" {
		words = append(words, channels)
	}
	return strings.Join(append(words, s.Commands()), " ")
}
