package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"millrace/internal/bench/wire"
	"millrace/internal/kv"
)

// place is a server to connect to, with the numbers of the streams that its connections
// use.
type place struct {
	addr    string
	streams []int
}

func (c *Config) stream(i int) string { return "bench-" + c.Name + "-" + strconv.Itoa(i) }

// places returns the servers to connect to: every address for all streams, or, if
// ClusterAware is set, every leader for the streams that it leads.
func (c *Config) places(ctx context.Context) ([]place, error) {
	if !c.ClusterAware {
		all := make([]int, c.Streams)
		for i := range all {
			all[i] = i
		}
		places := make([]place, len(c.Addrs))
		for i, a := range c.Addrs {
			places[i] = place{a, all}
		}
		return places, nil
	}
	var errs []error
	for _, addr := range c.Addrs { // the first one that answers counts
		leaders, err := c.leaders(ctx, addr)
		if err == nil {
			return c.byLeader(leaders)
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// leaders asks the server at addr for the leaders of all slots.
func (c *Config) leaders(ctx context.Context, addr string) (wire.Leaders, error) {
	cn, err := dial(ctx, c, addr)
	if err != nil {
		return nil, err
	}
	defer cn.Close()
	l, err := cn.Leaders(addr)
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w", addr, err)
	}
	return l, nil
}

// byLeader returns the leaders with the streams that each leads.
func (c *Config) byLeader(leaders wire.Leaders) ([]place, error) {
	var places []place
	at := map[string]int{}
	for i := range c.Streams {
		addr := leaders.Of(c.stream(i))
		if addr == "" {
			return nil, fmt.Errorf("bench: no node leads slot %d of stream %s", kv.Slot([]byte(c.stream(i))), c.stream(i))
		}
		if _, ok := at[addr]; !ok {
			at[addr] = len(places)
			places = append(places, place{addr: addr})
		}
		p := &places[at[addr]]
		p.streams = append(p.streams, i)
	}
	return places, nil
}
