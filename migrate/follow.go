package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/tick"
)

// poll is the time between two looks at a spool.
const poll = 20 * time.Millisecond

// Replicate imports as a replica of the source. With follow it goes on until a cut-over, or until the context of im
// ends; it can be started again on the same spool. Without, it ends when the snapshot is loaded.
func (im *Import) Replicate(source Redis, dir string, follow bool) error {
	s, err := openSpool(dir)
	if err != nil {
		return err
	}
	defer s.close()
	if err := im.resume(s); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(im.target.ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for {
			err := source.receive(ctx, s)
			if ctx.Err() != nil {
				return nil
			}
			if !admin.Passing(err) && !admin.Refused(err, "LOADING", "NOMASTERLINK") {
				return err
			}
			im.Log.Warn("the link to the source is broken, and is tried again", "error", err)
			tick.Sleep(ctx, 500*time.Millisecond)
		}
	})
	g.Go(func() error {
		defer stop()
		if err := im.loadSpooled(ctx, s); err != nil || !follow {
			return err
		}
		return im.follow(ctx, s)
	})
	return g.Wait()
}

// resume begins a spool, or checks that it is for the same keys and cluster.
func (im *Import) resume(s *spool) error {
	cluster, err := im.cluster()
	switch st := &s.state; {
	case err != nil:
		return err
	case ended(s.dir):
		return errors.New("the import of this spool has ended with a cut-over")
	case st.Source == "":
		*st = state{ID: im.id, Cluster: cluster, Match: im.Match}
		return im.checkEmpty()
	case st.Cluster != cluster || st.Match != im.Match:
		return errors.New("the spool is for another cluster, or another --match")
	}
	im.id, im.kinds = s.state.ID, slices.Clone(s.state.Counts)
	return nil
}

func (im *Import) cluster() (string, error) { return infoField(im.target, "millrace", "cluster_id") }

func infoField(server *pool, section, name string) (string, error) {
	v, err := server.do("INFO", section)
	_, rest, found := strings.Cut(string(v.Str), "\n"+name+":")
	if !found {
		return "", cmp.Or(err, fmt.Errorf("INFO has no %s: --from names Redis, and --addr Millrace", name))
	}
	value, _, _ := strings.Cut(rest, "\r")
	return value, nil
}

func ended(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, endFile))
	return err == nil
}

// loadSpooled waits for the snapshot, and loads it unless that was done.
func (im *Import) loadSpooled(ctx context.Context, s *spool) error {
	st, _ := s.look()
	for ; st.Source == ""; st, _ = s.look() {
		if im.Progress("waiting for the snapshot of the source"); !tick.Sleep(ctx, poll) {
			return ctx.Err()
		}
	}
	if st.Loaded {
		return nil
	}
	err := mapped(s.path(snapshotFile), func(b []byte) error {
		_, err := im.loadSnapshot(b)
		return err
	})
	if err == nil {
		err = s.update(func(st *state) { st.Loaded, st.Counts = true, im.Counts() })
	}
	if err != nil {
		return err
	}
	im.Log.Info("the snapshot is loaded", "counts", im.Counts())
	return os.Remove(s.path(snapshotFile))
}

// follow applies the commands of the spool as they come.
func (im *Import) follow(ctx context.Context, s *spool) error {
	for most := int64(roundBytes); !ended(s.dir); {
		st, received := s.look()
		im.Progress("following the source, %s behind", admin.Size(uint64(received-st.Applied.Offset)))
		b, err := s.unapplied(most)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		switch n, err := im.apply(b, &st.Applied); {
		case err != nil:
			return err
		case n > 0:
			most = roundBytes
			if err := s.update(func(now *state) { now.Applied, now.Counts = st.Applied, im.Counts() }); err != nil {
				return err
			}
		case int64(len(b)) == most: // one command is larger
			most *= 2
		default:
			tick.Sleep(ctx, poll)
		}
	}
	return nil
}
