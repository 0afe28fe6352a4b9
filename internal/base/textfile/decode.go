package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// EncodingError says where and why a file is not text.
type EncodingError struct {
	Line  int // counted from 1
	Cause string
}

func (e *EncodingError) Error() string {
	return fmt.Sprintf("line %d: %s: save the file as UTF-8", e.Line, e.Cause)
}

// The causes of an EncodingError. UTF-16 of ASCII is valid UTF-8 in which every other byte is zero, so a zero byte is refused too.
const (
	notUTF8  = "the text is not UTF-8, but perhaps Latin-1, Windows-1252 or compressed"
	zeroByte = "a zero byte shows that the file is binary, in UTF-32, or in UTF-16 without a byte order mark"
)

// NewReader returns the text of r as UTF-8 without a byte order mark. It keeps the line ends.
// At a zero byte or at invalid UTF-8, it fails with an [*EncodingError], after it has delivered
// the text before them. Half a character of UTF-16 becomes U+FFFD.
func NewReader(r io.Reader) io.Reader {
	decoder := transform.Chain(unicode.BOMOverride(transform.Nop), encoding.UTF8Validator)
	return &reader{text: transform.NewReader(r, decoder), line: 1}
}

// reader counts the lines of a text, so that an error can name one.
type reader struct {
	text    io.Reader
	line    int
	afterCR bool
	err     error // ends all further reads
}

func (r *reader) Read(p []byte) (n int, err error) {
	if r.err != nil {
		return 0, r.err
	}
	n, r.err = r.text.Read(p)
	for i, c := range p[:n] {
		switch {
		case c == 0:
			r.err = &EncodingError{r.line, zeroByte}
			return i, r.err
		case c == '\r', c == '\n' && !r.afterCR:
			r.line++
		}
		r.afterCR = c == '\r'
	}
	if errors.Is(r.err, encoding.ErrInvalidUTF8) {
		r.err = &EncodingError{r.line, notUTF8}
	}
	return n, r.err
}

// Decode returns the text of b as [NewReader] does, but with CRLF and CR as LF.
func Decode(b []byte) (string, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return "", err
	}
	return lineEnds.Replace(string(text)), nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// The byte order marks.
const (
	markUTF8 = "\xef\xbb\xbf"
	markLE   = "\xff\xfe"
	markBE   = "\xfe\xff"
)

// HasMark reports whether s begins with a byte order mark.
func HasMark(s string) bool {
	return strings.HasPrefix(s, markUTF8) || strings.HasPrefix(s, markLE) || strings.HasPrefix(s, markBE)
}
