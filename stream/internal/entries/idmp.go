package entries

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A producer repeats an XADD when it saw no answer. So that the stream does not add the
// entry twice, the XADD carries the producer's name and an idempotent ID, and the stream
// remembers the entry that each idempotent ID became. The stream keeps the newest
// IDMP-MAXSIZE IDs of each producer, for IDMP-DURATION. store/idmp.go draws the records.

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

// rememberIID records that an idempotent ID, which is not known, became the entry id. It
// also forgets expired IDs, and the oldest IDs of a producer that now has too many.
func rememberIID(tx *store.Tx, h *store.Head, pid, iid []byte, id streamid.ID) error {
	m := &h.IDMP
	tx.Dirty(h)
	if err := sweepIIDs(tx, h); err != nil {
		return err
	}
	count, err := AddIID(tx, h, pid, iid, id, recordedMS(m, id, tx.NowMS))
	if err != nil || count <= m.MaxSize {
		return err
	}
	return EvictIIDs(tx, h, store.IDMPKeyOf(pid), count-m.MaxSize)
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

// sweepMax is the largest number of expired idempotent IDs that one command forgets. It is
// larger than the number of IDs that one command adds, so that expired ones do not pile up.
const sweepMax = 16

// EvictIIDs forgets the n oldest idempotent IDs of a producer.
func EvictIIDs(tx *store.Tx, h *store.Head, pid store.IDMPKey, n uint64) error {
	p, err := LoadProducer(tx, h, pid)
	if err != nil {
		return err
	}
	type old struct {
		seq uint64
		iid store.IDMPKey
	}
	var gone []old
	lo, hi := h.IIDOrderKey(pid, p.Oldest), keyspace.After(h.IIDOrderKey(pid, 0)[:len(h.Prefix)+3+len(pid)])
	err = tx.Scan(lo, hi, func(key, iid []byte) (bool, error) {
		gone = append(gone, old{binary.BigEndian.Uint64(key[len(key)-8:]), store.IDMPKeyOf(iid)})
		return uint64(len(gone)) < n, nil
	})
	for _, o := range gone {
		err = keyspace.FirstError(err, ForgetIID(tx, h, pid, o.iid, o.seq, o.seq+1))
	}
	return err
}

// ForgetIID forgets one idempotent ID. All IDs of the producer with numbers below oldest are forgotten
// already, so that the next eviction does not pass their tombstones. Zero means that this is not known.
func ForgetIID(tx *store.Tx, h *store.Head, pid, iid store.IDMPKey, seq, oldest uint64) error {
	p, err := LoadProducer(tx, h, pid)
	if err != nil {
		return err
	}
	tx.Dirty(h)
	tx.NoteItems(h, protocol.SectionTokens, streamid.ID{Seq: seq}, streamid.ID{Seq: seq})
	h.IDMP.IIDs--
	p.Count--
	p.Oldest = max(p.Oldest, oldest)
	return keyspace.FirstError(
		tx.Batch.Delete(h.IIDKey(pid, iid)),
		tx.Batch.Delete(h.IIDOrderKey(pid, seq)),
		tx.Batch.Delete(h.IIDAgeKey(seq)),
		putProducer(tx, h, pid, p))
}

// sweepIIDs forgets up to sweepMax expired idempotent IDs, or all of them when none is left
// that has not expired.
func sweepIIDs(tx *store.Tx, h *store.Head) error {
	m := &h.IDMP
	if m.IIDs == 0 {
		return nil
	}
	if m.Expired(int64(m.NewestMS), tx.NowMS) {
		return ForgetAllIIDs(tx, h)
	}
	type old struct {
		seq      uint64
		pid, iid store.IDMPKey
	}
	var gone []old
	oldest := m.NextSeq
	err := tx.Scan(h.IIDAgeKey(m.OldestSeq), h.IIDAgeKey(m.NextSeq), func(key, value []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		recordedMS, pid, iid, err := store.DecodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		if !m.Expired(recordedMS, tx.NowMS) || len(gone) == sweepMax {
			oldest = seq
			return false, nil
		}
		gone = append(gone, old{seq, pid, iid})
		return true, nil
	})
	if err != nil {
		return err
	}
	if m.OldestSeq != oldest {
		m.OldestSeq = oldest
		tx.Dirty(h)
	}
	for _, o := range gone {
		if err := ForgetIID(tx, h, o.pid, o.iid, o.seq, o.seq+1); err != nil {
			return err
		}
	}
	return nil
}

// ForgetAllIIDs forgets every idempotent ID of h.
func ForgetAllIIDs(tx *store.Tx, h *store.Head) error {
	m := &h.IDMP
	if m.IIDs <= keyspace.PointDeleteMax { // a scan of each kind might cross the tombstones of a million others
		if err := tx.IIDRecords(h, tx.Batch.Delete, func() bool { return true }); err != nil {
			return err
		}
	} else {
		for _, kind := range [...]byte{store.KindIID, store.KindIIDOrder, store.KindIIDAge, store.KindProducer} {
			lo := append(append([]byte(nil), h.Prefix...), kind)
			if err := tx.Batch.DeleteRange(lo, keyspace.After(lo)); err != nil {
				return fmt.Errorf("clear idempotent IDs of %q: %w", h.Name, err)
			}
		}
	}
	tx.NoteItems(h, protocol.SectionTokens, streamid.ID{}, streamid.Max)
	m.PIDs, m.IIDs, m.OldestSeq, m.NewestMS = 0, 0, m.NextSeq, 0
	tx.Dirty(h)
	return nil
}

// countMax is the largest number of expired idempotent IDs that LiveIIDs counts. If a stream
// has more of them, and others that have not expired, the rest counts as live.
const countMax = 10_000

// LiveIIDs returns the number of producers and of idempotent IDs that have not expired. A
// stream that no XADD reaches keeps the records of expired ones, but nobody sees them.
func LiveIIDs(tx *store.Tx, h *store.Head) (pids, iids uint64, err error) {
	m := &h.IDMP
	if m.IIDs == 0 || m.Expired(int64(m.NewestMS), tx.NowMS) {
		return 0, 0, nil
	}
	gone := make(map[store.IDMPKey]uint64) // number of expired IDs by producer
	pids, iids = m.PIDs, m.IIDs
	err = tx.Scan(h.IIDAgeKey(m.OldestSeq), h.IIDAgeKey(m.NextSeq), func(_, value []byte) (bool, error) {
		recordedMS, pid, _, err := store.DecodeIIDAge(h, value)
		if err != nil || !m.Expired(recordedMS, tx.NowMS) {
			return false, err
		}
		gone[pid]++
		iids--
		return m.IIDs-iids < countMax, tx.Step(1)
	})
	for pid, n := range gone {
		if err != nil {
			break
		}
		var p store.Producer
		if p, err = LoadProducer(tx, h, pid); err == nil && p.Count == n {
			pids--
		}
	}
	return pids, iids, err
}

// XIDMPRECORD key pid iid id: records the idempotent ID of an existing entry, as if XADD had
// added the entry with it.
var xidmprecord = keyspace.Command{
	Command: command.Command{
		Name: "xidmprecord", Arity: 5, Flags: command.Write | command.DenyOOM | command.Fast,
		Usage:      "key pid iid stream-id",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Categories: []string{"write", "stream", "fast"},
		Since:      "8.6.2", Group: "stream",
		Summary:    "Ties an idempotent ID to an entry that exists.",
		Complexity: "O(1)",
		Check: func(argv [][]byte) *resp.Value {
			_, refusal := parseRecord(argv)
			return refusal
		},
	},
	Work: keyspace.Work{Fixed: 200},
	Run:  store.WithTx(runXIDMPRecord),
}

// Refusals of XIDMPRECORD.
var (
	errRecordNoPID  = resp.Err("ERR producer ID must be non-empty")
	errRecordNoIID  = resp.Err("ERR idempotent ID must be non-empty")
	errRecordNone   = resp.Err("ERR No such message in stream")
	errRecordExists = resp.Err("ERR IID already exists for this producer with a different stream ID")
)

func parseRecord(argv [][]byte) (streamid.ID, *resp.Value) {
	id, ok := protocol.ParseID(argv[4], 0)
	switch {
	case !ok:
		return streamid.ID{}, &protocol.ErrInvalidID
	case len(argv[2]) == 0:
		return streamid.ID{}, &errRecordNoPID
	case len(argv[3]) == 0:
		return streamid.ID{}, &errRecordNoIID
	}
	return id, nil
}

func runXIDMPRecord(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	id, refusal := parseRecord(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	if _, ok, err := tx.GetEntry(h, id); err != nil || !ok {
		return errRecordNone, err
	}
	known, ok, err := findIID(tx, h, argv[2], argv[3])
	switch {
	case err != nil:
		return resp.Value{}, err
	case ok && known.ID == id:
		return resp.OK, nil
	case ok:
		return errRecordExists, nil
	}
	return resp.OK, rememberIID(tx, h, argv[2], argv[3], id)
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

// PeekIID is findIID without any change.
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
