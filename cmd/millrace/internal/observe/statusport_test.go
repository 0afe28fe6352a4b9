package observe

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

// Without --addr, the HTTP pages stand in for a client port that is closed or wants a password.
func TestStatusOfDefaultPorts(t *testing.T) {
	pages := strings.TrimPrefix(statusServer(t, func() (int, admin.Status) { return 200, admin.Status{Healthy: true} }), "http://")
	refusing := func(text string) string {
		return clitest.ClientPort(t, "", func(string) resp.Value { return resp.Err(text) })
	}
	guarded := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer guarded.Close()
	for _, c := range []struct{ client, http, wantErr string }{
		{clitest.DeadAddr, pages, ""},
		{refusing("NOAUTH x"), pages, ""},
		{refusing("NOAUTH x"), guarded.Listener.Addr().String(), "NOAUTH"},
		{refusing("NOAUTH x"), clitest.DeadAddr, "NOAUTH"},
		{refusing("ERR not today"), pages, "not today"},
	} {
		flags := pflag.NewFlagSet("status", pflag.ContinueOnError)
		flags.String("token-file", "", "")
		st, err := eitherPort{&cli.Operator{Addr: c.client, User: "default"}, flags, c.http}.status(t.Context())
		if st.Healthy != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%v: %v", c, err)
		}
	}
}
