// Package preflight checks whether a machine is fit to run a node in production, and whether the nodes of a cluster
// have the same settings. millrace doctor prints its findings, and a node that starts warns of them.
//
// A check never refuses anything. If the system does not tell what a check needs, the check passes and says so.
package preflight

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/admin"
)

// The limits of the checks.
const (
	// SlowSync is the time of a sync, in seconds, from which on a disk is too slow.
	SlowSync = 0.05
	// MemoryFactor times its budget is the memory that a node may take.
	MemoryFactor = 1.5

	leastFiles     = 4096
	leastFreeBytes = 2 << 30
)

// Finding is the result of one check.
type Finding struct {
	Check  string `json:"check"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy"` // if it is not OK
}

// Found returns a Finding, which has the remedy only if it is not ok.
func Found(check string, ok bool, remedy, format string, args ...any) Finding {
	if ok {
		remedy = ""
	}
	return Finding{check, ok, fmt.Sprintf(format, args...), remedy}
}

func unknown(check string, err error) Finding { return Found(check, true, "", "not known: %v", err) }

// system has /proc and /sys.
var system fs.FS = os.DirFS("/")

// disks tells free space as the node itself counts it. Linux counts free blocks in units of Frsize, and on some file
// systems Bsize is 256 times as large.
var disks vfs.FS = vfs.Default

// Node checks the process and the data directory of a node with a memory budget. It writes nothing.
func Node(dir string, budgetBytes int64) []Finding {
	return []Finding{Storage(dir), Disk(dir), Files(), memory(system, budgetBytes)}
}

// Disk checks the free space of the disk that has dir.
func Disk(dir string) Finding {
	u, err := disks.GetDiskUsage(dir)
	if err != nil {
		return unknown("disk", err)
	}
	return Found("disk", u.AvailBytes > leastFreeBytes, admin.DiskFull.Remedy, "%s are free", admin.Size(u.AvailBytes))
}

// Files checks how many files this process may open.
func Files() Finding {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return unknown("files", err)
	}
	return Found("files", limit.Cur >= leastFiles, "raise the limit with ulimit -n or LimitNOFILE=", "a process may open %d", limit.Cur)
}

// Sync checks the median time of some synced appends to a temporary file in dir. It fails if it cannot write there.
func Sync(dir string) (Finding, error) {
	const (
		mostSamples = 21
		enoughTime  = time.Second // a slow disk gets fewer samples, but three at least
	)
	f, err := os.CreateTemp(dir, ".millrace-doctor-")
	if err != nil {
		return Finding{}, err
	}
	defer f.Close()
	err = os.Remove(f.Name())
	var took []float64
	for first := time.Now(); len(took) < 3 || len(took) < mostSamples && time.Since(first) < enoughTime; {
		began := time.Now()
		_, e := f.Write(make([]byte, 4096))
		err = cmp.Or(err, e, f.Sync())
		took = append(took, time.Since(began).Seconds())
	}
	slices.Sort(took)
	median := took[len(took)/2]
	return Found("sync", median < SlowSync, admin.SyncSlow.Remedy, "an append with a sync takes %s", admin.Seconds(median)), err
}
