package wire

import (
	"fmt"
	"net"
	"strconv"

	"millrace/internal/kv"
	"millrace/resp"
)

// Leaders holds the addresses of the nodes that lead the slots.
type Leaders []slotRun

// slotRun is a run of slots and the address of the node that leads it.
type slotRun struct {
	first, last int64
	addr        string
}

// Of returns the address of the node that leads key, or "" if none does.
func (l Leaders) Of(key string) string {
	slot := int64(kv.Slot([]byte(key)))
	for _, r := range l {
		if r.first <= slot && slot <= r.last {
			return r.addr
		}
	}
	return ""
}

// Leaders asks for the leaders of all slots. asked is the address of the server.
func (c *Conn) Leaders(asked string) (Leaders, error) {
	v, err := c.Ask("CLUSTER", "SLOTS")
	if err != nil {
		return nil, fmt.Errorf("CLUSTER SLOTS: %w", err)
	}
	if v.IsErr() {
		return nil, fmt.Errorf("CLUSTER SLOTS: %s", v.Str)
	}
	var l Leaders
	for _, e := range v.Elems {
		run, ok := parseRun(e, asked)
		if !ok {
			return nil, fmt.Errorf("CLUSTER SLOTS answered %v", v)
		}
		l = append(l, run)
	}
	return l, nil
}

// parseRun reads an element [first, last, [host, port, …], …] of CLUSTER SLOTS. A node that
// does not know its own host leaves it empty, or answers "?". Then the host is that of
// asked.
func parseRun(e resp.Value, asked string) (slotRun, bool) {
	if len(e.Elems) < 3 || len(e.Elems[2].Elems) < 2 {
		return slotRun{}, false
	}
	host, port := string(e.Elems[2].Elems[0].Str), e.Elems[2].Elems[1].Int
	if host == "" || host == "?" {
		var err error
		if host, _, err = net.SplitHostPort(asked); err != nil {
			return slotRun{}, false
		}
	}
	return slotRun{e.Elems[0].Int, e.Elems[1].Int, net.JoinHostPort(host, strconv.FormatInt(port, 10))}, true
}
