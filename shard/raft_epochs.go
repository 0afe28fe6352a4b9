package shard

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard/epoch"
	"millrace/shard/internal/format"
)

// epochsKey holds, in the stable store, the epochs up to the snapshot marker. Those after it are read from the log at each start.
var epochsKey = []byte("Epochs")

// epochs knows where the terms of this replica's log begin, also in the part that was truncated, and how far the
// log itself proves to be committed.
type epochs struct {
	mu        sync.Mutex
	list      epoch.List     // guarded by mu, as all below
	committed uint64         // the greatest index in the extension of a record
	config    uint64         // the index of the newest configuration among the records that were added; 0: none
	applied   epoch.Position // of the state; beyond the list if the log has lost its end
}

// load begins the list with the snapshot marker m, unless the list has the marker's record already.
func (e *epochs) load(log LogStore, m raftlog.Marker) error {
	end := epoch.Position{Index: m.Index, Term: m.Term}
	stored, err := log.Get(epochsKey)
	if err != nil && !errors.Is(err, raftlog.ErrNotFound) {
		return err
	}
	list, err := epoch.Decode(stored, end)
	if err != nil {
		return fmt.Errorf("%w: %w", disk.ErrCorrupt, err)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if at, _ := e.list.At(m.Index); at != end {
		e.list, e.config = list, 0
	}
	return nil
}

// start is load for a new Raft instance, which then reads the rest of the log.
func (e *epochs) start(log LogStore, m raftlog.Marker) error {
	e.mu.Lock()
	e.list, e.config = epoch.List{}, 0
	e.mu.Unlock()
	return e.load(log, m)
}

// add notes records that the log has taken.
func (e *epochs) add(logs ...*raft.Log) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range logs {
		author := uint64(0)
		if l.Type == raft.LogCommand {
			author = format.OriginOf(l.Data)
		}
		if l.Type == raft.LogConfiguration {
			e.config = l.Index
		} else if l.Index <= e.config {
			e.config = 0 // that record was replaced
		}
		e.list.Append(epoch.Position{Index: l.Index, Term: l.Term}, author)
		e.committed = max(e.committed, format.Committed(l.Extensions))
	}
}

// reached notes the position of the state.
func (e *epochs) reached(at format.Position) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.applied = epoch.Position{Index: at.Index, Term: at.Term}
}

// all returns a copy of the list.
func (e *epochs) all() epoch.List {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.list.Clone()
}

// at returns the record at index, and false if the list does not reach it.
func (e *epochs) at(index uint64) (epoch.Position, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.list.At(index)
}

// leadingTo returns a copy of the list, or nil if the log does not have the record p.
func (e *epochs) leadingTo(p epoch.Position) *epoch.List {
	list := e.all()
	if at, _ := list.At(p.Index); at != p {
		return nil
	}
	return &list
}

// configIndex returns the index of the newest configuration in the log or its snapshot.
func (sh *shared) configIndex() uint64 {
	committed := sh.configs.last().index
	sh.epochs.mu.Lock()
	defer sh.epochs.mu.Unlock()
	return max(committed, sh.epochs.config)
}

// end returns the last record of the log. short reports that the state has applied a later one, which is then returned instead.
func (e *epochs) end() (p epoch.Position, short bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.applied.Index > e.list.Last {
		return e.applied, true
	}
	return e.list.End(), false
}

// lastCommitted returns the last record that is known to be committed, given Raft's commit index.
func (e *epochs) lastCommitted(index uint64) epoch.Position {
	e.mu.Lock()
	defer e.mu.Unlock()
	p, _ := e.list.At(max(index, e.committed))
	if p.Index <= e.applied.Index {
		return e.applied
	}
	return p
}
