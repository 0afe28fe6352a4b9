package peer

import (
	"context"
	"encoding/json"
	"fmt"

	"millrace/shard/witness"
)

// Nodes send a witness.Message as the first frame of a connection, and one with each ping. So a node knows
// what its peer remembers of it before it acts on any request or answer of that peer.

// tell sends a witness.Message. It has this node's own mark only once the other node's first message was heard. c.mu is held.
func (c *conn) tell() {
	if c.p.cfg.Witness == nil {
		return
	}
	m := c.p.cfg.Witness.Tell(c.peer.node)
	if !c.heard {
		m.Own = witness.Mark{}
	}
	c.send(raftQueue, outFrame{typ: typeWitness, size: witness.MessageLen, payload: m.Append})
}

// onWitness takes a witness.Message, and answers the first one at once.
func (c *conn) onWitness(f frame) error {
	m, err := witness.DecodeMessage(f.payload)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if c.p.cfg.Witness == nil {
		return nil
	}
	c.p.cfg.Witness.Hear(c.peer.node, m)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.heard && c.cause == nil {
		c.heard = true
		c.tell()
	}
	return nil
}

// onQuestion answers a question for a view or a report, in JSON.
func (c *conn) onQuestion(f frame) error {
	b, err := []byte("{}"), error(nil)
	switch w := c.p.cfg.Witness; {
	case w == nil:
	case f.typ == typeLogView:
		b, err = json.Marshal(w.LogView(f.shard))
	default:
		b, err = json.Marshal(w.Report())
	}
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause == nil {
		c.send(raftQueue, outFrame{typ: f.typ | answer, shard: f.shard, request: f.request, size: len(b),
			payload: func(dst []byte) []byte { return append(dst, b...) }})
	}
	return nil
}

// question sends an empty frame, and decodes its answer.
func question[T witness.View | witness.Report](ctx context.Context, l *link, f outFrame) (out T, err error) {
	c := l.connected()
	if c == nil {
		return out, ErrNotConnected
	}
	w := pendingRPCs.Get().(*pendingRPC)
	defer pendingRPCs.Put(w)
	request, err := c.sendRPC(f, w)
	if err != nil {
		return out, err
	}
	var a rpcAnswer
	select {
	case a = <-w.ch:
	case <-ctx.Done():
		a = c.giveUp(request, w, ctx.Err())
	}
	if a.err != nil {
		return out, a.err
	}
	return out, json.Unmarshal(a.payload, &out)
}

// LogView asks another node where the log of its replica ends.
func (p *Peers) LogView(ctx context.Context, node string, shard uint32) (witness.View, error) {
	return question[witness.View](ctx, p.link(node), outFrame{typ: typeLogView, shard: shard})
}

// Report asks another node about its logs.
func (p *Peers) Report(ctx context.Context, node string) (witness.Report, error) {
	return question[witness.Report](ctx, p.link(node), outFrame{typ: typeReport})
}
