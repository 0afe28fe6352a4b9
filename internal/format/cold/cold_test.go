package cold_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"millrace/internal/base/wire"
	"millrace/internal/format/cold"
	"millrace/resp"
	"millrace/stream/streamid"
)

// sealed returns a stored block with these values under the IDs 7-0, 7-1, 8-0 and so on.
func sealed(t testing.TB, values ...[]byte) ([]byte, cold.Ref) {
	t.Helper()
	var b cold.Builder
	for i, v := range values {
		b.Add(streamid.ID{MS: 7 + uint64(i/2), Seq: uint64(i % 2)}, v)
	}
	stored, row, err := new(cold.Sealer).Seal(b.Finish())
	if err != nil {
		t.Fatal(err)
	}
	return stored, cold.Ref{Object: "c/o", Row: row}
}

func TestBlock(t *testing.T) {
	noise := make([]byte, 9000)
	if _, err := rand.NewChaCha8([32]byte{}).Read(noise); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		values     [][]byte
		compressed bool
	}{
		"noise": {[][]byte{noise[:4000], {}, noise[4000:]}, false},
		"text":  {[][]byte{bytes.Repeat([]byte("order "), 500), []byte("x"), []byte("y")}, true},
	} {
		stored, ref := sealed(t, tc.values...)
		if got := ref.Size < ref.Plain; got != tc.compressed {
			t.Errorf("%s: %d bytes are stored in %d", name, ref.Plain, ref.Size)
		}
		b, err := ref.Decode(stored)
		if err != nil || !reflect.DeepEqual(b.IDs, []streamid.ID{{MS: 7, Seq: 0}, {MS: 7, Seq: 1}, {MS: 8, Seq: 0}}) {
			t.Fatalf("%s: %v, %v", name, b, err)
		}
		for i, v := range tc.values {
			if !bytes.Equal(b.Values[i], v) {
				t.Errorf("%s: value %d differs", name, i)
			}
		}
		other := ref
		other.Last.Seq++
		flipped := bytes.Clone(stored)
		flipped[len(flipped)/2] ^= 1
		_, errOther := other.Decode(stored)
		_, errFlipped := ref.Decode(flipped)
		_, errCut := ref.Decode(stored[:len(stored)-1])
		for i, err := range []error{errOther, errFlipped, errCut} {
			if !errors.Is(err, cold.ErrDamaged) {
				t.Errorf("%s: damage %d: %v", name, i, err)
			}
		}
	}
}

func TestBuilderBounds(t *testing.T) {
	var b cold.Builder
	if !b.Fits(10 * cold.BlockBytes) {
		t.Error("an empty block refuses a large entry")
	}
	b.Add(streamid.ID{MS: 1}, make([]byte, 10))
	if !b.Fits(cold.BlockBytes-10) || b.Fits(cold.BlockBytes-9) {
		t.Error("the bound of bytes is wrong")
	}
	for b.Fits(0) {
		b.Add(streamid.ID{MS: 2, Seq: uint64(b.Len())}, nil)
	}
	if b.Len() != cold.BlockEntries {
		t.Errorf("a block takes %d entries", b.Len())
	}
}

func TestErrorReplies(t *testing.T) {
	v := resp.Err("ERR no")
	_, work := cold.ParseWork(v)
	_, begin := cold.ParseBegin(v)
	_, page := cold.ParsePage(v)
	_, commit := cold.ParseCommit(v)
	_, garbage := cold.ParseGarbage(v)
	_, segments := cold.ParseSegments(v)
	for i, err := range []error{work, begin, page, commit, garbage, segments} {
		if err == nil || err.Error() != "ERR no" {
			t.Errorf("parser %d: %v", i, err)
		}
	}
}

// FuzzDecode checks that no bytes make a decoder panic, and that a decoded record is encoded to an equal one.
func FuzzDecode(f *testing.F) {
	stored, ref := sealed(f, []byte("a"), []byte("b"))
	f.Add(stored)
	f.Add(ref.Append(nil))
	f.Add((&cold.Segment{Object: "c/o", BornMS: 5, Rows: []cold.Row{ref.Row}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if stored, row, err := new(cold.Sealer).Seal(b); err == nil && b[0] == 1 {
			if _, err := (cold.Ref{Row: row}).Decode(stored); err != nil {
				t.Fatal(err)
			}
		}
		if s, err := cold.DecodeSegment(b); err == nil {
			if again, err := cold.DecodeSegment(s.Append(nil)); err != nil || !reflect.DeepEqual(s, again) {
				t.Fatalf("%v, then %v, %v", s, again, err)
			}
		}
		r := wire.Reader{Rest: b}
		if ref := cold.ReadRef(&r); r.Done() && cold.ReadRef(&wire.Reader{Rest: ref.Append(nil)}) != ref {
			t.Fatalf("%v changes", ref)
		}
	})
}

// TestSealerTriesAgain seals text after noise. It stays plain for a few blocks, and is compressed from then on.
func TestSealerTriesAgain(t *testing.T) {
	noise := make([]byte, 9000)
	if _, err := rand.NewChaCha8([32]byte{}).Read(noise); err != nil {
		t.Fatal(err)
	}
	var s cold.Sealer
	for i := range 12 {
		var b cold.Builder
		if i == 0 {
			b.Add(streamid.ID{MS: 1}, noise)
		} else {
			b.Add(streamid.ID{MS: 1}, bytes.Repeat([]byte("order "), 500))
		}
		_, row, err := s.Seal(b.Finish())
		if compressed := row.Size < row.Plain; err != nil || compressed != (i >= 8) {
			t.Errorf("block %d: %d bytes are stored in %d, %v", i, row.Plain, row.Size, err)
		}
	}
}

func TestMissExpect(t *testing.T) {
	block := cold.Ref{Count: 100, Plain: 1000}
	for _, tc := range []struct {
		name           string
		behind         int
		entries, bytes int64
		want           int
	}{
		{"the page may fit into the block", 0, 100, 1 << 20, 0},
		{"it may begin with the last entry", 0, 250, 1 << 20, 3},
		{"it has come from the block before", 1, 250, 1 << 20, 2},
		{"its bytes end first", 0, 1 << 20, 1500, 2},
		{"it is longer than the known blocks", 0, 1 << 20, 1 << 20, 4},
	} {
		m := cold.Miss{Need: []cold.Ref{block}, Ahead: []cold.Ref{block, block, block, block}, Behind: tc.behind}
		if m.Expect(tc.entries, tc.bytes); m.Likely != tc.want {
			t.Errorf("%s: %d blocks, want %d", tc.name, m.Likely, tc.want)
		}
	}
}
