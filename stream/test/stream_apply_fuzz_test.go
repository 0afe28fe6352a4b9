package test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// FuzzApply runs arbitrary words, one command a line, on two states. The first flushes after
// each command and sometimes drops its caches; the second flushes once. No command may panic
// or fail. Both states must give the same replies at the same cost, and end with the same
// records, which must agree with each other. When Check refuses words, Run must refuse them
// alike.
func FuzzApply(f *testing.F) {
	for _, path := range statetest.AllScripts(f) {
		script, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		for part := range strings.SplitSeq(string(script), "\nreset\n") {
			f.Add(commandsOf(part))
		}
	}
	for _, script := range partitionedSeeds {
		f.Add([]byte(script))
	}
	f.Fuzz(func(t *testing.T, script []byte) {
		each, whole := statetest.NewMemKV(), statetest.NewMemKV()
		first, second := state.New(0, kv.Slots-1), state.New(0, kv.Slots-1)
		nowMS := int64(1_000_000)
		partitioned := bytes.HasPrefix(script, []byte(fuzzPartitioned))
		if partitioned {
			err := errors.Join(CreatePartitioned(inCall(first, each, 0), fuzzLayout()), CreatePartitioned(inCall(second, whole, 0), fuzzLayout()))
			if err != nil {
				t.Fatal(err)
			}
		}
		lines := bytes.Split(script, []byte("\n"))
		for i, line := range lines[:min(len(lines), 100)] {
			argv, stamp, enveloped := partition.Unwrap(bytes.Fields(line))
			if len(argv) == 0 {
				continue
			}
			c, refusal := state.Lookup(argv)
			if c == nil || refusal != nil {
				continue
			}
			nowMS += int64(i) * 97
			argv = c.Resolved(argv)
			words := argv
			if enveloped {
				words = stamp.Wrap(argv)
			}
			one, two := applyOne(t, first, each, nowMS, words), applyOne(t, second, whole, nowMS, words)
			partitioned = partitioned || enveloped || c.Name == "_xchange"
			if one != two {
				t.Fatalf("%q answers\n%s\nwritten each time, and\n%s\nwritten once", argv, one, two)
			}
			if first.Spent() != second.Spent() {
				t.Fatalf("%q costs %d written each time, and %d written once", argv, first.Spent(), second.Spent())
			}
			// Only Check can say why words are not resolved; it then quotes a value. A mirror refuses a write before it looks at the words,
			// and so does the check of keys. The check of units comes first too.
			refusedEarlier := strings.HasPrefix(one, "-MIRRORED") || strings.HasPrefix(one, "-ERR wrong unit")
			if c.Check != nil && !partitioned && c.Name != "xsched|set" && c.Name != "_setting" && !refusedEarlier {
				if refusal := c.Check(argv); refusal != nil && !bytes.Contains(refusal.Str, []byte(`: "`)) && resp.Print(detail.Shown(refusal), 3) != one {
					t.Fatalf("%q: Check answers %v, Run %s", argv, refusal, one)
				}
			}
			if err := errors.Join(first.Flush(each), statetest.Unwritten(first, each)); err != nil {
				t.Fatal(err)
			}
			if i%3 == 0 {
				first.Reset()
			}
		}
		if err := second.Flush(whole); err != nil {
			t.Fatal(err)
		}
		if err := state.Check(each, 0, kv.Slots-1); err != nil {
			t.Error(err)
		}
		if a, b := each.Print(), whole.Print(); a != b {
			t.Errorf("written each time:\n%s\nwritten once:\n%s", a, b)
		}
	})
}

// A script that begins with fuzzPartitioned runs on a state with the stream of fuzzLayout, whose stamp is the word "\x01\x01".
const fuzzPartitioned = "PARTITIONED\n"

func fuzzLayout() *partition.Layout {
	return &partition.Layout{Name: []byte("s"), Field: []byte("k"), Version: 1, Salts: []uint32{0, 0}}
}

var partitionedSeeds = []string{
	fuzzPartitioned + "_PART \x01\x01 XGROUP CREATE {p0.0}s g 0\n_PART \x01\x01 XADD {p0.0}s IDMP p 1 * f v\n_PART \x01\x01 _XCLOSE 2000000-1 {p0.0}s {p1.0}s\n" +
		"_PART \x01\x00 XADD {p1.0}s DELAY 50 * k a\n_PART \x01\x00 XADD {p1.0}s * f v\n_DUE\n_PART \x01\x01 XREADGROUP GROUP g c STREAMS {p0.0}s >\n" +
		"_PART \x01\x01 _XKNOWN {p0.0}s IDMP p 1 * f v\n_PART \x01\x02 XTRIM {p0.0}s MAXLEN 0\n_PART \x01\x01 DEL {p1.0}s\n_XLAYOUT s\nSCAN 0",
	fuzzPartitioned + "XADD s * k a\nXADD {p1.0}s * k a\nXADD {p1.0}s 9999999-0 k a\nSET s v\nRENAME {p0.0}s t\nCOPY {p1.0}s t\nPEXPIRE s 1\n_FLUSH\nXADD s * k a",
	fuzzPartitioned + "_MIRROR m following s from cluster\n_MIRRORED s 1000097 0-0 7\n_MIRRORED {p0.0}s 1000097 0-0 7\n_HEADS 0 s\n_ENTRIES {p0.0}s 0-0 9\n_DUE",
}

// commandsOf returns the first lines of a script without the replies.
func commandsOf(script string) []byte {
	var lines []string
	for block := range strings.SplitSeq(script, "\n\n") {
		commands, _, _ := strings.Cut(block, "\n----")
		lines = append(lines, strings.Split(commands, "\n")...)
	}
	return []byte(strings.Join(lines[:min(len(lines), 60)], "\n"))
}

// applyOne applies one command and returns its reply as text.
func applyOne(t testing.TB, s *state.State, kv *statetest.MemKV, nowMS int64, argv [][]byte) string {
	replies, refusal, err := s.Apply(kv, nowMS, [][][]byte{argv})
	if err != nil {
		t.Fatalf("%q: %v", argv, err)
	}
	if refusal != nil {
		return resp.Print(*refusal, 3)
	}
	return resp.Print(replies[0], 3)
}
