// Package address reads network addresses as people type them: a host with or without a port, or a
// URL of Redis. It never connects, and its errors never quote a text that may have a password.
package address

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"unicode"
)

// ClientPort is the default port for clients, of Millrace as of Redis.
const ClientPort = "6379"

// ErrPassword is the error for an address that has a password, which others could read there.
var ErrPassword = errors.New("the address has a password")

var errForm = errors.New("an address is HOST, HOST:PORT or redis[s]://[USER@]HOST[:PORT]")

// WithPort returns s as HOST:PORT, with defaultPort if s names none: "db1", "::1" and "[::1]" become
// "db1:6379" and "[::1]:6379". The host may be empty if there is a port. A number alone is refused,
// because it is meant as a port, and some resolvers would read it as an IP address.
func WithPort(s, defaultPort string) (string, error) {
	s = strings.TrimSpace(s)
	if s == "" || strings.ContainsAny(s, "@/?#") {
		return "", errors.New("the address is not HOST or HOST:PORT")
	}
	if strings.Trim(s, "0123456789") == "" {
		return "", fmt.Errorf("%q is a port without a host: write 127.0.0.1:%[1]s", s)
	}
	host, port, err := net.SplitHostPort(s)
	if ip, notIP := netip.ParseAddr(Unbracket(s)); notIP == nil {
		host, port, err = ip.String(), "", nil
	} else if !strings.Contains(s, ":") {
		host, err = s, nil
	}
	if err != nil || host+port == "" || strings.ContainsAny(host, "[],") || strings.ContainsFunc(s, unicode.IsSpace) {
		return "", fmt.Errorf("%q is not HOST or HOST:PORT", s)
	}
	port = cmp.Or(port, defaultPort)
	if _, err := net.LookupPort("tcp", port); err != nil {
		return "", fmt.Errorf("%q has no port between 0 and 65535", s)
	}
	return net.JoinHostPort(host, port), nil
}

// Unbracket returns an IPv6 address without its brackets, and any other host as it is.
func Unbracket(host string) string {
	if len(host) > 2 && host[0] == '[' && host[len(host)-1] == ']' && strings.Contains(host, ":") {
		return host[1 : len(host)-1]
	}
	return host
}

// Server is the address of a server of the Redis protocol.
type Server struct {
	HostPort string
	User     string // empty if the address names none
	TLS      bool

	dbInPath, dbInQuery string // as in /1 and ?db=1
}

// Parse reads HOST, HOST:PORT or redis[s]://[USER@]HOST[:PORT][/DATABASE]. The port is ClientPort by default.
// The caller must use Database, or refuse one with CheckNoDatabase.
func Parse(s string) (Server, error) {
	if s = strings.TrimSpace(s); !strings.ContainsAny(s, "@/?") {
		hostPort, err := WithPort(s, ClientPort)
		return Server{HostPort: hostPort}, err
	}
	if !strings.Contains(s, "://") {
		s = "redis://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" {
		return Server{}, errForm
	}
	if _, has := u.User.Password(); has {
		return Server{}, ErrPassword
	}
	hostPort, err := WithPort(u.Host, ClientPort)
	if err != nil || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") { // a password with / or # ends the host early
		return Server{}, errForm
	}
	return Server{hostPort, u.User.Username(), u.Scheme == "rediss", strings.Trim(u.Path, "/"), u.Query().Get("db")}, nil
}

// ParseNodes reads the addresses of nodes of a cluster, with commas between them. It refuses a database other than 0.
func ParseNodes(list string) ([]Server, error) {
	servers, err := ParseList(list)
	for _, server := range servers {
		if err := server.CheckNoDatabase(); err != nil {
			return nil, err
		}
	}
	return servers, err
}

// ParseList reads addresses with commas between them. The caller must use NamedDatabase.
func ParseList(list string) ([]Server, error) {
	var servers []Server
	for s := range strings.SplitSeq(list, ",") {
		server, err := Parse(s)
		if err != nil && !errors.Is(err, ErrPassword) && strings.Contains(list, "@") {
			err = errForm // s may be a part of a password with a comma
		}
		if err != nil {
			return nil, err
		}
		servers = append(servers, server)
	}
	return servers, nil
}

// NamedDatabase returns the database that any of the servers names. named is false if none does.
func NamedDatabase(servers ...Server) (number uint64, named bool, err error) {
	for _, s := range servers {
		switch n, err := s.Database(); {
		case err != nil:
			return 0, false, err
		case s.dbInPath == "" && s.dbInQuery == "":
		case named && n != number:
			return 0, false, fmt.Errorf("the URLs name two databases, %d and %d", number, n)
		default:
			number, named = n, true
		}
	}
	return number, named, nil
}

// Database returns the number of the database, which is 0 by default. Some clients write it as ?db=N.
func (s Server) Database() (uint64, error) {
	if s.dbInPath != "" && s.dbInQuery != "" && s.dbInPath != s.dbInQuery {
		return 0, fmt.Errorf("the URL names two databases, %q and %q", s.dbInPath, s.dbInQuery)
	}
	text := cmp.Or(s.dbInPath, s.dbInQuery, "0")
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%q is not the number of a database", text)
	}
	return n, nil
}

// CheckNoDatabase returns an error if s names another database than 0.
func (s Server) CheckNoDatabase() error {
	n, err := s.Database()
	if n != 0 {
		return fmt.Errorf("the URL names database %d, but only database 0 is possible here", n)
	}
	return err
}

// String returns the shortest form that Parse reads back, without the database.
func (s Server) String() string {
	u := url.URL{Scheme: "redis", Host: s.HostPort}
	if s.User != "" {
		u.User = url.User(s.User)
	}
	switch {
	case s.TLS:
		u.Scheme = "rediss"
	case s.User == "":
		return s.HostPort
	}
	return u.String()
}
