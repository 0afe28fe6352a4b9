package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// threadTimes holds the processor time of each thread of the kernel, by its process ID. These threads complete the
// servers' writes and syncs (kworker, jbd2) and deliver some of their packets (ksoftirqd).
type threadTimes map[string]time.Duration

// kernelTimes returns the times of the kernel's threads so far. It is empty where they cannot be seen, as in a container.
func kernelTimes() threadTimes {
	// All threads of the kernel are children of kthreadd. In a container, process 2 is some other program.
	name, _ := os.ReadFile("/proc/2/comm")
	if string(name) != "kthreadd\n" {
		return nil
	}
	children, _ := os.ReadFile("/proc/2/task/2/children")
	all := threadTimes{}
	for pid := range strings.FieldsSeq(string(children)) {
		// schedstat begins with nanoseconds. The ticks in stat would add an error of 10 ms for each of some dozen threads.
		stat, _ := os.ReadFile("/proc/" + pid + "/schedstat") // a thread that has ended has none
		var ns int64
		if _, err := fmt.Sscan(string(stat), &ns); err == nil {
			all[pid] = time.Duration(ns)
		}
	}
	return all
}

// since returns the time that the threads have used after the reading old. A new thread counts in full. One that has ended is
// left out, which loses nothing in a turn of less than five minutes, because Linux ends a worker only after it was idle for that long.
func (t threadTimes) since(old threadTimes) (total time.Duration) {
	for pid, now := range t {
		total += now
		if old[pid] <= now { // otherwise a new thread has the ID of an old one
			total -= old[pid]
		}
	}
	return total
}
