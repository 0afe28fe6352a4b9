package node

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"millrace/admin"
)

// Time limits of the HTTP server.
const (
	httpHeaderTimeout = 5 * time.Second  // reading the header of a request
	httpReadTimeout   = 10 * time.Second // reading a whole request
	httpWriteTimeout  = 2 * time.Minute  // answering it; a profile takes as long as it is asked to
	httpIdleTimeout   = 5 * time.Second  // waiting for the next request of a connection
	statusTimeout     = 4 * time.Second  // collecting a Status
	httpStopTimeout   = 2 * time.Second  // finishing requests when the server stops

	httpMaxHeader = 16 << 10 // bytes
	maxScrapes    = 4        // at once, because each may take megabytes; others get 503
)

// httpServer serves health, status, metrics and the console.
type httpServer struct {
	ln  net.Listener
	mux *http.ServeMux
	srv *http.Server
}

// httpSource provides the content of the pages. Node implements it.
type httpSource interface {
	// Ready returns nil when this node can serve clients. Otherwise its error says why not.
	Ready() error
	// CaughtUp returns nil once the replicas of this node have caught up after its start.
	CaughtUp(context.Context) error
	// Status returns the state of the cluster.
	Status(context.Context) admin.Status
	// users returns those who may see the pages.
	users() httpUsers
}

// listenHTTP opens the listener of cfg and prepares the pages. serve answers requests, on at most
// conns connections at once.
func listenHTTP(cfg Config, conns int, src httpSource, reg *prometheus.Registry) (*httpServer, error) {
	ln, err := net.Listen("tcp", cfg.HTTPAddr)
	if err != nil {
		return nil, err
	}
	mux, door := http.NewServeMux(), httpDoor{src.users, cfg.HTTPToken, cfg.MetricsAuth}
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { writeOK(w) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		err := src.Ready()
		if err == nil && r.URL.Query().Has("caught-up") {
			err = src.CaughtUp(r.Context())
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		writeOK(w)
	})
	mux.HandleFunc("GET /status", door.guard(infoCommand, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), statusTimeout)
		defer cancel()
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(src.Status(ctx)) // fails only if the client is gone
	}))
	mux.HandleFunc("GET /metrics", door.guard(infoCommand, metricsPage(reg)))
	if cfg.Pprof {
		// The page cmdline is left out: the arguments of the process may have a password.
		mux.HandleFunc("/debug/pprof/", door.guard(adminCommand, pprof.Index))
		mux.HandleFunc("/debug/pprof/cmdline", http.NotFound)
		mux.HandleFunc("/debug/pprof/profile", door.guard(adminCommand, pprof.Profile))
		mux.HandleFunc("/debug/pprof/symbol", door.guard(adminCommand, pprof.Symbol))
		mux.HandleFunc("/debug/pprof/trace", door.guard(adminCommand, pprof.Trace))
	}
	srv := &http.Server{
		Addr: cfg.HTTPAddr, Handler: guardHTTP(mux, cfg.httpHosts()), ReadHeaderTimeout: httpHeaderTimeout, ReadTimeout: httpReadTimeout,
		WriteTimeout: httpWriteTimeout, IdleTimeout: httpIdleTimeout, MaxHeaderBytes: httpMaxHeader, ConnState: newHTTPLimit(conns).note,
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context { return context.WithValue(ctx, httpConn{}, nc) },
	}
	return &httpServer{ln, mux, srv}, nil
}

// writeOK answers "ok". It fails only if the client is gone.
func writeOK(w http.ResponseWriter) { _, _ = w.Write([]byte("ok\n")) }

// serve answers requests until ctx ends, and then waits up to httpStopTimeout for those
// under way.
func (s *httpServer) serve(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- s.srv.Serve(s.ln) }() // ended by Shutdown or Close below
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	stop, cancel := context.WithTimeout(context.Background(), httpStopTimeout)
	defer cancel()
	if err := s.srv.Shutdown(stop); err != nil {
		s.srv.Close()
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
