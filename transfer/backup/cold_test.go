package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"millrace/admin"
	"millrace/internal/format/cold"
	"millrace/node/tier"
)

// addRandomCold adds entries of 200 KiB that do not compress, and returns once all are cold.
func addRandomCold(t *testing.T, c *admin.Conn, key string, entries int) {
	value := make([]byte, 200<<10)
	for range entries {
		rand.Read(value)
		must(c.Do("XADD", key, "*", "f", string(value)))
	}
	must(c.Do("XCFGSET", key, "LOCAL-MAXAGE", "1s"))
	eventually(t, "all entries are cold", func() bool {
		info := must(c.Do("XINFO", "STREAM", key, "POLICY")).Elems
		for i := range info {
			if string(info[i].Str) == "cold-entries" {
				return info[i+1].Int == int64(entries)
			}
		}
		return false
	})
}

// entriesOf returns a sum of the entries of a stream.
func entriesOf(c *admin.Conn, key string) string {
	var all []byte
	entries := must(c.Do("XRANGE", key, "-", "+", "COUNT", "100")).Elems
	for _, e := range entries {
		all = append(append(all, e.Elems[0].Str...), e.Elems[1].Elems[1].Str...)
	}
	return fmt.Sprint(len(entries), " ", sumOf(all))
}

// copiesIn returns the names of the files with cold entries.
func copiesIn(t *testing.T, store Store) []string {
	names := slices.Sorted(maps.Keys(must(store.List(t.Context(), coldDir))))
	return slices.DeleteFunc(names, func(name string) bool { return !coldFileName.MatchString(name) })
}

func identityFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "identity")
	must(0, os.WriteFile(file, []byte(must(age.GenerateX25519Identity()).String()), 0o600))
	return file
}

// restoreInto restores p for a node with a bucket, and returns that node without starting it.
func restoreInto(t *testing.T, r Repository, p *Point, bucket, identity string) (*testNode, Restored, error) {
	n, _ := tieredNode(t, bucket)
	n.config.DataDir, n.config.TierIdentityFile = filepath.Join(t.TempDir(), "data"), identity
	r.Tier = must(tier.Open(bucket, identity))
	done, err := r.Restore(t.Context(), p, RestoreOptions{Dir: n.config.DataDir, Log: slog.New(slog.DiscardHandler)})
	return n, done, err
}

// The cluster, its bucket and the identity of that are lost. The machine that takes the backups has no key at all.
func TestColdEntriesOutliveBucket(t *testing.T) {
	t.Parallel()
	ctx, bucket, store, key := t.Context(), t.TempDir(), directory(t.TempDir()), must(age.GenerateX25519Identity())
	n, source := tieredNode(t, bucket)
	n.config.TierIdentityFile = identityFile(t)
	c := n.start()
	addRandomCold(t, c, "a", 25)
	addRandomCold(t, c, "b", 2)
	want := entriesOf(c, "a")
	r := must(Init(ctx, store, []string{key.Recipient().String()}))
	first := must(r.Create(ctx, source))
	copies := copiesIn(t, store)

	must(c.Do("DEL", "b"))
	eventually(t, "the segment of b is garbage", func() bool { return must(c.Tier()).Garbage > 0 })
	must(0, store.Delete(ctx, copies[0]))
	if err := r.Verify(ctx, first.point()); !errors.Is(err, ErrDamaged) {
		t.Errorf("with a missing copy: %v", err)
	}
	must(0, store.Put(ctx, copies[0], []byte("cut short")))
	second := must(r.Create(ctx, source))
	if second.NewBytes > coldFileBytes+64<<10 {
		t.Errorf("the second backup has %d new bytes, and only one file was lost", second.NewBytes)
	}
	must(r.Prune(ctx, []string{first.ID}))
	if left := copiesIn(t, store); len(must(r.listCold(ctx))) != int(must(c.Tier()).Nodes[0].ColdSegments) || len(left) >= len(copies) {
		t.Errorf("a prune has left %q of %q", left, copies)
	}
	n.stop()
	must(0, os.RemoveAll(bucket))

	p := must(r.Find(ctx, "latest"))
	must(0, r.Verify(ctx, p))
	r.Identities = []age.Identity{key}
	must(0, r.VerifyDeep(ctx, p))
	kept := copiesIn(t, store)[0]
	sound := must(store.Get(ctx, kept))
	must(0, os.WriteFile(store.path(kept), damages(sound)["flipped"], 0o600))
	if err := r.Verify(ctx, p); !errors.Is(err, ErrDamaged) {
		t.Errorf("with a flipped bit in a copy: %v", err)
	}
	must(0, os.WriteFile(store.path(kept), sound, 0o600))
	if _, _, err := restoreInto(t, *r, p, t.TempDir(), ""); !errors.Is(err, errWouldDecrypt) {
		t.Errorf("a restore into a bucket without an identity: %v", err)
	}
	restored, done, err := restoreInto(t, *r, p, t.TempDir(), identityFile(t))
	if err != nil || !done.NewBucket || done.Objects.Written != done.Objects.Needed {
		t.Fatalf("%+v, %v", done, err)
	}
	if got := entriesOf(restored.start(), "a"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	file := store.path(copiesIn(t, store)[0])
	flipped := must(os.ReadFile(file))
	flipped[len(flipped)/2] ^= 1
	must(0, os.WriteFile(file, flipped, 0o600))
	if err := r.VerifyDeep(ctx, p); !errors.Is(err, ErrDamaged) {
		t.Errorf("with a flipped bit: %v", err)
	}
}

// A stream becomes cold and is deleted after the only backup, which is older than the first segment of the cluster.
func TestArchiveHasColdEntries(t *testing.T) {
	t.Parallel()
	ctx, bucket, store := t.Context(), t.TempDir(), directory(t.TempDir())
	n, source := tieredNode(t, bucket)
	c, r := n.start(), must(Init(ctx, store, nil))
	archiving, stop := context.WithCancel(ctx)
	var archiver sync.WaitGroup
	archiver.Go(func() {
		_ = r.Archive(archiving, source, Archive{Every: 50 * time.Millisecond, BackupEvery: time.Hour, Log: slog.New(slog.DiscardHandler)})
	})
	defer archiver.Wait()
	defer stop()
	reaches := func(at time.Time) {
		eventually(t, "the archive reaches "+at.String(), func() bool {
			p, err := r.Find(ctx, "latest")
			return err == nil && p.Time.After(at)
		})
	}
	reaches(time.Time{})
	addRandomCold(t, c, "a", 3)
	want, at := entriesOf(c, "a"), add(c, "b")
	time.Sleep(time.Until(at.Add(2 * time.Millisecond)))
	must(c.Do("DEL", "a"))
	reaches(add(c, "b"))
	must(r.Create(ctx, source))
	must(r.Prune(ctx, nil))
	stop()
	archiver.Wait()
	n.stop()
	must(0, os.RemoveAll(bucket))

	p := must(r.Find(ctx, at.Format(time.RFC3339Nano)))
	must(0, errors.Join(r.Verify(ctx, p), r.VerifyDeep(ctx, p)))
	restored, _, err := restoreInto(t, *r, p, t.TempDir(), "")
	must(0, err)
	if got := entriesOf(restored.start(), "a"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A segment of the archive does not wait for a bucket that is away, and gets its objects once that is back.
func TestArchiveCopiesAfterOutage(t *testing.T) {
	t.Parallel()
	ctx, bucket, store := t.Context(), filepath.Join(t.TempDir(), "bucket"), directory(t.TempDir())
	n, source := tieredNode(t, bucket)
	c, r := n.start(), must(Init(ctx, store, nil))
	var base *run
	must(r.create(ctx, source, func(b *run) { base, b.m.Archived = b, true }))
	next := func() Segment {
		add(c, "b")
		cluster := must(base.clusterTime(ctx))
		return must(base.nextSegment(ctx, cluster, cluster.nowMS, false))
	}
	addRandomCold(t, c, "a", 1)
	withCommit := next()
	base.coldPatience = 100 * time.Millisecond
	must(0, os.Rename(bucket, bucket+".away"))
	segments := make(chan Segment)
	var publisher sync.WaitGroup
	publisher.Go(func() { base.publishSegments(ctx, Archive{Log: slog.New(slog.DiscardHandler)}, segments) })
	segments <- withCommit
	segments <- next()
	if err := r.Verify(ctx, must(r.Find(ctx, "latest"))); !errors.Is(err, ErrColdUnsure) {
		t.Errorf("during the outage: %v", err)
	}
	must(0, os.Rename(bucket+".away", bucket))
	eventually(t, "the object is copied", func() bool {
		segments <- next()
		return r.Verify(ctx, must(r.Find(ctx, "latest"))) == nil
	})
	close(segments)
	publisher.Wait()
	must(0, r.VerifyDeep(ctx, must(r.Find(ctx, "latest"))))
}

func TestUncopiedObjectsAreBounded(t *testing.T) {
	const fit = 1024
	var left uncopied
	object := cold.Segment{Rows: make([]cold.Row, maxUncopiedBlocks/fit)}
	for range fit + 1 {
		left.push(object)
	}
	if len(left.objects) != fit || left.push(object) {
		t.Fatalf("%d objects wait, want %d", len(left.objects), fit)
	}
	if !left.push(left.pop()) {
		t.Error("an object whose copy has failed again has lost its place")
	}
}

// One block is damaged in the bucket. The backup has the others, and a later one mends it once the object is back.
func TestBackupOfDamagedSegment(t *testing.T) {
	t.Parallel()
	ctx, bucket := t.Context(), t.TempDir()
	n, source := tieredNode(t, bucket)
	c := n.start()
	addRandomCold(t, c, "a", 8)
	objects := must(filepath.Glob(filepath.Join(bucket, strings.Repeat("?", 40), "*")))
	object := slices.MaxFunc(objects, func(a, b string) int { return int(must(os.Stat(a)).Size() - must(os.Stat(b)).Size()) })
	sound := must(os.ReadFile(object))
	damaged := slices.Clone(sound)
	damaged[len(damaged)/2] ^= 1
	must(0, os.WriteFile(object, damaged, 0o600))
	r := must(Init(ctx, directory(t.TempDir()), nil))
	p := must(r.Create(ctx, source)).point()
	if err := r.VerifyDeep(ctx, p); p.HasCold() || !errors.Is(err, ErrColdUnsure) {
		t.Errorf("%+v, %v", p.Backup.Cold, err)
	}
	newBucket := t.TempDir()
	for range 2 { // the second restore finds the object of the first
		if _, done, err := restoreInto(t, *r, p, newBucket, ""); err != nil || done.Objects.Missing != 1 {
			t.Errorf("%+v, %v", done, err)
		}
	}

	must(0, os.WriteFile(object, sound, 0o600))
	if later := must(r.Create(ctx, source)); !later.point().HasCold() || later.NewBytes > 2*cold.BlockBytes {
		t.Errorf("%+v with %d new bytes", later.Cold, later.NewBytes)
	}
	must(0, errors.Join(r.Verify(ctx, p), r.VerifyDeep(ctx, p)))

	// Beside the running cluster, a restore writes only what the bucket has lost.
	must(0, os.Remove(object))
	_, done, err := restoreInto(t, *r, p, bucket, "")
	if err != nil || done.NewBucket || done.Objects.Written != 1 || !slices.Equal(must(os.ReadFile(object)), sound) {
		t.Errorf("%+v, %v", done, err)
	}
}

// An object vanishes before the archive has copied it. That looks like a refused commit, but the state needs the object.
func TestArchiveOfVanishedSegment(t *testing.T) {
	t.Parallel()
	ctx, bucket := t.Context(), t.TempDir()
	n, source := tieredNode(t, bucket)
	c, r := n.start(), must(Init(ctx, directory(t.TempDir()), nil))
	addRandomCold(t, c, "earlier", 1)
	var base *run
	must(r.create(ctx, source, func(b *run) { base, b.m.Archived = b, true }))
	publish := func(n int) *Point {
		add(c, "b")
		cluster := must(base.clusterTime(ctx))
		s := must(base.nextSegment(ctx, cluster, cluster.nowMS, false))
		must(base.publishSegment(ctx, n, &s, nil))
		return must(r.Find(ctx, "latest"))
	}
	addRandomCold(t, c, "a", 1)
	for _, object := range must(filepath.Glob(filepath.Join(bucket, strings.Repeat("?", 40), "*"))) {
		must(0, os.Remove(object))
	}
	if err := r.Verify(ctx, publish(1)); !errors.Is(err, ErrColdUnsure) || !strings.Contains(err.Error(), "the bucket did not have") {
		t.Errorf("while the stream needs the object: %v", err)
	}
	must(c.Do("DEL", "a"))
	must(0, r.Verify(ctx, publish(2)))
}

func TestEncryptedBucketNeedsEncryptedRepository(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), directory(t.TempDir())
	n, source := tieredNode(t, t.TempDir())
	n.config.TierIdentityFile = identityFile(t)
	addRandomCold(t, n.start(), "a", 1)
	m := must(must(Init(ctx, store, nil)).Create(ctx, source))
	if copies := copiesIn(t, store); len(copies) > 0 || m.Cold.Lacks != errPlainRepository.Error() {
		t.Errorf("the repository has %q, and lacks cold entries because %q", copies, m.Cold.Lacks)
	}
}
