package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/admin"
	"millrace/node"
	"millrace/node/offline"
	"millrace/test/chaos/keyed"
	"millrace/transfer/backup"
)

const (
	// intentPatience bounds the wait for open intents in a cluster at rest, and latePatience that for the parts of a
	// transaction which has arrived late.
	intentPatience = time.Minute
	latePatience   = 15 * time.Second
	restPause      = 100 * time.Millisecond
	// restoredMoments bounds the backups of an era for which a node is started.
	restoredMoments = 4
)

// survey takes a keyed.View of a cluster without clients.
type survey struct {
	*keyedLoad
	s    *session
	view *keyed.View
	// cursors is nil for a restored cluster, whose IDs and deliveries are not those of the model.
	cursors map[*keyed.Stream]*keyed.Cursor
}

// finish checks all streams, groups and transactions at a quiet point, and deletes the streams.
func (k *keyedLoad) finish() error {
	v := survey{keyedLoad: k, s: k.env.session(8, k.number), view: k.model.NewView("at rest"), cursors: map[*keyed.Stream]*keyed.Cursor{}}
	defer v.s.drop()
	for _, st := range k.streams() {
		v.cursors[st] = st.NewCursor()
	}
	ctx, cancel := context.WithTimeout(context.Background(), intentPatience+2*drainPatience)
	defer cancel()
	if err := v.take(ctx, k.teams()); err != nil {
		return err
	}
	for end := time.Now().Add(latePatience); len(v.view.Torn()) > 0 && time.Now().Before(end); sleep(ctx, restPause) {
		if err := v.read(ctx); err != nil {
			return err
		}
	}
	v.view.CheckFinal()
	if err := k.events.finish(ctx, v.s); err != nil {
		return err
	}
	for _, st := range k.streams() {
		if _, err := k.ask(ctx, v.s, "DEL", st.Name); err != nil {
			return err
		}
	}
	return v.awaitIntents(ctx)
}

// take goes through the steps of a keyed.View, and drains the groups of some teams.
func (v *survey) take(ctx context.Context, teams []*team) error {
	for _, step := range []func(context.Context) error{v.awaitIntents, v.read, v.awaitIntents} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	for _, t := range teams {
		if err := v.drain(ctx, t); err != nil {
			return fmt.Errorf("drain the group %s of %s: %w", t.Name, t.Stream.Name, err)
		}
	}
	return v.read(ctx)
}

// awaitIntents waits until all shards have leaders without an open intent (T2).
func (v *survey) awaitIntents(ctx context.Context) error {
	for end := time.Now().Add(intentPatience); ; sleep(ctx, restPause) {
		r, err := v.ask(ctx, v.s, "MILLRACE", "STATUS")
		if err != nil {
			return err
		}
		var st admin.Status
		if err := json.Unmarshal(r.v.Str, &st); err != nil {
			return fmt.Errorf("MILLRACE STATUS: %w", err)
		}
		i := slices.IndexFunc(st.Shards, func(s admin.ShardStatus) bool { return s.Leader == "" || s.OpenIntents > 0 })
		if i < 0 {
			v.verdicts.Keyed.Add(keyed.SawWithoutIntents, 1)
			return nil
		}
		if time.Now().After(end) {
			v.env.Book.Add("T2", "after %v without clients, a shard has open intents or no leader: %+v", intentPatience, st.Shards[i])
			return ErrNotQuiet
		}
	}
}

// read adds the entries to the view that it lacks.
func (v *survey) read(ctx context.Context) error {
	for _, st := range v.streams() {
		for more := true; more; {
			cursor := v.cursors[st]
			if cursor != nil {
				cursor.Begin()
			}
			r, err := v.ask(ctx, v.s, "XRANGE", st.Name, "("+v.view.Last(st).String(), "+", "COUNT", strconv.Itoa(pageCount))
			if err != nil {
				return err
			}
			entries := r.keyedEntries()
			more = len(entries) == pageCount
			v.view.Read(st, entries)
			if cursor != nil {
				cursor.Read(entries, !more)
			}
		}
	}
	return nil
}

// drain claims, reads and acknowledges until a group has neither pending nor new entries.
func (v *survey) drain(ctx context.Context, t *team) error {
	for name, count := t.Stream.Name, strconv.Itoa(pageCount); ; {
		began := v.env.Book.Now()
		claimed, err := v.ask(ctx, v.s, "XAUTOCLAIM", name, t.Name, "drain", "0", "0", "COUNT", count)
		if err != nil {
			return err
		}
		if err := v.settle(ctx, t, claimed.at(1).keyedEntries(), began, false); err != nil {
			return err
		}
		began = v.env.Book.Now()
		read, err := v.ask(ctx, v.s, "XREADGROUP", "GROUP", t.Name, "drain", "COUNT", count, "STREAMS", name, ">")
		if err != nil {
			return err
		}
		if err := v.settle(ctx, t, read.at(0).at(1).keyedEntries(), began, true); err != nil {
			return err
		}
		if read.len() > 0 {
			continue
		}
		groups, err := v.ask(ctx, v.s, "XINFO", "GROUPS", name)
		if err != nil || groups.showsDrained(t.Name) {
			return err
		}
		if sleep(ctx, restPause); ctx.Err() != nil {
			return fmt.Errorf("%w: %v", ErrNotQuiet, groups.v)
		}
	}
}

// settle records and acknowledges entries that drain has got. began and fresh are those of keyed.Group.Delivered.
func (v *survey) settle(ctx context.Context, t *team, entries []keyed.Entry, began time.Duration, fresh bool) error {
	if len(entries) == 0 {
		return nil
	}
	v.view.Outstanding(t.Group, entries)
	if v.cursors != nil {
		t.Acking(t.Delivered(entries, began, fresh))
	}
	_, err := v.ask(ctx, v.s, t.xack(entries)...)
	return err
}

// checkBackups restores some points of a repository, each to a node of its own, and checks their transactions. It takes
// a running node, because a backup may hold an intent without its parts.
func (k *keyedLoad) checkBackups(repo *backup.Repository, points []*backup.Point) error {
	step := (len(points) + restoredMoments - 1) / restoredMoments
	for i := len(points) - 1; i >= 0; i -= step {
		name := fmt.Sprintf("backup %s at %s", points[i].Backup.ID, points[i].Time.Format(time.RFC3339Nano))
		if err := k.checkBackup(repo, points[i], name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (k *keyedLoad) checkBackup(repo *backup.Repository, p *backup.Point, name string) (err error) {
	dir, err := os.MkdirTemp(filepath.Dir(k.load.Repository), "restored-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ctx, cancel := context.WithTimeout(context.Background(), intentPatience+drainPatience)
	defer cancel()
	n, err := openRestored(ctx, repo, p, dir, k.env)
	if err != nil {
		return err
	}
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }() // until cancel
	defer func() {
		cancel()
		err = errors.Join(err, <-ended)
	}()
	env := *k.env
	env.Addrs = []string{n.Addresses().Client}
	v := survey{keyedLoad: k, s: env.session(9, 0), view: k.model.NewView(name)}
	defer v.s.drop()
	if err := v.take(ctx, []*team{k.workers}); err != nil {
		return err
	}
	v.view.CheckRestored()
	return k.events.checkRestored(ctx, v.s, name)
}

// openRestored restores a point to dir, and opens a node on it with the bucket and the password of env.
// A backup has the password only if a command has set it, as one fault does.
func openRestored(ctx context.Context, repo *backup.Repository, p *backup.Point, dir string, env *Env) (*node.Node, error) {
	m, err := repo.Map(ctx, p)
	if err != nil {
		return nil, err
	}
	const anyPort = "127.0.0.1:0"
	cfg := node.DefaultConfig()
	cfg.DataDir, cfg.MemoryBytes, cfg.Logger = dir, 128<<20, slog.New(slog.DiscardHandler)
	cfg.ClientAddr, cfg.PeerAddr, cfg.GossipAddr, cfg.HTTPAddr = anyPort, anyPort, anyPort, anyPort
	cfg.Tier, cfg.RequirePass = env.Tier, env.Password
	if err := offline.Restore(dir, m, cfg.Logger, func(db *pebble.DB) error { return repo.Rebuild(ctx, p, db) }); err != nil {
		return nil, err
	}
	return node.Open(cfg)
}
