package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"millrace/internal/bench/wire"
)

// historyShape describes the streams of a history.
type historyShape struct {
	size int // bytes of a value
	// streams is a multiple of historyReaders. If each reader has one stream, they are written in bulk, and otherwise an entry at a time.
	streams int
	huge    bool // the values have ten times the memory of a node instead of half of it
}

// leastMemory is the least --memory that a node accepts.
const leastMemory = 64 << 20

// plan returns the entries of each stream and the --memory of a node, for options.history bytes.
func (shape historyShape) plan(bytes int64, jetStream bool) (length int, memory int64) {
	memory = 2 * bytes // so the block cache holds a quarter of the values
	if shape.huge {
		memory, bytes = bytes, 10*bytes
	}
	entries := bytes / int64(shape.size)
	if jetStream {
		entries = min(entries, bytes/512) // it writes small entries slowly
	}
	const page = 100 // whole pages, so that short streams do not end with a tiny one
	return (int(entries)/shape.streams/page + 1) * page, max(memory, leastMemory)
}

// history is a system of its own with filled streams.
type history struct {
	*system
	dir     string // has the files of the servers
	shape   historyShape
	streams []string
	length  int // entries of each stream
}

// historyOf returns servers of the same kind as like that hold a history of the given shape. Millrace has one node if single is set.
// They are started and filled on the first call, and end when another shape is asked of their kind.
func (b *bench) historyOf(ctx context.Context, shape historyShape, like *system, single bool) (*history, error) {
	if like.js != nil {
		shape.streams = historyReaders // each of its streams is a Raft group with files of its own, so many would only slow it
	}
	dir := filepath.Join(b.dir, historyPrefix+like.key)
	if single && like.isMillrace() {
		dir += "-single"
	}
	if i := slices.IndexFunc(b.histories, func(h *history) bool { return h.dir == dir }); i >= 0 {
		if b.histories[i].shape == shape {
			return b.histories[i], nil
		}
		b.histories[i].close()
		b.histories = slices.Delete(b.histories, i, i+1)
	}
	length, memory := shape.plan(b.history, like.js != nil)
	h := &history{dir: dir, shape: shape, streams: names("history", shape.streams), length: length}
	began := time.Now()
	var err error
	h.system, err = b.startLike(ctx, like, dir, single, "--memory", strconv.FormatInt(memory, 10))
	started := time.Now()
	if err == nil {
		err = h.fill(ctx)
	}
	if err != nil {
		h.close()
		return nil, err
	}
	b.say("%s: started in %.1f s, and got %d × %d entries of %d bytes in %.1f s", filepath.Base(dir), started.Sub(began).Seconds(), shape.streams, length, shape.size, time.Since(started).Seconds())
	b.histories = append(b.histories, h)
	return h, nil
}

// close ends the servers and deletes their files.
func (h *history) close() {
	if h.system != nil {
		h.system.close()
	}
	_ = os.RemoveAll(h.dir)
}

// fill writes the streams, a reader's share or less on each connection.
func (h *history) fill(ctx context.Context) error {
	var parts []place
	if h.js != nil {
		for _, name := range h.streams {
			addr, err := h.js.home(ctx, name)
			if err != nil {
				return err
			}
			parts = append(parts, place{addr, []string{name}})
		}
		return parallel(len(parts), func(i int) error { return h.fillNATS(ctx, parts[i]) })
	}
	for _, p := range h.places(h.streams) {
		for streams := range slices.Chunk(p.streams, len(h.streams)/historyReaders) {
			parts = append(parts, place{p.addr, streams})
		}
	}
	return parallel(len(parts), func(i int) error { return h.fillRedis(ctx, parts[i]) })
}

// batches builds the entries of some streams with add, and passes them to flush in batches of n.
// Of streams that grow an entry at a time, a batch has one entry each, so that no two of a stream share a record of the Raft log.
func (h *history) batches(streams []string, add func(dst []byte, stream string, value []byte) []byte, flush func(batch []byte, n int) error) error {
	run := 1
	if len(h.streams) == historyReaders {
		run = min(1000, mib/2/h.shape.size)
	}
	var numbers []int
	for _, name := range streams {
		numbers = append(numbers, slices.Index(h.streams, name))
	}
	values, value := wire.NewNoise(), make([]byte, h.shape.size)
	var batch []byte
	for from := 0; from < h.length; from += run {
		to := min(from+run, h.length)
		batch = batch[:0]
		for i, name := range streams {
			for position := from; position < to; position++ {
				values.Fill(value)
				putMark(value, mark(numbers[i], position))
				batch = add(batch, name, value)
			}
		}
		if err := flush(batch, len(streams)*(to-from)); err != nil {
			return err
		}
	}
	return nil
}

func (h *history) fillRedis(ctx context.Context, p place) error {
	c, err := h.dial(ctx, p.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	add := func(dst []byte, stream string, value []byte) []byte {
		return wire.Request(dst, "XADD", stream, "*", "v", string(value))
	}
	return h.batches(p.streams, add, func(batch []byte, n int) error {
		if err := c.Send(batch); err != nil {
			return err
		}
		for range n {
			if _, err := c.Reply(false); err != nil {
				return err
			}
			if c.Head[0] != '$' {
				return fmt.Errorf("fill a stream: %s", c.Head)
			}
		}
		return nil
	})
}

func (h *history) fillNATS(ctx context.Context, p place) error {
	c, err := dialNATS(ctx, p.addr)
	if err != nil {
		return err
	}
	defer c.close()
	add := func(dst []byte, stream string, value []byte) []byte { return publish(dst, stream, c.inbox, value) }
	return h.batches(p.streams, add, c.store)
}
