package shard

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// shortTrip is the longest round trip at which a window keeps its least size. A record of 512 KiB in that time is 128 MiB/s,
	// and longer links get a window for the same rate.
	shortTrip = 4 * time.Millisecond
	// mostWindow bounds a window. The endpoint cuts messages at this size, and Linux gives a socket no larger send buffer by default.
	mostWindow = 4 << 20
	// windowTime is the time that a full record may take. It is below briskRecord, so that the calls in the queue go on waiting.
	windowTime = 250 * time.Millisecond
)

// window is the size that closes a record. One record is in flight, so a shard writes at most one window in a round trip:
// with 512 KiB, that is 8 MiB/s at 60 ms. So the window grows with the round trip, to 4 MiB at 32 ms.
//
// A long link may also be narrow, and clients would give up on a record that takes seconds. So the window at most doubles
// with each record, and only as far as the last one's speed lets a full record end within windowTime.
//
// The proposer owns it and guards it with its mutex.
type window struct {
	least  int   // the size on a short link
	size   int   // the present size
	bytes  int   // of the record under way; 0 when none is under way
	sentNS int64 // when that record was sent
}

func newWindow(least int) window { return window{least: least, size: least} }

// sent notes that a record of so many bytes was proposed.
func (w *window) sent(bytes int, nowNS int64) { w.bytes, w.sentNS = bytes, nowNS }

// applied notes that no record is under way any more. trip is the round trip to a majority, or zero if it is unknown.
func (w *window) applied(nowNS int64, trip time.Duration) {
	bytes, took := int64(w.bytes), time.Duration(nowNS-w.sentNS)
	w.bytes = 0
	size := int64(w.size)
	tellsSpeed := bytes >= size/4 || bytes > 0 && took > windowTime // a small record spends its time on fixed costs
	if tellsSpeed {
		size = min(2*size, bytes*int64(windowTime-trip)/int64(max(took-trip, 1)))
	}
	w.size = max(w.least, int(min(size, int64(w.least)*int64(trip)/int64(shortTrip), mostWindow)))
}

// tripMeter is a Prober that knows how far other nodes are.
type tripMeter interface {
	// RoundTrip returns the round trip to a node without the time in queues, and false if it is unknown.
	RoundTrip(node string) (time.Duration, bool)
}

// measureTrip notes the round trip to a majority. The supervisor calls it each time that it looks at the shard.
func (sh *shared) measureTrip() {
	if m, ok := sh.cfg.Prober.(tripMeter); ok {
		sh.tripNS.Store(int64(majorityTrip(sh.configs.last().Servers, sh.cfg.NodeID, m)))
	}
}

// majorityTrip returns the round trip from node self to the farthest voter that a commit needs, or zero if it is unknown.
func majorityTrip(servers []raft.Server, self string, m tripMeter) time.Duration {
	trips, voters := []time.Duration{0}, 0 // self is no distance away
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if trip, known := m.RoundTrip(string(s.ID)); known && string(s.ID) != self {
			trips = append(trips, trip)
		}
	}
	if len(trips) <= voters/2 {
		return 0
	}
	slices.Sort(trips)
	return trips[voters/2]
}
