package keyspace

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/resp"
)

// The names of a numbered database are ordinary names with a prefix; see package database. Most commands need not know.
// A command that answers a name takes the prefix off with tx.DB.Name, and one that lists names sees only those of tx.DB.
//
// The section with the slot of a database counts its keys. Below feature level 3 nothing is counted, and a name with
// such a prefix is a name of database 0. A cluster does not reach level 3 while it has one.

// KeyCount is the size of a database, or of its part in one shard.
type KeyCount struct {
	Keys    uint64
	Expires uint64 // keys with a deadline
}

// print describes the numbered database of a section; it is empty if there is none.
func (c KeyCount) print() string {
	if c.Keys == 0 {
		return ""
	}
	return fmt.Sprintf(" dbNames=%d dbExpires=%d", c.Keys, c.Expires)
}

// KeyCounts has a KeyCount for each database.
type KeyCounts [database.Count]KeyCount

// Add adds a shard's answer to _KEYSPACE.
func (k *KeyCounts) Add(answer resp.Value) {
	for n := range min(len(answer.Elems)/2, len(k)) {
		k[n].Keys += uint64(answer.Elems[2*n].Int)
		k[n].Expires += uint64(answer.Elems[2*n+1].Int)
	}
}

// countKey adds keys and expires, each 1, 0 or -1, to the counts of sec if name is in a numbered database.
// A name that was created while the level was raised has not been counted, so the counts must not fall below zero.
func (tx *Tx) countKey(sec *Section, name []byte, keys, expires int64) {
	if database.Of(name) == 0 || tx.Level < level.Databases {
		return
	}
	c := &sec.Database
	c.Keys = uint64(max(int64(c.Keys)+keys, 0))
	c.Expires = min(uint64(max(int64(c.Expires)+expires, 0)), c.Keys)
}

// numberedCount returns the size of a numbered database, or zeros if it is in another shard.
func (tx *Tx) numberedCount(n database.Number) (KeyCount, error) {
	if n.Slot() < tx.FirstSlot || n.Slot() > tx.LastSlot {
		return KeyCount{}, nil
	}
	var sec *Section
	var err error
	if home := kv.SectionSlot(tx.FirstSlot, n.Slot()); tx.Store != nil {
		sec, err = tx.Section(home)
	} else {
		sec, err = loadSection(tx.KV, home)
	}
	if err != nil {
		return KeyCount{}, err
	}
	return sec.Database, nil
}

// KeyCounts returns the part of each database that is in this shard. Partitions do not count.
func (tx *Tx) KeyCounts() (counts KeyCounts, err error) {
	sys, err := tx.System()
	if err != nil {
		return counts, err
	}
	rest := KeyCount{Keys: sys.Keys - sys.Partitions, Expires: sys.Deadlines.Count}
	for n := database.Number(1); n < database.Count; n++ {
		if counts[n], err = tx.numberedCount(n); err != nil {
			return counts, err
		}
		rest.Keys -= counts[n].Keys
		rest.Expires -= counts[n].Expires
	}
	counts[0] = rest
	return counts, nil
}

// KeyCount returns the number of keys that the database of the command has in this shard.
func (tx *Tx) KeyCount() (uint64, error) {
	if tx.DB != 0 {
		count, err := tx.numberedCount(tx.DB)
		return count.Keys, err
	}
	counts, err := tx.KeyCounts()
	return counts[0].Keys, err
}

// DatabaseSlots returns the first and the last slot in which the database of the command has keys in this shard.
func (tx *Tx) DatabaseSlots() (first, last uint16) {
	if tx.DB != 0 {
		return tx.DB.Slot(), tx.DB.Slot()
	}
	return tx.FirstSlot, tx.LastSlot
}

// EachKeyOfDatabase is EachKey for the slots of the command's database. These slots may have names of another
// database too, for which own is false. The caller counts them, because its walk needs a bound.
func (tx *Tx) EachKeyOfDatabase(from Place, f func(p Place, name []byte, own bool) (bool, error)) error {
	first, last := tx.DatabaseSlots()
	var inUse database.Number // the latest numbered database that was found to count names
	return tx.eachKeyUpTo(max(from, Place(first)<<HashBits), last, func(p Place, name []byte) (bool, error) {
		n := database.Of(name)
		if tx.DB == 0 && n != 0 && n != inUse {
			count, err := tx.numberedCount(n)
			if err != nil {
				return false, err
			}
			if count.Keys == 0 { // the name is from below level 3
				return f(p, name, true)
			}
			inUse = n
		}
		if tx.InScript && n != tx.DB && !tx.Spend(1) { // the script has paid only for its own keys
			return false, ErrOverspent
		}
		return f(p, name, n == tx.DB)
	})
}

// WithoutPrefix takes the prefix of the command's database out of an error reply.
func (tx *Tx) WithoutPrefix(reply *resp.Value) {
	if tx.DB != 0 && reply.IsErr() {
		reply.Str = tx.DB.Text(reply.Str)
	}
}
