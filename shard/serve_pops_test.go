package shard

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/state/pop"
)

// popper sends blocking pops to a leader, as a router does.
type popper struct {
	t       *testing.T
	n       *testNode
	tickets byte
}

func newPopper(t *testing.T) *popper {
	c := newStreamCluster(t, "a")
	tune := c.tune
	c.tune = func(id string, cfg *Config) { tune(id, cfg); cfg.Level = func() uint8 { return level.Four } }
	c.startAll()
	return &popper{t: t, n: c.leader()}
}

func (p *popper) pop(line string) <-chan call.Result {
	p.tickets++
	ticket := pop.LeaseID{p.tickets}
	_, done := p.n.block(0, append([]string{"_POP", string(ticket[:])}, strings.Fields(line)...)...)
	return done
}

// wait is pop for a call that finds nothing. Then count calls wait.
func (p *popper) wait(line string, count int) <-chan call.Result {
	done := p.pop(line)
	p.n.waiting(p.t, count)
	return done
}

// submit sends commands, separated by semicolons, as one call.
func (p *popper) submit(lines string) <-chan call.Result {
	cl, done := newCall(call.Write, p.n.shard.lead.leads())
	cl.Cmds = nil
	for line := range strings.SplitSeq(lines, ";") {
		cl.Cmds = append(cl.Cmds, words(strings.Fields(line)...))
	}
	cl.Multi = len(cl.Cmds) > 1
	p.n.shard.Submit(cl)
	return done
}

func (p *popper) gets(done <-chan call.Result, want string) {
	p.t.Helper()
	if got, err := await(p.t, done); err != nil || !strings.Contains(got, want) {
		p.t.Fatalf("%q, %v; want %q", got, err, want)
	}
}

func TestPopsAreWokenByAnyWrite(t *testing.T) { onFakeClock(t, testPopsAreWokenByAnyWrite) }

func testPopsAreWokenByAnyWrite(t *testing.T) {
	p := newPopper(t)
	for _, c := range [][2]string{
		{"BLPOP {k}0 k 0", "LPUSH k elem"},
		{"BRPOP k 0", "RPUSH {k}1 elem; RENAME {k}1 k"},
		{"BRPOP k 0", "RPUSH {k}2 elem; COPY {k}2 k"},
		{"BLPOP k 0", "LMOVE {k}2 k LEFT LEFT"},
		{"BRPOPLPUSH k {k}3 0", "RPUSH k elem"},
		{"BLPOP k 0", "BLMOVE {k}3 k LEFT LEFT 0"},
		{"BLMPOP 0 2 {k}0 k LEFT COUNT 5", "RPUSH k other elem"},
		{"BZMPOP 0 1 k MIN COUNT 5", "ZADD k 1 other 2 elem"},
		{"BZPOPMIN k 0", "ZADD k 1 elem"},
		{"BZPOPMAX k 0", "ZINCRBY k 1 elem"},
	} {
		done := p.wait(c[0], 1)
		p.submit(c[1])
		p.gets(done, "elem")
	}

	p.gets(p.submit("RPUSH {k}4 elem"), ":1")
	_, payload, _ := strings.Cut(strings.TrimSuffix(p.n.mustDo(t, call.Read, "DUMP", "{k}4"), "\r\n"), "\r\n")
	done := p.wait("BLPOP k 0", 1)
	p.n.mustDo(t, call.Write, "RESTORE", "k", "0", payload)
	p.gets(done, "elem")

	// One blocked move wakes the next.
	last, first := p.wait("BLPOP {k}5 0", 1), p.wait("BRPOPLPUSH k {k}5 0", 2)
	p.submit("LPUSH k elem")
	p.gets(first, "elem")
	p.gets(last, "elem")
}

func TestPopsWithCountsInOrderOfArrival(t *testing.T) {
	onFakeClock(t, testPopsWithCountsInOrderOfArrival)
}

func testPopsWithCountsInOrderOfArrival(t *testing.T) {
	p := newPopper(t)
	pops := []<-chan call.Result{p.wait("BLMPOP 0 1 k LEFT COUNT 2", 1), p.wait("BLPOP k 0", 2), p.wait("BLMPOP 0 1 k LEFT COUNT 2", 3)}
	p.n.together(func() {
		p.submit("RPUSH k a b c d e f")
		pops = append(pops, p.pop("BLMPOP 0 1 k LEFT COUNT 9"))
	})
	for i, want := range []string{"\na\r\n$1\r\nb\r", "\nc\r", "\nd\r\n$1\r\ne\r", "\nf\r"} {
		p.gets(pops[i], want)
	}
}

// A pop that arrives with a push comes after those that wait, whether or not the leader foresees the push.
func TestPopsInOrderOfArrival(t *testing.T) { onFakeClock(t, testPopsInOrderOfArrival) }

func testPopsInOrderOfArrival(t *testing.T) {
	p := newPopper(t)
	for _, push := range []string{"RPUSH k e0 e1 e2 e3", "RPUSH k e0; RPUSH k e1; RPUSH k e2; RPUSH k e3", "RPUSH {k}2 e0 e1 e2 e3; RENAME {k}2 k"} {
		var pops []<-chan call.Result
		for i := range 3 {
			pops = append(pops, p.wait("BLPOP k 0", i+1))
		}
		p.n.together(func() {
			p.submit(push)
			pops = append(pops, p.pop("BLPOP k 0"))
		})
		for i, done := range pops {
			p.gets(done, fmt.Sprintf("\ne%d\r", i))
		}
	}
}

// A pop that arrives with a push shares its record, unless it would overtake a pop that waits.
func TestLonePopSharesRecordWithPush(t *testing.T) { onFakeClock(t, testLonePopSharesRecordWithPush) }

func testLonePopSharesRecordWithPush(t *testing.T) {
	p := newPopper(t)
	const unforeseen = "RPUSH {k}2 elem; RENAME {k}2 k"
	p.gets(p.submit("SET other v"), "OK")     // comes after the first records of the term
	before := p.n.shard.Probe().LastIndex + 1 // together ends with a record without calls
	var popped <-chan call.Result
	p.n.together(func() { popped, _ = p.pop("BLPOP k 0"), p.submit(unforeseen) })
	p.gets(popped, "elem")
	if records := p.n.shard.Probe().LastIndex - before; records != 1 {
		t.Errorf("a pop and a push took %d records", records)
	}

	first := p.wait("BLPOP k 0", 1)
	p.n.together(func() { _, _ = p.submit(unforeseen), p.pop("BLPOP {k}3 k 0") })
	p.gets(first, "elem")
}

func TestPopOutlastsOtherTypes(t *testing.T) { onFakeClock(t, testPopOutlastsOtherTypes) }

func testPopOutlastsOtherTypes(t *testing.T) {
	p := newPopper(t)
	done := p.wait("BLPOP k 0", 1)
	for _, lines := range []string{"LPUSH k gone; DEL k; SET k v", "DEL k; XADD k 1 f v", "DEL k; ZADD k 1 m"} {
		p.gets(p.submit(lines), ":1")
		p.n.waiting(t, 1)
	}
	p.gets(p.pop("BLPOP k 0"), "WRONGTYPE")
	p.submit("DEL k; LPUSH k elem")
	p.gets(done, "elem")

	// A move into another type ends, and leaves the element to the next call.
	p.gets(p.submit("SET {k}2 v"), "OK")
	move, next := p.wait("BRPOPLPUSH k {k}2 0", 1), p.wait("BLPOP k 0", 2)
	p.submit("LPUSH k elem")
	p.gets(move, "WRONGTYPE")
	p.gets(next, "elem")
}

// A pop has still waited if its record is cut before it, so that it is proposed again.
func TestPopOutlastsOtherTypeInCutRecord(t *testing.T) {
	onFakeClock(t, testPopOutlastsOtherTypeInCutRecord)
}

func testPopOutlastsOtherTypeInCutRecord(t *testing.T) {
	p := newPopper(t)
	done := p.wait("BLPOP k 0", 1)
	cl, dear := newCall(call.Write, p.n.shard.lead.leads(), "LPUSH", "k", "gone")
	script := fmt.Sprintf("for i = 0, %d do redis.call('SET', KEYS[1], i) end return 'spent'", maxRecordCost)
	cl.Cmds, cl.Multi = append(cl.Cmds, words("_EVAL", script, "1", "k", "")), true
	p.n.shard.Submit(cl)
	p.gets(dear, "spent")
	p.gets(p.submit("SET other v"), "OK") // its record has the pop, or follows that record
	p.submit("DEL k; LPUSH k elem")
	p.gets(done, "elem")
}

func TestNewLeaderWaitsForConfirmations(t *testing.T) {
	onFakeClock(t, testNewLeaderWaitsForConfirmations)
}

func testNewLeaderWaitsForConfirmations(t *testing.T) {
	for _, grace := range []time.Duration{time.Hour, time.Millisecond} {
		c := newStreamCluster(t, "a")
		tune := c.tune
		c.tune = func(id string, cfg *Config) {
			tune(id, cfg)
			cfg.Level, cfg.Timing.LeaseGrace = func() uint8 { return level.Three }, grace
		}
		c.startAll()
		p := &popper{t: t, n: c.leader()}
		p.gets(p.submit("RPUSH k elem; SET other v PX 40000"), "OK")
		p.gets(p.pop("BLPOP k 0"), "elem")
		next := p.wait("BLPOP k 0", 1)
		c.clock.Add(60_000)
		// Leases come before other due work, so by then the leader has decided about this one.
		waitFor(t, "the expiry of other", func() bool { return p.n.mustDo(t, call.Read, "_DBSIZE") == ":0\r\n" })
		if grace == time.Hour {
			p.n.waiting(t, 1)
		} else {
			p.gets(next, "elem")
		}
	}
}
