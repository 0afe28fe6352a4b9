package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"millrace/internal/base/account"
	"millrace/internal/base/limit"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard/witness"
)

// LogStore is one shard's part of package raftlog. *raftlog.Store implements it.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	// StoreLogsSoon is StoreLogs, but returns before the records are on disk, and calls synced
	// once they are. Values that StableStore stores later are on disk no sooner.
	StoreLogsSoon(logs []*raft.Log, synced func()) error
	Marker() (raftlog.Marker, bool, error)
	PutMarker(raftlog.Marker) error
	// Bytes returns about the room that some records take. RecordBytes returns the size of one, or 0 if it has to be read for that.
	Bytes(lo, hi uint64) int64
	RecordBytes(index uint64) int64
	ResetLog() error
	ResetLogAndMarker() error
	Remove() error
}

// Prober asks other nodes about their replica of a shard. The answer must have been made
// after Probe was called, because reads rest on it.
type Prober interface {
	Probe(ctx context.Context, node string, shard uint32) (call.Probe, error)
}

// Metrics hears of the steps that take time. Its methods are called on hot paths, so they
// must be quick and safe for concurrent use.
type Metrics interface {
	// Committed hears of a record of this replica's that was applied: its calls and
	// bytes, and the stages of its first call.
	Committed(calls, bytes int, stages call.Stages)
	// Applied hears of a batch of records that was applied and committed to the state.
	Applied(records int, took time.Duration)
	// ReadIndex hears of one poll of the voters, on behalf of reads reads; ok is false
	// when no majority confirmed the term.
	ReadIndex(reads int, took time.Duration, ok bool)
}

// Config describes a replica. Every field is required unless its comment says otherwise.
type Config struct {
	ID     uint32
	NodeID string // this node's ID: Raft's server ID and address
	// FirstSlot and LastSlot bound the run of slots. The shard's keys are those that
	// start with a big-endian u16 in [FirstSlot, LastSlot].
	FirstSlot, LastSlot uint16

	Machine Machine
	Log     LogStore
	// State holds the keys of all shards of the node. It needs no WAL. Its format
	// version must be at least FormatFlushableIngestExcises.
	State *pebble.DB
	// Flusher forces the flushes of State for all shards of the node. Default: this shard has its own.
	Flusher *disk.Flusher
	// StagingDir, on FS, is where this node's shards keep the snapshots that they
	// receive. Each shard uses a directory of its own below it. It should be on State's file
	// system, so that files can be linked.
	StagingDir string
	FS         vfs.FS
	// LargeReads runs the large reads of all shards of a node. Default: this shard has its own.
	LargeReads *LargeReads
	// Cold gets the blocks of cold entries. If it is nil, a call that needs one gets an error reply.
	Cold ColdStore
	// SnapshotSlots bounds how many snapshots are sent at once, by its capacity: all
	// shards that share the channel count together. If nil, the shard makes one for
	// itself, of SendsDefault.
	SnapshotSlots chan struct{}
	// CopyRoom shares the disk among the snapshots that the shards of a node receive. Default: the disk has no end.
	CopyRoom *CopyRoom

	// Transport returns a new endpoint for each Raft instance. The endpoint must
	// implement raft.WithPreVote; if it implements raft.WithClose it is closed when its
	// instance ends. If an InstallSnapshot has a current term, and both the log and Shard.Applied
	// have reached its index, the endpoint must answer it by itself, with success. Otherwise the
	// shard refuses it with ErrStaleSnapshot, and the leader sends it again and again.
	Transport func() raft.Transport
	Prober    Prober
	// AskLog returns Shard.LogView of another node's replica, made after the call. If it is nil, no node
	// answers, so the replica follows no leader.
	AskLog func(ctx context.Context, node string, shard uint32) (witness.View, error)
	// Witness says whether this node may have lost the end of its log; see raft_doubt.go. If it is nil, the log is
	// trusted. Started is the moment from which Timing.absent counts.
	Witness *witness.Witness
	Started time.Time
	// Clock is the node's clock in ms since the Unix epoch.
	Clock func() int64
	// ClockOf returns the clock of another node in the same form, and false if it is unknown. This node's clock
	// is held close to the others'; see shardClock. If it is nil, all are unknown.
	ClockOf func(node string) (ms int64, ok bool)
	// StaleFrom is the index below which the replica refuses ReadStale. It may be zero. A node that gets a
	// shard back replays records from the time when it had a vote, so its vote does not show that it has caught up.
	StaleFrom uint64
	// Level returns the cluster's active feature level: new records and snapshots have its bytes.
	// Default: the first level.
	Level func() uint8

	// DigestEvery, if not zero, asks for digests of the state at the records whose index
	// is a multiple of it. Where that takes too much time, they are taken at multiples of
	// twice, four times … that number.
	DigestEvery uint64
	// DigestBytes, if not zero, makes these digests slow and partial, so that they cost next to nothing: each
	// covers a part of the slots, with about so many bytes at most.
	DigestBytes uint64

	// Founders, if not empty, are the voters that a shard without any state starts with.
	// A replica that is to join a running shard has none, and the leader sends it
	// everything.
	Founders []string
	// Born says that the shard was split from another one. Then a replica begins with the state that the
	// one of that shard has left on this node, or waits for a snapshot if there is none.
	Born bool

	Limits Limits // zero fields: defaults
	Timing Timing // zero fields: defaults

	// Tight, if set, reports whether the disk will soon be nearly full, and Scarce whether it is. Then the log holds
	// few records for others, or none. They must not block.
	Tight, Scarce func() bool
	// ArchiveLag, if set, returns the age of the newest moment that the archive has saved, and false if there is no archive to
	// wait for. Only ShedLog calls it.
	ArchiveLag func() (lag time.Duration, awaited bool)
	// MovesPaused, if set, reports whether replicas without a vote have to wait for their snapshots. One that
	// is under way is given up, so that it does not hold a place that a voter may need. It must not block.
	MovesPaused func() bool

	// Lost, if set, reports whether there is evidence that a node has died; see Shard.Suspect. It must not block.
	Lost func(node string) bool

	// OnLeader, if set, hears of each new leader that this replica learns of, itself
	// included. nodeID is empty when the shard has no leader. It must not block.
	OnLeader func(nodeID string, term uint64)
	// OnDue, if set, hears how much was done by each due command that this replica
	// proposed. It must not block.
	OnDue func(n int64)
	// OnEnd, if set, hears of the end of the shard's log; see Shard.Ended. It must not block.
	OnEnd func()
	// OnOutdated hears that Shard.Outdated has become true. It must not block. If it is nil, that never happens; otherwise Witness must be set.
	OnOutdated func()
	// OnFatal, if set, hears of a failure that this node cannot survive: a failing or
	// corrupt disk. It is called at most once, and must not call the Shard.
	OnFatal func(error)
	Logger  *slog.Logger // nil: silence
	Metrics Metrics      // nil: none
}

// Limits bound queues, buffers and waits. A zero field takes the default, which stands
// behind it.
type Limits struct {
	// RecordBytes is the size from which a record does not wait to become fuller.
	RecordBytes int // 128 KiB
	// MaxCallBytes bounds one call. A larger one is answered call.ErrTooLarge.
	MaxCallBytes int // 56 MiB, and 4 MiB below feature level 4
	// InFlight times RecordBytes closes a record. A larger call goes alone into its record. One record
	// with calls is in flight at a time. On a long link, both sizes grow with the round trip; see window.
	InFlight int // 4
	// QueueCalls and QueueBytes bound the writes that wait to be proposed. QueueReads
	// bounds the reads that wait for a read index or a reader. Above them the answer is
	// call.ErrOverloaded. The last quarter of QueueBytes is for small writes.
	QueueCalls int // 65,536
	QueueBytes int // 32 MiB
	QueueReads int // 65,536
	// Readers bounds the goroutines that run reads and look at blocked calls.
	Readers int // 4
	// Waiters bounds the blocked calls. Above it the answer is call.ErrOverloaded.
	Waiters int // 65,536
	// AdminCalls bounds the Admin calls that wait. Above it the answer is
	// call.ErrOverloaded.
	AdminCalls int // 16
	// ApplyBytes closes a batch of the state.
	ApplyBytes int // 2 MiB
	// LogBytes and LogRecords bound the log: at either, it is truncated down to
	// TrailingBytes or TrailingRecords, whichever is less. So is a log that has ceased to grow.
	LogBytes        int64  // 64 MiB
	LogRecords      uint64 // 65,536
	TrailingBytes   int64  // 16 MiB
	TrailingRecords uint64 // 16,384
	// HeldBytes and HeldRecords are how far a running replica or a backup may lag, however small the shard is. Beyond
	// that, the log holds their records only while these are cheaper than a copy.
	HeldBytes   int64  // 512 MiB
	HeldRecords uint64 // 524,288
	// RecordCost is the least size in bytes with which a record counts against a copy, because Raft sends only a few records in a round trip.
	RecordCost int64 // 256
	// CatchUpRecords is how many records a replica may be behind and still become a
	// voter.
	CatchUpRecords uint64 // 1,024
	// TableBytes closes a file of an exported snapshot.
	TableBytes uint64 // 64 MiB
}

// SendsDefault is how many snapshots a shard sends at once if Config.SnapshotSlots is
// nil.
const SendsDefault = 2

// Timing holds Raft's timers and the shard's own. A zero field takes the default, which
// stands behind it.
type Timing struct {
	// Heartbeat is Raft's heartbeat, election and leader lease timeout. The three are
	// equal because heartbeats go through the follower's log queue: with a shorter lease,
	// a follower's slow disk would make the leader give up before anybody could be
	// elected.
	Heartbeat time.Duration // 1 s
	// CommitTimeout is how often Raft tells followers the commit index on an idle shard. The
	// announcer has told it before, unless its message was lost.
	CommitTimeout time.Duration // 1 s
	// Probe bounds one poll of the voters.
	Probe time.Duration // 1 s
	// LogStall is how long one write to the log may take before a leader gives up.
	LogStall time.Duration // 3 s
	// Watch is how often the supervisor looks for conditions that do not mend themselves.
	Watch time.Duration // 500 ms
	// Transfer bounds a leadership transfer, draining included.
	Transfer time.Duration // 5 s
	// Hold bounds the time for which a transfer holds writes back until the new leader has
	// the whole log.
	Hold time.Duration // 500 ms
	// Linger is the longest time that a record waits to become fuller while many calls
	// are under way. It may be four times as long if all clients come back in time. See pace.
	Linger time.Duration // 4 ms
	// Reading is the time after which a call of several reads leaves the others out. They come in
	// further calls, so that other reads run in between.
	Reading time.Duration // 1 ms
	// FlushWait is how long a snapshot waits for a flush of the state before it forces one.
	FlushWait time.Duration // 2 s
	// Cold is how long a call waits for cold blocks. Then its reply is TRYAGAIN.
	Cold time.Duration // 5 s
	// LeaseGrace is how long a new leader waits for confirmations before it ends leases; see Scheduler.Overdue.
	LeaseGrace time.Duration // 5 s
	// absent is how long after a crash the replica waits for all voters before it votes.
	absent time.Duration // 10 s
	// hung is how long one record may run before the replica leaves the shard to the others, until the record ends.
	// It is far above the time that the largest budget allows on a busy machine.
	hung time.Duration // 2 min
}

// maxAppendEntries is Raft's bound on the records of one append to a follower, and of one
// group commit. It counts only when a follower catches up.
const maxAppendEntries = 64

// ErrConfig is returned by Open for a Config that cannot be used.
var ErrConfig = errors.New("shard: bad configuration")

func orInt[T int | int64 | uint64 | time.Duration](v *T, def T) {
	if *v <= 0 {
		*v = def
	}
}

// fullRecord returns the size that closes a record on a short link.
func (l *Limits) fullRecord() int { return l.InFlight * l.RecordBytes }

// maxCallBytes returns the bound of one call at the active feature level.
func (c *Config) maxCallBytes() int {
	if c.Limits.MaxCallBytes > 0 {
		return c.Limits.MaxCallBytes
	}
	return limit.At(c.Level()).CallBytes
}

// withDefaults fills zero fields, except MaxCallBytes.
func (l Limits) withDefaults() Limits {
	orInt(&l.RecordBytes, sizes.Batch)
	orInt(&l.InFlight, 4)
	orInt(&l.QueueCalls, 65536)
	orInt(&l.QueueBytes, 32<<20)
	orInt(&l.QueueReads, 65536)
	orInt(&l.Readers, 4)
	orInt(&l.Waiters, 65536)
	orInt(&l.AdminCalls, 16)
	orInt(&l.ApplyBytes, 2<<20)
	orInt(&l.LogBytes, 64<<20)
	orInt(&l.LogRecords, 65536)
	orInt(&l.TrailingBytes, 16<<20)
	orInt(&l.TrailingRecords, 16384)
	orInt(&l.HeldBytes, 512<<20)
	orInt(&l.HeldRecords, 524288)
	orInt(&l.RecordCost, 256)
	orInt(&l.CatchUpRecords, 1024)
	orInt(&l.TableBytes, 64<<20)
	return l
}

// withDefaults fills zero fields.
func (t Timing) withDefaults() Timing {
	orInt(&t.Heartbeat, time.Second)
	orInt(&t.CommitTimeout, time.Second)
	orInt(&t.Probe, time.Second)
	orInt(&t.Reading, time.Millisecond)
	orInt(&t.LogStall, 3*time.Second)
	orInt(&t.LeaseGrace, 5*time.Second)
	orInt(&t.Watch, 500*time.Millisecond)
	orInt(&t.Transfer, 5*time.Second)
	orInt(&t.Hold, 500*time.Millisecond)
	orInt(&t.Linger, 4*time.Millisecond)
	orInt(&t.FlushWait, 2*time.Second)
	orInt(&t.Cold, 5*time.Second)
	orInt(&t.absent, 10*time.Second)
	orInt(&t.hung, 2*time.Minute)
	return t
}

// check returns c with defaults filled in, or an error that names the first bad field.
func (c Config) check() (Config, error) {
	c.Limits, c.Timing = c.Limits.withDefaults(), c.Timing.withDefaults()
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Scarce == nil {
		c.Scarce = func() bool { return false }
	}
	if c.Tight == nil {
		c.Tight = c.Scarce
	}
	if c.CopyRoom == nil {
		c.CopyRoom = NewCopyRoom(func() Space { return Space{Free: math.MaxInt64 / 2} })
	}
	if c.MovesPaused == nil {
		c.MovesPaused = func() bool { return false }
	}
	if c.Level == nil {
		c.Level = func() uint8 { return 1 }
	}
	if c.AskLog == nil {
		c.AskLog = func(context.Context, string, uint32) (witness.View, error) { return witness.View{}, call.ErrNotSent }
	}
	if c.LargeReads == nil {
		c.LargeReads = NewLargeReads(account.New(4*maxLargeReply), account.New(maxLargeReply), new(atomic.Int64))
	}
	if c.Cold == nil {
		c.Cold = noBucket{}
	}
	if c.SnapshotSlots == nil {
		c.SnapshotSlots = make(chan struct{}, SendsDefault)
	}
	bad := func(what string) (Config, error) { return c, fmt.Errorf("%w: shard %d: %s", ErrConfig, c.ID, what) }
	switch {
	case c.NodeID == "":
		return bad("no node ID")
	case c.LastSlot < c.FirstSlot || c.LastSlot == 0xFFFF:
		return bad(fmt.Sprintf("slots %d to %d", c.FirstSlot, c.LastSlot))
	case c.Machine == nil || c.Log == nil || c.State == nil:
		return bad("no machine, log or state")
	case c.Transport == nil || c.Prober == nil || c.Clock == nil:
		return bad("no transport, prober or clock")
	case c.StagingDir == "" || c.FS == nil:
		return bad("no staging directory")
	case c.State.FormatMajorVersion() < pebble.FormatFlushableIngestExcises:
		return bad(fmt.Sprintf("state format version %d", c.State.FormatMajorVersion()))
	}
	return c, nil
}
