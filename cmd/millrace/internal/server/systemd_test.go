package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"millrace/cmd/millrace/internal/cli"
)

// notifySocket is the end of systemd of the socket in NOTIFY_SOCKET.
type notifySocket struct {
	t    *testing.T
	conn *net.UnixConn
}

// listenAsSystemd opens the socket, and asks for a sign of life every 30 ms.
func listenAsSystemd(t *testing.T) notifySocket {
	dir, err := os.MkdirTemp("", "notify") // t.TempDir can be too long for the name of a socket
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "socket")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); os.RemoveAll(dir) })
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "30000")
	t.Setenv("WATCHDOG_PID", "")
	return notifySocket{t, conn}
}

// next returns the next message, or "" if none comes in time.
func (s notifySocket) next(within time.Duration) string {
	buf := make([]byte, 4096)
	s.conn.SetReadDeadline(time.Now().Add(within))
	n, _ := s.conn.Read(buf)
	return string(buf[:max(n, 0)])
}

// await skips messages until one contains text, and returns that one.
func (s notifySocket) await(text string) string {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if m := s.next(time.Until(deadline)); strings.Contains(m, text) {
			return m
		}
	}
	s.t.Fatalf("no message with %q within a minute", text)
	return ""
}

// TestNotify runs a server. One that waits for other nodes has started too, and is kept alive.
func TestNotify(t *testing.T) {
	for expect, status := range map[string]string{"1": "STATUS=serving clients", "3": "1 of 3 expected nodes are here"} {
		t.Run("bootstrap-expect="+expect, func(t *testing.T) {
			socket := listenAsSystemd(t)
			args := []string{"server", "--data", t.TempDir(), "--ballast", "0", "--log-level", "error", "--bootstrap-expect", expect,
				"--client-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--http-addr", ""}
			if expect != "1" {
				args = append(args, "--join", "127.0.0.1:1")
			}
			ctx, stop := context.WithCancel(t.Context())
			code := make(chan int, 1)
			go func() { code <- run(ctx, args, t.Output(), t.Output()) }()

			first := socket.next(time.Minute)
			if !strings.HasPrefix(first, "READY=1\nSTATUS=") {
				t.Errorf("the first message is %q", first)
			}
			if !strings.Contains(first, status) {
				socket.await(status)
			}
			socket.await("WATCHDOG=1")
			stop()
			socket.await("STOPPING=1")
			if got := <-code; got != cli.ExitOK {
				t.Errorf("exit code %d", got)
			}
		})
	}
}

func TestNotifyNothingAfterFailedStart(t *testing.T) {
	socket := listenAsSystemd(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	code, _, _ := execute(t, "server", "--data", t.TempDir(), "--client-addr", taken.Addr().String())
	if m := socket.next(10 * time.Millisecond); code != cli.ExitError || m != "" {
		t.Errorf("exit code %d, message %q", code, m)
	}
}

func TestNotifyNoLifeFromStuckNode(t *testing.T) {
	socket := listenAsSystemd(t)
	var asked atomic.Int32
	free := make(chan struct{})
	end := notifySystemd(t.Context(), func() error {
		if asked.Add(1) > 1 {
			<-free
		}
		return errors.New("one\nMAINPID=1")
	}, slog.New(slog.DiscardHandler))

	if m := socket.next(time.Minute); m != "READY=1\nSTATUS=one; MAINPID=1" {
		t.Errorf("the first message is %q", m)
	}
	if m := socket.next(200 * time.Millisecond); m != "" {
		t.Errorf("a node that is stuck has sent %q", m)
	}
	close(free)
	socket.await("WATCHDOG=1")
	go end() // it would wait for room in a full socket
	socket.await("STOPPING=1")
}
