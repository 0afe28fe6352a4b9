package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/call"
	"millrace/internal/level"
	"millrace/mirror"
	"millrace/placement"
	"millrace/resp"
	"millrace/stream"
)

// MILLRACE MIRROR CREATE name from prefix [PAUSED] [EXACT]
func mirrorCreate(n *Node, ctx context.Context, argv []string) resp.Value {
	has, ok := switches(argv[3:], stream.MirrorPaused, "exact")
	if !ok {
		return errSyntax
	}
	cluster, err := n.sourceID(ctx, strings.Split(argv[1], ","))
	state := stream.MirrorFollowing
	switch {
	case err != nil:
		return operated(nil, fmt.Errorf("the source: %w", err))
	case cluster == n.dir.ClusterID():
		return resp.Err("ERR the source is this cluster")
	case has[stream.MirrorPaused]:
		state = stream.MirrorPaused
	}
	change := []string{argv[0], state, argv[2], argv[1], cluster}
	if !has["exact"] && n.activeLevel() >= level.Three {
		change = append(change, "TAGGED")
	}
	return n.changeMirror(ctx, change...)
}

// sourceID returns the ID of the cluster at the first address that answers.
func (n *Node) sourceID(ctx context.Context, addresses []string) (id string, err error) {
	for _, address := range addresses {
		if _, err := parseSource(address); err != nil {
			return "", err
		}
		if id == "" {
			ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
			var c *admin.Conn
			if c, err = n.dialSource(ctx, address); err == nil {
				err = c.Operate(&id, "FEED", "ID")
			}
			cancel() // closes c
		}
	}
	return id, err
}

// mirrorState returns PAUSE, RESUME, PROMOTE or DROP.
func mirrorState(state string) func(*Node, context.Context, []string) resp.Value {
	return func(n *Node, ctx context.Context, argv []string) resp.Value {
		return n.changeMirror(ctx, argv[0], state)
	}
}

// changeMirror sends _MIRROR to all shards. One without a leader does not keep the others from a promotion.
func (n *Node) changeMirror(ctx context.Context, argv ...string) resp.Value {
	if _, err := n.askShards(ctx, call.Write, append([]string{"_MIRROR"}, argv...)...); err != nil {
		return operated(nil, err)
	}
	n.log.Info("a mirror has changed", "mirror", argv[0], "state", argv[1])
	return operated(argv[1], nil)
}

// askShards runs a command in all data shards at once.
func (n *Node) askShards(ctx context.Context, kind call.Kind, argv ...string) ([]resp.Value, error) {
	shards := n.maps.Table().Shards()
	if len(shards) == 0 {
		return nil, errNoCluster
	}
	var g errgroup.Group
	replies := make([]resp.Value, len(shards))
	for i, s := range shards {
		g.Go(func() (err error) {
			if replies[i], err = n.caller.do(ctx, s.ID, kind, words(argv)...); replies[i].IsErr() {
				return admin.Refusal(replies[i].Str)
			}
			if err != nil && kind == call.Write {
				return fmt.Errorf("%w: other shards may have done it, so repeat the command (%w)", call.ErrInDoubt, err)
			}
			return err
		})
	}
	return replies, g.Wait()
}

// MILLRACE MIRROR LIST
func mirrorList(n *Node, ctx context.Context, _ []string) resp.Value {
	replies, err := n.askShards(ctx, call.Read, "_MIRRORS")
	byName := make(map[string][]stream.Mirror)
	for _, v := range replies {
		var all []stream.Mirror
		if err = cmp.Or(err, json.Unmarshal(v.Str, &all)); err != nil {
			return resp.Err("TRYAGAIN " + err.Error())
		}
		for _, m := range all {
			m.BehindMS = 0 // differs between shards
			byName[m.Name] = append(byName[m.Name], m)
		}
	}
	return gather(ctx, n, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		rows, progress := []admin.Mirror{}, slices.Concat(slices.Collect(maps.Values(parts))...)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			rows = append(rows, mirrorRow(byName[name], n.maps.Table().Shards(), progress))
		}
		return rows
	})
}

func mirrorsPart(n *Node, _ context.Context, _ []string) resp.Value {
	return operated(n.puller.Progress(), nil)
}

// mirrorRow describes a mirror by its definitions in the shards, and the progress that their leaders report.
func mirrorRow(stored []stream.Mirror, shards []placement.Shard, progress []mirror.Progress) admin.Mirror {
	m := stored[0]
	row := admin.Mirror{Name: m.Name, Prefix: m.Prefix, From: m.From, Cluster: m.Cluster, State: m.State, Tagged: m.Tagged}
	if len(stored) < len(shards) || slices.ContainsFunc(stored, func(o stream.Mirror) bool { o.Epoch = m.Epoch; return o != m }) {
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
			if p.Stalled() && row.State == stream.MirrorFollowing {
				row.State = admin.Stalled
			}
		}
	}
	if slices.ContainsFunc(shards, func(s placement.Shard) bool { return !synced[s.ID] }) {
		row.LagMS = -1
	}
	return row
}

// mirrorProgress returns the progress that all nodes report. It lacks that of nodes which do not answer in time.
func (n *Node) mirrorProgress(ctx context.Context) (all []mirror.Progress) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	gather(ctx, n, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		all = slices.Concat(slices.Collect(maps.Values(parts))...)
		return nil
	})
	return all
}

// mirrorCopyLag is mirror.Target.CopyLag.
func (n *Node) mirrorCopyLag(ctx context.Context, name string) (lag time.Duration, known bool) {
	progress := n.mirrorProgress(ctx)
	for _, s := range n.maps.Table().Shards() {
		i := slices.IndexFunc(progress, func(p mirror.Progress) bool { return p.Name == name && p.Shard == s.ID && (p.CopyLag > 0 || p.Synced) })
		if i < 0 {
			return 0, false
		}
		lag = max(lag, cmp.Or(progress[i].CopyLag, progress[i].Lag)) // a node of release 0.1 reports Lag only
	}
	return lag, true
}

// mirrorLate is the lag from which a mirror is mentioned in the status.
const mirrorLate = time.Minute

// mirrorProblems adds the problems of the mirrors, each with its worst shard.
func (n *Node) mirrorProblems(ctx context.Context, to *admin.Problems) {
	if !n.mayMirror(ctx) {
		return
	}
	progress := n.mirrorProgress(ctx)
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

// mayMirror reports false if a replica of this node knows that the cluster has no mirror, so that a status need not ask all nodes.
func (n *Node) mayMirror(ctx context.Context) bool {
	for _, s := range n.maps.Table().Shards() {
		if n.replicas.get(s.ID) == nil {
			continue
		}
		var all []stream.Mirror
		if v, err := n.readReplica(ctx, s.ID, "_MIRRORS"); err == nil && json.Unmarshal(v.Str, &all) == nil {
			return slices.ContainsFunc(all, func(m stream.Mirror) bool { return m.State != stream.MirrorPromoted })
		}
	}
	return len(n.maps.Table().Shards()) > 0
}

func (n *Node) mirrorMetrics(s scrape) {
	for _, p := range n.puller.Progress() {
		s := s.with("mirror", p.Name).with("shard", fmt.Sprint(p.Shard))
		s.gauge("mirror_lag_seconds", p.Lag.Seconds(), "Time since a shard that this node leads had all entries of a mirror's source. The next leader goes on from it.")
		stalled := 0.0
		if p.Stalled() {
			stalled = 1
		}
		s.gauge("mirror_stalled", stalled, "1 if that shard has not caught up for 30 s and has a problem, such as a source that does not answer.")
		s.gauge("mirror_lag_entries", float64(p.LagEntries), "Entries of the source that the last round found missing in that shard.")
	}
}
