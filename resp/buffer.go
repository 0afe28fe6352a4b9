package resp

import (
	"bytes"
	"io"
	"runtime"
)

// buffer holds the bytes that were read from src and are not consumed yet, in
// data[start:]. It grows only when it is full, and at most to twice its size, so that a
// peer cannot make it much larger than the bytes that it has sent.
type buffer struct {
	src   io.Reader
	data  []byte
	start int
	// full is set when the last read filled data, so that src probably has more bytes.
	full bool
}

// maxEmptyReads bounds the reads in a row that return neither bytes nor an error.
const maxEmptyReads = 100

func (b *buffer) buffered() int  { return len(b.data) - b.start }
func (b *buffer) unread() []byte { return b.data[b.start:] }
func (b *buffer) consume(n int)  { b.start += n }

// take consumes n bytes and returns them in memory of their own. An array that has grown for them would be
// freed by the next read, so take returns that array instead of a copy.
func (b *buffer) take(n int) []byte {
	taken := b.unread()[:n:n]
	if n > steadyBuffer && n == b.buffered() && n >= cap(b.data)/2 {
		*b = buffer{src: b.src}
		return taken
	}
	b.consume(n)
	return bytes.Clone(taken)
}

// renew moves the unread bytes to a new array, and leaves the old one to those who have slices of it.
func (b *buffer) renew() {
	*b = buffer{src: b.src, data: append(make([]byte, 0, max(b.buffered(), firstBuffer)), b.unread()...)}
}

// fill reads once from src and returns the number of bytes that came. It returns an error
// only if no byte came, so that no byte is lost when a deadline passes. want is the total
// number of unread bytes that the caller needs to go on, or 0 if it does not know.
func (b *buffer) fill(want int) (int, error) {
	b.makeRoom(want)
	return b.read()
}

// read is fill for a caller that has made room.
func (b *buffer) read() (int, error) {
	for range maxEmptyReads {
		n, err := b.src.Read(b.data[len(b.data):cap(b.data)])
		b.data = b.data[:len(b.data)+n]
		b.full = len(b.data) == cap(b.data)
		if n > 0 {
			return n, nil // the next read returns a lasting error again
		}
		if err != nil {
			return 0, err
		}
	}
	return 0, io.ErrNoProgress
}

// makeRoom leaves at least one free byte at the end of data. It moves the unread bytes to
// the start, or to a larger array.
func (b *buffer) makeRoom(want int) {
	n, size := b.buffered(), b.sizeFor(want)
	switch {
	case size != cap(b.data):
		grown := make([]byte, n, size)
		appendLarge(grown[:0], b.unread())
		b.data, b.start = grown, 0
	case b.start > 0 && (n == 0 || len(b.data) == size):
		copy(b.data, b.unread())
		b.data, b.start = b.data[:n], 0
	}
}

// sizeFor returns the size of the array that makeRoom(want) leaves.
func (b *buffer) sizeFor(want int) int {
	n, size := b.buffered(), cap(b.data)
	switch {
	case size == 0, n == 0 && size > steadyBuffer: // the array of a large command is freed
		return firstBuffer
	case b.full && size < steadyBuffer:
		return 2 * size
	case n == size && want > n:
		// The halves of the final size end exactly there. Doubling could end just below it, and copy everything once more.
		next := roundUp(want, steadyBuffer)
		for next > 2*size {
			next = (next + 1) / 2
		}
		return next
	case n == size:
		return 2 * size
	}
	return size
}

// appendLarge is append for bytes that may be many. The runtime cannot interrupt a copy, so it lets other goroutines run in between.
func appendLarge(dst, b []byte) []byte {
	const step = 512 << 10
	for ; len(b) > step && cap(dst)-len(dst) >= len(b); b = b[step:] {
		dst = append(dst, b[:step]...)
		runtime.Gosched()
	}
	return append(dst, b...)
}

func roundUp(n, step int) int { return (n + step - 1) / step * step }
