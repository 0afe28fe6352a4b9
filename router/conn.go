package router

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"millrace/acl"
	"millrace/command"
	"millrace/internal/account"
	"millrace/internal/lobby"
	"millrace/resp"
)

// A conn is one client's connection. Its reader goroutine owns it: it takes commands,
// starts the writer, and ends after the writer.
type conn struct {
	r           *Router
	nc          net.Conn
	tls         TLSConn // nc, if it uses TLS; otherwise nil
	guest       *Guest  // nil for a client from outside
	id          uint64
	addr, laddr string
	fd          int
	created     int64 // r.now()
	rd          *resp.Reader

	// Owned by the reader.
	readOnly  bool // READONLY: reads may be stale
	asCluster bool // has asked for the topology: see share.go
	tx        *transaction
	watched   []watchedKey // also of the writer, while a serial request runs
	mute      muteMode
	failures  int // of AUTH
	paid      int // bytes of large commands that have passed the throttle ahead of time, or negative: that have yet to; see large.go
	// user is the connection's user with the rules of users, the newest list at the last
	// command; see current.
	user  *acl.User
	users *acl.Users

	lastSeen   atomic.Int64 // r.now() of the last command or reply
	largeSince atomic.Int64 // r.now() of the first turn of the command that is being read; zero: it has had none
	lastCmd    atomic.Pointer[command.Command]
	unblock    atomic.Pointer[chan unblockMode] // of the blocking call that runs
	totals     connTotals
	gone       chan struct{} // closed once the client has left
	ending     chan struct{} // closed once the connection is drained or dead
	from       netip.Prefix  // see lobby.AddressOf
	seat       string        // the user in whose Router.seats it counts; guarded by Router.mu
	// early says that the client came before this node had the cluster map. Guarded by mu.
	early bool
	// leaves says that the client deletes its own user. So it is closed after the reply, and not by review. Guarded by mu.
	leaves bool
	// stranger says that the client may have to show a certificate: see refuseStranger. Only the
	// reader changes it, and holds mu then.
	stranger bool

	mu   sync.Mutex
	work sync.Cond // wakes the writer: a reply is ready, or a lane may send
	room sync.Cond // wakes the reader: there is room for another request

	// Guarded by mu.
	proto  uint8
	authed bool
	// unauthedSince is when AuthTimeout began.
	unauthedSince int64
	as            string // name of the user
	asMade        uint64 // see acl.Rules; the user is another one if this differs
	name          string
	libName       string
	libVer        string
	inTx          int // commands queued by MULTI; -1 outside
	tracking      tracking
	monitor       bool                // MONITOR was said
	wrote         map[uint32]struct{} // shards that writes were sent to
	head, tail    *request
	inFlight      int           // requests in the list
	inBytes       int           // of their memory
	outBytes      int           // of replies not yet taken by the client
	behindSince   int64         // when outBytes was first seen above the soft output limit; zero: it is not
	readBytes     int           // of commands that are being read
	keptBytes     int           // of the commands queued by MULTI, and of the watched keys
	gathered      int           // of replies that a serial request has so far
	share         account.Share // in Router.account
	strange       int           // its part of Router.strangers: what it holds until it has logged in
	noEvict       bool          // CLIENT NO-EVICT ON
	choked        bool          // a lane waits until the client has taken replies
	throttled     int           // how many of reader and writer wait for the large-rate
	lanes         map[uint32]*lane
	entered       uint64   // jobs that have entered a lane
	pumps         []*lane  // lanes that the writer has to pump
	ahead         *errands // of a blocking request that has not begun; see sendAhead
	guarding      bool     // the reader watches the client while a serial request runs
	draining      bool     // no more commands are read
	readerDone    bool     // no more requests come
	leftClosed    bool     // gone is closed
	dead          bool     // nothing is sent any more
}

// muteMode tells which replies CLIENT REPLY suppresses.
type muteMode uint8

const (
	muteNone     muteMode = iota
	muteAll               // CLIENT REPLY OFF
	muteSkipNext          // CLIENT REPLY SKIP, before the command it is for
	muteSkipping          // during that command
)

// newConn returns a connection. It needs no password if open is true.
func newConn(r *Router, nc net.Conn, id uint64, open bool) *conn {
	c := &conn{
		r: r, nc: nc, id: id, addr: nc.RemoteAddr().String(), laddr: nc.LocalAddr().String(), fd: fdOf(nc),
		from: lobby.AddressOf(nc), created: r.now(), unauthedSince: r.now(), proto: 2, authed: open, as: acl.Default, inTx: -1, gone: make(chan struct{}),
		ending: make(chan struct{}), lanes: make(map[uint32]*lane, 2), wrote: make(map[uint32]struct{}, 2),
	}
	c.tls, _ = nc.(TLSConn)
	c.stranger = c.tls != nil && open && !fromLoopback(nc)
	c.early = r.topology().Version() == 0
	c.work.L, c.room.L = &c.mu, &c.mu
	c.lastSeen.Store(c.created)
	lim := r.lim.Input
	if !c.authed {
		lim = r.lim.PreAuth
	}
	c.rd = resp.NewReader(countingReader{nc, r.stats, &c.totals.in}, lim)
	c.rd.NoteSize(c.noteRead)
	return c
}

// serve runs the connection to its end.
func (c *conn) serve() {
	written := make(chan struct{})
	go func() { // the writer; serve waits for it below
		defer close(written)
		c.write()
	}()
	c.read()
	c.mu.Lock()
	c.readerDone = true
	c.work.Signal()
	c.mu.Unlock()
	<-written
	c.kill()
	c.dropAhead()
}

// maxHeld is the number of commands after which the lanes are pumped even if the client has sent
// more.
const maxHeld = 64

// read takes commands off the socket and dispatches them, until the client ends, or
// breaks the protocol, or the connection is told to end. Commands that have arrived together
// are dispatched before their lanes are pumped, so that a shard gets them together. A command that
// panics ends its connection, not the node.
func (c *conn) read() {
	defer c.leave()
	defer func() {
		if p := recover(); p != nil {
			c.logPanic(p)
			c.kill()
		}
	}()
	held := 0
	for c.waitRoom() {
		argv, err := c.rd.ReadCommand()
		switch {
		case err == nil && c.stranger && c.refuseStranger():
			return
		case err == nil:
			c.throttleCommand(argv)
			q := c.dispatch(argv)
			if held++; held == maxHeld || !c.rd.HasCommand() {
				c.pumpHeld()
				held = 0
			}
			if q.last || q.serial != nil && !c.guard(q) {
				return
			}
		case errors.Is(err, os.ErrDeadlineExceeded): // a kick: waitRoom knows why
		default:
			c.refuseBroken(err)
			return
		}
	}
}

func (c *conn) logPanic(p any) {
	c.r.log.Error("a command panicked", "client", c.addr, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
}

// refuseBroken tells a client that has broken the protocol, before it is closed. Other errors are io.EOF
// or those of a broken connection.
func (c *conn) refuseBroken(err error) {
	if broken, ok := errors.AsType[*resp.ProtocolError](err); ok {
		c.r.stats.protocolErrors.Add(1)
		q := c.begin(nil, nil)
		q.last = true
		c.answer(q, broken.Reply())
	}
}

// pumpHeld pumps the lanes that got jobs.
func (c *conn) pumpHeld() {
	c.mu.Lock()
	pumps := c.takePumps()
	c.mu.Unlock()
	for _, l := range pumps {
		l.pump()
	}
}

// leave notes that the client has left, or that the reader has ended. A blocking call of
// the client then ends.
func (c *conn) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveLocked()
}

func (c *conn) leaveLocked() {
	if !c.leftClosed {
		c.leftClosed = true
		close(c.gone)
	}
}

// preAuthInFlight and preAuthOutput replace InFlight and OutputSoftBytes for a client that
// has not authenticated, because it needs no more than a few refusals.
const (
	preAuthInFlight = 16
	preAuthOutput   = 1 << 10
)

// waitRoom waits until another command may be read, and reports whether one should be.
func (c *conn) waitRoom() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	lim := &c.r.lim
	inFlight, input, output := lim.InFlight, lim.InFlightBytes, c.r.outputPause()
	if !c.authed {
		inFlight, output = min(inFlight, preAuthInFlight), min(output, preAuthOutput)
	}
	if c.r.account.Busy() {
		input, output = min(input, smallShare), min(output, smallShare)
	}
	for c.inFlight >= inFlight || c.inBytes >= input || c.outBytes >= output {
		if c.dead || c.draining {
			return false
		}
		if len(c.pumps) > 0 {
			c.work.Signal() // what was held goes out, so that there will be room
		}
		c.room.Wait()
	}
	return !c.dead && !c.draining
}

// hangUpPause is the pause between two looks whether a client has left that has filled its buffer.
const hangUpPause = time.Second

// mayGoOn reports whether guard should wait although Fill has failed with err. A client that will
// send nothing more may still wait for its replies. But a call that blocks would take entries that
// nobody reads, so it ends.
func (c *conn) mayGoOn(err error) bool {
	ended := errors.Is(err, io.EOF)
	if !ended && !errors.Is(err, resp.ErrBufferFull) {
		return false
	}
	return c.unblock.Load() == nil || !ended && !hungUp(c.nc)
}

// readsAhead returns how many bytes of pipelined commands are buffered while a serial request runs. Only behind
// a call that blocks they are many, because a client that leaves is noticed at the end of its bytes.
func (c *conn) readsAhead() int {
	if c.unblock.Load() == nil || c.r.account.Busy() {
		return smallShare
	}
	return c.r.lim.InFlightBytes
}

// guard watches the client while the serial request q runs in the writer, so that q ends
// if it blocks and the client leaves. It buffers at most readsAhead bytes of pipelined commands.
// Once the client has sent more, nothing is read before q ends, and guard asks the system
// whether the client is still there. The system knows it at once while its own buffer has
// room. Otherwise the end of the connection cannot reach this machine, and is noticed after some minutes, when
// the other machine gives up. guard reports whether to go on reading.
//
// While the connection is drained, guard waits for the reply to q, unless q may block for as long as its
// client likes.
func (c *conn) guard(q *request) bool {
	c.mu.Lock()
	c.guarding = true
	for !q.done && !c.dead {
		if c.draining {
			if q.blocks {
				break
			}
			c.room.Wait()
			continue
		}
		c.mu.Unlock()
		_, err := c.rd.Fill(c.readsAhead())
		c.mu.Lock()
		switch {
		case err == nil, errors.Is(err, os.ErrDeadlineExceeded):
		case c.mayGoOn(err):
			if !q.done && !c.dead && !c.draining {
				wake := time.AfterFunc(hangUpPause, c.room.Broadcast)
				c.room.Wait()
				wake.Stop()
			}
		default:
			c.guarding = false
			c.mu.Unlock()
			return false
		}
	}
	c.guarding = false
	ok := !c.dead && !c.draining
	if ok {
		c.nc.SetReadDeadline(time.Time{}) // undo the kick; fails only on a closed connection
	}
	c.mu.Unlock()
	return ok
}

// kick interrupts a read of the reader. c.mu is held.
func (c *conn) kick() { c.nc.SetReadDeadline(time.Unix(1, 0)) }

// drain ends the connection once the running commands are answered. A blocked read gets TRYAGAIN.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.draining {
		c.beginEnd()
		c.draining = true
		c.kick()
		c.room.Broadcast()
	}
}

// beginEnd closes c.ending, before c.draining or c.dead is set. c.mu is held.
func (c *conn) beginEnd() {
	if !c.draining && !c.dead {
		close(c.ending)
	}
}

func (c *conn) isDead() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dead
}

func (c *conn) isDraining() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining
}

// kill ends the connection now, and reports whether it had not ended before.
func (c *conn) kill() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.killLocked()
}

func (c *conn) killLocked() bool {
	if c.dead {
		return false
	}
	c.beginEnd()
	c.dead = true
	c.head, c.tail = nil, nil // else the calls under way would keep all replies
	c.settle()
	c.leaveLocked()
	c.nc.Close() // an error would tell nothing new
	c.work.Broadcast()
	c.room.Broadcast()
	return true
}

// countingReader counts reads and their bytes.
type countingReader struct {
	r     io.Reader
	s     *stats
	total *atomic.Int64 // of the connection
}

func (r countingReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	r.s.reads.Add(1)
	r.s.bytesIn.Add(int64(n))
	r.total.Add(int64(n))
	return n, err
}

// fdOf returns the descriptor of a connection as CLIENT LIST shows it, or -1.
func fdOf(nc net.Conn) int {
	fd := -1
	withDescriptor(nc, func(f uintptr) { fd = int(f) })
	return fd
}

// withDescriptor calls f with the descriptor of a TCP connection, which stays open meanwhile.
func withDescriptor(nc net.Conn, f func(fd uintptr)) {
	if t, ok := nc.(TLSConn); ok {
		nc = t.NetConn()
	}
	if t, ok := nc.(*net.TCPConn); ok {
		if raw, err := t.SyscallConn(); err == nil {
			_ = raw.Control(f)
		}
	}
}
