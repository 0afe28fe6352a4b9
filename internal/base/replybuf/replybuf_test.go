package replybuf

import (
	"bytes"
	"testing"

	"millrace/internal/base/sizes"
	"millrace/resp"
)

type taker struct{ b *Buffer }

func (t *taker) Take(b *Buffer) { t.b = b }

func TestSizes(t *testing.T) {
	for n, want := range map[int]int{0: 0, step - 1: 0, step: step, step + 1: 2 * step, sizes.Burst: sizes.Burst, sizes.Burst + 1: 0} {
		var tag taker
		reply, got := bytes.Repeat([]byte("x"), n), 0
		if !bytes.Equal(Clone(&tag, reply), reply) || !bytes.Equal(Clone(nil, reply), reply) {
			t.Errorf("the copy of %d bytes differs", n)
		}
		if tag.b != nil {
			got = cap(tag.b.room)
			tag.b.Release()
		}
		if got != want {
			t.Errorf("%d bytes got a buffer of %d, want %d", n, got, want)
		}
		for _, v := range []resp.Value{resp.Bulk(reply), resp.Raw(reply), resp.Encoded(1, reply)} {
			if !bytes.Equal(Encode(&tag, v, 2), resp.Encode(v, 2)) {
				t.Errorf("the encoding of %d bytes of kind %v differs", n, v.Kind)
			}
		}
	}
}

func TestHeldBufferIsNotReused(t *testing.T) {
	var first, next taker
	want := bytes.Repeat([]byte("a"), step)
	reply := Clone(&first, want)
	first.b.Hold()
	first.b.Release()
	for range 100 {
		Clone(&next, bytes.Repeat([]byte("b"), step))
		next.b.Release()
	}
	if !bytes.Equal(reply, want) {
		t.Error("a later reply has overwritten one that is held")
	}
}
