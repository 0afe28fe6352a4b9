package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"millrace/test/cluster"
)

// process is a server that this program has started.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // closed once it has ended
}

// startProcess starts a server whose output goes to a file.
func startProcess(log, name string, args ...string) (*process, error) {
	f, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer f.Close() // the process has its own descriptor
	p := &process{cmd: exec.Command(name, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = f, f
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() { _ = p.cmd.Wait(); close(p.done) }() // ends with the process, which stop kills at the latest
	return p, nil
}

func (p *process) stop() {
	p.cmd.Process.Kill()
	<-p.done
}

// freeAddr returns a loopback address on which nobody listens now.
func freeAddr() (string, error) {
	port, err := cluster.FreePort()
	return "127.0.0.1:" + port, err
}

// usage is the processor time and the bytes written to disk of some processes so far.
type usage struct {
	cpu     time.Duration
	written int64
	threads threadTimes   // of the kernel; only usedWithKernel sets it
	kernel  time.Duration // the part of cpu that those threads have used; only since sets it
}

// since returns the usage after the reading old, which must come from the same function as u.
func (u usage) since(old usage) usage {
	kernel := u.threads.since(old.threads)
	return usage{cpu: u.cpu - old.cpu + kernel, written: u.written - old.written, kernel: kernel}
}

// clockTick is the unit of times in Linux's /proc/PID/stat.
const clockTick = 10 * time.Millisecond

// used adds up the usage of processes. It is zero where there is no /proc.
func used(pids []int) usage {
	var u usage
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			continue
		}
		// The fields after the name, which is in brackets, begin with the third. The
		// fields 14 and 15 are user and system time.
		f := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:])
		for _, ticks := range f[11:13] {
			n, _ := strconv.ParseInt(string(ticks), 10, 64)
			u.cpu += time.Duration(n) * clockTick
		}
		u.written += procField(pid, "io", "write_bytes:")
	}
	return u
}

// usedWithKernel is used with the threads of the kernel. They serve the whole machine, so
// their time belongs to the processes only while no others are busy, as in a turn with a load.
func usedWithKernel(pids []int) usage {
	u := used(pids)
	u.threads = kernelTimes()
	return u
}

// procField returns the number in the line of /proc/PID/FILE that begins with name, or 0.
func procField(pid int, file, name string) int64 {
	return fileField(fmt.Sprintf("/proc/%d/%s", pid, file), name)
}

// fileField returns the number in the line of a file that begins with name, or 0.
func fileField(path, name string) int64 {
	b, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			return n
		}
	}
	return 0
}

// within calls f until it succeeds, and returns its last error when the time is over.
func within(ctx context.Context, limit time.Duration, f func() error) error {
	for deadline := time.Now().Add(limit); ; {
		err := f()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := pause(ctx, 10*time.Millisecond); err != nil { // row tier-size times starts of about 100 ms with it
			return err
		}
	}
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.C:
		return nil
	}
}
