package httpserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/router"
)

// pageUsers are the users "admin", "reader" who may run INFO, and "app".
// The password of each is "right".
type pageUsers struct{ open bool }

func (p pageUsers) NeedsPassword(string) bool { return !p.open }

func (p pageUsers) Authorize(_ context.Context, _ netip.Addr, user, password, command string) error {
	switch {
	case password != "right":
		return router.ErrWrongPassword
	case user == "admin", user == "reader" && command == "info":
		return nil
	}
	return router.ErrNoPermission
}

// encryptedConn stands for a connection with TLS.
type encryptedConn struct{}

func (encryptedConn) Encrypted() bool { return true }

// TestPagesKnowUsers asks for each page with all kinds of credentials, from the same machine and
// from another one, with TLS and without.
func TestPagesKnowUsers(t *testing.T) {
	const token = "a token of a test"
	login := func(user, password string) func(*http.Request) {
		return func(r *http.Request) { r.SetBasicAuth(user, password) }
	}
	header := func(value string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Authorization", value) }
	}
	type places struct{ local, secure, plain int } // the answers for each place of the client
	const here, there = "127.0.0.1:5", "[2001:db8::1]:5"
	for name, test := range map[string]struct {
		open           bool
		with           func(*http.Request)
		info, profiles places
	}{
		"nothing":                     {false, func(*http.Request) {}, places{200, 401, 401}, places{401, 401, 401}},
		"a wrong password":            {false, login("admin", "wrong"), places{401, 401, 403}, places{401, 401, 403}},
		"an admin":                    {false, login("admin", "right"), places{200, 200, 403}, places{200, 200, 403}},
		"a user with INFO":            {false, login("reader", "right"), places{200, 200, 403}, places{403, 403, 403}},
		"a user without INFO":         {false, login("app", "right"), places{403, 403, 403}, places{403, 403, 403}},
		"the token":                   {false, header("Bearer " + token), places{200, 200, 200}, places{403, 403, 403}},
		"a wrong token":               {false, header("Bearer " + token + "s"), places{401, 401, 401}, places{401, 401, 401}},
		"no token":                    {false, header("Bearer "), places{401, 401, 401}, places{401, 401, 401}},
		"nothing, none needed":        {true, func(*http.Request) {}, places{200, 403, 403}, places{200, 403, 403}},
		"any password, none needed":   {true, login("admin", "right"), places{200, 403, 403}, places{200, 403, 403}},
		"wrong password, none needed": {true, login("admin", "wrong"), places{200, 403, 403}, places{200, 403, 403}},
		"the token, none needed":      {true, header("Bearer " + token), places{200, 200, 200}, places{200, 403, 403}},
		"a wrong token, none needed":  {true, header("Bearer " + token + "s"), places{200, 403, 403}, places{200, 403, 403}},
	} {
		s := New(Config{
			Users: pageUsers{test.open}, Token: token, Pprof: true, Ready: func() error { return nil },
			Status: func(context.Context) admin.Status { return admin.Status{} }, Metrics: func(http.ResponseWriter, *http.Request) {},
		})
		ask := func(page, from string, conn any, headers ...string) int {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("2001:db8::2"), Port: 9646})
			ctx = context.WithValue(ctx, http.ServerContextKey, &http.Server{Addr: "[2001:db8::2]:9646"})
			r := httptest.NewRequestWithContext(context.WithValue(ctx, connKey{}, conn), http.MethodGet, page, nil)
			r.Host, r.RemoteAddr = "127.0.0.1", from
			test.with(r)
			for _, h := range headers {
				r.Header.Set(h, "a value")
			}
			w := httptest.NewRecorder()
			s.Handler.ServeHTTP(w, r)
			if asks := w.Header().Get("WWW-Authenticate"); strings.HasPrefix(asks, "Basic") && from == there && conn == nil {
				t.Errorf("%s with %s: a browser is asked for a password that would travel in the clear", page, name)
			}
			return w.Code
		}
		for page, want := range map[string]places{
			"/livez": {200, 200, 200}, "/readyz": {200, 200, 200}, "/status": test.info, "/metrics": test.info,
			"/debug/pprof/": test.profiles, "/debug/pprof/symbol": test.profiles,
		} {
			got := places{ask(page, here, nil), ask(page, there, encryptedConn{}), ask(page, there, nil)}
			if got != want {
				t.Errorf("%s with %s: %v, want %v", page, name, got, want)
			}
			if got := ask(page, "[2001:db8::2]:5", nil); got != want.local {
				t.Errorf("%s with %s from the node's own address: %d, want %d", page, name, got, want.local)
			}
			for _, proxied := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Real-IP", "Via"} {
				if got := ask(page, here, nil, proxied); got != want.secure {
					t.Errorf("%s with %s through a local proxy that sends %s: %d, want %d", page, name, proxied, got, want.secure)
				}
			}
		}
	}
}

// A client with the address that it asks is on this machine only if the node listens there alone.
func TestSameMachine(t *testing.T) {
	for _, test := range []struct {
		listen, from string
		want         bool
	}{
		{"192.0.2.2:9646", "192.0.2.2:5", true},
		{"192.0.2.2:9646", "192.0.2.3:5", false},
		{"0.0.0.0:9646", "192.0.2.2:5", false},
		{":9646", "192.0.2.2:5", false},
		{":9646", "127.0.0.1:5", true},
	} {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.2"), Port: 9646})
		ctx = context.WithValue(ctx, http.ServerContextKey, &http.Server{Addr: test.listen})
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/status", nil)
		r.RemoteAddr = test.from
		if got := SameMachine(r); got != test.want {
			t.Errorf("a node that listens at %s takes %s for a client on its machine: %t, want %t", test.listen, test.from, got, test.want)
		}
	}
}

// certifiedConn stands for a connection whose client has shown a valid certificate.
type certifiedConn struct{ encryptedConn }

func (certifiedConn) Certified() bool { return true }

// Without a password, pages have names only for those whom a client port would serve.
func TestNamesWithoutPassword(t *testing.T) {
	for _, test := range []struct {
		from   string
		conn   any
		strict bool
		want   string // the pages that have the name
	}{
		{"127.0.0.1:5", nil, false, "/metrics/readyz"},
		{"127.0.0.1:5", nil, true, "/readyz"},
		{"192.0.2.1:5", certifiedConn{}, false, "/metrics/readyz"},
		{"192.0.2.1:5", encryptedConn{}, false, ""},
	} {
		s := New(Config{
			Users: pageUsers{open: true}, Token: "a token of a test", Strict: test.strict, Ready: func() error { return errors.New("a-name") },
			Metrics: func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("a-name")) },
		})
		got := ""
		for _, page := range []string{"/metrics", "/readyz"} {
			r := httptest.NewRequestWithContext(context.WithValue(t.Context(), connKey{}, test.conn), http.MethodGet, page, nil)
			r.Host, r.RemoteAddr = "127.0.0.1", test.from
			w := httptest.NewRecorder()
			if s.Handler.ServeHTTP(w, r); strings.Contains(w.Body.String(), "a-name") {
				got += page
			}
		}
		if got != test.want {
			t.Errorf("%+v: the name is on %q", test, got)
		}
	}
}
