package state

import (
	"maps"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/state/internal/collection"
)

// TestTypes checks that the dump tool and the decoder of metadata can tell all types apart.
func TestTypes(t *testing.T) {
	for i, a := range types {
		for _, b := range types[:i] {
			if a.Number == b.Number || a.Name == b.Name {
				t.Errorf("%s and %s have the same number or name", a.Name, b.Name)
			}
			storedAlike := a == &collection.Set && b == &collection.Hash
			if strings.ContainsAny(a.Kinds, b.Kinds) && !storedAlike {
				t.Errorf("%s has the kinds %q, and %s has %q: choose others", a.Name, a.Kinds, b.Name, b.Kinds)
			}
		}
	}
}

// TestReleasedLevelsGainNoCommand fails for a new command without the newest Level. A replica of an earlier release would halt at it.
func TestReleasedLevelsGainNoCommand(t *testing.T) {
	released := map[uint8]int{0: 165, level.Three: 74, level.Four: 22, level.Five: 14, level.Six: 8}
	found := make(map[uint8]int)
	for _, c := range all {
		for _, one := range append([]*keyspace.Command{c}, c.Subs...) {
			found[one.Level]++
		}
	}
	delete(found, level.Served.Max)
	if !maps.Equal(found, released) {
		t.Errorf("the released levels have %v commands, not %v: give a new command the Level %d", found, released, level.Served.Max)
	}
}
