package state_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/database"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// inDatabase returns a command as the router sends it for a client in db.
func inDatabase(db database.Number, line string) (argv [][]byte, writes bool) {
	argv = statetest.Argv(strings.Fields(line)...)
	c, _ := state.Lookup(argv)
	return db.Wrap(db.Qualify(&c.Command, argv)), c.Is(command.Write)
}

func doIn(r *statetest.Rig, db database.Number, line string) resp.Value {
	r.T.Helper()
	argv, writes := inDatabase(db, line)
	return r.Call(writes, argv)
}

// wantIn runs lines of the form "command => reply" in a database.
func wantIn(r *statetest.Rig, db database.Number, lines ...string) {
	r.T.Helper()
	for _, line := range lines {
		cmd, want, checked := strings.Cut(line, " => ")
		if v := doIn(r, db, cmd); checked && resp.Print(v, 2) != want || !checked && v.IsErr() {
			r.T.Fatalf("database %d: %s: got %s", db, line, resp.Print(v, 2))
		}
	}
}

func fillDatabase(r *statetest.Rig, db database.Number, keys int) {
	r.T.Helper()
	for from := 0; from < keys; from += 1000 {
		line := []byte("MSET")
		for i := from; i < min(from+1000, keys); i++ {
			line = fmt.Appendf(line, " k%d v", i)
		}
		wantIn(r, db, string(line))
	}
}

// flushDatabase returns the number of steps.
func flushDatabase(r *statetest.Rig, db database.Number) (steps int) {
	r.T.Helper()
	for cursor := int64(0); steps == 0 || cursor != 0; steps++ {
		v := doIn(r, db, fmt.Sprint("_FLUSHDB ", cursor))
		if cursor = v.Int; v.IsErr() {
			r.T.Fatal(string(v.Str))
		}
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		r.T.Fatal(err)
	}
	return steps
}

func TestDatabaseCounts(t *testing.T) {
	r := statetest.NewRig(t)
	wantIn(r, 0, "SET a v PX 100", "SET x{millrace-db-2} v")
	wantIn(r, 2, "SET a v PX 100", "SET b v PX 900", "HSET c f v", "RENAME b d", "COPY d e DB 2", "PERSIST e", "_DBSIZE => :4")
	wantIn(r, 0, "_DBSIZE => :2", "_KEYSPACE => [:2, :1, :0, :0, :4, :2]", "SET {millrace-db-1}k v")
	wantIn(r, 1, `GET k => "v"`, "_DBSIZE => :1")
	r.State.Reset()
	r.NowMS += 200
	wantIn(r, 0, "_EXPIRE => :2", "_KEYSPACE => [:1, :0, :1, :0, :3, :1]", "_FLUSH", "_KEYSPACE => [:0, :0]")
}

// A name with a prefix is one of database 0 below level 3, and leaves the record of its section as it was.
func TestDatabaseNamesBelowLevel3(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	wantIn(r, 0, "SET {millrace-db-1}k v", "_KEYSPACE => [:1, :0]", `SCAN 0 => ["0", ["{millrace-db-1}k"]]`)
	r.State.SetLevel(3)
	wantIn(r, 0, "DEL {millrace-db-1}k => :1", "_KEYSPACE => [:0, :0]")
}

// The only key of database 0 is found among many of another database, also in the same slot, and the reverse.
func TestDatabaseListings(t *testing.T) {
	r := statetest.NewRig(t)
	fillDatabase(r, 1, 12_000)
	wantIn(r, 0, "SET last v", `_KEYS * 1 => ["last"]`)
	for random := range uint64(20) {
		wantIn(r, 0, fmt.Sprint("_RANDOMKEY ", random*0x9e3779b97f4a7c15, ` => "last"`))
	}
	wantIn(r, 0, "DEL last", "SET x{millrace-db-1} v")
	wantIn(r, 1, `_KEYS ?1199? 10 => -ERR KEYS looks at every name, and a shard has 12000 of them, more than 10. Use SCAN`, `_KEYS k11999 20000 => ["k11999"]`)
	wantIn(r, 2, `SCAN 0 => ["0", []]`, "_RANDOMKEY 7 => $-1", "SET {millrace-db-2}k v", `_RANDOMKEY 7 => "{millrace-db-2}k"`)
	for db, want := range map[database.Number]int{0: 1, 1: 12_000, 2: 1} {
		seen, steps := make(map[string]bool), 0
		for cursor := ""; cursor != "0"; steps++ {
			v := doIn(r, db, "SCAN 0"+cursor+" COUNT 5000")
			for _, name := range v.Elems[1].Elems {
				seen[string(name.Str)] = true
			}
			cursor = string(v.Elems[0].Str)
		}
		if len(seen) != want || steps > 3 || db == 1 && !seen["k0"] {
			t.Errorf("SCAN of database %d finds %d keys in %d steps, want %d", db, len(seen), steps, want)
		}
	}
}

func TestFlushDatabase(t *testing.T) {
	r := statetest.NewRig(t)
	for db := range database.Number(3) {
		fillDatabase(r, db, 2500)
		wantIn(r, db, "XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "PEXPIRE s 500")
	}
	wantIn(r, 0, "SET x{millrace-db-1} v")
	if steps := flushDatabase(r, 1); steps != 3 {
		t.Errorf("2,501 keys take %d steps", steps)
	}
	wantIn(r, 0, "_KEYSPACE => [:2502, :1, :0, :0, :2501, :1]")
	flushDatabase(r, 0)
	wantIn(r, 0, "_KEYSPACE => [:0, :0, :0, :0, :2501, :1]", "_MIRROR m following {millrace-db-2}s host:1 c")
	wantIn(r, 2, "XLEN s => :1", `XADD s * f v => -MIRRORED "s" is written by mirror "m"; promote it first`)
	for cursor := resp.Int(0); !cursor.IsErr(); {
		if cursor = doIn(r, 2, fmt.Sprint("_FLUSHDB ", cursor.Int)); !cursor.IsErr() && cursor.Int == 0 {
			t.Fatal("FLUSHDB has removed the stream of a mirror")
		}
	}

	fillDatabase(r, 2, 2500)
	before := r.Records()
	if v := doIn(r, 2, "_FLUSHATONCE"); !v.IsErr() || r.Records() != before {
		t.Errorf("_FLUSHATONCE of a database with a mirror answers %q, or has changed it", v.Str)
	}

	r = statetest.NewRig(t)
	if fillDatabase(r, 0, 2500); flushDatabase(r, 0) != 1 {
		t.Error("a shard without a numbered database needs several steps")
	}
	wantIn(r, 0, "_DBSIZE => :0")
}

func TestDatabaseDeadLetters(t *testing.T) {
	r := statetest.NewRig(t)
	wantIn(r, 4, "XADD jobs 1-1 f v", "XGROUP CREATE jobs g 0", "XGROUP CFGSET jobs g MAX-DELIVERIES 1 DEAD-LETTER dead",
		`XREADGROUP GROUP g c STREAMS jobs > => [["jobs", [["1-1", ["f", "v"]]]]]`, "XNACK jobs g FATAL IDS 1 1-1")
	r.NowMS++
	wantIn(r, 0, "_DUE")
	letters := doIn(r, 4, "XRANGE dead - +")
	for text, want := range map[string]string{
		resp.Print(letters, 2):                                `"_dead-stream", "jobs"`,
		resp.Print(doIn(r, 4, "XINFO GROUPS jobs POLICY"), 2): `"dead-letter", "dead"`,
	} {
		if !strings.Contains(text, want) {
			t.Fatalf("%s lacks %s", text, want)
		}
	}
	wantIn(r, 4, "XREPLAY dead jobs IDS 1 "+string(letters.Elems[0].Elems[0].Str)+" => [:1]")
}

// A FLUSHDB in a transaction deletes the elements of small values one by one, however many the values are, because
// thousands of range tombstones would slow every later read.
func TestFlushAtOnce(t *testing.T) {
	r := statetest.NewLargeRig(t)
	fillDatabase(r, 1, 11_000)
	var pushes [][][]byte
	for i := range 3000 {
		argv, _ := inDatabase(1, fmt.Sprint("RPUSH l", i, " a b c d"))
		pushes = append(pushes, argv)
	}
	r.Apply(pushes...)
	r.Commit(func(b kv.Batch) error {
		flush, _ := inDatabase(1, "_FLUSHATONCE")
		_, _, err := r.State.Apply(b, r.NowMS, [][][]byte{flush})
		if ranges := r.State.LastCall().Store.Removed; len(ranges) > 0 {
			t.Errorf("it leaves %d range tombstones", len(ranges))
		}
		return err
	})
	wantIn(r, 1, "_DBSIZE => :0")
	r.Check(t)
}

func TestFlushAtOnceAtItsBound(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs 250,000 keys")
	}
	const refused = "_FLUSHATONCE => -EXECABORT Transaction discarded because its FLUSHDB may remove at most 250000 keys, " +
		"or fewer if they have long names or many elements; send FLUSHDB without MULTI"
	r := statetest.NewLargeRig(t)
	fillDatabase(r, 1, 250_000)
	wantIn(r, 1, "SET more v", refused, "_DBSIZE => :250001", "DEL more", "_FLUSHATONCE => +OK", "_DBSIZE => :0")
	for i := range 2500 { // their tombstones take more than the budget of memory
		wantIn(r, 2, fmt.Sprint("SET ", i, strings.Repeat("k", 60_000), " v"))
	}
	wantIn(r, 2, refused, "_DBSIZE => :2500")
	r.Check(t)
}
