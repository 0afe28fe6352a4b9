package fault

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"millrace/admin"
	"millrace/test/chaos/check"
)

// ErrWritesLost is the error of a round after which the cluster has reported a loss within the limit of
// [check.Forgetting]. That is no violation, but the clients' knowledge is void: see [World.Renew].
var ErrWritesLost = errors.New("the cluster has reported that it may have lost writes")

// forgotLine is part of the line in the log of a node that has learned that it has forgotten something.
const forgotLine = "this node has lost the end of its log"

const (
	awayPoll = 50 * time.Millisecond
	// mendedAfter is the time after which a cluster has to be healthy again until a node counts as mended. Once is
	// not enough, because the node may not have learned of its loss yet.
	mendedAfter = 1500 * time.Millisecond
)

// forgetful is the node that forgets something in a round. It counts as faulty until mend returns, and so no
// later round can take a second copy away before.
type forgetful struct {
	node         int
	what         string
	heard        bool // the other nodes have heard a position that it loses
	witnessStays bool // its local witness tells it of each acknowledged record that it loses
	mayRefuse    bool // it may exit with exitCorrupt at its start
	crashes      int  // World.crashes when the round began
	logged       func() (string, error)

	stop    chan struct{} // closed by mend; nil until watch
	watcher sync.WaitGroup
	verdict check.Forgetting // owned by the watcher while it runs
}

// forgets holds node i for a fault that makes it forget. It is called before the faults of a round begin.
func (w *World) forgets(i int) *forgetful {
	w.hold([]int{i})
	w.forgot = &forgetful{node: i, crashes: w.crashed(), logged: w.watchLog(i)}
	return w.forgot
}

// crashed returns the number of nodes that fell has brought down so far.
func (w *World) crashed() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.crashes
}

// remembered reports whether the other nodes know for sure that f has forgotten. A crash may have cost them that knowledge.
func (f *forgetful) remembered(w *World) bool { return f.heard && w.crashed() == f.crashes }

// knows reports whether the node has logged that it has forgotten.
func (f *forgetful) knows() bool {
	text, err := f.logged()
	return err == nil && strings.Contains(text, forgotLine)
}

// watch measures from now on for how long the node has to do without another one, until that reaches the limit.
// Only the first call counts.
func (f *forgetful) watch(w *World) {
	if f.stop != nil {
		return
	}
	f.stop = make(chan struct{})
	f.watcher.Go(func() {
		for whole := time.Now(); !f.verdict.WithinLimit(); {
			select {
			case <-f.stop:
				return
			case <-time.After(awayPoll):
			}
			if !w.anyAway(f.node) {
				whole = time.Now()
			}
			f.verdict.Away = max(f.verdict.Away, time.Since(whole))
			if f.verdict.WithinLimit() {
				f.verdict.Witnessed = f.witnessStays || f.remembered(w) || f.knows()
			}
		}
		w.Problems.Doubt()
	})
}

// anyAway reports whether a node other than i is down or paused, or whether a link between nodes fails.
func (w *World) anyAway(i int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for a := range w.nodes() {
		if a != i && (w.down[a] || w.paused[a] > 0) {
			return true
		}
		for b := 0; b < w.nodes() && w.Lab != nil; b++ {
			if l := w.Lab.Link(host(a), host(b)); l.Cut || l.Loss > 0 || l.Rate > 0 {
				return true
			}
		}
	}
	return false
}

// mend waits until the cluster has mended the node that forgot in the round what, if there is one, and judges
// what the cluster reports meanwhile (F10). All faults are healed, or the run ends anyway.
func (w *World) mend(what string) error {
	f := w.forgot
	if f == nil {
		return nil
	}
	w.forgot = nil
	reports := w.awaitMended()
	if f.stop != nil {
		close(f.stop)
		f.watcher.Wait()
	}
	f.verdict.Conflict, f.verdict.MaybeLost = reports[admin.ReplicaConflict.Code] != "", reports[admin.WritesMaybeLost.Code] != ""
	if f.verdict.WithinLimit() {
		w.Count("forgetful nodes without a witness and another node", 1)
	}
	said := strings.TrimSpace(reports[admin.ReplicaConflict.Code] + " " + reports[admin.WritesMaybeLost.Code])
	if w.Problems.Judge(f.verdict, what) {
		w.Count("reported losses within the limit", 1)
		return fmt.Errorf("%w after %s: %s", ErrWritesLost, what, said)
	}
	if f.verdict.Conflict {
		return fmt.Errorf("after %s: %s", what, said)
	}
	if f.knows() {
		w.Count("forgetful nodes that said so", 1)
	} else if f.remembered(w) {
		w.Problems.Add("F10", "%s: the other nodes had heard more of node %d, but it has not logged %q", what, f.node+1, forgotLine)
	}
	if !f.verdict.MaybeLost {
		return nil
	}
	// The checks of the clients go on, and show whether something is lost. A restart ends the report.
	w.Logf("the checks go on, although the cluster reports: %s", said)
	w.Count("reports of a possible loss that excused nothing", 1)
	w.Disturbed.begin(f.node)
	w.stopInOrder(f.node)
	return w.revive([]int{f.node})
}

// awaitMended waits twice, mendedAfter apart, until each node reports no other problem than a possible loss. A conflict
// ends the wait, and so does healthyWithin. It returns the texts of the reported losses and conflicts by their codes.
func (w *World) awaitMended() map[string]string {
	reports := map[string]string{}
	deadline := time.Now().Add(healthyWithin)
	for _, rest := range []time.Duration{0, mendedAfter} {
		time.Sleep(rest)
		for _, n := range w.Cluster.Nodes {
			for {
				st, _ := w.Cluster.Status(n) // without an answer it has no shards
				if noteReports(st, reports) {
					break
				}
				if reports[admin.ReplicaConflict.Code] != "" || time.Now().After(deadline) {
					return reports
				}
				time.Sleep(memberPoll)
			}
		}
	}
	return reports
}

// noteReports adds the losses and conflicts of a status to reports. It reports whether the cluster is healthy otherwise.
func noteReports(st admin.Status, reports map[string]string) bool {
	var others admin.Problems
	for _, p := range st.Problems {
		if p.Code == admin.ReplicaConflict.Code || p.Code == admin.WritesMaybeLost.Code {
			reports[p.Code] = p.Text
		} else {
			others = append(others, p)
		}
	}
	return len(st.Shards) > 0 && others.Healthy()
}

// Renew replaces the cluster by an empty one on the same hosts, whose nodes do not run yet.
func (w *World) Renew() error {
	for _, n := range w.Cluster.Nodes {
		w.Cluster.Kill(n)
		n.Install("")
		if err := w.Cluster.Empty(n); err != nil {
			return err
		}
	}
	w.renewals.Add(1)
	return nil
}
