package admin

import (
	"testing"
)

// A trim of a converted stream takes all entries of the origin as soon as it takes one from a partition.
func TestTrimPreviewOfAConvertedStream(t *testing.T) {
	listed := &Partitioning{Count: 2, Cut: "9-0", Partitions: []Partition{{Entries: 30}, {Entries: 10}}, Origin: &Partition{Entries: 100}}
	unlisted := &Partitioning{Count: 2, Cut: "9-0"} // for a user without XPART INFO
	for _, tc := range []struct {
		p    *Partitioning
		keep int64
		want string
	}{
		{listed, 140, "none"},
		{listed, 100, "none"},
		{listed, 30, "70"},
		{listed, 20, "between 90 and 110"},
		{listed, 0, "140"},
		{unlisted, 20, "between 80 and 120"},
	} {
		s := StreamInfo{Partitioning: tc.p}
		s.Entries = 140
		l := loss{of: s.Entries}
		l.trim(s.beyond(tc.keep))
		if got := l.String(); got != tc.want+" of 140 entries" {
			t.Errorf("keep %d: %s; want %s", tc.keep, got, tc.want)
		}
	}
}
