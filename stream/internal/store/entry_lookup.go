package store

import (
	"cmp"
	"slices"

	"millrace/stream/streamid"
)

// MinFinderIDs is the number of IDs from which on a finder opens iterators. An iterator is
// dearer than a few searches.
const MinFinderIDs = 4

// rising returns the indexes of ids in rising order of the IDs. The indexes of equal IDs
// rise too.
func rising(ids []streamid.ID) []int {
	order := make([]int, len(ids))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		return cmp.Or(ids[i].Compare(ids[j]), cmp.Compare(i, j))
	})
	return order
}

// EachRising calls f on each index of ids in rising order of the IDs. again means that the
// call before was for the same ID.
func EachRising(ids []streamid.ID, f func(i int, again bool) error) error {
	order := rising(ids)
	for k, i := range order {
		if err := f(i, k > 0 && ids[order[k-1]] == ids[i]); err != nil {
			return err
		}
	}
	return nil
}
