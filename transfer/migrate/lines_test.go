package migrate

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"unicode/utf16"

	"millrace/stream/rdb"
)

// releasedLines has each type of line, as the release of level 2 writes it.
const releasedLines = `{"added":3,"key":"rt","last_id":"3-0","max_deleted_id":"0-0","type":"stream"}
{"fields":[["z","1"],["a","\u003cé😀\n"],["z","3"]],"id":"1-0","key":"rt","type":"entry"}
{"fields":[["b",{"base64":"/wA="}]],"id":"2-0","key":"rt","type":"entry"}
{"entries_read":2,"group":"g","key":"rt","position":"2-0","type":"group"}
{"consumer":"c","group":"g","key":"rt","seen_ms":1781870400000,"type":"consumer"}
{"consumer":"(released)","group":"g","key":"rt","seen_ms":0,"type":"consumer"}
{"consumer":"c","delivered_ms":1781870400000,"deliveries":1,"group":"g","id":"1-0","key":"rt","type":"pending"}
{"consumer":"(released)","delivered_ms":0,"deliveries":1,"group":"g","id":"2-0","key":"rt","type":"pending"}
{"at_ms":9781870400000,"key":"rt","type":"expiry"}
{"key":"","type":"string","value":""}
{"field":"f","key":{"base64":"/w=="},"type":"field","value":"v"}
{"key":"z","member":"m","score":"-inf","type":"member"}
`

// queueLines has the lines for state that Redis lacks.
const queueLines = `{"added":2,"fence":7,"key":"q","last_id":"2-0","max_deleted_id":"0-0","tickets":2,"type":"stream"}
{"expires_ms":9781870400000,"fields":[["a","1"]],"id":"1-0","key":"q","type":"entry"}
{"entries_read":-1,"group":"g","key":"q","position":"2-0","type":"group"}
{"active_ms":-1,"consumer":"c","group":"g","key":"q","seen_ms":5,"type":"consumer"}
{"consumer":"(released)","group":"g","key":"q","seen_ms":0,"type":"consumer"}
{"consumer":"(released)","delivered_ms":0,"deliveries":1,"group":"g","id":"1-0","key":"q","last_consumer":"c","release_order":2,"turn":"retry","turn_ms":9,"type":"pending"}
{"consumer":"(released)","delivered_ms":0,"deliveries":3,"group":"g","id":"2-0","key":"q","release_order":1,"turn":"failed","turn_ms":8,"type":"pending"}
{"group":"g","key":"q","options":{"backoff":"1000,5000","dead-letter":"{q}:dead","max-deliveries":"3","paused":"YES"},"redeliveries":2,"type":"retry"}
{"inherited":{"trim-maxage":"60000"},"key":"q","options":{"compact":"a","full-bytes":"OFF","trim-maxlen":"0","trim-refs":"KEEPREF"},"type":"retention"}
{"fields":[["a","2"]],"key":"q","ticket":"9781870400000-1","ttl_ms":5,"type":"scheduled"}
{"every_ms":1000,"fields":[["a","3"]],"key":"q","name":"beat","ticket":"9781870400000-2","type":"scheduled"}
{"added":1,"key":"q","max_size":100,"seconds":60,"type":"idempotency"}
{"id":"1-0","iid":"17","key":"q","producer":"till","type":"idempotent"}
`

// orderedLines has a merged stream, and an ordered group with a pending and a parked entry.
const orderedLines = `{"added":2,"key":"o","last_id":"2-0","max_deleted_id":"0-0","partitions":4,"type":"stream"}
{"entries_read":2,"group":"g","key":"o","ordered":"k","position":"2-0","type":"group"}
{"group":"g","id":"2-0","key":"o","type":"parked"}
{"consumer":"c","group":"g","key":"o","seen_ms":5,"type":"consumer"}
{"consumer":"c","delivered_ms":5,"deliveries":1,"group":"g","id":"1-0","key":"o","key_hash":"AAECAwQFBgcICQoLDA0ODw==","type":"pending"}
`

// listLines has a list in which an element repeats.
const listLines = `{"key":"l","type":"element","value":"a"}
{"key":"l","type":"element","value":""}
{"key":"l","type":"element","value":"a"}
{"at_ms":9781870400000,"key":"l","type":"expiry"}
`

func TestListLines(t *testing.T) {
	large := strings.Repeat(`{"key":"large","type":"element","value":"`+strings.Repeat("x", 1000)+"\"}\n", wholeBytes/1000)
	if got, err := rewritten(large + listLines); got != large+listLines || err != nil {
		t.Errorf("%v\n%.1000s", err, got)
	}
	if _, err := rewritten(listLines + `{"key":"l","type":"element"}`); !strings.Contains(fmt.Sprint(err), "line 5: a line of the type element needs a value") {
		t.Error(err)
	}
}

// An entry on which a filter has failed must stay spent, so that no reader gets it before another filter has seen it.
func TestLinesKeepAFailureOfTheFilter(t *testing.T) {
	lines := strings.Replace(queueLines, `"turn":"failed"`, `"turn":"filter"`, 1)
	if got, err := rewritten(lines); got != lines || err != nil {
		t.Errorf("%v\n%s", err, got)
	}
}

func TestOrderedLines(t *testing.T) {
	if got, err := rewritten(orderedLines); got != orderedLines || err != nil {
		t.Errorf("%v\n%s", err, got)
	}
	for _, c := range []struct{ old, bad, want string }{
		{`"ordered":"k"`, `"ordered":""`, "line 2: ordered must name a field"},
		{`"ordered":"k",`, ``, "line 3: the group g is not ordered"},
		{`"id":"2-0"`, `"id":"3-0"`, "line 3: the parked entry 3-0 is not between"},
		{`DA0ODw==`, ``, "line 5: each pending entry of an ordered group"},
	} {
		if _, err := rewritten(strings.Replace(orderedLines, c.old, c.bad, 1)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %s: %v", c.bad, err)
		}
	}
}

func fileOf(text string) *exportFile {
	return &exportFile{data: strings.NewReader(text), size: int64(len(text))}
}

func noLook(*record, *recordReader) error { return nil }

// rewritten checks and reads a file, and returns the lines that an export writes for its keys.
func rewritten(text string) (string, error) {
	f := fileOf(text)
	if _, err := f.check(func(int64) error { return nil }); err != nil {
		return "", err
	}
	var out bytes.Buffer
	w := newLineWriter(&out, new(Tally))
	err := f.keys(noLook, func(k *fileKey) error {
		if !k.large {
			_, _ = rdb.Decode(k.typ.encode(k.Key), rdb.Budget{Left: 1 << 30}) // it may refuse, but neither may panic
		}
		return w.Write(k.Key)
	})
	return out.String(), err
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestLinesAsTheyAreSaved(t *testing.T) {
	const want = releasedLines + queueLines
	for name, text := range map[string]string{
		"clean":            want,
		"BOM":              "\ufeff" + want,
		"joined with BOMs": "\ufeff" + releasedLines + "\ufeff" + queueLines,
		"CRLF":             strings.ReplaceAll(want, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(want, "\n", "\r"),
		"empty lines":      "\n" + strings.ReplaceAll(want, "\n", "\n \t\n"),
		"no last line end": strings.TrimSpace(want),
		"UTF-16 LE":        inUTF16("\ufeff"+strings.ReplaceAll(want, "\n", "\r\n"), binary.LittleEndian),
		"UTF-16 BE":        inUTF16("\ufeff"+want, binary.BigEndian),
	} {
		if got, err := rewritten(text); got != want || err != nil {
			t.Errorf("%s: %v\n%s", name, err, got)
		}
	}
}

func TestMarksOfLines(t *testing.T) {
	var out strings.Builder
	w := beginLines(&out, new(Tally))
	if err := fileOf(releasedLines).keys(noLook, func(k *fileKey) error { return w.Write(k.Key) }); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	whole := out.String()
	first, rest, _ := strings.Cut(whole, "\n")
	for n := 1; n < len(whole)-1; n++ {
		if _, err := rewritten(whole[:n]); err == nil {
			t.Errorf("the file loads if it is cut after %q", whole[max(0, n-30):n])
		}
	}
	for name, c := range map[string]struct {
		text, fault string
		miscounted  int
	}{
		"whole":                   {text: whole},
		"between old exports":     {text: listLines + whole + queueLines},
		"after an empty export":   {text: first + "\n" + `{"key":"","lines":0,"type":"export_end"}` + "\n" + whole},
		"a line is lost":          {text: strings.Replace(whole, `{"key":"","type":"string","value":""}`+"\n", "", 1), miscounted: 13},
		"without its beginning":   {text: rest, fault: "line 13: it ends an export whose beginning is cut off"},
		"cut before a new export": {text: first + "\n" + listLines + whole, fault: "line 6: the export that begins in line 1 is cut off"},
	} {
		f := fileOf(c.text)
		_, err := f.check(func(int64) error { return nil })
		if (err == nil) != (c.fault == "") || !strings.Contains(fmt.Sprint(err), c.fault) || f.marks.miscounted != c.miscounted {
			t.Errorf("%s: %v, and line %d miscounts", name, err, f.marks.miscounted)
		}
	}
}

func TestFaultsOfLines(t *testing.T) {
	changed := func(old, bad string) string { return strings.Replace(releasedLines+queueLines, old, bad, 1) }
	const str = `{"key":"s","type":"string","value":"v"}` + "\n"
	for text, want := range map[string]string{
		releasedLines[:100]:                                                    "line 2: it is cut off",
		releasedLines[:20]:                                                     "line 1: it is cut off",
		"\r\n\r\n" + releasedLines[:100]:                                       "line 4: it is cut off",
		`{"id":"1-0","fields":[["a","b"]]}`:                                    "stream add",
		`{"key":"k","type":"order","n":1}`:                                     "stream add",
		`{"a":{"b":{"c":{"d":{"e":1}}}}}`:                                      "stream add",
		"[\n{\"item\":7}]":                                                     "stream add",
		"item,count\ntea,1":                                                    "stream add",
		"{\n  \"key\": \"s\"\n}":                                               "line 1: an object is spread",
		str + `{"value":` + strings.Repeat("[", 1e6):                           "line 2: it nests deeper than the limit of 4",
		str + strings.Repeat("x", maxLineBytes+1):                              "line 2: it is longer than the limit of 104 MiB",
		str + releasedLines + str:                                              "line 14: it repeats the key, the field or the member of line 1",
		str + str:                                                              "line 2: a line of the type string does not fit",
		strings.TrimSpace(str) + str:                                           "line 1: more text follows",
		releasedLines[strings.Index(releasedLines, "\n"):]:                     "line 2: the key rt begins with a line of the type entry",
		changed(`é`, "\xe9"):                                                   "line 2",
		changed(`é`, `\ud800`):                                                 "line 2: a string has half of a surrogate pair",
		changed(`/wA=`, `/w?`):                                                 "line 3: a name or a value is neither",
		changed(`["z","1"]`, `["z",1]`):                                        "line 2: a name or a value is neither",
		changed(`["z","1"]`, `["z",null]`):                                     "line 2: a name or a value is neither",
		changed(`["z","1"]`, `["z"]`):                                          "line 2: a line of the type entry needs",
		changed(`"id":"2-0"`, `"id":"1-0"`):                                    "line 3: the entry 1-0 is not after 1-0",
		changed(`"id":"2-0"`, `"id":"4-0"`):                                    "line 3: the entry 4-0 is above the last_id",
		changed(`"id":"2-0"`, `"id":"2"`):                                      `line 3: "2" is not an ID`,
		changed(`"added":3`, `"added":1`):                                      "line 3: the stream has more entries",
		changed(`"added":3`, `"added":"3"`):                                    "line 1: added cannot be a JSON string",
		changed(`"added":3`, `"colour":3`):                                     `line 1: unknown field "colour"`,
		changed(`"type":"expiry"`, `"type":"list"`):                            `line 9: it has the unknown type "list"`,
		changed(`"consumer":"c","de`, `"consumer":"d","de`):                    "line 7: no line before it has the consumer d",
		changed(`"-inf"`, `"NaN"`):                                             "line 12: the score",
		changed(`"max-deliveries":"3"`, `"max-deliveries":"0"`):                "line 20: MAX-DELIVERIES must be",
		changed(`"trim-maxlen":"0"`, `"trim-maxlen":"x"`):                      "line 21: TRIM-MAXLEN must be",
		changed(`"every_ms":1000`, `"every_ms":1`):                             "line 23: neither XADD nor XSCHED",
		releasedLines + `{"key":"z","member":"m","score":"1","type":"member"}`: "line 13: it repeats the key, the field or the member of line 12",
	} {
		if _, err := rewritten(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80q:\n got %v\nwant %s", text, err, want)
		}
	}
}

// The live memory does not grow with the entries of a stream, the fields of a hash, or the keys.
func TestLinesNeedBoundedMemory(t *testing.T) {
	const n = 50_000
	var text strings.Builder
	pad := strings.Repeat("x", 200)
	fmt.Fprintf(&text, `{"added":%d,"key":"s","last_id":"%[1]d-0","max_deleted_id":"0-0","type":"stream"}`+"\n", n)
	for _, line := range []string{
		`{"fields":[["f","%[2]s"]],"id":"%[1]d-0","key":"s","type":"entry"}`,
		`{"field":"%d","key":"h","type":"field","value":"%s"}`,
		`{"key":"k%d","type":"string","value":"%s"}`,
	} {
		for i := 1; i <= n; i++ {
			fmt.Fprintf(&text, line+"\n", i, pad)
		}
	}
	text.WriteString(`{"key":"k7","type":"string","value":""}`)
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, lines := live(), 0
	_, err := fileOf(text.String()).check(func(int64) error {
		if lines++; lines%n == 0 {
			if grown := live() - before; grown > 3<<20 {
				t.Errorf("%d bytes are live after %d lines", grown, lines)
			}
		}
		return nil
	})
	if want := fmt.Sprintf("line %d: it repeats the key, the field or the member of line %d", 3*n+2, 2*n+8); fmt.Sprint(err) != want {
		t.Errorf("%v, want %s", err, want)
	}
}

func TestKindOf(t *testing.T) {
	for content, want := range map[string]string{
		releasedLines: KindLines, "": KindLines, "REDIS0011\xfa\x08aof-base\xc0\x00": KindRDB, "VALKEY080": KindRDB,
		"REDIS0011\xfa\x08aof-base\xc0\x01": KindAOF, "*2\r\n$6\r\nSELECT\r\n": KindAOF, "\x1f\x8b\x08": "is compressed",
	} {
		path := filepath.Join(t.TempDir(), "data.rdb")
		os.WriteFile(path, []byte(content), 0o600)
		if got, err := KindOf(path); got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%.30q: %s, %v", content, got, err)
		}
	}
}

// FuzzLines checks that the lines of any accepted file are written in a form that is accepted too, and is then stable.
func FuzzLines(f *testing.F) {
	f.Add(releasedLines)
	f.Add(queueLines)
	f.Add(listLines)
	f.Add(inUTF16(releasedLines, binary.LittleEndian))
	f.Fuzz(func(t *testing.T, text string) {
		once, err := rewritten(text)
		if err != nil || len(text) > wholeBytes/8 { // rewritten lacks the elements of a large key
			return
		}
		if twice, err := rewritten(once); twice != once || err != nil {
			t.Errorf("%v\n%s\n%s", err, once, twice)
		}
	})
}
