package streams

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"

	"github.com/zeebo/xxh3"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A producer repeats an XADD when it saw no answer. So that the stream does not add the
// entry twice, the XADD carries the producer's name and an idempotent ID, and the stream
// remembers the entry that each idempotent ID became. A remembered ID has three records and
// is counted in a fourth:
//
//	kind 'd'  n u16, producer, idempotent ID → entry 16, number uvarint, recordedMS varint, length-prefixed long producer
//	kind 'f'  n u16, producer, number u64    → idempotent ID, whole
//	kind 'w'  number u64                     → recordedMS varint, length-prefixed producer, idempotent ID
//	kind 'u'  producer                       → count uvarint, oldest number uvarint
//
// 'd' is for look-ups. 'f' orders the IDs of one producer, of which the newest MaxSize are
// kept. 'w' orders all IDs of the stream, of which those older than Seconds are forgotten.
// Each new ID gets the next higher number.
//
// Keys have short forms of long texts (see idmpKey), and so has 'w'. The whole text of a long
// producer is at the end of 'd', where DUMP finds it; for a short one that is empty.

// The bounds of the settings for idempotent producers.
const (
	MinIDMPSeconds, MaxIDMPSeconds = 1, 86400
	MinIDMPSize, MaxIDMPSize       = 1, 10000
)

// graceMS is the shortest time for which an idempotent ID is remembered. Redis has the same
// minimum in effect, because it removes expired IDs once in this time.
const graceMS = 1000

// idmpKey is a producer or an idempotent ID as keys have it. A text of up to idmpKeyMax-1
// bytes is its own key. A longer one becomes idmpKeyMax bytes: its first bytes and its
// SHA-256. So no two texts have the same key, and no key grows with a client's text.
type idmpKey string

const idmpKeyMax = 64

func keyOfText(text []byte) idmpKey {
	if len(text) < idmpKeyMax {
		return idmpKey(text)
	}
	sum := sha256.Sum256(text)
	return idmpKey(text[:idmpKeyMax-len(sum)]) + idmpKey(sum[:])
}

// idmpHead is the part of a head about idempotent producers.
type idmpHead struct {
	Seconds    uint64 // how long an idempotent ID is remembered
	MaxSize    uint64 // how many of them are remembered for one producer
	PIDs       uint64 // producers with a remembered idempotent ID
	IIDs       uint64 // remembered idempotent IDs
	Added      uint64 // idempotent IDs ever added
	Duplicates uint64 // XADDs that added no entry because their idempotent ID was known
	NextSeq    uint64 // the number of the next idempotent ID
	OldestSeq  uint64 // lower bound of the numbers of remembered IDs
	NewestMS   uint64 // upper bound of the recordedMS of remembered IDs
}

func (m *idmpHead) fields() [9]*uint64 {
	return [...]*uint64{&m.Seconds, &m.MaxSize, &m.PIDs, &m.IIDs, &m.Added, &m.Duplicates, &m.NextSeq, &m.OldestSeq, &m.NewestMS}
}

func (m *idmpHead) append(dst []byte) []byte {
	for _, v := range m.fields() {
		dst = binary.AppendUvarint(dst, *v)
	}
	return dst
}

func readIDMP(r *keyspace.Reader) (m idmpHead) {
	for _, v := range m.fields() {
		*v = r.Uvarint()
	}
	return m
}

// producer is the record of one producer.
type producer struct {
	count  uint64 // its remembered idempotent IDs
	oldest uint64 // lower bound of their numbers
}

// iidRecord is the record of one idempotent ID.
type iidRecord struct {
	id         ID     // the entry that it became
	seq        uint64 // its number
	recordedMS int64  // when it counts as added; see idmpHead.recordedMS
	longPID    []byte // its producer, if that is longer than a key
}

func (rec iidRecord) encode() []byte {
	b := binary.AppendVarint(binary.AppendUvarint(rec.id.appendBytes(nil), rec.seq), rec.recordedMS)
	return wire.AppendBytes(b, rec.longPID)
}

func decodeIID(h *Head, b []byte) (iidRecord, error) {
	r := keyspace.NewReader(b)
	rec := iidRecord{id: readID(&r), seq: r.Uvarint(), recordedMS: r.Varint(), longPID: r.Bytes()}
	return rec, r.Err("idempotent ID", h.Name)
}

func encodeIIDAge(recordedMS int64, pid, iid idmpKey) []byte {
	return wire.AppendBytes(wire.AppendBytes(binary.AppendVarint(nil, recordedMS), []byte(pid)), []byte(iid))
}

func decodeIIDAge(h *Head, b []byte) (recordedMS int64, pid, iid idmpKey, err error) {
	r := keyspace.NewReader(b)
	recordedMS, pid, iid = r.Varint(), idmpKey(r.Bytes()), idmpKey(r.Bytes())
	return recordedMS, pid, iid, r.Err("age of an idempotent ID", h.Name)
}

func (p producer) encode() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, p.count), p.oldest)
}

func decodeProducer(h *Head, b []byte) (producer, error) {
	r := keyspace.NewReader(b)
	p := producer{count: r.Uvarint(), oldest: r.Uvarint()}
	return p, r.Err("producer", h.Name)
}

func (h *Head) iidKey(pid, iid idmpKey) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+3+len(pid)+len(iid)), h.Prefix...), kindIID)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return append(k, iid...)
}

func (h *Head) iidOrderKey(pid idmpKey, seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+11+len(pid)), h.Prefix...), kindIIDOrder)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return binary.BigEndian.AppendUint64(k, seq)
}

func (h *Head) iidAgeKey(seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+9), h.Prefix...), kindIIDAge)
	return binary.BigEndian.AppendUint64(k, seq)
}

func (h *Head) producerKey(pid idmpKey) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+1+len(pid)), h.Prefix...), kindProducer)
	return append(k, pid...)
}

// recordedMS returns the time from which the age of a new idempotent ID counts, when it
// becomes the entry id. As in Redis this is the time in the entry's ID; it may be old when
// XIDMPRECORD gives the ID. It is at least so late that the ID is remembered for graceMS,
// and at most nowMS, because an ID recorded in the future would keep older ones from being
// swept.
func (m *idmpHead) recordedMS(id ID, nowMS int64) int64 {
	oldest := nowMS - int64(m.Seconds)*1000 + graceMS
	return min(max(int64(min(id.MS, math.MaxInt64)), oldest), nowMS)
}

// findIID returns the record of an idempotent ID, and whether it is known. It forgets an
// expired one.
func (tx *Tx) findIID(h *Head, pid, iid []byte) (rec iidRecord, ok bool, err error) {
	if h.IDMP.IIDs == 0 {
		return rec, false, nil
	}
	p, i := keyOfText(pid), keyOfText(iid)
	v, found, err := tx.KV.Get(h.iidKey(p, i))
	if err != nil || !found {
		return rec, false, err
	}
	rec, err = decodeIID(h, v)
	if err != nil {
		return rec, false, err
	}
	if h.IDMP.expired(rec.recordedMS, tx.NowMS) {
		return rec, false, tx.forgetIID(h, p, i, rec.seq, 0)
	}
	return rec, true, nil
}

// producer returns the record of pid. Its count is zero when there is none.
func (tx *Tx) producer(h *Head, pid idmpKey) (producer, error) {
	v, ok, err := tx.KV.Get(h.producerKey(pid))
	if err != nil || !ok {
		return producer{}, err
	}
	return decodeProducer(h, v)
}

func (tx *Tx) putProducer(h *Head, pid idmpKey, p producer) error {
	if p.count == 0 {
		h.IDMP.PIDs--
		return tx.Batch.Delete(h.producerKey(pid))
	}
	return tx.Batch.Set(h.producerKey(pid), p.encode())
}

// rememberIID records that an idempotent ID, which is not known, became the entry id. It
// also forgets expired IDs, and the oldest IDs of a producer that now has too many.
func (tx *Tx) rememberIID(h *Head, pid, iid []byte, id ID) error {
	m := &h.IDMP
	tx.dirty(h)
	if err := tx.sweepIIDs(h); err != nil {
		return err
	}
	count, err := tx.addIID(h, pid, iid, id, m.recordedMS(id, tx.NowMS))
	if err != nil || count <= m.MaxSize {
		return err
	}
	return tx.evictIIDs(h, keyOfText(pid), count-m.MaxSize)
}

// addIID records that an idempotent ID, which is not known, became the entry id, and
// returns the number of IDs now known of its producer. IDs are swept in the order in which
// they were added. So when an ID that was added earlier has a later recordedMS, both stay
// until both are expired.
func (tx *Tx) addIID(h *Head, pid, iid []byte, id ID, recordedMS int64) (count uint64, err error) {
	return tx.addIIDAs(h, pid, iid, iidRecord{id: id, seq: h.IDMP.NextSeq, recordedMS: recordedMS})
}

// addIIDAs is addIID with any number that is free.
func (tx *Tx) addIIDAs(h *Head, pid, iid []byte, rec iidRecord) (count uint64, err error) {
	m := &h.IDMP
	pidKey, iidKey := keyOfText(pid), keyOfText(iid)
	p, err := tx.producer(h, pidKey)
	if err != nil {
		return 0, err
	}
	seq, recordedMS := rec.seq, rec.recordedMS
	tx.noteItems(h, SectionTokens, ID{Seq: seq}, ID{Seq: seq})
	m.NextSeq = max(m.NextSeq, seq+1)
	m.OldestSeq = min(m.OldestSeq, seq)
	m.Added++
	m.IIDs++
	if p.count == 0 {
		m.PIDs++
		p.oldest = seq
	}
	p.oldest = min(p.oldest, seq)
	p.count++
	m.NewestMS = max(m.NewestMS, uint64(max(recordedMS, 0)))
	age := encodeIIDAge(recordedMS, pidKey, iidKey)
	if len(pid) >= idmpKeyMax {
		rec.longPID = pid
	}
	return p.count, keyspace.FirstError(
		tx.Batch.Set(h.iidKey(pidKey, iidKey), rec.encode()),
		tx.Batch.Set(h.iidOrderKey(pidKey, seq), iid),
		tx.Batch.Set(h.iidAgeKey(seq), age),
		tx.putProducer(h, pidKey, p))
}

// AutoIID returns the idempotent ID that IDMPAUTO gives an entry: a hash of its fields and
// values that does not depend on the order of the fields. It is the same as in Redis, so that
// it is still known after DUMP and RESTORE. The rule is that of createIdempotencyHash in redis
// src/t_stream.c.
func AutoIID(words [][]byte) []byte {
	var sum, xor xxh3.Uint128 // of the pairs' hashes, each half by itself
	var buf []byte
	for i := 0; i+1 < len(words); i += 2 {
		buf = binary.LittleEndian.AppendUint64(append(buf[:0], words[i]...), uint64(len(words[i])))
		buf = append(buf, words[i+1]...)
		pair := xxh3.Hash128(buf)
		sum.Lo, sum.Hi = sum.Lo+pair.Lo, sum.Hi+pair.Hi
		xor.Lo, xor.Hi = xor.Lo^pair.Lo, xor.Hi^pair.Hi
	}
	out := binary.LittleEndian.AppendUint64(nil, sum.Lo^bits.RotateLeft64(xor.Hi, 1))
	return binary.LittleEndian.AppendUint64(out, sum.Hi^bits.RotateLeft64(xor.Lo, 1))
}

// printIDMPKey describes a key about idempotent IDs. It returns the kind, such as "iid", and
// the rest, such as `"producer" "id"`. ok is false when it cannot read the key.
func printIDMPKey(kind byte, rest []byte) (what, which string, ok bool) {
	pid, tail := []byte(nil), rest
	if kind == kindIID || kind == kindIIDOrder {
		if len(rest) < 2 || len(rest) < 2+int(binary.BigEndian.Uint16(rest)) {
			return "", "", false
		}
		n := 2 + int(binary.BigEndian.Uint16(rest))
		pid, tail = rest[2:n], rest[n:]
	}
	switch {
	case kind == kindIID:
		return "iid", fmt.Sprintf("%q %q", pid, tail), true
	case kind == kindIIDOrder && len(tail) == 8:
		return "iid-order", fmt.Sprintf("%q %d", pid, binary.BigEndian.Uint64(tail)), true
	case kind == kindIIDAge && len(tail) == 8:
		return "iid-age", fmt.Sprint(binary.BigEndian.Uint64(tail)), true
	case kind == kindProducer:
		return "producer", fmt.Sprintf("%q", rest), true
	}
	return "", "", false
}

// printIDMPRecord describes the value of a record about idempotent IDs.
func printIDMPRecord(h *Head, kind byte, value []byte) (string, error) {
	switch kind {
	case kindIID:
		rec, err := decodeIID(h, value)
		text := fmt.Sprintf("entry=%v number=%d recordedMS=%d", rec.id, rec.seq, rec.recordedMS)
		if len(rec.longPID) > 0 {
			text += fmt.Sprintf(" producer=%q", rec.longPID)
		}
		return text, err
	case kindIIDOrder:
		return fmt.Sprintf("iid=%q", value), nil
	case kindIIDAge:
		recordedMS, pid, iid, err := decodeIIDAge(h, value)
		return fmt.Sprintf("recordedMS=%d producer=%q iid=%q", recordedMS, pid, iid), err
	}
	p, err := decodeProducer(h, value)
	return fmt.Sprintf("count=%d oldest=%d", p.count, p.oldest), err
}

// sweepMax is the largest number of expired idempotent IDs that one command forgets. It is
// larger than the number of IDs that one command adds, so that expired ones do not pile up.
const sweepMax = 16

// expired reports whether an idempotent ID recorded at recordedMS is to be forgotten.
func (m *idmpHead) expired(recordedMS, nowMS int64) bool {
	return recordedMS <= nowMS-int64(m.Seconds)*1000
}

// evictIIDs forgets the n oldest idempotent IDs of a producer.
func (tx *Tx) evictIIDs(h *Head, pid idmpKey, n uint64) error {
	p, err := tx.producer(h, pid)
	if err != nil {
		return err
	}
	type old struct {
		seq uint64
		iid idmpKey
	}
	var gone []old
	lo, hi := h.iidOrderKey(pid, p.oldest), keyspace.After(h.iidOrderKey(pid, 0)[:len(h.Prefix)+3+len(pid)])
	err = tx.Scan(lo, hi, func(key, iid []byte) (bool, error) {
		gone = append(gone, old{binary.BigEndian.Uint64(key[len(key)-8:]), keyOfText(iid)})
		return uint64(len(gone)) < n, nil
	})
	for _, o := range gone {
		err = keyspace.FirstError(err, tx.forgetIID(h, pid, o.iid, o.seq, o.seq+1))
	}
	return err
}

// forgetIID forgets one idempotent ID. All IDs of the producer with numbers below oldest are forgotten
// already, so that the next eviction does not pass their tombstones. Zero means that this is not known.
func (tx *Tx) forgetIID(h *Head, pid, iid idmpKey, seq, oldest uint64) error {
	p, err := tx.producer(h, pid)
	if err != nil {
		return err
	}
	tx.dirty(h)
	tx.noteItems(h, SectionTokens, ID{Seq: seq}, ID{Seq: seq})
	h.IDMP.IIDs--
	p.count--
	p.oldest = max(p.oldest, oldest)
	return keyspace.FirstError(
		tx.Batch.Delete(h.iidKey(pid, iid)),
		tx.Batch.Delete(h.iidOrderKey(pid, seq)),
		tx.Batch.Delete(h.iidAgeKey(seq)),
		tx.putProducer(h, pid, p))
}

// sweepIIDs forgets up to sweepMax expired idempotent IDs, or all of them when none is left
// that has not expired.
func (tx *Tx) sweepIIDs(h *Head) error {
	m := &h.IDMP
	if m.IIDs == 0 {
		return nil
	}
	if m.expired(int64(m.NewestMS), tx.NowMS) {
		return tx.forgetAllIIDs(h)
	}
	type old struct {
		seq      uint64
		pid, iid idmpKey
	}
	var gone []old
	oldest := m.NextSeq
	err := tx.Scan(h.iidAgeKey(m.OldestSeq), h.iidAgeKey(m.NextSeq), func(key, value []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[len(key)-8:])
		recordedMS, pid, iid, err := decodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		if !m.expired(recordedMS, tx.NowMS) || len(gone) == sweepMax {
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
		tx.dirty(h)
	}
	for _, o := range gone {
		if err := tx.forgetIID(h, o.pid, o.iid, o.seq, o.seq+1); err != nil {
			return err
		}
	}
	return nil
}

// forgetAllIIDs forgets every idempotent ID of h.
func (tx *Tx) forgetAllIIDs(h *Head) error {
	m := &h.IDMP
	if m.IIDs <= keyspace.PointDeleteMax { // a scan of each kind might cross the tombstones of a million others
		if err := tx.iidRecords(h, tx.Batch.Delete, func() bool { return true }); err != nil {
			return err
		}
	} else {
		for _, kind := range [...]byte{kindIID, kindIIDOrder, kindIIDAge, kindProducer} {
			lo := append(append([]byte(nil), h.Prefix...), kind)
			if err := tx.Batch.DeleteRange(lo, keyspace.After(lo)); err != nil {
				return fmt.Errorf("clear idempotent IDs of %q: %w", h.Name, err)
			}
		}
	}
	tx.noteItems(h, SectionTokens, ID{}, MaxID)
	m.PIDs, m.IIDs, m.OldestSeq, m.NewestMS = 0, 0, m.NextSeq, 0
	tx.dirty(h)
	return nil
}

// countMax is the largest number of expired idempotent IDs that liveIIDs counts. If a stream
// has more of them, and others that have not expired, the rest counts as live.
const countMax = 10_000

// liveIIDs returns the number of producers and of idempotent IDs that have not expired. A
// stream that no XADD reaches keeps the records of expired ones, but nobody sees them.
func (tx *Tx) liveIIDs(h *Head) (pids, iids uint64, err error) {
	m := &h.IDMP
	if m.IIDs == 0 || m.expired(int64(m.NewestMS), tx.NowMS) {
		return 0, 0, nil
	}
	gone := make(map[idmpKey]uint64) // number of expired IDs by producer
	pids, iids = m.PIDs, m.IIDs
	err = tx.Scan(h.iidAgeKey(m.OldestSeq), h.iidAgeKey(m.NextSeq), func(_, value []byte) (bool, error) {
		recordedMS, pid, _, err := decodeIIDAge(h, value)
		if err != nil || !m.expired(recordedMS, tx.NowMS) {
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
		var p producer
		if p, err = tx.producer(h, pid); err == nil && p.count == n {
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
	Run:  withTx(runXIDMPRecord),
}

// Refusals of XIDMPRECORD.
var (
	errRecordNoPID  = resp.Err("ERR producer ID must be non-empty")
	errRecordNoIID  = resp.Err("ERR idempotent ID must be non-empty")
	errRecordNone   = resp.Err("ERR No such message in stream")
	errRecordExists = resp.Err("ERR IID already exists for this producer with a different stream ID")
)

func parseRecord(argv [][]byte) (ID, *resp.Value) {
	id, ok := parseID(argv[4], 0)
	switch {
	case !ok:
		return ID{}, &errInvalidID
	case len(argv[2]) == 0:
		return ID{}, &errRecordNoPID
	case len(argv[3]) == 0:
		return ID{}, &errRecordNoIID
	}
	return id, nil
}

func runXIDMPRecord(tx *Tx, argv [][]byte) (resp.Value, error) {
	id, refusal := parseRecord(argv)
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	if _, ok, err := tx.getEntry(h, id); err != nil || !ok {
		return errRecordNone, err
	}
	known, ok, err := tx.findIID(h, argv[2], argv[3])
	switch {
	case err != nil:
		return resp.Value{}, err
	case ok && known.id == id:
		return resp.OK, nil
	case ok:
		return errRecordExists, nil
	}
	return resp.OK, tx.rememberIID(h, argv[2], argv[3], id)
}
