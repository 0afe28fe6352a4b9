package router

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"millrace/internal/base/account"
	"millrace/internal/format/database"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/sentinel"
)

// Config configures a Router. All fields without a default must be set.
type Config struct {
	// NodeID is this node's ID: 40 lower-case hexadecimal digits.
	NodeID string
	// Listener accepts clients without TLS, and TLSListener clients with TLS, as TLSConn. One
	// of them may be nil. The Router closes both.
	Listener, TLSListener net.Listener
	// Backend takes calls to nodes.
	Backend call.Nodes
	// Topology returns the cluster map as it is now.
	Topology func() Topology
	// Leaders knows the leaders of the shards.
	Leaders call.Leaders
	// Users keeps the rules of the users. Default: they are in memory.
	Users Users
	// RequirePass is the password of the default user until Users has rules for that user. If
	// it is empty, there is none, and only clients on the loopback interface are served.
	RequirePass string
	// SecondPass is another way to write RequirePass; empty: none. Both are valid or neither is.
	SecondPass string
	// PendingPass reports whether this node also accepts a password for the default user, because it is about to
	// replace the one in Users. It must not block. nil: there is no such password.
	PendingPass func(password []byte) bool
	// PassDiffers reports whether RequirePass is not the one that most running nodes have. It may ask them. nil: it is.
	PassDiffers func(ctx context.Context) bool
	// Audit gets a line for each command that administers, deletes or resets, for each change by a Guest, and
	// for each refusal. An allowed command gets a second line with its result, and is refused if the first cannot be written.
	// nil: nothing is written.
	Audit *slog.Logger
	// LogLevel is the level that CONFIG SET loglevel changes. It may be nil.
	LogLevel *slog.LevelVar
	// Trace is asked before each command runs, and returns nil unless the command is to be traced. It may be nil.
	Trace func(cmd *command.Command, argv [][]byte) *call.Span
	// Version is Millrace's own, shown in INFO; default "dev".
	Version string
	// Info returns the node's fields of a section of INFO ("memory", "keyspace" …). A field
	// replaces the router's own of the same name. Default: the node has none.
	Info func(section string) []InfoField
	// ResetStats starts the node's own counters of INFO from zero, for CONFIG RESETSTAT. Default:
	// it has none.
	ResetStats func()
	// EnableFlush allows FLUSHALL and FLUSHDB.
	EnableFlush bool
	// FlushDB reports whether the cluster allows FLUSHDB in the databases 1 to 15, even without EnableFlush. Default: it does not.
	FlushDB func() bool
	// Debug runs DEBUG, given the words after the first. It may take long, but must end
	// with ctx. If it is nil, DEBUG is refused.
	Debug func(ctx context.Context, argv [][]byte) resp.Value
	// Level returns the active feature level of the cluster, or 0 while the node has no map. If it is nil, commands of all levels run.
	Level func() uint8
	// Tiered says that the node has a bucket for cold entries. Otherwise LOCAL-MAXBYTES and LOCAL-MAXAGE are refused.
	Tiered bool
	// DiskUsed returns the percent of the cluster's fullest disk that is used. It may be nil.
	DiskUsed func() int64
	// Operate runs MILLRACE, in the same way. If it is nil, MILLRACE is refused.
	Operate func(ctx context.Context, argv [][]byte) resp.Value
	// PubSubParts returns an array with the result of Router.PubSubPart on each node that answers, or an error reply.
	// Default: PUBSUB covers only this node.
	PubSubParts func(ctx context.Context, words []string) resp.Value
	// ClientListParts returns an array with the result of Router.ClientListPart on each other node that answers, or an error reply.
	// Default: CLIENT LIST covers only this node.
	ClientListParts func(ctx context.Context, words []string) resp.Value
	// ReviewOthers runs Router.ReviewClients on each other node that answers. Default: other nodes notice a change of
	// the users by themselves, a moment after its reply.
	ReviewOthers func(ctx context.Context, version uint64, users []string)
	// ClientIDBase is added to the IDs of clients, which otherwise count from 1. It keeps those of different nodes apart.
	ClientIDBase uint64
	// Progress returns how far the replicas of a shard are, as its leader knows. Default:
	// WAIT answers 0.
	Progress func(ctx context.Context, shard uint32) (Progress, error)
	// CatchUp returns when this node has applied the writes to a shard that were acknowledged before, or when ctx ends.
	// Default: INFO does not wait for them.
	CatchUp func(ctx context.Context, shard uint32)
	// Probe asks a node, which may be this one, how far its replica of a shard is. It keeps a READONLY connection from
	// a replica that is behind an earlier reply. Default: the replica of this node counts as up to date.
	Probe func(ctx context.Context, node string, shard uint32) (call.Probe, error)
	// Shutdown stops the node in order, and returns at once. If it is nil, SHUTDOWN is
	// refused.
	Shutdown func()
	// KeyspaceScope is one of Scopes; default the first. CONFIG SET keyspace-scope changes it.
	KeyspaceScope string
	// DefaultDB is the database in which connections start, from 0 to 15.
	DefaultDB int
	// Sentinel has the names and masters for SENTINEL. Default: there are no names.
	Sentinel *sentinel.Directory
	// SentinelListener accepts clients for which the node is only a Sentinel; nil: there are none. The Router closes it.
	SentinelListener net.Listener
	// DataDir is shown in CONFIG GET dir.
	DataDir string
	// Account counts the memory of clients and bounds it. Default: one of 128 MiB.
	Account *account.Account
	// LargeRate has the bytes per second that the large commands and replies of all clients share; zero means
	// no limit. CONFIG SET large-rate changes it. It may be nil.
	LargeRate *atomic.Int64
	// Limits bound the resources that clients can take; zero fields have the defaults.
	Limits Limits
	// Logger takes messages for operators, never payloads or passwords. Default:
	// slog.Default().
	Logger *slog.Logger
}

// Limits are the bounds of the router. Each field tells the effect of reaching it.
type Limits struct {
	// Connections is how many clients may be connected; more are answered "ERR max
	// number of clients reached" and closed. Default 10,000, or MaxConnections if that is less.
	Connections int
	// MaxConnections is the most that CONFIG SET maxclients accepts, because the process has
	// no descriptors for more. Default: 2^32-1.
	MaxConnections int
	// Unauthenticated is how many of them may not have authenticated yet, where a password is
	// set. For one more, the oldest of the address that has the most is closed. Default 1,000.
	Unauthenticated int
	// AuthTimeout is how long a client may stay unauthenticated; then it is closed.
	// Default 5 s.
	AuthTimeout time.Duration
	// IdleTimeout is how long a client may send nothing while no command of it runs; then
	// it is closed. Zero, as in Redis: clients are never closed for this.
	IdleTimeout time.Duration
	// Patience is how long a command that was not done is tried again before its client
	// gets the error. Time in which its shard makes progress does not count, as for Answer. Default 5 s.
	Patience time.Duration
	// Answer is how long a command that was sent may stay without an answer beyond
	// Patience; then its outcome is unknown. Default 10 s.
	Answer time.Duration
	// InFlight is how many commands of one connection may be unanswered; then nothing
	// more is read from it. Default 1,024.
	InFlight int
	// InFlightBytes is how many bytes of commands of one connection may be unanswered;
	// then nothing more is read from it. Default 16 MiB.
	InFlightBytes int
	// OutputSoftBytes is how many bytes of replies may wait for a client to read them;
	// then nothing more is read from it, and of its commands only the next is run. Default 1 MiB,
	// and half of the hard limit for a client that reads nothing because it is still sending.
	OutputSoftBytes int
	// OutputHardBytes is how many bytes of replies a client may make the router hold;
	// beyond, it is closed. Default 64 MiB, which one reply of a script may exceed.
	OutputHardBytes int
	// WriteStall is how long a client may take no byte of a reply while none of its commands is read or run; then it is closed.
	// It has a tenth of that while the memory of clients is scarce. Default 60 s.
	WriteStall time.Duration
	// Blocked is how many clients may be in a blocking call at once; more are answered
	// OVERLOADED. Default 10,000.
	Blocked int
	// MultiCommands is how many commands a MULTI may queue, and MultiBytes how many
	// bytes; more are refused, and EXEC with them. Defaults 131,072 and 40 MiB, and below feature
	// level 4, 10,000 and 4 MiB.
	MultiCommands int
	MultiBytes    int
	// Watched is how many keys a connection may watch at once; a WATCH of more is
	// refused. Their names have at most 10 MiB, or MultiBytes if that is less. Default 131,072. Below
	// feature level 4 these are 1 MiB and 1,000.
	Watched int
	// ReadAhead is how many reads that a client has sent together may share a call to a shard.
	// Others wait for its answer. Default 256.
	ReadAhead int
	// FanOut is how many keys an MGET, XREAD or XREADGROUP over several shards may name; more are
	// refused. Default 10,000.
	FanOut int
	// StepKeys is how many keys of a DEL, UNLINK, EXISTS or TOUCH a shard gets in one call; more go
	// in further calls, one after another. Default 1,000.
	StepKeys int
	// StepIDs is how many entry IDs of an XACK, XDEL, XCLAIM or the like a shard gets in one call;
	// more go one call after another. Default 200.
	StepIDs int
	// Keys is how many names KEYS may look at in a shard: all, or those with the prefix of its pattern.
	// Default 4,000,000, and 100,000 below feature level 4.
	Keys int
	// Input bounds the commands of an authenticated client, PreAuth those of the others.
	// By default, Input passes over a command that is too large to be run, and PreAuth is resp.PreAuthLimits.
	Input, PreAuth resp.Limits

	softByDefault bool // OutputSoftBytes was zero
}

// withDefaults fills in the fields that are zero, except those that depend on the level or on memory; see sizeLimits.
func (l Limits) withDefaults() Limits {
	n := func(v *int, def int) {
		if *v == 0 {
			*v = def
		}
	}
	d := func(v *time.Duration, def time.Duration) {
		if *v == 0 {
			*v = def
		}
	}
	n(&l.MaxConnections, math.MaxUint32)
	n(&l.Connections, min(10_000, l.MaxConnections))
	n(&l.Unauthenticated, 1_000)
	d(&l.AuthTimeout, 5*time.Second)
	d(&l.Patience, 5*time.Second)
	d(&l.Answer, 10*time.Second)
	n(&l.InFlight, 1_024)
	n(&l.InFlightBytes, 16<<20)
	l.softByDefault = l.softByDefault || l.OutputSoftBytes == 0
	n(&l.OutputSoftBytes, 1<<20)
	n(&l.OutputHardBytes, defaultOutputHard)
	d(&l.WriteStall, 60*time.Second)
	n(&l.Blocked, 10_000)
	n(&l.ReadAhead, 256)
	n(&l.FanOut, 10_000)
	n(&l.StepKeys, 1_000)
	n(&l.StepIDs, 200)
	n(&l.Keys, defaultKeys)
	if l.PreAuth == (resp.Limits{}) {
		l.PreAuth = resp.PreAuthLimits
	}
	return l
}

// ErrConfig is wrapped by the errors that New returns.
var ErrConfig = errors.New("router: bad configuration")

func (c Config) check() error {
	switch {
	case len(c.NodeID) != 40:
		return fmt.Errorf("%w: node ID %q is not 40 hexadecimal digits", ErrConfig, c.NodeID)
	case c.Listener == nil && c.TLSListener == nil:
		return fmt.Errorf("%w: no listener", ErrConfig)
	case c.Backend == nil || c.Topology == nil || c.Leaders == nil:
		return fmt.Errorf("%w: no backend, map or leaders", ErrConfig)
	case c.KeyspaceScope != "" && !slices.Contains(Scopes, c.KeyspaceScope):
		return fmt.Errorf("%w: keyspace scope %q", ErrConfig, c.KeyspaceScope)
	case c.DefaultDB < 0 || c.DefaultDB >= database.Count:
		return fmt.Errorf("%w: default database %d", ErrConfig, c.DefaultDB)
	case c.Limits.OutputSoftBytes > c.Limits.OutputHardBytes:
		return fmt.Errorf("%w: the soft output limit %d is above the hard one %d", ErrConfig,
			c.Limits.OutputSoftBytes, c.Limits.OutputHardBytes)
	}
	return nil
}
