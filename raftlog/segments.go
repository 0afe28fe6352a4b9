package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/base/directfs"
	"millrace/raftlog/disk"
	"millrace/raftlog/internal/seglog"
)

// UseSegments makes the DB write all further records to segment files, from now on and after every
// later Open. The records in Pebble stay there until they are deleted. Versions that know no segments refuse
// the directory from then on. It waits for the calls under way, and does nothing if segments are in use.
func (db *DB) UseSegments() error {
	if db.segmented.Load() {
		return nil
	}
	db.life.Lock()
	defer db.life.Unlock()
	if db.closed {
		return ErrClosed
	}
	b := db.pebble.NewBatch()
	defer b.Close()
	if err := b.Set(formatKey, binary.BigEndian.AppendUint32(nil, formatVersion), nil); err != nil {
		return fmt.Errorf("raftlog: set the format: %w", err)
	}
	db.pebble.Commit(b, pebble.Sync) // it also covers the records of earlier calls of StoreLogsSoon
	db.segmented.Store(true)
	return nil
}

// openSegments opens the segments. It does so in either format, because a segment in a directory of the
// older one proves that the database has lost writes.
func (db *DB) openSegments(dir string, readOnly bool) (err error) {
	fs := db.opts.FS
	if fs == nil {
		fs = directfs.Default
	}
	if slow := db.opts.Events.Slow; slow != nil && !readOnly {
		base, after := fs.PathBase, db.opts.SlowAfter
		if after == 0 {
			after = disk.DefaultSlowAfter
		}
		fs, db.slow = vfs.WithDiskHealthChecks(fs, after, nil, func(i vfs.DiskSlowInfo) {
			slow(fmt.Sprintf("%s %s", i.OpType, base(i.Path)), i.Duration)
		})
	}
	db.segments, err = seglog.Open(seglog.Options{
		FS: fs, Dir: dir, DB: db.pebble, SegmentBytes: int64(db.opts.MemTableBytes), ReadOnly: readOnly,
	})
	return err
}

// appendToSegments writes records. With a nil synced it waits until they are on disk.
func (s *Store) appendToSegments(logs []*raft.Log, synced func()) {
	db := s.db
	if db.readOnly {
		db.fail(s.shard, "store records", pebble.ErrReadOnly)
	}
	f := db.syncs.begin(time.Now())
	for _, l := range logs {
		db.segments.Append(s.shard, l.Index, recordSize(l), func(b []byte) { putRecord(b, l) })
	}
	if synced == nil {
		db.segments.Sync()
		db.synced(f)
		return
	}
	db.segments.SyncSoon(func() {
		db.synced(f)
		synced()
	})
}

// walk calls fn for each key and its value, in order, until fn returns false. A record in a segment
// comes under the key that it would have in Pebble, and hides a record there. The catalog is left out.
func (db *DB) walk(fn func(key, value []byte) bool) (err error) {
	it, err := db.pebble.NewIter(nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	it.First()
	// before hands fn the keys of Pebble below end, or all with a nil end, and skips end itself.
	before := func(end []byte) (more bool, err error) {
		for ; it.Valid() && (end == nil || bytes.Compare(it.Key(), end) <= 0); it.Next() {
			if bytes.Equal(it.Key(), end) || bytes.HasPrefix(it.Key(), []byte{seglog.Lead}) {
				continue
			}
			if v, err := it.ValueAndErr(); err != nil || !fn(it.Key(), v) {
				return false, err
			}
		}
		return it.Error() == nil, nil // Close returns the error
	}
	for _, shard := range db.segments.Shards() {
		for index := uint64(0); index < math.MaxUint64; {
			if index, _ = db.segments.Edges(shard, index+1, math.MaxUint64); index == 0 {
				break
			}
			key := recordKey(shard, index)
			if more, err := before(key); !more {
				return err
			}
			if v, err := db.segments.Read(shard, index); err != nil || v != nil && !fn(key, v) {
				return err
			}
		}
	}
	_, err = before(nil)
	return err
}
