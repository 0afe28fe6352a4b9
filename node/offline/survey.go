package offline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/shard"
	"millrace/shard/witness"
)

// Survey lists the replicas that a surviving node has on disk, for PlanRecovery.
type Survey struct {
	Format    int               `json:"format"`
	NodeID    string            `json:"node_id"`
	ClusterID string            `json:"cluster_id"`
	Map       uint64            `json:"map"`    // version of the node's copy of the map
	Shards    []uint32          `json:"shards"` // data shards in that map
	Replicas  []SurveyedReplica `json:"replicas"`
	Nodes     []SurveyedNode    `json:"nodes"` // the nodes in the node's copy of the map
}

// SurveyedReplica is a replica of a survivor.
type SurveyedReplica struct {
	Shard     uint32   `json:"shard"`
	LastTerm  uint64   `json:"last_term"`
	LastIndex uint64   `json:"last_index"`
	Applied   uint64   `json:"applied"` // of the state on disk, which may be behind; a plan goes by the log
	Voters    []string `json:"voters"`
	// NoVote says that the replica does not help to elect a leader without the lost nodes, because it has
	// halted on a conflict, or its node has lost the end of its log.
	NoVote bool `json:"no_vote,omitempty"`
	// Problem is the reason why the replica cannot be used; empty if it can.
	Problem string `json:"problem,omitempty"`
}

// SurveyedNode is a node in a survivor's copy of the map.
type SurveyedNode struct {
	ID    string `json:"id"`
	State string `json:"state"`
	Addr  string `json:"peer_addr"`
}

// MakeSurvey checks the data directory of a node that is not running, and surveys it. It
// changes nothing. It returns an error if the directory is damaged, but not if its log has only lost its end.
func MakeSurvey(dir string) (s Survey, err error) {
	up, err := diagnose(dir, nil, true)
	if err != nil {
		return s, err
	}
	if up.ClusterID == "" {
		return s, fmt.Errorf("%w: %s belongs to a node that was in no cluster", ErrPlan, dir)
	}
	for _, c := range up.Checks {
		if len(c.Problems) > 0 {
			// It is not always known which replica is damaged, so no replica is offered.
			return s, datadir.Corrupt(fmt.Errorf("%s: %s: see millrace doctor", dir, c.Problems[0]))
		}
	}
	o, err := openStopped(dir)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	return o.survey()
}

// survey reads the map and all replicas.
func (o *stoppedNode) survey() (Survey, error) {
	s := Survey{Format: recoveryFormat, NodeID: o.id.NodeID, ClusterID: o.id.ClusterID, Replicas: []SurveyedReplica{}}
	if err := o.openState(true, nil, nil); err != nil {
		return s, err
	}
	if err := o.openLog(true, nil, nil); err != nil {
		return s, err
	}
	m, err := o.readMap()
	if err != nil {
		return s, err
	}
	if m != nil {
		s.Map = m.Version
		for i := range m.Shards {
			s.Shards = append(s.Shards, m.Shards[i].ID)
		}
		for i := range m.Nodes {
			n := &m.Nodes[i]
			s.Nodes = append(s.Nodes, SurveyedNode{ID: n.ID, State: n.State.String(), Addr: n.PeerAddr})
		}
	}
	parts, err := o.log.Check(func(uint32, string) {}, nil)
	if err != nil {
		return s, err
	}
	if s.Replicas, err = o.surveyReplicas(m, parts); err != nil {
		return s, err
	}
	starts, _ := os.ReadFile(filepath.Join(o.dir, datadir.WitnessFile)) // a file that is missing says nothing
	ahead := func(r SurveyedReplica) bool { return r.Problem == "" && r.Applied > r.LastIndex }
	forgot := o.log.Lost() != nil || witness.HasForgotten(starts) || slices.ContainsFunc(s.Replicas, ahead)
	for i := range s.Replicas {
		s.Replicas[i].NoVote = s.Replicas[i].NoVote || forgot
	}
	return s, nil
}

// surveyReplicas surveys the replicas in the Raft logs, and the heirs that a recovery would make of a split that was cut short.
func (o *stoppedNode) surveyReplicas(m *placement.Map, parts []raftlog.Part) ([]SurveyedReplica, error) {
	all := []SurveyedReplica{}
	addHeir := func(s *placement.Shard, term, index uint64) {
		all = slices.DeleteFunc(all, func(r SurveyedReplica) bool { return r.Shard == s.ID })
		all = append(all, SurveyedReplica{Shard: s.ID, LastTerm: term, LastIndex: index, Voters: s.Founders})
	}
	for i := range parts {
		r, err := o.surveyReplica(m, &parts[i])
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	if m == nil {
		return all, nil
	}
	// Term 0 lets these lose against any heir that has begun, and the index lets the longest log of a parent win.
	for _, r := range slices.Clone(all) {
		if e := m.EndedShard(r.Shard); e != nil && r.Problem == "" {
			addHeir(m.Shard(e.Heir), 0, r.LastIndex)
			addHeir(m.Shard(e.Heir+1), 0, r.LastIndex)
		}
	}
	heirs, err := o.unbegun(m, parts)
	for _, s := range heirs {
		addHeir(s, 1, 1)
	}
	return all, err
}

// surveyReplica surveys the replica that has p in the Raft logs.
func (o *stoppedNode) surveyReplica(m *placement.Map, p *raftlog.Part) (r SurveyedReplica, err error) {
	r = SurveyedReplica{Shard: p.Shard, Voters: voters(p)}
	r.LastTerm, r.LastIndex = p.End()
	cfg, err := o.replica(m, p.Shard, nil)
	if err != nil {
		r.Problem = err.Error()
		return r, nil
	}
	if o.retiring(p.Shard) {
		r.Problem = "it is being removed"
		return r, nil
	}
	conflict, err := conflictOf(cfg.Log)
	if err != nil {
		return r, err
	}
	r.NoVote = conflict != ""
	end, err := shard.EndOf(cfg)
	if err != nil {
		return r, err
	}
	if r.Applied, err = shard.AppliedOf(o.state.DB, cfg.FirstSlot); err != nil {
		return r, err
	}
	switch {
	case r.LastIndex == 0:
		r.Problem = "its log is empty"
	case end == nil:
	case m.Shard(p.Shard) == nil || r.Applied == 0:
		r.Problem = "it was split, and has no state any more"
	default: // the map does not know of the split yet, and learns of it after the recovery
		r.Applied = end.Index
	}
	return r, nil
}

// conflictOf returns the text of the conflict that has halted a replica, or "".
func conflictOf(log shard.LogStore) (string, error) {
	text, err := log.Get([]byte(witness.ConflictKey))
	if errors.Is(err, raftlog.ErrNotFound) {
		return "", nil
	}
	return string(text), err
}
