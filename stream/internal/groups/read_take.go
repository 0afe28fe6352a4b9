package groups

import (
	"slices"

	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Every replica runs an XREADGROUP, but only one sends the reply. The others still need its size, because the size decides
// where the reply ends and how many units the call spends. So they put a blank of the right length in the place of each new
// entry. The code that counts then sees the same numbers on all replicas, and need not know who answers.
//
// The length depends on the lengths of the entry's fields, which are stored among its values. So a replica that answers nobody
// still reads each entry, although it copies none.

// blanks is the memory of all blanks. Nobody reads or writes it. A larger entry is encoded on every replica.
var blanks [protocol.MaxReadGroupBytes]byte

// The most bytes that a readTake reserves at once for entries to come.
const (
	maxSpare       = 8 << 10
	maxReusedSpare = 256 << 10
)

// readTake collects the entries that an XREADGROUP takes from one stream.
type readTake struct {
	entries.Take
	spare   []byte      // unused memory, into which addNew encodes the next entries
	tracked *StreamRead // lists the entries; nil unless the result is stored
}

func newReadTake(key []byte, a *command.Read, limit *protocol.ReadLimit) readTake {
	return readTake{Take: entries.NewTake(key, a, limit)}
}

// addNew takes an entry that was never delivered, with extra zeros behind its fields. A plain entry is encoded at once, which takes
// less time and memory than its Values would.
func (t *readTake) addNew(tx *store.Tx, id streamid.ID, raw []byte, extra int) error {
	if t.tracked != nil {
		listNew(t.tracked, id)
	}
	if extra > 0 || t.Fields != nil {
		v, err := entries.ReplyWith(id, raw, extra)
		if err != nil {
			return err
		}
		for i := range extra {
			v.Elems[2+i] = resp.Int(0)
		}
		t.Add(v)
		return nil
	}
	b, err := t.encode(tx, id, raw)
	if err != nil {
		return err
	}
	t.makeRoom(len(b))
	t.Add(resp.Encoded(2, b))
	return nil
}

// encode returns the two elements of an entry's reply, or a blank of their length if nobody gets the reply.
func (t *readTake) encode(tx *store.Tx, id streamid.ID, raw []byte) ([]byte, error) {
	n, err := entries.EntryReplyLen(id, raw)
	if err != nil {
		return nil, err
	}
	if tx.Unanswered && n <= len(blanks) {
		return blanks[:n:n], nil
	}
	if cap(t.spare) < n {
		most := maxSpare
		if tx.Lists != nil {
			most = maxReusedSpare
		}
		t.spare, _ = tx.Lists.Grow(nil, n, min(n*len(t.Entries), most)) // in a record, the lists have no limit
	}
	b, err := entries.AppendEntryReply(t.spare, id, raw)
	t.spare = b[len(b):]
	return slices.Clip(b), err
}

// makeRoom lets a long list of entries grow in a few large steps, because the small steps of append would leave four times
// the list as garbage. The next entry has so many bytes.
func (t *readTake) makeRoom(bytes int) {
	const long, step = 16, 8
	n := len(t.Entries)
	if n < long || n < cap(t.Entries) {
		return
	}
	fitting := (t.Limit.MaxSize-t.Limit.Bytes)/int64(bytes) + 1
	t.Entries = slices.Grow(t.Entries, int(max(min(t.Left, fitting, int64(step*n)), 1)))
}

// addAgain takes a pending entry that comes again. v is its reply.
func (t *readTake) addAgain(id streamid.ID, v resp.Value) {
	if t.tracked != nil {
		s := store.IDSpan{First: id, Last: id, Again: true}
		if len(v.Elems) > 2 {
			s.IdleMS = v.Elems[2].Int
			s.Deliveries = v.Elems[3].Int
		}
		t.tracked.Listed.Add(s)
	}
	t.Add(v)
}
