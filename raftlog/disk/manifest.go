package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/wire"
)

// Pebble reads its manifest up to the first damaged record, and ignores the rest as the
// torn end that a crash leaves. So after one flipped bit in the middle, it forgets the
// tables of all later records, and deletes their files. But a crash can only tear the
// last record, because Pebble syncs the manifest after each one. A record after a damaged
// one therefore proves corruption.

// A manifest consists of blocks of 32 KiB, and a block of chunks. A record is one full
// chunk, or a first, some middle and a last one. When the rest of a block is shorter than
// a head, it is zero.
//
//	 0      4     6     7        7+n
//	+------+-----+------+---------+
//	| crc  | n   | type | payload |   crc covers type and payload, and is masked
//	| u32  | u16 | u8   | n B     |   integers are little-endian
//	+------+-----+------+---------+
const (
	manifestBlock = 32 << 10
	chunkHead     = 7
	chunkFull     = 1
	chunkFirst    = 2
	chunkLast     = 4
)

// maxManifest bounds the bytes of the manifest that are read. Pebble begins a new
// manifest at 128 MiB.
const maxManifest = 1 << 30

// readManifest returns the intact chunks of a manifest. It returns ErrCorrupt when the file is missing, or
// when a record follows one that is damaged.
func readManifest(fs vfs.FS, path string) ([]byte, error) {
	b, err := readFile(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: the manifest is missing: %w", ErrCorrupt, err)
	}
	if err != nil {
		return nil, err
	}
	bad := firstBadChunk(b)
	for at := bad + 1; at+chunkHead <= len(b); at++ {
		// Middle and last chunks prove nothing, because later chunks of the torn record
		// itself may have reached the disk.
		if kind, n := chunkAt(b, at); n > 0 && (kind == chunkFull || kind == chunkFirst) {
			return nil, fmt.Errorf("%w: manifest %s: damaged at byte %d, and a record follows at byte %d", ErrCorrupt, path, bad, at)
		}
	}
	return b[:bad], nil
}

// A record begins with some of these fields, each a uvarint tag and a uvarint. A comparer's name follows its length,
// and the size of a new backing file follows its number.
const (
	tagComparer   = 1
	tagFirstWAL   = 2
	tagNextFile   = 3
	tagLastSeq    = 4
	tagNewBacking = 105
	tagOldBacking = 106

	firstSeq = 10 // the sequence number of a database's first write
)

// flush is what a manifest says about the last flush.
type flush struct {
	firstWAL uint64 // the writes of WALs with lower numbers are in tables
	nextSeq  uint64 // the first write of the other WALs has at most this sequence number
}

// lastFlush returns the last flush in the intact chunks of a manifest. It returns an error if the manifest is too
// short for a crash: Pebble syncs the first record before it uses the manifest, and also the second unless the database is new.
func lastFlush(b []byte) (flush, error) {
	last, records, counted := flush{nextSeq: firstSeq}, 0, true
	for r := record.NewReader(bytes.NewReader(b), 0); ; records++ {
		next, err := r.Next()
		var edit []byte
		if err == nil {
			edit, err = io.ReadAll(next)
		}
		if err != nil { // the end, or a torn record
			break
		}
		firstWAL, lastSeq := editHead(edit)
		if firstWAL != 0 {
			last.firstWAL, counted = firstWAL, false
		}
		if lastSeq != 0 && !counted { // the first record has none
			last.nextSeq, counted = max(firstSeq, lastSeq+1), true
		}
	}
	if records == 0 || !counted {
		return flush{}, fmt.Errorf("it has lost its end, and only %d bytes are intact", len(b))
	}
	return last, nil
}

// editHead returns two of the leading fields of a record, each 0 if it is absent.
func editHead(edit []byte) (firstWAL, lastSeq uint64) {
	for r := (wire.Reader{Rest: edit}); ; {
		switch tag, v := r.Uvarint(), r.Uvarint(); {
		case r.Bad:
			return firstWAL, 0
		case tag == tagComparer:
			r.Rest = r.Rest[min(v, uint64(len(r.Rest))):]
		case tag == tagFirstWAL:
			firstWAL = v
		case tag == tagLastSeq:
			return firstWAL, v
		case tag == tagNewBacking:
			r.Uvarint()
		case tag != tagNextFile && tag != tagOldBacking:
			return firstWAL, 0
		}
	}
}

// firstBadChunk returns the position of the first damaged chunk in b, or len(b) when all
// are intact.
func firstBadChunk(b []byte) int {
	at := 0
	for at < len(b) {
		if manifestBlock-at%manifestBlock < chunkHead {
			at += manifestBlock - at%manifestBlock
			continue
		}
		_, n := chunkAt(b, at)
		if n == 0 {
			return at
		}
		at += n
	}
	return len(b)
}

// chunkAt returns the type of the chunk at b[at:] and its size with the head, or 0 and 0
// when there is no intact chunk.
func chunkAt(b []byte, at int) (kind byte, size int) {
	room := min(len(b)-at, manifestBlock-at%manifestBlock)
	if room < chunkHead {
		return 0, 0
	}
	n := int(binary.LittleEndian.Uint16(b[at+4:]))
	kind = b[at+6]
	if kind < chunkFull || kind > chunkLast || chunkHead+n > room {
		return 0, 0
	}
	if binary.LittleEndian.Uint32(b[at:]) != maskedCRC(b[at+6:at+chunkHead+n]) {
		return 0, 0
	}
	return kind, chunkHead + n
}

// maskedCRC returns the checksum of LevelDB's log format, which Pebble uses as well.
func maskedCRC(b []byte) uint32 {
	c := crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
	return (c>>15 | c<<17) + 0xa282ead8
}
