package admin

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"millrace/resp"
)

// Text is a name or a value: any bytes that a client chose. In JSON it is a string, or
// {"base64": "…"} if it is not UTF-8.
type Text string

// String returns t in a form that is safe on a terminal and in a page. Text with invisible
// characters is quoted as in Go: a line break shows as "a\nb". ParseText reverses it.
func (t Text) String() string {
	s := string(t)
	if s == "" || s[0] == '"' || s != strings.TrimSpace(s) || !visible(s) {
		return strconv.Quote(s)
	}
	return s
}

// visible reports whether s is UTF-8, and has nothing but printable characters and blanks.
func visible(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) })
}

// ParseText returns the bytes that s shows: s itself, unless it is in double quotes.
func ParseText(s string) string {
	if plain, err := strconv.Unquote(s); err == nil && s[0] == '"' {
		return plain
	}
	return s
}

type binaryText struct {
	Base64 []byte `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (t Text) MarshalJSON() ([]byte, error) { return t.appendJSON(nil), nil }

func (t Text) appendJSON(b []byte) []byte {
	if !utf8.ValidString(string(t)) {
		b = base64.StdEncoding.AppendEncode(append(b, `{"base64":"`...), []byte(t))
		return append(b, `"}`...)
	}
	quoted, _ := json.Marshal(string(t)) // cannot fail for a string
	return append(b, quoted...)
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *Text) UnmarshalJSON(b []byte) error {
	if b[0] != '{' {
		return json.Unmarshal(b, (*string)(t))
	}
	var v binaryText
	err := json.Unmarshal(b, &v)
	*t = Text(v.Base64)
	return err
}

// Line returns a command as redis-cli takes it at its prompt.
func Line(words []string) string {
	out := make([]string, len(words))
	for i, w := range words {
		if out[i] = w; w == "" || strings.ContainsFunc(w, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' || r == '\'' }) {
			out[i] = string(resp.AppendQuoted(nil, []byte(w)))
		}
	}
	return strings.Join(out, " ")
}

var globSigns = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// Literal returns the pattern for MATCH that matches s alone.
func Literal(s string) string { return globSigns.Replace(s) }

// Number returns n with commas, such as 41,000.
func Number(n int64) string { return humanize.Comma(n) }

// Counted returns a number with its noun, such as "1 entry" or "41,000 entries".
func Counted(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "ry"); ok {
		noun = stem + "rie"
	}
	return Number(n) + " " + noun + "s"
}

// Rate returns a number of things a second: 0.3, or 41,000.
func Rate(v float64) string {
	if v >= 0.05 && v < 9.95 {
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return Number(int64(v + 0.5))
}

// Seconds returns a duration in the unit that suits it, such as "1.5 ms" or "3.0 h".
func Seconds(s float64) string {
	switch {
	case s < 0:
		return "-" + Seconds(-s)
	case s == 0:
		return "0"
	case s < 1e-3:
		return Rate(s*1e6) + " µs"
	case s < 1:
		return Rate(s*1e3) + " ms"
	case s < 120:
		return Rate(s) + " s"
	case s < 2*3600:
		return Rate(s/60) + " min"
	case s < 48*3600:
		return Rate(s/3600) + " h"
	}
	return Rate(s/86400) + " d"
}

// Age is Seconds for milliseconds. Zero means that nothing has an age, and shows as "-".
func Age(ms int64) string {
	if ms <= 0 {
		return "-"
	}
	return Seconds(float64(ms) / 1e3)
}

// Size returns a number of bytes for people to read, such as "3.2 GiB" or "293 KiB".
func Size(bytes uint64) string { return humanize.IBytes(bytes) }
