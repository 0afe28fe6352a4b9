package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
)

// groupLocal is the bit in the version of a group's record that says that localBounds follow. It needs level 4.
const groupLocal = 64

// localBounds says where the searches for a group's local entries go on. A zero bound means the head of the line.
//
//	+------------------------------------------+--------------+
//	| retry, spent: each due uvarint, short ID | rank uvarint |
//	+------------------------------------------+--------------+
type localBounds struct {
	Retry ClaimPlace // all retries before it are cold
	Spent ClaimPlace // all spent entries before it are cold
	Rank  uint64     // all ready entries of a lower rank are cold
}

func (l localBounds) append(b []byte) []byte {
	for _, at := range [...]ClaimPlace{l.Retry, l.Spent} {
		b = at.ID.AppendShort(binary.AppendUvarint(b, at.Due))
	}
	return binary.AppendUvarint(b, l.Rank)
}

func readLocalBounds(r *keyspace.Reader) localBounds {
	return localBounds{ClaimPlace{r.Uvarint(), protocol.ReadShortID(r)}, ClaimPlace{r.Uvarint(), protocol.ReadShortID(r)}, r.Uvarint()}
}

// Print shows l in words; nothing if it is zero.
func (l localBounds) Print() string {
	if l == (localBounds{}) {
		return ""
	}
	return fmt.Sprintf(" local=[retry=%d,%v spent=%d,%v rank=%d]", l.Retry.Due, l.Retry.ID, l.Spent.Due, l.Spent.ID, l.Rank)
}

func MaxPlace(a, b ClaimPlace) ClaimPlace {
	if a.Less(b) {
		return b
	}
	return a
}
