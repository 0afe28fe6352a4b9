package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"millrace/internal/datadir"
	"millrace/placement"
	"millrace/raftlog"
	"millrace/shard"
)

// retirement is the content of the file "retiring-N", where N is the shard.
type retirement struct {
	Shard uint32 `json:"shard"`
	First uint16 `json:"first_slot"`
	Last  uint16 `json:"last_slot"`
}

// path returns the path of the mark in the data directory dir.
func (r retirement) path(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("%s%d", datadir.RetirePrefix, r.Shard))
}

// retire removes a replica that the map no longer gives this node, once the shard's leader
// confirms that its Raft configuration does not contain it. It takes four steps:
//
//  1. Ask the leader while the replica runs, and flush the map.
//  2. Close the replica.
//  3. Ask the leader again.
//  4. Destroy the replica.
//
// The first answer may soon be out of date. The shard may be handed back to this node, and
// a running replica, which has nearly all of the log, may become a voter at once. A closed
// replica cannot: before it becomes a voter, the leader asks it how far it is, and gets no
// answer. It does not vote or acknowledge records either, so the term on its disk remains
// the last term that it has seen. So the second answer stays true.
func (h *hosting) retire(ctx context.Context, s *placement.Shard) error {
	r := h.n.replicas.get(s.ID)
	term, err := h.lastTerm(s.ID)
	if err != nil || r.Probe().Term < term { // a replica that does not run shows the term 0
		return err
	}
	if st, err := h.status(ctx, s.ID); err != nil || !mayRetire(h.n.id, term, st) {
		return nil // still a member, or no leader answers: the replica stays
	}
	if flushed, err := h.flushMap(); err != nil {
		return err
	} else if !flushed {
		h.n.dropBallast()
		return nil // a later round tries again
	}
	h.n.replicas.put(s.ID, nil)
	if err := r.Close(); err != nil {
		return err
	}
	if term, err = h.lastTerm(s.ID); err != nil {
		return err
	}
	if st, err := h.status(ctx, s.ID); err != nil || !mayRetire(h.n.id, term, st) {
		return nil // the next round opens it again
	}
	if err := h.destroy(retirement{s.ID, s.First, s.Last}, func() error {
		return shard.Destroy(h.config(s.ID, s.First, s.Last, nil))
	}); err != nil {
		return err
	}
	h.n.log.Info("this node's replica was removed, because the shard has moved away", "shard", s.ID)
	return nil
}

// lastTerm returns the last term that this node's replica of a shard has seen. That is 0 if no leader has ever talked
// to it, for example because the map took it back at once.
func (h *hosting) lastTerm(id uint32) (uint64, error) {
	term, err := h.n.disks.log.Store(id).GetUint64([]byte("CurrentTerm"))
	if errors.Is(err, raftlog.ErrNotFound) {
		return 0, nil
	}
	return term, err
}

// mayRetire reports whether st, the status that a leader answered, proves that node is no
// member of the shard. term is the last term that node's replica has seen. A leader of an
// older term was paused or cut off, and may not know that node was added since. One that is not ready
// still applies records of earlier terms, and shows a configuration that is long past. But the leader of a
// shard that was split is never ready, and shows its last configuration.
func mayRetire(node string, term uint64, st shard.Status) bool {
	return (st.Ready || st.End != nil) && st.Term >= term && len(st.Voters) > 0 &&
		!slices.Contains(st.Voters, node) && !slices.Contains(st.Nonvoters, node)
}

// destroy sets the mark, runs remove, and removes the mark. Every step is synced. If a
// crash could bring the mark back later, the next start would destroy a newer replica.
func (h *hosting) destroy(r retirement, remove func() error) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := r.path(h.n.cfg.DataDir)
	if err := datadir.WriteFile(path, append(b, '\n')); err != nil {
		return err
	}
	done := make(chan struct{})
	go func() { // waited for below, because the slots must not be used before it has ended
		defer close(done)
		err = remove()
	}()
	if !h.n.space.await(done) {
		h.n.dropBallast()
	}
	if <-done; err != nil {
		return err
	}
	return datadir.RemoveFile(path)
}

// finishRetiring repeats the removals that a crash has interrupted. It runs before any
// replica is opened.
func (h *hosting) finishRetiring() error {
	paths, err := filepath.Glob(filepath.Join(h.n.cfg.DataDir, datadir.RetirePrefix+"*"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		if filepath.Ext(path) == ".new" { // a crash came before the mark was set
			if err := os.Remove(path); err != nil {
				return err
			}
			continue
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var r retirement
		if err := json.Unmarshal(b, &r); err != nil || r.Shard == placement.MetaShard || r.path(h.n.cfg.DataDir) != path {
			return fmt.Errorf("%s does not name the replica to remove: %w", path, err)
		}
		if err := shard.Destroy(h.config(r.Shard, r.First, r.Last, nil)); err != nil {
			return err
		}
		if err := datadir.RemoveFile(path); err != nil {
			return err
		}
		h.n.log.Info("an interrupted removal of a replica was finished", "shard", r.Shard)
	}
	return nil
}
