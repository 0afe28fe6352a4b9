package disk

import (
	"bytes"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// layout lists the files of a database at one moment.
type layout struct {
	levels    [][]table // the levels that have tables, from the top; all but level 0 are in the order of keys
	blobs     []blobFile
	uncounted bool          // Pebble has yet to count the keys of a table
	nextSeq   pebble.SeqNum // above the numbers of all writes in the tables
}

type table struct {
	span
	number    uint64 // never used again
	name      string // of its file, which virtual tables share
	level     int
	virtual   bool   // it is a part of its file, which an excise has left
	fileBytes uint64 // without separated values
	blobBytes uint64 // of the separated values that it refers to, on disk
	keys      uint64 // including tombstones; 0 while Pebble has not counted them
	deletions uint64
}

type blobFile struct {
	name       string
	fileBytes  uint64
	valueBytes uint64 // before compression
	liveBytes  uint64 // the part of valueBytes that tables refer to
	id         uint64 // stays when the file is rewritten
}

// span is the keys in [lo, hi).
type span struct{ lo, hi []byte }

// spanOf returns the span of one key.
func spanOf(key []byte) span {
	hi := slices.Concat(key, []byte{0})
	return span{hi[:len(key)], hi}
}

func (s span) overlaps(o span) bool {
	return bytes.Compare(s.lo, o.hi) < 0 && bytes.Compare(o.lo, s.hi) < 0
}

// join returns the smallest span that holds s and o. The zero span holds nothing.
func (s span) join(o span) span {
	if s.hi == nil || bytes.Compare(o.lo, s.lo) < 0 {
		s.lo = o.lo
	}
	if bytes.Compare(o.hi, s.hi) > 0 {
		s.hi = o.hi
	}
	return s
}

// overlapping returns the tables of a level that overlap s.
func overlapping(level []table, s span) []table {
	if level[0].level == 0 {
		return slices.DeleteFunc(slices.Clone(level), func(t table) bool { return !t.overlaps(s) })
	}
	from, touches := slices.BinarySearchFunc(level, s.lo, func(t table, key []byte) int { return bytes.Compare(t.hi, key) })
	if touches {
		from++
	}
	to, _ := slices.BinarySearchFunc(level, s.hi, func(t table, key []byte) int { return bytes.Compare(t.lo, key) })
	return level[from:max(from, to)]
}

// withLayout calls f with the present layout. No file of it is deleted before f returns.
//
// Pebble shows its blob files only in DebugCurrentVersion, which does not keep the version alive. An iterator does.
func (db *DB) withLayout(f func(*layout) error) error {
	v := db.DebugCurrentVersion()
	it, err := db.NewIter(nil)
	if err != nil {
		return err
	}
	if v != db.DebugCurrentVersion() { // a flush or a compaction has ended in between
		return errors.Join(it.Close(), db.withLayout(f))
	}
	var l layout
	live := make(map[uint64]uint64) // bytes, by the ID of a blob file
	for n := range v.Levels {
		var level []table
		for m := range v.Levels[n].All() {
			t := table{
				span: span{m.Smallest().UserKey, m.Largest().UserKey}, number: uint64(m.TableNum), name: m.TableBacking.DiskFileNum.String() + tableSuffix,
				level: n, virtual: m.Virtual, fileBytes: m.Size, blobBytes: m.EstimatedReferenceSize(),
			}
			if !m.Largest().IsExclusiveSentinel() {
				t.hi = spanOf(t.hi).hi
			}
			if m.StatsValid() {
				t.keys, t.deletions = m.Stats.NumEntries, m.Stats.NumDeletions
			} else {
				l.uncounted = true
			}
			for _, ref := range m.BlobReferences {
				live[uint64(ref.FileID)] += ref.ValueSize
			}
			l.nextSeq = max(l.nextSeq, m.LargestSeqNum+1)
			level = append(level, t)
		}
		if level != nil {
			l.levels = append(l.levels, level)
		}
	}
	for m := range v.BlobFiles.All() {
		p := m.Physical
		l.blobs = append(l.blobs, blobFile{p.FileNum.String() + blobSuffix, p.Size, p.ValueSize, min(p.ValueSize, live[uint64(m.FileID)]), uint64(m.FileID)})
	}
	return errors.Join(f(&l), it.Close())
}
