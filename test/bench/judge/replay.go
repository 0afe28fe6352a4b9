package main

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"millrace/internal/bench/wire"
)

const (
	// replayCount is the number of entries in one read of a replay.
	replayCount = 1000
	// replayFill bounds the time to write the stream of a replay.
	replayFill = 10 * time.Minute
)

// cursor reads a stream in order.
type cursor struct {
	rewind func() error      // goes to the first entry
	read   func(n int) error // fails unless it gets n entries
	close  func()
}

// replayer writes a stream of options.replay bytes. It returns the number of its entries, and a
// connection that reads it again and again. Before each pass, the files below dir are dropped from
// the page cache. Otherwise the stream would have to exceed the memory of the whole machine.
func (l longLoad) replayer(ctx context.Context, b *bench, s *system, dir string) (lane, int64, error) {
	const key = "replayed"
	writers, err := l.writers(ctx, s, key, 1)
	if err != nil {
		return lane{}, 0, err
	}
	defer closeLanes(writers)
	want := b.replay / int64(l.size)
	fill := &meter{dir: dir, pids: s.pids, size: l.size, most: min(want, s.capacity()/int64(l.size))}
	if err := fill.run(ctx, writers, nil, replayFill); err != nil {
		return lane{}, 0, err
	}
	entries := fill.added.Load()
	if entries < want {
		return lane{}, 0, fmt.Errorf("memory, disk or time ran out after %d of the %d entries to replay", entries, want)
	}
	open := xreadCursor
	if s.js != nil {
		open = natsCursor
	}
	c, err := open(ctx, s, names(key, 1)[0])
	if err != nil {
		return lane{}, 0, err
	}
	left := 0
	return lane{close: c.close, step: func() (int, error) {
		if left == 0 {
			if err := evict(dir); err != nil {
				return 0, err
			}
			if err := c.rewind(); err != nil {
				return 0, err
			}
			left = int(entries)
		}
		n := min(left, replayCount)
		left -= n
		return n, c.read(n)
	}}, entries, nil
}

// xreadCursor reads with XREAD.
func xreadCursor(ctx context.Context, s *system, stream string) (cursor, error) {
	c, err := s.dial(ctx, s.home(stream))
	if err != nil {
		return cursor{}, err
	}
	var after string
	var ids [][]byte
	return cursor{close: c.Close, rewind: func() error { after = "0"; return nil }, read: func(n int) error {
		if err := c.Send(wire.Request(nil, "XREAD", "COUNT", strconv.Itoa(n), "STREAMS", stream, after)); err != nil {
			return err
		}
		reply, err := c.Reply(true)
		if err != nil {
			return err
		}
		if ids, err = delivered(ids[:0], reply, nil); err != nil {
			return err
		}
		if len(ids) != n {
			return fmt.Errorf("XREAD after %s returned %d of %d entries", after, len(ids), n)
		}
		after = string(ids[n-1])
		return nil
	}}, nil
}

// natsCursor reads through a consumer that is as cheap as XREAD: it has one copy, in memory, and
// wants no acknowledgements.
func natsCursor(ctx context.Context, s *system, stream string) (cursor, error) {
	addr, err := s.js.home(ctx, stream)
	if err != nil {
		return cursor{}, err
	}
	c, err := dialNATS(ctx, addr)
	if err != nil {
		return cursor{}, err
	}
	passes, name := 0, ""
	rewind := func() error {
		passes++
		name = stream + ".pass" + strconv.Itoa(passes)
		return s.js.ask(ctx, "CONSUMER.DURABLE.CREATE."+name, map[string]any{"stream_name": stream, "config": map[string]any{
			"durable_name": name[len(stream)+1:], "deliver_policy": "all", "ack_policy": "none", "num_replicas": 1, "mem_storage": true,
		}}, &struct{}{})
	}
	return cursor{close: c.close, rewind: rewind, read: func(n int) error {
		if err := c.send(publish(nil, "$JS.API.CONSUMER.MSG.NEXT."+name, c.inbox, fmt.Appendf(nil, `{"batch":%d}`, n))); err != nil {
			return err
		}
		for range n {
			m, err := c.next()
			if err != nil {
				return err
			}
			if bytes.HasPrefix(m.body, []byte("NATS/1.0")) {
				return fmt.Errorf("a fetch was answered with %q", m.body)
			}
		}
		return nil
	}}, nil
}
