package backup

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/transfer/backup/internal/paged"
)

// From each source, a few keys cost a small part of the state, and all keys cost it once.
func TestVisitKeysReadsWhatIsWanted(t *testing.T) {
	t.Parallel()
	const streamCount, entries = 400, 2
	source, c := startNode(t)
	times(c, streamCount*entries/2, entries, 60_000, "XADD s# * f @")
	times(c, streamCount*entries/2, entries, 60_000, "XADD {one-slot}# * f @")
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	pieces := must(r.create(t.Context(), source, func(b *run) { b.layered = false }))
	spans, size := createNext(t, r, source), pieces.Bytes
	var read int64
	r.Progress = func(done, _ int64) { read = done }
	visit := func(p *Point, sel Selection) (found int) {
		must(0, r.VisitKeys(t.Context(), p, sel, func(view kv.Reader, shard *state.State, name []byte) error {
			return shard.ExportKey(view, 0, name, false, func(k *rdb.Key, _ *protocol.Partitioning) error {
				for chunk := range k.Chunks {
					found += len(chunk.Entries)
				}
				return nil
			})
		}))
		return found / entries
	}
	prefix := func(text string) func([]byte) bool {
		return func(name []byte) bool { return bytes.HasPrefix(name, []byte(text)) }
	}
	for i, tc := range []struct {
		sel                 Selection
		keys                int
		live, spans, pieces int64 // the most bytes
	}{
		{Selection{Wanted: prefix("s177"), Names: [][]byte{[]byte("s177")}}, 1, 400_000, size / 2, size / 4},
		{Selection{Wanted: prefix("s17")}, 11, 3_000_000, size, 2 * size},
		{Selection{Wanted: prefix("{one-slot}177"), Slots: []uint16{kv.Slot([]byte("one-slot"))}}, 1, 500_000, size * 2 / 3, size / 3},
		{Selection{Wanted: prefix("none")}, 0, 300_000, size / 3, 2 * size},
		{Selection{Wanted: prefix(""), Most: true}, streamCount, size + size/10, size + size/10, size + size/2},
	} {
		check := func(from string, p *Point, most int64) {
			if keys := visit(p, tc.sel); keys != tc.keys || read > most {
				t.Errorf("case %d, %s: %d keys for %d of %d bytes", i, from, keys, read, size)
			}
		}
		check("spans", spans.point(), tc.spans)
		check("pieces", pieces.point(), tc.pieces)
		must(0, r.Present(t.Context(), source, func(_ context.Context, p *Point) error {
			check("live", p, tc.live)
			return nil
		}))
	}
}

// The records of an archive give the same state on fetched pages as on a rebuilt database, with the keys that they create.
func TestFetchedStateIsTheRebuiltOne(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	for i := range 5 {
		times(c, 100, 100, 5000, fmt.Sprint("XADD s", i, " * f @"))
		times(c, 100, 100, 100, fmt.Sprint("RPUSH l", i, " @"))
		do(c, fmt.Sprint("XGROUP CREATE s", i, " g 0"))
	}
	a := startArchive(t, must(Init(t.Context(), directory(t.TempDir()), nil)), source)
	a.reach(add(c, "first"))
	for _, line := range []string{
		"XTRIM s0 MAXLEN 10", "DEL s1", "XREADGROUP GROUP g ann COUNT 30 STREAMS s2 >", "XAUTOCLAIM s2 g bob 0 0", "XADD s3 MAXLEN 90 * f v",
		"LPOP l0 50", "RPOP l1 50", "LTRIM l2 10 20", "SET new v",
	} {
		do(c, line)
	}
	at := add(c, "first")
	a.reach(at)
	p := must(a.Find(t.Context(), at.Format(time.RFC3339Nano)))
	var rebuilt, fetched []byte
	must(0, a.Visit(t.Context(), p, digest(&rebuilt)))
	must(0, a.withState(t.Context(), p, func(s *lazyState) error {
		for _, shard := range s.shards {
			must(0, digest(&fetched)(s.view, shard.First, shard.Last))
		}
		return nil
	}))
	if !bytes.Equal(rebuilt, fetched) {
		t.Error("the states differ")
	}
	var names []string
	sel := Selection{Wanted: func(name []byte) bool { return string(name) == "new" || string(name) == "s1" }}
	must(0, a.VisitKeys(t.Context(), p, sel, func(_ kv.Reader, _ *state.State, name []byte) error {
		names = append(names, string(name))
		return nil
	}))
	if fmt.Sprint(names) != "[new]" {
		t.Errorf("the keys are %q", names)
	}
}

// Reads that jump about, with no room in memory, cost the repository a bounded number of passes, and still find each key.
func TestScatteredReads(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 300, 100, 10_000, "RPUSH {b}# @")
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	p := createNext(t, r, source).point()
	var keys [][]byte
	lo, hi := kv.SlotBounds(0, kv.Slots-1)
	var read int64
	must(0, r.withState(t.Context(), p, func(s *lazyState) error {
		return scan(s.view, keyRange{lo, hi}, func(key, _ []byte) error {
			keys = append(keys, bytes.Clone(key))
			return nil
		})
	}))
	r.Progress = func(done, _ int64) { read = done }
	must(0, r.withState(t.Context(), p, func(s *lazyState) error {
		for _, i := range rand.Perm(len(keys) - 1) {
			cache := paged.NewCache(func(r paged.Request) ([]*paged.Page, error) { return s.fetch(t.Context(), r) }, 0)
			it := must(paged.Overlay{Cache: cache, Local: pebblekv.Reader{R: s.db}}.Iter(lo, hi))
			if !it.SeekLT(keys[i+1]) || !bytes.Equal(it.Key(), keys[i]) || !it.Next() || !bytes.Equal(it.Key(), keys[i+1]) {
				t.Errorf("key %d or the next one is %x, %v", i, it.Key(), it.Error())
			}
			it.Close()
		}
		return nil
	}))
	if len(keys) < 300 || read > maxReads*p.Backup.Bytes {
		t.Errorf("%d keys for %d of %d bytes", len(keys), read, p.Backup.Bytes)
	}
}

// An interrupt ends a check in the middle of a shard.
func TestCheckEndsWithItsContext(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	add(c, "b")
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err := r.Visit(ctx, createNext(t, r, source).point(), func(view kv.Reader, first, last uint16) error {
		interrupt()
		lo, hi := kv.SlotBounds(first, last)
		return scan(view, keyRange{lo, hi}, func(_, _ []byte) error { return nil })
	})
	if err == nil {
		t.Error("the scan has gone on")
	}
}

// The records of an archive jump about, and still read no span twice.
func TestReplayReadsSpansOnce(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	times(c, 400, 10, 60_000, "HSET b f% @")
	a := startArchive(t, must(Init(t.Context(), directory(t.TempDir()), nil)), source)
	a.reach(add(c, "first"))
	times(c, 400, 100, 2, "HSET b f% @")
	a.reach(add(c, "first"))
	r := must(Open(t.Context(), a.store))
	p := must(r.Find(t.Context(), "latest"))
	var read int64
	r.Progress = func(done, _ int64) { read = done }
	must(0, r.withState(t.Context(), p, func(*lazyState) error { return nil }))
	if read < p.Backup.Bytes/2 || read > p.Backup.Bytes {
		t.Errorf("%d of %d bytes were read", read, p.Backup.Bytes)
	}
}
