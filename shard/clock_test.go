package shard

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
)

const hourMS = 3_600_000

// A shard's clock is held within two seconds of the median of the voters' clocks, and never goes back.
func TestMedianOfClocks(t *testing.T) {
	const unknown = -1
	for _, tc := range []struct {
		name      string
		own, b, c int64 // clocks in ms
		want      int64
	}{
		{"all agree", 10_000, 10_000, 10_000, 10_000},
		{"a little ahead", 11_500, 10_000, 10_100, 11_500},
		{"an hour ahead", 10_000 + hourMS, 10_000, 10_100, 12_100},
		{"an hour behind", 10_000, 10_000 + hourMS, 10_100 + hourMS, 8_000 + hourMS},
		{"another an hour ahead", 10_000, 10_100, 10_000 + hourMS, 10_000},
		{"one unknown", 10_000 + hourMS, unknown, 10_000, 12_000}, // the lower of two
		{"all unknown", 10_000 + hourMS, unknown, unknown, 10_000 + hourMS},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			others := map[string]int64{"b": tc.b, "c": tc.c, "learner": 1}
			sh := newShared(&Config{
				NodeID: "a", LastSlot: 99, Clock: func() int64 { return tc.own + time.Since(start).Milliseconds() },
				ClockOf: func(node string) (int64, bool) {
					return others[node] + time.Since(start).Milliseconds(), others[node] != unknown
				},
			})
			sh.compareClocks(raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "learner", Suffrage: raft.Nonvoter}}})
			if got := sh.clock.now(); got != tc.want {
				t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
			}
			time.Sleep(time.Minute) // the median goes on meanwhile
			if got := sh.clock.now(); got != tc.want+60_000 {
				t.Errorf("%s, a minute later: %d, want %d", tc.name, got, tc.want+60_000)
			}
			tc.own -= 2 * hourMS
			if got := sh.clock.now(); got < tc.want+60_000 {
				t.Errorf("%s: the clock went back to %d", tc.name, got)
			}
		})
	}
}

// When a node leads whose clock is an hour ahead, nothing expires more than two seconds early. The IDs of entries
// rise, also when the next leader's clock is right.
func TestLeaderWithAWrongClock(t *testing.T) { onFakeClock(t, testLeaderWithAWrongClock) }

func testLeaderWithAWrongClock(t *testing.T) {
	c := newTestCluster(t, "a", "b", "c")
	start := time.Now()
	clockOf := func(node string) (int64, bool) {
		ms := 1_000_000 + time.Since(start).Milliseconds()
		if node == "c" {
			ms += hourMS
		}
		return ms, true
	}
	c.tune = func(id string, cfg *Config) {
		withStreams(id, cfg)
		cfg.Clock = func() int64 { ms, _ := clockOf(id); return ms }
		cfg.ClockOf = clockOf
	}
	c.startAll()
	names := streamNames(2)
	c.write(c.ids, "SET", names[0], "v", "PX", fmt.Sprint(hourMS/2))
	if c.leader().id != "c" {
		c.nodes["c"].shard.clock.observe(1_000_000 + hourMS) // as a read does before the first comparison of the clocks
	}
	last := int64(0)
	for _, id := range []string{"a", "c", "b", "c"} {
		if n := c.leader(); n.id != id {
			if err := n.shard.Transfer(background(t), id); err != nil {
				t.Fatal(err)
			}
			c.eventually("the target leads", func() bool { return c.leader().id == id })
		}
		var ms, seq int64
		reply := c.write([]string{id}, "XADD", names[1], "*", "f", "v")
		if _, err := fmt.Sscanf(reply[strings.Index(reply, "\n")+1:], "%d-%d", &ms, &seq); err != nil {
			t.Fatalf("%q: %v", reply, err)
		}
		now, _ := clockOf("a")
		if ms < last || ms > now+maxSkewMS {
			t.Errorf("with %s as leader, an entry gets the time %d, after %d and at %d", id, ms, last, now)
		}
		last = ms
		if got := c.leader(id).mustDo(t, call.Read, "GET", names[0]); got != "$1\r\nv\r\n" {
			t.Errorf("with %s as leader, the value has expired: %q", id, got)
		}
	}
	if skew := c.nodes["c"].shard.ClockSkew(); skew < time.Hour-time.Second || skew > time.Hour+time.Second {
		t.Errorf("the clock of c is ahead by %v", skew)
	}
	c.converge()
}

// A replica may be elected before it has applied the record that names the voters. Their clocks hold it back all the same.
func TestWrongClockBeforeTheFirstRecord(t *testing.T) {
	onFakeClock(t, testWrongClockBeforeTheFirstRecord)
}

func testWrongClockBeforeTheFirstRecord(t *testing.T) {
	s := newEarlyShard(t)
	s.cfg.Clock = func() int64 { return hourMS }
	s.cfg.ClockOf = func(string) (int64, bool) { return 0, true }
	s.clock.node = s.cfg.Clock
	s.become(5, raft.Leader, "a")
	s.role.conf = raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
	s.lead.update(s.role)
	if got, most := s.clock.now(), maxSkewMS+s.watch.now()/1e6; got > most {
		t.Errorf("the clock shows %d, want at most %d", got, most)
	}
}

// A wrong clock that was read before the median was known must not reach the records of a later term.
func TestClockRecallsAnEarlyReading(t *testing.T) {
	for _, recordMS := range []int64{9_000, hourMS / 2} {
		c := &shardClock{node: func() int64 { return hourMS }, watch: newStopwatch()}
		c.applied(recordMS)
		c.now()
		c.median.Store(&reading{10_000, c.watch.now()})
		c.recall()
		if got, most := c.now(), max(recordMS, c.own()); got < recordMS || got > most {
			t.Errorf("after a record at %d the clock shows %d, want at most %d", recordMS, got, most)
		}
	}
}

// The clock follows another shard's as far as two sound clocks can be apart. Following does not move that limit.
func TestClockFollowsACause(t *testing.T) {
	c := &shardClock{node: func() int64 { return 10_000 }}
	for _, step := range []struct{ causeMS, wantMS int64 }{{9_000, 10_000}, {14_001, 10_000}, {14_000, 14_000}, {15_000, 14_000}} {
		if c.follow(step.causeMS, level.Four); c.now() != step.wantMS {
			t.Errorf("after a cause at %d the clock shows %d, want %d", step.causeMS, c.now(), step.wantMS)
		}
	}
}

// Steps come from a shard whose clock is 300 ms ahead. The periods of a RATE must still end.
func TestCausesMakeNoJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newShardClock(func() int64 { return time.Now().UnixMilli() }, newStopwatch())
		c.stamp()
		for range 10 {
			time.Sleep(20 * time.Millisecond)
			c.follow(time.Now().UnixMilli()+300, level.CausesKeepTheClock)
			if _, jumpMS := c.stamp(); jumpMS != 0 {
				t.Fatalf("a jump of %d ms", jumpMS)
			}
		}
	})
}
