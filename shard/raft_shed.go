package shard

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A vacuum must get all records out of the log that were written before it. It asks the leader for a barrier, which is a new record,
// and each replica then sheds the records before that one. The barrier itself stays. A replica that has stopped at it can therefore
// still catch up from the log, because the leader can show that their logs agree.

// barrier commits a new record, and returns an index that is committed and follows all records from before the call.
func (a *admin) barrier(ctx context.Context, term uint64) (uint64, error) {
	inst, err := a.begin(ctx, term, 0)
	if err != nil {
		return 0, err
	}
	defer a.finish()
	index := inst.raft.LastIndex() + 1
	a.writes.proposeEmpty()
	_, err = a.wait(ctx, term, func() bool { return a.gate.index.Load() >= index })
	return index, err
}

// The reasons for which ShedLog is not done yet.
var (
	ErrShedBehind = errors.New("the replica has yet to catch up")
	ErrShedHeld   = errors.New("another replica or a backup still needs its log")

	errShedUnarchived = fmt.Errorf("%w, until the archive has saved it", ErrShedHeld)
)

// archiveMargin is how far an archive must be past a barrier, because the leader's clock may be ahead of this node's.
const archiveMargin = time.Second

// shedRequest is the first call of ShedLog with a barrier. All records before the barrier are older.
type shedRequest struct {
	barrier uint64
	atNS    int64 // on the stopwatch
}

// archiveLacks reports whether the archive has yet to save records before a barrier. It goes by the archive's reports, which all
// nodes get. The pins would not do: they end when the archive stalls, and a follower has none although it may lead next.
func (s *Shard) archiveLacks(barrier uint64) bool {
	asked := s.orders.shedAsked.Load()
	if asked == nil || asked.barrier != barrier {
		asked = &shedRequest{barrier: barrier, atNS: s.watch.now()}
		s.orders.shedAsked.Store(asked)
	}
	if s.cfg.ArchiveLag == nil {
		return false
	}
	lag, awaited := s.cfg.ArchiveLag()
	return awaited && lag+archiveMargin > time.Duration(s.watch.now()-asked.atNS)
}

// ShedLog makes the replica flush its state up to a barrier, and delete the records before that. It does not block, and the
// caller repeats it until it returns nil. It begins only once the archive has these records. Records that others need stay as long
// as they would after any truncation.
func (s *Shard) ShedLog(barrier uint64) error {
	if barrier > s.orders.shedBefore.Load() {
		if s.archiveLacks(barrier) {
			return errShedUnarchived
		}
		s.orders.shedBefore.Store(barrier)
	}
	m, _, err := s.cfg.Log.Marker()
	if err != nil {
		return err
	}
	staged, err := s.cfg.FS.List(s.snapshots.dir)
	if err != nil {
		return err
	}
	if m.Index < barrier || m.Staged != "" || len(staged) > 0 {
		return ErrShedBehind
	}
	first, err := s.cfg.Log.FirstIndex()
	if err == nil && first != 0 && first < barrier {
		return ErrShedHeld
	}
	return err
}

// shed takes the next step towards the barrier of ShedLog: first a snapshot, and then the deletion.
func (s *supervisor) shed(inst *instance) {
	barrier := s.orders.shedBefore.Load()
	if barrier == 0 || s.gate.index.Load() < barrier || s.over.Load() != nil {
		return
	}
	m, _, err := s.cfg.Log.Marker()
	if err != nil || m.Staged != "" {
		return
	}
	if m.Index < barrier {
		s.takeSnapshot(inst)
		return
	}
	if first, _ := inst.log.needs.bounds(); first != 0 && first < barrier {
		s.reviewWith(inst, func() error {
			inst.log.needs.needed() // it lists the replicas, of which the survey then learns
			inst.log.needs.learn(s.guard.survey(inst.ctx, s.otherNodes()))
			return inst.log.truncate(barrier - 1)
		})
	}
}
