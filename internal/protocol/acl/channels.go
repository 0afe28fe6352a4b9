package acl

import (
	"slices"

	"millrace/internal/lang/glob"
	"millrace/internal/protocol/command"
)

// checkChannels is check for the channels of a command. As in Redis, anybody may unsubscribe, and PUBSUB shows all channels.
func (s *Selector) checkChannels(cmd *command.Command, argv [][]byte) (d Denial, at int) {
	var names [][]byte
	switch cmd.Name {
	case "publish", "spublish":
		names = argv[1:2]
	case "subscribe", "psubscribe", "ssubscribe":
		names = argv[1:]
	}
	for i, name := range names {
		if !s.allowsChannel(name, cmd.Name == "psubscribe") {
			return Denial{NoChannel, string(name)}, 1 + i
		}
	}
	return Denial{}, 0
}

// allowsChannel reports whether the rules allow a channel or a pattern. A pattern must equal a rule.
func (s *Selector) allowsChannel(name []byte, isPattern bool) bool {
	return s.allChannels || slices.ContainsFunc(s.channels, func(rule string) bool {
		if isPattern {
			return rule == string(name)
		}
		return glob.Match([]byte(rule), name)
	})
}

// MayHear reports whether u may keep a subscription to a channel or a pattern.
func (u *User) MayHear(name []byte, isPattern bool) bool {
	return slices.ContainsFunc(u.Selectors, func(s *Selector) bool { return s.allowsChannel(name, isPattern) })
}
