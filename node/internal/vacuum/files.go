package vacuum

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"millrace/internal/base/tick"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/datadir"
	"millrace/node/placement"
	"millrace/raftlog/disk"
	"millrace/shard"
)

// cleanFiles returns nil once no file of this node has data that the shards have purged before the call.
func (s *Service) cleanFiles(ctx context.Context) (rewritten uint64, err error) {
	defer s.rate.Store(defaultRate)
	logs := shedding{Service: s, barriers: make(map[uint32]uint64), absent: absences{}}
	opened, err := logs.run(ctx)
	if err != nil {
		return 0, err
	}
	o := disk.VacuumOptions{
		Spend: func(n uint64) {
			s.throttle.Add(int(n))
			s.throttle.Pass(0, ctx.Done())
		},
		Report: s.files.report, Harmless: isAppliedKey,
	}
	inLog, err := s.RaftLog.Vacuum(ctx, o)
	if err != nil {
		return 0, err
	}
	inState, err := s.State.Vacuum(ctx, o)
	if err != nil {
		return 0, err
	}
	if err := s.removeScraps(); err != nil {
		return 0, err
	}
	if s.Tier != nil {
		s.files.report("emptying the cache of cold entries, and waiting for uploads", 0, 0)
		if err := s.Tier.Vacuum(ctx); err != nil {
			return 0, err
		}
	}
	s.cleanReplicas.Store(opened)
	return inLog + inState, nil
}

// isAppliedKey reports whether key has the position of a shard. Each barrier overwrites that, so no vacuum could find such a table clean.
func isAppliedKey(key []byte) bool {
	return len(key) > slotBytes && bytes.Equal(key[slotBytes:], appliedKeyEnd)
}

// A key begins with its slot.
const slotBytes = 2

var appliedKeyEnd = kv.SystemKey(0, kv.SystemApplied)[slotBytes:]

// removeScraps deletes the files that a crash has left of a trial or of a copy, and the cache of a bucket that the node no longer has.
func (s *Service) removeScraps() error {
	dirs := []string{datadir.TrialDir}
	if s.Tier == nil {
		dirs = append(dirs, datadir.TierCacheDir)
	}
	staged, err := os.ReadDir(filepath.Join(s.DataDir, datadir.StagingDir))
	if err != nil {
		return err
	}
	m := s.Members.Table().Map()
	for _, e := range staged { // a replica cleans its own directory, but nobody opens one of a shard that was split
		if id, err := strconv.ParseUint(e.Name(), 10, 32); err == nil && isGone(m, uint32(id)) {
			dirs = append(dirs, filepath.Join(datadir.StagingDir, e.Name()))
		}
	}
	for _, dir := range dirs {
		if err := os.RemoveAll(filepath.Join(s.DataDir, dir)); err != nil {
			return err
		}
	}
	return nil
}

func isGone(m *placement.Map, id uint32) bool {
	return id != placement.MetaShard && id < m.NextID() && m.Shard(id) == nil && m.EndedShard(id) == nil
}

// shedding gets all records out of the logs of a node that were written before it began, and their effects into its tables.
type shedding struct {
	*Service
	barriers map[uint32]uint64 // by shard
	absent   absences
	unled    time.Time // since when a shard has given no barrier; zero if all have
}

// run returns once each replica has shed its log, and those that have moved away are removed. It returns Replicas.Opened as of then.
func (s *shedding) run(ctx context.Context) (opened uint64, err error) {
	for {
		opened = s.Replicas.Opened()
		ids, err := s.shardsOnDisk()
		if err != nil {
			return 0, err
		}
		var waits []string
		unled := false
		for _, id := range ids {
			wait, err := s.shed(ctx, id)
			if err != nil {
				return 0, fmt.Errorf("shard %d: %w", id, err)
			}
			if wait != "" {
				waits = append(waits, fmt.Sprintf("waiting for shard %d: %s", id, wait))
			}
			unled = unled || wait == noLeader
		}
		if len(waits) == 0 {
			return opened, nil
		}
		if !unled {
			s.unled = time.Time{}
		}
		s.files.report(waits[0], uint64(len(ids)-len(waits)), uint64(len(ids)))
		if !tick.Sleep(ctx, poll) {
			return 0, ctx.Err()
		}
	}
}

// shardsOnDisk returns the shards of which this node has a replica, a log or a state.
func (s *shedding) shardsOnDisk() ([]uint32, error) {
	ids, err := s.RaftLog.Shards()
	if err != nil {
		return nil, err
	}
	ids = slices.AppendSeq(ids, maps.Keys(s.Replicas.All()))
	for _, sh := range s.Members.Table().Shards() { // an heir has the state of its parent before it has a log
		owner, err := shard.OwnerOf(s.State.DB, sh.First)
		if err != nil {
			return nil, err
		}
		if owner == sh.ID {
			ids = append(ids, sh.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

const noLeader = "no leader answers"

// shed takes the next step for one shard. It returns "" once the shard is done, and otherwise why it is not.
func (s *shedding) shed(ctx context.Context, id uint32) (wait string, err error) {
	replica := s.Replicas.Get(id)
	if replica == nil {
		return "its replica is being opened or removed", nil
	}
	if err := replica.Halted(); err != nil {
		return "", fmt.Errorf("the replica has halted: %w", err)
	}
	if wait, err = s.shedReplica(ctx, id, replica); wait == "" || err != nil {
		return "", err
	}
	st := replica.Status()
	_, err = s.findAway(s.absent, slices.Concat(st.Voters, st.Nonvoters))
	return wait, err
}

func (s *shedding) shedReplica(ctx context.Context, id uint32, replica *shard.Shard) (wait string, err error) {
	wasSplit := id != placement.MetaShard && s.Members.Table().ShardByID(id) == nil
	if wasSplit || replica.Ended() != nil {
		return "its split is not finished", nil
	}
	if s.barriers[id] == 0 {
		v, err := s.Caller.Do(ctx, id, call.Admin, []byte("BARRIER"))
		if err != nil {
			return noLeader, s.tolerate(err)
		}
		s.barriers[id] = uint64(v.Int)
	}
	err = replica.ShedLog(s.barriers[id])
	s.warnOfArchive()
	switch {
	case errors.Is(err, shard.ErrShedBehind), errors.Is(err, shard.ErrShedHeld):
		return err.Error(), nil
	case s.Replicas.Get(id) != replica:
		return "its replica is being removed", nil
	}
	return "", err
}

// warnOfArchive tells the log and the client if replicas shed their logs although an archive has not saved them.
func (s *shedding) warnOfArchive() {
	lag, awaited := s.ArchiveLag()
	if awaited || lag == 0 {
		return
	}
	lag = lag.Truncate(time.Second)
	if s.files.warn(fmt.Sprintf("the archive is %v behind, so the vacuum has not waited for it: the archive has a gap until its next backup", lag)) {
		s.Log.Warn("a vacuum goes on without the archive, which has a gap until its next backup", "lag", lag)
	}
}

// tolerate returns the error of a request for a barrier once such requests have failed for leaderlessAfter.
func (s *shedding) tolerate(err error) error {
	if s.unled.IsZero() {
		s.unled = time.Now()
	}
	if time.Since(s.unled) < leaderlessAfter {
		return nil
	}
	return err
}
