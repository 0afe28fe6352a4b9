package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"millrace/internal/bench/wire"
)

// valueBytes is the size of an entry's value, in its only field.
const valueBytes = 100

// script is a cycle of batches that are built in advance. Lanes share it.
type script struct {
	batches [][]byte
	replies int    // to a batch
	want    string // the start of each good reply, such as "$" or "*100"
	null    bool   // a reply of *-1 means that nothing is left to read
	// size is set if the commands are XADDs. Then each gets a new value of this many bytes whenever
	// it is sent, and each batch must reach enough copies.
	size int
	ends [][]int // of the commands in each batch
}

// newScript builds n batches of depth commands each.
func newScript(n, depth int, want string, build func(dst []byte) []byte) *script {
	sc := &script{replies: depth, want: want}
	for range n {
		var b []byte
		var ends []int
		for range depth {
			b = build(b)
			ends = append(ends, len(b))
		}
		sc.batches, sc.ends = append(sc.batches, slices.Clip(b)), append(sc.ends, ends)
	}
	return sc
}

// lane returns a connection to addr that sends the batches from number from on.
func (sc *script) lane(ctx context.Context, s *system, addr string, from int) (lane, error) {
	c, err := s.dial(ctx, addr)
	if err != nil {
		return lane{}, err
	}
	at := from % len(sc.batches)
	var buf []byte
	values := wire.NewNoise()
	return lane{close: c.Close, step: func() (int, error) {
		batch := sc.batches[at]
		if sc.size > 0 {
			buf = append(append(buf[:0], batch...), s.confirm...)
			renew(values, buf, sc.ends[at], sc.size)
			batch = buf
		}
		at = (at + 1) % len(sc.batches)
		if err := c.Send(batch); err != nil {
			return 0, err
		}
		for range sc.replies {
			if _, err := c.Reply(false); err != nil {
				return 0, err
			}
			if sc.null && string(c.Head) == "*-1" {
				return 0, errEmpty
			}
			if !strings.HasPrefix(string(c.Head), sc.want) {
				return 0, fmt.Errorf("the server answered %s", c.Head)
			}
		}
		if sc.size > 0 {
			return sc.replies, s.confirmedBy(c)
		}
		return sc.replies, nil
	}}, nil
}

// confirmedBy reads the reply to s.confirm, if there is one.
func (s *system) confirmedBy(c *wire.Conn) error {
	if len(s.confirm) == 0 {
		return nil
	}
	b, err := c.Reply(true)
	if err == nil && !slices.Contains(s.confirmed, string(b)) {
		err = fmt.Errorf("too few copies are confirmed: %q", b)
	}
	return err
}

// place is an address with the streams whose clients connect there.
type place struct {
	addr    string
	streams []string
}

// places groups the streams by their homes.
func (s *system) places(streams []string) []place {
	var ps []place
	for _, name := range streams {
		addr := s.home(name)
		i := slices.IndexFunc(ps, func(p place) bool { return p.addr == addr })
		if i < 0 {
			i = len(ps)
			ps = append(ps, place{addr: addr})
		}
		ps[i].streams = append(ps[i].streams, name)
	}
	return ps
}

// lanes returns n connections. Their places follow the number of streams at each: of 16
// connections, a place with half of the streams has 8. build returns the script for a place.
func (s *system) lanes(ctx context.Context, n int, streams []string, build func(streams []string) *script) ([]lane, error) {
	places := s.places(streams)
	scripts := make([]*script, len(places))
	var lanes []lane
	for i := range n {
		// Connection i belongs to the place that holds stream i·len/n, in order of places.
		k, at := 0, i*len(streams)/n
		for at >= len(places[k].streams) {
			at -= len(places[k].streams)
			k++
		}
		if scripts[k] == nil {
			scripts[k] = build(places[k].streams)
		}
		l, err := scripts[k].lane(ctx, s, places[k].addr, i*7919)
		if err != nil {
			closeLanes(lanes)
			return nil, err
		}
		lanes = append(lanes, l)
	}
	return lanes, nil
}

// names returns the names of n streams of a row.
func names(row string, n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = "bench-" + row + "-" + strconv.Itoa(i)
	}
	return out
}

// addScript builds n batches of depth XADDs with values of size bytes, to the streams in turn or to
// random ones. options are the words before the ID.
func addScript(n, depth, size int, streams []string, random bool, options ...string) *script {
	rnd := rand.New(rand.NewPCG(1, 2)) // a fixed seed, so that each turn picks the same streams
	value, i := string(make([]byte, size)), 0
	sc := newScript(n, depth, "$", func(dst []byte) []byte {
		i++
		name := streams[i%len(streams)]
		if random {
			name = streams[rnd.IntN(len(streams))]
		}
		return wire.Request(dst, slices.Concat([]string{"XADD", name}, options, []string{"*", "v", value})...)
	})
	sc.size = size
	return sc
}

// fillBatch is the number of XADDs in a batch that prepares a stream.
const fillBatch = 100

// fill writes entries to each stream, with the IDs 1-0, 2-0 and so on.
func (s *system) fill(ctx context.Context, streams []string, entries int) error {
	places := s.places(streams)
	return parallel(16, func(worker int) error {
		for _, p := range places {
			c, err := s.dial(ctx, p.addr)
			if err != nil {
				return err
			}
			defer c.Close()
			if err := fillPlace(c, p.streams, worker, entries); err != nil {
				return err
			}
		}
		return nil
	})
}

// fillPlace fills every 16th stream, beginning with number worker.
func fillPlace(c *wire.Conn, streams []string, worker, entries int) error {
	values := wire.NewNoise()
	value := make([]byte, valueBytes)
	var batch []byte
	n := 0
	flush := func() error {
		if err := c.Send(batch); err != nil {
			return err
		}
		for ; n > 0; n-- {
			if _, err := c.Reply(false); err != nil {
				return err
			}
			if c.Head[0] != '$' {
				return fmt.Errorf("fill a stream: %s", c.Head)
			}
		}
		batch = batch[:0]
		return nil
	}
	for i := worker; i < len(streams); i += 16 {
		for id := range entries {
			values.Fill(value)
			batch = wire.Request(batch, "XADD", streams[i], strconv.Itoa(id+1)+"-0", "v", string(value))
			if n++; n == fillBatch {
				if err := flush(); err != nil {
					return err
				}
			}
		}
	}
	return flush()
}

// renew gives each request of a batch a new value. ends holds the end of each request. A request
// ends with its value of size bytes and CRLF, both in the Redis protocol and in that of NATS.
func renew(n *wire.Noise, batch []byte, ends []int, size int) {
	for _, end := range ends {
		n.Fill(batch[end-2-size : end-2])
	}
}
