package groups

import (
	"millrace/internal/base/level"
	"millrace/stream/internal/store"
)

// countKeyless counts the entry with the record raw, which the position has just passed, if it lacks the field of the group.
func (o *orderedRead) countKeyless(raw []byte) {
	if o.Tx.Level < level.KeylessAreCounted {
		return
	}
	for field := range store.EntryFields(raw) {
		if string(field) == o.Field {
			return
		}
	}
	o.Keyless++
}
