package disk

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// plainVacuum returns options without a limit, under which the heads of streams are harmless.
func plainVacuum() VacuumOptions {
	return VacuumOptions{
		Spend: func(uint64) {}, Report: func(string, uint64, uint64) {},
		Harmless: func(key []byte) bool { return bytes.Contains(key, []byte("stream-")) },
	}
}

func mustVacuum(t *testing.T, db *DB) (rewritten uint64) {
	t.Helper()
	rewritten, err := db.Vacuum(t.Context(), plainVacuum())
	must(t, err)
	return rewritten
}

// noise returns bytes that no compression shortens, so that a search of the files finds them.
func noise(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// filesWith returns the names of the files of db that have some bytes.
func filesWith(t *testing.T, db *DB, secret []byte) (found []string) {
	t.Helper()
	names, err := db.files.List(db.dir)
	must(t, err)
	for _, name := range names {
		f, err := db.files.Open(db.files.PathJoin(db.dir, name))
		if err != nil {
			continue // it was deleted meanwhile
		}
		b, _ := io.ReadAll(f)
		f.Close()
		if bytes.Contains(b, secret) {
			found = append(found, name)
		}
	}
	return found
}

// wantNoGarbage asks Pebble, from which compression hides nothing.
func wantNoGarbage(t *testing.T, db *DB) {
	t.Helper()
	stats, err := db.ScanStatistics(t.Context(), []byte{0}, []byte{0xFF}, pebble.ScanStatisticsOptions{})
	must(t, err)
	all, m := stats.Accumulated, db.Metrics()
	tombstones := all.KindsCount[pebble.InternalKeyKindDelete] + all.KindsCount[pebble.InternalKeyKindRangeDelete]
	if all.SnapshotPinnedKeys > 0 || tombstones > 0 || m.BlobFiles.ValueSize != m.BlobFiles.ReferencedValueSize || m.NumVirtual() > 0 {
		t.Errorf("%d old values, %d tombstones, %d of %d separated bytes in use, %d virtual tables",
			all.SnapshotPinnedKeys, tombstones, m.BlobFiles.ReferencedValueSize, m.BlobFiles.ValueSize, m.NumVirtual())
	}
}

// openLayered returns a database whose tables are small, and whose flushes do not go straight to the lowest level.
func openLayered(t *testing.T) *DB {
	db, err := Open("db", Options{FS: vfs.NewMem(), NoWAL: true, MemTableBytes: 4 << 20, Tune: func(p *pebble.Options) {
		p.LBaseMaxBytes = 256 << 10
		for i := range p.TargetFileSizes {
			p.TargetFileSizes[i] = 64 << 10
		}
	}})
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, db.SeparateValues())
	return db
}

// fillLowest writes 4,000 entries, of which every fourth goes to a blob file, and brings them to the lowest level.
func fillLowest(t *testing.T, db *DB) {
	for id := range uint64(4000) {
		must(t, db.Set(entryKey(1, id), noise([]int{1000, 300, 300, 300}[id%4]), pebble.NoSync))
	}
	must(t, db.Compact(t.Context(), []byte{0}, []byte{0xFF}, false))
}

// TestVacuum hides a secret in each way in which Pebble keeps deleted data. Afterwards no file has it, and most files are the same.
func TestVacuum(t *testing.T) {
	place := append(entryKey(1, 2000), 0)
	named := func(secret []byte) []byte { return slices.Concat(place, secret) }
	inValue := func(size int) func([]byte) ([]byte, []byte) {
		return func(secret []byte) ([]byte, []byte) { return place, slices.Concat(noise(size), secret) }
	}
	inKey := func(secret []byte) ([]byte, []byte) { return named(secret), nil }
	del := func(db *DB, key []byte) error { return db.Delete(key, pebble.NoSync) }
	for name, c := range map[string]struct {
		pair   func(secret []byte) (key, value []byte)
		remove func(db *DB, key []byte) error
	}{
		"value in a table":     {inValue(10), del},
		"value in a blob file": {inValue(1000), del},
		"key":                  {inKey, del},
		"overwritten":          {inValue(1000), func(db *DB, key []byte) error { return db.Set(key, nil, pebble.NoSync) }},
		"range":                {inKey, func(db *DB, key []byte) error { return db.DeleteRange(key, spanOf(key).hi, pebble.NoSync) }},
		"excised": {inValue(1000), func(db *DB, key []byte) error {
			return db.Excise(context.Background(), pebble.KeyRange{Start: key, End: spanOf(key).hi})
		}},
		"kept for a view": {inValue(10), func(db *DB, key []byte) error {
			view := db.NewSnapshot()
			return errors.Join(db.Set(key, nil, pebble.NoSync), db.Compact(context.Background(), key, spanOf(key).hi, false), view.Close())
		}},
		"border of a deletion of range keys": {inKey, func(db *DB, key []byte) error {
			err := del(db, key)
			view := db.NewSnapshot()
			return errors.Join(err, db.RangeKeyDelete(key, spanOf(key).hi, pebble.NoSync), db.Compact(context.Background(), key, spanOf(key).hi, false), view.Close())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			db, secret := openLayered(t), noise(24)
			key, value := c.pair(secret)
			must(t, db.Set(key, value, pebble.NoSync))
			fillLowest(t, db)
			// The table with the deletion spans all others.
			must(t, errors.Join(db.Set([]byte("\x00\x01stream-first"), nil, pebble.NoSync), db.Set([]byte("\x7fstream-last"), nil, pebble.NoSync)))
			must(t, c.remove(db, key))
			must(t, db.Flush())
			if filesWith(t, db, secret) == nil {
				t.Fatal("no file has the secret")
			}
			var before []string
			must(t, db.withLayout(func(l *layout) error { before = l.newestFirst(); return nil }))
			mustVacuum(t, db)
			if left := filesWith(t, db, secret); left != nil {
				t.Errorf("the secret is in %v", left)
			}
			wantNoGarbage(t, db)
			after, err := db.dataFiles()
			must(t, err)
			gone := slices.DeleteFunc(slices.Clone(before), func(name string) bool { return after[name] })
			if len(gone) > len(before)/10 {
				t.Errorf("%d of %d files were replaced: %v", len(gone), len(before), gone)
			}
			if got := len(contentOf(t, db)); got < 4002 {
				t.Errorf("%d keys are left", got)
			}
			must(t, db.Set([]byte("\x00\x01stream-first"), []byte("harmless"), pebble.NoSync))
			if rewritten := mustVacuum(t, db); rewritten > 0 {
				t.Errorf("a repeat has rewritten %d bytes", rewritten)
			}
		})
	}
}

// The manifest keeps the borders of tables that are gone, also in a database that is empty by now.
func TestVacuumRenewsManifest(t *testing.T) {
	db, secret := openLayered(t), []byte(rand.Text())
	for range 3 {
		must(t, errors.Join(db.Set(secret, nil, pebble.NoSync), db.Flush(), db.Delete(secret, pebble.NoSync)))
		if !slices.ContainsFunc(filesWith(t, db, secret), func(name string) bool { return strings.HasPrefix(name, "MANIFEST") }) {
			t.Fatal("the manifest lacks the key")
		}
		mustVacuum(t, db)
		if left := filesWith(t, db, secret); left != nil {
			t.Fatalf("the key is in %v", left)
		}
	}
}

// A vacuum does not end while a view or an iterator keeps deleted data.
func TestVacuumWaitsForReaders(t *testing.T) {
	for stage, open := range map[string]func(*DB) io.Closer{
		"long read": func(db *DB) io.Closer { return db.NewSnapshot() },
		"old files": func(db *DB) io.Closer { it, _ := db.NewIter(nil); return it },
	} {
		db, secret := openLayered(t), noise(24)
		must(t, errors.Join(db.Set([]byte("key"), secret, pebble.NoSync), db.Flush()))
		reader, reports, o := open(db), 0, plainVacuum()
		must(t, db.Delete([]byte("key"), pebble.NoSync))
		o.Report = func(now string, _, _ uint64) {
			if !strings.Contains(now, stage) {
				return
			}
			if reports++; reports == 3 {
				must(t, reader.Close())
			}
		}
		_, err := db.Vacuum(t.Context(), o)
		if left := filesWith(t, db, secret); err != nil || reports < 3 || left != nil {
			t.Fatalf("%s: %v after %d reports, and the secret is in %v", stage, err, reports, left)
		}
	}
}

// Pebble recycles its WALs. The database must also open again after the vacuum has replaced them and its manifest.
func TestVacuumReplacesWALs(t *testing.T) {
	o, secret := Options{FS: vfs.NewMem(), Synced: true, MemTableBytes: 1 << 20}, noise(24)
	db, err := Open("db", o)
	must(t, err)
	for range 4 {
		must(t, errors.Join(db.Set([]byte("key"), slices.Concat(noise(100<<10), secret), pebble.Sync), db.Flush()))
	}
	must(t, db.Set([]byte("key"), []byte("new"), pebble.Sync))
	mustVacuum(t, db)
	if left := filesWith(t, db, secret); left != nil {
		t.Errorf("the secret is in %v", left)
	}
	must(t, errors.Join(db.Set([]byte("later"), nil, pebble.Sync), db.Close()))
	db, err = Open("db", o)
	must(t, err)
	if got := contentOf(t, db); len(got) != 2 {
		t.Errorf("the database has %q", got)
	}
	must(t, db.Close())
}

// A vacuum ends although each of its pauses brings new garbage, and removes all that was deleted before it.
func TestVacuumUnderWrites(t *testing.T) {
	db, secret, o := openLayered(t), noise(24), plainVacuum()
	fillLowest(t, db)
	for id := uint64(0); id < 4000; id += 400 {
		must(t, db.Set(entryKey(1, id), slices.Concat(noise(1000), secret), pebble.NoSync))
	}
	must(t, db.Compact(t.Context(), []byte{0}, []byte{0xFF}, false))
	for id := uint64(0); id < 4000; id += 400 {
		must(t, db.Delete(entryKey(1, id), pebble.NoSync))
	}
	next := uint64(0)
	o.Spend = func(uint64) {
		next += 400
		must(t, errors.Join(db.Set(entryKey(1, next%4000), noise(1000), pebble.NoSync), db.Delete(entryKey(1, (next*7+4)%4000), pebble.NoSync)))
	}
	_, err := db.Vacuum(t.Context(), o)
	if left := filesWith(t, db, secret); err != nil || left != nil {
		t.Errorf("%v, and the secret is in %v", err, left)
	}
}

// Each pause dirties more blob files than the first batch has, and all have a larger share of garbage than the one with the secret.
func TestVacuumReachesColdBlobFile(t *testing.T) {
	db, secret, o := openLayered(t), noise(24), plainVacuum()
	must(t, db.Set(entryKey(1, 2001), slices.Concat(noise(1000), secret), pebble.NoSync))
	must(t, db.Set(entryKey(1, 2002), noise(20_000), pebble.NoSync))
	must(t, errors.Join(db.Flush(), db.Delete(entryKey(1, 2001), pebble.NoSync)))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	rounds, id := 0, uint64(0)
	o.Report = func(stage string, _, _ uint64) {
		if stage != "rewriting blob files" {
			return
		}
		if rounds++; rounds > 12 {
			cancel()
		}
		for range 2 * minBlobBatch {
			id += 2
			kept, deleted := entryKey(2, id), entryKey(2, id+1)
			must(t, errors.Join(db.Set(kept, noise(1000), pebble.NoSync), db.Set(deleted, noise(1000), pebble.NoSync), db.Flush()))
			must(t, errors.Join(db.Delete(deleted, pebble.NoSync), db.Compact(t.Context(), kept, spanOf(deleted).hi, false)))
		}
	}
	_, err := db.Vacuum(ctx, o)
	if left := filesWith(t, db, secret); err != nil || left != nil || rounds < 2 {
		t.Errorf("%v after %d rounds, and the secret is in %v", err, rounds, left)
	}
}

// A batch that Pebble does not get through is not raised, and only idle rounds in a row end the vacuum.
func TestBlobPaceGivesUp(t *testing.T) {
	p := blobPace{batch: minBlobBatch}
	for round := 1; round < 2*maxIdleRounds; round++ {
		must(t, p.note(round == maxIdleRounds, false))
	}
	if err := p.note(false, false); !errors.Is(err, errBlobsStarved) || p.batch != minBlobBatch {
		t.Errorf("%v, with a batch of %d", err, p.batch)
	}
}
