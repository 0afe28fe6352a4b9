package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// coldTwins gives the same commands to a shard with tiered streams and to a shard with ordinary ones. The tiered shard has a second
// replica, which applies many records in one batch and restarts at random.
type coldTwins struct {
	*testing.T
	rnd *rand.Rand

	plain   *statetest.Rig // nil once the test has given up the comparison
	tiered  *coldRig
	replica *statetest.Rig
	log     []twinRecord // that the replica has yet to apply

	firstSlot, lastSlot uint16 // of the tiered shard

	uploads []*coldUpload   // begun, and perhaps written
	garbage map[string]bool // the objects that were ever on the garbage list
	trace   []string
}

// twinRecord is a record of the tiered shard.
type twinRecord struct {
	nowMS int64
	calls [][][][]byte
}

// twinSlot is the slot of all streams of the twins.
var twinSlot = kv.Slot([]byte("s"))

func newColdTwins(t *testing.T, seed uint64) *coldTwins {
	t.Helper()
	w := &coldTwins{T: t, rnd: rand.New(rand.NewPCG(seed, 1)), lastSlot: kv.Slots - 1, garbage: make(map[string]bool)}
	w.plain, w.tiered, w.replica = statetest.NewRig(t), newColdRig(statetest.NewRig(t)), statetest.NewRig(t)
	w.tiered.blockEntries = 1 + w.rnd.IntN(8)
	w.tiered.also = func(cmds ...[][]byte) { w.log = append(w.log, twinRecord{w.tiered.NowMS, [][][][]byte{cmds}}) }
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the last steps:\n%s", strings.Join(w.trace[max(0, len(w.trace)-*coldTrace):], "\n"))
		}
	})
	return w
}

func (w *coldTwins) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%d %.400s", w.tiered.NowMS, fmt.Sprintf(format, args...)))
}

// pass lets time pass.
func (w *coldTwins) pass(ms int64) {
	if w.tiered.NowMS += ms; w.plain != nil {
		w.plain.NowMS += ms
	}
}

// bucketless has the commands that work without the bucket.
var bucketless = []string{"XADD", "XACK", "XLEN", "XPENDING", "DEL", "XCFGSET", "RENAME", "PEXPIRE", "MEMORY", "XSETID", "_FLUSH", "RESTORE"}

// one runs a command on the tiered shard alone.
func (w *coldTwins) one(line string) resp.Value {
	w.Helper()
	w.note("%s", line)
	words, fetches := strings.Fields(line), w.tiered.fetches
	v := w.tiered.run(statetest.Argv(words...))
	w.trace[len(w.trace)-1] += fmt.Sprintf(" => %.300s (%d fetches)", resp.Print(v, 2), w.tiered.fetches-fetches)
	if w.tiered.fetches != fetches && (slices.Contains(bucketless, words[0]) || slices.Contains(words, "~")) {
		w.Fatalf("%s has needed the bucket", line)
	}
	return v
}

// both runs a command on both shards, and compares the replies.
func (w *coldTwins) both(format string, args ...any) resp.Value {
	w.Helper()
	line := fmt.Sprintf(format, args...)
	v := w.one(line)
	if w.plain != nil {
		w.same(line, v, w.plain.Do(line))
	}
	return v
}

// same compares two replies, except for the fields of XINFO that describe the storage, and those in ignored.
func (w *coldTwins) same(what string, tiered, plain resp.Value, ignored ...string) {
	w.Helper()
	ignored = append(ignored, "radix-tree-keys", "radix-tree-nodes")
	if a, b := resp.Print(blanked(tiered, ignored), 2), resp.Print(blanked(plain, ignored), 2); a != b {
		w.Fatalf("%s\n  tiered: %s\nordinary: %s", what, a, b)
	}
}

// blanked returns v with null for the values of some fields.
func blanked(v resp.Value, fields []string) resp.Value {
	v.Elems = slices.Clone(v.Elems)
	for i := range v.Elems {
		if v.Elems[i] = blanked(v.Elems[i], fields); i%2 == 1 && slices.Contains(fields, string(v.Elems[i-1].Str)) {
			v.Elems[i] = resp.Null()
		}
	}
	return v
}

// applyRecords applies records in one batch. It returns the replies of each call as an array.
func applyRecords(r *statetest.Rig, records ...twinRecord) (replies []resp.Value) {
	r.T.Helper()
	must := func(err error) {
		if err != nil {
			r.T.Fatal(err)
		}
	}
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	batch := pebblekv.NewBatch(b)
	for _, record := range records {
		r.State.BeginRecord()
		for _, call := range record.calls {
			some, refusal, err := r.State.Apply(batch, record.nowMS, call)
			if must(err); refusal != nil {
				some = []resp.Value{*refusal}
			}
			replies = append(replies, statetest.Opened(resp.Array(some...)))
		}
		must(r.State.EndRecord(batch))
	}
	must(r.State.Flush(batch))
	must(b.Commit(pebble.NoSync))
	r.Committed()
	return replies
}

// record applies calls as one record on both shards. Only the last call may need the bucket. The commands of an EXEC are joined by "; ".
func (w *coldTwins) record(lines ...string) {
	w.Helper()
	w.note("record %q", lines)
	record := twinRecord{nowMS: w.tiered.NowMS}
	for _, line := range lines {
		var call [][][]byte
		for cmd := range strings.SplitSeq(line, "; ") {
			argv := statetest.Argv(strings.Fields(cmd)...)
			c, _ := state.Lookup(argv)
			call = append(call, c.Resolved(argv))
		}
		record.calls = append(record.calls, call)
	}
	w.log = append(w.log, record)
	got := applyRecords(w.tiered.Rig, record)
	if last := len(lines) - 1; w.tiered.State.Missed() != nil {
		got[last] = statetest.Opened(resp.Array(w.tiered.applyCold(record.calls[last]...)...))
	}
	if w.plain != nil {
		w.same(fmt.Sprint(lines), resp.Array(got...), resp.Array(applyRecords(w.plain, record)...), "lag")
	}
}

// catchUp lets the replica apply the log, and compares all records of both replicas.
func (w *coldTwins) catchUp() {
	w.Helper()
	for len(w.log) > 0 {
		if w.rnd.IntN(2) == 0 {
			w.replica.State = state.New(w.firstSlot, w.lastSlot)
		}
		n := 1 + w.rnd.IntN(min(len(w.log), 20))
		applyRecords(w.replica, w.log[:n]...)
		w.log = w.log[n:]
	}
	a, b := w.stored(w.tiered.Rig), w.stored(w.replica)
	for i := range max(len(a), len(b)) {
		if x, y := a[min(i, len(a)-1)], b[min(i, len(b)-1)]; x != y {
			w.Fatalf("the replicas differ:\n%s\n%s", state.PrintRecord([]byte(x[0]), []byte(x[1])), state.PrintRecord([]byte(y[0]), []byte(y[1])))
		}
	}
	statetest.Shard{Rig: w.tiered.Rig, First: w.firstSlot, Last: w.lastSlot}.Check()
}

// stored returns all keys of r with their values.
func (w *coldTwins) stored(r *statetest.Rig) (records [][2]string) {
	it, err := r.Reader().Iter(kv.SlotBounds(0, kv.Slots-1))
	if err != nil {
		w.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		records = append(records, [2]string{string(it.Key()), string(it.Value())})
	}
	return records
}

// split splits the tiered shard, and goes on with the child that has the streams.
func (w *coldTwins) split() {
	at := w.firstSlot + uint16(w.rnd.IntN(int(w.lastSlot-w.firstSlot)+1))
	if at -= at % kv.SectionSlots; !w.tiered.State.MaySplit(at) {
		return
	}
	w.note("split at %d", at)
	w.catchUp()
	var child statetest.Shard
	for _, r := range []*statetest.Rig{w.tiered.Rig, w.replica} {
		left, right := statetest.Shard{Rig: r, First: w.firstSlot, Last: w.lastSlot}.Split(at)
		left.Check()
		right.Check()
		if child = left; twinSlot >= at {
			child = right
		}
		r.State = child.State
	}
	w.firstSlot, w.lastSlot = child.First, child.Last
}

// loadAll loads all blocks, after which the tiered shard must answer exactly like the other.
func (w *coldTwins) loadAll() {
	w.note("load all")
	for _, s := range w.tiered.segments() {
		w.tiered.load(s.Refs())
	}
}

// loadWishes loads the blocks that commands have wished, and reports whether there were any.
func (w *coldTwins) loadWishes() bool {
	wishes := slices.DeleteFunc(w.tiered.State.Wishes(), func(ref cold.Ref) bool { return w.tiered.objects[ref.Object] == nil })
	w.tiered.load(wishes)
	return len(wishes) > 0
}

// evict lets the time of all loaded blocks pass.
func (w *coldTwins) evict() {
	w.pass(60_000)
	w.note("evict")
	w.tiered.write(cold.SweepCommand())
}

// due does the work that is due. A duty that lacks a block would do its work later than on the other shard.
func (w *coldTwins) due() {
	w.Helper()
	if w.plain != nil {
		settle(w.plain, 0)
	}
	for range 1000 {
		argv, _, err := w.tiered.State.Due(w.tiered.Reader(), w.tiered.NowMS)
		if err != nil {
			w.Fatal(err)
		}
		if argv == nil {
			return
		}
		w.note("%s", argv)
		if v := w.tiered.write(argv)[0]; v.IsErr() {
			w.Fatalf("%s: %s", argv, v.Str)
		}
	}
	w.Fatal("something is due again and again")
}

// upload makes one step of an upload. Several are under way, as those of deposed leaders are.
func (w *coldTwins) upload(name string) {
	w.Helper()
	if len(w.uploads) == 0 || w.rnd.IntN(8) == 0 {
		if u := w.tiered.begin(name, int64(w.rnd.IntN(2))*30_000); u != nil {
			w.note("begin %s %s %+v", name, u.object, *u.Upload)
			w.uploads = append(w.uploads, u)
		}
		return
	}
	i := w.rnd.IntN(len(w.uploads))
	u := w.uploads[i]
	w.note("next step of %s, which has %d rows", u.object, len(u.rows))
	if u.rows == nil {
		if !w.tiered.put(u) {
			w.uploads = slices.Delete(w.uploads, i, i+1)
			return
		}
		if u.rows != nil {
			return
		}
	}
	if !u.Rewrite && len(u.rows) > 1 && w.rnd.IntN(3) == 0 { // a full segment ends anywhere, also within a hot block
		u.rows = u.rows[:1+w.rnd.IntN(len(u.rows))]
	}
	w.note("committed: %t", w.tiered.commit(u))
	w.uploads = slices.Delete(w.uploads, i, i+1)
}

// collect deletes garbage, after it has checked that no object of a manifest was ever on the list.
func (w *coldTwins) collect() {
	w.Helper()
	w.note("collect")
	for cursor := []byte(nil); ; {
		page, err := cold.ParseGarbage(w.tiered.readCold(cold.GarbageCommand(0, cursor))[0])
		if err != nil {
			w.Fatal(err)
		}
		for _, g := range page.Objects {
			w.garbage[g.Object] = true
		}
		if cursor = page.Next; len(cursor) == 0 {
			break
		}
	}
	listed := make(map[string]bool)
	for _, s := range w.tiered.segments() {
		if listed[s.Object] = true; w.garbage[s.Object] {
			w.Fatalf("%s is in a manifest, and was on the garbage list", s.Object)
		}
	}
	for object := range w.tiered.objects {
		if !listed[object] && !w.garbage[object] {
			w.Fatalf("%s is neither in a manifest nor on the garbage list", object)
		}
	}
	w.tiered.collect(0)
}
