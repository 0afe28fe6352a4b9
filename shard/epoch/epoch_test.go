package epoch

import (
	"reflect"
	"testing"
)

// logOf returns the list of a log that begins at index first, and has these terms. The author of each term is 1.
func logOf(first uint64, terms ...uint64) (l List) {
	for i, term := range terms {
		l.Append(Position{first + uint64(i), term}, 1)
	}
	return l
}

func TestAppend(t *testing.T) {
	l := logOf(1, 1, 2, 2, 4)
	l.Append(Position{3, 3}, 0)
	l.Append(Position{4, 3}, 9)
	if want := (List{[]Epoch{{1, 1, 1}, {2, 2, 1}, {3, 3, 9}}, 4}); !reflect.DeepEqual(l, want) {
		t.Errorf("after a replaced suffix: %v", l)
	}
	if l.Append(Position{9, 3}, 9); !reflect.DeepEqual(l, List{[]Epoch{{3, 9, 9}}, 9}) {
		t.Errorf("after a gap: %v", l)
	}
	for i := range uint64(2 * Max) {
		l.Append(Position{10 + i, 4 + i}, 0)
	}
	if len(l.Epochs) != Max || l.End() != (Position{9 + 2*Max, 3 + 2*Max}) {
		t.Errorf("%d epochs up to %v", len(l.Epochs), l.End())
	}
}

func TestFork(t *testing.T) {
	rival := logOf(1, 1, 2)
	rival.Append(Position{3, 3}, 2)
	for name, tc := range map[string]struct {
		a, b     List
		index    uint64
		sameTerm bool
	}{
		"a prefix":             {logOf(1, 1, 2, 2), logOf(1, 1, 2, 2, 2, 3), 0, false},
		"another term":         {logOf(1, 1, 2, 2, 2), logOf(1, 1, 2, 3, 3, 4), 3, false},
		"a truncated list":     {logOf(1, 1, 2, 2, 2), logOf(3, 2, 2, 3), 0, false},
		"a fork before a list": {logOf(1, 1, 2, 2, 2), logOf(4, 3, 3), 4, false},
		"no common index":      {logOf(1, 1, 2), logOf(7, 3), 0, false},
		"two authors":          {logOf(1, 1, 2, 3, 3), rival, 3, true},
		"an unknown author":    {logOf(1, 1, 2), List{[]Epoch{{2, 2, 0}}, 2}, 0, false},
	} {
		for _, pair := range [][2]List{{tc.a, tc.b}, {tc.b, tc.a}} {
			if index, sameTerm := pair[0].Fork(pair[1]); index != tc.index || sameTerm != tc.sameTerm {
				t.Errorf("%s: got %d, %v", name, index, sameTerm)
			}
		}
	}
}

func TestLacks(t *testing.T) {
	l := logOf(5, 2, 2, 4)
	for p, want := range map[Position]bool{
		{6, 2}: false, {7, 4}: false, {7, 2}: true, {8, 4}: true,
		{3, 1}: false, {3, 2}: false, // before the list, where it may be
		{3, 3}: true, // terms never fall
	} {
		if got := l.Lacks(p); got != want {
			t.Errorf("%v: got %v", p, got)
		}
	}
}

func TestDecode(t *testing.T) {
	b := logOf(1, 1, 2, 2, 4, 5).Encode(4)
	for end, want := range map[Position]List{
		{4, 4}: logOf(1, 1, 2, 2, 4),
		{3, 2}: logOf(1, 1, 2, 2),          // a crash came between the list and the marker
		{6, 4}: logOf(1, 1, 2, 2, 4, 4, 4), // an older version has moved the marker
		{9, 7}: {[]Epoch{{7, 9, 0}}, 9},    // and has seen later terms
	} {
		if got, err := Decode(b, end); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("up to %v: %v, %v", end, got, err)
		}
	}
	if _, err := Decode(b[:len(b)-1], Position{4, 4}); err == nil {
		t.Error("a cut list is accepted")
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(logOf(1, 1, 2, 2, 4).Encode(4), uint64(4), uint64(4))
	f.Fuzz(func(t *testing.T, b []byte, index, term uint64) {
		end := Position{index, term}
		l, err := Decode(b, end)
		if err != nil {
			return
		}
		if again, err := Decode(l.Encode(index), end); err != nil || l.End() != end || again.End() != end || len(again.Epochs) != len(l.Epochs) {
			t.Fatalf("%v became %v, %v", l, again, err)
		}
	})
}
