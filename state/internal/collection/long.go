package collection

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
)

// A field or a member is long if it has more than maxInlineBytes. No key holds a whole long name, because the storage keeps
// many keys in memory; only the key of a bucket, below, holds its first chunk. The name is stored in chunks, under the number that
// its element got from meta.added:
//
//	key, after the kind            value
//	+------------+-----------+     +---------+------------------------+--------------------------+
//	| number u64 | index u16 |     | version | length of name uvarint | maxInlineBytes, or fewer |
//	|            |           |     | u8 = 1  |                        | in the last chunk        |
//	+------------+-----------+     +---------+------------------------+--------------------------+
//
// The key that names the element has the SHA-256 of the name in place of the name, and its record has the number (format.go).
//
// In the order of scores, the long members with the same score and the same first chunk form a bucket, which is one record:
//
//	key, after the kind 's'                  value
//	+-----------+-------------+--------+     +---------+-------------------------------------------------------+
//	| score u64 | first chunk | u8 = 0 |     | version | a number uvarint for each member, in the order of the |
//	|           |             |        |     | u8 = 1  | members' bytes                                        |
//	+-----------+-------------+--------+     +---------+-------------------------------------------------------+
//
// This key is longer than that of any other member, and no other member sorts between two members of a bucket. So a walk reads
// only the names that it answers. An insertion searches the bucket by halves, and each comparison ends at the first chunk that differs.
// A bucket takes about three bytes for each member of more than 64 KiB, so it stays small enough to be written as a whole.
const (
	chunkVersion  = 1
	bucketVersion = 1

	chunkKeyBytes  = 8 + 2
	bucketKeyBytes = scoreBytes + maxInlineBytes + 1

	// digestUnit is how many bytes of SHA-256 cost a unit of work.
	digestUnit = 1024
)

func isLong(name []byte) bool { return len(name) > maxInlineBytes }

// mayHave reports whether m, which may be nil, can have an element of this name. It needs no record to tell.
func (m *meta) mayHave(name []byte) bool { return m != nil && (m.longBytes > 0 || !isLong(name)) }

// appendDigestKey appends the rest of the key that names a long element. Its hash is one bit off the hash of the digest.
// So it differs from the key of a short element whose name is that digest.
func appendDigestKey(dst []byte, digest [sha256.Size]byte) []byte {
	return append(appendElementHash(dst, elementHash(digest[:])^1), digest[:]...)
}

// appendChunkKey appends the key of a chunk of a long name of m.
func (m *meta) appendChunkKey(dst []byte, number uint64, index int) []byte {
	dst = binary.BigEndian.AppendUint64(append(append(dst, m.Prefix...), chunkKind(m.Type)), number)
	return binary.BigEndian.AppendUint16(dst, uint16(index))
}

// parseChunkKey reads the rest of the key of a chunk.
func parseChunkKey(rest []byte) (number uint64, index int, ok bool) {
	if len(rest) != chunkKeyBytes {
		return 0, 0, false
	}
	return binary.BigEndian.Uint64(rest), int(binary.BigEndian.Uint16(rest[8:])), true
}

// chunkCount returns the number of chunks of a name of so many bytes.
func chunkCount(nameBytes int) int { return (nameBytes + maxInlineBytes - 1) / maxInlineBytes }

func chunkOf(name []byte, index int) []byte {
	return name[index*maxInlineBytes : min(len(name), (index+1)*maxInlineBytes)]
}

func appendChunk(dst, name []byte, index int) []byte {
	return append(binary.AppendUvarint(append(dst, chunkVersion), uint64(len(name))), chunkOf(name, index)...)
}

// decodeChunk returns the bytes in the record of the chunk with an index, and the length of the whole name.
func decodeChunk(record []byte, index int) (chunk []byte, nameBytes int, err error) {
	r := keyspace.NewReader(record)
	version, n := r.U8(), r.Uvarint()
	r.Require(version == chunkVersion && maxInlineBytes < n && n <= keyspace.MaxStringBytes)
	if r.Bad || len(r.Rest) == 0 || len(r.Rest) != min(int(n)-index*maxInlineBytes, maxInlineBytes) {
		return nil, 0, fmt.Errorf("stream: chunk %d of a long name cannot be decoded: %x", index, record[:min(len(record), 16)])
	}
	return r.Rest, int(n), nil
}

// putName stores the long name of a new element of m.
func putName(tx *keyspace.Tx, m *meta, number uint64, name []byte) error {
	m.longBytes += uint64(len(name))
	for i := range chunkCount(len(name)) {
		tx.KeyBuf, tx.ValueBuf = m.appendChunkKey(tx.KeyBuf[:0], number, i), appendChunk(tx.ValueBuf[:0], name, i)
		if err := tx.Batch.Set(tx.KeyBuf, tx.ValueBuf); err != nil {
			return err
		}
	}
	tx.Spend(len(name) / keyspace.WriteUnit) // as for an element of a list; the call ends at its next step if that is too much
	return nil
}

// dropName deletes the long name of an element of m.
func dropName(tx *keyspace.Tx, m *meta, number uint64, name []byte) error {
	m.longBytes -= uint64(len(name))
	for i := range chunkCount(len(name)) {
		tx.KeyBuf = m.appendChunkKey(tx.KeyBuf[:0], number, i)
		if err := tx.Batch.Delete(tx.KeyBuf); err != nil {
			return err
		}
	}
	return nil
}

// eachChunk calls f for the chunks of a long name of m from an index on, until f returns false. chunk is valid during the call only.
func eachChunk(tx *keyspace.Tx, m *meta, number uint64, index int, f func(chunk []byte, nameBytes int) bool) error {
	done := false
	err := tx.Scan(m.appendChunkKey(nil, number, index), m.appendChunkKey(nil, number+1, 0), func(_, record []byte) (bool, error) {
		chunk, nameBytes, err := decodeChunk(record, index)
		if err != nil {
			return false, err
		}
		index++
		done = !f(chunk, nameBytes) || index == chunkCount(nameBytes)
		return !done, tx.Step(1 + len(chunk)/keyspace.ReadUnit)
	})
	if err == nil && !done {
		return fmt.Errorf("stream: the long name %d of %q lacks a chunk", number, m.Name)
	}
	return err
}

// loadName returns a long name of m, in memory of its own.
func loadName(tx *keyspace.Tx, m *meta, number uint64) (name []byte, err error) {
	err = eachChunk(tx, m, number, 0, func(chunk []byte, nameBytes int) bool {
		name = append(slices.Grow(name, nameBytes-len(name)), chunk...)
		return true
	})
	return name, err
}

// storedName is the name of an element as a walk finds it: either its bytes, or the number of a long name.
type storedName struct {
	inline []byte // valid until the walk goes on; of no use if the name is long
	number uint64 // zero unless the name is long
}

// load returns the name, which is valid until the walk goes on.
func (s storedName) load(tx *keyspace.Tx, m *meta) ([]byte, error) {
	if s.number == 0 {
		return s.inline, nil
	}
	return loadName(tx, m, s.number)
}

// longNumber returns the number of an element of m that exists and has a long name.
func longNumber(tx *keyspace.Tx, m *meta, name []byte) (uint64, error) {
	record, _, err := elementRecord(tx, m, name)
	if err != nil {
		return 0, err
	}
	return decodeNumber(m.elementKind(), record)
}

// A bucket has the numbers of the long members with one score and one first chunk, in the order of these members.
type bucket []uint64

// bucketOf returns the rest of the key of a bucket. scored is a score and a long member, as from appendScored.
func bucketOf(scored []byte) []byte {
	return append(scored[:bucketKeyBytes-1:bucketKeyBytes-1], 0)
}

func (b bucket) append(dst []byte) []byte {
	return keyspace.AppendUvarints(append(dst, bucketVersion), b...)
}

func decodeBucket(record []byte) (b bucket, err error) {
	r := keyspace.NewReader(record)
	r.Require(r.U8() == bucketVersion)
	for len(r.Rest) > 0 && !r.Bad {
		b = append(b, r.Uvarint())
	}
	if r.Bad || len(b) == 0 || slices.Contains(b, 0) {
		return nil, fmt.Errorf("stream: a bucket of long members cannot be decoded: %x", record[:min(len(record), 16)])
	}
	return b, nil
}

// readBucket is decodeBucket, and pays for it.
func readBucket(tx *keyspace.Tx, record []byte) (bucket, error) {
	b, err := decodeBucket(record)
	return b, keyspace.FirstError(err, tx.Step(bucketKeyBytes/keyspace.ReadUnit+len(record)/keyspace.WriteUnit))
}

// search returns how many members of b come before name, which is long and begins with their first chunk.
func (b bucket) search(tx *keyspace.Tx, m *meta, name []byte) (int, error) {
	var err error
	at, _ := slices.BinarySearchFunc(b, name, func(number uint64, name []byte) (order int) {
		if err == nil {
			order, err = compareLong(tx, m, number, name)
		}
		return order
	})
	return at, err
}

// compareLong is bytes.Compare for a long member of m and a long name with the same first chunk.
func compareLong(tx *keyspace.Tx, m *meta, number uint64, name []byte) (order int, err error) {
	rest := name[maxInlineBytes:]
	err = eachChunk(tx, m, number, 1, func(chunk []byte, _ int) bool {
		n := min(len(chunk), len(rest))
		order, rest = bytes.Compare(chunk, rest[:n]), rest[n:]
		return order == 0
	})
	if order == 0 && len(rest) > 0 {
		order = -1
	}
	return order, err
}

// bucketInRange returns the members of a bucket that are in r. rest is its key after the kind.
func bucketInRange(tx *keyspace.Tx, m *meta, rest, record []byte, r scoreRange) (bucket, error) {
	b, err := readBucket(tx, record)
	cuts := func(end []byte) bool {
		return len(end) >= bucketKeyBytes && bytes.HasPrefix(end, rest[:bucketKeyBytes-1])
	}
	from, to := 0, len(b)
	if err == nil && cuts(r.lo) {
		from, err = b.search(tx, m, r.lo[scoreBytes:])
	}
	if err == nil && cuts(r.hi) {
		to, err = b.search(tx, m, r.hi[scoreBytes:])
	}
	return b[from:max(from, to)], err
}

// updateBucket replaces the bucket for a long member of m with the result of change. A missing bucket is an empty one.
func updateBucket(tx *keyspace.Tx, m *meta, score float64, member []byte, change func(bucket) (bucket, error)) error {
	key := append(appendScored(append(slices.Clip(m.Prefix), kindScore), score, chunkOf(member, 0)), 0)
	var b bucket
	record, found, err := tx.KV.Get(key)
	if err == nil && found {
		b, err = readBucket(tx, record)
	}
	if err == nil {
		b, err = change(b)
	}
	switch {
	case err != nil:
		return err
	case len(b) == 0:
		return tx.Batch.Delete(key)
	}
	return tx.Batch.Set(key, b.append(record[:0]))
}

// joinBucket gives a long member of m its place in the order of scores.
func joinBucket(tx *keyspace.Tx, m *meta, score float64, member []byte, number uint64) error {
	return updateBucket(tx, m, score, member, func(b bucket) (bucket, error) {
		at, err := b.search(tx, m, member)
		return slices.Insert(b, at, number), err
	})
}

// leaveBucket is the reverse of joinBucket.
func leaveBucket(tx *keyspace.Tx, m *meta, score float64, member []byte, number uint64) error {
	return updateBucket(tx, m, score, member, func(b bucket) (bucket, error) {
		at := slices.Index(b, number)
		if at < 0 {
			return nil, fmt.Errorf("stream: the long member %d is not in its bucket", number)
		}
		return slices.Delete(b, at, at+1), nil
	})
}
