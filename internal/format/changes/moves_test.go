package changes

import (
	"slices"
	"testing"
)

func TestMovesKnowWhatTheyLack(t *testing.T) {
	var m Moves
	want := func(after uint64, complete bool, names ...string) {
		t.Helper()
		if got, ok := m.After(after); ok != complete || ok && !slices.Equal(got, names) {
			t.Errorf("After(%d) = %.20q, %v", after, got, ok)
		}
	}
	want(5, false)
	m.Begin(5)
	m.Add(6, []byte("a"))
	m.Begin(6)
	m.Add(7, []byte("b"))
	want(4, false)
	want(5, true, "a", "b")
	want(6, true, "b")
	m.Add(8, make([]byte, maxMoveBytes))
	m.Add(9, []byte("c"))
	want(7, false)
	want(8, true, "c")
	m.Lose()
	want(8, false)
}
