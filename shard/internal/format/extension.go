package format

import "encoding/binary"

// From level 4 on, the Extensions of a record in the Raft log say how far the log was committed when the record
// was proposed. Raft keeps its commit index only in memory, so this is how a replica knows it after a crash.
//
//	+---------+-----------+
//	| version | committed |
//	| u8 = 1  | uvarint   |
//	+---------+-----------+
const (
	extensionVersion = 1
	// MaxExtensionLen is the greatest length of an extension.
	MaxExtensionLen = 1 + binary.MaxVarintLen64
)

// AppendExtension appends the extension of a record to b.
func AppendExtension(b []byte, committed uint64) []byte {
	return binary.AppendUvarint(append(b, extensionVersion), committed)
}

// Committed returns the index in an extension, or 0 if b is none.
func Committed(b []byte) uint64 {
	if len(b) == 0 || b[0] != extensionVersion {
		return 0
	}
	index, _ := binary.Uvarint(b[1:])
	return index
}

// OriginOf returns the origin of a record without decoding the rest, or 0 if b is too short.
func OriginOf(b []byte) uint64 {
	if len(b) < RecordHeaderLen {
		return 0
	}
	return binary.BigEndian.Uint64(b[1:])
}
