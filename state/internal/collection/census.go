package collection

import (
	"millrace/internal/format/changes"
	"millrace/internal/format/score"
	"millrace/internal/keyspace"
)

// Describe implements keyspace.Counted. Only sorted sets hold jobs.
func (m *meta) Describe(out *changes.Key) {
	if m.Type == keyspace.TypeZSet {
		out.Kind = changes.SortedSet
	}
}

// OldestMS implements keyspace.Aged, with the least score of a sorted set.
func (m *meta) OldestMS(tx *keyspace.Tx) (sinceMS int64, size int, err error) {
	if m.Type != keyspace.TypeZSet {
		return 0, 0, nil
	}
	_, err = eachPlace(tx, m, scoreRange{}, false, func(least float64, member storedName) (bool, error) {
		sinceMS, size = score.TimeMS(least), len(member.inline)
		return false, nil
	})
	return sinceMS, size, err
}
