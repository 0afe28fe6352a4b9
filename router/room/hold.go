package room

import "time"

const (
	// CalmTime is how long producers must be calm before workers resume.
	CalmTime = 45 * time.Second
	// Producers are calm while they use at most 1/calmShare of the room within CalmTime. At that rate it lasts for twelve minutes.
	calmShare = 16
	// Workers do not resume with less room than 1/leastShare of the reserve, because they could not keep the jobs that they take.
	leastShare = 32
	// Below 1/pressedShare of the reserve, the bytes of refused calls count as used. Producers that only wait for the next take
	// would otherwise halve the room with each attempt to resume, until none is left. Calls that would stay refused do not count.
	pressedShare = 4
)

// A hold decides whether a disk is at the stage Scarce, where workers are held.
//
// Taking stops at a line, so that the room below it is left for the jobs that are out. But only workers free the disk, and they
// would wait for ever. So once producers are calm, the line is lowered to the middle of the room that is left above Exhausted.
// It rises again with the free bytes. For example, with a reserve of 2,048 MiB, of which 256 are below Exhausted:
//
//	free   line
//	1,100  1,024  workers take jobs
//	  704  1,024  workers are held
//	  704    480  the producers have been calm for CalmTime, so workers resume
//	1,200    728  the backlog drains
//
// The zero value is ready.
type hold struct {
	lowered uint64 // bytes by which the line is below half of the reserve

	// Of the present period of calm, while workers are held.
	since        time.Time // zero: workers are not held
	freeThen     uint64
	refusedBytes uint64
}

// line returns the free bytes below which workers are held.
func (h *hold) line(reserveBytes uint64) uint64 {
	top := Scarce.Below(reserveBytes)
	return top - min(h.lowered, top)
}

// held reports whether the last step has left workers held.
func (h *hold) held() bool { return !h.since.IsZero() }

// step takes a measurement of the disk, and the bytes that calls were refused to add since the one before.
func (h *hold) step(now time.Time, d Disk, refusedBytes uint64) {
	top, bottom := Scarce.Below(d.ReserveBytes), Exhausted.Below(d.ReserveBytes)
	room := d.FreeBytes - min(d.FreeBytes, bottom)
	toMiddle := top - min(bottom+room/2, top)
	if d.FreeBytes >= h.line(d.ReserveBytes) {
		*h = hold{lowered: min(h.lowered, toMiddle)}
		return
	}
	if d.FreeBytes < d.ReserveBytes/pressedShare {
		h.refusedBytes += refusedBytes
	}
	used := h.freeThen - min(h.freeThen, d.FreeBytes) + h.refusedBytes
	switch {
	case !h.held(), used > room/calmShare:
		*h = hold{lowered: h.lowered, since: now, freeThen: d.FreeBytes}
	case now.Sub(h.since) < CalmTime:
	case d.CanResume():
		*h = hold{lowered: toMiddle}
	default: // a new period begins, or else a trickle would add up
		*h = hold{lowered: h.lowered, since: now, freeThen: d.FreeBytes}
	}
}

// Disk is a measurement of a disk.
type Disk struct {
	FreeBytes      uint64
	UnflushedBytes uint64 // the next flush will take them from FreeBytes
	ReserveBytes   uint64
}

// CanResume reports whether d has enough room for held workers to resume.
func (d Disk) CanResume() bool {
	return d.FreeBytes >= Exhausted.Below(d.ReserveBytes)+d.ReserveBytes/leastShare
}
