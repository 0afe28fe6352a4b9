package router

import (
	"errors"
	"strings"
	"time"

	"millrace/internal/format/cold"
	"millrace/router/fanout"
)

// coldPause is the time between the reads of a blocked XREADGROUP over several shards while one cannot get its cold entries.
const coldPause = 250 * time.Millisecond

// lacksBlocks reports whether err is the reply of a shard that could not get cold entries.
func lacksBlocks(err error) bool {
	text, _ := errors.AsType[fanout.Refusal](err)
	return strings.HasPrefix(string(text), cold.TextAway) || strings.HasPrefix(string(text), cold.WordLost)
}

// outwaitsCold reports whether a read over several shards goes on after err, because it has only lacked cold entries and a local
// one may come. It pauses first, because the cold entries end each wait at once. Like a shard, it gives up after some seconds,
// or at the end of the BLOCK time.
func (b *blockedRead) outwaitsCold(err error) bool {
	if !b.Grouped || !lacksBlocks(err) || !b.readsNewOnly() {
		return false
	}
	now := b.r.now()
	if b.coldUntil == 0 {
		b.coldUntil = min(now+int64(b.r.lim.Patience), b.end)
	}
	return b.q.c.pipe.sleep(min(coldPause, time.Duration(b.coldUntil-now)), nil) && b.r.now() < b.coldUntil
}
