package released

import (
	"slices"
	"testing"
)

// Packing loses no name and invents none, so a recorded list guards exactly the names of its release.
func TestPack(t *testing.T) {
	for _, kind := range []string{"flag", "json", "metric", "route"} {
		want := slices.Sorted(slices.Values(Lines(t, kind)))
		var got []string
		for _, line := range pack(want) {
			got = append(got, unpack(line)...)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%d names of the kind %s come back as %d others", len(want), kind, len(got))
		}
	}
}
