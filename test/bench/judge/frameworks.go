package main

import (
	"bytes"
	"context"
	"crypto/sha1" //nolint:gosec // the name of a script is its SHA-1
	"fmt"
	"strconv"

	"millrace/internal/bench/wire"
)

// The loads of this file are those of job frameworks.

// listPairs is the number of lists in row list. Each has a producer and a worker.
const listPairs = 25

func listTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	var lanes []lane
	defer func() { closeLanes(lanes) }()
	for _, name := range names("list", listPairs) {
		l, err := s.listPair(ctx, name)
		if err != nil {
			return sample{}, err
		}
		lanes = append(lanes, l)
	}
	return drive(ctx, s.pids, lanes, b.duration)
}

// listPair returns two connections: one waits in BRPOP for the job that the other pushes. The operations are jobs.
func (s *system) listPair(ctx context.Context, list string) (lane, error) {
	conns, err := s.dialEach(ctx, 2, func(int) string { return s.home(list) })
	if err != nil {
		return lane{}, err
	}
	worker, producer := conns[0], conns[1]
	pop, push := wire.Request(nil, "BRPOP", list, "10"), wire.Request(nil, "LPUSH", list, string(make([]byte, valueBytes)))
	values := wire.NewNoise()
	return lane{close: func() { closeConns(conns) }, step: func() (int, error) {
		renew(values, push, []int{len(push)}, valueBytes)
		if err := worker.Send(pop); err != nil {
			return 0, err
		}
		if err := producer.Send(push); err != nil {
			return 0, err
		}
		if err := expect(producer, 1, []byte(":1\r\n")); err != nil {
			return 0, err
		}
		return 1, expect(worker, 1, push[len(push)-valueBytes-2:])
	}}, nil
}

// moveJob adds a job to a queue of a list and a hash. If more than 100 wait, it moves the oldest one to a stream.
const moveJob = `
local id = redis.call('INCR', KEYS[4])
redis.call('HSET', KEYS[2], id, ARGV[1])
if redis.call('LPUSH', KEYS[1], id) <= 100 then
	return 'waiting'
end
id = redis.call('RPOP', KEYS[1])
local job = redis.call('HGET', KEYS[2], id)
redis.call('HDEL', KEYS[2], id)
return redis.call('XADD', KEYS[3], 'MAXLEN', '~', 1000, '*', 'id', id, 'job', job)`

func loadMoveJob(ctx context.Context, _ *bench, s *system) error {
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Command("SCRIPT", "LOAD", moveJob)
}

// moveJobs returns calls of moveJob on some queues in turn.
func moveJobs(queues []string) *script {
	sha, job, i := fmt.Sprintf("%x", sha1.Sum([]byte(moveJob))), string(make([]byte, valueBytes)), 0 //nolint:gosec // see the import
	sc := newScript(len(queues), 1, "$", func(dst []byte) []byte {
		i++
		tag := "{" + queues[i%len(queues)] + "}"
		return wire.Request(dst, "EVALSHA", sha, "4", tag+"wait", tag+"jobs", tag+"done", tag+"id", job)
	})
	sc.size = valueBytes
	return sc
}

// The load of row publish.
const (
	subscribers  = 100
	publishDepth = 16
)

// publishTurn measures messages that have reached all subscribers. These connect to the nodes in turn. The next
// batch is published when all have the last one, so that no server gains by a backlog.
func publishTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	channel := names("publish", 1)[0]
	conns, err := s.dialEach(ctx, 1+subscribers, func(i int) string {
		if i == 0 {
			return s.home(channel)
		}
		return s.addrs[i%len(s.addrs)]
	})
	if err != nil {
		return sample{}, err
	}
	defer closeConns(conns)
	publisher := conns[0]
	for _, c := range conns[1:] {
		if err := c.Command("SUBSCRIBE", channel); err != nil {
			return sample{}, err
		}
	}
	values, message := wire.NewNoise(), wire.Request(nil, "PUBLISH", channel, string(make([]byte, valueBytes)))
	sc := newScript(1, publishDepth, ":", func(dst []byte) []byte { return append(dst, message...) })
	batch := sc.batches[0]
	step := func() (int, error) {
		renew(values, batch, sc.ends[0], valueBytes)
		if err := publisher.Send(batch); err != nil {
			return 0, err
		}
		if err := expect(publisher, publishDepth, nil); err != nil {
			return 0, err
		}
		for _, c := range conns[1:] {
			if err := expect(c, publishDepth, batch[len(batch)-valueBytes-2:]); err != nil {
				return 0, err
			}
		}
		return publishDepth, nil
	}
	return drive(ctx, s.pids, []lane{{step: step}}, b.duration)
}

// expect reads n replies. None may be an error, and the last one must end with suffix.
func expect(c *wire.Conn, n int, suffix []byte) error {
	for i := range n {
		reply, err := c.Reply(true)
		if err != nil {
			return err
		}
		if reply[0] == '-' || i == n-1 && !bytes.HasSuffix(reply, suffix) {
			return fmt.Errorf("the server answered %.100q", reply)
		}
	}
	return nil
}

// askNumber returns the reply to a command: an integer, or a string that holds one. Null counts as 0.
func askNumber(c *wire.Conn, args ...string) (int, error) {
	v, err := c.Ask(args...)
	switch {
	case err != nil:
		return 0, err
	case v.IsErr():
		return 0, fmt.Errorf("%s: %s", args[0], v.Str)
	case len(v.Str) > 0:
		return strconv.Atoi(string(v.Str))
	}
	return int(v.Int), nil
}

// expectNumber returns an error unless the reply to a command is want.
func expectNumber(c *wire.Conn, want int, args ...string) error {
	got, err := askNumber(c, args...)
	if err == nil && got != want {
		err = fmt.Errorf("%q answered %d instead of %d", args[:min(len(args), 6)], got, want)
	}
	return err
}

// dialEach returns n connections, to the addresses that addr names, or none.
func (s *system) dialEach(ctx context.Context, n int, addr func(i int) string) (conns []*wire.Conn, err error) {
	for i := range n {
		c, err := s.dial(ctx, addr(i))
		if err != nil {
			closeConns(conns)
			return nil, err
		}
		conns = append(conns, c)
	}
	return conns, nil
}

func closeConns(conns []*wire.Conn) {
	for _, c := range conns {
		c.Close()
	}
}
