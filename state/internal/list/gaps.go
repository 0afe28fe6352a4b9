package list

import (
	"slices"

	"millrace/internal/base/level"
)

const (
	// maxOpenedGaps is the number of gaps from which LINSERT opens no more.
	maxOpenedGaps = 32
	// maxTableGaps bounds a gapTable. If LREM leaves more gaps, the list goes on without a table.
	maxTableGaps = 128
)

// gapTable has all gaps of a list from left to right, each as the positions of its two neighbours. With it, an index
// between gaps needs no walk. An empty table says nothing about the list.
type gapTable [][2]int64

// with returns the table after the elements at the positions a and b have become neighbours. It reuses the memory of t.
func (t gapTable) with(a, b int64) gapTable {
	left, right := min(a, b), max(a, b)
	t = slices.DeleteFunc(t, func(gap [2]int64) bool { return gap[Left] < right && left < gap[Right] })
	switch {
	case right == left+1:
		return t
	case len(t) == maxTableGaps:
		return nil
	}
	i := 0
	for i < len(t) && t[i][Left] < left {
		i++
	}
	return slices.Insert(t, i, [2]int64{left, right})
}

// within returns the gaps between two ends. It reuses the memory of t.
func (t gapTable) within(ends [2]int64) gapTable {
	return slices.DeleteFunc(t, func(gap [2]int64) bool { return gap[Left] < ends[Left] || ends[Right] < gap[Right] })
}

// position returns the position of the element with an index, in a list whose first element is at first.
func (t gapTable) position(first, index int64) int64 {
	position := first + index
	for _, gap := range t {
		if position > gap[Left] {
			position += gap[Right] - gap[Left] - 1
		}
	}
	return position
}

// noteGap notes a gap between the elements at the positions a and b. The first gap of a list begins its table.
func (l access) noteGap(a, b int64) {
	if !l.hasGaps() {
		l.gapped = [2]int64{a, a}
		if l.tx.Level >= level.GapTables {
			l.table = l.table.with(a, b)
		}
	}
	l.updateTable(a, b)
	l.gapped = [2]int64{min(l.gapped[Left], a, b), max(l.gapped[Right], a, b)}
}

// updateTable tells the table, if m has one, that no element lies between those at the positions a and b.
func (m *meta) updateTable(a, b int64) {
	if len(m.table) > 0 {
		m.table = m.table.with(a, b)
	}
}

// hasFewGaps reports whether the gaps of m are all known, and fewer than maxOpenedGaps.
func (m *meta) hasFewGaps() bool {
	return !m.hasGaps() || 0 < len(m.table) && len(m.table) < maxOpenedGaps
}
