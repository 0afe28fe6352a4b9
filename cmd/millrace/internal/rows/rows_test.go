package rows

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func readAll(r io.Reader, o Options) (rows []Row, notes string, err error) {
	o.Note = func(text string) { notes += text + "\n" }
	for row, err := range Read(r, o) {
		if err != nil {
			return rows, notes, err
		}
		rows = append(rows, row)
	}
	return rows, notes, nil
}

// show writes rows as "a=1 b=2 / a=3 b=4".
func show(rows []Row) string {
	var lines []string
	for _, row := range rows {
		var fields []string
		if row.ID != "" {
			fields = append(fields, row.ID)
		}
		for f := range slices.Chunk(row.Words, 2) {
			fields = append(fields, f[0]+"="+f[1])
		}
		lines = append(lines, strings.Join(fields, " "))
	}
	return strings.Join(lines, " / ")
}

func inUTF16(s string, bigEndian bool) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(s)) {
		if bigEndian {
			u = u<<8 | u>>8
		}
		b = append(b, byte(u), byte(u>>8))
	}
	return string(b)
}

// savings are the ways in which a text may be saved, without a change to its meaning.
var savings = map[string]func(string) string{
	"clean":             func(s string) string { return s },
	"BOM":               func(s string) string { return bom + s },
	"CRLF":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"CR":                func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
	"no last line end":  func(s string) string { return strings.TrimSuffix(s, "\n") },
	"UTF-16LE and CRLF": func(s string) string { return inUTF16(bom+strings.ReplaceAll(s, "\n", "\r\n"), false) },
	"UTF-16BE":          func(s string) string { return inUTF16(bom+s, true) },
}

type readCase struct {
	in    string
	opts  Options
	want  string // the rows, up to the error
	says  string // a part of the notes
	fails string // a part of the error
}

const teas = "item=tea count=2 / item=café count=007"

var textCases = map[string]readCase{
	"JSON lines":          {in: `{"item":"tea","count":2}` + "\n\n" + `{"item":"caf\u00e9","count":"007"}` + "\n", want: teas},
	"JSON array":          {in: `[{"a":1},{"a":2}]` + "\n", want: "a=1 / a=2"},
	"pretty array":        {in: "\n[\n  {\n    \"a\" : 1\n  } ,\n  { \"a\": 2 }\n]\n", want: "a=1 / a=2"},
	"joined JSON":         {in: `{"a":1}{"a":2} [] [{"a":3}]` + "\n" + bom + `{"a":4}`, want: "a=1 / a=2 / a=3 / a=4"},
	"order and twins":     {in: `{"z":1,"a":2,"z":3,"":4}`, want: "z=1 a=2 z=3 =4"},
	"values as written":   {in: `{"n":12345678901234567890.10,"e":1E3,"o":{"a": [1,"}"]},"x":null,"s":"a,\"b\":\\"}`, want: `n=12345678901234567890.10 e=1E3 o={"a": [1,"}"]} s=a,"b":\`},
	"null is absent":      {in: `{"a": null ,"b":"null","c":[null],"d":null}`, want: "b=null c=[null]"},
	"only nulls":          {in: "{\"a\":1}\n" + `{"a":null,"b":null}`, want: "a=1", fails: "line 2: all values of the object are null"},
	"surrogate pair":      {in: `{"a":"\ud83d\ude00\\ud83d\ufffd"}`, want: "a=😀\\ud83d\ufffd"},
	"lone high surrogate": {in: "{\"a\":1}\n" + `{"a":"x\ud83d"}`, want: "a=1", fails: `line 2: \ud83d is half`},
	"lone low in a name":  {in: `{"\uDE00\uDE00":1}`, fails: `line 1: \uDE00 is half`},
	"stream export":       {in: `{"id":"2-0","fields":[["z","1"],["z",{"base64":"/wA="}]]}`, want: "2-0 z=1 z=\xff\x00"},
	"sorted export":       {in: `{"fields":[["a","1"]],"id":"2-0"}`, want: "2-0 a=1"},
	"almost an export":    {in: `{"id":"2-0","fields":[["a",{"x":1}]]}`, want: `id=2-0 fields=[["a",{"x":1}]]`},
	"export of all keys":  {in: `{"added":2,"key":"rt","last_id":"2-0","max_deleted_id":"0-0","type":"stream"}`, fails: "millrace import --from FILE"},
	"export with marks":   {in: `{"key":"","type":"export_begin"}`, fails: "millrace import --from FILE"},
	"export of a string":  {in: `{"key":"k","type":"string","value":"v"}`, opts: Options{KeepIDs: true}, fails: "millrace import --from FILE"},
	"like a string":       {in: `{"key":"k","type":"string","value":"v"}{"key":"n","type":"int","value":1}`, want: "key=k type=string value=v / key=n type=int value=1", says: "millrace import --from FILE"},
	"string, then hash":   {in: `{"key":"k","type":"string","value":"v"}` + "\n" + `{"field":"f","key":"h","type":"field","value":"v"}`, want: "key=k type=string value=v", fails: "line 2: this is a file of millrace export"},
	"empty pair":          {in: `{"id":"2-0","fields":[["a","1"],[]]}`, want: `id=2-0 fields=[["a","1"],[]]`},
	"export as entries":   {in: `{"key":"k","type":"string","value":"v"}`, opts: Options{Format: "JSON"}, want: "key=k type=string value=v"},
	"key and type":        {in: `{"key":"k","type":"entry"}`, want: "key=k type=entry"},
	"bad JSON":            {in: "{\"a\":1}\n\n{a:2}\n", want: "a=1", fails: "line 3: this is not JSON"},
	"unclosed line":       {in: "{\"a\":1\n{\"a\":2}\n", fails: "line 2: the object that begins on line 1"},
	"cut object":          {in: "{\"a\":1}\n{\"a\":\n", want: "a=1", fails: "line 2: the input ends before the }"},
	"cut array":           {in: `[{"a":1}`, want: "a=1", fails: "before the ]"},
	"last comma":          {in: "[{\"a\":1},\n]", want: "a=1", fails: "line 2: JSON allows no comma"},
	"missing comma":       {in: `[{"a":1} {"a":2}]`, want: "a=1", fails: "a comma or ] is missing"},
	"missing brackets":    {in: `{"a":1},{"a":2}`, want: "a=1", fails: "between [ and ]"},
	"array of numbers":    {in: `[1,2]`, fails: "is not a JSON object"},
	"empty object":        {in: `{ }`, fails: "line 1: the object is empty"},
	"comment above JSON":  {in: "// exported\n{\"a\":1,\"b\":2}\n", fails: `line 1: "// exported" is not JSON`},
	"only white space":    {in: " \n\n"},
	"XML":                 {in: "<a>1,2</a>\n", fails: "XML"},

	"commas":             {in: "item,count\ntea,2\ncafé,007\n", want: teas, says: `line 1 is the header: "item,count"`},
	"semicolons":         {in: "item;price\ntea;1,5\n", want: "item=tea price=1,5"},
	"tabs":               {in: "item\tcount\ntea\t2\ncafé\t007\n", want: teas},
	"pipes":              {in: "item|count\ntea|2\ncafé|007\n", want: teas},
	"sep line":           {in: "sep=;\na,b;c\n1,2;3\n", want: "a,b=1,2 c=3"},
	"all quoted":         {in: `"a,b";"c"` + "\n" + `"1,2";"say ""hi"""` + "\n", want: `a,b=1,2 c=say "hi"`},
	"line break in cell": {in: "a,b\n\"x\n\ny\",1\n2\n", want: "a=x\n\ny b=1", fails: `line 5: "2" has 1 cell, but the header on line 1 names 2`},
	"quote in a cell":    {in: "a\tb\n5\" disk\t\"x\ny\"\n{\"a\":1}\t2\n", want: "a=5\" disk b=x\ny / a={\"a\":1} b=2"},
	"open quote":         {in: "a,b\n1,\"x\n2,y\n", fails: "line 2: a quoted cell"},
	"open after a bare":  {in: "a,b\n5\",\"x\n2,y\n", fails: "line 2: a quoted cell"},
	"empty rows":         {in: "\n,\nitem,count\n\ntea,2\n , \n,,,\ncafé,007\n", want: teas, says: "skipped 3 empty rows, the first on line 4"},
	"empty columns":      {in: ",item,,count,,\n,tea,,2,,\n,café,,007\n", want: teas},
	"empty values":       {in: "a,b\n,1\n2,\n", want: "a= b=1 / a=2 b="},
	"spaces in header":   {in: " a , b\u00a0\n x , y\n", want: "a= x  b= y"},
	"padded":             {in: "a, b\nx, \"y,z\"\n", want: "a=x b=y,z", says: "spaces before a value are dropped"},
	"title":              {in: "Orders\nitem,count\ntea,2\ncafé,007\n", want: teas, says: `skipped line 1, a title: "Orders"`},
	"title of a sheet":   {in: "Orders, May;\n;\nitem;count\ntea;2\ncafé;007\n", want: teas, says: "line 3 is the header"},
	"comments":           {in: "# Exported: today\n# Source: shop\nitem,count\ntea,2\ncafé,007\n", want: teas, says: "skipped line 2"},
	"title with a comma": {in: "Orders, May\nitem,count\ntea,2\n", fails: "could be a title or the header"},
	"narrow title":       {in: "Shop,Paris\na,b,c\n1,2,3\n", fails: "--header-line"},
	"title or lost name": {in: "item,\ntea,green\nmate,brown\n", fails: "could be a title or the header"},
	"header line":        {in: "Orders, \"May\nitem,count\ntea,2\ncafé,007\n", opts: Options{HeaderLine: 2}, want: teas, says: "above line 2"},
	"header beyond":      {in: "a,b\n", opts: Options{HeaderLine: 5}, fails: "fewer lines"},
	"repeated header":    {in: "item,count\ntea,2\n" + bom + "\"item\",count\ncafé,007\n", want: teas, says: "skipped 1 repeated header, on line 3"},
	"twin columns":       {in: "a,b,a\n1,2,3\n", want: "a=1 b=2 a=3", says: `several columns are named "a"`},
	"nameless column":    {in: ",a,b\n0,x,y\n", fails: `line 2: "0" is in column 1, which has no name on line 1`},
	"new names":          {in: ",a,b\n0,x,y\n", opts: Options{HeaderLine: 1, Columns: []string{"n", "a", "b"}}, want: "n=0 a=x b=y"},
	"keys and JSON":      {in: "k1\t{\"a\":1,\"b\":2}\nk2\t{\"a\":3,\"b\":4}\n", fails: "--columns"},
	"named JSON":         {in: "k1\t{\"a\":1,\"b\":2}\n", opts: Options{Columns: []string{"k", "v"}}, want: `k=k1 v={"a":1,"b":2}`},
	"no header":          {in: "tea,2\ncafé,007\n", fails: "looks like data"},
	"columns":            {in: "tea;2\ncafé;007\n", opts: Options{Columns: []string{"item", "count"}}, want: teas},
	"years as names":     {in: "land,2026\nPeru,1\n", opts: Options{HeaderLine: 1}, want: "land=Peru 2026=1"},
	"long row":           {in: "item,price\ntea,1,5\n", fails: `line 2: "tea,1,5" has 3 cells`},
	"comma in a name":    {in: "item;price, net\ntea;2\n", want: "item=tea price, net=2"},
	"two separators":     {in: "item;price,net\ntea;1,5\n", fails: "--separator"},
	"named separator":    {in: "item;price,net\ntea;1,5\n", opts: Options{Separator: "semicolon"}, want: "item=tea price,net=1,5"},
	"format tsv":         {in: "a,b\tc\n1,2\t3\n", opts: Options{Format: "tsv"}, want: "a,b=1,2 c=3"},
	"plain text":         {in: "started\nstopped\n", fails: "neither JSON nor a header"},
	"one column":         {in: "item\ntea\ncafé\n", opts: Options{Name: "A.CSV"}, want: "item=tea / item=café"},
	"one column or two":  {in: "name\nDoe, Jane\nRoe, Jim\n", opts: Options{Name: "a.csv"}, fails: "--header-line"},
	"brackets in names":  {in: "[a],[b]\n1,2\n", fails: "--format csv"},
	"format csv":         {in: "[a],[b]\n1,2\n", opts: Options{Format: "csv"}, want: "[a]=1 [b]=2"},
	"totals":             {in: "a,b\nTotal,2\n", want: "a=Total b=2", says: "line 2 looks like a row of totals"},
	"units":              {in: "a,b\n,kg\ntea,2\n", want: "a= b=kg / a=tea b=2", says: "line 2 looks like units"},
	"only a header":      {in: "item,count\n"},
}

var byteCases = map[string]readCase{
	"Latin-1":           {in: "{\"a\":1}\n{\"a\":\"caf\xe9\"}\n", want: "a=1", fails: "--encoding windows-1252"},
	"Latin-1 in a cell": {in: "a,b\r1,2\rcaf\xe9,3\r", want: "a=1 b=2", fails: "line 3"},
	"named Latin-1":     {in: "{\"a\":\"caf\xe9\"}\n", opts: Options{Encoding: "Latin-1"}, want: "a=café"},
	"Windows-1252":      {in: "a;b\r\n\x80;\xe9\r\n", opts: Options{Encoding: "cp1252"}, want: "a=€ b=é"},
	"ISO 8859-2":        {in: "a;b\n\xb3;x\n", opts: Options{Encoding: "iso-8859-2"}, want: "a=ł b=x"},
	"no character":      {in: "a;b\n\x81;x\n", opts: Options{Encoding: "windows-1252"}, fails: "line 2: the byte 0x81"},
	"mark against name": {in: bom + "a,b\n", opts: Options{Encoding: "latin1"}, fails: "leave --encoding out"},
	"unknown encoding":  {in: "a,b\n", opts: Options{Encoding: "klingon"}, fails: "--encoding"},
	"named UTF-16LE":    {in: inUTF16("a,b\nя,2\n", false), opts: Options{Encoding: "utf-16le"}, want: "a=я b=2"},
	"named UTF-16BE":    {in: inUTF16("a,b\n1,2\n", true), opts: Options{Encoding: "UTF-16BE"}, want: "a=1 b=2"},
	"named and marked":  {in: inUTF16(bom+"a,b\n1,2\n", true), opts: Options{Encoding: "utf-16le"}, want: "a=1 b=2"},
	"UTF-16 cut short":  {in: inUTF16(bom+"a,b\n1,123", false) + "4", opts: Options{Name: "f.csv"}, fails: "f.csv: line 2: the text is UTF-16, but"},
	"UTF-16 unmarked":   {in: inUTF16("a,b\n1,2\n", false), fails: "UTF-16 without a byte order mark"},
	"workbook":          {in: "PK\x03\x04\x14\x00", fails: ".xlsx"},
	"gzip":              {in: "\x1f\x8b\x08\x00", fails: "gunzip"},
	"program":           {in: "\x7fELF\x02\x01\x01\x00\x00", fails: "binary file"},
	"picture":           {in: "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR\x01", fails: "binary file"},
	"nothing":           {},
}

func (c readCase) run(t *testing.T, how string, r io.Reader) {
	t.Helper()
	rows, notes, err := readAll(r, c.opts)
	if show(rows) != c.want || !strings.Contains(notes, c.says) || (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) {
		t.Errorf("%s: got %q, notes %q, error %v\nwant %q, notes %q, error %q", how, show(rows), notes, err, c.want, c.says, c.fails)
	}
}

func TestText(t *testing.T) {
	for name, c := range textCases {
		t.Run(name, func(t *testing.T) {
			for how, save := range savings {
				c.run(t, how, strings.NewReader(save(c.in)))
				c.run(t, how+", byte by byte", iotest.OneByteReader(strings.NewReader(save(c.in))))
				if t.Failed() {
					return
				}
			}
		})
	}
}

func TestBytes(t *testing.T) {
	for name, c := range byteCases {
		c.run(t, name, strings.NewReader(c.in))
	}
}

// A row is handed over before the next read, which could wait for ever.
func TestRowIsNotHeldBack(t *testing.T) {
	for _, in := range []string{`{"a":1}`, `[{"a":1}`, "a,b\n1,2\n", "a,b\r1,2\r", "Title\n\"a\";b,c\n1;2\n", inUTF16(bom+"a\tb\r\n1\t2\r\n", false)} {
		waited := false
		silence := readerFunc(func([]byte) (int, error) { waited = true; return 0, io.EOF })
		for _, err := range Read(io.MultiReader(strings.NewReader(in), silence), Options{}) {
			if err != nil || waited {
				t.Errorf("%q: error %v, waited: %v", in, err, waited)
			}
			break
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// endless returns a reader of head and then of unit, again and again.
func endless(head, unit string) io.Reader {
	block := strings.Repeat(unit, 4096)
	r := strings.NewReader(head + block)
	return readerFunc(func(p []byte) (int, error) {
		if r.Len() == 0 {
			r.Reset(block)
		}
		return r.Read(p)
	})
}

func TestFailedReadIsNoEnd(t *testing.T) {
	failure := errors.New("the disk is gone")
	for _, in := range []string{"", "a,", "a,b\n1,2", "a,b\n\"1", `{"a":`, `[`} {
		rows, _, err := readAll(io.MultiReader(strings.NewReader(in), iotest.ErrReader(failure)), Options{})
		if len(rows) > 0 || !errors.Is(err, failure) {
			t.Errorf("%q: %v, %v", in, rows, err)
		}
	}
}

func TestLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("one goroutine reads 200 MiB, which takes the race detector a quarter of an hour")
	}
	for _, c := range []struct{ head, unit, fails string }{
		{`{"a":`, "[", "line 1: objects and arrays are nested more than 10,000 deep"},
		{`{"a":"`, "x", "line 1: the object has more than 104 MiB"},
		{`{`, `"a":1,`, "line 1: the entry has more than 65,536 fields"},
		{`{"a":"` + strings.Repeat("x", maxEntryBytes) + `"}`, " ", "line 1: the entry has 17,825,793 bytes"},
		{"a,b\n1,\"", "some text\n", "line 2: the row has more than 17 MiB"},
		{"", "x", "line 1: the row has more than 17 MiB"},
		{strings.Repeat("a,", maxFields+1) + "\n", "x\n", "more than 65,536 fields"},
		{"", "\n", "white space"},
	} {
		readCase{fails: c.fails}.run(t, c.unit, endless(c.head, c.unit))
	}
}

func TestMemoryDoesNotGrow(t *testing.T) {
	const usual = 10_000 // rows
	for head, unit := range map[string]string{"": `{"item":"tea","count":2}` + "\n", "[": `{"item":"tea","count":2},`, "item,count\n": "green tea,2\n\n"} {
		var live []int64
		n := 0
		for _, err := range Read(endless(head, unit), Options{}) {
			if err != nil {
				t.Fatal(err)
			}
			if n++; n == usual || n == 10*usual {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				live = append(live, int64(m.HeapAlloc))
			}
			if n == 10*usual {
				break
			}
		}
		if grown := live[1] - live[0]; grown > 256<<10 {
			t.Errorf("%q: ten times the rows take %d bytes more", unit, grown)
		}
	}
}

// FuzzRead checks that any input gives whole entries in the order of their lines, without a character that it has not.
func FuzzRead(f *testing.F) {
	for _, cases := range []map[string]readCase{textCases, byteCases} {
		for _, c := range cases {
			f.Add(c.in, uint8(c.opts.HeaderLine), c.opts.Separator, strings.Join(c.opts.Columns, " "))
		}
	}
	f.Fuzz(func(t *testing.T, in string, headerLine uint8, separator, columns string) {
		rows, _, _ := readAll(strings.NewReader(in), Options{HeaderLine: int(headerLine), Separator: separator, Columns: strings.Fields(columns)})
		for i, row := range rows {
			if len(row.Words) == 0 || len(row.Words)%2 != 0 || row.Line < 1 || i > 0 && row.Line < rows[i-1].Line {
				t.Fatalf("row %d: %+v", i, row)
			}
			if row.ID == "" && !strings.Contains(strings.ToLower(in), "fffd") && !strings.Contains(in+columns, "\xbd") &&
				!strings.Contains(in, "\xfd") && strings.Contains(show(rows[i:i+1]), "\ufffd") {
				t.Fatalf("a replacement character in %+v", row)
			}
		}
	})
}

// FuzzObject compares the members of an object with those that encoding/json finds.
func FuzzObject(f *testing.F) {
	for _, c := range textCases {
		f.Add(c.in)
	}
	f.Fuzz(func(t *testing.T, in string) {
		var want map[string]json.RawMessage
		if !utf8.ValidString(in) || strings.Contains(in, "\r") || json.Unmarshal([]byte(in), &want) != nil || len(want) == 0 {
			return
		}
		all := len(want)
		maps.DeleteFunc(want, func(_ string, raw json.RawMessage) bool { return string(raw) == "null" })
		if len(want) == 0 {
			return
		}
		rows, _, err := readAll(strings.NewReader(in), Options{Format: "json"})
		if err != nil && strings.Contains(err.Error(), "surrogate") || len(rows) == 1 && rows[0].ID != "" {
			return
		}
		if err != nil || len(rows) != 1 {
			t.Fatal(rows, err)
		}
		got := map[string]string{}
		for field := range slices.Chunk(rows[0].Words, 2) {
			got[field[0]] = field[1]
		}
		for name, raw := range want {
			value := string(raw)
			json.Unmarshal(raw, &value)                                       // changes only strings
			if got[name] != value || len(got) < len(want) || len(got) > all { // a name may stand twice, and be null only once
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

// FuzzTable reads back the cells that encoding/csv has written.
func FuzzTable(f *testing.F) {
	f.Add("1,5", "a\n\"b\"", uint8(1))
	f.Add(" 007", "", uint8(2))
	f.Fuzz(func(t *testing.T, a, b string, separator uint8) {
		if !utf8.ValidString(a) || !utf8.ValidString(b) || strings.ContainsAny(a+b, "\r\x00") {
			return
		}
		var text strings.Builder
		w := csv.NewWriter(&text)
		w.Comma = rune(",;\t|"[separator%4])
		w.WriteAll([][]string{{"n", "a", "b"}, {"1", a, b}})
		rows, _, err := readAll(strings.NewReader(text.String()), Options{})
		if err != nil || len(rows) != 1 || !slices.Equal(rows[0].Words, []string{"n", "1", "a", a, "b", b}) {
			t.Fatalf("%q: %+v, %v", text.String(), rows, err)
		}
	})
}
