package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"millrace/resp"
)

func FuzzText(f *testing.F) {
	for _, s := range []string{"", "a", `"a"`, "'a'", " a", "a\x00\xff", "\u202eabc", "\033[2J", "naïve"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		shown := Text(s).String()
		if ParseText(shown) != s || !utf8.ValidString(shown) || strings.ContainsAny(shown, "\x00\033\n\u202e") {
			t.Errorf("%q is shown as %q", s, shown)
		}
		var back Text
		if b, _ := json.Marshal(Text(s)); json.Unmarshal(b, &back) != nil || string(back) != s {
			t.Errorf("%q is %s in JSON", s, b)
		}
		if words, _ := resp.SplitInline([]byte(Line([]string{"GET", s}))); len(words) != 2 || string(words[1]) != s {
			t.Errorf("%q comes back from a line as %q", s, words)
		}
	})
}

func TestPlace(t *testing.T) {
	const sequence = "9223372036854775807" // the greatest that fits a signed number
	for s, want := range map[string]string{
		"start": "0-0", "0": "0-0", "5-1": "5-1", "1s": "8999-" + sequence, "1h": "0-0", "1970-01-02": "", "2d": "0-0",
		"1970-01-01T01:00:01+01:00": "999-" + sequence, "-1s": "", "$": "", "": "",
		"1.5s": "8499-" + sequence, "1w": "0-0", "2s ago": "7999-" + sequence, "6M": "", "@5": "4999-" + sequence,
		"1970-01-01 00:00:02 UTC": "1999-" + sequence, "1970-01-01T00:00:02.500Z": "2499-" + sequence, "1798315457": "1798315457-0",
	} {
		if got, err := Place(s, time.UnixMilli(10_000)); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v", s, got, err)
		}
	}
}

// answering returns a connection that gets replies, one for each command, and then breaks.
func answering(t *testing.T, replies ...resp.Value) *Conn {
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		in := resp.NewReader(theirs, resp.DefaultLimits)
		for _, v := range replies {
			in.ReadCommand()
			theirs.Write(resp.Encode(v, 2))
		}
	}()
	return NewConn(t.Context(), ours, 0)
}

func TestBrief(t *testing.T) {
	entry := resp.Array(resp.BulkString(maxID), resp.Array(slices.Repeat([]resp.Value{resp.Bulk(make([]byte, 5000))}, 300)...))
	c := answering(t, resp.Array(entry, entry, entry), resp.Int(7))
	c.Brief = true
	entries, err := c.Range("s", "-", "+", 3)
	kept := 0
	for _, e := range entries {
		for _, f := range e.Fields {
			kept += len(f[0]) + len(f[1])
		}
	}
	if err != nil || len(entries) != 3 || entries[2].ID != maxID || !entries[0].Cut || kept > briefTotal+3*BriefElems*briefLeast {
		t.Errorf("%d entries with %d bytes, %v", len(entries), kept, err)
	}
	if v, err := c.Do("XLEN", "s"); v.Int != 7 {
		t.Errorf("the next reply: %v, %v", v, err)
	}
}

func TestChange(t *testing.T) {
	c := answering(t, resp.Err("TRYAGAIN x"), resp.Err("INDOUBT x"))
	for _, want := range []bool{false, true, true} {
		if _, err := c.Change("DEL", "s"); errors.Is(err, ErrInDoubt) != want {
			t.Error(err)
		}
	}
}

func TestHistoryEndsTogether(t *testing.T) {
	h := History{Nodes: map[string]map[string][]float32{"a": {"x": {1, 2, 3}}, "b": {"x": {10}}}}
	if got := fmt.Sprint(h.Sum("x"), h.Max("x")); got != "[1 2 13] [1 2 10]" {
		t.Error(got)
	}
}

// A pipeline that takes several writes arrives whole and in order, also after another one.
func TestLongPipeline(t *testing.T) {
	ours, theirs := net.Pipe()
	var commands [][]string
	for i, size := range []int{1, writeBytes / 2, writeBytes / 2, 3 * writeBytes, 1, 1} {
		commands = append(commands, []string{fmt.Sprint(i), strings.Repeat("x", size)})
	}
	go func() {
		defer theirs.Close()
		in := resp.NewReader(theirs, resp.DefaultLimits)
		for range 2 {
			var out []byte
			for range commands {
				argv, _ := in.ReadCommand()
				out = resp.AppendCommand(out, argv...)
			}
			theirs.Write(out)
		}
	}()
	c := NewConn(t.Context(), ours, 0)
	for range 2 {
		replies, err := c.Pipeline(commands...)
		if err != nil || !slices.EqualFunc(replies, commands, func(v resp.Value, words []string) bool { return Plain(v) == strings.Join(words, ",") }) {
			t.Fatalf("%d replies, which are not the commands: %v", len(replies), err)
		}
	}
}
