package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// deadQueue makes a stream with queueLive entries after dead deleted ones. how is as in
// queue, or "one trim" for a single XTRIM, "MINID" for XTRIMs of 100 entries, or "XACKDEL"
// for a group that acknowledges and deletes them.
func deadQueue(r *statetest.Rig, key string, dead int, how string) {
	const step = 100
	switch how {
	case "one trim":
		queue(r, key, dead+queueLive, "")
		r.Do(fmt.Sprintf("XTRIM %s MAXLEN %d", key, queueLive))
	case "MINID":
		queue(r, key, dead+queueLive, "")
		for n := step; n <= dead; n += step {
			r.Do(fmt.Sprintf("XTRIM %s MINID %d", key, n+1))
		}
	case "XACKDEL":
		queue(r, key, dead+queueLive, "")
		r.Do("XGROUP CREATE " + key + " old 0")
		for n := 0; n < dead; n += step {
			r.Do(fmt.Sprintf("XREADGROUP GROUP old c COUNT %d STREAMS %s >", step, key))
			line := fmt.Sprintf("XACKDEL %s old DELREF IDS %d", key, step)
			for i := range step {
				line += fmt.Sprintf(" %d-0", n+i+1)
			}
			r.Do(line)
		}
	default:
		queue(r, key, dead+queueLive, how)
	}
}

// TestDeadEntriesAreNotPassed checks that no command passes the tombstones of trimmed or
// deleted entries at the head of a queue. Each may pass only slightly more records than on
// a stream that never had other entries.
func TestDeadEntriesAreNotPassed(t *testing.T) {
	if testing.Short() {
		t.Skip("it deletes so many entries that most tombstones are compacted away")
	}
	const dead = 20_000
	// A stream with several chunks has more records than one with a single chunk.
	const slack = 2 * queueLive
	for _, how := range []string{"MAXLEN", "MAXLEN ~", "MINID", "XDEL", "one trim", "XACKDEL"} {
		t.Run(how, func(t *testing.T) {
			r := statetest.NewRig(t)
			deadQueue(r, "dead", dead, how)
			queue(r, "fresh", queueLive, "")
			if how == "XACKDEL" {
				r.Do("XGROUP CREATE fresh old 0")
			}
			last := fmt.Sprintf("%d-0", dead+queueLive)
			for _, line := range []string{
				"XRANGE %s - + COUNT 10", "XREVRANGE %s + - COUNT 10", "XREAD COUNT 10 STREAMS %s 0", "XLEN %s",
				"XINFO STREAM %s", "XINFO STREAM %s FULL", "OBJECT ENCODING %s", "MEMORY USAGE %s", "DUMP %s",
				"XGROUP CREATE %s g 0", "XREADGROUP GROUP g c COUNT 10 STREAMS %s >", "XREADGROUP GROUP g c COUNT 10 STREAMS %s 0",
				"XPENDING %s g", "XPENDING %s g - + 10", "XPENDING %s g IDLE 0 - + 10 c", "XINFO GROUPS %s", "XINFO CONSUMERS %s g",
				"XAUTOCLAIM %s g d 0 0 COUNT 10", "XREADGROUP GROUP g c COUNT 10 CLAIM 0 STREAMS %s >",
				"COPY %s copy REPLACE", "XADD %s 1000000-0 f v", "XTRIM %s MAXLEN ~ 90", "XTRIM %s MAXLEN 80", "XDEL %s " + last,
				"XGROUP DESTROY %s g", "RENAME %[1]s {%[1]s}other",
			} {
				fresh, got := r.Passed(fmt.Sprintf(line, "fresh")), r.Passed(fmt.Sprintf(line, "dead"))
				if got > fresh+slack {
					t.Errorf("%s passes %d records, %d of a fresh stream", line, got, fresh)
				}
			}
		})
	}
}

// TestRemovalPassesNoDeadRecords removes small hashes and sorted sets that once had many elements, and the last
// of many idempotent IDs.
func TestRemovalPassesNoDeadRecords(t *testing.T) {
	const dead, few = 3000, 50
	r := statetest.NewRig(t)
	for i := range dead {
		r.Do(fmt.Sprintf("HSET jobs %d x", i))
		r.Do(fmt.Sprintf("ZADD queue %d %d", i, i))
		r.Do(fmt.Sprintf("XADD s IDMP p %d * f v", i))
		if i > 3 {
			r.Do(fmt.Sprintf("HDEL jobs %d", i))
			r.Do(fmt.Sprintf("ZREM queue %d", i))
		}
	}
	r.NowMS += 1_000_000 // all idempotent IDs expire
	for line, most := range map[string]int{"DEL jobs": few, "DEL queue": few, "XADD s IDMP p new * f v": 500} {
		if n := r.Passed(line); n > most {
			t.Errorf("%s passes %d records", line, n)
		}
	}
	if got := r.Show("XINFO STREAM s"); !strings.Contains(got, `"iids-tracked", :1,`) {
		t.Error(got)
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}

// TestNameComesAndGoes creates and removes one name many times in one batch, as clients do with a
// lock or with a stream for replies. A round passes the records of the value that it removes, and
// none of the values before.
func TestNameComesAndGoes(t *testing.T) {
	const rounds = 1000
	for _, tc := range []struct {
		round  string // its commands
		passed int    // records that the iterators of a round may pass
	}{
		{"SET {t}n me NX PX 10000|DEL {t}n", 0},
		{"HSET {t}n a 1 b 2|DEL {t}n", 4},
		{"HSET {t}n a 1 b 2|HDEL {t}n a b", 4},
		{"ZADD {t}n 1 a 2 b|DEL {t}n", 8},
		{"XADD {t}n * f v|DEL {t}n", 4},
		{"XADD {t}n * f v|XGROUP CREATE {t}n g 0|XREADGROUP GROUP g c STREAMS {t}n >|XACK {t}n g ID|UNLINK {t}n", 16},
		{"XADD {t}n * f v|XGROUP CREATE {t}n g 0|XREADGROUP GROUP g c STREAMS {t}n >|SET {t}n v|DEL {t}n", 16},
		{"XADD {t}n * f v|RENAME {t}n {t}m", 4},
		{"XADD {t}n * f v|COPY {t}n {t}m REPLACE|DEL {t}n", 12},
	} {
		r := statetest.NewRig(t)
		b := r.DB.NewIndexedBatch()
		n := 0
		kv := statetest.CountedBatch{Batch: pebblekv.NewBatch(b), Passed: &n}
		for range rounds {
			for line := range strings.SplitSeq(tc.round, "|") {
				line = strings.ReplaceAll(line, "ID", fmt.Sprintf("%d-0", r.NowMS))
				v, _, err := r.State.Apply(kv, r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)})
				if err != nil || v[0].IsErr() || v[0].IsNull() {
					t.Fatalf("%s: %v, %v", line, v, err)
				}
			}
		}
		if err := r.State.Flush(kv); err != nil {
			t.Fatal(err)
		}
		if n > rounds*tc.passed {
			t.Errorf("%s: iterators passed %d records in %d rounds", tc.round, n, rounds)
		}
		if err := b.Commit(pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		if err := state.Check(r.Reader(), 0, 16383); err != nil {
			t.Errorf("%s: %v", tc.round, err)
		}
		if got := r.Show("EXISTS {t}n"); got != ":0" {
			t.Errorf("%s: EXISTS answers %s", tc.round, got)
		}
	}
}

// TestShortLivedGroups checks that a group which leaves nothing pending goes without a range tombstone.
func TestShortLivedGroups(t *testing.T) {
	r := statetest.NewRig(t)
	queue(r, "s", 3000, "")
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	kv := &lateBatch{Batch: pebblekv.NewBatch(b)}
	for range 20 {
		for _, line := range []string{
			"XGROUP CREATE s run 0", "XREADGROUP GROUP run a COUNT 2 STREAMS s >", "XREADGROUP GROUP run b COUNT 1 STREAMS s >",
			"XACK s run 1-0 2-0 3-0", "XGROUP DESTROY s run",
		} {
			v, _, err := r.State.Apply(kv, r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)})
			if err != nil || v[0].IsErr() {
				t.Fatalf("%s: %v, %v", line, v, err)
			}
		}
		if err := r.State.Flush(kv); err != nil {
			t.Fatal(err)
		}
	}
	if kv.ranges != 0 {
		t.Errorf("%d range tombstones", kv.ranges)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	if err := state.Check(r.Reader(), 0, 16383); err != nil {
		t.Error(err)
	}
}

// lateBatch is a batch that counts the look-ups after the first range tombstone.
type lateBatch struct {
	pebblekv.Batch
	ranges, late int
}

func (b *lateBatch) DeleteRange(lo, hi []byte) error {
	b.ranges++
	return b.Batch.DeleteRange(lo, hi)
}

func (b *lateBatch) Get(key []byte) ([]byte, bool, error) {
	b.late += min(b.ranges, 1)
	return b.Batch.Get(key)
}

func (b *lateBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	b.late += min(b.ranges, 1)
	return b.Batch.Iter(lo, hi)
}

// TestRangeTombstonesComeLast removes many large values in one batch, also in an EXEC and in one that
// is undone. Pebble sorts all range tombstones of a batch again for the first look-up after each, so
// 10,000 removals would take half a minute if they wrote them at once.
func TestRangeTombstonesComeLast(t *testing.T) {
	r := statetest.NewRig(t)
	fields := []string{"HSET", "h"}
	for i := range 600 {
		fields = append(fields, fmt.Sprint(i), "v")
	}
	r.Run(statetest.Argv(fields...))
	for i := range 20 {
		r.Do(fmt.Sprintf("COPY h h%d", i))
	}
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	batch := &lateBatch{Batch: pebblekv.NewBatch(b)}
	apply := func(refused bool, lines ...string) {
		t.Helper()
		if _, refusal, err := r.State.Apply(batch, r.NowMS, statetest.Commands(lines...)); err != nil || (refusal != nil) != refused {
			t.Fatalf("%v, %v", refusal, err)
		}
	}
	for i := range 10 {
		apply(false, fmt.Sprintf("DEL h%d", i))
		apply(false, fmt.Sprintf("HSET h%d a 1", i))
	}
	apply(false, "DEL h10 h11", "SET h12 v", "HGETALL h0")
	apply(true, append(slices.Repeat([]string{"XADD s * f " + strings.Repeat("v", 1000)}, 1000), append(slices.Repeat([]string{"XRANGE s - +"}, 100), "DEL h13")...)...)
	apply(true, append([]string{"DEL h13", "HSET h14 a 1"}, slices.Repeat([]string{"HGETALL h14"}, 70_000)...)...)
	apply(false, "EXISTS h13 h14")
	apply(false, slices.Repeat([]string{"XADD s * f v"}, 3000)...)
	for range 10 {
		apply(false, "XGROUP CREATE s g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS s >", "XGROUP DESTROY s g", "HGET h0 a")
	}
	if err := r.State.Flush(batch); err != nil {
		t.Fatal(err)
	}
	if batch.ranges != 13+30 || batch.late != 0 {
		t.Errorf("%d range tombstones, with %d look-ups after the first", batch.ranges, batch.late)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	if err := state.Check(r.Reader(), 0, 16383); err != nil {
		t.Error(err)
	}
	if got := r.Show("HLEN h0") + r.Show("HLEN h13"); got != ":1:600" {
		t.Errorf("h0 and h13 have %s fields", got)
	}
}

// TestProducersThatAlternate adds entries of two producers in turn, each of which keeps 10 idempotent IDs.
// The next XADD must not pass the tombstones of all IDs before.
func TestProducersThatAlternate(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XADD s * f v")
	r.Do("XCFGSET s IDMP-MAXSIZE 10")
	for i := range 2000 {
		r.Do(fmt.Sprintf("XADD s IDMP p%d i%d * f v", i%2, i))
	}
	if ops, v := r.WorksOn(statetest.Argv("XADD", "s", "IDMP", "p0", "new", "*", "f", "v")); v.IsErr() || ops > 200 {
		t.Errorf("%d operations, reply %v", ops, v)
	}
	r.Do("XADD s IDMP p0 new * f v")
	if err := state.Check(r.Reader(), 0, 16383); err != nil {
		t.Error(err)
	}
}

// Pebble would step over every version of the head of a removed name. So a write must not look it up.
func TestRemovedNameIsNotLookedUp(t *testing.T) {
	r := statetest.NewRig(t)
	lookups := func(name string) int {
		b := r.DB.NewIndexedBatch()
		defer b.Close()
		c := &statetest.OpsBatch{Batch: pebblekv.NewBatch(b)}
		if replies, _, err := r.State.Apply(c, r.NowMS, [][][]byte{statetest.Argv("DEL", name)}); err != nil || replies[0].Int != 0 {
			t.Fatalf("DEL %s: %v, %v", name, replies, err)
		}
		return c.Lookups
	}
	doAll(r, "RPUSH l a;LPOP l")
	if removed, unknown := lookups("l"), lookups("other"); removed != 0 || unknown == 0 {
		t.Errorf("%d look-ups for a removed name, and %d for an unknown one", removed, unknown)
	}
	doAll(r, "RPUSH l b")
	r.State.Reset()
	expect(r, "LPOP l", `"b"`)

	long := strings.Repeat("n", keyspace.MaxKeyLen-4)
	for i := range 16<<20/len(long) + 1 {
		r.Apply(statetest.Argv("SET", fmt.Sprint(long, i), "v"), statetest.Argv("DEL", fmt.Sprint(long, i)))
	}
	if lookups("l") == 0 {
		t.Error("the name is still remembered after 16 MiB of others")
	}
}
