package shard

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/protocol/call"
	"millrace/shard/internal/votes"
)

func TestHolds(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	away, running, copying := need{absent: true}, need{}, need{copying: true}
	for _, tc := range []struct {
		name string
		holdFacts
		want bool
	}{
		{"away, and a copy is larger", holdFacts{need: away, records: 1000, bytes: 30 * gib, stateBytes: 32 * gib}, true},
		{"away, and a copy is smaller", holdFacts{need: away, records: 1000, bytes: 100 * mib, stateBytes: 90 * mib}, false},
		{"away, and tiny records take longer than a copy", holdFacts{need: away, records: 1 << 20, bytes: 100 * mib, stateBytes: 200 * mib}, false},
		{"running, beside a small state", holdFacts{need: running, records: 1000, bytes: 500 * mib}, true},
		{"running, and too slow", holdFacts{need: running, records: 1000, bytes: 600 * mib}, false},
		{"running, and as far behind as its copy has left it", holdFacts{graceBytes: 3 * gib, records: 1000, bytes: 3 * gib, stateBytes: gib}, true},
		{"copying, however long that takes", holdFacts{need: copying, records: 1 << 30, bytes: 50 * gib, stateBytes: gib}, true},
		{"a tight disk has room for an ordinary log", holdFacts{need: copying, records: 1000, bytes: 60 * mib, tight: true}, true},
		{"but not for one that is away", holdFacts{need: away, records: 1000, bytes: 60 * mib, stateBytes: gib, tight: true}, false},
		{"and not for more", holdFacts{need: copying, records: 1000, bytes: 70 * mib, stateBytes: gib, tight: true}, false},
		{"a nearly full disk", holdFacts{need: copying, records: 1, bytes: 1, stateBytes: gib, tight: true, scarce: true}, false},
	} {
		if got := new(Limits{}.withDefaults()).holds(tc.holdFacts); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

// rangeLog is a log of which only the ends are known. Each record takes 1 MiB.
type rangeLog struct {
	LogStore
	first, last uint64
}

func (l *rangeLog) FirstIndex() (uint64, error) { return l.first, nil }
func (l *rangeLog) LastIndex() (uint64, error)  { return l.last, nil }
func (l *rangeLog) Bytes(lo, hi uint64) int64   { return int64(hi+1-lo) << 20 }

func (l *rangeLog) DeleteRange(lo, hi uint64) error {
	if hi >= l.last {
		l.last = lo - 1
	} else {
		l.first = hi + 1
	}
	return nil
}

// testedLog is a watchedLog on a rangeLog.
type testedLog struct {
	*watchedLog
	below    *rangeLog
	nodes    []string // of the other replicas
	stateMiB int64
	tight    bool
}

func newTestedLog(l Limits) *testedLog {
	w := &testedLog{below: &rangeLog{first: 1}}
	cfg := &Config{Log: w.below, Limits: l.withDefaults(), Tight: func() bool { return w.tight }, Scarce: func() bool { return false }}
	needs := &retention{cfg: cfg, nodes: func() []string { return w.nodes }, stateBytes: func() int64 { return w.stateMiB << 20 }, replicas: map[string]need{}}
	w.watchedLog = &watchedLog{LogStore: w.below, limits: &cfg.Limits, watch: newStopwatch(), needs: needs}
	return w
}

// write appends records with size bytes of data.
func (w *testedLog) write(records uint64, size int) {
	data := make([]byte, size)
	for range records {
		w.below.last++
		w.account([]*raft.Log{{Index: w.below.last, Data: data}})
	}
}

// grow writes records of 1 MiB, and lets Raft truncate.
func (w *testedLog) grow(t *testing.T, records uint64) {
	t.Helper()
	w.write(records, 1<<20)
	if err := w.DeleteRange(w.below.first, w.below.last-minTrailing); err != nil {
		t.Fatal(err)
	}
}

// review lets the replicas with these applied indexes answer a survey, and no others.
func (w *testedLog) review(t *testing.T, applied map[string]uint64) {
	t.Helper()
	var s votes.Survey
	for node, index := range applied {
		s.Answers = append(s.Answers, votes.Answer{Node: node, Hosted: true, Applied: index})
	}
	w.needs.learn(s)
	if err := w.releaseForReview(); err != nil {
		t.Fatal(err)
	}
}

func (w *testedLog) begins(t *testing.T, what string, first uint64) {
	t.Helper()
	if w.below.first != first {
		t.Errorf("%s: the log begins at %d, want %d", what, w.below.first, first)
	}
}

func TestLogIsHeldForAbsentReplica(t *testing.T) {
	w := newTestedLog(Limits{})
	w.nodes, w.stateMiB = []string{"b", "c"}, 2000
	w.grow(t, 100)
	w.begins(t, "nothing is known of the others", 1)
	w.review(t, map[string]uint64{"b": 100, "c": 50})
	w.begins(t, "one lags", 50)
	w.review(t, map[string]uint64{"b": 100})
	w.grow(t, 1900)
	w.review(t, map[string]uint64{"b": 2000})
	w.begins(t, "it is away", 50)
	if records, bytes := w.held(); records != 2000-minTrailing-49 || bytes != int64(records)<<20 || len(w.segments) > minTrailing || w.full() {
		t.Errorf("%d records with %d bytes are held, and %d are in the account", records, bytes, len(w.segments))
	}
	w.review(t, map[string]uint64{"b": 2000, "c": 700})
	w.begins(t, "it catches up", 700)
	w.review(t, map[string]uint64{"b": 2000})
	w.grow(t, 800)
	w.review(t, map[string]uint64{"b": 2800})
	w.begins(t, "it has missed more than a copy has", 2801-minTrailing)
	w.grow(t, 100)
	w.review(t, map[string]uint64{"b": 2900})
	w.begins(t, "later records are of no use to it", 2901-minTrailing)
	w.review(t, map[string]uint64{"b": 2900, "c": 700})
	w.grow(t, 100)
	w.review(t, map[string]uint64{"b": 3000, "c": 700})
	w.begins(t, "it is back, and another replica copies it", 2901-minTrailing)
	w.tight = true
	w.review(t, map[string]uint64{"b": 3000, "c": 700})
	w.begins(t, "the disk needs the room", 3001-minTrailing)
	w.tight, w.nodes = false, []string{"b"}
	w.grow(t, 100)
	w.review(t, map[string]uint64{"b": 3100})
	w.begins(t, "it was removed", 3101-minTrailing)
}

// The records that are written during a copy stay until the replica has them, even if they are more than the shard.
func TestLogIsHeldForCopy(t *testing.T) {
	w := newTestedLog(Limits{})
	w.stateMiB = 100
	w.grow(t, 100)
	w.nodes = []string{"b"}
	end := w.needs.beginCopy("b", 100)
	w.grow(t, 3000)
	w.review(t, nil)
	w.begins(t, "during the copy", 100)
	end(true)
	w.grow(t, 50)
	w.review(t, map[string]uint64{"b": 0}) // an answer from before the end
	w.begins(t, "after the copy", 100)
	w.review(t, map[string]uint64{"b": 2150})
	w.begins(t, "it catches up", 2150)
	w.grow(t, 150)
	w.begins(t, "it falls behind again", 3301-minTrailing)
}

// A long log that a start finds goes when the others are up to date, without any write.
func TestHeldLogAfterStart(t *testing.T) {
	for marker, first := range map[uint64]uint64{50: 1, 1000: 1001 - minTrailing} {
		w := newTestedLog(Limits{})
		w.nodes, w.stateMiB, w.below.last = []string{"b"}, 2000, marker
		if err := w.adopt(marker); err != nil {
			t.Fatal(err)
		}
		w.review(t, nil)
		w.begins(t, "b is away", 1)
		w.review(t, map[string]uint64{"b": marker})
		w.begins(t, "b is up to date", first)
	}
}

// A log below its bound is truncated once it has ceased to grow, unless a backup needs its records.
func TestQuietLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Limits{}.withDefaults()
		w := newTestedLog(l)
		want := func(what string, after time.Duration, quiet bool) {
			t.Helper()
			if time.Sleep(after); w.quiet() != quiet {
				t.Errorf("%s: quiet is %v", what, !quiet)
			}
		}
		const last = 48
		for range last {
			w.write(1, 1<<20)
			want("it grows", quietAfter/2, false)
		}
		want("it has ceased to grow", quietAfter/2, true)
		want("a snapshot has just failed", quietAfter/2, false)
		w.backedUp(1)
		want("an archive is away", backupPatience/2, false)
		want("it has not come back", backupPatience/2, true)
		w.backedUp(last)
		want("an archive has all records", quietAfter, true)
		if err := w.DeleteRange(1, last-w.trailing()); err != nil {
			t.Fatal(err)
		}
		if _, bytes := w.size(); bytes != l.TrailingBytes {
			t.Errorf("%d bytes are left, want %d", bytes, l.TrailingBytes)
		}
		want("it is truncated", quietAfter, false)
	})
}

// After a start the log's size is known as before. Otherwise it would be truncated only
// by a process that itself writes as much as the bound.
func TestLogIsCountedAtStart(t *testing.T) { onFakeClock(t, testLogIsCountedAtStart) }

func testLogIsCountedAtStart(t *testing.T) {
	const bound = 100
	c := newTestCluster(t, "a")
	c.tune = smallLogs(bound)
	c.startAll()
	c.fill(30, 10)
	before := c.leader().shard.Status().LogRecords
	c.stop("a")
	c.start("a")
	if got := c.leader().shard.Status().LogRecords; before < 30 || got < before {
		t.Errorf("%d records counted after the start, %d before", got, before)
	}
	for range 4 {
		c.fill(30, 10)
		c.stop("a")
		c.start("a")
	}
	c.truncated("a", 1)
	// A stop may have cut each earlier snapshot short. Then the truncation is under way now.
	l := c.leader()
	c.eventually("the count is within the bound", func() bool { return l.shard.Status().LogRecords <= bound })
	c.fill(5, 10)
}

// A log that was truncated as far as Raft goes is not full. Otherwise an idle shard would take
// one snapshot after another.
func TestTruncatedLogIsNotFull(t *testing.T) {
	for _, tc := range []struct {
		name           string
		bound, written uint64 // records
		size           int    // of each record
	}{
		{"a bound below one segment", 100, 164, 10},
		{"a bound of one segment", segmentRecords, segmentRecords, 10},
		{"many segments", 1000, 1000, 10},
		{"the largest records", 65536, minTrailing + 1, call.MaxBytes},
		{"the largest records and the least bound", 64, minTrailing + 1, call.MaxBytes + 100},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := Limits{LogRecords: tc.bound, TrailingRecords: tc.bound / 4}.withDefaults()
			w := newTestedLog(l)
			first, last := uint64(1), uint64(0)
			for range 3 {
				w.write(tc.written, tc.size)
				last += tc.written
				if !w.full() {
					t.Fatalf("the log from %d to %d is not full", first, last)
				}
				kept := max(minTrailing, w.trailing())
				if err := w.DeleteRange(first, last-kept); err != nil {
					t.Fatal(err)
				}
				first = last - kept + 1
				w.marked(last)
				if records, _ := w.size(); records != kept || w.full() {
					t.Fatalf("the log from %d to %d: %d records counted, full: %v", first, last, records, w.full())
				}
			}
		})
	}
}

// A replica that had to delete the end of its log may lead later. Then it keeps what a backup needs from before that place.
func TestDeletedTailLeavesNoGap(t *testing.T) {
	w := newTestedLog(Limits{LogRecords: 1000, TrailingRecords: 1})
	w.stateMiB = 1000
	w.write(500, 1)
	w.write(2, call.MaxBytes)
	if err := w.DeleteRange(491, 502); err != nil {
		t.Fatal(err)
	}
	if records, bytes := w.size(); records != 490 || bytes > 490+segmentBytes {
		t.Errorf("%d records and %d bytes counted, want 490 of one byte", records, bytes)
	}
	w.write(510, 1)
	w.needs.pin(300)
	if err := w.DeleteRange(1, 990); err != nil {
		t.Fatal(err)
	}
	w.begins(t, "a backup is at 300", 300)
}

// A snapshot that travels for longer than it takes to fill the log is the last one,
// because the records written meanwhile are still there.
func TestOneSnapshotIsEnough(t *testing.T) { onFakeClock(t, testOneSnapshotIsEnough) }

func testOneSnapshotIsEnough(t *testing.T) {
	const records = 60
	c := newTestCluster(t, "a", "b", "c")
	c.tune = func(id string, cfg *Config) {
		smallLogs(records)(id, cfg)
		cfg.Limits.HeldRecords = records
	}
	c.startAll()
	away := c.others(c.leader().id)[0]
	rest := c.others(away)
	c.net.isolate(away, c.ids, true, true)
	c.fill(200, 50, rest...)
	c.truncated(c.leader(rest...).id, c.nodes[away].shard.Probe().LastIndex)

	sent := make(chan struct{}, 8)
	arrive := make(chan struct{})
	c.net.mu.Lock()
	c.net.onInstall = func(_ string, _ *raft.InstallSnapshotRequest, data io.Reader) (io.Reader, error) {
		sent <- struct{}{}
		<-arrive
		return data, nil
	}
	c.net.mu.Unlock()
	c.net.isolate(away, c.ids, false, true)
	<-sent
	term := c.leader(rest...).shard.Status().Term
	c.fill(20*records, 50, rest...)
	close(arrive)
	c.converge()
	if n := len(sent); n > 0 || c.nodes[away].shard.Status().SnapshotsStaged != 1 {
		t.Errorf("%d snapshots more were sent, %d received, in the terms %d to %d", n, c.nodes[away].shard.Status().SnapshotsStaged, term, c.leader().shard.Status().Term)
	}
	l := c.leader()
	c.eventually("the log is truncated again", func() bool {
		return l.shard.Status().LogRecords < 2*segmentRecords
	})
}

// The log keeps its records for a backup that has asked for them. If the backup does not ask again, the next truncation
// takes them, and a quiet log waits longer.
func TestBackupPinEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, w := &Shard{shared: &shared{}}, newTestedLog(Limits{})
		s.current.Store(&instance{log: w.watchedLog})
		s.keepRecords(5)
		time.Sleep(20 * time.Second)
		s.keepRecords(9)
		for _, want := range []uint64{5, 9, 151 - minTrailing} { // after 20, 40 and 60 s
			w.grow(t, 50)
			w.begins(t, "writes go on", want)
			time.Sleep(20 * time.Second)
		}
		s.keepRecords(150)
		w.grow(t, 100)
		time.Sleep(backupPatience / 2)
		w.review(t, nil)
		w.begins(t, "the backup is away", 150)
		time.Sleep(backupPatience / 2)
		w.review(t, nil)
		w.begins(t, "it has not come back", 251-minTrailing)
	})
}
