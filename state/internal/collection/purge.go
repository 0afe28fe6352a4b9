package collection

import (
	"slices"

	"millrace/internal/keyspace"
)

// The bounds of a sorted set have the first bytes of two members, and stay for a while after these are removed. A purge makes them exact.

// HasRemains reports whether a bound of m is that of a member that is gone.
func (m *meta) HasRemains(tx *keyspace.Tx) (bool, error) {
	if m.Type != keyspace.TypeZSet || m.loose == 0 {
		return false, nil
	}
	for _, bound := range [...][]byte{m.least, m.greatest} {
		lo := slices.Concat(m.Prefix, []byte{kindScore}, bound)
		if found, err := tx.HasKeys(lo, keyspace.After(lo)); !found {
			return true, err
		}
	}
	return false, nil
}

// DropRemains makes the bounds of m exact.
func (m *meta) DropRemains(tx *keyspace.Tx) error {
	if m.Type != keyspace.TypeZSet {
		return nil
	}
	m.loose = keyspace.MaxLoose
	tx.MarkDirty(&m.Key)
	return tighten(tx, m)
}
