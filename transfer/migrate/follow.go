package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/tick"
	"millrace/stream/rdb"
)

const (
	// poll is the time between two looks at a spool.
	poll = 20 * time.Millisecond
	// maxSnapshots bounds the snapshots that one run asks for, because each makes the source fork.
	maxSnapshots = 3
)

var errEnded = errors.New("the import of this spool has ended with a cut-over")

// Replicate imports as a replica of each master of the source. With follow it goes on until a cut-over, or until the
// context of im ends; it can be started again on the same spool. Without, it ends when the snapshots are loaded.
func (im *Import) Replicate(source Redis, dir string, follow bool) error {
	if ended(dir) {
		return errEnded
	}
	im.follows = follow
	if im.DryRun {
		return im.rehearseReplication(source)
	}
	g, ctx := errgroup.WithContext(im.target.ctx)
	parts, err := im.split(ctx, source)
	if err = cmp.Or(err, checkSlots(dir, parts)); err != nil {
		return err
	}
	defer im.collect(parts)
	spools := make([]*spool, len(parts))
	for i, part := range parts {
		if spools[i], err = openSpool(part.source.spoolIn(dir)); err != nil {
			return err
		}
		defer spools[i].close()
		if err := part.resume(spools[i]); err != nil {
			return err
		}
	}
	for i, part := range parts {
		s := spools[i]
		if follow { // if it gave up, the source would soon drop the commands that it needs
			part.target.outageLog = part.Log
			for _, db := range part.takers {
				db.target.outageLog = db.Log
			}
		}
		receiving, stopReceiving := context.WithCancel(ctx)
		g.Go(func() error { return part.keepReceiving(receiving, s, follow) })
		g.Go(func() error {
			defer stopReceiving()
			switch err := part.loadSpooled(s); {
			case errors.Is(err, rdb.ErrUnknown):
				return part.withoutSnapshot(err, follow)
			case err != nil || !follow:
				return err
			}
			return part.follow(s, func() bool { return ended(dir) })
		})
	}
	return g.Wait()
}

// withoutSnapshot handles a snapshot that cannot be read to its end, for a reason. No key of it has been loaded.
func (im *Import) withoutSnapshot(reason error, follow bool) error {
	if follow {
		return fmt.Errorf("the snapshot cannot be read to its end: %w; import with --scan, which needs no snapshot, "+
			"or remove the keys of that type from the source and begin with a new spool", reason)
	}
	im.Log.Warn("the snapshot cannot be read to its end, so the import copies key by key, as with --scan", "error", reason)
	return im.eachTaker(func(db *Import) error { return db.scan(false) })
}

// resume begins a spool, or checks that it is for the same keys and cluster.
func (im *Import) resume(s *spool) error {
	cluster, err := im.cluster()
	switch st := &s.state; {
	case err != nil:
		return err
	case st.Source == "":
		*st = state{ID: im.id, Cluster: cluster, Match: im.Match, Database: im.database, Renumber: im.Renumber}
		if !im.AllDatabases {
			return im.checkEmpty()
		}
		if st.Routes, err = im.planRoutes(); err != nil {
			return err
		}
	case st.Cluster != cluster || st.Match != im.Match:
		return errors.New("the spool is for another cluster, or another --match or database in --addr")
	case st.Routes != nil && !(im.AllDatabases && maps.Equal(st.Renumber, im.Renumber)):
		return st.errAllDatabases()
	}
	im.adopt(s.state)
	im.merge(s.state.Counts...)
	return nil
}

// cluster returns the ID of the target, with its database unless that is 0.
func (im *Import) cluster() (string, error) {
	about, err := im.target.info("millrace")
	if err == nil && about["cluster_id"] == "" {
		err = errors.New("--addr is no node of Millrace: --from names Redis, and --addr Millrace")
	}
	if im.Into != 0 {
		return fmt.Sprint(about["cluster_id"], "/", im.Into), err
	}
	return about["cluster_id"], err
}

// ended reports whether a cut-over has ended the import with the spool in dir.
func ended(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, endFile))
	return err == nil
}

// keepReceiving fills the spool until ctx ends, over as many links as that takes. Without follow it ends with the snapshot.
func (im *Import) keepReceiving(ctx context.Context, s *spool, follow bool) error {
	var warnedAt time.Time
	for snapshots := 0; ; tick.Sleep(ctx, 500*time.Millisecond) {
		err := im.source.receive(ctx, s, follow)
		if err == nil || ctx.Err() != nil {
			return nil
		}
		if !admin.Passing(err) && !admin.Refused(err, "LOADING", "NOMASTERLINK", "MASTERDOWN", "BUSY ") {
			return err
		}
		if errors.Is(err, errSnapshot) {
			snapshots++
			warnedAt = time.Time{}
		}
		if snapshots == maxSnapshots {
			return fmt.Errorf("after %d tries: %w; if the log of the source speaks of its output buffer, raise client-output-buffer-limit for replicas", snapshots, err)
		}
		if time.Since(warnedAt) > 10*time.Second {
			im.Log.Warn("the link to the source is broken, and is tried again", "error", err)
			warnedAt = time.Now()
		}
	}
}

// loadSpooled waits for the snapshot, and loads the part of it that is not yet in the target.
func (im *Import) loadSpooled(s *spool) error {
	st, _ := s.look()
	for ; st.Source == ""; st, _ = s.look() {
		im.Progress("receiving the snapshot of the source: %s", admin.Size(uint64(s.snapshotBytes.Load())))
		if !tick.Sleep(im.target.ctx, poll) {
			return im.target.ctx.Err()
		}
	}
	if st.Loaded {
		return nil
	}
	save := func(c checkpoint) error {
		return s.update(func(st *state) {
			st.Loading, st.Counts = c, im.Counts()
			st.Applied.Written |= im.loadedDatabases()
		})
	}
	var selected uint64
	err := mapped(s.path(snapshotFile), func(b []byte) (err error) {
		if selected, err = rdb.SelectedDatabase(b); err == nil {
			_, err = im.loadSnapshot(b, st.Loading, save)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := s.update(func(st *state) { st.Loaded, st.Applied.Database = true, selected }); err != nil {
		return err
	}
	im.Log.Info("the snapshot is loaded")
	return os.Remove(s.path(snapshotFile))
}

// follow applies the commands of the spool as they come, until ended says so.
func (im *Import) follow(s *spool, ended func() bool) error {
	for most := int64(roundBytes); !ended(); {
		st, received := s.look()
		im.Progress("following the source, %s behind", admin.Size(uint64(received-st.Applied.Offset)))
		b, err := s.unapplied(most)
		if err = cmp.Or(err, im.target.ctx.Err()); err != nil {
			return err
		}
		before := st.Applied
		switch _, err := im.apply(b, &st.Applied); {
		case err != nil:
			return err
		case st.Applied != before:
			most = roundBytes
			if err := s.update(func(now *state) { now.Applied, now.Counts = st.Applied, im.Counts() }); err != nil {
				return err
			}
		case int64(len(b)) == most: // one command is larger
			most *= 2
		default:
			tick.Sleep(im.target.ctx, poll)
		}
	}
	return nil
}
