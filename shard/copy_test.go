package shard

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
	"millrace/shard/witness"
)

// grow writes about so many MiB that do not compress, and flushes them, so that the size of the state is known.
func (c *testCluster) grow(mib int) {
	c.t.Helper()
	rng, value := rand.NewChaCha8([32]byte{byte(mib)}), make([]byte, 128<<10)
	for range 4 * mib {
		_, _ = rng.Read(value) // never fails
		c.leader().mustDo(c.t, call.Write, "APPEND", "large", hex.EncodeToString(value))
	}
	c.converge()
	for _, n := range c.nodes {
		if err := errors.Join(n.shard.cache.WriteBack(), n.state.Flush()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// A replica that was away gets records in place of a large state, also from a leader that has never heard from it, and has restarted since.
func TestAbsenceCostsWhatWasMissed(t *testing.T) { onFakeClock(t, testAbsenceCostsWhatWasMissed) }

func testAbsenceCostsWhatWasMissed(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.tune = func(id string, cfg *Config) {
		smallLogs(40)(id, cfg)
		cfg.Limits.LogBytes, cfg.Limits.RecordCost = 40<<10, 0
	}
	c.startAll()
	c.grow(2)
	time.Sleep(testHeartbeat) // for a review
	away := c.leader().id
	rest := c.others(away)
	c.stop(away)
	for _, id := range rest {
		c.fill(150, 100, rest...)
		c.stop(id)
		c.start(id)
	}
	c.fill(150, 100, rest...)
	for _, id := range rest {
		if s := c.nodes[id].shard; s.HeldBytes() < 300*100 || s.Status().LogRecords < 300 {
			t.Errorf("%s holds %d bytes, in a log of %d records", id, s.HeldBytes(), s.Status().LogRecords)
		}
	}
	back := c.start(away)
	c.converge()
	if n := back.Status().SnapshotsStaged; n != 0 {
		t.Errorf("it got %d snapshots", n)
	}
	for _, id := range rest {
		c.eventually("the room is given back", func() bool { return c.nodes[id].shard.HeldBytes() == 0 })
	}
}

func TestCopyRoom(t *testing.T) {
	const mib = 1 << 20
	for _, tc := range []struct {
		name                      string
		free, held, state, others int64 // MiB; the copy has 500, the reserve 100, the last room 10
		mayDrop                   bool
		want                      string // in the refusal
	}{
		{name: "it needs its size once", free: 600, state: 400, mayDrop: true},
		{name: "held logs make way", free: 300, held: 300},
		{name: "it may take the reserve", free: 510, state: 400},
		{name: "but not the last room", free: 509, state: 400, want: "it needs 510 MiB, and has 509 MiB"},
		{name: "the state makes room", free: 200, state: 400, mayDrop: true, want: "drops"},
		{name: "the state spares the reserve", free: 550, state: 400, mayDrop: true, want: "drops"},
		{name: "the state would not be enough", free: 100, state: 400, mayDrop: true, want: "it needs 510 MiB, and has 100 MiB"},
		{name: "two copies fit", free: 900, others: 300},
		{name: "it waits for another copy", free: 800, state: 400, others: 300, mayDrop: true, want: "beside the copy of another shard"},
	} {
		room := NewCopyRoom(func() Space {
			return Space{Free: tc.free * mib, Held: tc.held * mib, Reserve: 100 * mib, Last: 10 * mib}
		})
		if err := room.claim(1, tc.others*mib, 0, func() bool { return false }); err != nil {
			t.Fatal(err)
		}
		dropped := false
		err := room.claim(2, 500*mib, tc.state*mib, func() bool { dropped = tc.mayDrop; return dropped })
		refused := errors.Is(err, ErrNoRoom) && strings.Contains(err.Error(), tc.want)
		if tc.want == "" && err != nil || tc.want != "" && !refused || dropped != (tc.want == "drops") {
			t.Errorf("%s: %v; dropped: %v", tc.name, err, dropped)
		}
	}
}

// cramped is a cluster with a shard of some MiB, and a follower that needs a copy when it starts again.
type cramped struct {
	*forgetful
	away string
	free atomic.Int64 // bytes on its disk
	sent atomic.Int64 // bytes of snapshots that the leader has made
}

func newCramped(t *testing.T) *cramped {
	c := &cramped{forgetful: newForgetful(t, "a", "b", "c")}
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.CopyRoom = NewCopyRoom(func() Space { return Space{Free: c.free.Load()} })
	}
	c.startAs(witness.Stopped, c.ids...)
	c.grow(4)
	c.away = c.others(c.leader().id)[0]
	last := c.nodes[c.away].shard.Probe().LastIndex
	c.stop(c.away)
	c.fill(250, 10, c.others(c.away)...)
	for _, id := range c.others(c.away) {
		c.truncated(id, last+1)
	}
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.net.onInstall = func(_ string, _ *raft.InstallSnapshotRequest, data io.Reader) (io.Reader, error) {
		return io.TeeReader(data, c), nil
	}
	return c
}

func (c *cramped) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return len(p), nil
}

func (c *cramped) setback() call.Setback { return c.leader().shard.Status().Setbacks[c.away] }

// A refusal names the room, and costs the leader nothing. If the room ends in the middle, so does the copy.
func TestRefusedCopy(t *testing.T) { onFakeClock(t, testRefusedCopy) }

func testRefusedCopy(t *testing.T) {
	c := newCramped(t)
	c.start(c.away)
	c.eventually("a refusal", func() bool { return c.setback().Refusal != "" })
	time.Sleep(time.Minute)
	if b := c.setback(); !strings.Contains(b.Refusal, "it needs 5 MiB, and has 0 MiB") || b.Copies != 0 || c.sent.Load() != 0 {
		t.Fatalf("%+v, after %d bytes", b, c.sent.Load())
	}

	var looks atomic.Int64
	room := c.nodes[c.away].shard.cfg.CopyRoom
	room.mu.Lock()
	room.measure = func() Space {
		if looks.Add(1) == 1 {
			return Space{Free: 1 << 30}
		}
		return Space{Free: c.free.Load()}
	}
	room.mu.Unlock()
	c.eventually("a copy has failed", func() bool { b := c.setback(); return b.Copies == 1 && b.Refusal != "" })
	if sent := c.sent.Load(); sent > 2*roomStep {
		t.Errorf("%d bytes were sent", sent)
	}
	if names, err := c.nodes[c.away].fs.List("staging/7"); err != nil || len(names) > 0 {
		t.Errorf("left: %v, %v", names, err)
	}

	c.free.Store(1 << 30)
	c.converge()
	c.eventually("the setback is over", func() bool { return c.setback() == call.Setback{} })
	if names, err := c.leader().fs.List("staging/7"); err != nil || len(names) > 0 {
		t.Errorf("the leader has written %v, %v", names, err)
	}
}

// A replica gives its outdated state up only beside an intact majority. It is then in doubt until it has caught up, but its node is not.
func TestOutdatedStateMakesRoom(t *testing.T) { onFakeClock(t, testOutdatedStateMakesRoom) }

func testOutdatedStateMakesRoom(t *testing.T) {
	c := newCramped(t)
	tune := c.tune
	var finalized atomic.Bool
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.OnOutdated = func() {}
		cfg.Level = func() uint8 {
			if finalized.Load() {
				return level.ReplicasDropState
			}
			return level.ReplicasDropState - 1
		}
	}
	leader := c.leader().id
	third := c.others(c.away)[0]
	if third == leader {
		third = c.others(c.away)[1]
	}
	c.free.Store(3 << 20)
	s := c.start(c.away)
	c.eventually("a refusal", func() bool { return c.setback().Refusal != "" })
	if s.Outdated() {
		t.Fatal("it gives its state up while a node can go back to a release without these rules")
	}
	c.net.setCut(third, c.away, true)
	finalized.Store(true)
	time.Sleep(time.Minute) // for several offers
	if s.Outdated() {
		t.Fatal("it gives its state up while a voter is silent")
	}
	c.net.setCut(third, c.away, false)
	c.eventually("it is outdated", s.Outdated)

	term := s.Probe().Term
	if err := errors.Join(s.Close(), DropState(*s.cfg), DropState(*s.cfg)); err != nil { // a start repeats it after a crash
		t.Fatal(err)
	}
	kept, err := s.cfg.Log.GetUint64(termKey)
	if left := dumpRange(t, s.cfg.State, s.lo, s.hi); err != nil || kept != term || len(left) > 0 {
		t.Fatalf("term %d, was %d; %d bytes are left; %v", kept, term, len(left), err)
	}

	c.stop(leader)
	c.stop(c.away)
	s = c.start(c.away)
	c.noLeader(third, c.away)
	if !s.LogView().Forgot || forgot(s.cfg.Witness.Doubt()) {
		t.Fatalf("%+v; the node's doubt is %v", s.LogView(), s.cfg.Witness.Doubt())
	}

	c.free.Store(7 << 20)
	c.start(leader)
	c.leader()
	c.converge()
	time.Sleep(2 * testHeartbeat)
	c.stop(c.away)
	if v := c.start(c.away).LogView(); v.Forgot {
		t.Errorf("after the next start: %+v", v)
	}
}

// A snapshot ends when a disk that is nearly full needs the files that its view keeps, and not before.
func TestCopyGivesFilesBack(t *testing.T) { onFakeClock(t, testCopyGivesFilesBack) }

func testCopyGivesFilesBack(t *testing.T) {
	var scarce atomic.Bool
	c := newTestCluster(t, "a")
	c.tune = func(_ string, cfg *Config) { cfg.Scarce, cfg.Limits.LogBytes = scarce.Load, 1<<20 }
	c.startAll()
	c.grow(4)
	s := c.leader().shard
	out := &sending{offer: &offer{store: &snapshotStore{snapshots: s.snapshots, needs: newRetention(s.shared), ctx: t.Context()}, meta: new(raft.SnapshotMeta)},
		node: "b", term: 1, streamed: true, setbacks: new(setbacks)}
	read := func() error {
		time.Sleep(rateWindow)
		_, err := out.Read(make([]byte, 1))
		return err
	}
	err := out.send(new(raft.InstallSnapshotRequest), func() (bool, error) {
		scarce.Store(true)
		if err := errors.Join(read(), read()); err != nil {
			t.Errorf("while it keeps nothing: %v", err)
		}
		scarce.Store(false)
		if err := errors.Join(s.cfg.exciseState(), read()); err != nil {
			t.Errorf("while the disk has room: %v", err)
		}
		scarce.Store(true)
		return false, read()
	})
	if !errors.Is(err, errCrowds) {
		t.Error(err)
	}
}

// A node of version 1.2 gets a snapshot of the announced size, whose header lists the tables.
func TestCopyToPreviousVersion(t *testing.T) { onFakeClock(t, testCopyToPreviousVersion) }

func testCopyToPreviousVersion(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	c.tune, c.net.previous = smallLogs(40), c.ids
	c.startAll()
	c.grow(1)
	got := c.behind(c.others(c.leader().id)[0])
	in, err := format.NewSnapshotReader(bytes.NewReader(got.data))
	if err != nil {
		t.Fatal(err)
	}
	if h := in.Header; len(h.Files) < 2 || got.req.Size != int64(len(got.data)) || got.req.Size != int64(h.Len())+h.ContentBytes() {
		t.Errorf("%d bytes announced, %d sent: %v", got.req.Size, len(got.data), &h)
	}
}
