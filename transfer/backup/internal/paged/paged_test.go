package paged

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newBatch(t *testing.T) pebblekv.Batch {
	db := must(pebble.Open("", &pebble.Options{FS: vfs.NewMem(), Logger: quiet{pebble.DefaultLogger}}))
	b := db.NewIndexedBatch()
	t.Cleanup(func() { b.Close(); db.Close() })
	return pebblekv.NewBatch(b)
}

// sourceOf answers with the page of eight keys around the end of a request.
func sourceOf(far kv.Reader) Source {
	return func(r Request) ([]*Page, error) {
		lo, hi := kv.SlotBounds(0, kv.Slots-1)
		for n := 8; n < keys; n += 8 {
			switch border := keyOf(n); {
			case r.Backward && bytes.Compare(border, r.Hi) < 0, !r.Backward && bytes.Compare(border, r.Lo) <= 0:
				lo = border
			default:
				hi = minKey(hi, border)
			}
		}
		it := must(far.Iter(lo, hi))
		defer it.Close()
		var piece []byte
		for ok := it.First(); ok; ok = it.Next() {
			piece = wire.AppendBytes(wire.AppendBytes(piece, it.Key()), it.Value())
		}
		p := must(NewPage(piece))
		p.Lo, p.Hi = lo, hi
		return []*Page{p}, nil
	}
}

const keys = 64

func keyOf(n int) []byte { return []byte{0, 1, byte(n)} }

// An overlay with a cache of two pages answers as a Pebble batch with the same keys does.
func TestLikePebble(t *testing.T) {
	for seed := range uint64(30) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		far, want := newBatch(t), newBatch(t)
		for range keys / 2 {
			key := keyOf(rnd.IntN(keys))
			must(0, far.Set(key, []byte("far")))
			must(0, want.Set(key, []byte("far")))
		}
		got := NewBatch(NewCache(sourceOf(far), 2*pageCost), newBatch(t))
		for step := range 100 {
			n, draws := rnd.IntN(keys), rnd.Uint64()
			if a, b := act(got, n, draws), act(want, n, draws); a != b {
				t.Fatalf("seed %d, step %d:\n%s\nwant\n%s", seed, step, a, b)
			}
		}
	}
}

// act makes one random write at a key, which it may undo, and describes some random reads.
func act(b kv.Batch, n int, seed uint64) (seen string) {
	rnd, mark := rand.New(rand.NewPCG(seed, 0)), b.Mark()
	switch rnd.IntN(5) {
	case 0:
		must(0, b.Delete(keyOf(n)))
	case 1:
		must(0, b.DeleteRange(keyOf(n), keyOf(n+1+rnd.IntN(4))))
	case 2:
		must(0, b.Set(keyOf(n), fmt.Append(nil, seed)))
	}
	if rnd.IntN(3) == 0 {
		must(0, b.Undo(mark))
	}
	seen = fmt.Sprintln(b.Get(keyOf(rnd.IntN(keys))))
	lo := rnd.IntN(keys)
	it := must(b.Iter(keyOf(lo), keyOf(lo+1+rnd.IntN(keys))))
	defer it.Close()
	must(0, b.Set(keyOf(rnd.IntN(keys)), []byte("later")))
	it.First()
	for range 30 {
		key := keyOf(rnd.IntN(keys))
		moves := []func() bool{it.First, it.Last, it.Next, it.Next, it.Next, it.Prev, it.Prev, func() bool { return it.SeekGE(key) }, func() bool { return it.SeekLT(key) }}
		move := rnd.IntN(len(moves))
		if seen += fmt.Sprint(" ", move, ":"); moves[move]() {
			seen += fmt.Sprintf("%x=%s", it.Key(), it.Value())
		}
	}
	return seen
}

func FuzzNewPage(f *testing.F) {
	f.Add([]byte("\x01a\x01b\x01c\x00"))
	f.Fuzz(func(t *testing.T, piece []byte) {
		p, err := NewPage(piece)
		for i := 0; err == nil && i < p.Len(); i++ {
			if key, _ := p.Record(i); p.search(key) != i {
				t.Errorf("record %d is not found", i)
			}
		}
	})
}

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}
