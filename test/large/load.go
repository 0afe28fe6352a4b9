package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/resp"
	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
)

const (
	field       = "v"
	batchBytes  = 1 << 20 // of a pipeline of writes
	fillers     = 4       // connections that fill a stream
	smallShare  = 16      // the small streams get one byte of so many of the steady writes
	steadyTick  = 50 * time.Millisecond
	retryPause  = 200 * time.Millisecond
	replyWithin = 30 * time.Second
)

// addresses has the client addresses of the nodes. The drill replaces them while writers read them.
type addresses struct{ atomic.Pointer[[]string] }

// session is a connection that moves to another node when it breaks. One goroutine uses it.
type session struct {
	addrs  *addresses
	within time.Duration // bounds a pipeline and its replies
	conn   *client.Conn  // nil before the first use
	unhook func() bool   // keeps the end of the context from closing conn
}

// connect returns a connection, which ctx closes when it ends. It tries until then.
func (s *session) connect(ctx context.Context) (*client.Conn, error) {
	for s.conn == nil || s.conn.Broken() {
		s.close()
		addrs := *s.addrs.Load()
		conn, err := client.Dial(0, addrs[rand.IntN(len(addrs))], client.Options{Dial: time.Second, Reply: s.within})
		if err == nil {
			s.conn, s.unhook = conn, context.AfterFunc(ctx, conn.Close)
		} else if err := sleep(ctx, retryPause); err != nil {
			return nil, err
		}
	}
	return s.conn, context.Cause(ctx)
}

func (s *session) close() {
	if s.conn != nil {
		s.unhook()
		s.conn.Close()
		s.conn = nil
	}
}

// do sends a command that is safe to repeat, until it has a reply. It returns an error reply as an error.
func (s *session) do(ctx context.Context, args ...string) (resp.Value, error) {
	for {
		conn, err := s.connect(ctx)
		if err != nil {
			return resp.Value{}, err
		}
		v, result, failure := conn.Do(args...)
		if result == client.Replied && v.IsErr() {
			return v, fmt.Errorf("%q: %s", args, v.Str)
		}
		if result == client.Replied {
			return v, nil
		}
		if err := sleep(ctx, retryPause); err != nil {
			return v, fmt.Errorf("%q: %w: %w", args, err, failure)
		}
	}
}

// load writes entries, and notes them in the ledger.
type load struct {
	ledger *ledger
	addrs  *addresses
}

// add sends one XADD to each of the streams in a pipeline. It returns the streams whose write was not acknowledged.
func (l load) add(ctx context.Context, s *session, streams []int) (failed []int, err error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	writes := make([]write, len(streams))
	commands := make([][]string, len(streams))
	for i, streamNo := range streams {
		writes[i] = l.ledger.begin(streamNo)
		commands[i] = []string{"XADD", keyOf(streamNo), "*", field, string(l.ledger.value(writes[i]))}
	}
	_ = conn.Send(commands...) // after a failure, Receive says that each outcome is unknown
	for _, w := range writes {
		v, result, _ := conn.Receive()
		switch result {
		case client.Replied:
			id, err := parseID(v)
			if err != nil {
				return nil, fmt.Errorf("XADD %s: %w", keyOf(w.streamNo), err)
			}
			l.ledger.settle(w, acked, id)
			continue
		case client.Refused:
			l.ledger.settle(w, refused, check.ID{})
		case client.Unknown:
			l.ledger.settle(w, inDoubt, check.ID{})
		}
		failed = append(failed, w.streamNo)
	}
	return failed, nil
}

func parseID(v resp.Value) (check.ID, error) {
	id, ok := check.ParseID(string(v.Str))
	if !ok {
		return id, fmt.Errorf("%.200q is no ID", v.Str)
	}
	return id, nil
}

// fill adds a number of entries as fast as the cluster takes them. streamOf returns the stream of each.
func (l load) fill(ctx context.Context, entries int, streamOf func(entry int) int) error {
	var next atomic.Int64
	batch := batchBytes / valueBytes(streamOf(0))
	g, ctx := errgroup.WithContext(ctx)
	for range fillers {
		g.Go(func() (err error) {
			s := &session{addrs: l.addrs, within: replyWithin}
			defer s.close()
			var streams []int
			for {
				end := int(next.Add(int64(batch)))
				for entry := end - batch; entry < min(end, entries); entry++ {
					streams = append(streams, streamOf(entry))
				}
				if len(streams) == 0 {
					return nil
				}
				for len(streams) > 0 {
					if streams, err = l.add(ctx, s, streams); err != nil {
						return err
					}
					if len(streams) > 0 {
						time.Sleep(retryPause)
					}
				}
			}
		})
	}
	return g.Wait()
}

// steady writes rate bytes a second to the large stream and to random small ones, until ctx ends.
func (l load) steady(ctx context.Context, rate int64, smallStreams int) error {
	g, both := errgroup.WithContext(ctx)
	g.Go(func() error { return l.pace(both, rate-rate/smallShare, func() int { return large }) })
	g.Go(func() error { return l.pace(both, rate/smallShare, func() int { return 1 + rand.IntN(smallStreams) }) })
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// pace writes rate bytes a second to the streams that pick returns. After a stall, it makes up for one second at most.
func (l load) pace(ctx context.Context, rate int64, pick func() int) error {
	s := &session{addrs: l.addrs, within: replyWithin}
	defer s.close()
	tick := time.NewTicker(steadyTick)
	defer tick.Stop()
	var dueBytes float64
	for last := time.Now(); ; {
		<-tick.C
		now := time.Now()
		dueBytes = min(dueBytes+now.Sub(last).Seconds()*float64(rate), float64(rate))
		last = now
		var streams []int
		for dueBytes > 0 {
			streamNo := pick()
			streams = append(streams, streamNo)
			dueBytes -= float64(valueBytes(streamNo))
		}
		if _, err := l.add(ctx, s, streams); err != nil {
			return err
		}
	}
}
