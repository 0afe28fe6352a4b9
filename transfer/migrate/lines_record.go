package migrate

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/internal/base/textfile"
	"millrace/stream/streamid"
)

const (
	// maxLineBytes bounds a line of an export. An entry has up to 17 MiB, and JSON writes a control character as six bytes.
	maxLineBytes = 6*limit.CommandBytes + 2<<20
	// maxNesting is the depth of a binary value in an entry: the line, its fields, a pair, and {"base64": …}.
	maxNesting = 4
)

var errNoExport = errors.New("millrace export has not written this file: to add entries from JSON, CSV or " +
	"millrace stream export, use millrace stream add STREAM < FILE")

// record is a line of an export. A pointer or a text is nil if the line lacks the field.
type record struct {
	Type string `json:"type"`
	Key  text   `json:"key"`

	Lines uint64 `json:"lines"`

	Value  text    `json:"value"`
	Field  text    `json:"field"`
	Member text    `json:"member"`
	Score  *string `json:"score"`
	AtMS   int64   `json:"at_ms"`

	LastID       *lineID         `json:"last_id"`
	MaxDeletedID *lineID         `json:"max_deleted_id"`
	Added        *uint64         `json:"added"`
	Fence        uint64          `json:"fence"`
	Tickets      uint64          `json:"tickets"`
	Partitions   uint16          `json:"partitions"`
	Options      map[string]text `json:"options"`
	Inherited    map[string]text `json:"inherited"`
	ID           *lineID         `json:"id"`
	Fields       [][]text        `json:"fields"`
	ExpiresMS    uint64          `json:"expires_ms"`

	Trimmed        uint64 `json:"trimmed"`
	TrimmedPending uint64 `json:"trimmed_pending"`
	Missed         uint64 `json:"missed"`
	Keyless        uint64 `json:"keyless"`

	By        text     `json:"by"`
	Salts     []uint32 `json:"salts"`
	Earlier   []int    `json:"earlier"`
	Cut       *lineID  `json:"cut"`
	Watermark lineID   `json:"watermark"`
	Number    int      `json:"number"`
	Cuts      []lineID `json:"cuts"`
	Waits     bool     `json:"waits"`

	Group        text    `json:"group"`
	Position     *lineID `json:"position"`
	EntriesRead  *int64  `json:"entries_read"`
	Ordered      text    `json:"ordered"`
	KeyHash      []byte  `json:"key_hash"`
	Consumer     text    `json:"consumer"`
	SeenMS       uint64  `json:"seen_ms"`
	ActiveMS     *int64  `json:"active_ms"`
	Deliveries   *uint64 `json:"deliveries"`
	DeliveredMS  *uint64 `json:"delivered_ms"`
	ReleaseOrder uint64  `json:"release_order"`
	Turn         string  `json:"turn"`
	TurnMS       uint64  `json:"turn_ms"`
	LastConsumer text    `json:"last_consumer"`
	Redeliveries uint64  `json:"redeliveries"`
	DeadLetters  uint64  `json:"dead_letters"`
	DeadRun      uint64  `json:"dead_run"`

	Ticket  *lineID `json:"ticket"`
	Name    text    `json:"name"`
	Times   []byte  `json:"times"`
	TTLMS   uint64  `json:"ttl_ms"`
	EveryMS uint64  `json:"every_ms"`
	UntilMS uint64  `json:"until_ms"`

	Seconds    uint64 `json:"seconds"`
	MaxSize    uint64 `json:"max_size"`
	Duplicates uint64 `json:"duplicates"`
	Producer   text   `json:"producer"`
	IID        text   `json:"iid"`

	unique []byte // a name that no other line of the key may have, or nil; readLine sets it
}

// complete returns an error if r lacks a field that its type needs, or has a number that no counter and no time can be.
func (r *record) complete() error {
	var zero uint64
	if max(*cmp.Or(r.Added, &zero), *cmp.Or(r.Deliveries, &zero), *cmp.Or(r.DeliveredMS, &zero), r.Fence, r.ExpiresMS, r.SeenMS, r.Duplicates,
		r.Trimmed, r.TrimmedPending, r.Missed, r.Keyless) >= 1<<63 {
		return errors.New("a number is above 9223372036854775807")
	}
	if r.isMark() {
		return nil
	}
	needs, has := "at_ms, above 0", r.AtMS > 0
	if typ := typeOfLine(r); typ != nil {
		needs, has = typ.checkLine(r)
	} else if r.Type != "expiry" {
		return fmt.Errorf("%w %.40q: a later version of millrace may have written it", errUnknownType, r.Type)
	}
	if !has {
		return fmt.Errorf("a line of the type %s needs %s", r.Type, needs)
	}
	return nil
}

var errUnknownType = errors.New("it has the unknown type")

// text reads what admin.Text writes. It refuses all else, and all that encoding/json would change without a word.
type text []byte

// UnmarshalJSON implements json.Unmarshaler.
func (t *text) UnmarshalJSON(b []byte) error {
	switch {
	case b[0] == '"' && bytes.IndexByte(b, '\\') < 0:
		*t = bytes.Clone(b[1 : len(b)-1])
		return nil
	case b[0] == '"':
		var s string
		err := json.Unmarshal(b, &s)
		if n := strings.Count(s, "\ufffd"); n > 0 && n > bytes.Count(b, []byte("\ufffd"))+bytes.Count(bytes.ToLower(b), []byte(`\ufffd`)) {
			return errors.New(`a string has half of a surrogate pair: write bytes that are not UTF-8 as {"base64": "…"}`)
		}
		*t = append(text{}, s...)
		return err
	}
	var binary map[string][]byte
	if err := json.Unmarshal(b, &binary); err != nil || len(binary) != 1 || binary["base64"] == nil {
		return errors.New(`a name or a value is neither a string nor {"base64": "…"} with valid Base64`)
	}
	*t = binary["base64"]
	return nil
}

// lineID is an ID with both of its numbers.
type lineID streamid.ID

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *lineID) UnmarshalText(b []byte) error {
	ms, seq, _ := strings.Cut(string(b), "-")
	var errMS, errSeq error
	id.MS, errMS = strconv.ParseUint(ms, 10, 64)
	id.Seq, errSeq = strconv.ParseUint(seq, 10, 64)
	if errMS != nil || errSeq != nil {
		return fmt.Errorf("%.50q is not an ID such as 1781870400000-0", b)
	}
	return nil
}

// recordReader reads the lines of an export, whatever their encoding and their ends are.
type recordReader struct {
	lines    *bufio.Scanner
	line     int   // the number of the latest line
	offset   int64 // the bytes up to its end, in UTF-8
	searched int   // bytes of the next line that have no line end
	began    bool  // a record has been read
}

func newRecordReader(in io.Reader) *recordReader {
	r := &recordReader{lines: bufio.NewScanner(textfile.NewReader(in))}
	r.lines.Buffer(make([]byte, 64<<10), maxLineBytes)
	r.lines.Split(r.split)
	return r
}

// split is a bufio.SplitFunc for lines that end with LF, CRLF or CR. It looks at each byte of a long line once.
func (r *recordReader) split(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := len(data)
	if i := bytes.IndexAny(data[r.searched:], "\r\n"); i >= 0 {
		end = r.searched + i
	}
	switch rest := data[end:]; {
	case len(data) == 0, !atEOF && (len(rest) == 0 || string(rest) == "\r"):
		r.searched = end
		return 0, nil, nil
	case bytes.HasPrefix(rest, []byte("\r\n")):
		advance = end + 2
	default:
		advance = min(end+1, len(data))
	}
	r.searched = 0
	r.offset += int64(advance)
	return advance, data[:end], nil
}

// advance moves to the next line. It returns io.EOF after the last one.
func (r *recordReader) advance() error {
	more := r.lines.Scan()
	switch err := r.lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return r.fault(r.line+1, fmt.Errorf("it is longer than the limit of %s", admin.Size(maxLineBytes)))
	case err != nil:
		return err
	case !more:
		return io.EOF
	}
	r.line++
	return nil
}

// next returns the record of the next line that is not empty, or io.EOF.
func (r *recordReader) next() (*record, error) {
	for {
		if err := r.advance(); err != nil {
			return nil, err
		}
		// Files that are joined with cat may have a byte order mark each.
		if line := bytes.TrimSpace(bytes.TrimPrefix(r.lines.Bytes(), []byte("\ufeff"))); len(line) > 0 {
			rec, err := parseRecord(line)
			if err != nil && !r.began && foreign(line) {
				return nil, errNoExport
			}
			if err != nil {
				return nil, r.fault(r.line, err)
			}
			r.began = true
			return rec, nil
		}
	}
}

func (r *recordReader) fault(line int, err error) error { return fmt.Errorf("line %d: %w", line, err) }

// foreign reports whether the first line of a file belongs to another format, rather than to a damaged export.
func foreign(line []byte) bool {
	var head struct {
		Key  json.RawMessage `json:"key"`
		Type string          `json:"type"`
	}
	if _, invalid := errors.AsType[*json.SyntaxError](json.Unmarshal(line, &head)); invalid {
		return line[0] != '{'
	}
	return head.Key == nil || errors.Is((&record{Type: head.Type}).complete(), errUnknownType)
}

func parseRecord(line []byte) (*record, error) {
	rec, d := new(record), json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	err := d.Decode(rec)
	wrongType, _ := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case err != nil && tooDeep(line):
		return nil, fmt.Errorf("it nests deeper than the limit of %d levels", maxNesting)
	case string(line) == "{":
		return nil, errors.New("an object is spread over several lines: jq -c puts each on one line for an import, and millrace stream add reads other JSON")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errors.New("it is cut off: copy or export the file again")
	case wrongType != nil:
		return nil, fmt.Errorf("%s cannot be a JSON %.40s", cmp.Or(wrongType.Field, "a line"), wrongType.Value)
	case err != nil:
		return nil, fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "json: "))
	case d.InputOffset() < int64(len(line)):
		return nil, errors.New("more text follows its object")
	case rec.Key == nil:
		return nil, errors.New("it has no key")
	}
	return rec, rec.complete()
}

// tooDeep reports whether a line has more than maxNesting open brackets at some place.
func tooDeep(line []byte) bool {
	depth, quoted := 0, false
	for i := 0; i < len(line) && depth <= maxNesting; i++ {
		switch c := line[i]; {
		case c == '"':
			quoted = !quoted
		case quoted && c == '\\':
			i++
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
	}
	return depth > maxNesting
}
