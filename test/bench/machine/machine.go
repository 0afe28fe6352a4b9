// Package machine describes the computer on which a measurement runs.
package machine

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	millbench "millrace/internal/bench"
)

// fsyncSamples is the number of fsyncs of which Describe takes the median.
const fsyncSamples = 100

// Machine describes the computer, because figures of different computers do not compare.
type Machine struct {
	CPU        string  `json:"cpu"`
	Cores      int     `json:"cores"`
	Kernel     string  `json:"kernel"`
	FileSystem string  `json:"file_system"` // below the data of all servers
	FsyncMS    float64 `json:"fsync_ms"`    // median of an append of 4 KiB with fsync, before the run
	Load       string  `json:"load"`        // the load averages before the run
}

// Describe returns this computer, with the disk that holds dir. Facts that the system does not tell stay general or empty.
func Describe(dir string) Machine {
	m := Machine{CPU: runtime.GOARCH, Cores: runtime.NumCPU(), Kernel: runtime.GOOS, FileSystem: fileSystem(dir)}
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
				m.CPU = strings.TrimSpace(value)
				break
			}
		}
	}
	if b, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.Kernel = "Linux " + strings.TrimSpace(string(b))
	}
	if b, err := os.ReadFile("/proc/loadavg"); err == nil {
		m.Load = strings.Join(strings.Fields(string(b))[:3], " ")
	}
	if f, err := millbench.FsyncProbe(dir, fsyncSamples); err == nil {
		m.FsyncMS = f.P50.Seconds() * 1000
	}
	return m
}

// fileSystem returns the type of the file system that holds dir: that of the longest mount
// point above it.
func fileSystem(dir string) string {
	b, err := os.ReadFile("/proc/mounts")
	if err != nil {
		return "unknown"
	}
	dir, _ = filepath.Abs(dir)
	found, longest := "unknown", 0
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		point := strings.TrimSuffix(f[1], "/") + "/"
		if strings.HasPrefix(dir+"/", point) && len(point) >= longest {
			found, longest = f[2], len(point)
		}
	}
	return found
}

func (m Machine) String() string {
	return fmt.Sprintf("%s, %d cores, %s, %s, fsync %.2f ms, load before the run %s", m.CPU, m.Cores, m.Kernel, m.FileSystem, m.FsyncMS, m.Load)
}
