package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	"millrace/admin"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/format/points"
)

// finding is one check of a machine or a cluster by doctor.
type finding struct {
	Check  string `json:"check"`
	OK     bool   `json:"ok"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy"` // if it is not OK
}

func found(check string, ok bool, remedy, format string, args ...any) finding {
	if ok {
		remedy = ""
	}
	return finding{check, ok, fmt.Sprintf(format, args...), remedy}
}

// The limits of doctor.
const (
	slowSync   = 0.05 // seconds
	mostSkew   = 1.0  // seconds
	mostMemory = 1.5  // times the budget; the limit of a container should leave so much
	leastFiles = 4096
	leastFree  = 2 << 30
)

func (o *operator) printFindings(w io.Writer, all []finding) error {
	if o.output == "table" {
		o.output = "wide" // half a remedy is none
	}
	err := printRows(o, w, all, columns.Of[finding]{Head: "CHECK,RESULT,DETAIL", Row: func(f finding) []any {
		if f.OK {
			return []any{f.Check, "ok", f.Detail}
		}
		return []any{f.Check, "PROBLEM", f.Detail + "; " + f.Remedy}
	}})
	if err == nil && slices.ContainsFunc(all, func(f finding) bool { return !f.OK }) {
		return &codeError{code: exitUnhealthy}
	}
	return err
}

func machineFindings(dir string) []finding {
	var files syscall.Rlimit
	var fs syscall.Statfs_t
	sync, err := syncTime(dir)
	if err = cmp.Or(err, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files), syscall.Statfs(dir, &fs)); err != nil {
		return []finding{found("machine", false, "name a directory that you may write with --dir", "%v", err)}
	}
	free := fs.Bavail * uint64(fs.Bsize)
	return []finding{
		found("sync here", sync < slowSync, admin.SyncSlow.Remedy, "an append with a sync takes %s", admin.Seconds(sync)),
		found("disk here", free > leastFree, admin.DiskFull.Remedy, "%s are free", admin.Size(free)),
		found("files here", files.Cur >= leastFiles, "raise the limit with ulimit -n or LimitNOFILE=", "a process may open %d", files.Cur),
	}
}

// syncTime returns the median time of some synced appends, in seconds.
func syncTime(dir string) (float64, error) {
	f, err := os.CreateTemp(dir, ".millrace-doctor-")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	err = os.Remove(f.Name())
	took := make([]float64, 21)
	for i := range took {
		began := time.Now()
		_, e := f.Write(make([]byte, 4096))
		err, took[i] = cmp.Or(err, e, f.Sync()), time.Since(began).Seconds()
	}
	slices.Sort(took)
	return took[len(took)/2], err
}

func (o *operator) clusterFindings(ctx context.Context) []finding {
	var st admin.Status
	var h admin.History
	if err := cmp.Or(o.do(ctx, &st, "STATUS"), o.do(ctx, &h, "HISTORY", "sync", "clock", "memory", "budget", "LAST", "60")); st.NodeID == "" {
		return []finding{found("cluster", false, "name a running node with --addr, and a user that may run MILLRACE STATUS", "%v", err)}
	}
	all := []finding{found("cluster", st.Healthy, "see below", "%d nodes, %d shards", len(st.Nodes), max(len(st.Shards)-1, 0))}
	for _, p := range st.Problems {
		all = append(all, found(p.Code, p.Severity == admin.Notice, p.Remedy, "%s", p.Text))
	}
	for _, n := range st.Nodes {
		name, series := fmt.Sprintf(" of %.8s", n.ID), h.Nodes[n.ID]
		all = append(all, found("version"+name, n.Release == st.Nodes[0].Release, "give all nodes the same version", "%s", n.Release))
		if series == nil {
			all = append(all, found("numbers"+name, false, "the node must run, and the user needs the right to MILLRACE HISTORY", "no answer"))
			continue
		}
		all = append(all, memoryFinding("memory"+name, known(series["memory"]), known(series["budget"])),
			syncFinding("sync"+name, known(series["sync"])), clockFinding("clock"+name, known(series["clock"])))
	}
	return all
}

// known returns the points of a series that are numbers. A node that has just started has none.
func known(series []float32) []float32 {
	return slices.DeleteFunc(slices.Clone(series), func(p float32) bool { return !points.Known(p) })
}

func unmeasured(check string) finding { return found(check, true, "", "not measured yet") }

func memoryFinding(check string, memories, budgets []float32) finding {
	if len(memories) == 0 || len(budgets) == 0 {
		return unmeasured(check)
	}
	memory, budget := admin.Last(memories), admin.Last(budgets)
	return found(check, memory <= mostMemory*budget, "millrace client list shows the memory of clients; raise --memory",
		"%s of a budget of %s", admin.Size(uint64(memory)), admin.Size(uint64(budget)))
}

// syncFinding judges the median of the points with syncs. The others are zero.
func syncFinding(check string, syncs []float32) finding {
	busy := slices.DeleteFunc(slices.Sorted(slices.Values(syncs)), func(p float32) bool { return p == 0 })
	switch {
	case len(syncs) == 0:
		return unmeasured(check)
	case len(busy) == 0:
		return found(check, true, "", "no syncs in the last minute")
	}
	median := float64(busy[(len(busy)-1)/2])
	return found(check, median < slowSync, admin.SyncSlow.Remedy, "%s in the last minute", admin.Seconds(median))
}

func clockFinding(check string, skews []float32) finding {
	if len(skews) == 0 {
		return unmeasured(check)
	}
	skew := math.Abs(admin.Last(skews))
	return found(check, skew < mostSkew, admin.ClockSkew.Remedy, "within %s of the others", admin.Seconds(skew))
}
