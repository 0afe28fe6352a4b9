package data

import (
	"io"
	"net"
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/cli"
)

func TestLoadTimesOutAtLogin(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel takes the connection, and nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	var stderr strings.Builder
	args := []string{"stream", "add", "s", `{"a":1}`, "--addr", silent.Addr().String(), "--user", "writer", "--timeout", "1s"}
	if code := run(t.Context(), args, io.Discard, &stderr); code != cli.ExitUnhealthy || !strings.Contains(stderr.String(), "--timeout") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}
