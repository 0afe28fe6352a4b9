package main

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

const (
	sampleEvery = 100 * time.Millisecond
	diskEvery   = 5 // samples; the disk is the expensive part
	// minFreeBytes is the room at which the drill gives up: a little more than the reserve of a node.
	minFreeBytes = 3 << 30
)

// process is a node or a tool that the meter watches.
type process struct {
	pid         int
	dir         string // the data directory of a node
	clientPorts []int  // the bytes that arrive at these ports do not count as moved
}

// reading is the use of resources by one process during a step.
type reading struct {
	// receivedBytes is the kernel's count for its connections, because the tools have no metrics.
	// It lacks the bytes that a connection got between the last sample and its end.
	receivedBytes int64
	memoryBytes   int64 // the peak of the resident memory
	diskBytes     int64 // the peak of its directory
	// surplusBytes is the peak of its directory, less the log and less all writes that were ever acknowledged.
	// It rises only when the node stores something else, such as the files of a snapshot.
	surplusBytes int64
}

// meter samples the processes and the directory of the drill. Any goroutine may call its methods.
type meter struct {
	dir    string
	ledger *ledger

	mu        sync.Mutex // guards the fields below
	processes map[string]process
	sockets   map[uint64]int64   // the last count of each connection
	readings  map[string]reading // since reset, by the name of the process
	diskBytes int64              // the peak of dir since reset
}

func newMeter(dir string, l *ledger) *meter {
	return &meter{dir: dir, ledger: l, processes: map[string]process{}, sockets: map[uint64]int64{}, readings: map[string]reading{}}
}

// watch adds a process. It replaces an earlier one of that name, whose reading goes on.
func (m *meter) watch(name string, p process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.processes[name] = p
}

func (m *meter) unwatch(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.processes, name)
}

// reset begins a step.
func (m *meter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.readings)
	m.diskBytes = 0
}

// read takes a sample, and returns the readings of the step so far, and the peak of the whole directory.
func (m *meter) read() (readings map[string]reading, diskBytes int64) {
	_ = m.sampleProcesses() // run meets the same error
	m.sampleDisk()
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.readings), m.diskBytes
}

// run takes samples until ctx ends. It fails if the disk is about to be full.
func (m *meter) run(ctx context.Context) error {
	for n := 0; sleep(ctx, sampleEvery) == nil; n++ {
		if err := m.sampleProcesses(); err != nil {
			return err
		}
		if n%diskEvery != 0 {
			continue
		}
		m.sampleDisk()
		free, err := freeBytes(m.dir)
		if err != nil {
			return err
		}
		if free < minFreeBytes {
			return fmt.Errorf("the disk has only %s left", mib(free))
		}
	}
	return nil
}

func (m *meter) sampleProcesses() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, p := range m.processes {
		sockets, err := socketBytes(p.pid, p.clientPorts)
		if err != nil {
			return err
		}
		r := m.readings[name]
		for inode, received := range sockets {
			r.receivedBytes += received - m.sockets[inode]
			m.sockets[inode] = received
		}
		r.memoryBytes = max(r.memoryBytes, residentBytes(p.pid))
		m.readings[name] = r
	}
	return nil
}

func (m *meter) sampleDisk() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.diskBytes = max(m.diskBytes, dirBytes(m.dir, ""))
	for name, p := range m.processes {
		if p.dir == "" {
			continue
		}
		r := m.readings[name]
		withoutLog := dirBytes(p.dir, logDir)
		surplus := withoutLog - m.ledger.ackedBytes.Load()
		if r.diskBytes == 0 || surplus > r.surplusBytes {
			r.surplusBytes = surplus
		}
		r.diskBytes = max(r.diskBytes, withoutLog+dirBytes(filepath.Join(p.dir, logDir), ""))
		m.readings[name] = r
	}
}

// logDir is the directory of the Raft log, in a data directory.
const logDir = "raftlog"

// dirBytes returns the room that the files below dir take, without the directories with the name except.
// A file with several links counts once.
func dirBytes(dir, except string) (bytes int64) {
	seen := map[uint64]bool{}
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // files come and go during the walk
		if err != nil {
			return nil
		}
		if d.Name() == except {
			return fs.SkipDir
		}
		info, err := d.Info()
		if err != nil {
			return nil
		}
		if stat := info.Sys().(*syscall.Stat_t); !seen[stat.Ino] {
			seen[stat.Ino] = true
			bytes += stat.Blocks * 512
		}
		return nil
	})
	return bytes
}

// residentBytes returns the resident memory of a process; 0 when it has ended.
func residentBytes(pid int) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, resident int64
	_, _ = fmt.Sscan(string(text), &size, &resident)
	return resident * int64(os.Getpagesize())
}
