package router

import (
	"crypto/rand"
	"fmt"

	"millrace/router/internal/socket"
	"millrace/state/pop"
)

// runPop runs BLPOP and the other blocking pops. A pop waits like an XREADGROUP on one shard; see block.go. Its words
// go there with a ticket, so that a repetition after a change of leader takes no second element.
func runPop(c *conn, q *request, argv [][]byte) {
	var names [][]byte
	for _, k := range q.cmd.KeyIndexes(argv) {
		names = append(names, argv[k])
	}
	p, e := pop.Parse(argv)
	if len(names) == 0 { // numkeys is wrong, which Parse has refused
		c.answer(q, *e)
		return
	}
	shard, err := c.r.oneSlot(names)
	switch {
	case err != nil:
		c.fail(q, explainSlots(err, q.cmd, argv))
	case e != nil:
		c.answer(q, *e)
	case len(p.Sources) > c.r.lim.FanOut:
		c.fail(q, errManyKeys(c.r.lim.FanOut))
	case c.r.UnconfirmedPops() >= maxUnconfirmed:
		c.refuse(q, textManyLeases)
	default:
		var ticket pop.LeaseID
		rand.Read(ticket[:])
		x := &xread{Keys: p.Sources, BlockMS: p.TimeoutMS, r: c.r, q: q, parts: []xpart{{shard: shard}}}
		b := &blockedRead{xread: x, pop: pop.Wrap(ticket, argv)}
		q.blocks, c.blocked = true, b
		c.serially(q, b.step)
	}
}

// stepPop is step for a pop. It leaves the confirmation of a lease in the request, for the writer. The job follows its keys
// through a split by itself, because they are in one slot.
func (b *blockedRead) stepPop() ([]byte, error) {
	reply, err := b.onOneShard()
	reply, confirmation := pop.Unwrap(reply)
	if len(confirmation) == 0 {
		return reply, err
	}
	// A write to a client that has just left would succeed. The check comes before the write, because a client may
	// also leave right after it has read its reply.
	if p := b.q.c.pipe; socket.HungUp(p.sock.Conn) {
		p.kill()
		return nil, errGone
	}
	b.q.confirmation = new(confirmation)
	return reply, nil
}

// maxUnconfirmed is the number of waiting confirmations from which on new pops are refused. No confirmation is ever dropped,
// because its element would be delivered twice.
const maxUnconfirmed = 100_000

// textManyLeases refuses a pop at maxUnconfirmed.
var textManyLeases = fmt.Sprintf("OVERLOADED The leases of %d pops of this node are not confirmed yet. The command was not done.", maxUnconfirmed)

// UnconfirmedPops returns the number of pops whose replies were sent, and whose leases have yet to be ended.
func (r *Router) UnconfirmedPops() int64 { return r.confirms.Open.Load() }
