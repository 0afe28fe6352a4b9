package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
)

func bulks(words ...string) resp.Value {
	v := resp.Array()
	for _, w := range words {
		v.Elems = append(v.Elems, resp.BulkString(w))
	}
	return v
}

// letter returns a dead letter of the stream s, whose entry has so many fields.
func letter(id int, group string, fields int) resp.Value {
	words := append(strings.Fields(strings.Repeat("f v ", fields)), "_dead-stream", "s", "_dead-group", group)
	return resp.Array(resp.BulkString(fmt.Sprint(id, "-0")), bulks(words...))
}

var sharedLetters = resp.Array(bulks("name", "a", "dead-letter", "{s}d"), bulks("name", "b", "dead-letter", "{s}d"), bulks("name", "c"))

// The connection breaks after its replies, so a second read of the shared stream would fail.
func TestDepthsReadASharedStreamOnce(t *testing.T) {
	c := answering(t, sharedLetters, resp.Array(letter(1, "a", 1), letter(2, "b", 1), letter(3, "a", 1)))
	rows, err := c.DeadDepths([]Group{{Stream: "s", Name: "a"}, {Stream: "s", Name: "b"}, {Stream: "s", Name: "c"}})
	for i, want := range []Depth{{"{s}d", 2, true}, {"{s}d", 1, true}, {"", 0, true}} {
		if err != nil || rows[i].Depth != want {
			t.Errorf("%v: %+v, %v", rows[i].Name, rows[i].Depth, err)
		}
	}
}

func TestDepthIsBounded(t *testing.T) {
	page := resp.Array(slices.Repeat([]resp.Value{letter(1, "a", 1)}, Page)...)
	c := answering(t, append([]resp.Value{sharedLetters}, slices.Repeat([]resp.Value{page}, maxSteps/Page+1)...)...)
	if d, err := c.DeadDepth("s", "a"); err != nil || d.Exact || d.Waiting > maxSteps || !strings.HasPrefix(d.WaitingText(), "at least ") {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestDepthWithoutTheRightToRead(t *testing.T) {
	if d, err := answering(t, sharedLetters, resp.Err("NOPERM no")).DeadDepth("s", "a"); err != nil || d.WaitingText() != "unknown" {
		t.Errorf("%+v, %v", d, err)
	}
}

// A brief Conn drops the fields that name the group of a wide letter.
func TestPurgeFindsWideLetters(t *testing.T) {
	wide := letter(1, "a", BriefElems)
	c := answering(t, sharedLetters, resp.Array(wide, letter(2, "b", 1), letter(3, "a", 1), letter(4, "a", 1)), resp.Array(wide))
	c.Brief = true
	p, err := c.PlanPurge("s", "a", LetterChoice{Most: 2})
	if err != nil || !slices.Equal(p.ids, []string{"1-0", "3-0"}) || p.Effect != "Deletes the oldest 2 dead letters." {
		t.Errorf("%+v, %v", p, err)
	}
}
