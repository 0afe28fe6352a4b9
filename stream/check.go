package stream

import (
	"millrace/internal/keyspace"
	"millrace/stream/internal/inspect"
	"millrace/stream/internal/store"
)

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
