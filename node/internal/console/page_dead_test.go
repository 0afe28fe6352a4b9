package console

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"millrace/resp"
)

// After a purge of the oldest letters, the next ones are as many. A form that is sent twice must not delete those too.
func TestConfirmationHoldsOnlyForItsLetters(t *testing.T) {
	words := func(text string) resp.Value {
		v := resp.Array()
		for w := range strings.FieldsSeq(text) {
			v.Elems = append(v.Elems, resp.BulkString(w))
		}
		return v
	}
	var purges atomic.Int32
	node := func(command string) resp.Value {
		switch {
		case strings.HasPrefix(command, "XINFO"):
			return resp.Array(words("name g dead-letter {s}d"))
		case strings.HasPrefix(command, "XRANGE"):
			return resp.Array(resp.Array(resp.BulkString(fmt.Sprint(purges.Load()+1, "-0")), words("_dead-stream s _dead-group g")))
		case strings.HasPrefix(command, "XDELEX"):
			purges.Add(1)
			return resp.Array(resp.Int(1))
		}
		return resp.Err("ERR unexpected")
	}
	const page = "do/purge-all?key=s&group=g"
	form := "retyped=g&confirm=" + regexp.MustCompile(`[0-9a-f]{64}`).FindString(request(node, "GET", page, "").Body.String())
	for _, status := range []int{303, 200} {
		if w := request(node, "POST", page, form); w.Code != status || purges.Load() != 1 {
			t.Fatalf("status %d after %d purges, want %d after 1\n%s", w.Code, purges.Load(), status, w.Body)
		}
	}
}
