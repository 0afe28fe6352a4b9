package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"millrace/internal/base/durable"
	"millrace/node/internal/fitness"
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
	var err error
	if n.listeners.clients != nil {
		if n.members.Addrs.Client, err = advertisedClient(n.listeners.clients.Addr().String(), n.cfg); err != nil {
			return err
		}
	}
	if n.listeners.tlsClients != nil {
		c := n.cfg
		if host, _, err := splitAdvertised(c.AdvertiseClient); err == nil && n.listeners.clients != nil {
			c.AdvertiseClient = host // the port is that of the address without TLS
		}
		if n.members.Addrs.ClientTLS, err = advertisedClient(n.listeners.tlsClients.Addr().String(), c); err != nil {
			return err
		}
	}
	if n.listeners.sentinel != nil {
		host, _, _ := splitAdvertised(n.cfg.AdvertiseClient) // Open has checked it
		if n.members.Addrs.Sentinel, err = advertised(n.listeners.sentinel.Addr().String(), cmp.Or(host, n.cfg.Advertise)); err != nil {
			return err
		}
	}
	if n.members.Addrs.Peer, err = advertised(n.peers.Addr().String(), n.cfg.Advertise); err != nil {
		return err
	}
	n.members.OldAddress.Store(fitness.HasName(n.members.Addrs.Peer))
	if n.listeners.http != nil {
		n.members.Addrs.HTTP, err = advertised(n.listeners.http.Addr().String(), n.cfg.Advertise)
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
