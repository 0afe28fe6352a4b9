package settings

import (
	"cmp"
	"net"
	"strconv"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
	"millrace/internal/base/address"
	"millrace/internal/base/input"
	"millrace/internal/base/secure"
	"millrace/node"
)

// serverTLSFlags declares the flags of a server for TLS. Those for clients have Redis's names.
func serverTLSFlags(fs *pflag.FlagSet) {
	fs.Int("port", 6379, "`port` for clients without TLS, instead of the one in --client-addr; 0: none")
	fs.Int("tls-port", 0, "`port` for clients with TLS, at the host of --client-addr; 0: none")
	fs.String("tls-cert-file", "", "PEM `file` with the certificate of this node, for all its addresses")
	fs.String("tls-key-file", "", "PEM `file` with the key of the certificate")
	fs.String("tls-ca-cert-file", "", "PEM `file` with the authorities that sign the certificates of clients and nodes, one or more")
	fs.String("tls-auth-clients", string(secure.AuthYes), "whether clients with TLS must show a certificate: no, optional or yes")
	fs.String("peer-tls", "no", "whether nodes show certificates to each other, beside the proof that they know the secret: no, optional (none is demanded) or yes")
	fs.String("peer-tls-cert-file", "", "`file` like --tls-cert-file, for other nodes alone")
	fs.String("peer-tls-key-file", "", "`file` like --tls-key-file, for other nodes alone")
	fs.String("peer-tls-ca-cert-file", "", "`file` like --tls-ca-cert-file, for other nodes alone")
	fs.String("http-tls", "optional", "whether the HTTP address speaks TLS once there is a certificate: no, optional (with and without TLS) or yes")
	fs.String("http-tls-cert-file", "", "`file` like --tls-cert-file, for the HTTP address alone")
	fs.String("http-tls-key-file", "", "`file` like --tls-key-file, for the HTTP address alone")
	fs.String("http-tls-ca-cert-file", "", "`file` like --tls-ca-cert-file, for the HTTP address alone")
	fs.String("http-tls-auth-clients", string(secure.AuthNo), "whether HTTP clients with TLS must show a certificate: no, optional or yes")
}

// loadTLS sets the ports for clients and the TLS of each listener from the flags.
func loadTLS(fs *pflag.FlagSet, c *node.Config) error {
	addDefaultPorts(c)
	if err := loadPorts(fs, c); err != nil {
		return err
	}
	c.ClientTLS.Files, c.HTTPTLS.Files = tlsFiles(fs, ""), tlsFiles(fs, "http-")
	for _, auth := range []struct {
		to   *secure.Auth
		flag string
	}{{&c.ClientTLS.Auth, "tls-auth-clients"}, {&c.HTTPTLS.Auth, "http-tls-auth-clients"}} {
		*auth.to = secure.Auth(fs.Lookup(auth.flag).Value.String())
		if err := auth.to.Check(); err != nil {
			return cli.UsageError("%s: %v", auth.flag, err)
		}
	}
	if err := loadPeerTLS(fs, &c.PeerTLS); err != nil {
		return err
	}
	return loadTLSMode(fs, "http-tls", &c.HTTPTLS)
}

// addDefaultPorts completes the addresses of c that are hosts alone. Validate reports those that are malformed.
func addDefaultPorts(c *node.Config) {
	complete := func(addr *string, preset string) {
		if full, err := address.WithPort(*addr, PortOf(preset)); err == nil {
			*addr = full
		}
	}
	if on, err := input.Bool(c.HTTPAddr); err == nil && !on {
		c.HTTPAddr = "" // "off" is not meant as a host
	}
	if on, err := input.Bool(c.SentinelAddr); err == nil && !on {
		c.SentinelAddr = ""
	}
	d := node.DefaultConfig()
	complete(&c.ClientAddr, d.ClientAddr)
	complete(&c.PeerAddr, d.PeerAddr)
	complete(&c.GossipAddr, d.GossipAddr)
	complete(&c.HTTPAddr, d.HTTPAddr)
	complete(&c.SentinelAddr, ":26379") // Redis's
	for i := range c.Join {
		complete(&c.Join[i], d.GossipAddr)
	}
	c.Advertise, c.AdvertiseClient = address.Unbracket(c.Advertise), address.Unbracket(c.AdvertiseClient)
}

// PortOf returns the port of a default address.
func PortOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// loadPorts sets the addresses for clients from port and tls-port.
func loadPorts(fs *pflag.FlagSet, c *node.Config) error {
	host, _, err := net.SplitHostPort(c.ClientAddr)
	if err != nil {
		return nil // Validate reports it
	}
	if port, _ := fs.GetInt("port"); fs.Changed("port") {
		c.ClientAddr = ""
		if port != 0 {
			c.ClientAddr = net.JoinHostPort(host, strconv.Itoa(port))
		}
	}
	if port, _ := fs.GetInt("tls-port"); port != 0 {
		c.ClientTLSAddr = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return nil
}

// tlsFiles returns the files of a listener. Those that it does not have itself are the node's.
func tlsFiles(fs *pflag.FlagSet, prefix string) secure.Files {
	file := func(flag string) string {
		return cmp.Or(fs.Lookup(prefix+flag).Value.String(), fs.Lookup(flag).Value.String())
	}
	return secure.Files{Cert: file("tls-cert-file"), Key: file("tls-key-file"), CA: file("tls-ca-cert-file")}
}

// loadPeerTLS sets the certificates between nodes. They need TLS in any case.
func loadPeerTLS(fs *pflag.FlagSet, t *node.TLS) error {
	auth := secure.Auth(fs.Lookup("peer-tls").Value.String())
	if err := auth.Check(); err != nil {
		return cli.UsageError("peer-tls: %v", err)
	}
	if auth == secure.AuthNo {
		return nil
	}
	*t = node.TLS{Files: tlsFiles(fs, "peer-"), Auth: auth}
	if !t.On() {
		return cli.UsageError("peer-tls: nodes need a certificate: set tls-cert-file and tls-key-file")
	}
	return nil
}

// loadTLSMode applies a flag with the values no, optional and yes to a listener.
func loadTLSMode(fs *pflag.FlagSet, flag string, t *node.TLS) error {
	switch mode := fs.Lookup(flag).Value.String(); mode {
	case "no":
		*t = node.TLS{}
	case "optional":
		t.Plain = true
	case "yes":
		if !t.On() {
			return cli.UsageError("%s: TLS needs a certificate: set tls-cert-file and tls-key-file", flag)
		}
	default:
		return cli.UsageError("%s: %q is not no, optional or yes", flag, mode)
	}
	return nil
}
