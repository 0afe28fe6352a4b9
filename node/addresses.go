package node

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"millrace/internal/datadir"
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
}

// save writes AddressesFile.
func (a Addresses) save(dir string) error {
	b, err := json.MarshalIndent(a, "", "  ")
	if err != nil {
		return err
	}
	return datadir.WriteFile(filepath.Join(dir, AddressesFile), append(b, '\n'))
}

// advertise fills in the addresses under which clients and other nodes reach this node.
func (n *Node) advertise() error {
	n.addrs = Addresses{PID: os.Getpid(), NodeID: n.id}
	var err error
	if n.clients != nil {
		if n.addrs.Client, err = advertisedClient(n.clients.Addr().String(), n.cfg); err != nil {
			return err
		}
	}
	if n.tlsClients != nil {
		c := n.cfg
		if host, _, err := splitAdvertised(c.AdvertiseClient); err == nil && n.clients != nil {
			c.AdvertiseClient = host // the port is that of the address without TLS
		}
		if n.addrs.ClientTLS, err = advertisedClient(n.tlsClients.Addr().String(), c); err != nil {
			return err
		}
	}
	if n.addrs.Peer, err = advertised(n.peers.Addr().String(), n.cfg.Advertise); err != nil {
		return err
	}
	if n.http != nil {
		n.addrs.HTTP, err = advertised(n.http.ln.Addr().String(), n.cfg.Advertise)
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

// Addresses returns the addresses at which clients and other nodes reach this node.
func (n *Node) Addresses() Addresses { return n.addrs }
