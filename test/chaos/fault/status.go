package fault

import (
	"slices"
	"sync"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/measure"
	"millrace/test/chaos/netlab"
)

const (
	excuseEvery = 100 * time.Millisecond
	statusEvery = 500 * time.Millisecond
	answersKept = 16 // of each node; a call of a probe fails long before so many have come
)

// StatusChecked is the counter of the report for L8: one for each node that was asked in a long outage.
const StatusChecked = "L8: statuses checked while clients failed"

// WatchStatus checks until stop is closed that no status is healthy while a probe has failed for ten seconds (L8).
// It asks for a status only during such an outage.
func (w *World) WatchStatus(stop <-chan struct{}) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	for i := range w.nodes() {
		s := &statusWatch{w: w, node: i}
		watchers.Go(func() { every(stop, statusEvery, s.step) }) // one each, because a node may take seconds to answer
	}
	ids := make([]string, w.nodes())
	every(stop, excuseEvery, func() {
		for i, n := range w.Cluster.Nodes {
			// No node can know of a fault of the clients' own link, and a new node has not failed the clients of the old one.
			id := n.ID()
			if id != ids[i] || w.Lab != nil && w.Lab.Link(netlab.Client, host(i)) != (netlab.Link{}) {
				w.Clients.Excuse(i)
			}
			ids[i] = id
		}
	})
}

// every calls step after each pause, until stop is closed.
func every(stop <-chan struct{}, pause time.Duration, step func()) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(pause):
			step()
		}
	}
}

// statusWatch checks the status of one node.
type statusWatch struct {
	w       *World
	node    int
	answers []check.Answer // since a long outage began
	found   check.Finding  // in this time
}

// step judges the answers so far, and asks for one more. Without a long outage, it forgets them.
func (s *statusWatch) step() {
	w, asked := s.w, s.w.Problems.Now()
	long := slices.DeleteFunc(w.Clients.Outages(), func(o measure.Outage) bool { return asked-o.First < check.NoticeWithin })
	if len(long) == 0 {
		s.answers, s.found = nil, check.Finding{}
		return
	}
	for _, o := range long {
		s.note(check.JudgeStatus(o, s.answers))
	}
	st, err := w.Cluster.Status(w.Cluster.Nodes[s.node])
	s.answers = append(s.answers[max(0, len(s.answers)+1-answersKept):], check.Answer{Asked: asked, Answered: w.Problems.Now(), Healthy: err == nil})
	for i, n := range w.Cluster.Nodes {
		if err == nil && !inMap(st, n.ID()) { // an operator has removed the node, or it has not joined yet
			w.Clients.Excuse(i)
		}
	}
}

// note counts the first check of an outage, and reports the first violation.
func (s *statusWatch) note(f check.Finding) {
	if f.Checked && !s.found.Checked {
		s.found.Checked = true
		s.w.Count(StatusChecked, 1)
	}
	if f.Broken != "" && s.found.Broken == "" {
		s.found.Broken = f.Broken
		s.w.Problems.Add("L8", "the status of node %d is healthy, although %s", s.node+1, f.Broken)
	}
}
