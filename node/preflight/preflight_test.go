package preflight

import (
	"fmt"
	"io/fs"
	"math"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const mountinfo = `25 23 0:23 / /dev/shm rw - tmpfs tmpfs rw
26 27 0:40 / /hidden/below rw - tmpfs tmpfs rw
27 1 0:50 / / rw - overlay overlay rw,lowerdir=/l,upperdir=/u
28 27 254:0 /volumes/a /data rw shared:1 - ext4 /dev/vda rw,discard
29 27 254:1 / /hidden rw - xfs /dev/vdb rw
30 27 0:41 / /my\040data rw - ramfs  rw
31 27 254:2 / /fast rw - ext4 /dev/vdc rw,nobarrier
32 27 252:0 / /zram rw - ext4 /dev/zram0 rw
33 27 0:42 / /tree rw - btrfs /dev/vdd rw
`

func files(pairs ...string) fstest.MapFS {
	sys := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		sys[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}
	return sys
}

func TestStorage(t *testing.T) {
	for _, c := range []struct {
		path, device string
		ok           bool
		want         string
	}{
		{"/dev/shm/node", "0:23", false, "in memory (tmpfs)"},
		{"/my data", "0:41", false, "in memory (ramfs)"},
		{"/zram/node", "252:0", false, "in memory (ext4 on /dev/zram0)"},
		{"/database", "0:50", false, "writable layer"},
		{"/fast", "254:2", false, "nobarrier"},
		{"/data/node", "254:0", true, "ext4 on /dev/vda"},
		{"/hidden/below", "254:1", true, "xfs"},
		{"/tree/subvolume", "0:77", true, "btrfs"},
	} {
		if f := storage(files("proc/self/mountinfo", mountinfo), c.path, c.device); f.OK != c.ok || !strings.Contains(f.Detail, c.want) {
			t.Errorf("%s: %+v", c.path, f)
		}
	}
	if f := storage(files(), "/data", "1:1"); !f.OK || !strings.Contains(f.Detail, "not known") {
		t.Errorf("a system without /proc: %+v", f)
	}
}

func TestMemory(t *testing.T) {
	const (
		v2    = "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw\n"
		v1    = "1 0 0:1 /docker/a /cg rw - cgroup cgroup rw,memory\n2 0 0:2 / /unified rw - cgroup2 cgroup2 rw\n"
		inV1  = "4:memory:/docker/a\n1:cpu:/\n0::/\n"
		gib   = "1073741824\n"
		large = "MemTotal:    8388608 kB\n"
	)
	for _, c := range []struct {
		why, mounts, groups, meminfo string
		files                        []string
		ok                           bool
		want                         string
	}{
		{"no limit", v2, "0::/\n", large, []string{"cg/memory.max", "max\n"}, true, "the machine has 8.0 GiB"},
		{"a small machine", "", "", "MemTotal: 1048576 kB\n", nil, false, "the machine has 1.0 GiB"},
		{"a container", v2, "0::/\n", large, []string{"cg/memory.max", gib}, false, "the cgroup allows 1.0 GiB, and the node needs 1.5 GiB for --memory 1GiB"},
		{"just enough", v2, "0::/\n", large, []string{"cg/memory.max", "1610612736\n"}, true, "the cgroup allows 1.5 GiB"},
		{"a slice above the unit", v2, "0::/a/b\n", large, []string{"cg/a/b/memory.max", "max\n", "cg/a/memory.high", gib}, false, "allows 1.0 GiB"},
		{"another unit", v2, "0::/a/b\n", large, []string{"cg/a/c/memory.max", gib}, true, "the machine has"},
		{"version 1", v1, inV1, large, []string{"cg/memory.limit_in_bytes", gib}, false, "allows 1.0 GiB"},
		{"version 1 without a limit", v1, inV1, large, []string{"cg/memory.limit_in_bytes", "9223372036854771712\n"}, true, "the machine has"},
		{"version 1, above the container", v1, inV1, large, []string{"cg/memory.stat", "rss 1\nhierarchical_memory_limit " + gib}, false, "allows 1.0 GiB"},
		{"another system", "", "", "", nil, true, "not known"},
	} {
		sys := files(append(c.files, "proc/self/mountinfo", c.mounts, "proc/self/cgroup", c.groups, "proc/meminfo", c.meminfo)...)
		if f := memory(sys, 1<<30); f.OK != c.ok || !strings.Contains(f.Detail, c.want) {
			t.Errorf("%s: %+v", c.why, f)
		}
	}
}

func TestNodesShareTheMachine(t *testing.T) {
	sys := files("proc/meminfo", "MemTotal: 4194304 kB\n")
	if f := memoryFor(sys, 2, 1<<30); !f.OK {
		t.Errorf("two nodes: %+v", f)
	}
	if f := memoryFor(sys, 3, 1<<30); f.OK || f.Detail != "the machine has 4.0 GiB, and 3 nodes need 4.5 GiB for --memory 1GiB" {
		t.Errorf("three nodes: %+v", f)
	}
	if f := memoryFor(sys, 9, math.MaxInt64); f.OK {
		t.Errorf("the greatest budget: %+v", f)
	}
}

func TestAffordableBudget(t *testing.T) {
	const meminfo, limit = "MemTotal: 6291456 kB\n", "1610612736\n" // 6 GiB and 1.5 GiB
	machine := files("proc/meminfo", meminfo)
	for _, c := range []struct {
		why          string
		sys          fs.FS
		budget, want int64
	}{
		{"it fits", machine, 1 << 30, 1 << 30},
		{"beyond the machine", machine, 1 << 40, 4 << 30},
		{"beyond a cgroup of version 1", files("proc/meminfo", meminfo, "proc/self/mountinfo", "1 0 0:1 / /cg rw - cgroup cgroup rw,memory\n",
			"proc/self/cgroup", "4:memory:/\n", "cg/memory.limit_in_bytes", limit), 2 << 30, 1 << 30},
		{"beyond a cgroup of version 2", files("proc/meminfo", meminfo, "proc/self/mountinfo", "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw\n",
			"proc/self/cgroup", "0::/\n", "cg/memory.max", limit), 2 << 30, 1 << 30},
		{"no limit is known", files(), 1 << 40, 0},
	} {
		if got := affordableBudget(c.sys, c.budget); got != c.want {
			t.Errorf("%s: %d, want %d", c.why, got, c.want)
		}
	}
}

// smallDisk has 100 MiB free, whatever statfs says of the directory.
type smallDisk struct{ vfs.FS }

func (smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 100 << 20}, nil
}

func TestDiskCountsAsTheNodeDoes(t *testing.T) {
	disks = smallDisk{}
	defer func() { disks = vfs.Default }()
	if f := Disk(t.TempDir()); f.OK || !strings.HasPrefix(f.Detail, "100") {
		t.Errorf("%+v", f)
	}
}

func TestMerge(t *testing.T) {
	part := func(timeout, sum string) Part {
		return Part{Settings: map[string]string{"leader-timeout": timeout, "default-db": "0"}, Secrets: map[string]string{"requirepass": sum}}
	}
	for want, parts := range map[string]map[string]Part{
		"{settings true the same on 2 nodes: default-db, leader-timeout, requirepass }": {"a": part("1s", "f00d"), "b": part("1s", "f00d")},
		"{setting leader-timeout false 1s on a c, 3s on b start all nodes with the same value} {setting requirepass false none on c, secret 1 on a, secret 2 on b": {
			"a": part("1s", "f00d"), "b": part("3s", "beef"), "c": part("1s", ""),
		},
	} {
		got := fmt.Sprint(Merge(parts, []string{"old"}))
		if !strings.Contains(got, want) || !strings.Contains(got, "{machine of old true not checked") || strings.Contains(got, "f00d") || strings.Contains(got, "setting default-db") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
