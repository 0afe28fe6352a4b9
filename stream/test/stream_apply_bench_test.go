package test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state/statetest"
)

// tally counts the calls that commands make to the key space, by kind.
type tally struct {
	pebblekv.Batch
	*counts
}

type counts struct{ gets, sets, deletes, iters int }

func (t tally) Get(key []byte) ([]byte, bool, error) {
	t.gets++
	return t.Batch.Get(key)
}

func (t tally) Set(key, value []byte) error {
	t.sets++
	return t.Batch.Set(key, value)
}

func (t tally) Delete(key []byte) error {
	t.deletes++
	return t.Batch.Delete(key)
}

func (t tally) DeleteRange(lo, hi []byte) error {
	t.deletes++
	return t.Batch.DeleteRange(lo, hi)
}

func (t tally) Iter(lo, hi []byte) (kv.Iterator, error) {
	t.iters++
	return t.Batch.Iter(lo, hi)
}

// record applies commands as one record, as a replica does, and adds its operations to c.
func record(r *statetest.Rig, c *counts, cmds [][][]byte) []resp.Value {
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	kv := tally{pebblekv.NewBatch(b), c}
	replies := make([]resp.Value, 0, len(cmds))
	one := make([][][]byte, 1)
	r.State.BeginRecord()
	for _, argv := range cmds {
		one[0] = argv
		reply, refusal, err := r.State.Apply(kv, r.NowMS, one)
		if err != nil || refusal != nil || reply[0].IsErr() {
			r.T.Fatalf("%s: %v, %v, %v", argv, reply, refusal, err)
		}
		replies = append(replies, reply[0])
	}
	if err := errors.Join(r.State.EndRecord(kv), r.State.Flush(kv)); err != nil {
		r.T.Fatal(err)
	}
	r.State.Touched()
	if err := b.Commit(pebble.NoSync); err != nil {
		r.T.Fatal(err)
	}
	r.State.Committed()
	return replies
}

// hotStreams is the number of streams that the commands of a record share.
const hotStreams = 16

// hotCommands are those that applications call all the time. Each is measured in records of
// one command for each stream, with the heads, groups and consumers of all streams in
// memory. before is applied to each stream before each measured record, and not measured.
var hotCommands = []struct {
	name   string
	before func(stream string, n int) []string
	line   func(stream string, n int) string // n is 1 in the first record, then 2 and so on
	most   counts                            // upper bounds for a record of hotStreams commands
}{
	{
		name: "XADD",
		line: func(s string, n int) string { return fmt.Sprintf("XADD %s %d-0 v %s", s, n, hotValue) },
		most: counts{sets: 33},
	}, {
		name:   "XREADGROUP-10",
		before: func(s string, n int) []string { return addTen(s, n) },
		line:   func(s string, _ int) string { return "XREADGROUP GROUP g c COUNT 10 STREAMS " + s + " >" },
		most:   counts{sets: 64},
	}, {
		name:   "XREADGROUP-1",
		before: func(s string, n int) []string { return []string{fmt.Sprintf("XADD %s %d-0 v %s", s, n, hotValue)} },
		line:   func(s string, _ int) string { return "XREADGROUP GROUP g c COUNT 1 STREAMS " + s + " >" },
		most:   counts{sets: 96},
	}, {
		name: "XACK-10",
		before: func(s string, n int) []string {
			return append(addTen(s, n), "XREADGROUP GROUP g c COUNT 10 STREAMS "+s+" >")
		},
		line: func(s string, n int) string { return "XACK " + s + " g" + statetest.IDList(10*n, 10, 1) },
		most: counts{sets: 48, deletes: 48},
	}, {
		name: "XACK-nothing",
		line: func(s string, _ int) string { return "XACK " + s + " g 1-1" },
	}, {
		name:   "XDEL",
		before: func(s string, n int) []string { return []string{fmt.Sprintf("XADD %s %d-0 v %s", s, n, hotValue)} },
		line:   func(s string, n int) string { return fmt.Sprintf("XDEL %s %d-0", s, n) },
		most:   counts{gets: 16, sets: 17, deletes: 16},
	},
}

var hotValue = strings.Repeat("x", 100)

// addTen returns the XADDs of the entries 10·n to 10·n+9.
func addTen(stream string, n int) (lines []string) {
	for i := range 10 {
		lines = append(lines, fmt.Sprintf("XADD %s %d-0 v %s", stream, 10*n+i, hotValue))
	}
	return lines
}

// hotRig returns a state with the streams of a hot command and their group g.
func hotRig(t testing.TB) (*statetest.Rig, []string) {
	r := nodeRig(t)
	streams := make([]string, hotStreams)
	for i := range streams {
		streams[i] = fmt.Sprintf("stream:%d", i)
		r.Do("XGROUP CREATE " + streams[i] + " g 0 MKSTREAM")
	}
	return r, streams
}

// hotRecord returns the commands that prepare record n of a hot command, and the record.
func hotRecord(i, n int, streams []string) (before, cmds [][][]byte) {
	h := hotCommands[i]
	for _, s := range streams {
		if h.before != nil {
			for _, line := range h.before(s, n) {
				before = append(before, statetest.Argv(strings.Fields(line)...))
			}
		}
		cmds = append(cmds, statetest.Argv(strings.Fields(h.line(s, n))...))
	}
	return before, cmds
}

// BenchmarkApply measures the work of a replica for each hot command, with its share of the
// commit, and counts the operations on the key space.
func BenchmarkApply(b *testing.B) {
	for i, h := range hotCommands {
		b.Run(h.name, func(b *testing.B) {
			r, streams := hotRig(b)
			var c, ignored counts
			b.ReportAllocs()
			b.ResetTimer()
			for n := 1; (n-1)*hotStreams < b.N; n++ {
				b.StopTimer()
				before, cmds := hotRecord(i, n, streams)
				if len(before) > 0 {
					record(r, &ignored, before)
				}
				cmds = cmds[:min(hotStreams, b.N-(n-1)*hotStreams)]
				b.StartTimer()
				record(r, &c, cmds)
			}
			c.report(b)
		})
	}
}

func (c counts) report(b *testing.B) {
	for unit, n := range map[string]int{"gets/op": c.gets, "sets/op": c.sets, "deletes/op": c.deletes, "iters/op": c.iters} {
		b.ReportMetric(float64(n)/float64(b.N), unit)
	}
}

// BenchmarkXRANGE reads 100 entries from random places of a stream, and writes the reply as
// a client would get it.
func BenchmarkXRANGE(b *testing.B) {
	const entries, count = 20_000, 100
	r := nodeRig(b)
	for at := 0; at < entries; at += 10 {
		var cmds [][][]byte
		for _, line := range addTen("s", at/10+1) {
			cmds = append(cmds, statetest.Argv(strings.Fields(line)...))
		}
		record(r, &counts{}, cmds)
	}
	var reads [][][]byte
	for i := range 64 {
		reads = append(reads, statetest.Argv("XRANGE", "s", fmt.Sprintf("%d-0", 10+i*997%(entries-count)), "+", "COUNT", fmt.Sprint(count)))
	}
	var c counts
	var reply []byte
	view := r.DB.NewIndexedBatch() // only for tally, which wraps batches
	defer view.Close()
	kv := tally{pebblekv.NewBatch(view), &c}
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		v, refusal, err := r.State.Read(kv, r.NowMS, reads[i%len(reads):i%len(reads)+1])
		if err != nil || refusal != nil || v[0].Int != count {
			b.Fatal(v, refusal, err)
		}
		reply = resp.AppendValue(reply[:0], v[0], 2)
		i++
	}
	c.report(b)
}

// TestHotCommands holds the operations of hot commands, so that a change that adds some has
// to say so here. Lower a bound when a change needs fewer.
func TestHotCommands(t *testing.T) {
	for i, h := range hotCommands {
		r, streams := hotRig(t)
		var c, ignored counts
		for n := range 3 { // the first records load the state into memory
			before, cmds := hotRecord(i, n+1, streams)
			if len(before) > 0 {
				record(r, &ignored, before)
			}
			c = counts{}
			record(r, &c, cmds)
		}
		got, most := []int{c.gets, c.sets, c.deletes, c.iters}, []int{h.most.gets, h.most.sets, h.most.deletes, h.most.iters}
		if slices.ContainsFunc([]int{0, 1, 2, 3}, func(k int) bool { return got[k] > most[k] }) {
			t.Errorf("%d times %s: %+v, at most %+v", hotStreams, h.name, c, h.most)
		}
	}
}
