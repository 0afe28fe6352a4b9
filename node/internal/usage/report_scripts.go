package usage

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"millrace/admin"
	"millrace/admin/figures"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/resp"
)

const (
	// scriptSeries bounds the scripts of a node that have metrics.
	scriptSeries = 20
	// seriesCalls is the number of calls from which on a script may have metrics without a refusal. A program that sends a new
	// text with each call would otherwise make new series all the time.
	seriesCalls = 10
)

// scriptUsage runs MILLRACE SCRIPTS, and makes the metrics of scripts.
type scriptUsage struct{ Env }

func (u *scriptUsage) show(ctx context.Context, _ []string) resp.Value {
	return gather.All(ctx, u.Gatherer, []string{"scripts"}, func(parts map[string]figures.Scripts, missing []string) any {
		return mergeScripts(parts, missing)
	})
}

func (u *scriptUsage) part(context.Context, []string) resp.Value {
	return subcommand.Reply(u.own(), nil)
}

// own returns the figures of this node.
func (u *scriptUsage) own() (s figures.Scripts) {
	rows, evicted := u.Scripts.Rows()
	s.OtherCalls, s.CountedMS = evicted, max(time.Duration(u.Scripts.Now()).Milliseconds(), 1)
	for _, r := range rows {
		s.Rows = append(s.Rows, admin.Script{
			SHA: hex.EncodeToString(r.SHA[:]), Excerpt: admin.Text(r.Excerpt), Calls: r.Calls, Cost: r.Units,
			Seconds: float64(r.NS) / 1e9, OverBudget: r.OverBudget, Errors: r.Errors,
		})
	}
	return s
}

// mergeScripts adds up the parts of the nodes, and keeps the admin.MaxCount scripts that cost most.
func mergeScripts(parts map[string]figures.Scripts, missing []string) figures.Scripts {
	all, bySHA := figures.Scripts{Missing: missing}, make(map[string]admin.Script)
	for _, part := range parts {
		all.OtherCalls += part.OtherCalls
		if part.CountedMS > 0 {
			all.CountedMS = min(cmp.Or(all.CountedMS, part.CountedMS), part.CountedMS)
		}
		for _, r := range part.Rows {
			sum := bySHA[r.SHA]
			bySHA[r.SHA] = admin.Script{
				SHA: r.SHA, Excerpt: cmp.Or(sum.Excerpt, r.Excerpt), Calls: sum.Calls + r.Calls, Cost: sum.Cost + r.Cost,
				Seconds: sum.Seconds + r.Seconds, OverBudget: sum.OverBudget + r.OverBudget, Errors: sum.Errors + r.Errors,
			}
		}
	}
	rows := slices.AppendSeq([]admin.Script{}, maps.Values(bySHA))
	slices.SortFunc(rows, byCost)
	all.Rows = rows[:min(len(rows), admin.MaxCount)]
	for _, r := range rows[len(all.Rows):] {
		all.OtherCalls += r.Calls
	}
	return all
}

func byCost(a, b admin.Script) int {
	return cmp.Or(cmp.Compare(b.Cost, a.Cost), cmp.Compare(a.SHA, b.SHA))
}

func (u *scriptUsage) collect(s metrics.Scrape) {
	rows := slices.DeleteFunc(u.own().Rows, func(r admin.Script) bool { return r.Calls < seriesCalls && r.OverBudget == 0 })
	slices.SortFunc(rows, byCost)
	for _, r := range rows[:min(len(rows), scriptSeries)] {
		s := s.With("sha", r.SHA)
		s.Counter("script_calls_total", float64(r.Calls), "Calls of a script that this node ran as a leader. The 20 scripts that cost most have series, from their tenth call or first refusal on.")
		s.Counter("script_cost_total", float64(r.Cost), "Units of the budget of work that these calls have spent.")
		s.Counter("script_seconds_total", r.Seconds, "Time for which these calls have held their shards.")
		s.Counter("script_refusals_total", float64(r.OverBudget), "Those of these calls that were undone with OVERBUDGET.")
	}
}
