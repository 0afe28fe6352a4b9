package witness

import (
	"encoding/binary"
	"errors"

	"millrace/internal/base/wire"
	"millrace/internal/format/logpos"
)

// Mark says how far the log of a node was on disk, in one of its starts. The zero Mark says nothing.
type Mark struct {
	Start uint64 `json:"start"` // counted from 1
	// Run is random. It tells two starts with one number apart, which a rollback brings about.
	Run    uint64          `json:"run"`
	Synced logpos.Position `json:"synced"`
}

// Message is what a node tells a peer on connecting and with each ping. Integers are big-endian.
//
//	message   | Own mark | Yours mark |
//	mark      | Start u64 | Run u64 | Commits u64 | Records u64 |
type Message struct {
	Own   Mark // of the sender
	Yours Mark // the latest one that the sender has of the receiver
}

// MessageLen is the length of an encoded Message.
const MessageLen = 64

// Append appends the encoded message to b.
func (m Message) Append(b []byte) []byte {
	for _, k := range []Mark{m.Own, m.Yours} {
		for _, v := range []uint64{k.Start, k.Run, k.Synced.Commits, k.Synced.Records} {
			b = binary.BigEndian.AppendUint64(b, v)
		}
	}
	return b
}

// DecodeMessage is the inverse of Message.Append.
func DecodeMessage(b []byte) (m Message, err error) {
	r := wire.Reader{Rest: b}
	for _, k := range []*Mark{&m.Own, &m.Yours} {
		*k = Mark{r.U64(), r.U64(), logpos.Position{Commits: r.U64(), Records: r.U64()}}
	}
	if !r.Done() {
		return Message{}, errors.New("witness: bad message")
	}
	return m, nil
}
