package operation

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"millrace/test/cluster"
)

// A log-out on one node ends the session on all, also after a restart, and leaves the user's other sessions alone.
func TestLogOutEndsSessionEverywhere(t *testing.T) {
	const secret = "the-secret-of-the-cluster"
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{Nodes: 3, Shards: 1, Args: []string{"--cluster-secret-file", file, "--requirepass-file", file}})
	ask := func(n *cluster.Node, method, page, cookie string) (status int, newCookie string) {
		r, _ := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr.HTTP+"/ui/"+page, nil)
		if page == "login" {
			r, _ = http.NewRequestWithContext(t.Context(), method, r.URL.String(), strings.NewReader("user=default&password="+secret))
		}
		r.Header = http.Header{"Cookie": {cookie}, "Content-Type": {"application/x-www-form-urlencoded"}}
		answer, err := http.DefaultTransport.RoundTrip(r)
		if err != nil {
			return 0, ""
		}
		answer.Body.Close()
		newCookie, _, _ = strings.Cut(answer.Header.Get("Set-Cookie"), ";")
		return answer.StatusCode, newCookie
	}
	everywhere := func(what, cookie string, want int) {
		t.Helper()
		for _, n := range c.Nodes {
			cluster.Eventually(t, what, func() bool { got, _ := ask(n, "GET", "users", cookie); return got == want })
		}
	}
	_, older := ask(c.Nodes[0], "POST", "login", "")
	_, ended := ask(c.Nodes[0], "POST", "login", "")
	everywhere("the session is valid", ended, http.StatusOK)
	if status, _ := ask(c.Nodes[1], "POST", "logout", ended); status != http.StatusSeeOther {
		t.Fatalf("the log-out gets the status %d", status)
	}
	everywhere("the session has ended", ended, http.StatusSeeOther)
	c.Kill(c.Nodes[2])
	c.Restart(c.Nodes[2])
	everywhere("the other session goes on", older, http.StatusOK)
	everywhere("the session stays ended", ended, http.StatusSeeOther)
}
