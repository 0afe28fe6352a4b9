package seglog

import (
	"bytes"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The index of a long log grows with its segments and not with its records, also after a start.
func TestIndexIsSmall(t *testing.T) {
	const shards, records = 3, 5000
	fs := vfs.NewMem()
	l := mustOpen(t, fs)
	for i := range uint64(records) {
		for shard := range uint32(shards) {
			l.add(shard, i+1, record(shard, i+1, 0, 10))
		}
	}
	l.Sync()
	for range 2 {
		if runs, segments := len(l.index.shards[0]), len(l.files.list()); runs > segments || segments < 10 {
			t.Errorf("%d runs in %d segments", runs, segments)
		}
		if cached := l.index.extents.cached; cached > 0 {
			t.Errorf("%d extents are cached before any read", cached)
		}
		half, whole := l.Bytes(1, records/2+1, math.MaxUint64), l.Bytes(1, 0, math.MaxUint64)
		if whole < records*(headerLen+10) || half < whole*45/100 || half > whole*55/100 {
			t.Errorf("%d bytes, %d in the second half", whole, half)
		}
		check(t, l.close())
		l = mustOpen(t, fs)
	}
	check(t, l.close())
}

// Whatever is appended, replaced, deleted and tidied, the log has the records of a map, and counts their bytes.
func TestIndexAgreesWithMap(t *testing.T) {
	const shards, indexes = 2, 300
	type key struct {
		shard uint32
		index uint64
	}
	rng, fs, want := rand.New(rand.NewPCG(1, 2)), vfs.NewMem(), map[key][]byte{}
	l := mustOpen(t, fs)
	for step := range 300 {
		shard, lo := rng.Uint32N(shards), 1+rng.Uint64N(indexes)
		hi := min(lo+rng.Uint64N(40), indexes)
		switch rng.IntN(10) {
		case 0:
			check(t, l.close())
			l = mustOpen(t, fs)
		case 1:
			l.tidyAfter(settleTime)
		case 2, 3:
			l.delete(shard, lo, hi, pebble.Sync)
			for i := lo; i <= hi; i++ {
				delete(want, key{shard, i})
			}
		default:
			for i := lo; i <= hi; i++ {
				want[key{shard, i}] = record(shard, i, step, rng.IntN(200))
				l.add(shard, i, want[key{shard, i}])
			}
			l.Sync()
		}
		var live int64
		for i := range uint64(shards * indexes) {
			k := key{uint32(i % shards), 1 + i/shards}
			got, err := l.Read(k.shard, k.index)
			if err != nil || !bytes.Equal(got, want[k]) || l.RecordBytes(k.shard, k.index) != int64(len(got)) {
				t.Fatalf("step %d: %v is %q, want %q; %v", step, k, got, want[k], err)
			}
			if got != nil {
				live += int64(headerLen + len(got))
			}
		}
		for _, n := range l.index.liveBytes() {
			live -= n
		}
		if live != 0 {
			t.Fatalf("step %d: the count of live bytes is off by %d", step, live)
		}
	}
	check(t, l.close())
}
