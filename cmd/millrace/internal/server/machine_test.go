package server

import (
	"log/slog"
	"net"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// A start warns of what doctor would find.
func TestStartWarnsOfMachine(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux names its memory")
	}
	var log strings.Builder
	if warnOfMachine(slog.New(slog.NewTextHandler(&log, nil)), t.TempDir(), 1<<60); !strings.Contains(log.String(), "memory limit: the ") {
		t.Errorf("a node with too large a budget logs %q", &log)
	}
}

func TestDevWarnsOfMemory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux names its memory")
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0") // so that dev ends before it starts a node
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	_, _, stderr := execute(t, "dev", "--port", port, "--dir", t.TempDir(), "--memory", "100TiB")
	if !regexp.MustCompile(`^warning: the .*, and 3 nodes need .* for --memory 100TiB; `).MatchString(stderr) {
		t.Error(stderr)
	}
}
