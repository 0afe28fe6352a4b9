package rows

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"millrace/internal/base/textfile"
)

const (
	// readBytes is the size of a read from the caller's reader.
	readBytes = 256 << 10
	// bom is the byte order mark. One is found within the text where files were joined.
	bom = "\ufeff"
)

const saveAsCSV = "save the sheet as CSV"

// binaryKinds are files that are no text, by their first bytes.
var binaryKinds = []struct{ magic, name, remedy string }{
	{"PK\x03\x04", "a workbook (.xlsx, .ods) or a zip archive", saveAsCSV + ", or unpack the archive"},
	{"\xd0\xcf\x11\xe0", "an Excel workbook (.xls)", saveAsCSV},
	{"\x1f\x8b", "a gzip file", "pipe it through gunzip"},
	{"\x28\xb5\x2f\xfd", "a zstd file", "pipe it through unzstd"},
	{"\xfd7zXZ", "an xz file", "pipe it through unxz"},
	{"BZh91AY", "a bzip2 file", "pipe it through bunzip2"},
	{"PAR1\x15", "a Parquet file", "convert it to JSON or CSV"},
	{"Obj\x01", "an Avro file", "convert it to JSON or CSV"},
	{"SQLite format 3\x00", "an SQLite database", "export a table as JSON or CSV"},
	{"%PDF-", "a PDF file", "only JSON, CSV and TSV can be read"},
	{"REDIS00", "an RDB file of Redis", "load it with millrace import --from FILE"},
}

var errBinary = errors.New("this is a binary file; only JSON, CSV and TSV can be read")

// openText returns the text of r in UTF-8, with LF at the end of each line.
func openText(r io.Reader, o Options) (*bufio.Reader, error) {
	raw := bufio.NewReaderSize(r, readBytes)
	if _, err := raw.Peek(1); err != nil {
		return nil, err
	}
	namedMark := utf16Marks[shortName(o.Encoding)]
	_, _ = raw.Peek(len(namedMark))               // so that head has the input's own mark whole
	head, _ := raw.Peek(min(raw.Buffered(), 512)) // waiting for more would hold back the first row of a pipe
	for _, k := range binaryKinds {
		if bytes.HasPrefix(head, []byte(k.magic)) {
			return nil, o.inFile(fmt.Errorf("this is %s, not text; %s", k.name, k.remedy))
		}
	}
	marked := textfile.HasMark(string(head))
	t := &text{src: raw, line: 1, inFile: o.inFile, known: marked || namedMark != ""}
	t.suspect = slices.ContainsFunc(head, func(c byte) bool { return c > 0 && c < '\b' })
	t.charmap, _ = findCharmap(o.Encoding) // Options.Check has seen the error
	switch {
	case marked && t.charmap != nil:
		return nil, o.inFile(fmt.Errorf("a byte order mark says that this is UTF-8 or UTF-16, not %s; leave --encoding out", o.Encoding))
	case marked:
		t.src = textfile.NewReader(raw)
	case t.charmap == nil:
		t.src = textfile.NewReader(io.MultiReader(strings.NewReader(namedMark), raw))
	}
	return bufio.NewReaderSize(t, 64<<10), nil
}

var encodingNoise = regexp.MustCompile(`[^a-z0-9]|^(windows|ibm code page|ibm|cp)`)

// shortName returns the name of an encoding in the form in which names are compared.
func shortName(s string) string { return encodingNoise.ReplaceAllString(strings.ToLower(s), "") }

// utf16Marks has the byte order marks that the names of encodings stand for.
var utf16Marks = map[string]string{"utf16le": textfile.MarkLE, "utf16be": textfile.MarkBE}

// findCharmap returns the encoding of this name that has a byte for each character. It returns nil for UTF-8 and UTF-16.
func findCharmap(name string) (*charmap.Charmap, error) {
	switch shortName(name) {
	case "utf8", "utf16", "utf16le", "utf16be":
		return nil, nil
	case "latin1", "iso88591": // as in browsers: files of that name use the control characters for € and quotes
		return charmap.Windows1252, nil
	case "macroman":
		return charmap.Macintosh, nil
	}
	if name == "" {
		return nil, nil
	}
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && shortName(c.String()) == shortName(name) {
			return c, nil
		}
	}
	return nil, fmt.Errorf("--encoding: %q is not utf-8, utf-16le, utf-16be, latin-1, macintosh, or one like windows-1252, iso-8859-2 and cp850; iconv converts others to UTF-8", name)
}

// text turns CRLF and CR into LF, decodes a charmap, and fails at bytes that are no text.
type text struct {
	src     io.Reader
	charmap *charmap.Charmap  // nil if src is UTF-8
	inFile  func(error) error // adds the name of the file
	known   bool              // a mark or the name of a byte order has settled the encoding
	suspect bool              // the input begins with control characters, so bad UTF-8 means a binary file
	line    int
	afterCR bool
	out     bytes.Buffer // converted, and not yet read
	err     error        // follows out
}

func (t *text) Read(p []byte) (int, error) {
	for t.out.Len() == 0 {
		if t.err != nil {
			return 0, t.err
		}
		n, err := t.src.Read(p)
		if bad := t.convert(p[:n]); bad != nil {
			t.err = t.inFile(bad)
		} else {
			t.err = t.explain(err)
		}
	}
	return t.out.Read(p)
}

// convert adds b to t.out, up to the first byte that is no text.
func (t *text) convert(b []byte) (err error) {
	out := t.out.AvailableBuffer()
	for i := 0; i < len(b) && err == nil; i++ {
		switch c := b[i]; {
		case c == '\n' && t.afterCR:
		case c == '\n', c == '\r':
			out, t.line = append(out, '\n'), t.line+1
		case c == 0:
			err = errorAt(t.line, "a zero byte says that this is a binary file, or a damaged one")
		case c < utf8.RuneSelf || t.charmap == nil:
			out = append(out, c)
		case t.charmap.DecodeByte(c) == utf8.RuneError:
			err = errorAt(t.line, "the byte 0x%02X is no character in %v; name another --encoding", c, t.charmap)
		default:
			out = utf8.AppendRune(out, t.charmap.DecodeByte(c))
		}
		t.afterCR = b[i] == '\r'
	}
	t.out.Write(out)
	return err
}

// explain adds the file and a remedy to an error of the encoding.
func (t *text) explain(err error) error {
	switch _, bad := errors.AsType[*textfile.EncodingError](err); {
	case !bad:
		return err
	case t.known:
		return t.inFile(err)
	case t.suspect:
		return t.inFile(errBinary)
	}
	return t.inFile(fmt.Errorf("%w, or name its encoding, as in --encoding windows-1252 or utf-16le", err))
}
