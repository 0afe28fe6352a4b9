package server

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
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
//
// A new thread inherits the slack of the thread that starts it. Two measures keep the long one from spreading:
//
//   - The runtime has a single place meanwhile. With more, a thread that finds work starts the next
//     thread before it runs that work, which is before it has gone back to the usual slack.
//   - Spare threads are started, because the monitor starts a thread whenever it finds no idle one for a place.
//     The runtime never ends them.
func relaxMonitor() error {
	usual, places := ownSlack(), runtime.GOMAXPROCS(1)
	defer restorePlaces(places)
	workers := places + spareThreads
	_, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(monitorSlack), 0)
	if errno != 0 { // as in every build with cgo
		return relaxMonitorPrivileged(usual, workers)
	}
	if err := restoreOthers(usual, workers); err != nil {
		_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, usual, 0) // it has just worked
		return err
	}
	return nil
}

// spareThreads is how many goroutines can be in system calls at once before the monitor may have to start a
// thread. Such a thread works like any other, but its timers may be late by monitorSlack.
const spareThreads = 64

// restorePlaces sets GOMAXPROCS back to n. Unless the environment has chosen n, the runtime
// goes on following the processor limit of the container.
func restorePlaces(n int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.SetDefaultGOMAXPROCS()
		return
	}
	runtime.GOMAXPROCS(n)
}

// maxRetries bounds the further tries of restoreOthers to reach a thread that was not idle.
const maxRetries = 16

// restoreOthers gives all threads but the monitor a slack, and leaves at least so many workers.
func restoreOthers(slack uintptr, workers int) error {
	setOwnSlack(slack)
	before, err := threads()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// The lock has started the runtime's template thread. That runs no goroutines, and has the slack of this thread.
	if ownSlack() != slack {
		return errors.New("the main goroutine has changed its thread")
	}
	r := newRestorers(slack)
	defer r.release()
	left := otherThreads(before, []int{syscall.Gettid(), before[monitorIndex]})
	left = otherThreads(left, r.occupy(workers))
	for try := 0; len(left) > 0; try++ {
		if try == maxRetries {
			return errors.New("a thread runs no goroutine")
		}
		time.Sleep(time.Millisecond) // wakes a thread that waits in the poller
		left = otherThreads(left, r.occupy(len(left)+1))
	}
	return nil
}

// restorers are goroutines that give their threads a slack. Each keeps its thread to itself, so that the next one
// needs another. The runtime takes idle threads before it starts new ones.
type restorers struct {
	slack    uintptr
	released chan struct{}
	running  sync.WaitGroup
}

func newRestorers(slack uintptr) *restorers {
	return &restorers{slack: slack, released: make(chan struct{})}
}

// occupy gives the slack to n more threads, and returns their IDs.
func (r *restorers) occupy(n int) []int {
	ids := make([]int, n)
	var restored sync.WaitGroup
	restored.Add(n)
	for i := range ids {
		r.running.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			setOwnSlack(r.slack)
			ids[i] = syscall.Gettid()
			restored.Done()
			<-r.released
		})
	}
	restored.Wait()
	return ids
}

// release gives all threads back to the runtime.
func (r *restorers) release() {
	close(r.released)
	r.running.Wait()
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
func relaxMonitorPrivileged(usual uintptr, workers int) error {
	all, err := threads()
	if err != nil {
		return err
	}
	// This directory exists for every thread, although only processes are listed in /proc.
	file := fmt.Sprintf("/proc/%d/timerslack_ns", all[monitorIndex])
	if err := os.WriteFile(file, strconv.AppendInt(nil, int64(monitorSlack), 10), 0); err != nil {
		return err
	}
	r := newRestorers(usual)
	r.occupy(workers)
	r.release()
	return nil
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
