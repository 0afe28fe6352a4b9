package stream

import (
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/feed"
	"millrace/stream/internal/store"
)

// State is the memory of the streams of one shard. The goroutine that applies records owns it.
type State = store.State

// Notes are what the reads on one view share about streams.
type Notes = store.Notes

// MaxListBuf is the size of the largest reply whose memory Notes keep for the next read.
const MaxListBuf = entries.MaxListBuf

// IsTooCold reports whether a refusal says that one call needs more cold entries than it may load.
func IsTooCold(refusal *resp.Value) bool { return store.IsTooCold(refusal) }

// PauseMirrors pauses the mirrors of the shard that begins at firstSlot, and returns their names. No node may use that state.
func PauseMirrors(b kv.Batch, firstSlot uint16) (paused []string, err error) {
	return feed.PauseMirrors(b, firstSlot)
}
