package list

import (
	"millrace/internal/base/level"
	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
)

// Describe implements keyspace.Counted.
func (m *meta) Describe(out *changes.Key) { out.Kind = changes.List }

// OldestMS implements keyspace.Aged. Frameworks push at either end, so it takes the older of the two.
func (m *meta) OldestMS(tx *keyspace.Tx) (sinceMS int64, size int, err error) {
	l := newAccess(tx, m)
	left, err := l.load(m.ends[Left])
	if err != nil {
		return 0, 0, err
	}
	right, err := l.load(m.ends[Right])
	return min(left.pushedMS, right.pushedMS), len(left.value) + len(right.value), err
}

// noteRemoval tells the census that LREM or LTRIM is about to remove n elements.
func (m *meta) noteRemoval(n uint64) {
	if 0 < n && n < m.Length {
		m.Flow.Removals++
		m.Flow.Removed += uint32(n)
	}
}

// pushTime returns element.pushedMS for a new element.
func pushTime(tx *keyspace.Tx) int64 {
	if tx.Level < level.PushTimes {
		return 0
	}
	return tx.NowMS
}
