package vacuum

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/base/throttle"
	"millrace/node/internal/gather"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/members"
	"millrace/node/internal/purge"
	"millrace/node/internal/replicas"
	"millrace/node/internal/subcommand"
	"millrace/node/internal/tiering"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/resp"
	"millrace/router"
)

const (
	// defaultRate is the bytes that a node rewrites in a second, and maxRateMiB the greatest rate that a client can ask for.
	defaultRate = 32 << 20
	maxRateMiB  = 1 << 20
	// poll is the time between two looks at work that others have to finish.
	poll = 100 * time.Millisecond
	// awayAfter is the time after which a silent node fails a vacuum, and leaderlessAfter the same for a shard without a leader.
	awayAfter       = 10 * time.Second
	leaderlessAfter = 30 * time.Second
)

// Env has the parts of a node that a Service needs.
type Env struct {
	Log      *slog.Logger
	Members  *members.Roster
	Replicas *replicas.Set
	Caller   *leadercall.Caller
	Gatherer *gather.Gatherer
	RaftLog  *raftlog.DB
	State    *disk.DB
	DataDir  string
	Purge    func() purge.Env
	Tier     *tiering.Storage // nil without a bucket
	// ArchiveLag returns the lag of the archive, or zero without one, and whether the replicas keep their logs for it.
	ArchiveLag func() (lag time.Duration, awaited bool)
	// Every is the time between two vacuums that the node starts by itself; 0: never.
	Every time.Duration
}

// Service runs the vacuums of a node, and its share of those of other nodes.
type Service struct {
	Env
	cluster *task // a vacuum of all nodes
	own     *task // a vacuum of this node
	files   *task // this node's share of either

	clusterRate atomic.Int64 // bytes a second, which the last START has asked for
	rate        atomic.Int64 // of files
	throttle    *throttle.Throttle
	// cleanReplicas is Replicas.Opened as of the last run of files. A later replica may have got old records from its leader.
	cleanReplicas atomic.Uint64
}

// New returns a Service, which works while Run runs.
func New(env Env) *Service {
	id := env.Members.ID
	s := &Service{Env: env, cluster: newTask(id), own: newTask(id), files: newTask(id)}
	s.rate.Store(defaultRate)
	s.throttle = throttle.New(&s.rate)
	return s
}

// Run does the work that is asked for, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.cluster.serve(ctx, sweep{s, s.cluster, true}.run) })
	wg.Go(func() { s.own.serve(ctx, sweep{s, s.own, false}.run) })
	wg.Go(func() { s.files.serve(ctx, s.cleanFiles) })
	if s.Every > 0 {
		wg.Go(func() { s.schedule(ctx) })
	}
	wg.Wait()
	return nil
}

// Commands returns the subcommands of MILLRACE that s runs.
func (s *Service) Commands() subcommand.Table {
	return subcommand.Table{
		"vacuum start":  {Usage: "VACUUM START [MiB/s]", Summary: "Begin to force all deleted data off the disks of all nodes, and answer a ticket.", Max: 1, Run: s.start},
		"vacuum status": {Usage: "VACUUM STATUS ticket", Summary: "Show how far that vacuum is.", Min: 1, Max: 1, Run: s.status},
		"vacuum node":   {Usage: "VACUUM NODE", Summary: "Begin the same for this node alone, as BGREWRITEAOF does.", Run: s.startOwn},
	}
}

// The names of the parts.
const (
	statusPart = "vacuumstatus"
	filesPart  = "vacuumfiles"
)

// Parts returns the requests that s answers for a gather.Gatherer.
func (s *Service) Parts() subcommand.Table {
	return subcommand.Table{
		statusPart: {Min: 1, Max: 1, Run: s.statusPart},
		filesPart:  {Min: 2, Max: 2, Run: s.filesPart},
	}
}

// checkLevel returns an error unless all nodes know vacuums, and can purge.
func (s *Service) checkLevel() error {
	if s.Members.Dir.ClusterID() == "" || len(s.Members.Table().Shards()) == 0 {
		return members.ErrNoCluster
	}
	if s.Members.Level() >= level.Vacuum {
		return nil
	}
	var old []string
	for _, n := range s.Members.Table().Nodes() {
		if !n.Levels.Has(level.Vacuum) {
			old = append(old, fmt.Sprintf("node %.8s has version %s; ", n.ID, n.Release))
		}
	}
	return fmt.Errorf("a vacuum needs feature level %d: %supgrade all nodes, and run millrace cluster upgrade finalize", level.Vacuum, strings.Join(old, ""))
}

// MILLRACE VACUUM START [MiB a second]
func (s *Service) start(ctx context.Context, argv []string) resp.Value {
	rate := int64(defaultRate)
	if len(argv) > 0 {
		mib, err := strconv.ParseInt(argv[0], 10, 64)
		if err != nil || mib < 1 || mib > maxRateMiB {
			return subcommand.NotInteger(argv[0])
		}
		rate = mib << 20
	}
	if err := s.checkLevel(); err != nil {
		return subcommand.Reply(nil, err)
	}
	s.clusterRate.Store(rate)
	return s.statusPart(ctx, []string{s.cluster.request()})
}

// MILLRACE VACUUM STATUS ticket
func (s *Service) status(ctx context.Context, argv []string) resp.Value {
	if s.Members.Table().Map().Node(nodeOf(argv[0])) == nil {
		return resp.Err("ERR no node of this cluster has made the ticket " + subcommand.QuoteWord(argv[0]))
	}
	return s.Gatherer.AskOne(ctx, nodeOf(argv[0]), statusPart, argv[0])
}

func (s *Service) statusPart(_ context.Context, argv []string) resp.Value {
	v, known := s.cluster.status(argv[0])
	if !known {
		return resp.Err(fmt.Sprintf("ERR node %.8s does not know this vacuum, and may have restarted: start another one", s.Members.ID))
	}
	return subcommand.Reply(v, nil)
}

// MILLRACE VACUUM NODE, which has the replies of Redis's BGREWRITEAOF.
func (s *Service) startOwn(context.Context, []string) resp.Value {
	if err := s.checkLevel(); err != nil {
		return subcommand.Reply(nil, err)
	}
	if s.own.request(); s.own.activity().queued {
		return resp.Simple("Background append only file rewriting scheduled")
	}
	return resp.Simple("Background append only file rewriting started")
}

// filesPart takes a ticket and a rate, and answers how far this node is with its files. It begins anew, with another ticket,
// if it does not know that one, or has opened a replica since. The rate 0 changes nothing.
func (s *Service) filesPart(_ context.Context, argv []string) resp.Value {
	if rate, err := strconv.ParseInt(argv[1], 10, 64); err == nil && rate > 0 {
		s.rate.Store(rate)
	}
	v, known := s.files.status(argv[0])
	outdated := v.State == admin.VacuumDone && s.Replicas.Opened() != s.cleanReplicas.Load()
	if !known || outdated {
		v, _ = s.files.status(s.files.request())
	}
	return subcommand.Reply(v, nil)
}

// Info returns the fields of INFO persistence in which Redis describes its rewrites.
func (s *Service) Info() []router.InfoField {
	files := s.files.activity()
	busy, queued, current, last := 0, 0, int64(-1), outcome{}
	for _, a := range []activity{files, s.own.activity(), s.cluster.activity()} {
		if a.busy {
			busy = 1
		}
		if a.queued {
			queued = 1
		}
		if !a.since.IsZero() {
			current = max(current, int64(time.Since(a.since).Seconds()))
		}
		if a.last.at.After(last.at) {
			last = a.last
		}
	}
	status, took := "ok", int64(-1)
	if last.err != nil {
		status = "err"
	}
	if !last.at.IsZero() {
		took = int64(last.took.Seconds())
	}
	return []router.InfoField{
		{Name: "aof_rewrite_in_progress", Value: fmt.Sprint(busy)}, {Name: "aof_rewrite_scheduled", Value: fmt.Sprint(queued)},
		{Name: "aof_current_rewrite_time_sec", Value: fmt.Sprint(current)}, {Name: "aof_last_rewrite_time_sec", Value: fmt.Sprint(took)},
		{Name: "aof_last_bgrewrite_status", Value: status}, {Name: "aof_rewrites", Value: fmt.Sprint(files.runs)},
	}
}
