package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
)

// IDMPKey is a producer or an idempotent ID as keys have it. A text of up to entries.IDMPKeyMax-1
// bytes is its own key. A longer one becomes entries.IDMPKeyMax bytes: its first bytes and its
// SHA-256. So no two texts have the same key, and no key grows with a client's text.
type IDMPKey string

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

func DecodeIIDAge(h *Head, b []byte) (recordedMS int64, pid, iid IDMPKey, err error) {
	r := keyspace.NewReader(b)
	recordedMS, pid, iid = r.Varint(), IDMPKey(r.Bytes()), IDMPKey(r.Bytes())
	return recordedMS, pid, iid, r.Err("age of an idempotent ID", h.Name)
}

func (h *Head) IIDKey(pid, iid IDMPKey) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+3+len(pid)+len(iid)), h.Prefix...), KindIID)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return append(k, iid...)
}

func (h *Head) IIDOrderKey(pid IDMPKey, seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+11+len(pid)), h.Prefix...), KindIIDOrder)
	k = append(binary.BigEndian.AppendUint16(k, uint16(len(pid))), pid...)
	return binary.BigEndian.AppendUint64(k, seq)
}

func (h *Head) IIDAgeKey(seq uint64) []byte {
	k := append(append(make([]byte, 0, len(h.Prefix)+9), h.Prefix...), KindIIDAge)
	return binary.BigEndian.AppendUint64(k, seq)
}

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

// Expired reports whether an idempotent ID recorded at recordedMS is to be forgotten.
func (m *IDMPHead) Expired(recordedMS, nowMS int64) bool {
	return recordedMS <= nowMS-int64(m.Seconds)*1000
}
