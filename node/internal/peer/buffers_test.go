package peer

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"testing"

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
			clear(takeBuffer(frameSize + size)[:frameSize+size])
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
		c.answer(calls[0], 1, &call.Result{Reply: reply})
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
