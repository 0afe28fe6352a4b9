package server

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestPreferHugePages checks that the kernel may use huge pages for as much of the heap as was
// asked for, and that this memory is not in use yet.
func TestPreferHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("the kernel has no huge pages")
	}
	const bytes = 256 << 20
	preferHugePages(bytes)
	maps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	var size, rss, marked, resident int64 // in KiB
	for line := range strings.Lines(string(maps)) {
		_, _ = fmt.Sscanf(line, "Size: %d kB", &size)
		_, _ = fmt.Sscanf(line, "Rss: %d kB", &rss)
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && strings.Contains(flags, " hg") {
			marked, resident = marked+size, resident+rss
		}
	}
	if marked < bytes>>10 || resident > bytes>>10/4 {
		t.Errorf("huge pages are allowed for %d KiB, of which %d KiB are in use", marked, resident)
	}
}
