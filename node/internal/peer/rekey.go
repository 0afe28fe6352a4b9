package peer

import (
	"bytes"
	"crypto/hmac"
	"errors"
	"maps"
	"slices"

	"millrace/internal/base/level"
)

// A connection outlives a change of the secret only if the other node has the new one, so that a thief of the old secret
// is shut out, and no call is left in doubt. A node proves each new first key on its open connections, in a frame of typeProof:
//
//	| HMAC-SHA256(key, "millrace rekey" + the sender's ID + the receiver's ID + the value of the TLS session) |
const labelRekey = "millrace rekey"

// ErrOldSecret ends a connection whose other node has proved none of this node's present secrets.
var ErrOldSecret = errors.New("peer: the other node has not proved the new cluster secret")

// SetSecrets sets the secret with which this node proves itself to others, and a second one that it accepts from them too,
// or nil. An open connection ends within PingEvery unless its other node has proved one of the two. This node must have been
// started with a secret, because that decides about TLS.
func (p *Peers) SetSecrets(first, second []byte) {
	p.shaker.setSecrets(first, second)
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range conns {
		c.proveKey()
	}
}

// proveKey proves this node's first key, unless it has done so on this connection.
func (c *conn) proveKey() {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := c.p.shaker.key()
	if c.cause != nil || bytes.Equal(key, c.shownKey) || !c.peer.levels.Has(level.ConnectionsRekey) {
		return
	}
	c.shownKey = key
	mac := proof(key, labelRekey, []byte(c.p.cfg.NodeID), []byte(c.peer.node), c.peer.channel)
	c.send(raftQueue, outFrame{typ: typeProof, size: macSize, payload: func(b []byte) []byte { return append(b, mac...) }})
}

// onProof keeps a proof unchecked, because this node may get its key later.
func (c *conn) onProof(f frame) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proof = bytes.Clone(f.payload)
}

// hasCurrentKey reports whether the other node has proved a key that this one accepts, in the handshake or since.
func (c *conn) hasCurrentKey() bool {
	c.mu.Lock()
	latest := c.proof
	c.mu.Unlock()
	return slices.ContainsFunc(*c.p.shaker.keys.Load(), func(key []byte) bool {
		return bytes.Equal(key, c.peer.key) ||
			hmac.Equal(latest, proof(key, labelRekey, []byte(c.peer.node), []byte(c.p.cfg.NodeID), c.peer.channel))
	})
}
