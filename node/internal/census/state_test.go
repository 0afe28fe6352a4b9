package census

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/internal/format/groupstate"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
)

const (
	createGroup = "XGROUP CREATE s g 0 MKSTREAM"
	setGroup    = "XGROUP CFGSET s g "
	addEntry    = "XADD s * k 1"
	readEntry   = "XREADGROUP GROUP g c COUNT 1 STREAMS s >"

	claimEntries = "XAUTOCLAIM s g c 0 0"
	heartbeat    = "XCLAIM s g c 0 ID JUSTID"
	emptyClaim   = "XAUTOCLAIM s g c 3600000 0"
	emptyHistory = "XREADGROUP GROUP g c STREAMS s 0"
	readNoAck    = "XREADGROUP GROUP g c COUNT 1 NOACK STREAMS s >"
)

// stateStories are commands, pauses, and the states that the next count must find.
var stateStories = map[string][]string{
	"workers die":             {createGroup, "idle", addEntry, addEntry, "no-consumers", readEntry, "working", "1m", "no-consumers", readEntry, "working"},
	"work after a long rest":  {createGroup, readEntry, "70s", "idle", addEntry, "working", "1m", "no-consumers"},
	"slow acknowledgements":   {createGroup, addEntry, addEntry, addEntry, readEntry, readEntry, "50s", "XACK s g ID", "30s", "working"},
	"moved without consumers": {createGroup, addEntry, addEntry, "no-consumers", "XGROUP SETID s g ID", "working"},
	"pause":                   {createGroup, setGroup + "PAUSED YES", "paused", setGroup + "PAUSED NO", "idle"},
	"busy key": {
		createGroup + " ORDERED k", addEntry, addEntry, readEntry, readEntry, "held", "1m", addEntry, readEntry, "stalled",
		setGroup + "ACK-TIMEOUT 1m", "1s", readEntry, "held",
	},
	"spent without a write": {
		createGroup, setGroup + "ACK-TIMEOUT 20s MAX-DELIVERIES 1", addEntry, readEntry, "working", "20s", "spent", "XACK s g ID", "idle",
	},
	"filter": {
		createGroup, setGroup + "FILTER int(f.x)>0", addEntry, readEntry, "1m", "filter-failing",
		setGroup + "FILTER int(f.x)>0", "filter-failing", addEntry + " x 0", readEntry, "idle",
		addEntry, readEntry, "idle", addEntry + " x y", readEntry, "filter-failing", "1m", "filter-failing",
		setGroup + "FILTER f.x=='1'", "no-consumers", readEntry, "idle",
	},
	"one entry fails the filter": {
		createGroup, setGroup + "FILTER int(f.x)>1", addEntry + " x 2.5", addEntry + " x 3", readEntry, "filter-failing", "5m", "filter-failing",
	},
	"a new group loses its only entry": {
		"10s", createGroup, addEntry, "XTRIM s MAXLEN 0", "losing-entries", "1m", "idle",
	},
	"a loss before the first count": {
		createGroup + " ORDERED k", addEntry, addEntry, readEntry, readEntry, "XTRIM s MAXLEN 0", "losing-entries",
	},
	"filter with dead letters": {
		createGroup, setGroup + "DEAD-LETTER {s}:dead FILTER int(f.x)>0", addEntry + " x 0", addEntry + " x y", readEntry, "_DUE",
		"filter-failing", "1m", "idle", addEntry + " x y", readEntry, "_DUE", "1m", "filter-failing", setGroup + "FILTER has(f.x)", "idle",
	},
	"poison entry": {
		createGroup + " ORDERED k", setGroup + "ACK-TIMEOUT 20s", addEntry, addEntry, readEntry, readEntry, "21s", readEntry, "held",
		"21s", readEntry, "21s", readEntry, "21s", readEntry, "stalled", setGroup + "MAX-DELIVERIES 9", "held",
	},
	"workers claim and crash": {
		createGroup, addEntry, readEntry, claimEntries, claimEntries, claimEntries, "working", claimEntries, "stalled",
		addEntry, readEntry, "stalled", "XACK s g ID", "working",
	},
	"claims beside finished entries": {
		createGroup, addEntry, readEntry, "working", claimEntries, claimEntries, claimEntries, claimEntries,
		addEntry, "XREADGROUP GROUP g c NOACK STREAMS s >", "working",
	},
	"heartbeats of a long job": {
		createGroup, addEntry, readEntry, heartbeat, heartbeat, heartbeat, heartbeat, heartbeat, "working",
	},
	"dead worker beside another key": {
		createGroup + " ORDERED k", addEntry, addEntry, readEntry, "1m", "XADD s * k 2", readEntry, "stalled",
	},
	"only empty claims are left": {
		createGroup, addEntry, readEntry, "XACK s g ID", "idle", addEntry, "working", "50s", emptyClaim, "10s", emptyClaim, "no-consumers", readEntry, "working",
	},
	"only empty histories are left": {
		createGroup, emptyHistory, addEntry, "working", "50s", emptyHistory, "10s", addEntry, emptyHistory, "no-consumers",
	},
	"heartbeats of nothing": {
		createGroup, setGroup + "ACK-TIMEOUT 30s", addEntry, readEntry, "XACK s g ID", addEntry, "working", "50s", heartbeat, "10s", heartbeat, "no-consumers",
	},
	"new names": {
		createGroup, addEntry, "no-consumers", "1m", "XGROUP CREATECONSUMER s g a", "no-consumers",
	},
	"empty claims beside a due retry": {
		createGroup, setGroup + "ACK-TIMEOUT 10s", addEntry, readEntry, "working", "70s", emptyClaim, "no-consumers",
	},
	"an entry comes between two polls": {
		createGroup, setGroup + "BACKOFF 1h", addEntry, readEntry, "XNACK s g FAIL IDS 1 ID", "working", "2m", readEntry, addEntry, "working",
	},
	"a backlog is read with NOACK": {
		createGroup, addEntry, addEntry, addEntry, readNoAck, "working", "50s", readNoAck, "50s", "working",
	},
	"the filter rejects all": {
		createGroup, setGroup + "FILTER f.k=='2'", addEntry, readEntry, addEntry, "working", "50s", readEntry, addEntry, "50s", "working",
	},
	"reads only park entries": {
		createGroup + " ORDERED k", setGroup + "ACK-TIMEOUT 10s BACKOFF 1h", addEntry, readEntry, addEntry, "working",
		"40s", readEntry, addEntry, "40s", readEntry, addEntry, "working",
	},
	"polls under a limit": {
		createGroup + " MAX-PENDING 1", setGroup + "ACK-TIMEOUT 1h", addEntry, addEntry, readEntry, "held", "2m", readEntry, "held",
	},
	"a long job within its timeout": {
		createGroup, setGroup + "ACK-TIMEOUT 5m", addEntry, addEntry, readEntry, "working", "4m", emptyClaim, "working",
	},
	"a position in the future": {
		createGroup, addEntry, "XGROUP SETID s g 1800000060000-0", "beyond-end", addEntry, "beyond-end", "1m", "idle",
	},
	"a position after the last entry": {
		createGroup, addEntry, "10s", "XGROUP SETID s g 1800000005000-0", "idle",
	},
	"mirror": {
		createGroup, addEntry, "no-consumers", "_MIRROR other following t host:1 c", "no-consumers",
		"_MIRROR m following s host:1 c", "standby", "_MIRROR m paused", "standby", "_MIRROR m promoted", "no-consumers",
		"_MIRROR m draining", "no-consumers",
	},
	"trim": {
		createGroup, addEntry, addEntry, "XTRIM s MAXLEN 1", "70s", "losing-entries", readEntry, "working",
		addEntry, addEntry, "XTRIM s MAXLEN 1", readEntry, "losing-entries",
	},
}

func TestGroupStates(t *testing.T) {
	for name, story := range stateStories {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { (&partitioned{rig: newRig(t)}).play(story) })
		})
		t.Run(name+" in a partition", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newPartitioned(t, 4).play(story) })
		})
	}
}

func TestRateEndsWithoutAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		(&partitioned{rig: newRig(t)}).play([]string{createGroup + " RATE 1/90s", addEntry, addEntry, readEntry, "70s", "held", "20s", "no-consumers"})
	})
}

func TestPositionBeyondNumberedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		(&partitioned{rig: newRig(t)}).play([]string{
			"XGROUP CREATE s g 1799990000000-0 MKSTREAM", "idle", "XADD s 1-0 k 1", "beyond-end",
			"XGROUP SETID s g 2-0", "beyond-end", "XADD s 2-0 k 1", "idle",
		})
	})
}

// The position of the sum stays that of the partition which is furthest behind.
func TestProgressInAnotherPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 4)
		p.change(createGroup)
		for key := range 20 {
			p.add(key)
		}
		p.play([]string{addEntry, addEntry, addEntry, readNoAck, "working", "50s", readNoAck, "50s", "working"})
	})
}

func TestLagAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPartitioned(t, 4)
		p.change(createGroup)
		c := p.running(1 << 20)
		wantAge := func(leastMS, mostMS int64) {
			t.Helper()
			p.wait(interval + time.Second)
			if g := p.figures(c).groups[0]; g.LagMS == nil || *g.LagMS < leastMS || *g.LagMS > mostMS {
				t.Fatalf("the age is %s, want %d to %d ms", g.LagAgeText(), leastMS, mostMS)
			}
		}
		wantAge(0, 0)
		p.send(addEntry)
		p.wait(time.Minute)
		p.locked(func() {
			for key := range 20 {
				p.add(key)
			}
		})
		wantAge(60_000, 66_000)
		p.wait(time.Minute) // without a write
		wantAge(126_000, 132_000)
		p.send(readEntry)
		wantAge(72_000, 78_000)
	})
}

func TestLagAgeOfARetryThatFallsDue(t *testing.T) {
	g := groupRow{LagMS: new(int64(0)), facts: groupstate.Facts{NowMS: 1000, RetryMS: 4000}}
	if before, after := *g.lagAgeAfter(time.Second), *g.lagAgeAfter(time.Minute); before != 0 || after != 57_000 {
		t.Errorf("the ages are %d and %d ms", before, after)
	}
}

// A census that begins after a change of leader cannot tell when the trim was.
func TestOldLossIsNoNews(t *testing.T) {
	r := newRig(t)
	for _, line := range []string{createGroup, addEntry, "XTRIM s MAXLEN 0"} {
		r.do("%s", line)
	}
	if g := (&Chooser{Top: 1}).Choose(r.walked(1 << 20).Tables()).Groups[0]; g.Missed != 1 || g.State != "idle" {
		t.Errorf("the group is %+v", g)
	}
}

// The row of a group ends with the facts in a node of 1.2.
func TestRowOfRelease12(t *testing.T) {
	r := newRig(t)
	r.do(createGroup)
	r.do(addEntry)
	row := r.do("_CENSUSGROUPS s a").Elems[0]
	row.Elems = row.Elems[:22]
	g := parseGroups(resp.Array(row))[0]
	if state := g.state(0, false); g.LagMS != nil || state != "no-consumers" {
		t.Errorf("the group is %s, and its age is %s", state, g.LagAgeText())
	}
}

func TestOldestLagHasSeries(t *testing.T) {
	r := newRig(t)
	r.do("XGROUP CREATE z g 0 MKSTREAM")
	r.do("XADD z 1700000000000-0 k 1")
	for _, line := range []string{createGroup, addEntry, addEntry} {
		r.do("%s", line)
	}
	chosen := (&Chooser{Top: 1}).Choose(r.walked(1 << 20).Tables()).Groups
	if !slices.ContainsFunc(chosen, func(g *admin.Group) bool { return g.Stream == "z" }) {
		t.Error("the group with the oldest lag has no series")
	}
}

// play runs a story. ID stands for the ID of its first entry. Without a layout, s is an ordinary stream.
func (p *partitioned) play(story []string) {
	c := p.running(1 << 20)
	var firstID string
	for i, step := range story {
		pause, err := time.ParseDuration(step)
		switch {
		case err == nil:
			p.wait(pause)
			p.locked(func() { p.RunDue() })
		case step[0] == '_':
			p.onAllShards(step)
		case step[0] == 'X':
			reply := p.send(strings.Replace(step+" ", " ID ", " "+firstID+" ", 1))
			if step == addEntry && firstID == "" {
				firstID = reply
			}
		default:
			p.wait(interval + time.Second)
			if g := p.figures(c).groups[0]; g.State != step {
				p.t.Fatalf("after %q: want %s, got %+v", story[:i], step, g)
			}
		}
	}
}

func (r *rig) onAllShards(line string) {
	for id := range r.Shards {
		write := fanout.Call{Shard: uint32(id), Kind: call.Write, Cmds: [][][]byte{fanouttest.Words(line)}, Proto: 3}
		r.locked(func() { r.Do([]fanout.Call{write}) })
	}
}

// send runs a command on s, or on the partition of the key 1, and returns the text of its reply.
func (p *partitioned) send(line string) string {
	if p.layout == nil {
		return string(p.do("%s", line).Str)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if strings.HasPrefix(line, "XGROUP") {
		p.change(line)
		return ""
	}
	key := slices.Index(strings.Fields(line), "s")
	return string(p.RunWords(p.layout.For(p.layout.OfKey([]byte("1")), fanouttest.Words(line), key)).Str)
}

func TestStuckGroupWithoutLagHasSeries(t *testing.T) {
	r := newRig(t)
	for _, line := range []string{createGroup, addEntry, addEntry, readEntry, "XGROUP CREATE s z $", "XGROUP CFGSET s z PAUSED YES"} {
		r.do("%s", line)
	}
	chosen := (&Chooser{Top: 1}).Choose(r.walked(1 << 20).Tables()).Groups
	if !slices.ContainsFunc(chosen, func(g *admin.Group) bool { return g.Name == "z" }) {
		t.Error("the paused group has no series")
	}
}

// Events that the census has seen at the wrong time do not stay recent after a reset of the shard's time.
func TestEventsAfterAResetOfTheTime(t *testing.T) {
	const rightMS, wrongMS = 1000, 9_000_000
	var was, g groupRow
	was.facts.NowMS, was.facts.ProgressMS, was.facts.MissedMS, was.facts.FinishedMS = wrongMS, wrongMS, wrongMS, wrongMS
	g.facts.NowMS = rightMS
	g.noteChanges(&was)
	if f := g.facts; f.ProgressMS != rightMS || f.MissedMS != rightMS || f.FinishedMS != rightMS {
		t.Errorf("the facts are %+v", f)
	}
}
