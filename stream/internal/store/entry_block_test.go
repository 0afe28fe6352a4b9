package store

import (
	"encoding/hex"
	"math"
	"reflect"
	"testing"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

var testBlock = Block{IDs: []streamid.ID{{MS: 300, Seq: 0}, {MS: 300, Seq: 1}, {MS: 302, Seq: 0}}, Values: [][]byte{{1, 1, 'a', 0}, {1, 0, 0}, {1, 0, 1, 'b'}}}

func TestBlockBytes(t *testing.T) {
	value := testBlock.append(nil)
	if got, want := hex.EncodeToString(value), "01016100"+"010000"+"01000162"+"ac020004"+"000103"+"020004"+"000a"; got != want {
		t.Errorf("the block is %s, not %s", got, want)
	}
	var b Block
	if err := b.Decode(streamid.ID{MS: 302, Seq: 0}, value); err != nil || !reflect.DeepEqual(b, testBlock) {
		t.Errorf("read back: %v, %v", b, err)
	}
	if b.Decode(streamid.ID{MS: 302, Seq: 1}, value) == nil {
		t.Error("a block under another key is read without an error")
	}
	for n := range value {
		if b.Decode(streamid.ID{MS: 302, Seq: 0}, value[:n]) == nil || b.Decode(streamid.ID{MS: 302, Seq: 0}, value[n+1:]) == nil {
			t.Errorf("a block that is cut at %d is read without an error", n)
		}
	}
}

func TestHeadWithBlocks(t *testing.T) {
	h := NewStreamHead([]byte("s"), &keyspace.Settings{})
	plain := h.Append(nil)
	h.Span, h.Garbage = blockSpan{ms: 1, seq: 2, from: streamid.ID{MS: 8, Seq: 9}, to: streamid.ID{MS: 10, Seq: 11}}, garbageHead{3, streamid.ID{MS: 4, Seq: 5}, streamid.ID{MS: 6, Seq: 7}}
	plain[1] += 128
	if got, want := hex.EncodeToString(h.Append(nil)), hex.EncodeToString(plain)+"010208090a0b"+"0304050607"; got != want {
		t.Errorf("the head is %s, not %s", got, want)
	}
}

func TestBlockSpan(t *testing.T) {
	for _, c := range []struct{ first, last, id, end streamid.ID }{
		{streamid.ID{MS: 5, Seq: 1}, streamid.ID{MS: 5, Seq: 4}, streamid.ID{MS: 9, Seq: 2}, streamid.ID{MS: 9, Seq: 5}},
		{streamid.ID{MS: 5, Seq: 1}, streamid.ID{MS: 5, Seq: 4}, streamid.ID{MS: 9, Seq: math.MaxUint64 - 1}, streamid.ID{MS: 9, Seq: math.MaxUint64}},
		{streamid.ID{MS: 5, Seq: 9}, streamid.ID{MS: 7, Seq: 0}, streamid.ID{MS: 5, Seq: 9}, streamid.ID{MS: 7, Seq: 0}},
		{streamid.ID{MS: 5, Seq: 9}, streamid.ID{MS: 7, Seq: 0}, streamid.ID{MS: 5, Seq: 8}, streamid.ID{MS: 5, Seq: 8}},
		{streamid.ID{MS: 5, Seq: 9}, streamid.ID{MS: 7, Seq: 0}, streamid.ID{MS: 9, Seq: 2}, streamid.ID{MS: 9, Seq: 2}},
		{streamid.ID{MS: 0, Seq: 1}, streamid.Max, streamid.ID{MS: 9, Seq: 2}, streamid.Max},
	} {
		var s blockSpan
		if s.include(c.first, c.last, streamid.ID{}); s.End(c.id) != c.end {
			t.Errorf("after a block from %v to %v, that of %v ends at %v, not %v", c.first, c.last, c.id, s.End(c.id), c.end)
		}
	}
}

// FuzzBlock reads arbitrary bytes as a block. One that can be read must be the same after it is written and read again.
func FuzzBlock(f *testing.F) {
	f.Add(testBlock.append(nil), uint64(302), uint64(0))
	f.Fuzz(func(t *testing.T, value []byte, ms, seq uint64) {
		var b, again Block
		if b.Decode(streamid.ID{MS: ms, Seq: seq}, value) != nil {
			return
		}
		if err := again.Decode(b.Last(), b.append(nil)); err != nil || !reflect.DeepEqual(b, again) {
			t.Errorf("%v is %v, %v after it was written", b, again, err)
		}
	})
}
