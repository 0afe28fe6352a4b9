package room

import (
	"bytes"
	"testing"

	"millrace/internal/format/growth"
)

func TestBurstOfResultsLeavesHalfTheReserve(t *testing.T) {
	cmds := func(line string) [][][]byte { return [][][]byte{bytes.Fields([]byte(line))} }
	union, result := cmds("SUNIONSTORE r all"), growth.Report{Bytes: 10 << 20}
	var h Headroom
	if h.Limit(union) != (growth.Limit{}) {
		t.Error("a disk that was never measured has a limit")
	}
	if h.Measure(diskWith(5 << 30)); h.Limit(union) != (growth.Limit{}) {
		t.Error("a disk with ample room has a limit")
	}
	const free = 1 << 30
	h.Measure(diskWith(free))
	var written uint64
	for limit := h.Limit(union); limit.Allows(result); limit = h.Limit(union) {
		written += inFlight * result.Bytes // all records in flight got the same limit
		h.Wrote(inFlight * result.Bytes)
		if written > free-Scarce.Below(reserve) {
			t.Fatalf("%d MiB were written", written>>20)
		}
	}
	if written < free-reserve {
		t.Errorf("results are refused after %d MiB, above the reserve", written>>20)
	}
	if h.Limit(cmds("LPUSH queue job")) != (growth.Limit{}) {
		t.Error("a push has a limit")
	}
	if move := (growth.Report{Bytes: 10 << 20, Moved: 10 << 20}); !h.Limit(union).Allows(move) {
		t.Error("jobs cannot be moved")
	}
	if h.Measure(diskWith(free)); !h.Limit(union).Allows(result) {
		t.Error("a new measurement does not count")
	}
}
