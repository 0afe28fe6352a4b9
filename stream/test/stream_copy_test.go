package test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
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
		still, moved := statetest.OpenRig(p), statetest.OpenRig(p)
		defer still.Close()
		defer moved.Close()
		names := []string{"{t}a", "{t}b", "{t}c"}
		at := 0
		on := func(r *statetest.Rig, line, name string) string {
			return strings.ReplaceAll(resp.Print(r.Do(strings.ReplaceAll(line, "NAME", name)), 2), name, "NAME")
		}
		for range rapid.IntRange(1, 60).Draw(p, "steps") {
			next := (at + rapid.IntRange(1, 2).Draw(p, "next")) % len(names)
			before, now := names[at], names[next]
			switch rapid.IntRange(0, 9).Draw(p, "what") {
			case 0:
				if moved.Show("RENAME "+before+" "+now) == "+OK" {
					at = next
				}
			case 1:
				full := on(moved, "XINFO STREAM NAME FULL COUNT 0", before)
				if moved.Show("COPY "+before+" "+now+" REPLACE") == ":1" {
					if got := on(moved, "XINFO STREAM NAME FULL COUNT 0", now); got != full {
						p.Fatalf("the copy is\n%s\nof\n%s", got, full)
					}
					moved.Do("XADD " + before + " * only here")
					at = next
				}
			}
			line := streamLine(p)
			for _, r := range []*statetest.Rig{still, moved} {
				r.NowMS += 7
			}
			if got, want := on(moved, line, names[at]), on(still, line, "{t}s"); got != want {
				p.Fatalf("%s answers %s, where nothing was renamed %s", line, got, want)
			}
		}
		if err := state.Check(moved.Reader(), 0, kv.Slots-1); err != nil {
			p.Fatal(err)
		}
	})
}
