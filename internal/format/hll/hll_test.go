package hll

import (
	"bytes"
	"crypto/sha1"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"testing"
)

// numbers returns the elements from first to last.
func numbers(first, last int) (elements [][]byte) {
	for n := first; n <= last; n++ {
		elements = append(elements, []byte("element "+strconv.Itoa(n)))
	}
	return elements
}

func sketchOf(t testing.TB, elements [][]byte) *Sketch {
	s := New()
	if _, err := s.Add(elements); err != nil {
		t.Fatal(err)
	}
	return s
}

// The counts and the SHA-1 sums of the strings are those of Redis 8.6.3, after PFADD and PFCOUNT. All processors must give them.
func TestSameAsRedis(t *testing.T) {
	for _, tc := range []struct {
		elements int
		count    int64
		sum      string
	}{
		{0, 0, "6892f6e9ee148f17be8c469006bf9a299ecaeeea"},           // 18 bytes
		{1, 1, "bd8a89a44cc39761b56480627eb25a1d847a6390"},           // 21 bytes
		{100, 100, "f4ddf5fc5e26dc89a3ffe1ef26004a81f29fd34f"},       // 287 bytes
		{1600, 1600, "5554437d8ec98f2ddbdd59d44e45d7024b88e3ae"},     // 2867 bytes
		{1700, 1700, "fa77b2dc4e5f28a56c01f3ffd17ab340d7d40b32"},     // 12304 bytes
		{20000, 19988, "ed7b6b566b4fe16bdc99513db230972dfa317d95"},   // 12304 bytes
		{200000, 201129, "e7784a5baabc3175cf3995aaff063273e226060a"}, // 12304 bytes
	} {
		s := sketchOf(t, numbers(1, tc.elements))
		n, _, err := s.Count()
		if sum := fmt.Sprintf("%x", sha1.Sum(s.Bytes())); n != tc.count || sum != tc.sum || err != nil {
			t.Errorf("%d elements: count %d, sum %s, %v; want %d, %s", tc.elements, n, sum, err, tc.count, tc.sum)
		}
	}
}

// Ranks this high need forged strings. The counts are those of Redis 8.6.3 on amd64.
func TestEstimateOfHighRanks(t *testing.T) {
	for _, tc := range []struct {
		even, odd uint8
		want      int64
	}{
		{51, 40, 25981675153099444},
		{51, 0, 13268},
		{33, 47, 203028884617704},
		{51, 51, math.MinInt64},
		{63, 20, 24785312075},
		{50, 50, math.MinInt64},
	} {
		var all registers
		copy(all[:], bytes.Repeat([]byte{tc.even, tc.odd}, numRegisters/2))
		if got := all.estimate(); got != tc.want {
			t.Errorf("ranks %d and %d: %d, want %d", tc.even, tc.odd, got, tc.want)
		}
	}
}

func TestHighRankNeedsDense(t *testing.T) {
	s := sketchOf(t, numbers(1, 10))
	var want, got registers
	err := s.mergeInto(&want)
	want[7] = maxRunValue + 1
	_, raised := s.raise(7, want[7])
	if err = errors.Join(err, raised, s.mergeInto(&got)); err != nil || !s.isDense() || got != want {
		t.Errorf("dense %t, equal %t, %v", s.isDense(), got == want, err)
	}
}

// FuzzSketch uses any string as a sketch. A sound one must end with the registers that a plain array gets.
func FuzzSketch(f *testing.F) {
	for _, n := range []int{0, 3, 1500, 5000} {
		b := sketchOf(f, numbers(1, n)).Bytes()
		f.Add(b, []byte("abc"))
		f.Add(b[:len(b)-1], []byte("truncated"))
		f.Add(append(slices.Clone(b), "hello"...), []byte("too many registers"))
	}
	f.Add(append(New().Bytes()[:headerBytes], bytes.Repeat([]byte{0x80}, numRegisters)...), []byte("runs that can be joined"))
	f.Fuzz(func(t *testing.T, b, text []byte) {
		s, err := Open(slices.Clone(b))
		if err != nil {
			return
		}
		var u Union
		corrupt := u.Add(s)
		want := u.all
		var elements [][]byte
		for i := range min(len(text), 200) {
			elements = append(elements, text[i:])
			index, rank := locate(text[i:])
			want[index] = max(want[index], rank)
		}
		changed, added := s.Add(elements)
		_, _, counted := s.Count()
		var got registers
		switch err := errors.Join(added, counted, s.mergeInto(&got)); {
		case corrupt != nil:
			if !errors.Is(err, ErrCorrupt) {
				t.Fatalf("a corrupt sketch has become sound: %v", err)
			}
			return
		case err != nil, got != want, changed != (want != u.all):
			t.Fatalf("equal %t, changed %t, %v", got == want, changed, err)
		}
		merged, stored := New(), registers{}
		if err := errors.Join(u.Add(s), u.Store(merged), merged.mergeInto(&stored)); err != nil || stored != want {
			t.Fatalf("merged: equal %t, %v", stored == want, err)
		}
	})
}
