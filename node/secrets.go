package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"millrace/internal/datadir"
	"millrace/node/peer"
	"millrace/placement"
	"millrace/resp"
)

// secrets is the state of this node's cluster secrets.
type secrets struct {
	mark    atomic.Uint64          // markOf those in use
	session atomic.Pointer[[]byte] // signs the cookies of the console

	mu      sync.Mutex // held while they are read again
	refused string     // why those in the file cannot be used, as last logged; guarded by mu
	read    uint64     // markOf those in the file, as last read; guarded by mu
}

// useForSessions derives the key for cookies from the cluster secret, so that all nodes accept them. Without a
// secret, the key ends with the process.
func (s *secrets) useForSessions(secret []byte) {
	if len(secret) == 0 {
		secret = []byte(datadir.RandomID())
	}
	s.session.Store(new(peer.DeriveKey(secret, "console sessions")))
}

// shortPassword is the number of bytes below which a password is worth a guess from many addresses at once.
const shortPassword = 12

// warnShortPassword warns if other machines can reach this node and its password is short.
func (n *Node) warnShortPassword() {
	if p := n.cfg.RequirePass; p == "" || len(p) >= shortPassword {
		return
	}
	for _, addr := range []string{n.cfg.ClientAddr, n.cfg.ClientTLSAddr} {
		if addr != "" && !isLoopback(addr) {
			n.log.Warn("the password of --requirepass is short, and other machines may try to guess it: take a longer one, as ACL GENPASS makes them", "address", addr)
			return
		}
	}
}

// markOf returns a number by which nodes find out whether they have the same secrets. It is sent
// in encrypted packets only, because it would help to guess a weak secret.
func markOf(first, second []byte) uint64 {
	if len(first) == 0 {
		return 0
	}
	both := bytes.Join([][]byte{first, second}, []byte("\n")) // no secret has a line end
	return binary.BigEndian.Uint64(peer.DeriveKey(both, "mark of the secrets"))
}

// checkSecrets checks the length of the secrets. The second may be missing.
func checkSecrets(first, second []byte) error {
	for i, secret := range [][]byte{first, second} {
		if n := len(secret); n < MinSecretBytes && (i == 0 || n > 0) {
			return badSetting("cluster-secret-file", "the %s secret has %d bytes; at least %d are needed", []string{"first", "second"}[i], n, MinSecretBytes)
		}
	}
	return nil
}

// gossipKeys returns the keys of gossip for two secrets. The second may be missing.
func gossipKeys(first, second []byte) (key, secondKey []byte) {
	if len(second) > 0 {
		secondKey = peer.DeriveKey(second, "gossip")
	}
	return peer.DeriveKey(first, "gossip"), secondKey
}

// refreshSecrets reads the cluster secrets again, and takes them into use if they have changed.
// With insist it also reports an error that it has reported before.
func (n *Node) refreshSecrets(insist bool) {
	if n.cfg.ReadSecrets == nil {
		return
	}
	s := &n.secrets
	s.mu.Lock()
	defer s.mu.Unlock()
	first, second, err := n.cfg.ReadSecrets()
	if err == nil {
		err = checkSecrets(first, second)
	}
	// Somebody may be writing the file just now, so its content must be the same twice.
	same := insist || markOf(first, second) == s.read
	s.read = markOf(first, second)
	if !same {
		return
	}
	if err == nil && s.read != s.mark.Load() {
		if err = n.gossip.SetKeys(gossipKeys(first, second)); err == nil {
			n.secrets.useForSessions(first)
			n.peers.SetSecrets(first, second)
			s.mark.Store(markOf(first, second))
			n.announce()
			n.log.Info("new cluster secrets are in use", "a_second_is_accepted", len(second) > 0)
		}
	}
	if err == nil {
		s.refused = ""
		return
	}
	if text := err.Error(); insist || text != s.refused {
		n.log.Warn("the cluster secrets in the file cannot be used, so those before stay in use", "error", err)
		s.refused = text
	}
}

// otherSecrets returns the IDs of the nodes that have read other cluster secrets than this one.
func (n *Node) otherSecrets() []string {
	var ids []string
	for _, m := range n.gossip.Members() {
		if m.Alive && m.ID != n.id && m.Meta.Secrets != n.secrets.mark.Load() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// NodeSecrets is a part of the answer to MILLRACE SECRET COMPARE: the secrets of one node.
type NodeSecrets struct {
	ID    string `json:"id"`
	Addr  string `json:"client_addr"`
	Alive bool   `json:"alive"` // whether gossip reaches the node
	// Match is the position, counted from 1, of the mark that the node's secrets have. It is 0 if they
	// have none of the marks, or if the node is not alive.
	Match int `json:"match"`
}

// SecretsMark returns the mark of a file with one or two secrets, for MILLRACE SECRET COMPARE. A mark
// does not reveal the secrets, but would help to guess weak ones. So a client tells marks to a node,
// and a node never tells them to a client.
func SecretsMark(first, second []byte) string { return fmt.Sprintf("%016x", markOf(first, second)) }

func secretCompare(n *Node, _ context.Context, marks []string) resp.Value {
	return operated(n.compareSecrets(marks))
}

// compareSecrets returns which of the marks the secrets of each node have.
func (n *Node) compareSecrets(marks []string) ([]NodeSecrets, error) {
	m := n.meta.machine.Map()
	if m == nil {
		return nil, errNoCluster
	}
	var out []NodeSecrets
	for i := range m.Nodes {
		node := &m.Nodes[i]
		if node.State == placement.Removed {
			continue
		}
		s := NodeSecrets{ID: node.ID, Addr: node.ClientAddr, Alive: n.alive(node.ID)}
		mark := n.secrets.mark.Load()
		if node.ID != n.id {
			member, _ := n.gossip.Lookup(node.ID)
			mark = member.Meta.Secrets
		}
		if s.Alive && mark != 0 { // 0: the node has no secret
			s.Match = slices.Index(marks, fmt.Sprintf("%016x", mark)) + 1
		}
		out = append(out, s)
	}
	return out, nil
}
