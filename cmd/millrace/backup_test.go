package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"millrace/cmd/millrace/internal/cli"
)

// A harmful lifecycle rule is a warning, and only verify fails for it.
func TestLifecycleWarning(t *testing.T) {
	memory := s3mem.New()
	memory.CreateBucket("bucket")
	s3 := gofakes3.New(memory).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("lifecycle") {
			s3.ServeHTTP(w, r)
			return
		}
		io.WriteString(w, "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>")
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	addr := startTieredNode(t).addr
	for _, c := range []struct {
		verb string
		code int
	}{{"init", cli.ExitOK}, {"create --addr " + addr, cli.ExitOK}, {"verify", cli.ExitUnhealthy}} {
		code, out, stderr := execute(t, append(strings.Fields("backup "+c.verb), "s3://bucket/prod?region=r&endpoint="+server.URL)...)
		if code != c.code || !strings.Contains(stderr, `warning: the lifecycle rule "old" of s3://bucket/prod/ deletes`) {
			t.Errorf("%s: exit code %d: %s%s", c.verb, code, out, stderr)
		}
	}
}
