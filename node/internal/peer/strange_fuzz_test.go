package peer

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"millrace/internal/protocol/call"
)

// script is a connection without a network: the other side sends what in has, and then closes it.
type script struct {
	in io.Reader

	mu  sync.Mutex
	out []byte // guarded by mu
}

func (s *script) Read(b []byte) (int, error) { return s.in.Read(b) }
func (s *script) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out = append(s.out, b...)
	return len(b), nil
}
func (*script) Close() error                     { return nil }
func (*script) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
func (*script) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2} }
func (*script) SetDeadline(time.Time) error      { return nil }
func (*script) SetReadDeadline(time.Time) error  { return nil }
func (*script) SetWriteDeadline(time.Time) error { return nil }

// FuzzHandshake plays both sides of a handshake against somebody who does not know the secret and
// sends arbitrary bytes. Nobody gets in, every refusal has one of the known reasons, and the answer is
// short.
func FuzzHandshake(f *testing.F) {
	_, stranger := rawHello(purposePeer, nodeID(0))
	message := func(parts ...[]byte) []byte {
		var b bytes.Buffer
		for _, p := range parts {
			_ = writeMessage(&b, p) // never fails
		}
		return b.Bytes()
	}
	for p := purposePeer; p <= purposeDialMe; p++ {
		hello, _ := rawHello(p, nodeID(0))
		f.Add(false, message(hello, make([]byte, macSize)))
		f.Add(false, message(hello, nil))
	}
	challenge := appendGreeting(nil, stranger.self(0), false)
	f.Add(true, message(challenge, append([]byte{0}, make([]byte, macSize)...)))
	f.Add(true, message(challenge, []byte{5}))
	f.Add(true, message(appendGreeting(nil, stranger.self(verdictOf(ErrOtherCluster)), false)))
	f.Add(false, []byte("\x16\x03\x01\x02\x00\x01"))
	s := &shaker{node: nodeID(0), cluster: func() string { return "cluster-1" }, address: func() string { return "h:1" }}
	s.setSecrets([]byte("a secret that nobody guesses"), []byte("another such secret"))
	f.Fuzz(func(t *testing.T, dials bool, sent []byte) {
		nc := &script{in: bytes.NewReader(sent)}
		var err error
		if dials {
			_, err = s.dial(nc, purposePeer, nodeID(25))
		} else {
			_, _, err = s.accept(nc, func(purpose, identity) error {
				t.Fatalf("%x is admitted", sent)
				return nil
			})
		}
		if !slices.ContainsFunc(verdicts[1:], func(known error) bool { return errors.Is(err, known) }) {
			t.Fatalf("%x ends with %v", sent, err)
		}
		if len(nc.out) > 2*maxHandshake {
			t.Fatalf("%x is answered with %d bytes", sent, len(nc.out))
		}
	})
}

// FuzzFrames sends arbitrary frames from a node that has proved itself. The connection ends, every
// call that arrived is answered once, and those that block are withdrawn.
func FuzzFrames(f *testing.F) {
	frames := func(payloads ...func(b []byte) []byte) []byte {
		var out []byte
		for _, p := range payloads {
			out = p(out)
		}
		return out
	}
	one := func(typ frameType, request uint64, payload []byte) func([]byte) []byte {
		return func(b []byte) []byte { return append(appendHead(b, typ, 1, request, len(payload)), payload...) }
	}
	blocked := appendCall(nil, &call.Call{Shard: 1, Kind: call.Block, Proto: 2, BlockMS: 1000, Cmds: [][][]byte{{[]byte("XREAD")}}})
	write := appendCall(nil, writeCall(1, "XADD", "s", "*", "a", "1"))
	f.Add(frames(one(typeCall, 1, write), one(typeCall, 2, blocked), one(typeCancel, 2, nil), one(typeCall, 2, blocked)))
	f.Add(frames(one(typeCall, 2, blocked), one(typeCall, 2, blocked)))
	f.Add(frames(one(typePing, 1, nil), one(typePing|answer, 1, nil), one(typeLeave, 1, nil), one(typeLeave|answer, 1, nil), one(typeCall, 3, write)))
	f.Add(frames(one(typeProbe, 1, appendProbe(nil, []uint32{1, 2})), one(typeProbe|answer, 1, appendProbes(nil, []call.Probe{{}}))))
	f.Add(frames(one(typeCall|answer, 0, appendResult(nil, &call.Result{})), one(typeVote, 1, appendRPCHeader(nil, &testHead)), one(typeChunk, 1, nil)))

	var mu sync.Mutex
	open := map[*call.Call]bool{} // guarded by mu: the calls that block
	n := newNet(f, 1, func(_ int, c *Config) { c.Logger = slog.New(slog.DiscardHandler) })
	a := n.nodes[0]
	a.handler.onSubmit(func(c *call.Call) {
		if !blocks(c.Kind) {
			c.Done(call.Result{Reply: []byte("+OK\r\n")})
			return
		}
		mu.Lock()
		defer mu.Unlock()
		open[c] = true
	})
	a.handler.onCancel(func(c *call.Call) {
		mu.Lock()
		known := open[c]
		delete(open, c)
		mu.Unlock()
		if known {
			c.Done(call.Result{Err: call.ErrNotSent})
		}
	})
	tr := a.Transport(1, TransportOptions{})
	f.Cleanup(func() { tr.Close() })
	f.Fuzz(func(t *testing.T, sent []byte) {
		nc := &script{in: bytes.NewReader(sent)}
		a.run(nc, identity{node: nodeID(1), cluster: "cluster-1", run: 1}, func() {})
		if a.Connected(nodeID(1)) {
			t.Fatalf("%x: the connection has not ended", sent)
		}
		mu.Lock()
		defer mu.Unlock()
		if len(open) > 0 {
			t.Fatalf("%x: %d blocked calls were not withdrawn", sent, len(open))
		}
		for { // Raft takes nothing here
			select {
			case <-tr.requests:
				continue
			default:
			}
			break
		}
	})
}
