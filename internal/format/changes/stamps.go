package changes

import (
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"millrace/internal/format/partition"
)

// The census of a partitioned stream runs on the node that leads its root, and has no Feed of the other shards. It asks
// them for their stamps instead: counters that move whenever a partition changes. The name of the root chooses the
// counter, so streams may share one. That only costs a needless count.

const buckets = 1024

type stamps struct {
	epoch  atomic.Uint64 // random at first, so that the stamps of two replicas differ
	counts [buckets]atomic.Uint32
}

func bucketOf(root []byte) int { return int(crc32.ChecksumIEEE(root) % buckets) }

func (s *stamps) add(b *Batch) {
	if b.lost {
		s.epoch.Add(1)
	}
	for i := range b.notes {
		if n := &b.notes[i]; n.Kind == Partition {
			s.counts[bucketOf(partition.RootOf(n.name))].Add(1)
		}
	}
}

// Stamps is the reply of _CENSUSSTAMPS, which nodes send each other. Integers are big-endian.
//
//	+-----------+-------------------+
//	| epoch u64 | 1024 counters u32 |
//	+-----------+-------------------+
type Stamps []byte

// Stamps returns the present stamps of l.
func (l *Log) Stamps() Stamps {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 8+4*buckets), l.stamps.epoch.Load())
	for i := range l.stamps.counts {
		b = binary.BigEndian.AppendUint32(b, l.stamps.counts[i].Load())
	}
	return b
}

// Of returns a number that changes when a partition of the stream root changes. ok is false if s holds no stamps.
func (s Stamps) Of(root []byte) (stamp uint64, ok bool) {
	if len(s) != 8+4*buckets {
		return 0, false
	}
	return binary.BigEndian.Uint64(s) + uint64(binary.BigEndian.Uint32(s[8+4*bucketOf(root):])), true
}
