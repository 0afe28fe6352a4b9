package entries

import (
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

// SharesReply reports whether the streams of a read share its bounds. With MAXCOUNT or MAXSIZE they do not, because
// programs use these options to give the first stream priority.
func SharesReply(tx *store.Tx, a *command.Read) bool {
	return tx.Level >= level.StreamsShareTheReply && !a.Capped()
}

// ReadOrder is the positions of a read's streams, in the order in which they are read.
type ReadOrder struct {
	Positions []int
	Shared    bool // whether they share the bounds; otherwise each may use all that is left
	KeepCount bool // whether the number of entries is exempt from sharing
}

// Each calls read on the streams until the reply is full. A second call for a stream must go on where the first has ended.
func (o ReadOrder) Each(l *protocol.ReadLimit, read func(i int) error) error {
	rest := o.Positions
	if o.Shared && len(o.Positions) > 1 {
		rest = nil
		for n, i := range o.Positions {
			if l.Full() {
				return nil
			}
			held := sharesOfOthers(l, len(o.Positions)-n)
			if o.KeepCount {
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
		examined: of(MaxExamined - l.Examined),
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
	return l.Full() || outOfSkips || !MayExamine(l)
}

// MaxExamined bounds the entries that one XREADGROUP delivers from ordered groups, parks or finds deleted. An entry counts once
// more for each keyspace.ReadUnit of its bytes. The call may answer nothing then, and the next one goes on.
const MaxExamined = 10_000

// MayExamine reports whether an ordered group may look at one more entry.
func MayExamine(l *protocol.ReadLimit) bool { return l.Examined+l.HeldExamined < MaxExamined }

// Progress is a hash of how far a reader has come. It stands in for a random number, which replicas could not agree on.
type Progress uint64

// Add mixes numbers into the hash.
func (p *Progress) Add(numbers ...uint64) {
	for _, n := range numbers {
		*p = (*p ^ *p>>29 ^ Progress(n)) * 0x9E3779B97F4A7C15
	}
}

// Rotate returns the positions, beginning with one that depends on p.
func (p Progress) Rotate(positions []int) []int {
	if len(positions) < 2 {
		return positions
	}
	first := int(p>>32) % len(positions)
	return slices.Concat(positions[first:], positions[:first])
}
