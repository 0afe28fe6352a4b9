package shard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
)

// poll reports whether a majority of the voters, this one included, is in no later term
// than term.
func (r *reads) poll(term uint64, rf raftRead) bool {
	if v, ok := rf.(interface{ VerifyLeader() raft.Future }); mutant.VerifyLeaderReads && ok {
		return v.VerifyLeader().Error() == nil
	}
	f := rf.GetConfiguration()
	if f.Error() != nil {
		return false
	}
	self := raft.ServerID(r.cfg.NodeID)
	var others []string
	voters, yes := 0, 0
	for _, s := range f.Configuration().Servers {
		if s.Suffrage != raft.Voter {
			if mutant.NonvotersCount {
				others = append(others, string(s.ID))
			}
			continue
		}
		voters++
		if s.ID == self {
			yes++
		} else {
			others = append(others, string(s.ID))
		}
	}
	need := voters/2 + 1
	if yes == 0 || !leads(rf, term) {
		return false
	}
	if yes < need {
		r.counters.polls.Add(1)
		if need-yes == 1 && r.askAlly(others, term) {
			yes++
		} else {
			yes += r.ask(others, term, need-yes)
		}
	}
	return yes >= need && leads(rf, term)
}

// leads reports whether rf leads in term. The term is read twice so that the state
// belongs to it.
func leads(rf raftRead, term uint64) bool {
	return rf.CurrentTerm() == term && rf.State() == raft.Leader && rf.CurrentTerm() == term
}

// allyWithin is the time within which a voter answers that is asked alone. It is far above the
// time of an answer within a data center. Where answers take longer, all voters are asked.
const allyWithin = 10 * time.Millisecond

// askAlly asks only the voter that was the first to answer the last question to all. Of three
// replicas, one then has nothing to do with the read. It reports whether that voter is in no later
// term than term. Otherwise the caller asks all.
func (r *reads) askAlly(others []string, term uint64) bool {
	ally := r.ally
	r.ally = ""
	if !slices.Contains(others, ally) {
		return false
	}
	ctx, cancel := context.WithTimeout(r.ctx, allyWithin)
	defer cancel()
	if !r.confirms(ctx, ally, term) {
		return false
	}
	r.ally = ally
	return true
}

// confirms asks a node for its term, and reports whether that is no later than term. A replica
// without a running Raft reports term 0: it may be about to vote for another.
func (r *reads) confirms(ctx context.Context, node string, term uint64) bool {
	p, err := r.cfg.Prober.Probe(ctx, node, r.cfg.ID)
	return err == nil && p.Hosted && p.Term != 0 && p.Term <= term
}

// ask asks nodes for their terms. It stops when need of them are in no later term than
// term, or when too few are left for that. It returns how many are.
func (r *reads) ask(nodes []string, term uint64, need int) int {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Timing.Probe)
	answers := make(chan string, len(nodes)) // the node if it confirms the term, or nothing
	var wg sync.WaitGroup
	start := r.watch.now()
	// One goroutine for each other voter, for the duration of its question.
	for _, node := range nodes {
		wg.Go(func() {
			if !r.confirms(ctx, node, term) {
				node = ""
			}
			answers <- node
		})
	}
	yes, no := 0, 0
	for yes < need && len(nodes)-no >= need {
		node := <-answers
		if node == "" {
			no++
			continue
		}
		if yes++; yes == 1 && r.watch.now()-start < int64(allyWithin/2) {
			r.ally = node
		}
	}
	cancel()
	wg.Wait()
	return yes
}
