package consumers

import (
	"hash/crc32"
	"sync/atomic"

	"millrace/internal/format/partition"
)

// Rotation says which partition or stream a consumer reads first. Consumers whose names have the same hash share a counter.
type Rotation [1024]atomic.Uint32

// Next returns each partition once in a cycle. The cycles begin at scattered partitions. Otherwise two consumers that
// share a counter and take turns would each see only half of them.
func (r *Rotation) Next(l *partition.Layout, group, consumer []byte) int {
	return r.Among(uint32(l.Holders()), l.Name, group, consumer)
}

// Among is next for any n things. The names choose the counter.
func (r *Rotation) Among(n uint32, names ...[]byte) int {
	var hash uint32
	for _, name := range names {
		hash = crc32.Update(hash, crc32.IEEETable, name)
	}
	turn := r[hash%uint32(len(r))].Add(1) - 1
	offset := (turn/n + hash) * 0x9e3779b1 >> 16
	return int((turn%n + offset) % n)
}
