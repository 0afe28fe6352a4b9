package router

import (
	"cmp"

	"millrace/router/internal/pubsub"
	"millrace/router/sentinel"
)

const textForgedEvent = "ERR only the node itself publishes %s for its sentinel-names"

// SwitchMaster tells this node's subscribers of Sentinel's events that a name has gone from one node to another.
// Each gets the ports that it can use.
func (r *Router) SwitchMaster(name, from, to string) {
	for _, channel := range sentinel.SwitchChannels() {
		message := func(sink pubsub.Sink) []byte {
			v := (&scope{cluster: r, sock: sink.(messageSink).p.sock}).clusterView()
			own := v.byID[v.self] // stands for a node that this node's map lacks
			old, next := cmp.Or(v.byID[from], own), cmp.Or(v.byID[to], own)
			s := sentinel.Switch{Name: name, OldHost: old.Host, OldPort: old.Port, NewHost: next.Host, NewPort: next.Port, Quorum: v.quorum()}
			return s.Message(channel)
		}
		r.hub.Announce([]byte(channel), message)
		r.sentinelPort.hub.Announce([]byte(channel), message)
	}
}

// forgesEvent reports whether a client's message to a channel would mislead the clients of Sentinel. On a node without
// names, all channels are ordinary ones.
func (r *Router) forgesEvent(channel []byte) bool {
	return len(r.sentinel.Names()) > 0 && sentinel.IsEventChannel(channel)
}
