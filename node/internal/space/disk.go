package space

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/node/internal/tiering/keeper"
	"millrace/node/placement"
	"millrace/router/room"
	"millrace/shard"
)

const (
	// maxReserve and reserveShare set the reserve, the free space below which the disk counts
	// as nearly full: 1/20 of the disk, but at most 2 GiB.
	maxReserve   = 2 << 30
	reserveShare = 20
	// minReserve holds a second of fast writes, the memtables and a new segment of the log, which all reach the
	// disk after the last check that found room. A very small disk gives up only 1/minReserveShare of itself.
	minReserve      = 128 << 20
	minReserveShare = 5
	// shortReserves sets the free space below which room is short: three times the reserve. Then the streams whose uploads lag may
	// grow by 1/slackShare of the reserve on each leader, so that three leaders leave the reserve alone.
	shortReserves = 3
	slackShare    = 2
	// tightReserves sets the free space below which the logs give back what they hold for other replicas: twice the reserve.
	// It rises by what the disk would lose in tightChecks further checks, because giving back takes a moment.
	tightReserves = 2
	tightChecks   = 2
	// Interval is the time between two checks of the free space.
	Interval = time.Second
	// fullFor is the time for which the disk counts as nearly full after a flush or a
	// compaction has met a full disk.
	fullFor = 10 * time.Second

	// maxLastRoom and lastRoomShare set the last room of a disk: 1/200 of it, but at most
	// 64 MiB, half of the ballast. Other replicas' data must not take it, so that the node
	// can start again and clients can delete.
	maxLastRoom   = 64 << 20
	lastRoomShare = 200
	// smallAppend is the number of bytes that an append from another replica may have even
	// in the last room. A replica that keeps up gets single records, such as deletions; one
	// that catches up gets many at once.
	smallAppend = 16 << 10
)

// Disk knows whether the disk has room. If the Raft log meets a full disk, the process
// ends. To avoid that, a node whose free space is below the reserve refuses commands that
// need room, and hands its leaderships to other nodes. It still follows other leaders, and
// still runs commands that delete. A leader refuses the same commands while the disks of most of its
// shard's replicas are nearly full: they would refuse the records, and with them all later deletions.
type Disk struct {
	FS  vfs.FS // of the databases and of staged snapshots
	Log *slog.Logger
	Dir string
	// Brake is keeper.Keeper.Brake, or nil on a node without a bucket. It is set before the node takes calls.
	Brake func(shard uint32, name []byte, slackBytes uint64) keeper.Brake
	// Flusher is that of the state, and BallastBytes is the setting ballast. Both are set before the node takes calls.
	Flusher      Flusher
	BallastBytes int64
	// LogsHeld returns the sum of shard.Shard.HeldBytes. It is set like them; nil stands for 0.
	LogsHeld func() int64
	lent     bool    // whether makeRoomForFlush has given the ballast up; it belongs to the goroutine that checks
	cluster  Cluster // set by JoinCluster
	Ledger   room.Ledger
	Headroom room.Headroom

	tight     atomic.Bool                           // whether the logs must give room back; see tightReserves
	spare     atomic.Uint64                         // LogsHeld at the last check
	short     atomic.Bool                           // whether room is short; see shortReserves
	shorts    atomic.Pointer[map[uint32]bool]       // the shards with a replica on another node whose room is short
	wasted    waste                                 // of refused calls since the last check
	low       atomic.Bool                           // whether the disk is nearly full
	scarce    atomic.Bool                           // whether workers are held, too; see room.Ledger.Measure
	exhausted atomic.Bool                           // whether only an eighth of the reserve is left
	full      atomic.Pointer[map[uint32]room.Stage] // see fullShards
	fullAt    atomic.Int64                          // ns since the Unix epoch: the last flush that met a full disk
	free      atomic.Uint64                         // free bytes at the last check
	total     atomic.Uint64                         // bytes of the disk
	fullest   atomic.Int64                          // percent of the fullest disk of the cluster that are taken
	last      atomic.Uint64                         // the last room; see maxLastRoom
	taken     atomic.Uint64                         // bytes taken from other replicas since the last check
	held      atomic.Bool                           // some were refused since the last check
}

// NearlyFull reports whether the free space is below the reserve, or a flush has lately met a full disk.
func (s *Disk) NearlyFull() bool { return s.low.Load() }

// LogsMustShrink reports whether the logs must give back the room that they hold for other replicas.
func (s *Disk) LogsMustShrink() bool { return s.tight.Load() }

// FreeBytes returns the free space at the last check.
func (s *Disk) FreeBytes() uint64 { return s.free.Load() }

// FullestPercent returns the percentage that is taken of the fullest disk of the cluster.
func (s *Disk) FullestPercent() int64 { return s.fullest.Load() }

// LastFull returns when a flush or a compaction has last met a full disk, in ns since the Unix epoch.
func (s *Disk) LastFull() int64 { return s.fullAt.Load() }

// reserveOf returns the reserve of a disk of total bytes.
func reserveOf(total uint64) uint64 {
	return max(min(total/reserveShare, maxReserve), min(total/minReserveShare, minReserve))
}

// Check reads the free space and sets tight, short, low, scarce and exhausted. It reports whether low has changed.
func (s *Disk) Check(now time.Time) (changed bool, err error) {
	u, err := s.FS.GetDiskUsage(s.Dir)
	if err != nil {
		return false, err
	}
	before := s.free.Swap(u.AvailBytes)
	s.total.Store(u.TotalBytes)
	s.last.Store(min(u.TotalBytes/lastRoomShare, maxLastRoom))
	s.taken.Store(0)
	reserve := reserveOf(u.TotalBytes)
	lost := before - min(before, u.AvailBytes)
	s.tight.Store(u.AvailBytes < tightReserves*reserve+tightChecks*lost)
	if s.LogsHeld != nil {
		s.spare.Store(uint64(s.LogsHeld()))
	}
	s.wasted.reset()
	disk := room.Disk{FreeBytes: u.AvailBytes, UnflushedBytes: s.makeRoomForFlush(u), ReserveBytes: reserve}
	s.Headroom.Measure(disk)
	held := s.Ledger.Measure(now, disk)
	s.exhausted.Store(u.AvailBytes < room.Exhausted.Below(reserve))
	shortBelow := shortReserves * reserve
	if s.short.Load() {
		shortBelow += reserve / 8 // as below
	}
	was := s.low.Load()
	if was {
		reserve += reserve / 8 // so that low does not change to and fro
	}
	full := now.Sub(time.Unix(0, s.fullAt.Load())) < fullFor
	low := u.AvailBytes < reserve || full
	s.scarce.Store(held || full)
	s.short.Store(u.AvailBytes+s.spare.Load() < shortBelow || low)
	s.low.Store(low)
	return low != was, nil
}

// Usage returns the disk as far as it matters for this node's data: room that it cannot use is taken, and room that
// the logs hold for other replicas is free. So a node that is away neither moves replicas nor stops a user with a limit.
func (s *Disk) Usage() placement.Disk {
	total := s.total.Load()
	return placement.Disk{Used: total - min(total, s.free.Load()+s.spare.Load()), Total: total}
}

// ForCopies returns the room on the disk now, or at the last check if it cannot be read.
func (s *Disk) ForCopies() shard.Space {
	free := s.free.Load()
	if u, err := s.FS.GetDiskUsage(s.Dir); err == nil {
		free = u.AvailBytes
	}
	return shard.Space{Free: int64(free), Held: int64(s.spare.Load()), Reserve: int64(reserveOf(s.total.Load())), Last: int64(s.last.Load())}
}

// DiskFull records that a flush or a compaction met a full disk.
func (s *Disk) DiskFull(error) { s.fullAt.Store(time.Now().UnixNano()) }

// errLastRoom refuses records of other replicas.
var errLastRoom = fmt.Errorf("%w: only the room is left that this node needs to start", shard.ErrNoRoom)

// Takes returns errLastRoom if bytes that another replica sends would go into the last room.
// A leader rations growth if its own disk or those of most replicas are nearly full, which
// leaderLow tells. So its records are taken: they are deletions, lead to some, or keep a job.
// They may go into the last room, but not beyond.
func (s *Disk) Takes(bytes int64, leaderLow func() bool) error {
	const copies = 2 // the log and the state
	need := copies * uint64(max(bytes, 0))
	free := s.free.Load()
	if bytes <= smallAppend || free >= s.last.Load()+s.taken.Load()+need || free >= s.taken.Load()+need && leaderLow() {
		s.taken.Add(need)
		return nil
	}
	s.held.Store(true)
	return fmt.Errorf("%w; the next records need %d bytes, and %d are free", errLastRoom, s.last.Load()+need, free)
}
