package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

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
	notUTF8       = "the text is not UTF-8, but perhaps Latin-1, Windows-1252 or compressed"
	zeroByte      = "a zero byte shows that the file is binary, in UTF-32, or in UTF-16 without a byte order mark"
	halfCharacter = "the text is UTF-16, but has half a character here, so it was cut short or damaged"
)

// NewReader returns the text of r as UTF-8 without a byte order mark. It keeps the line ends.
// At a zero byte, or at bytes that encode no character, it fails with an [*EncodingError], after
// it has delivered the text before them.
func NewReader(r io.Reader) io.Reader {
	decoder := transform.Chain(&strict{Transformer: unicode.BOMOverride(transform.Nop)}, encoding.UTF8Validator)
	return &reader{text: transform.NewReader(r, decoder), line: 1}
}

// strict fails with errHalfCharacter where the decoder that it wraps has replaced bad UTF-16 by U+FFFD,
// because x/text does that without an error. It serves one text.
type strict struct {
	transform.Transformer
	start string // the first two bytes of the text
}

var errHalfCharacter = errors.New(halfCharacter)

// replacementCharacters has U+FFFD in UTF-16, by the byte order mark.
var replacementCharacters = map[string][]byte{MarkLE: {0xfd, 0xff}, MarkBE: {0xff, 0xfd}}

func (s *strict) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = s.Transformer.Transform(dst, src, atEOF)
	at := 0 // the offset in src of the next character
	if s.start == "" && nSrc > 0 {
		at = min(len(src), len(MarkLE))
		s.start = string(src[:at])
	}
	genuine, isUTF16 := replacementCharacters[s.start]
	if !isUTF16 {
		return nDst, nSrc, err
	}
	for i, r := range string(dst[:nDst]) {
		if r == utf8.RuneError && !bytes.HasPrefix(src[at:], genuine) {
			return i, at, errHalfCharacter
		}
		at += 2 * utf16.RuneLen(r)
	}
	return nDst, nSrc, err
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
	switch {
	case errors.Is(r.err, encoding.ErrInvalidUTF8):
		r.err = &EncodingError{r.line, notUTF8}
	case errors.Is(r.err, errHalfCharacter):
		r.err = &EncodingError{r.line, halfCharacter}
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

// The byte order marks. A caller that knows a text to be UTF-16 without a mark puts MarkLE or MarkBE before it.
const (
	markUTF8 = "\xef\xbb\xbf"
	MarkLE   = "\xff\xfe"
	MarkBE   = "\xfe\xff"
)

// HasMark reports whether s begins with a byte order mark.
func HasMark(s string) bool {
	return strings.HasPrefix(s, markUTF8) || strings.HasPrefix(s, MarkLE) || strings.HasPrefix(s, MarkBE)
}
