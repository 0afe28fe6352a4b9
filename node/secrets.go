package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/tick"
	"millrace/node/datadir"
	"millrace/node/internal/members"
	"millrace/node/internal/peer"
	"millrace/node/internal/subcommand"
	"millrace/node/placement"
	"millrace/resp"
)

// credentials keeps the certificates and the cluster secrets up to date with their files.
type credentials struct {
	log         *slog.Logger
	certs       *certificates
	members     *members.Roster
	machine     *placement.Machine
	readSecrets func() (first, second []byte, err error) // nil: they never change
	session     atomic.Pointer[[]byte]                   // signs the cookies of the console

	mu      sync.Mutex // held while the secrets are read again
	refused string     // why those in the file cannot be used, as last logged; guarded by mu
	read    uint64     // markOf those in the file, as last read; guarded by mu
}

// useForSessions derives the key for cookies from the cluster secret, so that all nodes accept them. Without a
// secret, the key ends with the process.
func (c *credentials) useForSessions(secret []byte) {
	if len(secret) == 0 {
		secret = []byte(datadir.RandomID())
	}
	c.session.Store(new(peer.DeriveKey(secret, "console sessions")))
}

// shortPassword is the number of bytes below which a password is worth a guess from many addresses at once.
const shortPassword = 12

// warnShortPassword warns if other machines can reach this node and its password is short.
func (c Config) warnShortPassword(log *slog.Logger) {
	if p := c.RequirePass; p == "" || len(p) >= shortPassword {
		return
	}
	for _, addr := range []string{c.ClientAddr, c.ClientTLSAddr, c.SentinelAddr} {
		if addr != "" && !isLoopback(addr) {
			log.Warn("the password of --requirepass is short, and other machines may try to guess it: take a longer one, as ACL GENPASS makes them", "address", addr)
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

// fileInterval is the time between two looks at the files of certificates and secrets.
const fileInterval = 5 * time.Second

// watchFiles reads the files of certificates and secrets again and again, until ctx ends.
func (c *credentials) watchFiles(ctx context.Context) error {
	for tick.Sleep(ctx, tick.Until(fileInterval)) {
		c.refresh(false)
	}
	return nil
}

// refresh reads all files again. With insist it also reports errors that it has reported before.
func (c *credentials) refresh(insist bool) {
	c.certs.refresh(insist)
	c.refreshSecrets(insist)
}

// refreshSecrets reads the cluster secrets again, and takes them into use if they have changed.
// With insist it also reports an error that it has reported before.
func (c *credentials) refreshSecrets(insist bool) {
	if c.readSecrets == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	first, second, err := c.readSecrets()
	if err == nil {
		err = checkSecrets(first, second)
	}
	// Somebody may be writing the file just now, so its content must be the same twice.
	same := insist || markOf(first, second) == c.read
	c.read = markOf(first, second)
	if !same {
		return
	}
	if err == nil && c.read != c.members.SecretsMark.Load() {
		if err = c.members.Gossip.SetKeys(gossipKeys(first, second)); err == nil {
			c.useForSessions(first)
			c.members.Peers.SetSecrets(first, second)
			c.members.SecretsMark.Store(markOf(first, second))
			c.members.Announce()
			c.log.Info("new cluster secrets are in use", "a_second_is_accepted", len(second) > 0)
		}
	}
	if err == nil {
		c.refused = ""
		return
	}
	if text := err.Error(); insist || text != c.refused {
		c.log.Warn("the cluster secrets in the file cannot be used, so those before stay in use", "error", err)
		c.refused = text
	}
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

func (c *credentials) secretCompare(_ context.Context, marks []string) resp.Value {
	return subcommand.Reply(c.compareSecrets(marks))
}

// compareSecrets returns which of the marks the secrets of each node have.
func (c *credentials) compareSecrets(marks []string) ([]NodeSecrets, error) {
	m := c.machine.Map()
	if m == nil {
		return nil, members.ErrNoCluster
	}
	var out []NodeSecrets
	for i := range m.Nodes {
		node := &m.Nodes[i]
		if node.State == placement.Removed {
			continue
		}
		s := NodeSecrets{ID: node.ID, Addr: node.ClientAddr, Alive: c.members.Alive(node.ID)}
		mark := c.members.SecretsMark.Load()
		if node.ID != c.members.ID {
			member, _ := c.members.Gossip.Lookup(node.ID)
			mark = member.Meta.Secrets
		}
		if s.Alive && mark != 0 { // 0: the node has no secret
			s.Match = slices.Index(marks, fmt.Sprintf("%016x", mark)) + 1
		}
		out = append(out, s)
	}
	return out, nil
}
