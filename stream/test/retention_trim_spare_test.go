package test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state/statetest"
)

// entryNumbers returns the first numbers of the IDs with which the rows of a reply begin.
func entryNumbers(rows resp.Value) (numbers []int) {
	for _, row := range rows.Elems {
		n, _ := strconv.Atoi(strings.TrimSuffix(string(row.Elems[0].Str), "-0"))
		numbers = append(numbers, n)
	}
	return numbers
}

// groupNumber returns a field of a group in the reply to XINFO GROUPS. Of an ID, it returns the first number.
func groupNumber(t statetest.Failer, groups resp.Value, group, field string) int {
	t.Helper()
	for _, row := range groups.Elems {
		for i := 0; i < len(row.Elems) && string(row.Elems[1].Str) == group; i += 2 {
			if v := row.Elems[i+1]; string(row.Elems[i].Str) == field {
				n, _ := strconv.Atoi(strings.TrimSuffix(string(v.Str), "-0"))
				return n + int(v.Int)
			}
		}
	}
	t.Fatalf("the group %s has no %s", group, field)
	return 0
}

// spareRig is a rig for trims of the stream s, which has the group g.
type spareRig struct{ *statetest.Rig }

// newSpareRig returns the entries 1-0 to n-0 in chunks of four. The group has retries, and has finished the first 20 but for 3-0.
func newSpareRig(t *testing.T, n int) spareRig {
	r := spareRig{statetest.NewRig(t)}
	t.Cleanup(func() { r.Check(t) })
	r.Do("_SETTING stream-node-max-entries 4")
	fill(r.Rig, "s", 1, n)
	r.script("XGROUP CREATE s g 0; XGROUP CFGSET s g BACKOFF 1h; XREADGROUP GROUP g c COUNT 20 STREAMS s >")
	r.script("XACK s g 1 2 " + statetest.IDList(4, 17, 1) + "; XNACK s g FAIL IDS 1 3")
	return r
}

func (r spareRig) script(lines string) {
	r.T.Helper()
	for line := range strings.SplitSeq(lines, "; ") {
		if v := r.Do(line); v.IsErr() {
			r.T.Fatalf("%s: %s", line, v.Str)
		}
	}
}

func (r spareRig) wantEntries(want string) {
	r.T.Helper()
	if got := fmt.Sprint(entryNumbers(r.Do("XRANGE s - +"))); got != "["+want+"]" {
		r.T.Fatalf("the stream has %.200s, want [%s]", got, want)
	}
}

func (r spareRig) wantMissed(want int) {
	r.T.Helper()
	if got := groupNumber(r.T, r.Do("XINFO GROUPS s POLICY"), "g", "missed"); got != want {
		r.T.Fatalf("the group has missed %d entries, want %d", got, want)
	}
}

func TestEachLimitSparesARetry(t *testing.T) {
	for _, tc := range []struct{ limit, left string }{
		{"XTRIM s MAXLEN 2", "19 20"},
		{"XTRIM s MAXLEN ~ 2", "17 18 19 20"},
		{"XTRIM s MAXLEN 2 DELREF", "19 20"},
		{"XTRIM s MINID 19", "19 20"},
		{"XTRIM s MINID ~ 19", "17 18 19 20"},
		{"XTRIM s MINID ~ 19 DELREF", "19 20"},
		{"XADD s MAXLEN 3 21 f v", "19 20 21"},
		{"XADD s MINID 20 21 f v", "20 21"},
		{"XCFGSET s TRIM-MAXLEN 2", "19 20"},
		{"XCFGSET s TRIM-MAXLEN 2 TRIM-REFS KEEPREF", "19 20"},
		{"XCFGSET s TRIM-MAXAGE 10s", ""},
	} {
		t.Run(tc.limit, func(t *testing.T) {
			r := newSpareRig(t, 20)
			r.script(tc.limit)
			settle(r.Rig, 20_000)
			r.wantEntries(strings.TrimSpace("3 " + tc.left))
			r.wantMissed(0)
			settle(r.Rig, 3_600_000)
			r.WantShown("XREADGROUP GROUP g c STREAMS s >", `["3-0", ["f", "v"]]`)
			r.script("XACK s g 3")
			if !strings.HasPrefix(tc.limit, "XCFGSET") {
				r.script("XTRIM s MINID 4")
			}
			settle(r.Rig, 2000)
			r.wantEntries(tc.left)
			r.wantMissed(0)
		})
	}
}

func TestSparedBytesComeOnTop(t *testing.T) {
	r := spareRig{statetest.NewRig(t)}
	for i := range 20 {
		r.script(fmt.Sprint("XADD s ", i+1, " f ", strings.Repeat("v", 1000)))
	}
	r.script("XGROUP CREATE s g 0; XGROUP CFGSET s g BACKOFF 1h; XREADGROUP GROUP g c COUNT 4 STREAMS s >; XCFGSET s TRIM-MAXBYTES 3500")
	settle(r.Rig, 2000)
	r.wantEntries("1 2 3 4 18 19 20")
	r.wantMissed(13)
	r.script("XACK s g 1 2 3 4")
	settle(r.Rig, 2000)
	r.wantEntries("18 19 20")
	r.Check(t)
}

func TestTrimsSpareNothingBeforeTheUpgrade(t *testing.T) {
	r := spareRig{statetest.NewRig(t)}
	r.State.SetLevel(level.TrimsSpareJobs - 1)
	fill(r.Rig, "s", 1, 6)
	r.script("XGROUP CREATE s g 0; XGROUP CFGSET s g BACKOFF 1h; XREADGROUP GROUP g c COUNT 4 STREAMS s >; XTRIM s MAXLEN 4")
	r.wantEntries("3 4 5 6")
	r.wantMissed(0)
	r.State.SetLevel(level.TrimsSpareJobs)
	r.script("XTRIM s MAXLEN 1")
	r.wantEntries("3 4 6")
	r.wantMissed(1)
}

func TestSparedEntriesAreBounded(t *testing.T) {
	for _, tc := range []struct {
		name, options   string
		letters, missed int
	}{
		{"letters", "DEAD-LETTER {s}dead DEAD-PAUSE 2", 700, 0},
		{"paused", "DEAD-LETTER {s}dead PAUSED YES", 700, 0},
		{"no letters", "MAX-DELIVERIES 1", 0, 700},
		{"letters are refused", "DEAD-LETTER {s}string", 0, 700},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := spareRig{statetest.NewRig(t)}
			fill(r.Rig, "s", 1, 10_705)
			r.script("XGROUP CREATE s g 0; XREADGROUP GROUP g c COUNT 10000 STREAMS s >; XREADGROUP GROUP g c STREAMS s >")
			r.script("XGROUP CFGSET s g BACKOFF 1h " + tc.options + "; SET {s}string v; XTRIM s MAXLEN 5")
			settle(r.Rig, 2000)
			r.WantShown("XLEN s", ":10005")
			r.WantShown("XPENDING s g", `[:10005, "701-0"`)
			r.WantShown("XLEN {s}dead", fmt.Sprint(":", tc.letters))
			r.wantMissed(tc.missed)
			if tc.letters > 0 {
				r.WantShown("XRANGE {s}dead - + COUNT 1", `"_dead-reason", "trimmed"`)
			}
			r.Check(t)
		})
	}
}

// A careful MINID may spare more entries than a cap. That ends with the next cap, but costs no entry within it.
func TestCapBoundsSparedEntriesAfterACarefulTrim(t *testing.T) {
	r := spareRig{statetest.NewRig(t)}
	r.script("XGROUP CREATE s g 0 MKSTREAM ORDERED k; XGROUP CFGSET s g ACK-TIMEOUT 1h")
	fillOrdered(r.Rig, 1, 10_300, strconv.Itoa)
	for range 11 {
		r.script("XREADGROUP GROUP g c COUNT 1000 STREAMS s >")
	}
	r.script("XTRIM s MINID 10200; XTRIM s MAXLEN 10299")
	settle(r.Rig, 2000)
	r.WantShown("XLEN s", ":10300")
	r.script("XTRIM s MAXLEN 100")
	settle(r.Rig, 2000)
	r.WantShown("XLEN s", ":10100")
	r.Check(t)
}

func TestSparedBytesAreBounded(t *testing.T) {
	r := spareRig{statetest.NewRig(t)}
	r.script("XGROUP CREATE s g 0 MKSTREAM; XGROUP CFGSET s g BACKOFF 1h")
	for i := range 9 {
		r.Run(statetest.Argv("XADD", "s", fmt.Sprint(i+1), "f", strings.Repeat("v", 8<<20)))
		r.script("XREADGROUP GROUP g c FIELDS 1 none STREAMS s >; XTRIM s MAXLEN 0")
	}
	settle(r.Rig, 2000)
	r.WantShown("XLEN s", ":7")
	r.wantMissed(2)
}

func TestCarefulTrimSparesParkedEntries(t *testing.T) {
	for _, tc := range []struct {
		name, script, left string // 1-0 to 4-0 have one key, and 1-0 and 5-0 are finished
		missed             int
	}{
		{"the position", "XTRIM s MINID 5", "2 3 4 5", 0},
		{"its successor", "XTRIM s MINID 5-1 DELREF", "2 3 4", 0},
		{"XADD", "XADD s MINID 5-1 6 k c", "2 3 4 6", 0},
		{"delivered meanwhile", "XREADGROUP GROUP g c STREAMS s >; XTRIM s MINID 5", "2 3 4 5", 0},
		{"finished later", "XTRIM s MINID 5; XREADGROUP GROUP g c STREAMS s >; XACK s g 2; XTRIM s MINID 5", "3 4 5", 0},
		{"by age", "XTRIM s MINID 6", "", 3},
		{"by age, later", "XTRIM s MINID 5; XTRIM s MINID 6", "", 3},
		{"a cap, later", "XTRIM s MINID 5; XTRIM s MAXLEN 2", "4 5", 2},
		{"a policy", "XCFGSET s TRIM-MAXAGE 10s", "", 3},
	} {
		for _, kind := range []string{"ORDERED k", "FAIR k KEY-PENDING 1"} {
			t.Run(tc.name+" "+kind, func(t *testing.T) {
				r := spareRig{statetest.NewRig(t)}
				r.script("XADD s 1 k a; XADD s 2 k a; XADD s 3 k a; XADD s 4 k a; XADD s 5 k b; XGROUP CREATE s g 0 " + kind)
				r.script("XREADGROUP GROUP g c STREAMS s >; XACK s g 1 5; " + tc.script)
				settle(r.Rig, 20_000)
				r.wantEntries(tc.left)
				r.wantMissed(tc.missed)
				r.script("XREADGROUP GROUP g c STREAMS s >")
				r.wantMissed(tc.missed)
				r.Check(t)
			})
		}
	}
}

func TestDeadlinesAndCompactionAreCounted(t *testing.T) {
	const read, three = "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XADD s PX 500 1 k a; XADD s PX 500 2 k a; XADD s PX 500 3 k a; "
	const compacted = "XADD s 1 k a; XADD s 2 k b; XCFGSET s COMPACT k; " + read
	for _, tc := range []struct {
		name, options, before, after string // a second lies between the two scripts, and _DUE follows them
		missed                       int
	}{
		{"finished, pending and unread", "", three + read + "; XACK s g 1; " + read, "XLEN s", 2},
		{"parked", "ORDERED k", three + "XREADGROUP GROUP g c STREAMS s >", "XLEN s", 3},
		{"a read comes first", "", three + read, read, 3},
		{"a claim comes first", "", three + read, "XAUTOCLAIM s g c 0 0", 3},
		{"a retry comes first", "", "XGROUP CFGSET s g ACK-TIMEOUT 100ms; " + three + read, read, 3},
		{"an ordered read comes first", "ORDERED k", three + read, "XACK s g 1; " + read, 2},
		{"replaced while unread or taken", "", compacted, "XADD s 3 k a; XADD s 4 k b", 0},
		{"replaced after a failure", "", compacted + "; XNACK s g FAIL IDS 1 1", "XADD s 3 k a", 1},
		{"a trim after compaction", "", compacted + "; XACK s g 1", "XADD s 3 k b; XADD s 4 k a; XTRIM s MAXLEN 0", 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := spareRig{statetest.NewRig(t)}
			r.script("XGROUP CREATE s g 0 MKSTREAM " + tc.options + "; " + tc.before)
			settle(r.Rig, 0)
			r.NowMS += 1000
			r.script(tc.after)
			settle(r.Rig, 1000)
			r.wantMissed(tc.missed)
		})
	}
}

func TestColdBlockWithARetryStays(t *testing.T) {
	for _, refs := range []string{"KEEPREF", "DELREF"} {
		t.Run(refs, func(t *testing.T) {
			cold := withCold(t)
			r := spareRig{cold.Rig}
			r.script("XGROUP CREATE s g 0")
			for range 5 {
				cold.do("XREADGROUP GROUP g c COUNT 10 STREAMS s >")
			}
			for _, line := range []string{
				"XACK s g " + statetest.IDList(1, 24, 1),
				"XGROUP CREATE s h 24", "XGROUP CFGSET s h BACKOFF 1h", "XREADGROUP GROUP h c COUNT 1 STREAMS s >",
			} {
				cold.do(line)
			}
			r.script("XADD s MAXLEN 3 " + refs + " 106 f v")
			r.WantShown("XLEN s", ":13")
			r.wantMissed(20 + 53)
			cold.WantShown("XPENDING s h", `[:1, "25-0"`)
			r.script("XACK s h 25; XTRIM s MAXLEN 3 " + refs)
			r.wantEntries("104 105 106")
			r.wantMissed(26 + 53)
		})
	}
}

func TestCapOfPartitionsSparesARetryInTheOrigin(t *testing.T) {
	c := newCrew(t, 0, "")
	c.plain("XGROUP CFGSET s g BACKOFF 1h")
	c.put("a", 6)
	c.plain("XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	c.change("XPART CONVERT s 1 BY k")
	c.put("a", 2)
	c.on("s", 0, "XADD @s MAXLEN 2 * k a")
	c.rest()
	c.wantMissed(5 + 1)
	if got := c.at(1, "XLEN @").Int; got != 1 {
		t.Errorf("the origin has %d entries, want the pending one", got)
	}
}

// A capped XADD visits the groups only when it comes to an entry that one of them may hold.
func TestCappedAddLeavesGroupsAlone(t *testing.T) {
	r := newSpareRig(t, 100)
	for i := range 200 {
		r.script(fmt.Sprint("XGROUP CREATE s idle", i, " 0"))
	}
	last := 100
	add := func() string {
		last++
		return fmt.Sprint("XADD s MAXLEN 50 ", last, " f v")
	}
	for _, phase := range []string{"behind a spared entry", "without one"} {
		r.script(add())
		r.State.Reset()
		if ops, _ := r.WorksOn(statetest.Argv(strings.Fields(add())...)); ops > 100 {
			t.Errorf("%s, a capped XADD takes %d operations", phase, ops)
		}
		r.script("XACK s g 3")
	}
}

// spareModel follows what the groups of s hold, to check each trim against it.
type spareModel struct {
	spareRig
	rng       *rand.Rand
	last      int
	delivered map[string]map[int]bool // the entries that each group has got, or skipped on purpose
	missed    map[string]int
}

// TestTrimsAgainstTheirRules runs random trims beside groups of each kind.
func TestTrimsAgainstTheirRules(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := spareModel{spareRig: spareRig{statetest.NewRig(t)}, rng: rand.New(rand.NewPCG(seed, 9)), missed: map[string]int{}}
			m.delivered = map[string]map[int]bool{"plain": {}, "retries": {}, "ordered": {}}
			m.script(fmt.Sprint("_SETTING stream-node-max-entries ", 1+m.rng.IntN(8)))
			m.script("XGROUP CREATE s plain 0 MKSTREAM; XGROUP CREATE s ordered 0 ORDERED k; XGROUP CREATE s retries 0; XGROUP CFGSET s retries BACKOFF 1h")
			m.State.LowerTrimBound(int(seed % 2 * 10))
			for range 250 {
				m.step()
			}
			m.Check(t)
		})
	}
}

func (m *spareModel) step() {
	group := slices.Sorted(maps.Keys(m.delivered))[m.rng.IntN(len(m.delivered))]
	switch n := m.rng.IntN(20); {
	case n < 5:
		var adds []string
		for range 1 + m.rng.IntN(6) {
			m.last++
			adds = append(adds, fmt.Sprint("XADD s ", m.last, " k ", m.rng.IntN(4)))
		}
		m.Apply(statetest.Commands(adds...)...)
	case n < 10:
		for _, stream := range m.Do(fmt.Sprint("XREADGROUP GROUP ", group, " c COUNT ", 1+m.rng.IntN(8), " STREAMS s >")).Elems {
			for _, n := range entryNumbers(stream) {
				m.delivered[group][n] = true
			}
		}
	case n < 15:
		for _, n := range m.pending(group) {
			if m.rng.IntN(4) > 0 {
				m.script(fmt.Sprint("XACK s ", group, " ", n))
			}
		}
	case n < 19:
		m.trim()
	default:
		m.State.Reset()
	}
}

func (m *spareModel) pending(group string) []int {
	return entryNumbers(m.Do("XPENDING s " + group + " - + 1000"))
}

func (m *spareModel) trim() {
	before := entryNumbers(m.Do("XRANGE s - +"))
	position := groupNumber(m.T, m.Do("XINFO GROUPS s"), "ordered", "last-delivered-id")
	pending := map[string][]int{}
	for group := range m.delivered {
		pending[group] = m.pending(group)
	}
	needs := func(group string, n int) bool { return !m.delivered[group][n] || slices.Contains(pending[group], n) }
	maxLen, minID, byID := m.rng.IntN(20), max(m.last-m.rng.IntN(25), 0), m.rng.IntN(2) == 0
	approx := []string{"", "", "~"}[m.rng.IntN(3)]
	line := fmt.Sprint("XTRIM s MAXLEN ", approx, " ", maxLen)
	if byID {
		line = fmt.Sprint("XTRIM s MINID ", approx, " ", minID)
	}
	line += []string{"", "", " DELREF", " ACKED"}[m.rng.IntN(4)]
	m.script(line)
	finishDue(m.Rig)
	after := entryNumbers(m.Do("XRANGE s - +"))
	for i, n := range before {
		isGone := !slices.Contains(after, n)
		isNamed := byID && n < minID || !byID && i < len(before)-maxLen
		isSpared := slices.Contains(pending["retries"], n) || byID && minID <= position && needs("ordered", n)
		switch {
		case strings.HasSuffix(line, "ACKED"):
		case isGone && isSpared, isGone && !isNamed && byID, !isGone && isNamed && !isSpared && approx == "":
			m.T.Fatalf("%s leaves %v of %v; %d is named: %t, spared: %t", line, after, before, n, isNamed, isSpared)
		}
		for group := range m.delivered {
			if isGone && needs(group, n) {
				m.missed[group]++
			}
		}
	}
	if !byID && len(after) < min(len(before), maxLen) {
		m.T.Fatalf("%s leaves %v of %v", line, after, before)
	}
	for group := range m.delivered {
		if got := groupNumber(m.T, m.Do("XINFO GROUPS s POLICY"), group, "missed"); got != m.missed[group] {
			m.T.Fatalf("after %s, %s has missed %d, want %d", line, group, got, m.missed[group])
		}
	}
	unread := slices.DeleteFunc(after, func(n int) bool { return m.delivered["retries"][n] })
	if got := groupNumber(m.T, m.Do("XINFO GROUPS s"), "retries", "lag"); got != len(unread) {
		m.T.Fatalf("after %s, the lag is %d, want %d", line, got, len(unread))
	}
}

// An entry that compaction replaces is missed if it was waiting for a retry, wherever the position is.
func TestCompactionMissesOnlyFailedDeliveries(t *testing.T) {
	const read = "XREADGROUP GROUP g c STREAMS s >"
	for before, want := range map[string]int{
		"XGROUP CFGSET s g FILTER int(f.v)>0; " + read:        0,
		read + "; XNACK s g FAIL IDS 1 1; XGROUP SETID s g 0": 1,
	} {
		r := spareRig{statetest.NewRig(t)}
		r.script("XGROUP CREATE s g 0 MKSTREAM; XCFGSET s COMPACT k; XADD s 1 k a v many; " + before + "; XADD s 2 k a v 1")
		r.wantEntries("2")
		r.wantMissed(want)
		r.Check(t)
	}
}

// addTogether adds n entries from the ID from on in one call, so that they share blocks.
func (r spareRig) addTogether(options string, from, n int) {
	adds := make([]string, n)
	for i := range adds {
		adds[i] = fmt.Sprint("XADD s ", options, " ", from+i, " f v")
	}
	r.Apply(statetest.Commands(adds...)...)
}

// newWaitingRig returns the entries 1-0 to n-0, of which the first waits for its retry.
func newWaitingRig(t *testing.T, n int) spareRig {
	r := spareRig{statetest.NewRig(t)}
	t.Cleanup(func() { r.Check(t) })
	r.addTogether("", 1, n)
	r.script("XGROUP CREATE s g 0; XGROUP CFGSET s g BACKOFF 1h; XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	return r
}

func TestPolicyKeepsUpBehindASparedEntry(t *testing.T) {
	for _, limit := range []string{"TRIM-MAXLEN 1000", "TRIM-MAXLEN 1000 TRIM-REFS KEEPREF", "TRIM-MAXBYTES 12000", "TRIM-MAXAGE 2s"} {
		t.Run(limit, func(t *testing.T) {
			r := newWaitingRig(t, 1550)
			r.script("XCFGSET s " + limit)
			settle(r.Rig, 5000)
			adds := statetest.Commands(slices.Repeat([]string{"XADD s * f v"}, 500)...)
			for range 40 { // without _DUE
				r.NowMS += 1000
				r.Apply(adds...)
			}
			if n := r.Do("XLEN s").Int; n > 2500 {
				t.Errorf("the stream has %d entries", n)
			}
			r.WantShown("XRANGE s - + COUNT 1", `"1-0"`)
		})
	}
}

func TestLargeTrimTakesChunksBehindSparedEntries(t *testing.T) {
	for _, refs := range []string{"KEEPREF", "DELREF"} {
		t.Run(refs, func(t *testing.T) {
			r := newWaitingRig(t, 20_000)
			r.script("XGROUP CREATE s plain 5000; XREADGROUP GROUP plain c COUNT 3 STREAMS s >; XDEL s 7000; XCLAIM s g c 0 9050 FORCE")
			trim := "XTRIM s MAXLEN 2 " + refs
			if ops, _ := r.WorksOn(statetest.Argv(strings.Fields(trim)...)); ops > 2000 {
				t.Errorf("the trim takes %d operations", ops)
			}
			r.WantShown(trim, ":19995")
			r.wantEntries("1 9050 19999 20000")
			if got := groupNumber(t, r.Do("XINFO GROUPS s POLICY"), "plain", "missed"); got != 14_996 {
				t.Errorf("the group has missed %d entries", got)
			}
		})
	}
}

func TestExactCapReadsAheadBehindASparedEntry(t *testing.T) {
	r := newWaitingRig(t, 1000)
	r.addTogether("MAXLEN 1000", 1001, 10)
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	counted := &statetest.OpsBatch{Batch: pebblekv.NewBatch(b)}
	adds := statetest.Commands(slices.Repeat([]string{"XADD s MAXLEN 1000 * f v"}, 500)...)
	if _, _, err := r.State.Apply(counted, r.NowMS, adds); err != nil {
		t.Fatal(err)
	}
	r.State.Reset()
	if counted.Lookups > 50 {
		t.Errorf("500 capped XADDs take %d look-ups", counted.Lookups)
	}
}

// A replica that has lost its caches must store the same bytes.
func TestTrimsBehindTheZoneNeedNoCache(t *testing.T) {
	for seed := range uint64(8) {
		warm, cold := newWaitingRig(t, 30), newWaitingRig(t, 30)
		rng, last := rand.New(rand.NewPCG(seed, 3)), 30
		for range 150 {
			n, maxLen, id, kind := 1+rng.IntN(40), rng.IntN(120), max(last-rng.IntN(60), 2), rng.IntN(8)
			cold.State.Reset()
			for _, r := range []spareRig{warm, cold} {
				switch kind {
				case 0:
					r.script(fmt.Sprint("XDEL s ", id, "; _SETTING stream-node-max-entries ", n))
				case 1:
					settle(r.Rig, 31_000)
				case 2, 3:
					r.addTogether("", last+1, n)
				default:
					r.addTogether(fmt.Sprint("MAXLEN ", maxLen), last+1, n)
					r.WantShown(fmt.Sprint("XTRIM s MAXLEN ", maxLen), ":0")
				}
			}
			last += n
		}
		if warm.Records() != cold.Records() {
			t.Fatalf("seed %d: the records differ", seed)
		}
	}
}
