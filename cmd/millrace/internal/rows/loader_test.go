package rows

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"millrace/admin"
	"millrace/resp"
)

// fakeNode keeps one stream, and has the transactions of a node. An entry's ID is the value of its field.
type fakeNode struct {
	// refuse returns an error reply for the nth command of a name, "hang up", or "".
	refuse  func(name string, n int) string
	room    int // entries, after which the stream is full
	entries []string
	largest int // transaction
}

func (f *fakeNode) add(value string) resp.Value {
	if len(f.entries) == f.room {
		return resp.Err("FULL no room")
	}
	f.entries = append(f.entries, value)
	return resp.BulkString(value)
}

func (f *fakeNode) serve(nc net.Conn) {
	defer nc.Close()
	in, counts := resp.NewReader(nc, resp.DefaultLimits), map[string]int{}
	var queued []string
	var out []byte
	open, broken := false, false
	for {
		argv, err := in.ReadCommand()
		if err != nil {
			return
		}
		name, v := string(argv[0]), resp.OK
		counts[name]++
		switch refusal := f.refuse(name, counts[name]); {
		case refusal == "hang up":
			return
		case refusal != "":
			v, broken = resp.Err(refusal), open
		case name == "MULTI":
			open = true
		case name == "XADD" && open:
			queued = append(queued, string(argv[4]))
		case name == "XADD":
			v = f.add(string(argv[4]))
		case broken:
			v = resp.Err("EXECABORT Transaction discarded because of previous errors.")
		default:
			v, f.largest = resp.Value{Kind: resp.KindArray}, max(f.largest, len(queued))
			for _, value := range queued {
				v.Elems = append(v.Elems, f.add(value))
			}
		}
		if name == "EXEC" {
			queued, open, broken = nil, false, false
		}
		if out = resp.AppendValue(out, v, 2); name != "XADD" || !open { // a net.Pipe has no buffer
			nc.Write(out)
			out = out[:0]
		}
	}
}

func TestLoader(t *testing.T) {
	const total = 3000
	at := func(command string, nth int, refusal string) func(string, int) string {
		return func(name string, n int) string {
			if name == command && (n == nth || nth == 0) {
				return refusal
			}
			return ""
		}
	}
	for name, c := range map[string]struct {
		node           fakeNode
		added, largest int
		fails          string
		inDoubt        bool
	}{
		"all":             {node: fakeNode{refuse: at("", 0, ""), room: total}, added: total, largest: maxBatchRows},
		"busy within":     {node: fakeNode{refuse: at("XADD", 5, "OVERLOADED x"), room: total}, added: total, largest: maxBatchRows},
		"busy at MULTI":   {node: fakeNode{refuse: at("MULTI", 2, "OVERLOADED x"), room: total}, added: total, largest: maxBatchRows},
		"no MULTI":        {node: fakeNode{refuse: at("MULTI", 0, "NOPERM x"), room: total}, added: total},
		"no EXEC":         {node: fakeNode{refuse: at("EXEC", 0, "EXECABORT because of: NOPERM x"), room: total}, added: total},
		"no XADD":         {node: fakeNode{refuse: at("XADD", 0, "NOPERM x"), room: total}, fails: "line 1: NOPERM"},
		"full":            {node: fakeNode{refuse: at("", 0, ""), room: 5}, added: 5, largest: 4, fails: "line 6: FULL"},
		"no leader":       {node: fakeNode{refuse: at("EXEC", 2, "CLUSTERDOWN x"), room: total}, added: 3, largest: 2, fails: "4 entries of lines 4 to 7 were not added"},
		"in doubt":        {node: fakeNode{refuse: at("EXEC", 2, "INDOUBT x"), room: total}, added: 3, largest: 2, fails: "all or none of the 4 entries of lines 4 to 7", inDoubt: true},
		"lost at EXEC":    {node: fakeNode{refuse: at("EXEC", 2, "hang up"), room: total}, added: 3, largest: 2, fails: "all or none of the 4 entries of lines 4 to 7", inDoubt: true},
		"lost before any": {node: fakeNode{refuse: at("MULTI", 2, "hang up"), room: total}, added: 3, largest: 2, fails: "lines 4 to 7"},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := net.Pipe()
			var serving sync.WaitGroup
			serving.Go(func() { c.node.serve(far) })
			conn := admin.NewConn(t.Context(), near, 0)
			var printed, want []string
			l := NewLoader(conn, "s", func(ids []string) error { printed = append(printed, ids...); return nil }, func(string) {})
			for line := 1; line <= total; line++ {
				want = append(want, fmt.Sprint(line))
				l.Add(t.Context(), Row{Line: line, Words: []string{"n", fmt.Sprint(line)}})
			}
			err := l.Flush(t.Context())
			conn.Close()
			serving.Wait()
			if (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) || errors.Is(err, admin.ErrInDoubt) != c.inDoubt || l.Unbroken() == c.inDoubt {
				t.Errorf("error %v; unbroken: %v", err, l.Unbroken())
			}
			if want = want[:c.added]; !slices.Equal(c.node.entries, want) || !slices.Equal(printed, want) || l.Added() != int64(c.added) || c.node.largest != c.largest {
				t.Errorf("%d entries, %d IDs, %d counted; the largest batch has %d", len(c.node.entries), len(printed), l.Added(), c.node.largest)
			}
		})
	}
}
