package mirrors

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/node/internal/gather"
	"millrace/node/internal/metrics"
	"millrace/node/internal/subcommand"
	"millrace/node/mirror"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/stream/protocol"
)

// MILLRACE MIRROR LIST
func (mr *Service) list(ctx context.Context, _ []string) resp.Value {
	replies, err := mr.Shards.AskShards(ctx, call.Read, op.Mirrors())
	byName := make(map[string][]protocol.Mirror)
	for _, v := range replies {
		var all []protocol.Mirror
		if err = cmp.Or(err, json.Unmarshal(v.Str, &all)); err != nil {
			return resp.Err("TRYAGAIN " + err.Error())
		}
		for _, m := range all {
			m.BehindMS = 0 // differs between shards
			byName[m.Name] = append(byName[m.Name], m)
		}
	}
	return gather.All(ctx, mr.Gatherer, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		rows, progress := []admin.Mirror{}, slices.Concat(slices.Collect(maps.Values(parts))...)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			rows = append(rows, mirrorRow(byName[name], mr.Members.Table().Shards(), progress))
		}
		return rows
	})
}

func (mr *Service) progressPart(_ context.Context, _ []string) resp.Value {
	return subcommand.Reply(mr.puller.Progress(), nil)
}

// mirrorRow describes a mirror by its definitions in the shards, and the progress that their leaders report.
func mirrorRow(stored []protocol.Mirror, shards []placement.Shard, progress []mirror.Progress) admin.Mirror {
	m := stored[0]
	row := admin.Mirror{Name: m.Name, Prefix: m.Prefix, From: m.From, Cluster: m.Cluster, State: m.State, Tagged: m.Tagged}
	differs := func(o protocol.Mirror) bool {
		o.Epoch, o.Copied = m.Epoch, m.Copied // a shard changes these by itself
		return o != m
	}
	if len(stored) < len(shards) || slices.ContainsFunc(stored, differs) {
		row.State, row.Problem = "mixed", "repeat the last command for this mirror"
	}
	synced := make(map[uint32]bool)
	for _, p := range progress {
		if slices.Contains(stored, p.Mirror) {
			synced[p.Shard] = p.Synced
			row.Problem = cmp.Or(row.Problem, p.Problem)
			row.LagMS = max(row.LagMS, p.Lag.Milliseconds()+1)
			row.LagEntries += p.LagEntries
			row.Omitted = cmp.Or(row.Omitted, p.Omitted)
			row.Partial = row.Partial || p.Partial
			if p.Stalled() && row.State == protocol.MirrorFollowing {
				row.State = admin.Stalled
			}
		}
	}
	if slices.ContainsFunc(shards, func(s placement.Shard) bool { return !synced[s.ID] }) {
		row.LagMS = -1
	}
	return row
}

// allProgress returns the progress that all nodes report. It lacks that of nodes which do not answer in time.
func (mr *Service) allProgress(ctx context.Context) (all []mirror.Progress) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	gather.All(ctx, mr.Gatherer, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		all = slices.Concat(slices.Collect(maps.Values(parts))...)
		return nil
	})
	return all
}

// copyLag is mirror.Target.CopyLag.
func (mr *Service) copyLag(ctx context.Context, name string) (lag time.Duration, known bool) {
	progress := mr.allProgress(ctx)
	for _, s := range mr.Members.Table().Shards() {
		i := slices.IndexFunc(progress, func(p mirror.Progress) bool { return p.Name == name && p.Shard == s.ID && (p.CopyLag > 0 || p.Synced) })
		if i < 0 {
			return 0, false
		}
		lag = max(lag, cmp.Or(progress[i].CopyLag, progress[i].Lag))
	}
	return lag, true
}

// mirrorLate is the lag from which a mirror is mentioned in the status.
const mirrorLate = time.Minute

// Problems adds the problems of the mirrors, each with its worst shard.
func (mr *Service) Problems(ctx context.Context, to *admin.Problems) {
	mirrors, known := mr.localMirrors(ctx)
	for _, m := range mirrors {
		if m.State == protocol.MirrorDraining {
			to.Add(admin.MirrorDraining, admin.OfCluster, "mirror %q gives out no jobs", m.Name)
		}
	}
	if known && !slices.ContainsFunc(mirrors, protocol.Mirror.Holds) {
		return // nothing is copied, so the status need not ask all nodes
	}
	progress := mr.allProgress(ctx)
	slices.SortFunc(progress, func(a, b mirror.Progress) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.Lag, a.Lag)) })
	told := make(map[[2]string]bool)
	add := func(k admin.Kind, p mirror.Progress, format string, args ...any) {
		if key := [2]string{k.Code, p.Name}; !told[key] {
			told[key] = true
			to.Add(k, admin.OfCluster, "mirror %q %s", p.Name, fmt.Sprintf(format, args...))
		}
	}
	for _, p := range progress {
		switch lag := p.Lag.Round(time.Second); {
		case p.Stalled():
			add(admin.MirrorStalled, p, "has not caught up for %v: %v", lag, admin.Text(p.Problem))
		case lag > mirrorLate:
			add(admin.MirrorBehind, p, "is %s, and has not caught up for %v", p.State, lag)
		}
		if p.Omitted != "" {
			add(admin.MirrorOmits, p, "does not copy %q", p.Omitted)
		}
	}
}

// localMirrors returns the cluster's mirrors as a replica of this node has them. known is false if no replica answers.
func (mr *Service) localMirrors(ctx context.Context) (all []protocol.Mirror, known bool) {
	shards := mr.Members.Table().Shards()
	for _, s := range shards {
		if mr.Replicas.Get(s.ID) == nil {
			continue
		}
		if v, err := mr.Shards.ReadReplica(ctx, s.ID, op.Mirrors().Strings()...); err == nil && json.Unmarshal(v.Str, &all) == nil {
			return all, true
		}
	}
	return nil, len(shards) == 0
}

// Collect writes the lags of the shards that this node leads.
func (mr *Service) Collect(s metrics.Scrape) {
	for _, p := range mr.puller.Progress() {
		s := s.With("mirror", p.Name).With("shard", fmt.Sprint(p.Shard))
		s.Gauge("mirror_lag_seconds", p.Lag.Seconds(), "Time since a shard that this node leads had all entries of a mirror's source. The next leader goes on from it.")
		s.Gauge("mirror_stalled", metrics.BoolGauge(p.Stalled()), "1 if that shard has not caught up for 30 s and has a problem, such as a source that does not answer.")
		s.Gauge("mirror_lag_entries", float64(p.LagEntries), "Entries of the source that the last round found missing in that shard.")
	}
}
