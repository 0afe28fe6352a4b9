package collection

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"

	"millrace/internal/keyspace"
)

// longChecker checks the long names of one collection. It keeps only their digests, because the names may fill a disk. So it
// cannot check the order within a bucket. Chunks come before all other records.
type longChecker struct {
	names map[uint64]*checkedName // the complete ones, by their numbers
	bytes uint64                  // of all chunks

	// These belong to the name whose chunks are coming. sum is nil between two names.
	number uint64
	next   int // the index of its next chunk
	sum    hash.Hash
	first  [sha256.Size]byte
}

// checkedName holds the digests of a long name and of its first chunk.
type checkedName struct {
	whole, first [sha256.Size]byte
	named        bool // whether an element has it
}

// longLabel stands for a long name among the short ones. Its digest keeps a client's name from being the same by accident.
func longLabel(number uint64) string {
	label := fmt.Sprintf("long name %d", number)
	return fmt.Sprintf("%s %x", label, sha256.Sum256([]byte(label)))
}

func (c *longChecker) addChunk(rest, record []byte) error {
	number, index, ok := parseChunkKey(rest)
	chunk, nameBytes, err := decodeChunk(record, index)
	if err != nil {
		return err
	}
	if c.sum == nil {
		c.number, c.next, c.sum, c.first = number, 0, sha256.New(), sha256.Sum256(chunk)
	}
	if !ok || number != c.number || index != c.next {
		return fmt.Errorf("stream: the long name %d lacks chunk %d", c.number, c.next)
	}
	c.sum.Write(chunk)
	c.bytes += uint64(len(chunk))
	if c.next++; c.next == chunkCount(nameBytes) {
		if c.names == nil {
			c.names = make(map[uint64]*checkedName)
		}
		c.names[number], c.sum = &checkedName{whole: [sha256.Size]byte(c.sum.Sum(nil)), first: c.first}, nil
	}
	return nil
}

// addElement takes the key of the element whose name has a number.
func (c *longChecker) addElement(number uint64, rest []byte) error {
	name := c.names[number]
	if name == nil || !bytes.Equal(rest, appendDigestKey(nil, name.whole)) {
		return fmt.Errorf("stream: the long name %d is missing, or has another digest", number)
	}
	name.named = true
	return nil
}

// addBucket returns the labels of the members in a bucket.
func (c *longChecker) addBucket(rest, record []byte) (labels []string, err error) {
	b, err := decodeBucket(record)
	first := sha256.Sum256(rest[scoreBytes : bucketKeyBytes-1])
	for _, number := range b {
		if name := c.names[number]; name == nil || name.first != first || rest[bucketKeyBytes-1] != 0 {
			return nil, fmt.Errorf("stream: the long name %d is missing, or belongs to another bucket", number)
		}
		labels = append(labels, longLabel(number))
	}
	return labels, err
}

func (c *longChecker) finish(m *meta, err *keyspace.Findings) {
	err.That(c.sum == nil, "the long name %d lacks chunk %d", c.number, c.next)
	err.Count("bytes of long names", m.longBytes, c.bytes)
	for number, name := range c.names {
		err.That(name.named && number <= m.added, "the long name %d of %d belongs to no element", number, m.added)
	}
}
