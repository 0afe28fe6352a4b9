package votes

import (
	"fmt"
	"math/bits"
	"strings"
)

// This file has the state of the model: three nodes with a replica each. A world has no pointers,
// so that it can be copied and hashed. Whatever has ceased to matter is set to zero, so that equal worlds are found equal.

type node = uint8

const (
	nodeA node = iota
	nodeB
	nodeC
	nodes
)

var nodeNames = []string{"A", "B", "C"}

// nodeSet has a bit for each node.
type nodeSet uint8

const everyone nodeSet = 1<<nodes - 1

var setNames = [everyone + 1][]string{nil, {"A"}, {"B"}, {"A", "B"}, {"C"}, {"A", "C"}, {"B", "C"}, {"A", "B", "C"}}

func only(n node) nodeSet                    { return 1 << n }
func (s nodeSet) has(n node) bool            { return s&only(n) != 0 }
func (s nodeSet) size() int                  { return bits.OnesCount8(uint8(s)) }
func (s nodeSet) majorityOf(of nodeSet) bool { return 2*(s&of).size() > of.size() }
func (s nodeSet) String() string             { return strings.Join(setNames[s], "") }

// A record is a configuration, a client's write, or the empty record with which a leader begins its term.
type record struct {
	term   uint8
	voters nodeSet // of a configuration
	write  bool
	by     process
}

// process names the leader that has written a record.
type process struct {
	node    node
	starts  uint8 // after a loss; no other start can lead a term again
	revived uint8 // rollbacks with its memory, which the logs do not show
}

// same reports whether two records have the same content. Only writes tell who has written them.
func (r record) same(o record) bool {
	return r.term == o.term && r.voters == o.voters && r.write == o.write && (!r.write || r.by == o.by)
}

const maxRecords = 8

// records is a log, or the records that a state has applied. Indexes begin at 1.
type records struct {
	last uint8
	at   [maxRecords + 1]record
}

func (l *records) add(r record) {
	l.last++
	l.at[l.last] = r
}

func (l *records) cut(last uint8) {
	for ; l.last > last; l.last-- {
		l.at[l.last] = record{}
	}
}

func (l *records) lastTerm() uint8 { return l.at[l.last].term }

// shared returns the number of records with which both begin.
func (l *records) shared(o *records) (n uint8) {
	for n < min(l.last, o.last) && l.at[n+1].same(o.at[n+1]) {
		n++
	}
	return n
}

// config returns the newest configuration, and its index.
func (l *records) config() (nodeSet, uint8) {
	for i := l.last; i > 0; i-- {
		if l.at[i].voters != 0 {
			return l.at[i].voters, i
		}
	}
	return 0, 0
}

func (l *records) voters() nodeSet {
	voters, _ := l.config()
	return voters
}

// String shows each record as its term, followed by its voters, or by w and the node for a write.
func (l *records) String() string {
	var words []string
	for _, r := range l.at[1 : l.last+1] {
		word := fmt.Sprint(r.term, r.voters)
		if r.write {
			word += "w" + nodeNames[r.by.node] + strings.Repeat("'", int(r.by.starts+r.by.revived))
		}
		words = append(words, strings.ReplaceAll(word, " ", ""))
	}
	return "[" + strings.Join(words, " ") + "]"
}

type role uint8

const (
	follower role = iota
	candidate
	leader
	halted
)

type doubtCause uint8

const (
	confirmed doubtCause = iota
	stopped
	crashed
	forgot
)

// doubt is what package shard keeps of a replica's doubt.
type doubt struct {
	cause               doubtCause
	running, checked    bool
	floor               uint8
	floorOf             nodeSet
	follows             bool
	goalIndex, goalTerm uint8
}

// damage is the truth about a disk, which no rule gets to see.
type damage uint8

const (
	intact  damage = iota
	unaware        // it has forgotten something, and its node does not know
	aware
)

type replica struct {
	log, state records
	term       uint8
	voted      nodeSet // in term
	role       role
	granted    nodeSet // the votes of a candidate
	process    process
	doubt      doubt
	filledTo   uint8
	damage     damage
}

func (r *replica) short() bool { return r.state.last > r.log.last }
func (r *replica) alone() bool { return r.log.voters() == only(r.process.node) }

// unchecked is guard.unchecked of package shard.
func (r *replica) unchecked() bool { return r.doubt.cause == forgot && !r.doubt.checked }

// blind reports whether the replica lacks something, and neither it nor a leader has noticed.
func (r *replica) blind() bool { return r.damage == unaware && r.doubt.cause != confirmed }

func (r *replica) become(to role) { r.role, r.granted = to, 0 }

// hear lets the replica take a later term.
func (r *replica) hear(term uint8) {
	if term > r.term {
		r.term, r.voted = term, 0
		r.become(follower)
	}
}

func (r *replica) String() string {
	role := [...]string{"follows", "stands", "leads", "halted"}[r.role]
	doubt := [...]string{"", ", stopped", ", crashed", ", knows of a loss"}[r.doubt.cause]
	return fmt.Sprintf("%s in %d %v applied %d%s", role, r.term, &r.log, r.state.last, doubt)
}

// excuse says why a world is beyond the limit that docs/explanation/failures.md states.
type excuse uint8

const (
	// allForgot: every voter that had a committed record has forgotten it.
	allForgot excuse = 1 << iota
	// mostForgot: a majority has forgotten a change of voters, so that it cannot elect the new one.
	mostForgot
	// wentOn: a node that does not know of its loss has voted or followed without the only intact copy.
	wentOn
	// servedAlone: such a node was the only voter of its log, and has heard nothing from those that know better.
	servedAlone
	// twinConfigs: after one of these, two leaders of one term have written nothing but different configurations.
	// No stored byte tells them apart, so no promise holds, and the search ends there.
	twinConfigs
)

type world struct {
	replicas  [nodes]replica
	committed records // all that any leader has committed; it stands still once there is an excuse
	excuse    excuse

	copied    bool
	spare     replica // a copy of a node's directory, or the original while the copy takes its place
	writes    uint8
	crashes   uint8
	forgotten uint8
}

// founded is a shard of three voters, whose first leader has committed its first record.
func founded() (w world) {
	w.committed.add(record{term: 1, voters: everyone})
	for n := range nodes {
		w.replicas[n] = replica{log: w.committed, state: w.committed, term: 1, voted: only(nodeA), process: process{node: n}}
	}
	w.replicas[nodeA].role = leader
	return w
}

// growing is a shard whose only voter is A. B and C are new, and have no vote yet.
func growing() (w world) {
	w.committed.add(record{term: 1, voters: only(nodeA)})
	w.replicas[nodeA] = replica{log: w.committed, state: w.committed, term: 1, voted: only(nodeA), role: leader}
	w.replicas[nodeB].process.node, w.replicas[nodeC].process.node = nodeB, nodeC
	return w
}

// grown is a shard that has grown from A alone to three voters.
func grown() world {
	w := growing()
	w.committed.add(record{term: 1, voters: only(nodeA) | only(nodeB)})
	w.committed.add(record{term: 1, voters: everyone})
	for n := range nodes {
		r := &w.replicas[n]
		r.log, r.state, r.term = w.committed, w.committed, 1
	}
	return w
}

// those returns the nodes whose replicas have a property.
func (w *world) those(have func(*replica) bool) (s nodeSet) {
	for n := range nodes {
		if have(&w.replicas[n]) {
			s |= only(n)
		}
	}
	return s
}

// mirrored returns the world in which B and C have changed their names.
func (w world) mirrored() world {
	w.replicas[nodeB], w.replicas[nodeC] = w.replicas[nodeC], w.replicas[nodeB]
	w.committed.mirror()
	for _, r := range []*replica{&w.replicas[nodeA], &w.replicas[nodeB], &w.replicas[nodeC], &w.spare} {
		r.log.mirror()
		r.state.mirror()
		r.doubt.floorOf = r.doubt.floorOf.mirrored()
		r.voted, r.granted, r.process.node = r.voted.mirrored(), r.granted.mirrored(), mirrorOf[r.process.node]
	}
	return w
}

var mirrorOf = [nodes]node{nodeA, nodeC, nodeB}

func (s nodeSet) mirrored() nodeSet { return s&only(nodeA) | s&only(nodeB)<<1 | s&only(nodeC)>>1 }

func (l *records) mirror() {
	for i := range l.last {
		r := &l.at[i+1]
		r.voters, r.by.node = r.voters.mirrored(), mirrorOf[r.by.node]
	}
}

func (w *world) String() string {
	return fmt.Sprintf("A %v | B %v | C %v", &w.replicas[nodeA], &w.replicas[nodeB], &w.replicas[nodeC])
}
