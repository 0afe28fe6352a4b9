package shard

// The part of a watchedLog that Raft has truncated, and that is held for others. raft_retain.go decides for how long.

// surveyShare is the part of the trailing records after which the other replicas are asked again: one in so many.
const surveyShare = 4

// adopt treats the records that a start finds up to the marker as held, if they are more than a log keeps for its own sake.
// They are not in the account, so an idle shard would otherwise keep them for ever.
func (w *watchedLog) adopt(marker uint64) error {
	first, err := w.FirstIndex()
	if err != nil || first == 0 || first > marker {
		return err
	}
	if w.limits.cost(marker-first, w.Bytes(first, marker)) > w.limits.LogBytes {
		w.due = marker - min(marker, minTrailing)
	}
	return nil
}

// truncate takes the records up to hi out of the account, and deletes those that nobody needs.
func (w *watchedLog) truncate(hi uint64) error {
	w.mu.Lock()
	w.forgetHeadLocked(hi)
	w.due = max(w.due, hi)
	w.mu.Unlock()
	return w.release()
}

// release deletes the held records that nobody needs, counting some further pins.
func (w *watchedLog) release(pins ...uint64) error {
	w.mu.Lock()
	due := w.due
	w.mu.Unlock()
	hi := min(due, w.needs.needed(pins...)-1)
	first, err := w.FirstIndex()
	if err != nil || first == 0 || hi < first {
		return err
	}
	return w.LogStore.DeleteRange(first, hi)
}

// releaseForReview is release without a truncation by Raft. So it waits for a backup that is away, as a quiet log does.
func (w *watchedLog) releaseForReview() error {
	w.mu.Lock()
	index, awaited := w.backupIndex, w.watch.now() < w.backupUntilNS
	w.mu.Unlock()
	if awaited {
		return w.release(index)
	}
	return w.release()
}

// held returns the number and about the size of the held records.
func (w *watchedLog) held() (records uint64, bytes int64) {
	w.mu.Lock()
	due := w.due
	w.mu.Unlock()
	first, err := w.FirstIndex()
	if err != nil || first == 0 || due < first {
		return 0, 0
	}
	return due + 1 - first, w.Bytes(first, due)
}

// wantsReview reports whether records are held, or so many were written that the known positions of the others are too old.
func (w *watchedLog) wantsReview() bool {
	if records, _ := w.held(); records > 0 {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unsurveyed.bytes > w.limits.TrailingBytes/surveyShare || w.unsurveyed.records > w.limits.TrailingRecords/surveyShare
}

// surveyed notes that the others are asked for their positions now.
func (w *watchedLog) surveyed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsurveyed = segment{}
}

// HeldBytes returns about the size of the records that the log holds only for other replicas and for backups. The node
// gets that room back when Config.Tight reports true.
func (s *Shard) HeldBytes() int64 {
	inst := s.current.Load()
	if inst == nil {
		return 0
	}
	_, bytes := inst.log.held()
	return bytes
}
