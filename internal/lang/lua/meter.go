package lua

import (
	"errors"
	"strings"
)

// ErrBudget is returned by [Script.Run] when the host has refused a payment.
var ErrBudget = errors.New("lua: the budget of the script is spent")

// The meter counts ticks, and pays the host in units. One unit buys 64 steps, the filling of 512 bytes
// of new memory, or 8 KiB that are compared or hashed. A step is a node of the syntax tree, or work
// of that size in a library. The host also counts the bytes. It gets none back before the run ends, except for the
// arguments of commands, because replicas could not agree on what is garbage.
const (
	ticksPerUnit       = 256
	level3TicksPerUnit = 128
	ticksPerStep       = 4
	bytesPerScan       = 32 // compared or hashed for one tick
	bytesPerFill       = 2  // allocated for one tick

	// maxOwed is the number of ticks that a script may use before the host is asked.
	maxOwed = 4096
)

// The bytes that objects are charged with. They are constants rather than unsafe.Sizeof,
// because a cost must not change with the compiler.
const (
	valueBytes      = 24
	stringBytes     = 16 // besides the content
	tableBytes      = 80
	entryBytes      = 2 * valueBytes
	indexBytes      = 128 // of a key in a Go map, with the map's growth
	functionBytes   = 64
	pointerBytes    = 8
	replyBytes      = 72 // of a resp.Value
	numberTextBytes = 32
)

// CompileCost returns the units that it costs to compile a source of srcBytes.
func CompileCost(srcBytes int) int { return 8 + srcBytes/4 }

// step pays for n steps.
func (m *machine) step(n int) { m.pay(int64(n) * ticksPerStep) }

// alloc pays for n bytes of memory.
func (m *machine) alloc(n int) { m.alloc64(int64(n)) }

func (m *machine) alloc64(n int64) {
	if m.level3 {
		m.pay(n)
		return
	}
	m.owedBytes += n
	m.pay((n + bytesPerFill - 1) / bytesPerFill)
}

// free gives back n bytes that nothing refers to any more.
func (m *machine) free(n int) {
	if !m.level3 {
		m.owedBytes -= int64(n)
	}
}

// scan pays for comparing or hashing n bytes.
func (m *machine) scan(n int) { m.pay(int64(n) / bytesPerScan) }

func (m *machine) pay(ticks int64) {
	m.owed += ticks
	if m.owed >= maxOwed {
		m.settle()
	}
}

// settle pays the host all bytes and whole units, and ends the run if it refuses.
func (m *machine) settle() {
	units, bytes := m.owed/m.unit, m.owedBytes
	m.owed, m.owedBytes = m.owed%m.unit, 0
	if bytes != 0 && !m.host.Hold(int(bytes)) || units > 0 && !m.host.Spend(int(units)) {
		m.abort(ErrBudget)
	}
}

// newString pays for a value that shares the memory of s.
func (m *machine) newString(s string) value {
	m.alloc(stringBytes)
	return stringValue(s)
}

// copyString pays for a value with a copy of b.
func (m *machine) copyString(b []byte) value {
	m.alloc(len(b))
	return m.newString(string(b))
}

// A buffer builds a string and pays for its bytes.
type buffer struct {
	m *machine
	b strings.Builder
}

// reserve pays for n more bytes. Builder.Grow doubles, so all allocations together are at
// most four times the result.
func (b *buffer) reserve(n int) {
	b.m.alloc(n)
	b.b.Grow(n)
}

func (b *buffer) addString(s string) {
	b.reserve(len(s))
	b.b.WriteString(s)
}

func (b *buffer) addBytes(p []byte) {
	b.reserve(len(p))
	b.b.Write(p)
}

func (b *buffer) addByte(c byte) {
	b.reserve(1)
	b.b.WriteByte(c)
}

// addRepeated adds n times c, or nothing if n is negative.
func (b *buffer) addRepeated(c byte, n int) {
	b.reserve(max(n, 0))
	for range n {
		b.b.WriteByte(c)
	}
}

func (b *buffer) value() value { return b.m.newString(b.b.String()) }
