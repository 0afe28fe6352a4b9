package streams

import (
	"encoding/hex"
	"math"
	"reflect"
	"testing"

	"millrace/internal/keyspace"
)

var testBlock = block{ids: []ID{{300, 0}, {300, 1}, {302, 0}}, values: [][]byte{{1, 1, 'a', 0}, {1, 0, 0}, {1, 0, 1, 'b'}}}

func TestBlockBytes(t *testing.T) {
	value := testBlock.append(nil)
	if got, want := hex.EncodeToString(value), "01016100"+"010000"+"01000162"+"ac020004"+"000103"+"020004"+"000a"; got != want {
		t.Errorf("the block is %s, not %s", got, want)
	}
	var b block
	if err := b.decode(ID{302, 0}, value); err != nil || !reflect.DeepEqual(b, testBlock) {
		t.Errorf("read back: %v, %v", b, err)
	}
	if b.decode(ID{302, 1}, value) == nil {
		t.Error("a block under another key is read without an error")
	}
	for n := range value {
		if b.decode(ID{302, 0}, value[:n]) == nil || b.decode(ID{302, 0}, value[n+1:]) == nil {
			t.Errorf("a block that is cut at %d is read without an error", n)
		}
	}
}

func TestHeadWithBlocks(t *testing.T) {
	h := newStreamHead([]byte("s"), &keyspace.Settings{})
	plain := h.Append(nil)
	h.span, h.garbage = blockSpan{ms: 1, seq: 2, from: ID{8, 9}, to: ID{10, 11}}, garbageHead{3, ID{4, 5}, ID{6, 7}}
	plain[1] += 128
	if got, want := hex.EncodeToString(h.Append(nil)), hex.EncodeToString(plain)+"010208090a0b"+"0304050607"; got != want {
		t.Errorf("the head is %s, not %s", got, want)
	}
}

func TestBlockSpan(t *testing.T) {
	for _, c := range []struct{ first, last, id, end ID }{
		{ID{5, 1}, ID{5, 4}, ID{9, 2}, ID{9, 5}},
		{ID{5, 1}, ID{5, 4}, ID{9, math.MaxUint64 - 1}, ID{9, math.MaxUint64}},
		{ID{5, 9}, ID{7, 0}, ID{5, 9}, ID{7, 0}},
		{ID{5, 9}, ID{7, 0}, ID{5, 8}, ID{5, 8}},
		{ID{5, 9}, ID{7, 0}, ID{9, 2}, ID{9, 2}},
		{ID{0, 1}, MaxID, ID{9, 2}, MaxID},
	} {
		var s blockSpan
		if s.include(c.first, c.last, ID{}); s.end(c.id) != c.end {
			t.Errorf("after a block from %v to %v, that of %v ends at %v, not %v", c.first, c.last, c.id, s.end(c.id), c.end)
		}
	}
}

// FuzzBlock reads arbitrary bytes as a block. One that can be read must be the same after it is written and read again.
func FuzzBlock(f *testing.F) {
	f.Add(testBlock.append(nil), uint64(302), uint64(0))
	f.Fuzz(func(t *testing.T, value []byte, ms, seq uint64) {
		var b, again block
		if b.decode(ID{ms, seq}, value) != nil {
			return
		}
		if err := again.decode(b.last(), b.append(nil)); err != nil || !reflect.DeepEqual(b, again) {
			t.Errorf("%v is %v, %v after it was written", b, again, err)
		}
	})
}
