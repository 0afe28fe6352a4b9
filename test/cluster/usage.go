package cluster

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// ResidentBytes returns the resident memory of a process.
func ResidentBytes(t *testing.T, pid int) int64 { return MemoryOf(t, pid, "VmRSS:") }

// MemoryOf returns a line of Linux's /proc/PID/status in bytes.
func MemoryOf(t *testing.T, pid int, field string) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		if rest, ok := strings.CutPrefix(string(line), field); ok {
			kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			if err != nil {
				t.Fatal(err)
			}
			return kib << 10
		}
	}
	t.Fatalf("no %s is this Linux?", field)
	return 0
}

// BytesWritten returns the bytes that the nodes have written to disk.
func BytesWritten(t *testing.T, c *Cluster) (bytes int64) {
	for _, n := range c.Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.PID()))
		if err != nil {
			t.Fatal(err)
		}
		words := strings.Fields(string(text))
		count, _ := strconv.ParseInt(words[slices.Index(words, "write_bytes:")+1], 10, 64)
		bytes += count
	}
	return bytes
}
