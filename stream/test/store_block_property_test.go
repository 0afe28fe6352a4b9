package test

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

var blockSeeds = flag.Int("block-seeds", 150, "runs of TestBlocksAgainstSingleEntries")

// twin is a state on a key space in memory.
type twin struct {
	state *state.State
	kv    *statetest.MemKV
	spent int // units of all calls so far
}

func newTwin() *twin { return &twin{state: state.New(0, kv.Slots-1), kv: statetest.NewMemKV()} }

// call applies one command, or reads it as a client would inside MULTI, and prints its reply.
func (w *twin) call(t *testing.T, nowMS int64, argv [][]byte) string {
	t.Helper()
	c, refusal := state.Lookup(argv)
	if refusal == nil && c.Check != nil {
		refusal = c.Check(argv)
	}
	if refusal != nil {
		return resp.Print(*refusal, 2)
	}
	if c.Is(command.Write) {
		argv = c.Resolved(argv)
	}
	replies, refusal, err := w.state.Apply(w.kv, nowMS, [][][]byte{argv})
	if err != nil || refusal != nil {
		t.Fatalf("%s: refusal %v, error %v", argv, refusal, err)
	}
	w.spent += w.state.Spent()
	return resp.Print(replies[0], 2)
}

// record applies commands as one record.
func (w *twin) record(t *testing.T, nowMS int64, cmds [][][]byte) (replies []string) {
	t.Helper()
	w.state.BeginRecord()
	for _, argv := range cmds {
		replies = append(replies, w.call(t, nowMS, argv))
	}
	if err := w.state.EndRecord(w.kv); err != nil {
		t.Fatal(err)
	}
	return replies
}

// commit ends a batch, and checks the records.
func (w *twin) commit(t *testing.T) {
	t.Helper()
	if err := w.state.Flush(w.kv); err != nil {
		t.Fatal(err)
	}
	if err := statetest.Unwritten(w.state, w.kv); err != nil {
		t.Fatal(err)
	}
	w.state.Committed()
	if err := state.Check(w.kv, 0, kv.Slots-1); err != nil {
		t.Fatalf("%v\n%s", err, w.kv.Print())
	}
}

// blockWalk draws commands for two streams, with IDs near those that exist.
type blockWalk struct {
	*rand.Rand
	nowMS int64
	ids   []string // that XADD has answered
}

func (w *blockWalk) pick(words ...string) string { return words[w.IntN(len(words))] }

func (w *blockWalk) id() string {
	if len(w.ids) == 0 || w.IntN(20) == 0 {
		return fmt.Sprintf("%d-%d", w.nowMS, w.IntN(8))
	}
	return w.ids[len(w.ids)-1-w.IntN(min(len(w.ids), 1<<w.IntN(8)))]
}

func (w *blockWalk) someIDs() string {
	ids := make([]string, 1+w.IntN(1<<w.IntN(5)))
	for i := range ids {
		ids[i] = w.id()
	}
	return fmt.Sprintf("%d %s", len(ids), strings.Join(ids, " "))
}

func (w *blockWalk) trim() string {
	return w.pick("", "", "ACKED ", "DELREF ") + w.pick(
		fmt.Sprintf("MAXLEN %s %d", w.pick("=", "~"), w.IntN(1<<w.IntN(8))),
		fmt.Sprintf("MINID %s %s", w.pick("=", "~"), w.id()))
}

func (w *blockWalk) add(key string) string {
	id, options, value := "*", "", fmt.Sprint(w.IntN(1000))
	switch w.IntN(30) {
	case 0, 1:
		options = w.trim()
	case 2:
		options = "PX 1000"
	case 3, 4:
		id = fmt.Sprintf("%d-*", w.nowMS+w.Int64N(3))
	case 5:
		value = strings.Repeat("v", w.IntN(20_000))
	case 6:
		id = fmt.Sprintf("%d-%d", w.nowMS+w.Int64N(2), 1<<w.IntN(17))
	}
	return fmt.Sprintf("XADD %s %s %s k %d v %s.", key, options, id, w.IntN(12), value)
}

// commands returns one command, or a few that belong together.
func (w *blockWalk) commands() []string {
	key := w.pick("{s}a", "{s}a", "{s}a", "{s}b")
	if w.IntN(4) == 0 {
		adds := make([]string, 1+w.IntN(1<<w.IntN(9)))
		for i := range adds {
			adds[i] = w.add(key)
		}
		return adds
	}
	_, ids, _ := strings.Cut(w.someIDs(), " ")
	lines := w.pick(
		"XDEL $ "+ids, "XDEL $ "+ids, "XDEL $ "+w.id(),
		"XDELEX $ "+w.pick("KEEPREF", "DELREF", "ACKED")+" IDS "+w.someIDs(),
		"XACKDEL $ g "+w.pick("KEEPREF", "DELREF", "ACKED")+" IDS "+w.someIDs(),
		"XTRIM $ "+w.trim(), "XACK $ g "+ids,
		fmt.Sprintf("XRANGE $ %s + COUNT %d", w.id(), 1+w.IntN(9)), "XRANGE $ "+w.id()+" "+w.id(),
		fmt.Sprintf("XREVRANGE $ %s - COUNT %d", w.id(), 1+w.IntN(9)), "XREVRANGE $ "+w.id()+" "+w.id(),
		fmt.Sprintf("XGROUP CREATE $ g 0 MKSTREAM; XREADGROUP GROUP g c COUNT %d STREAMS $ >", 1+w.IntN(30)),
		fmt.Sprintf("XREADGROUP GROUP g c COUNT %d STREAMS $ %s", 1+w.IntN(9), w.pick(">", "0")),
		"XCLAIM $ g d 0 "+ids, "XAUTOCLAIM $ g d 0 0 COUNT 7", "XINFO STREAM $; XINFO GROUPS $; XINFO STREAM $ POLICY",
		fmt.Sprintf("XDEL $ %s; XSETID $ %[2]s MAXDELETEDID 0-1; XSETID $ %[2]s; XSETID $ %s; XADD $ * k 1",
			strings.Join(w.ids[max(0, len(w.ids)-3):], " "), w.ids[max(0, len(w.ids)-1)], w.ids[max(0, len(w.ids)-4)]),
		w.pick("COPY {s}a {s}b REPLACE", "RENAME {s}b {s}a", "DEL {s}b", "_FLUSH", "XGROUP SETID $ g 0", "DUMP $",
			"XCFGSET $ COMPACT k", "XCFGSET $ TRIM-MAXLEN 40 TRIM-REFS "+w.pick("ACKED", "KEEPREF")))
	return strings.Split(strings.ReplaceAll(lines, "$", key), "; ")
}

// record returns the commands of a record. One in ten comes so much later that all work of the agenda is due.
func (w *blockWalk) record() (cmds [][][]byte) {
	w.nowMS += w.Int64N(2)
	if w.IntN(10) == 0 {
		w.nowMS += 60_000
		for range 8 {
			cmds = append(cmds, statetest.Argv("_DUE"))
		}
	}
	for range 1 + w.IntN(5) {
		for _, line := range w.commands() {
			cmds = append(cmds, statetest.Argv(strings.Fields(line)...))
		}
	}
	return append(cmds, statetest.Argv("XLEN", "{s}a"))
}

// TestBlocksAgainstSingleEntries runs random records on three states. One takes each command as a record, so that it
// has no blocks, and gives the replies that are expected. The other two are replicas: one drops its caches and commits
// after each record, the other seldom. They must store the same bytes. In the end no deleted entry is stored.
func TestBlocksAgainstSingleEntries(t *testing.T) {
	for seed := range uint64(*blockSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &blockWalk{Rand: rand.New(rand.NewPCG(seed, 0)), nowMS: 1000, ids: []string{"1-1"}}
			single, cold, warm := newTwin(), newTwin(), newTwin()
			w.run(t, single, cold, warm, [][][]byte{statetest.Argv("_setting", "stream-node-max-entries", w.pick("1", "3", "10", "100"))})
			for range 40 {
				w.run(t, single, cold, warm, w.record())
			}
			for range 3 {
				w.nowMS += 60_000
				w.run(t, single, cold, warm, [][][]byte{statetest.Argv("_DUE"), statetest.Argv("_DUE"), statetest.Argv("_DUE"), statetest.Argv("_DUE")})
			}
			w.run(t, single, cold, warm, [][][]byte{statetest.Argv("XRANGE", "{s}a", "-", "+"), statetest.Argv("XREVRANGE", "{s}b", "+", "-")})
			if records := cold.kv.Print(); strings.Contains(records, "garbage=") || strings.Contains(records, "trimmed=[count") {
				t.Fatalf("deleted entries are still stored:\n%s", records)
			}
		})
	}
}

// run applies a record to the three states, and compares them.
func (w *blockWalk) run(t *testing.T, single, cold, warm *twin, cmds [][][]byte) {
	t.Helper()
	got, again := cold.record(t, w.nowMS, cmds), warm.record(t, w.nowMS, cmds)
	for i, argv := range cmds {
		want := single.call(t, w.nowMS, argv)
		if got[i] != want || again[i] != want {
			t.Fatalf("%.200s\ncold %.500s\nwarm %.500s\nwant %.500s", argv, got[i], again[i], want)
		}
		if string(argv[0]) == "XADD" && want[0] == '"' {
			w.ids = append(w.ids, strings.Trim(want, `"`))
		}
	}
	if cold.spent != warm.spent { // the replicas would end a record at different calls
		t.Fatalf("cold has spent %d units, and warm %d, after %.2000s", cold.spent, warm.spent, cmds)
	}
	cold.commit(t)
	cold.state.Reset()
	if w.IntN(5) > 0 {
		return
	}
	single.commit(t)
	warm.commit(t)
	if !maps.EqualFunc(cold.kv.Values, warm.kv.Values, bytes.Equal) {
		t.Fatalf("replicas differ:\n%s\nand\n%s", cold.kv.Print(), warm.kv.Print())
	}
}
