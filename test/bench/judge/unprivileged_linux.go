package main

import (
	"fmt"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// startUnprivileged starts cmd without any capability. The process keeps its user, so it can still write that user's files.
//
// A process inherits its capabilities from the thread that starts it, and a thread cannot get them back. So a
// goroutine locks a thread and never unlocks it, which makes the runtime discard the thread.
func startUnprivileged(cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		if err := dropCapabilities(); err != nil {
			started <- fmt.Errorf("drop the capabilities: %w", err)
			return
		}
		started <- cmd.Start()
	}()
	return <-started
}

// dropCapabilities removes all capabilities from the calling thread, and from the programs that it starts.
func dropCapabilities() error {
	// Without this, exec gives all capabilities back to root.
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	var none [2]unix.CapUserData // version 3 has two words for each set
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
}
