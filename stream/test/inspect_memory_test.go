package test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// kept returns the number of bytes of all records of a name. It looks at every record of the
// state.
func kept(r *statetest.Rig, name string) int64 {
	r.T.Helper()
	it, err := r.DB.NewIter(nil)
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	head, records, err := keysOf(r.Reader(), []byte(name))
	if err != nil {
		r.T.Fatal(err)
	}
	size := 0
	for ok := it.First(); ok; ok = it.Next() {
		index := bytes.Equal(it.Key(), keyspace.IndexKey([]byte(name)))
		deadline := strings.HasPrefix(state.PrintKey(it.Key()), "deadline ") && bytes.HasSuffix(it.Key(), []byte(name))
		if bytes.Equal(it.Key(), head) || bytes.HasPrefix(it.Key(), records) || index || deadline {
			size += len(it.Key()) + len(it.Value())
		}
	}
	return int64(size)
}

// TestMemoryUsageIsExact compares MEMORY USAGE with the size of all records, after random
// commands.
func TestMemoryUsageIsExact(t *testing.T) {
	rapid.Check(t, func(p *rapid.T) {
		r := statetest.OpenRig(p)
		defer r.Close()
		for range rapid.IntRange(1, 60).Draw(p, "steps") {
			r.NowMS += 7
			r.Do(strings.ReplaceAll(streamLine(p), "NAME", "{t}s"))
		}
		v := r.Do("MEMORY USAGE {t}s SAMPLES 0")
		if v.IsNull() {
			return
		}
		if want := kept(r, "{t}s"); v.Int != want {
			p.Fatalf("MEMORY USAGE answers %d of %d bytes", v.Int, want)
		}
		// There are fewer records of each kind than samples. The result is still not exact,
		// because the estimate counts an owner for every pending entry.
		if sampled := r.Do("MEMORY USAGE {t}s SAMPLES 1000"); sampled.Int < v.Int || sampled.Int > v.Int+64*60 {
			p.Fatalf("sampled, it answers %d of %d bytes", sampled.Int, v.Int)
		}
	})
}

// TestMemoryUsageSampled compares estimates with the exact size of a stream whose entries are
// alike.
func TestMemoryUsageSampled(t *testing.T) {
	r := statetest.NewRig(t)
	for i := range 1000 {
		r.Run(statetest.Argv("XADD", "s", fmt.Sprint(1000+i), "field", strings.Repeat("x", 100)))
		r.Run(statetest.Argv("XADD", "s", "IDMP", "p", fmt.Sprint(1000+i), "*", "field", strings.Repeat("x", 100)))
	}
	for _, g := range []string{"g1", "g2", "g3"} {
		r.Do("XGROUP CREATE s " + g + " 0")
		for i := range 20 {
			r.Do(fmt.Sprintf("XREADGROUP GROUP %s consumer%02d COUNT 10 STREAMS s >", g, i))
		}
	}
	want := kept(r, "s")
	for _, samples := range []string{"", " SAMPLES 1", " SAMPLES 5", " SAMPLES 100", " SAMPLES 1000000"} {
		got := r.Do("MEMORY USAGE s" + samples).Int
		if got < want*95/100 || got > want*105/100 {
			t.Errorf("MEMORY USAGE s%s answers %d of %d bytes", samples, got, want)
		}
	}
}

// TestMemoryUsageIsBounded asks for the exact size of a stream that has too many records.
// Most of them are pending entries of the last group. They were released, so that each is in a
// run of its own.
func TestMemoryUsageIsBounded(t *testing.T) {
	const entries = 40_000
	r := statetest.NewRig(t)
	var add [][][]byte
	for i := range entries {
		add = append(add, statetest.Argv("XADD", "s", fmt.Sprint(i+1), "f", "v"))
	}
	for cmds := range slices.Chunk(add, 10_000) {
		r.Apply(cmds...)
	}
	for i := range 9 {
		r.Do(fmt.Sprintf("XGROUP CREATE s g%d 0", i))
	}
	if got := r.Do("MEMORY USAGE s SAMPLES 0"); got.Int != kept(r, "s") {
		t.Errorf("SAMPLES 0 answers %s of %d bytes", resp.Print(got, 2), kept(r, "s"))
	}
	r.ReadAll("g8", "s")
	if got := r.Do(fmt.Sprintf("XNACK s g8 FAIL IDS %d", entries) + statetest.IDList(1, entries, 1)); got.Int != entries {
		t.Errorf("XNACK answers %s", resp.Print(got, 2))
	}
	if got := r.Show("MEMORY USAGE s SAMPLES 0"); got != "-ERR The value has more than 100000 records, too many to count them all. Use SAMPLES above 0" {
		t.Errorf("SAMPLES 0 answers %s", got)
	}
	if got, want := r.Do("MEMORY USAGE s SAMPLES 10").Int, kept(r, "s"); got < want*95/100 || got > want*105/100 {
		t.Errorf("sampled, it answers %d of %d bytes", got, want)
	}
}
