package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/service/witness"
)

// Nodes of level 4 send a witness.Message as the first frame of a connection, and one with each ping. So a node knows
// what its peer remembers of it before it acts on any request or answer of that peer.

// errOldPeer says that the other node knows no frames of level 4.
var errOldPeer = errors.New("peer: the node runs an older version")

// witnessed reports whether both ends of c take part in the exchange.
func (c *conn) witnessed() bool { return c.p.cfg.Witness != nil && c.peer.levels.Max >= level.Four }

// tell sends a witness.Message. It has this node's own mark only once the other node's first message was heard. c.mu is held.
func (c *conn) tell() {
	if !c.witnessed() {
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
	if !c.witnessed() {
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
	if c.peer.levels.Max < level.Four {
		return out, errOldPeer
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

// LogView asks another node where the log of its replica ends. An older version tells only what a probe has.
func (p *Peers) LogView(ctx context.Context, node string, shard uint32) (witness.View, error) {
	v, err := question[witness.View](ctx, p.link(node), outFrame{typ: typeLogView, shard: shard})
	if !errors.Is(err, errOldPeer) {
		return v, err
	}
	probe, err := p.Probe(ctx, node, shard)
	v = witness.View{Old: true, Hosted: probe.Hosted && (probe.Term > 0 || probe.Halted), Halted: probe.Halted, Term: probe.Term, Applied: probe.Applied}
	v.End.Index = probe.LastIndex
	return v, err
}

// Report asks another node about its logs. It fails for an older version.
func (p *Peers) Report(ctx context.Context, node string) (witness.Report, error) {
	return question[witness.Report](ctx, p.link(node), outFrame{typ: typeReport})
}
