package stream

import (
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/feed"
	"millrace/stream/internal/inspect"
	"millrace/stream/internal/store"
)

// Package state cannot import the packages in internal. This file gives it the names that concern all streams of a shard.

// State is the memory of the streams of one shard. The goroutine that applies records owns it.
type State = store.State

// Notes are what the reads on one view share about streams.
type Notes = store.Notes

// PauseMirrors pauses the mirrors of the shard that begins at firstSlot, and returns their names. No node may use that state.
func PauseMirrors(b kv.Batch, firstSlot uint16) (paused []string, err error) {
	return feed.PauseMirrors(b, firstSlot)
}

// Records describes the system records of streams to the dump tool and to the consistency check.
var Records = inspect.SystemRecords

// Check compares the system records of streams with the streams of one shard.
type Check = inspect.Check

// NewCheck returns the check of the shard that begins at firstSlot.
func NewCheck(firstSlot uint16) *Check { return inspect.NewCheck(firstSlot) }

// AgendaMS returns the time at which k must be in the due queue, or zero.
func AgendaMS(k *keyspace.Key) int64 { return store.HeadOf(k).DueMS() }

// IsPending reports whether key is that of a record of pending entries.
func IsPending(key []byte) bool { return store.IsPending(key) }
