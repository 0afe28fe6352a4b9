package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"millrace/placement"
	"millrace/shard"
)

// listedRecords is the greatest number of records that SkipRecord lists.
const listedRecords = 100

// SkipOptions names the record that SkipRecord skips.
type SkipOptions struct {
	Shard uint32
	Index uint64 // 0 lists the records that are not applied
	// Code is the code that SkipRecord has printed for the record, on this or another
	// replica. Without it nothing is changed.
	Code string
}

// SkipRecord empties a record that no replica of its shard can apply, in the data directory
// of a node that is not running. The nodes of all replicas must do the same. It prints the
// record and what it has done to w. A directory without the record needs no change, and that
// is no error.
func SkipRecord(dir string, o SkipOptions, w io.Writer, logger *slog.Logger) (err error) {
	off, err := openOffline(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, off.close()) }()
	cfg, err := off.openForSkip(o, logger)
	if err != nil {
		return err
	}
	if o.Index == 0 {
		return listUnapplied(cfg, w)
	}
	u, err := shard.FindUnapplied(cfg, o.Index)
	if errors.Is(err, shard.ErrNoRecord) {
		fmt.Fprintf(w, "nothing to do: %v\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	printUnapplied(w, u)
	switch {
	case u.Skipped:
		fmt.Fprintln(w, "nothing to do: the record is skipped already")
		return nil
	case o.Code == "":
		fmt.Fprintf(w, "nothing is changed yet; to skip the record, run this on the node of every replica with --confirm %s\n", u.Code)
		return nil
	case o.Code != u.Code:
		return fmt.Errorf("shard %d: %w: the record at %d has the code %s and not %s, so it is another record", o.Shard, shard.ErrSkip, o.Index, u.Code, o.Code)
	}
	if err := shard.Skip(cfg, u); err != nil {
		return err
	}
	fmt.Fprintln(w, "the record is skipped")
	return nil
}

// openForSkip opens the databases, the log for writing if the record is to be emptied, and
// returns the configuration of the replica.
func (o *offline) openForSkip(opt SkipOptions, logger *slog.Logger) (cfg shard.Config, err error) {
	if err := o.openState(true, logger, nil); err != nil {
		return cfg, err
	}
	if err := o.openLog(opt.Code == "", logger, exitOnFailure(logger)); err != nil {
		return cfg, err
	}
	if opt.Shard == placement.MetaShard { // its log may hold the record that cannot be applied
		return o.replica(nil, placement.MetaShard, logger)
	}
	m, err := o.readMap()
	if err != nil {
		return cfg, err
	}
	return o.replica(m, opt.Shard, logger)
}

func listUnapplied(cfg shard.Config, w io.Writer) error {
	list, err := shard.ListUnapplied(cfg, listedRecords)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "shard %d: %d records with commands are in the log and not applied", cfg.ID, len(list))
	if len(list) == listedRecords {
		fmt.Fprint(w, ", or more; these are the last")
	}
	fmt.Fprintln(w)
	for _, u := range list {
		printUnapplied(w, u)
	}
	return nil
}

func printUnapplied(w io.Writer, u shard.Unapplied) {
	fmt.Fprintf(w, "index %d, term %d, %d bytes, code %s: %s\n", u.Index, u.Term, u.Bytes, u.Code, u.Text)
}
