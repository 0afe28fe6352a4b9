package router

import (
	"slices"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/service/dispatch"
	"millrace/kv"
	"millrace/stream"
)

// outageTimeout is how long a command waits for the leader of a shard that has an outage. It is enough to
// ask the replicas, and keeps clients that repeat commands at once from spinning.
const outageTimeout = 100 * time.Millisecond

func (r *Router) newDispatcher(cfg *Config) *dispatch.Dispatcher {
	return dispatch.New(dispatch.Config{
		Self: r.self, Backend: cfg.Backend, Leaders: cfg.Leaders, Informants: r.informants, WasSplit: r.wasSplit, Locate: r.home,
		Now: r.now, RetryTimeout: r.lim.Patience, OutageTimeout: outageTimeout, ReadsPerCall: r.lim.ReadAhead, ColdKeys: coldKeys,
		WantsRequestID: inNumberedDatabase, Probe: cfg.Probe,
	})
}

// informants returns the nodes that may know the leader of a shard. These are its replicas, unless it has only one:
// while that one moves, the map names its new node, which may have yet to hear of the leader.
func (r *Router) informants(shard uint32) []string {
	t := r.topology()
	info, _ := t.Shard(shard)
	if len(info.Replicas) != 1 {
		return info.Replicas
	}
	nodes := []string{info.Replicas[0]}
	for _, n := range t.Nodes() {
		if n.Alive && n.ID != nodes[0] {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// wasSplit reports whether the newest map has child shards in the place of a shard. The map does not
// have the meta group, which is never split.
func (r *Router) wasSplit(shard uint32) bool {
	_, ok := r.topology().Shard(shard)
	return !ok && shard != metaShard
}

// home returns the shard that has all keys of the commands of one call. ok is false if there is none.
func (r *Router) home(cmds [][][]byte) (shard uint32, ok bool) {
	t := r.topology()
	var channel []byte // of the first PUBLISH; it counts only if there are no keys
	for _, sent := range cmds {
		if slot, _, ok := intent.Address(sent); ok {
			return t.ShardOf(slot)
		}
		e := openEnvelopes(sent)
		argv, cmd := e.argv, e.cmd
		if e.db != 0 {
			return t.ShardOf(e.db.Slot())
		}
		if cmd == nil {
			return 0, false
		}
		if channel == nil && stream.Publishes(&cmd.Command) {
			channel = append([]byte{}, argv[1]...)
		}
		if cmd.Name == "scan" { // it has no key, but its cursor has a slot
			if slot, ok := stream.ScanSlot(argv[1]); ok {
				return t.ShardOf(slot)
			}
		}
		for _, k := range e.keys() {
			s, found := t.ShardOf(kv.Slot(argv[k]))
			if !found || ok && s != shard {
				return 0, false
			}
			shard, ok = s, true
		}
	}
	if !ok && slices.ContainsFunc(cmds, stream.RunsScript) {
		return t.ShardOf(keylessSlotOf(0))
	}
	if !ok && channel != nil {
		return t.ShardOf(kv.Slot(channel))
	}
	return shard, ok
}
