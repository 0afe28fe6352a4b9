package observe

import (
	"encoding/base64"
	"net"
	"net/netip"
	"strings"

	"github.com/spf13/pflag"

	"millrace/cmd/millrace/internal/cli"
)

// login makes c send the token, or the user and password of o.
func (c *httpClient) login(fs *pflag.FlagSet, o *cli.Operator) error {
	token, err := cli.SecretFile(fs, "token-file")
	if err != nil {
		return err
	}
	named := fs.Changed("user") || fs.Changed("password-file")
	switch {
	case token != "" && named:
		return cli.UsageError("--token-file excludes --user and --password-file")
	case token != "":
		c.authorization = "Bearer " + token
	case o.Password == "" && !named:
	case c.private():
		c.authorization = "Basic " + base64.StdEncoding.EncodeToString([]byte(o.User+":"+o.Password))
	case named:
		return cli.UsageError("--user: the password would travel in the clear: use https://, or --token-file")
	}
	return nil
}

// private reports whether nobody can read a request on its way to the node.
func (c *httpClient) private() bool {
	addr, plain := strings.CutPrefix(c.base, "http://")
	host, _, _ := net.SplitHostPort(addr) // newHTTPClient has checked it
	ip, err := netip.ParseAddr(host)
	return !plain || host == "" || host == "localhost" || err == nil && ip.IsLoopback()
}
