package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/objstore"
	"millrace/node"
	"millrace/node/offline"
	"millrace/node/placement"
)

// addSegment does one round of follow.
func (b *run) addSegment(ctx context.Context, cluster overview, n int, untilMS int64, leapt bool) error {
	s, err := b.nextSegment(ctx, cluster, untilMS, leapt)
	if err == nil {
		_, err = b.publishSegment(ctx, n, &s, nil)
	}
	return err
}

// smallArchive fills a store with a backup and a few segments. The stream "b" has one entry in the backup,
// and gets another one at the time that is returned. That is in the last segment.
func smallArchive(t *testing.T, store directory, recipients []string) time.Time {
	source, c := startNode(t)
	add(c, "b")
	r := must(Init(t.Context(), store, recipients))
	var base *run
	must(r.create(t.Context(), source, func(b *run) { base, b.m.Archived = b, true }))
	var at time.Time
	for n, key := range []string{"a", "b"} {
		time.Sleep(time.Until(base.m.Time.Add(time.Millisecond)))
		at = add(c, key)
		if err := base.addSegment(t.Context(), overview{Map: new(placement.Map)}, n+1, at.UnixMilli(), false); err != nil {
			t.Fatal(err)
		}
	}
	return at
}

func restore(t *testing.T, r *Repository, p *Point, dir string) error {
	m, err := r.Map(t.Context(), p)
	if err != nil {
		return err
	}
	return offline.Restore(dir, m, slog.New(slog.DiscardHandler), func(db *pebble.DB) error { return r.Rebuild(t.Context(), p, db) })
}

// filesIn returns the names in a data directory, without its lock and the mark of a restore.
func filesIn(dir string) (names []string) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if f.Name() != "LOCK" && f.Name() != "node.json.restore" {
			names = append(names, f.Name())
		}
	}
	return names
}

// damages returns bad versions of a file by their names. nil stands for a file that is gone.
func damages(good []byte) map[string][]byte {
	flip := func(i int) []byte {
		b := bytes.Clone(good)
		b[i] ^= 1
		return b
	}
	bad := map[string][]byte{"flipped": flip(len(good) - 3), "cut": good[:len(good)-1], "empty": {}, "gone": nil}
	if header := []byte("age-encryption.org/v1\n-> X"); bytes.HasPrefix(good, header) {
		bad["flipped in the header"] = flip(len(header))
	}
	return bad
}

// Each file of a backup and its archive is flipped, cut or gone. A deep check names it, and a restore does too and leaves no data.
func TestDamage(t *testing.T) {
	t.Parallel()
	key := must(age.GenerateX25519Identity())
	for name, recipients := range map[string][]string{"plain": nil, "encrypted": {key.Recipient().String()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, store, dir := t.Context(), directory(t.TempDir()), t.TempDir()
			at := smallArchive(t, store, recipients).Format(time.RFC3339Nano)
			check := func() (verified, restored error) {
				r, err := Open(ctx, store)
				if err != nil {
					return err, err
				}
				r.Identities = []age.Identity{key}
				p, err := r.Find(ctx, at)
				if err != nil {
					return err, err
				}
				return r.VerifyDeep(ctx, p), restore(t, r, p, dir)
			}
			files := must(store.List(ctx, "."))
			maps.DeleteFunc(files, func(name string, _ objstore.File) bool { return strings.HasSuffix(name, ".done") }) // receipts hold nothing
			aids := must(must(Open(ctx, store)).Find(ctx, at)).Backup.aids()
			for name := range files {
				good := must(store.Get(ctx, name))
				for how, bad := range damages(good) {
					isDamage := true
					if os.WriteFile(store.path(name), bad, 0o600); bad == nil {
						os.Remove(store.path(name))
						isDamage = name != settingsFile
					}
					verified, restored := check()
					failures := []error{verified, restored}
					if slices.ContainsFunc(aids, func(p Piece) bool { return p.File == name }) { // a restore does not need it
						must(0, errors.Join(restored, os.RemoveAll(dir)))
						failures = failures[:1]
					}
					for _, err := range failures {
						if !strings.Contains(fmt.Sprint(err), name) || errors.Is(err, ErrDamaged) != isDamage {
							t.Errorf("%s is %s: %v", name, how, err)
						}
					}
					if left := filesIn(dir); len(left) > 0 {
						t.Fatalf("%s is %s: the restore has left %v", name, how, left)
					}
				}
				os.WriteFile(store.path(name), good, 0o600)
			}
			if err := errors.Join(check()); err != nil || len(files) < 9 {
				t.Errorf("%d files, %v", len(files), err)
			}
		})
	}
}

// A damaged segment costs no moment before it, even if it is the last one. A wrong key is no damage.
func TestBeforeDamage(t *testing.T) {
	t.Parallel()
	store, key := directory(t.TempDir()), must(age.GenerateX25519Identity())
	smallArchive(t, store, []string{key.Recipient().String()})
	r := must(Open(t.Context(), store))
	p := must(r.Find(t.Context(), "latest"))

	r.Identities = []age.Identity{must(age.GenerateX25519Identity())}
	if err := r.VerifyDeep(t.Context(), p); !strings.Contains(fmt.Sprint(err), "no key") || errors.Is(err, ErrDamaged) {
		t.Errorf("with a wrong key: %v", err)
	}
	r.Identities = []age.Identity{key}
	os.Truncate(store.path(segmentFile(p.Backup.ID, 2)), 10)
	if n, err := entriesAt(t, r, p.segments[1].Time); n != 1 || err != nil {
		t.Errorf("%d entries, %v", n, err)
	}
	if _, err := r.Find(t.Context(), "latest"); !errors.Is(err, ErrDamaged) {
		t.Errorf("an earlier moment passes for the latest: %v", err)
	}
}

// A lost backup is never passed over in silence. Once its receipt is deleted too, it counts as pruned.
func TestLostManifest(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	source, _ := startNode(t)
	r := must(Init(ctx, store, nil))
	older := must(r.Create(ctx, source))
	time.Sleep(time.Until(older.Time.Add(2 * time.Millisecond))) // so that the next one has another ID
	lost := manifestFile(must(r.Create(ctx, source)).ID)
	os.Remove(store.path(lost))
	_, found := r.Find(ctx, "latest")
	_, pruned := r.Prune(ctx, nil)
	for _, err := range []error{found, pruned} {
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), receiptOf(lost)) {
			t.Error(err)
		}
	}
	must(r.Find(ctx, older.ID))
	os.Remove(store.path(receiptOf(lost)))
	os.Remove(store.path(receiptOf(manifestFile(older.ID)))) // version 0.1.0 wrote none
	if p := must(r.Find(ctx, "latest")); p.Backup.ID != older.ID {
		t.Errorf("the latest backup is %s", p.Backup.ID)
	}
	must(r.Prune(ctx, []string{older.ID}))
}

// A reader takes no lock. An archive that a prune deletes meanwhile is not damaged.
func TestPruneBesideReader(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	at := smallArchive(t, store, nil)
	r := must(Open(ctx, store))
	m := must(r.Backups(ctx))[0]
	must(r.Prune(ctx, []string{m.ID}))
	if _, err := r.PointOf(ctx, m, at); err == nil || errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

// A restore is killed after each piece: a copy of its directory stands for that. No node
// starts on the copy, and the next restore into it succeeds.
func TestRestoreKilled(t *testing.T) {
	t.Parallel()
	store, dir := directory(t.TempDir()), t.TempDir()
	smallArchive(t, store, nil)
	r := must(Open(t.Context(), store))
	p := must(r.Find(t.Context(), "latest"))
	var copies []string
	watched := must(Open(t.Context(), store))
	watched.Progress = func(_, _ int64) {
		var killed string
		eventually(t, "the directory is copied", func() bool { // the databases delete files meanwhile
			killed = t.TempDir()
			return os.CopyFS(killed, os.DirFS(dir)) == nil
		})
		copies = append(copies, killed)
	}
	if err := restore(t, watched, p, dir); err != nil || len(copies) < 4 {
		t.Fatalf("%d steps, %v", len(copies), err)
	}
	n := newTestNode(t)
	for _, n.config.DataDir = range copies {
		if _, err := node.Open(n.config); !strings.Contains(fmt.Sprint(err), "a restore has not ended") {
			t.Fatalf("a node on half a restore: %v", err)
		}
		if err := restore(t, r, p, n.config.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	if got := must(n.start().Do("XLEN", "b")).Int; got != 2 {
		t.Errorf("%d entries", got)
	}

	// The databases of a node that has lost its identity are no interrupted restore.
	os.Remove(filepath.Join(dir, "node.json"))
	if err := restore(t, r, p, dir); !strings.Contains(fmt.Sprint(err), "is not empty") {
		t.Errorf("a restore over the databases of a node: %v", err)
	}
}
