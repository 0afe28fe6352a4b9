package groups

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// A reply has bounds that Redis does not have, such as 1 MiB. If a read took its streams one after another, a backlog in the
// first would keep all others waiting. So a read of several streams makes two passes:
//
//  1. Each stream may use an equal share of what is left of the bounds. Its last entry may exceed that.
//  2. The streams that have reached their share use what the others have left.
//
// For example, a has 5 MiB of entries and b has 1 KiB. The first pass takes 512 KiB of a, and all of b. The second takes
// another 511 KiB of a. So a reply that fits within the bounds is the same as Redis's.
//
// Large entries can end a reply before each stream had its share, so the passes do not always begin with the same stream.
// The reply still lists the streams in the order of the arguments.

// sharesReply reports whether the streams of a read share its bounds. With MAXCOUNT or MAXSIZE they do not, because
// programs use these options to give the first stream priority.
func sharesReply(tx *store.Tx, a *command.Read) bool {
	return tx.Level >= level.StreamsShareTheReply && !a.Capped()
}

// readOrder is the positions of a read's streams, in the order in which they are read.
type readOrder struct {
	positions []int
	shared    bool // whether they share the bounds; otherwise each may use all that is left
	keepCount bool // whether the number of entries is exempt from sharing
}

// each calls read on the streams until the reply is full. A second call for a stream must go on where the first has ended.
func (o readOrder) each(l *protocol.ReadLimit, read func(i int) error) error {
	rest := o.positions
	if o.shared && len(o.positions) > 1 {
		rest = nil
		for n, i := range o.positions {
			if l.Full() {
				return nil
			}
			held := sharesOfOthers(l, len(o.positions)-n)
			if o.keepCount {
				held.entries = 0
			}
			holdInLimit(l, held, 1)
			if err := read(i); err != nil {
				return err
			}
			if reachedShare(l) {
				rest = append(rest, i)
			}
			holdInLimit(l, held, -1)
		}
	}
	for _, i := range rest {
		if l.Full() {
			break
		}
		if err := read(i); err != nil {
			return err
		}
	}
	return nil
}

// shares is a part of each bound of a protocol.ReadLimit.
type shares struct{ entries, bytes, memory, skips, examined int }

// sharesOfOthers returns what the first of n streams must leave to the others.
func sharesOfOthers(l *protocol.ReadLimit, n int) shares {
	of := func(left int) int { return max(left-left/n-1, 0) }
	return shares{
		entries:  of(int(l.MaxCount - l.Entries)),
		bytes:    of(int(l.MaxSize - l.Bytes)),
		memory:   of(l.Memory),
		skips:    of(l.Skips),
		examined: of(maxExamined - l.Examined),
	}
}

// holdInLimit lowers the bounds by s if sign is 1, and raises them again if it is -1.
func holdInLimit(l *protocol.ReadLimit, s shares, sign int) {
	l.MaxCount -= int64(sign * s.entries)
	l.MaxSize -= int64(sign * s.bytes)
	l.Memory -= sign * s.memory
	l.Skips -= sign * s.skips
	l.HeldSkips += sign * s.skips
	l.HeldExamined += sign * s.examined
}

// reachedShare reports whether a stream may have more to give than the held shares have allowed.
func reachedShare(l *protocol.ReadLimit) bool {
	outOfSkips := l.HeldSkips > 0 && l.Skips <= 0
	return l.Full() || outOfSkips || !mayExamine(l)
}

// mayExamine reports whether an ordered group may look at one more entry.
func mayExamine(l *protocol.ReadLimit) bool { return l.Examined+l.HeldExamined < maxExamined }

// progress is a hash of how far a reader has come. It stands in for a random number, which replicas could not agree on.
type progress uint64

func (p *progress) add(numbers ...uint64) {
	for _, n := range numbers {
		*p = (*p ^ *p>>29 ^ progress(n)) * 0x9E3779B97F4A7C15
	}
}

// rotate returns the positions, beginning with one that depends on p.
func (p progress) rotate(positions []int) []int {
	if len(positions) < 2 {
		return positions
	}
	first := int(p>>32) % len(positions)
	return slices.Concat(positions[first:], positions[:first])
}

// orderOfReads returns the order of those streams of an XREAD that have entries.
func orderOfReads(tx *store.Tx, a *command.Read, reads []streamRead) readOrder {
	o := readOrder{shared: sharesReply(tx, a)}
	var p progress
	for i := range reads {
		if r := &reads[i]; r.Ready() {
			o.positions = append(o.positions, i)
			p.add(r.from.MS, r.from.Seq)
		}
	}
	if o.shared {
		o.positions = p.rotate(o.positions)
	}
	return o
}

// onlyStream is the order of a read of one stream.
var onlyStream = readOrder{positions: []int{0}}

// orderOfGroupReads returns the order of the streams of an XREADGROUP.
func orderOfGroupReads(tx *store.Tx, a *command.Read, reads []store.GroupRead) (readOrder, error) {
	if len(reads) == 1 {
		return onlyStream, nil
	}
	o := readOrder{positions: make([]int, len(reads))}
	var p progress
	for i := range reads {
		r := &reads[i]
		o.positions[i] = i
		p.add(r.G.Delivered.MS, r.G.Delivered.Seq, r.G.Pending, r.After.MS, r.After.Seq)
		if r.G.Retry != nil {
			p.add(r.G.Retry.Redeliveries)
		}
	}
	switch {
	case tx.Level >= level.StreamsShareTheReply && reads[0].H.IsPartition():
		// The router has rotated the partitions. Its MAXCOUNT stands for the client's COUNT, and means no priority.
		// That number is not shared, because a batch from one partition costs less than an entry from each.
		o.shared = true
		o.keepCount = a.MaxCount > 0
	case !sharesReply(tx, a), repeatsStream(reads): // as in Redis, the first mention of a stream gets all that it may
		return o, nil
	default:
		o.shared = true
		o.positions = p.rotate(o.positions)
	}
	if a.NoAck { // such a read leaves no time of delivery
		return o, nil
	}
	return o, longestWaitingFirst(tx, o.positions, reads, a.Consumer)
}

// repeatsStream reports whether a stream is named more than once.
func repeatsStream(reads []store.GroupRead) bool {
	seen := make(map[string]bool, len(reads))
	for i := range reads {
		seen[string(reads[i].H.Name)] = true
	}
	return len(seen) < len(reads)
}

// longestWaitingFirst sorts the streams that seem to have entries by their last delivery to the consumer. The others keep their
// places: if they came first, each call would visit them all, and if they came last, a busy stream would keep the call from them.
func longestWaitingFirst(tx *store.Tx, positions []int, reads []store.GroupRead, name []byte) error {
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
