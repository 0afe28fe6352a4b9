package migrate

import (
	"bytes"
	"slices"
	"testing"

	"millrace/internal/kv"
)

// A selection narrows the search as far as the pattern allows, and never loses a key that matches.
func TestSelection(t *testing.T) {
	keys := []string{"a", "ab", "a*", "{t}a", "{}a", "{}{t}", "x{t}b", "{millrace-db-3}a", "{millrace-db-3}{t}a", "{millrace-db-4}ab"}
	for pattern, want := range map[Pattern][2]int{
		"a": {16, 0}, `a\*`: {16, 0}, "{millrace-db-3}a": {1, 0}, "{millrace-db-3}*": {0, 1}, "{t}*": {0, 16}, "x{t}?": {0, 16},
		"*": {}, "a*": {}, "{t*": {}, "{}*": {}, "{[t]}a": {},
	} {
		sel, matches := pattern.selection(), 0
		if got := [2]int{len(sel.Names), len(sel.Slots)}; got != want {
			t.Errorf("%s: %v names and slots, want %v", pattern, got, want)
		}
		for _, key := range keys {
			name := []byte(key)
			if !sel.Wanted(name) {
				continue
			}
			matches++
			named := slices.ContainsFunc(sel.Names, func(n []byte) bool { return bytes.Equal(n, name) })
			if want != [2]int{} && !named && !slices.Contains(sel.Slots, kv.Slot(name)) {
				t.Errorf("%s loses %s", pattern, key)
			}
		}
		if matches == 0 {
			t.Errorf("%s matches nothing", pattern)
		}
	}
}
