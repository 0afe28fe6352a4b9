package figures

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/admin"
)

const (
	// MaxKeySizes bounds the rows of MILLRACE KEYSIZES, and maxNameBytes their names together.
	MaxKeySizes  = 100
	maxNameBytes = 1 << 20
)

// KeyRanking adds up the sizes of keys, and keeps the largest keys. Its memory is bounded. The zero value is empty.
type KeyRanking struct {
	rows      []admin.KeySize
	nameBytes int // of rows
	totals    []admin.KeyTotal
	missing   []uint32
}

// Add counts a key. A partition adds to the bytes of its stream, and is no key of its own.
func (r *KeyRanking) Add(k admin.KeySize, partition bool) {
	total := admin.KeyTotal{DB: k.DB, Type: k.Type, Keys: 1, Bytes: k.Bytes}
	if partition {
		total.Keys = 0
	}
	r.addTotal(total)
	r.addRow(k)
}

// Merge adds the result of a step.
func (r *KeyRanking) Merge(step admin.KeySizes) {
	for _, t := range step.Totals {
		r.addTotal(t)
	}
	for _, k := range step.Rows {
		r.addRow(k)
	}
	r.missing = append(r.missing, step.Missing...)
}

// Result returns the largest keys and the totals so far, without a cursor.
func (r *KeyRanking) Result() admin.KeySizes {
	r.trim()
	slices.SortFunc(r.totals, func(a, b admin.KeyTotal) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.DB, b.DB), cmp.Compare(a.Type, b.Type))
	})
	return admin.KeySizes{
		Rows: append([]admin.KeySize{}, r.rows...), Totals: append([]admin.KeyTotal{}, r.totals...), Missing: append([]uint32{}, r.missing...),
	}
}

func (r *KeyRanking) addTotal(t admin.KeyTotal) {
	i := slices.IndexFunc(r.totals, func(o admin.KeyTotal) bool { return o.DB == t.DB && o.Type == t.Type })
	if i < 0 {
		r.totals = append(r.totals, t)
		return
	}
	r.totals[i].Keys += t.Keys
	r.totals[i].Bytes += t.Bytes
}

func (r *KeyRanking) addRow(k admin.KeySize) {
	r.rows, r.nameBytes = append(r.rows, k), r.nameBytes+len(k.Key)
	if len(r.rows) > 10*MaxKeySizes || r.nameBytes > 2*maxNameBytes {
		r.trim()
	}
}

// trim joins the rows of each partitioned stream, and keeps the largest keys in order. So a stream lacks those of its
// partitions that were too small for the list when they came.
func (r *KeyRanking) trim() {
	type name struct {
		db  int
		key admin.Text
	}
	joined, at := r.rows[:0], make(map[name]int)
	for _, k := range r.rows {
		if k.Type == "stream" {
			if i, ok := at[name{k.DB, k.Key}]; ok {
				joined[i].Bytes += k.Bytes
				continue
			}
			at[name{k.DB, k.Key}] = len(joined)
		}
		joined = append(joined, k)
	}
	slices.SortFunc(joined, func(a, b admin.KeySize) int {
		if a.Bytes != b.Bytes {
			return cmp.Compare(b.Bytes, a.Bytes)
		}
		return cmp.Or(cmp.Compare(a.DB, b.DB), cmp.Compare(a.Key, b.Key))
	})
	n := 0
	for r.nameBytes = 0; n < min(len(joined), MaxKeySizes) && r.nameBytes < maxNameBytes; n++ {
		r.nameBytes += len(joined[n].Key)
	}
	clear(r.rows[n:])
	r.rows = joined[:n]
}

// MissingKeys returns a sentence about the shards that a list of the largest keys lacks, or "".
func MissingKeys(missing []uint32) string {
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("The list lacks keys of these shards, whose leaders did not answer: %v.", missing)
}
