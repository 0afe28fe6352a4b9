package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"millrace/node/internal/membership"
)

// The handshake proves that a process has the secret and a node ID, but a copy of a directory has both. So a meeting follows,
// unless the dialler only asks who is at an address. Each side writes a message and then reads the other's, twice. The messages are JSON, and are
// framed like those of the handshake:
//
//	membership.Claim       who I am, and what I know of you
//	membership.Findings    what I have found out about your claim
//
// Then each side decides for itself, and both come to the same result.

// errNoMember is wrapped by the error of a meeting in which one of the two nodes is not admitted.
var errNoMember = errors.New("peer: the connection is refused")

// errMapChanged ends a connection whose meeting is outdated.
var errMapChanged = errors.New("peer: the cluster map has changed its entry for the node")

// Caller is a process that has passed the handshake.
type Caller struct {
	Node string
	Run  uint64 // tells the processes of one node apart; see HelloInfo.Run
	// Replaces is the address of another process of this node to which there is still a connection, or empty.
	Replaces string
	// Connected says that there is a connection to this very process.
	Connected bool
}

// A Gate decides which processes are members. The goroutines of handshakes call it.
type Gate interface {
	// Claim returns this node's first message to another one.
	Claim(node string) membership.Claim
	// Examine returns the second one. It may ask other addresses, for about a second.
	Examine(ctx context.Context, who Caller, own, theirs membership.Claim) membership.Findings
	// Met hears of each meeting. If both nodes are admitted, their connection lasts while holds returns true.
	Met(m membership.Meeting) (holds func() bool)
	// Misdialled says that a node of another cluster has looked for one of its members here. search is nil unless it has proved the secret.
	Misdialled(node, host string, search *membership.Search)
}

// Meet reports whether the process at addr is a node that this one admits, and that admits this one.
func (p *Peers) Meet(ctx context.Context, addr, node string) error {
	_, err := p.hello(ctx, addr, node)
	return err
}

// meet holds the meeting with who, and notes the result in it.
func (p *Peers) meet(ctx context.Context, nc net.Conn, who *identity) error {
	gate := p.cfg.Gate
	if gate == nil {
		return nil
	}
	if err := nc.SetDeadline(time.Now().Add(p.cfg.Limits.HandshakeTimeout)); err != nil {
		return err
	}
	m := membership.Meeting{Node: who.node, Own: membership.Side{Claim: gate.Claim(who.node)}}
	if err := exchange(nc, m.Own.Claim, &m.Theirs.Claim); err != nil {
		return err
	}
	m.Own.Findings = gate.Examine(ctx, p.caller(who), m.Own.Claim, m.Theirs.Claim)
	if err := exchange(nc, m.Own.Findings, &m.Theirs.Findings); err != nil {
		return err
	}
	who.claimed, who.holds = m.Theirs.Address, gate.Met(m)
	if s := m.Other(); !s.Admitted() {
		return fmt.Errorf("%w: the process at %s %v", errNoMember, m.Theirs.Address, s)
	}
	if s := m.Self(); !s.Admitted() {
		return fmt.Errorf("%w: the process at %s finds that this one %v", errNoMember, m.Theirs.Address, s)
	}
	return nc.SetDeadline(time.Time{})
}

func (p *Peers) caller(who *identity) Caller {
	caller := Caller{Node: who.node, Run: who.run}
	if l, ok := p.links.Load(who.node); ok {
		if c := l.(*link).conn.Load(); c != nil && c.peer.run == who.run {
			caller.Connected = true
		} else if c != nil {
			caller.Replaces = c.peer.claimed
		}
	}
	return caller
}

// exchange writes a message and reads one. A message fits into the buffer of a socket, so neither side waits for the other.
func exchange[T membership.Claim | membership.Findings](nc net.Conn, own T, theirs *T) error {
	b, err := json.Marshal(own)
	if err != nil {
		return err
	}
	if err := writeMessage(nc, b); err != nil {
		return err
	}
	if b, err = readMessage(nc); err != nil {
		return err
	}
	if err := json.Unmarshal(b, theirs); err != nil {
		return fmt.Errorf("%w: %w", ErrHandshake, err)
	}
	return nil
}
