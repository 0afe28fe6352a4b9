package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"

	"millrace/internal/bench/wire"
)

// cursor reads one stream after another, each in order. One goroutine uses it.
type cursor interface {
	// rewind goes to the first entry of a stream.
	rewind(ctx context.Context, stream string) error
	// read reads the next n entries, and calls each, unless nil, with their values. A group acknowledges them at once.
	// Only a group may get fewer than n, because its reply can end at a size.
	read(n int, each func(value []byte)) error
	close()
}

// readCommand is the command with which a cursor reads.
type readCommand string

const (
	byXREAD  readCommand = "XREAD"
	byXRANGE readCommand = "XRANGE"
	byGroup  readCommand = "XREADGROUP"
)

// openCursor returns a cursor for the given streams. It must be rewound before its first read.
func (s *system) openCursor(ctx context.Context, streams []string, command readCommand) (cursor, error) {
	if s.js != nil {
		return &natsCursor{js: s.js, acks: command == byGroup}, nil
	}
	c := &redisCursor{command: command, homes: map[string]*wire.Conn{}}
	for _, p := range s.places(streams) {
		conn, err := s.dial(ctx, p.addr)
		if err != nil {
			c.close()
			return nil, err
		}
		c.conns = append(c.conns, conn)
		for _, name := range p.streams {
			c.homes[name] = conn
		}
	}
	return c, nil
}

// redisCursor reads from Millrace or Redis, and fails unless the IDs rise.
type redisCursor struct {
	command readCommand
	conns   []*wire.Conn
	homes   map[string]*wire.Conn // by stream

	stream string
	after  string   // the last ID that was read
	ids    [][]byte // of the last page; kept for their memory
}

func (c *redisCursor) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

func (c *redisCursor) rewind(_ context.Context, stream string) error {
	c.stream, c.after = stream, "0-0"
	if c.command != byGroup {
		return nil
	}
	if err := c.homes[stream].Command("XGROUP", "DESTROY", stream, "g"); err != nil {
		return err
	}
	return c.homes[stream].Command("XGROUP", "CREATE", stream, "g", "0")
}

func (c *redisCursor) read(n int, each func(value []byte)) error {
	count := strconv.Itoa(n)
	words := []string{"XREAD", "COUNT", count, "STREAMS", c.stream, c.after}
	switch c.command {
	case byXRANGE:
		words = []string{"XRANGE", c.stream, "(" + c.after, "+", "COUNT", count}
	case byGroup:
		words = []string{"XREADGROUP", "GROUP", "g", "c", "COUNT", count, "STREAMS", c.stream, ">"}
	}
	conn := c.homes[c.stream]
	if err := conn.Send(wire.Request(nil, words...)); err != nil {
		return err
	}
	reply, err := conn.Reply(true)
	if err != nil {
		return err
	}
	if err := c.advance(reply, n, each); err != nil {
		return fmt.Errorf("%s of %s after %s: %w", c.command, c.stream, c.after, err)
	}
	if c.command == byGroup {
		if err := conn.Send(ack(nil, c.stream, c.ids)); err != nil {
			return err
		}
		if _, err := conn.Reply(false); err != nil {
			return err
		}
		if string(conn.Head) != ":"+strconv.Itoa(len(c.ids)) {
			return fmt.Errorf("XACK of %d entries answered %s", len(c.ids), conn.Head)
		}
	}
	return nil
}

// advance checks the reply to a read of n entries, and moves the cursor behind them.
func (c *redisCursor) advance(reply []byte, n int, each func(value []byte)) error {
	parse, fewest := delivered, n
	switch c.command {
	case byXRANGE:
		parse = listed
	case byGroup:
		fewest = 1
	}
	var err error
	if c.ids, err = parse(c.ids[:0], reply, each); err != nil {
		return err
	}
	if len(c.ids) < fewest || len(c.ids) > n {
		return fmt.Errorf("got %d of %d entries", len(c.ids), n)
	}
	last := []byte(c.after)
	for _, id := range c.ids {
		if compareIDs(last, id) >= 0 {
			return fmt.Errorf("the ID %s follows %s", id, last)
		}
		last = id
	}
	c.after = string(last)
	return nil
}

// compareIDs orders two IDs without parsing them: of two numbers, the one with more digits is greater.
func compareIDs(a, b []byte) int {
	aMS, aSeq, _ := bytes.Cut(a, []byte("-"))
	bMS, bSeq, _ := bytes.Cut(b, []byte("-"))
	return cmp.Or(len(aMS)-len(bMS), bytes.Compare(aMS, bMS), len(aSeq)-len(bSeq), bytes.Compare(aSeq, bSeq))
}

// natsCursor reads through a consumer, from the server that leads it. Without acks, the consumer is as
// cheap as XREAD: it has one copy, in memory. With acks, it has three on disk, and one message acknowledges a page.
type natsCursor struct {
	js   *jetStream
	acks bool

	conn     *natsConn // nil before the first rewind
	consumer string    // the names of the stream and the consumer, as in a subject
}

func (c *natsCursor) close() {
	if c.conn != nil {
		c.conn.close()
	}
}

func (c *natsCursor) rewind(ctx context.Context, stream string) error {
	c.close()
	c.consumer = stream + ".replay"
	config := map[string]any{"durable_name": "replay", "ack_policy": "none", "num_replicas": 1, "mem_storage": true}
	if c.acks {
		config = map[string]any{"durable_name": "replay", "ack_policy": "all", "num_replicas": natsNodes, "max_ack_pending": 10_000}
	}
	_ = c.js.ask(ctx, "CONSUMER.DELETE."+c.consumer, nil, &struct{}{}) // there may be none
	var info streamInfo                                                // a consumer names its leader as a stream does
	err := c.js.ask(ctx, "CONSUMER.DURABLE.CREATE."+c.consumer, map[string]any{"stream_name": stream, "config": config}, &info)
	if err != nil {
		return err
	}
	addr, ok := c.js.servers[info.Cluster.Leader]
	if !ok {
		return fmt.Errorf("consumer %s has the leader %q", c.consumer, info.Cluster.Leader)
	}
	if c.conn, err = dialNATS(ctx, addr); err != nil {
		return err
	}
	c.conn.r = bufio.NewReaderSize(c.conn.nc, mib) // so that a page takes as few system calls as with the other servers
	return nil
}

func (c *natsCursor) read(n int, each func(value []byte)) error {
	if err := c.conn.send(publish(nil, "$JS.API.CONSUMER.MSG.NEXT."+c.consumer, c.conn.inbox, fmt.Appendf(nil, `{"batch":%d}`, n))); err != nil {
		return err
	}
	var m message
	var err error
	for range n {
		if m, err = c.conn.next(); err != nil {
			return err
		}
		if m.reply == "" {
			return fmt.Errorf("a fetch was answered with %q", m.body)
		}
		if each != nil {
			each(m.body)
		}
	}
	if !c.acks {
		return nil
	}
	if err := c.conn.send(publish(nil, m.reply, c.conn.inbox, []byte("+ACK"))); err != nil {
		return err
	}
	if m, err = c.conn.next(); err != nil {
		return err
	}
	if len(m.body) > 0 {
		return fmt.Errorf("an acknowledgement was answered with %q", m.body)
	}
	return nil
}
