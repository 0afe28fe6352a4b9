package entries

import (
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A scheduled entry waits outside of its stream, where no reader, group or trim sees it. When its time has come, _DUE
// promotes it: it adds the entry under the next ID, as an XADD would.
//
//	XADD s DELAY 60000 * f v                  once, in a minute
//	XSCHED SET s beat EVERY 10s * f v         again and again
//
// Until then the entry has a ticket, such as @1733000060000-7: its time, and a number that keeps the order of scheduling.
// The ticket has the form of an ID, and is in the key. A repeating entry gets a new ticket after each promotion, so a
// second key leads from its name to the ticket.

// The bounds of scheduled entries.
const (
	maxScheduled = 1_000_000 // of a stream
	MaxRepeating = 1000      // of a stream
)

// TicketValue returns a ticket as a reply. No parser of IDs accepts it.
func TicketValue(ticket streamid.ID) resp.Value { return resp.Bulk(ticket.Append([]byte{'@'})) }

// knownValue returns the reply to an XADD that is repeated: the ID or the ticket that the first one got.
func knownValue(tx *store.Tx, h *store.Head, id streamid.ID) resp.Value {
	if n := id.Seq ^ protocol.TicketMark; n > 0 && n <= h.Sched.Last {
		return TicketValue(streamid.ID{MS: id.MS, Seq: n})
	}
	return tx.NewID(id)
}

var errManyDelayed = resp.Err(fmt.Sprintf("FULL The stream has %d scheduled entries. The command was not done.", maxScheduled))

// delay runs an XADD whose entry is due later. A nil h is a missing stream, which is created at name.
func delay(tx *store.Tx, h *store.Head, name []byte, a *protocol.AddArgs) (_ resp.Value, err error) {
	dueMS := a.Delay.DueMS(tx.NowMS)
	if dueMS-tx.NowMS > protocol.MaxDelayMS {
		return refuseTime(protocol.ErrDelay, "AT", dueMS, "too far ahead"), nil
	}
	s := &protocol.Scheduled{Entry: protocol.AppendEntry(nil, a.Words)}
	switch endMS, refusal := a.End.At(dueMS); {
	case refusal != nil:
		return *refusal, nil
	case endMS != 0 && endMS <= dueMS:
		return *keyspace.BadExpireTime("xadd"), nil
	case h != nil && h.Sched.Count >= maxScheduled:
		return errManyDelayed, nil
	case a.End.Relative:
		s.TTLMS = uint64(endMS - dueMS)
	default:
		s.EndMS = uint64(endMS)
	}
	if h == nil {
		if h, err = tx.CreateStream(name); err != nil {
			return resp.Value{}, err
		}
	}
	h.Fence = max(h.Fence, a.Cond.Fence)
	ticket := h.NewTicket(dueMS)
	if err = Schedule(tx, h, ticket, s); err == nil && a.PID != nil {
		err = rememberIID(tx, h, a.PID, a.IdempotentID(), streamid.ID{MS: ticket.MS, Seq: ticket.Seq | protocol.TicketMark})
	}
	return TicketValue(ticket), err
}

// Schedule stores s under a ticket that no other entry has. Its name must be free.
func Schedule(tx *store.Tx, h *store.Head, ticket streamid.ID, s *protocol.Scheduled) error {
	if h.Sched.Count == 0 || ticket.Less(h.Sched.First) {
		h.Sched.First = ticket
	}
	if s.Expires() {
		h.NoteExpiring()
	}
	tx.NoteItems(h, protocol.SectionScheduled, ticket, ticket)
	h.Sched.Count++
	h.Sched.Bytes += uint64(len(s.Entry))
	tx.Modify(&h.Key)
	err := tx.Batch.Set(tx.IDKey(h, store.KindScheduled, ticket), s.Encode())
	if s.Repeats() {
		h.Sched.Repeating++
		err = keyspace.FirstError(err, tx.Batch.Set(h.NamedKey(store.KindRepeating, s.Name), ticket.AppendBytes(nil)))
	}
	return keyspace.FirstError(err, tx.Wake(h, max(int64(ticket.MS), tx.NowMS)))
}

// Unschedule deletes s, which has this ticket.
func Unschedule(tx *store.Tx, h *store.Head, ticket streamid.ID, s *protocol.Scheduled) error {
	tx.NoteItems(h, protocol.SectionScheduled, ticket, ticket)
	h.Sched.Count--
	h.Sched.Bytes -= uint64(len(s.Entry))
	tx.Modify(&h.Key)
	err := tx.Batch.Delete(tx.IDKey(h, store.KindScheduled, ticket))
	if s.Repeats() {
		h.Sched.Repeating--
		err = keyspace.FirstError(err, tx.Batch.Delete(h.NamedKey(store.KindRepeating, s.Name)))
	}
	return err
}

// FindScheduled returns the entry that a ticket or a name stands for, or nil. h may be nil.
func FindScheduled(tx *store.Tx, h *store.Head, word []byte) (ticket streamid.ID, s *protocol.Scheduled, err error) {
	if h == nil || h.Sched.Count == 0 {
		return streamid.ID{}, nil, nil
	}
	ticket, ok := protocol.ParseTicket(word)
	if !ok {
		if ticket, ok, err = tx.GetID(h.NamedKey(store.KindRepeating, word)); !ok {
			return streamid.ID{}, nil, err
		}
	}
	return ScheduledAt(tx, h, ticket)
}

// ScheduledAt is FindScheduled for a ticket.
func ScheduledAt(tx *store.Tx, h *store.Head, ticket streamid.ID) (_ streamid.ID, s *protocol.Scheduled, err error) {
	v, ok, err := tx.KV.Get(tx.IDKey(h, store.KindScheduled, ticket))
	if err = keyspace.FirstError(err, tx.StepWrite(len(v))); err != nil || !ok { // decoding copies it
		return streamid.ID{}, nil, err
	}
	s, err = protocol.DecodeScheduled(v)
	return ticket, s, err
}

const (
	// PromotePauseMS is the time after which a promotion to a full stream or onto full disks is tried again.
	PromotePauseMS = 1000
	// RepeatUnits are the units for finding the times of a repeating entry.
	RepeatUnits = 16
)

// Promote is the duty that adds scheduled entries to their stream, in the order of their tickets.
func Promote(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if h.Sched.Count > 0 && promotionWaits(h) { // the end of the wait wakes it
		return 0, tx.NowMS + store.MirroredPauseMS, nil
	}
	before, first := tx.Spent, streamid.Max // of the tickets that stay
	refused := false
	var moved handover
	var waitsUntilMS int64 // for the ancestors of a partition
	if max(h.Sched.First.MS, h.Sched.StuckUntilMS) <= uint64(tx.NowMS) {
		h.Sched.StuckUntilMS = 0
		err = tx.EachScheduled(h, streamid.ID{}, func(ticket streamid.ID, record []byte) (bool, error) {
			ok, err := ticket.MS <= uint64(tx.NowMS) && tx.Spent-before < most, error(nil)
			if ok {
				waitsUntilMS, err = awaitAncestors(tx, h, ticket)
				ok = waitsUntilMS == 0 && err == nil
			}
			if ok {
				if p, elsewhere, err := MovedTo(tx, h, record); elsewhere || err != nil {
					first = streamid.Lesser(first, ticket)
					return !tx.NoSpace && moved.add(p, ticket, record), keyspace.FirstError(err, tx.StepWrite(len(record)))
				}
				ok, err = MayPromote(tx, h, ticket, record)
				refused = !ok
			}
			if !ok {
				first = streamid.Lesser(first, ticket)
				return false, err
			}
			again, err := PromoteOne(tx, h, ticket, record)
			first = streamid.Lesser(first, again)
			return true, err
		})
		if h.Sched.Count > 0 {
			h.Sched.First = first
			if tx.NoSpace && first.MS <= uint64(tx.NowMS) {
				h.Sched.StuckUntilMS = uint64(tx.NowMS + PromotePauseMS)
			}
		}
		err = keyspace.FirstError(beginHandover(tx, h, &moved), err)
	}
	switch {
	case h.Sched.Count == 0:
	case waitsUntilMS != 0: // their answer wakes it
		nextMS = waitsUntilMS
	case tx.MayAppend(h) || tx.NoSpace || !refused && tx.Level >= level.Three:
		nextMS = max(int64(max(h.Sched.First.MS, h.Sched.StuckUntilMS)), tx.NowMS)
	default:
		nextMS = max(int64(h.Sched.First.MS), tx.NowMS+PromotePauseMS)
	}
	return tx.Spent - before, nextMS, err
}

// MayPromote reports whether h takes a scheduled entry now.
func MayPromote(tx *store.Tx, h *store.Head, ticket streamid.ID, record []byte) (bool, error) {
	return retention.TakesOwnEntry(tx, h, func() ([][]byte, error) {
		s, err := protocol.DecodeScheduled(record)
		if err != nil {
			return nil, err
		}
		words, err := protocol.EntryWords(s.Entry)
		return s.WithTime(words, int64(ticket.MS)), err
	})
}

// PromoteOne adds a scheduled entry to h. It returns the next ticket of the entry, or streamid.Max if there is none. A repeating
// entry is added once for all times that it has missed.
func PromoteOne(tx *store.Tx, h *store.Head, ticket streamid.ID, record []byte) (again streamid.ID, err error) {
	s, err := protocol.DecodeScheduled(record)
	if err != nil {
		return streamid.Max, err
	}
	words, err := protocol.EntryWords(s.Entry)
	if err = keyspace.FirstError(err, Unschedule(tx, h, ticket, s)); err != nil {
		return streamid.Max, err
	}
	if again = streamid.Max; s.Repeats() {
		lastMS, nextMS, err := s.Runs(int64(ticket.MS), tx.NowMS)
		if nextMS == 0 && err == nil {
			nextMS = keptUntilMS(tx, s)
		}
		if nextMS != 0 {
			again = streamid.ID{MS: uint64(nextMS), Seq: ticket.Seq}
			err = Schedule(tx, h, again, s)
		}
		if err = keyspace.FirstError(err, tx.Step(RepeatUnits)); err != nil {
			return streamid.Max, err
		}
		if HasEnded(tx, ticket, s) {
			return again, nil
		}
		words = s.WithTime(words, lastMS)
	}
	return again, AppendScheduled(tx, h, s, words)
}

// AppendScheduled adds the entry of s to h, with these words.
func AppendScheduled(tx *store.Tx, h *store.Head, s *protocol.Scheduled, words [][]byte) error {
	endMS := s.EndMS
	if s.TTLMS != 0 {
		endMS = min(uint64(tx.NowMS)+s.TTLMS, math.MaxInt64)
	}
	tx.Count(protocol.Promoted, 1)
	return AppendOwn(tx, h, h.Name, words, int64(endMS))
}

// A step of the clock can carry a repeating entry past its UNTIL. The step may be right, so the entry comes no more. But it may be
// wrong, so the schedule stays for a while under a ticket after its UNTIL, and a reset of the time revives it (stream/reset.go).

// HasEnded reports whether s only waits for a reset under this ticket.
func HasEnded(tx *store.Tx, ticket streamid.ID, s *protocol.Scheduled) bool {
	return tx.Level >= level.AgesOutlastSteps && s.IsOverAt(int64(ticket.MS))
}

// keptUntilMS returns the time of that ticket for a repeating entry that has no further run, or zero if it is over by any clock.
func keptUntilMS(tx *store.Tx, s *protocol.Scheduled) int64 {
	lagMS, waitEndMS := tx.State.Sys.Steps.Lag(tx.NowMS, keyspace.StepWaitMS)
	untilMS := int64(min(s.UntilMS, MaxTicketPart-1))
	if lagMS == 0 || untilMS+lagMS <= tx.NowMS {
		return 0
	}
	return max(min(waitEndMS, untilMS+lagMS), untilMS+1)
}

// MaxTicketPart bounds the time and the number of a restored ticket, so that no sum overflows.
const MaxTicketPart = 1 << 53

// promotionWaits reports whether h must promote nothing for now: it has a handover under way, or it is an origin whose partitions are not open yet.
func promotionWaits(h *store.Head) bool {
	return h.IsPartition() && (!h.Part.Family.Handed.IsZero() || h.Part.Phase == store.PhaseClosed)
}
