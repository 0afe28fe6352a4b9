package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// trimRests is the part of a head with the rests of trims. It has at most one of each kind; see protocol.TrimArgs.SameKind.
//
//	+---------------+---------------------------------------------------------------------------------+
//	| count uvarint | of each: by, refs, flags: u8 | MaxLen uvarint | minID: short ID | limit uvarint |
//	|               | end: short ID | passed: before: short ID, entries uvarint                       |
//	+---------------+---------------------------------------------------------------------------------+
type trimRests []protocol.TrimArgs

// The flags of a stored rest.
const (
	restApprox = 1 << iota
	restByAdd
)

func (rests trimRests) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(rests)))
	for _, t := range rests {
		var flags byte
		if t.Approx {
			flags |= restApprox
		}
		if t.ByAdd {
			flags |= restByAdd
		}
		b = append(b, byte(t.By), byte(t.Refs), flags)
		b = binary.AppendUvarint(b, t.MaxLen)
		b = t.MinID.AppendShort(b)
		b = binary.AppendUvarint(b, t.Limit)
		b = t.End.AppendShort(b)
		b = binary.AppendUvarint(t.Passed.Before.AppendShort(b), t.Passed.Entries)
	}
	return b
}

func readTrimRests(r *keyspace.Reader) (rests trimRests) {
	for n := r.Uvarint(); n > 0 && !r.Bad; n-- {
		t := protocol.TrimArgs{By: protocol.TrimBy(r.U8()), Refs: protocol.RefPolicy(r.U8()), LimitGiven: true}
		flags := r.U8()
		t.Approx = flags&restApprox != 0
		t.ByAdd = flags&restByAdd != 0
		t.MaxLen = r.Uvarint()
		t.MinID = protocol.ReadShortID(r)
		t.Limit = r.Uvarint()
		t.End = protocol.ReadShortID(r)
		t.Passed = protocol.PassedBlocks{Before: protocol.ReadShortID(r), Entries: r.Uvarint()}
		r.Require(t.By == protocol.TrimMaxLen || t.By == protocol.TrimMinID)
		r.Require(t.Refs <= protocol.AckedRef && flags <= restApprox|restByAdd)
		rests = append(rests, t)
	}
	return rests
}

func (rests trimRests) print() (text string) {
	for _, t := range rests {
		text += fmt.Sprintf(" trimRest=[by=%d refs=%d approx=%t byAdd=%t maxLen=%d minID=%v limit=%d end=%v passed=%v,%d]",
			t.By, t.Refs, t.Approx, t.ByAdd, t.MaxLen, t.MinID, t.Limit, t.End, t.Passed.Before, t.Passed.Entries)
	}
	return text
}

// Spare keeps a new entry out of the rests.
func (rests trimRests) Spare(id streamid.ID) {
	for i := range rests {
		if t := &rests[i]; t.By == protocol.TrimMaxLen {
			t.MaxLen, t.End = t.MaxLen+1, streamid.Lesser(t.End, id)
		} else {
			t.MinID = streamid.Lesser(t.MinID, id)
		}
	}
}

// Forget undoes Spare for an entry that is deleted.
func (rests trimRests) Forget(id streamid.ID) {
	for i := range rests {
		if t := &rests[i]; t.MaxLen > 0 && !id.Less(t.End) {
			t.MaxLen--
		}
	}
}
