package placement

import (
	"context"
	"flag"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"millrace/internal/protocol/call"
)

var busyFor = flag.Duration("busy-for", 4*time.Hour, "simulated time for which TestBusyLeaders watches the balanced nodes")

// newBusyWorld returns a world of four nodes with 12 shards, of which busy says how busy they keep their leader.
func newBusyWorld(t *testing.T, busy func(i int, s *Shard) float64) (w *world, stop func()) {
	w = newWorld(t, 12, 3, 4, "a")
	for _, n := range []string{"b", "c", "d"} {
		if err := w.join(n); err != nil {
			t.Fatal(err)
		}
	}
	_, stop = start(w, nil)
	w.await(t, time.Minute)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.Map().Shards {
		s := &w.Map().Shards[i]
		w.shards[s.ID].busy = busy(i, s)
	}
	w.moved = nil
	return w, stop
}

// pass lets time pass.
func (w *world) pass(d time.Duration) {
	for begin := time.Now(); time.Since(begin) < d; {
		time.Sleep(time.Second)
		w.tick()
	}
}

// unevenness returns by which part of the mean the busiest or the idlest node differs from it.
func (w *world) unevenness() (worst float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	of, total := map[string]float64{}, 0.0
	for id, s := range w.shards {
		if id != MetaShard {
			of[s.leader] += s.busy
			total += s.busy
		}
	}
	mean := total / float64(len(w.alive))
	for n := range w.alive {
		worst = max(worst, math.Abs(of[n]-mean)/mean)
	}
	return worst
}

// TestBusyLeaders has some of 12 shards keep their leaders ten times as busy as others. After ten minutes the four nodes are about
// equally busy. In the hours that follow, four leaderships move at most.
func TestBusyLeaders(t *testing.T) {
	for _, c := range []struct {
		what   string
		within float64 // of the mean
		busy   func(i int, s *Shard) float64
	}{
		{"all busy shards are led by one node", 0.25, func(_ int, s *Shard) float64 {
			if s.Preferred == id("a") {
				return 0.5
			}
			return 0.05
		}},
		{"every load from one to ten", 0.25, func(i int, _ *Shard) float64 { return []float64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 1, 10}[i] / 20 }},
		// Six equal shards on four nodes: 21 % is the best that can be.
		{"busy shards on two nodes", 0.4, func(_ int, s *Shard) float64 {
			if s.Preferred == id("b") || s.Preferred == id("c") {
				return 0.3
			}
			return 0.03
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, stop := newBusyWorld(t, c.busy)
			defer stop()
			before := w.unevenness()
			w.pass(10 * time.Minute)
			moved := len(w.transfers())
			t.Logf("%s: nodes differ by %.0f %% of the mean, and by %.0f %% after %d transfers", c.what, 100*before, 100*w.unevenness(), moved)
			if off := w.unevenness(); off > c.within {
				t.Errorf("%s: a node differs by %.0f %% from the mean\n%s", c.what, 100*off, w.Map())
			}
			w.pass(*busyFor)
			if late := w.transfers(); len(late) > 4 || len(w.wrong) > 0 {
				t.Errorf("%s: %d later transfers: %v; %v", c.what, len(late), late, w.wrong)
			}
		})
	}
}

// TestBalanceSetting shows that neither value follows the load, and that a new node gets no replicas with off.
func TestBalanceSetting(t *testing.T) {
	for value, fills := range map[string]bool{"counts": true, "off": false} {
		synctest.Test(t, func(t *testing.T) {
			w, stop := newBusyWorld(t, func(i int, _ *Shard) float64 { return float64(i%4) / 5 })
			defer stop()
			if err := w.Propose(t.Context(), []string{"SETTINGS.SET", "balance", value, "0"}); err != nil {
				t.Fatal(err)
			}
			w.pass(15 * time.Minute)
			if moved := w.transfers(); len(moved) > 0 || w.unevenness() < 0.5 {
				t.Errorf("%s: transfers %v, nodes differ by %.2f", value, moved, w.unevenness())
			}
			if err := w.join("e"); err != nil {
				t.Fatal(err)
			}
			w.pass(15 * time.Minute)
			if n := w.replicasOf("e"); n > 0 != fills {
				t.Errorf("%s: the new node has %d replicas", value, n)
			}
		})
	}
}

// TestPinned shows that a pinned shard stays with its leader, however busy it is.
func TestPinned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, stop := newBusyWorld(t, func(_ int, s *Shard) float64 {
			if s.Preferred == id("a") {
				return 0.5
			}
			return 0.05
		})
		defer stop()
		leaders := map[uint32]string{}
		for _, s := range w.Map().Shards {
			leaders[s.ID] = s.Preferred
			if err := w.Propose(t.Context(), []string{"SHARD.PIN", fmt.Sprint(s.ID), fmt.Sprint(s.Version), "1"}); err != nil {
				t.Fatal(err)
			}
		}
		w.pass(time.Hour)
		for _, s := range w.Map().Shards {
			if s.Preferred != leaders[s.ID] || w.shards[s.ID].leader != leaders[s.ID] {
				t.Errorf("shard %d has moved from %s to %s", s.ID, name(leaders[s.ID]), name(s.Preferred))
			}
		}
		if err := w.join("e"); err != nil {
			t.Fatal(err)
		}
		w.pass(time.Hour)
		if n := w.Map().Shards; len(n) != 12 || w.hasVote(id("e")) && w.replicasOf("e") > 0 {
			t.Error("a pinned shard has moved to a new node")
		}
		s := w.Map().Shard(1)
		if err := w.Propose(t.Context(), []string{"SHARD.MOVE", "1", fmt.Sprint(s.Version), s.Replicas[2], id("e")}); err != nil {
			t.Fatal(err)
		}
		w.pass(time.Minute)
		if s := w.Map().Shard(1); !s.HasReplica(id("e")) || !s.Pinned || w.replicasOf("e") != 1 {
			t.Errorf("shard 1 is at %s", names(s.Replicas))
		}
	})
}

// replicasOf returns the number of data shards with a vote on a node.
func (w *world) replicasOf(n string) (count int) {
	for _, s := range w.Map().Shards {
		if s.HasReplica(id(n)) {
			count++
		}
	}
	return count
}

// TestFullDisk fills the disk of a node, which has as many replicas as the others. Some move away, one after the other,
// to nodes with room, and do not come back.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, stop := newBusyWorld(t, func(int, *Shard) float64 { return 0 })
		defer stop()
		if err := w.join("e"); err != nil {
			t.Fatal(err)
		}
		w.pass(10 * time.Minute)
		fill := func() { // 12 shards of 10 GiB with 3 replicas on disks of 200 GiB, and a small one
			w.mu.Lock()
			defer w.mu.Unlock()
			w.disks = map[string]Disk{}
			for i, n := range []string{"a", "b", "c", "d", "e"} {
				w.disks[id(n)] = Disk{Total: 200 << 30}
				if i == 0 {
					w.disks[id(n)] = Disk{Total: 70 << 30}
				}
			}
			for _, s := range w.Map().Shards {
				w.shards[s.ID].bytes = 10 << 30
				for _, r := range s.Replicas {
					d := w.disks[r]
					d.Used += 10 << 30
					w.disks[r] = d
				}
			}
		}
		for range 4 * 60 {
			fill()
			w.pass(time.Minute)
		}
		if d := w.disks[id("a")]; d.Used*100 >= fullDiskPercent*d.Total || d.Used < 40<<30 {
			t.Errorf("the disk has %d of %d GiB", d.Used>>30, d.Total>>30)
		}
		if len(w.wrong) > 0 {
			t.Error(w.wrong)
		}
	})
}

// A disk that has just become full loses a replica that makes a difference, and not one with next to no data.
func TestBarelyFullDisk(t *testing.T) {
	m := &Map{Shards: []Shard{{ID: 1, Replicas: []string{"a"}}, {ID: 2, Replicas: []string{"a"}}}, Nodes: []Node{{ID: "a", State: Active}, {ID: "b", State: Active}}}
	w := Observed{Alive: map[string]bool{"b": true}, Shards: map[uint32]ShardView{}, Disks: map[string]Disk{"a": {Total: 100 << 30, Used: 85 << 30}, "b": {Total: 100 << 30}}}
	for shard, bytes := range map[uint32]uint64{1: 4 << 20, 2: 60 << 30} {
		w.Shards[shard] = ShardView{Status: ShardStatus{Leader: "a", Bytes: bytes, Servers: []Server{{ID: "a", Voter: true, Answered: true, Applied: 1}}}}
	}
	p := planner{m: m, w: w, nodes: m.Active()}
	if moves := p.relieveDisk(); len(moves) != 1 || moves[0].shard.ID != 2 {
		t.Errorf("%+v", moves)
	}
}

// TestAutoSplit has a shard that needs four leaders. With the setting on, it is split three times, half an hour apart, and
// then nothing more. Before that, nothing is split.
func TestAutoSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, stop := newBusyWorld(t, func(i int, _ *Shard) float64 {
			if i == 5 {
				return 1.6
			}
			return 0.05
		})
		defer stop()
		w.pass(20 * time.Minute)
		if n := len(w.Map().Shards); n != 12 {
			t.Fatalf("%d shards although the setting only advises", n)
		}
		if err := w.Propose(t.Context(), []string{"SETTINGS.SET", "auto-split", "on", "0"}); err != nil {
			t.Fatal(err)
		}
		for i, want := range []int{13, 14, 15, 15, 15} {
			w.pass(20 * time.Minute)
			if n := len(w.Map().Shards); n != want {
				t.Errorf("%d shards after %d minutes, want %d", n, 30*i+20, want)
			}
			w.pass(10 * time.Minute)
		}
		if len(w.wrong) > 0 { // the heirs have the same three nodes, so that the fourth one may stay less busy
			t.Error(w.wrong)
		}
	})
}

// TestSplitAdvice decides which shards should be split, and where.
func TestSplitAdvice(t *testing.T) {
	m := newCluster(t, 2, 1, "a")
	m.must(t, "SHARD.FOUNDED", "1")
	half := call.Middle{Slot: 4096, Least: 0.4}
	for _, c := range []struct {
		what string
		st   ShardStatus
		at   uint16
		hot  string
	}{
		{"idle", ShardStatus{Load: call.Load{Seconds: 300, Busy: 0.1, Middle: half}}, 0, ""},
		{"busy", ShardStatus{Load: call.Load{Seconds: 300, Busy: 0.7, Middle: half}}, 4096, ""},
		{"busy for a minute", ShardStatus{Load: call.Load{Seconds: 60, Busy: 0.7, Middle: half}}, 0, ""},
		{"many calls", ShardStatus{Load: call.Load{Seconds: 300, Calls: 21_000, Middle: half}}, 4096, ""},
		{"large", ShardStatus{Bytes: 33 << 30, Middle: call.Middle{Slot: 128, Least: 0.3}}, 128, ""},
		{"one large stream", ShardStatus{Bytes: 33 << 30, Middle: call.Middle{Slot: 128, Least: 0.1}}, 0, ""},
		{"one busy stream", ShardStatus{Load: call.Load{Seconds: 300, Calls: 41_000, HotSlot: 4711, HotShare: 0.83, Middle: call.Middle{Slot: 4096, Least: 0.1}}}, 0,
			"slot 4711 has 83 % of 41,000 calls/s: one stream or one {tag}"},
		{"a slot of another shard", ShardStatus{Load: call.Load{Seconds: 300, Busy: 0.7, Middle: call.Middle{Slot: 12800, Least: 0.4}}}, 0, ""},
	} {
		at, why := m.Map().SplitAdvice(m.Map().Shard(1), &c.st)
		if at != c.at || (at > 0) != (why != "") || HotSlot(&c.st.Load) != c.hot {
			t.Errorf("%s: at %d, %q; hot slot %q", c.what, at, why, HotSlot(&c.st.Load))
		}
	}
	if at, why := m.Map().SplitAdvice(m.Map().Shard(2), &ShardStatus{Load: call.Load{Seconds: 300, Busy: 0.7, Middle: call.Middle{Slot: 12800, Least: 0.4}}}); why != "" {
		t.Errorf("a shard without a leader is split at %d: %s", at, why)
	}
	if got := thousands(1_234_567) + " " + thousands(12) + " " + thousands(41_005); got != "1,234,567 12 41,005" {
		t.Error(got)
	}
}

// TestLoadedPlansEnd draws loads, sizes and disks, and has all steps taken without any memory of earlier ones. The rules for
// load, disks, numbers, bytes and the leader-locality must not undo each other's steps for ever.
func TestLoadedPlansEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, rapid.IntRange(1, 12).Draw(t, "shards"), 3, 1, "a")
		w.exact, w.zones = true, map[string]string{}
		zoned := rapid.Bool().Draw(t, "zones")
		for _, n := range "bcdef"[:rapid.IntRange(2, 5).Draw(t, "more nodes")] {
			if zoned {
				w.zones[string(n)] = rapid.SampledFrom([]string{"z=1", "z=2"}).Draw(t, "zone")
			}
			if err := w.join(string(n)); err != nil {
				t.Fatal(err)
			}
		}
		_ = w.Propose(context.Background(), []string{"SETTINGS.SET", "leader-locality", "z=1", "0"}) // refused without a node there
		total := map[string]uint64{}
		for _, n := range w.Map().Active() {
			total[n] = rapid.SampledFrom([]uint64{0, 60, 100, 400}).Draw(t, "GiB of a disk") << 30
		}
		step := func() []Step {
			w.tick()
			w.disks = map[string]Disk{}
			for n := range w.alive {
				w.disks[n] = Disk{Total: total[n]}
			}
			for _, s := range w.Map().Shards {
				for _, r := range s.Replicas {
					w.disks[r] = Disk{Used: min(w.disks[r].Used+w.shards[s.ID].bytes, total[r]), Total: total[r]}
				}
			}
			o := w.look(true)
			o.Disks = w.disks
			plan := Plan(w.Map(), o)
			for _, s := range plan {
				_ = (&Controller{world: w}).take(context.Background(), s)
			}
			return plan
		}
		for range 200 {
			step()
		}
		for _, s := range w.Map().Shards {
			w.shards[s.ID].busy = rapid.SampledFrom([]float64{0.001, 0.02, 0.1, 0.5, 1}).Draw(t, "busy")
			w.shards[s.ID].bytes = rapid.SampledFrom([]uint64{0, 1, 5, 20}).Draw(t, "GiB") << 30
		}
		for range 400 {
			step()
		}
		if plan := step(); len(plan) > 0 || len(w.wrong) > 0 {
			for range 20 { // a few rounds tell which rules undo each other's steps
				for _, s := range step() {
					t.Logf("%s: %s", shorts([]Step{s}), s.Why)
				}
			}
			t.Fatalf("the plans do not end: %v\n%s", w.wrong, w.Map())
		}
	})
}
