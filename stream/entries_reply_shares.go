package streams

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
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
func (tx *Tx) sharesReply(a *command.Read) bool {
	return tx.Level >= level.StreamsShareTheReply && !a.Capped()
}

// readOrder is the positions of a read's streams, in the order in which they are read.
type readOrder struct {
	positions []int
	shared    bool // whether they share the bounds; otherwise each may use all that is left
	keepCount bool // whether the number of entries is exempt from sharing
}

// each calls read on the streams until the reply is full. A second call for a stream must go on where the first has ended.
func (o readOrder) each(l *readLimit, read func(i int) error) error {
	rest := o.positions
	if o.shared && len(o.positions) > 1 {
		rest = nil
		for n, i := range o.positions {
			if l.full() {
				return nil
			}
			held := l.sharesOfOthers(len(o.positions) - n)
			if o.keepCount {
				held.entries = 0
			}
			l.hold(held, 1)
			if err := read(i); err != nil {
				return err
			}
			if l.reachedShare() {
				rest = append(rest, i)
			}
			l.hold(held, -1)
		}
	}
	for _, i := range rest {
		if l.full() {
			break
		}
		if err := read(i); err != nil {
			return err
		}
	}
	return nil
}

// shares is a part of each bound of a readLimit.
type shares struct{ entries, bytes, memory, skips, examined int }

// sharesOfOthers returns what the first of n streams must leave to the others.
func (l *readLimit) sharesOfOthers(n int) shares {
	of := func(left int) int { return max(left-left/n-1, 0) }
	return shares{
		entries:  of(int(l.maxCount - l.entries)),
		bytes:    of(int(l.maxSize - l.bytes)),
		memory:   of(l.memory),
		skips:    of(l.skips),
		examined: of(maxExamined - l.examined),
	}
}

// hold lowers the bounds by s if sign is 1, and raises them again if it is -1.
func (l *readLimit) hold(s shares, sign int) {
	l.maxCount -= int64(sign * s.entries)
	l.maxSize -= int64(sign * s.bytes)
	l.memory -= sign * s.memory
	l.skips -= sign * s.skips
	l.heldSkips += sign * s.skips
	l.heldExamined += sign * s.examined
}

// reachedShare reports whether a stream may have more to give than the held shares have allowed.
func (l *readLimit) reachedShare() bool {
	outOfSkips := l.heldSkips > 0 && l.skips <= 0
	return l.full() || outOfSkips || !l.mayExamine()
}

// mayExamine reports whether an ordered group may look at one more entry.
func (l *readLimit) mayExamine() bool { return l.examined+l.heldExamined < maxExamined }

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
func (tx *Tx) orderOfReads(a *command.Read, reads []streamRead) readOrder {
	o := readOrder{shared: tx.sharesReply(a)}
	var p progress
	for i := range reads {
		if r := &reads[i]; r.ready() {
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
func (tx *Tx) orderOfGroupReads(a *command.Read, reads []groupRead) (readOrder, error) {
	if len(reads) == 1 {
		return onlyStream, nil
	}
	o := readOrder{positions: make([]int, len(reads))}
	var p progress
	for i := range reads {
		r := &reads[i]
		o.positions[i] = i
		p.add(r.g.delivered.MS, r.g.delivered.Seq, r.g.pending, r.after.MS, r.after.Seq)
		if r.g.retry != nil {
			p.add(r.g.retry.redeliveries)
		}
	}
	switch {
	case tx.Level >= level.StreamsShareTheReply && reads[0].h.isPartition():
		// The router has rotated the partitions. Its MAXCOUNT stands for the client's COUNT, and means no priority.
		// That number is not shared, because a batch from one partition costs less than an entry from each.
		o.shared = true
		o.keepCount = a.MaxCount > 0
	case !tx.sharesReply(a), repeatsStream(reads): // as in Redis, the first mention of a stream gets all that it may
		return o, nil
	default:
		o.shared = true
		o.positions = p.rotate(o.positions)
	}
	if a.NoAck { // such a read leaves no time of delivery
		return o, nil
	}
	return o, tx.longestWaitingFirst(o.positions, reads, a.Consumer)
}

// repeatsStream reports whether a stream is named more than once.
func repeatsStream(reads []groupRead) bool {
	seen := make(map[string]bool, len(reads))
	for i := range reads {
		seen[string(reads[i].h.Name)] = true
	}
	return len(seen) < len(reads)
}

// longestWaitingFirst sorts the streams that seem to have entries by their last delivery to the consumer. The others keep their
// places: if they came first, each call would visit them all, and if they came last, a busy stream would keep the call from them.
func (tx *Tx) longestWaitingFirst(positions []int, reads []groupRead, name []byte) error {
	type waiting struct {
		position int
		sinceMS  int64
	}
	places, list := make([]int, 0, 16), make([]waiting, 0, 16)
	for place, i := range positions {
		r := &reads[i]
		mayRetry := r.g.retry.on() && r.g.pending > 0 && r.g.retry.from.due < readyBelow(tx.NowMS)
		mayDeliver := mayRetry || r.hasNew() || r.g.readyParked(r.h) > 0 || r.g.refilters()
		if !r.fresh || !mayDeliver {
			continue
		}
		c, err := tx.consumer(r.h, r.g, name)
		if err != nil {
			return err
		}
		w := waiting{position: i, sinceMS: -1}
		if c != nil {
			w.sinceMS = c.activeMS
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
