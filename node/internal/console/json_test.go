package console

import (
	"bytes"
	"encoding/json"
	"html"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"millrace/admin"
	"millrace/resp"
)

// ownTags matches all markup that an entry's tree and preview may have.
var ownTags = regexp.MustCompile(`</?(li|ul|summary|details|span|small)( open| class="[a-z]+"| data-(note|folded)="[^"<>]*")?>`)

func entryWith(words ...string) *admin.Entry {
	e := &admin.Entry{ID: "1-1"}
	for i := 0; i < len(words); i += 2 {
		e.Fields = append(e.Fields, [2]admin.Text{admin.Text(words[i]), admin.Text(words[i+1])})
	}
	return e
}

// textOf returns the text that a browser finds in markup. It fails the test if that has a foreign tag or an invisible character.
func textOf(t *testing.T, markup string) string {
	t.Helper()
	text := ownTags.ReplaceAllString(markup, "")
	if strings.ContainsAny(text, `<>"`) || !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && !strconv.IsPrint(r) }) {
		t.Fatalf("not escaped: %q", markup)
	}
	return strings.TrimSpace(html.UnescapeString(text))
}

func TestEntryAsJSON(t *testing.T) {
	for _, c := range []struct{ name, value, want, preview string }{
		{"total", "4.50", `"total":"4.50"`, "total: 4.50"},
		{"", "", `"":""`, `: ""`},
		{"order", `{"z": 12345678901234567890123, "a": 1.10, "z": 1e999}`, `"order":{"z":12345678901234567890123,"a":1.10,"z":1e999}`, "order: {z: 12345678901234567890123, a: 1.10, z: 1e999}"},
		{"a", " [ {}, [], null, true, \":,\" ]\n", `"a":[{},[],null,true,":,"]`, "a: [{}, [], null, true, :,]"},
		{"a", `{"\ud800":"\u00e9é"}`, `"a":{"\ud800":"\u00e9é"}`, `a: {\ud800: \u00e9é}`},
		{"broken", `{"a": 1`, `"broken":"{\"a\": 1"`, `broken: {"a": 1`},
		{"<b>", `{"</span>":"<script>&amp;"}`, `"<b>":{"</span>":"<script>&amp;"}`, "<b>: {</span>: <script>&amp;}"},
		{"a\n", "[\"\u202e\U000e0041\"]", `"a\n":["\u202e\udb40\udc41"]`, `a\n: [\u202e\udb40\udc41]`},
		{"name", "M\xfcller", `"name":{"base64":"TfxsbGVy"}`, `name: not UTF-8, 6 bytes: "M\xfcller"`},
		{"\xff", "\x89PNG", `"\"\\xff\"":{"base64":"iVBORw=="}`, `\"\\xff\": binary, 4 bytes: 89 50 4e 47`},
	} {
		row := rowOf(entryWith(c.name, c.value), listValues)
		var got bytes.Buffer
		if err := json.Compact(&got, []byte(textOf(t, string(row.Tree)))); err != nil || got.String() != "{"+c.want+"}" {
			t.Errorf("%q: %s, %v", c.value, &got, err)
		}
		if got := textOf(t, string(row.Preview)); got != c.preview {
			t.Errorf("%q: the preview is %s", c.value, got)
		}
	}
	const indented = "{\n  \"a\": {\n    \"b\": [\n      1,\n      2\n    ]\n  },\n  \"a\": \"x\"\n}"
	if got := textOf(t, string(rowOf(entryWith("a", `{"b":[1,2]}`, "a", "x"), listValues).Tree)); got != indented {
		t.Errorf("a copy has\n%s", got)
	}
}

// Beyond the bounds, JSON has no colours and does not fold, but all of it is there.
func TestEntryHasBounds(t *testing.T) {
	for name, text := range map[string]string{
		"deep": strings.Repeat("[", 2000) + strings.Repeat("]", 2000),
		"wide": "[" + strings.Repeat("1,", 5000) + "1]",
		"both": "[" + strings.Repeat("[[1,2],[3]],", 400) + "1]",
		"long": `["` + strings.Repeat("é", 5000) + `"]`,
	} {
		row := rowOf(entryWith("a", text), listValues)
		tree := string(row.Tree)
		if n := strings.Count(tree, "<li>"); n > listValues+2 || name == "deep" && n > maxDepth+2 {
			t.Errorf("%s: %d lines", name, n)
		}
		if strings.Join(strings.Fields(textOf(t, tree)), "") != `{"a":`+text+"}" {
			t.Errorf("%s: a part is lost", name)
		}
		if preview := textOf(t, string(row.Preview)); len(preview) > previewBytes+len("…") || !strings.HasSuffix(preview, "…") {
			t.Errorf("%s: the preview is %s", name, preview)
		}
	}
}

func FuzzEntry(f *testing.F) {
	f.Add("order", `{"a":[1,{"b":"<\u202e>"}],"":{}}`)
	f.Add("\xff\"", "\x00\xfe")
	f.Fuzz(func(t *testing.T, name, text string) {
		row := rowOf(entryWith(name, text), 20)
		textOf(t, string(row.Preview))
		if copied := textOf(t, string(row.Tree)); !json.Valid([]byte(copied)) && len(text) < 10_000 { // json.Valid has a bound of depth
			t.Errorf("not JSON: %s", copied)
		}
	})
}

func TestFilter(t *testing.T) {
	e := entryWith("event", "created", "order", "{\n  \"customer\": {\"name\": \"Ada\"},\n  \"total\": 4.50\n}")
	for filter, want := range map[string]bool{
		"": true, "event=created": true, "name=Ada": true, "total=4.5": true, `"name": "Ada"`: true, "name=Bob": false, "total=Ada": false, "Bob": false,
	} {
		if matches(e, filter) != want {
			t.Errorf("%q matches: %t", filter, !want)
		}
	}
}

// A list has the beginning of a large entry, and does not offer to copy that. The entry's own page has all, up to its bound.
func TestLargeEntry(t *testing.T) {
	for _, c := range []struct {
		page  string
		runes int
		whole bool
	}{{"tail?key=s", 5000, false}, {"entry?key=s&id=1-1", 5000, true}, {"entry?key=s&id=1-1", maxEntryBytes, false}} {
		text := `{"ab":"` + strings.Repeat("é", c.runes) + `","last":1}` // a list cuts it inside a character
		page := request(func(string) resp.Value {
			return resp.Array(resp.Array(resp.BulkString("1-1"), resp.Array(resp.BulkString("f"), resp.BulkString(text))))
		}, "GET", c.page, "").Body.String()
		if strings.Contains(page, "last") != c.whole || strings.Contains(page, "Copy JSON") != c.whole || strings.Contains(page, "only the beginning") == c.whole ||
			strings.Contains(page, "binary") || len(page) > 20<<10 {
			t.Errorf("%+v: %d bytes\n%.3000s", c, len(page), page)
		}
	}
}
