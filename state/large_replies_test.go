package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// TestReplyTooLarge asks for replies that would take too much memory. The fields are empty,
// so that everything else is small.
func TestReplyTooLarge(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes long, and runs in one goroutine")
	}
	const entries, words = 50, 40000 // 2.76 MB each as a reply
	r := statetest.NewRig(t)
	add := slices.Concat([]string{"XADD", "s", ""}, slices.Repeat([]string{strings.Repeat("w", 62)}, words))
	for i := range entries {
		add[2] = fmt.Sprint(i + 1)
		if v := r.Run(statetest.Argv(add...)); v.IsErr() {
			t.Fatal(v)
		}
	}
	const want = "-ERR the reply would take more than 128 MiB of memory; ask for fewer entries with COUNT, if the command has it"
	for _, line := range []string{"XRANGE s - +", "XINFO STREAM s FULL COUNT 0"} {
		if got := r.Show(line); got != want {
			t.Errorf("%s answers %.100s", line, got)
		}
	}
	if n := len(r.Do("XRANGE s - + COUNT 40").Elems); n != 40 {
		t.Errorf("%d entries", n)
	}
	// XREAD ends with the entry that passes 32 MiB, and its streams share these bytes. The client reads on from there.
	v := r.Do("XREAD STREAMS s s 0 0")
	if n := len(v.Elems[1].Elems); len(v.Elems) != 4 || n+len(v.Elems[3].Elems) != 13 || n < 6 {
		t.Errorf("XREAD answers %d entries, and %d streams", n, len(v.Elems)/2)
	}
}

// TestAddTooLarge adds an entry that is too large. It must be refused without reading the
// words, so that their memory is never touched.
func TestAddTooLarge(t *testing.T) {
	r := statetest.NewRig(t)
	w := make([]byte, 1<<29)
	argv := append(statetest.Argv("XADD", "s", "1-1"), w, w)
	if got := resp.Print(r.Run(append(argv, []byte("f"), nil)), 2); got != "-ERR Elements are too large to be stored" {
		t.Error(got)
	}
	if got := r.Show("EXISTS s"); got != ":0" {
		t.Error("there is a stream now")
	}
}

// TestLongWords adds an entry with words whose length prefixes have all sizes.
func TestLongWords(t *testing.T) {
	r := statetest.NewRig(t)
	var words []string
	for _, n := range []int{0, 1, 127, 128, 16383, 16384, 1 << 20} {
		words = append(words, strings.Repeat("w", n))
	}
	words = append(words, "last")
	if v := r.Run(statetest.Argv(slices.Concat([]string{"XADD", "s", "1"}, words)...)); v.IsErr() {
		t.Fatal(v)
	}
	v := r.Do("XRANGE s - +").Elems[0].Elems[1].Elems
	for i, w := range words {
		if string(v[i].Str) != w {
			t.Errorf("word %d has %d bytes, not %d", i, len(v[i].Str), len(w))
		}
	}
}

// TestPendingRepliesAreBounded asks for the pending entries of a stream that has too many for one reply.
func TestPendingRepliesAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it fills a long stream")
	}
	r := manyPending(t, 150_000, 2)
	r.State.LowerBudgets(0, 8<<20)
	if v := r.Do("XINFO STREAM s FULL COUNT 0"); !v.IsErr() || !strings.Contains(string(v.Str), "more than 128 MiB") {
		t.Errorf("XINFO: %.100s", v)
	}
	for _, line := range []string{"XPENDING s g0 - + 50000", "XPENDING s g0 IDLE 0 - + 50000 c"} {
		if v := r.Do(line); len(v.Elems) != 50_000 {
			t.Errorf("%s: %.100s", line, v)
		}
		if v := r.Apply(statetest.Commands("XADD s * f v", line)...)[0]; !strings.HasPrefix(string(v.Str), "EXECABORT ") {
			t.Errorf("%s in an EXEC that may answer 8 MiB: %.100s", line, v)
		}
	}
}

// TestGetRangeKeepsNoValue checks that a byte of a large string does not keep the string in memory. An
// EXEC of 500 such reads would take gigabytes.
func TestGetRangeKeepsNoValue(t *testing.T) {
	r := statetest.NewRig(t)
	r.Do("SETRANGE k 1000000 x")
	if v := r.Do("GETRANGE k 0 0"); len(v.Str) != 1 || cap(v.Str) > 1000 {
		t.Errorf("a reply of %d bytes keeps %d", len(v.Str), cap(v.Str))
	}
}
