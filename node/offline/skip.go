package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/datadir"
	"millrace/node/machine"
	"millrace/node/placement"
	"millrace/raftlog/disk"
	"millrace/router/room"
	"millrace/shard"
	"millrace/state"
)

// RecordFailure names a record that cannot be applied. Its Index is 0 if there is no such record.
// The command line needs this name, because it may not import package shard.
type RecordFailure = shard.Failure

// SkipOptions names the record that SkipRecord skips.
type SkipOptions struct {
	Shard uint32
	Index uint64 // 0 shows the first record that cannot be applied
	// Code is the code that SkipRecord has printed for the record, on this or another
	// replica. Without it nothing is changed.
	Code string
}

// SkipRecord empties a record that no replica of its shard can apply, in the data directory
// of a node that is not running. The nodes of all replicas must do the same. It prints the
// record and what it has done to w. It refuses every record but the first one that fails in TryRecords.
// A directory without the record needs no change, and that is no error.
//
// inChild runs TryRecords with o in another process, so that it can name a record that ends that process or
// never returns. If it is nil, TryRecords runs in this process.
func SkipRecord(dir string, o SkipOptions, inChild func() (RecordFailure, error), w io.Writer, logger *slog.Logger) (err error) {
	off, err := openStopped(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, off.close()) }()
	failure, err := off.try(o, inChild, logger)
	if err != nil {
		return err
	}
	index := cmp.Or(o.Index, failure.Index)
	if index == 0 {
		fmt.Fprintf(w, "nothing to do: this replica can apply all records of shard %d that it has\n", o.Shard)
		return nil
	}
	if err := off.openState(true, logger, nil); err != nil {
		return err
	}
	cfg, err := off.openReplica(o.Shard, o.Code == "", logger)
	if err != nil {
		return err
	}
	u, err := shard.FindUnapplied(cfg, index)
	if errors.Is(err, shard.ErrNoRecord) {
		fmt.Fprintf(w, "nothing to do: %v\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "index %d, term %d, %d bytes, code %s: %s\n", u.Index, u.Term, u.Bytes, u.Code, u.Text)
	if u.Skipped {
		fmt.Fprintln(w, "nothing to do: the record is skipped already")
		return nil
	}
	if err := o.refusal(u, failure); err != nil {
		return err
	}
	fmt.Fprintf(w, "the record cannot be applied: %s\n", failure.Why)
	if o.Code == "" {
		fmt.Fprintf(w, "nothing is changed yet; to skip the record, run this on the node of every replica with --index %d --confirm %s\n", u.Index, u.Code)
		return nil
	}
	if err := shard.Skip(cfg, u); err != nil {
		return err
	}
	fmt.Fprintln(w, "the record is skipped")
	return nil
}

// refusal returns why u must not be skipped, or nil. first is the first record up to u that fails.
func (o *SkipOptions) refusal(u shard.Unapplied, first RecordFailure) error {
	var why string
	switch {
	case o.Code != "" && o.Code != u.Code:
		why = fmt.Sprintf("the record at %d has the code %s and not %s, so it is another record", u.Index, u.Code, o.Code)
	case first.Index == 0:
		why = fmt.Sprintf("this replica can apply record %d, and may have applied and acknowledged it", u.Index)
	case first.Index != u.Index:
		why = fmt.Sprintf("record %d fails before record %d is reached", first.Index, u.Index)
	default:
		return nil
	}
	return fmt.Errorf("shard %d: %w: %s", o.Shard, shard.ErrSkip, why)
}

// try runs TryRecords here or by inChild, and removes what a process that has ended there leaves behind.
func (o *stoppedNode) try(opt SkipOptions, inChild func() (RecordFailure, error), logger *slog.Logger) (RecordFailure, error) {
	if inChild == nil {
		return TryRecords(o.dir, opt, func(uint64) {}, logger)
	}
	failure, err := inChild()
	return failure, errors.Join(err, os.RemoveAll(filepath.Join(o.dir, datadir.TrialDir)))
}

// TryRecords applies the log of o.Shard to a copy of the state, up to o.Index or else to its end, and
// returns the first record that fails. It calls begin with the index of each record before that runs, and with 0
// after the last one. It works for SkipRecord, which holds the lock of dir meanwhile.
func TryRecords(dir string, o SkipOptions, begin func(index uint64), logger *slog.Logger) (_ RecordFailure, err error) {
	off, trial := &stoppedNode{dir: dir}, filepath.Join(dir, datadir.TrialDir)
	defer func() { err = errors.Join(err, off.closeDatabases(), os.RemoveAll(trial)) }()
	if err := linkDatabase(filepath.Join(dir, datadir.StateDir), trial); err != nil {
		return RecordFailure{}, fmt.Errorf("copy the state: %w", err)
	}
	off.state, err = disk.Open(trial, disk.Options{
		Name: "trial", NoWAL: true, NoRetry: true, Logger: logger, Fatal: exitOnFailure(logger),
		// Compactions would turn the links into real copies.
		Tune: func(p *pebble.Options) { p.DisableAutomaticCompactions, p.L0StopWritesThreshold = true, math.MaxInt32 },
	})
	if err != nil {
		return RecordFailure{}, datadir.Classify(err)
	}
	cfg, err := off.openReplica(o.Shard, true, logger)
	if err != nil {
		return RecordFailure{}, err
	}
	if cfg.ID != placement.MetaShard { // the machine of a running replica
		cfg.Machine = machine.New(state.New(cfg.FirstSlot, cfg.LastSlot), 0, func() int { return 1 }, func() bool { return false }, new(room.Headroom))
	}
	defer begin(0)
	return shard.Try(cfg, cmp.Or(o.Index, math.MaxUint64), begin)
}

// linkDatabase replaces the directory to by a copy of a closed database. The copy has symbolic links in place of the
// tables and blob files, which Pebble never changes, so it takes little time and room.
func linkDatabase(from, to string) error {
	from, err := filepath.Abs(from)
	if err != nil {
		return err
	}
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := cmp.Or(os.RemoveAll(to), os.Mkdir(to, 0o700)); err != nil {
		return err
	}
	for _, f := range files {
		source, target := filepath.Join(from, f.Name()), filepath.Join(to, f.Name())
		switch ext := filepath.Ext(source); {
		case ext == ".sst" || ext == ".blob":
			err = os.Symlink(source, target)
		case !f.IsDir():
			err = vfs.Copy(vfs.Default, source, target)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openReplica opens the Raft logs, and returns the configuration of a replica. The state must be open.
func (o *stoppedNode) openReplica(id uint32, readOnly bool, logger *slog.Logger) (cfg shard.Config, err error) {
	if err := o.openLog(readOnly, logger, exitOnFailure(logger)); err != nil {
		return cfg, err
	}
	var m *placement.Map
	if id != placement.MetaShard { // whose log may hold the record that cannot be applied
		if m, err = o.readMap(); err != nil {
			return cfg, err
		}
	}
	return o.replica(m, id, nil)
}
