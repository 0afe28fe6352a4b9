package logwitness

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"millrace/internal/base/durable"
	"millrace/internal/base/level"
	"millrace/internal/base/tick"
	"millrace/node/datadir"
	"millrace/node/internal/members"
	"millrace/node/internal/replicas"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/shard/witness"
)

const (
	// confirmEvery is the time between two looks whether leaders have confirmed all replicas of this node.
	confirmEvery = 100 * time.Millisecond
	// The marks of peers are saved within markStartsEvery after a peer has started, and otherwise within marksEvery.
	markStartsEvery = time.Second
	marksEvery      = 5 * time.Second
)

// Party connects the node's witness.Witness with its directory, its replicas and its peers. It implements witness.Party.
type Party struct {
	*witness.Witness // nil until Start; peers are served only afterwards
	Members          *members.Roster
	Replicas         *replicas.Set
	isNew            bool     // the node had no cluster at its start
	remembered       []string // the nodes whose addresses gossip had at the start
}

// Start counts this start of the node. lost says what is missing from the end of its log, and is nil if nothing is.
func (w *Party) Start(dir string, d *raftlog.DB, lost error, log *slog.Logger) error {
	path := filepath.Join(dir, datadir.WitnessFile)
	stored, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return datadir.Classify(err)
	}
	w.isNew, w.remembered = w.Members.Dir.ClusterID() == "", remembered(dir)
	started, err := witness.Start(witness.Config{
		Stored: stored, Save: func(b []byte) error { return durable.WriteFile(path, b) },
		Cluster: w.Members.Dir.ClusterID, Found: d.Found(), Synced: d.Position, Circle: w.circle, Logger: log,
		KeepsStarts: func() bool { return w.Members.Level() >= level.StartsAreKept },
	})
	if err != nil {
		return datadir.Classify(err)
	}
	if w.Witness = started; lost != nil {
		w.NoteForgot(lost.Error())
	}
	return nil
}

// Run ends the node's doubt once all its replicas are confirmed, and saves the marks of its peers.
func (w *Party) Run(ctx context.Context) error {
	for saved := time.Now(); ; {
		pause := markStartsEvery
		if d := w.Doubt(); d != nil && w.confirmed(d) {
			w.Confirm(d)
		} else if d != nil {
			pause = confirmEvery
		}
		all := time.Since(saved) >= marksEvery
		if all {
			saved = time.Now()
		}
		t := w.Members.Table()
		w.Flush(all, func(id string) bool { n := t.Node(id); return n != nil && n.State == placement.Removed })
		if !tick.Sleep(ctx, tick.Until(pause)) {
			return nil
		}
	}
}

// confirmed reports whether d has ended for all replicas that this node has or should have. The meta group comes first,
// because a node that has forgotten a replica learns of it only from a current map.
func (w *Party) confirmed(d *witness.Doubt) bool {
	if meta := w.Replicas.Get(placement.MetaShard); meta == nil || !meta.Confirmed(d) {
		return false
	}
	t, open := w.Members.Table(), w.Replicas.All()
	for _, s := range t.Shards() {
		if open[s.ID] == nil && s.ShouldHost(w.Members.ID) {
			return false
		}
	}
	for _, r := range open {
		if !r.Confirmed(d) {
			return false
		}
	}
	return true
}

// MapConfirmed reports whether a leader has brought this node's map up to date since the start.
func (w *Party) MapConfirmed() bool {
	d, meta := w.Doubt(), w.Replicas.Get(placement.MetaShard)
	return meta != nil && meta.Halted() == nil && (d == nil || meta.Confirmed(d))
}

// LogView implements witness.Party.
func (w *Party) LogView(id uint32) witness.View {
	if r := w.Replicas.Get(id); r != nil {
		return r.LogView()
	}
	return witness.View{}
}

// maxConflicts bounds the conflicts in a report, which has to fit into a frame.
const maxConflicts = 256

// Report implements witness.Party.
func (w *Party) Report() witness.Report {
	r := w.Witness.Report()
	r.Unconfirmed = r.Unconfirmed && w.votesLate()
	for _, h := range w.Replicas.Halted() {
		s := w.Replicas.Get(h.Shard)
		if s == nil {
			continue
		}
		if c, ok := errors.AsType[witness.ConflictError](s.Halted()); ok && len(r.Conflicts) < maxConflicts {
			r.Conflicts = append(r.Conflicts, witness.Conflict{Shard: h.Shard, Text: c.Error()})
		}
	}
	return r
}

// votesLate reports whether the node's doubt still restricts the votes of a replica. The doubt itself may last much longer,
// because it also waits for the snapshot of a new replica.
func (w *Party) votesLate() bool {
	for _, r := range w.Replicas.All() {
		if v := r.LogView(); v.Doubts && slices.Contains(v.Voters, w.Members.ID) {
			return true
		}
	}
	return false
}
