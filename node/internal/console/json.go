package console

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"html"
	"html/template"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"millrace/admin"
)

// An entry is shown as one JSON object with a member for each field. A field that holds a JSON object or array is
// unfolded, and any other field is a string. Values are never decoded, so numbers keep their digits, and keys keep their
// order and their repetitions.

const (
	// maxDepth bounds the levels that fold. A deeper object or array is shown on one line, without colours.
	maxDepth = 16
	// listValues bounds the coloured values of an entry in a list, and pageValues those on its own page. An object or
	// array with more members than are left is shown on one line too.
	listValues, pageValues = 500, 20_000
	// previewBytes is more than the widest line shows.
	previewBytes = 200
	// hexBytes of a binary value are shown beside it, or textBytes if it is mostly text.
	hexBytes, textBytes = 16, 1024
)

// value is a part of an entry.
type value struct {
	key     string  // as JSON; empty in an array
	text    string  // as JSON; only the two brackets if there are members
	members []value // of an object or array that folds
	note    string  // is shown beside the value, and not copied
}

// entryValue returns the fields of e as an object. It unfolds JSON in them, up to most values in all.
func entryValue(e *admin.Entry, most int) value {
	root := value{text: "{}"}
	for _, f := range e.Fields {
		name := string(f[0])
		if !utf8.ValidString(name) {
			name = f[0].String()
		}
		v := valueOf([]byte(f[1]), &most)
		v.key = quote(name)
		root.members = append(root.members, v)
	}
	return root
}

// valueOf returns the bytes of a field or an element as a value. It unfolds JSON in them, and counts its values off left.
func valueOf(raw []byte, left *int) (v value) {
	var compact bytes.Buffer
	switch {
	case !utf8.Valid(raw):
		v.text = `{"base64":"` + base64.StdEncoding.EncodeToString(raw) + `"}` // as in an export
		v.note = describeBytes(raw)
	case json.Compact(&compact, raw) == nil && nests(compact.String()):
		v.text = compact.String()
		v.unfold(maxDepth, left)
	default:
		v.text = quote(string(raw))
	}
	return v
}

// describeBytes returns the size and the beginning of a value that is not UTF-8. If that is mostly text, as
// Latin-1 is, it stays readable: "M\xfcller".
func describeBytes(raw []byte) string {
	start, letters := raw[:min(len(raw), textBytes)], 0
	for _, b := range start {
		if b >= ' ' && b <= '~' {
			letters++
		}
	}
	format := "not UTF-8, %s: %q"
	if 4*letters <= 3*len(start) {
		format, start = "binary, %s: % x", raw[:min(len(raw), hexBytes)]
	}
	if len(start) < len(raw) {
		format += " …"
	}
	return fmt.Sprintf(format, admin.Counted(int64(len(raw)), "byte"), start)
}

// nests reports whether a JSON text is an object or an array.
func nests(text string) bool { return text[0] == '{' || text[0] == '[' }

func quote(s string) string {
	var out strings.Builder
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // span does that
	_ = enc.Encode(s)        // cannot fail for a string
	return strings.TrimSuffix(out.String(), "\n")
}

// unfold splits v.text, which is compact JSON, into members, down to depth levels. It counts them off left.
func (v *value) unfold(depth int, left *int) {
	if !nests(v.text) || depth == 0 {
		return
	}
	dec := json.NewDecoder(strings.NewReader(v.text))
	next := func(read func() error) string {
		from := dec.InputOffset()
		_ = read() // json.Compact has checked the text
		return strings.TrimLeft(v.text[from:dec.InputOffset()], ",:")
	}
	token := func() error { _, err := dec.Token(); return err }
	brackets := next(token) + v.text[len(v.text)-1:]
	var members []value
	for dec.More() {
		if len(members) == *left {
			return
		}
		var m value
		if brackets == "{}" {
			m.key = next(token)
		}
		m.text = next(func() error { return dec.Decode(new(json.RawMessage)) })
		members = append(members, m)
	}
	*left -= len(members)
	for i := range members {
		members[i].unfold(depth-1, left)
	}
	v.text, v.members = brackets, members
}

// class returns the CSS class that gives v its colour.
func (v *value) class() string {
	switch v.text[0] {
	case '"':
		return "string"
	case 't', 'f', 'n':
		return "word"
	case '{', '[':
		return "raw"
	}
	return "digits"
}

// span writes a user's text, and nothing else in this file does. Invisible characters become the escapes of JSON, so that
// a value cannot hide a part of itself or turn the line round.
func span(out *strings.Builder, class, text string) {
	var visible strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			visible.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&visible, `\u%04x`, unit)
		}
	}
	out.WriteString(`<span class="` + class + `">` + html.EscapeString(visible.String()) + `</span>`)
}

// tree returns v as nested lists that fold. Without its tags it is indented JSON, which the script copies.
func (v *value) tree() template.HTML {
	var out strings.Builder
	v.writeTree(&out, "\n", "")
	return template.HTML(out.String())
}

// writeTree writes v as an item of a list. Each of its lines begins with newLine, and the last one ends with comma.
func (v *value) writeTree(out *strings.Builder, newLine, comma string) {
	if v.members == nil {
		out.WriteString("<li>")
	} else {
		out.WriteString("<li><details open><summary>")
	}
	out.WriteString(newLine)
	if v.key != "" {
		span(out, "key", v.key)
		out.WriteString(": ")
	}
	if v.members == nil {
		span(out, v.class(), v.text)
		out.WriteString(comma)
		if v.note != "" {
			out.WriteString(`<small data-note="` + html.EscapeString(v.note) + `"></small>`)
		}
		out.WriteString("</li>")
		return
	}
	opening, closing, noun := v.text[:1], v.text[1:], "item"
	if opening == "{" {
		noun = "key"
	}
	fmt.Fprintf(out, `%s<small data-folded="%s %s%s"></small></summary><ul>`, opening, admin.Counted(int64(len(v.members)), noun), closing, comma)
	inner, last := newLine+"  ", len(v.members)-1
	for i := range last {
		v.members[i].writeTree(out, inner, ",")
	}
	v.members[last].writeTree(out, inner, "")
	out.WriteString("</ul>" + newLine + closing + comma + "</details></li>")
}

// preview returns the beginning of the members of v for one line, without the quotes that would crowd it.
func (v *value) preview() template.HTML {
	p := previewer{left: previewBytes}
	p.members(v)
	return template.HTML(p.out.String())
}

type previewer struct {
	out  strings.Builder
	left int // bytes
}

func (p *previewer) members(v *value) {
	for i := range v.members {
		if i > 0 {
			p.write("", ", ")
		}
		if p.left <= 0 {
			return
		}
		m := &v.members[i]
		if m.key != "" {
			p.write("key", m.key[1:len(m.key)-1])
			p.write("", ": ")
		}
		switch {
		case m.members != nil:
			p.write("", m.text[:1])
			p.members(m)
			p.write("", m.text[1:])
		case m.note != "":
			p.write("word", m.note)
		case m.class() == "string" && m.text != `""`:
			p.write("string", strings.ReplaceAll(m.text[1:len(m.text)-1], `\"`, `"`))
		default:
			p.write(m.class(), m.text)
		}
	}
}

// write adds as much of text as there is room for. Without a class, text is our own punctuation.
func (p *previewer) write(class, text string) {
	if p.left <= 0 {
		return
	}
	if len(text) >= p.left {
		text = strings.ToValidUTF8(text[:p.left], "") + "…"
		p.left = 0
	}
	if p.left -= len(text); class == "" {
		p.out.WriteString(text)
	} else {
		span(&p.out, class, text)
	}
}

// has reports whether v or a value in it has a key, as JSON, and begins with prefix.
func (v *value) has(key, prefix string) bool {
	if v.key == key && strings.HasPrefix(strings.TrimPrefix(v.text, `"`), prefix) {
		return true
	}
	return slices.ContainsFunc(v.members, func(m value) bool { return m.has(key, prefix) })
}
