package placement

import (
	"slices"

	"millrace/internal/protocol/call"
)

const (
	// PromoteWithin is the greatest number of log records that a replica may be behind its
	// leader when it becomes a voter, or counts as healthy when another voter is removed.
	// Healthy replicas are tens of records behind under full load.
	PromoteWithin = 256
	// TransferWithin is the greatest number of log records that a replica may be behind
	// when it takes over the leadership. Writes wait while it catches up, and a transfer
	// that does not finish in time can leave the shard stuck.
	TransferWithin = 64
	// plainRecord is the size of the records that these bounds are meant for. Larger records, as on a long link, count for more.
	plainRecord = 512 << 10
)

// Server is a member of a shard's Raft configuration.
type Server struct {
	ID    string
	Voter bool
	// Answered says that the replica has reported LastIndex, the last index of its log, and
	// Applied, the last index in its state, after Commit was read.
	Answered           bool
	LastIndex, Applied uint64
	// Draining says that the replica's node takes no leadership: it is unfit (see package
	// fitness), and no better off than the leader. It is part of the answer because gossip is seconds late.
	Draining bool
	// Halted says that the replica does nothing any more. It then has not Answered.
	Halted bool
	// DiffersAt is the index of a record after which the replica had other data than the leader, or 0.
	DiffersAt uint64
	// Snapshot tells how far the leader is with a snapshot for this replica; nil if it sends none.
	Snapshot *call.SnapshotProgress
	Setback  call.Setback // what keeps it from catching up
}

// ShardStatus is the report of a shard's leader.
type ShardStatus struct {
	Leader      string
	Term        uint64
	Commit      uint64      // commit index, read before the replicas were asked
	ConfigIndex uint64      // log index of the configuration
	Bytes       uint64      // about the size of the leader's state on its disk
	Middle      call.Middle // where a split divides the bytes; only of shards above LargeShard
	Load        call.Load
	Servers     []Server
	End         *End   // of a shard that was split; otherwise nil
	RecordBytes uint64 // mean size of the records in the leader's log

	// OpenIntents, OldestIntentMS and AheadMS are passed on to the status of the cluster.
	OpenIntents    int
	OldestIntentMS int64
	AheadMS        int64
	Stalls         []string // likewise
}

// Server returns the member with the given ID, or nil.
func (s *ShardStatus) Server(id string) *Server {
	for i := range s.Servers {
		if s.Servers[i].ID == id {
			return &s.Servers[i]
		}
	}
	return nil
}

// caughtUp reports whether the member has answered and is at most within records behind. One that has applied
// nothing has not caught up, because the first record may stand for a snapshot of any size.
func (s *ShardStatus) caughtUp(v *Server, within uint64) bool {
	within = within * plainRecord / max(s.RecordBytes, plainRecord)
	return v != nil && v.Answered && v.Applied > 0 && v.LastIndex+within >= s.Commit && v.Applied+within >= s.Commit
}

// answered reports whether node id is a member and has answered.
func (s *ShardStatus) answered(id string) bool {
	o := s.Server(id)
	return o != nil && o.Answered
}

// silentFirst returns ids with those in front that have not answered.
func (s *ShardStatus) silentFirst(ids []string) []string {
	var silent, others []string
	for _, id := range ids {
		if s.answered(id) {
			others = append(others, id)
		} else {
			silent = append(silent, id)
		}
	}
	return append(silent, others...)
}

// CanTakeOver reports whether node id has a vote, and has caught up so far that it can lead now.
func (s *ShardStatus) CanTakeOver(id string) bool {
	o := s.Server(id)
	return o != nil && o.Voter && !o.Draining && s.caughtUp(o, TransferWithin)
}

// voters counts the voters other than without, and the healthy ones among them.
func (s *ShardStatus) voters(without string) (all, healthy int) {
	for i := range s.Servers {
		if v := &s.Servers[i]; v.Voter && v.ID != without {
			all++
			if s.caughtUp(v, PromoteWithin) {
				healthy++
			}
		}
	}
	return all, healthy
}

func majority(voters int) int { return voters/2 + 1 }

// ShardView is the controller's knowledge of a shard.
type ShardView struct {
	Status ShardStatus
	// PreferredSteady says that the preferred leader has been healthy for long enough to
	// lead again.
	PreferredSteady bool
	// Rested says that no transfer of the shard was tried recently.
	Rested bool
	// Stays says that the shard was moved because of its load less than ten minutes ago, so that it stays.
	Stays bool
	// Left holds the nodes that the shard has left within the last hour because of its load. It does not go back.
	Left []string
}

// Observed is the state of the cluster at one moment. Shards has no entry for a shard
// whose leader did not answer. Alive holds the nodes that gossip reaches, this node
// included; it is a hint.
type Observed struct {
	NowMS  uint64 // milliseconds since the Unix epoch
	Shards map[uint32]ShardView
	Alive  map[string]bool
	// Away holds the nodes that gossip has not reached for a while, or that have had no room on
	// their disks. A replica that has no vote yet does not wait for them.
	Away map[string]bool
	// Silent holds the nodes that neither gossip nor the leader of any shard has heard for so long
	// that other nodes should get their replicas.
	Silent map[string]bool
	// Disks holds the disks of the nodes, as far as they are known.
	Disks map[string]Disk
	// DisksChange says that a replica has left a full disk less than ten minutes ago. Its files may still be there.
	DisksChange bool
	// SplitLately says that a shard was split because of its size or load less than 30 minutes ago.
	SplitLately bool
}

// StepKind is the kind of a step.
type StepKind uint8

// The kinds of steps.
const (
	StepPropose     StepKind = iota + 1 // propose Argv to the meta group
	StepAddNonvoter                     // add Node to the shard's configuration as a non-voter, which receives the log
	StepAddVoter                        // make Node, a non-voter, a voter
	StepRemove                          // remove Node from the configuration
	StepTransfer                        // hand the leadership to Node
	StepSplit                           // end the shard's log as End says, and then propose Argv
)

var stepKinds = [...]string{
	StepPropose: "propose", StepAddNonvoter: "add non-voter", StepAddVoter: "add voter",
	StepRemove: "remove", StepTransfer: "transfer", StepSplit: "split",
}

// String returns the name of k for logs.
func (k StepKind) String() string { return stepKinds[k] }

// Step is one action of a plan. A membership step is valid for one Raft configuration: it
// is refused if ConfigIndex is not the index of the shard's present configuration.
type Step struct {
	Kind        StepKind
	Shard       uint32 // the shard it belongs to; a plan has at most one step for each
	Node        string
	ConfigIndex uint64
	Argv        []string
	End         End // of StepSplit, without an index
	// Left is the node that the shard leaves because of its load or of a full disk; otherwise empty.
	Left string
	Why  string
}

// Plan returns the next steps that bring the cluster closer to the map, and the map closer
// to the nodes that are there. The plan is empty if nothing remains to do or no step is
// safe. It has at most one step for each shard and at most one leadership transfer in all.
// The steps may be taken in any order or at the same time, and any of them may fail.
//
// These rules make the steps safe:
//
//   - A replica becomes a voter only once it has caught up, and only if a majority of the
//     voters, itself included, is then healthy.
//   - A voter is removed only if a majority of the remaining voters is healthy, and only when all
//     replicas of the map are voters. A silent one goes a step earlier; see removeSilent.
//   - Both are valid only for the configuration that was observed.
//   - A replica is never removed because it does not answer. Its node can be declared dead after a
//     long silence; then the replica is replaced first.
func Plan(m *Map, w Observed) []Step {
	if m == nil {
		return nil
	}
	p := &planner{
		m: m, w: w, nodes: m.Active(), replicas: make(map[string]int), bytes: make(map[string]int64), preferred: preferredCounts(m), busy: make(map[string]float64),
	}
	for i := range m.Shards {
		for _, id := range m.Shards[i].Replicas {
			p.count(&m.Shards[i], id, 1)
		}
		p.busy[m.Shards[i].Preferred] += p.busyOf(&m.Shards[i])
	}
	p.moving = slices.ContainsFunc(m.Shards, func(s Shard) bool { return p.unsettled(&s) || p.lacksCopies(&s) })
	p.moves = p.even()
	if m.Settings.Balance == BalanceLoad {
		p.handovers = p.evenBusy()
	}
	p.planMeta()
	for i := range m.Shards {
		p.planShard(&m.Shards[i])
	}
	for i := range m.Ended {
		p.planEnded(&m.Ended[i])
	}
	return p.steps
}

// planner builds one plan.
type planner struct {
	m     *Map
	w     Observed
	nodes []string // the active nodes, in the order they joined
	steps []Step
	// replicas, bytes and preferred count the replicas, their bytes and the preferred leaderships of each node in
	// the map. They include the steps planned so far, so that one plan spreads its own
	// steps as well.
	replicas, preferred map[string]int
	bytes               map[string]int64
	busy                map[string]float64 // of the preferred leaderships of each node, in seconds per second
	moves               []move             // that spread the replicas evenly
	handovers           []move             // of leaderships, because of load
	transferring        bool
	splitting           bool // a shard is being split
	moving              bool // a replica is moving to another node, or may be, or a shard lacks one
}

func (p *planner) propose(shard uint32, why string, argv ...string) {
	p.steps = append(p.steps, Step{Kind: StepPropose, Shard: shard, Argv: argv, Why: why})
}

func (p *planner) member(kind StepKind, shard uint32, st *ShardStatus, node, why string) {
	p.steps = append(p.steps, Step{Kind: kind, Shard: shard, Node: node, ConfigIndex: st.ConfigIndex, Why: why})
}

// transfer plans a transfer, unless the plan has one already or the shard had one recently.
func (p *planner) transfer(shard uint32, v *ShardView, node, why string) {
	if p.transferring || !v.Rested {
		return
	}
	p.transferring = true
	p.steps = append(p.steps, Step{Kind: StepTransfer, Shard: shard, Node: node, Why: why})
}

// status returns the view of a shard, or nil if its leader is unknown.
func (p *planner) status(shard uint32) *ShardView {
	v, ok := p.w.Shards[shard]
	if !ok {
		return nil
	}
	if l := v.Status.Server(v.Status.Leader); l == nil || !l.Voter {
		return nil // the leader is stepping down or has been removed
	}
	return &v
}

// active reports whether id is a node that can be given replicas.
func (p *planner) active(id string) bool {
	n := p.m.Node(id)
	return n != nil && n.State == Active
}

// mayLead reports whether id is a node that can be a preferred leader.
func (p *planner) mayLead(id string) bool {
	n := p.m.Node(id)
	return n != nil && n.mayLead()
}

// removeVoter plans to remove the voter id. If id leads, it plans a transfer to the first
// suitable node of heirs instead; a later plan then removes id. It plans nothing unless a
// majority of the remaining voters is healthy.
func (p *planner) removeVoter(shard uint32, v *ShardView, id string, heirs []string, why string) {
	st := &v.Status
	all, healthy := st.voters(id)
	if all == 0 || healthy < majority(all) {
		return
	}
	if id != st.Leader {
		p.member(StepRemove, shard, st, id, why)
		return
	}
	for _, h := range heirs {
		if h != id && st.CanTakeOver(h) {
			p.transfer(shard, v, h, why+"; it leads, so another replica takes over first")
			return
		}
	}
}

// removeSilent plans to remove one of the unwanted voters that does not answer, and reports whether it has. It is
// called when another replica is ready to vote.
//
// Suppose that D replaces the dead C beside A and B. If D got its vote first, a write would need three of
// four voters, and the death of D would stop the shard. Without C, a write needs A and B, as before.
// The number of voters must be odd, because otherwise the removal would make the majority smaller.
func (p *planner) removeSilent(shard uint32, v *ShardView, unwanted []string) bool {
	st, before := &v.Status, len(p.steps)
	i := slices.IndexFunc(unwanted, func(id string) bool { return id != st.Leader && !st.answered(id) })
	if all, _ := st.voters(""); i >= 0 && all%2 == 1 {
		p.removeVoter(shard, v, unwanted[i], nil, "the voter does not answer, and another replica is ready to take its vote")
	}
	return len(p.steps) > before
}

// addVoter plans to make id a voter, if id has caught up and a majority of the voters
// including id is then healthy. It reports whether it planned the step.
func (p *planner) addVoter(shard uint32, v *ShardView, id, why string) bool {
	st := &v.Status
	all, healthy := st.voters("")
	if !st.caughtUp(st.Server(id), PromoteWithin) || healthy+1 < majority(all+1) {
		return false
	}
	p.member(StepAddVoter, shard, st, id, why)
	return true
}

func (p *planner) stateOf(id string) string {
	if n := p.m.Node(id); n != nil {
		return n.State.String()
	}
	return "not a node of the cluster"
}

// spare returns the voter that can best be spared: one that has not caught up, otherwise
// the one that joined last. The leader comes last of all.
func (p *planner) spare(st *ShardStatus, voters []string) string {
	less := func(a, b string) bool { // a can be spared rather than b
		if (a == st.Leader) != (b == st.Leader) {
			return b == st.Leader
		}
		if x, y := st.caughtUp(st.Server(a), PromoteWithin), st.caughtUp(st.Server(b), PromoteWithin); x != y {
			return y
		}
		return p.joined(a) > p.joined(b)
	}
	return slices.MinFunc(voters, func(a, b string) int {
		switch {
		case less(a, b):
			return -1
		case less(b, a):
			return 1
		}
		return 0
	})
}

// joined returns the place of id in the order of joining. An ID that is not in the map
// comes last.
func (p *planner) joined(id string) uint64 {
	if n := p.m.Node(id); n != nil {
		return n.Joined
	}
	return 1<<64 - 1
}
