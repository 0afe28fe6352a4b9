package shard

import (
	"encoding/binary"
	"sync"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

// isUrgent reports whether a write must not be deferred. Backups and the functions below read Pebble as it is, because a write-back may
// wait for the disk, and the status must not. They must see the cut time, and an intent that a courier is woken for.
//
// The intents of conditional transactions come and go by thousands a second, and most never need to reach Pebble. They may
// show up to deferFor late, which is before a courier would take them. The same holds for receipts.
func isUrgent(key, value []byte) bool {
	if len(key) < 5 || binary.BigEndian.Uint16(key[2:]) != kv.SystemLen {
		return false
	}
	tag := key[4]
	return tag == kv.SystemCutTime || tag == kv.SystemIntent && !intent.IsOrdered(value)
}

// OpenIntents returns the number of open intents in this replica, and the age of the oldest.
func (s *Shard) OpenIntents() (open int, oldest time.Duration) { return s.openIntents() }

// A failed read counts as no intent here. The next command that needs the key reports it.
func (sh *shared) openIntents() (open int, oldest time.Duration) {
	if sh.over.Load() != nil { // after a split, the keys belong to other shards
		return 0, 0
	}
	open, atMS, err := sh.cfg.Machine.OpenIntents(pebblekv.Reader{R: sh.cfg.State})
	if err != nil || atMS == 0 {
		return 0, 0
	}
	oldest = time.Duration(max(sh.clock.own(), sh.clock.last.Load(), atMS)-atMS) * time.Millisecond
	if first, err := sh.cfg.Machine.FirstIntents(pebblekv.Reader{R: sh.cfg.State}); err == nil {
		oldest = max(oldest, sh.intents.longest(first, sh.watch.now()))
	}
	return open, oldest
}

// intentWatch measures with the stopwatch how long intents stay open. Their numbers never go back, so after the clocks were ahead,
// the numbers tell no age until the clocks have caught up.
type intentWatch struct {
	mu      sync.Mutex
	sinceNS map[intent.ID]int64 // when each intent of the last look was first seen
}

// longest notes the intents that are open now, and returns the longest time for which one of them has been seen.
func (w *intentWatch) longest(open []intent.ID, nowNS int64) (age time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := make(map[intent.ID]int64, len(open))
	for _, id := range open {
		sinceNS, seen := w.sinceNS[id]
		if !seen {
			sinceNS = nowNS
		}
		next[id] = sinceNS
		age = max(age, time.Duration(nowNS-sinceNS))
	}
	w.sinceNS = next
	return age
}

// HasReceipts reports whether this replica has receipts of intents.
func (s *Shard) HasReceipts() bool {
	has, err := s.cfg.Machine.HasReceipts(pebblekv.Reader{R: s.cfg.State})
	return has && err == nil
}
