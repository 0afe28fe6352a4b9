package admin

import "testing"

func TestUncountedPartitionsAreAGap(t *testing.T) {
	for _, n := range []int32{0, 1} {
		streams := Listing[Stream]{Rows: []Stream{{}, {Partitions: 4, Uncounted: n}}}
		groups := Listing[Group]{Rows: []Group{{}, {Partitions: 4, Uncounted: n}}}
		if (streams.Gaps() != "") != (n > 0) || groups.Gaps() != streams.Gaps() {
			t.Errorf("with %d uncounted partitions, the gaps are %q and %q", n, streams.Gaps(), groups.Gaps())
		}
	}
}
