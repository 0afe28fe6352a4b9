package partition

import (
	"slices"

	"millrace/internal/kv"
)

// Slots is the run of slots of one shard, with both ends.
type Slots struct{ First, Last uint16 }

// Place returns the salts of a stream that grows to n partitions. It keeps those that the stream has.
//
// A new partition goes to the shard with the fewest siblings. There it takes the section that is farthest from
// theirs, so that a split of the shard divides them. Ties are broken by the slot of root, so that small
// streams do not all begin on the first shard. shards covers all slots, in order.
func Place(root []byte, salts []uint32, n int, shards []Slots) []uint32 {
	siblings := make([][]int, len(shards)) // their sections
	for p, salt := range salts {
		slot := kv.Slot(Name(nil, p, salt))
		s := shardOf(shards, slot)
		siblings[s] = append(siblings[s], section(slot))
	}
	salts = slices.Clone(salts)
	start := shardOf(shards, kv.Slot(root))
	for p := len(salts); p < n; p++ {
		best := start
		for i := range shards {
			if s := (start + i) % len(shards); len(siblings[s]) < len(siblings[best]) {
				best = s
			}
		}
		sec := farthest(shards[best], siblings[best])
		siblings[best] = append(siblings[best], sec)
		salts = append(salts, saltFor(p, sec, shards[best]))
	}
	return salts
}

func section(slot uint16) int { return int(slot) / kv.SectionSlots }

func shardOf(shards []Slots, slot uint16) int {
	return max(slices.IndexFunc(shards, func(s Slots) bool { return s.First <= slot && slot <= s.Last }), 0)
}

// farthest returns the section of a shard with the greatest distance from those that are taken. The sections count as
// a ring, so that four partitions lie at 1/8, 5/8, 3/8 and 7/8 of the shard, and none at the edge of a likely split.
func farthest(shard Slots, taken []int) int {
	first := section(shard.First)
	size := section(shard.Last) - first + 1
	best, bestGap := first, -1
	for i := range size {
		sec, gap := first+(size/8+i)%size, size
		for _, t := range taken {
			d := max(sec-t, t-sec)
			gap = min(gap, d, size-d)
		}
		if gap > bestGap {
			best, bestGap = sec, gap
		}
	}
	return best
}

// saltFor returns the least salt that puts partition p into a section of a shard. That takes 256 tries on average.
func saltFor(p, sec int, shard Slots) uint32 {
	for salt := uint32(0); ; salt++ {
		if slot := kv.Slot(Name(nil, p, salt)); section(slot) == sec && shard.First <= slot && slot <= shard.Last {
			return salt
		}
	}
}
