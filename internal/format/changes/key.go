package changes

import (
	"encoding/binary"
	"errors"

	"millrace/internal/base/wire"
)

// Kind says what the census makes of a key.
type Kind uint8

// The kinds of keys. Keys of the kind None, such as strings, are not logged.
const (
	None Kind = iota
	Stream
	Root // of a partitioned stream
	Partition
	List
	SortedSet
)

// Key has the figures that the metadata of a key tells.
type Key struct {
	Kind    Kind
	Was     Kind // at the last Take; None if there was no such key
	Gone    bool // the key was removed; the other figures are its last ones
	Expires bool
	Length  uint64
	Flow    Flow // since the last Take

	// The other figures are those of streams; see admin.Stream and admin.Cold.
	Bytes, Added, LastMS, Groups, Scheduled uint64
	ColdEntries, ColdBytes, ColdSegments    uint64
}

// Flow counts the changes of a list or a sorted set that its length does not tell.
type Flow struct {
	Arrived  uint32 // elements that were added
	Returned uint32 // those of them that came back from a lease
	Removals uint32 // LREMs and LTRIMs that shortened a list, but did not empty it
	Removed  uint32 // their elements
}

func (f Flow) plus(g Flow) Flow {
	return Flow{f.Arrived + g.Arrived, f.Returned + g.Returned, f.Removals + g.Removals, f.Removed + g.Removed}
}

// Workers are the blocked pops on a key, which may not exist.
type Workers struct {
	Calls  int
	Sorted bool // they wait for a sorted set
}

func (k *Key) numbers() [9]*uint64 {
	return [...]*uint64{&k.Length, &k.Bytes, &k.Added, &k.LastMS, &k.Groups, &k.Scheduled, &k.ColdEntries, &k.ColdBytes, &k.ColdSegments}
}

// Append appends a key that exists, for the reply of _CENSUS. These bytes never leave their node.
//
//	+--------------------------+---------+------------+---------------------------+
//	| name: length uvarint, nB | kind u8 | expires u8 | numbers, each a uvarint   |
//	+--------------------------+---------+------------+---------------------------+
func (k *Key) Append(b, name []byte) []byte {
	expires := byte(0)
	if k.Expires {
		expires = 1
	}
	b = append(wire.AppendBytes(b, name), byte(k.Kind), expires)
	for _, n := range k.numbers() {
		b = binary.AppendUvarint(b, *n)
	}
	return b
}

// Decode reads the results of some calls of Append.
func Decode(b []byte) (map[string]*Key, error) {
	keys := make(map[string]*Key)
	for r := (wire.Reader{Rest: b}); len(r.Rest) > 0; {
		name := r.Bytes()
		k := &Key{Kind: Kind(r.U8()), Expires: r.U8() == 1}
		for _, n := range k.numbers() {
			*n = r.Uvarint()
		}
		if r.Bad {
			return nil, errors.New("a page of the census cannot be decoded")
		}
		keys[string(name)] = k
	}
	return keys, nil
}
