package shard

import (
	"encoding/binary"
	"time"

	"millrace/kv"
	"millrace/kv/pebblekv"
)

// isOfIntents reports whether key holds intents or receipts. Writes of such keys are not deferred, so that the functions below
// can read Pebble as it is. A write-back may wait for the disk, and the status must not.
func isOfIntents(key []byte) bool {
	if len(key) < 5 || binary.BigEndian.Uint16(key[2:]) != kv.SystemLen {
		return false
	}
	tag := key[4]
	return tag == kv.SystemIntents || tag == kv.SystemCutTime || kv.SystemLedger <= tag && tag <= kv.SystemReceipt
}

// OpenIntents returns the number of open intents in this replica, and the age of the oldest.
func (s *Shard) OpenIntents() (open int, oldest time.Duration) { return s.openIntents() }

// A failed read counts as no intent here. The next command that needs the key reports it.
func (sh *shared) openIntents() (open int, oldest time.Duration) {
	m := sh.can.Coordinator
	if m == nil || sh.over.Load() != nil { // after a split, the keys belong to other shards
		return 0, 0
	}
	open, atMS, err := m.OpenIntents(pebblekv.Reader{R: sh.cfg.State})
	if err != nil || atMS == 0 {
		return 0, 0
	}
	return open, time.Duration(max(sh.clock.own(), sh.clock.last.Load(), atMS)-atMS) * time.Millisecond
}

// HasReceipts reports whether this replica has receipts of intents.
func (s *Shard) HasReceipts() bool {
	m := s.can.Coordinator
	if m == nil {
		return false
	}
	has, err := m.HasReceipts(pebblekv.Reader{R: s.cfg.State})
	return has && err == nil
}
