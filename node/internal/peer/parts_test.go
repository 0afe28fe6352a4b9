package peer

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"millrace/internal/protocol/call"
)

// Large frames of any size arrive as they were sent, with a ping after each part. Those of the two queues take turns.
func TestParts(t *testing.T) {
	types := [channelCount][]frameType{appendChannel: {typeAppend, typeAppend}, callChannel: {typeCall, typeCall | answer}}
	for _, n := range []int{partSize + 1, 2 * partSize, 2*partSize + 1, 7*partSize + 100} {
		var queues [channelCount]sendQueue
		payload := func(typ frameType, i int) []byte { return bytes.Repeat([]byte{byte(typ), byte(i), 3}, n)[:n] }
		for queue := range queues {
			for i, typ := range types[queue] {
				queues[queue].append(&outFrame{typ: typ, shard: 5, request: 6, size: n, payload: func(b []byte) []byte { return append(b, payload(typ, i)...) }})
			}
		}
		var wire []byte
		pings := 0
		for queues[appendChannel].waiting()+queues[callChannel].waiting() > 0 {
			for queue := range queues {
				b := queues[queue].cut()
				if len(b) > burst {
					t.Fatalf("%d bytes are sent at once", len(b))
				}
				wire = appendHead(append(wire, b...), typePing, 0, 0, 0)
				pings++
			}
		}
		fr := newFrameReader(iotest.HalfReader(bytes.NewReader(wire)))
		var got [channelCount]int
		for {
			f, err := fr.next()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			switch f.typ {
			case typePing:
				pings--
				continue
			case typePart:
				continue
			}
			queue := partChannel(f.typ)
			i := got[queue]
			got[queue]++
			if f.typ != types[queue][i] || f.shard != 5 || f.request != 6 || !bytes.Equal(f.payload, payload(f.typ, i)) || cap(f.payload) != n {
				t.Errorf("%d bytes: got %d with capacity %d for shard %d, request %d", n, len(f.payload), cap(f.payload), f.shard, f.request)
			}
		}
		if got != [channelCount]int{2, 2} || pings != 0 {
			t.Errorf("%d bytes: got %d frames, and %d pings are missing", n, got, pings)
		}
	}
}

// Parts that do not fit the frame end the connection.
func TestWrongParts(t *testing.T) {
	begin := append(appendHead(nil, typeCall, 1, 1, partSize+10), make([]byte, partSize)...)
	for name, next := range map[string][]byte{
		"another large call": appendHead(nil, typeCall, 1, 2, partSize+10),
		"a part too long":    append(appendHead(nil, typePart, callChannel, 0, 11), make([]byte, 11)...),
		"an empty part":      appendHead(nil, typePart, callChannel, 0, 0),
		"a part of Raft's":   append(appendHead(nil, typePart, appendChannel, 0, 10), make([]byte, 10)...),
		"a third channel":    append(appendHead(nil, typePart, channelCount, 0, 10), make([]byte, 10)...),
	} {
		fr := newFrameReader(bytes.NewReader(append(bytes.Clone(begin), next...)))
		if f, err := fr.next(); err != nil || f.typ != typePart {
			t.Fatalf("the first part: type 0x%02x, %v", uint8(f.typ), err)
		}
		if _, err := fr.next(); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A heartbeat passes a reply and an AppendEntries of 16 MiB that are already on their way.
func TestHeartbeatPassesLargeFrames(t *testing.T) {
	a := newNet(t, 1, nil).nodes[0]
	ours, theirs := net.Pipe() // a pipe without a buffer
	if err := theirs.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	c := pipeConn(a, ours)
	put := func(queue int, typ frameType, size int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.send(queue, outFrame{typ: typ, size: size, payload: func(b []byte) []byte { return append(b, make([]byte, size)...) }})
	}
	put(callQueue, typeCall|answer, 16<<20)
	large := outFrame{typ: typeAppend, size: 16 << 20, payload: func(b []byte) []byte { return append(b, make([]byte, 16<<20)...) }}
	if _, err := c.sendRPC(large, pendingRPCs.Get().(*pendingRPC)); err != nil {
		t.Fatal(err)
	}
	var writer sync.WaitGroup
	writer.Go(c.write)
	in := &counter{r: theirs}
	if _, err := io.ReadFull(in, make([]byte, frameSize)); err != nil { // the frames are on their way
		t.Fatal(err)
	}
	put(raftQueue, typeAnnounce, 100)
	fr := newFrameReader(io.MultiReader(bytes.NewReader(appendHead(nil, typeCall|answer, 0, 0, 16<<20)), in))
	until := func(typ frameType) {
		for f, err := fr.next(); f.typ != typ; f, err = fr.next() {
			if err != nil {
				t.Fatal(err)
			}
			if typ == typeAnnounce && f.typ != typePart {
				t.Fatal("the heartbeat came after a large frame")
			}
		}
	}
	until(typeAnnounce)
	if most := 2*burst + frameSize + 100 + readBuffer; in.n > most {
		t.Errorf("the heartbeat came after %d bytes, want at most %d", in.n, most)
	}
	until(typeCall | answer)
	until(typeAppend)
	theirs.Close()
	c.fail(io.EOF)
	writer.Wait()
}

// pipeConn returns a connection over nc that only writes.
func pipeConn(a *testNode, nc net.Conn) *conn {
	c := &conn{p: a.Peers, l: newLink(a.Peers, nodeID(1)), nc: nc, done: make(chan struct{}), outWrites: map[uint32]int{}, outBlocked: map[*call.Call]uint64{}}
	c.wake = sync.NewCond(&c.mu)
	c.idle = time.NewTimer(time.Hour)
	return c
}

// Calls of any size, and their cancellations, arrive in the order in which they were sent.
func TestCallsKeepTheirOrder(t *testing.T) {
	a := newNet(t, 1, nil).nodes[0]
	ours, theirs := net.Pipe()
	if err := theirs.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	c := pipeConn(a, ours)
	one := func(shard, lane uint32, size int) *call.Call {
		return &call.Call{Shard: shard, Lane: lane, Kind: call.Write, Cmds: [][][]byte{{make([]byte, size)}}, Done: func(call.Result) {}}
	}
	for range 3 { // more than a burst
		c.submit([]*call.Call{one(8, 0, 200<<10)})
	}
	blocked := one(7, 0, 1)
	blocked.Kind = call.Block
	c.submit([]*call.Call{one(9, 1, 1), one(1, 1, 300<<10), one(2, 1, 1), one(3, 2, 1<<20), one(4, 0, 1), one(5, 3, 1), one(6, 2, 1), blocked})
	c.cancel(blocked)
	var writer sync.WaitGroup
	writer.Go(c.write)
	fr := newFrameReader(theirs)
	var got []uint32
	for len(got) < 12 {
		f, err := fr.next()
		if err != nil {
			t.Fatal(err)
		}
		if f.typ != typePart {
			got = append(got, f.shard)
		}
	}
	if want := []uint32{8, 8, 8, 9, 1, 2, 3, 4, 5, 6, 7, 7}; !slices.Equal(got, want) {
		t.Errorf("the calls arrive in the order %d, want %d", got, want)
	}
	theirs.Close()
	c.fail(io.EOF)
	writer.Wait()
}

// counter counts the bytes that were read.
type counter struct {
	r io.Reader
	n int
}

func (c *counter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += n
	return n, err
}
