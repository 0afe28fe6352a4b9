package stream

import (
	"fmt"
	"math"

	"millrace/kv"
	"millrace/stream/rdb"
)

// Load is the reverse of Export for a string, or a stream with only the features of Redis: it creates a key that does
// not exist yet. A stream may have any size, because its chunks are taken one at a time. It is for a state that no node uses.
func (s *State) Load(b kv.Batch, nowMS int64, k *rdb.Key) (err error) {
	if s.sys == nil {
		if s.sys, err = loadSystem(b, s.firstSlot); err != nil {
			return err
		}
	}
	tx := &Tx{NowMS: nowMS, Level: max(s.recordLevel(), s.sys.level), firstSlot: s.firstSlot, lastSlot: s.lastSlot, kv: b, batch: b, state: s, budget: math.MaxInt}
	if k.Stream == nil {
		err = tx.putString(k.Name, nil, k.String, k.ExpireAtMS)
	} else {
		err = tx.loadStream(k)
	}
	if err := firstError(err, tx.end(), tx.closeSearches(), s.open.sealAll(b)); err != nil {
		return fmt.Errorf("stream: load %q: %w", k.Name, err)
	}
	return nil
}

func (tx *Tx) loadStream(k *rdb.Key) error {
	empty := *k.Stream
	empty.Chunks = nil
	if err := tx.restoreStream(k.Name, &empty, k.ExpireAtMS); err != nil {
		return err
	}
	h, err := tx.loadHead(k.Name)
	if err != nil {
		return err
	}
	for c := range k.Chunks {
		if h.Chunks == 0 {
			h.First = ID(c.Entries[0].ID)
		} else if err := tx.putChunk(h, &h.Tail); err != nil {
			return err
		}
		h.Chunks++
		if err := tx.restoreChunk(h, c, true, nil); err != nil {
			return err
		}
	}
	return nil
}

// AutoIID returns the idempotent ID that IDMPAUTO gives an entry with these fields and values.
func AutoIID(words [][]byte) []byte { return autoIID(words) }
