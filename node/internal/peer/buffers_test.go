package peer

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"millrace/internal/base/replybuf"
	"millrace/internal/protocol/call"
)

// The bytes that cut returns are not shared until the next cut, and are shared from then on.
func TestCutBuffersAreShared(t *testing.T) {
	const size = keepBuffer + 1
	fill := func(b []byte) []byte { return append(b, bytes.Repeat([]byte{1}, size)...) }
	var q sendQueue
	shared := false
	for range 50 { // a pool may drop a buffer
		q.append(&outFrame{typ: typeCall, size: size, payload: fill})
		q.cut()
		b := q.cut() // the last part
		scribble := func() (hit bool) {
			clear(newFrameBuffer(frameSize + size).frames[:frameSize+size])
			return b[len(b)-1] == 0
		}
		if scribble() {
			t.Fatal("a buffer is shared while it is written")
		}
		q.cut()
		shared = scribble() || shared
	}
	if !shared {
		t.Error("no buffer was used again")
	}
}

// A frame of up to maxAppendBytes is read into one allocation.
func TestFrameIsAllocatedOnce(t *testing.T) {
	for _, size := range []int{partSize, maxAppendBytes} {
		wire := append(appendHead(nil, typeAppend, 1, 1, size), make([]byte, partSize)...)
		for range size/partSize - 1 {
			wire = append(appendHead(wire, typePart, appendChannel, 0, partSize), make([]byte, partSize)...)
		}
		fr := newFrameReader(bytes.NewReader(wire))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var err error
		for err == nil {
			_, err = fr.next()
		}
		runtime.ReadMemStats(&after)
		if got := int(after.TotalAlloc - before.TotalAlloc); err != io.EOF || got > size+size/4 {
			t.Errorf("a frame of %d bytes took %d: %v", size, got, err)
		}
	}
}

// Small calls and replies are encoded into the send queue without an allocation.
func TestQueueingAllocatesNothing(t *testing.T) {
	ours, _ := net.Pipe()
	c := pipeConn(newNet(t, 1, nil).nodes[0], ours)
	calls, reply := []*call.Call{writeCall(1, "XADD", "s")}, []byte("+OK\r\n")
	if n := testing.AllocsPerRun(500, func() {
		c.submit(calls)
		c.answer(calls[0], &incomingTag{}, 1, &call.Result{Reply: reply})
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// pageOf answers c with n times a letter in a Buffer, as a shard does.
func pageOf(c *call.Call, letter byte, n int) []byte {
	b := replybuf.Get(replybuf.FrameBytes + n)
	page := b.Empty()[replybuf.FrameBytes : replybuf.FrameBytes+n]
	copy(page, bytes.Repeat([]byte{letter}, n))
	c.Tag.(replybuf.Taker).Take(b)
	return page
}

// A large reply is sent from where the shard has made it, in the bytes that a copy would have.
func TestPageIsNotCopied(t *testing.T) {
	const size = partSize / 2
	for _, ends := range [][]int{nil, {10, size}} {
		ours, _ := net.Pipe()
		c := pipeConn(newNet(t, 1, nil).nodes[0], ours)
		tag := new(incomingTag)
		cl := &call.Call{Kind: call.Read, Shard: 3, Cmds: make([][][]byte, max(len(ends), 1)), Tag: tag}
		tag.watch(cl)
		tag.Ran(0, 77)
		res := &call.Result{Reply: pageOf(cl, 'a', size), Ends: ends}
		copied := tag.prefix(replyFrame(3, 9, res), res)
		want := copied.encode(nil)
		c.answer(cl, tag, 9, res)
		got := c.queues[callQueue].cut()
		if !bytes.Equal(got, want) || &got[len(got)-1] != &res.Reply[size-1] {
			t.Errorf("with the ends %v, the frame is a copy, or begins with %x instead of %x", ends, got[:50], want[:50])
		}
	}
}

// holder is the Taker of one call.
type holder struct{ *replybuf.Buffer }

func (h *holder) Take(b *replybuf.Buffer) { h.Buffer = b }

// Each caller gets its own bytes and keeps them until it releases them, while others release theirs, and the connection breaks.
func TestPagesStayWithTheirCalls(t *testing.T) {
	n := newNet(t, 2, nil)
	a, b := n.nodes[0], n.nodes[1]
	address, _ := n.resolve(b.id)
	between := newProxy(t, address)
	n.setAddr(b.id, between.addr())
	b.handler.onSubmit(func(c *call.Call) {
		size, _ := strconv.Atoi(string(c.Cmds[0][1]))
		go c.Done(call.Result{Reply: pageOf(c, c.Cmds[0][0][0], size)})
	})
	connect(t, a, b)
	lengths := []int{5000, readBuffer + 1, partSize, 3*partSize + 7}
	var callers sync.WaitGroup
	var failures atomic.Int64
	for i := range 6 {
		letter := []byte{byte('a' + i)}
		callers.Go(func() {
			var before holder // is checked only after the next reply has come
			var page []byte
			for round, until := 0, time.Now().Add(time.Minute); round < 60 && time.Now().Before(until); {
				size, tag := lengths[(i+round)%len(lengths)], new(holder)
				kind := []call.Kind{call.Read, call.Block}[round%2]
				done := send(a.Peers, b.id, &call.Call{Kind: kind, Proto: 2, Cmds: [][][]byte{{letter, []byte(strconv.Itoa(size))}}, Tag: tag})
				if i == 0 && round%20 == 10 && failures.Load() <= int64(round/20) {
					between.cut()
				}
				res := <-done
				if (res.Err == nil) != (tag.Buffer != nil) || res.Err == nil && len(res.Reply) != size {
					t.Errorf("%d of %d bytes, with the error %v; in a buffer: %t", len(res.Reply), size, res.Err, tag.Buffer != nil)
					return
				}
				if res.Err != nil {
					if i == 0 {
						failures.Add(1)
					}
					time.Sleep(5 * time.Millisecond)
					continue
				}
				if bytes.Count(page, letter) != len(page) || bytes.Count(res.Reply, letter) != size {
					t.Errorf("caller %s has the bytes of another", letter)
				}
				if before.Buffer != nil {
					before.Release()
				}
				before, page = *tag, res.Reply
				round++
			}
			if len(page) == 0 {
				t.Errorf("caller %s has got no reply", letter)
			}
		})
	}
	callers.Wait()
}
