package streams

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/internal/state/keyspace"
	"millrace/kv"
)

// maxCompared bounds the decoded records that Unwritten compares, so that tests of large states stay fast.
const maxCompared = 300

// Unwritten returns an error if the shard of tx has a decoded record that differs from the one in r, which has all that it has flushed.
// Then a command has changed the record without marking it. A replica that keeps it in memory would write the
// change later, and one that restarts would lose it.
func Unwritten(tx *Tx, r kv.Reader) error {
	s := tx.state
	c := comparison{r: r}
	if s.Sys != nil {
		if _, stored, _ := r.Get(kv.SystemKey(s.FirstSlot, kv.SystemState)); stored {
			c.same(kv.SystemKey(s.FirstSlot, kv.SystemState), s.Sys.Encode())
		}
	}
	for sec := range s.Sections() {
		if sec.Keys > 0 || sec.Cleanups > 0 || sec.Leases.Count > 0 {
			c.same(kv.SystemKey(sec.Slot, kv.SystemSection), sec.Encode())
		}
	}
	for k := range s.Cached() {
		if c.compared > maxCompared {
			break
		}
		h := headOf(k)
		c.same(keyspace.MetaKey(k.Name), k.Append(nil))
		for _, g := range h.groups {
			c.group(h, g)
		}
	}
	return c.err
}

type comparison struct {
	r        kv.Reader
	compared int
	err      error
}

func (c *comparison) group(h *Head, g *group) {
	if g == nil || g.gone || c.compared > maxCompared {
		return
	}
	c.same(appendGroupKey(nil, h.Prefix, g.name), g.encode())
	for _, m := range g.byCID {
		if c.compared <= maxCompared {
			c.same(appendConsumerKey(nil, h.Prefix, g.gid, m.cid), m.encode())
		}
	}
	for _, r := range g.runs {
		if len(r.ids) > 0 && c.compared <= maxCompared {
			c.same(appendPendingKey(nil, h.Prefix, g.gid, r.start), r.append(nil))
		}
	}
}

func (c *comparison) same(key, decoded []byte) {
	c.compared++
	stored, _, err := c.r.Get(key)
	if err == nil && !bytes.Equal(stored, decoded) {
		err = fmt.Errorf("%s is %x in memory, and %x is stored", printKey(key), decoded, stored)
	}
	c.err = errors.Join(c.err, err)
}
