package pebblekv

import (
	"reflect"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

const (
	// cachedBytes of separated values are what an iterator reads through the block cache. Beyond them it is a scan.
	cachedBytes = 16 << 10
	// maxKeptValue is the size of the largest value whose memory is kept for later scans.
	maxKeptValue = 256 << 10
	// poolBlocks is the number of blocks that a scan holds at most: two for each of Pebble's five open blob files, and one
	// that is being decompressed.
	poolBlocks = 11
)

// freePools holds the memory of scans that have ended. It is no sync.Pool, because with cgo that memory must be freed by hand.
var freePools = make(chan *block.BufferPool, 4*runtime.NumCPU())

// Values fetches the values of one Pebble iterator, and keeps a scan out of the block cache. Otherwise each block of a blob file
// would be a new allocation, and a replay would evict the blocks of the live traffic. A scan still uses the blocks that are cached.
// The zero value is ready.
type Values struct {
	fetched int               // bytes of separated values so far
	largest int               // of one of them
	pool    *block.BufferPool // nil until the iterator is a scan
}

// Of returns it.Value().
func (v *Values) Of(it *pebble.Iterator) []byte {
	lazy := it.LazyValue()
	if lazy.Fetcher == nil {
		return lazy.ValueOrHandle
	}
	v.fetched += lazy.Len()
	v.largest = max(v.largest, lazy.Len())
	if v.pool == nil && v.fetched > cachedBytes {
		if fetcher, ok := lazy.Fetcher.Fetcher.(*blob.ValueFetcher); ok {
			v.pool = takePool()
			readEnvOf(fetcher).BufferPool = v.pool
		}
	}
	return it.Value()
}

// Close closes it, and leaves the memory of its blocks to the next scan.
func (v *Values) Close(it *pebble.Iterator) error {
	err := it.Close()
	if v.pool != nil && (v.largest > maxKeptValue || !keepPool(v.pool)) {
		v.pool.Release()
	}
	*v = Values{}
	return err
}

func takePool() *block.BufferPool {
	select {
	case pool := <-freePools:
		return pool
	default:
		pool := new(block.BufferPool)
		pool.Init(poolBlocks)
		return pool
	}
}

// keepPool reports whether there was room for pool among the free ones.
func keepPool(pool *block.BufferPool) bool {
	select {
	case freePools <- pool:
		return true
	default:
		return false
	}
}

// envField is the place of a fetcher's block.ReadEnv. Pebble's compactions bypass the cache through that value, but an iterator has
// no option for it. A version of Pebble without the field stops every program and test at its start.
var envField = func() []int {
	f, ok := reflect.TypeFor[blob.ValueFetcher]().FieldByName("env")
	if !ok || f.Type != reflect.TypeFor[block.ReadEnv]() {
		panic("pebblekv: Pebble's blob.ValueFetcher has no field env of type block.ReadEnv")
	}
	return f.Index
}()

func readEnvOf(f *blob.ValueFetcher) *block.ReadEnv {
	return (*block.ReadEnv)(reflect.ValueOf(f).Elem().FieldByIndex(envField).Addr().UnsafePointer())
}
