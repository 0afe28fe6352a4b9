package entries

import (
	"errors"

	"millrace/internal/format/cold"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// expectCold notes how far a read would still go within limit, if err is the miss of a cold block. COUNT allows left more entries.
// The shard then fetches all blocks of the page at once, and does not run the read again for each few of them.
//
// A read of several streams does not call it, because blocks that one stream may not need would use up the pins of the others.
func expectCold(tx *store.Tx, err error, left int64, limit *protocol.ReadLimit) {
	m, isMiss := errors.AsType[*cold.Miss](err)
	if !isMiss || tx.Lists == nil {
		return
	}
	bytes := int64(limit.Memory)
	if limit.MaxSize > 0 {
		bytes = min(bytes, limit.MaxSize-limit.Bytes)
	}
	if limit.MaxCount > 0 {
		left = min(left, limit.MaxCount-limit.Entries)
	}
	m.Expect(left, bytes)
}
