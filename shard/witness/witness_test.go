package witness

import (
	"log/slog"
	"testing"

	"millrace/internal/format/logpos"
)

// disk is all that a node keeps. A copy of it is a copy of the node's directory.
type disk struct {
	stored  []byte
	synced  uint64
	cluster string
}

func (d *disk) start(t *testing.T) *Witness {
	t.Helper()
	at := func() logpos.Position { return logpos.Position{Records: d.synced} }
	w, err := Start(Config{
		Stored: d.stored, Save: func(b []byte) error { d.stored = b; return nil }, Cluster: func() string { return d.cluster },
		Found: at(), Synced: at, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// meet exchanges the messages of a new connection between the nodes a and b.
func meet(t *testing.T, a, b *Witness) {
	t.Helper()
	for _, first := range []bool{true, false} {
		toB, toA := a.Tell("b"), b.Tell("a")
		if first {
			toA.Own, toB.Own = Mark{}, Mark{}
		}
		sent, err := DecodeMessage(toB.Append(nil))
		if err != nil || sent != toB {
			t.Fatalf("%v became %v, %v", toB, sent, err)
		}
		b.Hear("a", sent)
		a.Hear("b", toA)
	}
}

func TestFindings(t *testing.T) {
	// Node b has been stopped at 10, which is copied, and has then run up to 20 beside node a.
	for name, tc := range map[string]struct {
		then func(t *testing.T, w *Witness, d *disk, copied disk)
		want Cause
	}{
		"a crash":                        {func(*testing.T, *Witness, *disk, disk) {}, Crashed},
		"an orderly stop":                {func(_ *testing.T, w *Witness, _ *disk, _ disk) { w.Stop() }, Stopped},
		"a stop before the confirmation": {func(t *testing.T, _ *Witness, d *disk, _ disk) { d.start(t).Stop() }, Crashed},
		"a longer log":                   {func(_ *testing.T, _ *Witness, d *disk, _ disk) { d.synced++ }, Crashed},
		"a cut log":                      {func(_ *testing.T, _ *Witness, d *disk, _ disk) { d.synced-- }, Forgot},
		"a cut log that has grown again": {func(t *testing.T, _ *Witness, d *disk, _ disk) { d.synced--; d.start(t); d.synced = 99 }, Forgot},
		"an earlier copy":                {func(_ *testing.T, _ *Witness, d *disk, copied disk) { *d = copied }, Forgot},
		"a copy that has started often": {func(t *testing.T, _ *Witness, d *disk, copied disk) {
			*d = copied
			for range 5 {
				d.start(t).Stop()
				d.synced += 10
			}
		}, Forgot},
		"a damaged file": {func(_ *testing.T, w *Witness, d *disk, _ disk) { w.Stop(); d.stored[len(d.stored)/2] ^= 1 }, Forgot},
	} {
		t.Run(name, func(t *testing.T) {
			da, db := &disk{cluster: "c"}, &disk{synced: 10}
			db.start(t).Stop()
			db.cluster = "c"
			copied := *db
			a, b := da.start(t), db.start(t)
			db.synced = 20
			meet(t, a, b)
			a.Flush(false, func(string) bool { return false })
			a = da.start(t) // after a crash

			tc.then(t, b, db, copied)
			b = db.start(t)
			meet(t, a, b)
			if got := b.Doubt().Cause; got != tc.want || a.Doubt().Cause == Forgot {
				t.Fatalf("b has the cause %d, want %d; a says %+v", got, tc.want, a.Report())
			}
			if b.Report().Unconfirmed != (tc.want == Crashed) {
				t.Errorf("after the start: %+v", b.Report())
			}
			if tc.want != Forgot {
				if b.Confirm(b.Doubt()); b.Report().Unconfirmed {
					t.Errorf("after the confirmation: %+v", b.Report())
				}
				return
			}
			b.Stop()
			if b = db.start(t); b.Doubt().Cause != Forgot || b.Report().Forgot == "" || b.Report().MaybeLost != "" {
				t.Fatalf("after a restart: %+v", b.Report())
			}
			b.Confirm(b.Doubt())
			if meet(t, a, b); b.Doubt() != nil || db.start(t).Doubt().Cause != Crashed {
				t.Errorf("after the confirmation: %+v", b.Report())
			}
		})
	}
}

// A witness that comes after leaders have confirmed the logs matters only if the node has voted before that.
func TestLateWitness(t *testing.T) {
	for _, tc := range []struct{ voted, restarted bool }{{false, false}, {true, false}, {true, true}} {
		da, db := &disk{cluster: "c"}, &disk{cluster: "c", synced: 20}
		a, b := da.start(t), db.start(t)
		meet(t, a, b)
		b.Stop()
		db.synced = 10
		if b = db.start(t); tc.voted {
			b.NoteVote()
		}
		if tc.restarted {
			b.Confirm(b.Doubt())
			b.Stop()
			b = db.start(t)
		}
		first := b.Doubt()
		b.Confirm(first)
		meet(t, a, b)
		b.Confirm(first)
		if r := b.Report(); r.MaybeLost != "" != tc.voted || r.Forgot != "" != tc.voted {
			t.Errorf("%+v: %+v", tc, r)
		}
		if r := db.start(t).Report(); r.MaybeLost != "" != tc.voted {
			t.Errorf("%+v, after a crash: %+v", tc, r)
		}
		if db.start(t).Stop(); db.start(t).Report().MaybeLost != "" {
			t.Error("the report outlives an orderly stop")
		}
	}
}

// A virtual machine may be rolled back together with its memory.
func TestRunningNodeGoesBack(t *testing.T) {
	da, db := &disk{}, &disk{synced: 20}
	a, b := da.start(t), db.start(t)
	b.Confirm(b.Doubt())
	meet(t, a, b)
	if meet(t, a, b); b.Doubt() != nil {
		t.Fatalf("without a rollback: %+v", b.Report())
	}
	db.synced = 10
	b.Hear("a", a.Tell("b"))
	d := b.Doubt()
	if b.Hear("a", a.Tell("b")); d == nil || *d != (Doubt{Forgot, true}) || b.Doubt() != d {
		t.Fatalf("%+v, and then %+v", d, b.Doubt())
	}
}

func TestRecoveryEndsTheDoubt(t *testing.T) {
	d := &disk{cluster: "old"}
	d.start(t).NoteForgot("a cut")
	if d.cluster = "new"; d.start(t).Doubt().Cause != Stopped {
		t.Error("a recovered node waits for the voters of its old cluster")
	}
}

// A copy that has served elsewhere must still find that the original has lived on.
func TestLacks(t *testing.T) {
	d := &disk{synced: 10, cluster: "c"}
	original := d.start(t)
	early := original.Tell("a").Own
	copied := *d
	d.synced = 20
	later := original.Tell("a").Own
	restarted := d.start(t).Tell("a").Own
	for range 3 {
		w := copied.start(t)
		w.cfg.KeepsStarts = func() bool { return true }
		copied.synced += 50
		w.Confirm(w.Doubt())
		w.Stop()
		if w.Lacks(Mark{}) || w.Lacks(early) || w.Lacks(w.Tell("a").Own) || !w.Lacks(later) || !w.Lacks(restarted) {
			t.Errorf("the copy lacks the early mark: %t, the later one: %t, the next start: %t", w.Lacks(early), w.Lacks(later), w.Lacks(restarted))
		}
	}
	if w := d.start(t); w.Lacks(later) || w.Lacks(restarted) {
		t.Error("the original lacks its own past")
	}
}
