package seglog

import (
	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxCachedExtents and maxCachedLists bound the cache of extents to about 8 MiB. That is enough for readers
// of all shards in several segments, even if the records are tiny.
const (
	maxCachedExtents = 1 << 20
	maxCachedLists   = 1 << 10
)

// extent is the position of a frame in its segment.
type extent struct{ offset, size uint32 }

// extents knows where the frames of a shard lie in a segment, those of deleted records included. Only the newest segment's
// are always in memory. The others come from the listings in the catalog. The mutex of the index guards it.
type extents struct {
	listing func(segment uint64, visit func(shard uint32, p place)) // catalog.listing

	newest   uint64 // number of the segment
	inNewest map[uint32][]extent
	cache    *simplelru.LRU[shardInSegment, []extent]
	cached   int // extents in the cache
}

type shardInSegment struct {
	shard   uint32
	segment uint64
}

func newExtents(listing func(uint64, func(uint32, place))) *extents {
	x := &extents{listing: listing, inNewest: make(map[uint32][]extent)}
	x.cache, _ = simplelru.NewLRU(maxCachedLists, func(_ shardInSegment, list []extent) { x.cached -= len(list) }) // fails only for a size of 0
	return x
}

// add notes the next frame, and returns how many of its shard lie before it in the segment. The catalog must list all earlier segments.
func (x *extents) add(shard uint32, p place) (before uint64) {
	if p.segment != x.newest {
		x.newest = p.segment
		clear(x.inNewest)
	}
	list := x.inNewest[shard]
	x.inNewest[shard] = append(list, extent{p.offset, p.size})
	return uint64(len(list))
}

// of returns the frames of a shard in a segment, in the order of their writing.
func (x *extents) of(shard uint32, segment uint64) []extent {
	if segment == x.newest {
		return x.inNewest[shard]
	}
	key := shardInSegment{shard, segment}
	list, ok := x.cache.Get(key)
	if ok {
		return list
	}
	x.listing(segment, func(of uint32, p place) {
		if of == shard {
			list = append(list, extent{p.offset, p.size})
		}
	})
	for x.cached > 0 && x.cached+len(list) > maxCachedExtents {
		x.cache.RemoveOldest()
	}
	x.cached += len(list)
	x.cache.Add(key, list)
	return list
}
