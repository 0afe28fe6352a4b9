package streams_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"pgregory.net/rapid"

	"millrace/internal/state"
	"millrace/kv"
	"millrace/kv/pebblekv"
	"millrace/resp"
)

// streamLine draws a command on the stream NAME. The caller replaces NAME.
func streamLine(p *rapid.T) string {
	id := func() string {
		return fmt.Sprintf("%d-%d", rapid.IntRange(0, 30).Draw(p, "ms"), rapid.IntRange(0, 2).Draw(p, "seq"))
	}
	word := func(words ...string) string { return rapid.SampledFrom(words).Draw(p, "word") }
	group, member := word("g", "h"), word("c", "d")
	return word(
		"XADD NAME * f v",
		"XADD NAME "+id()+" f v",
		"XADD NAME * "+word("f", "g")+" "+strings.Repeat("v", rapid.IntRange(1, 600).Draw(p, "size")),
		"XADD NAME IDMP "+word("p", "q")+" "+word("1", "2", "3")+" * f v",
		"XADD NAME MAXLEN ~ 3 * f v",
		"XTRIM NAME MAXLEN "+word("0", "2", "5"),
		"XTRIM NAME MINID "+id()+" "+word("KEEPREF", "DELREF", "ACKED"),
		"XDEL NAME "+id(),
		"XDELEX NAME "+word("KEEPREF", "DELREF", "ACKED")+" IDS 1 "+id(),
		"XSETID NAME "+id(),
		"XCFGSET NAME IDMP-MAXSIZE "+word("1", "2"),
		"XGROUP CREATE NAME "+group+" "+word("0", "$", id())+" MKSTREAM",
		"XGROUP DESTROY NAME "+group,
		"XGROUP SETID NAME "+group+" "+word("0", "$"),
		"XGROUP DELCONSUMER NAME "+group+" "+member,
		"XREADGROUP GROUP "+group+" "+member+" COUNT 2 STREAMS NAME >",
		"XREADGROUP GROUP "+group+" "+member+" COUNT 2 CLAIM 0 STREAMS NAME >",
		"XREADGROUP GROUP "+group+" "+member+" STREAMS NAME 0",
		"XACK NAME "+group+" "+id(),
		"XACKDEL NAME "+group+" IDS 1 "+id(),
		"XNACK NAME "+group+" FAIL IDS 1 "+id(),
		"XAUTOCLAIM NAME "+group+" "+member+" 0 0 COUNT 2",
		"XCLAIM NAME "+group+" "+member+" 0 "+id()+" FORCE",
		"XINFO STREAM NAME FULL COUNT 0",
		"XINFO GROUPS NAME",
		"XPENDING NAME "+group,
		"XPENDING NAME "+group+" - + 10",
		"XRANGE NAME - +",
		"PEXPIRE NAME 1000000",
		"PTTL NAME",
		"DEL NAME",
	)
}

// TestRenameAndCopyChangeNothing runs the same commands on a stream that keeps its name and
// on one that is sometimes renamed or replaced by a copy. All replies must be the same, and
// changing the original must not change the copy.
func TestRenameAndCopyChangeNothing(t *testing.T) {
	rapid.Check(t, func(p *rapid.T) {
		still, moved := openRig(p), openRig(p)
		defer still.close()
		defer moved.close()
		names := []string{"{t}a", "{t}b", "{t}c"}
		at := 0
		on := func(r *rig, line, name string) string {
			return strings.ReplaceAll(resp.Print(r.do(strings.ReplaceAll(line, "NAME", name)), 2), name, "NAME")
		}
		for range rapid.IntRange(1, 60).Draw(p, "steps") {
			next := (at + rapid.IntRange(1, 2).Draw(p, "next")) % len(names)
			before, now := names[at], names[next]
			switch rapid.IntRange(0, 9).Draw(p, "what") {
			case 0:
				if moved.show("RENAME "+before+" "+now) == "+OK" {
					at = next
				}
			case 1:
				full := on(moved, "XINFO STREAM NAME FULL COUNT 0", before)
				if moved.show("COPY "+before+" "+now+" REPLACE") == ":1" {
					if got := on(moved, "XINFO STREAM NAME FULL COUNT 0", now); got != full {
						p.Fatalf("the copy is\n%s\nof\n%s", got, full)
					}
					moved.do("XADD " + before + " * only here")
					at = next
				}
			}
			line := streamLine(p)
			for _, r := range []*rig{still, moved} {
				r.nowMS += 7
			}
			if got, want := on(moved, line, names[at]), on(still, line, "{t}s"); got != want {
				p.Fatalf("%s answers %s, where nothing was renamed %s", line, got, want)
			}
		}
		if err := state.Check(moved.reader(), 0, kv.Slots-1); err != nil {
			p.Fatal(err)
		}
	})
}

// TestCopyIsBounded copies values that are just small enough, and values that are too large.
func TestCopyIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it copies the largest values that are allowed")
	}
	const refusal = "-ERR The value is too large to be copied in one step: it has more than 50000 records or 16777216 bytes"
	r := newRig(t)
	value := strings.Repeat("x", 1<<20)
	for i := range 15 {
		r.run(argvOf("XADD", "{t}bytes", fmt.Sprint(i+1), "f", value))
	}
	if got := r.show("COPY {t}bytes {t}copy"); got != ":1" {
		t.Errorf("COPY of 15 MiB answers %s", got)
	}
	r.run(argvOf("XADD", "{t}bytes", "16", "f", value))
	if got := r.show("COPY {t}bytes {t}copy REPLACE"); got != refusal {
		t.Errorf("COPY of 16 MiB answers %s", got)
	}
	if got := r.show("XLEN {t}copy"); got != ":15" {
		t.Errorf("after a refused COPY its target has %s entries", got)
	}
	var add [][][]byte
	for i := range 50_001 {
		add = append(add, argvOf("XADD", "{t}records", fmt.Sprint(i+1), "f", "v"))
	}
	addAll := func(add [][][]byte) { // one EXEC may not hold so many
		for part := range slices.Chunk(add, 1000) {
			r.apply(part...)
		}
	}
	addAll(add[:49_000])
	if got := r.show("COPY {t}records {t}copy REPLACE"); got != ":1" {
		t.Errorf("COPY of 49000 entries answers %s", got)
	}
	addAll(add[49_000:])
	if got := r.show("COPY {t}records {t}copy REPLACE"); got != refusal {
		t.Errorf("COPY of 50001 entries answers %s", got)
	}
	if err := state.Check(r.reader(), 0, kv.Slots-1); err != nil {
		t.Error(err)
	}
}

// TestLargeValuesMoveAtOnce renames and removes values of many records. Neither reads them, and the
// batch gets a few writes only, however many records there are.
func TestLargeValuesMoveAtOnce(t *testing.T) {
	const size = 20_000
	r := newRig(t)
	r.do("XGROUP CREATE {t}s g 0 MKSTREAM")
	for i := range size / 1000 {
		var add [][][]byte
		fields, members := argvOf("HSET", "{t}h"), argvOf("ZADD", "{t}z")
		for j := range 1000 {
			n := fmt.Sprint(1000*i + j + 1)
			add = append(add, argvOf("XADD", "{t}s", n, "f", "v"))
			fields, members = append(fields, argvOf("f"+n, "v")...), append(members, argvOf(n, "m"+n)...)
		}
		r.apply(add...)
		r.run(fields)
		r.run(members)
		r.do("XREADGROUP GROUP g c COUNT 1000 STREAMS {t}s >")
	}
	r.do("XGROUP DELCONSUMER {t}s g c") // leaves so many entries that _CLEANUP has to remove them
	for _, line := range []string{
		"RENAME {t}s {t}s2", "RENAME {t}h {t}h2", "RENAMENX {t}z {t}z2", "_CLEANUP", "RENAME {t}s2 {t}s",
		"PEXPIRE {t}s 1000", "PERSIST {t}s", "EXPIRE {t}h2 -1", "DEL {t}z2", "SET {t}s v",
	} {
		b := r.db.NewIndexedBatch()
		n := 0
		batch := countedBatch{pebblekv.NewBatch(b), &n}
		v, _, err := r.state.Apply(batch, r.nowMS, [][][]byte{argvOf(strings.Fields(line)...)})
		if err == nil {
			err = r.state.Flush(batch)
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
		if err := state.Check(r.reader(), 0, kv.Slots-1); err != nil {
			t.Fatalf("after %s: %v", line, err)
		}
	}
	if got := r.show("EXISTS {t}s {t}s2 {t}h {t}h2 {t}z {t}z2"); got != ":1" {
		t.Errorf("EXISTS answers %s", got)
	}
}
