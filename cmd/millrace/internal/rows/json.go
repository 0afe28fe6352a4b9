package rows

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"millrace/admin"
)

// objects reads JSON objects that follow each other, or that are the elements of arrays.
type objects struct {
	opts  Options
	frame frame
	dec   *json.Decoder   // reads from frame
	raw   json.RawMessage // the last object
	place place

	begun    bool // an object was read
	noExport bool // one of them was no line of "millrace export"

	exportFrom  int // the line that has begun a "millrace stream export" whose end is still to come, or 0; see marks.go
	warnedOfCut bool
}

// place is a position between two objects.
type place int

const (
	outside      place = iota // of any array
	afterBracket              // that opens the array
	afterElement
	afterComma
)

func newObjects(src *bufio.Reader, o Options) *objects {
	j := &objects{opts: o, frame: frame{src: src, line: 1}}
	j.dec = json.NewDecoder(&j.frame)
	return j
}

func (j *objects) next() (Row, error) {
	if err := j.seek(); errors.Is(err, errEnd) {
		return Row{}, cmp.Or(j.missEndMark(), err)
	} else if err != nil {
		return Row{}, err
	}
	f := &j.frame
	f.begin()
	if err := j.dec.Decode(&j.raw); err != nil {
		return Row{}, j.explain(err)
	}
	members := f.members(j.raw)
	words, err := unquoteAll(members)
	if err != nil {
		return Row{}, errorAt(f.first, "%v", err)
	}
	if err := j.refuseFullExport(words); err != nil {
		return Row{}, err
	}
	j.begun = true
	if id, fields := exportedEntry(members, words); fields != nil {
		return Row{Line: f.first, ID: id, Words: fields}, j.followMarks()
	}
	fields := withoutNulls(members, words)
	if len(fields) == 0 && len(words) > 0 {
		return Row{}, errorAt(f.first, `all values of the object are null, and an entry needs a field; null leaves a field out, and "" is an empty value`)
	}
	return Row{Line: f.first, Words: fields}, nil
}

// withoutNulls removes from words the fields whose value is JSON's null. As a text, it would be one key that all such rows share.
func withoutNulls(members, words []string) []string {
	kept := words[:0]
	for i := 0; i < len(words); i += 2 {
		if members[i+1] != "null" {
			kept = append(kept, words[i], words[i+1])
		}
	}
	return kept
}

// refuseFullExport returns an error if the input begins like a file of "millrace export". The line of a string has only
// key, type and value, as other people's objects may have too. It gets a note, and the first line of another kind decides.
func (j *objects) refuseFullExport(words []string) error {
	if j.opts.saysJSON() || j.noExport {
		return nil
	}
	switch kind := fullExportType(words); {
	case kind == "":
		j.noExport = true
	case kind != "string" || j.opts.KeepIDs:
		return errorAt(j.frame.first, "this is a file of millrace export, which holds whole keys; load it with millrace import --from FILE, or add --format json to store its lines as entries")
	case !j.begun:
		j.opts.note("line %d becomes an entry; if this is a file of millrace export, load it with millrace import --from FILE instead", j.frame.first)
	}
	return nil
}

// seek goes to the brace that opens the next object.
func (j *objects) seek() error {
	f := &j.frame
	for {
		c, _, err := f.src.ReadRune()
		switch err = ended(err); {
		case errors.Is(err, errEnd) && j.place != outside:
			return errorAt(f.line, "the input ends before the ] that closes the array, so it may be cut off")
		case err != nil:
			return err
		case c == '\n':
			f.line++
		case c == ' ', c == '\t', c == '\ufeff':
		case c == '[' && j.place == outside:
			j.place = afterBracket
		case c == ']' && (j.place == afterBracket || j.place == afterElement):
			j.place = outside
		case c == ',' && j.place == afterElement:
			j.place = afterComma
		case c == '{' && j.place != afterElement:
			if j.place != outside {
				j.place = afterElement
			}
			return f.src.UnreadRune()
		default:
			return j.unexpected(c)
		}
	}
}

// unexpected returns the error for a character between two objects.
func (j *objects) unexpected(c rune) error {
	line := j.frame.line
	rest, _ := j.frame.src.Peek(j.frame.src.Buffered())
	found, _, _ := strings.Cut(string(c)+string(rest), "\n")
	switch {
	case j.place == afterElement:
		return errorAt(line, "a comma or ] is missing before %s", excerpt(found))
	case c == ']' && j.place == afterComma:
		return errorAt(line, "JSON allows no comma after the last element of an array; remove it")
	case c == ',' && j.place == outside:
		return errorAt(line, "a comma stands between the objects; remove it, or put all objects between [ and ]")
	}
	return errorAt(line, `%s is not a JSON object such as {"item": "tea"}%s`, excerpt(found), j.tableHint())
}

// tableHint returns a remedy for a table whose first name begins with a bracket.
func (j *objects) tableHint() string {
	if j.begun || j.opts.saysJSON() {
		return ""
	}
	return "; if this is a table, add --format csv"
}

// jsonRules are those that hand-written JSON, and the output of other languages, break most often.
const jsonRules = "JSON needs double quotes around names and text, and has no NaN, no comments and no comma before a }"

// explain adds the line to an error of the decoder.
func (j *objects) explain(err error) error {
	f := &j.frame
	found := excerpt(string(bytes.TrimSpace(f.passed)))
	switch _, syntax := errors.AsType[*json.SyntaxError](err); {
	case syntax && f.last != f.first:
		return errorAt(f.last, "the object that begins on line %d is not JSON: %v, in %s; %s", f.first, err, found, jsonRules)
	case syntax:
		return errorAt(f.last, "this is not JSON: %v, in %s; %s", err, found, jsonRules)
	case err == io.ErrUnexpectedEOF: //nolint:errorlint // a wrapped one comes from the caller's reader
		return errorAt(f.first, "the input ends before the } that closes this object, so it may be cut off")
	}
	return err
}

// frame passes the text of one object to a json.Decoder, a line at a time. The decoder checks the syntax. frame adds the
// things that a decoder lacks: line numbers, limits, and the places of the members.
type frame struct {
	src  *bufio.Reader
	line int // of the next byte in src

	// These describe the current object.
	first, last       int    // its first line, and the last one that was passed on
	size, depth       int    // bytes so far; open braces and brackets
	inString, escaped bool   // the last byte was within a string; it was the backslash of an escape
	marks             []int  // offsets of its own colons and commas
	passed            []byte // by the last Read; only a message uses it, because it is in the decoder's buffer
}

func (f *frame) begin() { *f = frame{src: f.src, line: f.line, first: f.line, marks: f.marks[:0]} }

func (f *frame) Read(p []byte) (int, error) {
	switch {
	case f.size > maxJSONBytes:
		return 0, errorAt(f.first, "the object has more than %d MiB of text, which is the limit; each entry needs an object of its own", maxJSONBytes>>20)
	case len(f.marks) > 2*maxFields:
		return 0, tooManyFields(f.first)
	}
	if _, err := f.src.Peek(1); err != nil {
		return 0, err
	}
	b, _ := f.src.Peek(min(len(p), f.src.Buffered()))
	n := 0
	for f.last = f.line; n < len(b) && f.last == f.line; {
		f.step(b[n])
		if n++; f.depth > maxDepth {
			return 0, errorAt(f.line, "objects and arrays are nested more than %s deep, which is the limit", admin.Number(maxDepth))
		}
		if f.depth == 0 {
			break
		}
	}
	f.passed = p[:n]
	return f.src.Read(f.passed)
}

func (f *frame) step(c byte) {
	switch {
	case c == '\n':
		f.line++
	case f.escaped:
		f.escaped = false
	case f.inString:
		f.inString, f.escaped = c != '"', c == '\\'
	case c == '"':
		f.inString = true
	case c == '{', c == '[':
		f.depth++
	case c == '}', c == ']':
		f.depth--
	case f.depth == 1 && (c == ':' || c == ','):
		f.marks = append(f.marks, f.size)
	}
	f.size++
}

// members returns the names and values of the current object in turn, as JSON.
func (f *frame) members(object []byte) []string {
	if len(f.marks) == 0 {
		return nil
	}
	s, members, from := string(object), make([]string, 0, len(f.marks)+1), 1
	for _, to := range f.marks {
		members, from = append(members, strings.TrimSpace(s[from:to])), to+1
	}
	return append(members, strings.TrimSpace(s[from:len(s)-1]))
}

func unquoteAll(members []string) (words []string, err error) {
	words = make([]string, len(members))
	for i := 0; i < len(words) && err == nil; i++ {
		words[i], err = unquote(members[i])
	}
	return words, err
}

// unquote returns the text of a JSON string. Any other value stays JSON.
func unquote(value string) (text string, err error) {
	switch {
	case value[0] != '"':
		return value, nil
	case !strings.Contains(value, `\`):
		return value[1 : len(value)-1], nil
	}
	if half := loneSurrogate(value); half != "" {
		return "", errors.New(half + " is half of a surrogate pair, and no character by itself; remove it, or add the other half")
	}
	err = json.Unmarshal([]byte(value), &text)
	return text, err
}

// loneSurrogate returns the first escape of a valid JSON string that encoding/json would replace by U+FFFD, or "".
func loneSurrogate(s string) string {
	const size = len(`\ud83d`)
	code := func(s string) rune {
		if !strings.HasPrefix(s, `\u`) {
			return 0
		}
		n, _ := strconv.ParseUint(s[2:size], 16, 16)
		return rune(n)
	}
	for i := strings.IndexByte(s, '\\'); i >= 0; i = strings.IndexByte(s, '\\') {
		switch s = s[i:]; {
		case !utf16.IsSurrogate(code(s)):
			s = s[2:]
		case utf16.DecodeRune(code(s), code(s[size:])) == unicode.ReplacementChar:
			return s[:size]
		default:
			s = s[2*size:]
		}
	}
	return ""
}

// exportedEntry returns the ID and the fields of a line of "millrace stream export", such as
// {"id":"1-0","fields":[["item","tea"]]}. For any other object, fields is nil.
func exportedEntry(members, words []string) (id string, fields []string) {
	if len(words) != 4 {
		return "", nil
	}
	idAt, listAt := 1, 3
	if words[0] == "fields" {
		idAt, listAt = 3, 1
	}
	id = words[idAt]
	var pairs [][]json.RawMessage
	if words[idAt-1] != "id" || words[listAt-1] != "fields" || members[idAt][0] != '"' || !admin.IsID(id) && id != "*" ||
		json.Unmarshal([]byte(members[listAt]), &pairs) != nil {
		return "", nil
	}
	for _, pair := range pairs {
		if len(pair) != 2 {
			return "", nil
		}
		for _, value := range pair {
			word, ok := exportedText(value)
			if !ok {
				return "", nil
			}
			fields = append(fields, word)
		}
	}
	return id, fields
}

// exportedText reads an admin.Text, and reports whether value has exactly that form.
func exportedText(value json.RawMessage) (string, bool) {
	if value[0] == '"' {
		text, err := unquote(string(value))
		return text, err == nil
	}
	var binary struct {
		Base64 []byte `json:"base64"`
	}
	dec := json.NewDecoder(bytes.NewReader(value))
	dec.DisallowUnknownFields()
	err := dec.Decode(&binary)
	return string(binary.Base64), err == nil && binary.Base64 != nil
}

// exportMembers has, for each type of line with which a file of "millrace export" can begin, the members beside key and type.
var exportMembers = map[string][]string{
	"export_begin": {}, "stream": {"added", "last_id", "max_deleted_id"}, "entry": {"fields", "id"},
	"string": {"value"}, "field": {"field", "value"}, "member": {"member", "score"}, "set_member": {"member"},
}

// fullExportType returns the type of the line of "millrace export" that has these words, or "" if none has.
func fullExportType(words []string) string {
	values := map[string]string{}
	for pair := range slices.Chunk(words, 2) {
		values[pair[0]] = pair[1]
	}
	lacks := func(name string) bool { _, ok := values[name]; return !ok }
	wanted := exportMembers[values["type"]]
	exact := len(values) == len(wanted)+2 || values["type"] == "stream" // no other file has the members of a stream
	if wanted == nil || !exact || lacks("key") || slices.ContainsFunc(wanted, lacks) {
		return ""
	}
	return values["type"]
}
