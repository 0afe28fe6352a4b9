package statetest

import (
	"bytes"
	"errors"
	"fmt"
	"iter"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/state"
)

// maxCompared bounds the decoded records that Unwritten compares, so that tests of large states stay fast.
const maxCompared = 300

// CachedParts returns the records other than its metadata that a key keeps decoded, each with its encoded value. Only the package
// of a data type can see them, so its tests set this variable in TestMain. If it is nil, Unwritten compares only the metadata.
var CachedParts func(k *keyspace.Key) iter.Seq2[[]byte, []byte]

// Unwritten returns an error if s has a decoded record that differs from the one in r, which has all that s has flushed.
// Then a command has changed the record without marking it. A replica that keeps it in memory would write the
// change later, and one that restarts would lose it.
func Unwritten(s *state.State, r kv.Reader) error {
	store := s.LastCall().Store
	c := comparison{r: r}
	if store.Sys != nil {
		if _, stored, _ := r.Get(kv.SystemKey(store.FirstSlot, kv.SystemState)); stored {
			c.same(kv.SystemKey(store.FirstSlot, kv.SystemState), store.Sys.Encode())
		}
	}
	for sec := range store.Sections() {
		if sec.Keys > 0 || sec.Cleanups > 0 || sec.Leases.Count > 0 {
			c.same(kv.SystemKey(sec.Slot, kv.SystemSection), sec.Encode())
		}
	}
	for k := range store.Cached() {
		if c.compared > maxCompared {
			break
		}
		c.key(k)
	}
	return c.err
}

type comparison struct {
	r        kv.Reader
	compared int
	err      error
}

func (c *comparison) key(k *keyspace.Key) {
	c.same(keyspace.MetaKey(k.Name), k.Append(nil))
	if CachedParts == nil {
		return
	}
	for key, decoded := range CachedParts(k) {
		if c.compared > maxCompared {
			return
		}
		c.same(key, decoded)
	}
}

func (c *comparison) same(key, decoded []byte) {
	c.compared++
	stored, _, err := c.r.Get(key)
	if err == nil && !bytes.Equal(stored, decoded) {
		err = fmt.Errorf("%s is %x in memory, and %x is stored", state.PrintKey(key), decoded, stored)
	}
	c.err = errors.Join(c.err, err)
}
