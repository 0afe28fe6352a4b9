package mirror

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/router/courier"
	"millrace/state/generic"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// scaledSource returns a cluster whose stream s has grown from 2 to 4 to 8 partitions, with 20 keys and 3 entries for each.
func scaledSource(t *testing.T) *cluster {
	a := newCluster(t, 3, 9_000_000)
	a.grow("s", 2)
	a.change("s", "XGROUP CREATE s g 0 ORDERED k")
	a.change("s", "XGROUP CFGSET s g MAX-DELIVERIES 1 ACK-TIMEOUT 60000 DEAD-LETTER {s}:dead")
	a.change("s", "XCFGSET s TRIM-MAXLEN 1000 TRIM-REFS ACKED IDMP-DURATION 77")
	for _, n := range []int{4, 8} {
		a.add("s", 20)
		a.add("{s}:dead", 3)
		a.grow("s", n)
	}
	a.add("s", 20)
	return a
}

func wantKeyOrder(t *testing.T, got map[string][]streamid.ID, entries int) {
	t.Helper()
	for key, ids := range got {
		if entries -= len(ids); !slices.IsSortedFunc(ids, streamid.ID.Compare) {
			t.Errorf("key %s is delivered as %v", key, ids)
		}
	}
	if entries != 0 {
		t.Errorf("%d entries are not delivered", entries)
	}
}

func TestPartitionedStreamIsCopiedAndPromoted(t *testing.T) {
	a, b := scaledSource(t), newCluster(t, 2, 1000) // its clock is far behind
	f := follow(a, b)
	f.catchUp("s", "{s}:dead")
	if got := f.verify(); got != "map[s:equal]" {
		t.Errorf("verify says %s", got)
	}
	if v := b.Run("_XCHANGE s DEL s"); !strings.HasPrefix(string(v.Str), "MIRRORED") {
		t.Errorf("a client's DEL answers %v", v)
	}
	newest := b.readable("s")
	b.settle()
	b.everywhere("_MIRROR m promoted")
	if ids := b.add("s", 20); !newest.Less(slices.MinFunc(ids, streamid.ID.Compare)) {
		t.Errorf("new IDs %v are not above %v", ids, newest)
	}
	wantKeyOrder(t, b.consume("s", "g"), 80)

	b.grow("s", 16)
	id := b.add("s", 1)[0]
	b.settle()
	b.each("s", "XREADGROUP GROUP g c STREAMS # >")
	b.Sleep(61e9)
	b.settle()
	if letters := fmt.Sprint(b.each("{s}:dead", "XRANGE # - +")); !strings.Contains(letters, id.String()) {
		t.Errorf("%v is no dead letter: %s", id, letters)
	}
	b.check()
}

// The letters of entries from before a SCALE stay in the old partition, so the promoted copy must refuse COMPACT like its source.
func TestCopyKnowsLateEntriesOfMovedKeys(t *testing.T) {
	a, b := newCluster(t, 3, 9_000_000), newCluster(t, 2, 9_000_000)
	a.grow("s", 1)
	a.change("s", "XGROUP CREATE s g 0")
	a.change("s", "XGROUP CFGSET s g MAX-DELIVERIES 1 ACK-TIMEOUT 60000 DEAD-LETTER {s}:dead")
	a.add("s", 8)
	a.grow("s", 2)
	f := follow(a, b)
	f.catchUp("s", "{s}:dead")
	a.each("s", "XREADGROUP GROUP g c STREAMS # >")
	a.Sleep(61e9)
	a.settle()
	f.catchUp("s", "{s}:dead")
	b.everywhere("_MIRROR m promoted")
	v, err := courier.Finish(b, b.Run("_XCHANGE {s}:dead XCFGSET {s}:dead COMPACT k"))
	if !strings.HasPrefix(string(v.Str), "ERR COMPACT is not possible") {
		t.Errorf("COMPACT answers %v, %v", v, err)
	}
}

func TestPartitionedStreamIsFollowed(t *testing.T) {
	a, b := scaledSource(t), newCluster(t, 5, 9_000_000)
	f := follow(a, b)
	for _, step := range []func(){
		func() {},
		func() { a.consume("s", "g"); a.add("s", 9); a.each("s", "XREADGROUP GROUP g c COUNT 1 STREAMS # >") },
		func() { a.each("s", "XTRIM # MAXLEN 3"); a.grow("s", 16); a.add("s", 30) },
		func() { a.change("{s}:dead", "DEL {s}:dead"); a.add("{s}:dead", 2) },
		func() {
			a.change("s", "XCFGSET s TRIM-MAXLEN DEFAULT TRIM-REFS DEFAULT TRIM-MAXAGE 86400000")
			a.change("s", "XGROUP CFGSET s g ACK-TIMEOUT OFF BACKOFF 100,200 PAUSED YES")
			a.change("s", "XGROUP CREATE s h $")
		},
		func() { a.change("s", "XGROUP DESTROY s g"); a.change("s", "XGROUP CREATE s g 0") },
		func() { a.change("s", "DEL s"); a.grow("s", 3); a.add("s", 9) },
		func() {
			a.change("s", "DEL s")
			a.grow("s", 3)
			a.add("s", 2)
			a.grow("s", 6)
			a.each("s", "XTRIM # MAXLEN 0")
			a.add("s", 2)
			a.change("s", "XCFGSET s COMPACT k")
		},
		func() { a.change("s", "DEL s"); a.Run("XADD s 1-1 a b") },
		func() { a.Run("DEL s"); a.grow("s", 2); a.add("s", 5) },
		func() { a.change("s", "DEL s"); a.change("{s}:dead", "DEL {s}:dead") },
	} {
		step()
		f.catchUp("s", "{s}:dead")
		if got := f.verify(); got != "map[s:equal]" && a.Run("EXISTS s").Int == 1 {
			t.Errorf("verify says %s", got)
		}
	}
	for _, s := range b.Shards {
		if names := b.send(s.First, call.Read, []string{"_HEADS", fmt.Sprint(protocol.SlotCursor(s.First)), ""}); strings.Contains(string(names.Str), "Name") {
			t.Errorf("the copy keeps %s", names.Str)
		}
	}
}

// TestCopyIsWholeAtAnyTime runs the rounds of the shards in any order while the source grows, and promotes between any two writes.
// Readers must never pass an entry that is not here yet, and the promoted stream must keep the order of each key.
func TestCopyIsWholeAtAnyTime(t *testing.T) {
	for seed := range uint64(8) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		a, b := newCluster(t, 2, 9_000_000), newCluster(t, 3, 1000)
		a.Shards[1].NowMS += 15
		a.grow("s", 1)
		a.change("s", "XGROUP CREATE s g 0 ORDERED k")
		f, added := follow(a, b), a.add("s", 8)
		var writes atomic.Int64
		writes.Store(15 + rnd.Int64N(120))
		f.onWrite = func() {
			if writes.Add(-1) == 0 {
				b.everywhere("_MIRROR m promoted")
			}
		}
		for {
			if added = append(added, a.add("s", rnd.IntN(6))...); rnd.IntN(12) == 0 && a.layout("s").Len() < 8 {
				a.grow("s", 2*a.layout("s").Len())
			}
			if f.round(rnd.IntN(3)); writes.Load() <= 0 {
				break
			}
			entries, upTo := fmt.Sprint(b.each("s", "XRANGE # - +")), b.readable("s")
			for _, id := range added {
				if !upTo.Less(id) && !strings.Contains(entries, `"`+id.String()+`"`) {
					t.Fatalf("seed %d: readers go up to %v, and %v is missing", seed, upTo, id)
				}
			}
		}
		b.add("s", 8)
		length := 0
		for _, v := range b.each("s", "XLEN #") {
			length += int(v.Int)
		}
		wantKeyOrder(t, b.consume("s", "g"), length)
		b.grow("s", 16)
		b.check()
	}
}

func TestFailBackOfPartitionedStream(t *testing.T) {
	for name, test := range map[string]struct {
		lost  func(a *cluster) // in the last lag
		aside int
	}{
		"entries": {func(a *cluster) { a.add("s", 7); a.each("s", "XREADGROUP GROUP g c STREAMS # >") }, 7},
		"SCALE":   {func(a *cluster) { a.grow("s", 16) }, 60},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := scaledSource(t), newCluster(t, 2, 9_000_000)
			follow(a, b).catchUp("s")
			a.Sleep(5e9)
			test.lost(a)
			a.readable("s")
			b.everywhere("_MIRROR m promoted")
			b.add("s", 20)
			if name == "entries" {
				b.grow("s", 24)
			}
			back := follow(b, a)
			back.catchUp("s", "{s}:dead")
			if got := back.verify(); got != "map[s:equal]" {
				t.Errorf("verify says %s", got)
			}
			aside := 0
			for _, s := range a.Shards {
				for _, key := range a.send(s.First, call.Read, []string{"SCAN", string(generic.ScanStart(s.First)), "COUNT", "1000", "MATCH", protocol.Unmirrored + "*}s"}).Elems[1].Elems {
					aside += int(a.Run("XLEN " + string(key.Str)).Int)
				}
			}
			if aside != test.aside {
				t.Errorf("%d entries are set aside, want %d", aside, test.aside)
			}
			a.everywhere("_MIRROR m promoted")
			a.add("s", 20)
			wantKeyOrder(t, a.consume("s", "g"), 100)
			follow(a, b).catchUp("s", "{s}:dead")
		})
	}
}

func TestVerifyFindsADifferenceInAPartition(t *testing.T) {
	a, b := scaledSource(t), newCluster(t, 2, 1000)
	f := follow(a, b)
	f.catchUp()
	if a.grow("s", 16); f.verify() != "map[s:"+Behind+"]" {
		t.Errorf("after a SCALE verify says %s", f.verify())
	}
	b.everywhere("_MIRROR m promoted")
	if b.each("s", "XTRIM # MAXLEN 5"); f.verify() != "map[s:different]" {
		t.Errorf("verify says %s", f.verify())
	}
}

func TestOrderedGroupKeepsItsParkedEntries(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 2, 1000)
	for i, key := range []string{"x", "y", "x", "z"} {
		a.Run(fmt.Sprintf("XADD s %d k %s", i+1, key))
	}
	a.Run("XGROUP CREATE s g 0 ORDERED k")
	a.Run("XGROUP CFGSET s g MAX-PENDING 9")
	a.Run("XREADGROUP GROUP g c STREAMS s >")
	a.Run("XACK s g 1 2") // 3 is parked, and 4 pending
	follow(a, b).catchUp()
	b.everywhere("_MIRROR m promoted")
	b.Run("XADD s 5 k x")
	if got, want := b.Run("XREADGROUP GROUP g c STREAMS s >").Elems[1].String(), b.Run("XRANGE s 3 4").String(); got != want {
		t.Errorf("the promoted group reads %s, want %s", got, want)
	}
	b.Run("XACK s g 3 4")
	b.Run("XADD s 6 k z")
	follow(b, a).catchUp()
	a.everywhere("_MIRROR m promoted")
	if got, want := a.Run("XREADGROUP GROUP g c STREAMS s >").Elems[1].String(), a.Run("XRANGE s 5 6").String(); got != want {
		t.Errorf("after a failback the group reads %s, want %s", got, want)
	}
	if policy := a.Run("XINFO GROUPS s POLICY").String(); !strings.Contains(policy, ":9") {
		t.Errorf("the group has lost its policy: %s", policy)
	}
}

func TestTargetBelowLevelThree(t *testing.T) {
	a, b := newCluster(t, 2, 1000), newCluster(t, 1, 1000)
	b.level = 2
	b.Shards[0].State.SetLevel(2)
	a.Run("XADD s1 1 k x")
	a.Run("XGROUP CREATE s1 g 0 ORDERED k")
	a.grow("s2", 2)
	r := follow(a, b).round(0)
	if !errors.Is(r.err, errPartitionedLevel) || !errors.Is(r.groupsErr, errOrdered) {
		t.Errorf("the round reports %v and %v", r.err, r.groupsErr)
	}
	if got := fmt.Sprint(b.Run("EXISTS s1 s2 "+string(a.layout("s2").NameOf(0))), b.Run("XLEN s1"), b.Run("XINFO GROUPS s1")); got != ":1 :1 []" {
		t.Errorf("the copy has %s", got)
	}
}

func TestPromotionReleasesChildrenAtOnce(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 1, 1000)
	a.grow("s", 1)
	a.change("s", "XGROUP CREATE s g 0")
	a.add("s", 4)
	a.grow("s", 2)
	a.consume("s", "g")
	follow(a, b).catchUp("s")
	waiting := func() int64 {
		b.settle()
		return b.each("s", "_XSTATUS #")[1].Elems[1].Int
	}
	if waiting() != 1 {
		t.Error("the copy has released its child, although the source may still move the group back")
	}
	promotedMS := b.Shards[0].NowMS
	if b.everywhere("_MIRROR m promoted"); waiting() != 0 || b.Shards[0].NowMS > promotedMS+4000 {
		t.Errorf("the child is not released within %d ms", b.Shards[0].NowMS-promotedMS)
	}
}

// TestFailBackKeepsGroupsAtAnyTime promotes the old side after each number of rounds, as if the other side were lost.
func TestFailBackKeepsGroupsAtAnyTime(t *testing.T) {
	for rounds := range 5 {
		a, b := newCluster(t, 2, 1000), newCluster(t, 1, 1000)
		a.grow("s", 2)
		a.change("s", "XGROUP CREATE s g 0 ORDERED k")
		a.change("s", "XGROUP CFGSET s g MAX-DELIVERIES 9")
		a.add("s", 8)
		follow(a, b).catchUp("s")
		b.everywhere("_MIRROR m promoted")
		back := follow(b, a)
		for i := range rounds {
			back.round(i % 2)
		}
		a.everywhere("_MIRROR m promoted")
		if got := a.describe("s"); !strings.Contains(got, "g k map[max-deliveries:9]") {
			t.Fatalf("after %d rounds the stream is\n%s", rounds, got)
		}
		wantKeyOrder(t, a.consume("s", "g"), 8)
	}
}

func TestDelayedEntryInTheWayOfAFailBack(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 1, 1000)
	a.level = level.Six
	a.grow("s", 1)
	ticket := a.each("s", "XADD # DELAY 3600000 * k 1")[0].Str
	follow(a, b).catchUp()
	b.everywhere("_MIRROR m promoted")
	if err := refuseDelayed(t.Context(), a.feed, b.feed, protocol.Mirror{}); err != nil {
		t.Errorf("before the SCALE: %v", err)
	}
	b.grow("s", 2)
	b.add("s", 8)
	if err := refuseDelayed(t.Context(), a.feed, b.feed, protocol.Mirror{}); err == nil || !strings.HasPrefix(err.Error(), `"s" has delayed`) {
		t.Errorf("after the SCALE: %v", err)
	}
	back, reported := follow(b, a), false
	for range 6 {
		reported = errors.Is(back.round(0).err, errDelayedScale) || reported
	}
	if !reported {
		t.Error("the mirror does not say what is in its way")
	}
	if v := a.each("s", "XSCHED CANCEL # "+string(ticket))[0]; v.Int != 1 {
		t.Fatalf("XSCHED CANCEL answers %v", v)
	}
	back.catchUp("s")
}

func TestPartitionsDrain(t *testing.T) {
	b := newCluster(t, 2, 1000)
	b.grow("s", 2)
	b.change("s", "XGROUP CREATE s g 0")
	b.add("s", 8)
	b.each("s", "XREADGROUP GROUP g w COUNT 1 STREAMS # >")
	follow(nil, b)
	b.everywhere("_MIRROR m promoted")
	b.everywhere("_MIRROR m draining")
	if v := b.Run(fmt.Sprintf("XREADGROUP GROUP g w STREAMS %s >", b.layout("s").NameOf(1))); !v.IsErr() {
		t.Errorf("a partition gives out %v", v)
	}
	for purpose, refused := range map[string]bool{protocol.SurveyClaim: true, protocol.SurveyHistory: false} {
		if v := b.Run(fmt.Sprintf("_XRETAKE %s g w %s 0", b.layout("s").NameOf(1), purpose)); v.IsErr() != refused {
			t.Errorf("_XRETAKE with %s answers %v", purpose, v)
		}
	}
	if busy, err := busyGroups(t.Context(), b.feed, protocol.Mirror{Prefix: "s"}); fmt.Sprint(busy) != `{1 ["g" of "s"]}` || err != nil {
		t.Errorf("the busy groups are %v: %v", busy, err)
	}
}

func TestFailBackRefusesTooManyGroups(t *testing.T) {
	a, b := newSites(t)
	for i := range protocol.FeedGroups + 1 {
		b.do("XGROUP CREATE s g%d 0 MKSTREAM", i)
	}
	if _, err := stakesOf(t.Context(), a.feed, b.feed, protocol.Mirror{}); !strings.Contains(fmt.Sprint(err), "too many groups") {
		t.Errorf("the stakes end with %v", err)
	}
}

// The operator learns of each group that a failback deletes.
func TestFailBackNamesTheGroupsThatItDeletes(t *testing.T) {
	a, b := newCluster(t, 2, 1000), newCluster(t, 1, 1000)
	a.grow("s", 2)
	a.change("s", "XGROUP CREATE s kept 0")
	a.ok(a.Run("XGROUP CREATE s2 changed 0 MKSTREAM"))
	follow(a, b).catchUp()
	b.everywhere("_MIRROR m promoted")
	a.change("s", "XGROUP CREATE s late 0")
	a.ok(a.Run("XGROUP CREATE {s}new late 0 MKSTREAM"))
	b.ok(b.Run("XGROUP DESTROY s2 changed"))
	b.ok(b.Run("XGROUP CREATE s2 changed 0 ORDERED k"))
	stakes, err := stakesOf(t.Context(), a.feed, b.feed, protocol.Mirror{Prefix: "s", Tagged: true})
	if want := `["changed" of "s2" "late" of "s" "late" of "{s}new"]`; err != nil || fmt.Sprint(stakes.GroupNames) != want {
		t.Errorf("the stakes are %+v, %v", stakes, err)
	}
}
