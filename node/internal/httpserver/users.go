package httpserver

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

// Users knows the users of the cluster. The router implements it.
type Users interface {
	// NeedsPassword reports whether clients must log in to run a command.
	NeedsPassword(command string) bool
	// Authorize returns nil if the password is the user's, who may run the command.
	Authorize(ctx context.Context, from netip.Addr, user, password, command string) error
}

// access decides who may see a page.
type access struct {
	users  Users
	token  string // opens the pages for infoCommand; empty: none
	strict bool   // clients on the same machine have to log in too
}

// guard shows a page only to those who may run a command.
func (d access) guard(command string, page http.HandlerFunc) http.HandlerFunc {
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
func (d access) refusal(r *http.Request, command string) (status int, why string) {
	local := LocalClient(r)
	header := r.Header.Get("Authorization")
	user, password, basic := r.BasicAuth()
	switch {
	case !d.users.NeedsPassword(command):
		return d.refusalWithoutPassword(r, command)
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
		switch err := d.users.Authorize(r.Context(), from.Addr(), user, password, command); {
		case errors.Is(err, router.ErrNoPermission):
			return http.StatusForbidden, err.Error() + ": it needs the right to " + strings.ToUpper(command)
		case err != nil:
			return http.StatusUnauthorized, err.Error()
		}
		return 0, ""
	}
	return http.StatusUnauthorized, "this page needs the name and password of a user over https://, or for /status and /metrics the token in --http-token-file"
}

// refusalWithoutPassword is refusal for a cluster whose clients need no password. Its client ports then serve other
// machines only with a certificate. A log-in is no proof, because the default user accepts any password.
func (d access) refusalWithoutPassword(r *http.Request, command string) (status int, why string) {
	local := LocalClient(r)
	if command == adminCommand {
		if !local {
			return http.StatusForbidden, "profiles are for clients on the same machine while no password is set"
		}
		return 0, ""
	}
	localNeedsToken := d.strict && d.token != ""
	trustedAsLocal := local && !localNeedsToken
	if trustedAsLocal || Certified(r) || d.opens(r.Header.Get("Authorization")) {
		return 0, ""
	}
	return http.StatusForbidden, "this page needs the token in --http-token-file, or a certificate if --http-tls-auth-clients asks for one"
}

// reason returns the text of err if the client may read the status. It can name other nodes and files.
func (d access) reason(r *http.Request, err error) string {
	if _, why := d.refusal(r, infoCommand); why != "" && !LocalClient(r) {
		return "not ready"
	}
	return err.Error()
}

// opens reports whether a header Authorization has the token.
func (d access) opens(header string) bool {
	scheme, token, _ := strings.Cut(header, " ")
	const mark = "\ufeff" // Prometheus sends the byte order mark of the token's file
	given, want := strings.TrimPrefix(token, mark), strings.TrimPrefix(d.token, mark)
	return want != "" && strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare([]byte(given), []byte(want)) == 1
}

// connKey is the key of a request's connection in its context.
type connKey struct{}

// Encrypted reports whether a request has come over TLS.
func Encrypted(r *http.Request) bool {
	c, ok := r.Context().Value(connKey{}).(interface{ Encrypted() bool })
	return ok && c.Encrypted()
}

// Certified reports whether the client of a request has shown a valid certificate.
func Certified(r *http.Request) bool {
	c, ok := r.Context().Value(connKey{}).(interface{ Certified() bool })
	return ok && c.Certified()
}

// mayCarryPassword reports whether nobody can read a request on its way.
func mayCarryPassword(r *http.Request) bool { return Encrypted(r) || SameMachine(r) }

// LocalClient reports whether a request comes from this machine, and no proxy has passed it on for somebody else.
func LocalClient(r *http.Request) bool {
	for name := range r.Header {
		if name == "Forwarded" || name == "Via" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return false
		}
	}
	return SameMachine(r)
}

// SameMachine reports whether a client, or its proxy, runs on this machine. It comes from loopback, or from the
// address that it asks if the node listens at that address only. A node in a container listens at
// all, and there the clients of a published port can seem to have the container's own address.
func SameMachine(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return false
	}
	if from.Addr().Unmap().IsLoopback() {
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
	return ok && from.Addr().Unmap() == asked.AddrPort().Addr().Unmap()
}
