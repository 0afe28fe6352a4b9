package shard

// EachWaitingPop calls f for each key for which blocked pops wait here, with their group and their number.
// f must be quick, and must not use the shard.
func (s *Shard) EachWaitingPop(f func(key, group string, calls int)) {
	w := s.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, k := range w.registry.keys {
		for _, q := range k.groups {
			if q.pops {
				f(q.key, q.group, q.waiters.Len())
			}
		}
	}
}
