package purge

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/internal/tiering/owner"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/state/pop"
	"millrace/state/statetest"
)

const all = "XRANGE s - +"

// holedBlocks gives a stream n blocks of three entries, and deletes the secret in the middle of each.
func (r *rig) holedBlocks(key string, n int) {
	var ids string
	for i := 1; i < 3*n; i += 3 {
		r.do(adds(key, i, i+2, i+1))
		ids += fmt.Sprintf(" %d-0", i+1)
	}
	r.do("XDEL " + key + ids)
}

func TestRemainsOfKeys(t *testing.T) {
	for name, lines := range map[string][]string{
		"hole":                    {adds("s", 1, 5, 3), "XDEL s 3-0"},
		"first entry of a block":  {adds("s", 1, 5, 1), "XDEL s 1-0"},
		"last entry of a block":   {adds("s", 1, 5, 5), "XDEL s 5-0"},
		"exact trim":              {adds("s", 1, 50, 2), "XTRIM s MAXLEN 45"},
		"trim by chunks":          {adds("s", 1, 1000, 7), "XTRIM s MAXLEN ~ 850"},
		"acknowledged, deleted":   {adds("s", 1, 5, 3), "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "XACKDEL s g IDS 1 3-0"},
		"key of an ordered group": {adds("s", 1, 5, 3), "XGROUP CREATE s g 0 ORDERED f", "XREADGROUP GROUP g c STREAMS s >", "XDEL s 3-0"},
		"compacted":               {"XADD s 1-0 k a f §;XADD s 2-0 k b f v", "XCFGSET s COMPACT k", "_DUE", "XADD s 3-0 k a f v"},
		"renamed":                 {adds("{s}old", 1, 5, 3), "XDEL {s}old 3-0", "RENAME {s}old s"},
		"copied":                  {adds("{s}old", 1, 5, 3), "XDEL {s}old 3-0", "COPY {s}old s"},
		"expired keys": {
			adds("s", 1, 3), "SET § § PX 10", "HSET h § §", "SADD set §", "ZADD z 1 §", "RPUSH l §", "XADD x * f §",
			"PEXPIRE h 10;PEXPIRE set 10;PEXPIRE z 10;PEXPIRE l 10;PEXPIRE x 10",
		},
		"expired tokens":      {"XADD s IDMP § § * f v", "XCFGSET s IDMP-DURATION 1", "XADD s IDMP § § * f v"},
		"cleanup of consumer": {adds("§", 1, 5000), "XGROUP CREATE § g 0", "XREADGROUP GROUP g c STREAMS § >", "XGROUP DELCONSUMER § g c", "DEL §"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.do(lines...)
			r.NowMS += 2000
			r.wantPurged(all, "XLEN s")
		})
	}
}

// These deletions leave only tombstones at once, so a purge has no step for them.
func TestNothingRemains(t *testing.T) {
	r := newRig(t)
	long := strings.Repeat("§", 5000)
	r.do(
		"SET a §", "SET a v", "SET b §", "SETRANGE b 0 overwritten-in-place", "SET § v", "DEL §",
		"HSET h § § f § "+long+" v", "HDEL h § "+long, "HSET h f v", "SADD set § v "+long, "SREM set § "+long,
		"ZADD z 0 a 1 § 2 "+long+" 3 z", "ZREM z § "+long, "RPUSH l § a § b §", "LPOP l", "LREM l 1 §", "LTRIM l 0 1",
		adds("big", 1, 1000, 500), "XDEL big 500-0", "DEL big", "SET {k}1 §", "SET {k}2 v", "RENAME {k}2 {k}1",
		"XADD later DELAY 1000 * f §", fmt.Sprintf("XSCHED CANCEL later @%d-1", r.NowMS+1000),
		"XSCHED SET later § EVERY 1h * f §", "XSCHED CANCEL later §",
		adds("s", 1, 3), "XGROUP CREATE s § 0", "XGROUP CREATE s g 0", "XREADGROUP GROUP g § STREAMS s >", "XGROUP DESTROY s §", "XGROUP DELCONSUMER s g §",
	)
	r.wantClean()
	r.do(adds("§", 1, 5, 3), "XDEL § 3-0", "PEXPIRE § 100000", "_FLUSH")
	r.wantClean()
}

func TestBoundsOfSortedSets(t *testing.T) {
	for _, lines := range [][]string{{"ZADD z 1 § 2 a 3 b", "ZPOPMIN z"}, {"ZADD z 1 a 2 b 3 §", "ZREM z §"}} {
		r := newRig(t)
		r.do(lines...)
		r.do("ZADD {z}busy 1 a 2 b")
		r.before = func(name string) error {
			r.do(fmt.Sprintf("ZADD {z}busy %d m%[1]d", r.NowMS), "ZPOPMIN {z}busy")
			if name == "_purge" && r.calls[name] == 1 {
				r.do("RENAME z {z}new")
			}
			return nil
		}
		r.wantPurged()
		r.WantShown("ZRANGE {z}new 0 -1", `["a", "b"]`)
	}
}

func TestExpiredEntries(t *testing.T) {
	r := newRig(t)
	r.do(strings.Repeat("XADD s PX 10 * f §;XADD s PX 100000 * f kept;", 400) + "XADD s * f kept")
	r.NowMS += 10
	r.wantPurged()
	r.WantShown("XLEN s", ":401")
}

func TestRestOfATrim(t *testing.T) {
	r := newRig(t)
	r.State.LowerTrimBound(2)
	r.do(adds("s", 1, 2000, 1, 900), "XADD s MINID 1000 2001-0 f kept")
	if r.show("XLEN s") == ":1002" {
		t.Fatal("the trim has left no rest")
	}
	r.wantPurged()
	r.WantShown("XLEN s", ":1002")
}

func TestTrimOfTheFirstRelease(t *testing.T) {
	r := newRig(t)
	r.State.SetLevel(level.EntryBlocks - 1)
	r.do(adds("s", 1, 1000, 7), "XTRIM s MAXLEN ~ 850")
	r.State.SetLevel(level.Vacuum)
	r.wantPurged(all)
}

func TestLiveTokensStay(t *testing.T) {
	r := newRig(t)
	for i := range 600 {
		r.do(fmt.Sprintf("XADD s IDMP §%d § * f v", i))
	}
	r.NowMS += 60_000
	first := r.show("XADD s IDMP p live * f v")
	r.do("XDEL s " + strings.Trim(first, `"`))
	r.NowMS += 60_000
	r.wantPurged(all)
	if again := r.show("XADD s IDMP p live * f v"); again != first {
		t.Errorf("the duplicate of %s has become %s", first, again)
	}
}

// A stream needs many steps, and each call of the purge is followed by new deletions before and behind its place.
func TestDeletionsKeepComing(t *testing.T) {
	r := newRig(t)
	r.holedBlocks("s", 150)
	next := 1000
	r.before = func(string) error {
		var ids string
		for range 40 {
			r.do(adds("s", next, next+2))
			ids, next = ids+fmt.Sprintf(" %d-0", next+1), next+3
		}
		r.do("XDEL s"+ids, fmt.Sprintf("XDEL s %d-0", 3*r.calls["_purge"]+1))
		return nil
	}
	r.wantPurged("XRANGE s 100 999")
}

func TestMovedDuringThePurge(t *testing.T) {
	for _, move := range []string{"RENAME {s}old s", "COPY {s}old s"} {
		r := newRig(t)
		r.holedBlocks("{s}old", 2)
		r.before = func(name string) error {
			if name == "_purge" && r.calls[name] == 1 {
				r.do(move)
			}
			return nil
		}
		r.wantPurged()
		r.WantShown("XLEN s", ":4")
	}
}

// splitSlot fills more than a page with names in the slot of "s". It returns a name of the second page.
func (r *rig) splitSlot() (last string) {
	for i := range 40 {
		r.do(fmt.Sprintf("SET {s}%060000d v", i))
	}
	return fmt.Sprintf("{s}%060001d", 0)
}

func TestMovedPastThePagesOfASlot(t *testing.T) {
	r := newRig(t)
	last := r.splitSlot()
	var moves []string
	for i, c := range []struct{ fill, move string }{
		{adds("OLD", 1, 3, 2) + ";XDEL OLD 2-0", "RENAME OLD NEW"},
		{"XADD OLD PX 10 * f §;XADD OLD * f v", "COPY OLD NEW;DEL OLD"},
		{"XADD OLD * f v;XCFGSET OLD IDMP-DURATION 1;XADD OLD IDMP § § * f v", "RENAME OLD NEW"},
		{"ZADD OLD 1 § 2 a 3 b;ZPOPMIN OLD", "RENAME OLD NEW"},
		{"ZADD OLD 1 § 2 a 3 b;ZPOPMIN OLD", "COPY OLD NEW;DEL OLD"},
	} {
		names := strings.NewReplacer("OLD", fmt.Sprint(last, i), "NEW", fmt.Sprint("{s}", i))
		r.do(names.Replace(c.fill))
		moves = append(moves, names.Replace(c.move))
	}
	r.NowMS += 2000
	r.before = func(name string) error {
		if name == "_remains" && r.calls[name] == 2 {
			r.do(moves...)
		}
		return nil
	}
	must(t, r.purge())
	r.wantClean()
}

// A cold stream is in the other page at each read, and new streams and sorted sets with deletions keep being renamed.
func TestMovesKeepComing(t *testing.T) {
	r := newRig(t)
	r.useBucket()
	here, there := "s", r.splitSlot()
	r.do(adds(here, 1, 5, 3))
	r.cool(here)
	r.do("XDEL s 3-0")
	r.before = func(name string) error {
		if name == "_remains" && r.calls[name] <= 4 {
			r.do("RENAME " + here + " " + there)
			here, there = there, here
		}
		r.do(adds("{s}new", 1, 3), "XDEL {s}new 2-0", fmt.Sprintf("RENAME {s}new {s}x%d", r.NowMS))
		r.do("ZADD {s}new 1 a 2 b", "ZPOPMIN {s}new", "RENAME {s}new {s}z")
		return nil
	}
	must(t, r.purge())
	r.wantClean()
}

// A replica that has forgotten a move makes the purge begin again, and in the end fail.
func TestForgottenMoves(t *testing.T) {
	r := newRig(t)
	last := r.splitSlot()
	r.holedBlocks(last, 1)
	r.before = func(name string) error {
		if name == "_remains" && r.calls[name] == 2 {
			r.do("RENAME " + last + " s")
			r.State.Reset()
		}
		return nil
	}
	must(t, r.purge())
	r.wantClean()
	r.before = func(string) error {
		r.do("SET k v")
		r.State.Reset()
		return nil
	}
	r.wantRefused("its leaders have restarted")
}

func TestOnlyRemainsCostRecords(t *testing.T) {
	r := newRig(t)
	const streams = 6000
	var cmds []string
	for i := range streams {
		cmds = append(cmds, fmt.Sprintf("XADD order:%d * f v", i))
	}
	r.do(strings.Join(cmds, ";"))
	r.holedBlocks("s", 1)
	var done, total int64
	must(t, Shard(t.Context(), r.env(), 1, func(d, n int64) {
		if d < done || d > n {
			t.Errorf("progress goes from %d to %d of %d", done, d, n)
		}
		done, total = d, n
	}))
	r.wantClean()
	if r.calls["_purge"] != 1 || r.calls["_remains"] != 4 || done != total || total < streams {
		t.Errorf("calls: %v; progress: %d of %d", r.calls, done, total)
	}
	must(t, r.purge())
	if r.calls["_purge"] != 1 {
		t.Errorf("a second purge has work: %v", r.calls)
	}
}

func TestReplicasAgree(t *testing.T) {
	warm, restarted := newRig(t), newRig(t)
	restarted.before = func(string) error { restarted.State.Reset(); return nil }
	for _, r := range []*rig{warm, restarted} {
		r.holedBlocks("s", 100)
		r.do("XTRIM s MAXLEN 195", "XADD t IDMP p § * f v;XADD t PX 5 * f §", "SET k § PX 5")
		r.NowMS += 200_000
		r.wantPurged(all)
	}
	statetest.SameRecords(t, warm.Rig, restarted.Rig)
}

func TestInterruptions(t *testing.T) {
	r := newRig(t)
	r.holedBlocks("s", 100)
	ctx, cancel := context.WithCancel(t.Context())
	r.before = func(name string) error {
		if r.calls["_purge"] == 2 {
			cancel()
		}
		return nil
	}
	if err := Shard(ctx, r.env(), 1, nil); !errors.Is(err, context.Canceled) {
		t.Fatalf("an interrupted purge returns %v", err)
	}
	r.before = func(string) error { return call.ErrTimeout }
	r.wantRefused("millrace status")
	r.before = func(string) error { return call.ErrMoved }
	if err := r.wantRefused("split"); !errors.Is(err, call.ErrMoved) {
		t.Errorf("%v does not tell its caller of the split", err)
	}
	calls := 0
	r.before = func(string) error {
		if calls++; calls%2 == 0 {
			return call.ErrInDoubt
		}
		return nil
	}
	r.wantPurged(all)
}

func TestNearlyFullDisks(t *testing.T) {
	r := newRig(t)
	r.noSpace = true
	r.do(adds("s", 1, 5), "SET k § PX 1")
	r.NowMS++
	r.wantPurged(all)
	r.do(adds("s", 6, 9, 7), "XDEL s 7-0")
	r.wantRefused("nearly full")
	r.noSpace = false
	r.wantPurged(all)
}

func TestNeedsTheLevel(t *testing.T) {
	r := newRig(t)
	env := r.env()
	env.Level = func() uint8 { return level.Vacuum - 1 }
	if err := Shard(t.Context(), env, 1, nil); err == nil || !strings.Contains(err.Error(), "upgrade finalize") || len(r.calls) > 0 {
		t.Errorf("error %v, after the calls %v", err, r.calls)
	}
	r.State.SetLevel(level.Vacuum - 1)
	for _, argv := range [][][]byte{remains.TidyCommand(), new(remains.Order).Command(statetest.Argv("s"))} {
		if v := r.Run(argv); string(v.Str) != string(keyspace.ErrEarly.Str) {
			t.Errorf("%s answers %v", argv[0], v)
		}
	}
}

func TestMalformedCommands(t *testing.T) {
	r := newRig(t)
	r.holedBlocks("s", 1)
	for _, line := range []string{"_PURGE { s", "_REMAINS [", "_PURGE {}" + strings.Repeat(" s", remains.MaxNames+1)} {
		r.WantShown(line, "syntax error")
	}
	r.do(`_REMAINS {"From":"/w==","Until":"AA=="}`, `_REMAINS {"From":"AAD//w=="}`, `_REMAINS {"MovedAfter":1,"HorizonMS":-1}`,
		`_PURGE {"Resume":{"Number":1,"From":{"MS":9},"To":{"MS":1}}} s missing`)
	r.wantPurged(all)
}

func TestMirroredStream(t *testing.T) {
	r := newRig(t)
	r.do(adds("s", 1, 5, 3), "XDEL s 3-0", "XADD s PX 1 * f expired", "_MIRROR m following s host:1 c")
	r.NowMS++
	r.wantPurged(all, "XLEN s") // only its source may delete the expired entry
}

func TestPartitions(t *testing.T) {
	r := newRig(t)
	_, err := courier.Finish(oneShard{r}, r.Do("_XCHANGE s CREATE k 0"))
	must(t, err)
	r.do("XADD {p0.0}s * k a f v;XADD {p0.0}s * k § f §;XADD {p0.0}s * k a f v")
	r.do("XDEL {p0.0}s " + string(r.Do("XRANGE {p0.0}s - +").Elems[1].Elems[0].Str))
	r.sleeping = r.couriers
	r.wantPurged("XRANGE {p0.0}s - +")
}

// TestRandomHistories draws commands on a stream, and checks after each purge that exactly the values of its entries are stored.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, random := newRig(t), rand.New(rand.NewPCG(seed, 0))
			if seed%2 == 1 {
				r.useBucket()
			}
			r.State.LowerTrimBound(2 + random.IntN(20))
			r.do("XGROUP CREATE s g 0 MKSTREAM", "_SETTING stream-node-max-entries 7")
			if seed%3 == 0 {
				r.do("XGROUP CFGSET s g ACK-TIMEOUT 1h")
			}
			h := history{rig: r, Rand: random}
			for range 4 {
				for range 25 {
					h.step()
				}
				must(t, r.purge())
				r.Check(t)
				live := valuePattern.FindAllString(r.show(all), -1)
				stored := valuePattern.FindAllString(r.stored(), -1)
				slices.Sort(live)
				slices.Sort(stored)
				if stored = slices.Compact(stored); !slices.Equal(stored, live) {
					t.Fatalf("stored: %v\nlive: %v", stored, live)
				}
			}
		})
	}
}

var (
	seeds        = flag.Int("seeds", 6, "number of histories in TestRandomHistories")
	valuePattern = regexp.MustCompile(`<value\d+>`)
)

// history draws commands on the stream s.
type history struct {
	*rig
	*rand.Rand
	last, values int // the greatest ID, and the number of entries ever added
}

func (h *history) step() {
	id := max(1, h.last-h.IntN(60))
	refs := []string{"KEEPREF", "DELREF", "ACKED"}[h.IntN(3)]
	switch h.IntN(14) {
	case 0, 1, 2, 3:
		var cmds []string
		for range 1 + h.IntN(20) {
			h.last++
			h.values++
			option := ""
			if h.bucket == nil && h.IntN(8) == 0 {
				option = "PX 1"
			}
			cmds = append(cmds, fmt.Sprintf("XADD s %s %d-0 f <value%d>", option, h.last, h.values))
		}
		h.do(strings.Join(cmds, ";"))
		h.NowMS++
	case 4, 5:
		h.do(fmt.Sprintf("XDEL s %d-0 %d-0 %d-0", id, id+1, id+h.IntN(9)))
	case 6:
		h.do(fmt.Sprintf("XTRIM s MINID %d %s", id-h.IntN(id), refs))
	case 7:
		h.do(fmt.Sprintf("XTRIM s MAXLEN %s %d %s", []string{"~", "="}[h.IntN(2)], h.IntN(80), refs))
	case 8:
		h.do(fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS s >", 1+h.IntN(30)))
	case 9:
		h.do("XACK s g" + statetest.IDList(id, 20, 1))
	case 10:
		h.NowMS += int64(h.IntN(40_000))
		h.do("_DUE")
	case 11:
		h.do(fmt.Sprintf("XDELEX s %s IDS 2 %d-0 %d-0", refs, id, h.last+1-h.IntN(2)))
	default:
		if h.bucket != nil {
			h.cool("s")
		} else if entries := h.Do("XREVRANGE s + - COUNT 1").Elems; len(entries) > 0 {
			h.Do("XSETID s " + string(entries[0].Elems[0].Str)) // it may be refused
		}
	}
}

// oneShard is a fanout.Cluster whose only shard is a rig.
type oneShard struct{ r *rig }

func (oneShard) ShardOf(uint16) (uint32, bool) { return 0, true }
func (oneShard) Sleep(time.Duration) bool      { return false }

func (s oneShard) Do(calls []fanout.Call) (results []call.Result) {
	for _, c := range calls {
		results = append(results, call.Result{Reply: resp.Encode(s.r.Run(c.Cmds[0]), int(c.Proto))})
	}
	return results
}

// commit begins a transaction with one command on the key s.
func (r *rig) commit(line string) *intent.Intent {
	in := &intent.Intent{Parts: []intent.Part{{Slot: kv.Slot([]byte("s")), Cmds: statetest.Commands(strings.ReplaceAll(line, "§", secret))}}}
	must(r.t, courier.Begin(oneShard{r}, in))
	return in
}

// couriers does the chores of a leader for intents and receipts.
func (r *rig) couriers() {
	must(r.t, errors.Join(courier.Sweep(oneShard{r}, 0), courier.Forget(oneShard{r}, 0)))
}

func TestIntentsAndReceipts(t *testing.T) {
	r := newRig(t)
	r.do("SET s §")
	r.commit("SET s § GET")
	r.commit("DEL s")
	r.wantRefused("is not complete")
	must(t, courier.Sweep(oneShard{r}, 0))
	r.wantRefused("replies of transactions")

	r.do("SET s §")
	in := r.commit("GETDEL s")
	r.sleeping = func() {
		r.couriers()
		r.commit("SET s later GET") // a busy shard always has intents and receipts
	}
	r.wantPurged()
	r.do("SET s again")
	if _, _, err := courier.Deliver(oneShard{r}, in); err == nil || r.show("EXISTS s") != ":1" {
		t.Errorf("a late delivery has run again: %v", err)
	}
}

func TestReceiptsWithoutDataAreNotAwaited(t *testing.T) {
	r := newRig(t)
	r.commit("XADD s * f §")
	r.commit("XACKDEL s g IDS 2 1-0 2-0")
	r.commit("DEL s")
	r.sleeping = r.couriers
	start := r.NowMS
	r.wantPurged()
	if has, _ := r.State.HasReceipts(r.Reader()); !has || r.NowMS-start > 5000 {
		t.Errorf("after %d ms, there are receipts: %v", r.NowMS-start, has)
	}
}

func TestLeases(t *testing.T) {
	r := newRig(t)
	r.do("RPUSH l § a b")
	take := func(id byte) []byte {
		return r.Run(pop.Wrap(pop.LeaseID{id}, statetest.Argv("BLPOP", "l", "0"))).Elems[0].Str
	}
	confirmation := take(1)
	r.wantRefused("pop-lease")
	r.sleeping = func() {
		take(2)
		r.Run([][]byte{[]byte("_CONFIRM"), confirmation})
	}
	r.wantPurged()
}

// coldRig returns a rig whose stream s has the entries 1 to 30 in three segments. Some of them have the secret.
func coldRig(t *testing.T, secrets ...int) *rig {
	r := newRig(t)
	r.useBucket()
	for first := 1; first < 30; first += 10 {
		r.do(adds("s", first, first+9, secrets...))
		r.cool("s")
	}
	r.WantShown("XINFO STREAM s POLICY", `"cold-segments", :3`)
	return r
}

func TestColdEntries(t *testing.T) {
	for _, c := range []struct {
		line     string
		secrets  []int
		rewrites int
	}{
		{"XDEL s 15-0", []int{15}, 1},
		{"XDEL s 1-0 30-0", []int{1, 30}, 2},
		{"XTRIM s MINID 14", []int{2, 13}, 1},
		{"XTRIM s MINID 11", []int{10}, 0},
		{"XTRIM s MAXLEN 0", []int{1, 30}, 0},
		{"DEL s", []int{15}, 0},
		{"PEXPIRE s 1", []int{15}, 0},
		{"_FLUSH", []int{15}, 0},
	} {
		t.Run(c.line, func(t *testing.T) {
			r := coldRig(t, c.secrets...)
			r.do(c.line)
			r.NowMS++
			r.wantPurged(all)
			if r.rewrites != c.rewrites {
				t.Errorf("%d segments were rewritten, want %d", r.rewrites, c.rewrites)
			}
		})
	}
}

func TestUploadUnderWay(t *testing.T) {
	for _, line := range []string{"XDEL s 33-0", "XTRIM s MINID 34", "XTRIM s MAXLEN 0", "DEL s"} {
		t.Run(line, func(t *testing.T) {
			r := coldRig(t)
			r.do(adds("s", 31, 40, 33))
			r.age("s")
			commit := r.begin([]byte("s"))
			r.do(line)
			r.sleeping = func() {
				commit()
				r.upload()
			}
			r.wantPurged(all)
		})
	}
}

func TestRestOfAColdTrim(t *testing.T) {
	r := coldRig(t, 22)
	r.State.LowerTrimBound(1)
	r.do("XGROUP CREATE s g $", "XTRIM s MINID 25 DELREF;XLEN s")
	r.away = errors.New("unmounted")
	r.wantRefused("unmounted")
	r.away = nil
	r.wantPurged("XRANGE s 25 +")
	r.WantShown("XLEN s", ":6")
}

func TestColdDeletionsKeepComing(t *testing.T) {
	r := coldRig(t, 15)
	r.do("XDEL s 15-0")
	r.sleeping = func() {
		r.upload()
		r.do(fmt.Sprintf("XDEL s %d-0", 15+r.rewrites))
	}
	r.wantPurged("XRANGE s - 15")
	if r.rewrites != 1 {
		t.Errorf("%d rewrites", r.rewrites)
	}
}

func TestColdEntriesThatCannotGo(t *testing.T) {
	r := coldRig(t, 15)
	r.do("XDEL s 15-0")
	r.away = errors.New("unmounted")
	r.wantRefused("unmounted")
	r.away, r.sleeping = nil, nil
	r.wantRefused("was not replaced")

	r.sleeping, r.notOwner = r.upload, owner.ErrNotOwner
	r.wantRefused("claim")
	r.notOwner = nil
	must(t, r.bucket.PutHold(t.Context(), tier.Hold{Name: "backup-7", FromMS: 1}))
	if err := r.wantRefused("backup-7"); !errors.Is(err, ErrKept) {
		t.Errorf("%v is not ErrKept", err)
	}
	if places := r.places(); len(places) != 1 || !strings.HasPrefix(places[0], clusterID) {
		t.Errorf("the secret is in %q; want only the held segment", places)
	}
	must(t, r.bucket.Release(t.Context(), "backup-7"))
	r.wantPurged(all)
}
