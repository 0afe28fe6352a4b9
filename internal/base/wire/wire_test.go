package wire

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"
)

// fields has one value of each kind.
type fields struct {
	u8                  uint8
	u16                 uint16
	u32                 uint32
	u64, uvarint        uint64
	varint              int64
	yes                 bool
	text, b8, b16, last string
}

func (f fields) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(append(b, f.u8), f.u16), f.u32)
	b = binary.AppendVarint(binary.AppendUvarint(binary.BigEndian.AppendUint64(b, f.u64), f.uvarint), f.varint)
	b = AppendBytes(AppendBool(b, f.yes), f.text)
	b = append(append(b, byte(len(f.b8))), f.b8...)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(f.b16))), f.b16...)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(f.last))), f.last...)
}

func read(r *Reader) fields {
	return fields{
		r.U8(), r.U16(), r.U32(), r.U64(), r.Uvarint(), r.Varint(), r.Bool(),
		string(r.Bytes()), string(r.Bytes8()), string(r.Bytes16()), string(r.Bytes32()),
	}
}

// FuzzRoundTrip reads back what was written, and refuses the same bytes with one more or any fewer.
func FuzzRoundTrip(f *testing.F) {
	f.Add(uint64(0), int64(0), "")
	f.Add(uint64(math.MaxUint64), int64(math.MinInt64), "text")
	f.Add(uint64(0x0102030405060708), int64(math.MaxInt64), "\x00\xff")
	f.Fuzz(func(t *testing.T, u uint64, i int64, s string) {
		s = s[:min(len(s), 255)]
		want := fields{uint8(u), uint16(u), uint32(u), u, u, i, i < 0, s, s, s, s}
		b := want.append(nil)
		r := Reader{Rest: b}
		if got := read(&r); got != want || !r.Done() {
			t.Fatalf("got %+v and %+v, want %+v", got, r, want)
		}
		for n := range b {
			r = Reader{Rest: b[:n]}
			if read(&r); !r.Bad {
				t.Fatalf("%d of %d bytes are accepted", n, len(b))
			}
		}
		r = Reader{Rest: append(b, 0)}
		if read(&r); r.Bad || r.Done() {
			t.Fatalf("with a byte too many: %+v", r)
		}
	})
}

// FuzzReader reads arbitrary bytes. Varints must be those of encoding/binary, and nothing is read after a failure.
func FuzzReader(f *testing.F) {
	f.Add(fields{text: "a"}.append(nil))
	f.Add([]byte{0x80, 0})
	f.Add(bytes.Repeat([]byte{0xff}, 40))
	f.Add(append(make([]byte, 17), 2, 0, 0, 0, 0, 0, 0, 0, 0))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := Reader{Rest: b}
		want, n := binary.Varint(b)
		if got := r.Varint(); got != want || r.Bad != (n <= 0) || n > 0 && len(r.Rest) != len(b)-n {
			t.Errorf("got %d and %+v, want %d from %d bytes", got, r, want, n)
		}
		r = Reader{Rest: b}
		if got := read(&r); r.Done() && len(got.append(nil)) > len(b) {
			t.Errorf("%+v is more than its bytes can hold", got)
		}
		if r.Bad && (read(&r) != fields{} || !r.Bad) {
			t.Errorf("a field was read after a failure")
		}
	})
}

func TestEdges(t *testing.T) {
	r := Reader{Rest: []byte{0, 0, 1, 'a', 2, 7}}
	if empty, none := r.Bytes(), r.Bytes8(); empty == nil || none != nil {
		t.Errorf("empty bytes are %#v and %#v", empty, none)
	}
	if b := r.Bytes(); cap(b) != 1 {
		t.Errorf("an append to %q would change the input", b)
	}
	if r.Bool() || !r.Bad || r.U8() != 0 {
		t.Errorf("2 is taken for a bool: %+v", r)
	}
}
