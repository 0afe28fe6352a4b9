package statetest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
)

// Rig is the state of one shard on a Pebble in memory. Each command is a batch of its own.
type Rig struct {
	T     Failer
	DB    *pebble.DB
	State *state.State
	NowMS int64 // the time of the next command; only the test changes it
}

// Failer has the methods of *testing.T, *testing.B, *testing.F and *rapid.T that a rig uses.
type Failer interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// NewRig returns a rig that is closed when the test ends.
func NewRig(t testing.TB) *Rig {
	t.Helper()
	r := OpenRig(t)
	t.Cleanup(r.Close)
	return r
}

// OpenRig returns a rig that the caller closes.
func OpenRig(t Failer) *Rig {
	t.Helper()
	return openRig(t, &pebble.Options{CacheSize: 64 << 20}) // the memtables would fill the default cache
}

// NewLargeRig is NewRig with the memtables and the cache of a server, for a test with millions of records.
func NewLargeRig(t testing.TB) *Rig {
	t.Helper()
	r := openRig(t, &pebble.Options{MemTableSize: 32 << 20, CacheSize: 256 << 20})
	t.Cleanup(r.Close)
	return r
}

func openRig(t Failer, o *pebble.Options) *Rig {
	t.Helper()
	o.FS, o.Logger = vfs.NewMem(), Quiet{}
	db, err := pebble.Open("", o)
	if err != nil {
		t.Fatal(err)
	}
	return &Rig{T: t, DB: db, State: state.New(0, kv.Slots-1), NowMS: 1_000_000}
}

// Close closes the database of a rig from OpenRig.
func (r *Rig) Close() {
	if err := r.DB.Close(); err != nil {
		r.T.Fatal(err)
	}
}

// Quiet is a pebble.Logger that logs only fatal errors.
type Quiet struct{}

func (Quiet) Infof(string, ...any)        {}
func (Quiet) Errorf(string, ...any)       {}
func (Quiet) Fatalf(f string, arg ...any) { pebble.DefaultLogger.Fatalf(f, arg...) }

// Do runs a command, given as words without blanks.
func (r *Rig) Do(line string) resp.Value {
	r.T.Helper()
	return r.Run(Argv(strings.Fields(line)...))
}

// Show runs a command and prints its reply as RESP2.
func (r *Rig) Show(line string) string {
	r.T.Helper()
	return resp.Print(r.Do(line), 2)
}

// Run returns the reply that a client would see. It refuses wrong words, runs a reading
// command on the database, and applies a writing command as a record of its own.
func (r *Rig) Run(argv [][]byte) resp.Value {
	r.T.Helper()
	if inner, _, ok := partition.Unwrap(argv); ok {
		c, _ := state.Lookup(inner)
		return r.Call(c.Is(command.Write), argv)
	}
	c, refusal := state.Lookup(argv)
	if refusal != nil {
		return *refusal
	}
	if c == nil {
		r.T.Fatalf("%q is not in the table", argv[0])
	}
	if c.Check != nil {
		if refusal := c.Check(argv); refusal != nil {
			return *refusal
		}
	}
	if c.Is(command.Write) {
		return Opened(r.Apply(c.Resolved(argv))[0])
	}
	return r.Call(false, argv)
}

// Call applies or reads a command as it is. A refusal of the call is its reply.
func (r *Rig) Call(write bool, argv [][]byte) resp.Value {
	r.T.Helper()
	if write {
		return Opened(r.Apply(argv)[0])
	}
	replies, refusal, err := r.State.Read(r.Reader(), r.NowMS, [][][]byte{argv})
	switch {
	case err != nil:
		r.T.Fatalf("%s: %v", argv, err)
	case refusal != nil:
		return *refusal
	}
	return Opened(replies[0])
}

// Opened returns v with elements in place of those that are encoded already.
func Opened(v resp.Value) resp.Value {
	if v.Kind == resp.KindEncoded {
		v, _, _ = resp.ParseValue(resp.Encode(v, 2))
		return v
	}
	v.Elems = slices.Clone(v.Elems)
	for i := range v.Elems {
		v.Elems[i] = Opened(v.Elems[i])
	}
	return v
}

// Read runs the reading commands of one call on one view. It expects no refusal.
func (r *Rig) Read(cmds ...[][]byte) []resp.Value {
	r.T.Helper()
	replies, refusal, err := r.State.Read(pebblekv.Reader{R: r.DB}, r.NowMS, cmds)
	if err != nil || refusal != nil {
		r.T.Fatalf("%s: refusal %v, error %v", cmds, refusal, err)
	}
	return replies
}

// Apply commits commands as one record.
func (r *Rig) Apply(cmds ...[][]byte) []resp.Value {
	r.T.Helper()
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	kv := checkedBatch{pebblekv.NewBatch(b)}
	replies, refusal, err := r.State.Apply(kv, r.NowMS, cmds)
	if err == nil {
		err = r.State.Flush(kv)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	if err != nil {
		r.T.Fatalf("%s: %v", cmds, err)
	}
	r.Committed()
	if refusal != nil {
		return slices.Repeat([]resp.Value{*refusal}, len(cmds))
	}
	return replies
}

// Committed tells the state that its batch is committed, and checks that no change has stayed in its memory.
func (r *Rig) Committed() {
	r.T.Helper()
	if _, timed := r.T.(*testing.B); !timed {
		if err := Unwritten(r.State, r.Reader()); err != nil {
			r.T.Fatal(err)
		}
	}
	r.State.Committed()
}

// putString makes name a string, so that the commands of other types refuse it.
func (r *Rig) putString(name string) {
	r.T.Helper()
	if v := r.Apply(Argv("SET", name, "x"))[0]; v.IsErr() {
		r.T.Fatalf("SET %s: %v", name, v)
	}
}

// Argv returns its arguments as a command.
func Argv(words ...string) [][]byte {
	argv := make([][]byte, len(words))
	for i, w := range words {
		argv[i] = []byte(w)
	}
	return argv
}

// Reader reads the committed records.
func (r *Rig) Reader() kv.Reader { return pebblekv.Reader{R: r.DB} }

// SameRecords fails the test unless two rigs have stored the same keys and values.
func SameRecords(t Failer, first, second *Rig) {
	t.Helper()
	a, errA := first.DB.NewIter(nil)
	b, errB := second.DB.NewIter(nil)
	if errA != nil || errB != nil {
		t.Fatal(errA, errB)
	}
	defer a.Close()
	defer b.Close()
	okA, okB := a.First(), b.First()
	for ; okA && okB; okA, okB = a.Next(), b.Next() {
		if !bytes.Equal(a.Key(), b.Key()) || !bytes.Equal(a.Value(), b.Value()) {
			t.Fatalf("states differ:\n%s = %x\n%s = %x", state.PrintKey(a.Key()), a.Value(), state.PrintKey(b.Key()), b.Value())
		}
	}
	if okA || okB {
		t.Fatal("one state holds more keys than the other")
	}
}

// Records returns all committed records as text, one a line.
func (r *Rig) Records() string {
	it, err := r.DB.NewIter(nil)
	if err != nil {
		r.T.Fatal(err)
	}
	defer it.Close()
	var b strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintln(&b, state.PrintRecord(it.Key(), it.Value()))
	}
	return b.String()
}

// Touched returns the touched names in one line, with a star for all names.
func (r *Rig) Touched() string {
	var out []string
	names, all := r.State.Touched()
	if all {
		out = append(out, "*")
	}
	for _, name := range names {
		out = append(out, string(name))
	}
	return strings.Join(out, " ")
}

// Commands returns lines as the commands of an EXEC.
func Commands(lines ...string) (cmds [][][]byte) {
	for _, l := range lines {
		cmds = append(cmds, Argv(strings.Fields(l)...))
	}
	return cmds
}

// Check fails the test if the stored records disagree.
func (r *Rig) Check(t *testing.T) {
	t.Helper()
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Fatal(err)
	}
}

// FromSnapshot returns a new rig with the records of r.
func (r *Rig) FromSnapshot(t *testing.T) *Rig {
	fresh := NewRig(t)
	fresh.NowMS = r.NowMS
	it, err := r.DB.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if err := fresh.DB.Set(it.Key(), it.Value(), nil); err != nil {
			t.Fatal(err)
		}
	}
	return fresh
}

// WantShown fails the test unless the printed reply to a command contains text.
func (r *Rig) WantShown(line, text string) {
	r.T.Helper()
	if got := r.Show(line); !strings.Contains(got, text) {
		r.T.Fatalf("%.200s: %s, want %s", line, got, text)
	}
}

// Commit runs f on a batch of its own.
func (r *Rig) Commit(f func(b kv.Batch) error) {
	r.T.Helper()
	b := r.DB.NewIndexedBatch()
	defer b.Close()
	batch := checkedBatch{pebblekv.NewBatch(b)}
	err := f(batch)
	if err == nil {
		err = r.State.Flush(batch)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	if err != nil {
		r.T.Fatal(err)
	}
	r.Committed()
}
