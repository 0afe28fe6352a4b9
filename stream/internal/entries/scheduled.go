package entries

import (
	"fmt"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A scheduled entry waits outside of its stream, where no reader, group or trim sees it. When its time has come, _DUE
// promotes it (promote.go): it adds the entry under the next ID, as an XADD would.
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

// MaxTicketPart bounds the time and the number of a restored ticket, so that no sum overflows.
const MaxTicketPart = 1 << 53

// TicketValue returns a ticket as a reply. No parser of IDs accepts it.
func TicketValue(ticket streamid.ID) resp.Value { return resp.Bulk(ticket.Append([]byte{'@'})) }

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

// refuseTime attaches a time that is out of range to its refusal, with its unit.
func refuseTime(refusal resp.Value, option string, unixMS int64, fault string) resp.Value {
	return *detail.Attach(refusal, fmt.Sprintf("%s %d is %s; it counts milliseconds since 1970", option, unixMS, fault))
}
