package keyspace

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// The memory that a metered call counts for streams, in bytes.
const (
	streamBytes        = 2400 // of each stream that the call uses, beside its name
	streamCommandBytes = 256  // of a command that writes: it may create a group or a consumer
	streamUnitBytes    = 64   // for each unit that a command spends, because it may decode or write a record for it
)

// streamMeter is the part of a meter for streams. It counts only what follows from the commands and their units.
type streamMeter struct {
	kinds   [256]bool           // of the records of a stream
	used    map[uint64]struct{} // the hashes of the names of the call's streams
	running bool                // whether a command on streams runs
}

func (s *streamMeter) init(types Types) {
	s.used = make(map[uint64]struct{})
	for _, kind := range []byte(types.Of(TypeStream).Kinds) {
		s.kinds[kind] = true
	}
}

func (s *streamMeter) reset() {
	if s.running = false; len(s.used) > maxCached {
		s.used = make(map[uint64]struct{})
	}
	clear(s.used)
}

// covers reports whether the formula for streams stands for a write of key.
func (s *streamMeter) covers(key []byte) bool {
	return s.running || len(key) > ValuePrefixLen && binary.BigEndian.Uint16(key[2:]) == ValueLen && s.kinds[key[ValuePrefixLen]]
}

// holdStream takes the memory of a stream, once in a call.
func (tx *Tx) holdStream(name []byte) {
	used, hash := tx.Store.meter.streams.used, xxh3.Hash(name)
	if _, known := used[hash]; !known {
		used[hash] = struct{}{}
		tx.Spend(streamBytes / (4 * WriteUnit))
		tx.Hold(streamBytes + 2*len(name))
	}
}

// HoldStreamCopy takes the memory of a stream of so many bytes that COPY or RESTORE writes, if the call is metered.
func (tx *Tx) HoldStreamCopy(name []byte, size int) {
	if tx.Metered() {
		tx.holdStream(name)
		tx.Hold(2 * size)
	}
}

// MeterStreamCommand calls run, which runs a command on streams in a metered call, and takes its price.
func (tx *Tx) MeterStreamCommand(c *Command, argv [][]byte, writes bool, run func()) {
	s, before := &tx.Store.meter.streams, tx.Spent
	outer := s.running
	s.running = true
	run()
	s.running = outer
	if writes {
		tx.Spend(c.Work.Word * len(argv) / (2 * wordsUnit))
	}
	size := streamUnitBytes * (tx.Spent - before)
	if writes {
		size += streamCommandBytes
		for _, arg := range argv {
			size += 2 * len(arg) // decoded, and in the batch
		}
	}
	tx.Hold(size)
	for _, i := range c.KeyIndexes(argv) {
		tx.holdStream(argv[i])
	}
}
