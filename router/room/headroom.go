package room

import (
	"sync/atomic"

	"millrace/internal/format/growth"
)

const (
	// ampleBytes is more than the calls that are in flight at one moment can write.
	ampleBytes = 4 << 30
	// largeResult is the size from which a result counts at once. The reserve has room for a second of smaller ones.
	largeResult = 4 << 10
	// inFlight is the number of a shard's records that may be on their way, each with one large result.
	inFlight = 4
)

// Headroom bounds the results of calls that were admitted while the disk had room. A pipeline of SUNIONSTOREs can wait in
// a shard's queue, and fill the whole reserve before the next measurement. So the leader asks again when a call enters the log.
// The zero value bounds nothing, and any goroutine may use it.
type Headroom struct {
	disk    atomic.Pointer[Disk] // at the last Measure
	written atomic.Uint64        // since then
}

// Measure gives h the state of the disk.
func (h *Headroom) Measure(d Disk) {
	h.written.Store(0)
	h.disk.Store(&d)
}

// Wrote counts the bytes that a replica of this node has added with one call.
func (h *Headroom) Wrote(bytes uint64) {
	if bytes >= largeResult {
		h.written.Add(bytes)
	}
}

// Limit returns the limit of a call that enters the log now. It is zero if the disk has ample room, or the call writes only its arguments.
// New results must leave half of the reserve, so that workers go on. Moves may use half of the room above Exhausted, as at Low.
func (h *Headroom) Limit(cmds [][][]byte) growth.Limit {
	d := h.disk.Load()
	if d == nil {
		return growth.Limit{}
	}
	above := func(s Stage) uint64 {
		taken := d.UnflushedBytes + h.written.Load() + s.Below(d.ReserveBytes)
		return d.FreeBytes - min(d.FreeBytes, taken)
	}
	if above(Scarce) >= ampleBytes {
		return growth.Limit{}
	}
	p := ProfileOf(cmds)
	if !p.unbounded() || p.internal { // the later steps of an internal call cannot be refused
		return growth.Limit{}
	}
	return growth.Limit{Bytes: p.ownBytes() + above(Scarce)/inFlight, MoveBytes: p.ownBytes() + above(Exhausted)/2}
}
