package protocol

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/streamid"
)

// A packed page is a [FeedEntries] that carries the stored records of its entries. Writing and parsing JSON would take half of a
// mirror's time. Its first byte tells it from JSON, which begins with "{".
//
//	+---------+------+---------+---------+----------+---------+---------+---+
//	| version | More | Number  | Cuts    | Waiting  | entry 1 | entry 2 | … |
//	| u8 = 1  | u8   | uvarint | uvarint | short ID |         |         |   |
//	+---------+------+---------+---------+----------+---------+---------+---+
//
//	an entry:
//	+----------+---------+----------------------+
//	| ID       | n       | record               |
//	| short ID | uvarint | n B; see EntryWords  |
//	+----------+---------+----------------------+
const (
	packedVersion = 1
	packedMoreAt  = 1

	// FeedPacked is the last word of a FEED ENTRIES that asks for a packed page. A source knows it if its heads have a State.
	FeedPacked = "PACKED"
	// PackedOverhead bounds the bytes of the start of a packed page, and those of an entry beside its record.
	PackedOverhead = 2 + 4*binary.MaxVarintLen64
)

// AppendPackedStart appends the start of a packed page, with all of p but Entries and More.
func AppendPackedStart(b []byte, p *FeedEntries) []byte {
	b = append(b, packedVersion, 0)
	b = keyspace.AppendUvarints(b, p.Number, uint64(p.Cuts))
	return p.Waiting.AppendShort(b)
}

// AppendPackedEntry appends the entry id with the record raw to a packed page.
func AppendPackedEntry(page []byte, id streamid.ID, raw []byte) []byte {
	page = id.AppendShort(page)
	page = binary.AppendUvarint(page, uint64(len(raw)))
	return append(page, raw...)
}

// SetPackedMore sets FeedEntries.More in a packed page.
func SetPackedMore(page []byte) { page[packedMoreAt] = 1 }

var errPacked = errors.New("stream: a packed page of entries cannot be decoded")

// UnpackEntries decodes a packed page. The result shares its memory.
func UnpackEntries(page []byte) (FeedEntries, error) {
	if len(page) <= packedMoreAt || page[0] != packedVersion {
		return FeedEntries{}, errPacked
	}
	p, r := FeedEntries{More: page[packedMoreAt] != 0}, keyspace.NewReader(page[packedMoreAt+1:])
	p.Number = r.Uvarint()
	p.Cuts = int(r.Uvarint())
	p.Waiting = ReadShortID(&r)
	for len(r.Rest) > 0 && !r.Bad {
		id := ReadShortID(&r)
		words, endMS, err := decodeEntry(r.Bytes())
		if err != nil {
			return FeedEntries{}, fmt.Errorf("entry %v: %w", id, err)
		}
		p.Entries = append(p.Entries, FeedEntry{ID: id, Words: words, EndMS: endMS})
	}
	if !r.Done() {
		return FeedEntries{}, errPacked
	}
	return p, nil
}

// DecodeFeed stores an answer of MILLRACE FEED in result. The answer is JSON, or a packed page, whose memory result then shares.
func DecodeFeed(answer []byte, result any) (err error) {
	page, wantsEntries := result.(*FeedEntries)
	if wantsEntries && len(answer) > 0 && answer[0] == packedVersion {
		*page, err = UnpackEntries(answer)
		return err
	}
	return json.Unmarshal(answer, result)
}
