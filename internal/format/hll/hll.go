// Package hll reads and writes HyperLogLogs in the format of Redis's strings.
//
// A HyperLogLog estimates the number of distinct elements from 16,384 registers. The low 14 bits of an element's hash choose a
// register, which keeps the greatest rank that it has seen: one more than the number of trailing zeros in the other 50 bits.
//
// The same commands give the same bytes as in Redis with its default hll-sparse-max-bytes, on every processor. These bytes
// and the counts are results of records, so a change to either needs a feature level. Any string may be given to [Open].
// The format is defined by redis src/hyperloglog.c.
package hll

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// A HyperLogLog has a header, and then its registers in one of two encodings.
//
//	 0        4          5        8                        16
//	+--------+----------+--------+------------------------+-----------+
//	| "HYLL" | encoding | unused | cached count           | registers |
//	|        | u8       | 3 B    | u64, little-endian     |           |
//	+--------+----------+--------+------------------------+-----------+
//
// The highest bit of the cached count says that it is stale. The dense encoding packs the registers into six bits each,
// from the lowest bit of each byte on. sparse.go has the other encoding.
const (
	magic       = "HYLL"
	encodingAt  = 4
	cacheAt     = 8
	headerBytes = 16
	staleBit    = 1 << 63

	dense  = 0
	sparse = 1

	indexBits    = 14
	numRegisters = 1 << indexBits
	registerBits = 6
	maxRegister  = 1<<registerBits - 1
	denseBytes   = headerBytes + numRegisters*registerBits/8
)

var (
	// ErrNotHLL is the error for a string that lacks the header, or a dense one of the wrong length.
	ErrNotHLL = errors.New("hll: the string is no HyperLogLog")
	// ErrCorrupt is the error for sparse runs that do not add up to all registers.
	ErrCorrupt = errors.New("hll: the sparse encoding is corrupt")
)

// A Sketch is one HyperLogLog. After an error, its bytes must not be stored.
type Sketch struct {
	b      []byte
	passed int // see Passed
}

// New returns a Sketch without elements.
func New() *Sketch {
	b := make([]byte, headerBytes)
	copy(b, magic)
	b[encodingAt] = sparse
	s := &Sketch{b: run{length: numRegisters}.append(b)}
	s.invalidate()
	return s
}

// Open returns the Sketch in b, which it changes in place. It checks only the header, and its error is ErrNotHLL.
func Open(b []byte) (*Sketch, error) {
	if len(b) < headerBytes || !bytes.HasPrefix(b, []byte(magic)) || b[encodingAt] > sparse || b[encodingAt] == dense && len(b) != denseBytes {
		return nil, ErrNotHLL
	}
	return &Sketch{b: b}, nil
}

// Bytes returns the string of the sketch.
func (s *Sketch) Bytes() []byte { return s.b }

// Passed returns a measure of the work that was done on the sketch: the number of registers and runs that were passed.
func (s *Sketch) Passed() int { return s.passed }

func (s *Sketch) isDense() bool { return s.b[encodingAt] == dense }

func (s *Sketch) cache() uint64     { return binary.LittleEndian.Uint64(s.b[cacheAt:]) }
func (s *Sketch) setCache(n uint64) { binary.LittleEndian.PutUint64(s.b[cacheAt:], n) }
func (s *Sketch) invalidate()       { s.setCache(s.cache() | staleBit) }

// Add adds elements, and reports whether a register has changed. Like Redis, it notices only corruption that is in its way.
func (s *Sketch) Add(elements [][]byte) (changed bool, err error) {
	var seen registers // ranks that the registers are known to have reached, which saves searching the runs again
	for _, e := range elements {
		index, rank := locate(e)
		if rank <= seen[index] {
			continue
		}
		old, err := s.raise(index, rank)
		if err != nil {
			return false, err
		}
		seen[index], changed = max(old, rank), changed || old < rank
	}
	if changed {
		s.invalidate()
	}
	return changed, nil
}

// raise sets a register to rank unless it is greater, and returns its old value.
func (s *Sketch) raise(index int, rank uint8) (old uint8, err error) {
	if !s.isDense() {
		if old, ok, err := s.raiseSparse(index, rank); ok || err != nil {
			return old, err
		}
		var all registers
		if err := s.mergeInto(&all); err != nil {
			return 0, err
		}
		s.setDense(&all)
	}
	if old = s.denseRegister(index); old < rank {
		s.setDenseRegister(index, rank)
	}
	return old, nil
}

// Count returns the estimated number of elements. If the cached count is stale, Count renews it and reports that the bytes have changed.
func (s *Sketch) Count() (n int64, changed bool, err error) {
	if s.cache()&staleBit == 0 {
		return int64(s.cache()), false, nil
	}
	var all registers
	if err := s.mergeInto(&all); err != nil {
		return 0, false, err
	}
	n = all.estimate()
	s.setCache(uint64(n))
	return n, true, nil
}

// registers are the registers of a HyperLogLog, a byte for each.
type registers [numRegisters]uint8

// mergeInto raises each register of all to that of s.
func (s *Sketch) mergeInto(all *registers) error {
	s.passed += numRegisters
	if !s.isDense() {
		return mergeRuns(all, s.b[headerBytes:])
	}
	for i := range all {
		all[i] = max(all[i], s.denseRegister(i))
	}
	return nil
}

// setDense replaces the registers, and gives them the dense encoding.
func (s *Sketch) setDense(all *registers) {
	b := make([]byte, denseBytes)
	copy(b, s.b[:headerBytes])
	s.b, b[encodingAt] = b, dense
	for i, rank := range all {
		s.setDenseRegister(i, rank)
	}
	s.passed += numRegisters
}

// denseGroup returns the three bytes that hold a register and three others, and the register's first bit in them.
func (s *Sketch) denseGroup(index int) (group []byte, bits uint32, shift int) {
	group = s.b[headerBytes+index/4*3:][:3]
	return group, uint32(group[0]) | uint32(group[1])<<8 | uint32(group[2])<<16, index % 4 * registerBits
}

func (s *Sketch) denseRegister(index int) uint8 {
	_, bits, shift := s.denseGroup(index)
	return uint8(bits>>shift) & maxRegister
}

func (s *Sketch) setDenseRegister(index int, rank uint8) {
	group, bits, shift := s.denseGroup(index)
	bits = bits&^(maxRegister<<shift) | uint32(rank)<<shift
	group[0], group[1], group[2] = byte(bits), byte(bits>>8), byte(bits>>16)
}

// A Union is the union of several sketches. Its zero value is empty.
type Union struct {
	all   registers
	dense bool // one of the sketches was
}

// Add adds the elements of s.
func (u *Union) Add(s *Sketch) error {
	u.dense = u.dense || s.isDense()
	return s.mergeInto(&u.all)
}

// Count returns the estimated number of elements.
func (u *Union) Count() int64 { return u.all.estimate() }

// Store gives s the elements of the union. s must be new, or a part of the union. It stays sparse if all parts were, and the result is short enough.
func (u *Union) Store(s *Sketch) error {
	s.invalidate()
	if u.dense {
		s.setDense(&u.all)
		return nil
	}
	var old registers
	if err := s.mergeInto(&old); err != nil {
		return err
	}
	for i, rank := range &u.all {
		if rank <= old[i] {
			continue
		}
		if _, err := s.raise(i, rank); err != nil {
			return err
		}
	}
	return nil
}
