package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"millrace/internal/bench/wire"
)

// cappedStreams are streams that XADD MAXLEN ~ keeps at their cap.
type cappedStreams struct {
	key     string // part of their names
	streams int
	maxLen  int
	size    int // bytes of a value
}

var (
	largeCapped = cappedStreams{key: "capped-1k", streams: 16, maxLen: 10_000, size: 1 << 10}
	manyCapped  = cappedStreams{key: "capped-many", streams: 1000, maxLen: 1000, size: valueBytes}
	peerCapped  = cappedStreams{key: "capped-50x1", streams: 16, maxLen: 10_000, size: valueBytes}
)

// fill brings each stream to its cap, and up to half a cap further, so that the streams do not trim in step.
// They get their entries in turn, as in real use, because entries that arrive together are stored together.
func (cs cappedStreams) fill(ctx context.Context, _ *bench, s *system) error {
	places := s.places(names(cs.key, cs.streams))
	return parallel(len(places), func(i int) error {
		c, err := s.dial(ctx, places[i].addr)
		if err != nil {
			return err
		}
		defer c.Close()
		values, value := wire.NewNoise(), make([]byte, cs.size)
		var batch []byte
		for streams := range slices.Chunk(cs.fillOrder(places[i].streams), chunkElements) {
			batch = batch[:0]
			for _, name := range streams {
				values.Fill(value)
				batch = wire.Request(batch, "XADD", name, "MAXLEN", "~", strconv.Itoa(cs.maxLen), "*", "v", string(value))
			}
			if err := c.Send(batch); err != nil {
				return err
			}
			if err := expectIDs(c, len(streams)); err != nil {
				return err
			}
		}
		return nil
	})
}

// fillNATS is the counterpart of fill, for 16 streams of small values. JetStream trims at every message, so nothing needs to be put out of step.
func (cs cappedStreams) fillNATS(ctx context.Context, b *bench, s *system) error {
	for _, name := range names(cs.key, cs.streams) {
		if _, err := s.js.create(ctx, name, name, cs.maxLen); err != nil {
			return err
		}
	}
	return natsFilled(cs.key, constant(cs.maxLen))(ctx, b, s)
}

// fillOrder returns the stream of each XADD of fill. The streams join one after another during the first half of a cap.
func (cs cappedStreams) fillOrder(streams []string) []string {
	var order []string
	lead := cs.maxLen / 2
	for round := range lead + cs.maxLen {
		joined := min(len(streams), 1+round*len(streams)/lead)
		order = append(order, streams[:joined]...)
	}
	return order
}

// expectIDs reads the replies to n XADDs.
func expectIDs(c *wire.Conn, n int) error {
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

// adds returns a builder of scripts that add to random streams, in batches of depth.
func (cs cappedStreams) adds(depth int) func(streams []string) *script {
	return func(streams []string) *script {
		return addScript(1024, depth, cs.size, streams, true, "MAXLEN", "~", strconv.Itoa(cs.maxLen))
	}
}

func (cs cappedStreams) addTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	return pipeline(cs.key, 16, cs.streams, cs.adds(16))(ctx, b, s)
}

// readTurn asks random streams for their oldest or newest entries. The operations are entries.
// It adds first, because the cost of a read varies twofold with the time since the last compaction, and all turns would meet the same.
func (cs cappedStreams) readTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	if _, err := cs.addTurn(ctx, b, s); err != nil {
		return sample{}, err
	}
	const entries = 20
	count := strconv.Itoa(entries)
	got, err := pipeline(cs.key, 16, cs.streams, func(streams []string) *script {
		rnd := rand.New(rand.NewPCG(3, 4))
		return newScript(1024, 16, "*"+count, func(dst []byte) []byte {
			name := streams[rnd.IntN(len(streams))]
			if rnd.IntN(2) == 0 {
				return wire.Request(dst, "XRANGE", name, "-", "+", "COUNT", count)
			}
			return wire.Request(dst, "XREVRANGE", name, "+", "-", "COUNT", count)
		})
	})(ctx, b, s)
	return got.perEntry(entries), err
}

// shortLivedTurn measures streams that each carry one answer of a chat.
func shortLivedTurn(ctx context.Context, b *bench, s *system) (sample, error) {
	tags := names("short-lived", 16)
	return b.driveLanes(ctx, s, len(tags), func(i int) (lane, error) {
		conns, err := s.dialEach(ctx, 2, func(int) string { return s.home(tags[i]) })
		if err != nil {
			return lane{}, err
		}
		c := &chat{producer: conns[0], reader: conns[1], tag: tags[i]}
		return lane{step: c.step, close: func() { closeConns(conns) }}, nil
	})
}

// chatEntries is the mean number of entries in a stream of a chat.
const chatEntries = 50

// chat is a producer and a reader that use one stream after another.
type chat struct {
	producer, reader *wire.Conn
	tag              string // the hash tag of all its streams, so that they have one leader

	stream string
	lastID string // of the entries that the reader has
	left   int    // entries until the stream is deleted
}

// step passes one entry to the blocked reader, which deletes the stream after its last entry.
func (c *chat) step() (int, error) {
	if c.left == 0 {
		c.stream = fmt.Sprintf("{%s}%x", c.tag, rand.Uint64())
		c.lastID = "0"
		c.left = chatEntries/2 + rand.IntN(chatEntries+1)
	}
	if err := c.reader.Send(wire.Request(nil, "XREAD", "BLOCK", "0", "STREAMS", c.stream, c.lastID)); err != nil {
		return 0, err
	}
	if err := c.produce(); err != nil {
		return 0, err
	}
	ids, err := readIDs(c.reader)
	if err != nil {
		return 0, err
	}
	if len(ids) != 1 {
		return 0, fmt.Errorf("one entry was added, but XREAD answered %d", len(ids))
	}
	c.lastID = string(ids[0])
	c.left--
	if c.left > 0 {
		return 1, nil
	}
	return 1, changeOne(c.reader, "DEL", c.stream)
}

func (c *chat) produce() error {
	add := wire.Request(nil, "XADD", c.stream, "*", "v", randomValue(valueBytes))
	if err := c.producer.Send(wire.Request(add, "EXPIRE", c.stream, "600")); err != nil {
		return err
	}
	if err := expectIDs(c.producer, 1); err != nil {
		return err
	}
	return expect(c.producer, 1, []byte(":1\r\n"))
}

// readIDs reads a reply to XREAD or XREADGROUP, and returns the IDs in it. A null reply has none.
func readIDs(c *wire.Conn) ([][]byte, error) {
	reply, err := c.Reply(true)
	if err != nil || string(c.Head) == "*-1" {
		return nil, err
	}
	return delivered(nil, reply, nil)
}

// changeOne sends a command that must answer 1.
func changeOne(c *wire.Conn, args ...string) error {
	if err := c.Send(wire.Request(nil, args...)); err != nil {
		return err
	}
	return expect(c, 1, []byte(":1\r\n"))
}
