package main

import (
	"bytes"
	"context"
	"fmt"

	"millrace/internal/bench/wire"
)

// natsWriter returns a connection to the leader of a stream that publishes depth messages of
// size bytes, and waits for the confirmations of all.
func natsWriter(ctx context.Context, s *system, stream string, depth, size int) (lane, error) {
	addr, err := s.js.home(ctx, stream)
	if err != nil {
		return lane{}, err
	}
	return natsWriterAt(ctx, addr, stream, depth, size)
}

// natsWriterAt is natsWriter for a connection to addr. The stream must exist.
func natsWriterAt(ctx context.Context, addr, stream string, depth, size int) (lane, error) {
	c, err := dialNATS(ctx, addr)
	if err != nil {
		return lane{}, err
	}
	var batch []byte
	var ends []int
	for range depth {
		batch = publish(batch, stream, c.inbox, make([]byte, size))
		ends = append(ends, len(batch))
	}
	values := wire.NewNoise()
	return lane{close: c.close, step: func() (int, error) {
		renew(values, batch, ends, size)
		return depth, c.store(batch, depth)
	}}, nil
}

// store sends a batch of n messages for streams, and waits for the confirmations of all.
func (c *natsConn) store(batch []byte, n int) error {
	if err := c.send(batch); err != nil {
		return err
	}
	for range n {
		m, err := c.next()
		if err != nil {
			return err
		}
		if !bytes.HasPrefix(m.body, []byte(`{"stream":`)) {
			return fmt.Errorf("a message was answered with %q", m.body)
		}
	}
	return nil
}

// natsWriters returns connections that each publish to one of the streams.
func natsWriters(ctx context.Context, s *system, streams []string, conns, depth, size int) ([]lane, error) {
	var lanes []lane
	for i := range conns {
		l, err := natsWriter(ctx, s, streams[i%len(streams)], depth, size)
		if err != nil {
			closeLanes(lanes)
			return nil, err
		}
		lanes = append(lanes, l)
	}
	return lanes, nil
}

// natsWrites is the counterpart of writes, to 16 streams.
func natsWrites(key string, conns, depth int) func(context.Context, *bench, *system) (sample, error) {
	return func(ctx context.Context, b *bench, s *system) (sample, error) {
		lanes, err := natsWriters(ctx, s, names(key, min(conns, 16)), conns, depth, valueBytes)
		if err != nil {
			return sample{}, err
		}
		defer closeLanes(lanes)
		return drive(ctx, s.pids, lanes, b.duration)
	}
}

func natsAloneTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	return besideFsyncs(ctx, b, s, natsWrites("alone", 1, 1))
}

// natsFilled is the counterpart of filled, for 16 streams.
func natsFilled(key string, entries func(b *bench) int) func(context.Context, *bench, *system) error {
	return func(ctx context.Context, b *bench, s *system) error {
		streams := names(key, 16)
		for _, name := range streams { // one at a time, because home keeps the leaders
			if _, err := s.js.home(ctx, name); err != nil {
				return err
			}
		}
		return parallel(len(streams), func(i int) error {
			l, err := natsWriter(ctx, s, streams[i], fillBatch, valueBytes)
			if err != nil {
				return err
			}
			defer l.close()
			for n := 0; n < entries(b); n += fillBatch {
				if _, err := l.step(); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// natsGroupTurn has one consumer for each of 16 streams.
func natsGroupTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	var lanes []lane
	defer func() { closeLanes(lanes) }()
	for _, name := range names("group", 16) {
		if err := s.js.regroup(ctx, name); err != nil {
			return sample{}, err
		}
		l, err := natsConsumer(ctx, s, name)
		if err != nil {
			return sample{}, err
		}
		lanes = append(lanes, l)
	}
	return drive(ctx, s.pids, lanes, b.duration)
}

// natsConsumer returns a connection that fetches ten messages at a time. Each batch also
// acknowledges those of the last one. Only the last acknowledgement asks for a reply: they
// are handled in order, so that it confirms all.
func natsConsumer(ctx context.Context, s *system, stream string) (lane, error) {
	addr, err := s.js.home(ctx, stream)
	if err != nil {
		return lane{}, err
	}
	c, err := dialNATS(ctx, addr)
	if err != nil {
		return lane{}, err
	}
	fetch := publish(nil, "$JS.API.CONSUMER.MSG.NEXT."+stream+".g", c.inbox, fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, consumerCount))
	var acks []string
	var batch []byte
	return lane{close: c.close, step: func() (int, error) {
		batch = batch[:0]
		want := consumerCount
		for i, subject := range acks {
			reply := ""
			if i == len(acks)-1 {
				reply = c.inbox
				want++
			}
			batch = publish(batch, subject, reply, []byte("+ACK"))
		}
		if err := c.send(append(batch, fetch...)); err != nil {
			return 0, err
		}
		acks = acks[:0]
		for range want {
			m, err := c.next()
			switch {
			case err != nil:
				return 0, err
			case bytes.HasPrefix(m.body, []byte("NATS/1.0 404")), bytes.HasPrefix(m.body, []byte("NATS/1.0 408")):
				return 0, errEmpty
			case bytes.HasPrefix(m.body, []byte("NATS/1.0")):
				return 0, fmt.Errorf("a fetch was answered with %q", m.body)
			case m.reply != "": // otherwise it confirms the acknowledgements
				acks = append(acks, m.reply)
			}
		}
		return len(acks), nil
	}}, nil
}
