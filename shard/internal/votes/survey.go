package votes

import (
	"slices"

	"millrace/shard/witness"
)

// Answer is what a node has said of its replica.
type Answer struct {
	Node string
	witness.View
}

// term returns the latest term of which the node knows. Its state may show one that its log and Raft have forgotten.
func (a *Answer) term() uint64 { return max(a.Term, a.End.Term) }

// Survey has the answers to the question where the logs of a shard end. A replica also asks itself.
type Survey struct {
	Voters  []string // the nodes whose answers are awaited
	Answers []Answer // lacks the nodes that are silent, or have no replica
	Empty   []string // the nodes that say that they have no replica
}

// Complete reports whether all voters have answered.
func (s Survey) Complete() bool { return len(s.Voters) > 0 && s.answered() == len(s.Voters) }

// allSpoke reports whether each voter has answered, or has said that it has no replica.
func (s Survey) allSpoke() bool {
	empty := 0
	for _, node := range s.Empty {
		if slices.Contains(s.Voters, node) {
			empty++
		}
	}
	return s.answered()+empty == len(s.Voters)
}

// answered returns the number of voters that have answered.
func (s Survey) answered() int {
	return s.count(func(a *Answer) bool { return slices.Contains(s.Voters, a.Node) })
}

func (s Survey) majority() int { return len(s.Voters)/2 + 1 }

func (s Survey) count(is func(*Answer) bool) (n int) {
	for i := range s.Answers {
		if is(&s.Answers[i]) {
			n++
		}
	}
	return n
}

// Forgetful returns the number of answers from nodes that know that they have forgotten something.
func (s Survey) Forgetful() int { return s.count(func(a *Answer) bool { return a.Forgot }) }

// latestTerm returns the highest term among the answers.
func (s Survey) latestTerm() (term uint64) {
	for i := range s.Answers {
		term = max(term, s.Answers[i].term())
	}
	return term
}

// configOf returns the index of a node's configuration, or 0 if it is unknown.
func (s Survey) configOf(node string) uint64 {
	for i := range s.Answers {
		if s.Answers[i].Node == node {
			return s.Answers[i].Config
		}
	}
	return 0
}

// Inquiry is a survey of all nodes that may have a replica, whether or not the asking replica takes them for voters.
// Its Voters are the nodes that should have one.
type Inquiry struct {
	Survey
	// Partial says that the node was told of addresses at which it has not reached anybody yet.
	Partial bool
	// Unplaced says that the cluster map may be outdated, or does not have the shard.
	Unplaced bool
	// WaitOver says that the node has run for five seconds.
	WaitOver bool
}

// heardAll reports whether no node that may have a replica is silent.
func (q Inquiry) heardAll() bool { return q.Complete() && !q.Partial && !q.Unplaced }

// heardMost reports whether all have answered, or a majority of those that a current map names when the wait is over.
func (q Inquiry) heardMost() bool {
	majority := q.answered() >= q.majority() && !q.Unplaced
	return q.heardAll() || q.WaitOver && majority
}

func sameVoters(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(node string) bool { return !slices.Contains(b, node) })
}
