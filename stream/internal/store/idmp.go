package store

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A remembered idempotent ID (entries/idmp.go) has three records and is counted in a fourth:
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
// Keys have short forms of long texts (see IDMPKey), and so has 'w'. The whole text of a long
// producer is at the end of 'd', where DUMP finds it; for a short one that is empty.

// IDMPKey is a producer or an idempotent ID as keys have it. A text of up to IDMPKeyMax-1
// bytes is its own key. A longer one becomes IDMPKeyMax bytes: its first bytes and its
// SHA-256. So no two texts have the same key, and no key grows with a client's text.
type IDMPKey string

// IDMPKeyMax is the length in bytes of the key of a long text.
const IDMPKeyMax = 64

// IDMPKeyOf returns the key of a producer or of an idempotent ID.
func IDMPKeyOf(text []byte) IDMPKey {
	if len(text) < IDMPKeyMax {
		return IDMPKey(text)
	}
	sum := sha256.Sum256(text)
	return IDMPKey(text[:IDMPKeyMax-len(sum)]) + IDMPKey(sum[:])
}

// IDMPHead is the part of a head about idempotent producers.
type IDMPHead struct {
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

func (m *IDMPHead) fields() [9]*uint64 {
	return [...]*uint64{&m.Seconds, &m.MaxSize, &m.PIDs, &m.IIDs, &m.Added, &m.Duplicates, &m.NextSeq, &m.OldestSeq, &m.NewestMS}
}

func (m *IDMPHead) append(dst []byte) []byte {
	for _, v := range m.fields() {
		dst = binary.AppendUvarint(dst, *v)
	}
	return dst
}

func readIDMP(r *keyspace.Reader) (m IDMPHead) {
	for _, v := range m.fields() {
		*v = r.Uvarint()
	}
	return m
}

// IIDRecord is the record of one idempotent ID.
type IIDRecord struct {
	ID         streamid.ID // the entry that it became
	Seq        uint64      // its number
	RecordedMS int64       // when it counts as added; see entries.recordedMS
	LongPID    []byte      // its producer, if that is longer than a key
}

// Encode returns the value of a record of kind 'd'.
func (rec IIDRecord) Encode() []byte {
	b := binary.AppendVarint(binary.AppendUvarint(rec.ID.AppendBytes(nil), rec.Seq), rec.RecordedMS)
	return wire.AppendBytes(b, rec.LongPID)
}

// DecodeIID reads the value of a record of kind 'd' of h.
func DecodeIID(h *Head, b []byte) (IIDRecord, error) {
	r := keyspace.NewReader(b)
	rec := IIDRecord{ID: protocol.ReadID(&r), Seq: r.Uvarint(), RecordedMS: r.Varint(), LongPID: r.Bytes()}
	return rec, r.Err("idempotent ID", h.Name)
}

// Producer is the record of one producer.
type Producer struct {
	Count  uint64 // its remembered idempotent IDs
	Oldest uint64 // lower bound of their numbers
}

// Encode returns the value of a record of kind 'u'.
func (p Producer) Encode() []byte {
	return binary.AppendUvarint(binary.AppendUvarint(nil, p.Count), p.Oldest)
}

// DecodeProducer reads the value of a record of kind 'u' of h.
func DecodeProducer(h *Head, b []byte) (Producer, error) {
	r := keyspace.NewReader(b)
	p := Producer{Count: r.Uvarint(), Oldest: r.Uvarint()}
	return p, r.Err("producer", h.Name)
}

// EncodeIIDAge returns the value of a record of kind 'w'.
func EncodeIIDAge(recordedMS int64, pid, iid IDMPKey) []byte {
	return wire.AppendBytes(wire.AppendBytes(binary.AppendVarint(nil, recordedMS), []byte(pid)), []byte(iid))
}

// DecodeIIDAge reads the value of a record of kind 'w' of h.
func DecodeIIDAge(h *Head, b []byte) (recordedMS int64, pid, iid IDMPKey, err error) {
	r := keyspace.NewReader(b)
	recordedMS, pid, iid = r.Varint(), IDMPKey(r.Bytes()), IDMPKey(r.Bytes())
	return recordedMS, pid, iid, r.Err("age of an idempotent ID", h.Name)
}

// IIDKey returns the key of kind 'd' of an idempotent ID.
func (h *Head) IIDKey(pid, iid IDMPKey) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+3+len(pid)+len(iid)), h.Prefix...), KindIID)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return append(k, iid...)
}

// IIDOrderKey returns the key of kind 'f' of the idempotent ID with the number seq.
func (h *Head) IIDOrderKey(pid IDMPKey, seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+11+len(pid)), h.Prefix...), KindIIDOrder)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return binary.BigEndian.AppendUint64(k, seq)
}

// IIDAgeKey returns the key of kind 'w' of the idempotent ID with the number seq.
func (h *Head) IIDAgeKey(seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+9), h.Prefix...), KindIIDAge)
	return binary.BigEndian.AppendUint64(k, seq)
}

// ProducerKey returns the key of kind 'u' of a producer.
func (h *Head) ProducerKey(pid IDMPKey) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+1+len(pid)), h.Prefix...), KindProducer)
	return append(k, pid...)
}

// printIDMPKey describes a key about idempotent IDs. It returns the kind, such as "iid", and
// the rest, such as `"producer" "id"`. ok is false when it cannot read the key.
func printIDMPKey(kind byte, rest []byte) (what, which string, ok bool) {
	pid, tail := []byte(nil), rest
	if kind == KindIID || kind == KindIIDOrder {
		if len(rest) < 2 || len(rest) < 2+int(binary.BigEndian.Uint16(rest)) {
			return "", "", false
		}
		n := 2 + int(binary.BigEndian.Uint16(rest))
		pid, tail = rest[2:n], rest[n:]
	}
	switch {
	case kind == KindIID:
		return "iid", fmt.Sprintf("%q %q", pid, tail), true
	case kind == KindIIDOrder && len(tail) == 8:
		return "iid-order", fmt.Sprintf("%q %d", pid, binary.BigEndian.Uint64(tail)), true
	case kind == KindIIDAge && len(tail) == 8:
		return "iid-age", fmt.Sprint(binary.BigEndian.Uint64(tail)), true
	case kind == KindProducer:
		return "producer", fmt.Sprintf("%q", rest), true
	}
	return "", "", false
}

// PrintIDMPRecord describes the value of a record about idempotent IDs.
func PrintIDMPRecord(h *Head, kind byte, value []byte) (string, error) {
	switch kind {
	case KindIID:
		rec, err := DecodeIID(h, value)
		text := fmt.Sprintf("entry=%v number=%d recordedMS=%d", rec.ID, rec.Seq, rec.RecordedMS)
		if len(rec.LongPID) > 0 {
			text += fmt.Sprintf(" producer=%q", rec.LongPID)
		}
		return text, err
	case KindIIDOrder:
		return fmt.Sprintf("iid=%q", value), nil
	case KindIIDAge:
		recordedMS, pid, iid, err := DecodeIIDAge(h, value)
		return fmt.Sprintf("recordedMS=%d producer=%q iid=%q", recordedMS, pid, iid), err
	}
	p, err := DecodeProducer(h, value)
	return fmt.Sprintf("count=%d oldest=%d", p.Count, p.Oldest), err
}

// Expired reports whether an idempotent ID recorded at recordedMS is to be forgotten.
func (m *IDMPHead) Expired(recordedMS, nowMS int64) bool {
	return recordedMS <= nowMS-int64(m.Seconds)*1000
}
