package seglog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"millrace/internal/base/mutant"
	"millrace/raftlog/disk"
)

// A segment is a run of frames. Integers are big-endian.
//
//	 0          4     8       12      20
//	+----------+-----+-------+-------+------+
//	| checksum | n   | shard | index | body |
//	| u32      | u32 | u32   | u64   | n B  |
//	+----------+-----+-------+-------+------+
//
// The checksum is the CRC-32C of the rest of the frame, XOR the frame's offset, XOR the low half of
// the segment's salt. The salt is random, so that neither the frames left in a recycled file nor
// bytes that a client has chosen pass for frames of this segment.
//
// The body is a record, unless the index is 0. Such a frame is a receipt:
//
//	+------+--------+
//	| salt | serial |      serial: the newest commit of the catalog that was on disk
//	| u64  | u64    |
//	+------+--------+
//
// A segment begins with a receipt, and one is written after each sync, before anybody hears of the
// sync. So a bad frame that is followed by a receipt was on disk, and is corruption. Any other bad frame is
// the end of the segment: the pages of a write that was not synced reach the disk in any order.
//
//	receipt | record record | receipt | record | receipt | record re·····ord
//	         `--- synced --'           `synced'           `- torn: ends here
//
// A small group is on disk after one write, and a second write for its receipt would double the cost. So
// the group ends with a draft: a receipt with an inverted checksum. The next write replaces the draft with
// the receipt. A draft is a bad frame and proves nothing, because it may reach the disk before the records.
// But once the witness says that the segment was synced up to the draft, a start counts it as the receipt.
const (
	headerLen  = 20
	receiptLen = headerLen + 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frame is a decoded frame.
type frame struct {
	shard uint32
	index uint64
	body  []byte
}

func (f frame) size() int { return headerLen + len(f.body) }

func checksum(b []byte, salt uint64, offset uint32) uint32 {
	return crc32.Checksum(b[4:], castagnoli) ^ offset ^ uint32(salt)
}

// putHeader completes the frame b, whose body is in place.
func putHeader(b []byte, salt uint64, offset, shard uint32, index uint64) {
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-headerLen))
	binary.BigEndian.PutUint32(b[8:], shard)
	binary.BigEndian.PutUint64(b[12:], index)
	binary.BigEndian.PutUint32(b, checksum(b, salt, offset))
}

// putReceipt encodes a receipt into b, which has receiptLen bytes.
func putReceipt(b []byte, salt uint64, offset uint32, serial uint64) {
	binary.BigEndian.PutUint64(b[headerLen:], salt)
	binary.BigEndian.PutUint64(b[headerLen+8:], serial)
	putHeader(b, salt, offset, 0, 0)
}

// invertChecksum turns the receipt at the start of b into its draft, or a draft into its receipt.
func invertChecksum(b []byte) { binary.BigEndian.PutUint32(b, ^binary.BigEndian.Uint32(b)) }

// confirmDraft turns the draft at offset synced of a segment's bytes into its receipt. It does nothing if no draft is there.
func confirmDraft(b []byte, salt uint64, synced uint32) {
	if int64(synced)+receiptLen > int64(len(b)) {
		return
	}
	receipt := [receiptLen]byte(b[synced:])
	invertChecksum(receipt[:])
	if f, ok := getFrame(receipt[:], salt, synced); ok && f.index == 0 {
		copy(b[synced:], receipt[:])
	}
}

// getFrame decodes the frame at the start of b, which was read at offset. Its body points into b.
func getFrame(b []byte, salt uint64, offset uint32) (f frame, ok bool) {
	if len(b) < headerLen {
		return frame{}, false
	}
	n := uint64(binary.BigEndian.Uint32(b[4:]))
	if n == 0 || n > uint64(len(b)-headerLen) {
		return frame{}, false
	}
	b = b[:headerLen+n]
	f = frame{shard: binary.BigEndian.Uint32(b[8:]), index: binary.BigEndian.Uint64(b[12:]), body: b[headerLen:]}
	if f.index == 0 && len(b) != receiptLen {
		return frame{}, false
	}
	return f, binary.BigEndian.Uint32(b) == checksum(b, salt, offset) || mutant.TornTailTaken && f.index != 0
}

// serial returns the serial of a receipt.
func (f frame) serial() uint64 { return binary.BigEndian.Uint64(f.body[8:]) }

// firstSerial returns the serial of the receipt that begins a file of unknown salt, or 0 if there is none.
func firstSerial(b []byte) uint64 {
	if len(b) < receiptLen {
		return 0
	}
	if f, ok := getFrame(b, binary.BigEndian.Uint64(b[headerLen:]), 0); ok && f.index == 0 {
		return f.serial()
	}
	return 0
}

// contents is what a segment holds.
type contents struct {
	records listing
	serial  uint64 // of the last receipt
	// tail is the last receipt and the frames behind it, which begin at tailAt. No sync is known to cover them.
	tail   []byte
	tailAt int
}

// scan returns the contents of the bytes of a segment. The error is disk.ErrCorrupt.
func scan(b []byte, salt uint64) (c contents, err error) {
	at := 0
	for {
		f, ok := getFrame(b[at:], salt, uint32(at))
		if !ok {
			break
		}
		if f.index == 0 {
			c.serial, c.tailAt = f.serial(), at
		} else {
			c.records.add(f.shard, place{index: f.index, offset: uint32(at), size: uint32(f.size())})
		}
		at += f.size()
	}
	if to, ok := findReceipt(b, at+1, salt); ok {
		return contents{}, fmt.Errorf("%w: the frame at byte %d is damaged, although %d bytes were synced", disk.ErrCorrupt, at, to)
	}
	c.tail = b[c.tailAt:at]
	return c, nil
}

// findReceipt returns the offset of the first receipt at from or later.
func findReceipt(b []byte, from int, salt uint64) (offset int, ok bool) {
	pattern := binary.BigEndian.AppendUint64(nil, salt)
	for ; from+receiptLen <= len(b); from++ {
		i := bytes.Index(b[from+headerLen:], pattern)
		if i < 0 {
			break
		}
		from += i
		if f, ok := getFrame(b[from:min(from+receiptLen, len(b))], salt, uint32(from)); ok && f.index == 0 {
			return from, true
		}
	}
	return 0, false
}
