package streams_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/command"
	"millrace/internal/format/partition"
	"millrace/internal/state"
	"millrace/internal/state/streams"
	"millrace/kv"
	"millrace/kv/pebblekv"
	"millrace/resp"
)

// rig is the state of one shard on a Pebble in memory. Each command is a batch of its own.
type rig struct {
	t     failer
	db    *pebble.DB
	state *state.State
	nowMS int64
}

// failer has the methods of *testing.T, *testing.B, *testing.F and *rapid.T that a rig uses.
type failer interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

// newRig returns a rig that is closed when the test ends.
func newRig(t testing.TB) *rig {
	t.Helper()
	r := openRig(t)
	t.Cleanup(r.close)
	return r
}

// openRig returns a rig that the caller closes.
func openRig(t failer) *rig {
	t.Helper()
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), Logger: quiet{}})
	if err != nil {
		t.Fatal(err)
	}
	return &rig{t: t, db: db, state: state.New(0, kv.Slots-1), nowMS: 1_000_000}
}

func (r *rig) close() {
	if err := r.db.Close(); err != nil {
		r.t.Fatal(err)
	}
}

// quiet is a pebble.Logger that logs only fatal errors.
type quiet struct{}

func (quiet) Infof(string, ...any)        {}
func (quiet) Errorf(string, ...any)       {}
func (quiet) Fatalf(f string, arg ...any) { pebble.DefaultLogger.Fatalf(f, arg...) }

// do runs a command, given as words without blanks.
func (r *rig) do(line string) resp.Value {
	r.t.Helper()
	return r.run(argvOf(strings.Fields(line)...))
}

// show runs a command and prints its reply as RESP2.
func (r *rig) show(line string) string {
	r.t.Helper()
	return resp.Print(r.do(line), 2)
}

// run returns the reply that a client would see. It refuses wrong words, runs a reading
// command on the database, and applies a writing command as a record of its own.
func (r *rig) run(argv [][]byte) resp.Value {
	r.t.Helper()
	if inner, _, ok := partition.Unwrap(argv); ok {
		c, _ := state.Lookup(inner)
		return r.call(c.Is(command.Write), argv)
	}
	c, refusal := state.Lookup(argv)
	if refusal != nil {
		return *refusal
	}
	if c == nil {
		r.t.Fatalf("%q is not in the table", argv[0])
	}
	if c.Check != nil {
		if refusal := c.Check(argv); refusal != nil {
			return *refusal
		}
	}
	if c.Is(command.Write) {
		return opened(r.apply(c.Resolved(argv))[0])
	}
	return r.call(false, argv)
}

// call applies or reads a command as it is. A refusal of the call is its reply.
func (r *rig) call(write bool, argv [][]byte) resp.Value {
	r.t.Helper()
	if write {
		return opened(r.apply(argv)[0])
	}
	replies, refusal, err := r.state.Read(r.reader(), r.nowMS, [][][]byte{argv})
	switch {
	case err != nil:
		r.t.Fatalf("%s: %v", argv, err)
	case refusal != nil:
		return *refusal
	}
	return opened(replies[0])
}

// opened returns v with elements in place of those that are encoded already.
func opened(v resp.Value) resp.Value {
	if v.Kind == resp.KindEncoded {
		v, _, _ = resp.ParseValue(resp.Encode(v, 2))
		return v
	}
	v.Elems = slices.Clone(v.Elems)
	for i := range v.Elems {
		v.Elems[i] = opened(v.Elems[i])
	}
	return v
}

// read runs the reading commands of one call on one view. It expects no refusal.
func (r *rig) read(cmds ...[][]byte) []resp.Value {
	r.t.Helper()
	replies, refusal, err := r.state.Read(pebblekv.Reader{R: r.db}, r.nowMS, cmds)
	if err != nil || refusal != nil {
		r.t.Fatalf("%s: refusal %v, error %v", cmds, refusal, err)
	}
	return replies
}

// apply commits commands as one record.
func (r *rig) apply(cmds ...[][]byte) []resp.Value {
	r.t.Helper()
	b := r.db.NewIndexedBatch()
	defer b.Close()
	kv := pebblekv.NewBatch(b)
	replies, refusal, err := r.state.Apply(kv, r.nowMS, cmds)
	if err == nil {
		err = r.state.Flush(kv)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	if err != nil {
		r.t.Fatalf("%s: %v", cmds, err)
	}
	r.committed()
	if refusal != nil {
		return slices.Repeat([]resp.Value{*refusal}, len(cmds))
	}
	return replies
}

// committed tells the state that its batch is committed, and checks that no change has stayed in its memory.
func (r *rig) committed() {
	r.t.Helper()
	if _, timed := r.t.(*testing.B); !timed {
		if err := streams.Unwritten(state.LastCall(r.state), r.reader()); err != nil {
			r.t.Fatal(err)
		}
	}
	r.state.Committed()
}

// putString makes name a string, so that it is not a stream.
func (r *rig) putString(name string) {
	r.t.Helper()
	if v := r.apply(argvOf("SET", name, "x"))[0]; v.IsErr() {
		r.t.Fatalf("SET %s: %v", name, v)
	}
}

func argvOf(words ...string) [][]byte {
	argv := make([][]byte, len(words))
	for i, w := range words {
		argv[i] = []byte(w)
	}
	return argv
}

// reader reads the committed records.
func (r *rig) reader() kv.Reader { return pebblekv.Reader{R: r.db} }
