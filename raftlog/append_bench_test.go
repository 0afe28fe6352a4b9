package raftlog

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
)

// syncFS is a file system in memory on which each fsync takes a fixed time, as on a disk.
// It counts the fsyncs.
type syncFS struct {
	vfs.FS
	took  time.Duration
	syncs *atomic.Int64
}

func (fs syncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, c)
	return syncFile{f, fs}, err
}

func (fs syncFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(old, name, c)
	return syncFile{f, fs}, err
}

type syncFile struct {
	vfs.File
	fs syncFS
}

func (f syncFile) Sync() error {
	f.fs.syncs.Add(1)
	time.Sleep(f.fs.took)
	return f.File.Sync()
}

func (f syncFile) SyncData() error {
	f.fs.syncs.Add(1)
	time.Sleep(f.fs.took)
	return f.File.SyncData()
}

// BenchmarkAppendShards appends records of 2 KiB from several shards at once, and counts the
// commits and fsyncs for each record. Shards that write at the same time should share an
// fsync, so that this number falls as shards are added. It does not depend on the machine's
// disk, unlike the times of BenchmarkStoreLogs.
func BenchmarkAppendShards(b *testing.B) {
	for _, shards := range []int{1, 3, 6, 16} {
		b.Run(fmt.Sprintf("shards=%d", shards), func(b *testing.B) {
			fs := syncFS{vfs.NewMem(), 300 * time.Microsecond, new(atomic.Int64)}
			db, err := Open("log", Options{FS: fs, CacheBytes: 32 << 20, Segments: true})
			if err != nil {
				b.Fatal(err)
			}
			defer closeDB(b, db)
			before, commits := fs.syncs.Load(), db.Metrics().Syncs.Count()
			data := make([]byte, 2<<10)
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for shard := range shards {
				s := db.Store(uint32(shard))
				wg.Go(func() {
					for i := shard; i < b.N; i += shards {
						if err := s.StoreLog(&raft.Log{Index: uint64(i/shards + 1), Term: 1, Data: data}); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			b.ReportMetric(float64(fs.syncs.Load()-before)/float64(b.N), "fsyncs/op")
			b.ReportMetric(float64(db.Metrics().Syncs.Count()-commits)/float64(b.N), "commits/op")
		})
	}
}
