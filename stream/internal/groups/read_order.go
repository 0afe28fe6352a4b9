package groups

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
)

// The streams of an XREADGROUP share the bounds of its reply, as those of an XREAD do (entries/read_shares.go). But a group knows when it
// last delivered to the consumer, so the stream that has waited longest comes first.

// onlyStream is the order of a read of one stream.
var onlyStream = entries.ReadOrder{Positions: []int{0}}

// orderOfGroupReads returns the order of the streams of an XREADGROUP.
func orderOfGroupReads(tx *store.Tx, a *command.Read, reads []StreamRead) (entries.ReadOrder, error) {
	if len(reads) == 1 {
		return onlyStream, nil
	}
	o := entries.ReadOrder{Positions: make([]int, len(reads))}
	var p entries.Progress
	for i := range reads {
		r := &reads[i]
		o.Positions[i] = i
		p.Add(r.G.Delivered.MS, r.G.Delivered.Seq, r.G.Pending, r.After.MS, r.After.Seq)
		if r.G.Retry != nil {
			p.Add(r.G.Retry.Redeliveries)
		}
	}
	switch {
	case tx.Level >= level.StreamsShareTheReply && reads[0].H.IsPartition():
		// The router has rotated the partitions. Its MAXCOUNT stands for the client's COUNT, and means no priority.
		// That number is not shared, because a batch from one partition costs less than an entry from each.
		o.Shared = true
		o.KeepCount = a.MaxCount > 0
	case !entries.SharesReply(tx, a), repeatsStream(reads): // as in Redis, the first mention of a stream gets all that it may
		return o, nil
	default:
		o.Shared = true
		o.Positions = p.Rotate(o.Positions)
	}
	if a.NoAck { // such a read leaves no time of delivery
		return o, nil
	}
	return o, longestWaitingFirst(tx, o.Positions, reads, a.Consumer)
}

// repeatsStream reports whether a stream is named more than once.
func repeatsStream(reads []StreamRead) bool {
	seen := make(map[string]bool, len(reads))
	for i := range reads {
		seen[string(reads[i].H.Name)] = true
	}
	return len(seen) < len(reads)
}

// longestWaitingFirst sorts the streams that seem to have entries by their last delivery to the consumer. The others keep their
// places: if they came first, each call would visit them all, and if they came last, a busy stream would keep the call from them.
func longestWaitingFirst(tx *store.Tx, positions []int, reads []StreamRead, name []byte) error {
	type waiting struct {
		position int
		sinceMS  int64
	}
	places, list := make([]int, 0, 16), make([]waiting, 0, 16)
	for place, i := range positions {
		r := &reads[i]
		mayRetry := r.G.Retry.On() && r.G.Pending > 0 && r.G.Retry.From.Due < readyBelow(tx.NowMS)
		mayDeliver := mayRetry || r.HasNew() || r.G.ReadyParked(r.H) > 0 || r.G.Refilters()
		if !r.Fresh || !mayDeliver {
			continue
		}
		c, err := tx.Consumer(r.H, r.G, name)
		if err != nil {
			return err
		}
		w := waiting{position: i, sinceMS: -1}
		if c != nil {
			w.sinceMS = c.ActiveMS
		}
		places = append(places, place)
		list = append(list, w)
	}
	slices.SortStableFunc(list, func(a, b waiting) int { return cmp.Compare(a.sinceMS, b.sinceMS) })
	for n, place := range places {
		positions[place] = list[n].position
	}
	return nil
}
