package legacy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/raftlog"
	"millrace/shard"
	"millrace/state"
	"millrace/stream/rdb"
)

// wayOut ends the errors about a log that cannot be replayed. A node that stops in order has its whole log in its state.
const wayOut = "start the cluster with the old version, wait until it is healthy, stop it with SIGTERM while no client writes, and import again"

// shardData is one shard: a state, and the records that follow it.
type shardData struct {
	id    uint32
	state *oldState
	tail  logRange

	// replay sets the fields below.
	settings settings
	replayed map[string]bool // the keys that tail names; the scratch database has them
	flushed  bool            // tail has a FLUSHALL, so no key of state is left
}

// replica is the part of one directory that belongs to a shard.
type replica struct {
	raftlog.Part
	dir   *directory
	state *oldState
	// applied is the index up to which state is complete. A marker may be above the state's own index, because Raft counts records without commands.
	applied uint64
}

// chooseReplicas finds the data of a shard. Raft's rule for elections holds: the newest log among a majority has
// every committed record. Its end may also have records that were never answered, as it may after a restart.
func chooseReplicas(dirs []*directory, id, count uint32) (*shardData, error) {
	var replicas []replica
	for _, d := range dirs {
		i := slices.IndexFunc(d.parts, func(p raftlog.Part) bool { return p.Shard == id })
		if i < 0 || d.retiring(id) {
			continue
		}
		r, err := readReplica(d, d.parts[i], count)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.path, err)
		}
		replicas = append(replicas, r)
	}
	if len(replicas) == 0 {
		return nil, errors.New("no directory has a replica of it: name the directories of all nodes")
	}
	newest := slices.MaxFunc(replicas, func(a, b replica) int {
		aTerm, aIndex := a.End()
		bTerm, bIndex := b.End()
		return cmp.Or(cmp.Compare(aTerm, bTerm), cmp.Compare(aIndex, bIndex))
	})
	if err := checkMajority(newest.Configuration, replicas); err != nil {
		return nil, err
	}
	furthest := slices.MaxFunc(replicas, func(a, b replica) int { return cmp.Compare(a.applied, b.applied) })
	_, end := newest.End()
	switch {
	case furthest.applied > end:
		return nil, damaged("%s has applied record %d, but the newest log, in %s, ends at %d", furthest.dir.path, furthest.applied, newest.dir.path, end)
	case newest.Marker != nil && furthest.applied < newest.Marker.Applied:
		return nil, fmt.Errorf("%s has received a snapshot and not installed it: %s", newest.dir.path, wayOut)
	}
	from := furthest.applied + 1
	if newest.Marker != nil {
		from = max(from, newest.Marker.Index+1)
	}
	return &shardData{id: id, state: furthest.state, tail: logRange{newest.dir.log.Store(id), from, end}}, nil
}

// readReplica reads the position of a replica's state, and compares it with the log.
func readReplica(d *directory, part raftlog.Part, count uint32) (replica, error) {
	first, last := (part.Shard-1)*kv.Slots/count, part.Shard*kv.Slots/count-1
	s, err := openState(pebblekv.Reader{R: d.state.DB}, uint16(first), uint16(last))
	if err != nil {
		return replica{}, err
	}
	s.path = d.path
	r := replica{Part: part, dir: d, state: s, applied: s.applied}
	var marker raftlog.Marker
	if part.Marker != nil {
		marker = *part.Marker
	}
	switch {
	case s.applied < marker.Applied && marker.Staged == "":
		return r, damaged("its state is at record %d, behind its snapshot at %d", s.applied, marker.Applied)
	case part.First > marker.Index+1:
		return r, damaged("its log lacks the records before %d", part.First)
	case s.applied > max(part.Last, marker.Index):
		return r, damaged("its log ends at record %d, but its state is at %d", part.Last, s.applied)
	case s.applied >= marker.Applied:
		r.applied = max(s.applied, marker.Index)
	}
	return r, nil
}

// checkMajority returns an error unless replicas include a majority of the voters of a configuration.
func checkMajority(c raft.Configuration, replicas []replica) error {
	var missing []string
	voters := 0
	for _, server := range c.Servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		voters++
		if !slices.ContainsFunc(replicas, func(r replica) bool { return r.dir.NodeID == string(server.ID) }) {
			missing = append(missing, fmt.Sprintf("%.8s", server.ID))
		}
	}
	switch found := voters - len(missing); {
	case voters == 0:
		return errors.New("no directory has a record of it: name the directories of all nodes")
	case found <= voters/2:
		return fmt.Errorf("the directories have %d of its %d replicas, too few to be sure of every acknowledged write: add those of the nodes %s; "+
			"if they are lost, run millrace recover of the old version first", found, voters, strings.Join(missing, ", "))
	}
	return nil
}

// eachKey visits the keys of the state that the log has left alone, and then those that were replayed.
func (s *shardData) eachKey(scratch kv.Reader, visit func(*rdb.Key) error) error {
	finish := func(k *rdb.Key) error {
		if k.Stream != nil {
			if k.Stream.IDMP == nil { // the new cluster may have other defaults
				k.Stream.IDMP = &rdb.IDMP{Seconds: s.settings[idmpSeconds], MaxSize: s.settings[idmpMaxSize]}
			}
			renewAutoIIDs(k)
		}
		return visit(k)
	}
	if !s.flushed {
		err := s.state.eachHead(func(h *head) error {
			if s.replayed[string(h.name)] {
				return nil
			}
			return s.state.withValue(h, finish)
		})
		if err != nil {
			return err
		}
	}
	return state.Export(scratch, s.state.firstSlot, s.state.lastSlot, 0, func([]byte) bool { return true }, finish)
}

// logRange is the records of a log from first to last.
type logRange struct {
	store       *raftlog.Store
	first, last uint64
}

// eachCall visits the calls that a replica would run, each with the clock of its record.
func (r logRange) eachCall(visit func(nowMS int64, call shard.RecordCall) error) error {
	for index := r.first; index <= r.last; index++ {
		var item raft.Log
		if err := r.store.GetLog(index, &item); err != nil {
			return damaged("record %d: %v", index, err)
		}
		if item.Type != raft.LogCommand {
			continue
		}
		record, err := shard.ReadRecord(item.Data)
		if err != nil {
			return damaged("record %d: %v", index, err)
		}
		if record.Term != item.Term { // its author no longer led, so all replicas skip it
			continue
		}
		for _, call := range record.Calls {
			if err := visit(record.NowMS, call); err != nil {
				return fmt.Errorf("record %d: %w", index, err)
			}
		}
	}
	return nil
}
