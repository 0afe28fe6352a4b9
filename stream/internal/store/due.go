package store

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/streamid"
)

// Duty does one kind of work on a stream, as far as it is due at tx.NowMS. It may read, write or delete about most
// records. units is how many it did. nextMS is the time at which there may be more work: tx.NowMS if the duty
// had to stop early, and zero if only another command can create work.
type Duty func(tx *Tx, h *Head, most int) (units int, nextMS int64, err error)

// The bounds of one _DUE. It takes a few milliseconds. A stream with more work than DueOfStream goes back to the agenda,
// behind those that were due before.
const (
	DueUnits    = 1024
	DueOfStream = 512
	// ShortDue divides both bounds for _DUE SHORT.
	ShortDue = 4
)

// DueWork bounds the work of a _DUE, and of the commands that do such work for another shard.
var DueWork = keyspace.Work{Fixed: 12 * (DueUnits + DueOfStream)}

// MirroredPauseMS is the time between two looks whether a stream with work is still mirrored.
const MirroredPauseMS = 10_000

// ColdPauseMS is the time after which a duty looks again for a cold block that it has wished. So a stream that waits for the
// bucket costs four records a second.
const ColdPauseMS = 250

// MinDutyUnits is the share of a duty when those before it have used all units up.
const MinDutyUnits = 32

// DoDuties calls some duties of h, and makes sure that h is on the agenda when they want to be called next.
func (tx *Tx) DoDuties(h *Head, some []Duty, most int) (units int, err error) {
	nextMS := int64(0)
	for _, do := range some {
		n, atMS, err := do(tx, h, max(most-units, MinDutyUnits))
		if tx.Forgive(err) { // _DUE is not undone, because the work of other streams must not wait for the bucket
			atMS, err = tx.NowMS+ColdPauseMS, nil
		}
		if err != nil {
			return units, fmt.Errorf("work of %q: %w", h.Name, err)
		}
		units, nextMS = units+n, keyspace.Earliest(nextMS, atMS)
	}
	return units, tx.Resume(h, nextMS)
}

// MayAppend reports whether a duty can add an entry to h now. A nil h is a missing stream.
func (tx *Tx) MayAppend(h *Head) bool {
	return !tx.NoSpace && (h == nil || h.Type == keyspace.TypeStream && !h.IsRoot() && !h.Expired(tx.NowMS) && h.Last != streamid.Max && !h.FullWith(0))
}

// Wake puts h on the agenda at atMS, unless it is there at an earlier time.
func (tx *Tx) Wake(h *Head, atMS int64) error {
	if h.AgendaMS != 0 && h.AgendaMS <= atMS {
		return nil
	}
	return tx.SetAgenda(h, atMS)
}

// Resume is Wake, except that zero means never.
func (tx *Tx) Resume(h *Head, atMS int64) error {
	if atMS == 0 {
		return nil
	}
	return tx.Wake(h, atMS)
}

// SetAgenda makes the duties of h due at atMS. Zero means never.
func (tx *Tx) SetAgenda(h *Head, atMS int64) error { return tx.SetDue(h, atMS, h.Garbage.DueMS) }

// DueMS returns the time of h on the agenda; zero: it is not there. Tx.Reclaim has a time of its own, so that
// the duties, and what commands say of them, do not depend on how entries are stored.
func (h *Head) DueMS() int64 { return keyspace.Earliest(h.AgendaMS, h.Garbage.DueMS) }

// SetDue sets the times of the duties of h and of Tx.Reclaim, and moves h to the earlier one on the agenda.
func (tx *Tx) SetDue(h *Head, dutiesMS, reclaimMS int64) error {
	if dutiesMS == h.AgendaMS && reclaimMS == h.Garbage.DueMS {
		return nil
	}
	from, to := h.DueMS(), keyspace.Earliest(dutiesMS, reclaimMS)
	if from != to && from != 0 {
		if err := tx.DropTime(kv.SystemAgenda, h.Name, from); err != nil {
			return err
		}
	}
	h.AgendaMS, h.Garbage.DueMS = dutiesMS, reclaimMS
	tx.Dirty(h)
	if from == to || to == 0 {
		return nil
	}
	return tx.AddTime(kv.SystemAgenda, h.Name, to)
}
