package stream

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/kv"
)

// maxCompared bounds the decoded records that Unwritten compares, so that tests of large states stay fast.
const maxCompared = 300

// Unwritten returns an error if s has a decoded record that differs from the one in r, which has all that s has flushed.
// Then a command has changed the record without marking it. A replica that keeps it in memory would write the
// change later, and one that restarts would lose it.
func (s *State) Unwritten(r kv.Reader) error {
	c := comparison{r: r}
	if s.sys != nil {
		if _, stored, _ := r.Get(kv.SystemKey(s.firstSlot, kv.SystemState)); stored {
			c.same(kv.SystemKey(s.firstSlot, kv.SystemState), s.sys.encode())
		}
	}
	for _, sec := range s.sections {
		if sec.names > 0 || sec.cleanups > 0 || sec.leases.count > 0 {
			c.same(kv.SystemKey(sec.slot, kv.SystemSection), sec.encode())
		}
	}
	for _, h := range s.cached {
		if c.compared > maxCompared {
			break
		}
		if h == nil || h.gone {
			continue
		}
		c.same(appendHeadKey(nil, h.Name), h.append(nil))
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
	c.same(appendGroupKey(nil, h.prefix, g.name), g.encode())
	for _, m := range g.byCID {
		if c.compared <= maxCompared {
			c.same(appendConsumerKey(nil, h.prefix, g.gid, m.cid), m.encode())
		}
	}
	for _, r := range g.runs {
		if len(r.ids) > 0 && c.compared <= maxCompared {
			c.same(appendPendingKey(nil, h.prefix, g.gid, r.start), r.append(nil))
		}
	}
}

func (c *comparison) same(key, decoded []byte) {
	c.compared++
	stored, _, err := c.r.Get(key)
	if err == nil && !bytes.Equal(stored, decoded) {
		err = fmt.Errorf("%s is %x in memory, and %x is stored", PrintKey(key), decoded, stored)
	}
	c.err = errors.Join(c.err, err)
}
