package entries

import (
	"cmp"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// MaxTaken bounds the entries that a [Take] collects for a read without COUNT.
const MaxTaken = 10_000

// Take collects the entries of one stream for a reply, within the limits of the call. XREADGROUP uses it, and so does an XREAD with
// FILTER or FIELDS.
type Take struct {
	key     []byte
	Entries []resp.Value
	Left    int64               // number of entries that COUNT still allows
	Limit   *protocol.ReadLimit // of the whole call
	Fields  [][]byte            // of the option FIELDS
}

// NewTake returns an empty Take for the stream at key in the read a.
func NewTake(key []byte, a *command.Read, limit *protocol.ReadLimit) Take {
	return Take{key: key, Left: cmp.Or(a.Count, MaxTaken), Limit: limit, Fields: a.Fields}
}

// Full reports whether COUNT or a limit of the call allows no further entry.
func (t *Take) Full() bool { return t.Left <= 0 || t.Limit.Full() }

// Add takes the entry v, without the fields that FIELDS leaves out, and counts it against the limits.
func (t *Take) Add(v resp.Value) {
	if t.Entries == nil {
		t.Limit.Stream(t.key)
	}
	t.Limit.Memory -= keyspace.ReplyMemory(&v) // with all fields, because they share their memory
	v = protocol.Project(v, t.Fields)
	t.Entries = append(t.Entries, v)
	t.Left--
	t.Limit.Entry(v)
}

// ReadReply returns the reply with the keys and entries of streams. With FIELDS, the reply does not show all memory that its entries
// take, so that the units for these bytes are taken here.
func ReadReply(tx *store.Tx, a *command.Read, streams []resp.Value, bytes int) (resp.Value, error) {
	switch {
	case streams == nil:
		return resp.NullArray(), nil
	case a.Fields != nil:
		return resp.Pairs(streams...), tx.Step(bytes / keyspace.ReplyUnit)
	}
	return resp.Pairs(streams...), nil
}
