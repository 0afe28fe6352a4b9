package operation

import (
	"bufio"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"millrace/node"
	"millrace/test/cluster"
)

// devRun is a running `millrace dev`.
type devRun struct {
	*exec.Cmd
	t     *testing.T
	bin   string
	dir   string
	lines chan string // its output
}

// startDev starts a cluster of two nodes in dir.
func startDev(t *testing.T, dir string, args ...string) *devRun {
	t.Helper()
	bin, err := cluster.ServerBinary()
	if err != nil {
		t.Fatal(err)
	}
	r := &devRun{Cmd: exec.Command(bin, "dev", "--port", "0", "-n", "2", "--shards", "1", "--dir", dir), t: t, bin: bin, dir: dir, lines: make(chan string, 100)}
	r.Args = append(r.Args, args...)
	out, err := r.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Stderr = r.Stdout
	if err := r.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Process.Kill(); _ = r.Wait() })
	go func() { // ends with the output
		defer close(r.lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			r.lines <- s.Text()
		}
	}()
	return r
}

// await reads the output up to a line that contains text.
func (r *devRun) await(text string) {
	r.t.Helper()
	for timeout := time.After(cluster.HealthyTimeout); ; {
		select {
		case line, ok := <-r.lines:
			if !ok {
				r.t.Fatalf("the output ended before %q", text)
			}
			if strings.Contains(line, text) {
				return
			}
		case <-timeout:
			r.t.Fatalf("no line with %q", text)
		}
	}
}

// pid returns the process ID of a node.
func (r *devRun) pid(name string) int {
	r.t.Helper()
	b, err := os.ReadFile(filepath.Join(r.dir, name, node.AddressesFile))
	var a node.Addresses
	if err == nil {
		err = json.Unmarshal(b, &a)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return a.PID
}

// signal sends a signal to a process.
func (r *devRun) signal(pid int, s syscall.Signal) {
	r.t.Helper()
	if err := syscall.Kill(pid, s); err != nil {
		r.t.Fatal(err)
	}
}

// end waits until the process has ended, and returns its error.
func (r *devRun) end() error {
	for range r.lines { // until it has ended
	}
	return r.Wait()
}

func TestDevNamesBadSetting(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	r := startDev(t, t.TempDir(), "--tier", "s3:/bucket")
	r.await("tier: the address must be")
	if err := r.end(); err == nil {
		t.Error("dev ended with 0")
	}
}

// TestDevSurvives kills a node of `millrace dev`. The cluster goes on, the node starts again,
// its log is kept, and a second dev cannot take the directory.
func TestDevSurvives(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	r := startDev(t, dir)
	r.await("ready: 2 nodes")
	r.await("connect   redis-cli -p ")
	r.await(" status --addr 127.0.0.1:")
	if second, err := exec.Command(r.bin, "dev", "--port", "0", "--dir", dir).CombinedOutput(); err == nil || !strings.Contains(string(second), "is in use by another millrace dev") {
		t.Errorf("a second dev in the directory: %v, %s", err, second)
	}
	r.signal(r.pid("node2"), syscall.SIGKILL)
	r.await("node 2 has ended (signal: killed)")
	r.await("node 2 was started again")
	log, err := os.ReadFile(filepath.Join(dir, "node2.log"))
	if err != nil || !strings.Contains(string(log), "millrace is up") {
		t.Errorf("the log of the node that was killed: %v, %s", err, log)
	}
	closed := syscall.SIGHUP // as if its terminal were closed
	if signal.Ignored(closed) {
		closed = syscall.SIGTERM // under nohup, which its children inherit, nothing happens then
	}
	r.signal(r.Process.Pid, closed)
	if err := r.end(); err != nil {
		t.Errorf("dev ended with %v", err)
	}
}

// TestDevGivesUp damages the identity of a node, which is then not started again. The other
// node is stopped, so that it cannot end in order: a second signal kills it.
func TestDevGivesUp(t *testing.T) {
	cluster.SkipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	r := startDev(t, dir)
	r.await("ready: 2 nodes")
	if err := os.WriteFile(filepath.Join(dir, "node2", "node.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	r.signal(r.pid("node2"), syscall.SIGKILL)
	r.await("node 2 has ended (corruption) and is not started again")

	other := r.pid("node1")
	r.signal(other, syscall.SIGSTOP)
	r.signal(r.Process.Pid, syscall.SIGINT)
	r.await("Ctrl-C kills them")
	r.signal(r.Process.Pid, syscall.SIGINT)
	if err := r.end(); err != nil {
		t.Errorf("dev ended with %v", err)
	}
	if err := syscall.Kill(other, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("node 1 after the second signal: %v", err)
	}

	// The next dev in the directory says at once why it cannot start, and leaves nothing behind.
	r = startDev(t, dir)
	r.await("node 2 does not start (corruption)")
	if err := r.end(); err == nil {
		t.Error("dev ended with 0")
	}
	if err := syscall.Kill(r.pid("node1"), 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("node 1 after a failed start: %v", err)
	}
}
