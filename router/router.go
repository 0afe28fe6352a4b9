package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"millrace/internal/base/account"
	"millrace/internal/base/level"
	"millrace/internal/base/lobby"
	"millrace/internal/base/throttle"
	"millrace/internal/base/tick"
	"millrace/internal/base/wake"
	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/dispatch"
	"millrace/router/internal/askers"
	"millrace/router/internal/confirm"
	"millrace/router/internal/execplan"
	"millrace/router/internal/intake"
	"millrace/router/internal/pause"
	"millrace/router/internal/pubsub"
	"millrace/router/internal/slowlog"
	"millrace/router/internal/socket"
	"millrace/router/internal/spikes"
	"millrace/router/sentinel"
	"millrace/router/traffic"
)

// RedisVersion is the version of Redis whose commands, replies and error texts Millrace
// follows. Clients choose the features that they use by it. So it is the newest version whose
// commands on strings and streams Millrace has all; some newer ones are there too, such as XNACK.
const RedisVersion = "8.6.3"

// shared is the environment that all parts of a router have in common. Only lastTake changes.
type shared struct {
	lim      Limits
	settings *settings
	stats    *stats
	log      *slog.Logger
	start    time.Time
	ctx      context.Context // ends when the router is closed

	lastTake atomic.Int64 // now() when a client last got a job; zero: never
}

// now is the time since the router was made, in nanoseconds. It never goes back.
func (s *shared) now() int64 { return int64(time.Since(s.start)) }

// inputLimits returns the limits on the commands of a client.
func (s *shared) inputLimits(authed bool) resp.Limits {
	if authed {
		return s.lim.Input
	}
	return s.lim.PreAuth
}

// Router serves clients. Make one with New, run it with Serve, end it with Close.
type Router struct {
	shared
	self       string
	plain, tls net.Listener // for clients without TLS and with TLS; one may be nil
	topology   func() Topology
	version    string
	info       func(string) []InfoField
	resetStats func() // may be nil
	syntax     syntaxCheck
	flush      bool // FLUSHALL is allowed
	sentinel   *sentinel.Directory
	flushDB    func() bool                                     // see Config; may be nil
	tiered     bool                                            // see Config
	debug      func(context.Context, [][]byte) resp.Value      // nil: DEBUG is refused
	operate    func(context.Context, [][]byte) resp.Value      // nil: MILLRACE is refused
	level      func() uint8                                    // see Config
	progress   func(context.Context, uint32) (Progress, error) // nil: WAIT answers 0
	catchUp    func(context.Context, uint32)                   // may be nil
	shutdown   func()                                          // nil: SHUTDOWN is refused
	trace      func(*command.Command, [][]byte) *call.Span     // may be nil
	dir        string
	defaultDB  database.Number

	sizes, sizesBeforeFour sizeLimits // from feature level 4 on, and below it

	calls    *dispatch.Dispatcher // takes calls to the leaders of shards
	table    command.Table
	handlers map[*command.Command]handler
	access   *access            // users, log-ins and the audit log
	budget   *budget            // the memory of all clients
	confirms *confirm.Confirmer // ends the leases of pops
	layouts  layoutCache
	passed   execplan.Passed
	couriers courier.Board
	slowlog  slowlog.Log
	events   spikes.Log
	monitors monitors
	pausing  pause.State

	switchHold atomic.Pointer[context.Context] // of the last HoldForSwitch; it ends with the hold

	reached reached
	groups  groupReaders

	hub         *pubsub.Hub                                // the subscribers of this node
	pubsubParts func(context.Context, []string) resp.Value // see Config; may be nil
	clientParts func(context.Context, []string) resp.Value // Config.ClientListParts; may be nil

	sentinelPort sentinelPort

	reviewOthers func(context.Context, uint64, []string) // see Config; may be nil

	closing    closingSeries
	slotAskers askers.Set

	stop context.CancelFunc
	wg   sync.WaitGroup // Serve, connections, sweeper

	mu       sync.Mutex
	conns    map[uint64]*conn
	nextID   uint64
	lobby    lobby.Lobby[*conn] // connections that have yet to authenticate
	blocked  int                // connections in a blocking call
	draining bool               // no more connections are taken
	closed   bool
}

// New returns a Router that does not serve yet.
func New(cfg Config) (*Router, error) {
	cfg.Limits = cfg.Limits.withDefaults()
	if err := cfg.check(); err != nil {
		return nil, err
	}
	r := &Router{
		lim: cfg.Limits, settings: newSettings(&cfg.Limits, cfg.KeyspaceScope), log: cmp.Or(cfg.Logger, slog.Default()), start: time.Now(),
		self: cfg.NodeID, plain: cfg.Listener, tls: cfg.TLSListener, topology: cfg.Topology,
		version: cmp.Or(cfg.Version, "dev"), info: cfg.Info, resetStats: cfg.ResetStats, debug: cfg.Debug, operate: cfg.Operate, flush: cfg.EnableFlush,
		level: cfg.Level, progress: cfg.Progress, catchUp: cfg.CatchUp, shutdown: cfg.Shutdown, trace: cfg.Trace, dir: cfg.DataDir,
		tiered: cfg.Tiered, defaultDB: database.Number(cfg.DefaultDB), conns: make(map[uint64]*conn), nextID: cfg.ClientIDBase, clientParts: cfg.ClientListParts,
		reviewOthers: cfg.ReviewOthers, flushDB: cfg.FlushDB, sentinel: cmp.Or(cfg.Sentinel, sentinel.New(nil, nil)),
	}
	memory := cmp.Or(cfg.Account, account.New(defaultAccount))
	r.sizes, r.sizesBeforeFour = newSizeLimits(level.LargeValues, cfg.Limits, memory.Limit()), newSizeLimits(level.LargeValues-1, cfg.Limits, memory.Limit())
	r.lim.Input = cmp.Or(r.lim.Input, r.sizes.input())
	r.settings.logLevel = cmp.Or(cfg.LogLevel, new(slog.LevelVar))
	r.settings.largeRate = cmp.Or(cfg.LargeRate, new(atomic.Int64))
	if r.info == nil {
		r.info = func(string) []InfoField { return nil }
	}
	r.table, r.handlers = buildTable()
	r.stats = newStats(r.table)
	r.access = &access{
		shared: &r.shared, table: r.table, source: cfg.Users, first: acl.NewDefault(cfg.RequirePass), otherForm: otherForms(cfg.RequirePass, cfg.SecondPass),
		pendingPass: cfg.PendingPass, passDiffers: cfg.PassDiffers, diskUsed: cfg.DiskUsed, auditLog: cfg.Audit,
		overview: acl.Place{Home: r.defaultDB},
	}
	r.access.traffic = traffic.NewLedger(r.access.users)
	if cfg.Users == nil {
		r.access.source = &usersInMemory{}
	}
	r.budget = &budget{
		shared: &r.shared, account: memory, large: throttle.New(r.settings.largeRate),
		clients: r.clients, over: wake.NewSignal(), intake: intake.New(memory, r.lim.WriteStall),
	}
	r.calls = r.newDispatcher(&cfg)
	r.hub, r.pubsubParts = r.newHub(&cfg), cfg.PubSubParts
	r.sentinelPort = r.newSentinelPort(cfg.SentinelListener)
	r.ctx, r.stop = context.WithCancel(context.Background())
	r.confirms = confirm.New(r.ctx, r.calls, func(slot uint16) uint32 {
		shard, _ := r.topology().ShardOf(slot) // a slot that has answered a pop has a shard
		return shard
	})
	return r, nil
}

// defaultAccount is the limit of the account if Config.Account is nil.
const defaultAccount = 128 << 20

// Addr is the address that clients connect to, without TLS if there is such a one.
func (r *Router) Addr() net.Addr { return r.listeners()[0].Addr() }

func (r *Router) listeners() []net.Listener {
	return slices.DeleteFunc([]net.Listener{r.plain, r.tls, r.sentinelPort.listener}, func(l net.Listener) bool { return l == nil })
}

// HasOutage reports whether a command has lately waited in vain for a shard, and no leader has answered since.
func (r *Router) HasOutage(shard uint32) bool { return r.calls.HasOutage(shard) }

// ErrClosed is returned by Serve on a router that has been closed.
var ErrClosed = errors.New("router: closed")

// Serve accepts clients until ctx ends, or Drain or Close is called (it then returns
// nil), or the listener fails. Connections live on after it; Close ends them.
func (r *Router) Serve(ctx context.Context) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return ErrClosed
	}
	r.wg.Add(2)
	r.mu.Unlock()
	defer r.wg.Done()
	go func() { // closes overdue clients and calls; ends with the router
		defer r.wg.Done()
		r.sweep()
	}()
	unhook := context.AfterFunc(ctx, r.refuseNew)
	defer unhook()
	var g errgroup.Group
	for _, l := range r.listeners() {
		g.Go(func() error {
			defer r.refuseNew() // if one listener fails, the other one ends too
			return r.accept(l)
		})
	}
	return g.Wait()
}

// accept serves the clients of one listener.
func (r *Router) accept(l net.Listener) error {
	var pause time.Duration
	for {
		nc, err := l.Accept()
		if err == nil {
			pause = 0
			r.admit(nc, l == r.sentinelPort.listener)
			continue
		}
		r.mu.Lock()
		ending := r.draining || r.closed
		r.mu.Unlock()
		if ending {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("router: accept on %v: %w", l.Addr(), err)
		}
		// Most likely the process is out of descriptors, which passes. As net/http does, go
		// on more slowly.
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		r.log.Warn("a client could not be accepted", "error", err, "pause", pause)
		tick.Sleep(r.ctx, pause)
	}
}

// refuseNew stops accepting.
func (r *Router) refuseNew() {
	r.mu.Lock()
	r.draining = true
	r.mu.Unlock()
	for _, l := range r.listeners() {
		l.Close() // an error means that it was closed before
	}
}

// Close stops accepting, ends every connection and waits for all goroutines.
func (r *Router) Close() error {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.refuseNew()
	for _, c := range r.clients() {
		c.pipe.kill()
	}
	r.stop() // after the clients, so that none is told that there is no leader
	r.wg.Wait()
	r.hub.Close()
	r.sentinelPort.hub.Close()
	r.confirms.Wait()
	r.calls.Close()
	return nil
}

// clients returns the connections, in no order.
func (r *Router) clients() []*conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(r.conns)), maps.Values(r.conns))
}

// textProtected refuses a client from another machine while there is no password. It
// begins with Redis's words, which clients know, and ends with Millrace's own way out.
const textProtected = "DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. " +
	"In this mode connections are only accepted from the loopback interface. " +
	"If you want to connect from external computers, set a password for Millrace: millrace server --requirepass-file FILE."

// admit starts a connection, or refuses it with a reason.
func (r *Router) admit(nc net.Conn, sentinelOnly bool) {
	_, secure := nc.(socket.TLSConn)
	open, refusal := r.Open(), textProtected
	r.stats.connections.Add(1)
	if !open || secure || socket.FromLoopback(nc) {
		var c *conn
		if c, refusal = r.register(nc, sentinelOnly, func() bool { return open && r.Open() }); c != nil {
			r.launch(c)
			return
		}
	}
	if refusal != "" {
		r.stats.rejected.Add(1)
		// The socket of a new connection has room for one line, so this cannot stall. A client
		// with TLS gets no line, because the handshake has not been made.
		nc.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
		_, _ = nc.Write(errorReply(refusal))
	}
	nc.Close()
}

// register returns a new connection, which the caller has to launch. It needs no password if isOpen returns true. If there is
// no room, register returns a refusal, and if the router ends, nothing.
func (r *Router) register(nc net.Conn, sentinelOnly bool, isOpen func() bool) (c *conn, refusal string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed || r.draining:
		return nil, ""
	case int64(len(r.conns)) >= r.settings.maxClients.Load():
		return nil, textMaxClients
	}
	r.nextID++
	// In this order, either isOpen knows the cluster's password, or review checks the connection again.
	early := r.topology().Version() == 0
	open := isOpen()
	c = newConn(r, nc, r.nextID, open)
	c.session.early = early
	if sentinelOnly {
		c.sock.SentinelOnly = true
		c.use(0) // whatever the default is
	}
	r.conns[c.session.id] = c
	r.access.traffic.Open(c.session.id, c.session.counts)
	if !open || c.session.unverified {
		r.crowd()
		r.lobby.Enter(c, c.sock.From)
	}
	r.wg.Add(1)
	return c, ""
}

func (r *Router) launch(c *conn) {
	go func() { // the reader of the connection; Close waits for it
		defer r.wg.Done()
		c.serve()
		r.forget(c)
	}()
}

// forget drops a connection that has ended.
func (r *Router) forget(c *conn) {
	r.monitors.remove(c.pipe)
	c.hub().Leave(c.session.subscriber.Load())
	r.access.seats.Leave(&c.session.seat)
	r.access.traffic.Close(c.session.id)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c.session.id)
	r.lobby.Leave(c)
}

// crowd closes a connection that has yet to authenticate if there are as many as there may be.
// r.mu is held.
func (r *Router) crowd() {
	if r.lobby.Len() < r.lim.Unauthenticated {
		return
	}
	c, ok := r.lobby.Evict()
	if !ok {
		return
	}
	r.stats.crowdedOut.Add(1)
	c.pipe.kill()
}

// setPreAuth puts c among the connections that have yet to authenticate, or takes it out.
func (r *Router) setPreAuth(c *conn, preAuth bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if preAuth {
		r.lobby.Enter(c, c.sock.From)
	} else {
		r.lobby.Leave(c)
	}
}

// sweepEvery is the time between two sweeps. The bounds that they watch over are in seconds.
const sweepEvery = 250 * time.Millisecond

// sweep closes clients that are idle, did not authenticate in time or hold too much memory, and
// gives up on calls without an answer.
func (r *Router) sweep() {
	users, mapped := r.access.users(), false
	next := time.NewTimer(tick.Until(sweepEvery))
	defer next.Stop()
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.budget.over:
			r.budget.evict()
		case <-next.C:
			next.Reset(tick.Until(sweepEvery))
			r.stats.sample(r.now())
			if now, first := r.access.users(), !mapped && r.topology().Version() > 0; first || now != users {
				users, mapped = now, mapped || first
				r.review()
			}
			r.access.traffic.Tick()
			r.access.logins.Forget(time.Now())
			r.resumeTaking()
			for _, c := range r.clients() {
				c.sweep()
			}
		}
	}
}

// hosts reports whether this node has a replica of shard.
func (r *Router) hosts(shard uint32) bool {
	info, ok := r.topology().Shard(shard)
	if !ok {
		return false
	}
	return slices.Contains(info.Replicas, r.self)
}
