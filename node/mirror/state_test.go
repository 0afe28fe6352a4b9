package mirror

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
)

func newSites(t *testing.T) (a, b *site) { return newSite(t, level.Seven), newSite(t, level.Seven) }

// pass lets time go by in some sites, and does the work that is due.
func pass(ms int64, sites ...*site) {
	for _, s := range sites {
		s.mu.Lock()
		s.nowMS += ms
		s.mu.Unlock()
		s.do("_EXPIRE; _DUE; _DUE; _DUE")
	}
}

func (s *site) show(line string) string { return admin.Plain(s.try(strings.Fields(line)...)) }

func (s *site) want(line, text string) {
	s.t.Helper()
	if got := s.show(line); got != text {
		s.t.Errorf("%s: got %q, want %q", line, got, text)
	}
}

func (s *site) check() {
	s.t.Helper()
	for _, first := range []uint16{0, half} {
		if err := state.Check(pebblekv.Reader{R: s.db}, first, first+half-1); err != nil {
			s.t.Fatal(err)
		}
	}
}

// repeat runs a command n times on the stream q, with the numbers from 0 in place of #.
func (s *site) repeat(n int, line string) {
	var commands [][]string
	for i := range n {
		commands = append(commands, strings.Fields(strings.ReplaceAll(line, "#", fmt.Sprint(i))))
	}
	for some := range slices.Chunk(commands, 2000) {
		if err := refusalIn(s.call(kv.Slot([]byte("q")), some...)); err != nil {
			s.t.Fatal(err)
		}
	}
}

const everyFeature = "XGROUP CREATE q g 0 MKSTREAM ORDERED k; XGROUP CREATE q plain 0; XGROUP CFGSET q plain FILTER f.k=='a';" +
	"XGROUP CFGSET q g ACK-TIMEOUT 30000 BACKOFF 5000 MAX-DELIVERIES 2 DEAD-LETTER {q}dead; XCFGSET q TRIM-MAXLEN 100 IDMP-DURATION 3600;" +
	"XADD q IDMP p 1 * k a; XADD q * k a; XADD q PX 50000 * k b; XADD q IDMP p 2 DELAY 60000 * k c; XSCHED SET q beat EVERY 70000 * k d;" +
	"XREADGROUP GROUP g w STREAMS q >; XFENCE q 5; PEXPIRE q 500000"

var views = []string{
	"XRANGE q - +", "XSCHED LIST q", "XPENDING q g - + 1000", "XINFO CONSUMERS q g", "XRANGE {q}dead - +", "PEXPIRETIME q",
}

func wantSameViews(t *testing.T, a, b *site, lines ...string) {
	t.Helper()
	for _, line := range lines {
		b.want(line, a.show(line))
	}
}

func TestAPromotedCopyGoesOnLikeItsSource(t *testing.T) {
	a, b := newSites(t)
	a.do(everyFeature)
	l := newLink(a, b, "")
	l.catchUp()
	l.wantEqual()
	b.do("_MIRROR m promoted")
	for range 8 {
		wantSameViews(t, a, b, views...)
		wantSameViews(t, a, b, "XADD q IDMP p 1 * k a", "XADD q IDMP p 2 DELAY 60000 * k c", "XADD q FENCE 4 * k a",
			"XREADGROUP GROUP g w STREAMS q >", "XREADGROUP GROUP plain w STREAMS q >")
		pass(20_000, a, b)
	}
	if b.show("XLEN {q}dead") == "0" {
		t.Error("no job has become a dead letter")
	}
	b.check()
}

func TestACopyRests(t *testing.T) {
	a, b := newSites(t)
	a.do(everyFeature)
	newLink(a, b, "").catchUp()
	pass(600_000, b)
	wantSameViews(t, a, b, "XRANGE q - +", "XSCHED LIST q", "XPENDING q g", "EXISTS {q}dead")
	if v := b.try("XSCHED", "CANCEL", "q", "beat"); !v.IsErr() {
		t.Errorf("a client has cancelled a copied schedule: %v", v)
	}
	b.check()
	b.do("_MIRROR m promoted")
	pass(2000, b)
	b.want("EXISTS q", "0")
}

func TestADelayedEntryComesOnce(t *testing.T) {
	a, b := newSites(t)
	a.do("XADD q DELAY 1000 * k a; XADD q DELAY 1000 * k a; XADD q DELAY 9000 * k a; XSCHED SET q beat EVERY 2000 * k b")
	l := newLink(a, b, "")
	l.catchUp()
	pass(2500, a, b)
	a.onFeed = func(words []string) error { // the source is lost between the entries and the state
		if words[0] == "STATE" {
			return errors.New("lost")
		}
		return nil
	}
	l.round()
	b.do("_MIRROR m promoted")
	pass(1, a, b)
	b.want("XLEN q", "3")
	wantSameViews(t, a, b, "XSCHED LIST q")
}

// The source may be lost before any write of the mirror. The copy must then have the job or its letter.
func TestAJobGoesOnlyAfterItsLetterHasCome(t *testing.T) {
	a, b := newSites(t)
	a.do("XGROUP CREATE q g 0 MKSTREAM; XGROUP CFGSET q g MAX-DELIVERIES 1 DEAD-LETTER {q}dead; XADD q 1-1 k a; XADD q 1-2 k b")
	a.do("XREADGROUP GROUP g w STREAMS q >; XNACK q g FATAL IDS 1 1-1")
	pass(1, a, b)
	l := newLink(a, b, "")
	l.catchUp()
	a.do("XADD q DELAY 9000 * k c")
	a.onFeed = func(words []string) error {
		if words[0] == "STATE" && words[1] == "q" && a.show("XLEN {q}dead") == "1" { // after the round has listed the streams
			a.do("XNACK q g FATAL IDS 1 1-2")
			pass(1, a)
		}
		return nil
	}
	l.round()
	wantSameViews(t, a, b, "XPENDING q g")
	b.want("XLEN {q}dead", "2")
}

func TestADelayedEntryOutlivesItsHandover(t *testing.T) {
	a, b := newCluster(t, 2, 1000), newCluster(t, 4, 1000)
	a.grow("s", 1)
	for key := range 12 {
		a.each("s", fmt.Sprint("XADD # DELAY 60000 * k ", key))
	}
	a.grow("s", 4)
	a.change("s", "XGROUP CREATE s g 0")
	f := follow(a, b)
	f.catchUp("s")
	if got := f.verify(); got != "map[s:equal]" {
		t.Errorf("verify says %s", got)
	}
	a.Sleep(time.Minute)
	a.settle()
	parent, _ := b.ShardOf(kv.Slot(b.layout("s").NameOf(0)))
	f.round(int(parent)) // the other shards never hear of the source again
	b.everywhere("_MIRROR m promoted")
	b.Sleep(time.Minute)
	got := b.consume("s", "g")
	if wantKeyOrder(t, got, 12); len(got) != 12 {
		t.Errorf("the jobs are %v", got)
	}
	b.check()
}

func TestAPartitionedQueueGoesOn(t *testing.T) {
	a, b := scaledSource(t), newCluster(t, 2, 9_000_000)
	f := follow(a, b)
	add := func(c *cluster) string {
		l := c.layout("s")
		return string(c.ok(c.RunWords(l.For(l.OfKey([]byte("7")), fanouttest.Words("XADD _ IDMP p 1 DELAY 3600000 * k 7"), 1))).Str)
	}
	ticket := add(a)
	a.each("s", "XREADGROUP GROUP g w COUNT 2 STREAMS # >")
	f.catchUp("s", "{s}:dead")
	a.Sleep(time.Minute)
	b.Sleep(time.Minute)
	a.settle() // the jobs become dead letters
	a.each("s", "XREADGROUP GROUP g w COUNT 2 STREAMS # >")
	f.catchUp("s", "{s}:dead")
	if got := f.verify(); got != "map[s:equal]" {
		t.Errorf("verify says %s", got)
	}
	b.everywhere("_MIRROR m promoted")
	if again := add(b); again != ticket {
		t.Errorf("a repeat of %s answers %s", ticket, again)
	}
	for _, line := range []string{"XPENDING # g", "XSCHED LIST #"} {
		if got, want := fmt.Sprint(b.each("s", line)), fmt.Sprint(a.each("s", line)); got != want {
			t.Errorf("%s answers\n%s\nand at the source\n%s", line, got, want)
		}
	}
}

func TestARoundReadsOnlyTheStateThatHasChanged(t *testing.T) {
	a, b := newSites(t)
	a.do("XGROUP CREATE q g 0 MKSTREAM; XGROUP CFGSET q g ACK-TIMEOUT 30000")
	a.repeat(5000, "XADD q IDMP p# 1 DELAY 9#000 * k #")
	a.repeat(5000, "XADD q 1-#1 k #")
	a.do("XREADGROUP GROUP g w STREAMS q >")
	l := newLink(a, b, "")
	l.catchUp()
	a.items = 0
	l.round()
	if a.items > 0 {
		t.Errorf("an idle round has read %d items", a.items)
	}
	a.do("XADD q IDMP p 1 DELAY 5000000 * k v; XACK q g 1-25001")
	l.catchUp()
	if a.items > 10 {
		t.Errorf("three changes have cost %d items", a.items)
	}
	l.wantEqual()

	a.repeat(4900, "XACK q g 1-#1")
	l.memories = [2]memory{} // a new leader
	l.catchUp()
	l.wantEqual()
	b.check()
}

func TestVerifyComparesTheState(t *testing.T) {
	for _, change := range []string{
		"XADD q FENCE 5 DELAY 5000 * k v", "XSCHED CANCEL q beat", "XCFGSET q TRIM-MAXLEN 99", "PERSIST q", "XFENCE q 6", "XGROUP CREATE q new 0",
		"XGROUP CFGSET q plain FILTER OFF", "XGROUP DELCONSUMER q g w", "XIDMPRECORD q p 3 1781870400000-0",
	} {
		a, b := newSites(t)
		a.do(everyFeature)
		l := newLink(a, b, "")
		l.catchUp()
		a.do("%s", change)
		if got := l.verify()["q"]; got != Different {
			t.Errorf("after %s, the copy is %s", change, got)
		}
		l.catchUp()
		l.wantEqual()
	}
}

func TestAnOldCopyGainsItsState(t *testing.T) {
	a, b := newSite(t, level.Seven), newSite(t, level.Six)
	a.do(everyFeature)
	b.do("XADD q DELAY 1000 * left behind")
	l := newLink(a, b, "")
	l.catchUp()
	if got := l.verify()["q"]; got != Different || !l.last[0].partial && !l.last[1].partial {
		t.Errorf("without its state, the copy is %s", got)
	}
	b.level = level.Seven
	for _, shard := range b.shards {
		shard.SetLevel(level.Seven)
	}
	wantWhole := func() { b.want("XLEN q", "3") }
	l.catchUp(wantWhole)
	wantSameViews(t, a, b, views...)
	if aside := fmt.Sprint(b.streams("unmirrored:")); !strings.Contains(aside, "behind") {
		t.Errorf("its own delayed entry is not set aside: %s", aside)
	}
	b.do("_MIRROR m dropped")
	l = newLink(a, b, "") // a new mirror compares all entries
	l.catchUp(wantWhole)
	if got := l.verify()["q"]; !strings.Contains(got, "lack their deadlines") {
		t.Errorf("with an entry that lacks its deadline, the copy is %s", got)
	}
	pass(51_000, a, b)
	l.catchUp()
	l.wantEqual()
}

func TestAFailbackKeepsTheState(t *testing.T) {
	a, b := newSites(t)
	a.do(everyFeature + "; XADD r 1-1 k v; XGROUP CREATE r idle 0")
	newLink(a, b, "").catchUp()
	b.do("_MIRROR m promoted")
	a.do("XADD q FENCE 5 DELAY 7000 * only a; XGROUP CREATE q audit 0; XREADGROUP GROUP idle w STREAMS r >")
	pass(45_000, b)
	b.do("XSCHED SET q beat EVERY 70000 * k d") // as after a run, it has another ticket
	b.do("XADD q FENCE 5 DELAY 7000 * only b; XREADGROUP GROUP g v STREAMS q >")
	a.nowMS = b.nowMS
	l := newLink(b, a, "")
	stakes, err := stakesOf(t.Context(), a.feed, b.feed, a.mirror(0))
	if err != nil || fmt.Sprint(stakes.GroupNames) != `["audit" of "q"]` {
		t.Errorf("the stakes are %+v, %v", stakes, err)
	}
	l.catchUp()
	l.wantEqual()
	wantSameViews(t, b, a, append(views, "XPENDING r idle")...)
	if aside := fmt.Sprint(a.streams("unmirrored:")); !strings.Contains(aside, "only") || strings.Contains(aside, "beat") {
		t.Errorf("set aside: %s", aside)
	}
	a.check()
}

func TestAFailbackFollowsAScaleWithDelayedEntries(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 2, 1000)
	a.grow("s", 1)
	a.change("s", "XGROUP CREATE s g 0")
	a.each("s", "XADD # DELAY 3600000 * k both")
	follow(a, b).catchUp()
	b.everywhere("_MIRROR m promoted")
	a.each("s", "XADD # DELAY 7200000 * k behind")
	b.grow("s", 4)
	b.add("s", 8)
	follow(b, a).catchUp("s")
	a.everywhere("_MIRROR m promoted")
	a.Sleep(3 * time.Hour)
	if got := a.consume("s", "g"); len(got["both"]) != 1 || len(got["behind"]) != 0 {
		t.Errorf("the jobs are %v", got)
	}
	aside := fmt.Sprintf("XRANGE unmirrored:1000:delayed:%s - +", a.layout("s").NameOf(0))
	if got := a.Run(aside); len(got.Elems) != 1 || !strings.Contains(got.String(), "behind") {
		t.Errorf("%s answers %v", aside, got)
	}
}

// TestAnyStateIsCopied works at random, while the mirror reads between the commands and loses its memory.
func TestAnyStateIsCopied(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			a, b := newSites(t)
			a.do("XGROUP CREATE q g 0 MKSTREAM %s; XGROUP CFGSET q g ACK-TIMEOUT 3000; XCFGSET q IDMP-MAXSIZE 3",
				[]string{"", "ORDERED k", "FAIR k KEY-PENDING 2"}[seed%3])
			l := newLink(a, b, "")
			for step := range 400 {
				workAtRandom(r, a, b)
				switch r.IntN(40) {
				case 0:
					l.memories = [2]memory{}
				case 1, 2, 3:
					var drawing sync.Mutex // guards r, because several workers of a round ask at once
					a.onFeed = func([]string) error {
						drawing.Lock()
						defer drawing.Unlock()
						workAtRandom(r, a, b)
						return nil
					}
					l.round(kv.Slot([]byte("q")) / half)
					a.onFeed = nil
					b.check()
				}
				if step%100 == 99 {
					a.onFeed = nil
					l.catchUp()
					l.wantEqual()
					b.check()
				}
			}
		})
	}
}

func workAtRandom(r *rand.Rand, a, b *site) {
	id := "1-1"
	if entries := a.try("XRANGE", "q", "-", "+").Elems; len(entries) > 0 {
		id = string(entries[r.IntN(len(entries))].Elems[0].Str)
	}
	if pending := a.try("XPENDING", "q", "g", "-", "+", "100").Elems; len(pending) > 0 && r.IntN(3) > 0 {
		id = string(pending[r.IntN(len(pending))].Elems[0].Str)
	}
	common := []string{
		"XADD q * k #", "XADD q * k #", "XADD q IDMP p# i# * k #", "XADD q DELAY 1#00 * k #", "XREADGROUP GROUP g c# COUNT 3 STREAMS q >",
		"XACK q g @", "XACK q g @", "XNACK q g FAIL IDS 1 @", "XCLAIM q g c# 0 @", "",
	}
	rare := []string{
		"XSCHED SET q s# EVERY 1#00 * k #", "XSCHED CANCEL q s#", "XDEL q @", "XGROUP SETID q g @", "XGROUP DELCONSUMER q g c#",
		"XADD q PX 1#00 * k #", "XGROUP CFGSET q g MAX-DELIVERIES 1# BACKOFF 1#00", "XGROUP CFGSET q g MAX-DELIVERIES 2 DEAD-LETTER {q}dead",
		"XGROUP CFGSET q g ACK-TIMEOUT OFF", "XGROUP CFGSET q g ACK-TIMEOUT 2000 MAX-PENDING 1#", "XTRIM q MAXLEN 2#",
		"XGROUP CFGSET q g ACK-TIMEOUT OFF BACKOFF OFF MAX-DELIVERIES OFF", "XCFGSET q IDMP-MAXSIZE 1#",
	}
	if r.IntN(6) == 0 {
		common = rare
	}
	line := common[r.IntN(len(common))]
	if line == "" {
		pass(700, a, b)
		return
	}
	for strings.Contains(line, "#") {
		line = strings.Replace(line, "#", fmt.Sprint(r.IntN(4)), 1)
	}
	a.try(strings.Fields(strings.ReplaceAll(line, "@", id))...)
}

func TestAPromotionKeepsWhatTheSourceWouldKeep(t *testing.T) {
	for _, tc := range []struct{ source, own, target, pinned string }{
		{"q TRIM-REFS ACKED", "TRIM-MAXLEN 2", "", "trim-maxlen,trim-refs"},
		{"q TRIM-REFS ACKED", "COMPACT of", "", "trim-refs"},
		{"q TRIM-REFS ACKED TRIM-MAXLEN 2", "", "q TRIM-MAXLEN 2", "trim-refs"},
		{"", "", "q TRIM-MAXLEN 2", "trim-maxlen"},
		{"q TRIM-MAXLEN 10", "", "q TRIM-MAXLEN 2", "trim-maxlen"},
		{"q TRIM-MAXLEN 10", "", "q TRIM-MAXLEN 20", ""},
		{"q TRIM-REFS ACKED TRIM-MAXLEN 2", "", "q TRIM-REFS ACKED TRIM-MAXLEN 2", ""},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			a, b := newSites(t)
			a.fill("q", 9)
			a.do("XGROUP CREATE q g 0; XCFGSET q IDMP-MAXSIZE 5 %s", tc.own)
			l := newLink(a, b, "")
			l.catchUp()
			a.try("_SETTING", "stream-policies", tc.source)
			l.catchUp()
			b.try("_SETTING", "stream-policies", tc.target)
			l.catchUp()
			l.wantEqual()
			b.do("_MIRROR m promoted")
			pass(60_000, b)
			b.want("XLEN q", "9")
			if own := admin.Plain(admin.Field(b.do("XINFO STREAM q POLICY"), "own")); own != tc.pinned {
				t.Errorf("its own options are %q, want %q", own, tc.pinned)
			}
		})
	}
}

func TestAPromotionKeepsTheJobsOfPartitions(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 2, 1000)
	for c, rule := range map[*cluster]string{a: "s TRIM-REFS ACKED", b: "s TRIM-MAXAGE 1s"} {
		for _, shard := range c.Shards {
			c.ok(c.send(shard.First, call.Write, []string{"_SETTING", "stream-policies", rule}))
		}
	}
	a.grow("s", 2)
	a.change("s", "XGROUP CREATE s g 0")
	a.change("s", "XCFGSET s TRIM-MAXLEN 1")
	a.add("s", 12)
	f := follow(a, b)
	f.catchUp()
	if got := f.verify(); got != "map[s:equal]" {
		t.Errorf("verify says %s", got)
	}
	b.everywhere("_MIRROR m promoted")
	b.Sleep(time.Minute)
	if got := b.consume("s", "g"); len(got) != 12 {
		t.Errorf("the jobs are %v", got)
	}
}

// A source whose disks were set back has neither run nor cancelled the delayed entries that it lacks.
func TestForgottenDelayedEntriesAreSetAside(t *testing.T) {
	const before = "XADD q 1-1 k v; XADD q DELAY 5000 * k kept"
	for name, tc := range map[string]struct {
		after string
		lost  int
	}{
		"tickets":    {"XADD q DELAY 9000 * k lost; XSCHED SET q beat EVERY 70000 * k lost", 2},
		"and entry":  {"XADD q 1-2 k v; XADD q DELAY 9000 * k lost", 1},
		"its stream": {"XADD {q}later DELAY 9000 * k lost", 1},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newSites(t)
			a.do(before + "; XSCHED SET q cancelled EVERY 1000 * k v")
			l := newLink(a, b, "")
			l.catchUp()
			a.do("XSCHED CANCEL q cancelled; %s", tc.after)
			l.catchUp()
			l.from = newSite(t, level.Seven)
			l.from.do(before)
			l.catchUp()
			l.wantEqual()
			aside := fmt.Sprint(b.streams("unmirrored:"))
			if strings.Count(aside, "lost") != tc.lost || strings.Contains(aside, "kept") || strings.Contains(aside, "cancelled") {
				t.Errorf("set aside: %s", aside)
			}
			b.check()
		})
	}
}

// The second ticket is before the first one, so it cannot go to the same stream.
func TestASourceGoesBackTwice(t *testing.T) {
	b := newSite(t, level.Seven)
	l := newLink(nil, b, "")
	for _, commands := range []string{"XADD q DELAY 9000 * k lost", "XLEN q", "XADD q DELAY 5000 * k lost", "XLEN q"} {
		l.from = newSite(t, level.Seven)
		l.from.do("XADD q 1-1 k v; %s", commands)
		l.catchUp()
	}
	if aside := fmt.Sprint(b.streams("unmirrored:")); strings.Count(aside, "lost") != 2 {
		t.Errorf("set aside: %s", aside)
	}
}

func TestASourceGoesBackBeforeAScale(t *testing.T) {
	a, earlier, b := newCluster(t, 1, 1000), newCluster(t, 1, 1000), newCluster(t, 2, 1000)
	earlier.grow("s", 1)
	a.grow("s", 1)
	a.grow("s", 2)
	a.add("s", 4)
	a.ok(a.Run(fmt.Sprintf("XADD %s DELAY 3600000 * k %s", a.layout("s").NameOf(1), keyIn(a.layout("s"), 1))))
	f := follow(a, b)
	f.catchUp("s")
	aside := fmt.Sprintf("XLEN unmirrored:1001:delayed:%s", a.layout("s").NameOf(1)) // the epoch after the loss
	f.from = earlier
	f.catchUp("s")
	if got := b.Run(aside); got.Int != 1 {
		t.Errorf("%s answers %v", aside, got)
	}
}

// keyIn returns a key of a partition.
func keyIn(l *partition.Layout, p int) (key []byte) {
	for i := 0; key == nil || l.OfKey(key) != p; i++ {
		key = fmt.Append(nil, i)
	}
	return key
}

func TestAFailbackAwaitsOnlyHeldJobs(t *testing.T) {
	const read = "XREADGROUP GROUP g w STREAMS q >; "
	for name, tc := range map[string]struct {
		kind, commands string
		busy           int
	}{
		"held":            {"", read + "XACK q g 1", 1},
		"acknowledged":    {"", read + "XACK q g 1 2", 0},
		"parked":          {"ORDERED k", read + "XACK q g 1", 0},
		"parked and fair": {"FAIR k KEY-PENDING 1", read + "XACK q g 1", 0},
		"released":        {"", read + "XNACK q g FAIL IDS 2 1 2", 0},
		"one released":    {"", read + "XNACK q g FAIL IDS 1 1", 1},
		"backing off":     {"", "XGROUP CFGSET q g BACKOFF 60000; " + read + "XNACK q g FAIL IDS 2 1 2", 0},
		"timed out":       {"", "XGROUP CFGSET q g ACK-TIMEOUT 500 BACKOFF 60000; " + read + "XLEN q", 0},
		"in time":         {"", "XGROUP CFGSET q g ACK-TIMEOUT 5000; " + read + "XLEN q", 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newSite(t, level.Seven)
			newLink(nil, b, "")
			b.do("_MIRROR m promoted; XGROUP CREATE q g 0 MKSTREAM %s; XADD q 1 k a; XADD q 2 k a; %s; _MIRROR m draining", tc.kind, tc.commands)
			pass(1000, b)
			if busy, err := busyGroups(t.Context(), b.feed, b.mirror(0)); busy.Count != tc.busy || err != nil {
				t.Errorf("the busy groups are %v: %v", busy, err)
			}
		})
	}
}

// After a failback, a runs a delayed entry before b follows again. b sets it aside unless it knows that a had it.
func TestDelayedEntriesThatWereHandedBack(t *testing.T) {
	const pause = "_MIRROR m paused q host:1 c"
	for name, tc := range map[string]struct {
		last  string // on b, after a has caught up
		onA   string // after its promotion
		aside int
	}{
		"clean":               {pause + "; _MIRROR m COPIED", "XLEN q", 0},
		"promoted by hand":    {"XADD q DELAY 9000 * k job; " + pause, "XADD q DELAY 8000 * k other", 2},
		"given up":            {pause + "; _MIRROR m COPIED; _MIRROR m promoted; XADD q DELAY 9000 * k job; " + pause, "XADD q DELAY 8000 * k other", 2},
		"a has lost a ticket": {"XADD q DELAY 9000 * k job; " + pause + "; _MIRROR m COPIED", "XLEN q", 2},
		"a has another":       {pause + "; _MIRROR m COPIED", "DEL q; XADD q DELAY 8000 * k other; XADD q DELAY 8000 * k other", 2},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newSites(t)
			l := newLink(a, b, "q")
			b.do("_MIRROR m promoted; XADD q DELAY 500 * k job; XADD q DELAY 5000 * k job")
			newLink(b, a, "q").catchUp()
			b.do("%s", tc.last)
			a.do("_MIRROR m promoted; %s", tc.onA)
			pass(1000, a, b)
			b.do("_MIRROR m following")
			l.catchUp()
			l.wantEqual()
			if aside := fmt.Sprint(b.streams("unmirrored:")); strings.Count(aside, "job") != tc.aside {
				t.Errorf("set aside: %s", aside)
			}
			b.check()
		})
	}
}

func TestDelayedEntriesOfPartitionsAreHandedBack(t *testing.T) {
	a, b := newCluster(t, 2, 1000), newCluster(t, 1, 1000)
	b.grow("s", 2)
	l := b.layout("s")
	for key := range 8 {
		b.ok(b.RunWords(l.For(l.OfKey(fmt.Append(nil, key)), fanouttest.Words(fmt.Sprint("XADD _ DELAY 500 * k ", key)), 1)))
	}
	b.everywhere("_MIRROR m paused s host:1 c TAGGED")
	follow(b, a).catchUp("s")
	b.everywhere("_MIRROR m COPIED")
	b.everywhere("_MIRROR m following")
	a.everywhere("_MIRROR m promoted")
	a.Sleep(time.Second)
	a.settle()
	f := follower{from: a, to: b, memories: make([]memory, 1), last: make([]*round, 1)}
	f.catchUp("s")
	for p := range l.Len() {
		if aside := b.ok(b.Run(fmt.Sprintf("XRANGE unmirrored:1000:delayed:%s - +", l.NameOf(p)))); len(aside.Elems) > 0 {
			t.Errorf("set aside: %v", aside)
		}
	}
}
