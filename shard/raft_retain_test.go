package shard

import (
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"millrace/call"
)

// The records that the least advanced replica needs are kept while it answers, and so are
// those after a snapshot on its way.
func TestRetention(t *testing.T) {
	const recent = time.Minute
	r := newRetention(newStopwatch(), recent)
	r.lacks("z", 90)
	if got := r.needed(); got != 90 {
		t.Errorf("one that is new and lacks records after 90 needs those after %d", got)
	}
	r = newRetention(newStopwatch(), recent)
	want := func(what string, index uint64) {
		t.Helper()
		if got := r.needed(); got != index {
			t.Errorf("%s: records after %d are needed, want %d", what, got, index)
		}
	}
	want("nobody", math.MaxUint64)
	r.has("b", 30)
	r.has("c", 40)
	want("two", 30)
	r.has("b", 50)
	want("one went on", 40)
	r.lacks("c", 90)
	want("one was refused what it should have had", 40)
	r.lacks("c", 7)
	want("one begins again", 7)
	unpin, again := r.pin(5), r.pin(5)
	unpin()
	want("a snapshot is under way", 5)
	again()
	want("it has arrived", 7)
	r.watch.start = r.watch.start.Add(-recent - time.Second)
	r.has("b", 60)
	want("one has not answered for long", 60)
	answered := r.asks("b")
	r.asks("c")()
	r.watch.start = r.watch.start.Add(-recent - time.Second)
	want("a message has been under way for long", 60)
	r.has("b", 70)
	r.watch.start = r.watch.start.Add(-recent - time.Second)
	want("another message is still under way", 70)
	answered()
	want("it was not answered", math.MaxUint64)
}

// While replicas need more than the log's bound, the log stays, up to another bound.
func TestLogHolds(t *testing.T) {
	const each = segmentRecords // records between two looks
	l := Limits{LogRecords: 4 * each, TrailingRecords: each, HeldRecords: 12 * each}.withDefaults()
	needs := newRetention(newStopwatch(), time.Hour)
	low := false
	w := &watchedLog{limits: &l, needs: needs, scarce: func() bool { return low }}
	add := func() bool {
		logs := make([]*raft.Log, each)
		for i := range logs {
			logs[i] = &raft.Log{Index: w.records + uint64(i) + 1}
		}
		return w.account(logs)
	}
	needs.has("b", 10)
	for n := uint64(1); n <= 12; n++ {
		// All records are needed. The log is full all the same when so many were written
		// since the last snapshot that a start would take long.
		unmarked := n % 4
		if full := add(); full != (unmarked == 0) {
			t.Fatalf("full: %v, with %d records after the last snapshot", full, unmarked*each)
		}
		if unmarked == 0 {
			w.marked(w.records)
		}
		if kept := w.trailing(); kept != n*each {
			t.Fatalf("%d of %d records kept", kept, n*each)
		}
	}
	if w.full() {
		t.Error("full with a snapshot of all of it")
	}
	if !add() {
		t.Error("a log beyond what it may hold is not full")
	}
	if kept := w.trailing(); kept != l.HeldRecords {
		t.Errorf("%d records kept, want %d", kept, l.HeldRecords)
	}
	low = true
	if kept := w.trailing(); kept != each {
		t.Errorf("%d records kept on a disk without room, want %d", kept, each)
	}
	low = false
	needs.has("b", w.records)
	if kept := w.trailing(); !w.full() || kept != each {
		t.Errorf("full %v, %d records kept, when the replica has all", w.full(), kept)
	}
}

// A log below its bound is truncated once it has ceased to grow, unless a replica or a backup needs its records.
func TestQuietLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := Limits{}.withDefaults()
		needs := newRetention(newStopwatch(), time.Hour)
		w := &watchedLog{LogStore: &deletedTo{}, limits: &l, watch: newStopwatch(), needs: needs, scarce: func() bool { return false }}
		want := func(what string, after time.Duration, quiet bool) {
			t.Helper()
			if time.Sleep(after); w.quiet() != quiet {
				t.Errorf("%s: quiet is %v", what, !quiet)
			}
		}
		const last = 48
		data := make([]byte, 1<<20)
		for i := range uint64(last) {
			w.account([]*raft.Log{{Index: i + 1, Data: data}})
			want("it grows", quietAfter/2, false)
		}
		want("it has ceased to grow", quietAfter/2, true)
		want("a snapshot has just failed", quietAfter/2, false)
		unpin := needs.pin(1)
		want("its records are needed", quietAfter, false)
		unpin()
		want("they are no longer needed", quietAfter, true)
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
			needs := newRetention(newStopwatch(), time.Hour)
			w := &watchedLog{LogStore: &deletedTo{}, limits: &l, needs: needs, scarce: func() bool { return false }}
			data, first, last := make([]byte, tc.size), uint64(1), uint64(0)
			for range 3 {
				for range tc.written {
					last++
					w.account([]*raft.Log{{Index: last, Data: data}})
				}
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

// A replica that had to delete the end of its log may lead later. Then it keeps what another
// replica needs from before that place.
func TestDeletedTailLeavesNoGap(t *testing.T) {
	l := Limits{LogRecords: 1000, TrailingRecords: 1}.withDefaults()
	needs, below := newRetention(newStopwatch(), time.Hour), &deletedTo{}
	w := &watchedLog{LogStore: below, limits: &l, needs: needs, scarce: func() bool { return false }}
	write := func(first, last uint64, size int) {
		for i := first; i <= last; i++ {
			w.account([]*raft.Log{{Index: i, Data: make([]byte, size)}})
		}
	}
	write(1, 500, 1)
	write(501, 502, call.MaxBytes)
	if err := w.DeleteRange(491, 502); err != nil {
		t.Fatal(err)
	}
	if records, bytes := w.size(); records != 490 || bytes > 490+segmentBytes {
		t.Errorf("%d records and %d bytes counted, want 490 of one byte", records, bytes)
	}
	write(491, 1000, 1)
	needs.pin(300)
	if err := w.DeleteRange(1, 990); err != nil || below.hi != segmentRecords {
		t.Errorf("deleted up to %d, want the first segment: %v", below.hi, err)
	}
}

// deletedTo is a log that notes the end of the last deletion.
type deletedTo struct {
	LogStore
	hi uint64
}

func (d *deletedTo) DeleteRange(_, hi uint64) error { d.hi = hi; return nil }

// The records needed at the moment of the deletion count, not those that were needed when
// Raft was told how much to keep. The record at a replica's index is needed, too.
func TestCutIsLookedAtAgain(t *testing.T) {
	l := Limits{LogRecords: 8, TrailingRecords: 2}.withDefaults()
	needs, below := newRetention(newStopwatch(), time.Hour), &deletedTo{}
	w := &watchedLog{LogStore: below, limits: &l, needs: needs, scarce: func() bool { return false }}
	for i := range uint64(100) {
		w.account([]*raft.Log{{Index: i + 1, Data: make([]byte, segmentBytes)}}) // a segment each
	}
	unpin := needs.pin(40)
	for _, tc := range []struct{ hi, want uint64 }{{90, 39}, {30, 30}} {
		if err := w.DeleteRange(1, tc.hi); err != nil || below.hi != tc.want {
			t.Errorf("told to delete up to %d: up to %d, want %d: %v", tc.hi, below.hi, tc.want, err)
		}
	}
	below.hi = 0
	if err := w.DeleteRange(40, 90); err != nil || below.hi != 0 {
		t.Errorf("deleted up to %d of what is needed: %v", below.hi, err)
	}
	if err := w.DeleteRange(95, 100); err != nil || below.hi != 100 {
		t.Errorf("a suffix that is another one: deleted up to %d: %v", below.hi, err)
	}
	unpin()
	if err := w.DeleteRange(40, 90); err != nil || below.hi != 90 {
		t.Errorf("nobody needs anything: deleted up to %d: %v", below.hi, err)
	}
}

// A snapshot that travels for longer than it takes to fill the log is the last one,
// because the records written meanwhile are still there.
func TestOneSnapshotIsEnough(t *testing.T) { onFakeClock(t, testOneSnapshotIsEnough) }

func testOneSnapshotIsEnough(t *testing.T) {
	const records = 60
	c := newTestCluster(t, "a", "b", "c")
	c.tune = smallLogs(records)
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

// The log keeps its records for a backup that has asked for them, and lets them go if the backup does not ask again.
func TestBackupPinEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, needs := &Shard{shared: &shared{}}, newRetention(newStopwatch(), time.Minute)
		s.current.Store(&instance{log: &watchedLog{needs: needs}})
		s.keepRecords(5)
		time.Sleep(20 * time.Second)
		s.keepRecords(9)
		for _, want := range []uint64{5, 9, math.MaxUint64} { // after 20, 40 and 60 s
			if got := needs.needed(); got != want {
				t.Errorf("the records after %d are kept, want %d", got, want)
			}
			time.Sleep(20 * time.Second)
		}
	})
}
