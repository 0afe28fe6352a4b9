package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"time"

	"millrace/internal/bench/wire"
)

// The rows bullmq-like and bullmq-waiting have a load with the shape of BullMQ's, but scripts of our own. A job is two
// calls: bull_add.lua adds it, and bull_next.lua finishes a job and takes the next. Each client makes these
// calls in turn, so the number of waiting jobs stays as the setup left it.
const (
	bullQueues  = 5
	bullClients = 10     // of each queue
	bullEvents  = 10_000 // entries that a queue's stream of events keeps, as in BullMQ
	bullBatch   = 500    // jobs that the setup writes, or a check looks for, at a time

	// bullSettleTimeout bounds the wait for the compactions that follow the writing of a backlog.
	bullSettleTimeout = 30 * time.Second
)

var (
	bullHeader  = messagePack("name", "job")
	bullOptions = messagePack("attempts", "1", "remove", "true")
)

// bullLoad returns the load of a row in which waiting(b) jobs wait, in all queues together.
func bullLoad(key string, waiting func(*bench) int) load {
	queues := func(b *bench, s *system) (all []bullQueue) {
		for _, name := range names(key, bullQueues) {
			all = append(all, bullQueue{s: s, addr: s.home(name), prefix: "{" + name + "}:", waiting: waiting(b) / bullQueues})
		}
		return all
	}
	return load{
		setup: func(ctx context.Context, b *bench, s *system) error { return bullSetup(ctx, b, s, queues(b, s)) },
		turn: func(ctx context.Context, b *bench, s *system) (sample, error) {
			return bullTurn(ctx, b, s, queues(b, s))
		},
	}
}

// bullQueue is one queue on one system. Between turns, no job is active, and the jobs with the greatest IDs wait.
type bullQueue struct {
	s       *system
	addr    string
	prefix  string // of all its keys, with a hash tag
	waiting int    // jobs between turns
}

// bullSetup loads the scripts and fills the queues. It also fills their streams of events, so that
// these are trimmed from the first turn on.
func bullSetup(ctx context.Context, b *bench, s *system, queues []bullQueue) error {
	c, err := s.dial(ctx, s.addrs[0])
	if err != nil {
		return err
	}
	defer c.Close()
	for _, script := range []luaScript{bullAdd, bullNext} {
		if err := c.Command("SCRIPT", "LOAD", script.source); err != nil {
			return err
		}
	}
	var events []string
	for _, q := range queues {
		events = append(events, q.prefix+"events")
	}
	if err := s.fill(ctx, events, bullEvents); err != nil {
		return err
	}
	if err := parallel(len(queues), func(i int) error { return queues[i].fill(ctx) }); err != nil {
		return err
	}
	if queues[0].waiting > 0 {
		b.say("  %s: %d jobs wait", s.key, len(queues)*queues[0].waiting)
		b.settleWithin(ctx, bullSettleTimeout)
	}
	return nil
}

// fill writes the settings and the waiting jobs. These are the same as from bull_add.lua, but plain commands write them faster.
func (q bullQueue) fill(ctx context.Context) error {
	c, err := q.s.dial(ctx, q.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	values := wire.NewNoise()
	var batch []byte
	for first := 1; first <= q.waiting; first += bullBatch {
		jobs, push := min(bullBatch, q.waiting-first+1), []string{"LPUSH", q.prefix + "wait"}
		batch = batch[:0]
		for i := range jobs {
			id := strconv.Itoa(first + i)
			batch = wire.Request(batch, "HSET", q.prefix+id, "name", "job", "data", newJobData(values),
				"options", `{"attempts":"1","remove":"true"}`, "created", unixMS(), "delay", "0", "priority", "0")
			push = append(push, id)
		}
		if err := c.Send(wire.Request(batch, push...)); err != nil {
			return err
		}
		if err := expect(c, jobs+1, nil); err != nil {
			return err
		}
	}
	if err := c.Command("SET", q.prefix+"id", strconv.Itoa(q.waiting)); err != nil {
		return err
	}
	return c.Command("HSET", q.prefix+"settings", "events", strconv.Itoa(bullEvents))
}

// bullTurn measures jobs that were added, taken and finished. Afterwards it checks each queue.
func bullTurn(ctx context.Context, b *bench, s *system, queues []bullQueue) (sample, error) {
	conns, err := s.dialEach(ctx, len(queues)*bullClients, func(i int) string { return queues[i/bullClients].addr })
	if err != nil {
		return sample{}, err
	}
	defer closeConns(conns)
	var clients []*bullClient
	var lanes []lane
	for i, c := range conns {
		client := newBullClient(queues[i/bullClients], c, i)
		clients, lanes = append(clients, client), append(lanes, lane{step: client.step})
	}
	got, err := drive(ctx, s.pids, lanes, b.duration)
	if err != nil {
		return sample{}, err
	}
	return got, parallel(len(queues), func(i int) error { return queues[i].endTurn(clients[i*bullClients:][:bullClients]) })
}

// endTurn lets the clients of the queue finish their last jobs. Then it checks that they took each of the oldest
// jobs exactly once, that nothing is left of these jobs, and that all others still wait.
func (q bullQueue) endTurn(clients []*bullClient) error {
	var taken []int
	for _, client := range clients {
		if _, err := client.next("stop"); err != nil {
			return err
		}
		taken = append(taken, client.taken...)
	}
	c := clients[0].conn
	added, err := askNumber(c, "GET", q.prefix+"id")
	if err != nil {
		return err
	}
	if err := checkConsecutive(taken, added-q.waiting); err != nil {
		return fmt.Errorf("queue %s %w", q.prefix, err)
	}
	for ids := range slices.Chunk(taken, bullBatch) {
		exists := []string{"EXISTS"}
		for _, id := range ids {
			job := q.prefix + strconv.Itoa(id)
			exists = append(exists, job, job+":lock")
		}
		if err := expectNumber(c, 0, exists...); err != nil {
			return err
		}
	}
	events, err := askNumber(c, "XLEN", q.prefix+"events")
	if err != nil {
		return err
	}
	if events < bullEvents || events > bullEvents*11/10 {
		return fmt.Errorf("queue %s has %d events instead of about %d", q.prefix, events, bullEvents)
	}
	if err := expectNumber(c, 0, "LLEN", q.prefix+"active"); err != nil {
		return err
	}
	return expectNumber(c, q.waiting, "LLEN", q.prefix+"wait")
}

// checkConsecutive sorts ids, and returns an error unless they are consecutive and end with last.
func checkConsecutive(ids []int, last int) error {
	slices.Sort(ids)
	for i, id := range ids {
		if want := last - len(ids) + 1 + i; id != want {
			return fmt.Errorf("delivered job %d in place of job %d", id, want)
		}
	}
	return nil
}

// bullClient is a producer and a worker on one connection.
type bullClient struct {
	conn   *wire.Conn
	values *wire.Noise
	// addCall and nextCall are the calls of the two scripts, up to the first argument that changes.
	addCall, nextCall []string
	worker            string // the worker's options in MessagePack
	request           []byte

	running string // the ID of the job that it has taken and not finished; empty for none
	taken   []int  // the IDs of all its jobs
}

func newBullClient(q bullQueue, conn *wire.Conn, number int) *bullClient {
	call := func(script luaScript, keys ...string) []string {
		args := []string{"EVALSHA", script.sha, strconv.Itoa(len(keys))}
		for _, key := range keys {
			args = append(args, q.prefix+key)
		}
		return append(args, q.prefix)
	}
	return &bullClient{
		conn: conn, values: wire.NewNoise(),
		addCall:  call(bullAdd, "id", "settings", "wait", "active", "marker", "events"),
		nextCall: call(bullNext, "settings", "wait", "active", "marker", "events", "stalled", "delayed", "limiter"),
		worker:   messagePack("token", "worker-"+strconv.Itoa(number), "lockMS", "30000"),
	}
}

// step adds a job, finishes the running one and takes the oldest. The queue cannot be empty, because each client adds before it takes.
func (c *bullClient) step() (int, error) {
	if _, err := c.call(c.addCall, unixMS(), bullHeader, bullOptions, newJobData(c.values)); err != nil {
		return 0, err
	}
	reply, err := c.next("take")
	if err != nil {
		return 0, err
	}
	id, err := takenJob(reply)
	if err != nil {
		return 0, err
	}
	c.running, c.taken = strconv.Itoa(id), append(c.taken, id)
	return 1, nil
}

// next calls bull_next.lua, which finishes the running job. then is "take" or "stop".
func (c *bullClient) next(then string) ([]byte, error) {
	return c.call(c.nextCall, unixMS(), c.worker, c.running, then)
}

// call returns the reply of a script, which is valid until the next call. An error reply is returned as an error.
func (c *bullClient) call(script []string, args ...string) ([]byte, error) {
	c.request = wire.Request(c.request[:0], slices.Concat(script, args)...)
	if err := c.conn.Send(c.request); err != nil {
		return nil, err
	}
	reply, err := c.conn.Reply(true)
	if err == nil && reply[0] == '-' {
		err = fmt.Errorf("the server answered %s", c.conn.Head)
	}
	return reply, err
}

// takenJob returns the ID in a reply of bull_next.lua. It fails unless the reply has a job with intact data.
func takenJob(reply []byte) (int, error) {
	t := wire.Tokens{B: reply}
	t.Array()
	id, err := strconv.Atoi(string(t.Bulk()))
	intact := false
	for range t.Array() / 2 {
		if field, value := t.Bulk(), t.Bulk(); string(field) == "data" {
			intact = len(value) == valueBytes && binary.BigEndian.Uint32(value) == crc32.ChecksumIEEE(value[crc32.Size:])
		}
	}
	if err != nil || t.Bad || !intact {
		return 0, fmt.Errorf("the server answered %.400q instead of an intact job", reply)
	}
	return id, nil
}

// newJobData returns random bytes behind their checksum, so that a worker can check a job that another client has added.
func newJobData(values *wire.Noise) string {
	data := make([]byte, valueBytes)
	values.Fill(data)
	binary.BigEndian.PutUint32(data, crc32.ChecksumIEEE(data[crc32.Size:]))
	return string(data)
}

func unixMS() string { return strconv.FormatInt(time.Now().UnixMilli(), 10) }
