package router

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/base/latency"
	"millrace/internal/format/ownerror"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/internal/pubsub"
	"millrace/router/internal/socket"
)

// stats holds the counters of the router since its start, or since CONFIG RESETSTAT.
type stats struct {
	connections    atomic.Int64 // accepted
	rejected       atomic.Int64 // refused for protected mode or a limit
	authFailures   atomic.Int64
	deniedCommands atomic.Int64 // commands that a user may not run
	deniedKeys     atomic.Int64 // commands with a key that a user may not use
	deniedChannels atomic.Int64 // likewise, with a channel
	beyondQuota    atomic.Int64 // commands of a user that had reached a limit
	quotaWaits     atomic.Int64 // commands that waited for a limit instead
	authTimeouts   atomic.Int64
	crowdedOut     atomic.Int64
	protocolErrors atomic.Int64
	outputLimit    atomic.Int64 // clients closed for not reading
	evicted        atomic.Int64 // clients closed because they held the most memory
	closedOnError  atomic.Int64 // clients closed in place of an error reply
	abandoned      atomic.Int64 // calls that got no answer
	commands       atomic.Int64
	errorReplies   atomic.Int64
	net            socket.Traffic
	peak           atomic.Uint64 // bytes: the largest used_memory that INFO has seen
	rate           rate

	// Calls that ended without a reply, by class.
	noLeader, timedOut, overloaded, inDoubt, otherFailed atomic.Int64

	refusals [ownerror.Kinds]refusalCount // in numbered databases

	byCommand map[*command.Command]*commandStats // of the table; never changes

	mu     sync.Mutex
	errors map[string]int64 // error replies by first word; guarded by mu
}

// refusalCount counts the refusals of one kind; see request.noteRefusal.
type refusalCount struct {
	total    atomic.Int64
	logAfter atomic.Int64 // Router.now from which the next one is logged
}

// commandStats counts one command.
type commandStats struct {
	calls, rejected, failed atomic.Int64
	latency                 atomic.Pointer[latency.Histogram] // made with the first call; blocking calls are not in it
}

// spent returns the durations of all calls, added up.
func (c *commandStats) spent() time.Duration {
	if h := c.latency.Load(); h != nil {
		return h.Sum()
	}
	return 0
}

// took counts the duration of a call.
func (c *commandStats) took(nanos int64) {
	h := c.latency.Load()
	if h == nil {
		c.latency.CompareAndSwap(nil, new(latency.Histogram))
		h = c.latency.Load()
	}
	h.Add(nanos)
}

// rate keeps the totals of the last seconds, to compute numbers per second.
type rate struct {
	mu      sync.Mutex
	samples [rateSamples]totals
	next    int
}

// rateSamples, taken every sweepEvery, cover two seconds.
const rateSamples = 8

type totals struct {
	at                int64 // r.now(); zero: no sample yet
	commands, in, out int64
}

// sample notes the totals at now.
func (s *stats) sample(now int64) {
	s.rate.mu.Lock()
	defer s.rate.mu.Unlock()
	s.rate.samples[s.rate.next] = totals{now, s.commands.Load(), s.net.BytesIn.Load(), s.net.BytesOut.Load()}
	s.rate.next = (s.rate.next + 1) % rateSamples
}

// perSecond returns commands and bytes per second over the samples.
func (r *rate) perSecond() (commands, in, out int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	newest := r.samples[(r.next+rateSamples-1)%rateSamples]
	oldest := r.samples[r.next]
	for i := r.next; oldest.at == 0 && i < r.next+rateSamples; i++ {
		oldest = r.samples[i%rateSamples]
	}
	d := newest.at - oldest.at
	if d <= 0 {
		return 0, 0, 0
	}
	per := func(a, b int64) int64 { return max(int64(float64(b-a)*1e9/float64(d)), 0) } // after a reset, b may be below a
	return per(oldest.commands, newest.commands), per(oldest.in, newest.in), per(oldest.out, newest.out)
}

// maxErrorKinds bounds the first words of errors that are counted, as in Redis. Errors with
// further words count in the total alone.
const maxErrorKinds = 128

func newStats(table command.Table) *stats {
	s := &stats{byCommand: make(map[*command.Command]*commandStats), errors: make(map[string]int64)}
	for _, cmd := range table {
		s.byCommand[cmd] = new(commandStats)
		for _, sub := range cmd.Subcommands {
			s.byCommand[sub] = new(commandStats)
		}
	}
	return s
}

// answered counts a request whose reply goes out.
func (s *stats) answered(q *request) {
	s.commands.Add(1)
	if q.code != nil {
		s.errorReply(*q.code)
	}
	if q.cmd == nil {
		return
	}
	c := s.byCommand[q.cmd]
	c.calls.Add(1)
	if !q.blocks {
		c.took(q.end - q.start)
	}
	if q.code != nil {
		c.failed.Add(1)
	}
}

// executed counts a command of an EXEC.
func (s *stats) executed(cmd *command.Command) { s.byCommand[cmd].calls.Add(1) }

// rejectedCall counts a command that was refused before it ran.
func (s *stats) rejectedCall(cmd *command.Command) { s.byCommand[cmd].rejected.Add(1) }

// errorReply counts an error reply by its code.
func (s *stats) errorReply(code string) {
	s.errorReplies.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.errors[code]; !ok && len(s.errors) >= maxErrorKinds {
		return
	}
	s.errors[code]++
}

// callFailed counts a call that ended without a reply.
func (s *stats) callFailed(kind call.Kind, err error) {
	switch {
	case errors.Is(err, call.ErrInDoubt) && kind == call.Write:
		s.inDoubt.Add(1)
	case dispatch.Busy(err):
		s.overloaded.Add(1)
	case errors.Is(err, call.ErrTimeout), errors.Is(err, call.ErrCold):
		s.timedOut.Add(1)
	case errors.Is(err, call.ErrTooLarge), errors.Is(err, call.ErrCanceled), errors.Is(err, dispatch.ErrOvertaken), errors.Is(err, errOutput):
		s.otherFailed.Add(1)
	default:
		s.noLeader.Add(1)
	}
}

// reset sets the counters of connections, commands and errors to zero.
func (s *stats) reset() {
	for _, n := range []*atomic.Int64{
		&s.connections, &s.rejected, &s.commands, &s.errorReplies, &s.net.BytesIn, &s.net.BytesOut, &s.net.Reads, &s.net.Writes,
	} {
		n.Store(0)
	}
	for _, c := range s.byCommand {
		c.calls.Store(0)
		c.rejected.Store(0)
		c.failed.Store(0)
		if h := c.latency.Load(); h != nil {
			h.Reset()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.errors)
}

// Counter is one counter or gauge of the router, for metrics.
type Counter struct {
	Name  string // as in a metric's name: "network_bytes_total"
	Help  string // a sentence for operators
	Label string // the name of its label, such as "command"; may be empty
	Kind  string // the value of this label
	Value float64
	Gauge bool
}

// Counters returns the present values of all counters. Those of one name follow each other.
func (r *Router) Counters() []Counter {
	s := r.stats
	r.mu.Lock()
	connected, unauthed, blocked := len(r.conns), r.lobby.Len(), r.blocked
	r.mu.Unlock()
	var out []Counter
	gauge := func(name, help string, v float64) {
		out = append(out, Counter{Name: name, Help: help, Value: v, Gauge: true})
	}
	count := func(name, help string, v *atomic.Int64) {
		out = append(out, Counter{Name: name, Help: help, Value: float64(v.Load())})
	}
	kinds := func(name, label, help string, of ...kindCount) {
		for _, k := range of {
			out = append(out, Counter{name, help, label, k.kind, float64(k.n), false})
		}
	}
	gauge("clients", "Clients that are connected.", float64(connected))
	gauge("clients_unauthenticated", "Connected clients that have not authenticated yet.", float64(unauthed))
	gauge("clients_blocked", "Clients in a blocking call.", float64(blocked))
	gauge("client_memory_bytes", "Memory that the node holds for clients.", float64(r.budget.account.Used()))
	gauge("client_memory_limit_bytes", "Memory that the node may hold for clients.", float64(r.budget.account.Limit()))
	count("connections_total", "Connections of clients, refused ones included.", &s.connections)
	count("connections_rejected_total", "Connections that were refused: too many clients, or protected mode.", &s.rejected)
	kinds("clients_closed_total", "reason", "Clients that were closed: for bytes that are no command, for replies that they did not read, because they held the most memory, "+
		"because they did not authenticate in time, to make room for others that have yet to do so, or in place of an error reply.",
		kindCount{"protocol", s.protocolErrors.Load()}, kindCount{"output", s.outputLimit.Load()}, kindCount{"memory", s.evicted.Load()},
		kindCount{"auth_timeout", s.authTimeouts.Load()}, kindCount{"auth_crowded", s.crowdedOut.Load()}, kindCount{"error", s.closedOnError.Load()})
	count("auth_failures_total", "Wrong passwords.", &s.authFailures)
	kinds("access_denied_total", "object", "Commands that the rules of a user refused, by what was not allowed: the command, a key or a channel.",
		kindCount{"command", s.deniedCommands.Load()}, kindCount{"key", s.deniedKeys.Load()}, kindCount{"channel", s.deniedChannels.Load()})
	count("user_limit_refusals_total", "Commands that were refused because their user had reached a limit.", &s.beyondQuota)
	count("user_limit_waits_total", "Commands in the databases 1 to 15 that have waited because their user had reached a limit.", &s.quotaWaits)
	kinds("refusals_total", "kind", "Refusals in the databases 1 to 15 that Redis would not give, by their reason: a limit, a missing command, "+
		"a nearly full disk, an overload, or a key that is closed to writes.", s.refusalKinds()...)
	out = append(out, Counter{Name: "large_wait_seconds_total", Help: "Time that connections have waited for their turns of large-rate. The waits of reads at a leader are not in it.", Value: r.budget.large.Waited().Seconds()})
	kinds("network_bytes_total", "direction", "Bytes read from clients, and written to them.",
		kindCount{"in", s.net.BytesIn.Load()}, kindCount{"out", s.net.BytesOut.Load()})
	kinds("calls_failed_total", "class", "Calls to shards that failed, by the class of their error.",
		kindCount{"clusterdown", s.noLeader.Load()}, kindCount{"tryagain", s.timedOut.Load()}, kindCount{"overloaded", s.overloaded.Load()},
		kindCount{"indoubt", s.inDoubt.Load()}, kindCount{"other", s.otherFailed.Load()})
	count("calls_abandoned_total", "Calls to shards that were given up because no answer came.", &s.abandoned)
	kinds("errors_total", "code", "Error replies, by their first word.", s.errorKinds()...)
	var calls []kindCount
	r.eachCommand(func(cmd *command.Command, c *commandStats) {
		if n := c.calls.Load(); n > 0 {
			calls = append(calls, kindCount{cmd.Name, n})
		}
	})
	kinds("commands_total", "command", "Commands that were run.", calls...)
	return append(out, pubsubCounters(r.hub.Stats())...)
}

func pubsubCounters(st pubsub.Stats) []Counter {
	const topics = "Channels, patterns and sharded channels that have a subscriber on this node."
	return []Counter{
		{Name: "pubsub_clients", Help: "Clients with a subscription.", Value: float64(st.Subscribers), Gauge: true},
		{"pubsub_topics", topics, "kind", "channel", float64(st.Topics[pubsub.Channel]), true},
		{"pubsub_topics", topics, "kind", "pattern", float64(st.Topics[pubsub.Pattern]), true},
		{"pubsub_topics", topics, "kind", "sharded", float64(st.Topics[pubsub.Sharded]), true},
		{Name: "pubsub_fetched_total", Help: "Published messages that this node has fetched from shards. It fetches all while it has a subscriber.", Value: float64(st.Fetched)},
		{Name: "pubsub_pushed_total", Help: "Messages for subscribers of this node, counted once for each of them.", Value: float64(st.Pushed)},
		{Name: "pubsub_dropped_clients_total", Help: "Subscribers that were closed because this node could not fetch all messages of a shard.", Value: float64(st.Dropped)},
	}
}

// kindCount is how often one kind of a thing happened.
type kindCount struct {
	kind string
	n    int64
}

// refusalKinds returns the counts of refusals. All kinds are there from the start, so that an alert sees the first one.
func (s *stats) refusalKinds() (out []kindCount) {
	for kind := ownerror.None + 1; kind < ownerror.Kinds; kind++ {
		out = append(out, kindCount{kind.String(), s.refusals[kind].total.Load()})
	}
	return out
}

// errorKinds counts the error replies by their first words, in the order of the words.
func (s *stats) errorKinds() []kindCount {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []kindCount
	for _, word := range slices.Sorted(maps.Keys(s.errors)) {
		out = append(out, kindCount{word, s.errors[word]})
	}
	return out
}

// Latencies calls each with every command that was called, and the time that its calls took on
// this node from the whole command to the reply. Blocking calls are left out.
func (r *Router) Latencies(each func(command string, h *latency.Histogram)) {
	r.eachCommand(func(cmd *command.Command, c *commandStats) {
		if h := c.latency.Load(); h != nil && h.Count() > 0 {
			each(cmd.Name, h)
		}
	})
}

// Activity is the work of a router since its start, or since CONFIG RESETSTAT.
type Activity struct {
	Writes, Reads, Errors int64              // commands
	Latency               *latency.Histogram // of writes, reads, transactions and scripts that do not block
	BytesIn, BytesOut     int64
	Clients, Blocked      int // at present
}

// Activity returns the sums of some counters.
func (r *Router) Activity() Activity {
	s := r.stats
	a := Activity{Errors: s.errorReplies.Load(), BytesIn: s.net.BytesIn.Load(), BytesOut: s.net.BytesOut.Load(), Latency: new(latency.Histogram)}
	for cmd, c := range s.byCommand {
		switch {
		case cmd.Is(command.Write):
			a.Writes += c.calls.Load()
		case cmd.Is(command.ReadOnly):
			a.Reads += c.calls.Load()
		case cmd.Name == "exec", cmd.Name == "eval", cmd.Name == "evalsha": // job frameworks send little else
		default:
			continue
		}
		if h := c.latency.Load(); h != nil {
			a.Latency.Merge(h)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a.Clients, a.Blocked = len(r.conns), r.blocked
	return a
}
