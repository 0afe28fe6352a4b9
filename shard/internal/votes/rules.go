package votes

import (
	"cmp"
	"slices"

	"millrace/shard/epoch"
	"millrace/shard/witness"
)

// Each rule is a list of clauses, and returns the first one that holds. Above each clause stands what goes wrong without it.
// The examples have the voters A, B and C.
//
// A replica is in doubt from the start of its node until a leader has confirmed its log. The cause is one of three:
//
//	witness.Stopped   the node was stopped in order, or the log is confirmed by now; the replica trusts its log
//	witness.Crashed   the log may have lost its end; the replica waits for silent voters, but only for a while
//	witness.Forgot    the node knows that it has lost records, terms or votes; the replica waits for ever
//
// A replica is short if its state has applied records that its log lacks. Its log then counts as ending at the state.
// A survey is complete if all nodes that it awaits have answered. An inquiry's WaitOver comes five seconds after the node's start.
// One log is newer than another if its last record has a later term, or the same term and a higher index.

// Clause names the reason for a verdict.
type Clause string

// None is the verdict of a rule to which no clause objects.
const None Clause = ""

// Rules decides. Its zero value applies all clauses; only the tests leave some out.
type Rules struct{ without []Clause }

type row struct {
	clause Clause
	holds  bool
}

func when(c Clause, holds bool) row { return row{c, holds} }

func (r Rules) first(rows ...row) Clause {
	for _, row := range rows {
		if row.holds && !slices.Contains(r.without, row.clause) {
			return row.clause
		}
	}
	return None
}

func (r Rules) some(rows ...row) bool { return r.first(rows...) != None }

// Voter has the facts by which a replica decides about elections and leaders.
type Voter struct {
	Node   string
	Doubt  witness.Cause
	Halted bool
	Short  bool
	End    epoch.Position // of its log
	Floor  Floor
	// WaitOver says that the node has run for ten seconds.
	WaitOver bool
	// DeferOver says that the replica has refused candidates for 30 seconds, because another voter has a newer log.
	DeferOver bool
}

// Floor is the latest term in which a replica in doubt may have voted: the highest one that the voters had when
// all of them first answered. The zero Floor says that they have not answered yet.
type Floor struct {
	Term   uint64
	Voters []string // who have answered
}

// After returns the floor after a survey. Only the first answer of a voter counts, or the floor would rise with each candidate.
// A later survey may include a voter of whom the replica no longer knew. It may have voted for that one too.
func (f Floor) After(s Survey) Floor {
	if !s.Complete() {
		return f
	}
	for i := range s.Answers {
		if a := &s.Answers[i]; !slices.Contains(f.Voters, a.Node) {
			f = Floor{max(f.Term, a.term()), append(slices.Clip(f.Voters), a.Node)}
		}
	}
	return f
}

// Ballot is a candidate's request for a vote or a pre-vote.
type Ballot struct {
	Candidate string
	Term      uint64
	End       epoch.Position // of the candidate's log
	Pre       bool
}

// Poll has what a voter in doubt has found out about a ballot.
type Poll struct {
	Candidate witness.View
	Voters    Survey  // of the candidate's voters, because the voter may have forgotten a change of them
	Circle    Inquiry // of all nodes that may have a replica; zero unless the voter Consults it
}

// Consults reports whether a voter needs the Circle of a poll, given its Voters.
func (me Voter) Consults(voters Survey) bool {
	if me.Doubt == witness.Forgot {
		return voters.Complete() // otherwise it refuses anyway
	}
	return me.Wary() && isPair(voters)
}

// isPair reports whether there are two voters, say A and B. If A makes C a voter, A and C commit without B.
// If A then forgets that, neither A nor B knows that C is a voter.
func isPair(s Survey) bool { return len(s.Voters) == 2 }

// NewerLog is the clause that Voter.DeferOver ends.
const NewerLog Clause = "newer-log"

// Vote decides whether a replica may support a ballot. A candidate asks the same of its own ballot before it sends it.
func (r Rules) Vote(me Voter, b Ballot, p Poll) Clause {
	objection := r.first(
		// Its vote could elect the very leader against which it keeps its records.
		when("halted", me.Halted),
		// As the leader, it would write new records at indexes that its state has passed.
		when("short-candidate", me.Short && b.Candidate == me.Node),
		// Raft compares only logs, and would elect a candidate without records that this state has applied.
		when("state-is-newer", me.Short && me.End.Compare(b.End) > 0),
	)
	if objection != None || me.Doubt == witness.Stopped {
		return objection
	}
	forgot := me.Doubt == witness.Forgot
	silent := !p.Voters.Complete()
	newer, _ := r.Rivals(b, p.Voters, 0)
	usedTerm := b.Term <= me.Floor.Term
	consults := me.Consults(p.Voters)
	// With three or more voters, at least half of them store each change of voters. So one remembers it, unless half have forgotten.
	halfForgot := 2*p.Voters.Forgetful() >= len(p.Voters.Voters)
	candidate := p.Candidate
	candidate.Forgot = candidate.Forgot || halfForgot
	return r.first(
		// A and B have acknowledged a record, and B has lost it unawares. While A is starting, B would elect C.
		when("crashed-waits", silent && !forgot && !me.WaitOver),
		// The same, but B knows of its loss. The silent voter may have the only copy, however long it stays away.
		when("forgetful-waits", silent && forgot),
		// The replica may have voted in this term and have lost the vote. The term would get two leaders.
		when("forgotten-vote", usedTerm && !b.Pre),
		// What the other voter has beyond the candidate may be committed, with an acknowledgement that this replica has lost.
		// After a mere crash the clause ends, because the others may be unable to reach that voter.
		when("newer-log", newer && (forgot || !me.DeferOver)),
		// The candidate and this replica may both have the voters of an earlier time, and would elect a second leader.
		when("outdated-candidate", consults && r.successor(p.Circle, &candidate) != nil),
		// The same, if the only node that knows the later voters is silent. A pair waits for it as an only voter does.
		when("pair-waits", consults && isPair(p.Voters) && r.HeardEnough(me.Doubt, p.Circle) != None),
		// The same with more voters. Here a majority of the nodes suffices, because a power cut may make all drives
		// forget, and one dead node would then stop the cluster for ever.
		when("change-left-no-trace", forgot && halfForgot && !p.Circle.heardMost()),
	)
}

// Rivals compares the candidate of a ballot with the other voters that could be elected. newer reports that one has a newer log.
// ahead counts those with an equal log whose turn comes earlier. Each shard begins at another voter, so that no node leads them all.
func (r Rules) Rivals(b Ballot, s Survey, shard uint32) (newer bool, ahead int) {
	turn := func(node string) int { return (slices.Index(s.Voters, node) + int(shard)) % len(s.Voters) }
	for i := range s.Answers {
		a := &s.Answers[i]
		lacksOwnChange := len(a.Voters) == 1 && a.Config != 0 && a.Config < s.configOf(b.Candidate)
		// Without any of these clauses, all would wait for a rival that never wins.
		cannotWin := r.some(
			// Its own log gives it no vote, so it does not stand. A halted replica names no voters.
			when("rival-is-no-voter", !slices.Contains(a.Voters, a.Node)),
			// It does not support itself while a voter is silent.
			when("rival-waits", a.Forgot && !s.Complete()),
			// It takes itself for the only voter, but the candidate has a later configuration. Only this rival can have
			// written that, so it was rolled back.
			when("rival-was-rolled-back", lacksOwnChange),
		)
		if a.Node == b.Candidate || cannotWin {
			continue
		}
		order := a.End.Compare(b.End)
		newer = newer || order > 0
		if order == 0 && turn(a.Node) < turn(b.Candidate) {
			ahead++
		}
	}
	return newer, ahead
}

// Resumes reports whether a short replica should begin its log anew at its state, so that it can stand.
// Without this rule, a shard whose logs have all lost their ends would never have a candidate. s surveys the replica's voters.
func (r Rules) Resumes(me Voter, s Survey) bool {
	running := func(is func(*Answer) bool) bool {
		return s.count(func(a *Answer) bool { return !a.Halted && is(a) }) > 0
	}
	return me.Short && !r.some(
		// The silent voter may have a whole log, or know of later voters.
		when("resume-waits", !s.Complete()),
		// That voter can win, or leads already, and will fill this log with the true records.
		when("resume-needless", running(func(a *Answer) bool { return a.End.Compare(me.End) > 0 || a.Log != nil })),
		// The state does not tell who the voters are. The new log would name outdated ones, and would look newer than the true log.
		when("resume-other-voters", running(func(a *Answer) bool { return !slices.Equal(a.Voters, s.Voters) })),
	)
}

// StandAlone decides whether the only voter of a log may elect itself. It needs no message for that, so Vote cannot stop it:
//
//	copy of A   … 9                          voters A
//	B and C     … 9 … 14: voters A B C … 90
//
// It must also have HeardEnough, and not be Superseded. filledTo is the index that its last leader had applied.
func (r Rules) StandAlone(me Voter, filledTo uint64) Clause {
	return r.first(
		// As "short-candidate".
		when("short-alone", me.Short),
		// A log that a leader is filling passes through the configurations of the past.
		when("being-filled", me.End.Index < filledTo),
	)
}

// HeardEnough decides whether an only voter may conclude from an inquiry that no other node has later voters.
func (r Rules) HeardEnough(doubt witness.Cause, q Inquiry) Clause {
	forgot := doubt == witness.Forgot
	return r.first(
		// A copy would serve alone only because it has started a moment before the others answer.
		when("alone-waits", !q.heardAll() && !q.WaitOver),
		// It knows of its loss, and may have made the silent node a voter. No majority of answers rules that out.
		when("forgetful-alone-waits", forgot && !q.allSpoke()),
		// Nodes that are starting say that they have no replica, although they have one on their disks.
		when("forgetful-needs-majority", forgot && q.answered() < q.majority()),
		// No leader has confirmed that its cluster map is current, so it does not know whom to await.
		when("forgetful-needs-map", forgot && q.Unplaced),
	)
}

// Superseded decides whether an inquiry shows that the shard has gone on without this replica, and names the node that shows it.
// The replica must then neither stand nor go on leading. If it has committed other records than that node, it halts.
// It is asked by an only voter, and by a leader that learns that it has forgotten. self is the replica's own answer.
func (r Rules) Superseded(own Log, self witness.View, q Inquiry) (node string, f Finding) {
	successor := r.successor(q, &self)
	var ahead *Answer
	if slices.Equal(own.Voters, []string{own.Node}) {
		ahead = own.behind(q)
	}
	f.Clause = r.first(
		// A copy from before the growth would elect itself, and serve old data beside the true shard. This was the fault of 1.0.0.
		when("later-voters", successor != nil),
		// A replica without a vote has applied records that the only voter has lost. They would be overwritten.
		when("nonvoter-is-ahead", ahead != nil),
	)
	if f.Clause == None {
		return "", f
	}
	other := cmp.Or(successor, ahead)
	f.Fork = own.forkFrom(other)
	// No leader may ever compare logs with this replica, so nobody would learn that it has writes which the others lack.
	f.Halt = r.some(when("served-alone", f.Fork != 0 && f.Fork <= own.Committed.Index))
	return other.Node, f
}

// successor returns an answer whose voters have taken the place of the candidate's, or nil.
// It prefers a leader's, because only that describes a log with which the candidate can compare its own.
func (r Rules) successor(q Inquiry, candidate *witness.View) (found *Answer) {
	mostForgot := 2*q.count(func(a *Answer) bool { return a.Forgot && slices.Contains(candidate.Voters, a.Node) }) > len(candidate.Voters)
	for i := range q.Answers {
		a := &q.Answers[i]
		newer := a.End.Compare(candidate.End) > 0
		// A copy that has served alone may have the newer log, but the other's configuration is committed.
		committed := r.some(when("committed-voters-count", a.Config <= a.Applied))
		later := a.Config > candidate.Config && (newer || committed)
		// What a forgetful node has written since its loss would stop an intact candidate.
		untrusted := r.some(when("forgetful-successor", a.Forgot && !candidate.Forgot))
		// Most voters have forgotten the change, and the later ones cannot elect without them. The shard would never go on.
		hopeless := r.some(when("majority-forgot-change", mostForgot && dependsOn(a.Voters, a.Node, candidate.Voters)))
		succeeds := later && differ(a.Voters, candidate.Voters) && !untrusted && !hopeless
		if succeeds && (found == nil || a.Log != nil) {
			found = a
		}
	}
	return found
}

func differ(later, earlier []string) bool { return len(later) > 0 && !sameVoters(later, earlier) }

// dependsOn reports whether the earlier voters, apart from the node that knows the later ones, are a majority of the later ones.
func dependsOn(later []string, node string, earlier []string) bool {
	both := 0
	for _, voter := range later {
		if voter != node && slices.Contains(earlier, voter) {
			both++
		}
	}
	return both > len(later)/2
}

// Leading has the facts about a replica that leads while it is in doubt.
type Leading struct {
	Term      uint64
	Floor     Floor
	Alone     bool // it is the only voter
	Unchecked bool // it knows that it has forgotten, and has not asked Superseded since
	// Running says that the process was rolled back with its memory.
	Running bool
}

// StepDown decides whether a leader must end its term at once, because of a finding since its election.
func (r Rules) StepDown(l Leading) Clause {
	electedSince := len(l.Floor.Voters) > 0 && l.Term > l.Floor.Term
	return r.first(
		// It commits without asking anybody, and would go on acknowledging writes beside the true shard.
		when("only-voter-forgot", l.Alone && l.Unchecked),
		// It would write other records at indexes that it has used in this term, and Raft would take the two for equal.
		when("leader-rolled-back", !l.Alone && l.Running && !electedSince),
	)
}

// Wary reports whether the replica asks the other voters before it follows a leader.
func (me Voter) Wary() bool {
	justCrashed := me.Doubt == witness.Crashed && !me.WaitOver
	return justCrashed || me.Doubt == witness.Forgot
}

// Follow decides whether a replica in doubt may hear from the leader of term. s surveys that leader's voters.
// The replica may have forgotten that it has voted for a later leader, or has acknowledged records to one.
func (r Rules) Follow(me Voter, term uint64, s Survey) Clause {
	forgot := me.Doubt == witness.Forgot
	intact := s.count(func(a *Answer) bool { return !a.Forgot && !a.Halted })
	// Every majority then has a member that has answered, and that remembers its term.
	coversMajorities := s.Complete() || intact > len(s.Voters)-s.majority()
	return r.first(
		// The deposed leader would commit with this replica's help, and the later leader would overwrite that.
		when("later-term", me.Wary() && max(s.latestTerm(), me.End.Term) > term),
		// The same, if the voters that know the later term are silent.
		when("too-few-intact", forgot && !coversMajorities),
	)
}

// Goal returns the position at which the log of a node is confirmed by a leader that it follows.
// A replica without a vote is confirmed at once, because it gets none before a leader has found it up to date.
func Goal(node string, leader witness.View) epoch.Position {
	if !slices.Contains(leader.Voters, node) {
		return epoch.Position{}
	}
	return epoch.Position{Index: leader.End.Index, Term: leader.Term}
}

// Confirmed reports whether the doubt of a replica ends, because its log has reached the goal of the leader that it follows.
func (r Rules) Confirmed(end epoch.Position, short bool, goal epoch.Position) bool {
	return !r.some(
		// The log has yet to be filled up to the state.
		when("confirm-short", short),
		// It would vote as usual while it still lacks records that it once acknowledged.
		when("confirm-behind", end.Index < goal.Index),
		// A log of that length that ends in an earlier term has other records than the leader's.
		when("confirm-other-records", end.Term < goal.Term),
	)
}

// TellsTerm reports whether a leader may count the term of this replica when it confirms a read. follows says that Follow has let it.
func (r Rules) TellsTerm(doubt witness.Cause, follows bool) bool {
	// It may have forgotten a later term, so a deposed leader would answer reads with old data.
	return !r.some(when("term-forgotten", doubt == witness.Forgot && !follows))
}

// Log has the facts by which a replica compares its log with another.
type Log struct {
	Node      string
	Term      uint64 // Raft's current one
	List      epoch.List
	Committed epoch.Position // the last record that it knows to be committed; zero: none
	Voters    []string
	Config    uint64 // the index of the configuration with these voters
}

// Finding is the result of a comparison of logs. Without a Clause they agree. With one, Raft must not hear from the other side.
type Finding struct {
	Clause Clause
	// Halt says that the replica stops for good and keeps its files, because it may have the only copy of acknowledged writes.
	Halt bool
	Fork uint64 // the first record in which the logs differ; 0: unknown
}

// Compare checks a new leader before Raft hears from it. Raft deletes whatever differs from the leader's log,
// but voters that have forgotten can elect a leader without committed records:
//
//	replica A   … 22 | 23 … 106 of term 2, acknowledged by A and B
//	B and C     … 22 | 23 … of term 3, written after B had lost its end
func (r Rules) Compare(own Log, leader witness.View) Finding {
	fork, twoAuthors := own.List.Fork(*leader.Log)
	rejoins := own.rejoins(leader.Log, fork)
	// A deposed leader may lack anything, and Raft or Follow refuses it. The state of a short replica may know a later term than Raft.
	deposed := leader.Term < own.Term || r.some(when("state-has-later-term", leader.Term < own.Committed.Term))
	lacks := own.Committed.Index > 0 && leader.Log.Lacks(own.Committed)
	leaderCommittedBeyondFork := fork != 0 && fork <= leader.Applied
	conflict := r.first(
		// Raft would delete the last copy of acknowledged writes, and apply other records on top of a state that has them.
		when("lacks-committed", !deposed && lacks),
		// Two processes have led one term. Raft would take their records for equal, and the replicas would differ unnoticed.
		when("two-authors", !deposed && twoAuthors),
		// The same, if a term has no write that shows its author. Two logs that differ in one record
		// and agree in a later one cannot have got that later one from the same leader.
		when("logs-rejoin", !deposed && rejoins),
		// The leader has lost records of its own term, and will write others with the same index and term.
		when("leader-lost-own-records", !deposed && own.exceeds(leader)),
		// Both sides have committed beyond the fork, and the leader's side serves. This replica's higher term would unseat it.
		when("earlier-leader-serves", deposed && leaderCommittedBeyondFork && (lacks || twoAuthors || rejoins)),
	)
	if conflict == None {
		return Finding{}
	}
	if max(own.List.Last, own.Committed.Index) > leader.Log.Last {
		fork = cmp.Or(fork, leader.Log.Last+1)
	}
	// One copy from before the growth, which has elected itself, would halt all intact replicas.
	leaderAtFault := r.some(when("outdated-leader", own.outranks(leader, fork)))
	return Finding{Clause: conflict, Halt: !leaderAtFault, Fork: fork}
}

// outranks reports whether the voters of a log count against those of a leader whose log differs from fork on. The side
// that has changed its configuration since the fork is the shard. If both have, it is the side with more voters.
func (own Log) outranks(leader witness.View, fork uint64) bool {
	later := own.Config > leader.Config
	if bothChanged := fork != 0 && min(own.Config, leader.Config) >= fork; bothChanged {
		later = len(own.Voters) > len(leader.Voters)
	}
	// If the leader's voters are a majority of these too, the shard goes on with them, and only this replica is left out.
	return later && differ(own.Voters, leader.Voters) && !dependsOn(own.Voters, own.Node, leader.Voters)
}

// Cut decides whether Raft may delete the end of a log from the index first on.
func (r Rules) Cut(own Log, first uint64) Finding {
	at, _ := own.List.At(own.Committed.Index) // if the log lacks that record, its end was never committed, and may go
	// A replica compares logs only once with each leader, and may have committed more since.
	c := r.first(when("cuts-committed", first <= own.Committed.Index && at == own.Committed))
	return Finding{Clause: c, Halt: c != None, Fork: first}
}

// behind returns an answer that has the voters of this log, and has applied records that this log lacks, or nil.
func (own Log) behind(q Inquiry) *Answer {
	for i := range q.Answers {
		a := &q.Answers[i]
		fork := own.forkFrom(a)
		appliedMore := a.Applied > own.List.Last
		appliedOthers := fork != 0 && fork <= a.Applied
		sameShard := sameVoters(a.Voters, own.Voters)
		if sameShard && (appliedMore || appliedOthers) {
			return a
		}
	}
	return nil
}

// forkFrom returns the first index at which another replica is known to have a different record, or 0.
func (own Log) forkFrom(a *Answer) (index uint64) {
	if list := cmp.Or(a.Log, a.History); list != nil {
		index, _ = own.List.Fork(*list)
	}
	return index
}

// rejoins reports whether both logs have a record with one index and term after their fork.
func (own Log) rejoins(other *epoch.List, fork uint64) bool {
	meets := func(e epoch.Epoch) bool {
		ours, have := own.List.At(e.First)
		theirs, _ := other.At(e.First)
		return e.First > fork && have && ours == theirs
	}
	return fork != 0 && (slices.ContainsFunc(own.List.Epochs, meets) || slices.ContainsFunc(other.Epochs, meets))
}

// exceeds reports whether this log has more of a leader's term than the leader: more records, or a write where the leader has none.
func (own Log) exceeds(leader witness.View) bool {
	hasWrite := func(e epoch.Epoch) bool { return e.Term == leader.Term && e.Author != 0 }
	moreRecords := own.List.End().Term == leader.Term && own.List.Last > leader.Log.Last
	return moreRecords || slices.ContainsFunc(own.List.Epochs, hasWrite) && !slices.ContainsFunc(leader.Log.Epochs, hasWrite)
}
