package test

import (
	"strconv"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/statetest"
)

// TestLongGroupNames checks that no command creates a group or a consumer whose name is too long. Pebble
// keeps some of the keys with these names in memory for as long as they exist.
func TestLongGroupNames(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("XADD s 1-0 f v")
	r.Do("XGROUP CREATE s g 0")
	long := strings.Repeat("n", command.MaxGroupName)
	for _, line := range []string{
		"XGROUP CREATE s %s 0", "XGROUP CREATECONSUMER s g %s", "XREADGROUP GROUP g %s STREAMS s >",
		"XCLAIM s g %s 0 1-0", "XAUTOCLAIM s g %s 0 0",
	} {
		if v := r.Do(strings.Replace(line, "%s", long+"n", 1)); !v.IsErr() || !strings.Contains(string(v.Str), "4096 bytes") {
			t.Errorf("%s with a name that is too long answers %s", line, resp.Print(v, 2))
		}
		if v := r.Do(strings.Replace(line, "%s", long, 1)); v.IsErr() {
			t.Errorf("%s with a long name answers %s", line, resp.Print(v, 2))
		}
	}
	for _, line := range []string{"XGROUP CREATE s2 %s 0 MKSTREAM", "XGROUP CREATECONSUMER s g %s"} {
		r.Apply(statetest.Argv(strings.Fields(strings.Replace(line, "%s", long+"n", 1))...)) // without the check
	}
	for _, name := range []string{"s", "s2"} {
		if v := r.Run(statetest.Argv("RESTORE", "new", "0", string(r.Do("DUMP "+name).Str))); !v.IsErr() {
			t.Errorf("a name that is too long was restored from %s", name)
		}
	}
}

// TestLongNamesInMemory checks that a State bounds its decoded values by the bytes of their names.
func TestLongNamesInMemory(t *testing.T) {
	const most = 40 << 20
	r := statetest.NewRig(t)
	tail := strings.Repeat("k", keyspace.MaxKeyLen-10)
	for i := range 700 {
		r.Apply(statetest.Argv("XGROUP", "CREATE", strconv.Itoa(i)+tail, "g", "0", "MKSTREAM"), statetest.Argv("XREADGROUP", "GROUP", "g", "c", "STREAMS", strconv.Itoa(i)+tail, ">"))
		if got := NamesCached(r.State.LastCall()); got > most {
			t.Fatalf("names of %d MiB are kept", got>>20)
		}
	}
	tail = strings.Repeat("c", command.MaxGroupName-10)
	for i := range 120 {
		name := "s" + strconv.Itoa(i/30)
		lines := [][][]byte{statetest.Argv("XGROUP", "CREATE", name, "g", "0", "MKSTREAM")}
		for k := range 100 {
			lines = append(lines, statetest.Argv("XGROUP", "CREATECONSUMER", name, "g", strconv.Itoa(100*i+k)+tail))
		}
		r.Apply(lines...)
		if got := NamesCached(r.State.LastCall()); got > most {
			t.Fatalf("names of %d MiB are kept", got>>20)
		}
	}
}

// TestManyKeysToRead checks that a call may not look at half a million groups while the shard waits.
func TestManyKeysToRead(t *testing.T) {
	r := statetest.NewRig(t)
	for _, name := range []string{"XREAD", "XREADGROUP GROUP g c"} {
		line := name + " STREAMS" + strings.Repeat(" s", command.MaxReadKeys+1) + strings.Repeat(" 0", command.MaxReadKeys+1)
		if v := r.Do(line); !v.IsErr() || !strings.Contains(string(v.Str), "10000 keys") {
			t.Errorf("%s with many keys answers %s", name, resp.Print(v, 2))
		}
	}
}
