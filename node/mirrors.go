package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/base/address"
	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/base/textfile"
	"millrace/internal/format/op"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/mirror"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router"
	"millrace/router/courier"
	streams "millrace/stream"
)

// mirrors runs MILLRACE MIRROR and FEED, and copies streams for the shards that this node leads.
type mirrors struct {
	log          *slog.Logger
	members      *members
	replicas     *replicas
	shards       *shardClient
	gatherer     *gatherer
	certs        *certificates
	passwordFile string // see Config.MirrorPasswordFile
	puller       *mirror.Puller
}

// run copies until ctx ends.
func (mr *mirrors) run(ctx context.Context) error { return mr.puller.Run(ctx, mr.log) }

func (mr *mirrors) newPuller() *mirror.Puller {
	return &mirror.Puller{Target: mirror.Target{
		Parts: mr.ledParts, Dial: mr.dialSource, Feed: mr.ownFeed, Level: mr.members.level, CopyLag: mr.copyLag,
		Note: func(ctx context.Context, shard uint32, argv ...string) error {
			_, err := mr.shards.caller.do(ctx, shard, call.Write, words(argv)...)
			return err
		},
		Write: func(ctx context.Context, key string, commands [][]string) ([]resp.Value, error) {
			v, err := mr.shards.callSlot(ctx, kv.Slot([]byte(key)), call.Write, key, commands...)
			if len(commands) == 1 && (err == nil || v.IsErr()) {
				return []resp.Value{v}, nil
			}
			return v.Elems, cmp.Or(tryAgainIn(v), err)
		},
		Finish: func(ctx context.Context, reply resp.Value) (resp.Value, error) {
			return courier.Finish(mr.cluster(ctx), reply)
		},
	}}
}

// cluster returns this cluster for calls that end with ctx.
func (mr *mirrors) cluster(ctx context.Context) nodeCluster {
	return nodeCluster{ctx, mr.members, mr.shards.caller.calls}
}

// askFeed answers a question of MILLRACE FEED about this cluster.
func (mr *mirrors) askFeed(ctx context.Context, kind string, argv []string) (resp.Value, error) {
	if kind != "CLOSE" {
		return mr.shards.readFeed(ctx, kind, streams.FeedArgs(kind, argv, mr.members.level()))
	}
	if len(argv[0]) > keyspace.MaxKeyLen {
		return resp.Value{}, errLongName
	}
	end, err := router.CloseStream(mr.cluster(ctx), []byte(argv[0]))
	return operated(end, nil), err
}

// MILLRACE MIRROR CREATE name from prefix [PAUSED] [EXACT]
func (mr *mirrors) create(ctx context.Context, argv []string) resp.Value {
	has, refusal := switches(argv[3:], streams.MirrorPaused, "exact")
	if refusal != nil {
		return *refusal
	}
	from, err := checkSource(argv[1])
	if err != nil && mr.isStored(ctx, argv[0], argv[1]) {
		from, err = argv[1], nil
	}
	var cluster string
	if err == nil {
		cluster, err = mr.sourceID(ctx, strings.Split(from, ","))
	}
	state := streams.MirrorFollowing
	switch {
	case err != nil:
		return operated(nil, fmt.Errorf("the source: %w", sourceHint(err)))
	case cluster == mr.members.dir.ClusterID():
		return resp.Err("ERR the source is this cluster")
	case has[streams.MirrorPaused]:
		state = streams.MirrorPaused
	}
	change := []string{argv[0], state, argv[2], from, cluster}
	if !has["exact"] && mr.members.level() >= level.Three {
		change = append(change, "TAGGED")
	}
	return mr.changeMirror(ctx, change...)
}

// sourceID returns the ID of the cluster at the first address that answers.
func (mr *mirrors) sourceID(ctx context.Context, addresses []string) (id string, err error) {
	for _, from := range addresses {
		ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
		var c *admin.Conn
		if c, err = mr.dialSource(ctx, from); err == nil {
			err = c.Operate(&id, "FEED", "ID")
		}
		cancel() // closes c
		if id != "" {
			break
		}
	}
	return id, err
}

// setState returns PAUSE, RESUME, PROMOTE or DROP.
func (mr *mirrors) setState(state string) runFunc {
	return func(ctx context.Context, argv []string) resp.Value {
		return mr.changeMirror(ctx, argv[0], state)
	}
}

// changeMirror sends _MIRROR to all shards. One without a leader does not keep the others from a promotion.
func (mr *mirrors) changeMirror(ctx context.Context, argv ...string) resp.Value {
	if _, err := mr.shards.askShards(ctx, call.Write, op.Mirror(argv[0], argv[1], argv[2:]...)); err != nil {
		return operated(nil, err)
	}
	mr.log.Info("a mirror has changed", "mirror", argv[0], "state", argv[1])
	return operated(argv[1], nil)
}

// MILLRACE MIRROR LIST
func (mr *mirrors) list(ctx context.Context, _ []string) resp.Value {
	replies, err := mr.shards.askShards(ctx, call.Read, op.Mirrors())
	byName := make(map[string][]streams.Mirror)
	for _, v := range replies {
		var all []streams.Mirror
		if err = cmp.Or(err, json.Unmarshal(v.Str, &all)); err != nil {
			return resp.Err("TRYAGAIN " + err.Error())
		}
		for _, m := range all {
			m.BehindMS = 0 // differs between shards
			byName[m.Name] = append(byName[m.Name], m)
		}
	}
	return gather(ctx, mr.gatherer, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		rows, progress := []admin.Mirror{}, slices.Concat(slices.Collect(maps.Values(parts))...)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			rows = append(rows, mirrorRow(byName[name], mr.members.maps.Table().Shards(), progress))
		}
		return rows
	})
}

func (mr *mirrors) progressPart(_ context.Context, _ []string) resp.Value {
	return operated(mr.puller.Progress(), nil)
}

// mirrorRow describes a mirror by its definitions in the shards, and the progress that their leaders report.
func mirrorRow(stored []streams.Mirror, shards []placement.Shard, progress []mirror.Progress) admin.Mirror {
	m := stored[0]
	row := admin.Mirror{Name: m.Name, Prefix: m.Prefix, From: m.From, Cluster: m.Cluster, State: m.State, Tagged: m.Tagged}
	if len(stored) < len(shards) || slices.ContainsFunc(stored, func(o streams.Mirror) bool { o.Epoch = m.Epoch; return o != m }) {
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
			if p.Stalled() && row.State == streams.MirrorFollowing {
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
func (mr *mirrors) allProgress(ctx context.Context) (all []mirror.Progress) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	gather(ctx, mr.gatherer, []string{"mirrors"}, func(parts map[string][]mirror.Progress, _ []string) any {
		all = slices.Concat(slices.Collect(maps.Values(parts))...)
		return nil
	})
	return all
}

// copyLag is mirror.Target.CopyLag.
func (mr *mirrors) copyLag(ctx context.Context, name string) (lag time.Duration, known bool) {
	progress := mr.allProgress(ctx)
	for _, s := range mr.members.maps.Table().Shards() {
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

// problems adds the problems of the mirrors, each with its worst shard.
func (mr *mirrors) problems(ctx context.Context, to *admin.Problems) {
	if !mr.mayMirror(ctx) {
		return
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

// mayMirror reports false if a replica of this node knows that the cluster has no mirror, so that a status need not ask all nodes.
func (mr *mirrors) mayMirror(ctx context.Context) bool {
	for _, s := range mr.members.maps.Table().Shards() {
		if mr.replicas.get(s.ID) == nil {
			continue
		}
		var all []streams.Mirror
		if v, err := mr.shards.readReplica(ctx, s.ID, op.Mirrors().Strings()...); err == nil && json.Unmarshal(v.Str, &all) == nil {
			return slices.ContainsFunc(all, func(m streams.Mirror) bool { return m.State != streams.MirrorPromoted })
		}
	}
	return len(mr.members.maps.Table().Shards()) > 0
}

func (mr *mirrors) collect(s scrape) {
	for _, p := range mr.puller.Progress() {
		s := s.with("mirror", p.Name).with("shard", fmt.Sprint(p.Shard))
		s.gauge("mirror_lag_seconds", p.Lag.Seconds(), "Time since a shard that this node leads had all entries of a mirror's source. The next leader goes on from it.")
		s.gauge("mirror_stalled", boolGauge(p.Stalled()), "1 if that shard has not caught up for 30 s and has a problem, such as a source that does not answer.")
		s.gauge("mirror_lag_entries", float64(p.LagEntries), "Entries of the source that the last round found missing in that shard.")
	}
}

// ownFeed reads this cluster for its mirrors. CUTS and COUNTS go to this node's replica, because another node may not know them.
func (mr *mirrors) ownFeed(ctx context.Context, result any, argv ...string) (err error) {
	var v resp.Value
	if s := mr.members.maps.Table().Shard(kv.Slot([]byte(argv[1]))); s != nil && (argv[0] == "CUTS" || argv[0] == "COUNTS") {
		v, err = mr.shards.readReplica(ctx, s.ID, op.Feed(argv[0], argv[1:]).Strings()...)
	} else {
		v, err = mr.askFeed(ctx, argv[0], argv[1:])
	}
	return cmp.Or(tryAgainIn(v), err, json.Unmarshal(v.Str, result))
}

// tryAgainIn returns a reply of TRYAGAIN as the error that another cluster would give, and nil for any other reply.
func tryAgainIn(v resp.Value) error {
	if v.IsErr() && strings.HasPrefix(string(v.Str), "TRYAGAIN") {
		return admin.Refusal(v.Str)
	}
	return nil
}

func (mr *mirrors) ledParts(ctx context.Context) (parts []mirror.Part) {
	for _, id := range mr.replicas.ledShards() {
		var all []streams.Mirror
		v, err := mr.shards.readReplica(ctx, id, op.Mirrors().Strings()...)
		if s := mr.members.maps.Table().ShardByID(id); s != nil && err == nil && json.Unmarshal(v.Str, &all) == nil {
			for _, m := range all {
				parts = append(parts, mirror.Part{Mirror: m, Shard: id, First: s.First, Last: s.Last})
			}
		}
	}
	return parts
}

// sourceTimeout bounds the connection to a source, and again the log-in.
const sourceTimeout = 3 * time.Second

// checkSource returns the addresses of a source as a mirror stores them. Each has its port.
func checkSource(from string) (string, error) {
	nodes, err := address.ParseNodes(from)
	if errors.Is(err, address.ErrPassword) {
		return "", fmt.Errorf("%w, which belongs in --mirror-password-file of the nodes", err)
	}
	if err != nil {
		return "", err
	}
	addresses := strings.Split(from, ",")
	for i, n := range nodes {
		if addresses[i] = strings.TrimSpace(addresses[i]); !strings.Contains(addresses[i], n.HostPort) {
			addresses[i] = n.String()
		}
	}
	return strings.Join(addresses, ","), nil
}

// isStored reports whether a mirror already has these addresses. An earlier release took a URL with
// any database, and a failback creates such a mirror again.
func (mr *mirrors) isStored(ctx context.Context, name, from string) bool {
	replies, _ := mr.shards.askShards(ctx, call.Read, op.Mirrors()) // a shard that does not answer has no say
	return slices.ContainsFunc(replies, func(v resp.Value) bool {
		var all []streams.Mirror
		return json.Unmarshal(v.Str, &all) == nil && slices.ContainsFunc(all, func(m streams.Mirror) bool { return m.Name == name && m.From == from })
	})
}

// sourceHint adds the likely cause to an error of the first exchange with a source.
func sourceHint(err error) error {
	switch {
	case admin.Refused(err, "NOAUTH", "WRONGPASS"):
		return fmt.Errorf("%w Mirrors take the password from --mirror-password-file of each node", err)
	case admin.Refused(err, admin.NeedsTLS):
		return fmt.Errorf("%w: write rediss://HOST:PORT", err)
	case errors.Is(err, admin.ErrNoReply):
		return fmt.Errorf("%w; name its port for clients, and write rediss:// only for a port with TLS, to which a node shows its --tls-cert-file", err)
	}
	return err
}

func (mr *mirrors) dialSource(ctx context.Context, from string) (*admin.Conn, error) {
	source, err := address.Parse(from)
	if err != nil {
		return nil, err
	}
	nc, err := (&net.Dialer{Timeout: sourceTimeout}).DialContext(ctx, "tcp", source.HostPort)
	if err != nil {
		return nil, err
	}
	if source.TLS {
		host, _, _ := net.SplitHostPort(source.HostPort) // Parse has joined it
		nc = tls.Client(nc, mr.certs.of["client"].AsClient(host))
	}
	c := admin.NewConn(ctx, nc, max(mirror.MaxReplyBytes, 2*limit.CommandBytes)) // for the JSON of the largest entry
	defer time.AfterFunc(sourceTimeout, c.Close).Stop()
	if err = mr.logIn(c, cmp.Or(source.User, "default")); err == nil {
		err = mirror.CheckVersion(c)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// logIn sends the password for sources, if this node has one.
func (mr *mirrors) logIn(c *admin.Conn, user string) error {
	if mr.passwordFile == "" {
		return nil
	}
	password, err := textfile.ReadSecret(mr.passwordFile)
	if err != nil {
		return err
	}
	_, err = c.Do("AUTH", user, password.Text)
	return err
}

// MILLRACE FEED lets a mirror of another cluster read this one; package streams has the replies.

func (mr *mirrors) feedID(_ context.Context, _ []string) resp.Value {
	if mr.members.dir.ClusterID() == "" {
		return operated(nil, errNoCluster)
	}
	return operated(mr.members.dir.ClusterID(), nil)
}

// feed returns HEADS, HEAD, ENTRIES, COUNTS, STATE or CLOSE. An empty cluster at the address of a source must not make a mirror delete its streams.
func (mr *mirrors) feed(kind string) runFunc {
	return func(ctx context.Context, argv []string) resp.Value {
		if argv[0] != mr.members.dir.ClusterID() {
			return resp.Err("ERR another cluster answers at this address")
		}
		if kind != "HEADS" && kind != "ENTRIES" && mr.members.level() < level.Three { // the leader may not know it
			return resp.Err(string(mirror.ErrUnserved))
		}
		if kind == "STATE" && mr.members.level() < level.MirrorsCarryState {
			return resp.Err(string(mirror.ErrUnserved))
		}
		v, err := mr.askFeed(ctx, kind, argv[1:])
		if err != nil && !v.IsErr() {
			return operated(nil, err)
		}
		return v
	}
}
