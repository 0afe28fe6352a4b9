package test

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/streamid"
)

// entryModel is a simple model of one stream without groups. It trims exactly, and has no
// chunks.
type entryModel struct {
	exists     bool
	ids        []streamid.ID
	fields     map[streamid.ID]string // the printed fields
	last       streamid.ID
	maxDeleted streamid.ID
	added      int
}

func (m *entryModel) add(id streamid.ID, fields string) {
	if !m.exists {
		*m = entryModel{exists: true, fields: make(map[streamid.ID]string)}
	}
	m.ids = append(m.ids, id)
	m.fields[id] = fields
	m.last = id
	m.added++
}

func (m *entryModel) remove(id streamid.ID, tombstone bool) bool {
	i := slices.Index(m.ids, id)
	if i < 0 {
		return false
	}
	m.ids = slices.Delete(m.ids, i, i+1)
	delete(m.fields, id)
	if tombstone && m.maxDeleted.Less(id) {
		m.maxDeleted = id
	}
	return true
}

// between prints the entries from from to to, at most count; zero means all.
func (m *entryModel) between(from, to streamid.ID, count int, reverse bool) string {
	var out []string
	ids := slices.Clone(m.ids)
	if reverse {
		slices.Reverse(ids)
	}
	for _, id := range ids {
		if !id.Less(from) && !to.Less(id) && (count == 0 || len(out) < count) {
			out = append(out, fmt.Sprintf(`["%v", %s]`, id, m.fields[id]))
		}
	}
	return "[" + strings.Join(out, ", ") + "]"
}

// entryWalk draws the commands of one run.
type entryWalk struct {
	*rapid.T
	top     uint64 // greatest milliseconds of the IDs so far
	deleted bool   // whether a command other than a trim has deleted entries
}

func (w *entryWalk) id(label string) streamid.ID {
	return streamid.ID{MS: rapid.Uint64Range(0, w.top+2).Draw(w.T, label), Seq: rapid.Uint64Range(0, 2).Draw(w.T, label+" seq")}
}

// newID draws an ID above all others.
func (w *entryWalk) newID() streamid.ID {
	w.top += rapid.Uint64Range(1, 300).Draw(w.T, "step")
	return streamid.ID{MS: w.top, Seq: rapid.Uint64Range(0, 3).Draw(w.T, "seq")}
}

// fields draws the fields and values of an entry.
func (w *entryWalk) fields() []string {
	value := rapid.OneOf(
		rapid.SampledFrom([]string{"", "x", "7", "-1", "127", "128", "4096", "-4097", "32768", "8388608", "2147483648", "9223372036854775807", "007"}),
		rapid.Map(rapid.SampledFrom([]int{20, 63, 64, 127, 128, 200, 4095, 4096, 20000}), func(n int) string { return strings.Repeat("v", n) }))
	words := []string{"f", value.Draw(w.T, "value")}
	for range rapid.IntRange(0, 2).Draw(w.T, "more fields") {
		words = append(words, rapid.SampledFrom([]string{"f", "g", "12", strings.Repeat("n", 70)}).Draw(w.T, "field"), value.Draw(w.T, "value"))
	}
	return words
}

// trimWords draws the words of a trim of a stream that has about the given IDs. With exact
// the trim has no "~".
func (w *entryWalk) trimWords(ids []streamid.ID, exact bool) (words []string, by string, threshold uint64) {
	by = rapid.SampledFrom([]string{"MAXLEN", "MINID"}).Draw(w.T, "by")
	threshold = rapid.Uint64Range(0, w.top+1).Draw(w.T, "minid")
	if by == "MAXLEN" {
		threshold = rapid.Uint64Range(0, uint64(len(ids))+1).Draw(w.T, "maxlen")
	}
	words = []string{by}
	approx := !exact && rapid.Bool().Draw(w.T, "approx")
	if !exact && by == "MINID" && w.deleted {
		// An exact MINID can delete all live entries of a chunk, although the chunk ends with
		// a deleted entry that is not below the minimal ID. Then Redis keeps an empty chunk,
		// which Millrace does not keep before other chunks.
		approx = true
	}
	if approx {
		words = append(words, "~")
	} else if rapid.Bool().Draw(w.T, "equal sign") {
		words = append(words, "=")
	}
	words = append(words, fmt.Sprint(threshold))
	if approx && rapid.Bool().Draw(w.T, "limited") {
		words = append(words, "LIMIT", fmt.Sprint(rapid.IntRange(0, 12).Draw(w.T, "limit")))
	}
	return words, by, threshold
}

// trimmed trims the model exactly, and returns the number of deleted entries.
func (m *entryModel) trimmed(by string, threshold uint64) int {
	n := 0
	for len(m.ids) > 0 && (by == "MAXLEN" && uint64(len(m.ids)) > threshold || by == "MINID" && m.ids[0].MS < threshold) {
		m.remove(m.ids[0], false)
		n++
	}
	return n
}

func printFields(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = `"` + w + `"`
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// TestEntriesAgainstModel runs random commands on one stream and compares every reply with
// a model. After each command Check must find no disagreement.
func TestEntriesAgainstModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &modelWalk{T: rt, m: &entryModel{}, r: statetest.OpenRig(rt)}
		defer w.r.Close()
		w.expect("+OK", "_setting", "stream-node-max-entries", fmt.Sprint(rapid.IntRange(1, 5).Draw(rt, "chunk size")))
		rt.Repeat(actionsOf(map[string]func(){
			"":             w.check,
			"forget":       w.r.State.Reset,
			"add":          w.add,
			"add and trim": w.addAndTrim,
			"trim":         w.trim,
			"delete":       w.delete,
			"range":        w.scan,
			"read":         w.read,
			"info":         w.info,
			"remove":       w.removeStream,
		}))
	})
}

// actionsOf turns actions that keep their own rapid.T into those of rapid.T.Repeat.
func actionsOf(actions map[string]func()) map[string]func(*rapid.T) {
	out := make(map[string]func(*rapid.T), len(actions))
	for name, f := range actions {
		out[name] = func(*rapid.T) { f() }
	}
	return out
}

// modelWalk runs the commands of an entryWalk on a state and on a model.
type modelWalk struct {
	entryWalk
	m *entryModel
	r *statetest.Rig
}

// expect runs a command, which must answer want.
func (w *modelWalk) expect(want string, words ...string) {
	w.Helper()
	if got := resp.Print(w.r.Run(statetest.Argv(words...)), 2); got != want {
		w.Fatalf("%q\n got %s\nwant %s", words, got, want)
	}
}

func (w *modelWalk) check() {
	if err := state.Check(pebblekv.Reader{R: w.r.DB}, 0, kv.Slots-1); err != nil {
		w.Fatal(err)
	}
}

func (w *modelWalk) add() {
	for range rapid.IntRange(1, 6).Draw(w.T, "how many") {
		id, fields := w.newID(), w.fields()
		w.m.add(id, printFields(fields))
		w.expect(`"`+id.String()+`"`, append([]string{"XADD", "s", id.String()}, fields...)...)
	}
}

func (w *modelWalk) addAndTrim() {
	trim, by, threshold := w.trimWords(w.m.ids, true)
	id, fields := w.newID(), w.fields()
	w.m.add(id, printFields(fields))
	w.m.trimmed(by, threshold)
	w.expect(`"`+id.String()+`"`, slices.Concat([]string{"XADD", "s"}, trim, []string{id.String()}, fields)...)
}

func (w *modelWalk) trim() {
	trim, by, threshold := w.trimWords(w.m.ids, true)
	w.expect(fmt.Sprintf(":%d", w.m.trimmed(by, threshold)), append([]string{"XTRIM", "s"}, trim...)...)
}

func (w *modelWalk) delete() {
	words, n := []string{"XDEL", "s"}, 0
	for range rapid.IntRange(1, 5).Draw(w.T, "how many") {
		id := w.id("id")
		if len(w.m.ids) > 0 && rapid.Bool().Draw(w.T, "there") {
			id = rapid.SampledFrom(w.m.ids).Draw(w.T, "which")
		}
		words = append(words, id.String())
		if w.m.remove(id, true) {
			n++
		}
	}
	w.expect(fmt.Sprintf(":%d", n), words...)
}

func (w *modelWalk) scan() {
	from, to, count := w.id("from"), w.id("to"), rapid.IntRange(0, 4).Draw(w.T, "count")
	words := []string{from.String(), to.String()}
	if count > 0 {
		words = append(words, "COUNT", fmt.Sprint(count))
	}
	w.expect(w.m.between(from, to, count, false), append([]string{"XRANGE", "s"}, words...)...)
	words[0], words[1] = words[1], words[0]
	w.expect(w.m.between(from, to, count, true), append([]string{"XREVRANGE", "s"}, words...)...)
}

func (w *modelWalk) read() {
	after := w.id("after")
	from, err := after.Succ()
	if err != nil {
		w.Fatal(err)
	}
	want := "*-1"
	if all := w.m.between(from, streamid.Max, 0, false); all != "[]" {
		want = `[["s", ` + all + `]]`
	}
	w.expect(want, "XREAD", "STREAMS", "s", after.String())
	ready, err := w.r.State.Block(statetest.Argv("XREAD", "BLOCK", "0", "STREAMS", "s", after.String())).Ready(pebblekv.Reader{R: w.r.DB}, w.r.NowMS)
	if err != nil || ready != (want != "*-1") {
		w.Fatalf("ready after %v: %v, %v", after, ready, err)
	}
}

func (w *modelWalk) info() {
	if !w.m.exists {
		w.expect("-ERR no such key", "XINFO", "STREAM", "s")
		return
	}
	got := infoFields(w.r.Run(statetest.Argv("XINFO", "STREAM", "s")))
	var first streamid.ID
	if len(w.m.ids) > 0 {
		first = w.m.ids[0]
	}
	for field, want := range map[string]string{
		"length":                  fmt.Sprintf(":%d", len(w.m.ids)),
		"entries-added":           fmt.Sprintf(":%d", w.m.added),
		"last-generated-id":       `"` + w.m.last.String() + `"`,
		"max-deleted-entry-id":    `"` + w.m.maxDeleted.String() + `"`,
		"recorded-first-entry-id": `"` + first.String() + `"`,
	} {
		if got[field] != want {
			w.Fatalf("%s: got %s, want %s", field, got[field], want)
		}
	}
	w.expect(fmt.Sprintf(":%d", len(w.m.ids)), "XLEN", "s")
}

// infoFields returns the printed values of a reply of XINFO STREAM by their fields.
func infoFields(info resp.Value) map[string]string {
	out := make(map[string]string)
	for i := 0; i < len(info.Elems); i += 2 {
		out[string(info.Elems[i].Str)] = resp.Print(info.Elems[i+1], 2)
	}
	return out
}

// removeStream deletes the stream in one of ten calls.
func (w *modelWalk) removeStream() {
	if rapid.IntRange(0, 9).Draw(w.T, "seldom") > 0 {
		return
	}
	n := 0
	if w.m.exists {
		n = 1
	}
	*w.m = entryModel{}
	w.expect(fmt.Sprintf(":%d", n), "DEL", "s")
}

// TestEntriesAgainstRedis runs random commands, trims with "~" included, on one stream here
// and on a live Redis 7.0 or newer. It also compares all that XINFO says of the stream.
func TestEntriesAgainstRedis(t *testing.T) {
	redis := statetest.NewLiveRedis(t)
	rapid.Check(t, func(rt *rapid.T) {
		redis.T = rt
		w := &redisWalk{T: rt, r: statetest.OpenRig(rt), redis: redis}
		defer w.r.Close()
		redis.Do(statetest.Argv("FLUSHALL"))
		w.set("stream-node-max-entries", rapid.SampledFrom([]int{0, 1, 2, 3, 10, 100, 200}).Draw(rt, "chunk size"))
		w.set("stream-node-max-bytes", rapid.SampledFrom([]int{0, 100, 400, 4096}).Draw(rt, "chunk bytes"))
		rt.Repeat(actionsOf(map[string]func(){
			"":                    w.compareInfo,
			"forget":              w.r.State.Reset,
			"add":                 w.addSome,
			"add many":            w.addMany,
			"add and trim":        w.addAndTrim,
			"trim":                w.trim,
			"delete":              w.delete,
			"delete the end":      w.deleteEnd,
			"set the greatest ID": w.setLast,
			"all":                 func() { w.both("XRANGE", "s", "-", "+") },
		}))
	})
}

// redisWalk runs the commands of an entryWalk on a state and on a live Redis.
type redisWalk struct {
	entryWalk
	ids   []streamid.ID // ever added
	r     *statetest.Rig
	redis *statetest.LiveRedis
}

// both runs a command on both, which must answer alike, and returns the reply.
func (w *redisWalk) both(words ...string) resp.Value {
	w.Helper()
	ours, theirs := w.r.Run(statetest.Argv(words...)), w.redis.Do(statetest.Argv(words...))
	if a, b := resp.Print(ours, 2), resp.Print(theirs, 2); a != b {
		w.Fatalf("%q\nhere  %s\nRedis %s", words, a, b)
	}
	return ours
}

// set sets a stream-* parameter of both.
func (w *redisWalk) set(name string, value int) {
	w.r.Run(statetest.Argv("_setting", name, fmt.Sprint(value)))
	w.redis.Do(statetest.Argv("CONFIG", "SET", name, fmt.Sprint(value)))
}

// compareInfo compares the fields of XINFO STREAM that both have.
func (w *redisWalk) compareInfo() {
	w.both("XLEN", "s")
	ours, theirs := w.r.Run(statetest.Argv("XINFO", "STREAM", "s")), w.redis.Do(statetest.Argv("XINFO", "STREAM", "s"))
	if ours.IsErr() && theirs.IsErr() {
		return
	}
	known, compared := infoFields(theirs), 0
	if chunks, _ := strconv.Atoi(strings.TrimPrefix(known["radix-tree-keys"], ":")); chunks > 256 { // the nodes are estimated from a sample
		delete(known, "radix-tree-nodes")
	}
	for field, got := range infoFields(ours) {
		want, ok := known[field]
		if !ok {
			continue
		}
		compared++
		if got != want {
			w.Fatalf("%s: here %s, Redis %s", field, got, want)
		}
	}
	if compared < 9 {
		w.Fatalf("only %d fields were compared", compared)
	}
}

// add adds one entry, with options before its ID.
func (w *redisWalk) add(options ...string) {
	id, fields := w.newID(), w.fields()
	w.ids = append(w.ids, id)
	w.both(slices.Concat([]string{"XADD", "s"}, options, []string{id.String()}, fields)...)
}

func (w *redisWalk) addSome() {
	for range rapid.IntRange(1, 8).Draw(w.T, "how many") {
		w.add()
	}
}

// addMany adds entries with equal fields, at most 1 ms apart.
func (w *redisWalk) addMany() {
	fields := w.fields()[:2]
	for range rapid.IntRange(20, 60).Draw(w.T, "how many") {
		w.top++
		w.ids = append(w.ids, streamid.ID{MS: w.top})
		w.both("XADD", "s", fmt.Sprint(w.top), fields[0], fields[1])
	}
}

func (w *redisWalk) addAndTrim() {
	trim, _, _ := w.trimWords(w.ids, false)
	w.add(trim...)
}

func (w *redisWalk) trim() {
	trim, _, _ := w.trimWords(w.ids, false)
	w.both(append([]string{"XTRIM", "s"}, trim...)...)
}

func (w *redisWalk) delete() {
	w.deleted = true
	words := []string{"XDEL", "s"}
	for range rapid.IntRange(1, 10).Draw(w.T, "how many") {
		id := w.id("id")
		if len(w.ids) > 0 && rapid.IntRange(0, 4).Draw(w.T, "there") > 0 {
			id = rapid.SampledFrom(w.ids).Draw(w.T, "which")
		}
		words = append(words, id.String())
	}
	w.both(words...)
}

func (w *redisWalk) deleteEnd() {
	w.deleted = true
	for range rapid.IntRange(1, 5).Draw(w.T, "how many") {
		v := w.both("XREVRANGE", "s", "+", "-", "COUNT", "1")
		if len(v.Elems) == 1 {
			w.both("XDEL", "s", string(v.Elems[0].Elems[0].Str))
		}
	}
}

func (w *redisWalk) setLast() {
	w.top += rapid.Uint64Range(0, math.MaxUint16).Draw(w.T, "step")
	w.both("XSETID", "s", fmt.Sprint(w.top)+"-9")
}
