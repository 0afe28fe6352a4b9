package check

import "time"

// VoteWait is how long a replica waits for all voters after a crash, before it votes without one.
const VoteWait = 10 * time.Second

// reconnect is the part of VoteWait that a node may need to answer again after its fault has ended.
const reconnect = 2 * time.Second

// Forgetting describes a round in which the disk of one node forgot something. The cluster may lose
// writes then, but only within the limit of docs/explanation/failures.md, and only if it says so.
type Forgetting struct {
	// Away is the longest time for which the node had to do without another one, which may have
	// had the only intact copy.
	Away time.Duration
	// Witnessed says that the node was told of its loss before that time was over, or that a node
	// which could tell it was up.
	Witnessed bool
	// LeaderIntact says that the intact copy is on a leader that has not crashed. It knows that its
	// records are committed, so it has to keep them, and only a conflict is a report.
	LeaderIntact bool
	// Conflict and MaybeLost say that a status had the problem of that name.
	Conflict, MaybeLost bool
}

// WithinLimit reports whether the cluster may have lost writes.
func (f Forgetting) WithinLimit() bool { return !f.Witnessed && f.Away >= VoteWait-reconnect }

// Doubt holds back the violations from now on that a loss of writes would explain, until Judge or Trust.
// It is called as soon as a Forgetting is within the limit.
func (p *Problems) Doubt() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.doubted == nil {
		p.doubted = &Problems{began: p.began}
	}
}

// explainedByLoss reports whether a loss of writes can break an invariant. It cannot end a process,
// fill its memory or open a connection to an attacker.
func explainedByLoss(invariant string) bool {
	switch invariant {
	case "L0", "L4", "F9", "F10", "wire":
		return false
	}
	return true
}

// Judge reports whether the cluster has reported a loss within the limit in the round what. Then the doubt
// goes on until Trust. Otherwise the violations that were held back count, and so does a conflict.
func (p *Problems) Judge(f Forgetting, what string) (accepted bool) {
	reported := f.Conflict || f.MaybeLost && !f.LeaderIntact
	if f.WithinLimit() && reported {
		return true
	}
	held, n := p.Trust()
	for _, h := range held {
		p.add(h)
	}
	p.mu.Lock()
	p.count += n - len(held)
	p.mu.Unlock()
	if f.Conflict {
		p.Add("F10", "%s: a replica was asked to give up committed records, outside the limit: %+v", what, f)
	}
	return false
}

// Trust ends a doubt, and returns the violations that were held back, like All. After an accepted loss,
// it is called when the clients of that cluster have ended.
func (p *Problems) Trust() ([]Problem, int) {
	p.mu.Lock()
	doubted := p.doubted
	p.doubted = nil
	p.mu.Unlock()
	if doubted == nil {
		return nil, 0
	}
	return doubted.All()
}
