package votes

import (
	"strings"
	"testing"

	"millrace/shard/epoch"
	"millrace/shard/witness"
)

// at returns the position of a record.
func at(term, index uint64) epoch.Position { return epoch.Position{Index: index, Term: term} }

// logOf returns a log whose records have these terms.
func logOf(terms ...uint64) (l epoch.List) {
	for i, term := range terms {
		l.Append(at(term, uint64(i+1)), 0)
	}
	return l
}

// answer returns what a node says whose log ends at end, and has the voters in a word such as "ABC".
func answer(node, voters string, end epoch.Position, changes ...func(*Answer)) Answer {
	a := Answer{node, witness.View{Hosted: true, Term: end.Term, End: end, Voters: strings.Split(voters, ""), Config: uint64(len(voters))}}
	for _, change := range changes {
		change(&a)
	}
	return a
}

func forgetful(a *Answer) { a.Forgot = true }

func surveyOf(voters string, answers ...Answer) Survey {
	return Survey{Voters: strings.Split(voters, ""), Answers: answers}
}

// waitsFor reports whether A, whose log ends at 2:5, has a rival in this answer while another voter is silent.
func waitsFor(r Rules, a Answer) bool {
	newer, _ := r.Rivals(Ballot{Candidate: "A", End: at(2, 5)}, surveyOf("ABC", a), 0)
	return newer
}

// resumesBeside reports whether A, whose state is at 2:9, begins its log anew if its other voter gives these answers.
func resumesBeside(r Rules, others ...Answer) bool {
	return r.Resumes(Voter{Node: "A", Short: true, End: at(2, 9)}, surveyOf("AB", append(others, answer("A", "AB", at(2, 9)))...))
}

// kept has the clauses without which the search finds no harm. Each says why it stays, and has facts for which it decides:
// holds is true with the clause, and false without it.
var kept = map[Clause]struct {
	why   string
	holds func(Rules) bool
}{
	"halted": {"a real replica answers for a moment after it has halted", func(r Rules) bool {
		return r.Vote(Voter{Halted: true}, Ballot{}, Poll{}) != None
	}},
	"short-candidate": {"state-is-newer covers it, except while a snapshot is installed, which gives the ballot the state's position", func(r Rules) bool {
		return r.Vote(Voter{Node: "A", Short: true, End: at(2, 9)}, Ballot{Candidate: "A", End: at(2, 9)}, Poll{}) != None
	}},
	"state-is-newer": {"newer-log covers it, but not for a replica without a doubt whose state has just come from a snapshot", func(r Rules) bool {
		return r.Vote(Voter{Node: "A", Short: true, End: at(2, 9)}, Ballot{Candidate: "B", End: at(2, 5)}, Poll{}) != None
	}},
	"change-left-no-trace": {"it takes more than three nodes", func(r Rules) bool {
		a, b, c := answer("A", "ABC", at(2, 5), forgetful), answer("B", "ABC", at(2, 5), forgetful), answer("C", "ABC", at(2, 5))
		p := Poll{Candidate: a.View, Voters: surveyOf("ABC", a, b, c), Circle: Inquiry{Survey: surveyOf("ABCDEFG", a, b, c), WaitOver: true}}
		return r.Vote(Voter{Node: "B", Doubt: witness.Forgot}, Ballot{Candidate: "A", Term: 3, End: at(2, 5)}, p) != None
	}},
	"forgetful-needs-majority": {"a node of the model always has its replica open", func(r Rules) bool {
		q := Inquiry{Survey: surveyOf("ABC", answer("A", "A", at(2, 5), forgetful)), WaitOver: true}
		q.Empty = []string{"B", "C"}
		return r.HeardEnough(witness.Forgot, q) != None
	}},
	"rival-is-no-voter": {"the model removes no voter", func(r Rules) bool { return !waitsFor(r, answer("B", "AC", at(2, 9))) }},
	"rival-waits": {"it spares a wait of 30 s when one of five voters is silent and another has forgotten", func(r Rules) bool {
		return !waitsFor(r, answer("B", "ABC", at(2, 9), forgetful))
	}},
	"resume-waits": {"the model has no snapshot markers, which name the voters of a resumed log", func(r Rules) bool { return !resumesBeside(r) }},
	"resume-other-voters": {"as resume-waits", func(r Rules) bool {
		return !resumesBeside(r, answer("B", "ABC", at(2, 5)))
	}},
	"resume-needless": {"as resume-waits", func(r Rules) bool { return !resumesBeside(r, answer("B", "AB", at(2, 10))) }},
	"short-alone": {"the model's short logs keep their voters, but a real one may be filled from its first record", func(r Rules) bool {
		return r.StandAlone(Voter{Short: true}, 0) != None
	}},
	"being-filled": {"it also holds when all other nodes fall silent, which is beyond the limit", func(r Rules) bool {
		return r.StandAlone(Voter{End: at(2, 5)}, 9) != None
	}},
	"forgetful-successor": {"it takes a copy that has served alone and has changed its voters several times", func(r Rules) bool {
		intact := answer("B", "BC", at(2, 5))
		return r.successor(Inquiry{Survey: surveyOf("A", answer("A", "ADE", at(3, 9), forgetful))}, &intact.View) == nil
	}},
	"majority-forgot-change": {"it lets a shard go on beyond the limit, where the search demands no election", func(r Rules) bool {
		a, b := answer("A", "AB", at(2, 5), forgetful), answer("B", "AB", at(2, 5), forgetful)
		return r.successor(Inquiry{Survey: surveyOf("ABC", a, b, answer("C", "ABC", at(2, 9)))}, &a.View) == nil
	}},
	"confirm-short": {"the other clauses on short replicas keep it safe, but the node would report its loss as mended", func(r Rules) bool {
		return !r.Confirmed(at(2, 9), true, at(2, 9))
	}},
	"earlier-leader-serves": {"it spares an election beyond the limit", func(r Rules) bool {
		theirs := logOf(1, 2, 2)
		return r.Compare(Log{Term: 3, List: logOf(1, 3), Committed: at(3, 2)}, witness.View{Term: 2, Applied: 3, Log: &theirs}).Halt
	}},
	"cuts-committed": {"the model compares logs before each message, and a real replica only once for each leader", func(r Rules) bool {
		return r.Cut(Log{List: logOf(1, 2, 2), Committed: at(2, 2)}, 2).Halt
	}},
}

func TestKeptClauseDecides(t *testing.T) {
	for c, k := range kept {
		if with, without := k.holds(Rules{}), k.holds(Rules{without: []Clause{c}}); !with || without {
			t.Errorf("%s stays because %s, but its case is %v with it and %v without", c, k.why, with, without)
		}
	}
}

// writtenBy returns a log with one record of term 1, and two of term 2 that this process has written.
func writtenBy(author uint64) epoch.List {
	l := logOf(1)
	l.Append(at(2, 2), author)
	l.Append(at(2, 3), author)
	return l
}

// haltsFor reports whether a replica halts when it meets the leader of a term with the log theirs.
func haltsFor(r Rules, own Log, term uint64, theirs epoch.List) bool {
	return r.Compare(own, witness.View{Term: term, Log: &theirs}).Halt
}

// direct has facts for each clause that only a deep search needs. As in kept, the function is true with the clause, and false without it.
var direct = map[Clause]func(Rules) bool{
	"forgotten-vote": func(r Rules) bool {
		all := surveyOf("ABC", answer("A", "ABC", at(2, 5)), answer("B", "ABC", at(2, 5)), answer("C", "ABC", at(2, 5)))
		me := Voter{Node: "B", Doubt: witness.Crashed, Floor: Floor{Term: 3}}
		return r.Vote(me, Ballot{Candidate: "A", Term: 3, End: at(2, 5)}, Poll{Voters: all}) != None
	},
	"outdated-candidate": func(r Rules) bool {
		a, b := answer("A", "AB", at(2, 5)), answer("B", "AB", at(2, 5))
		circle := Inquiry{Survey: surveyOf("ABC", a, b, answer("C", "ABC", at(2, 9)))}
		p := Poll{Candidate: a.View, Voters: surveyOf("AB", a, b), Circle: circle}
		return r.Vote(Voter{Node: "B", Doubt: witness.Crashed}, Ballot{Candidate: "A", Term: 3, End: at(2, 5)}, p) != None
	},
	"pair-waits": func(r Rules) bool {
		a, b := answer("A", "AB", at(2, 5)), answer("B", "AB", at(2, 5))
		p := Poll{Candidate: a.View, Voters: surveyOf("AB", a, b), Circle: Inquiry{Survey: surveyOf("ABC", a, b)}}
		return r.Vote(Voter{Node: "B", Doubt: witness.Crashed}, Ballot{Candidate: "A", Term: 3, End: at(2, 5)}, p) != None
	},
	"served-alone": func(r Rules) bool {
		own, theirs := Log{Node: "A", List: logOf(1, 3), Committed: at(3, 2), Voters: []string{"A"}}, logOf(1, 2, 2)
		b := answer("B", "ABC", at(2, 3), func(a *Answer) { a.Log, a.Applied = &theirs, 3 })
		_, f := r.Superseded(own, answer("A", "A", at(3, 2)).View, Inquiry{Survey: surveyOf("ABC", b)})
		return f.Halt
	},
	"confirm-other-records": func(r Rules) bool { return !r.Confirmed(at(2, 9), false, at(3, 9)) },
	"state-has-later-term": func(r Rules) bool {
		return !haltsFor(r, Log{Term: 2, List: logOf(1, 2), Committed: at(3, 3)}, 2, logOf(1, 2))
	},
	"lacks-committed": func(r Rules) bool {
		return haltsFor(r, Log{Term: 2, List: logOf(1, 2), Committed: at(2, 2)}, 3, logOf(1, 3))
	},
	"two-authors": func(r Rules) bool { return haltsFor(r, Log{Term: 2, List: writtenBy(7)}, 2, writtenBy(8)) },
	"logs-rejoin": func(r Rules) bool { return haltsFor(r, Log{Term: 3, List: logOf(1, 1, 3)}, 3, logOf(1, 2, 3)) },
	"leader-lost-own-records": func(r Rules) bool {
		return haltsFor(r, Log{Term: 2, List: logOf(1, 2, 2)}, 2, logOf(1, 2))
	},
	"outdated-leader": func(r Rules) bool {
		own := Log{Node: "B", Term: 2, List: logOf(1, 2), Committed: at(2, 2), Voters: []string{"A", "B", "C"}, Config: 2}
		theirs := logOf(1, 3)
		f := r.Compare(own, witness.View{Term: 3, Log: &theirs, Voters: []string{"A"}, Config: 1})
		return f.Clause != None && !f.Halt
	},
}

// The gate leaves the deep searches out, so each of their clauses has a direct case.
func TestDeepClauseDecides(t *testing.T) {
	for c, n := range needed {
		holds, ok := direct[c]
		if ok != n.deep {
			t.Errorf("%s: deep %v, with a direct case %v", c, n.deep, ok)
		}
		if !ok {
			continue
		}
		if with, without := holds(Rules{}), holds(Rules{without: []Clause{c}}); !with || without {
			t.Errorf("%s: its case is %v with it and %v without", c, with, without)
		}
	}
}

// A node that has yet to join gets a replica only from a leader, so a voter must not wait for that replica.
func TestNodeWithoutReplicaStopsNoElection(t *testing.T) {
	q := Inquiry{Survey: surveyOf("ABC", answer("A", "AB", at(2, 5), forgetful), answer("B", "AB", at(2, 5))), WaitOver: true}
	if (Rules{}).HeardEnough(witness.Forgot, q) == None {
		t.Error("it does not wait for a silent node")
	}
	q.Empty = []string{"C"}
	if c := (Rules{}).HeardEnough(witness.Forgot, q); c != None {
		t.Errorf("it waits because of %s", c)
	}
}

func TestOutranks(t *testing.T) {
	const fork = 10
	for _, tc := range []struct {
		name         string
		own, leader  string // the voters; the replica is on node b
		ours, theirs uint64 // the indexes of the configurations
		want         bool
	}{
		{"same voters", "a b c", "c b a", 12, 5, false},
		{"growth", "a b c", "a", 12, 5, true},
		{"move", "b", "a", 12, 5, true},
		{"the replica is outdated", "b", "a b c", 5, 12, false},
		{"both have changed, more voters", "a b c", "a", 12, 30, true},
		{"both have changed, fewer voters", "b", "a b c", 30, 12, false},
		{"two of five have forgotten", "a b c d e", "a b c", 12, 5, true},
		{"a majority has forgotten", "a b c d", "a c d", 12, 5, false},
	} {
		own := Log{Node: "b", Voters: strings.Fields(tc.own), Config: tc.ours}
		if got := own.outranks(witness.View{Voters: strings.Fields(tc.leader), Config: tc.theirs}, fork); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}
