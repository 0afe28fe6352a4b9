package preflight

import (
	"errors"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
)

// memory checks whether the machine and the cgroups of this process allow the memory that a node with a budget may take.
func memory(sys fs.FS, budgetBytes int64) Finding {
	const (
		check    = "memory limit"
		rounding = 64 << 10 // the kernel rounds a limit down to whole pages
	)
	limit, of := numberIn(sys, "proc/meminfo", "MemTotal:", 1024), "the machine has"
	if l := cgroupLimit(sys); l < limit {
		limit, of = l, "the cgroup allows"
	}
	if limit == unlimited {
		return unknown(check, errors.New("the system names no limit"))
	}
	needed := uint64(MemoryFactor * float64(budgetBytes))
	return Found(check, limit+rounding >= needed, "give it more, or lower --memory; otherwise the kernel can kill a busy node",
		"%s %s, and the node needs %s", of, admin.Size(limit), admin.Size(needed))
}

const unlimited = math.MaxUint64

// numberIn returns the number of units after a prefix at the start of a line of a file. If there is none, as for "max", it returns unlimited.
func numberIn(sys fs.FS, file, prefix string, unit uint64) uint64 {
	b, _ := fs.ReadFile(sys, strings.TrimPrefix(file, "/")) // a missing file sets no limit
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
			if n, err := strconv.ParseUint(word, 10, 63); err == nil {
				return n * unit
			}
		}
	}
	return unlimited
}

// cgroupLimit returns the lowest limit of memory on the cgroup of this process and on those above it, in both versions of cgroups.
func cgroupLimit(sys fs.FS) uint64 {
	mounts, _ := readMounts(sys)                      // without them, no limit is known
	groups, _ := fs.ReadFile(sys, "proc/self/cgroup") // likewise; a line is "4:memory:/a/b" in version 1, and "0::/a/b" in version 2
	limit := uint64(unlimited)
	for line := range strings.Lines(string(groups)) {
		_, line, _ = strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(line, ":")
		for _, m := range mounts {
			rest, visible := below(group, m.root) // a container may see only its own part of the tree
			switch {
			case !visible:
			case m.kind == "cgroup2" && controllers == "":
				for dir := path.Clean("/" + rest); ; dir = path.Dir(dir) {
					limit = min(limit, numberIn(sys, path.Join(m.point, dir, "memory.max"), "", 1), numberIn(sys, path.Join(m.point, dir, "memory.high"), "", 1))
					if dir == "/" {
						break
					}
				}
			case m.kind == "cgroup" && slices.Contains(m.options, "memory") && slices.Contains(strings.Split(controllers, ","), "memory"):
				limit = min(limit, numberIn(sys, path.Join(m.point, rest, "memory.stat"), "hierarchical_memory_limit ", 1),
					numberIn(sys, path.Join(m.point, rest, "memory.limit_in_bytes"), "", 1))
			}
		}
	}
	return limit
}
