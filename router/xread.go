package router

import (
	"bytes"
	"cmp"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// xread is one XREAD or XREADGROUP of a client, split over shards.
type xread struct {
	command.Read
	r     *Router
	q     *request
	cmd   *command.Command
	name  string  // the name under which the shards run it
	parts []xpart // one for each call to a shard
	room  int     // bytes after which the reply takes no further entry; see reply_room.go
	// placings is how often the keys were divided again, because a shard was split.
	placings int
	// mustCheck says that the consumer must be checked for last deliveries; see xread_isolation.go. The pieces of a read share it.
	mustCheck *bool
}

// xpart is the part of an xread for one shard: the keys at the positions at. A key is in
// a part only once, so that an answer belongs to one position; a key that is named again
// starts another part for the same shard. The parts of a capped call keep the order of
// the arguments, so there a part ends at a key of another shard. For example, with a and
// c on one shard, STREAMS a b c makes the parts a, c and b, or a, b and c if it is
// capped. If the call asks for the history of a consumer, each key is a part.
type xpart struct {
	shard   uint32
	at      []int
	noClaim bool // CLAIM is left out
	joined  bool // its last deliveries are left out; see xread_last.go
	first   bool // it is read before the others, because its last delivery was left out before
}

// runXRead runs XREAD and XREADGROUP over any keys.
func runXRead(c *conn, q *request, argv [][]byte) {
	cmd := q.cmd
	x, err := c.r.parseXRead(q, argv)
	if err != nil {
		c.fail(q, err)
		return
	}
	bad, noID := x.badID()
	switch m := x.partitioned(); {
	case m != nil && (!x.Blocks || x.reviews()):
		m.sendAhead(func() bool { return true })
		c.serially(q, m.read)
	case m != nil:
		x.block(m)
	case noID != nil && len(x.parts) > 1: // as in Redis, a key up to that ID that is no stream is reported first
		c.serially(q, func() ([]byte, error) { return nil, cmp.Or(x.checkTypes(bad, forever), noID) })
	case x.reviews():
		c.serially(q, x.review)
	case x.Blocks:
		x.block(nil)
	case len(x.parts) == 1:
		if !x.Grouped && x.room < protocol.MaxReadBytes {
			argv = x.sub(0, false)
		}
		c.single(q, x.parts[0].shard, kindOf(cmd), argv)
	case cmd.Is(command.Write), x.Capped():
		// Every shard has to find key and group before any of them delivers, and no later
		// command of this connection may run in between. In a capped call, a part depends
		// on the size of the parts before it.
		c.serially(q, x.readShards)
	default:
		c.send(q, func(_ *request, r round) ([]byte, error) {
			return x.merge(len(r), func(p int) ([]byte, error) { return r[p].res.Reply, r[p].err() })
		}, x.calls(call.Read, false)...)
	}
}

// parseXRead reads the words of a call and splits its keys over shards. This is the only
// place where the router reads these words.
func (r *Router) parseXRead(q *request, argv [][]byte) (*xread, error) {
	cmd := q.cmd
	args, e := command.ParseRead(argv, cmd.Is(command.Write))
	if args.Joined || args.Share != command.ShareWhole || !args.Attempt.IsZero() || args.Room > 0 {
		e = &command.ErrSyntax
	}
	if e != nil {
		return nil, fanout.Refusal(e.Str)
	}
	x := &xread{Read: args, r: r, q: q, cmd: cmd, name: cmd.Name, room: q.c.pipe.replyRoom()}
	return x, x.place()
}

// badID returns the position and the refusal of the first ID of an XREAD that is no ID;
// nil if there is none. checkGroups checks the IDs of an XREADGROUP.
func (x *xread) badID() (at int, refusal error) {
	if x.cmd.Is(command.Write) {
		return 0, nil
	}
	for i, id := range x.IDs {
		if refusal := protocol.ReadIDRefusal(id, false); refusal != nil {
			return i, fanout.Refusal(refusal.Str)
		}
	}
	return 0, nil
}

// place splits the keys over shards.
func (x *xread) place() error {
	part := make(map[uint32]int, 1) // the last part of a shard
	seen := make(map[string]int)    // the part a key was put in last, and one
	noClaim, reviews := false, x.reviews()
	for i, key := range x.Keys {
		shard, err := x.r.locate(key)
		if err != nil {
			return err
		}
		p, ok := part[shard]
		if !ok || reviews || seen[string(key)] == p+1 || x.parts[p].noClaim != noClaim || x.Capped() && p != len(x.parts)-1 {
			p = len(x.parts)
			part[shard] = p
			x.parts = append(x.parts, xpart{shard: shard, noClaim: noClaim})
		}
		seen[string(key)] = p + 1
		x.parts[p].at = append(x.parts[p].at, i)
		// In Redis an explicit ID switches CLAIM off for the streams that follow. They may be
		// on any shard.
		noClaim = noClaim || x.Claims && !protocol.ReadsNew(x.IDs[i])
	}
	if len(part) == 1 && !reviews {
		// One shard runs the whole call, with repeated keys.
		x.parts = x.parts[:1]
		x.parts[0].at = x.parts[0].at[:0]
		for i := range x.Keys {
			x.parts[0].at = append(x.parts[0].at, i)
		}
	}
	if len(x.parts) > 1 {
		x.divide()
	}
	if len(x.Keys) > x.r.lim.FanOut { // a blocked call looks at all of them when one gets an entry
		return errManyKeys(x.r.lim.FanOut)
	}
	return nil
}

// sub returns the words of the call for part p: the options, then the part's keys and
// IDs. Without block, the option BLOCK is left out.
func (x *xread) sub(p int, block bool) [][]byte {
	r := x.Read
	r.Blocks = r.Blocks && block
	r.Claims = r.Claims && !x.parts[p].noClaim
	if x.parts[p].joined && !block { // a wait must end for a last delivery too
		r.Joined = true
	}
	// A record, and a read that has waited on its shard, have low bounds of their own.
	isOnView := !x.Grouped && !block || x.name == op.NameXHistory
	room := int64(max(x.room, 1))
	switch {
	case !isOnView || room >= protocol.MaxReadBytes:
	case len(x.parts[p].at) == 1:
		r.MaxSize = min(cmp.Or(r.MaxSize, room), room)
	case x.r.activeLevel() >= level.RepliesFit:
		r.Room = room
	}
	return r.Words(x.name, x.parts[p].at)
}

// calls returns the call for each part; see sub. They share the room of the reply.
func (x *xread) calls(kind call.Kind, block bool) []fanout.Call {
	each := *x
	each.room /= len(x.parts)
	return newCalls(kind, len(x.parts), func(p int) (uint32, [][]byte) { return x.parts[p].shard, each.sub(p, block) })
}

// merge makes the reply from the answers of the first parts: the entries of
// each key, in the order of the arguments, or the null array if there are none.
func (x *xread) merge(parts int, answer func(p int) ([]byte, error)) ([]byte, error) {
	found := make([][]byte, len(x.Keys))
	n := 0
	for p := range parts {
		reply, err := answer(p)
		if err != nil {
			return nil, err
		}
		raw, err := encoded.Elements(reply)
		if err != nil {
			return nil, err
		}
		at := x.parts[p].at
		for _, pair := range raw {
			key := encoded.StreamOf(pair)
			for len(at) > 0 && !bytes.Equal(x.q.db.Name(x.Keys[at[0]]), key) {
				at = at[1:]
			}
			if len(at) == 0 {
				return nil, fanout.ErrShape
			}
			found[at[0]], at = pair, at[1:]
			n++
		}
	}
	if n == 0 {
		return x.null(), nil
	}
	return x.q.concat(appendStreams(nil, n, x.q.proto), found), nil
}

// null returns the reply to a read that has found nothing.
func (x *xread) null() []byte { return encode(resp.NullArray(), x.q.proto) }
