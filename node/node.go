package node

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"millrace/call"
	"millrace/internal/account"
	"millrace/internal/datadir"
	"millrace/internal/repeat"
	"millrace/mirror"
	"millrace/node/census"
	"millrace/node/gossip"
	"millrace/node/history"
	"millrace/node/peer"
	"millrace/node/tracing"
	"millrace/placement"
	"millrace/raftlog/disk"
	"millrace/resp"
	"millrace/router"
	"millrace/shard"
	"millrace/stream"
)

// Node is one Millrace process. Open makes it, and Run runs it until it stops.
type Node struct {
	cfg Config
	log *slog.Logger
	dir *datadir.Dir

	clock      clock
	id         string     // this node's ID; it never changes after Open
	announcing sync.Mutex // held by announce

	files     descriptors
	account   *account.Account // of the memory for clients
	queued    *account.Account // of the memory of calls and replies for other nodes
	largeRate atomic.Int64     // Config.LargeRate, until CONFIG SET changes it
	large     *shard.LargeReads
	fs        vfs.FS // the file system of the databases and of staged snapshots
	space     *space
	disks     *disks
	clients   net.Listener // for clients without TLS; nil if there are none. The router owns it once router is set
	// tlsClients is the same for clients with TLS.
	tlsClients net.Listener
	peers      *peer.Peers
	gossip     *gossip.Gossip
	router     *router.Router
	http       *httpServer // nil if HTTPAddr is empty
	certs      certificates
	secrets    secrets
	metrics    *prometheus.Registry

	stages  *stageMetrics
	census  *census.Census
	series  map[string]*history.Series // by name; the map never changes
	logged  history.Events
	backups backupViews
	archive archiveReport
	puller  *mirror.Puller
	gathers chan struct{}   // holds a value for each gather that runs
	tracer  *tracing.Tracer // nil: nothing is traced

	replicas *replicas
	delivery *delivery
	maps     *placement.Holder
	routed   atomic.Pointer[topology] // the last result of topology, which each command asks for
	leaders  *placement.Leaders
	meta     *metaGroup
	hosting  *hosting
	caller   *leaderCaller
	addrs    Addresses

	lowest   atomic.Value           // string: the node that should create a cluster, as seen from here; see placement.Greeting
	waitsFor atomic.Pointer[string] // why this node is in no cluster yet; nil at first
	draining atomic.Bool
	catchUp  catchUp
	stopping chan struct{} // closed when a client has sent SHUTDOWN
	lookups  stream.Lookups
	events   stream.Events
	changes  atomic.Uint64 // commands that this node's shards have applied, and that changed something
	expired  atomic.Int64  // expired names that this node's shards have removed
	failed   chan error    // the first error that ends Run; room for one
	started  time.Time
}

// Open opens the listeners and the disks, and starts this node's replicas. If it fails,
// it closes everything again, and has at most filled a directory that was empty.
func Open(cfg Config) (_ *Node, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n := newNode(cfg)
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
		}
	}()
	for _, step := range []func() error{
		n.openDir,
		n.openCertificates,
		n.startTracer,
		n.listen, // before the disks, so that a port in use is found before anything is written
		n.advertise,
		n.checkOriginal,
		n.openStorage,
		n.startGossip,
		n.startReplicas,
		n.startRouter,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	if err := n.addrs.save(cfg.DataDir); err != nil {
		return nil, err
	}
	return n, nil
}

// newNode returns a Node with nothing open.
func newNode(cfg Config) *Node {
	n := &Node{
		cfg: cfg, log: cfg.Logger, account: account.New(cfg.MemoryBytes / clientShare), queued: account.New(cfg.MemoryBytes / peerShare), metrics: prometheus.NewRegistry(), replicas: newReplicas(),
		maps: placement.NewHolder(), leaders: placement.NewLeaders(),
		failed: make(chan error, 1), stopping: make(chan struct{}), started: time.Now(),
		stages: newStageMetrics(), series: newSeries(), gathers: make(chan struct{}, maxGathers),
	}
	n.census, n.puller, n.backups.sets = n.newCensus(), n.newPuller(), make(map[string]*viewSet)
	if cfg.RequirePass != "" && len(cfg.Secret) == 0 {
		n.cfg.Secret = []byte(datadir.RandomID())
	}
	n.secrets.mark.Store(markOf(n.cfg.Secret, n.cfg.SecondSecret))
	n.secrets.useForSessions(n.cfg.Secret)
	n.largeRate.Store(cfg.LargeRate)
	n.large = shard.NewLargeReads(n.account, n.queued, &n.largeRate)
	if n.log == nil {
		n.log = slog.New(slog.DiscardHandler)
	}
	n.log = slog.New(slog.NewMultiHandler(n.log.Handler(), repeat.NewHandler(n.logged.Handler())))
	return n
}

// openDir locks the data directory, and reads or creates this node's identity.
func (n *Node) openDir() (err error) {
	if n.dir, err = datadir.Open(n.cfg.DataDir); err != nil {
		return err
	}
	n.id = n.dir.Identity().NodeID
	n.log = n.log.With("node", n.id[:8])
	n.lowest.Store(n.id)
	return nil
}

// startTracer prepares traces, if there is a collector for them.
func (n *Node) startTracer() (err error) {
	if n.cfg.Tracing.Endpoint != "" {
		n.tracer, err = tracing.New(n.cfg.Tracing, n.id, n.log)
		n.replicas.tracer = n.tracer
	}
	return err
}

// listen opens the listeners for clients, peers and HTTP, and checks that gossip's address
// is free. Gossip itself starts once the disks are open, so that a node is not announced
// before it can answer.
func (n *Node) listen() (err error) {
	limit, err := descriptorLimit()
	if err != nil {
		return err
	}
	if n.files, err = divideDescriptors(limit); err != nil {
		return err
	}
	if err := n.listenClients(); err != nil {
		return err
	}
	between, err := n.certs.betweenNodes(n.cfg.PeerTLS)
	if err != nil {
		return err
	}
	n.peers, err = peer.Listen(peer.Config{
		TLS:    between,
		NodeID: n.id, ClusterID: n.dir.ClusterID, Secret: n.cfg.Secret, SecondSecret: n.cfg.SecondSecret, ListenAddr: n.cfg.PeerAddr,
		Resolve: n.resolve, Handler: peerHandler{n.replicas, n}, Logger: n.log,
		Stalled: func() bool { return n.disks != nil && n.disks.stalled() },
		Account: n.queued, Clock: n.clock.nowMS,
		Limits: peer.Limits{Handshakes: n.files.handshakes},
	})
	if err != nil {
		return fmt.Errorf("peer-addr: %w", err)
	}
	n.delivery = &delivery{self: n.id, local: n.replicas, peers: n.peers}
	n.caller = newLeaderCaller(n.delivery, routerLeaders{n.leaders}, n.nodesToAsk)
	if n.cfg.HTTPAddr != "" {
		if n.http, err = listenHTTP(n.cfg, n.files.http, n, n.metrics); err != nil {
			return fmt.Errorf("http-addr: %w", err)
		}
		n.http.ln = n.certs.listenHTTP(n.http.ln, n.cfg.HTTPTLS)
	}
	if err := checkFree(n.cfg.GossipAddr); err != nil {
		return fmt.Errorf("gossip-addr: %w", err)
	}
	return nil
}

// listenClients opens the listeners for clients.
func (n *Node) listenClients() (err error) {
	if n.cfg.ClientAddr != "" {
		if n.clients, err = net.Listen("tcp", n.cfg.ClientAddr); err != nil {
			return fmt.Errorf("client-addr: %w", err)
		}
	}
	if n.cfg.ClientTLSAddr != "" {
		ln, err := net.Listen("tcp", n.cfg.ClientTLSAddr)
		if err != nil {
			return fmt.Errorf("tls-port: %w", err)
		}
		n.tlsClients = n.certs.listenClients(ln, n.cfg.ClientTLS)
	}
	return nil
}

// checkFree returns an error if gossip could not listen on addr, over both TCP and UDP.
func checkFree(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	defer l.Close()
	p, err := net.ListenPacket("udp", addr)
	if err != nil {
		return err
	}
	return p.Close()
}

// openStorage opens the databases, and checks that they are complete.
func (n *Node) openStorage() (err error) {
	dir := n.cfg.DataDir
	if n.fs, err = openFS(dir); err != nil {
		return err
	}
	n.space = &space{fs: n.fs, dir: dir}
	n.replicas.space, n.replicas.level = n.space, n.level
	if _, err := n.space.check(time.Now()); err != nil { // before replicas take anything
		return err
	}
	if n.disks, err = openDisks(n.fs, dir, diskBudget{n.cfg.MemoryBytes, n.files.tables}, n.log, n.fatal, n.space.diskFull); err != nil {
		if ExitCode(err) == disk.Full.ExitCode() {
			err = fmt.Errorf("%w; %s", err, n.spaceHint())
		}
		return err
	}
	n.layBallast()
	id := n.dir.Identity()
	if err := n.disks.checkComplete(dir, id); err != nil || id.ClusterID == "" {
		return err
	}
	return n.disks.raise(id.Format) // a crash may have come between the identity file and the databases
}

// startReplicas finishes interrupted removals, and then opens the replica of the meta
// group. The map in the meta group lists the other replicas of this node; hosting.run
// opens those.
func (n *Node) startReplicas() error {
	n.hosting = newHosting(n)
	if err := n.hosting.finishRetiring(); err != nil {
		return err
	}
	return openMeta(n)
}

// startRouter makes the router, which takes over the listener for clients.
func (n *Node) startRouter() (err error) {
	rc := router.Config{
		NodeID: n.id, Listener: n.clients, TLSListener: n.tlsClients, Backend: n.delivery, Topology: n.topology, Leaders: routerLeaders{n.leaders},
		Users: clusterUsers{n}, RequirePass: n.cfg.RequirePass, Version: Version, Info: n.info, ResetStats: n.resetStats, Progress: n.progress, CatchUp: n.applyAcknowledged, Shutdown: n.shutdown(), Operate: n.operate, DiskUsed: n.space.fullest.Load,
		DataDir: n.cfg.DataDir, KeyspaceScope: n.cfg.KeyspaceScope, EnableFlush: n.cfg.EnableFlush, Logger: n.log, LogLevel: n.cfg.LogLevel, Account: n.account, LargeRate: &n.largeRate, Level: n.level,
		Limits: router.Limits{
			MaxConnections: n.files.clients, Connections: n.clientsAtOnce(),
			OutputHardBytes: int(min(64<<20, n.account.Limit())), Input: n.inputLimits(),
		},
	}
	if n.cfg.Audit != nil {
		rc.Audit = n.cfg.Audit.With("node", n.id[:8])
	}
	if n.tracer != nil {
		rc.Trace = n.tracer.Begin
	}
	n.warnShortPassword()
	if n.cfg.EnableDebug {
		n.log.Warn("enable-debug is set: clients can disturb this node with DEBUG")
		rc.Debug = n.debug
	}
	if n.router, err = router.New(rc); err != nil {
		return err
	}
	if n.cfg.HTTPAddr != "" {
		n.registerMetrics()
		n.mountConsole()
	}
	return nil
}

// idleClientBytes is about the memory of a client that does nothing, with its sockets in the
// kernel.
const idleClientBytes = 32 << 10

// clientsAtOnce returns how many clients may be connected unless CONFIG SET maxclients says
// otherwise: 10,000, or fewer if there are fewer files, or if idle clients alone would fill the
// memory budget. With 64 MiB they are 2,048.
func (n *Node) clientsAtOnce() int {
	return int(min(10_000, int64(n.files.clients), n.cfg.MemoryBytes/idleClientBytes))
}

// inputLimits returns the limits of one command: the defaults, or less if a command would fill the
// account for clients. With 128 MiB a word has at most 8 MiB, twice as much as a command may have.
func (n *Node) inputLimits() resp.Limits {
	word := int(min(int64(resp.DefaultLimits.MaxBulk), max(n.account.Limit()/4, call.MaxBytes)))
	return resp.Limits{MaxBulk: word, MaxCommand: word + 2<<20}
}

// close closes everything that is open, in the reverse order of Open.
func (n *Node) close() error {
	var errs []error
	if n.router != nil {
		errs = append(errs, n.router.Close())
	} else {
		for _, l := range []net.Listener{n.clients, n.tlsClients} {
			if l != nil {
				l.Close()
			}
		}
	}
	if n.http != nil {
		n.http.ln.Close()
	}
	n.backups.closeIf(func(string, *viewSet) bool { return true })
	if n.caller != nil {
		n.caller.calls.Close()
	}
	errs = append(errs, n.replicas.close())
	if n.gossip != nil {
		// An error means that some node has not heard the goodbye. It will notice by itself.
		_ = n.gossip.Leave(leaveTimeout)
		errs = append(errs, n.gossip.Close())
	}
	if n.peers != nil {
		n.peers.Close()
	}
	if n.disks != nil {
		errs = append(errs, n.disks.close())
	}
	n.tracer.Close()
	if n.dir != nil {
		n.dir.Close()
	}
	return errors.Join(errs...)
}
