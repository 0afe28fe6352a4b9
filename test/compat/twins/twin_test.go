package twins

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/admin"
	"millrace/resp"
)

// A twin is one of the streams of a program. Its entries have the fields n, a serial number, and k, the key.
//
// The name of an entry is the same in all twins. It is its serial number, with one prime for each time that XREPLAY has added it anew.
type twin struct {
	t           *testing.T
	site        *site
	conns       []*admin.Conn // used in turn
	stream      string
	partitioned bool
	grows       bool // it is partitioned, or is to be converted
	cold        bool
	history     []string // all commands, with their replies

	names  []string          // of all entries that the stream ever had
	idOf   map[string]string // by name
	nameOf map[string]string // by ID
	keyOf  map[string]string // by name
	marks  []string          // IDs, of which each divides the entries of all twins alike
	// delivered has the names that ">" has delivered, by group.
	delivered map[string]map[string]bool
}

// forget makes w the twin of a new stream.
func (w *twin) forget() {
	w.names, w.marks = nil, []string{"0-0"}
	w.idOf, w.nameOf, w.keyOf = map[string]string{}, map[string]string{}, map[string]string{}
	w.delivered = map[string]map[string]bool{}
}

func (w *twin) letters() string { return "{" + w.stream + "}:dead" }

// pipeline sends commands together, and returns their replies, errors included.
func (w *twin) pipeline(commands ...[]string) []resp.Value {
	w.t.Helper()
	replies, err := w.conns[len(w.history)%len(w.conns)].Pipeline(commands...)
	if err != nil {
		w.fatalf("%.200q: %v", commands, err)
	}
	for i, words := range commands {
		w.history = append(w.history, fmt.Sprintf("%.300s => %.600s", fmt.Sprintf("%.40s", words), admin.Plain(replies[i])))
	}
	w.site.total.commands.Add(int64(len(commands)))
	return replies
}

func (w *twin) do(words ...string) resp.Value {
	w.t.Helper()
	return w.pipeline(words)[0]
}

// must is do for a command that may not fail.
func (w *twin) must(words ...string) resp.Value {
	w.t.Helper()
	v := w.do(words...)
	if v.IsErr() {
		w.fatalf("%.40q answers %s", words, v.Str)
	}
	return v
}

// text returns a reply without IDs in a form that is the same for all twins.
func (w *twin) text(v resp.Value) string { return strings.ReplaceAll(admin.Plain(v), w.stream, "KEY") }

func (w *twin) await(goal string, ok func() bool) {
	w.t.Helper()
	for deadline, pause := time.Now().Add(settleTimeout), time.Millisecond; !ok(); pause = min(2*pause, 200*time.Millisecond) {
		if time.Now().After(deadline) {
			w.fatalf("%s: not within %v", goal, settleTimeout)
		}
		time.Sleep(pause)
	}
}

func (w *twin) fatalf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s: %s\nits commands:\n%s", w.stream, fmt.Sprintf(format, args...), strings.Join(w.history, "\n"))
}

// learn notes the ID of an entry, unless it is known, and returns the entry's name.
func (w *twin) learn(id, serial, key string) string {
	w.t.Helper()
	name, known := w.nameOf[id]
	if !known {
		for name = serial; w.idOf[name] != ""; {
			name += "'"
		}
		w.names, w.idOf[name], w.nameOf[id], w.keyOf[name] = append(w.names, name), id, name, key
	}
	if strings.TrimRight(name, "'") != serial || w.keyOf[name] != key {
		w.fatalf("%s is entry %s of key %q, and also entry %s of key %q", id, name, w.keyOf[name], serial, key)
	}
	return name
}

// name returns the name of the entry with an ID, which must be known.
func (w *twin) name(id resp.Value) string {
	w.t.Helper()
	name, known := w.nameOf[string(id.Str)]
	if !known {
		w.fatalf("no entry has had the ID %q", id.Str)
	}
	return name
}

func (w *twin) ids(names []string) (ids []string) {
	for _, name := range names {
		ids = append(ids, cmp.Or(w.idOf[name], "1-1")) // no stream has that ID
	}
	return ids
}

// An entry is an element of a reply.
type entry struct {
	id, name string
	fields   int // 0 if it is deleted
}

func (e entry) String() string { return fmt.Sprint(e.name, "/", e.fields) }

func (w *twin) entries(list resp.Value) (out []entry) {
	w.t.Helper()
	for _, e := range list.Elems {
		id, fields := e.Elems[0], e.Elems[1]
		if serial := admin.Field(fields, "n"); !serial.IsNull() {
			w.learn(string(id.Str), string(serial.Str), string(admin.Field(fields, "k").Str))
		}
		out = append(out, entry{string(id.Str), w.name(id), len(fields.Elems) / 2})
	}
	return out
}

// read returns the entries of a reply of XREAD or XREADGROUP.
func (w *twin) read(reply resp.Value) []entry {
	w.t.Helper()
	if len(reply.Elems) == 0 {
		return nil
	}
	if len(reply.Elems) != 1 || string(reply.Elems[0].Elems[0].Str) != w.stream {
		w.fatalf("the reply names another stream")
	}
	return w.entries(reply.Elems[0].Elems[1])
}

// byKey lists the entries of each key in their order. The order of different keys is free.
func (w *twin) byKey(entries []entry) string {
	lists := map[string][]entry{}
	for _, e := range entries {
		lists[w.keyOf[e.name]] = append(lists[w.keyOf[e.name]], e)
	}
	var out strings.Builder
	for _, key := range slices.Sorted(maps.Keys(lists)) {
		fmt.Fprintf(&out, "%q:%v ", key, lists[key])
	}
	return out.String()
}

// unordered lists entries whose order is free.
func unordered(entries []entry) string {
	return fmt.Sprint(slices.SortedFunc(slices.Values(entries), func(a, b entry) int { return cmp.Compare(a.name, b.name) }))
}

func parseID(id string) (ms, seq uint64) {
	left, right, _ := strings.Cut(id, "-")
	ms, _ = strconv.ParseUint(left, 10, 64)
	seq, _ = strconv.ParseUint(right, 10, 64)
	return ms, seq
}

func compareIDs(a, b string) int {
	aMS, aSeq := parseID(a)
	bMS, bSeq := parseID(b)
	return cmp.Or(cmp.Compare(aMS, bMS), cmp.Compare(aSeq, bSeq))
}

// above returns the least ID above a mark.
func (w *twin) above(mark int) string {
	ms, seq := parseID(w.marks[mark])
	return fmt.Sprint(ms, "-", seq+1)
}

// pages calls next with a cursor until a page is empty, and returns all entries. The cursor is from at first, and then the last ID of the
// page before. A page has at most count entries, and the IDs must move in a direction: 1 or -1.
func (w *twin) pages(from string, count, direction int, next func(cursor string) []entry) (all []entry) {
	w.t.Helper()
	for page := next(from); len(page) > 0; page = next(from) {
		if len(page) > count {
			w.fatalf("a page has %d entries with COUNT %d", len(page), count)
		}
		for _, e := range page {
			if compareIDs(e.id, from) != direction {
				w.fatalf("%s follows %s", e.id, from)
			}
			from = e.id
		}
		all = append(all, page...)
	}
	return all
}

// all returns the entries of the stream.
func (w *twin) all() []entry {
	w.t.Helper()
	return w.entries(w.must("XRANGE", w.stream, "-", "+"))
}

// pending returns the pending entries of a group, each as the name, the consumer and the number of deliveries.
func (w *twin) pending(group string) (rows [][3]string) {
	for _, row := range w.must("XPENDING", w.stream, group, "-", "+", "10000").Elems {
		rows = append(rows, [3]string{w.name(row.Elems[0]), string(row.Elems[1].Str), admin.Plain(row.Elems[3])})
	}
	slices.SortFunc(rows, func(a, b [3]string) int { return cmp.Compare(a[0], b[0]) })
	return rows
}

// fields returns some fields of a map.
func (w *twin) fields(v resp.Value, names ...string) (out string) {
	for _, name := range names {
		out += name + "=" + w.text(admin.Field(v, name)) + " "
	}
	return out
}
