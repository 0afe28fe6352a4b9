package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/bench/wire"
)

const (
	crowdSize = 1000
	// blockMS is the BLOCK time of a waiting client.
	blockMS = "10000"
	// window is the number of entries that may be under way to blocked consumers. It is
	// less than their number, so that some always wait.
	window = crowdSize / 2
	// wakePause is the time between two entries when the time of waking up is measured.
	wakePause = 5 * time.Millisecond
	// tailPause is the same for tails, each of which gets every entry.
	tailPause = 20 * time.Millisecond
)

// crowd is a number of clients that each wait for new entries of one stream.
type crowd struct {
	conns []*wire.Conn
	took  []times // by client: the ages of its entries at their arrival
	timed atomic.Bool
	over  atomic.Bool
	got   chan struct{} // one element for each entry that is under way, if not nil
	wg    sync.WaitGroup
	once  sync.Once
	err   error // of the first client that failed; set by once, read after wg
}

// gather connects the clients and starts them. request appends the next request of a client,
// given the IDs of its last entries, and returns the number of replies before that with the
// entries.
func (s *system) gather(ctx context.Context, stream string, room int, request func(dst []byte, client int, ids [][]byte) ([]byte, int)) (*crowd, error) {
	c := &crowd{conns: make([]*wire.Conn, crowdSize), took: make([]times, crowdSize)}
	if room > 0 {
		c.got = make(chan struct{}, room)
	}
	addr := s.home(stream)
	err := parallel(crowdSize, func(i int) (err error) {
		c.conns[i], err = s.dial(ctx, addr)
		return err
	})
	if err != nil {
		_ = c.disperse()
		return nil, err
	}
	for i, conn := range c.conns {
		c.wg.Go(func() { // ends when disperse closes the connection
			err := c.client(i, conn, request)
			if !c.over.Load() {
				c.once.Do(func() { c.err = err })
			}
		})
	}
	// Let all clients wait before the first entry comes.
	return c, pause(ctx, 300*time.Millisecond)
}

// client repeats the request of client i until it fails, at the latest when disperse closes
// the connection.
func (c *crowd) client(i int, conn *wire.Conn, request func([]byte, int, [][]byte) ([]byte, int)) error {
	var batch []byte
	var ids [][]byte
	for {
		var before int
		batch, before = request(batch[:0], i, ids)
		if err := conn.Send(batch); err != nil {
			return err
		}
		for range before {
			if _, err := conn.Reply(false); err != nil {
				return err
			}
		}
		reply, err := conn.Reply(true)
		if err != nil {
			return err
		}
		next, err := delivered(ids[:0], reply, func(value []byte) {
			if c.timed.Load() {
				c.took[i] = append(c.took[i], age(value))
			}
			select {
			case <-c.got:
			default: // entries are not counted
			}
		})
		if errors.Is(err, errEmpty) { // BLOCK ended
			continue
		}
		if err != nil {
			return err
		}
		ids = next
	}
}

// disperse ends all clients and returns the error of the first that failed before.
func (c *crowd) disperse() error {
	c.over.Store(true)
	for _, conn := range c.conns {
		if conn != nil {
			conn.Close()
		}
	}
	c.wg.Wait()
	return c.err
}

// stampBytes is the length of the time at the start of a value: nanoseconds since the Unix
// epoch, in decimal.
const stampBytes = 19

func age(value []byte) time.Duration {
	ns, _ := strconv.ParseInt(string(value[:stampBytes]), 10, 64)
	return time.Duration(time.Now().UnixNano() - ns)
}

// add sends n XADDs with the present time in each value, and waits for the replies.
func add(c *wire.Conn, stream string, n int) error {
	value := make([]byte, valueBytes)
	copy(value, strconv.FormatInt(time.Now().UnixNano(), 10))
	values := wire.NewNoise()
	var batch []byte
	for range n {
		values.Fill(value[stampBytes:])
		batch = wire.Request(batch, "XADD", stream, "*", "v", string(value))
	}
	if err := c.Send(batch); err != nil {
		return err
	}
	for range n {
		if _, err := c.Reply(false); err != nil {
			return err
		}
		if c.Head[0] != '$' {
			return fmt.Errorf("XADD answered %s", c.Head)
		}
	}
	return nil
}

// claim waits until an entry may be sent, and returns how many may be, at most limit.
func (c *crowd) claim(limit int) int {
	for n := 0; ; n++ {
		if n == limit {
			return n
		}
		select {
		case c.got <- struct{}{}:
		default:
			if n > 0 {
				return n
			}
			select {
			case c.got <- struct{}{}:
			case <-time.After(time.Second): // a consumer has failed, or the server stalls
				return 0
			}
		}
	}
}

// pace adds an entry in each interval until the time is over.
func (c *crowd) pace(ctx context.Context, producer *wire.Conn, stream string, every, d time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
		if c.got != nil && c.claim(1) == 0 {
			continue
		}
		if err := add(producer, stream, 1); err != nil {
			return err
		}
	}
	return nil
}

// consumers gathers clients that wait in one new group of a stream, and a connection that
// adds to the stream.
func (s *system) consumers(ctx context.Context, stream string) (*crowd, *wire.Conn, error) {
	producer, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return nil, nil, err
	}
	// The group must not read the entries of an earlier turn.
	if err = producer.Command("UNLINK", stream); err == nil {
		err = s.regroup(ctx, []string{stream})
	}
	if err != nil {
		producer.Close()
		return nil, nil, err
	}
	c, err := s.gather(ctx, stream, window, func(dst []byte, i int, ids [][]byte) ([]byte, int) {
		before := 0
		if len(ids) > 0 {
			dst, before = ack(dst, stream, ids), 1
		}
		return wire.Request(dst, "XREADGROUP", "GROUP", "g", "c"+strconv.Itoa(i), "COUNT", "1", "BLOCK", blockMS, "STREAMS", stream, ">"), before
	})
	if err != nil {
		producer.Close()
	}
	return c, producer, err
}

// flood adds entries as fast as the clients take them, and returns the number of those that
// have arrived.
func (c *crowd) flood(producer *wire.Conn, stream string, d time.Duration) (int, error) {
	added := 0
	for end := time.Now().Add(d); time.Now().Before(end); {
		n := c.claim(64)
		if err := add(producer, stream, n); err != nil {
			return added, err
		}
		added += n
	}
	return added - len(c.got), nil
}

// drain waits until all entries have arrived, at most for limit.
func (c *crowd) drain(ctx context.Context, limit time.Duration) error {
	return within(ctx, limit, func() error {
		if n := len(c.got); n > 0 {
			return fmt.Errorf("%d entries have not arrived after %v", n, limit)
		}
		return nil
	})
}

// blockedTurn measures the clients that wait in one group: first how many entries a second
// they take if there are always some to take, then how long one entry needs to a client.
func blockedTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	stream := names("blocked", 1)[0]
	c, producer, err := s.consumers(ctx, stream)
	if err != nil {
		return sample{}, err
	}
	defer producer.Close()
	began, before := time.Now(), usedWithKernel(s.pids)
	arrived, err := c.flood(producer, stream, b.duration/2)
	elapsed, use := time.Since(began), usedWithKernel(s.pids).since(before)
	if err == nil {
		err = c.drain(ctx, 20*time.Second)
	}
	if err == nil {
		c.timed.Store(true)
		err = c.pace(ctx, producer, stream, wakePause, b.duration/2)
	}
	if err := errors.Join(c.disperse(), err); err != nil {
		return sample{}, err
	}
	got := sample{Value: float64(arrived) / elapsed.Seconds(), CPUUS: us(use.cpu) / float64(max(1, arrived)), KernelUS: us(use.kernel) / float64(max(1, arrived))}
	got.quantiles(c.took)
	return got, nil
}

// besideTurn measures how many XADDs a second other clients reach while consumers wait in a
// group and are served, divided by their number without those consumers.
func besideTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	writers := writes("beside", 16, 16, 16)
	half := *b
	short := *b.options
	short.duration = b.duration / 2
	half.options = &short
	without, err := writers(ctx, &half, s)
	if err != nil {
		return sample{}, err
	}
	stream := names("beside-group", 1)[0]
	c, producer, err := s.consumers(ctx, stream)
	if err != nil {
		return sample{}, err
	}
	defer producer.Close()
	flooded := make(chan error, 1)
	go func() { // ends after the time of the writers, which besideTurn waits for
		_, err := c.flood(producer, stream, short.duration)
		flooded <- err
	}()
	with, err := writers(ctx, &half, s)
	err = errors.Join(err, <-flooded)
	if err := errors.Join(c.disperse(), err); err != nil {
		return sample{}, err
	}
	with.Value /= without.Value
	return with, nil
}

// tailsTurn measures how long an entry needs to clients that all follow the same stream.
func tailsTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	stream := names("tails", 1)[0]
	producer, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return sample{}, err
	}
	defer producer.Close()
	v, err := producer.Ask("XADD", stream, "*", "v", "first")
	if err != nil || v.IsErr() {
		return sample{}, fmt.Errorf("XADD: %s %w", v.Str, err)
	}
	first := string(v.Str)
	c, err := s.gather(ctx, stream, 0, func(dst []byte, _ int, ids [][]byte) ([]byte, int) {
		from := first
		if len(ids) > 0 {
			from = string(ids[len(ids)-1])
		}
		return wire.Request(dst, "XREAD", "BLOCK", blockMS, "STREAMS", stream, from), 0
	})
	if err != nil {
		return sample{}, err
	}
	c.timed.Store(true)
	err = c.pace(ctx, producer, stream, tailPause, b.duration)
	if err == nil {
		err = pause(ctx, 300*time.Millisecond) // until the last have arrived
	}
	if err := errors.Join(c.disperse(), err); err != nil {
		return sample{}, err
	}
	var got sample
	got.quantiles(c.took)
	got.Value = got.P50MS
	return got, nil
}
