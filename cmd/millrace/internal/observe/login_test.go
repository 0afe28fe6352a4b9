package observe

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
)

// TestStatusLogin shows the credentials that status sends, and that a password never travels in the clear.
func TestStatusLogin(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("a token of a test\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var sent string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent = r.Header.Get("Authorization")
		_, _ = w.Write([]byte(`{"healthy":true}`))
	}))
	defer s.Close()
	for _, test := range []struct {
		password string
		args     []string
		want     string
	}{
		{"", nil, ""},
		{"pw", nil, "Basic ZGVmYXVsdDpwdw=="},
		{"pw", []string{"--user", "joe"}, "Basic am9lOnB3"},
		{"", []string{"--token-file", token}, "Bearer a token of a test"},
	} {
		t.Setenv(cli.PasswordEnv, test.password)
		if code, _, stderr := execute(t, append([]string{"status", "--addr", s.URL}, test.args...)...); code != 0 || sent != test.want {
			t.Errorf("%v: code %d, sent %q, %s", test.args, code, sent, stderr)
		}
	}
	for _, test := range []struct {
		password string
		args     []string
		want     string
	}{
		{"pw", []string{"--user", "joe", "--addr", "http://192.0.2.1:9646", "--token-file", token}, "--token-file excludes --user"},
		{"pw", []string{"--user", "joe", "--addr", "http://192.0.2.1:9646"}, "in the clear"},
	} {
		t.Setenv(cli.PasswordEnv, test.password)
		if code, _, stderr := execute(t, append([]string{"status"}, test.args...)...); code != cli.ExitUsage || !strings.Contains(stderr, test.want) {
			t.Errorf("%v: code %d, %s", test.args, code, stderr)
		}
	}
}
