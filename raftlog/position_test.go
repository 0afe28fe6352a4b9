package raftlog

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/format/logpos"
)

// foundIn returns the position that a start finds in fs.
func foundIn(t *testing.T, fs vfs.FS) logpos.Position {
	t.Helper()
	db := mustOpen(t, fs, Options{})
	defer closeDB(t, db)
	if !db.Position().Covers(db.Found()) {
		t.Errorf("position %v is below the found %v", db.Position(), db.Found())
	}
	return db.Found()
}

// TestPosition takes a crash clone after each step. It covers the positions up to its step, and none of a later one.
func TestPosition(t *testing.T) {
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	o := Options{Segments: true, MemTableBytes: 64 << 10}
	db := mustOpen(t, mem, o)
	var before logpos.Position // found after the step before
	for step := uint64(1); step <= 40; step++ {
		switch was := db.Position(); {
		case step%10 == 0:
			closeDB(t, db)
			db = mustOpen(t, mem, o)
			if !db.Found().Covers(was) {
				t.Fatalf("step %d: found %v after a close at %v", step, db.Found(), was)
			}
			before = db.Found()
			fallthrough
		case step%3 == 0:
			setVote(t, db.Store(1), step, "a")
		default:
			logs := commands(step, step, 1)
			logs[0].Data = make([]byte, rng.IntN(40<<10))
			storeLogs(t, db.Store(1), logs)
		}
		now := db.Position()
		if before.Covers(now) {
			t.Fatalf("step %d: a disk that has lost it is at %v, which covers %v", step, before, now)
		}
		before = foundIn(t, mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng}))
		if !before.Covers(now) {
			t.Fatalf("step %d: found %v after a crash at %v", step, before, now)
		}
	}
	closeDB(t, db)
}

// TestPositionOutlivesSegments drops the newest segment, as a start does whose records are all deleted.
func TestPositionOutlivesSegments(t *testing.T) {
	mem := vfs.NewMem()
	db := mustOpen(t, mem, Options{Segments: true})
	storeLogs(t, db.Store(1), commands(1, 5, 1))
	reached := db.Position()
	closeDB(t, db)
	db = mustOpen(t, mem, Options{})
	deleteRange(t, db.Store(1), 1, 5)
	db.segments.Tidy(time.Now())
	if n := db.Metrics().SegmentBytes; n != 0 {
		t.Fatalf("%d bytes of segments are left", n)
	}
	closeDB(t, db)
	if found := foundIn(t, mem); !found.Covers(reached) {
		t.Errorf("found %v after %v", found, reached)
	}
}
