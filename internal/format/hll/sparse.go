package hll

import "slices"

// The sparse encoding is a list of runs of equal registers:
//
//	00llllll            l+1 zeros, up to 64
//	01llllll llllllll   l+1 zeros, up to 16,384; the high bits come first
//	1vvvvvll            l+1 registers, up to 4, with the value v+1, up to 32
//
// The same registers have many encodings. Redis edits the runs in place, so its bytes depend on the order of the elements.
// raiseSparse makes the same edits, because the length decides when a sketch becomes dense.
const (
	longZerosBit  = 0x40
	valueBit      = 0x80
	maxShortZeros = 64
	maxValueRun   = 4
	maxRunValue   = 32

	// maxSparseBytes is the length, with the header, beyond which a sparse sketch does not grow: Redis's hll-sparse-max-bytes.
	maxSparseBytes = 3000
	// maxValidBytes is the length of the longest sparse sketch that is not corrupt.
	maxValidBytes = headerBytes + 2*numRegisters
	// joinSteps is how many steps joinRuns takes after a change.
	joinSteps = 5
	// maxPassed bounds the work of one command on a sparse sketch, which then becomes dense. Only elements with chosen hashes get so far.
	maxPassed = 1 << 26
)

// A run is some registers in a row that have the same value.
type run struct {
	value  uint8
	length int
}

// readRun returns the run at the start of b, and its size. The size is 0 if b has no whole run.
func readRun(b []byte) (r run, size int) {
	switch {
	case len(b) == 0:
	case b[0]&valueBit != 0:
		return run{b[0]&^valueBit>>2 + 1, int(b[0]%maxValueRun) + 1}, 1
	case b[0]&longZerosBit == 0:
		return run{0, int(b[0]) + 1}, 1
	case len(b) > 1:
		return run{0, int(b[0]&^longZerosBit)<<8 + int(b[1]) + 1}, 2
	}
	return run{}, 0
}

// append appends the shortest encoding of r, which is nothing for an empty run.
func (r run) append(b []byte) []byte {
	switch n := r.length - 1; {
	case r.length == 0:
		return b
	case r.value > 0:
		return append(b, valueBit|(r.value-1)<<2|byte(n))
	case r.length <= maxShortZeros:
		return append(b, byte(n))
	default:
		return append(b, longZerosBit|byte(n>>8), byte(n))
	}
}

// mergeRuns raises each register of all to its value in runs.
func mergeRuns(all *registers, runs []byte) error {
	rest := all[:]
	for len(runs) > 0 {
		r, size := readRun(runs)
		if size == 0 || r.length > len(rest) {
			return ErrCorrupt
		}
		for i := 0; r.value > 0 && i < r.length; i++ {
			rest[i] = max(rest[i], r.value)
		}
		runs, rest = runs[size:], rest[r.length:]
	}
	if len(rest) > 0 {
		return ErrCorrupt
	}
	return nil
}

// raiseSparse is raise for a sparse sketch. ok is false, and nothing has changed, if the sketch has to become dense first.
// For example, rank 3 in the 11th of 100 zeros splits their run into 10 zeros, one 3, and 89 zeros.
func (s *Sketch) raiseSparse(index int, rank uint8) (old uint8, ok bool, err error) {
	if rank > maxRunValue || len(s.b) > maxValidBytes || s.passed > maxPassed {
		return 0, false, nil
	}
	before, at := headerBytes, headerBytes // where the run before r begins, and r itself
	r, size := readRun(s.b[at:])
	for size > 0 && index >= r.length {
		before, at, index = at, at+size, index-r.length
		r, size = readRun(s.b[at:])
	}
	s.passed += at
	if size == 0 {
		return 0, false, ErrCorrupt
	}
	if r.value >= rank {
		return r.value, true, nil
	}
	parts := run{r.value, index}.append(make([]byte, 0, 5))
	parts = run{rank, 1}.append(parts)
	parts = run{r.value, r.length - index - 1}.append(parts)
	if growth := len(parts) - size; growth > 0 && len(s.b)+growth > maxSparseBytes {
		return 0, false, nil
	}
	s.b = slices.Replace(s.b, at, at+size, parts...)
	s.joinRuns(before)
	return r.value, true, nil
}

// joinRuns joins neighbouring runs of the same value, from the byte at on. A step either joins two runs or passes one.
func (s *Sketch) joinRuns(at int) {
	for range joinSteps {
		r, size := readRun(s.b[at:])
		next, _ := readRun(s.b[at+size:])
		if r.value == 0 || next.value != r.value || r.length+next.length > maxValueRun {
			at += size
			continue
		}
		s.b = slices.Replace(s.b, at, at+2, run{r.value, r.length + next.length}.append(nil)...)
	}
}
