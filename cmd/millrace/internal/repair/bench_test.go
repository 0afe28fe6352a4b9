package repair

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"
)

// TestBenchNothing shows that a benchmark fails if no command succeeded.
func TestBenchNothing(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() { // ends with the listener
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // ends when the client hangs up
				defer nc.Close()
				buf := make([]byte, 4096)
				for {
					n, err := nc.Read(buf)
					if err != nil {
						return
					}
					// Each command is one array, so counting the asterisks counts the commands.
					fmt.Fprint(nc, strings.Repeat("-ERR not today\r\n", bytes.Count(buf[:n], []byte("*"))))
				}
			}()
		}
	}()
	code, _, stderr := execute(t, "bench", "--addr", l.Addr().String(), "--count", "20", "--clients", "1", "--depth", "2", "--streams", "1", "--duration", "2s")
	if code != 1 || !strings.Contains(stderr, "not today") {
		t.Errorf("code %d: %s", code, stderr)
	}
}
