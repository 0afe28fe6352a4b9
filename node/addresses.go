package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/durable"
	"millrace/internal/base/tick"
	"millrace/node/internal/peer"
)

// AddressesFile is a file in the data directory with the addresses of a running node. Where
// the configuration says port 0, it has the port that the system chose.
const AddressesFile = "addresses.json"

// Addresses is the content of AddressesFile.
type Addresses struct {
	PID    int    `json:"pid"`
	NodeID string `json:"node_id"`
	Client string `json:"client_addr"` // empty if clients need TLS
	// ClientTLS is the address for clients with TLS.
	ClientTLS string `json:"client_tls_addr,omitempty"`
	Peer      string `json:"peer_addr"`
	Gossip    string `json:"gossip_addr"`
	HTTP      string `json:"http_addr,omitempty"`
	// Sentinel is the address at which the node is only a Sentinel.
	Sentinel string `json:"sentinel_addr,omitempty"`
}

// save writes AddressesFile.
func (a Addresses) save(dir string) error {
	b, err := json.MarshalIndent(a, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, AddressesFile), append(b, '\n'))
}

// advertise fills in the addresses under which clients and other nodes reach this node.
func (n *Node) advertise() error {
	n.members.addrs = Addresses{PID: os.Getpid(), NodeID: n.members.id}
	var err error
	if n.listeners.clients != nil {
		if n.members.addrs.Client, err = advertisedClient(n.listeners.clients.Addr().String(), n.cfg); err != nil {
			return err
		}
	}
	if n.listeners.tlsClients != nil {
		c := n.cfg
		if host, _, err := splitAdvertised(c.AdvertiseClient); err == nil && n.listeners.clients != nil {
			c.AdvertiseClient = host // the port is that of the address without TLS
		}
		if n.members.addrs.ClientTLS, err = advertisedClient(n.listeners.tlsClients.Addr().String(), c); err != nil {
			return err
		}
	}
	if n.listeners.sentinel != nil {
		host, _, _ := splitAdvertised(n.cfg.AdvertiseClient) // Open has checked it
		if n.members.addrs.Sentinel, err = advertised(n.listeners.sentinel.Addr().String(), cmp.Or(host, n.cfg.Advertise)); err != nil {
			return err
		}
	}
	if n.members.addrs.Peer, err = advertised(n.peers.Addr().String(), n.cfg.Advertise); err != nil {
		return err
	}
	n.members.oldAddress.Store(hasName(n.members.addrs.Peer))
	if n.listeners.http != nil {
		n.members.addrs.HTTP, err = advertised(n.listeners.http.Addr().String(), n.cfg.Advertise)
	}
	return err
}

// advertised returns the address under which others reach a listener bound to addr. The
// host is advertise if that is not empty. Otherwise it is the host of addr, or the name of
// this machine if addr names all interfaces: "0.0.0.0:6379" becomes "db1:6379".
func advertised(addr, advertise string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if advertise != "" {
		return net.JoinHostPort(advertise, port), nil
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		name, err := os.Hostname()
		if err != nil {
			return "", fmt.Errorf("%s names no host to advertise, and the name of this machine is unknown: %w", addr, err)
		}
		return net.JoinHostPort(name, port), nil
	}
	return addr, nil
}

// advertisedClient returns the address under which clients reach a listener bound to addr:
// with AdvertiseClient ":7001" and Advertise "db1", "0.0.0.0:6379" becomes "db1:7001".
func advertisedClient(addr string, c Config) (string, error) {
	host, port, err := splitAdvertised(c.AdvertiseClient)
	if err != nil {
		return "", err
	}
	if host == "" {
		host = c.Advertise
	}
	addr, err = advertised(addr, host)
	if err != nil || port == "" {
		return addr, err
	}
	host, _, err = net.SplitHostPort(addr)
	return net.JoinHostPort(host, port), err
}

// splitAdvertised splits HOST, HOST:PORT or :PORT. The part that is missing is empty.
func splitAdvertised(s string) (host, port string, err error) {
	host = s
	if strings.Contains(s, ":") && net.ParseIP(s) == nil { // "::1" is a host
		if host, port, err = net.SplitHostPort(s); err != nil {
			return "", "", fmt.Errorf("%q is not HOST, HOST:PORT or :PORT", s)
		}
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return "", "", fmt.Errorf("%q has no port between 1 and 65535", s)
		}
	}
	return host, port, checkHost(host)
}

// A node that has not reached itself at its advertised address after advertisePatience logs a
// warning, and one more each advertiseRepeat.
const (
	advertisePatience = 5 * time.Second
	advertiseRepeat   = time.Minute
)

// checkAdvertised connects to the address that this node tells the others, until it reaches
// itself there. A wrong --advertise is hard to find otherwise: this node sees the others, and
// they do not see it.
func (ms *members) checkAdvertised(ctx context.Context) error {
	warn := time.Now().Add(advertisePatience)
	for {
		why := ms.reachItself(ctx, ms.addrs.Peer)
		if why == nil || ctx.Err() != nil {
			return nil
		}
		if now := time.Now(); now.After(warn) {
			warn = now.Add(advertiseRepeat)
			ms.log.Warn("this node does not reach itself at the address that it advertises, so other nodes may not either",
				"address", ms.addrs.Peer, "error", why, "remedy", "set --advertise to the name or an address of this machine, and let the firewall pass the port")
		}
		if !tick.Sleep(ctx, time.Second) {
			return nil
		}
	}
}

// reachItself returns nil if this node answers at addr.
func (ms *members) reachItself(ctx context.Context, addr string) error {
	info, err := ms.hello(ctx, addr)
	switch {
	case errors.Is(err, peer.ErrSameNode):
		return nil
	case err == nil:
		return fmt.Errorf("another node, %.8s, answers there", info.NodeID)
	}
	return err
}
