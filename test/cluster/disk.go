package cluster

import (
	"bufio"
	"fmt"
	"os/exec"
	"testing"
)

// SmallDisk returns a directory on a file system in memory, and a function that sets its size. A process with a
// mount namespace of its own holds it. The test is skipped where the system does not allow that.
func SmallDisk(tb testing.TB) (dir string, resize func(kiB int)) {
	dir = tb.TempDir()
	const script = `mount -t tmpfs tmpfs "$0" && echo && while read size; do mount -t tmpfs -o remount,size=$size tmpfs "$0" && echo || exit; done`
	cmd := exec.Command("unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script, dir)
	sizes, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		tb.Skip("needs unshare:", err)
	}
	tb.Cleanup(func() { _, _ = sizes.Close(), cmd.Wait() })
	done := bufio.NewScanner(out)
	if !done.Scan() {
		tb.Skip("needs a mount namespace")
	}
	return fmt.Sprintf("/proc/%d/root%s", cmd.Process.Pid, dir), func(kiB int) {
		if fmt.Fprintf(sizes, "%dk\n", kiB); !done.Scan() {
			tb.Fatalf("the disk does not take a size of %d KiB", kiB)
		}
	}
}
