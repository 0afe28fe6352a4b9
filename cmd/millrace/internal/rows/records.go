package rows

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// dialect says how the cells of a table are separated.
type dialect struct {
	separator rune
	padded    bool // spaces follow the separator, and belong to no cell
}

var separatorNames = map[string]rune{"": 0, "comma": ',', "semicolon": ';', "tab": '\t', `\t`: '\t', "pipe": '|', "space": ' '}

// parseSeparator returns the character that s is or names, or 0 for "".
func parseSeparator(s string) (rune, error) {
	if c, ok := separatorNames[strings.ToLower(s)]; ok {
		return c, nil
	}
	if c, size := utf8.DecodeRuneInString(s); size == len(s) && !strings.ContainsRune("\x00\"\r\n\ufffd", c) {
		return c, nil
	}
	return 0, fmt.Errorf("--separator: %q is not comma, semicolon, tab, pipe, space or one character", s)
}

// position is a place in the text that records keeps.
type position struct{ offset, line int }

// records splits text into the records of a table. It keeps the text until forget is called, so that a record can be
// read again in another dialect: set at to an earlier value.
type records struct {
	src  *bufio.Reader
	kept []byte
	at   position
	err  error         // of src, or for a record that is too long; follows kept
	buf  *bufio.Reader // reads from records itself, and is shared by all csv.Readers
}

func newRecords(src *bufio.Reader) *records {
	r := &records{src: src, at: position{line: 1}}
	r.buf = bufio.NewReader(r)
	return r
}

// record is a line, or several if a quoted cell has line breaks.
type record struct {
	line  int
	cells []string
	text  string // without the last line break
	loose bool   // an unquoted cell has a quote, as in 5" disk
}

// forget drops the text before r.at.
func (r *records) forget() {
	r.kept, r.at.offset = r.kept[:copy(r.kept, r.kept[r.at.offset:])], 0
}

// errTooLong is r.err after maxTableBytes.
var errTooLong = errors.New("too long")

// peek returns the text from r.at to the end of its line. It returns only a part of a very long line.
func (r *records) peek() ([]byte, error) {
	if r.at.offset == len(r.kept) && r.err == nil {
		line, err := r.src.ReadSlice('\n')
		if r.kept = append(r.kept, line...); len(r.kept) > maxTableBytes {
			r.err = errTooLong
		} else if !errors.Is(err, bufio.ErrBufferFull) {
			r.err = err
		}
	}
	rest := r.kept[r.at.offset:]
	if len(rest) == 0 {
		return nil, r.err
	}
	rest = rest[:min(len(rest), r.src.Size())]
	if i := bytes.IndexByte(rest, '\n'); i >= 0 {
		rest = rest[:i+1]
	}
	return rest, nil
}

func (r *records) advance(b []byte) {
	if r.at.offset += len(b); bytes.HasSuffix(b, []byte("\n")) {
		r.at.line++
	}
}

// Read returns a line at most, so that a csv.Reader never takes text of the next record.
func (r *records) Read(p []byte) (int, error) {
	line, err := r.peek()
	n := copy(p, line)
	r.advance(line[:n])
	return n, err
}

// read returns the next record. An empty line is a record without cells.
func (r *records) read(d dialect) (record, error) {
	line, err := r.peek()
	if bytes.HasPrefix(line, []byte(bom)) {
		r.advance(line[:len(bom)])
		line, err = r.peek()
	}
	start := r.at
	rec := record{line: start.line}
	if err == nil && line[0] == '\n' {
		r.advance(line)
		return rec, nil
	}
	rec.cells, err = r.parse(d, false)
	if errors.Is(err, csv.ErrBareQuote) {
		r.at, rec.loose = start, true
		rec.cells, err = r.parse(d, true)
	}
	rec.text = strings.TrimSuffix(string(r.kept[start.offset:r.at.offset]), "\n")
	_, malformed := errors.AsType[*csv.ParseError](err)
	switch {
	case errors.Is(err, errTooLong):
		return rec, errorAt(rec.line, "the row has more than %d MiB, which is the limit; perhaps a quote is not closed", maxTableBytes>>20)
	case malformed, err == nil && rec.loose && !quotesAreSound(rec, d):
		return rec, quoteError{rec}
	}
	return rec, ended(err)
}

func (r *records) parse(d dialect, lazyQuotes bool) ([]string, error) {
	r.buf.Reset(r)
	c := csv.NewReader(r.buf)
	c.Comma, c.TrimLeadingSpace, c.LazyQuotes = d.separator, d.padded, lazyQuotes
	return c.Read()
}

// quoteError is a malformed quoted cell.
type quoteError struct{ record }

func (e quoteError) Error() string {
	return errorAt(e.line, `a quoted cell in %s does not end with a quote before the separator; close it, and write a quote within it as ""`, excerpt(e.text)).Error()
}

// quotesAreSound reports whether each cell that begins with a quote is well formed. With LazyQuotes, encoding/csv also
// accepts one that is never closed, and would put the following rows into it.
func quotesAreSound(rec record, d dialect) bool {
	rest := rec.text
	for _, cell := range rec.cells {
		if d.padded {
			rest = strings.TrimLeftFunc(rest, unicode.IsSpace)
		}
		if strings.HasPrefix(rest, `"`) {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		if !strings.HasPrefix(rest, cell) {
			return false
		}
		rest = strings.TrimPrefix(rest[len(cell):], string(d.separator))
	}
	return true
}

// filled returns the cells that have more than white space, trimmed.
func (rec record) filled() (cells []string) {
	for _, c := range rec.cells {
		if c = strings.TrimSpace(c); c != "" {
			cells = append(cells, c)
		}
	}
	return cells
}

// width returns the number of cells without the empty ones at the end.
func (rec record) width() int {
	n := len(rec.cells)
	for n > 0 && strings.TrimSpace(rec.cells[n-1]) == "" {
		n--
	}
	return n
}
