package peer

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"millrace/internal/base/tick"
)

// A node is lost when there is evidence that it has died. Shards then elect a new leader without waiting for Raft's timers.
// There are two kinds of evidence:
//
//   - Its connection has broken, and its address refuses a new one. That follows the end of its process within milliseconds.
//   - It has sent no byte for Limits.Silence, although it got a ping after two thirds of that time, or was
//     dialled again. A proxy in front of a dead node refuses no connection, and neither does an address that has vanished.
//
// The first byte from the node ends its loss.

// A Watcher hears of nodes that may have died.
type Watcher interface {
	// Suspect says that the connection to a node has broken, or that the node is lost. It must not block.
	Suspect(node string)
	// Replaced reports whether a shard has another leader than a silent node. Then the connection to that node is closed, so
	// that its calls can go to the successor.
	Replaced(ctx context.Context, node string, shard uint32) bool
}

// Lost reports whether there is evidence that a node has died.
func (p *Peers) Lost(node string) bool {
	l, ok := p.links.Load(node)
	return ok && l.(*link).lost.Load()
}

// lose notes the evidence.
func (l *link) lose() {
	if !l.lost.Swap(true) {
		l.suspect()
	}
}

func (l *link) suspect() {
	if w := l.p.cfg.Watcher; w != nil {
		w.Suspect(l.node)
	}
}

// noteAttempt loses the node if an attempt to connect to it again was refused.
func (l *link) noteAttempt(err error) {
	if errors.Is(err, syscall.ECONNREFUSED) && l.connects.Load() > 0 && l.conn.Load() == nil {
		l.lose()
	}
}

// awaitReturn goes on counting the silence of a node after its connection c has broken, and loses the node unless it has
// been connected more than so many times by then. A new connection gets at least as long as the answer to a ping.
func (l *link) awaitReturn(c *conn, connects uint64) {
	answerWithin := l.p.cfg.Limits.Silence / 3
	wait := max(l.p.cfg.Limits.Silence-c.silentFor(), answerWithin)
	for began := time.Now(); tick.Sleep(l.p.ctx, wait) && l.connects.Load() == connects; began, wait = time.Now(), answerWithin {
		if suspended := time.Since(began) > wait+answerWithin/3; !suspended {
			l.lose() // if the node has connected just now, its next byte ends the loss
			return
		}
	}
}

// heardFrom notes that bytes have arrived.
func (c *conn) heardFrom() {
	c.lastContact.Store(time.Now().UnixNano())
	c.lastByte.Store(int64(time.Since(c.since)))
	if c.l.lost.Load() {
		c.resumed.Store(c.lastByte.Load())
		c.l.lost.Store(false)
	}
}

// silentFor returns the time since the last byte. A step of the system's clock does not change it.
func (c *conn) silentFor() time.Duration {
	return time.Since(c.since) - time.Duration(c.lastByte.Load())
}

// successorPoll is the time between two looks for the successors of a silent node.
const successorPoll = 10 * time.Millisecond

// watchSilence runs until the connection ends.
func (c *conn) watchSilence(w Watcher) {
	answerWithin := c.p.cfg.Limits.Silence / 3
	for c.sleep(2*answerWithin - c.silentFor()) {
		if c.silentFor() < 2*answerWithin {
			continue
		}
		before, asked := c.bytesIn.Load(), time.Now()
		c.mu.Lock()
		if c.cause == nil {
			c.send(raftQueue, outFrame{typ: typePing})
		}
		c.mu.Unlock()
		if !c.sleep(answerWithin) {
			return
		}
		// If this process was suspended meanwhile, the answer may be waiting in the socket.
		if suspended := time.Since(asked) > answerWithin*4/3; !suspended && c.bytesIn.Load() == before {
			c.outlastSilence(w, before)
		}
	}
}

// outlastSilence loses the node until more than so many bytes have come from it. It ends the connection once a call on it
// has another leader to go to.
func (c *conn) outlastSilence(w Watcher, bytes uint64) {
	c.l.lose()
	for c.sleep(successorPoll) {
		if c.bytesIn.Load() != bytes {
			c.l.lost.Store(false) // they may have come just before lose
			return
		}
		ctx, cancel := context.WithTimeout(c.p.ctx, c.p.cfg.Limits.Silence)
		replaced := slices.ContainsFunc(c.shardsCalled(), func(shard uint32) bool { return w.Replaced(ctx, c.peer.node, shard) })
		cancel()
		if replaced && c.bytesIn.Load() == bytes {
			c.fail(ErrSilent)
		}
	}
}

// shardsCalled returns the shards for which calls wait that were sent to the other node as their leader.
func (c *conn) shardsCalled() (shards []uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.pending.requests {
		if r.call != nil && r.call.Term != 0 && !slices.Contains(shards, r.call.Shard) {
			shards = append(shards, r.call.Shard)
		}
	}
	return shards
}

// sleep waits for d, and reports false if the connection has ended before.
func (c *conn) sleep(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-c.done:
		return false
	}
}
