// Package httpserver serves the HTTP pages of a node: health, status, metrics, profiles, the runbook and the console.
//
// It decides who may see a page (users.go) and under which host names (guard.go), and it bounds the connections
// so that no client keeps a health check out (limit.go). The content of the pages comes from its [Config].
package httpserver

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"millrace/admin"
)

// Time limits of the server.
const (
	headerTimeout = 5 * time.Second  // reading the header of a request
	readTimeout   = 10 * time.Second // reading a whole request
	writeTimeout  = 2 * time.Minute  // answering it; a profile takes as long as it is asked to
	idleTimeout   = 5 * time.Second  // waiting for the next request of a connection
	stopTimeout   = 2 * time.Second  // finishing requests when the server stops
)

const maxHeaderBytes = 16 << 10

// Config is the configuration of a Server.
type Config struct {
	Addr  string   // of the listener, as the operator has given it
	Conns int      // the most connections at once
	Hosts []string // names of this node, beside IP addresses and names without a dot

	Users  Users
	Token  string // opens /status and /metrics; empty: none
	Strict bool   // clients on the same machine have to log in too

	Ready    func() error                       // /readyz: why the node cannot serve clients, or nil
	CaughtUp func(context.Context) error        // /readyz?caught-up: why its replicas are behind, or nil
	Status   func(context.Context) admin.Status // /status
	Metrics  http.HandlerFunc                   // /metrics
	Console  http.Handler                       // /ui/, with a log-in of its own; nil: none
	Pprof    bool                               // whether /debug/pprof/ is served
}

// Server is the HTTP server of a node.
type Server struct {
	Pages   *http.ServeMux
	Handler http.Handler // Pages, behind the check of the host
	srv     *http.Server
}

// New returns a server with the pages of cfg.
func New(cfg Config) *Server {
	mux, door := http.NewServeMux(), access{cfg.Users, cfg.Token, cfg.Strict}
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeOK(w) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		err := cfg.Ready()
		if err == nil && r.URL.Query().Has("caught-up") {
			err = cfg.CaughtUp(r.Context())
		}
		if err != nil {
			http.Error(w, door.reason(r, err), http.StatusServiceUnavailable)
			return
		}
		writeOK(w)
	})
	mux.HandleFunc("GET /runbook", serveRunbook)
	mux.HandleFunc("GET /status", door.guard(infoCommand, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(cfg.Status(r.Context())) // fails only if the client is gone
	}))
	mux.HandleFunc("GET /metrics", door.guard(infoCommand, cfg.Metrics))
	if cfg.Pprof {
		// The page cmdline is left out: the arguments of the process may have a password.
		mux.HandleFunc("/debug/pprof/", door.guard(adminCommand, pprof.Index))
		mux.HandleFunc("/debug/pprof/cmdline", http.NotFound)
		mux.HandleFunc("/debug/pprof/profile", door.guard(adminCommand, pprof.Profile))
		mux.HandleFunc("/debug/pprof/symbol", door.guard(adminCommand, pprof.Symbol))
		mux.HandleFunc("/debug/pprof/trace", door.guard(adminCommand, pprof.Trace))
	}
	if cfg.Console != nil {
		mux.Handle("/ui/", cfg.Console)
		mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	}
	srv := &http.Server{
		Addr: cfg.Addr, Handler: guardHosts(mux, cfg.Hosts), ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout,
		WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes, ConnState: newConnLimit(cfg.Conns).note,
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context { return context.WithValue(ctx, connKey{}, nc) },
	}
	return &Server{mux, srv.Handler, srv}
}

// writeOK answers "ok". It fails only if the client is gone.
func writeOK(w http.ResponseWriter) { _, _ = w.Write([]byte("ok\n")) }

// Serve answers requests on ln until ctx ends, and then waits up to stopTimeout for those
// under way.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	done := make(chan error, 1)
	go func() { done <- s.srv.Serve(ln) }() // ended by Shutdown or Close below
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	stop, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	if err := s.srv.Shutdown(stop); err != nil {
		s.srv.Close()
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
