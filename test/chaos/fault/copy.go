package fault

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// dirCopy describes the copy of a data directory that lies in World.CopyDir.
type dirCopy struct {
	node    int
	id      string // of the node at that time
	at      time.Time
	how     string // for the report, such as "stopped", "killed" or "paused"
	orderly bool   // the node was stopped in order
}

// takeCopy copies the directory of a node while it is stopped in order, killed or paused. It returns when the
// cluster is healthy again.
func (w *World) takeCopy(i int, rng *rand.Rand) error {
	n := w.Cluster.Nodes[i]
	c := &dirCopy{node: i, id: n.ID(), at: time.Now()}
	resume := func() error { return w.revive([]int{i}) }
	switch rng.IntN(3) {
	case 0:
		c.how, c.orderly = "stopped", true
		w.Disturbed.begin(i)
		w.stopInOrder(i)
	case 1:
		c.how = "killed"
		w.kill([]int{i})
	case 2:
		c.how = "paused"
		paused := w.pause([]int{i})
		resume = func() error { w.proceed(paused); return nil }
		if err := awaitPaused(n.PID()); err != nil {
			return err
		}
	}
	if err := errors.Join(copyDir(n.Dir, w.CopyDir), resume()); err != nil {
		return err
	}
	w.copied = c
	return w.awaitHealthy(w.Problems.Now()+healthyWithin, fmt.Sprintf("a copy of node %d while %s", i+1, c.how))
}

// pausedWithin bounds the time in which the threads of a paused process finish their system calls.
const pausedWithin = 30 * time.Second

// awaitPaused waits until all threads of a process have stopped, so that its files do not change any more.
func awaitPaused(pid int) error {
	for deadline := time.Now().Add(pausedWithin); time.Now().Before(deadline); {
		time.Sleep(20 * time.Millisecond) // without /proc, this has to do
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		stopped := true
		for _, file := range threads {
			stat, err := os.ReadFile(file) // a thread that has ended has none
			stopped = stopped && (err != nil || strings.Contains(string(stat), ") T "))
		}
		if stopped {
			return err
		}
	}
	return fmt.Errorf("process %d has not stopped %v after SIGSTOP", pid, pausedWithin)
}

// copyDir replaces the directory to by a copy of from. Unlike os.CopyFS, it keeps the files private.
func copyDir(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return fs.WalkDir(os.DirFS(from), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			return os.Mkdir(filepath.Join(to, name), 0o700)
		}
		return copyFile(filepath.Join(from, name), filepath.Join(to, name))
	})
}

func copyFile(from, to string) error {
	src, err := os.Open(from)
	if err != nil {
		return err
	}
	defer src.Close()
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(dst, src)
	return errors.Join(err, dst.Close())
}
