package streams_test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/command"
	"millrace/internal/format/database"
	"millrace/internal/state"
	"millrace/kv"
	"millrace/resp"
)

// inDatabase returns a command as the router sends it for a client in db.
func inDatabase(db database.Number, line string) (argv [][]byte, writes bool) {
	argv = argvOf(strings.Fields(line)...)
	c, _ := state.Lookup(argv)
	return db.Wrap(db.Qualify(&c.Command, argv)), c.Is(command.Write)
}

func (r *rig) doIn(db database.Number, line string) resp.Value {
	r.t.Helper()
	argv, writes := inDatabase(db, line)
	return r.call(writes, argv)
}

// wantIn runs lines of the form "command => reply" in a database.
func (r *rig) wantIn(db database.Number, lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		cmd, want, checked := strings.Cut(line, " => ")
		if v := r.doIn(db, cmd); checked && resp.Print(v, 2) != want || !checked && v.IsErr() {
			r.t.Fatalf("database %d: %s: got %s", db, line, resp.Print(v, 2))
		}
	}
}

func (r *rig) fillDatabase(db database.Number, keys int) {
	r.t.Helper()
	for from := 0; from < keys; from += 1000 {
		line := []byte("MSET")
		for i := from; i < min(from+1000, keys); i++ {
			line = fmt.Appendf(line, " k%d v", i)
		}
		r.wantIn(db, string(line))
	}
}

// flushDatabase returns the number of steps.
func (r *rig) flushDatabase(db database.Number) (steps int) {
	r.t.Helper()
	for cursor := int64(0); steps == 0 || cursor != 0; steps++ {
		v := r.doIn(db, fmt.Sprint("_FLUSHDB ", cursor))
		if cursor = v.Int; v.IsErr() {
			r.t.Fatal(string(v.Str))
		}
	}
	if err := state.Check(r.reader(), 0, kv.Slots-1); err != nil {
		r.t.Fatal(err)
	}
	return steps
}

func TestDatabaseCounts(t *testing.T) {
	r := newRig(t)
	r.wantIn(0, "SET a v PX 100", "SET x{millrace-db-2} v")
	r.wantIn(2, "SET a v PX 100", "SET b v PX 900", "HSET c f v", "RENAME b d", "COPY d e DB 2", "PERSIST e", "_DBSIZE => :4")
	r.wantIn(0, "_DBSIZE => :2", "_KEYSPACE => [:2, :1, :0, :0, :4, :2]", "SET {millrace-db-1}k v")
	r.wantIn(1, `GET k => "v"`, "_DBSIZE => :1")
	r.state.Reset()
	r.nowMS += 200
	r.wantIn(0, "_EXPIRE => :2", "_KEYSPACE => [:1, :0, :1, :0, :3, :1]", "_FLUSH", "_KEYSPACE => [:0, :0]")
}

// A name with a prefix is one of database 0 below level 3, and leaves the record of its section as it was.
func TestDatabaseNamesBelowLevel3(t *testing.T) {
	r := newRig(t)
	r.state.SetLevel(2)
	r.wantIn(0, "SET {millrace-db-1}k v", "_KEYSPACE => [:1, :0]", `SCAN 0 => ["0", ["{millrace-db-1}k"]]`)
	r.state.SetLevel(3)
	r.wantIn(0, "DEL {millrace-db-1}k => :1", "_KEYSPACE => [:0, :0]")
}

// The only key of database 0 is found among many of another database, also in the same slot, and the reverse.
func TestDatabaseListings(t *testing.T) {
	r := newRig(t)
	r.fillDatabase(1, 12_000)
	r.wantIn(0, "SET last v", `_KEYS * 1 => ["last"]`)
	for random := range uint64(20) {
		r.wantIn(0, fmt.Sprint("_RANDOMKEY ", random*0x9e3779b97f4a7c15, ` => "last"`))
	}
	r.wantIn(0, "DEL last", "SET x{millrace-db-1} v")
	r.wantIn(1, `_KEYS k1199? 10 => -ERR KEYS looks at every name, and a shard has 12000 of them, more than 10. Use SCAN`, `_KEYS k11999 20000 => ["k11999"]`)
	r.wantIn(2, `SCAN 0 => ["0", []]`, "_RANDOMKEY 7 => $-1", "SET {millrace-db-2}k v", `_RANDOMKEY 7 => "{millrace-db-2}k"`)
	for db, want := range map[database.Number]int{0: 1, 1: 12_000, 2: 1} {
		seen, steps := make(map[string]bool), 0
		for cursor := ""; cursor != "0"; steps++ {
			v := r.doIn(db, "SCAN 0"+cursor+" COUNT 5000")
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
	r := newRig(t)
	for db := range database.Number(3) {
		r.fillDatabase(db, 2500)
		r.wantIn(db, "XADD s 1-1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "PEXPIRE s 500")
	}
	r.wantIn(0, "SET x{millrace-db-1} v")
	if steps := r.flushDatabase(1); steps != 3 {
		t.Errorf("2,501 keys take %d steps", steps)
	}
	r.wantIn(0, "_KEYSPACE => [:2502, :1, :0, :0, :2501, :1]")
	r.flushDatabase(0)
	r.wantIn(0, "_KEYSPACE => [:0, :0, :0, :0, :2501, :1]", "_MIRROR m following {millrace-db-2}s host:1 c")
	r.wantIn(2, "XLEN s => :1", `XADD s * f v => -MIRRORED "s" is written by mirror "m"; promote it first`)
	for cursor := resp.Int(0); !cursor.IsErr(); {
		if cursor = r.doIn(2, fmt.Sprint("_FLUSHDB ", cursor.Int)); !cursor.IsErr() && cursor.Int == 0 {
			t.Fatal("FLUSHDB has removed the stream of a mirror")
		}
	}

	r = newRig(t)
	if r.fillDatabase(0, 2500); r.flushDatabase(0) != 1 {
		t.Error("a shard without a numbered database needs several steps")
	}
	r.wantIn(0, "_DBSIZE => :0")
}

func TestDatabaseDeadLetters(t *testing.T) {
	r := newRig(t)
	r.wantIn(4, "XADD jobs 1-1 f v", "XGROUP CREATE jobs g 0", "XGROUP CFGSET jobs g MAX-DELIVERIES 1 DEAD-LETTER dead",
		`XREADGROUP GROUP g c STREAMS jobs > => [["jobs", [["1-1", ["f", "v"]]]]]`, "XNACK jobs g FATAL IDS 1 1-1")
	r.nowMS++
	r.wantIn(0, "_DUE")
	letters := r.doIn(4, "XRANGE dead - +")
	for text, want := range map[string]string{
		resp.Print(letters, 2):                               `"_dead-stream", "jobs"`,
		resp.Print(r.doIn(4, "XINFO GROUPS jobs POLICY"), 2): `"dead-letter", "dead"`,
	} {
		if !strings.Contains(text, want) {
			t.Fatalf("%s lacks %s", text, want)
		}
	}
	r.wantIn(4, "XREPLAY dead jobs IDS 1 "+string(letters.Elems[0].Elems[0].Str)+" => [:1]")
}
