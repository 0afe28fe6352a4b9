package fitness

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"millrace/node/internal/gather"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// Report looks at the links, and returns this node's report.
func (f *Watch) Report() (r Report) {
	peers := f.members.Peers
	f.track(func(t *Tracker) {
		now := time.Now()
		for _, l := range peers.Stats() { // under the lock, so that an older look never follows a newer one
			t.Connects(now, l.Node, l.Connects)
			t.Link(now, l.Node, l.Connected && !peers.Lost(l.Node))
		}
		t.Keep(f.Running)
		r = t.Report(now)
	})
	r.Reason = f.Reason()
	for _, s := range f.members.Table().Shards() {
		if f.hasOutage(s.ID) {
			r.Outages = append(r.Outages, s.ID)
		}
	}
	return r
}

// Exchange sends this node's report to nodes, and returns it with their reports. A node that does not answer has none.
func (f *Watch) Exchange(ctx context.Context, nodes []string) Reports {
	if len(nodes) == 0 {
		return Reports{f.members.ID: f.Report()}
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	own := string(subcommand.Reply(f.Report(), nil).Str)
	answers := make([]Report, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			for _, via := range atMost(f.routes(node), maxRelays) {
				answer := f.gatherer.AskPart(ctx, via, []string{"fitness", node, own})
				if json.Unmarshal(answer.Str, &answers[i]) == nil {
					f.hear(answers[i])
					return
				}
			}
		})
	}
	wg.Wait()
	reports := Reports{f.members.ID: f.Report()}
	for i, r := range answers {
		if r.Node == nodes[i] {
			reports[r.Node] = r
		}
	}
	return reports
}

// routes returns where to send a report for a node: to the node itself, or to relays if the link to it is down.
func (f *Watch) routes(node string) (via []string) {
	all := f.members.Table().Replicas(placement.MetaShard)
	self := max(slices.Index(all, f.members.ID), 0)
	f.track(func(t *Tracker) {
		if !t.Down(node) {
			via = []string{node}
			return
		}
		// Each node begins behind itself, so that no relay gets the reports of all.
		via = slices.DeleteFunc(slices.Concat(all[self:], all[:self]), func(id string) bool { return !t.Steady(time.Now(), id) })
	})
	return via
}

// hear takes the report of another node.
func (f *Watch) hear(r Report) {
	if !f.Running(r.Node) {
		return
	}
	f.track(func(t *Tracker) { t.Hear(time.Now(), r) })
	if slices.Contains(r.Suspects, f.members.ID) {
		f.members.Peers.Connect(r.Node) // this end may never have used the link
	}
}

// Part answers the request "fitness node report" with the report of that node. It passes a request for another node on, but only
// over a steady link. Otherwise a node that has just come back would seem to have broken links to all that it has yet to reach.
func (f *Watch) Part(ctx context.Context, words []string) resp.Value {
	var from Report
	if err := json.Unmarshal([]byte(words[1]), &from); err != nil {
		return subcommand.ErrSyntax
	}
	to := words[0]
	if to == f.members.ID {
		f.hear(from)
		return subcommand.Reply(f.Report(), nil)
	}
	steady := false
	f.track(func(t *Tracker) { steady = t.Steady(time.Now(), to) })
	if !steady {
		if f.Running(to) {
			f.members.Peers.Connect(to)
		}
		return gather.NoAnswer(to)
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout/2)
	defer cancel()
	return f.gatherer.AskOne(ctx, to, "fitness", to, words[1])
}

// Survey returns the reports of all nodes that answer.
func (f *Watch) Survey(ctx context.Context) Reports {
	return f.Exchange(ctx, f.Others())
}
