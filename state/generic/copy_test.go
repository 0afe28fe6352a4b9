package generic_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/state"
	"millrace/state/statetest"
)

// TestCopyIsBounded copies values that are just small enough, and values that are too large.
func TestCopyIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it copies the largest values that are allowed")
	}
	const refusal = "-ERR The value is too large to be copied in one step: it has more than 50000 records or 17825792 bytes"
	r := statetest.NewRig(t)
	value := strings.Repeat("x", 1<<20)
	for i := range 16 {
		r.Run(statetest.Argv("XADD", "{t}bytes", fmt.Sprint(i+1), "f", value))
	}
	if got := r.Show("COPY {t}bytes {t}copy"); got != ":1" {
		t.Errorf("COPY of 16 MiB answers %s", got)
	}
	r.Run(statetest.Argv("XADD", "{t}bytes", "17", "f", value))
	if got := r.Show("COPY {t}bytes {t}copy REPLACE"); got != refusal {
		t.Errorf("COPY of 17 MiB answers %s", got)
	}
	if got := r.Show("XLEN {t}copy"); got != ":16" {
		t.Errorf("after a refused COPY its target has %s entries", got)
	}
	var add [][][]byte
	for i := range 50_001 {
		add = append(add, statetest.Argv("XADD", "{t}records", fmt.Sprint(i+1), "f", "v"))
	}
	addAll := func(add [][][]byte) { // one EXEC may not hold so many
		for part := range slices.Chunk(add, 1000) {
			r.Apply(part...)
		}
	}
	addAll(add[:49_000])
	if got := r.Show("COPY {t}records {t}copy REPLACE"); got != ":1" {
		t.Errorf("COPY of 49000 entries answers %s", got)
	}
	addAll(add[49_000:])
	if got := r.Show("COPY {t}records {t}copy REPLACE"); got != refusal {
		t.Errorf("COPY of 50001 entries answers %s", got)
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}

// TestLargeValuesMoveAtOnce renames and removes values of many records. Neither reads them, and the
// batch gets a few writes only, however many records there are.
func TestLargeValuesMoveAtOnce(t *testing.T) {
	const size = 20_000
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE {t}s g 0 MKSTREAM")
	for i := range size / 1000 {
		var add [][][]byte
		fields, members := statetest.Argv("HSET", "{t}h"), statetest.Argv("ZADD", "{t}z")
		for j := range 1000 {
			n := fmt.Sprint(1000*i + j + 1)
			add = append(add, statetest.Argv("XADD", "{t}s", n, "f", "v"))
			fields, members = append(fields, statetest.Argv("f"+n, "v")...), append(members, statetest.Argv(n, "m"+n)...)
		}
		r.Apply(add...)
		r.Run(fields)
		r.Run(members)
		r.Do("XREADGROUP GROUP g c COUNT 1000 STREAMS {t}s >")
	}
	r.Do("XGROUP DELCONSUMER {t}s g c") // leaves so many entries that _CLEANUP has to remove them
	for _, line := range []string{
		"RENAME {t}s {t}s2", "RENAME {t}h {t}h2", "RENAMENX {t}z {t}z2", "_CLEANUP", "RENAME {t}s2 {t}s",
		"PEXPIRE {t}s 1000", "PERSIST {t}s", "EXPIRE {t}h2 -1", "DEL {t}z2", "SET {t}s v",
	} {
		b := r.DB.NewIndexedBatch()
		n := 0
		batch := statetest.CountedBatch{Batch: pebblekv.NewBatch(b), Passed: &n}
		v, _, err := r.State.Apply(batch, r.NowMS, [][][]byte{statetest.Argv(strings.Fields(line)...)})
		if err == nil {
			err = r.State.Flush(batch)
		}
		if err == nil {
			err = b.Commit(pebble.NoSync)
		}
		if err != nil || v[0].IsErr() {
			t.Fatalf("%s: %v, %v", line, v, err)
		}
		if line != "_CLEANUP" && (n > 20 || b.Count() > 20) {
			t.Errorf("%s passes %d records and writes %d", line, n, b.Count())
		}
		if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
			t.Fatalf("after %s: %v", line, err)
		}
	}
	if got := r.Show("EXISTS {t}s {t}s2 {t}h {t}h2 {t}z {t}z2"); got != ":1" {
		t.Errorf("EXISTS answers %s", got)
	}
}
