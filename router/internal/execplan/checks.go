package execplan

import (
	"sync"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/state"
)

// Checks collects the reads that precede a commit: two for each shard at most. Those with Multi ask for layouts.
type Checks struct {
	Calls []fanout.Call

	cluster fanout.Cluster
	asked   map[string]bool // names
	layouts map[uint32]int  // the index of each shard's call with _XLAYOUTs
	rooms   map[uint32]int  // the index of each shard's call with _ROOM
}

// NewChecks returns no checks yet.
func NewChecks(c fanout.Cluster) *Checks {
	return &Checks{cluster: c, asked: make(map[string]bool), layouts: make(map[uint32]int), rooms: make(map[uint32]int)}
}

// AskShards asks the shards of pieces for their leaders, and for room if their pieces need it. The layouts are asked for first.
func (s *Checks) AskShards(pieces []Piece) {
	for _, pc := range pieces {
		if pc.Of.Cmd.NeedsRoom() {
			s.askRoom(pieces[0].Slot) // for the intent
			s.askRoom(pc.Slot, state.Appends(pc.Argv)...)
		}
	}
	for _, pc := range pieces {
		s.askLeader(pc)
	}
}

// AskLayout asks for the layout of a name.
func (s *Checks) AskLayout(name []byte) {
	shard, ok := s.cluster.ShardOf(kv.Slot(name))
	if !ok || s.asked[string(name)] {
		return
	}
	s.asked[string(name)] = true
	i, known := s.layouts[shard]
	if !known {
		i, s.layouts[shard] = len(s.Calls), len(s.Calls)
		s.Calls = append(s.Calls, fanout.Call{Shard: shard, Kind: call.Read, Multi: true, Proto: 3})
	}
	s.Calls[i].Cmds = append(s.Calls[i].Cmds, op.XLayout(name))
}

// askRoom asks the shard of a slot for room, also for new entries of some streams.
func (s *Checks) askRoom(slot uint16, streams ...[]byte) {
	shard, ok := s.cluster.ShardOf(slot)
	if !ok {
		return
	}
	i, known := s.rooms[shard]
	if !known {
		i, s.rooms[shard] = len(s.Calls), len(s.Calls)
		s.Calls = append(s.Calls, fanout.Call{Shard: shard, Kind: call.Read, Cmds: [][][]byte{intent.Command(intent.CmdRoom, slot, 0, nil)}, Proto: 3})
	}
	s.Calls[i].Cmds[0] = append(s.Calls[i].Cmds[0], streams...)
}

// askLeader makes sure that the shard of pc gets some read. That of an ordinary key is asked for its layout already.
func (s *Checks) askLeader(pc Piece) {
	shard, _ := s.cluster.ShardOf(pc.Slot)
	_, askedRoom := s.rooms[shard]
	if _, asked := s.layouts[shard]; !asked && !askedRoom && pc.Of.Layout != nil {
		s.AskLayout(pc.Of.Layout.NameOf(pc.Partition))
	}
}

const (
	// checkLife is how long a passed check stands for further ones. A shard may fail just behind a check anyway, so this only
	// widens a gap that the delivery has to bridge.
	checkLife = int64(100 * time.Millisecond)
	// maxPassed bounds the names that Passed keeps. Further streams are checked each time.
	maxPassed = 4096
)

// Passed remembers for a moment the streams and partitions that were ready for an XADD, so that the transactions which feed one
// category share a check. Any goroutine may use it. The zero value is empty.
type Passed struct {
	mu      sync.Mutex
	untilNS int64 // when all names expire
	names   map[string]bool
}

// Covers reports whether all pieces are XADDs to streams that have passed a check just now. Other commands always need one, because
// only an XADD follows its key if the layout was out of date.
func (p *Passed) Covers(pieces []Piece, nowNS int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pc := range pieces {
		if name := addsTo(pc); name == nil || !p.names[string(name)] {
			return false
		}
	}
	return nowNS < p.untilNS
}

// Note notes that pieces have passed a check that began at beganNS.
func (p *Passed) Note(pieces []Piece, beganNS int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if beganNS >= p.untilNS {
		p.untilNS, p.names = beganNS+checkLife, make(map[string]bool)
	}
	if beganNS+checkLife < p.untilNS {
		return // it would stand for too long
	}
	for _, pc := range pieces {
		if name := addsTo(pc); name != nil && len(p.names) < maxPassed {
			p.names[string(name)] = true
		}
	}
}

// addsTo returns the stream or partition of an XADD, and nil for another piece.
func addsTo(pc Piece) []byte {
	if pc.Of.Cmd.Name != "xadd" {
		return nil
	}
	return partition.Inner(pc.Argv)[1]
}
