package disk

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// search looks for deleted data in the tables of a span. It reads keys, and no separated values.
type search struct {
	span
	db       *DB
	tables   []table // those that overlap the span, from the top
	harmless func(key []byte) bool
	// Only the writes below before count, and the deletions of range keys below rangeKeysBefore. Those delete nothing, but the
	// reclaimer writes them with the keys of tombstones.
	before, rangeKeysBefore pebble.SeqNum
	stats                   pebble.InternalIteratorStats
}

func (v *vacuum) newSearch(l *layout, s span) *search {
	return &search{span: s, db: v.db, tables: l.tablesIn(s), harmless: v.Harmless, before: anySeq, rangeKeysBefore: anySeq}
}

// findsDeleted reports whether the tables have a tombstone in the span, a key twice, or a file with a part that was excised.
func (s *search) findsDeleted() (bool, error) {
	if slices.ContainsFunc(s.tables, isVirtual) {
		return true, nil
	}
	found, err := s.findsWithinTables()
	for i := 0; i < len(s.tables) && !found && err == nil; i++ {
		found, err = s.findsOverwritten(&s.tables[i], s.tables[i+1:])
	}
	return found, err
}

// findsWithinTables reports whether a table has a tombstone, or has kept two values of a key for a view.
func (s *search) findsWithinTables() (found bool, err error) {
	for i := 0; i < len(s.tables) && !found && err == nil; i++ {
		err = s.db.readTable(s.tables[i].name, func(r *sstable.Reader) error {
			p, err := r.ReadPropertiesBlock(context.Background(), nil)
			if err != nil {
				return err
			}
			if found, err = s.findsRanges(r); found || err != nil {
				return err
			}
			if p.NumPointDeletions() > 0 || p.SnapshotPinnedKeys > 0 {
				found, err = s.findsPoints(r)
			}
			return err
		})
	}
	return found, err
}

// findsRanges reports whether a table has a range tombstone or a deletion of range keys.
func (s *search) findsRanges(r *sstable.Reader) (bool, error) {
	for i, before := range []pebble.SeqNum{s.before, s.rangeKeysBefore} {
		open := r.NewRawRangeDelIter
		if i > 0 {
			open = r.NewRawRangeKeyIter
		}
		it, err := open(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
		if err != nil {
			return false, err
		}
		if it == nil {
			continue
		}
		f, err := it.SeekGE(s.lo)
		for f != nil && bytes.Compare(f.Start, s.hi) < 0 && f.SmallestSeqNum() >= before {
			f, err = it.Next()
		}
		found := f != nil && bytes.Compare(f.Start, s.hi) < 0
		it.Close()
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// findsPoints reports whether a table has a point tombstone, or a key twice.
func (s *search) findsPoints(r *sstable.Reader) (found bool, err error) {
	it, err := s.keysOf(r)
	if err != nil {
		return false, err
	}
	var newer []byte // the last key, if its write counts
	for kv := it.SeekGE(s.lo, 0); kv != nil && !found; kv = it.Next() {
		key, counts := kv.K.UserKey, kv.SeqNum() < s.before
		isValue := kv.Kind() == pebble.InternalKeyKindSet || kv.Kind() == pebble.InternalKeyKindSetWithDelete
		isOverwritten := bytes.Equal(key, newer) && !s.harmless(key)
		found = isOverwritten || (counts && !isValue)
		if newer = newer[:0]; counts {
			newer = append(newer, key...)
		}
	}
	return found, errors.Join(it.Error(), it.Close())
}

// findsOverwritten reports whether t and one of the others have a key in common.
func (s *search) findsOverwritten(t *table, others []table) (found bool, err error) {
	others = slices.DeleteFunc(slices.Clone(others), func(o table) bool { return !o.overlaps(t.span) })
	if len(others) == 0 {
		return false, nil
	}
	err = s.withKeys(t, func(upper sstable.Iterator) (err error) {
		if upper.SeekGE(s.lo, 0) == nil {
			return nil
		}
		for i := 0; i < len(others) && !found && err == nil; i++ {
			err = s.withKeys(&others[i], func(lower sstable.Iterator) error {
				found = s.shareKey(upper, lower)
				return upper.Error() // the next seek would clear it
			})
		}
		return err
	})
	return found, err
}

// shareKey reports whether two tables have a key in common. Each skips to the next key of the other, so that a few keys in one
// table cost only a few blocks of the other.
func (s *search) shareKey(a, b sstable.Iterator) bool {
	for inA := a.SeekGE(s.lo, 0); inA != nil; {
		inB := b.SeekGE(inA.K.UserKey, 0)
		switch {
		case inB == nil:
			return false
		case !bytes.Equal(inA.K.UserKey, inB.K.UserKey):
			inA = a.SeekGE(inB.K.UserKey, 0)
		case s.harmless(inA.K.UserKey):
			inA = a.Next()
		default:
			return true
		}
	}
	return false
}

// withKeys calls use with an iterator over the keys that t has in the span.
func (s *search) withKeys(t *table, use func(sstable.Iterator) error) error {
	return s.db.readTable(t.name, func(r *sstable.Reader) error {
		it, err := s.keysOf(r)
		if err != nil {
			return err
		}
		err = use(it)
		return errors.Join(err, it.Error(), it.Close())
	})
}

func (s *search) keysOf(r *sstable.Reader) (sstable.Iterator, error) {
	return r.NewPointIter(context.Background(), sstable.IterOptions{
		Lower: s.lo, Upper: s.hi, Env: sstable.ReadEnv{Block: block.ReadEnv{Stats: &s.stats}},
		ReaderProvider: sstable.MakeTrivialReaderProvider(r), BlobContext: sstable.DebugHandlesBlobContext,
	})
}
