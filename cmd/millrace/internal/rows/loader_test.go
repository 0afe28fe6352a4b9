package rows

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// fakeNode keeps one stream, and has the transactions and the IDMP tokens of a node. It serves one connection at a time.
type fakeNode struct {
	// refuse returns an error reply for the nth command of a name, or one of the faults below, or "".
	refuse  func(name string, n int) string
	room    int      // entries, after which the stream is full
	life    int64    // IDMP-DURATION
	entries []string // the values; the nth entry has the ID 1-n
	largest int      // transaction

	counts  map[string]int
	tokens  map[string][2]string // by producer, because IDMP-MAXSIZE is 1: the token and its ID
	delayed func()               // runs after the next write
}

// The faults of a fakeNode. Each closes the connection.
const (
	hangUp    = "hang up"    // before the command
	loseReply = "lose reply" // after the command
	slowReply = "slow reply" // the same, but only after some seconds
	runLate   = "run late"   // the command runs after the next write of another connection
)

func (f *fakeNode) add(words []string) resp.Value {
	var producer, token string
	if i := slices.Index(words, "IDMP"); i >= 0 {
		producer, token = words[i+1], words[i+2]
	}
	id, next := words[len(words)-3], fmt.Sprint("1-", len(f.entries)+1)
	switch {
	case token != "" && f.tokens[producer][0] == token:
		return resp.BulkString(f.tokens[producer][1])
	case slices.Contains(words, "IFLAST"):
		return resp.Err("WRONGLAST x")
	case id != "*" && id != next:
		return resp.Err("ERR The ID specified in XADD is equal or smaller")
	case len(f.entries) == f.room:
		return resp.Err("FULL no room")
	}
	f.entries, f.tokens[producer] = append(f.entries, words[len(words)-1]), [2]string{token, next}
	return resp.BulkString(next)
}

// fakeSession is a connection to a fakeNode.
type fakeSession struct {
	*fakeNode
	queued       [][]string
	open, broken bool
	watched      int // the length at WATCH; zero: none
}

func (s *fakeSession) run(words []string) (v resp.Value) {
	switch name := words[0]; {
	case name == "XINFO":
		return resp.Array(resp.BulkString("idmp-maxsize"), resp.Int(1), resp.BulkString("idmp-duration"), resp.Int(s.life))
	case name == "XRANGE":
		n, _ := strconv.Atoi(words[2][2:])
		return resp.Array(resp.Array(resp.BulkString(words[2]), resp.Array(resp.BulkString("n"), resp.BulkString(s.entries[n-1]))))
	case name == "WATCH":
		s.watched = len(s.entries)
	case name == "MULTI":
		s.open = true
	case name == "XADD" && s.open:
		s.queued = append(s.queued, words)
	case name == "XADD":
		return s.add(words)
	case s.broken:
		return resp.Err("EXECABORT Transaction discarded because of previous errors.")
	case s.watched != 0 && s.watched != len(s.entries):
		return resp.Null()
	default:
		v, s.largest = resp.Value{Kind: resp.KindArray}, max(s.largest, len(s.queued))
		for _, xadd := range s.queued {
			v.Elems = append(v.Elems, s.add(xadd))
		}
		return v
	}
	return resp.OK
}

func (f *fakeNode) serve(nc net.Conn) {
	defer nc.Close()
	in, s := resp.NewReader(nc, resp.DefaultLimits), &fakeSession{fakeNode: f}
	var out []byte
	for {
		argv, err := in.ReadCommand()
		if err != nil {
			return
		}
		var words []string
		for _, word := range argv {
			words = append(words, string(word))
		}
		name, before := words[0], len(f.entries)
		f.counts[name]++
		var v resp.Value
		switch refusal := f.refuse(name, f.counts[name]); refusal {
		case hangUp:
			return
		case slowReply:
			time.Sleep(5 * time.Second)
			fallthrough
		case loseReply:
			s.run(words)
			return
		case runLate:
			f.delayed = func() { s.run(words) }
			return
		case "abort":
			v = resp.Null()
		case "":
			v = s.run(words)
		default:
			v, s.broken = resp.Err(refusal), s.open
		}
		if f.delayed != nil && len(f.entries) > before {
			f.delayed()
			f.delayed = nil
		}
		if name == "EXEC" {
			s = &fakeSession{fakeNode: f}
		}
		out = resp.AppendValue(out, v, 2)
		if moreFollow := name == "WATCH" || name == "XADD" && s.open; !moreFollow { // a net.Pipe has no buffer
			nc.Write(out)
			out = out[:0]
		}
	}
}

func TestLoader(t *testing.T) {
	const total = 3000
	type fault struct {
		command string
		nth     int // zero: each
		refusal string
	}
	noWatch := fault{"WATCH", 0, "ERR WATCH is not supported on a partitioned stream"}
	for name, c := range map[string]struct {
		faults         []fault
		room           int   // zero: enough
		life           int64 // zero: the default
		keepIDs        bool
		gone           bool // no second connection can be made
		added, largest int  // zero: all, in full batches; -1: none
		unconfirmed    int  // entries behind the added ones
		fails          string
		inDoubt        bool
	}{
		"all":           {},
		"busy within":   {faults: []fault{{"XADD", 5, "OVERLOADED x"}}},
		"busy at MULTI": {faults: []fault{{"MULTI", 2, "OVERLOADED x"}}},
		"no MULTI":      {faults: []fault{{"MULTI", 0, "NOPERM x"}, {"XADD", 9, loseReply}}, largest: -1},
		"no EXEC":       {faults: []fault{{"EXEC", 0, "EXECABORT because of: NOPERM x"}}, largest: -1},
		"no XADD":       {faults: []fault{{"XADD", 0, "NOPERM x"}}, added: -1, largest: -1, fails: "line 1: NOPERM"},
		"no XINFO":      {faults: []fault{{"XINFO", 0, "NOPERM x"}, {"EXEC", 3, loseReply}}},
		"full":          {room: 5, added: 5, largest: 4, fails: "line 6: FULL"},
		"contended":     {faults: []fault{{"EXEC", 2, "abort"}, {"EXEC", 4, loseReply}}},
		"election":      {faults: []fault{{"EXEC", 2, "CLUSTERDOWN x"}}},
		"in doubt":      {faults: []fault{{"EXEC", 2, "INDOUBT x"}}},

		"lost before any":         {faults: []fault{{"MULTI", 2, hangUp}}},
		"not run":                 {faults: []fault{{"EXEC", 3, hangUp}}},
		"not run, and lost again": {faults: []fault{{"EXEC", 2, hangUp}, {"XADD", 8, loseReply}}},
		"run":                     {faults: []fault{{"EXEC", 3, loseReply}}},
		"run late":                {faults: []fault{{"EXEC", 3, runLate}}},
		"run without WATCH":       {faults: []fault{noWatch, {"EXEC", 3, loseReply}}},
		"run late without WATCH":  {faults: []fault{noWatch, {"EXEC", 3, runLate}}},
		"run with IDs":            {faults: []fault{{"XADD", 1, loseReply}, {"EXEC", 3, loseReply}}, keepIDs: true},

		"run in part":      {faults: []fault{{"EXEC", 2, loseReply}}, room: 5, added: 3, unconfirmed: 2, largest: 4, fails: "has refused some", inDoubt: true},
		"token forgotten":  {faults: []fault{{"EXEC", 2, slowReply}}, life: 1, added: 3, unconfirmed: 4, largest: 4, fails: "IDMP-DURATION", inDoubt: true},
		"gone before EXEC": {faults: []fault{{"MULTI", 2, hangUp}}, gone: true, added: 3, largest: 2, fails: "lines 4 to 7 were not added: gave up after 1m"},
		"gone at EXEC":     {faults: []fault{{"EXEC", 2, hangUp}}, gone: true, added: 3, largest: 2, fails: "all or none of the 4 entries of lines 4 to 7", inDoubt: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := fakeNode{room: cmp.Or(c.room, total), life: c.life, counts: map[string]int{}, tokens: map[string][2]string{}}
				node.refuse = func(name string, n int) string {
					for _, f := range c.faults {
						if name == f.command && (n == f.nth || f.nth == 0) {
							return f.refusal
						}
					}
					return ""
				}
				var serving sync.WaitGroup
				dial := func() (*admin.Conn, error) {
					serving.Wait()
					if c.gone && len(node.counts) > 0 {
						return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
					}
					near, far := net.Pipe()
					serving.Go(func() { node.serve(far) })
					return admin.NewConn(t.Context(), near, 0), nil
				}
				conn, _ := dial()
				conn.Reconnect(t.Context(), dial, func(error) {})
				var printed, values, ids []string
				l := NewLoader(conn, "s", func(ids []string) error { printed = append(printed, ids...); return nil }, func(string) {})
				for line := 1; line <= total; line++ {
					values, ids = append(values, fmt.Sprint(line)), append(ids, fmt.Sprint("1-", line))
					row := Row{Line: line, Words: []string{"n", fmt.Sprint(line)}}
					if c.keepIDs {
						row.ID = ids[line-1]
					}
					l.Add(t.Context(), row)
				}
				err := l.Flush(t.Context())
				conn.Close()
				serving.Wait()
				if (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) || errors.Is(err, admin.ErrInDoubt) != c.inDoubt || l.Unbroken() == c.inDoubt {
					t.Errorf("error %v; unbroken: %v", err, l.Unbroken())
				}
				added, largest := max(cmp.Or(c.added, total), 0), max(cmp.Or(c.largest, maxBatchRows), 0)
				if !slices.Equal(node.entries, values[:added+c.unconfirmed]) || !slices.Equal(printed, ids[:added]) || l.Added() != int64(added) || node.largest != largest {
					t.Errorf("%d entries, %d IDs, %d counted; the largest batch has %d", len(node.entries), len(printed), l.Added(), node.largest)
				}
			})
		})
	}
}
