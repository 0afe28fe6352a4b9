package replybuf

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"millrace/resp"
)

type taker struct{ b *Buffer }

func (t *taker) Take(b *Buffer) { t.b = b }

type limit int

func (l limit) Allow(bytes, lent int) bool { return bytes+lent <= int(l) }

func TestClasses(t *testing.T) {
	lastClass, lastSize := 0, leastBytes
	for n := 1; n <= MostBytes; n += 1 + n/1000 {
		class, size := classOf(n)
		if size < n || size > max(leastBytes, n+n/stepsPerDoubling) {
			t.Fatalf("%d bytes get a buffer of %d", n, size)
		}
		if again, _ := classOf(size); again != class || (class == lastClass) != (size == lastSize) {
			t.Fatalf("the size %d has the classes %d and %d, after %d for %d", size, class, again, lastClass, lastSize)
		}
		lastClass, lastSize = class, size
	}
	if class, size := classOf(MostBytes); class != len(pools)-1 || size != MostBytes {
		t.Errorf("the last class is %d of %d, with %d bytes", class, len(pools), size)
	}
}

// fill returns a list of n times the letter, which has grown in several steps.
func fill(b *Builder, letter byte, n int) (list []byte) {
	for len(list) < n {
		step := min(n-len(list), 1+len(list)*3)
		list, _ = b.Grow(list, step, 0)
		list = append(list, bytes.Repeat([]byte{letter}, step)...)
	}
	return list
}

func TestEncodeEqualsResp(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var b Builder
	for range 2000 {
		size := func() int { return rng.IntN(1 << rng.IntN(18)) }
		key, proto := resp.Bulk(bytes.Repeat([]byte("k"), rng.IntN(2*headBytes))), 2+rng.IntN(2)
		first := resp.Encoded(7, fill(&b, 'a', size()))
		var v resp.Value
		switch rng.IntN(6) {
		case 0:
			v = first
		case 1:
			v = resp.Pairs(key, first)
		case 2:
			v = resp.Pairs(key, first, key, resp.Encoded(1, fill(&b, 'b', size())))
		case 3:
			v = resp.Array(first, key)
		case 4:
			v = resp.Raw(first.Str)
		case 5:
			v = resp.Bulk(first.Str)
		}
		want := resp.AppendValue(nil, v, proto)
		var tag taker
		got := b.Encode(&tag, v, proto)
		if len(want) > 0 {
			fill(&b, 'x', len(want)) // takes the buffers that were given back
			b.Reset()
		}
		if !bytes.Equal(got, want) {
			t.Fatalf("a reply of kind %v and %d bytes differs", v.Kind, len(want))
		}
		if tag.b == nil {
			continue
		}
		if _, ok := tag.b.Widen(got, FrameBytes); !ok || len(tag.b.bytes) > 2*len(got) {
			t.Fatalf("a reply of %d bytes has a buffer of %d; room for a frame: %t", len(got), len(tag.b.bytes), ok)
		}
		tag.b.Release()
	}
}

func TestListIsNotCopied(t *testing.T) {
	var b Builder
	list, _ := b.Grow(nil, 1<<20, 0)
	list = list[:1<<20]
	reply := b.Encode(nil, resp.Pairs(resp.BulkString("orders"), resp.Encoded(1000, list)), 3)
	if &reply[len(reply)-1] != &list[len(list)-1] {
		t.Error("the reply is a copy of its list")
	}
}

func TestHeldBufferIsNotReused(t *testing.T) {
	var b Builder
	var first, next taker
	reply := b.Encode(&first, resp.Raw(fill(&b, 'a', leastTaken)), 2)
	first.b.Hold()
	first.b.Release()
	for range 100 {
		b.Encode(&next, resp.Raw(fill(&b, 'b', leastTaken)), 2)
		next.b.Release()
	}
	if !bytes.Equal(reply, bytes.Repeat([]byte("a"), leastTaken)) {
		t.Error("a later reply has overwritten one that is held")
	}
}

func TestLimit(t *testing.T) {
	b := Builder{Limit: limit(100 << 10)}
	list, ok := b.Grow(nil, 10, 10<<20)
	if !ok || cap(list) > 100<<10 {
		t.Errorf("a likely size beyond the limit got %d bytes, %t", cap(list), ok)
	}
	if _, ok := b.Grow(list, 100<<10, 0); ok {
		t.Error("a need beyond the limit was met")
	}
}
