package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// monitorSlack is how late the system may wake the monitor thread of Go's runtime.
const monitorSlack = 2 * time.Millisecond

// relaxMonitor lets the monitor thread of Go's runtime wake up less often. It must run before
// anything calls runtime.LockOSThread or signal.Notify, because those start threads that it cannot reach.
//
// The monitor takes the place of a goroutine that is in a long system call and gives it to
// another goroutine. It looks every 20 µs, and pauses only after a millisecond in which the
// process was idle. A node that writes to its disk a thousand times a second is never idle for so
// long, so that its monitor uses a quarter of its processor time. With the slack, a goroutine that
// finds every place taken by system calls may wait for up to 2 ms longer.
//
// A thread may set only its own slack, and the monitor runs no code of ours. So all threads take the long slack,
// and then all others go back to the usual one.
func relaxMonitor() error {
	usual := ownSlack()
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(monitorSlack), 0)
	if errno != 0 { // as in every build with cgo
		return relaxMonitorPrivileged()
	}
	if err := restoreOthers(usual); err != nil {
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, usual, 0) // it has just worked
		return err
	}
	return nil
}

// maxRestorers bounds the threads that restoreOthers occupies.
const maxRestorers = 64

// restoreOthers gives all threads but the monitor a slack. Each goroutine that it starts keeps its thread to itself, and the
// runtime takes idle threads before it makes new ones.
func restoreOthers(slack uintptr) error {
	setOwnSlack(slack)
	before, err := threads()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// The lock has started the runtime's template thread. That runs no goroutines, and has the slack of this thread.
	done, err := threads()
	if err != nil || ownSlack() != slack {
		return errors.Join(err, errors.New("the main goroutine has changed its thread"))
	}
	done = append(otherThreads(done, before), syscall.Gettid(), before[monitorIndex])
	restored, release := make(chan int), make(chan struct{})
	defer close(release)
	restore := func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		setOwnSlack(slack)
		restored <- syscall.Gettid()
		<-release
	}
	// A new thread has the slack of the one that starts it. The second round finds those that were started too early.
	for range 2 {
		wanted, err := threads()
		if err != nil {
			return err
		}
		for len(otherThreads(slices.Clone(wanted), done)) > 0 {
			if len(done) > maxRestorers {
				return errors.New("a thread runs no goroutine")
			}
			go restore()
			done = append(done, <-restored)
			time.Sleep(100 * time.Microsecond) // wakes a thread that waits in the poller
		}
	}
	return nil
}

func otherThreads(list, others []int) []int {
	return slices.DeleteFunc(list, func(n int) bool { return slices.Contains(others, n) })
}

// ownSlack returns the timer slack of the calling thread, in nanoseconds.
func ownSlack() uintptr {
	ns, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
	return ns
}

func setOwnSlack(ns uintptr) {
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, ns, 0) // it takes any value
}

// relaxMonitorPrivileged is relaxMonitor for a process with the capability CAP_SYS_NICE.
func relaxMonitorPrivileged() error {
	all, err := threads()
	if err != nil {
		return err
	}
	// This directory exists for every thread, although only processes are listed in /proc.
	return os.WriteFile(fmt.Sprintf("/proc/%d/timerslack_ns", all[monitorIndex]), strconv.AppendInt(nil, int64(monitorSlack), 10), 0)
}

// monitorIndex is the place of the monitor among the threads, because it is the first that the runtime starts.
const monitorIndex = 1

// threads returns the IDs of the threads of this process, in the order of their start.
func threads() (ids []int, err error) {
	dir, err := os.Open("/proc/self/task")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	for _, name := range names {
		id, _ := strconv.Atoi(name) // all are numbers
		ids = append(ids, id)
	}
	if err == nil && len(ids) <= monitorIndex {
		err = fmt.Errorf("%s lists one thread", dir.Name())
	}
	return ids, err
}
