package merged

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// readRig is a partitioned stream s with the field k, and a reader that behaves like a router.
type readRig struct {
	*fanouttest.Cluster
	t      *testing.T
	layout *partition.Layout
	room   int // MaxReplyBytes
	proto  uint8
	added  []streamid.ID

	writes, calls, rows, largest int // of the reader; largest is the size of a shard's reply
	before                       func()
}

func newReadRig(t *testing.T, shards, partitions int) *readRig {
	r := &readRig{Cluster: fanouttest.New(t, shards, 1000), t: t, proto: 3, layout: &partition.Layout{Name: []byte("s")}}
	r.change("CREATE k" + r.salts(partitions))
	r.Intercept = func(c fanout.Call, run func() call.Result) call.Result {
		if r.before != nil {
			r.before()
		}
		res := run()
		r.calls, r.largest = r.calls+1, max(r.largest, len(res.Reply))
		if c.Kind == call.Write {
			r.writes++
		} else if v, err := fanout.Decode(res); err == nil && string(partition.Inner(c.Cmds[0])[0]) == "_XPAGE" {
			for i := 0; i < len(v.Elems); i += 2 {
				page, _ := protocol.DecodePage(v.Elems[i].Str, v.Elems[i+1].Str)
				r.rows += len(page.Rows)
			}
		}
		return res
	}
	return r
}

func (r *readRig) salts(n int) (words string) {
	for _, salt := range partition.Place(r.layout.Name, r.layout.Salts, n, r.Slots()) {
		words += fmt.Sprint(" ", salt)
	}
	return words
}

// change makes a change of s, and learns its layout.
func (r *readRig) change(words string) {
	r.t.Helper()
	intercept := r.Intercept
	r.Intercept = nil
	v, err := courier.Finish(r, r.Run("_XCHANGE s "+words))
	if r.Intercept = intercept; err != nil || v.IsErr() {
		r.t.Fatalf("%.40s: %v, %v", words, v, err)
	}
	if r.layout, err = partition.DecodeLayout(r.Run("_XLAYOUT s").Elems[0].Str); err != nil {
		r.t.Fatal(err)
	}
}

func (r *readRig) scale(n int) { r.change(fmt.Sprint("SCALE ", n, " ", r.layout.Version, r.salts(n))) }

// on runs a command, whose key has an index, on a partition.
func (r *readRig) on(p, key int, line string) resp.Value {
	r.t.Helper()
	v := r.RunWords(r.layout.For(p, fanouttest.Words(line), key))
	if v.IsErr() {
		r.t.Fatalf("%.60s: %v", line, v)
	}
	return v
}

// add appends an entry with a key, and further fields.
func (r *readRig) add(key any, fields string) streamid.ID {
	id := idInBulk(r.on(r.layout.OfKey(fmt.Append(nil, key)), 1, fmt.Sprint("XADD s * k ", key, " ", fields)))
	r.added = append(r.added, id)
	return id
}

// try returns the reply to a command, which may be an error. It repeats the command after a redirect.
func (r *readRig) try(line string) resp.Value {
	r.t.Helper()
	argv := fanouttest.Words(line)
	f := Funcs[strings.ToLower(string(argv[0]))]
	if string(argv[0]) == "XREAD" {
		f = readAsReply
	} else if f == nil {
		f = Funcs[strings.ToLower(string(argv[0])+"|"+string(argv[1]))]
	}
	for range 10 {
		b, err := f(&Request{Cluster: r, Layout: r.layout, Argv: argv, Proto: r.proto, MaxReplyBytes: r.room})
		if _, ok := errors.AsType[*partition.Redirect](err); ok {
			continue
		} else if err != nil {
			return resp.Err(err.Error())
		}
		v, n, err := resp.ParseValue(b)
		if err != nil || n != len(b) {
			r.t.Fatalf("%s: %q is no reply", line, b)
		}
		return v
	}
	return resp.Err("too many redirects")
}

func (r *readRig) ask(line string) resp.Value {
	r.t.Helper()
	v := r.try(line)
	if v.IsErr() {
		r.t.Fatalf("%s: %v", line, v)
	}
	return v
}

// readAsReply is Read as a Func whose reply has only the entries.
func readAsReply(r *Request) ([]byte, error) {
	a, refusal := command.ParseRead(r.Argv, false)
	if refusal != nil {
		return nil, fanout.Refusal(refusal.Str)
	}
	f, err := Read(r, &a, a.IDs[0])
	return resp.Encode(resp.Encoded(len(f.Entries), slices.Concat(f.Entries...)), int(r.Proto)), err
}

func entryIDsOf(list resp.Value) (ids []streamid.ID) {
	for _, e := range list.Elems {
		ids = append(ids, idInBulk(e.Elems[0]))
	}
	return ids
}

// twin creates the ordinary stream o with the entries of s.
func (r *readRig) twin() {
	for _, e := range r.ask("XRANGE s - +").Elems {
		argv := [][]byte{[]byte("XADD"), []byte("o"), e.Elems[0].Str}
		for _, w := range e.Elems[1].Elems {
			argv = append(argv, w.Str)
		}
		r.RunWords(argv)
	}
}
