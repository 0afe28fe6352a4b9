package cold

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"millrace/internal/base/wire"
	"millrace/stream/streamid"
)

// A stored block is a codec and a body. The body is compressed with zstd if that saves an eighth. The values have the
// format of stream/internal/store. The manifest holds the CRC-32C of all stored bytes.
//
//	+-------+---------+-------+-------+---+---------+---------+---+
//	| codec | entries | row 1 | row 2 | … | value 1 | value 2 | … |
//	| u8    | uvarint |       |       |   |         |         |   |
//	+-------+---------+-------+-------+---+---------+---------+---+
//
//	a row:
//	+------------------+---------+--------------------+
//	| ms - that before | seq     | bytes of the value |
//	| uvarint          | uvarint | uvarint            |
//	+------------------+---------+--------------------+
const (
	codecPlain = 1
	codecZstd  = 2
)

const (
	// BlockEntries is the greatest number of entries in a block.
	BlockEntries = 4096
	// BlockBytes bounds the values of a block, unless it has only one.
	BlockBytes = 256 << 10
	// maxBodyBytes bounds the memory for a decompressed block. It is far above the size of any entry.
	maxBodyBytes = 64 << 20
)

func readID(r *wire.Reader) streamid.ID { return streamid.ID{MS: r.Uvarint(), Seq: r.Uvarint()} }

// Block is a decoded block: at least one entry, in the order of the IDs. Nobody changes it, so goroutines may share it.
type Block struct {
	IDs    []streamid.ID
	Values [][]byte
	body   int // bytes that the values share
}

// Memory returns about how many bytes b takes.
func (b *Block) Memory() int { return b.body + 40*len(b.IDs) }

// Search returns the index of the first entry from id on, and whether that entry is id.
func (b *Block) Search(id streamid.ID) (int, bool) {
	return slices.BinarySearchFunc(b.IDs, id, streamid.ID.Compare)
}

// Builder builds plain blocks. The zero value is empty.
type Builder struct {
	rows, values []byte
	count        int
	ms           uint64 // of the last entry
}

// Len returns the number of entries that were added since the last Finish.
func (b *Builder) Len() int { return b.count }

// Fits reports whether the block has room for a value of n bytes. An empty block has room for any.
func (b *Builder) Fits(n int) bool {
	return b.count == 0 || b.count < BlockEntries && len(b.values)+n <= BlockBytes
}

// Add copies an entry, whose ID must be above those before.
func (b *Builder) Add(id streamid.ID, value []byte) {
	b.rows = binary.AppendUvarint(streamid.ID{MS: id.MS - b.ms, Seq: id.Seq}.AppendShort(b.rows), uint64(len(value)))
	if need := len(b.values) + len(value); need > cap(b.values) { // append grows by a quarter, and would copy a block five times
		b.values = slices.Grow(b.values, max(min(16*need, BlockBytes), need)-len(b.values))
	}
	b.values = append(b.values, value...)
	b.count, b.ms = b.count+1, id.MS
}

// Finish returns the block, not compressed, and empties b.
func (b *Builder) Finish() []byte {
	out := make([]byte, 0, 1+binary.MaxVarintLen16+len(b.rows)+len(b.values))
	out = binary.AppendUvarint(append(out, codecPlain), uint64(b.count))
	out = append(append(out, b.rows...), b.values...)
	*b = Builder{rows: b.rows[:0], values: b.values[:0]}
	return out
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// The options are constant and valid, so that neither constructor can fail.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(2*BlockBytes))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxBodyBytes))
		return d
	})
)

// plainRun is the number of blocks that a Sealer does not try to compress after one that did not shrink.
const plainRun = 7

// Sealer seals the blocks of one segment. The zero value is ready.
type Sealer struct {
	skip int // blocks that are still to be stored plain
}

// Seal returns the bytes to store for a block from [Builder.Finish], and its row of the manifest. They may be plain itself.
func (s *Sealer) Seal(plain []byte) (stored []byte, row Row, err error) {
	b, err := decode(plain)
	if err != nil {
		return nil, Row{}, err
	}
	stored = s.compress(plain)
	return stored, Row{
		First: b.IDs[0], Last: b.IDs[len(b.IDs)-1], Count: uint32(len(b.IDs)),
		Size: uint32(len(stored)), Sum: crc32.Checksum(stored, castagnoli), Plain: uint32(len(plain)),
	}, nil
}

func (s *Sealer) compress(plain []byte) []byte {
	if s.skip > 0 {
		s.skip--
		return plain
	}
	packed := encoder().EncodeAll(plain[1:], append(make([]byte, 0, len(plain)), codecZstd))
	if len(packed) > len(plain)-len(plain)/8 {
		s.skip = plainRun
		return plain
	}
	return packed
}

// ErrDamaged is the cause of an error about bytes that are not those of the manifest.
var ErrDamaged = errors.New("the block is damaged")

// Verify returns an error that wraps ErrDamaged unless stored has the size and the checksum of r.
func (r Ref) Verify(stored []byte) error {
	if len(stored) != int(r.Size) {
		return fmt.Errorf("%w: it has %d bytes instead of %d", ErrDamaged, len(stored), r.Size)
	}
	if crc32.Checksum(stored, castagnoli) != r.Sum {
		return fmt.Errorf("%w: its checksum is wrong", ErrDamaged)
	}
	return nil
}

// Decode verifies and decodes the block r. The result may share memory with stored. An error wraps ErrDamaged.
func (r Ref) Decode(stored []byte) (*Block, error) {
	if err := r.Verify(stored); err != nil {
		return nil, err
	}
	b, err := decode(stored)
	if err == nil && (len(b.IDs) != int(r.Count) || b.IDs[0] != r.First || b.IDs[len(b.IDs)-1] != r.Last) {
		return nil, fmt.Errorf("%w: it has other entries than the manifest says", ErrDamaged)
	}
	return b, err
}

// BeginsBlock reports whether b begins with the codec of a block.
func BeginsBlock(b []byte) bool { return len(b) > 0 && (b[0] == codecPlain || b[0] == codecZstd) }

func decode(stored []byte) (*Block, error) {
	if !BeginsBlock(stored) {
		return nil, fmt.Errorf("%w: its codec is not known", ErrDamaged)
	}
	body := stored[1:]
	if stored[0] == codecZstd {
		var err error
		if body, err = decoder().DecodeAll(body, nil); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	r := wire.Reader{Rest: body}
	n := r.Uvarint()
	if n == 0 || n > BlockEntries {
		return nil, fmt.Errorf("%w: it claims %d entries", ErrDamaged, n)
	}
	b, sizes := &Block{IDs: make([]streamid.ID, n), Values: make([][]byte, n), body: cap(body)}, make([]uint64, n)
	before := streamid.ID{}
	for i := range b.IDs {
		id := readID(&r)
		id.MS += before.MS
		r.Require(before.Compare(id) < 0)
		b.IDs[i], sizes[i], before = id, r.Uvarint(), id
	}
	for i, size := range sizes {
		b.Values[i] = slices.Clip(r.Take(size))
	}
	if !r.Done() {
		return nil, fmt.Errorf("%w: its rows cannot be decoded", ErrDamaged)
	}
	return b, nil
}
