package node

import (
	"context"
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"millrace/router"
)

// A page is for users who may run a command: INFO for status and metrics, DEBUG for profiles.
const (
	infoCommand  = "info"
	adminCommand = "debug"
)

// httpUsers knows the users of the cluster. The router implements it.
type httpUsers interface {
	// NeedsPassword reports whether clients must log in to run a command.
	NeedsPassword(command string) bool
	// Authorize returns nil if the password is the user's, who may run the command.
	Authorize(ctx context.Context, from netip.Addr, user, password, command string) error
}

func (n *Node) users() httpUsers { return n.router }

// httpDoor decides who may see a page.
type httpDoor struct {
	users  func() httpUsers
	token  string // opens the pages for infoCommand; empty: none
	strict bool   // clients on the same machine have to log in too
}

// guard shows a page only to those who may run a command.
func (d httpDoor) guard(command string, page http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		status, why := d.refusal(r, command)
		if why == "" {
			page(w, r)
			return
		}
		if status == http.StatusUnauthorized {
			scheme := "Bearer" // a browser must not ask for a password that would travel in the clear
			if mayCarryPassword(r) {
				scheme = "Basic"
			}
			w.Header().Set("WWW-Authenticate", scheme+` realm="millrace"`)
		}
		http.Error(w, why, status)
	}
}

// refusal returns why a client may not see a page for command, or "".
func (d httpDoor) refusal(r *http.Request, command string) (status int, why string) {
	local, users := sameMachine(r), d.users()
	header := r.Header.Get("Authorization")
	user, password, basic := r.BasicAuth()
	switch {
	case !users.NeedsPassword(command):
		if command == adminCommand && !local {
			return http.StatusForbidden, "profiles are for clients on the same machine while no password is set"
		}
		return 0, ""
	case header == "" && local && !d.strict && command == infoCommand:
		return 0, "" // so that a local scraper, and millrace status, need no secret
	case d.opens(header):
		if command != infoCommand {
			return http.StatusForbidden, "the token is for /status and /metrics only"
		}
		return 0, ""
	case basic && !mayCarryPassword(r):
		return http.StatusForbidden, "passwords are accepted over https:// only, or from the same machine; change this one, because it was sent in the clear"
	case basic:
		from, _ := netip.ParseAddrPort(r.RemoteAddr) // net/http has made it
		switch err := users.Authorize(r.Context(), from.Addr(), user, password, command); {
		case errors.Is(err, router.ErrNoPermission):
			return http.StatusForbidden, err.Error() + ": it needs the right to " + strings.ToUpper(command)
		case err != nil:
			return http.StatusUnauthorized, err.Error()
		}
		return 0, ""
	}
	return http.StatusUnauthorized, "this page needs the name and password of a user over https://, or for /status and /metrics the token in --http-token-file"
}

// opens reports whether a header Authorization has the token.
func (d httpDoor) opens(header string) bool {
	scheme, token, _ := strings.Cut(header, " ")
	return d.token != "" && strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare([]byte(token), []byte(d.token)) == 1
}

// httpConn is the key of a request's connection in its context.
type httpConn struct{}

// mayCarryPassword reports whether nobody can read a request on its way.
func mayCarryPassword(r *http.Request) bool {
	c, ok := r.Context().Value(httpConn{}).(interface{ Encrypted() bool })
	return ok && c.Encrypted() || sameMachine(r)
}

// sameMachine reports whether a client runs on this machine. It comes from loopback, or from the
// address that it asks if the node listens at that address only. A node in a container listens at
// all, and there the clients of a published port can seem to have the container's own address.
func sameMachine(r *http.Request) bool {
	if isLoopback(r.RemoteAddr) {
		return true
	}
	srv, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return false
	}
	host, _, _ := net.SplitHostPort(srv.Addr)
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		return false
	}
	asked, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	return ok && err == nil && from.Addr().Unmap() == asked.AddrPort().Addr().Unmap()
}

// checkHTTPToken refuses a token that can be guessed, and one that protects nothing.
func (c Config) checkHTTPToken() error {
	switch n := len(c.HTTPToken); {
	case n == 0:
		return nil
	case n < MinSecretBytes:
		return badSetting("http-token-file", "the token has %d bytes; at least %d are needed", n, MinSecretBytes)
	case c.RequirePass == "":
		return badSetting("http-token-file", "without requirepass, everybody can read the pages without the token")
	}
	return nil
}
