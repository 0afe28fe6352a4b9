package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/tick"
	"millrace/node/datadir"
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
	// spaceInterval is the time between two checks of the free space.
	spaceInterval = time.Second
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

// space knows whether the disk has room. If the Raft log meets a full disk, the process
// ends. To avoid that, a node whose free space is below the reserve refuses commands that
// need room, and hands its leaderships to other nodes. It still follows other leaders, and
// still runs commands that delete. A leader refuses the same commands while the disks of most of its
// shard's replicas are nearly full: they would refuse the records, and with them all later deletions.
type space struct {
	fs  vfs.FS // of the databases and of staged snapshots
	log *slog.Logger
	dir string
	// brake is keeper.Keeper.Brake, or nil on a node without a bucket. It is set before the node takes calls.
	brake func(shard uint32, name []byte, slackBytes uint64) keeper.Brake
	// flusher is that of the state, and ballastBytes is Config.BallastBytes. Both are set before the node takes calls.
	flusher      flusher
	ballastBytes int64
	// logsHeld returns the sum of shard.Shard.HeldBytes. It is set like them; nil stands for 0.
	logsHeld func() int64
	lent     bool // whether makeRoomForFlush has given the ballast up; it belongs to the goroutine that checks
	ledger   room.Ledger
	headroom room.Headroom

	tight     atomic.Bool                           // whether the logs must give room back; see tightReserves
	spare     atomic.Uint64                         // logsHeld at the last check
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

// reserveOf returns the reserve of a disk of total bytes.
func reserveOf(total uint64) uint64 {
	return max(min(total/reserveShare, maxReserve), min(total/minReserveShare, minReserve))
}

// check reads the free space and sets tight, short, low, scarce and exhausted. It reports whether low has changed.
func (s *space) check(now time.Time) (changed bool, err error) {
	u, err := s.fs.GetDiskUsage(s.dir)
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
	if s.logsHeld != nil {
		s.spare.Store(uint64(s.logsHeld()))
	}
	s.wasted.reset()
	disk := room.Disk{FreeBytes: u.AvailBytes, UnflushedBytes: s.makeRoomForFlush(u), ReserveBytes: reserve}
	s.headroom.Measure(disk)
	held := s.ledger.Measure(now, disk)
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

// flusher is the part of disk.Flusher that space needs.
type flusher interface {
	Unflushed() (bytes uint64)
	Start() (done <-chan struct{}, wait func() error)
}

// makeRoomForFlush returns the bytes that the next flush will need. A flush that does not fit takes all the room that is left, so
// that the next record ends the process, and no deletion can free anything before that flush. So a nearly full disk is flushed
// early. If it is too late for that, the ballast is given up until there is room again. It stays on a disk without any room,
// because the program that has filled that disk would take the ballast's room as well.
func (s *space) makeRoomForFlush(u vfs.DiskUsage) (bytes uint64) {
	const earlyShare = 8 // of the free space
	if s.flusher == nil {
		return 0
	}
	bytes, reserve := s.flusher.Unflushed(), reserveOf(u.TotalBytes)
	switch {
	case s.lent && u.AvailBytes >= 2*(reserve+ballastSize(s.ballastBytes, u)):
		s.lent = false
		s.layBallast(s.ballastBytes)
	case u.AvailBytes >= reserve || u.AvailBytes <= hollowBelow:
	case bytes >= u.AvailBytes && !s.lent:
		s.lent = true
		s.dropBallast()
	case bytes > u.AvailBytes/earlyShare && bytes < u.AvailBytes:
		s.flusher.Start()
	}
	return bytes
}

// disk returns the disk as far as it matters for this node's data: room that it cannot use is taken, and room that
// the logs hold for other replicas is free. So a node that is away neither moves replicas nor stops a user with a limit.
func (s *space) disk() placement.Disk {
	total := s.total.Load()
	return placement.Disk{Used: total - min(total, s.free.Load()+s.spare.Load()), Total: total}
}

// forCopies returns the room on the disk now, or at the last check if it cannot be read.
func (s *space) forCopies() shard.Space {
	free := s.free.Load()
	if u, err := s.fs.GetDiskUsage(s.dir); err == nil {
		free = u.AvailBytes
	}
	return shard.Space{Free: int64(free), Held: int64(s.spare.Load()), Reserve: int64(reserveOf(s.total.Load())), Last: int64(s.last.Load())}
}

// diskFull records that a flush or a compaction met a full disk.
func (s *space) diskFull(error) { s.fullAt.Store(time.Now().UnixNano()) }

// errLastRoom refuses records of other replicas.
var errLastRoom = fmt.Errorf("%w: only the room is left that this node needs to start", shard.ErrNoRoom)

// takes returns errLastRoom if bytes that another replica sends would go into the last room.
// A leader rations growth if its own disk or those of most replicas are nearly full, which
// leaderLow tells. So its records are taken: they are deletions, lead to some, or keep a job.
// They may go into the last room, but not beyond.
func (s *space) takes(bytes int64, leaderLow func() bool) error {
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

// fullShard returns the stage that the disks of most replicas of a shard have reached.
func (s *space) fullShard(id uint32) room.Stage {
	if full := s.full.Load(); full != nil {
		return (*full)[id]
	}
	return room.Enough
}

// diskAway takes the place of the stage of a node that does not answer.
const diskAway = room.Exhausted + 1

// fullShards returns the shards of m for which disks that are nearly full leave no majority of replicas with room.
// The stage of a shard is the last one that no majority stays below.
func fullShards(m *placement.Map, stageOf func(node string) room.Stage) map[uint32]room.Stage {
	out := make(map[uint32]room.Stage)
	for i := range m.Shards {
		var n [diskAway + 1]int
		for _, node := range m.Shards[i].Replicas {
			n[stageOf(node)]++
		}
		all, below := len(m.Shards[i].Replicas), 0
		for stage := room.Low; stage <= room.Exhausted; stage++ {
			below += n[stage-1]
			if reached := below+n[diskAway] < all; reached && 2*below <= all {
				out[m.Shards[i].ID] = stage
			}
		}
	}
	return out
}

// stageOf returns the stage of a disk, from the flags that check sets and gossip spreads.
func stageOf(low, scarce, exhausted bool) room.Stage {
	switch {
	case exhausted:
		return room.Exhausted
	case scarce:
		return room.Scarce
	case low:
		return room.Low
	}
	return room.Enough
}

// stage returns the stage of this node's disk.
func (s *space) stage() room.Stage { return stageOf(s.low.Load(), s.scarce.Load(), s.exhausted.Load()) }

// lacking reports whether the disk is nearly full, or those of most replicas of a shard.
func (s *space) lacking(shard uint32) bool { return s.low.Load() || s.fullShard(shard) != room.Enough }

// shortFor reports whether the disk of any replica of a shard is short of room.
func (s *space) shortFor(shard uint32) bool {
	shorts := s.shorts.Load()
	return s.short.Load() || shorts != nil && (*shorts)[shard]
}

// shortShards returns the shards of m with a replica on a node that is short of room. One is enough, because the
// shard would otherwise lose that replica to streams that belong in the bucket.
func shortShards(m *placement.Map, short func(node string) bool) map[uint32]bool {
	out := make(map[uint32]bool)
	for i := range m.Shards {
		if slices.ContainsFunc(m.Shards[i].Replicas, short) {
			out[m.Shards[i].ID] = true
		}
	}
	return out
}

// diskStage returns the stage of the disk of a node, or diskAway.
func (ms *members) diskStage(node string) room.Stage {
	if node == ms.id {
		return ms.space.stage()
	}
	if member, ok := ms.gossip.Lookup(node); ok && member.Alive {
		return stageOf(member.Meta.Full, member.Meta.Scarce, member.Meta.Exhausted)
	}
	return diskAway
}

// watchSpace checks the free space until ctx ends.
func (ms *members) watchSpace(ctx context.Context) error {
	held := false
	for {
		changed, err := ms.space.check(time.Now())
		low := ms.space.low.Load()
		switch {
		case err != nil:
			ms.log.Warn("the free space of the disk cannot be read", "error", err)
		case changed && low:
			ms.log.Error("the disk is nearly full: commands that need room are refused", "free_bytes", ms.space.free.Load())
		case changed:
			ms.log.Info("there is room on the disk again", "free_bytes", ms.space.free.Load())
		}
		ms.announce() // sends nothing if all is as before
		fullest, takes := uint8(0), room.Takes{}
		for _, m := range ms.gossip.Members() { // this node is one of them
			if m.Alive {
				fullest = max(fullest, m.Meta.DiskUsed)
				takes = room.Takes{Zero: takes.Zero || m.Meta.TakenZero, Numbered: takes.Numbered || m.Meta.TakenNumbered}
			}
		}
		ms.space.ledger.SetElsewhere(takes)
		ms.space.fullest.Store(int64(fullest))
		if m := ms.maps.Table().Map(); m.ClusterID != "" {
			ms.space.full.Store(new(fullShards(m, ms.diskStage)))
			ms.space.shorts.Store(new(shortShards(m, func(node string) bool {
				member, ok := ms.gossip.Lookup(node)
				return node != ms.id && ok && member.Alive && member.Meta.Short
			})))
		}
		switch {
		case !low:
			held = false
		case !held && ms.space.held.Swap(false):
			held = true
			ms.log.Error("replicas on this node do not catch up: " + errLastRoom.Error())
		}
		if !tick.Sleep(ctx, tick.Until(spaceInterval)) {
			return nil
		}
	}
}

// startRoom is the room that a start needs beside the bytes of the WALs and of the unflushed
// state, which it writes to tables.
const startRoom = 64 << 20

// hint returns advice for the operator of a node whose disk is full.
func (s *space) hint() string {
	need := int64(startRoom)
	if s.flusher != nil {
		need += int64(s.flusher.Unflushed())
	}
	for _, db := range []string{datadir.RaftlogDir, datadir.StateDir} {
		logs, _ := filepath.Glob(filepath.Join(s.dir, db, "*.log")) // fails for a bad pattern only
		for _, path := range logs {
			if st, err := os.Stat(path); err == nil {
				need += st.Size()
			}
		}
	}
	hint := fmt.Sprintf("make %d MiB of room on the disk of %s", (need+1<<20-1)>>20, s.dir)
	path := filepath.Join(s.dir, ballastFile)
	if _, err := os.Stat(path); err == nil {
		hint += fmt.Sprintf("; or remove %s, start the node, find the largest keys with millrace key list, and delete some with millrace key delete", path)
	}
	return hint
}

const (
	// ballastFile only takes up room. When the disk is full, an operator removes it, so that
	// the node has room to start and clients can delete data. See also dropBallast.
	ballastFile = "ballast"
	// ballastShare limits the ballast to 1/20 of the disk. Its room must hold the memtables that a start rebuilds from the log,
	// because no deletion frees anything before they are flushed.
	ballastShare = 20
	// hollowBelow is the room that a file system may count for a file without any blocks of data.
	hollowBelow = 64 << 10
)

// layBallast creates the ballast file, unless it has its blocks already or the disk has little room.
func (s *space) layBallast(wantBytes int64) {
	u, err := s.fs.GetDiskUsage(s.dir)
	if err != nil || wantBytes == 0 {
		return
	}
	path, size := filepath.Join(s.dir, ballastFile), ballastSize(wantBytes, u)
	old, err := os.Stat(path)
	existed := err == nil
	if existed && !hollow(old, size) || !existed && !errors.Is(err, os.ErrNotExist) {
		return
	}
	if u.AvailBytes < 2*(size+reserveOf(u.TotalBytes)) {
		s.log.Warn("no ballast file was made: the disk has little room", "free_bytes", u.AvailBytes)
		return
	}
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(f.Preallocate(0, int64(size)), f.Close())
	}
	if err != nil {
		s.log.Warn("no ballast file was made", "error", errors.Join(err, s.fs.RemoveAll(path)))
		return
	}
	if made, err := os.Stat(path); err == nil && hollow(made, size) {
		s.log.Warn("the ballast file has no blocks, so that removing it frees no room", "path", path,
			"remedy", "reserve room with the tools of the file system, and set --ballast 0")
	} else if existed {
		s.log.Warn("the ballast file had no blocks, and was made again", "path", path)
	}
}

// ballastSize returns the size of the ballast on a disk.
func ballastSize(wantBytes int64, u vfs.DiskUsage) uint64 {
	return min(uint64(wantBytes), u.TotalBytes/ballastShare)
}

// dropBallast removes the ballast file, if there is one, for a flush on a full disk. Pebble frees the room of a
// removed replica or a deleted key only after a flush, and the flush needs room first. The next start makes the file again.
func (s *space) dropBallast() {
	if err := s.fs.Remove(filepath.Join(s.dir, ballastFile)); !errors.Is(err, os.ErrNotExist) {
		s.log.Warn("the disk is too full for a flush, so the ballast file is given up", "error", err)
	}
}

// hollow reports whether a ballast that should take size bytes takes almost none, or less than half of its length.
// A copy of the file loses its blocks, and a file system that compresses or copies on write may accept a
// reservation without making it. A ballast that is only smaller than size, because the setting has changed, is not hollow.
func hollow(file os.FileInfo, size uint64) bool {
	st, ok := file.Sys().(*syscall.Stat_t)
	const blockBytes = 512 // the unit of st_blocks on every file system
	return ok && st.Blocks*blockBytes < max(file.Size()/2, int64(min(size, hollowBelow)))
}
