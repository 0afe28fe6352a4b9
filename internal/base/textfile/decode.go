package textfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// EncodingError says where and why a file is not text.
type EncodingError struct {
	Line          int // counted from 1
	Cause, Remedy string
}

func (e *EncodingError) Error() string {
	return fmt.Sprintf("line %d: %s: %s", e.Line, e.Cause, e.Remedy)
}

// NewReader returns the text of r as UTF-8 without a byte order mark. It keeps the line ends.
// At a zero byte, or at bytes that encode no character, it fails with an [*EncodingError],
// after it has delivered the text before them.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, new(decoder)) }

// Decode returns the text of b as [NewReader] does, but with CRLF and CR as LF.
func Decode(b []byte) (string, error) {
	text, _, err := transform.Bytes(new(decoder), b)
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

const saveAsUTF8 = "save the file as UTF-8"

// otherFormats are the first four bytes, or fewer, of files that are mistaken for text.
var otherFormats = []struct{ start, cause, remedy string }{
	{"\xff\xfe\x00\x00", "the file is in UTF-32", saveAsUTF8},
	{"\x00\x00\xfe\xff", "the file is in UTF-32", saveAsUTF8},
	{"\x1f\x8b", "the file is compressed with gzip", "unpack it first"},
	{"PK\x03\x04", "the file is a ZIP archive, such as an .xlsx workbook", "unpack it, or save it as text"},
}

// decoder is a transform.Transformer. The decoders of x/text cannot be used, because they
// turn bad bytes into U+FFFD without an error.
type decoder struct {
	began    bool
	order    binary.ByteOrder // of UTF-16; nil for UTF-8
	lineEnds int              // so far
	last     rune
}

func (d *decoder) Reset() { *d = decoder{} }

func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if !d.began {
		if len(src) < 4 && !atEOF {
			return 0, 0, transform.ErrShortSrc
		}
		for _, f := range otherFormats {
			if bytes.HasPrefix(src, []byte(f.start)) {
				return 0, 0, &EncodingError{1, f.cause, f.remedy}
			}
		}
		d.began = true
		d.order, nSrc = detect(src)
	}
	for nSrc < len(src) {
		r, size := d.next(src[nSrc:])
		switch {
		case size == 0 && !atEOF:
			return nDst, nSrc, transform.ErrShortSrc
		case r <= 0:
			return nDst, nSrc, d.fault(r)
		case nDst+utf8.RuneLen(r) > len(dst):
			return nDst, nSrc, transform.ErrShortDst
		case r == '\r', r == '\n' && d.last != '\r':
			d.lineEnds++
		}
		nDst += utf8.EncodeRune(dst[nDst:], r)
		nSrc += size
		d.last = r
	}
	return nDst, nSrc, nil
}

// detect returns the byte order of UTF-16, or nil for UTF-8, and the length of the mark. Without
// a mark, a text is UTF-16 if one of its first two characters has a zero byte, as all of ASCII has.
func detect(start []byte) (order binary.ByteOrder, markBytes int) {
	switch {
	case bytes.HasPrefix(start, []byte(markUTF8)):
		return nil, len(markUTF8)
	case bytes.HasPrefix(start, []byte(markLE)):
		return binary.LittleEndian, len(markLE)
	case bytes.HasPrefix(start, []byte(markBE)):
		return binary.BigEndian, len(markBE)
	}
	switch bytes.IndexByte(start[:min(len(start), 4)], 0) {
	case 0, 2:
		return binary.BigEndian, 0
	case 1, 3:
		return binary.LittleEndian, 0
	}
	return nil, 0
}

// invalid stands for bytes that encode no character.
const invalid rune = -1

// next returns the first character of b, or invalid. size is 0 if b ends within the character.
func (d *decoder) next(b []byte) (r rune, size int) {
	if d.order == nil {
		if r, size = utf8.DecodeRune(b); r != utf8.RuneError || size > 1 {
			return r, size
		}
		if !utf8.FullRune(b) {
			return invalid, 0
		}
		return invalid, 1
	}
	if len(b) < 2 {
		return invalid, 0
	}
	if r = rune(d.order.Uint16(b)); !utf16.IsSurrogate(r) {
		return r, 2
	}
	if len(b) < 4 {
		return invalid, 0
	}
	if r = utf16.DecodeRune(r, rune(d.order.Uint16(b[2:]))); r == utf8.RuneError {
		return invalid, 2
	}
	return r, 4
}

// fault returns the error for r, which is zero or invalid.
func (d *decoder) fault(r rune) error {
	e := &EncodingError{Line: d.lineEnds + 1, Remedy: saveAsUTF8}
	switch {
	case r == 0:
		e.Cause = "a zero byte shows that the file is binary or in an unknown encoding"
	case d.order != nil:
		e.Cause = "the file begins as UTF-16, but has an incomplete character here"
	default:
		e.Cause = "the text is not UTF-8, but perhaps Latin-1 or Windows-1252"
		e.Remedy += ", or convert it with iconv -f WINDOWS-1252 -t UTF-8"
	}
	return e
}
