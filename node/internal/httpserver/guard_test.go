package httpserver

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestGuardHTTP(t *testing.T) {
	page := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeOK(w) })
	guarded := guardHosts(page, []string{"node1.example.com", "public.example.com", "metrics.example.com"})
	for _, test := range []struct {
		host, path string
		status     int
	}{
		{"127.0.0.1:9646", "/status", http.StatusOK},
		{"[::1]:9646", "/status", http.StatusOK},
		{"[::1]", "/status", http.StatusOK},
		{"localhost:9646", "/status", http.StatusOK},
		{"node1", "/metrics", http.StatusOK},
		{"node1.example.com:9646", "/metrics", http.StatusOK},
		{"NODE1.example.com.", "/metrics", http.StatusOK},
		{"public.example.com", "/metrics", http.StatusOK},
		{"metrics.example.com", "/metrics", http.StatusOK},
		{"evil.example", "/status", http.StatusMisdirectedRequest},
		{"127.0.0.1.evil.example:9646", "/status", http.StatusMisdirectedRequest},
		{"evil.example", "/readyz", http.StatusOK},
	} {
		r := httptest.NewRequest(http.MethodGet, test.path, nil)
		r.Host = test.host
		w := httptest.NewRecorder()
		guarded.ServeHTTP(w, r)
		if w.Code != test.status {
			t.Errorf("%s of %s: status %d, want %d", test.path, test.host, w.Code, test.status)
		}
		if w.Header().Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s of %s: no header against guessed types", test.path, test.host)
		}
	}
}
