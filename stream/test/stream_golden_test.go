package test

import (
	"bufio"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// goldenSections lists the sections of the transcripts of Redis 8.6.3 that need only this
// package. A section continues with the state of the one before, unless it starts with
// FLUSHALL.
var goldenSections = []string{
	"XADD ids and errors", "'maxlen' as a field name/ID position", "XRANGE / XREVRANGE", "XDEL / tombstones / metadata",
	"XTRIM", "XSETID",
	"XGROUP", "XINFO", "XREADGROUP errors", "lag / entries-read", "pending, history, delivery count, idle", "XCLAIM",
	"XAUTOCLAIM", "CLAIM", "XACKDEL / XDELEX", "XTRIM/XADD with DELREF/ACKED", "IDMP", "RESP3 shapes",
}

// TestGolden replays the transcripts of Redis 8.6.3 in both protocol versions.
func TestGolden(t *testing.T) {
	for _, proto := range []int{2, 3} {
		t.Run("resp"+strconv.Itoa(proto), func(t *testing.T) { replayGolden(t, proto) })
	}
}

func replayGolden(t *testing.T, proto int) {
	f, err := os.Open("testdata/golden/resp" + strconv.Itoa(proto) + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	r, wanted, ran := statetest.NewRig(t), false, 0
	for lines.Scan() {
		line := lines.Text()
		if heading, ok := strings.CutPrefix(line, "# "); ok {
			wanted = slices.Contains(goldenSections, heading)
			continue
		}
		command, want, ok := strings.Cut(line, " => ")
		if !wanted || !ok {
			continue
		}
		words := statetest.SplitWords(strings.TrimRight(command, " "))
		if len(words) == 1 && words[0] == "FLUSHALL" {
			r = statetest.NewRig(t)
			continue
		}
		words = translate(words)
		if slices.Contains(unreplayed, words[0]) || len(words) == 2 && words[1] == "HELP" {
			continue // the sentences of HELP are our own
		}
		argv := statetest.Argv(words...)
		if c, refusal := state.Lookup(argv); c == nil && refusal == nil {
			continue // not a command of this package
		}
		// In the transcripts a command took less than a millisecond, but there was a pause
		// of about 60 ms before this one.
		r.NowMS++
		if strings.HasPrefix(command, "XREADGROUP GROUP g c2 CLAIM 50 ") {
			r.NowMS += 60
		}
		got := statetest.NewerField.ReplaceAllString(resp.Print(r.Run(argv), proto), "")
		if statetest.WithoutTimes(got) != statetest.WithoutTimes(want) {
			t.Errorf("%s\n got %s\nwant %s", command, got, want)
		}
		ran++
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	if ran < 150 {
		t.Errorf("only %d lines were replayed", ran)
	}
}

// unreplayed lists commands of the transcripts that the router runs.
var unreplayed = []string{"CLIENT", "COMMAND", "CONFIG", "HELLO", "OBJECT"}

// translate returns the command that the router sends to a shard for a client's command.
func translate(words []string) []string {
	if len(words) == 4 && words[0] == "CONFIG" && words[1] == "SET" && strings.HasPrefix(words[2], "stream-") {
		return []string{"_setting", words[2], words[3]}
	}
	return words
}
