package usage

import (
	"bytes"
	"sync/atomic"

	"millrace/internal/format/database"
	"millrace/internal/kv"
)

// Databases is the set of the numbered databases that a node has seen in use. The zero value is empty.
//
// The storage gives each of them tables of its own, because it knows the size of separated values only for a whole table.
// In a shared table, 20 MB of large values in database 1 would be charged mostly to 3 MB of small ones in database 2.
// Unused databases get no borders, so that a flush of database 0 is not cut into sixteen tables.
type Databases struct{ bits atomic.Uint32 }

// Add puts a database into the set.
func (d *Databases) Add(db database.Number) {
	if !d.has(db) {
		d.bits.Or(1 << db)
	}
}

func (d *Databases) has(db database.Number) bool { return d.bits.Load()&(1<<db) != 0 }

// Next returns the database that a stored key is charged to, and the first key behind it that is charged to another one.
// That border is nil if there is none.
func (d *Databases) Next(key []byte) (owner database.Number, border []byte) {
	for db := database.Number(1); db < database.Count; db++ {
		if !d.has(db) {
			continue
		}
		switch lo, hi := kv.SlotBounds(db.Slot(), db.Slot()); {
		case bytes.Compare(key, hi) >= 0:
		case bytes.Compare(key, lo) >= 0:
			return db, hi
		case border == nil || bytes.Compare(lo, border) < 0:
			border = lo
		}
	}
	return 0, border
}
