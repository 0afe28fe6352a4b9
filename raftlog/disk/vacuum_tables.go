package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// A vacuum walks through the keys in cells. A cell is about one table of the lowest level, with all that lies above it. The vacuum
// reads the upper tables of a cell, and compacts the cell only if it finds deleted data. Below, b was overwritten and y deleted:
//
//	level 5   [ b'            m               y† ]
//	level 6   [ a b c ]   [ k l   ]   [ x y z ]
//	           rewritten    stays      rewritten
//
// The borders of cells reach the files, as those of tables and tombstones. So each cell ends with a key that is live, and never
// with the last key of a table, which may be a deleted one.

const (
	// stepBytes is the size of the tables from which a vacuum takes no further cell before it pauses.
	stepBytes = 64 << 20
	// stepCells bounds the cells that are read with one layout, because that keeps all its files.
	stepCells = 64
)

// cleanTables leaves no tombstone from before the vacuum in the tables, and no value that was deleted or overwritten by then.
func (v *vacuum) cleanTables(ctx context.Context) error {
	err := v.walk(ctx, (*search).findsDeleted)
	// An excise may have cut a table that reaches into cells that were done. The rest keeps the whole file.
	for cut := true; err == nil && cut; {
		err = v.db.withLayout(func(l *layout) error {
			cut = slices.ContainsFunc(slices.Concat(l.levels...), isVirtual)
			return nil
		})
		if err == nil && cut {
			err = v.walk(ctx, func(s *search) (bool, error) { return slices.ContainsFunc(s.tables, isVirtual), nil })
		}
	}
	return err
}

func isVirtual(t table) bool { return t.virtual }

// walk compacts each cell for which dirty reports true.
func (v *vacuum) walk(ctx context.Context, dirty func(*search) (bool, error)) error {
	for from := []byte{0}; from != nil; {
		var found span
		var read uint64
		err := v.db.withLayout(func(l *layout) (err error) {
			v.Report("rewriting tables", l.bytesBefore(from), l.bytesBefore(l.aboveAll()))
			found, from, read, err = v.survey(l, from, dirty)
			return err
		})
		if err != nil {
			return err
		}
		v.Spend(read)
		if found.hi != nil {
			if err := v.clean(ctx, found); err != nil {
				return err
			}
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// survey examines some cells, and returns the first run of dirty ones, if any. next is where the walk goes on, or nil at the end.
func (v *vacuum) survey(l *layout, from []byte, dirty func(*search) (bool, error)) (found span, next []byte, read uint64, err error) {
	for range stepCells {
		cell, isLast, err := v.db.cellAt(l, from)
		if err != nil {
			return span{}, nil, 0, err
		}
		s := v.newSearch(l, cell)
		isDirty, err := dirty(s)
		if err != nil {
			return span{}, nil, 0, err
		}
		read += s.stats.BlockBytes
		from = cell.hi
		if isDirty {
			found = found.join(cell)
		}
		if isLast {
			return found, nil, read, nil
		}
		runEnds := found.hi != nil && (!isDirty || fileBytes(l.tablesIn(found)) >= stepBytes)
		if runEnds || read >= stepBytes {
			break
		}
	}
	return found, from, read, nil
}

// cellAt returns the cell that begins at a key.
func (db *DB) cellAt(l *layout, from []byte) (cell span, isLast bool, err error) {
	last := span{from, spanOf(l.aboveAll()).hi}
	end := l.cellEnd(from)
	if end == nil {
		return last, true, nil
	}
	it, err := db.NewIter(nil)
	if err != nil {
		return span{}, false, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	if !it.SeekGE(bytes.TrimSuffix(end, []byte{0})) {
		return last, true, nil
	}
	return span{from, spanOf(it.Key()).hi}, false, nil
}

// cellEnd returns the end of the first table of the lowest level that reaches beyond from. It returns an earlier end if another
// level has stepBytes before that, and nil if little is left.
func (l *layout) cellEnd(from []byte) (end []byte) {
	rest := span{from, l.aboveAll()}
	for i, level := range l.levels {
		if level[0].level == 0 { // its tables overlap
			continue
		}
		var sum uint64
		for _, t := range overlapping(level, rest) {
			if sum += t.fileBytes; sum >= stepBytes || i == len(l.levels)-1 {
				end, rest.hi = t.hi, t.hi
				break
			}
		}
	}
	return end
}

// aboveAll returns a key above those of all tables, which tells nothing about them.
func (l *layout) aboveAll() []byte {
	length := 1
	for _, level := range l.levels {
		if level[0].level > 0 {
			level = level[len(level)-1:]
		}
		for _, t := range level {
			ones := 0
			for ones < len(t.hi) && t.hi[ones] == 0xFF {
				ones++
			}
			length = max(length, ones+1)
		}
	}
	return bytes.Repeat([]byte{0xFF}, length)
}

// tablesIn returns the tables that overlap s, from the top.
func (l *layout) tablesIn(s span) (tables []table) {
	for _, level := range l.levels {
		tables = append(tables, overlapping(level, s)...)
	}
	return tables
}

// bytesBefore returns the size of the tables that end before key.
func (l *layout) bytesBefore(key []byte) (sum uint64) {
	for _, level := range l.levels {
		for i := range level {
			if bytes.Compare(level[i].hi, key) <= 0 {
				sum += level[i].fileBytes
			}
		}
	}
	return sum
}

func fileBytes(tables []table) (sum uint64) {
	for i := range tables {
		sum += tables[i].fileBytes
	}
	return sum
}

// lowestLevel returns the lowest level of tables, which are ordered from the top.
func lowestLevel(tables []table) int {
	if len(tables) == 0 {
		return 0
	}
	return tables[len(tables)-1].level
}

// clean compacts s until its deleted data is gone. One compaction is enough, unless another one gets in its way.
func (v *vacuum) clean(ctx context.Context, s span) error {
	for {
		before, err := v.compact(ctx, s)
		if err != nil {
			return err
		}
		var left bool
		var replaced uint64
		var next pebble.SeqNum
		err = v.db.withLayout(func(l *layout) (err error) {
			replaced, next = before.bytesGoneIn(l), l.nextSeq
			after := v.newSearch(l, s)
			// Pebble chooses at the start where it stops. A table that has moved below that level has escaped.
			if left = lowestLevel(after.tables) > lowestLevel(before.tablesIn(s))+1; left {
				return nil
			}
			after.before, after.rangeKeysBefore = v.horizon, before.nextSeq
			left, err = after.findsWithinTables()
			return err
		})
		v.rewritten += replaced
		v.Spend(replaced)
		if err != nil || !left {
			return err
		}
		if err := v.awaitViews(ctx, next); err != nil {
			return err
		}
	}
}

// bytesGoneIn returns the size of the tables of l that a later layout lacks.
func (l *layout) bytesGoneIn(later *layout) uint64 {
	stays := make(map[uint64]bool)
	for _, t := range slices.Concat(later.levels...) {
		stays[t.number] = true
	}
	return fileBytes(slices.DeleteFunc(slices.Concat(l.levels...), func(t table) bool { return stays[t.number] }))
}

// compact rewrites all tables in s, which consists of cells. It returns the layout from before.
func (v *vacuum) compact(ctx context.Context, s span) (before *layout, err error) {
	db := v.db
	db.compacting.Lock()
	defer db.compacting.Unlock()
	if err := db.withLayout(func(l *layout) error { before = l; return nil }); err != nil {
		return nil, err
	}
	if err := db.CheckRoom(fileBytes(before.tablesIn(s))); err != nil {
		return nil, err
	}
	db.fence.Store(&s)
	defer db.fence.Store(nil)
	if err := db.RangeKeyDelete(s.lo, s.hi, pebble.NoSync); err != nil { // see reclaimer.compact
		return nil, err
	}
	last := s.hi[:len(s.hi)-1] // Compact includes its end
	if bytes.Compare(s.lo, last) >= 0 {
		last = s.hi
	}
	return before, db.Compact(ctx, s.lo, last, false)
}

// CheckRoom returns an error if a rewrite of so many bytes would take more than half of the free space.
func (db *DB) CheckRoom(bytes uint64) error {
	u, err := db.files.GetDiskUsage(db.dir)
	if err == nil && bytes > u.AvailBytes/2 { // not every file system tells
		return fmt.Errorf("the next step needs %d MiB of free disk space, and there are %d MiB", 2*bytes>>20+1, u.AvailBytes>>20)
	}
	return nil
}

// useFence makes flushes and compactions end their tables at the borders of db.fence. An upper table may span many cells, and
// Pebble would rewrite them all when that table comes down. After the cut, only the part within the fence goes on.
func (db *DB) useFence(p *pebble.Options) {
	tuned := p.Experimental.SpanPolicyFunc
	p.Experimental.SpanPolicyFunc = func(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
		if tuned != nil {
			policy, end, err = tuned(start)
		}
		fence := db.fence.Load()
		if fence == nil {
			return policy, end, err
		}
		for _, border := range [][]byte{fence.lo, fence.hi} {
			comesFirst := len(end) == 0 || bytes.Compare(border, end) < 0
			if comesFirst && bytes.Compare(start, border) < 0 {
				end = border
			}
		}
		return policy, end, err
	}
}
