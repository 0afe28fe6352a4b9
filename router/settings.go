package router

import (
	"errors"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"millrace/internal/base/input"
	"millrace/internal/format/database"
	"millrace/internal/protocol/acl"
	"millrace/internal/protocol/command"
	"millrace/router/internal/redact"
)

// settings are the parameters that CONFIG SET changes on this node. They begin with a value
// of Limits or a default, hold for this node alone, and end with the process.
type settings struct {
	maxClients atomic.Int64 // connections
	idle       atomic.Int64 // nanoseconds; zero: idle clients are not closed
	// slowMicros is the shortest duration, in microseconds, of a command in the slow log;
	// negative: no command goes there.
	slowMicros atomic.Int64
	slowLen    atomic.Int64 // entries of the slow log
	aclLogLen  atomic.Int64 // entries of ACL LOG
	// latencyMS is the shortest duration, in milliseconds, of a latency event; zero: there
	// are no events.
	latencyMS atomic.Int64
	scope     atomic.Int64  // index in Scopes
	largeRate *atomic.Int64 // see Config
	logLevel  *slog.LevelVar
	output    [len(clientClasses)]atomic.Pointer[outputLimit]
}

// Defaults and bounds of the values of CONFIG SET.
const (
	defaultSlowMicros = 10_000
	defaultSlowLen    = 128
	maxSlowLen        = 10_000
	defaultACLLogLen  = 128
	maxACLLogLen      = 1000
)

func newSettings(lim *Limits, scope string) *settings {
	s := new(settings)
	s.maxClients.Store(int64(lim.Connections))
	s.idle.Store(int64(lim.IdleTimeout))
	s.slowMicros.Store(defaultSlowMicros)
	s.slowLen.Store(defaultSlowLen)
	s.aclLogLen.Store(defaultACLLogLen)
	s.scope.Store(int64(max(0, slices.Index(Scopes, scope))))
	s.output[normalClients].Store(&outputLimit{hard: int64(lim.OutputHardBytes)})
	for class := normalClients + 1; class < len(s.output); class++ {
		s.output[class].Store(new(outputLimit))
	}
	return s
}

// parameter is one parameter of CONFIG GET. CONFIG SET changes it if it has a place (at) or reads
// its own values (parse). Otherwise it takes the present value only, or none if the parameter is immutable.
type parameter struct {
	name string
	get  func(r *Router) string
	// at returns the place of the value, nil if it cannot change. unit is the number to
	// store for a 1. For example, timeout is set in seconds and stored in nanoseconds.
	at       func(s *settings) *atomic.Int64
	unit     int64
	min, max int64
	period   time.Duration // what a 1 stands for, if the value is a duration
	words    []string      // the values, if they are words; the number to store is an index
	parse    func(value string) (change, string)
	// immutable parameters cannot be set in Redis either.
	immutable bool
}

// fixed is a parameter that has only one value, because Millrace leaves no choice.
func fixed(name, value string) parameter {
	return parameter{name: name, get: func(*Router) string { return value }}
}

// immutable is a parameter that is given when a node is started.
func immutable(name string, get func(r *Router) string) parameter {
	return parameter{name: name, get: get, immutable: true}
}

// number is a parameter that can be set on this node, from low to high in its unit.
func number(name string, unit, low, high int64, at func(s *settings) *atomic.Int64) parameter {
	return parameter{
		name: name, at: at, unit: unit, min: low, max: high,
		get: func(r *Router) string { return strconv.FormatInt(at(r.settings).Load()/unit, 10) },
	}
}

// in makes a number a duration, whose value counts periods or has a unit of its own: 300 or 5m.
func (p parameter) in(period time.Duration) parameter {
	p.period = period
	return p
}

// choice is a parameter that can be set on this node to one of some words.
func choice(name string, words []string, at func(s *settings) *atomic.Int64) parameter {
	return parameter{
		name: name, at: at, words: words,
		get: func(r *Router) string { return words[at(r.settings).Load()] },
	}
}

// parameters are those of CONFIG GET by name, but for the replicated stream-* ones,
// which are in the state of the shards.
var parameters = []parameter{
	number("acllog-max-len", 1, 0, maxACLLogLen, func(s *settings) *atomic.Int64 { return &s.aclLogLen }),
	fixed("appendfsync", "always"),
	fixed("appendonly", "yes"),
	immutable("bind", func(r *Router) string { return host(r.Addr().String()) }),
	{name: "client-output-buffer-limit", get: showOutputLimits, parse: parseOutputLimits},
	{name: "client-query-buffer-limit", get: func(r *Router) string { return strconv.Itoa(r.lim.InFlightBytes) }},
	immutable("cluster-enabled", func(*Router) string { return "yes" }),
	immutable("daemonize", func(*Router) string { return "no" }),
	immutable("databases", func(*Router) string { return strconv.Itoa(database.Count) }),
	immutable("dir", func(r *Router) string { return r.dir }),
	choice("keyspace-scope", Scopes, func(s *settings) *atomic.Int64 { return &s.scope }),
	{name: "large-rate", get: showLargeRate, parse: parseLargeRate},
	number("latency-monitor-threshold", 1, 0, math.MaxInt64, func(s *settings) *atomic.Int64 { return &s.latencyMS }).in(time.Millisecond),
	fixed("latency-tracking", "yes"),
	{name: "loglevel", get: showLogLevel, parse: parseLogLevel},
	number("maxclients", 1, 1, math.MaxUint32, func(s *settings) *atomic.Int64 { return &s.maxClients }),
	fixed("maxmemory", "0"),
	{name: "maxmemory-clients", get: func(r *Router) string { return strconv.FormatInt(r.budget.account.Limit(), 10) }},
	fixed("maxmemory-policy", "noeviction"),
	{name: "memory-budget", get: func(r *Router) string { return r.memoryBudget() }},
	fixed("notify-keyspace-events", ""),
	immutable("port", func(r *Router) string { return portOf(r.plain) }),
	{name: "proto-max-bulk-len", get: func(r *Router) string { return strconv.Itoa(r.activeSizes().ValueBytes) }},
	fixed("protected-mode", "yes"),
	fixed("replica-read-only", "yes"),
	{name: passwordSetting, get: func(r *Router) string {
		if r.access.users().Get(acl.Default).NoPass {
			return ""
		}
		return string(redact.Placeholder) // only its hash is kept
	}},
	fixed("save", ""),
	fixed("slave-read-only", "yes"),
	number("slowlog-log-slower-than", 1, -1, math.MaxInt64, func(s *settings) *atomic.Int64 { return &s.slowMicros }).in(time.Microsecond),
	number("slowlog-max-len", 1, 0, maxSlowLen, func(s *settings) *atomic.Int64 { return &s.slowLen }),
	number("timeout", int64(time.Second), 0, math.MaxInt32, func(s *settings) *atomic.Int64 { return &s.idle }).in(time.Second),
	immutable("tls-port", func(r *Router) string { return portOf(r.tls) }),
}

// passwordSetting is the parameter that changes the default user's password on all nodes. See
// setPassword.
const passwordSetting = "requirepass"

// parameterNamed returns the parameter with a name in lower case; nil if none.
func parameterNamed(name string) *parameter {
	for i := range parameters {
		if parameters[i].name == name {
			return &parameters[i]
		}
	}
	return nil
}

// change sets a checked value. It cannot fail.
type change func(s *settings)

// check reads a new value for p. fault is empty if it can be set, and otherwise the reason
// why not, in Redis's words as far as Redis has the same reason.
func (p *parameter) check(r *Router, value string) (ch change, fault string) {
	if p.parse != nil {
		return p.parse(value)
	}
	if p.name == passwordSetting {
		return nil, "the password is changed by a command of its own, outside of a transaction"
	}
	if p.at == nil {
		if now := p.get(r); !sameValue(value, now) {
			return nil, "Millrace has it fixed at '" + now + "'"
		}
		return func(*settings) {}, ""
	}
	if p.words != nil {
		i := slices.Index(p.words, strings.ToLower(value))
		if i < 0 {
			return nil, "argument(s) must be one of the following: " + strings.Join(p.words, ", ")
		}
		return func(s *settings) { p.at(s).Store(int64(i)) }, ""
	}
	n, ok := command.ParseInt([]byte(value))
	if !ok && p.period != 0 {
		var err error
		if n, err = input.Count(value, p.period); errors.Is(err, input.ErrUnit) {
			return nil, err.Error()
		}
		ok = err == nil
	}
	switch {
	case !ok:
		return nil, "argument couldn't be parsed into an integer"
	case p.name == "maxclients" && n > int64(r.lim.MaxConnections):
		return nil, "The operating system is not able to handle the specified number of clients, try with " + strconv.Itoa(r.lim.MaxConnections)
	case n < p.min || n > p.max:
		return nil, "argument must be between " + strconv.FormatInt(p.min, 10) + " and " + strconv.FormatInt(p.max, 10) + " inclusive"
	}
	return func(s *settings) { p.at(s).Store(n * p.unit) }, ""
}

// sameValue reports whether value is a way to write now, which is a word, a switch or a number of bytes.
func sameValue(value, now string) bool {
	if on, err := input.Bool(value); err == nil && (now == "yes" || now == "no") {
		return on == (now == "yes")
	}
	if n, err := input.Size(value); err == nil {
		return strconv.FormatInt(n, 10) == now
	}
	return strings.EqualFold(value, now)
}

// logLevelWords are Redis's words for logLevels. Even "nothing" logs errors, because the reason for an exit is one.
var (
	logLevelWords = []string{"debug", "verbose", "notice", "warning", "nothing"}
	logLevels     = []slog.Level{slog.LevelDebug, slog.LevelDebug + 1, slog.LevelInfo, slog.LevelWarn, slog.LevelError}
)

func showLogLevel(r *Router) string {
	i, _ := slices.BinarySearch(logLevels, min(r.settings.logLevel.Level(), slog.LevelError))
	return logLevelWords[i]
}

func parseLogLevel(value string) (change, string) {
	i := slices.Index(logLevelWords, strings.ToLower(value))
	if i < 0 {
		return nil, "argument(s) must be one of the following: " + strings.Join(logLevelWords, ", ")
	}
	return func(s *settings) { s.logLevel.Set(logLevels[i]) }, ""
}

// outputLimit is the limit of client-output-buffer-limit for a class of clients: how many bytes of
// replies may wait for a client. Beyond hard it is closed at once, and at soft or more for longer than
// a number of seconds, then. Zero means no limit.
type outputLimit struct{ hard, soft, seconds int64 }

// clientClasses are the classes as CONFIG GET names them. No client of Millrace is a replica. The
// limits of that class are kept and shown, so that tools can set them.
var clientClasses = [...]string{"normal", "slave", "pubsub"}

const normalClients, pubsubClients = 0, 2 // indexes in clientClasses

// defaultOutputHard is the default of Limits.OutputHardBytes.
const defaultOutputHard = 64 << 20

// leastOutput is the least limit that has an effect. As in Redis, 16 KiB of replies are always allowed,
// so that a CONFIG SET can undo one that was too small.
const leastOutput = 16 << 10

// showOutputLimits is the value of client-output-buffer-limit.
func showOutputLimits(r *Router) string {
	var words []string
	for class, name := range clientClasses {
		l := r.settings.output[class].Load()
		words = append(words, name, strconv.FormatInt(l.hard, 10), strconv.FormatInt(l.soft, 10), strconv.FormatInt(l.seconds, 10))
	}
	return strings.Join(words, " ")
}

// parseOutputLimits reads a class, two numbers of bytes and a number of seconds, again and again. The
// classes that are not named keep their limits. The texts are Redis's.
func parseOutputLimits(value string) (set change, fault string) {
	words := strings.Split(value, " ")
	if value == "" {
		words = nil
	}
	if len(words)%4 != 0 {
		return nil, "Wrong number of arguments in buffer limit configuration."
	}
	var limits [len(clientClasses)]*outputLimit
	for ; len(words) > 0; words = words[4:] {
		name := strings.ToLower(words[0])
		if name == "replica" {
			name = "slave"
		}
		class := slices.Index(clientClasses[:], name)
		if class < 0 {
			return nil, "Invalid client class specified in buffer limit configuration."
		}
		hard, err1 := input.Size(words[1])
		soft, err2 := input.Size(words[2])
		seconds, err3 := input.Seconds(words[3])
		if errors.Is(err3, input.ErrUnit) {
			return nil, err3.Error()
		}
		if errors.Join(err1, err2, err3) != nil || seconds > math.MaxInt32 {
			return nil, "Error in hard, soft or soft_seconds setting in buffer limit configuration."
		}
		limits[class] = &outputLimit{hard, soft, seconds}
	}
	return func(s *settings) {
		for class, l := range limits {
			if l != nil {
				s.output[class].Store(l)
			}
		}
	}, ""
}

// outputHard is how many bytes of replies a client may make the router hold. The limit that is set
// cannot be above the node's own.
func (s *shared) outputHard() int { return s.outputHardOf(normalClients) }

func (s *shared) outputHardOf(class int) int {
	if hard := s.settings.output[class].Load().hard; hard > 0 {
		return int(min(max(hard, leastOutput), int64(s.lim.OutputHardBytes)))
	}
	return s.lim.OutputHardBytes
}

// outputPause is how many bytes of replies may wait for a client before the router reads nothing more
// from it. It is well below the hard limit, so that a client that reads its replies does not come there.
func (s *shared) outputPause() int { return min(s.lim.OutputSoftBytes, s.outputHard()/2) }
