package repair

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"millrace/admin"
	"millrace/cmd/millrace/internal/cli"
	"millrace/cmd/millrace/internal/columns"
	"millrace/internal/format/points"
	"millrace/node/preflight"
)

// Finding is one check of a machine or a cluster by doctor.
type Finding preflight.Finding

func found(check string, ok bool, remedy, format string, args ...any) Finding {
	return Finding(preflight.Found(check, ok, remedy, format, args...))
}

// mostSkew is the limit of doctor for clocks, in seconds.
const mostSkew = 1.0

func printFindings(o *cli.Operator, w io.Writer, all []Finding) error {
	if o.Output == "table" {
		o.Output = "wide" // half a remedy is none
	}
	err := cli.PrintRows(o, w, all, columns.Of[Finding]{Head: "CHECK,RESULT,DETAIL", Row: func(f Finding) []any {
		if f.OK {
			return []any{f.Check, "ok", f.Detail}
		}
		return []any{f.Check, "PROBLEM", f.Detail + "; " + f.Remedy}
	}})
	if err == nil && slices.ContainsFunc(all, func(f Finding) bool { return !f.OK }) {
		return &cli.CodeError{Code: cli.ExitUnhealthy}
	}
	return err
}

// machineFindings checks this process and the disk that has dir. named says that dir is meant for the data of a node.
func machineFindings(dir string, named bool) (all []Finding) {
	sync, err := preflight.Sync(dir)
	if err != nil {
		return []Finding{found("machine", false, "name a directory that you may write with --dir", "%v", err)}
	}
	here := []preflight.Finding{sync, preflight.Disk(dir), preflight.Files()}
	if named {
		here = append(here, preflight.Storage(dir))
	}
	for _, f := range here {
		f.Check += " here"
		all = append(all, Finding(f))
	}
	return all
}

// nodeFindings returns the checks that the nodes make of their own machines, and the settings in which they differ.
func nodeFindings(ctx context.Context, o *cli.Operator) (all []Finding) {
	var report preflight.Report
	if err := o.Do(ctx, &report, "DOCTOR"); err != nil {
		return []Finding{found("machines and settings", true, "", "not checked: %v", err)}
	}
	for _, f := range report.Findings {
		all = append(all, Finding(f))
	}
	return all
}

func clusterFindings(ctx context.Context, o *cli.Operator) []Finding {
	var st admin.Status
	var h admin.History
	if err := cmp.Or(o.Do(ctx, &st, "STATUS"), o.Do(ctx, &h, "HISTORY", "sync", "clock", "memory", "budget", "LAST", "60")); st.NodeID == "" {
		return []Finding{found("cluster", false, "name a running node with --addr, and a user that may run MILLRACE STATUS", "%v", err)}
	}
	all := []Finding{found("cluster", st.Healthy, "see below", "%d nodes, %d shards", len(st.Nodes), max(len(st.Shards)-1, 0))}
	for _, p := range st.Problems {
		all = append(all, found(p.Code, p.Severity == admin.Notice, p.Remedy, "%s", p.Text))
	}
	ofNodes := nodeFindings(ctx, o)
	for _, n := range st.Nodes {
		name, series := fmt.Sprintf(" of %.8s", n.ID), h.Nodes[n.ID]
		all = append(all, found("version"+name, n.Release == st.Nodes[0].Release, "give all nodes the same version", "%s", n.Release))
		if series == nil {
			all = append(all, found("numbers"+name, false, "the node must run, and the user needs the right to MILLRACE HISTORY", "no answer"))
			continue
		}
		all = append(all, memoryFinding("memory"+name, known(series["memory"]), known(series["budget"])))
		// To be within the budget means nothing unless the machine has that much, so the two checks stand together.
		if i := slices.IndexFunc(ofNodes, func(f Finding) bool { return f.Check == preflight.MemoryCheck+name }); i >= 0 {
			all = append(all, ofNodes[i])
			ofNodes = slices.Delete(ofNodes, i, i+1)
		}
		all = append(all, syncFinding("sync"+name, known(series["sync"])), clockFinding("clock"+name, known(series["clock"])))
	}
	return append(all, ofNodes...)
}

// known returns the points of a series that are numbers. A node that has just started has none.
func known(series []float32) []float32 {
	return slices.DeleteFunc(slices.Clone(series), func(p float32) bool { return !points.Known(p) })
}

func unmeasured(check string) Finding { return found(check, true, "", "not measured yet") }

func memoryFinding(check string, memories, budgets []float32) Finding {
	if len(memories) == 0 || len(budgets) == 0 {
		return unmeasured(check)
	}
	memory, budget := admin.Last(memories), admin.Last(budgets)
	return found(check, memory <= preflight.MemoryFactor*budget, "millrace client list shows the memory of clients; raise --memory",
		"%s of a budget of %s", admin.Size(uint64(memory)), admin.Size(uint64(budget)))
}

// syncFinding judges the median of the points with syncs. The others are zero.
func syncFinding(check string, syncs []float32) Finding {
	busy := slices.DeleteFunc(slices.Sorted(slices.Values(syncs)), func(p float32) bool { return p == 0 })
	switch {
	case len(syncs) == 0:
		return unmeasured(check)
	case len(busy) == 0:
		return found(check, true, "", "no syncs in the last minute")
	}
	median := float64(busy[(len(busy)-1)/2])
	return found(check, median < preflight.SlowSync, admin.SyncSlow.Remedy, "%s in the last minute", admin.Seconds(median))
}

func clockFinding(check string, skews []float32) Finding {
	if len(skews) == 0 {
		return unmeasured(check)
	}
	skew := math.Abs(admin.Last(skews))
	return found(check, skew < mostSkew, admin.ClockSkew.Remedy, "within %s of the others", admin.Seconds(skew))
}
