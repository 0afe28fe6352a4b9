package shard

// WaitingPops returns for each key the number of blocked calls that wait here to pop an element of it.
func (s *Shard) WaitingPops() map[string]int { return s.waits.pops() }

func (w *waits) pops() map[string]int {
	counts := make(map[string]int)
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, k := range w.registry.keys {
		for _, q := range k.groups {
			if q.pops {
				counts[key] += q.waiters.Len()
			}
		}
	}
	return counts
}
