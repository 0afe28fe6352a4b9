package mirror

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/stream/protocol"
)

// TestNamesChange checks after each round that the mirror still has all entries that live on at the source.
func TestNamesChange(t *testing.T) {
	for _, tc := range []struct {
		name, commands string
		copies         int // entries that have to be read from the source
	}{
		{"rename", "RENAME {e}a {e}new", 0},
		{"over another stream", "RENAME {e}a {e}b", 0},
		{"rotation", "RENAME {e}a {e}old; XADD {e}a 1 f v", 1},
		{"chain", "RENAME {e}c {e}d; RENAME {e}b {e}c; RENAME {e}a {e}b; XADD {e}a 1 f v", 1},
		{"chain over the oldest", "RENAME {e}b {e}c; RENAME {e}a {e}b", 0},
		{"swap", "RENAME {e}a {e}t; RENAME {e}b {e}a; RENAME {e}t {e}b", 0},
		{"cycle", "RENAME {e}a {e}t; RENAME {e}b {e}a; RENAME {e}c {e}b; RENAME {e}t {e}c; XADD {e}c 99 f v", 1},
		{"copy and delete", "COPY {e}a {e}new; DEL {e}a", 20},
		{"rotation by copy", "COPY {e}a {e}old; DEL {e}a; XADD {e}a 1 f v", 21},
		{"swap by copy", "COPY {e}a {e}t; COPY {e}b {e}a REPLACE; RENAME {e}t {e}b", 40},
	} {
		t.Run(tc.name, func(t *testing.T) {
			eachLevel(t, func(t *testing.T, a, b *site) {
				for _, name := range []string{"{e}a", "{e}b", "{e}c"} {
					a.fill(name, 20)
				}
				for i := range 300 { // the slot takes several pages
					a.do("SET {e}%d v", i)
				}
				l := newLink(a, b, "")
				l.catchUp()
				before := a.streams("")
				a.do("%s", tc.commands)
				after := slices.Collect(maps.Values(a.streams("")))
				kept := func() {
					have := slices.Collect(maps.Values(b.streams("")))
					for name, text := range before {
						if slices.Contains(after, text) && !slices.Contains(have, text) {
							t.Fatalf("the entries of %s are lost", name)
						}
					}
				}
				a.read, a.onFeed = 0, func(words []string) error {
					if words[0] == "ENTRIES" {
						return errors.New("the source is lost")
					}
					return nil
				}
				for range 4 {
					l.round()
					kept()
				}
				a.onFeed = nil
				l.catchUp(kept)
				if a.read != tc.copies {
					t.Errorf("%d entries were copied, want %d", a.read, tc.copies)
				}
				l.wantEqual()
			})
		})
	}
}

func TestDeletionWaitsForOtherShards(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.fill("b", 20) // in the first shard, and "a" is in the second
	l := newLink(a, b, "")
	l.catchUp()
	a.try("RESTORE", "a", "0", string(a.do("DUMP b").Str))
	a.do("DEL b")
	changed := time.Now()
	for range 5 {
		l.round(0)
	}
	if n := b.do("XLEN b").Int; n != 20 || l.memories[0].equal.After(changed) {
		t.Fatalf("the old name has %d entries, and the shard is equal since %v", n, l.memories[0].equal)
	}
	l.catchUp()
	l.wantEqual()
}

func TestRenameAcrossThePrefix(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.do("XADD in{e}1 1 f leaves; XADD in{e}2 1 f replaced; XADD out{e} 1 f comes")
	l := newLink(a, b, "in")
	l.catchUp()
	a.do("RENAME out{e} in{e}2; RENAME in{e}1 out{e}")
	l.catchUp()
	if got := b.streams(""); !maps.Equal(got, map[string]string{"in{e}2": "1-0,f,comes"}) {
		t.Errorf("the mirror has %v", got)
	}
}

// A source whose disks were set back has the same cluster ID, and has not deleted the entries that it lacks.
func TestSourceGoesBack(t *testing.T) {
	a, earlier, b := newSite(t, level.Three), newSite(t, level.Three), newSite(t, level.Three)
	earlier.fill("{e}s", 3)
	a.fill("{e}s", 5)
	a.fill("{e}later", 1)
	l := newLink(a, b, "")
	l.catchUp()
	l.from = earlier
	l.catchUp()
	l.wantEqual()
	got := slices.Sorted(maps.Values(b.streams(protocol.Unmirrored)))
	if want := []string{"1-0,of,{e}later", "4-0,of,{e}s,5-0,of,{e}s"}; !slices.Equal(got, want) {
		t.Errorf("set aside: %q, want %q", got, want)
	}
}

func TestDeletedEntriesFollow(t *testing.T) {
	for name, commands := range map[string]string{
		"XDEL":       "XDEL s 2 150 151 299",
		"the last":   "XDEL s 300",
		"XACKDEL":    "XGROUP CREATE s g 0; XREADGROUP GROUP g c COUNT 9 STREAMS s >; XACKDEL s g IDS 2 5 7",
		"and added":  "XDEL s 100; XADD s 400 f v; XADD s 401 f v; XDEL s 400",
		"IDs back":   "XADD s 400 f v; XTRIM s MAXLEN 0; XSETID s 7; XDEL s 1",
		"expiry":     "_DUE",
		"compaction": "XCFGSET s COMPACT key; _DUE; _DUE; XADD s 500 key k",
	} {
		t.Run(name, func(t *testing.T) {
			eachLevel(t, func(t *testing.T, a, b *site) {
				a.fill("s", 297)
				a.do("XADD s PX 1000 298 f v; XADD s 299 key k; XADD s 300 f v")
				l := newLink(a, b, "")
				l.catchUp()
				if name == "expiry" {
					a.nowMS += 2000
				}
				a.do("%s", commands)
				if verdict := l.verify()["s"]; verdict != Different {
					t.Errorf("before the mirror has followed, the stream is %s", verdict)
				}
				l.catchUp()
				l.wantEqual()
				if aside := b.streams(protocol.Unmirrored); len(aside) > 0 {
					t.Errorf("set aside: %.80q", aside)
				}
			})
		})
	}
}

func TestSweepIsBounded(t *testing.T) {
	eachLevel(t, func(t *testing.T, a, b *site) {
		a.fill("s", 20_000)
		l := newLink(a, b, "")
		l.catchUp()
		a.do("XDEL s 13000 19000")
		a.read = 0
		most := 1000 // the counts lead to the two entries
		if a.noCounts {
			most = pagesInTurn * 1000
		}
		l.catchUp(func() {
			if a.read > most {
				t.Errorf("a round has read %d entries", a.read)
			}
			a.read = 0
		})
		if n, left := b.do("XLEN s").Int, b.do("XRANGE s 19000 19000").Elems; n != 19_998 || len(left) > 0 {
			t.Errorf("the mirror has %d entries, and %v", n, left)
		}
	})
}

// A compaction replaces an entry after the heads were read. The mirror must not end up with neither.
func TestReplacementComesFirst(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.do("XADD s 1 k stays; XCFGSET s COMPACT k; _DUE; XADD s 2 k x; XADD s 3 k y")
	l := newLink(a, b, "")
	l.catchUp()
	a.do("XADD s 4 k x")
	a.onFeed = func(words []string) error {
		if words[0] == "COUNTS" {
			a.try("XADD", "s", "5", "k", "y")
		}
		return nil
	}
	l.round()
	l.wantEqual()
}

// A mirror that needs several rounds to catch up keeps the old values of a compacted stream meanwhile.
func TestCompactedValuesOutliveABacklog(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.do("XADD s 1 k x; XCFGSET s COMPACT k; _DUE")
	l := newLink(a, b, "")
	l.catchUp()
	const backlog = 17_000
	a.fill("s", backlog)
	a.do("XADD s * k x")
	l.round()
	if n := b.do("XLEN s").Int; n > backlog {
		t.Fatalf("one round has copied all %d entries, so the backlog is too short", n)
	}
	if v := b.do("XRANGE s 1 1"); len(v.Elems) != 1 {
		t.Error("the old value is gone before its replacement has arrived")
	}
	l.catchUp()
	l.wantEqual()
}

// An entry that a failback sets aside leaves nothing behind that could be taken for a later entry with its ID or its token.
func TestFailBackForgetsEntriesThatItSetsAside(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.do("XADD s 1 job first; XGROUP CREATE s g $; XGROUP CFGSET s g ACK-TIMEOUT 8s MAX-DELIVERIES 1")
	newLink(a, b, "").catchUp()
	a.do("XADD s 2 job old; XREADGROUP GROUP g ann STREAMS s >; XADD s IDMP till 7 * job lost")
	b.do("_MIRROR m promoted; XADD s 2 job new")
	newLink(b, a, "").catchUp()
	a.do("_MIRROR m promoted")
	if v := a.do("XREADGROUP GROUP g bob STREAMS s >"); v.IsNull() {
		t.Error("the new entry is withheld like the old one with its ID")
	}
	if n := a.do("XADD s IDMP till 7 * job lost; XLEN s").Int; n != 3 {
		t.Errorf("after the repeat of an entry that was set aside, the stream has %d entries", n)
	}
}

// The old side has deleted nothing, and its own rules must not change the copy.
func TestFailBackFollowsDeletions(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.do("XADD s 1 k a; XCFGSET s COMPACT k; _DUE; XADD s 2 k b; XADD s 3 k c")
	newLink(a, b, "").catchUp()
	b.do("_MIRROR m promoted; XDEL s 2; XADD s 4 k c; XADD s 5 k c")
	back := newLink(b, a, "")
	back.catchUp()
	back.wantEqual()
	a.nowMS += 60_000
	a.do("_MIRROR m promoted; _DUE")
	if got := a.streams(""); !maps.Equal(got, map[string]string{"s": "1-0,k,a,5-0,k,c"}) {
		t.Errorf("after the promotion, compaction leaves %v", got)
	}
}

func TestPoliciesOfTheTarget(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	b.try("_SETTING", "stream-policies", "age TRIM-MAXAGE 1h; * TRIM-MAXLEN 2 FULL-BYTES 1024")
	a.fill("s", 500)
	a.do("XADD age %d f old; XADD age %d f new", a.nowMS-2*time.Hour.Milliseconds(), a.nowMS)
	l := newLink(a, b, "")
	l.catchUp()
	b.nowMS += 60_000
	b.do("_DUE; _DUE")
	l.wantEqual()
	b.nowMS += 60_000
	b.do("_MIRROR m promoted; _DUE; _DUE")
	if n, young := b.do("XLEN s").Int, b.do("XLEN age").Int; n != 2 || young != 1 {
		t.Errorf("after the promotion, the streams have %d and %d entries", n, young)
	}
}

func TestGroupsLookLikeThoseOfClients(t *testing.T) {
	const read = "XGROUP CREATE s g 0; XREADGROUP GROUP g c NOACK COUNT 40 STREAMS s >"
	for _, tc := range []struct{ name, commands, want string }{
		{"halfway", read, "40-0 40 260"},
		{"pending", read + "; XREADGROUP GROUP g c COUNT 210 STREAMS s >; XACK s g 42", "40-0 40 260"},
		{"all pending", "XGROUP CREATE s g 0; XREADGROUP GROUP g c COUNT 5 STREAMS s >", "0-0 0 300"},
		{"trimmed", read + "; XREADGROUP GROUP g c COUNT 5 STREAMS s >; XTRIM s MINID 21", "40-0 40 260"},
		{"deleted behind", read + "; XREADGROUP GROUP g c COUNT 5 STREAMS s >; XDEL s 7", "40-0 40 260"},
		{"at the end", "XGROUP CREATE s g 0; XREADGROUP GROUP g c NOACK STREAMS s >", "300-0 300 0"},
		{"unread", "XGROUP CREATE s g 0", "0-0  300"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			eachLevel(t, func(t *testing.T, a, b *site) {
				a.fill("s", 300)
				a.do("%s", tc.commands)
				l := newLink(a, b, "")
				l.catchUp()
				l.round()
				g := b.do("XINFO GROUPS s").Elems[0]
				field := func(name string) string { return admin.Plain(admin.Field(g, name)) }
				if got := field("last-delivered-id") + " " + field("entries-read") + " " + field("lag"); got != tc.want {
					t.Errorf("position, entries-read and lag are %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func TestFencesRiseAcrossPromotions(t *testing.T) {
	for _, first := range []int64{5, 1 << 61} {
		for _, active := range []uint8{2, level.Three} {
			t.Run(fmt.Sprint(first, " at level ", active), func(t *testing.T) {
				a, b := newSite(t, level.Three), newSite(t, active)
				a.do("XFENCE q:s %d", first)
				for range 3 {
					b.nowMS, a.nowMS = a.nowMS+1000, a.nowMS+1000
					newLink(a, b, "q:").catchUp()
					given := a.do("XFENCE q:s; XFENCE q:s").Int // within the lag
					unseen := a.do("XFENCE q:%d", given).Int
					b.do("_MIRROR m promoted")
					if v := b.try("XADD", "q:s", "*", "f", "v"); !v.IsErr() {
						t.Error("a writer without a fence is let in")
					}
					next := b.do("XFENCE q:s").Int
					if again := b.do("XFENCE q:s").Int; next <= given || again != next+1 {
						t.Fatalf("the lost cluster gave %d, and the promoted one gives %d and %d", given, next, again)
					}
					if active < level.Three {
						return
					}
					if n, other := b.do("XFENCE q:%d", given).Int, b.do("XFENCE other%d", given).Int; n <= unseen || other != 1 {
						t.Errorf("a stream that never arrived gets %d after %d, and one without a mirror %d", n, unseen, other)
					}
					a, b = b, a
				}
			})
		}
	}
}

func TestTaggedNames(t *testing.T) {
	const queue = "XGROUP CREATE q:jobs g 0 MKSTREAM; XADD q:jobs 1 f v; XADD {q:jobs}:dead 1 f v"
	eachLevel(t, func(t *testing.T, a, _ *site) {
		a.do(queue)
		l := newLink(a, newSite(t, level.Three), "q:", "TAGGED")
		l.catchUp()
		l.wantEqual()
		a.do("RENAME q:jobs {q:jobs}:old")
		a.read = 0
		if l.catchUp(); a.read > 0 || !l.to.try("DEL", "{q:jobs}:dead").IsErr() {
			t.Errorf("%d entries were copied for a rename, or a client may write", a.read)
		}
		l.wantEqual()
	})
	omitted := func(commands string, words ...string) string {
		a := newSite(t, level.Three)
		a.do("%s", commands)
		l := newLink(a, newSite(t, level.Three), "q:", words...)
		l.catchUp()
		return l.last[0].omitted + l.last[1].omitted
	}
	if got := omitted(queue); got != "{q:jobs}:dead" {
		t.Errorf("a mirror without tagged names omits %q", got)
	}
	if got := omitted(queue+"; XGROUP CFGSET q:jobs g MAX-DELIVERIES 3 DEAD-LETTER dead:{q:jobs}", "TAGGED"); got != "dead:{q:jobs}" {
		t.Errorf("a mirror with tagged names omits %q", got)
	}
}

func TestLagOutlivesItsLeader(t *testing.T) {
	part := Part{Name: "m", State: protocol.MirrorFollowing}
	b := newSite(t, level.Three)
	newLink(nil, b, "")
	old := &Puller{log: slog.New(slog.DiscardHandler), Level: func() uint8 { return level.Three }, Note: b.note}
	old.take([]Part{part})
	old.note(part, &round{memory: &memory{equal: time.Now().Add(-time.Minute)}, err: errors.New("the source: connection refused")})
	old.noteLags(t.Context())

	next := new(Puller)
	next.take([]Part{{Mirror: b.mirror(0)}})
	for _, p := range []*Puller{old, next} {
		if pr := p.Progress()[0]; !pr.Stalled() || pr.Lag < time.Minute || !strings.Contains(pr.Problem, "the source") {
			t.Errorf("%+v", pr)
		}
	}

	next.Target = old.Target
	next.note(next.Progress()[0].Part, &round{memory: &memory{equal: time.Now()}})
	if next.noteLags(t.Context()); next.Progress()[0].Stalled() || b.mirror(0).BehindMS != 0 {
		t.Errorf("after catching up: %+v, %+v", next.Progress(), b.mirror(0))
	}
}

// The source uses IDs again between two rounds, and the mirror's leader is new.
func TestReusedIDsFollow(t *testing.T) {
	const again = "XTRIM s MAXLEN 0; XSETID s 0 ENTRIESADDED 0; "
	for name, commands := range map[string]string{
		"the same IDs":        again + "XADD s 1 f new; XADD s 2 f new; XADD s 3 f new",
		"the same last entry": again + "XADD s 1 f new; XADD s 2 of s; XADD s 3 of s",
		"further IDs":         again + "XADD s 2 f new; XADD s 4 f new",
		"only the last ID":    "XDEL s 3; XSETID s 3 MAXDELETEDID 1; XSETID s 2; XADD s 3 f new",
		"a higher lowering":   again + "XADD s 1 f new; XADD s 2 of s; XADD s 3 of s; XSETID s 9; XSETID s 3",
		"and a new name":      again + "XADD s 3 f new; RENAME s {s}new",
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newSites(t)
			a.fill("s", 3)
			a.do("XSETID s 9; XSETID s 3")
			l := newLink(a, b, "")
			l.catchUp()
			if l.round(); a.read != 3 {
				t.Errorf("a new copy has read %d entries", a.read)
			}
			a.do("%s", commands)
			l.memories = [2]memory{}
			l.catchUp()
			l.wantEqual()
			a.read = 0
			if l.round(); a.read > 0 {
				t.Errorf("an idle round has read %d entries", a.read)
			}
			b.check()
		})
	}
}

func TestASourceThatKeepsLoweringIsCopied(t *testing.T) {
	const length = 5000
	a, b := newSites(t)
	a.fill("s", length)
	l := newLink(a, b, "")
	l.catchUp()
	for lowerings := 1; lowerings <= 3; lowerings++ {
		id, began := length+lowerings, time.Now()
		a.do("XADD s %d f v", id)
		for range lowerings {
			a.do("XSETID s %d; XSETID s %d", id+100, id)
		}
		a.read = 0
		l.round()
		b.want("XLEN s", fmt.Sprint(id))
		if !l.equalSince(began) {
			t.Errorf("a round after %d lowerings does not catch up", lowerings)
		}
		if lowerings == 1 && a.read > length/2 {
			t.Errorf("one lowering has cost %d entries", a.read)
		}
	}
	l.wantEqual()
	b.check()
}

// No entry has had the IDs that the source takes back, but the copy's last ID is beyond them.
func TestEntriesBelowACopiedLastIDFollow(t *testing.T) {
	a, b := newSites(t)
	a.do("XADD s 1 f v; XSETID s 9")
	l := newLink(a, b, "")
	l.catchUp()
	a.do("XSETID s 1; XADD s 2 f v; XADD s 10 f v")
	l.catchUp()
	l.wantEqual()
}

func TestADrainingMirrorHasNoLag(t *testing.T) {
	p := new(Puller)
	p.take([]Part{{Name: "m", State: protocol.MirrorDraining, BehindMS: 1}})
	if all := p.Progress(); len(all) > 0 {
		t.Errorf("its progress is %+v", all)
	}
}
