package sentinel

import (
	"cmp"
	"maps"
	"slices"
)

// A roster remembers what the nodes have reported, for the time in which they cannot be asked. It has at most the nodes of the map.
type roster struct {
	exchanges int
	readyIn   map[string]int    // the last exchange in which a node was ready; absent if it has said since that it is not
	addrs     map[string]string // Report.Addr, where there is one; replaced and never changed, because Views share it
}

// note takes the reports of an exchange. others are the other nodes of the map.
func (ro *roster) note(all reports, others []string) {
	ro.exchanges++
	readyIn, addrs := make(map[string]int), make(map[string]string)
	maps.Copy(readyIn, ro.readyIn)
	maps.Copy(addrs, ro.addrs)
	for _, r := range all {
		delete(readyIn, r.Node)
		if r.Ready {
			readyIn[r.Node] = ro.exchanges
		}
		addrs[r.Node] = r.Addr
	}
	maps.DeleteFunc(readyIn, func(node string, _ int) bool { return !slices.Contains(others, node) })
	maps.DeleteFunc(addrs, func(node, addr string) bool { return addr == "" || !slices.Contains(others, node) })
	ro.readyIn, ro.addrs = readyIn, addrs
}

// guess returns the best node for a client when the reports confirm no master, or "" if there is none. last is the last
// known master, if any.
func (ro *roster) guess(all reports, last string, others []string, refuses func(node string) bool) string {
	if !all.inMinority() {
		// No node is ready, so any that takes connections is as good as another.
		keeps := all.first(func(r Report) bool { return r.Node == last && !r.Stopping })
		return cmp.Or(keeps, all.first(func(r Report) bool { return last != "" && !r.Stopping }))
	}
	// If any nodes work, they are among those that have not answered. Each of them serves every command.
	beyond := slices.DeleteFunc(slices.Clone(others), all.has)
	running := slices.DeleteFunc(slices.Clone(beyond), refuses)
	switch {
	case slices.Contains(running, last):
		return last
	case len(running) > 0:
		return slices.MaxFunc(running, func(a, b string) int { return cmp.Compare(ro.readyIn[a], ro.readyIn[b]) })
	case slices.Contains(beyond, last):
		return last // a firewall may refuse only this node, and otherwise no node can serve anyway
	}
	return ""
}
