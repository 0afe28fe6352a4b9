package httpserver

import (
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"millrace/node/internal/console"
)

// guardHosts adds headers for browsers to every page, and refuses requests for an unknown host.
//
// A web page of an attacker can make its own name, evil.example, point to the address of a node.
// The browser of somebody in the node's network then reads the node's pages for the attacker. But
// it names evil.example as the host. Health checks are answered under any name: they tell nothing
// of interest, and load balancers name the service.
func guardHosts(next http.Handler, hosts []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		h.Set("Cache-Control", "no-store")
		if r.ContentLength != 0 && !strings.HasPrefix(r.URL.Path, "/debug/") && !console.TakesForm(r) {
			// No other page reads a body. The server would wait for it, and the connection take a place.
			h.Set("Connection", "close")
			_ = http.NewResponseController(w).SetReadDeadline(time.Now()) // fails only in tests without a connection
		}
		if r.URL.Path != "/livez" && r.URL.Path != "/readyz" && !knownHost(r.Host, hosts) {
			http.Error(w, "this node does not know itself under this name: ask for its IP address, or start it with --http-hosts", http.StatusMisdirectedRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// knownHost reports whether the header Host names an IP address, one of hosts, or a name without
// a dot, which nobody can register.
func knownHost(header string, hosts []string) bool {
	host := header
	if h, _, err := net.SplitHostPort(header); err == nil {
		host = h
	}
	host = strings.Trim(strings.TrimSuffix(host, "."), "[]")
	return !strings.Contains(host, ".") || net.ParseIP(host) != nil ||
		slices.ContainsFunc(hosts, func(h string) bool { return strings.EqualFold(h, host) })
}
