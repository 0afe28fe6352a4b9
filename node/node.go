package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"millrace/admin"
	"millrace/internal/base/repeat"
	"millrace/internal/base/wake"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/node/datadir"
	"millrace/node/internal/delivery"
	"millrace/node/internal/fitness"
	"millrace/node/internal/founding"
	"millrace/node/internal/gate"
	"millrace/node/internal/gather"
	"millrace/node/internal/gossip"
	"millrace/node/internal/history"
	"millrace/node/internal/httpserver"
	"millrace/node/internal/leadercall"
	"millrace/node/internal/leaderships"
	"millrace/node/internal/logwitness"
	"millrace/node/internal/members"
	"millrace/node/internal/password"
	"millrace/node/internal/peer"
	"millrace/node/internal/replicas"
	"millrace/node/internal/shardclient"
	"millrace/node/internal/space"
	"millrace/node/internal/tiering"
	"millrace/node/internal/tracing"
	"millrace/node/placement"
	"millrace/node/tier"
	"millrace/raftlog/disk"
	"millrace/resp"
	"millrace/router"
	"millrace/router/sentinel"
	"millrace/shard"
)

// Node is one Millrace process. Open makes it, and Run runs it until it stops.
//
// A Node only opens, connects and closes its parts. No part sees the Node: each gets the parts that it needs.
type Node struct {
	cfg    Config
	log    *slog.Logger
	logged history.Events  // the log lines that MILLRACE EVENTS shows
	tracer *tracing.Tracer // nil: nothing is traced
	clock  clock
	limits *limits

	dir   *datadir.Dir
	space *space.Disk
	disks *disks
	logs  *logwitness.Party

	certs     certificates
	listeners listeners
	peers     *peer.Peers
	members   *members.Roster
	gate      *gate.Gate
	fitness   *fitness.Watch
	sentinels sentinels

	replicas    *replicas.Set
	shards      *shardclient.Client
	gatherer    *gather.Gatherer
	hosting     *hosting
	meta        *metaGroup
	leaderships *leaderships.Keeper
	tier        *tiering.Storage // nil without a bucket

	router   *router.Router
	services *services
	http     *httpserver.Server // nil if HTTPAddr is empty

	stopping chan struct{} // closed when a client has sent SHUTDOWN
	failed   chan error    // the first error that ends Run; room for one
}

// Open opens the listeners and the disks, and starts this node's replicas. If it fails,
// it closes everything again, and has at most filled a directory that was empty.
func Open(cfg Config) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	dir, err := datadir.Open(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	n := newNode(cfg, dir)
	for _, step := range []func() error{
		func() error { return n.certs.open(&n.cfg, n.log) },
		func() error {
			return n.replicas.Founding.Load(founding.Settings{DataDir: cfg.DataDir, PeerAddr: cfg.PeerAddr, Join: cfg.Join})
		},
		n.startTracer,
		n.listen, // before the disks, so that a port in use is found before anything is written
		n.advertise,
		n.checkOriginal,
		n.openBucket,
		n.openStorage,
		n.openClaimant,
		func() error { return n.logs.Start(cfg.DataDir, n.disks.log, n.disks.lost, n.log) },
		n.startGossip,
		n.startReplicas,
		n.startRouter,
		func() error { return n.Addresses().save(cfg.DataDir) },
	} {
		if err := step(); err != nil {
			return nil, errors.Join(err, n.close())
		}
	}
	return n, nil
}

// newNode returns a Node that has opened nothing but its directory.
func newNode(cfg Config, dir *datadir.Dir) *Node {
	if cfg.RequirePass != "" && len(cfg.Secret) == 0 {
		cfg.Secret = []byte(datadir.RandomID())
	}
	n := &Node{cfg: cfg, dir: dir, limits: newLimits(&cfg), failed: make(chan error, 1), stopping: make(chan struct{})}
	id, log := dir.Identity().NodeID, cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	n.log = slog.New(slog.NewMultiHandler(log.Handler(), repeat.NewHandler(n.logged.Handler()))).With("node", id[:8])
	n.space = &space.Disk{Dir: cfg.DataDir, Log: n.log}
	if dir.ClusterID() != "" {
		n.space.Ledger.Restarted()
	}
	n.members = members.New(dir, n.space, n.log)
	n.members.SecretsMark.Store(markOf(cfg.Secret, cfg.SecondSecret))
	n.fitness = fitness.NewWatch(n.log, n.members, func() bool { return n.disks != nil && n.disks.stalled() }, n.flushFailure)
	n.replicas = replicas.New(n.members, n.space)
	n.space.LogsHeld = n.replicas.LogsHeld
	n.logs = &logwitness.Party{Members: n.members, Replicas: n.replicas}
	n.gate = gate.New(n.members, n.replicas, n.logs, cfg.DeadAfter, n.log)
	n.shards = &shardclient.Client{Log: n.log, Members: n.members, Replicas: n.replicas, Leaders: placement.NewLeaders()}
	return n
}

// startTracer prepares traces, if there is a collector for them.
func (n *Node) startTracer() (err error) {
	if n.cfg.Tracing.Endpoint != "" {
		n.tracer, err = tracing.New(n.cfg.Tracing, n.members.ID, n.log)
		n.replicas.Tracer = n.tracer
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
	if n.limits.files, err = divideDescriptors(limit); err != nil {
		return err
	}
	if err := n.listeners.open(&n.cfg, &n.certs); err != nil {
		return err
	}
	between, err := n.certs.betweenNodes(n.cfg.PeerTLS)
	if err != nil {
		return err
	}
	n.peers, err = peer.Listen(peer.Config{
		TLS:    between,
		NodeID: n.members.ID, ClusterID: n.dir.ClusterID, Secret: n.cfg.Secret, SecondSecret: n.cfg.SecondSecret, ListenAddr: n.cfg.PeerAddr,
		Resolve: n.members.Resolve, Handler: peerHandler{n.replicas, n.members, n.cfg.BootstrapExpect, n.fitness}, Stalled: n.fitness.Stalled, Logger: n.log,
		Account: n.limits.queued, Clock: n.clock.nowMS, Witness: n.logs, Gate: n.gate,
		Watcher: failover{n.shards, n.fitness},
		Limits: peer.Limits{
			Handshakes: n.limits.files.handshakes,
			// A follower must find its leader lost before Raft's timer makes it a candidate.
			Silence: n.cfg.leaderTimeout() * 9 / 10, PingMisses: int(3 + n.cfg.leaderTimeout()/time.Second),
		},
	})
	if err != nil {
		return fmt.Errorf("peer-addr: %w", err)
	}
	n.members.Peers = n.peers
	n.shards.Delivery = delivery.New(n.members.ID, n.replicas, n.peers, n.fitness.TakesFrom)
	n.shards.Caller = leadercall.New(n.shards.Delivery, leadercall.Leaders{Leaders: n.shards.Leaders}, n.shards.NodesToAsk)
	n.gatherer = gather.New(n.members, n.shards.Caller)
	if err := checkFree(n.cfg.GossipAddr); err != nil {
		return fmt.Errorf("gossip-addr: %w", err)
	}
	return nil
}

// listeners are the listeners for clients and for HTTP. Each is nil if it has no address.
type listeners struct {
	clients, tlsClients, sentinel, http net.Listener
}

// open opens the listeners that cfg has addresses for.
func (l *listeners) open(cfg *Config, certs *certificates) (err error) {
	if cfg.ClientAddr != "" {
		if l.clients, err = net.Listen("tcp", cfg.ClientAddr); err != nil {
			return fmt.Errorf("client-addr: %w", err)
		}
	}
	if cfg.ClientTLSAddr != "" {
		ln, err := net.Listen("tcp", cfg.ClientTLSAddr)
		if err != nil {
			return fmt.Errorf("tls-port: %w", err)
		}
		l.tlsClients = certs.listenClients(ln, cfg.ClientTLS, false)
	}
	if cfg.SentinelAddr != "" {
		if l.sentinel, err = net.Listen("tcp", cfg.SentinelAddr); err != nil {
			return fmt.Errorf("sentinel-addr: %w", err)
		}
		if l.tlsClients != nil {
			l.sentinel = certs.listenClients(l.sentinel, cfg.ClientTLS, l.clients != nil)
		}
	}
	if cfg.HTTPAddr != "" {
		ln, err := net.Listen("tcp", cfg.HTTPAddr)
		if err != nil {
			return fmt.Errorf("http-addr: %w", err)
		}
		l.http = certs.listenHTTP(ln, cfg.HTTPTLS)
	}
	return nil
}

// close closes the listeners. Their servers may have done so already.
func (l *listeners) close() {
	for _, ln := range []net.Listener{l.clients, l.tlsClients, l.sentinel, l.http} {
		if ln != nil {
			ln.Close()
		}
	}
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

// openStorage checks the databases without changing them, and then opens them.
func (n *Node) openStorage() (err error) {
	dir := n.cfg.DataDir
	if !n.cfg.Embedded {
		debug.SetMemoryLimit(n.cfg.MemoryBytes)
	}
	if n.space.FS, err = openFS(dir); err != nil {
		return err
	}
	if _, err := n.space.Check(time.Now()); err != nil { // before replicas take anything
		return err
	}
	id := n.dir.Identity()
	checked, err := checkDirectory(n.space.FS, dir, id, n.fatal)
	if err == nil {
		n.disks, err = openDisks(n.space.FS, dir, diskBudget{n.cfg.MemoryBytes, n.limits.files.tables}, n.log, n.fatal, n.space.DiskFull)
	}
	if err != nil {
		if ExitCode(err) == disk.Full.ExitCode() {
			err = fmt.Errorf("%w; %s", err, n.space.Hint())
		}
		return err
	}
	if cacheOutsideHeap && !n.cfg.Embedded {
		debug.SetMemoryLimit(n.cfg.MemoryBytes - n.disks.cache.MaxSize()) // the cache's size includes the memtables
	}
	n.space.Flusher, n.space.BallastBytes = n.disks.state.Flusher, n.cfg.BallastBytes
	n.space.LayBallast(n.cfg.BallastBytes)
	if err := checked.handOver(n.disks); err != nil || id.ClusterID == "" {
		return err
	}
	return n.disks.raise(id.Format) // a crash may have come between the identity file and the databases
}

// openBucket opens tiered storage, if it is configured.
func (n *Node) openBucket() error {
	if n.cfg.Tier == "" {
		return os.RemoveAll(filepath.Join(n.cfg.DataDir, datadir.TierCacheDir)) // of an earlier start with a bucket
	}
	bucket, err := tier.Open(n.cfg.Tier, n.cfg.TierIdentityFile)
	if err != nil {
		return badSetting("tier", "%v", err)
	}
	n.tier, err = tiering.Open(tiering.Env{Bucket: bucket, DataDir: n.cfg.DataDir, CacheBytes: n.cfg.TierCacheBytes, Shards: n.shards, Short: n.space.ShortFor, Log: n.log})
	if err != nil {
		return err
	}
	n.space.Brake = n.tier.Keeper.Brake
	return nil
}

// openClaimant gives a node with a bucket its part in the claim on it.
func (n *Node) openClaimant() error {
	if n.tier == nil {
		return nil
	}
	return n.tier.OpenClaimant(func(ctx context.Context) bool { return n.services.tier.Vouched(ctx) })
}

// startGossip makes this node known to the others.
func (n *Node) startGossip() error {
	var key, second []byte
	if len(n.cfg.Secret) > 0 {
		key, second = gossipKeys(n.cfg.Secret, n.cfg.SecondSecret)
	}
	// Gossip must know the members' addresses from its first packet on. startReplicas reports a map that cannot be read.
	if stored, err := placement.ReadMap(pebblekv.Reader{R: n.disks.state.DB}); err == nil {
		n.gate.Learn(stored)
	}
	g, err := gossip.Start(gossip.Config{
		NodeID: n.members.ID, BindAddr: n.cfg.GossipAddr, Advertise: n.cfg.Advertise, Label: "millrace",
		SecretKey: key, SecondKey: second, Seeds: n.cfg.Join, PeersFile: filepath.Join(n.cfg.DataDir, logwitness.PeersFile),
		Meta: n.members.GossipMeta(), Logger: n.log, MaxStreams: n.limits.files.gossip, Expected: n.members.GossipAddrs, Admit: n.gate.AdmitsGossip,
	})
	if errors.Is(err, gossip.ErrHost) {
		return fmt.Errorf("advertise: %w; set --advertise to a name that this machine can resolve, or to an IP address of it", err)
	}
	if err != nil {
		return fmt.Errorf("gossip-addr: %w", err)
	}
	n.members.Gossip = g
	n.space.JoinCluster(space.Cluster{Self: n.members.ID, Table: n.members.Table, Gossip: g, Announce: n.members.Announce})
	n.members.Addrs.Gossip = g.LocalAddr()
	return nil
}

// startReplicas finishes interrupted removals, and then opens the replica of the meta
// group. The map in the meta group lists the other replicas of this node; hosting.run
// opens those.
func (n *Node) startReplicas() error {
	ms, shards, state := n.members, n.shards, n.disks.state.DB
	machine := placement.NewMachine(func(read func(kv.Reader) error) error { return read(pebblekv.Reader{R: state}) })
	n.hosting = &hosting{
		id: ms.ID, dir: n.cfg.DataDir, log: n.log, machine: machine, members: ms, replicas: n.replicas, disks: n.disks, space: n.space,
		peers: n.peers, common: n.shardConfig(), status: shards.ShardStatus, learn: n.learn, shardFailed: n.shardFailed,
		limits: n.limits, changed: wake.NewSignal(), met: make(map[string]bool),
	}
	n.meta = &metaGroup{
		id: ms.ID, cfg: &n.cfg, log: n.log, machine: machine, members: ms, gate: n.gate, replicas: n.replicas, disks: n.disks, hosting: n.hosting,
		caller: shards.Caller, upgrades: &upgrades{machine, ms, shards}, wake: wake.NewSignal(),
		passwords: password.LoadHistory(n.cfg.DataDir, n.dir.ClusterID() != "", password.Sums(n.cfg.RequirePass, n.cfg.SecondPass)),
	}
	n.meta.controller = placement.NewController(world{shards, n.meta}, n.log)
	n.meta.controller.DeadAfter = n.cfg.DeadAfter
	n.leaderships = &leaderships.Keeper{Log: n.log, Members: ms, Replicas: n.replicas, Leaders: shards.Leaders, Caller: shards.Caller, Delivery: shards.Delivery, Fitness: n.fitness}
	if err := n.hosting.finishRetiring(); err != nil {
		return err
	}
	return n.meta.start()
}

const (
	// productionDigestEvery is the DigestEvery of shards, the same on all nodes. At 1,000 records a second, a
	// part of the state is digested each quarter of a minute, or less often if it is large.
	productionDigestEvery = 1 << 14
	// productionDigestBytes is the size of these parts.
	productionDigestBytes = 256 << 20
)

// shardConfig returns the configuration that all replicas of this node have in common.
func (n *Node) shardConfig() shard.Config {
	counts := &n.replicas.Counts
	c := shard.Config{
		NodeID: n.members.ID, StagingDir: filepath.Join(n.cfg.DataDir, datadir.StagingDir), SnapshotSlots: make(chan struct{}, shard.SendsDefault),
		Prober: n.shards.Delivery, LargeReads: n.limits.large, Clock: n.clock.nowMS, ClockOf: n.peers.Clock, Level: n.members.Level,
		Limits: shard.Limits{
			LogRecords: uint64(n.cfg.LogRecords), TrailingRecords: uint64(n.cfg.LogRecords / 4),
			QueueBytes: int(min(max(n.cfg.MemoryBytes/writeQueueShare, minWriteQueue), maxWriteQueue)),
		},
		Witness: n.logs.Witness, AskLog: n.peers.LogView, Started: time.Now(),
		Timing: shard.Timing{Heartbeat: n.cfg.leaderTimeout()}, Lost: n.peers.Lost,
		Tight: n.space.LogsMustShrink, Scarce: n.space.NearlyFull, CopyRoom: shard.NewCopyRoom(n.space.ForCopies),
		OnDue:  func(names int64) { counts.Expired.Add(names) },
		Logger: n.log, Metrics: counts.Stages, DigestEvery: productionDigestEvery, DigestBytes: productionDigestBytes,
		ArchiveLag: func() (time.Duration, bool) { return n.services.backups.ArchiveLag() }, // the services are made after the replicas
	}
	if n.tier != nil {
		c.Cold = n.tier.Reader
	}
	if n.cfg.EnableDebug {
		c.DigestEvery, c.DigestBytes = digestEvery, 0
	}
	return c
}

// learn records which node leads a shard, as one of this node's replicas has seen it. An
// empty leader means that the leader of term is lost.
func (n *Node) learn(id uint32, leader string, term uint64) {
	if leader == "" {
		n.shards.Leaders.Forget(id, term)
	} else {
		n.shards.Leaders.Learn(id, leader, term)
	}
	if id == placement.MetaShard {
		n.meta.notify()
	}
}

// shardFailed handles an error after which a replica cannot go on. A disk failure ends the
// process at once; any other error ends Run.
func (n *Node) shardFailed(id uint32, err error) {
	err = fmt.Errorf("shard %d: %w", id, err)
	if e, ok := errors.AsType[*datadir.DiskError](datadir.Classify(err)); ok {
		n.fatal(e.Class, err)
	}
	n.fail(err)
}

// startRouter makes the router, which takes over the listeners for clients, and the parts that need it.
func (n *Node) startRouter() (err error) {
	info := &infoSource{n.members, n.replicas, n.shards, n.cfg.MemoryBytes, func() []router.InfoField { return n.services.vacuum.Info() }}
	names, _ := sentinel.ParseNames(n.cfg.SentinelNames, n.cfg.DefaultDB) // Open has checked them
	n.sentinels.directory = sentinel.New(names, &n.sentinels)
	others := otherRouters{n.members, n.gatherer}
	rc := router.Config{
		NodeID: n.members.ID, Listener: n.listeners.clients, TLSListener: n.listeners.tlsClients, Backend: n.shards.Delivery, Topology: n.members.Topology, Leaders: leadercall.Leaders{Leaders: n.shards.Leaders},
		Users: clusterUsers{n.members.Maps, n.shards.Caller}, RequirePass: n.cfg.RequirePass, SecondPass: n.cfg.SecondPass, Version: Version, Info: info.fields, ResetStats: info.resetStats,
		Progress: n.shards.Progress, CatchUp: n.shards.ApplyAcknowledged, Probe: n.shards.Delivery.Probe, Shutdown: n.shutdown(), DiskUsed: n.space.FullestPercent,
		DataDir: n.cfg.DataDir, KeyspaceScope: n.cfg.KeyspaceScope, DefaultDB: n.cfg.DefaultDB, EnableFlush: n.cfg.EnableFlush, Logger: n.log, LogLevel: n.cfg.LogLevel, Account: n.limits.account, LargeRate: &n.limits.largeRate, Level: n.members.Level,
		Tiered: n.tier != nil, Sentinel: n.sentinels.directory, SentinelListener: n.listeners.sentinel,
		PendingPass: n.meta.passwords.IsPending,
		PassDiffers: func(ctx context.Context) bool { return n.services.passwordFiles.Differs(ctx) },
		FlushDB:     func() bool { return n.members.Table().Map().Settings.FlushDB },
		Operate: func(ctx context.Context, argv [][]byte) resp.Value {
			return n.services.commands.Run(ctx, "MILLRACE", argv)
		},
		PubSubParts: others.pubsubParts, ClientListParts: others.clientListParts, ReviewOthers: others.reviewOthers,
		ClientIDBase: clientIDBase(),
		Limits: router.Limits{
			MaxConnections: n.limits.files.clients, Connections: n.limits.clientsAtOnce(),
			OutputHardBytes: int(min(64<<20, n.limits.account.Limit())),
		},
	}
	if n.cfg.Audit != nil {
		rc.Audit = n.cfg.Audit.With("node", n.members.ID[:8])
	}
	if n.tracer != nil {
		rc.Trace = n.tracer.Begin
	}
	n.cfg.warnShortPassword(n.log)
	if n.cfg.EnableDebug {
		n.log.Warn("enable-debug is set: clients can disturb this node with DEBUG")
		commands := (&debugger{n.log, n.replicas, n.shards, &n.clock, n.space.FS}).commands()
		rc.Debug = func(ctx context.Context, argv [][]byte) resp.Value { return commands.Run(ctx, "DEBUG", argv) }
	}
	if n.router, err = router.New(rc); err != nil {
		return err
	}
	n.services = n.newServices()
	if n.cfg.HTTPAddr != "" {
		n.http = n.newHTTP()
	}
	return nil
}

// close closes everything that is open, in the reverse order of Open.
func (n *Node) close() error {
	var errs []error
	if n.router != nil {
		errs = append(errs, n.router.Close())
	}
	n.listeners.close()
	if n.services != nil {
		n.services.backups.CloseViews()
	}
	if n.shards.Caller != nil {
		n.shards.Caller.Calls.Close()
	}
	errs = append(errs, n.replicas.Close())
	if n.tier != nil {
		n.tier.Reader.Close()
	}
	if n.members.Gossip != nil {
		// An error means that some node has not heard the goodbye. It will notice by itself.
		_ = n.members.Gossip.Leave(leaveTimeout)
		errs = append(errs, n.members.Gossip.Close())
	}
	if n.peers != nil {
		n.peers.Close()
	}
	if n.disks != nil {
		err := n.disks.close()
		if errs = append(errs, err); err == nil && n.logs.Witness != nil {
			n.logs.Stop()
		}
	}
	n.tracer.Close()
	n.dir.Close()
	return errors.Join(errs...)
}

// flushFailure returns why the databases cannot flush, or nil if they can or are not open yet.
func (n *Node) flushFailure() error {
	if n.disks == nil {
		return nil
	}
	if f := n.disks.failure(); f != nil {
		return f.Err
	}
	return nil
}

// Ready returns nil when clients should use this node: it has the cluster's map, has once known a
// leader of every shard, can flush, has no halted replica, is not cut off from a leader, and is not drained. Otherwise the error says which of these is missing.
//
// A shard that loses its leader later leaves the node ready. All nodes would report that loss together, and a
// load balancer would then keep clients from the other shards too.
func (n *Node) Ready() error { return n.services.health.Ready() }

// CaughtUp returns nil once the leaders of all shards have reached this node's replicas and found them
// up to date. From then on it always returns nil, so that a burst of writes does not take the node
// out of a load balancer. A node under the address of a lost one also waits until the shards have their copies back.
//
// Ready does not wait for that, because a node that is behind can forward commands. But a program that
// restarts one node after the other must wait: until then, the next node's shards have no majority without it.
func (n *Node) CaughtUp(ctx context.Context) error { return n.services.health.CaughtUp(ctx) }

// Status asks the leaders and replicas of all shards for their state, and lists everything
// that an operator should know.
func (n *Node) Status(ctx context.Context) admin.Status { return n.services.health.Status(ctx) }

// ReloadFiles reads the files of all certificates and secrets now, instead of within five seconds.
func (n *Node) ReloadFiles() {
	n.log.Info("the files of certificates and secrets are read again")
	n.services.credentials.refresh(true)
}

// Addresses returns the addresses at which clients and other nodes reach this node.
func (n *Node) Addresses() Addresses {
	a := n.members.Addrs
	return Addresses{PID: os.Getpid(), NodeID: n.members.ID, Client: a.Client, ClientTLS: a.ClientTLS, Peer: a.Peer, Gossip: a.Gossip, HTTP: a.HTTP, Sentinel: a.Sentinel}
}
