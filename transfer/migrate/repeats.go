package migrate

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"

	"github.com/zeebo/xxh3"
)

// repeats finds a name that comes twice among more names than memory should hold. It sorts their hashes into buckets,
// moves each full block of a bucket to a temporary file, and at the end looks at one bucket at a time. Ten million
// names take about 4 MiB of memory and 240 MB of the file. The zero value has no names.
//
//	a name: hash 16 bytes, line u64
type repeats struct {
	buckets [256]struct {
		blocks []int64 // offsets in file
		tail   []byte  // less than a block
	}
	file *os.File // nil until a block is full; it has no name
	size int64
}

const (
	nameBytes  = 24
	blockBytes = 128 * nameBytes
)

// add notes the hash of a name, and its line. Lines rise.
func (r *repeats) add(hash xxh3.Uint128, line int) (err error) {
	b, raw := &r.buckets[byte(hash.Lo)], hash.Bytes()
	if b.tail = binary.BigEndian.AppendUint64(append(b.tail, raw[:]...), uint64(line)); len(b.tail) < blockBytes {
		return nil
	}
	if r.file == nil {
		if r.file, err = os.CreateTemp("", "millrace-import-"); err == nil {
			err = os.Remove(r.file.Name())
		}
	}
	if err == nil {
		_, err = r.file.Write(b.tail)
	}
	if err != nil {
		return fmt.Errorf("the check for repeated keys needs room in TMPDIR: %w", err)
	}
	b.blocks, b.tail, r.size = append(b.blocks, r.size), b.tail[:0], r.size+blockBytes
	return nil
}

// find returns the first line whose name came before, and the line in which it did. Both are zero without one.
func (r *repeats) find() (first, again int, err error) {
	lines, block := make(map[[16]byte]int), make([]byte, blockBytes)
	look := func(names []byte) {
		for name := range slices.Chunk(names, nameBytes) {
			hash, line := [16]byte(name), int(binary.BigEndian.Uint64(name[16:]))
			if before, seen := lines[hash]; !seen {
				lines[hash] = line
			} else if again == 0 || line < again {
				first, again = before, line
			}
		}
	}
	for i := range r.buckets {
		clear(lines)
		for _, offset := range r.buckets[i].blocks {
			if _, err := r.file.ReadAt(block, offset); err != nil {
				return 0, 0, err
			}
			look(block)
		}
		look(r.buckets[i].tail)
	}
	return first, again, nil
}

func (r *repeats) close() { r.file.Close() }
