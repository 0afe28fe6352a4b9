package shard

import (
	"errors"
	"fmt"
	"sync"
)

// ErrNoRoom is wrapped by the errors with which a node refuses a snapshot or records for lack of room.
var ErrNoRoom = errors.New("the disk lacks room")

// Space is the room on a node's disk, in bytes.
type Space struct {
	Free int64
	// Held is the sum of Shard.HeldBytes, which becomes free when it is needed.
	Held int64
	// Reserve is the free room below which the node refuses writes, and Last the part of it that it needs to start.
	Reserve, Last int64
}

// fit says how well a snapshot fits on a disk. More is better.
type fit int

const (
	fitsNot fit = iota
	fitsIntoReserve
	fitsWell
)

// fit returns how well a snapshot fits if the disk has extraBytes more room, which may be negative.
func (s Space) fit(bytes, extraBytes int64) fit {
	switch left := s.Free + s.Held + extraBytes - bytes; {
	case left >= s.Reserve:
		return fitsWell
	case left >= s.Last:
		return fitsIntoReserve
	}
	return fitsNot
}

// roomStep is the number of bytes of a snapshot between two looks at the disk. A smaller snapshot is always taken, because
// it may replace a large state, and a node needs its cluster map.
const roomStep = 1 << 20

// CopyRoom shares the disk of a node among the snapshots that its replicas receive. A snapshot needs its own size once,
// because Pebble links the received tables.
type CopyRoom struct {
	measure func() Space

	mu       sync.Mutex
	expected map[uint32]int64 // by shard, the bytes that have yet to arrive; guarded by mu
}

// NewCopyRoom returns the CopyRoom of a disk. measure returns its room at the moment of the call.
func NewCopyRoom(measure func() Space) *CopyRoom {
	return &CopyRoom{measure: measure, expected: map[uint32]int64{}}
}

// claim sets room aside for a shard's snapshot until release, or returns why there is none. If the snapshot would fit
// better without the shard's present state, it first calls drop, which reports whether that state is to go.
func (c *CopyRoom) claim(shard uint32, bytes, stateBytes int64, drop func() bool) error {
	if bytes < roomStep {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.expected, shard)
	var others int64
	for _, n := range c.expected {
		others += n
	}
	s := c.measure()
	now := s.fit(bytes, -others)
	refusal := fmt.Errorf("%w for a copy of the shard: it needs %s, and has %s", ErrNoRoom, mebibytes(bytes+s.Last), mebibytes(s.Free+s.Held-others))
	switch {
	case now != fitsWell && len(c.expected) > 0: // the other snapshot frees the state that it replaces
		return fmt.Errorf("%w beside the copy of another shard", refusal)
	case s.fit(bytes, stateBytes-others) > now && drop():
		return fmt.Errorf("%w; the node drops its outdated replica first", refusal)
	case now == fitsNot:
		return refusal
	}
	c.expected[shard] = bytes
	return nil
}

// advance notes that bytes of a shard's snapshot have arrived. It fails when the disk is down to its last room, because the
// estimate was too low, or others have taken the room.
func (c *CopyRoom) advance(shard uint32, bytes, soFar int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := max(c.expected[shard]-bytes, 0)
	c.expected[shard] = left
	if s := c.measure(); s.Free < s.Last+roomStep {
		return fmt.Errorf("%w for a copy of the shard: it needs more than %s, and was full after %s", ErrNoRoom, mebibytes(soFar+left+s.Last), mebibytes(soFar))
	}
	return nil
}

// release ends the claim of a shard, if it has one.
func (c *CopyRoom) release(shard uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.expected, shard)
}

func mebibytes(bytes int64) string { return fmt.Sprintf("%d MiB", (max(bytes, 0)+1<<20-1)>>20) }
