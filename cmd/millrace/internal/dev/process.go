package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"millrace/internal/base/tick"
	"millrace/node"
	"millrace/raftlog/disk"
)

// Times of a node of the local cluster.
const (
	stopGrace    = 20 * time.Second // to stop, before it is killed
	restartPause = 3 * time.Second  // between its end and its next start
	settled      = 10 * time.Second // a node that has run for so long has started well
	maxStarts    = 3                // starts in a row that may fail

	// maxLogBytes is the size above which a log is put aside when its node starts. One such
	// log is kept.
	maxLogBytes = 16 << 20
)

// process is one server process of a local cluster.
type process struct {
	d      *cluster
	number int // from 1
	self   string
	args   []string
	dir    string

	cmd  *exec.Cmd
	done chan struct{} // closed once the process has ended
}

func (n *process) logPath() string { return n.dir + ".log" }

// start starts the process. Its log goes on where that of an earlier process has ended.
func (n *process) start() error {
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		return err
	}
	if info, err := os.Stat(n.logPath()); err == nil && info.Size() > maxLogBytes {
		if err := os.Rename(n.logPath(), n.logPath()+".old"); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own descriptor
	cmd := exec.Command(n.self, n.args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = childAttr()
	if err := cmd.Start(); err != nil {
		return err
	}
	done := make(chan struct{})
	go func() { // ends with the process
		_ = cmd.Wait()
		close(done)
	}()
	n.d.mu.Lock()
	n.cmd, n.done = cmd, done
	n.d.mu.Unlock()
	return nil
}

// keep starts the process again whenever it ends, until ctx ends; then it stops the
// process. It returns an error if the process ends soon after several starts in a row.
func (n *process) keep(ctx context.Context) error {
	for failed, began := 0, time.Now(); ; began = time.Now() {
		select {
		case <-ctx.Done():
			n.stop()
			return nil
		case <-n.done:
		}
		n.d.crashes.Add(1)
		if why := incurable(n.cmd.ProcessState.ExitCode()); why != "" {
			return n.giveUp(ctx, why)
		}
		if failed++; time.Since(began) > settled {
			failed = 1
		}
		if failed == maxStarts {
			return fmt.Errorf("node %d has ended after each of %d starts (%s): see %s", n.number, failed, n.cmd.ProcessState, n.logPath())
		}
		n.d.say("node %d has ended (%s); it starts again in %v. Its log: %s", n.number, n.cmd.ProcessState, restartPause, n.logPath())
		if !tick.Sleep(ctx, restartPause) {
			return nil
		}
		if err := n.start(); err != nil {
			return err
		}
		n.d.say("node %d was started again", n.number)
	}
}

// incurable returns why a node has ended with code if another start would end in the same
// way, and otherwise "".
func incurable(code int) string {
	if code == node.ExitMisfit {
		return "it does not fit its cluster"
	}
	switch c := disk.Class(code); c {
	case disk.Full, disk.Failing, disk.Corrupt:
		return c.String()
	}
	return ""
}

// giveUp leaves the process ended, for the reason why, while the other nodes go on. It returns
// an error if no other node is left.
func (n *process) giveUp(ctx context.Context, why string) error {
	if int(n.d.lost.Add(1)) == n.d.o.Nodes {
		return fmt.Errorf("node %d has ended (%s), and no node is left: see %s", n.number, why, n.logPath())
	}
	n.d.say("node %d has ended (%s) and is not started again; the others go on. The end of %s says what to do", n.number, why, n.logPath())
	<-ctx.Done()
	return nil
}

// stop stops the process in order, or kills it if that takes too long.
func (n *process) stop() {
	_ = n.cmd.Process.Signal(syscall.SIGTERM) // fails only if the process has ended already
	select {
	case <-n.done:
	case <-time.After(stopGrace):
		_ = n.cmd.Process.Kill()
		<-n.done
	}
}

// pid returns the process ID.
func (n *process) pid() int {
	n.d.mu.Lock()
	defer n.d.mu.Unlock()
	return n.cmd.Process.Pid
}

// addresses waits for the file in which the node reports its listen addresses. It returns an
// error if the process ends before.
func (n *process) addresses(ctx context.Context) (node.Addresses, error) {
	deadline := time.Now().Add(30 * time.Second)
	for {
		b, err := os.ReadFile(filepath.Join(n.dir, node.AddressesFile))
		var a node.Addresses
		if err == nil {
			err = json.Unmarshal(b, &a)
		}
		if err == nil && a.PID == n.pid() {
			return a, nil
		}
		if time.Now().After(deadline) {
			return a, fmt.Errorf("node %d does not listen after 30 s: see %s", n.number, n.logPath())
		}
		select {
		case <-ctx.Done():
			return a, ctx.Err()
		case <-n.done:
			n.d.crashes.Add(1)
			why := n.cmd.ProcessState.String()
			if class := incurable(n.cmd.ProcessState.ExitCode()); class != "" {
				why = class
			}
			return a, fmt.Errorf("node %d does not start (%s): %s", n.number, why, n.lastWords())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// lastWords returns the error with which the process has ended, or points to the log if that does not end with one.
func (n *process) lastWords() string {
	log, _ := os.ReadFile(n.logPath()) // without it, the path is all that there is to say
	log = bytes.TrimSpace(log)
	if reason, ok := bytes.CutPrefix(log[bytes.LastIndexByte(log, '\n')+1:], []byte("millrace: ")); ok {
		return string(reason)
	}
	return "see " + n.logPath()
}
