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
	"millrace/internal/base/input"
)

// MemoryCheck is the name of the check that compares the memory budget with the machine.
const MemoryCheck = "memory limit"

// Memory checks whether the machine and the cgroups of this process allow the memory that a number of nodes may take,
// each with a budget.
func Memory(nodes int, budgetBytes int64) Finding { return memoryFor(system, nodes, budgetBytes) }

// AffordableBudget returns budgetBytes, or the greatest budget that passes [Memory] for one node if that is less.
// It returns 0 if the system names no limit.
func AffordableBudget(budgetBytes int64) int64 { return affordableBudget(system, budgetBytes) }

func affordableBudget(sys fs.FS, budgetBytes int64) int64 {
	limit, _ := memoryLimit(sys)
	if limit == unlimited {
		return 0
	}
	return min(budgetBytes, int64(float64(limit)/MemoryFactor))
}

func memory(sys fs.FS, budgetBytes int64) Finding { return memoryFor(sys, 1, budgetBytes) }

func memoryFor(sys fs.FS, nodes int, budgetBytes int64) Finding {
	const rounding = 64 << 10 // the kernel rounds a limit down to whole pages
	limit, of := memoryLimit(sys)
	if limit == unlimited {
		return unknown(MemoryCheck, errors.New("the system names no limit"))
	}
	who := "the node needs"
	if nodes > 1 {
		who = strconv.Itoa(nodes) + " nodes need"
	}
	needed := uint64(min(MemoryFactor*float64(nodes)*float64(budgetBytes), math.MaxInt64))
	return Found(MemoryCheck, limit+rounding >= needed, "give it more, or lower --memory; otherwise the kernel can kill a busy node",
		"%s %s, and %s %s for --memory %s", of, admin.Size(limit), who, admin.Size(needed), input.FormatSize(budgetBytes))
}

// memoryLimit returns the bytes that this process may have, or unlimited, and the words that say who sets the limit.
func memoryLimit(sys fs.FS) (limit uint64, of string) {
	machine, group := numberIn(sys, "proc/meminfo", "MemTotal:", 1024), cgroupLimit(sys)
	if group < machine {
		return group, "the cgroup allows"
	}
	return machine, "the machine has"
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
