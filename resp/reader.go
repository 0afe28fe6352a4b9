package resp

import (
	"bytes"
	"errors"
	"io"
	"runtime"
)

// Reader reads the commands of one client: arrays of bulk strings, or lines typed
// by hand. It is not safe for concurrent use.
type Reader struct {
	in  buffer
	lim Limits

	// The state of the parser within the first unread command. Positions count from the
	// command's first byte, so that they stay valid when the buffer moves. No byte is
	// parsed twice, even if the command arrives in small pieces.
	//
	// For example, after "*2\r\n$4\r\nECHO\r\n$5\r\nhe": pos 18, left 1, bulk 5,
	// words {8, 4}, bytes 4.
	pos      int      // the next byte to parse
	searched int      // number of bytes from pos on that contain no line end
	left     int      // words still to come, or headless before the line "*n"
	bulk     int      // length of the word at pos, or headless before its line "$n"
	words    []span   // the last words parsed so far
	full     [][]span // the words before them, chunkWords in each
	bytes    int      // their lengths, added up
	inline   bool     // the command is a line of pos bytes
	ready    bool     // the command is complete and ends at pos
	skipping bool     // the command is too large, so its bytes are dropped as they are parsed
	tooMany  bool     // it is skipped for the number of its words
	err      error    // a ProtocolError, returned by all later calls

	noteSize func(bytes int) bool
	size     int // what noteSize was last told
}

// ErrNoMemory is the error of a read for which the function of NoteSize has refused the memory.
var ErrNoMemory = errors.New("resp: no memory for the command")

// NoteSize makes the Reader tell f how many bytes of memory it is going to take for commands that are
// not complete, whenever that changes. If f returns false, the Reader takes nothing, and its call
// returns ErrNoMemory. The Reader's own calls call f.
func (r *Reader) NoteSize(f func(bytes int) bool) { r.noteSize = f }

// fill is buffer.fill for the Reader, which asks noteSize first.
func (r *Reader) fill(want int) (int, error) {
	if !r.note(r.in.sizeFor(want)) {
		return 0, ErrNoMemory
	}
	r.in.makeRoom(want)
	return r.in.read()
}

// note tells noteSize the memory of the Reader with a buffer of so many bytes, and reports whether it may have it.
func (r *Reader) note(buffer int) bool {
	size := buffer + (len(r.full)*chunkWords+cap(r.words))*spanBytes
	if size == r.size || r.noteSize == nil {
		return true
	}
	r.size = size
	return r.noteSize(size)
}

// headless marks a length whose line has not arrived yet.
const headless = -1

// span is a run of n bytes at a position.
type span struct{ at, n int }

// spanBytes is the size of a span.
const spanBytes = 16

// NewReader returns a Reader of the commands from r.
func NewReader(r io.Reader, lim Limits) *Reader {
	return &Reader{in: buffer{src: r}, lim: lim.orDefaults(), left: headless, bulk: headless}
}

// SetLimits changes the limits for all commands that ReadCommand has not returned yet,
// including those whose bytes have arrived already.
func (r *Reader) SetLimits(lim Limits) {
	r.lim = lim.orDefaults()
	if !r.skipping { // its first bytes are gone
		r.restart()
	}
	r.err = nil
}

// Buffered returns the number of bytes that were read from the client and belong to
// commands not returned yet.
func (r *Reader) Buffered() int { return r.in.buffered() }

// HasCommand reports whether ReadCommand would return without reading from the client,
// either with a command or with a *ProtocolError.
func (r *Reader) HasCommand() bool {
	r.scan()
	return r.ready || r.err != nil
}

// Fill reads once from the client, keeps the bytes for later calls of ReadCommand, and
// returns their number. It is meant for the time while a command blocks: if the client
// leaves, Fill returns the error of the read. With limit unread bytes, it returns
// ErrBufferFull without a read. The Reader stays usable after a read deadline has passed.
func (r *Reader) Fill(limit int) (int, error) {
	if r.in.buffered() >= limit {
		return 0, ErrBufferFull
	}
	return r.fill(0)
}

// ReadCommand returns the words of the next command, at least one. It skips empty
// commands. The words have memory of their own, so that the caller may keep and change
// them. ReadCommand returns
//
//   - io.EOF if the connection ends between commands, and io.ErrUnexpectedEOF if it ends
//     within one,
//   - a *ProtocolError, at this and all later calls, if the bytes are not a command or
//     the command exceeds a limit,
//   - ErrTooLarge instead, once, for a command that Limits.SkipLarge passes over,
//   - any other error of the read unchanged. After a read deadline has passed, the next
//     call continues the command.
func (r *Reader) ReadCommand() ([][]byte, error) {
	for {
		r.scan()
		if r.err != nil {
			return nil, r.err
		}
		if r.ready {
			if r.skipping {
				err := ErrTooLarge
				if r.tooMany {
					err = ErrTooManyArgs
				}
				r.next()
				return nil, err
			}
			if r.inline {
				return r.takeInline()
			}
			return r.takeWords(), nil
		}
		if _, err := r.fill(r.wanted()); err != nil {
			if errors.Is(err, io.EOF) && (r.in.buffered() > 0 || r.skipping) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
}

// wanted returns how many bytes the buffer should have room for, or 0 if that is unknown. That is the end of the present
// word, but at least half as much again as is parsed, so that a command of many words is not copied again for each.
func (r *Reader) wanted() int {
	if r.left == headless || r.skipping {
		return 0
	}
	return max(r.pos+r.bulk+2, r.pos+r.pos/2)
}

// takeWords returns the words of the complete command in one allocation. That is the buffer itself if they nearly fill
// a large one, and otherwise a copy.
func (r *Reader) takeWords() [][]byte {
	large := r.pos >= ownBuffer && r.pos >= r.in.buffered()/2
	inPlace := large && r.bytes >= cap(r.in.data)/4*3
	var data []byte
	if !inPlace {
		data = make([]byte, 0, r.bytes)
	}
	argv := make([][]byte, 0, len(r.full)*chunkWords+len(r.words))
	cmd := r.in.unread()
	for i := range len(r.full) + 1 {
		chunk := r.words
		if i < len(r.full) {
			chunk = r.full[i]
		}
		for _, w := range chunk {
			word := cmd[w.at : w.at+w.n]
			if !inPlace {
				data = appendLarge(data, word)
				word = data[len(data)-w.n:]
			}
			argv = append(argv, word[:w.n:w.n])
		}
	}
	r.next()
	if large {
		r.in.renew()
		r.note(cap(r.in.data)) // less memory needs no permission
	}
	return argv
}

// takeInline splits the complete line into words. scan has skipped blank lines, so there
// is at least one word.
func (r *Reader) takeInline() ([][]byte, error) {
	spans, data, ok := splitInline(r.words[:0], r.in.unread()[:r.pos])
	if !ok {
		r.err = errQuotes
		return nil, r.err
	}
	argv := make([][]byte, len(spans))
	for i, w := range spans {
		argv[i] = data[w.at : w.at+w.n : w.at+w.n]
	}
	r.words = spans
	r.next()
	return argv, nil
}

// next consumes the bytes up to pos and prepares for the next command.
func (r *Reader) next() {
	r.in.consume(r.pos)
	r.restart()
}

// restart resets the parser to the first byte of the first unread command.
func (r *Reader) restart() {
	r.pos, r.searched, r.left, r.bulk, r.bytes = 0, 0, headless, headless, 0
	r.inline, r.ready, r.skipping, r.tooMany = false, false, false, false
	if cap(r.words) > steadyWords {
		r.words = nil
	}
	r.words, r.full = r.words[:0], nil
}

// scan parses the bytes of the first unread command that have arrived. On return, the
// command is ready, or err is set, or the next part of the command has not arrived yet.
func (r *Reader) scan() {
	for !r.ready && r.err == nil {
		b := r.in.unread()[r.pos:]
		if len(b) == 0 {
			return
		}
		var more bool
		switch {
		case r.left == headless && b[0] == '*':
			more = r.scanCount(b)
		case r.left == headless:
			more = r.scanLine(b)
		case r.bulk == headless:
			more = r.scanBulkLen(b)
		case r.skipping:
			more = r.skipBulk(b)
		default:
			more = r.scanBulk(b)
		}
		if r.skipping {
			r.in.consume(r.pos)
			r.pos, r.words, r.full = 0, nil, nil
		}
		if !more {
			return
		}
	}
}

// The functions below parse one part of a command each. They report whether scan should
// go on with the bytes that have arrived.

// scanCount parses "*n\r\n".
func (r *Reader) scanCount(b []byte) bool {
	n, size := r.length(b, errMultibulkLine)
	switch {
	case size == 0:
		return false
	case size < 0 || n > maxLen:
		return r.fail(errMultibulkLen)
	case n > int64(r.lim.MaxArgs) && r.lim.SkipLarge:
		r.skipping, r.tooMany = true, true
	case n > int64(r.lim.MaxArgs) && r.lim.Unauthenticated:
		return r.fail(errUnauthMultibulk)
	case n > int64(r.lim.MaxArgs):
		return r.fail(errMultibulkLen)
	}
	r.pos += size
	if n <= 0 {
		r.next()
		return true
	}
	r.left = int(n)
	return true
}

// scanBulkLen parses "$n\r\n".
func (r *Reader) scanBulkLen(b []byte) bool {
	if b[0] != '$' {
		return r.fail(&ProtocolError{"expected '$', got '" + string(b[:1]) + "'"})
	}
	n, size := r.length(b, errBulkLine)
	switch {
	case size == 0:
		return false
	case size < 0 || n < 0:
		return r.fail(errBulkLen)
	case n <= redisMaxBulk && (r.skipping || r.lim.SkipLarge && (n > int64(r.lim.MaxBulk) || r.pos+size+int(n)+2 > r.lim.MaxCommand)):
		r.skipping = true
	case n > int64(r.lim.MaxBulk):
		if r.lim.Unauthenticated && n <= redisMaxBulk {
			return r.fail(errUnauthBulk)
		}
		return r.fail(errBulkLen)
	case r.pos+size+int(n)+2 > r.lim.MaxCommand:
		return r.fail(errCommandLen)
	}
	r.pos += size
	r.bulk = int(n)
	return true
}

// scanBulk parses the bytes of a word and the CRLF after them.
func (r *Reader) scanBulk(b []byte) bool {
	if len(b) < r.bulk+2 {
		return false
	}
	if b[r.bulk] != '\r' || b[r.bulk+1] != '\n' {
		return r.fail(errBulkEnd)
	}
	if len(r.words) == chunkWords {
		r.nextChunk()
	}
	r.words = append(r.words, span{r.pos, r.bulk})
	r.bytes += r.bulk
	r.pos += r.bulk + 2
	r.bulk = headless
	r.left--
	r.ready = r.left == 0
	return true
}

// skipBulk is scanBulk for a command that is passed over. It takes the bytes as they arrive.
func (r *Reader) skipBulk(b []byte) bool {
	if n := min(len(b), r.bulk); n > 0 {
		r.pos, r.bulk = r.pos+n, r.bulk-n
		return true
	}
	return r.scanBulk(b)
}

// nextChunk makes room for further words of a long command, without copying the ones before. It also lets other
// goroutines run, because a client can send a million words, and the clients of the node share few processors.
func (r *Reader) nextChunk() {
	r.full = append(r.full, r.words)
	r.words = make([]span, 0, chunkWords)
	runtime.Gosched()
}

// scanLine finds the end of an inline command, and skips a blank line.
func (r *Reader) scanLine(b []byte) bool {
	i := bytes.IndexByte(b[r.searched:], '\n')
	if i < 0 && len(b) <= r.lim.MaxInline {
		r.searched = len(b)
		return false
	}
	i += r.searched
	if i < r.searched || i > r.lim.MaxInline {
		return r.fail(errInlineLen)
	}
	r.pos += i + 1
	for _, c := range b[:i] {
		if !isSpace(c) {
			r.inline, r.ready = true, true
			return true
		}
	}
	r.next()
	return true
}

// length parses the line at the start of b: a type byte, a number as Redis writes it, and
// CRLF. size is the length of the line, 0 if the line is not complete yet, or negative if
// it is malformed. length sets r.err to tooLong if the line is over the limit.
func (r *Reader) length(b []byte, tooLong *ProtocolError) (n int64, size int) {
	if n, size = parseLength(b); size != 0 {
		r.searched = 0
		return n, size
	}
	// The line is malformed, or not complete yet.
	i := bytes.IndexByte(b[r.searched:], '\r')
	switch {
	case i >= 0 && r.searched+i+1 < len(b): // complete, so malformed
		return 0, -1
	case i >= 0:
		return 0, 0
	case len(b) > r.lim.MaxInline:
		r.fail(tooLong)
		return 0, 0
	}
	r.searched = len(b)
	return 0, 0
}

// parseLength parses a line "?n\r\n" at the start of b, where ? is any byte, and returns n
// and the length of the line. size is 0 if the line is incomplete or malformed.
func parseLength(b []byte) (n int64, size int) {
	i, neg := 1, false
	if i < len(b) && b[i] == '-' {
		neg, i = true, 2
	}
	first := i
	for ; i < len(b) && i < first+18 && '0' <= b[i] && b[i] <= '9'; i++ {
		n = n*10 + int64(b[i]-'0')
	}
	if i == first || i+1 >= len(b) || b[i] != '\r' || b[i+1] != '\n' {
		return 0, 0
	}
	if b[first] == '0' && (i > first+1 || neg) { // Redis refuses "007" and "-0"
		return 0, 0
	}
	if neg {
		n = -n
	}
	return n, i + 2
}

// fail sets r.err. It returns false, so that scan stops.
func (r *Reader) fail(err *ProtocolError) bool {
	r.err = err
	return false
}
