package shard

// EachWaitingPop calls f for each key for which blocked pops wait here, with their group and their number. first says
// that one of them names this key before its others. f must be quick, and must not use the shard.
func (s *Shard) EachWaitingPop(f func(key, group string, calls int, first bool)) {
	w := s.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range w.registry.keys {
		for _, q := range k.groups {
			if q.pops {
				f(q.key, q.group, q.waiters.Len(), q.isFirstOfAny())
			}
		}
	}
}

// isFirstOfAny reports whether q is the first queue of one of its waiters.
func (q *keyQueue) isFirstOfAny() bool {
	for e := q.waiters.Front(); e != nil; e = e.Next() {
		if e.Value.(*waiter).queues[0] == q {
			return true
		}
	}
	return false
}
