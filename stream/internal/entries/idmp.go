package entries

import (
	"math"

	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A producer repeats an XADD when it saw no answer. So that the stream does not add the
// entry twice, the XADD carries the producer's name and an idempotent ID, and the stream
// remembers the entry that each idempotent ID became. The stream keeps the newest
// IDMP-MAXSIZE IDs of each producer, for IDMP-DURATION. store/idmp.go draws the records.

// knownIID returns the ID of the entry that was added with the same idempotent ID before, and
// counts the duplicate. ok is false when there is no such entry.
func knownIID(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (id streamid.ID, ok bool, err error) {
	rec, ok, err := findIID(tx, h, a.PID, a.IdempotentID())
	if err == nil && !ok && a.TimedIID {
		rec.ID, ok, err = PeekUntimedIID(tx, h, a)
	}
	if ok {
		h.IDMP.Duplicates++
		tx.Dirty(h)
	}
	return rec.ID, ok, err
}

// knownValue returns the reply to an XADD that is repeated: the ID or the ticket that the first one got.
func knownValue(tx *store.Tx, h *store.Head, id streamid.ID) resp.Value {
	if n := id.Seq ^ protocol.TicketMark; n > 0 && n <= h.Sched.Last {
		return TicketValue(streamid.ID{MS: id.MS, Seq: n})
	}
	return tx.NewID(id)
}

// findIID returns the record of an idempotent ID, and whether it is known. It forgets an
// expired one.
func findIID(tx *store.Tx, h *store.Head, pid, iid []byte) (rec store.IIDRecord, ok bool, err error) {
	if h.IDMP.IIDs == 0 {
		return rec, false, nil
	}
	p, i := store.IDMPKeyOf(pid), store.IDMPKeyOf(iid)
	v, found, err := tx.KV.Get(h.IIDKey(p, i))
	if err != nil || !found {
		return rec, false, err
	}
	rec, err = store.DecodeIID(h, v)
	if err != nil {
		return rec, false, err
	}
	if h.IDMP.Expired(rec.RecordedMS, tx.NowMS) {
		return rec, false, ForgetIID(tx, h, p, i, rec.Seq, 0)
	}
	return rec, true, nil
}

// PeekIID returns the record of an idempotent ID, and whether it is known. It changes nothing, even if the ID has expired.
func PeekIID(tx *store.Tx, h *store.Head, pid, iid []byte) (rec store.IIDRecord, ok bool, err error) {
	if h.IDMP.IIDs == 0 {
		return rec, false, nil
	}
	v, found, err := tx.KV.Get(h.IIDKey(store.IDMPKeyOf(pid), store.IDMPKeyOf(iid)))
	if err != nil || !found {
		return rec, false, err
	}
	rec, err = store.DecodeIID(h, v)
	return rec, err == nil && !h.IDMP.Expired(rec.RecordedMS, tx.NowMS), err
}

// IDMPAUTO gives an entry the hash of its fields as its idempotent ID. Two reminders may have the same fields, so the ID of a
// delayed entry also has its option:
//
//	 0         16               17      25
//	+---------+----------------+-------+
//	| AutoIID | 'D': DELAY     | ms    |
//	|         | 'A': AT        | u64   |
//	+---------+----------------+-------+
//
// It has the value as it was given, and not the time at which the entry is due, because a repeat comes at a later clock.

// PeekUntimedIID finds the XADD that a repeats, if that was done before the upgrade was finalized. Its ID is only the hash,
// so its record has to show that it was for the same time.
func PeekUntimedIID(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (id streamid.ID, ok bool, err error) {
	rec, ok, err := PeekIID(tx, h, a.PID, protocol.AutoIID(a.Words))
	if err != nil || !ok {
		return streamid.ID{}, false, err
	}
	dueMS := a.Delay.DueMS(rec.RecordedMS)
	if isTicket := rec.ID.Seq&protocol.TicketMark != 0; isTicket {
		return rec.ID, rec.ID.MS == uint64(dueMS), nil
	}
	return rec.ID, dueMS <= rec.RecordedMS, nil // it was added at once, and so would a have been
}

// rememberIID records that an idempotent ID, which is not known, became the entry id. It
// also forgets expired IDs, and the oldest IDs of a producer that now has too many.
func rememberIID(tx *store.Tx, h *store.Head, pid, iid []byte, id streamid.ID) error {
	m := &h.IDMP
	tx.Dirty(h)
	if err := SweepIIDs(tx, h); err != nil {
		return err
	}
	count, err := AddIID(tx, h, pid, iid, id, recordedMS(m, id, tx.NowMS))
	if err != nil || count <= m.MaxSize {
		return err
	}
	return EvictIIDs(tx, h, store.IDMPKeyOf(pid), count-m.MaxSize)
}

// graceMS is the shortest time for which an idempotent ID is remembered. Redis has the same
// minimum in effect, because it removes expired IDs once in this time.
const graceMS = 1000

// recordedMS returns the time from which the age of a new idempotent ID counts, when it
// becomes the entry id. As in Redis this is the time in the entry's ID; it may be old when
// XIDMPRECORD gives the ID. It is at least so late that the ID is remembered for graceMS,
// and at most nowMS, because an ID recorded in the future would keep older ones from being
// swept.
func recordedMS(m *store.IDMPHead, id streamid.ID, nowMS int64) int64 {
	oldest := nowMS - int64(m.Seconds)*1000 + graceMS
	return min(max(int64(min(id.MS, math.MaxInt64)), oldest), nowMS)
}

// AddIID records that an idempotent ID, which is not known, became the entry id, and
// returns the number of IDs now known of its producer. IDs are swept in the order in which
// they were added. So when an ID that was added earlier has a later recordedMS, both stay
// until both are expired.
func AddIID(tx *store.Tx, h *store.Head, pid, iid []byte, id streamid.ID, recordedMS int64) (count uint64, err error) {
	return AddIIDAs(tx, h, pid, iid, store.IIDRecord{ID: id, Seq: h.IDMP.NextSeq, RecordedMS: recordedMS})
}

// AddIIDAs is AddIID with any number that is free.
func AddIIDAs(tx *store.Tx, h *store.Head, pid, iid []byte, rec store.IIDRecord) (count uint64, err error) {
	m := &h.IDMP
	pidKey, iidKey := store.IDMPKeyOf(pid), store.IDMPKeyOf(iid)
	p, err := LoadProducer(tx, h, pidKey)
	if err != nil {
		return 0, err
	}
	seq, recordedMS := rec.Seq, rec.RecordedMS
	tx.NoteItems(h, protocol.SectionTokens, streamid.ID{Seq: seq}, streamid.ID{Seq: seq})
	m.NextSeq = max(m.NextSeq, seq+1)
	m.OldestSeq = min(m.OldestSeq, seq)
	m.Added++
	m.IIDs++
	if p.Count == 0 {
		m.PIDs++
		p.Oldest = seq
	}
	p.Oldest = min(p.Oldest, seq)
	p.Count++
	m.NewestMS = max(m.NewestMS, uint64(max(recordedMS, 0)))
	age := store.EncodeIIDAge(recordedMS, pidKey, iidKey)
	if len(pid) >= store.IDMPKeyMax {
		rec.LongPID = pid
	}
	return p.Count, keyspace.FirstError(
		tx.Batch.Set(h.IIDKey(pidKey, iidKey), rec.Encode()),
		tx.Batch.Set(h.IIDOrderKey(pidKey, seq), iid),
		tx.Batch.Set(h.IIDAgeKey(seq), age),
		putProducer(tx, h, pidKey, p))
}

// LoadProducer returns the record of pid. Its count is zero when there is none.
func LoadProducer(tx *store.Tx, h *store.Head, pid store.IDMPKey) (store.Producer, error) {
	v, ok, err := tx.KV.Get(h.ProducerKey(pid))
	if err != nil || !ok {
		return store.Producer{}, err
	}
	return store.DecodeProducer(h, v)
}

func putProducer(tx *store.Tx, h *store.Head, pid store.IDMPKey, p store.Producer) error {
	if p.Count == 0 {
		h.IDMP.PIDs--
		return tx.Batch.Delete(h.ProducerKey(pid))
	}
	return tx.Batch.Set(h.ProducerKey(pid), p.Encode())
}
