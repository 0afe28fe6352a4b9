// Package feed holds the published messages of a shard on their way to the nodes with subscribers: their
// bytes, and the [Ring] in which a replica keeps the newest. Nothing of it is stored on disk.
//
// The state machine encodes messages with [Append]. A node asks a shard for those after an index of its log
// with a call of the kind call.Follow, and gets a [Page].
package feed

import (
	"encoding/binary"
	"errors"

	"millrace/internal/base/wire"
)

// Integers are big-endian, and the lengths of byte strings are uvarints.
//
//	message  | sharded u8 | length | channel | length | payload |
//	request  | after u64 |                 the only word of the call
//	page     | version u8 = 1 | lost u8 | through u64 | child u32 | message … |
const (
	version    = 1
	headerSize = 14
)

// MaxChannel bounds the bytes of a channel's name, because each node compares the name with all its patterns.
const MaxChannel = 16 << 10

// ErrMalformed is the error for bytes that are not a request or a page.
var ErrMalformed = errors.New("feed: malformed bytes")

// Message is the effect of one PUBLISH or SPUBLISH.
type Message struct {
	Sharded          bool // sent by SPUBLISH, whose channels are a namespace of their own
	Channel, Payload []byte
}

// Append appends the bytes of m to b.
func Append(b []byte, m Message) []byte {
	return wire.AppendBytes(wire.AppendBytes(wire.AppendBool(b, m.Sharded), m.Channel), m.Payload)
}

// Decode returns the messages in b, which share its memory.
func Decode(b []byte) ([]Message, error) {
	var all []Message
	for r := (wire.Reader{Rest: b}); len(r.Rest) > 0; {
		all = append(all, Message{Sharded: r.Bool(), Channel: r.Bytes(), Payload: r.Bytes()})
		if r.Bad {
			return nil, ErrMalformed
		}
	}
	return all, nil
}

// Now stands for an index in a request. It asks for no messages, only for an index that covers all acknowledged writes.
const Now = 1<<64 - 1

// ChildStart is the index after which the log of a split shard's child has its first message.
const ChildStart = 1

// Request returns the commands of a call that asks for the messages after an index.
func Request(after uint64) [][][]byte { return [][][]byte{{binary.BigEndian.AppendUint64(nil, after)}} }

// ParseRequest returns the index in the commands of a call.
func ParseRequest(cmds [][][]byte) (after uint64, err error) {
	if len(cmds) != 1 || len(cmds[0]) != 1 || len(cmds[0][0]) != 8 {
		return 0, ErrMalformed
	}
	return binary.BigEndian.Uint64(cmds[0][0]), nil
}

// Page is the answer to a request.
type Page struct {
	// Lost says that the replica lacks some of the messages. The other fields are zero then.
	Lost bool
	// Through is the index up to which the page has all messages. The next request asks for those after it.
	Through uint64
	// Child is zero unless the shard was split, and has no further messages. Then they are in the shards Child and Child + 1.
	Child    uint32
	Messages []byte
}

func (p Page) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(wire.AppendBool(append(b, version), p.Lost), p.Through)
	return append(binary.BigEndian.AppendUint32(b, p.Child), p.Messages...)
}

// ParsePage returns the page in b, which shares its memory.
func ParsePage(b []byte) (Page, error) {
	r := wire.Reader{Rest: b}
	r.Require(r.U8() == version)
	p := Page{Lost: r.Bool(), Through: r.U64(), Child: r.U32()}
	if r.Bad {
		return Page{}, ErrMalformed
	}
	p.Messages = r.Rest
	return p, nil
}
