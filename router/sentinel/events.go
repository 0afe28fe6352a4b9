package sentinel

import (
	"fmt"
	"slices"
	"strings"

	"millrace/internal/lang/glob"
)

// The channels on which a node publishes a switch.
const (
	downChannel       = "+sdown"
	agreedDownChannel = "+odown"
	switchChannel     = "+switch-master"
)

// eventChannels are those on which a client library acts. Some act on any message, whatever master it names. The four without
// a sign do not exist in Redis, but node-redis or Lettuce listens to them.
var eventChannels = strings.Fields(`+switch-master +sdown -sdown +odown -odown +reboot +sentinel +slave +slave-reconf-done +replica-reconf-done
	+convert-to-slave +role-change +elected-leader +reset-master +failover-end +failover-end-for-timeout +fix-slave-config
	switch-master failover-end failover-end-for-timeout fix-slave-config`)

// IsEventChannel reports whether clients of Sentinel act on the messages of a channel.
func IsEventChannel(channel []byte) bool {
	return slices.ContainsFunc(eventChannels, func(c string) bool { return c == string(channel) })
}

// HearsSwitch reports whether a subscription to a channel or a pattern gets an event of a switch.
func HearsSwitch(name []byte, isPattern bool) bool {
	return slices.ContainsFunc(SwitchChannels(), func(channel string) bool {
		if isPattern {
			return glob.Match(name, []byte(channel))
		}
		return channel == string(name)
	})
}

// SwitchChannels returns the channels that tell of a switch, in Redis's order. Most libraries
// listen to the last one, and node-redis only to the others.
func SwitchChannels() []string { return []string{downChannel, agreedDownChannel, switchChannel} }

// A Switch is the move of a name from one node to another.
type Switch struct {
	Name             string
	OldHost, NewHost string
	OldPort, NewPort int
	Quorum           int
}

// Message returns the event for one of SwitchChannels.
func (s Switch) Message(channel string) []byte {
	switch channel {
	case downChannel:
		return fmt.Appendf(nil, "master %s %s %d", s.Name, s.OldHost, s.OldPort)
	case agreedDownChannel:
		return fmt.Appendf(nil, "master %s %s %d #quorum %d/%d", s.Name, s.OldHost, s.OldPort, s.Quorum, s.Quorum)
	}
	return fmt.Appendf(nil, "%s %s %d %s %d", s.Name, s.OldHost, s.OldPort, s.NewHost, s.NewPort)
}
