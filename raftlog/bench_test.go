package raftlog

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
)

// BenchmarkStoreLogs appends records on a real disk from several shards at once. One
// operation is one StoreLog call. The more shards append, the less time each operation
// takes, because they share fsyncs.
func BenchmarkStoreLogs(b *testing.B) {
	for _, size := range []int{100, 16 << 10, 128 << 10} {
		for _, shards := range []int{1, 3, 8} {
			b.Run(fmt.Sprintf("bytes=%d/shards=%d", size, shards), func(b *testing.B) {
				db, err := Open(b.TempDir(), Options{FS: vfs.Default, CacheBytes: 32 << 20, Segments: true})
				if err != nil {
					b.Fatal(err)
				}
				defer closeDB(b, db)
				data := make([]byte, size)
				for i := range data {
					data[i] = byte(i * 7)
				}
				var left atomic.Int64
				left.Store(int64(b.N))
				b.SetBytes(int64(size))
				b.ReportAllocs()
				b.ResetTimer()
				var wg sync.WaitGroup
				for shard := range uint32(shards) {
					s := db.Store(shard)
					wg.Go(func() {
						for i := uint64(1); left.Add(-1) >= 0; i++ {
							if err := s.StoreLog(&raft.Log{Index: i, Term: 1, Data: data}); err != nil {
								b.Error(err)
								return
							}
							if i%2000 == 0 {
								_ = s.DeleteRange(1, i-1000)
							}
						}
					})
				}
				wg.Wait()
				b.StopTimer()
				m := db.Metrics()
				b.ReportMetric(float64(m.Syncs.Sum().Microseconds())/float64(m.Syncs.Count()), "µs/call")
			})
		}
	}
}

// BenchmarkGetLog reads records from the cache, and from disk.
func BenchmarkGetLog(b *testing.B) {
	for _, cacheBytes := range []int64{64 << 20, -1} {
		b.Run(fmt.Sprintf("cache=%d", cacheBytes), func(b *testing.B) {
			db := openMem(b, Options{CacheBytes: cacheBytes})
			s := db.Store(1)
			storeLogs(b, s, commands(1, 1000, 1))
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				var l raft.Log
				if err := s.GetLog(uint64(i%1000)+1, &l); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkCost appends records from three shards, which truncate their logs as a node does, and reports the
// processor time and the blocks written for each record, flushes and compactions included. Linux counts
// a whole folio of the page cache for a write to a part of it, so the device may get fewer bytes.
func BenchmarkCost(b *testing.B) {
	for _, size := range []int{200, 64 << 10} {
		for _, segments := range []bool{false, true} {
			b.Run(fmt.Sprintf("bytes=%d/segments=%v", size, segments), func(b *testing.B) {
				db, err := Open(b.TempDir(), Options{MemTableBytes: 16 << 20, Segments: segments})
				if err != nil {
					b.Fatal(err)
				}
				defer closeDB(b, db)
				data := make([]byte, size)
				cpu, written := usage(b)
				var wg sync.WaitGroup
				for shard := range uint32(3) {
					wg.Go(func() { appendAndTruncate(b, db.Store(shard), data, uint64(b.N/3)) })
				}
				wg.Wait()
				cpuAfter, writtenAfter := usage(b)
				b.ReportMetric(float64(cpuAfter-cpu)/float64(b.N), "cpu-ns/op")
				b.ReportMetric(float64(writtenAfter-written)/float64(b.N), "written-B/op")
			})
		}
	}
}

func appendAndTruncate(b *testing.B, s *Store, data []byte, records uint64) {
	trailing := uint64(min(16384, 16<<20/len(data)))
	for i := uint64(1); i <= records; i++ {
		err := s.StoreLog(&raft.Log{Index: i, Term: 1, Data: data})
		if first, _ := s.bounds(); err == nil && i-first >= 4*trailing {
			err = s.DeleteRange(first, i-trailing)
		}
		if err != nil {
			b.Error(err)
			return
		}
	}
}

// usage returns the processor time of the process, in ns, and the bytes that it has written to devices.
func usage(b *testing.B) (cpu, written int64) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return u.Utime.Nano() + u.Stime.Nano(), u.Oublock * 512
}
