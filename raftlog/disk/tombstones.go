package disk

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// maxSamples is about the number of a table's point tombstones, and of its range tombstones, that stand for all of them.
const maxSamples = 128

// deletedBy estimates the garbage that the tombstones of t leave in the tables of l. Pebble has such estimates too, but
// they do not say where the garbage is, and those of range tombstones leave separated values out.
func (db *DB) deletedBy(l *layout, t *table) (dead []garbage, err error) {
	err = db.readTable(t.name, func(r *sstable.Reader) error {
		p, err := r.ReadPropertiesBlock(context.Background(), nil)
		if err != nil {
			return err
		}
		if dead, err = db.deletedByRanges(r, t, p.NumRangeDeletions/maxSamples+1); err != nil || p.NumPointDeletions() == 0 {
			return err
		}
		points, err := l.deletedByPoints(r, t, p.NumPointDeletions()/maxSamples+1)
		dead = append(dead, points...)
		return err
	})
	return dead, err
}

// deletedByRanges looks at one in every so many range tombstones of t.
func (db *DB) deletedByRanges(r *sstable.Reader, t *table, every uint64) (dead []garbage, err error) {
	it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if it == nil || err != nil {
		return nil, err
	}
	defer it.Close()
	s, err := it.SeekGE(t.lo)
	for n := uint64(0); s != nil && bytes.Compare(s.Start, t.hi) < 0; n++ {
		if n%every == 0 {
			size, err := db.EstimateDiskUsage(s.Start, s.End)
			if err != nil {
				return nil, err
			}
			dead = append(dead, garbage{span{bytes.Clone(s.Start), bytes.Clone(s.End)}, size * every})
		}
		s, err = it.Next()
	}
	return dead, err
}

// deletedByPoints looks at one in every so many point tombstones of t. A tombstone does not tell the size of the value
// that it deletes. So it counts as a key of mean size, in the table with the largest keys among those that may hold it.
func (l *layout) deletedByPoints(r *sstable.Reader, t *table, every uint64) (dead []garbage, err error) {
	it, err := r.NewIter(sstable.NoTransforms, t.lo, t.hi, sstable.DebugHandlesBlobContext)
	if err != nil {
		return nil, err
	}
	charged := make(map[uint64]uint64) // bytes by table: none can lose more than it has
	n := uint64(0)
	for kv := it.SeekGE(t.lo, 0); kv != nil; kv = it.Next() {
		if kv.Kind() != pebble.InternalKeyKindDelete {
			continue
		}
		if n++; (n-1)%every != 0 {
			continue
		}
		g, victim := garbage{span: spanOf(kv.K.UserKey)}, t.number
		for _, level := range l.levels {
			for _, o := range overlapping(level, g.span) {
				if o.keys == 0 || o.level < t.level {
					continue
				}
				all := o.fileBytes + o.blobBytes
				if size := min(all*every/o.keys, all-charged[o.number]); size > g.bytes {
					g.bytes, victim = size, o.number
				}
			}
		}
		charged[victim] += g.bytes
		dead = append(dead, g)
	}
	return dead, errors.Join(it.Error(), it.Close())
}
